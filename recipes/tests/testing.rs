//! Tests for the public test utilities in `menagerie_recipes::testing`.

use std::time::Duration;

use crate::support::{
    LONG_SESSION_TIMEOUT, LimitedPollOutcome, PausedClockGuard, ProxyFault, TestResult, TestService, WAIT_TIMEOUT,
    create_znode, eventually, four_letter_word, poll_at_most, poll_once, soon, start_ensemble, start_with_client,
    start_with_proxy,
};
use menagerie_core::client::{Client, SessionState, Version};
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::proto::ConnectResponse;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::{GuardLossPolicy, GuardLossReason, Lock, LockNaming};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Regression test: a second fault on a pipelined request replaced the first, whose reply was then delivered.
#[tokio::test]
async fn pipelined_requests_both_lose_their_replies() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = create_znode(&service, "node").await?;
    proxy.inject_all([ProxyFault::BeforeReply(OpCode::SetData); 2]);
    let (first, second) = (client.set_data(&path, "1", Version::Any), client.set_data(&path, "2", Version::Any));
    let (first, second) = tokio::join!(first, second);
    assert!(first.is_err() && second.is_err(), "{first:?}, {second:?}");
    Ok(())
}

#[tokio::test]
async fn request_with_a_dropped_reply_is_still_applied() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    create_znode(&service, "dir").await?;
    let path = service.path("dir/made");
    proxy.inject(ProxyFault::BeforeReply(OpCode::Create2));
    let error = client.create(&path, "", CreateMode::Persistent).await.err().ok_or("the reply was not dropped")?;
    assert!(error.may_have_applied(), "{error}");
    assert!(!proxy.is_armed());
    assert!(soon("the client reconnects", client.exists(&path)).await??.is_some());
    // Only one reply is dropped.
    client.delete(&path, Version::Any).await?;
    client.create(&path, "", CreateMode::Persistent).await?;
    Ok(())
}

/// Regression test: the proxy read a four-letter word as the length of a frame. Filling a buffer of that size blocked
/// the test's runtime, and sessions could expire meanwhile.
#[tokio::test]
async fn proxy_forwards_four_letter_words() -> TestResult {
    let (_service, _client, proxy) = start_with_proxy().await?;
    assert_eq!(four_letter_word(&proxy.hosts(), "isro").await?, "rw");
    Ok(())
}

#[tokio::test]
async fn expire_ends_the_session_on_server_and_client() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("lock");
    let guard = Lock::acquire(&path).on(&client).loss_policy(GuardLossPolicy::Expired).await?;
    proxy.partition().await;
    service.expire(&client).await?;
    assert_eq!(service.children(&path).await?, Vec::<String>::new());
    // The client is partitioned and has not learned of the expiry yet.
    assert_eq!(guard.lost().loss(), None);
    proxy.heal();
    assert_eq!(soon("the holder sees the loss", guard.lost()).await?, GuardLossReason::SessionExpired);
    let again = service.expire(guard.client()).await;
    assert!(again.is_err(), "expiring an expired session must fail");
    Ok(())
}

/// Regression test: a client whose new connection had become silent noticed the expiry only after its read timeout.
#[tokio::test]
async fn expire_reaches_a_client_whose_new_connection_is_silent() -> TestResult {
    let service = TestService::server().await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let builder = Client::builder().hosts(listener.local_addr()?.to_string()).session_timeout(LONG_SESSION_TIMEOUT);
    let mut relays = JoinSet::new();
    let mut forward_next = async || -> TestResult {
        let (mut client, mut server) = (listener.accept().await?.0, TcpStream::connect(service.hosts()).await?);
        relays.spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        Ok(())
    };
    let (client, forwarded) = tokio::join!(builder.single_session().dedicated_thread(false).connect(), forward_next());
    let (client, ()) = (client?, forwarded?);

    let session_id = client.session_id();
    let expiring = poll_once(service.expire(&client)).await;
    let (mut silent, _) = soon("the client reconnects", listener.accept()).await??;
    // The long session timeout keeps the client from leaving this connection by itself.
    let response = ConnectResponse { session_id, timeout_ms: 3_600_000, ..ConnectResponse::default() }.to_bytes();
    silent.write_all(&[&(response.len() as u32).to_be_bytes(), &response[..]].concat()).await?;
    eventually("the client resumes", async || Ok(client.status().connections), |count| *count == 2).await?;
    expiring.await?;
    soon("the client reconnects again", forward_next()).await??;
    assert_eq!(soon("the session ends", client.states().ended()).await?, SessionState::Expired);
    Ok(())
}

