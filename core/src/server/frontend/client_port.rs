//! A listening socket for clients. When a reconfiguration changes this server's client address, the new address is
//! bound and the old listener is closed. Established connections stay open.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::dns::{ipv4_first, lookup_host};
use crate::server::ServerError;
use crate::server::config::{ConfigError, ServerConfig, bind};
use crate::server::context::client_tls::ClientPortTlsMode;
use crate::wire::HostPort;

/// Default listen backlog.
const BACKLOG: u32 = 1024;

/// Initial delay between attempts to bind a new client address.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum delay between attempts to bind a new client address. The delay grows only if each attempt must close the old
/// listener, which briefly refuses clients.
const MAX_RETRY_DELAY: Duration = Duration::from_mins(1);

/// This server's client address in the ensemble configuration, or `None` until a configuration specifies one.
pub(crate) type ConfiguredClientAddressReceiver = watch::Receiver<Option<HostPort>>;

pub(crate) struct ClientPortListener {
    /// The listening socket. `None` if a rebind failed and the old address could not be bound again.
    listener: Option<TcpListener>,
    address: watch::Sender<SocketAddr>,
    /// Receives changes of the configured client address. `None` once the sender is dropped.
    configured: Option<ConfiguredClientAddressReceiver>,
    rebind: Option<PendingPortRebind>,
    backlog: u32,
}

/// A pending move to a new client address.
struct PendingPortRebind {
    target: HostPort,
    /// The last logged failure, kept to avoid repeating the log message.
    last_error: String,
    retry_delay: Duration,
    /// Resolves to the target address when the next attempt is due. A slow DNS lookup does not block accepting.
    resolved: Pin<Box<dyn Future<Output = io::Result<SocketAddr>> + Send>>,
}

impl ClientPortListener {
    pub(crate) fn open(
        address: SocketAddr,
        backlog: Option<u32>,
        configured: ConfiguredClientAddressReceiver,
    ) -> io::Result<Self> {
        let backlog = backlog.unwrap_or(BACKLOG);
        let listener = bind::listen(address, backlog)?;
        let (address, _) = watch::channel(bound_address(address, &listener)?);
        Ok(ClientPortListener {
            listener: Some(listener),
            address,
            configured: Some(configured),
            rebind: None,
            backlog,
        })
    }

    /// Returns a receiver that tracks the bound address.
    pub(crate) fn address(&self) -> watch::Receiver<SocketAddr> {
        self.address.subscribe()
    }

    /// Accepts the next connection. While waiting, rebinds the listener if the configured address has changed.
    pub(crate) async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            let (listener, configured, rebind) =
                (self.listener.as_ref(), self.configured.as_mut(), self.rebind.as_mut());
            tokio::select! {
                Some(accepted) = async { Some(listener?.accept().await) } => return accepted,
                Some(changed) = async { Some(configured?.changed().await) } => match changed {
                    Ok(()) => {
                        let target = self.configured.as_mut().and_then(|configured| configured.borrow_and_update().clone());
                        self.rebind = target.map(PendingPortRebind::to);
                    }
                    Err(_) => self.configured = None,
                },
                Some(resolved) = async { Some(rebind?.resolved.as_mut().await) } => self.attempt_rebind(resolved),
                // There is no listener, and no address change can arrive.
                else => std::future::pending().await,
            }
        }
    }

    fn attempt_rebind(&mut self, resolved: io::Result<SocketAddr>) {
        let Some(mut rebind) = self.rebind.take() else { return };
        let Err(error) = resolved.and_then(|new| self.try_rebind(new, &mut rebind)) else { return };
        let clients = if self.listener.is_some() { "still use the old address" } else { "cannot connect at all" };
        let last_error = format!("{error}; clients {clients}");
        if rebind.last_error != last_error {
            let (target, old) = (&rebind.target, *self.address.borrow());
            tracing::error!(%target, %old, error = %last_error, "cannot bind the new client address; retrying");
        }
        self.rebind = Some(rebind.retry(last_error));
    }

    fn try_rebind(&mut self, new: SocketAddr, rebind: &mut PendingPortRebind) -> io::Result<()> {
        let old = *self.address.borrow();
        if new == old && self.listener.is_some() {
            return Ok(());
        }
        let listener = self.replace(old, new, rebind).inspect_err(|_| {
            // Reopen the old address if it was closed for this attempt.
            let backlog = self.backlog;
            self.listener = self.listener.take().or_else(|| bind::listen(old, backlog).ok());
        })?;
        tracing::info!(%old, address = %new, "client address changed by reconfiguration");
        self.address.send_replace(bound_address(new, &listener).unwrap_or(new));
        self.listener = Some(listener);
        Ok(())
    }

    /// Binds the new address. If it is in use and has the old port number, closes the old listener, doubles the retry
    /// delay and tries once more.
    fn replace(&mut self, old: SocketAddr, new: SocketAddr, rebind: &mut PendingPortRebind) -> io::Result<TcpListener> {
        match bind::listen(new, self.backlog) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && old.port() == new.port() => {
                rebind.retry_delay = (2 * rebind.retry_delay).min(MAX_RETRY_DELAY);
                self.listener = None;
                bind::listen(new, self.backlog)
            }
            opened => opened,
        }
    }
}

