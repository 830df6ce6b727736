//! Shared test helpers, including re-exports from the public `menagerie_recipes::testing` module.
//!
//! By default each test runs its own embedded server with a short tick time. `MENAGERIE_TEST_SERVICE=ensemble` selects
//! an embedded ensemble of three members. `MENAGERIE_TEST_CONNECT=host:port` selects an external service, which must
//! allow all four-letter words; each test then works under its own parent znode.

mod preloaded;
pub(crate) mod task_cluster;

use std::ops::ControlFlow;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::Either;
use menagerie_core::client::{Client, SessionState};
use menagerie_core::server::{Server, ServerConfig, ServerId};
use menagerie_core::wire::OpCode;
use menagerie_recipes::election::LeadershipContext;

pub(crate) use menagerie_recipes::testing::{
    FaultProxy, LONG_SESSION_TIMEOUT, PausedClockGuard, PollTimesOutcome, ProxyFault, TestService, WAIT_TIMEOUT,
    eventually, poll_times, soon,
};
pub(crate) use preloaded::PreloadedZnode;

/// Serializes the tests that set the process-wide ambient client, which all tests in this binary share.
pub(crate) static AMBIENT_CLIENT_LOCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// The result type of a test. Any error fails the test with its message.
pub(crate) type TestResult<T = ()> = menagerie_recipes::testing::Result<T>;

/// Like [`tokio::spawn`], but boxes `task`, so that tokio's task code is compiled once for each output type instead of
/// once for each call.
#[expect(clippy::disallowed_methods, reason = "a test starts tasks as an application does")]
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> tokio::task::JoinHandle<T> {
    tokio::spawn(futures_util::FutureExt::boxed(task))
}

/// Starts a service and connects a client.
pub(crate) async fn start_with_client() -> TestResult<(TestService, Client)> {
    let service = TestService::start().await?;
    let client = service.client().await?;
    Ok((service, client))
}

/// Starts a service and connects a client through a proxy.
pub(crate) async fn start_with_proxy() -> TestResult<(TestService, Client, FaultProxy)> {
    let service = TestService::start().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    Ok((service, client, proxy))
}

/// Starts three members. Also returns a follower's id, a client of the leader and a client of that follower.
pub(crate) async fn start_with_follower() -> TestResult<(TestService, ServerId, Client, Client)> {
    let service = TestService::ensemble(3).await?;
    let ensemble = service.members().ok_or("no ensemble")?;
    let leader = ensemble.leader().await;
    let follower = ensemble.ids().into_iter().find(|id| *id != leader).ok_or("no follower")?;
    let (on_leader, on_follower) = (service.client_at(leader).await?, service.client_at(follower).await?);
    Ok((service, follower, on_leader, on_follower))
}

/// Starts a three-member ensemble, and a proxy to one of its followers. Also returns that follower's id.
pub(crate) async fn start_with_follower_proxy() -> TestResult<(TestService, ServerId, FaultProxy)> {
    let service = TestService::ensemble(3).await?;
    let ensemble = service.members().ok_or("no ensemble")?;
    let leader = ensemble.leader().await;
    let follower = ensemble.ids().into_iter().find(|id| *id != leader).ok_or("no follower")?;
    let proxy = FaultProxy::start(&ensemble.address(follower).ok_or("no address")?.to_string()).await?;
    Ok((service, follower, proxy))
}

/// Starts a server that allows all clients together `limit_kb` KiB of watches, and connects a client. Also returns the
/// server's data directory.
pub(crate) async fn start_with_watch_limit(limit_kb: u64) -> TestResult<(tempfile::TempDir, Server, Client)> {
    let (directory, mut config) = (tempfile::tempdir()?, ServerConfig::default().with_tick_time_ms(2000));
    (config.data_dir, config.data_log_dir) = (directory.path().into(), directory.path().into());
    config.client_address = Some("127.0.0.1:0".parse()?);
    (config.pre_alloc_kb, config.client_watch_limit_kb) = (256, Some(limit_kb));
    config.proxy_addresses.local = false;
    let server = Server::start(config).await?;
    let client = Client::builder()
        .hosts(server.address().to_string())
        .session_timeout(LONG_SESSION_TIMEOUT)
        .dedicated_thread(false)
        .connect()
        .await?;
    Ok((directory, server, client))
}

/// Expires the client's session and waits until the client has noticed.
pub(crate) async fn expire_and_wait(service: &TestService, client: &Client) -> TestResult {
    let session = client.bind_session();
    soon("the session is established", session.states().wait_for(SessionState::is_connected)).await?;
    service.expire(&session).await?;
    soon("the client sees the session expire", session.states().ended()).await?;
    Ok(())
}

/// Expires the client's session during a partition, so that the client receives no watch events for its own znodes.
pub(crate) async fn expire_while_partitioned(service: &TestService, client: &Client, proxy: &FaultProxy) -> TestResult {
    proxy.partition().await;
    service.expire(client).await?;
    proxy.heal();
    Ok(())
}