#[tokio::test]
async fn lagging_member_serves_stale_reads_until_it_catches_up() -> TestResult {
    let (service, leader, follower) = start_ensemble().await?;
    let (writer, reader) = (service.client_at(leader).await?, service.client_at(follower).await?);
    // Use a second session, because a session's replies are ordered and `reader` will be blocked in `sync`.
    let other_reader = service.client_at(follower).await?;
    writer.create("/value", "old", CreateMode::Persistent).await?;
    reader.sync("/value").await?;

    service.lag(follower).await?;
    writer.set_data("/value", "new", Version::Any).await?;
    assert_eq!(reader.get_data("/value").await?.0, "old");
    // A `sync` needs a reply from the leader, so it blocks while the follower lags.
    let synced = reader.sync("/value");
    let mut synced = std::pin::pin!(synced);
    tokio::select! {
        biased;
        synced = &mut synced => return Err(format!("sync completed on a lagging follower: {synced:?}").into()),
        read = other_reader.get_data("/value") => assert_eq!(read?.0, "old"),
    }
    service.catch_up();
    soon("the follower catches up", synced).await??;
    assert_eq!(reader.get_data("/value").await?.0, "new");

    let refused = service.lag(leader).await;
    assert!(refused.is_err_and(|error| error.to_string().contains("leads")), "a leader cannot lag");
    Ok(())
}

/// Checks the failure messages of `assert_no_orphans` and `assert_no_watches`. The clock is advanced manually, because
/// each assertion would otherwise wait for `WAIT_TIMEOUT` before it fails.
///
/// Regression test: `assert_no_orphans` missed a durable lock with a custom naming.
#[tokio::test]
async fn leak_assertions_name_the_leftover_znodes_and_watches() -> TestResult {
    let (service, client) = start_with_client().await?;
    let directory = service.path("app");
    let guard = Lock::acquire(format!("{directory}/lock")).on(&client).payload("host-7").await?;
    let naming = LockNaming::Custom { before: "x-".into(), marker: "#".into() };
    let durable = Lock::acquire(format!("{directory}/durable")).on(&client).naming(naming).durable("host-8").await?;
    let stray = "_c_01234567-89ab-cdef-0123-456789abcdef-lock-0000000009";
    client.create(&format!("{directory}/{stray}"), "", CreateMode::Persistent).await?;
    client.create(&format!("{directory}/task-0000000001"), "", CreateMode::Persistent).await?;

    let orphans = failure_message(&client, &directory, service.assert_no_orphans(&directory)).await?;
    let session = format!("0x{:x}", client.session_id());
    assert!(orphans.contains(&format!("{}: ephemeral, of session {session}, \"host-7\"", guard.path())), "{orphans}");
    assert!(orphans.contains(&format!("{directory}/{stray}: a contender without a session")), "{orphans}");
    assert!(orphans.contains(&format!("{}: a contender without a session", durable.path())), "{orphans}");
    assert!(!orphans.contains("task-"), "{orphans}");
    let watches = failure_message(&client, &directory, service.assert_no_watches()).await?;
    assert!(watches.contains(&format!("{} (session {session})", guard.path())), "{watches}");

    guard.release().await?;
    durable.release().await?;
    client.delete(&format!("{directory}/{stray}"), Version::Any).await?;
    service.assert_no_orphans(&directory).await?;
    service.assert_no_watches().await?;
    service.assert_no_orphans(&service.path("nowhere")).await
}

