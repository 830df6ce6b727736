//! Tests for the guarantees of `Election`.

use std::assert_matches;
use std::mem::DropGuard;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    FaultProxy, LimitedPollOutcome, ProxyFault, TestResult, TestService, WAIT_TIMEOUT, assert_loss,
    cancel_at_each_poll, client_builder, create_znode, eventually, expire_while_partitioned, lead_until_lost,
    poll_at_most, soon, spawn, start_with_client, start_with_proxy, start_with_proxy_and_other, start_with_two_clients,
    wait_for_children, wait_for_disconnect, with_fault,
};
use futures_util::StreamExt;
use menagerie_core::client::{Client, Version};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::election::{
    CandidateRole, ElectionHandle, ElectionNamingScheme, LeaderInfo, LeaderWatcher, LeadershipContext,
};
use menagerie_recipes::{Election, Error, FencingToken, GuardLossPolicy, GuardLossReason, GuardedWorkError, Lock};
use tokio::sync::{mpsc, watch};

/// Waits until the observed leader has the id `wanted`, or until there is no leader if `wanted` is `None`.
async fn wait_for_leader(leaders: &LeaderWatcher, wanted: Option<&str>) -> TestResult {
    let mut seen = leaders.watch();
    let predicate = |leader: &Option<LeaderInfo>| leader.as_ref().map(|leader| leader.id.as_str()) == wanted;
    drop(soon(&format!("the leader is {wanted:?}"), seen.wait_for(predicate)).await??);
    Ok(())
}

async fn wait_for_role(
    role: &mut watch::Receiver<CandidateRole>,
    description: &str,
    predicate: impl FnMut(&CandidateRole) -> bool,
) -> TestResult<CandidateRole> {
    Ok(*soon(description, role.wait_for(predicate)).await??)
}

/// Waits until the candidate leads, and returns its epoch.
async fn wait_until_leading(role: &mut watch::Receiver<CandidateRole>, description: &str) -> TestResult<FencingToken> {
    match wait_for_role(role, description, |role| matches!(role, CandidateRole::Leader { .. })).await? {
        CandidateRole::Leader { epoch } => Ok(epoch),
        other => Err(format!("{other:?}").into()),
    }
}

/// Starts a service and connects a client. Also returns the path of an election and its handle.
pub(crate) async fn start_with_election() -> TestResult<(TestService, Client, String, ElectionHandle)> {
    let (service, client) = start_with_client().await?;
    let path = service.path("leader");
    let election = Election::at(&path).on(&client);
    Ok((service, client, path, election))
}

#[tokio::test]
async fn candidates_lead_in_fifo_order_with_increasing_epochs() -> TestResult {
    let (service, client, path, election) = start_with_election().await?;
    let leaders = election.observe().await?;
    assert!(leaders.now().is_none(), "an election without a znode must have no leader");
    let first = election.campaign("a").await?;
    wait_for_leader(&leaders, Some("a")).await?;
    let second = spawn(election.campaign("b").into_future());
    wait_for_children(&service, &path, 2).await?;
    let third = spawn(election.campaign("c").into_future());
    wait_for_children(&service, &path, 3).await?;
    let names = service.children(&path).await?;
    let is_latch_name = |name: &String| name.starts_with("_c_") && name.contains("-latch-");
    assert!(names.iter().all(is_latch_name), "not Curator's format: {names:?}");
    assert_eq!(client.get_data(first.path()).await?.0, "a", "the id must be UTF-8, as in Curator's LeaderLatch");

    let mut epochs = vec![first.epoch()];
    first.resign().await?;
    let second = soon("b leads", second).await???;
    wait_for_leader(&leaders, Some("b")).await?;
    assert!(!third.is_finished());
    epochs.push(second.epoch());
    drop(second);
    let third = soon("c leads", third).await???;
    epochs.push(third.epoch());
    assert!(epochs.is_sorted() && epochs[0] < epochs[1] && epochs[1] < epochs[2], "{epochs:?}");
    third.resign().await?;
    wait_for_leader(&leaders, None).await
}

