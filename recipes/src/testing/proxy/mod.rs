//! A fault-injecting TCP proxy between clients and the service.

mod relay;

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard};

use menagerie_core::client::{self, Client};
use menagerie_core::embedded::port;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::OpCode;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Result;
use super::client::{builder, split_connect_string};

/// A connection failure to inject at the next request that has a given opcode.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> menagerie_recipes::testing::Result {
/// use menagerie_core::wire::{CreateMode, OpCode};
/// use menagerie_recipes::testing::{ProxyFault, TestService};
/// let service = TestService::server().await?;
/// let (client, proxy) = service.client_with_proxy().await?;
/// let cases = [(ProxyFault::BeforeRequest(OpCode::Create2), false), (ProxyFault::BeforeReply(OpCode::Create2), true)];
/// for (fault, is_created) in cases {
///     proxy.inject(fault);
///     let error = client.create("/node", "", CreateMode::Persistent).await.expect_err("the connection broke");
///     // The client cannot distinguish the two faults.
///     assert!(error.may_have_applied());
///     assert_eq!(client.exists("/node").await?.is_some(), is_created);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxyFault {
    /// Drops the connection before the request reaches the server.
    BeforeRequest(OpCode),
    /// Lets the server process the request, then drops the connection before the reply reaches the client.
    BeforeReply(OpCode),
}

/// A TCP proxy that injects connection failures. Clients connect to [`FaultProxy::hosts`] instead of the service.
///
/// Dropping the proxy closes all its connections and its listener.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> menagerie_recipes::testing::Result {
/// use menagerie_core::wire::{CreateMode, OpCode};
/// use menagerie_recipes::testing::{ProxyFault, TestService};
/// let service = TestService::server().await?;
/// let (client, proxy) = service.client_with_proxy().await?;
///
/// proxy.inject(ProxyFault::BeforeReply(OpCode::Create2));
/// let error = client.create("/node", "", CreateMode::Persistent).await.expect_err("the reply was lost");
/// assert!(error.may_have_applied());
/// assert!(client.exists("/node").await?.is_some());
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct FaultProxy {
    address: SocketAddr,
    /// The chroot of the upstream connect string, or an empty string.
    chroot: String,
    state: Arc<FaultProxyState>,
    /// The accept task, which owns the tasks of all connections.
    _accepting: JoinSet<()>,
}

#[derive(Debug, Default)]
struct FaultProxyState {
    /// The addresses of the service's servers.
    upstream: Vec<String>,
    /// The pending faults, in the order in which they fire.
    faults: Mutex<VecDeque<ProxyFault>>,
    /// The number of requests received from clients, by opcode.
    request_counts: Mutex<BTreeMap<i32, usize>>,
    /// The number of bytes of replies and watch events received from the service.
    reply_bytes: AtomicUsize,
    /// Whether the pending fault also starts a partition.
    partition_on_fault: AtomicBool,
    /// A counter whose every increment closes all current connections.
    cuts: watch::Sender<u64>,
    /// Whether new connections are accepted.
    open: watch::Sender<bool>,
}