impl PendingPortRebind {
    fn to(target: HostPort) -> Self {
        let resolved = Box::pin(resolve(target.clone()));
        PendingPortRebind { target, last_error: String::new(), retry_delay: MIN_RETRY_DELAY, resolved }
    }

    fn retry(self, last_error: String) -> Self {
        let PendingPortRebind { target, retry_delay, .. } = self;
        let to = target.clone();
        let resolved = Box::pin(async move {
            sleep(retry_delay).await;
            resolve(to).await
        });
        PendingPortRebind { target, last_error, retry_delay, resolved }
    }
}

async fn resolve(target: HostPort) -> io::Result<SocketAddr> {
    let mut addresses = ipv4_first(lookup_host(&target.host, target.port).await?);
    addresses.next().ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the name has no address"))
}

/// Returns the requested IP address combined with the port that was actually bound.
fn bound_address(requested: SocketAddr, listener: &TcpListener) -> io::Result<SocketAddr> {
    Ok(SocketAddr::new(requested.ip(), listener.local_addr()?.port()))
}

pub(crate) struct ClientPortListeners {
    plain: Option<ClientPortListener>,
    secure: Option<ClientPortListener>,
    /// The protocols accepted on the `plain` port: `Unified` if `client.portUnification` is set, otherwise `Plain`.
    tls_mode: ClientPortTlsMode,
}

impl ClientPortListeners {
    /// Binds the configured client ports. `configured` delivers later address changes for the plaintext port.
    pub(crate) fn open(
        config: &ServerConfig,
        configured: ConfiguredClientAddressReceiver,
    ) -> Result<Self, ServerError> {
        let open = |address, port_key, configured| {
            ClientPortListener::open(address, config.client_port_listen_backlog, configured)
                .map_err(|source| ServerError::Bind { address, port_key, source })
        };
        let plain = config.client_address.map(|address| open(address, "clientPort", configured)).transpose()?;
        // Reconfiguration never moves the TLS port.
        let (_, fixed) = watch::channel(None);
        let secure = config.tls.client_address.map(|address| open(address, "secureClientPort", fixed)).transpose()?;
        if plain.is_none() && secure.is_none() {
            return Err(ConfigError::NoClientPort.into());
        }
        let tls_mode =
            if config.tls.client_port_unification { ClientPortTlsMode::Unified } else { ClientPortTlsMode::Plain };
        Ok(ClientPortListeners { plain, secure, tls_mode })
    }

    /// Returns a receiver that tracks the address of the plaintext port, if there is one.
    pub(crate) fn address(&self) -> Option<watch::Receiver<SocketAddr>> {
        self.plain.as_ref().map(ClientPortListener::address)
    }

    /// Returns the address of the TLS port, if there is one.
    pub(crate) fn secure_address(&self) -> Option<SocketAddr> {
        self.secure.as_ref().map(|port| *port.address().borrow())
    }