#[tokio::test]
async fn only_the_current_leader_can_proclaim() -> TestResult {
    let (service, _client, path, election) = start_with_election().await?;
    let leaders = election.observe().await?;
    let proclaimed = async |wanted: Option<&str>| {
        let proclaimed = async || Ok(leaders.now().and_then(|leader| leader.proclamation));
        let wanted = wanted.map(str::as_bytes);
        eventually("the observer sees the proclaimed value", proclaimed, |value| value.as_deref() == wanted).await
    };
    let first = election.campaign("a").await?;
    first.proclaim("one").await?;
    proclaimed(Some("one")).await?;
    first.proclaim("two").await?;
    proclaimed(Some("two")).await?;
    let lead = first.context();
    let second = spawn(election.campaign("b").into_future());
    wait_for_children(&service, &path, 2).await?;
    first.resign().await?;
    assert_loss(lead.proclaim("too late").await, GuardLossReason::NodeDeleted);
    let late = lead.fenced().create(&service.path("late"), "", CreateMode::Persistent).commit().await;
    assert_loss(late, GuardLossReason::NodeDeleted);
    let second = soon("b leads", second).await???;
    wait_for_leader(&leaders, Some("b")).await?;
    proclaimed(None).await?;
    second.proclaim("three").await?;
    proclaimed(Some("three")).await?;
    Ok(())
}

#[tokio::test]
async fn finished_work_yields_leadership_and_requeues() -> TestResult {
    const TERMS: usize = 3;
    let service = TestService::start().await?;
    let path = service.path("leader");
    let (order, mut served) = mpsc::unbounded_channel();
    let inside = Arc::new(AtomicUsize::new(0));
    let mut runs = Vec::new();
    for id in ["a", "b"] {
        let client = service.client().await?;
        let (order, inside, mut terms) = (order.clone(), Arc::clone(&inside), 0);
        let path = path.clone();
        let run = Election::run(path.clone(), id, move |lead| {
            let (order, inside, path, lead_client) =
                (order.clone(), Arc::clone(&inside), path.clone(), lead.client().clone());
            terms += 1;
            async move {
                assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "two leaders");
                // Yield only when both candidates are queued, so that their order is deterministic. The last term does
                // not wait.
                while terms < TERMS && lead_client.get_children(&path).await.is_ok_and(|names| names.len() < 2) {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
                inside.fetch_sub(1, Ordering::SeqCst);
                drop(order.send((lead.id().to_owned(), lead.epoch())));
                if terms == TERMS { ControlFlow::Break(id) } else { ControlFlow::Continue(()) }
            }
        })
        .on(&client);
        runs.push(spawn(run.into_future()));
    }
    let mut terms: Vec<(String, FencingToken)> = Vec::new();
    for _ in 0..2 * TERMS {
        terms.push(soon("the next term ends", served.recv()).await?.ok_or("no more terms")?);
    }
    let do_alternate = terms.windows(2).all(|pair| pair[0].0 != pair[1].0 && pair[0].1 < pair[1].1);
    assert!(do_alternate, "terms must alternate: {terms:?}");
    for run in runs {
        let _id = soon("the run ends", run).await???;
    }
    assert_eq!(service.children(&path).await?, Vec::<String>::new());
    Ok(())
}

