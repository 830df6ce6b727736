//! Tests for behaviour that several kinds of guard share: revocation requests, listing contenders, and error
//! conversions.

use std::assert_matches;
use std::time::Duration;

use crate::election::start_with_election;
use crate::support::{
    LONG_SESSION_TIMEOUT, ProxyFault, TestResult, assert_loss, catch_up_after_a_delay, client_builder,
    during_partition, eventually, lead_until_lost, soon, spawn, start_ensemble, start_with_client, start_with_proxy,
    start_with_proxy_and_other, start_with_two_clients, wait_for_children,
};
use futures_util::StreamExt;
use menagerie_core::client::Version;
use menagerie_core::wire::OpCode;
use menagerie_recipes::election::{CandidateRole, ElectionNamingScheme};
use menagerie_recipes::lock::ExclusiveLock;
use menagerie_recipes::rw_lock::RwLockNaming;
use menagerie_recipes::semaphore::{Semaphore, SemaphoreLimit};
use menagerie_recipes::{
    Barrier, ContenderStream, Election, Error, GuardLossPolicy, GuardLossReason, Lock, RwLock, with_client,
};

/// A revocation grace period that is short enough for a test to wait out.
const SHORT_GRACE: Duration = Duration::from_millis(50);

#[tokio::test]
async fn rw_lock_revocation_request_reaches_all_holders_and_no_waiters() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("table");
    let (lock, revoker) = (RwLock::at(&path).on(&client), RwLock::at(&path).on(&other));
    assert_eq!(revoker.request_revoke("no holder").await?, []);
    let (one, two) = (lock.read().payload("host-1").await?, lock.read().await?);
    let (writer, late) = (lock.write().enqueue().await?, lock.read().payload("host-4").enqueue().await?);
    // An empty reason produces the same bytes as Curator's `Revoker`. Any other reason follows on a second line.
    for (reason, bytes) in [("", "__REVOKE__"), ("maintenance", "__REVOKE__\nmaintenance")] {
        other.sync("/").await?;
        let requested = with_client(other.clone(), RwLock::request_revoke(&path, reason)).await?;
        let requested: Vec<_> = requested.iter().map(|holder| holder.contender.path.as_str()).collect();
        assert_eq!(requested, [one.path(), two.path()]);
        client.sync("/").await?;
        for reader in [&one, &two] {
            assert_eq!(client.get_data(reader.path()).await?.0, bytes);
            assert_eq!(soon("the reader receives the request", reader.revocation()).await??.reason, reason);
        }
        let requested: Vec<_> =
            revoker.contenders().await?.iter().map(|one| one.contender.revocation.is_some()).collect();
        assert_eq!(requested, [true, true, false, false], "waiters must not receive the request");
    }
    assert!(one.is_valid() && two.is_valid(), "a request alone must not revoke the lock");
    one.release().await?;
    two.release().await?;
    let writer = soon("the writer acquires the lock", writer.wait()).await??;
    other.sync("/").await?;
    let requested = revoker.request_revoke("now you").await?;
    assert!(requested.len() == 1 && requested[0].contender.path == writer.path(), "{requested:?}");
    assert_eq!(soon("the writer gets the request", writer.revocation()).await??.reason, "now you");
    writer.release().await?;
    other.sync("/").await?;
    assert_eq!(revoker.contenders().await?[0].contender.payload, "host-4");
    late.leave().await?;
    Ok(())
}

#[tokio::test]
async fn revoke_after_applies_across_upgrade_and_downgrade() -> TestResult {
    let (service, client) = start_with_client().await?;
    let lock = RwLock::at(service.path("table")).on(&client);
    let reader = lock.write().revoke_after(SHORT_GRACE).await?.downgrade().await?;
    let writer = lock.write().revoke_after(SHORT_GRACE).enqueue().await?;
    assert_eq!(lock.request_revoke("").await?.len(), 1);
    assert_eq!(soon("the reader is revoked", reader.lost()).await?, GuardLossReason::Revoked);
    let writer = soon("the writer acquires the lock", writer.wait()).await??;
    let next = lock.read().revoke_after(SHORT_GRACE).enqueue().await?;
    assert_eq!(lock.request_revoke("").await?.len(), 1);
    assert_eq!(soon("the writer is revoked", writer.lost()).await?, GuardLossReason::Revoked);
    let reader = soon("the next reader acquires the lock", next.wait()).await??;
    let writer = soon("the upgrade returns", reader.try_upgrade()).await??.map_err(|_| "the upgrade was refused")?;
    assert_eq!(lock.request_revoke("").await?.len(), 1);
    assert_eq!(soon("the writer is revoked", writer.lost()).await?, GuardLossReason::Revoked);
    assert_loss(soon("the release returns", writer.release()).await?, GuardLossReason::Revoked);
    service.assert_no_watches().await
}