impl FaultProxy {
    /// Starts a proxy for `upstream` on a free port of 127.0.0.1.
    ///
    /// `upstream` is a comma-separated list of `host:port` addresses, optionally followed by a chroot. New connections
    /// go to these servers in rotation, skipping any server to which connecting fails.
    ///
    /// # Errors
    /// Fails if no local port can be bound.
    pub async fn start(upstream: &str) -> Result<Self> {
        // Do not bind port 0: the operating system would soon reuse the port for another test's proxy. That proxy would
        // then receive connections from this test's dropped clients, which keep trying to close their sessions.
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port::free()?)).await?;
        let address = listener.local_addr()?;
        let (servers, chroot) = split_connect_string(upstream)?;
        let state = Arc::new(FaultProxyState {
            upstream: servers,
            open: watch::Sender::new(true),
            ..FaultProxyState::default()
        });
        let mut accepting = JoinSet::new();
        accepting.spawn(relay::accept(listener, Arc::clone(&state)));
        Ok(FaultProxy { address, chroot: chroot.to_owned(), state, _accepting: accepting })
    }

    /// Returns the proxy's address as a connect string, with the same chroot as the upstream one.
    pub fn hosts(&self) -> String {
        format!("{}{}", self.address, self.chroot)
    }

    /// Connects a client through this proxy, with the same settings as
    /// [`TestService::client`](super::TestService::client).
    ///
    /// # Errors
    /// Fails if no session can be established.
    pub async fn client(&self) -> std::result::Result<Client, client::Error> {
        builder(&self.hosts()).connect().await
    }

    /// Closes all current connections. New connections are still accepted.
    pub fn cut(&self) {
        self.state.cuts.send_modify(|cuts| *cuts += 1);
    }

    /// Closes all connections and rejects new ones until [`FaultProxy::heal`] is called.
    ///
    /// To the client this looks like a network partition, and to the server like a dead client. No more traffic is
    /// forwarded once this method returns.
    pub async fn partition(&self) {
        self.state.open.send_replace(false);
        self.cut();
        self.state.cuts.closed().await;
    }

    /// Ends a partition, so that new connections are accepted again.
    pub fn heal(&self) {
        self.state.open.send_replace(true);
    }

    /// Injects `fault` once, at the next request that has its opcode. Replaces any pending faults.
    pub fn inject(&self, fault: ProxyFault) {
        self.inject_all([fault]);
    }

    /// Like [`FaultProxy::inject`], but for a sequence of faults that fire in order. Replaces any pending faults.
    pub fn inject_all(&self, faults: impl IntoIterator<Item = ProxyFault>) {
        let (faults, mut pending) = (faults.into_iter().collect(), self.state.faults());
        self.state.partition_on_fault.store(false, Ordering::SeqCst);
        *pending = faults;
    }

    /// Like [`FaultProxy::inject`], but also rejects new connections once the fault has fired.
    pub fn inject_partition(&self, fault: ProxyFault) {
        // Hold the lock while setting the flag, so that the fault cannot fire without the partition.
        let mut faults = self.state.faults();
        self.state.partition_on_fault.store(true, Ordering::SeqCst);
        *faults = VecDeque::from([fault]);
    }

    /// Returns `true` if an injected fault has not fired yet.
    pub fn is_armed(&self) -> bool {
        !self.state.faults().is_empty()
    }

    /// Returns the number of `op` requests that the proxy has received from clients.
    pub fn request_count(&self, op: OpCode) -> usize {
        self.state.request_counts().get(&op.code()).copied().unwrap_or(0)
    }

    /// Returns the number of requests of all kinds that the proxy has received from clients, including pings.
    pub fn total_requests(&self) -> usize {
        self.state.request_counts().values().sum()
    }

    /// Returns the number of bytes of replies and watch events that the proxy has received from the service.
    pub fn reply_bytes(&self) -> usize {
        self.state.reply_bytes.load(Ordering::Relaxed)
    }
}

impl Drop for FaultProxy {
    fn drop(&mut self) {
        self.cut();
    }
}

impl FaultProxyState {
    fn faults(&self) -> MutexGuard<'_, VecDeque<ProxyFault>> {
        self.faults.lock()
    }

    fn request_counts(&self) -> MutexGuard<'_, BTreeMap<i32, usize>> {
        self.request_counts.lock()
    }

    /// Consumes the next fault if it is for the opcode `op`, and starts the partition if one was requested.
    fn fire_fault(&self, op: i32) -> Option<ProxyFault> {
        // Hold the lock throughout, so that only one connection fires the fault.
        let mut faults = self.faults();
        let (ProxyFault::BeforeRequest(wanted) | ProxyFault::BeforeReply(wanted)) = *faults.front()?;
        if wanted.code() != op {
            return None;
        }
        if self.partition_on_fault.load(Ordering::SeqCst) {
            self.open.send_replace(false);
        }
        faults.pop_front()
    }
}