#[tokio::test]
async fn role_channel_tracks_the_candidate() -> TestResult {
    let (_service, _client, _, election) = start_with_election().await?;
    let first = election.campaign("a").await?;
    let run = election.run("b", lead_until_lost);
    let mut role = run.role();
    assert_eq!(*role.borrow(), CandidateRole::Absent);
    let run = spawn(run.into_future());
    wait_for_role(&mut role, "b follows", |role| *role == CandidateRole::Follower { position: 1 }).await?;
    let epoch = first.epoch();
    first.resign().await?;
    assert!(wait_until_leading(&mut role, "b leads").await? > epoch);
    run.abort();
    soon("the role channel closes", async { while role.changed().await.is_ok() {} }).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_07_session_expiry_notifies_the_leader_and_cancels_its_work() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("leader");
    let (events_tx, mut events_rx) = mpsc::unbounded_channel();
    let run = Election::run(&path, "a", move |_| {
        let events_tx = events_tx.clone();
        async move {
            let _ = events_tx.send("begun");
            let _guard = DropGuard::new(events_tx, |events| _ = events.send("dropped"));
            std::future::pending::<ControlFlow<()>>().await
        }
    })
    .on(&client)
    .loss_policy(GuardLossPolicy::Expired);
    let mut role = run.role();
    let run = spawn(run.into_future());
    assert_eq!(soon("the work begins", events_rx.recv()).await?, Some("begun"));
    let CandidateRole::Leader { epoch } = *role.borrow_and_update() else {
        return Err("the work started without the leader role".into());
    };
    let session = client.session_id();
    service.expire(&client).await?;
    assert_eq!(soon("the work is dropped", events_rx.recv()).await?, Some("dropped"));
    assert_eq!(soon("the work begins again", events_rx.recv()).await?, Some("begun"));
    let leaders = Election::at(&path).on(&service.client().await?).observe().await?;
    wait_for_leader(&leaders, Some("a")).await?;
    let leader = leaders.now().ok_or("no leader")?;
    assert!(leader.epoch > epoch && leader.session != session, "expected a new candidate in a new session");
    run.abort();
    // Unlike `Election::run`, a leadership guard cannot regain leadership after its session expires.
    let (client, proxy) = service.client_with_proxy().await?;
    let mut leadership = Election::campaign(service.path("other"), "a").on(&client).await?;
    // Disconnect first. Otherwise the server might deliver the delete event before the client learns of the expiry.
    expire_while_partitioned(&service, &client, &proxy).await?;
    let loss = soon("the guard is lost", leadership.lost()).await?;
    assert_matches!(loss, GuardLossReason::SessionExpired | GuardLossReason::Suspended);
    assert_matches!(soon("`regain` returns", leadership.regain()).await?, Err(error) if error.is_session_over());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_08_session_expiry_fails_a_campaign_and_requeues_a_run() -> TestResult {
    let (service, holder, client) = start_with_two_clients().await?;
    let path = service.path("leader");
    let leadership = Election::campaign(&path, "leader").on(&holder).await?;
    let election = Election::at(&path).on(&client);
    let waiting = spawn(election.campaign("a").on(&client.bind_session()).into_future());
    let run = election.run("b", lead_until_lost);
    let mut role = run.role();
    let run = spawn(run.into_future());
    wait_for_children(&service, &path, 3).await?;
    wait_for_role(&mut role, "b follows", |role| matches!(role, CandidateRole::Follower { .. })).await?;
    service.expire(&client).await?;
    assert_matches!(soon("the expired candidate fails", waiting).await??, Err(Error::SessionExpired));
    wait_for_children(&service, &path, 2).await?;
    leadership.resign().await?;
    wait_until_leading(&mut role, "b leads").await?;
    run.abort();
    Ok(())
}

#[tokio::test]
async fn scenario_09_new_session_does_not_adopt_the_old_sessions_znode() -> TestResult {
    let (service, old, new) = start_with_two_clients().await?;
    let path = service.path("leader");
    let before = Election::campaign(&path, "host-7").on(&old).await?;
    // Campaign with the same id in a new session, as after a restart. Even with `resume`, the candidate must not adopt
    // the old session's znode.
    let after = spawn(Election::campaign(&path, "host-7").on(&new).resume().into_future());
    wait_for_children(&service, &path, 2).await?;
    assert!(!after.is_finished() && before.is_valid());
    service.expire(&old).await?;
    let after = soon("the new candidate leads", after).await???;
    assert!(after.epoch() > before.epoch());
    Ok(())
}

/// Regression test: `resume` adopted a znode whose delete was being retried, so the new leader soon lost it.
#[tokio::test]
async fn resume_does_not_adopt_a_znode_that_is_being_deleted() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "leader").await?;
    let first = Election::campaign(&path, "host-7").on(&client).await?;
    let epoch = first.epoch();
    service.set_permissions(&path, "crwa").await?;
    assert!(first.resign().await.is_err());
    let mut second = Election::campaign(&path, "host-7").on(&client).resume().into_future();
    tokio::select! {
        adopted = &mut second => return Err(format!("the old znode was adopted: {adopted:?}").into()),
        joined = wait_for_children(&service, &path, 2) => { joined?; }
    }
    service.set_permissions(&path, "cdrwa").await?;
    assert!(soon("the new candidate leads", second).await??.epoch() > epoch);
    Ok(())
}