/// Waits until all faults injected into `proxy` have fired.
///
/// A `BeforeReply` fault fires when the proxy receives the request, which the server may not have applied yet. See
/// [`wait_for_partition`].
pub(crate) async fn wait_for_fault(proxy: &FaultProxy) -> TestResult {
    eventually("the fault fires", async || Ok(proxy.is_armed()), |is_armed| !is_armed).await?;
    Ok(())
}

/// Waits until the fault from `FaultProxy::inject_partition` has disconnected `client`. For a `BeforeReply` fault, the
/// server has then answered the request, so a later write or session expiry cannot overtake it.
pub(crate) async fn wait_for_partition(proxy: &FaultProxy, client: &Client) -> TestResult {
    wait_for_fault(proxy).await?;
    soon("the client is disconnected", client.states().wait_for(|state| !state.is_connected())).await?;
    Ok(())
}

/// Waits until the proxy has received at least `count` requests of type `op` in total.
pub(crate) async fn wait_for_requests(proxy: &FaultProxy, op: OpCode, count: usize) -> TestResult {
    let description = format!("the client sends {count} {op:?} requests");
    eventually(&description, async || Ok(proxy.request_count(op)), |seen| *seen >= count).await?;
    Ok(())
}

/// Returns the number of common read and write requests that the proxy has received. Unlike
/// `FaultProxy::total_requests`, it counts only the opcodes listed here, so pings and watch requests are left out.
pub(crate) fn total_requests(proxy: &FaultProxy) -> usize {
    let reads = [OpCode::Exists, OpCode::GetChildren, OpCode::GetChildren2, OpCode::GetData, OpCode::Sync];
    let writes = [OpCode::Create2, OpCode::CreateContainer, OpCode::Delete, OpCode::Multi, OpCode::SetData];
    reads.into_iter().chain(writes).map(|op| proxy.request_count(op)).sum()
}

/// Waits until `path` has exactly `count` children, and returns their sorted names.
pub(crate) async fn wait_for_children(service: &TestService, path: &str, count: usize) -> TestResult<Vec<String>> {
    // `TestService::children` would open and close a session for each probe, which costs two fsyncs.
    let client = service.client().await?;
    let list = || async {
        client.sync(path).await?;
        match client.get_children(path).await {
            Err(error) if error.is_no_node() => Ok(Vec::new()),
            names => TestResult::Ok(names?),
        }
    };
    let mut names = eventually(&format!("{path} has {count} children"), list, |names| names.len() == count).await?;
    names.sort_unstable();
    client.close().await?;
    Ok(names)
}

/// Moves the client-side clock forward by `time` and lets it keep running. Needs a `current_thread` runtime.
pub(crate) async fn skip_time(time: Duration) -> TestResult {
    let clock = PausedClockGuard::stop()?;
    clock.advance(time).await;
    Ok(())
}

/// Moves the client-side clock well past the session timeout, one ping interval at a time. After each step, waits until
/// the server has renewed the session. Must run in the same runtime as the client's session.
pub(crate) async fn skip_past_session_timeout(client: &Client) -> TestResult {
    let (session, timeout) = (client.bind_session(), client.negotiated_timeout());
    for _ in 0..5 {
        // Only the reply to a ping or request that is sent after the step extends the session this far.
        let renewed = (tokio::time::Instant::now() + timeout + timeout / 4).into_std();
        skip_time(timeout / 3).await?;
        let is_renewed = || std::future::ready(Ok(session.valid_until() > Some(renewed)));
        eventually("a ping renews the session", is_renewed, |is_renewed: &bool| *is_renewed).await?;
    }
    Ok(())
}

/// Blocks this thread while the client's dedicated thread runs [`skip_past_session_timeout`].
pub(crate) fn block_past_session_timeout(client: &Client) -> TestResult {
    let ((sender, outcome), session) = (std::sync::mpsc::channel(), client.clone());
    client.spawn_on_session_thread(async move {
        let skipped = skip_past_session_timeout(&session).await;
        drop(sender.send(skipped));
    });
    outcome.recv_timeout(LONG_SESSION_TIMEOUT).map_err(|_| "the session's thread makes no progress")?
}

/// Locks a mutex and ignores poisoning, so that a test fails with the original panic rather than here.
pub(crate) fn lock_ignoring_poison<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Leader work for `Election::run` that waits until leadership is lost and then campaigns again.
pub(crate) async fn lead_until_lost(lead: LeadershipContext) -> ControlFlow<()> {
    lead.lost().await;
    ControlFlow::Continue(())
}

/// Polls `future` once, and returns a future for its output. If the client runs on another thread, even an operation
/// that waits for replies can complete during that poll.
pub(crate) async fn poll_once<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let mut future = Box::pin(future);
    match futures_util::poll!(&mut future) {
        Poll::Ready(output) => Either::Left(std::future::ready(output)),
        Poll::Pending => Either::Right(future),
    }
}
