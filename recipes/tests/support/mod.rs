//! Shared test helpers, including re-exports from the public `menagerie_recipes::testing` module.
//!
//! By default each test runs its own embedded server with a short tick time. `MENAGERIE_TEST_SERVICE=ensemble` selects
//! an embedded ensemble of three members. `MENAGERIE_TEST_CONNECT=host:port` selects an external service, which must
//! allow all four-letter words; each test then works under its own parent znode.

mod assertions;
mod faults;
mod preloaded;
pub(crate) mod task_cluster;

use std::ops::ControlFlow;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::Either;
use menagerie_core::client::{Client, ClientBuilder};
use menagerie_core::server::{Server, ServerConfig, ServerId};
use menagerie_core::wire::{Acl, OpCode, Perms};
use menagerie_recipes::election::LeadershipContext;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tracing::subscriber::DefaultGuard;

use crate::log_capture::LogCapture;
use crate::subscriber::set_subscriber;

pub(crate) use assertions::{assert_client_error, assert_loss};
pub(crate) use faults::{
    cancel_at_each_poll, catch_up_after_a_delay, during_partition, expire_and_wait, expire_while_partitioned,
    lost_messages, wait_for_disconnect, wait_for_fault, wait_for_partition, waits_for_catch_up, with_fault,
};
pub(crate) use menagerie_recipes::testing::{
    FaultProxy, LONG_SESSION_TIMEOUT, LimitedPollOutcome, PausedClockGuard, ProxyFault, TestService, WAIT_TIMEOUT,
    eventually, poll_at_most, soon,
};
pub(crate) use preloaded::{InitialSnapshotZnode, start_with_znodes};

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

/// Starts a service and connects two clients.
pub(crate) async fn start_with_two_clients() -> TestResult<(TestService, Client, Client)> {
    let (service, client) = start_with_client().await?;
    let other = service.client().await?;
    Ok((service, client, other))
}

/// Starts a service, and connects one client through a proxy and another one directly.
pub(crate) async fn start_with_proxy_and_other() -> TestResult<(TestService, Client, FaultProxy, Client)> {
    let (service, client, proxy) = start_with_proxy().await?;
    let other = service.client().await?;
    Ok((service, client, proxy, other))
}

/// Starts a service from a synchronous test, and returns it with the runtime that runs it.
pub(crate) fn start_with_runtime() -> TestResult<(Runtime, TestService)> {
    let runtime = Runtime::new()?;
    let service = runtime.block_on(TestService::start())?;
    Ok((runtime, service))
}

/// Starts three members. Also returns the ids of the leader and of one follower.
pub(crate) async fn start_ensemble() -> TestResult<(TestService, ServerId, ServerId)> {
    let service = TestService::ensemble(3).await?;
    let ensemble = service.members().ok_or("no ensemble")?;
    let leader = ensemble.leader().await;
    let follower = ensemble.ids().into_iter().find(|id| *id != leader).ok_or("no follower")?;
    Ok((service, leader, follower))
}

/// Starts three members. Also returns a follower's id, a client of the leader and a client of that follower.
pub(crate) async fn start_with_follower() -> TestResult<(TestService, ServerId, Client, Client)> {
    let (service, leader, follower) = start_ensemble().await?;
    let (on_leader, on_follower) = (service.client_at(leader).await?, service.client_at(follower).await?);
    Ok((service, follower, on_leader, on_follower))
}

/// Starts a three-member ensemble, and a proxy to one of its followers. Also returns that follower's id.
pub(crate) async fn start_with_follower_proxy() -> TestResult<(TestService, ServerId, FaultProxy)> {
    let (service, _, follower) = start_ensemble().await?;
    let address = service.members().and_then(|ensemble| ensemble.address(follower)).ok_or("no address")?;
    let proxy = FaultProxy::start(&address.to_string()).await?;
    Ok((service, follower, proxy))
}