#[tokio::test]
async fn semaphore_holder_can_be_revoked_through_any_of_its_permits() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("pool");
    let [pool, revoker] = [&client, &other].map(|client| Semaphore::at(&path, SemaphoreLimit::Fixed(4)).on(client));
    let one = pool.acquire().payload("host-1").await?;
    let three = pool.acquire_many(3).payload("host-2").revoke_after(SHORT_GRACE).await?;
    let next = spawn(pool.acquire_many(3).into_future());
    eventually("the waiter is queued", async || Ok(pool.waiters().await?.len()), |count| *count == 1).await?;
    other.sync("/").await?;
    let holders = revoker.holders().await?;
    assert!(revoker.request_revoke(&holders[0], "maintenance").await?);
    assert_eq!(soon("the first holder gets the request", one.revocation()).await??.reason, "maintenance");
    // Revoke the last of the three permits. A holder that loses one permit loses all of them.
    assert!(revoker.request_revoke(&holders[3], "you too").await?);
    assert_eq!(soon("the second holder is revoked", three.lost()).await?, GuardLossReason::Revoked);
    let next = soon("the waiter acquires the permits", next).await???;
    assert!(one.is_valid(), "a holder without `revoke_after` must keep its permit");
    assert!(!revoker.request_revoke(&holders[3], "").await?, "the permit must already be gone");
    other.sync("/").await?;
    let requested = revoker.holders().await?.remove(0);
    assert_eq!((&requested.payload[..], requested.path.as_str()), (&b"host-1"[..], one.path()));
    assert_eq!(requested.revocation.map(|request| request.reason).as_deref(), Some("maintenance"));
    assert_loss(three.release().await, GuardLossReason::Revoked);
    next.release().await?;
    one.release().await?;
    Ok(())
}

/// Regression test: after one permit's znode was deleted, `revoke_after` ignored requests for the other permits.
#[tokio::test]
async fn remaining_permits_can_be_revoked_after_one_is_deleted() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("pool");
    let [pool, revoker] = [&client, &other].map(|client| Semaphore::at(&path, SemaphoreLimit::Fixed(3)).on(client));
    let three = pool.acquire_many(3).revoke_after(SHORT_GRACE).await?;
    other.sync("/").await?;
    let holders = revoker.holders().await?;
    other.delete(&holders[0].path, Version::Any).await?;
    assert_eq!(soon("the holder sees the loss", three.lost()).await?, GuardLossReason::NodeDeleted);
    assert!(revoker.request_revoke(&holders[2], "maintenance").await?);
    soon("all permits are free", revoker.acquire_many(3).into_future()).await??.release().await?;
    Ok(())
}

#[tokio::test]
async fn revocation_request_preserves_the_leader_id() -> TestResult {
    let (service, client, path, election) = start_with_election().await?;
    assert!(election.request_revoke("no holder").await?.is_none());
    let leadership = election.campaign("host-1").await?;
    let leaders = election.observe().await?;
    let other = service.client().await?;
    for reason in ["", "maintenance"] {
        other.sync("/").await?;
        let requested =
            with_client(other.clone(), Election::request_revoke(&path, reason)).await?.ok_or("no leader")?;
        assert_eq!((requested.path.as_str(), requested.session), (leadership.path(), client.session_id()));
        client.sync("/").await?;
        let request = soon("the leader receives the request", leadership.revocation()).await??;
        assert_eq!(request.reason, reason);
        assert_eq!(soon("the leader's work receives the request", leadership.context().revocation()).await??, request);
    }
    // Existing and new observers both still see the leader's id.
    for leaders in [leaders, election.observe().await?] {
        assert_eq!(leaders.now().map(|leader| leader.id).as_deref(), Some("host-1"));
    }
    // A process that resumes the session after a restart also still finds its znode by id.
    let session = client.detach().await?;
    let client = client_builder(service.hosts()).resume(session).connect().await?;
    let resumed =
        soon("the leader resumes", Election::campaign(&path, "host-1").on(&client).resume().into_future()).await??;
    assert_eq!((resumed.path(), resumed.epoch()), (leadership.path(), leadership.epoch()));
    assert_eq!(soon("the resumed leader gets the request", resumed.revocation()).await??.reason, "maintenance");
    let (lead, lost) = (resumed.context(), resumed.lost());
    drop(leadership);
    resumed.resign().await?;
    assert_eq!(lost.await, GuardLossReason::Released);
    assert_loss(lead.revocation().await, GuardLossReason::Released);
    Ok(())
}

