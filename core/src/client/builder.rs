//! Builder for clients.

use std::sync::Arc;
use std::time::Duration;

use super::SessionCredentials;
use super::net::connector::{Connect, ServerConnector};
use super::task::clock::SystemSuspendTimeMeter;
use crate::wire::jute::DEFAULT_MAX_BUFFER;
use crate::wire::{Acl, Secret};

#[cfg(feature = "tls")]
use crate::security::tls::TlsConfig;

/// Bounds on the requested session timeout. The protocol sends it as an `i32` number of milliseconds, and the client's
/// timers need it to be positive.
const MIN_SESSION_TIMEOUT: Duration = Duration::from_millis(1);
const MAX_SESSION_TIMEOUT: Duration = Duration::from_millis(i32::MAX as u64);

/// Builder for a client. Only [`ClientBuilder::hosts`] is required.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
#[must_use = "nothing happens before `connect` or `connect_lazily`"]
pub struct ClientBuilder {
    pub(super) hosts: String,
    pub(super) session_timeout: Duration,
    pub(super) connect_timeout: Option<Duration>,
    pub(super) waits_for_servers: bool,
    pub(super) read_only: bool,
    pub(super) resume: Option<SessionCredentials>,
    pub(super) auths: Vec<(String, Secret)>,
    pub(super) acl: Vec<Acl>,
    pub(super) seed: Option<u64>,
    pub(super) max_request_bytes: usize,
    pub(super) connector: ServerConnector,
    #[cfg(feature = "tls")]
    pub(super) tls: Option<Arc<TlsConfig>>,
    pub(super) single_session: bool,
    pub(super) dedicated_thread: bool,
    pub(super) clock: SystemSuspendTimeMeter,
}

impl ClientBuilder {
    pub(super) fn new() -> Self {
        ClientBuilder {
            hosts: String::new(),
            session_timeout: Duration::from_secs(15),
            connect_timeout: None,
            waits_for_servers: false,
            read_only: false,
            resume: None,
            auths: Vec::new(),
            acl: Acl::open(),
            seed: None,
            max_request_bytes: DEFAULT_MAX_BUFFER,
            connector: ServerConnector::default(),
            #[cfg(feature = "tls")]
            tls: None,
            single_session: false,
            dedicated_thread: true,
            clock: SystemSuspendTimeMeter::system(),
        }
    }

    /// Sets the servers and an optional chroot, such as `h1:2181,h2:2181,[::1]/app`. The default port is 2181.
    ///
    /// The client tries the hosts in a loop, normally each at least once per second, so it finds a restarted server
    /// quickly. If a connection attempt has not completed after 750 ms divided by the number of hosts (at least 100
    /// ms), the client tries the next host in parallel. If there are other hosts to try, a server that accepts the
    /// connection gets up to 800 ms to complete the handshake, or up to 3 s for a new session. A single host may stand
    /// for several servers, so on a reconnect it gets a quarter of the session's remaining time (500 ms to 10 s).
    /// These handshake timeouts grow when all servers are slow.
    ///
    /// Each attempt resolves the host name again. If the name has several addresses, they are tried in random order.
    /// The next address is tried in parallel after 250 ms, and the first to accept is used, even if that server has no
    /// quorum. The address of the previous connection is tried last, once the others have failed or had 700 ms. If a
    /// server can take longer than that to accept, list the servers separately instead of under one name. Do the same
    /// if some servers have only IPv4 and others only IPv6: this order applies within one address family, and the other
    /// family is normally tried only if no address of the first accepts in time.
    ///
    /// Once connected, the client also looks up the other hosts. If DNS later fails or takes over 250 ms for every host
    /// name, an existing session reconnects to the last known addresses. If another ensemble has such an address by
    /// then, it receives the session's ID and password, and reports the session as expired. A new session always needs
    /// a successful lookup.
    ///
    /// The chroot appears once, after the last host. If it does not exist, the client [reports
    /// that](super::Client::unavailable_reason).
    pub fn hosts(mut self, connect_string: impl AsRef<str>) -> Self {
        connect_string.as_ref().clone_into(&mut self.hosts);
        self
    }