/// Starts a server that allows all clients together `limit_kb` KiB of watches, and connects a client. Also returns the
/// server's data directory.
pub(crate) async fn start_with_watch_limit(limit_kb: u64) -> TestResult<(tempfile::TempDir, Server, Client)> {
    let (directory, mut config) = server_config(2000)?;
    config.client_watch_limit_kb = Some(limit_kb);
    config.proxy_addresses.local = false;
    let server = Server::start(config).await?;
    let client = TestService::external(server.address().to_string()).client().await?;
    Ok((directory, server, client))
}

/// Returns a new data directory, and the configuration of a server that uses it and listens on a free loopback port.
pub(crate) fn server_config(tick_time_ms: u32) -> TestResult<(tempfile::TempDir, ServerConfig)> {
    let (directory, mut config) = (tempfile::tempdir()?, ServerConfig::default().with_tick_time_ms(tick_time_ms));
    (config.data_dir, config.data_log_dir) = (directory.path().into(), directory.path().into());
    (config.client_address, config.pre_alloc_kb) = (Some("127.0.0.1:0".parse()?), 256);
    Ok((directory, config))
}

/// Returns a builder for a client of `hosts` whose session is too long to expire by accident.
pub(crate) fn client_builder(hosts: impl AsRef<str>) -> ClientBuilder {
    Client::builder().hosts(hosts).session_timeout(LONG_SESSION_TIMEOUT)
}

/// Returns an ACL that grants everyone `permissions`, a subset of `cdrwa`.
pub(crate) fn world_acl(permissions: &str) -> TestResult<Vec<Acl>> {
    Ok(vec![Acl::world(Perms::parse(permissions).ok_or("invalid permissions")?)])
}

/// Creates the persistent znode `name` under the test's parent znode, and returns its path.
pub(crate) async fn create_znode(service: &TestService, name: &str) -> TestResult<String> {
    let path = service.path(name);
    service.create_znode(&path).await?;
    Ok(path)
}

/// Like [`create_znode`], but for several names. Parents must precede their children.
pub(crate) async fn create_znodes<const N: usize>(service: &TestService, names: [&str; N]) -> TestResult<[String; N]> {
    for name in names {
        create_znode(service, name).await?;
    }
    Ok(names.map(|name| service.path(name)))
}

/// Returns the paths of `root` and all its descendants, without the znodes that are deleted during the walk.
pub(crate) async fn subtree_paths(client: &Client, root: &str) -> TestResult<Vec<String>> {
    let (mut walk, mut found) = (client.walk(root), Vec::new());
    while let Some(visited) = walk.next().await {
        match visited {
            Err(error) if error.is_no_node() => {}
            visited => found.push(visited?.path),
        }
    }
    Ok(found)
}

/// Returns the children of a znode, or an empty list if it does not exist. Unlike `TestService::children`, this does
/// not open and close a session, which costs two fsyncs.
pub(crate) async fn children(client: &Client, path: &str) -> TestResult<Vec<String>> {
    match client.get_children(path).await {
        Err(error) if error.is_no_node() => Ok(Vec::new()),
        names => Ok(names?),
    }
}

/// Sends a four-letter word to the server at `address`, and returns its answer.
pub(crate) async fn four_letter_word(address: &str, word: &str) -> TestResult<String> {
    let (mut socket, mut answer) = (TcpStream::connect(address).await?, String::new());
    socket.write_all(word.as_bytes()).await?;
    soon("the server answers", socket.read_to_string(&mut answer)).await??;
    Ok(answer)
}

/// Captures this thread's log events until the guard is dropped.
pub(crate) fn capture_logs() -> (LogCapture, DefaultGuard) {
    let lines = LogCapture::default();
    (lines.clone(), set_subscriber(lines))
}

/// Waits for a log line that contains all of `parts`.
pub(crate) async fn wait_for_log_line(lines: &LogCapture, parts: &[&str]) -> TestResult {
    let matches = |line: &String| parts.iter().all(|part| line.contains(part));
    let logged = async || Ok(lines.take());
    eventually("the expected line is logged", logged, |logged| logged.iter().any(matches)).await?;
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
    let client = service.client().await?;
    let list = || async {
        client.sync(path).await?;
        children(&client, path).await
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