#[tokio::test]
async fn revoked_leader_requeues_behind_waiting_candidates() -> TestResult {
    let (service, _client, path, election) = start_with_election().await?;
    let run = election.run("a", lead_until_lost).revoke_after(SHORT_GRACE);
    let mut role = run.role();
    let run = spawn(run.into_future());
    soon("a leads", role.wait_for(|role| matches!(role, CandidateRole::Leader { .. }))).await??;
    let next = spawn(election.campaign("b").revoke_after(LONG_SESSION_TIMEOUT).into_future());
    wait_for_children(&service, &path, 2).await?;
    election.request_revoke("give way").await?.ok_or("no leader")?;
    let next = soon("b leads", next).await???;
    soon("a is queued again", role.wait_for(|role| matches!(role, CandidateRole::Follower { position: 1 }))).await??;
    // Resigning within the grace period is a normal release.
    election.request_revoke("").await?.ok_or("no leader")?;
    soon("b receives the request", next.revocation()).await??;
    next.resign().await?;
    soon("a leads again", role.wait_for(|role| matches!(role, CandidateRole::Leader { .. }))).await??;
    run.abort();
    Ok(())
}

/// Regression test: each `regain` restarted the grace period, so a leader on a flapping connection was never revoked.
#[tokio::test]
async fn regaining_the_leadership_does_not_restart_the_grace_period() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("leader");
    // The grace period is longer than a reconnect, so that it cannot run out between two disconnects.
    let mut leadership = Election::campaign(&path, "a").on(&client).revoke_after(Duration::from_secs(3)).await?;
    Election::at(&path).on(&client).request_revoke("").await?.ok_or("no leader")?;
    let flapping = async {
        loop {
            proxy.partition().await;
            leadership.lost().await;
            proxy.heal();
            if let Err(error) = leadership.regain().await {
                return error;
            }
            // Wait for a round trip, during which the guard reads the request again.
            drop(leadership.revocation().await);
        }
    };
    assert_matches!(soon("the leader is revoked", flapping).await?, Error::Lost { .. });
    Ok(())
}

/// Regression test: the handle always used Curator's names, so it could not revoke a lock that is shared with Kazoo.
#[tokio::test]
async fn rw_lock_with_kazoo_names_can_be_revoked() -> TestResult {
    let (service, client) = start_with_client().await?;
    let lock = RwLock::at(service.path("table")).on(&client).naming(RwLockNaming::Kazoo);
    let reader = lock.read().await?;
    assert!(reader.path().contains("__rlock__"), "{}", reader.path());
    assert_eq!(lock.request_revoke("").await?.len(), 1);
    soon("the reader receives the request", reader.revocation()).await??;
    Ok(())
}

/// Regression test: `request_revoke` listed the contenders on a lagging member, and reported that there was no holder.
#[tokio::test]
async fn request_revoke_finds_holders_that_acquired_through_another_member() -> TestResult {
    let (service, leader, follower) = start_ensemble().await?;
    let fast = service.client_at(leader).await?;
    let [lock_path, table_path, election_path] = ["lock", "table", "leader"].map(|name| service.path(name));
    // Use one session for each request, so that the `sync` of one request cannot delay the listing of another.
    let lock = Lock::at(&lock_path).on(&service.client_at(follower).await?);
    let table = RwLock::at(&table_path).on(&service.client_at(follower).await?);
    let election = Election::at(&election_path).on(&service.client_at(follower).await?);
    service.lag(follower).await?;
    let guard = Lock::acquire(&lock_path).on(&fast).await?;
    let writer = RwLock::write(&table_path).on(&fast).await?;
    let leadership = Election::campaign(&election_path, "a").on(&fast).await?;
    let (asked_holder, asked_writers, asked_leader, ()) = tokio::join!(
        soon("the lock's request returns", lock.request_revoke("")),
        soon("the read-write lock's request returns", table.request_revoke("")),
        soon("the election's request returns", election.request_revoke("")),
        catch_up_after_a_delay(&service),
    );
    assert_eq!(asked_holder??.ok_or("no holder")?.path, guard.path());
    assert_eq!(asked_writers??.first().ok_or("no writer")?.contender.path, writer.path());
    assert_eq!(asked_leader??.ok_or("no leader")?.path, leadership.path());
    Ok(())
}