    /// Accepts the next connection on either port and returns it with that port's TLS mode. Cancel safe.
    pub(crate) async fn accept(&mut self) -> (io::Result<(TcpStream, SocketAddr)>, ClientPortTlsMode) {
        let (plain, secure) = (self.plain.as_mut(), self.secure.as_mut());
        tokio::select! {
            Some(accepted) = async { Some(plain?.accept().await) } => (accepted, self.tls_mode),
            Some(accepted) = async { Some(secure?.accept().await) } => (accepted, ClientPortTlsMode::Tls),
            // Unreachable: `open` guarantees at least one port.
            else => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn host_port(address: SocketAddr) -> HostPort {
        HostPort { host: address.ip().to_string(), port: address.port() }
    }

    /// Returns an unused address. Prefers 127.0.1.1, where outgoing connections cannot take the port in the meantime.
    fn unused_address() -> SocketAddr {
        let apart = std::net::TcpListener::bind("127.0.1.1:0").or_else(|_| std::net::TcpListener::bind("127.0.0.1:0"));
        apart.unwrap().local_addr().unwrap()
    }

    /// Makes one attempt to rebind `port` to `target`.
    async fn rebind_once(port: &mut ClientPortListener, target: HostPort) {
        let resolved = resolve(target.clone()).await;
        port.rebind = Some(PendingPortRebind::to(target));
        port.attempt_rebind(resolved);
    }

    async fn is_open(address: SocketAddr) -> bool {
        TcpStream::connect(address).await.is_ok()
    }

    /// Regression test: the error advised changing `clientPort`.
    #[tokio::test]
    async fn bind_error_of_the_tls_port_names_its_keys() {
        let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut config = ServerConfig { client_address: None, ..ServerConfig::default() };
        config.tls.client_address = Some(taken.local_addr().unwrap());
        let error = ClientPortListeners::open(&config, watch::channel(None).1).err().unwrap().to_string();
        assert!(error.ends_with("change secureClientPort or secureClientPortAddress"), "{error}");
    }

    #[tokio::test]
    async fn rebinds_on_reconfiguration_and_keeps_connections() {
        let (members, configured) = watch::channel(None);
        let mut port = ClientPortListener::open(unused_address(), None, configured).unwrap();
        let mut address = port.address();
        let old = *address.borrow();
        let mut before = TcpStream::connect(old).await.unwrap();
        let (mut accepted, _) = port.accept().await.unwrap();
        let running = tokio::spawn(async move {
            loop {
                drop(port.accept().await.unwrap());
            }
        });
        let new = unused_address();
        members.send_replace(Some(host_port(new)));
        address.wait_for(|address| *address == new).await.unwrap();
        assert!(is_open(new).await && !is_open(old).await);
        // A wildcard address on the same port requires closing the old listener first.
        let all = SocketAddr::new("0.0.0.0".parse().unwrap(), new.port());
        members.send_replace(Some(host_port(all)));
        address.wait_for(|address| *address == all).await.unwrap();
        assert!(is_open(new).await);
        before.write_all(b"still here").await.unwrap();
        let mut received = [0; 10];
        accepted.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"still here");
        // The listener keeps accepting after the address sender is dropped.
        drop(members);
        assert!(is_open(new).await);
        running.abort();
    }

    #[tokio::test]
    async fn keeps_the_old_address_if_rebinding_fails() {
        let (_members, configured) = watch::channel(None);
        let mut port = ClientPortListener::open(unused_address(), None, configured).unwrap();
        let old = *port.address().borrow();
        let occupied = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let _neighbour = std::net::TcpListener::bind(("127.0.0.2", old.port())).unwrap();
        // Three failures: a port in use, a non-local address, and a conflicting wildcard address. The last one closes
        // and reopens the old listener.
        let elsewhere = |host: &str, port| HostPort { host: host.to_owned(), port };
        let targets =
            [host_port(occupied.local_addr().unwrap()), elsewhere("192.0.2.1", 1), elsewhere("0.0.0.0", old.port())];
        for target in targets {
            rebind_once(&mut port, target.clone()).await;
            assert!(*port.address().borrow() == old && is_open(old).await, "{target}");
        }
    }

    /// Regression test: the new address was tried only once. If it was briefly in use, clients could not connect to it
    /// until the server restarted.
    #[tokio::test]
    async fn retries_until_the_new_address_is_free() {
        let (members, configured) = watch::channel(None);
        let mut port = ClientPortListener::open(unused_address(), None, configured).unwrap();
        let mut address = port.address();
        let old = *address.borrow();
        let occupied = std::net::TcpListener::bind(unused_address()).unwrap();
        let new = occupied.local_addr().unwrap();
        rebind_once(&mut port, host_port(new)).await;
        assert!(*address.borrow() == old && is_open(old).await);
        drop(occupied);
        let running = tokio::spawn(async move { while port.accept().await.is_ok() {} });
        let moved = address.wait_for(|address| *address == new);
        tokio::time::timeout(Duration::from_mins(2), moved).await.unwrap().unwrap();
        assert!(is_open(new).await && !is_open(old).await);
        drop(members);
        running.abort();
    }
}