#[tokio::test]
async fn scenario_10_leader_loses_leadership_when_its_znode_is_deleted() -> TestResult {
    let (service, client, path, election) = start_with_election().await?;
    let mut leadership = election.campaign("a").await?;
    client.delete(leadership.path(), Version::Any).await?;
    assert_eq!(soon("the leader sees the loss", leadership.lost()).await?, GuardLossReason::NodeDeleted);
    assert_loss(leadership.regain().await, GuardLossReason::NodeDeleted);
    drop(leadership);
    let run = election.run("b", lead_until_lost);
    let mut role = run.role();
    let run = spawn(run.into_future());
    let mut epochs = Vec::new();
    for _ in 0..3 {
        let epoch = wait_until_leading(&mut role, "b leads").await?;
        epochs.push(epoch);
        let names = service.children(&path).await?;
        client.delete(&format!("{path}/{}", names[0]), Version::Any).await?;
        let next = |role: &CandidateRole| matches!(role, CandidateRole::Leader { epoch: next } if *next > epoch);
        wait_for_role(&mut role, "b leads in a later epoch", next).await?;
    }
    assert!(epochs.windows(2).all(|pair| pair[0] < pair[1]), "{epochs:?}");
    run.abort();
    Ok(())
}

#[tokio::test]
async fn scenario_15_election_survives_directory_deletion() -> TestResult {
    let (_service, client, path, election) = start_with_election().await?;
    let leaders = election.observe().await?;
    for _ in 0..3 {
        let leadership = election.campaign("a").await?;
        wait_for_leader(&leaders, Some("a")).await?;
        leadership.resign().await?;
        wait_for_leader(&leaders, None).await?;
        // Delete the empty container, as the server's reaper would.
        client.delete(&path, Version::Any).await?;
    }
    Ok(())
}