/// Returns the message with which `assertion` fails at its timeout, without waiting in real time. The clock advances
/// only after each server reply, so that the client does not consider the server dead. Overwrites the data of
/// the znode at `path`.
async fn failure_message(
    client: &Client,
    path: &str,
    assertion: impl Future<Output = TestResult>,
) -> TestResult<String> {
    let clock = PausedClockGuard::stop()?;
    let advance_clock = async {
        loop {
            // This write blocks during a slow fsync, which stops the loop from advancing `clock`. The reads below do
            // not block, so with reads alone a session that `assertion` is opening or closing could time out.
            client.set_data(path, "", Version::Any).await?;
            for _ in 0..10 {
                client.exists("/").await?;
                clock.advance(Duration::from_millis(100)).await;
            }
        }
    };
    tokio::select! {
        ended = assertion => Ok(ended.err().ok_or("the assertion passed")?.to_string()),
        stopped = advance_clock => stopped,
    }
}

/// Regression test: the refusal of `wchp`, which servers disable by default, was read as an empty list of watches.
#[tokio::test]
async fn watch_check_fails_if_wchp_is_not_allowed() -> TestResult {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let service = TestService::external(listener.local_addr()?.to_string());
    let refuse = async {
        loop {
            let (mut stream, _) = listener.accept().await?;
            stream.read_u32().await?;
            stream.write_all(b"wchp is not executed because it is not in the whitelist.\n").await?;
        }
    };
    tokio::select! {
        checked = service.assert_no_watches() => {
            let message = checked.err().ok_or("the assertion passed")?.to_string();
            assert!(message.contains("4lw.commands.whitelist"), "{message}");
            Ok(())
        }
        stopped = refuse => stopped,
    }
}

/// Regression test: the watch count and the proxy took the chroot of a connect string for a part of the last port.
#[tokio::test]
async fn external_service_may_have_a_chroot() -> TestResult {
    let server = TestService::server().await?;
    server.create_znode("/app").await?;
    let service = TestService::external(format!("{}/app", server.hosts()));
    let (client, path) = (service.client().await?, service.path("node"));
    service.create_znode(&path).await?;
    let (_, _, _watch) = client.get_data_and_watch(&path).await?;
    assert_eq!(service.watches().await?, 1);
    let (proxied, _proxy) = service.client_with_proxy().await?;
    assert!(proxied.exists(&path).await?.is_some());
    Ok(())
}

#[tokio::test]
async fn advancing_the_clock_fires_long_timeouts() -> TestResult {
    let (service, client) = start_with_client().await?;
    let lock = Lock::at(service.path("lock")).on(&client);
    let _guard = lock.acquire().loss_policy(GuardLossPolicy::Expired).await?;
    let ticket = lock.enqueue().await?;
    let hour = Duration::from_hours(1);
    let mut wait = Box::pin(tokio::time::timeout(hour, ticket.wait()));
    let watches = || service.watches();
    // Once both watches are set, the waiter sends no more requests.
    let watching = eventually("the waiter has set its watch", watches, |count| *count == 2);
    tokio::select! {
        _ = &mut wait => return Err("acquired a lock that is held".into()),
        watching = watching => watching?,
    };
    let clock = PausedClockGuard::stop()?;
    clock.advance(hour).await;
    assert!(wait.await.is_err());
    drop(clock);
    soon("the session is still usable", async {
        while let Err(error) = client.exists("/").await {
            assert!(error.is_connection_loss(), "{error}");
        }
    })
    .await
}

