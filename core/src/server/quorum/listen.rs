//! Binds this member's election and quorum ports and accepts connections on them.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::QuorumTransportState;
use super::election_port::ElectionPortHandle;
use super::links::QuorumLinks;
use super::security::{PeerStream, minimize_send_delay};
use crate::dns::{ipv4_first, lookup_host};
use crate::server::ServerError;
use crate::server::capacity::descriptors::FileDescriptorBudget;
use crate::server::capacity::slots::{EvictingConnectionLimiter, PortConnectionPermit};
use crate::server::config::bind;
use crate::wire::{HostPort, normalize_host};

/// Delay between attempts to bind a port, as in ZooKeeper.
const BIND_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Delay after a failed `accept`, which usually means that file descriptors are exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The host that is bound if `quorumListenOnAllIPs` is set.
const WILDCARD_HOST: &str = "0.0.0.0";
/// Listen backlog of both ports.
const BACKLOG: u32 = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PeerPortKind {
    Election,
    Quorum,
}

type PeerListenAddress = (PeerPortKind, String, u16);

/// This member's open election and quorum listeners.
pub(super) struct PeerListeners {
    shared: Arc<QuorumTransportState>,
    elections: ElectionPortHandle,
    links: Arc<QuorumLinks>,
    open: Mutex<BTreeMap<PeerListenAddress, DropGuard>>,
    /// Slots for the connections whose peer has not authenticated and identified itself yet.
    election_slots: Arc<EvictingConnectionLimiter>,
    quorum_slots: Arc<EvictingConnectionLimiter>,
}

impl PeerListeners {
    pub(super) fn new(
        shared: Arc<QuorumTransportState>,
        elections: ElectionPortHandle,
        links: Arc<QuorumLinks>,
    ) -> Self {
        let handshakes = FileDescriptorBudget::current().peer_handshakes();
        let election_slots = EvictingConnectionLimiter::new("election", handshakes);
        let quorum_slots = EvictingConnectionLimiter::new("quorum", handshakes);
        PeerListeners { shared, elections, links, open: Mutex::default(), election_slots, quorum_slots }
    }

    /// Opens the listeners at startup. Like ZooKeeper, a member with several addresses starts if it can bind each port
    /// on one of them. The others are bound in the background. A port that is in use still fails the start.
    pub(super) async fn start(self: Arc<Self>) -> Result<(), ServerError> {
        self.open(self.shared.settings.bind_attempts, true).await?;
        self.update_in_background();
        Ok(())
    }

    /// Makes the listeners match this member's addresses and role, and retries until that succeeds.
    pub(super) fn update_in_background(self: &Arc<Self>) {
        let listeners = Arc::clone(self);
        // `open` cannot fail, because 0 means unlimited attempts.
        self.shared.spawn(async move { drop(listeners.open(0, false).await) });
    }

    /// Opens and closes listeners to match this member's current addresses and role.
    ///
    /// Binding is tried `attempts` times, or forever if `attempts` is 0, because names and addresses may appear after
    /// the server starts. Each attempt uses the latest member list. For `is_one_address_enough`, see [`Self::start`].
    async fn open(&self, attempts: u32, is_one_address_enough: bool) -> Result<(), ServerError> {
        let mut open = self.open.lock().await;
        let mut attempt = 0_u32;
        loop {
            let Some(error) = self.open_missing(&mut open).await else { return Ok(()) };
            let is_port_open = |(port, ..): &PeerListenAddress| open.keys().any(|(bound, ..)| bound == port);
            if is_one_address_enough && !is_in_use(&error) && self.wanted().iter().all(is_port_open) {
                return Ok(());
            }
            attempt = attempt.saturating_add(1);
            if attempt == attempts {
                return Err(error);
            }
            // Log with exponentially decreasing frequency, because the failure may last for days.
            if attempt.is_power_of_two() {
                tracing::warn!(%error, attempt, "cannot bind the election or quorum port; retrying");
            }
            tokio::time::sleep(BIND_RETRY_DELAY).await;
        }
    }

    /// Tries once to bind each missing port. Returns the first error for a port in use, or else the last error.
    async fn open_missing(&self, open: &mut BTreeMap<PeerListenAddress, DropGuard>) -> Option<ServerError> {
        let wanted = self.wanted();
        open.retain(|address, _| wanted.contains(address));
        let mut failed = None;
        for address in wanted {
            if open.contains_key(&address) {
                continue;
            }
            let (port, host, number) = &address;
            match bind(host, *number).await {
                Ok(listener) => {
                    let closed = CancellationToken::new();
                    self.accept(*port, listener, closed.clone());
                    open.insert(address, closed.drop_guard());
                }
                Err(_) if failed.as_ref().is_some_and(is_in_use) => {}
                Err(source) => failed = Some(self.bind_failed(&address, source)),
            }
        }
        failed
    }