#[tokio::test]
async fn scenario_15_candidate_requeues_when_the_directory_is_deleted() -> TestResult {
    let (service, client, path, election) = start_with_election().await?;
    let first = election.campaign("first").await?;
    let waiting = spawn(election.campaign("second").into_future());
    let candidates = wait_for_children(&service, &path, 2).await?;
    let clear =
        candidates.iter().fold(client.multi(), |multi, name| multi.delete(&format!("{path}/{name}"), Version::Any));
    clear.delete(&path, Version::Any).commit().await?;
    let second = soon("the candidate leads", waiting).await???;
    assert_eq!(soon("the first leader sees the loss", first.lost()).await?, GuardLossReason::NodeDeleted);
    assert!(second.is_valid() && second.epoch() > first.epoch());
    assert_eq!(service.children(&path).await?.len(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_21_candidates_and_observers_survive_a_reconnect() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("leader");
    let leaders = Election::at(&path).on(&client).observe().await?;
    let first = Election::campaign(&path, "first").on(&other).await?;
    wait_for_leader(&leaders, Some("first")).await?;
    let second = spawn(Election::campaign(&path, "second").on(&client).into_future());
    wait_for_children(&service, &path, 2).await?;
    proxy.partition().await;
    first.resign().await?;
    proxy.heal();
    let second = soon("the second candidate leads", second).await???;
    wait_for_leader(&leaders, Some("second")).await?;
    assert_eq!(leaders.now().map(|leader| leader.epoch), Some(second.epoch()));
    Ok(())
}

/// A leader that disconnects briefly must keep its znode and epoch, and the other candidate must keep following. Each
/// leader records its epoch in a shared variable, and the recorded epochs must never decrease.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_23_brief_disconnects_keep_one_leader_and_the_same_znode() -> TestResult {
    const DISCONNECTS: usize = 20;
    let service = TestService::start().await?;
    for policy in [GuardLossPolicy::Suspended, GuardLossPolicy::Expired] {
        let path = service.path(&format!("leader-{policy:?}").to_lowercase());
        let highest = Arc::new(AtomicI64::new(0));
        let terms_started = Arc::new(AtomicUsize::new(0));
        let (proxy, steady) = (FaultProxy::start(service.hosts()).await?, service.client().await?);
        let flaky = proxy.client().await?;
        let work = |count: bool| {
            let (highest, terms_started) = (Arc::clone(&highest), Arc::clone(&terms_started));
            move |lead: LeadershipContext| {
                let epoch = lead.epoch().number();
                let before = highest.fetch_max(epoch, Ordering::SeqCst);
                assert!(before <= epoch, "a leader in epoch {epoch} started after epoch {before}");
                terms_started.fetch_add(usize::from(count), Ordering::SeqCst);
                lead_until_lost(lead)
            }
        };
        let first = Election::run(&path, "shaky", work(true)).on(&flaky).loss_policy(policy);
        let mut role = first.role();
        let first = spawn(first.into_future());
        let epoch = wait_until_leading(&mut role, "the candidate leads").await?;
        let second = Election::run(&path, "steady", work(false)).on(&steady).loss_policy(policy);
        let mut follower = second.role();
        let second = spawn(second.into_future());
        wait_for_children(&service, &path, 2).await?;
        let names = service.children(&path).await?;
        let started = async || Ok(terms_started.load(Ordering::SeqCst));
        let terms_after = |disconnects| if policy == GuardLossPolicy::Suspended { 1 + disconnects } else { 1 };
        for disconnects in 0..DISCONNECTS {
            // The role changes before the work starts. A disconnect in between would skip this term's work.
            eventually("the term starts", started, |started| *started >= terms_after(disconnects)).await?;
            proxy.partition().await;
            wait_for_disconnect(&flaky).await?;
            if policy == GuardLossPolicy::Suspended {
                wait_for_role(&mut role, "the leader is suspended", |role| *role == CandidateRole::Suspended).await?;
            }
            proxy.heal();
            soon("the leader reconnects", flaky.sync("/")).await?.or_else(|_| Ok::<_, Error>(()))?;
            wait_until_leading(&mut role, "the leader resumes").await?;
            assert_eq!(*role.borrow(), CandidateRole::Leader { epoch }, "the epoch must not change");
        }
        assert_eq!(service.children(&path).await?, names, "no znode may be recreated");
        let is_next = |role: &CandidateRole| *role == CandidateRole::Follower { position: 1 };
        wait_for_role(&mut follower, "the other candidate still follows", is_next).await?;
        let terms = terms_after(DISCONNECTS);
        let started = eventually("the last term starts", started, |started| *started >= terms).await?;
        assert_eq!(started, terms, "{policy:?}");
        service.expire(&flaky).await?;
        wait_until_leading(&mut follower, "the other candidate leads").await?;
        first.abort();
        second.abort();
    }
    Ok(())
}

/// Runs `future` to completion without yielding, so that all of it happens within one poll of the calling task.
fn within_one_poll<F: Future>(future: F) -> F::Output {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(future))
}

/// Regression test: if leadership was lost while the leader's work was being polled, and the work then returned
/// `Continue`, `Election::run` treated the work as finished. It tried to resign while disconnected, and its role stayed
/// `Leader`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_that_continues_after_a_loss_suspends_the_leader() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (epochs_tx, mut epochs_rx) = mpsc::unbounded_channel();
    let mut terms = 0;
    let run = Election::run(service.path("leader"), "a", move |lead| {
        let epochs_tx = epochs_tx.clone();
        terms += 1;
        async move {
            let _ = epochs_tx.send(lead.epoch());
            if terms == 1 { within_one_poll(lead_until_lost(lead)) } else { ControlFlow::Break(()) }
        }
    })
    .on(&client);
    let mut role = run.role();
    let run = spawn(run.into_future());
    let epoch = soon("the work begins", epochs_rx.recv()).await?.ok_or("the run ended")?;
    proxy.partition().await;
    wait_for_role(&mut role, "the leader is suspended", |role| *role == CandidateRole::Suspended).await?;
    proxy.heal();
    assert_eq!(soon("the work begins again", epochs_rx.recv()).await?, Some(epoch), "the epoch must not change");
    soon("the run ends", run).await???;
    Ok(())
}