#[tokio::test]
async fn stopped_clock_does_not_auto_advance() -> TestResult {
    let (_service, client) = start_with_client().await?;
    let clock = PausedClockGuard::stop()?;
    let began = tokio::time::Instant::now();
    for _ in 0..20 {
        client.sync("/").await?;
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
    drop(clock);
    // Dropping the clock guard resumes real time.
    soon("time passes", tokio::time::sleep(Duration::from_millis(1))).await
}

#[tokio::test]
async fn partitioned_holder_loses_the_lock_at_its_deadline() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let guard = Lock::acquire(service.path("lock")).on(&client).loss_policy(GuardLossPolicy::Expired).await?;
    proxy.partition().await;
    let clock = PausedClockGuard::stop()?;
    assert!(guard.is_valid());
    clock.advance(LONG_SESSION_TIMEOUT).await;
    assert!(!guard.is_valid());
    assert_eq!(guard.lost().await, GuardLossReason::DeadlinePassed);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clock_cannot_be_stopped_on_a_multi_thread_runtime() -> TestResult {
    assert!(PausedClockGuard::stop().is_err());
    assert!(WAIT_TIMEOUT < LONG_SESSION_TIMEOUT);
    Ok(())
}

/// Regression test: `poll_at_most` counted the wakeup from its own timer as a poll, and reported `LimitReached` for a
/// future that was never woken.
#[tokio::test]
async fn poll_at_most_does_not_count_its_own_timer() {
    let polled = poll_at_most(std::future::pending::<()>(), 2, Duration::from_millis(10)).await;
    assert_eq!(polled, LimitedPollOutcome::Idle);
}

/// Regression test: `poll_at_most` polled the future once when the limit was zero.
#[tokio::test]
async fn poll_at_most_with_a_limit_of_zero_does_not_poll() {
    assert_eq!(poll_at_most(std::future::ready(()), 0, WAIT_TIMEOUT).await, LimitedPollOutcome::LimitReached);
}

/// Regression test: the check waited forever for a server that accepts connections but does not answer, such as a
/// paused member.
#[tokio::test(start_paused = true)]
async fn watch_check_fails_if_a_server_does_not_answer() -> TestResult {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let service = TestService::external(&address);
    let checked = tokio::time::timeout(WAIT_TIMEOUT * 10, service.assert_no_watches()).await?;
    let message = checked.err().ok_or("the assertion passed")?.to_string();
    assert!(message.contains(&address), "{message}");
    Ok(())
}

/// Regression test: if a member was down, the error of `assert_no_watches` did not say which one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_check_names_a_killed_member() -> TestResult {
    let mut service = TestService::ensemble(3).await?;
    let members = service.members_mut().ok_or("no ensemble")?;
    let address = members.address(1).ok_or("no member 1")?.to_string();
    members.kill(1).await;
    let message = service.assert_no_watches().await.err().ok_or("the assertion passed")?.to_string();
    assert!(message.contains(&address), "{message}");
    Ok(())
}

/// Regression test: `partition` waited until the operating system gave up on connecting to an unreachable server.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn partition_interrupts_a_pending_connect() -> TestResult {
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.bind("127.0.0.1:0".parse()?)?;
    let (full, reachable) = (socket.listen(1)?, TcpListener::bind("127.0.0.1:0").await?);
    let address = full.local_addr()?;
    // Linux queues one connection more than the backlog, and does not answer further attempts.
    let _queued = (TcpStream::connect(address).await?, TcpStream::connect(address).await?);
    let upstream = format!("{address},{}", reachable.local_addr()?);
    let proxy = menagerie_recipes::testing::FaultProxy::start(&upstream).await?;
    let _clients = (TcpStream::connect(proxy.hosts()).await?, TcpStream::connect(proxy.hosts()).await?);
    // Once the second connection is forwarded, the proxy has also accepted the first.
    let _forwarded = reachable.accept().await?;
    tokio::time::pause();
    soon("the partition starts", proxy.partition()).await
}

/// Regression test: the watch checks and the proxy did not parse a connect string as the client does.
#[tokio::test]
async fn external_service_accepts_any_valid_connect_string() -> TestResult {
    let server = TestService::server().await?;
    assert_eq!(TestService::external(format!("{},", server.hosts())).watches().await?, 0);
    Ok(())
}