    fn bind_failed(&self, (port, host, number): &PeerListenAddress, source: io::Error) -> ServerError {
        let port = match port {
            PeerPortKind::Election => "election port",
            PeerPortKind::Quorum => "quorum port",
        };
        let address = HostPort { host: host.clone(), port: *number };
        ServerError::BindQuorum { server_id: self.shared.settings.server_id, port, address, source }
    }

    fn wanted(&self) -> Vec<PeerListenAddress> {
        let QuorumTransportState { settings, addresses, .. } = &*self.shared;
        let listen_address = |port, HostPort { host, port: number }| {
            (port, if settings.listen_on_all { WILDCARD_HOST.to_owned() } else { normalize_host(&host) }, number)
        };
        let id = settings.server_id;
        let election = addresses.election(id).into_iter().map(|at| listen_address(PeerPortKind::Election, at));
        let quorum = addresses.quorum(id).into_iter().map(|at| listen_address(PeerPortKind::Quorum, at));
        let mut wanted: Vec<_> = election.chain(quorum.filter(|_| addresses.is_voter(id))).collect();
        wanted.sort();
        wanted.dedup();
        wanted
    }

    fn accept(&self, port: PeerPortKind, listener: TcpListener, closed: CancellationToken) {
        let (elections, links) = (self.elections.clone(), Arc::clone(&self.links));
        let on_accepted = move |stream: PeerStream, remote: SocketAddr, slot: PortConnectionPermit| match port {
            PeerPortKind::Election => elections.accepted(stream, remote, slot),
            PeerPortKind::Quorum => links.accepted(stream, remote, slot),
        };
        let slots = Arc::clone(match port {
            PeerPortKind::Election => &self.election_slots,
            PeerPortKind::Quorum => &self.quorum_slots,
        });
        let shared = Arc::clone(&self.shared);
        self.shared.spawn(async move {
            loop {
                let accepted = tokio::select! {
                    accepted = listener.accept() => accepted,
                    () = closed.cancelled() => return,
                };
                match accepted {
                    Ok((stream, remote)) => {
                        let Some(slot) = slots.acquire(remote.ip()).await else { continue };
                        minimize_send_delay(&stream);
                        if shared.security.is_plain() {
                            on_accepted(PeerStream::Left(stream), remote, slot);
                        } else {
                            open(&shared, port, stream, remote, slot, on_accepted.clone());
                        }
                    }
                    Err(error) => {
                        tracing::warn!(%error, ?port, "cannot accept a connection from another member");
                        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    }
                }
            }
        });
    }
}

/// Returns `true` if a port is in use, which points to a second server or a wrong configuration.
fn is_in_use(error: &ServerError) -> bool {
    matches!(error, ServerError::BindQuorum { source, .. } if source.kind() == io::ErrorKind::AddrInUse)
}

/// Performs the TLS handshake in a separate task, so that a slow peer does not block the accept loop, then calls
/// `on_accepted`.
fn open(
    shared: &Arc<QuorumTransportState>,
    port: PeerPortKind,
    stream: TcpStream,
    remote: SocketAddr,
    slot: PortConnectionPermit,
    on_accepted: impl FnOnce(PeerStream, SocketAddr, PortConnectionPermit) + Send + 'static,
) {
    let this = Arc::clone(shared);
    shared.spawn_evictable(slot.eviction(), async move {
        let hosts = this.addresses.hosts();
        let opened =
            tokio::time::timeout(this.settings.greeting_timeout, this.security.accept(stream, remote, &hosts)).await;
        match opened {
            Ok(Ok(stream)) => on_accepted(stream, remote, slot),
            Ok(Err(error)) => {
                tracing::warn!(
                    %remote,
                    ?port,
                    %error,
                    "TLS handshake failed on the election or quorum port; closing the connection"
                );
            }
            Err(_) => {
                tracing::warn!(
                    %remote,
                    ?port,
                    "TLS handshake timed out on the election or quorum port; closing the connection"
                );
            }
        }
    });
}

/// Binds the first address of `host` that this machine has, preferring IPv4.
async fn bind(host: &str, number: u16) -> io::Result<TcpListener> {
    let mut failure = io::Error::new(io::ErrorKind::AddrNotAvailable, "the host name resolves to no address");
    for address in ipv4_first(lookup_host(host, number).await?) {
        match bind::listen(address, BACKLOG) {
            Ok(listener) => return Ok(listener),
            // Do not fall back to the host's next address. Peers try the addresses in the same order, so they would
            // connect to the process that occupies this one and never reach this member.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}