/// Regression test: if a guard was lost while its work was being polled, and the work then returned early because of
/// the loss, the guard's `run` method reported success.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guarded_work_that_returns_after_a_loss_reports_the_loss() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let leadership = Election::campaign(service.path("leader"), "a").on(&client).await?;
    let disconnect = async {
        proxy.partition().await;
        soon("the leader sees the loss", leadership.lost()).await
    };
    let outcome = leadership.run(async { within_one_poll(disconnect) }).await;
    assert_matches!(outcome, Err(GuardedWorkError::Lost { loss: GuardLossReason::Suspended, .. }));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn election_operations_survive_lost_replies() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("leader");
    let election = Election::at(&path).on(&client);
    election.campaign("first").await?.resign().await?;
    for op in [OpCode::Create2, OpCode::GetChildren] {
        let campaign = || election.campaign("a").loss_policy(GuardLossPolicy::Expired);
        let leadership = with_fault(&proxy, ProxyFault::BeforeReply(op), campaign).await??;
        assert_eq!(service.children(&path).await?.len(), 1);
        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Multi), || leadership.proclaim("said")).await??;
        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Delete), || leadership.resign()).await??;
        assert_eq!(service.children(&path).await?, Vec::<String>::new());
    }
    Ok(())
}

/// Regression test: the resumed leader searched for its znode without a `sync`. A lagging server did not have the znode
/// yet, so the leader queued behind itself and the election had no active leader.
#[tokio::test]
async fn restarted_leader_keeps_leadership_by_resuming_its_session() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("leader");
    let leadership = Election::campaign(&path, "host-7").on(&client).await?;
    let (epoch, names) = (leadership.epoch(), service.children(&path).await?);
    let other = spawn(Election::campaign(&path, "other").on(&service.client().await?).into_future());
    wait_for_children(&service, &path, 2).await?;
    // Simulate a process that exits without resigning or closing its session.
    let session = client.detach().await?;
    let proxy = FaultProxy::start(service.hosts()).await?;
    let client = client_builder(proxy.hosts()).resume(session).connect().await?;
    let resumed =
        soon("the leader resumes", Election::campaign(&path, "host-7").on(&client).resume().into_future()).await??;
    assert!(proxy.request_count(OpCode::Sync) > 0, "the znode lookup was not preceded by a sync");
    assert_eq!(resumed.epoch(), epoch);
    assert!(names.iter().all(|name| resumed.path().ends_with(name.as_str())), "the original znode must be reused");
    assert!(!other.is_finished());
    drop(leadership);
    resumed.resign().await?;
    let _other = soon("the other candidate leads", other).await???;
    Ok(())
}

#[tokio::test]
async fn selector_shares_a_queue_with_a_lock_and_rejects_a_latch() -> TestResult {
    let (service, client, path, election) = start_with_election().await?;
    let guard = Lock::acquire(&path).on(&client).payload("a").await?;
    let leaders = election.observe_as(ElectionNamingScheme::Selector).await?;
    wait_for_leader(&leaders, Some("a")).await?;
    let waiting = spawn(election.campaign("b").naming(ElectionNamingScheme::Selector).into_future());
    wait_for_children(&service, &path, 2).await?;
    assert!(!waiting.is_finished());
    assert_matches!(election.campaign("c").await, Err(Error::ForeignNames { .. }));
    assert_matches!(election.observe().await, Err(Error::ForeignNames { .. }));
    guard.release().await?;
    let _leadership = soon("the candidate leads", waiting).await???;
    Ok(())
}