/// Regression test: after a revocation request, an upgrade or downgrade cancelled the running `revoke_after` timer.
#[tokio::test]
async fn converting_a_lock_does_not_restart_the_grace_period() -> TestResult {
    let (service, client) = start_with_client().await?;
    let lock = RwLock::at(service.path("table")).on(&client);
    let mut writer = lock.write().revoke_after(Duration::from_secs(1)).await?;
    let converting = async {
        loop {
            lock.request_revoke("").await?;
            writer.revocation().await?;
            let Ok(upgraded) = writer.downgrade().await?.try_upgrade().await? else { return Ok(()) };
            writer = upgraded;
        }
    };
    let outcome: Result<(), Error> = soon("the holder is revoked", converting).await?;
    assert_matches!(outcome, Err(Error::Lost { .. }));
    Ok(())
}

/// `revoke_after` must stay in effect after the leadership is suspended and regained.
#[tokio::test]
async fn revoke_after_still_applies_after_leadership_is_regained() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("leader");
    let mut leadership = Election::campaign(&path, "a").on(&client).revoke_after(SHORT_GRACE).await?;
    for _ in 0..2 {
        proxy.partition().await;
        assert_eq!(soon("the leader is suspended", leadership.lost()).await?, GuardLossReason::Suspended);
        proxy.heal();
        soon("the leadership is regained", leadership.regain()).await??;
    }
    let other = service.client().await?;
    other.sync("/").await?;
    Election::at(&path).on(&other).request_revoke("").await?.ok_or("no leader")?;
    assert_eq!(soon("the leader is revoked", leadership.lost()).await?, GuardLossReason::Revoked);
    eventually("the znode is gone", || service.children(&path), Vec::is_empty).await?;
    assert_loss(soon("`regain` returns", leadership.regain()).await?, GuardLossReason::Revoked);
    Ok(())
}

#[tokio::test]
async fn revoking_one_of_multiple_locks_releases_only_that_lock() -> TestResult {
    let (service, client) = start_with_client().await?;
    let [a, b] = ["a", "b"].map(|name| service.path(name));
    let all = Lock::acquire_all([&a, &b]).on(&client).loss_policy(GuardLossPolicy::Expired);
    let locks = all.revoke_after(SHORT_GRACE).await?;
    Lock::at(&b).on(&client).request_revoke("").await?.ok_or("no holder")?;
    assert_eq!(soon("the holder is revoked", locks.lost()).await?, GuardLossReason::Revoked);
    eventually("the revoked lock is released", || service.children(&b), Vec::is_empty).await?;
    assert!(locks[0].is_valid() && !locks[1].is_valid());
    client.delete(locks[0].path(), Version::Any).await?;
    Ok(())
}

/// Waits for the next contender list and returns each contender's payload.
async fn next(contenders: &mut ContenderStream) -> TestResult<Vec<String>> {
    let queue = soon("the next contender list arrives", contenders.next()).await?.ok_or("stream ended")??;
    Ok(queue.iter().map(|one| String::from_utf8_lossy(&one.payload).into_owned()).collect())
}

/// Regression test: a holder that replaced its znode between the stream's listing and its read of that znode was left
/// out of the list, so the stream reported a free lock.
#[tokio::test]
async fn contender_stream_includes_a_holder_that_is_replaced_during_the_read() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("lock");
    let acquire = Lock::acquire(&path).on(&other).durable("host-7").payload("holder");
    let _replaced = acquire.clone().await?;
    client.sync(&path).await?;
    let mut contenders = Lock::at(&path).on(&client).watch_contenders().await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::GetData));
    let reclaim = async || Ok(acquire.reclaim().await?.ok_or("nothing to reclaim")?);
    let (payloads, _guard) = during_partition(&proxy, &client, next(&mut contenders), reclaim).await?;
    assert_eq!(payloads?, ["holder"]);
    Ok(())
}