    /// Sets the session timeout to request. The default is 15 s. The client requests at least 1 ms and at most about 24
    /// days.
    ///
    /// The server clamps it to its own limits (by default 2 to 20 ticks); see
    /// [`Client::negotiated_timeout`](super::Client::negotiated_timeout).
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = timeout.clamp(MIN_SESSION_TIMEOUT, MAX_SESSION_TIMEOUT);
        self
    }

    /// Sets how long [`ClientBuilder::connect`] waits for a session. Defaults to the session timeout.
    ///
    /// If every host refuses the connection, `connect` fails immediately, unless it is resuming a session or is set to
    /// [wait for servers](Self::wait_for_servers).
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = Some(timeout);
        self
    }

    /// Makes [`ClientBuilder::connect`] retry until [`connect_timeout`](Self::connect_timeout) elapses, even if every
    /// host refuses the connection. Use this if the application may start before the servers.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use menagerie_core::client::Client;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() {
    /// let builder = Client::builder().hosts("127.0.0.1:1");
    /// let refused = builder.clone().connect().await.unwrap_err(); // fails immediately
    /// assert!(refused.is_refused());
    /// let waited = builder.wait_for_servers().connect_timeout(Duration::from_millis(50)).connect().await.unwrap_err();
    /// assert!(waited.is_timeout());
    /// # }
    /// ```
    pub fn wait_for_servers(mut self) -> Self {
        self.waits_for_servers = true;
        self
    }

    /// Allows connecting to a read-only server (one without a quorum) while no read-write server is available. Off by
    /// default.
    ///
    /// The session is then in [`SessionState::ConnectedReadOnly`](super::SessionState::ConnectedReadOnly): reads may
    /// return stale data, and writes fail with [`Error::is_read_only`](super::Error::is_read_only). The client probes
    /// the hosts in turn, at an interval that grows from a second to a minute, and moves to the first read-write server
    /// it finds. A session created on a read-only server exists only there, so the client gets a new session on every
    /// reconnect. It keeps its watches.
    ///
    /// Reads may also show uncommitted writes that the next leader discards. A Menagerie server can serve such writes
    /// after a restart, and a ZooKeeper server even without one. A watch need not fire when a write is discarded, so
    /// read again once the state is [`SessionState::Connected`](super::SessionState::Connected).
    pub fn allow_read_only(mut self, allow: bool) -> Self {
        self.read_only = allow;
        self
    }

    /// Resumes an existing session instead of creating one.
    ///
    /// Any other client that uses the session is disconnected. If the session has already expired,
    /// [`connect`](Self::connect) fails, while [`connect_lazily`](Self::connect_lazily) reports the expiry and starts a
    /// new session. A resumed session that expires later is replaced like any other.
    ///
    /// If the servers require a `digest` login, pass the credentials to [`auth`](Self::auth). `add_auth` can come too
    /// late for the first connection, which the server then closes.
    pub fn resume(mut self, session: SessionCredentials) -> Self {
        self.resume = Some(session);
        self
    }

    /// Makes the client end in [`SessionState::Expired`](super::SessionState::Expired) when its session expires,
    /// instead of starting a new session. All later calls then fail, as with ZooKeeper's Java client.
    pub fn single_session(mut self) -> Self {
        self.single_session = true;
        self
    }

    /// Adds credentials that are sent on every connection before any request. See
    /// [`Client::add_auth`](super::Client::add_auth).
    pub fn auth(mut self, scheme: impl Into<String>, credentials: impl Into<Secret>) -> Self {
        self.auths.push((scheme.into(), credentials.into()));
        self
    }

    /// Authenticates with SASL DIGEST-MD5 on every connection, before any request.
    ///
    /// The client counts as connected once the server has accepted the login and proved that it also knows the
    /// password. If the server rejects the login or has no SASL configuration, the client ends in
    /// [`SessionState::AuthFailed`](super::SessionState::AuthFailed). ACLs refer to the user `app` as `sasl:app`.
    ///
    /// ```
    /// # use menagerie_core::client::{Client, Error};
    /// # async fn example() -> Result<(), Error> {
    /// let client = Client::builder().hosts("h1:2181,h2:2181").sasl("app", "secret").connect().await?;
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "sasl")]
    pub fn sasl(self, user: impl Into<String>, password: impl Into<Secret>) -> Self {
        self.sasl_login(crate::security::sasl::DigestMd5Credentials::new(user, password))
    }

    /// Like [`ClientBuilder::sasl`], but takes a prepared login, such as one from a Java client's JAAS file.
    ///
    /// ```
    /// # use menagerie_core::client::Client;
    /// use menagerie_core::security::sasl::JaasConfig;
    /// # fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let jaas = JaasConfig::parse(&std::fs::read_to_string("/etc/app/jaas.conf")?)?;
    /// let builder = Client::builder().hosts("h1:2181,h2:2181").sasl_login(jaas.login("Client")?);
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "sasl")]
    pub fn sasl_login(mut self, login: crate::security::sasl::DigestMd5Credentials) -> Self {
        self.connector.login = Some(Arc::new(login));
        self
    }

    /// Performs mutual Kerberos authentication on every connection, before any request.
    ///
    /// While no ticket is available, because the KDC is unreachable or `kinit` must be run, the client keeps retrying
    /// ([`ConnectFailure::NoTicket`](super::ConnectFailure::NoTicket)). If the server rejects the ticket, the client
    /// ends in [`SessionState::AuthFailed`](super::SessionState::AuthFailed).
    ///
    /// The ticket is for a name in [`hosts`](Self::hosts), not for one of its addresses. List each server under its own
    /// name, unless the servers share a principal.
    ///
    /// ```
    /// # use menagerie_core::client::{Client, Error};
    /// use menagerie_core::security::sasl::KerberosConfig;
    /// # async fn example() -> Result<(), Error> {
    /// let client = Client::builder().hosts("zk1.example.org").kerberos(KerberosConfig::default()).connect().await?;
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "kerberos")]
    pub fn kerberos(mut self, settings: crate::security::sasl::KerberosConfig) -> Self {
        self.connector.login = Some(Arc::new(super::net::kerberos::KerberosMechanism::new(settings)));
        self
    }

    /// Sets the ACL for znodes that are created without [`CreateOptions::acl`](super::CreateOptions::acl). The default
    /// is [`Acl::open`].
    ///
    /// The ACL also applies in transactions and recipes, and to all clones, chroots and sessions of the client.
    ///
    /// ```
    /// use menagerie_core::client::Client;
    /// use menagerie_core::wire::{Acl, CreateMode};
    /// # async fn example() -> Result<(), menagerie_core::client::Error> {
    /// let builder = Client::builder().hosts("h1:2181,h2:2181").auth("digest", "app:secret").acl(Acl::creator_all());
    /// let client = builder.connect().await?;
    /// client.create("/private", "", CreateMode::Persistent).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn acl(mut self, acl: Vec<Acl>) -> Self {
        self.acl = acl;
        self
    }

    /// Seeds the RNG that shuffles the hosts and adds jitter to the backoff. The seed is random by default.
    ///
    /// The seed does not affect the order in which the addresses of one host name are tried.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Sets the maximum request size in bytes, which should match the servers' `jute.maxbuffer`. Both default to 1 MiB
    /// − 1.
    ///
    /// A larger request fails without being sent, because the server would close the connection. A watched path must be
    /// at least 40 bytes below the limit, so that the watch can be restored after a reconnect.
    ///
    /// Always set this if the servers' limit is 128 KiB or less. Otherwise a request that restores many watches can
    /// exceed that limit, and the server then closes every new connection.
    pub fn max_request_bytes(mut self, limit: usize) -> Self {
        self.max_request_bytes = limit;
        self
    }

    /// Sets a custom way to connect to the servers, in place of TCP.
    ///
    /// The connector is called on the [session thread](Self::dedicated_thread), so it must not block. Servers reached
    /// through it have no [address](super::SessionStatus::server).
    ///
    /// ```
    /// use std::sync::Arc;
    /// use menagerie_core::client::{Client, Connect, OpenStreamFuture, Duplex};
    /// use menagerie_core::wire::HostPort;
    /// use tokio::net::TcpStream;
    ///
    /// /// Connects to every server through one proxy.
    /// #[derive(Debug)]
    /// struct Proxy(String);
    ///
    /// impl Connect for Proxy {
    ///     fn connect(&self, _host: HostPort) -> OpenStreamFuture {
    ///         let stream = TcpStream::connect(self.0.clone());
    ///         Box::pin(async { Ok(Box::new(stream.await?) as Box<dyn Duplex>) })
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = menagerie_core::embedded::Server::start().await?;
    /// # let proxy = server.connect_string();
    /// let client = Client::builder().hosts("behind-the-proxy").connector(Arc::new(Proxy(proxy))).connect().await?;
    /// assert!(client.exists("/").await?.is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub fn connector(mut self, connector: Arc<dyn Connect>) -> Self {
        self.connector.transport = Some(connector);
        self
    }

    /// Enables TLS. Each server must present a trusted certificate for its host name in the connect string.
    ///
    /// ```no_run
    /// use menagerie_core::client::Client;
    /// use menagerie_core::security::tls::TlsConfig;
    /// # async fn example() -> Result<(), menagerie_core::client::Error> {
    /// let tls = TlsConfig::trusting("ca.pem").identity("client.pem");
    /// let client = Client::builder().hosts("zk1.example.org:2281,zk2.example.org:2281").tls(tls).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The files are read when the client is created and reloaded when they change. [`TlsConfig::from_properties`]
    /// reads a Java client's configuration.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, tls: impl Into<Option<TlsConfig>>) -> Self {
        self.tls = tls.into().map(Arc::new);
        self
    }

    /// Sets whether sessions run on a dedicated thread, outside the application's runtime. On by default.
    ///
    /// The session then stays alive, and holders of locks are notified of its loss, even while the application's tasks
    /// block their threads. It follows that a process whose tasks hang keeps its session, and so its locks. The cost is
    /// two extra thread switches per call. All clients that are created in one runtime share the thread, and their
    /// sessions close when that runtime shuts down.
    ///
    /// With `false`, the client's tasks run in the runtime that created it, where a task that runs for a long time
    /// without an `await` can make the session expire. Use that in tests that pause tokio's clock, and in load
    /// generators whose clients need more than one core.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use menagerie_core::{client::Client, embedded::Server};
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = Server::start().await?;
    /// # let hosts = server.connect_string();
    /// let client = Client::connect(hosts).await?;
    /// std::thread::sleep(Duration::from_millis(10)); // or for longer than the session timeout
    /// assert!(client.state().is_connected());
    /// # Ok(())
    /// # }
    /// ```
    pub fn dedicated_thread(mut self, is_dedicated: bool) -> Self {
        self.dedicated_thread = is_dedicated;
        self
    }
}