#[tokio::test]
async fn observers_wake_only_on_leader_changes() -> TestResult {
    const CANDIDATES: usize = 5;
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("leader");
    let mut leaders = Election::at(&path).on(&client).observe().await?;
    let leadership = Election::campaign(&path, "a").on(&other).await?;
    wait_for_leader(&leaders, Some("a")).await?;
    let listings_before = proxy.request_count(OpCode::GetChildren);
    let mut waiting = Vec::new();
    for number in 0..CANDIDATES {
        waiting.push(spawn(Election::campaign(&path, format!("c{number}")).on(&other).into_future()));
        wait_for_children(&service, &path, number + 2).await?;
    }
    for candidate in waiting.drain(1..) {
        candidate.abort();
    }
    wait_for_children(&service, &path, 2).await?;
    leadership.resign().await?;
    let next = soon("the next candidate leads", waiting.remove(0)).await???;
    wait_for_leader(&leaders, Some(next.id())).await?;
    // Each refresh lists the children once, and repeats if the leader disappears between two reads.
    let seen = proxy.request_count(OpCode::GetChildren) - listings_before;
    assert!((1..=3).contains(&seen), "one leader change caused {seen} listings");
    while soon("the stream yields a leader", leaders.next()).await?.ok_or("ended")?.map(|leader| leader.id)
        != Some(next.id().to_owned())
    {}
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_02_campaign_is_cancel_safe_even_with_lost_replies() -> TestResult {
    const MAX_POLLS: usize = 40;
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("leader");
    let election = Election::at(&path).on(&client);
    let attempt = async |polls, fault| {
        let polled = poll_at_most(election.campaign("a").into_future(), polls, WAIT_TIMEOUT).await;
        let is_complete = matches!(polled, LimitedPollOutcome::Ready(Ok(_)));
        drop(polled);
        eventually("all znodes are removed", || service.children(&path), Vec::is_empty).await?;
        proxy.inject_all(fault);
        let run =
            poll_at_most(election.run("a", lead_until_lost).into_future(), polls, Duration::from_millis(200)).await;
        assert!(!matches!(run, LimitedPollOutcome::Ready(_)));
        eventually("all znodes are removed", || service.children(&path), Vec::is_empty).await?;
        Ok(is_complete)
    };
    let faults =
        [None, Some(ProxyFault::BeforeRequest(OpCode::Create2)), Some(ProxyFault::BeforeReply(OpCode::Create2))];
    cancel_at_each_poll(&proxy, faults, MAX_POLLS, attempt).await?;
    drop(election.observe().await?);
    service.assert_no_watches().await
}

/// The work closure of `Election::run` can borrow local variables when the run is awaited in the same scope.
#[tokio::test]
async fn leader_work_can_borrow_local_variables() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (name, epochs) = ("host-1".to_owned(), Mutex::new(Vec::new()));
    let run = Election::run(service.path("leader"), &name, async |lead| {
        let mut epochs = epochs.lock();
        epochs.push(lead.epoch());
        if epochs.len() < 3 { ControlFlow::Continue(()) } else { ControlFlow::Break(lead.id() == name) }
    })
    .on(&client);
    assert!(soon("three terms complete", run.into_future()).await??);
    let epochs = epochs.lock();
    assert!(epochs.is_sorted() && epochs.len() == 3, "{epochs:?}");
    Ok(())
}

/// Regression test: after a run was cancelled, its role stayed `Leader`, although the candidate had resigned. A health
/// check then showed two leaders.
#[tokio::test]
async fn role_shows_the_end_of_a_cancelled_run() -> TestResult {
    let (_service, _client, _, election) = start_with_election().await?;
    let run = election.run("a", lead_until_lost);
    let mut role = run.role();
    let run = spawn(run.into_future());
    wait_until_leading(&mut role, "a leads").await?;
    run.abort();
    assert!(run.await.is_err_and(|error| error.is_cancelled()));
    assert_eq!(*role.borrow(), CandidateRole::Absent);
    Ok(())
}