#[tokio::test]
async fn candidates_are_listed_and_watched_in_queue_order() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    for (name, naming) in [("latch", ElectionNamingScheme::Latch), ("selector", ElectionNamingScheme::Selector)] {
        let path = service.path(name);
        let election = Election::at(&path).on(&client);
        let mut contenders = Election::at(&path).on(&other).watch_candidates_as(naming).await?;
        assert_eq!(next(&mut contenders).await?, Vec::<String>::new());
        let first = election.campaign("a").naming(naming).await?;
        assert_eq!(next(&mut contenders).await?, ["a"]);
        let second = spawn(election.campaign("b").naming(naming).into_future());
        assert_eq!(next(&mut contenders).await?, ["a", "b"]);
        let queue = Election::at(&path).on(&other).candidates_as(naming).await?;
        assert!(queue.iter().all(|one| one.session == client.session_id() && one.revocation.is_none()));
        assert_eq!((queue[0].path.as_str(), queue[0].token), (first.path(), first.epoch()));
        first.resign().await?;
        assert_eq!(next(&mut contenders).await?, ["b"]);
        assert_eq!(queue[1].token, soon("b leads", second).await???.epoch());
    }
    // The calls inside `with_client` use the ambient client and the default `Latch` naming scheme.
    let path = service.path("ambient");
    let _leadership = Election::campaign(&path, "a").on(&client).await?;
    other.sync("/").await?;
    with_client(other, async {
        let mut contenders = Election::watch_candidates(&path).await?;
        assert_eq!(next(&mut contenders).await?, ["a"]);
        assert_eq!(Election::candidates(&path).await?.len(), 1);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn semaphore_holder_and_waiter_streams_report_changes() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let pool = Semaphore::at(service.path("pool"), SemaphoreLimit::Fixed(2));
    let (mut holders, mut waiters) =
        with_client(other, async { TestResult::Ok((pool.watch_holders().await?, pool.watch_waiters().await?)) })
            .await?;
    assert_eq!((next(&mut holders).await?.len(), next(&mut waiters).await?.len()), (0, 0));
    with_client(client, async {
        let both = pool.acquire_many(2).payload("host-1").await?;
        assert_eq!(next(&mut holders).await?, ["host-1", "host-1"]);
        // The stream may skip intermediate lists, but always yields the latest one.
        let wait_for_payloads = async |contenders: &mut ContenderStream, wanted: &[&str]| {
            while next(contenders).await? != wanted {}
            TestResult::Ok(())
        };
        let mut acquire = pool.acquire().payload("host-2").into_future();
        assert!(futures_util::poll!(&mut acquire).is_pending());
        let (third, released) = tokio::join!(soon("the waiter acquires a permit", acquire), async {
            wait_for_payloads(&mut waiters, &["host-2"]).await?;
            both.release().await?;
            TestResult::Ok(())
        });
        released?;
        wait_for_payloads(&mut holders, &["host-2"]).await?;
        wait_for_payloads(&mut waiters, &[]).await?;
        third??.release().await?;
        wait_for_payloads(&mut holders, &[]).await
    })
    .await
}

/// Regression test: overwriting the data of a barrier or exclusive lock erased the owner marker that the release checks
/// for. The release reported the znode as deleted and left it in place, so waiters were blocked until the session
/// ended.
#[tokio::test]
async fn single_znode_guard_is_released_after_its_data_is_overwritten() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("maintenance");
    for is_dropped in [false, true] {
        let barrier = Barrier::hold(&path).on(&client).await?;
        other.set_data(&path, "until 13:00", Version::Any).await?;
        if is_dropped {
            drop(barrier);
        } else {
            soon("the barrier is lifted", barrier.lift()).await??;
        }
        soon("the waiter is released", Barrier::wait(&path).on(&other).into_future()).await??;
        let guard = ExclusiveLock::at(&path).on(&client).acquire().await?;
        other.set_data(&path, "__REVOKE__", Version::Any).await?;
        soon("the holder receives the request", guard.revocation()).await??;
        if is_dropped {
            drop(guard);
        } else {
            soon("the lock is released", guard.release()).await??;
        }
        let acquire = ExclusiveLock::at(&path).on(&other).acquire();
        drop(soon("another client acquires the lock", acquire.into_future()).await??);
    }
    Ok(())
}

/// The `?` operator converts client errors and loss errors into `Error`. The test also uses this crate's re-exports of
/// `Client`, `Version` and `CreateMode`.
#[tokio::test]
async fn question_mark_converts_client_and_loss_errors() -> TestResult {
    use menagerie_recipes::{Client, CreateMode, client::Version};
    async fn work(client: &Client, path: &str) -> Result<GuardLossReason, Error> {
        let guard = Lock::acquire(path).on(client).await?;
        guard.run(client.create(guard.path(), "", CreateMode::Persistent)).await?;
        Ok(guard.lost().await)
    }
    async fn wait(client: &Client, path: &str) -> Result<(), Error> {
        let guard = Lock::acquire(path).on(client).await?;
        client.delete(guard.path(), Version::Any).await?;
        guard.revocation().await?;
        Ok(())
    }
    let (service, client) = start_with_client().await?;
    let refused = soon("the work fails", work(&client, &service.path("lock"))).await?;
    assert_matches!(refused, Err(Error::Client(error)) if error.is_node_exists());
    assert_loss(soon("the lock is lost", wait(&client, &service.path("other"))).await?, GuardLossReason::NodeDeleted);
    Ok(())
}
