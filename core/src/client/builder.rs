//! The settings of a session, and its start.

use std::sync::Arc;
use std::time::Duration;

use crate::jute::DEFAULT_MAX_BUFFER;
#[cfg(any(feature = "tls", feature = "cli"))]
use crate::tls::TlsConfig;
use crate::wire::{Acl, Secret};

use super::SessionCredentials;
use super::clock::Clock;
use super::connector::{Connect, Connector};

/// Settings of a session to be opened. All but [`ClientBuilder::hosts`] have defaults.
#[derive(Debug, Clone)]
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
    pub(super) connector: Connector,
    #[cfg(feature = "tls")]
    pub(super) tls: Option<Arc<TlsConfig>>,
    pub(super) dedicated_thread: bool,
    pub(super) clock: Clock,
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
            connector: Connector::default(),
            #[cfg(feature = "tls")]
            tls: None,
            dedicated_thread: false,
            clock: Clock::of_the_machine(),
        }
    }

    /// The servers and an optional chroot, such as `h1:2181,h2:2181,[::1]/app`. The port is 2181 where none is given.
    ///
    /// They are tried one after the other, again and again, and each at least once in a second: a server that is back is soon found. One that
    /// does not open a connection has a head start of a quarter of a second before the next is tried beside it. One that does, and then says
    /// nothing, gets a little less than a second while there are others to turn to, 3 s if it is to open a new session, and more
    /// when all are so slow.
    ///
    /// The chroot stands once, behind the last host. If it does not exist, the client [says so](super::Client::obstacle).
    pub fn hosts(mut self, connect_string: impl AsRef<str>) -> Self {
        connect_string.as_ref().clone_into(&mut self.hosts);
        self
    }

    /// The session timeout to ask for; 15 s by default. The servers decide, within bounds of their own (twice to twenty times their tick):
    /// see [`Client::negotiated_timeout`](super::Client::negotiated_timeout).
    pub fn session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = timeout;
        self
    }

    /// How long [`ClientBuilder::connect`] waits for the session; the session timeout by default. It does not wait when nobody listens at any host,
    /// unless it is told to [wait for servers](Self::wait_for_servers).
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = Some(timeout);
        self
    }

    /// Lets [`ClientBuilder::connect`] try again until [`connect_timeout`](Self::connect_timeout) is over, also when every host refuses the connection.
    /// For a program that may start before its servers do.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use menagerie_core::client::Client;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() {
    /// let nobody = Client::builder().hosts("127.0.0.1:1");
    /// let refused = nobody.clone().connect().await.unwrap_err(); // at once
    /// assert!(refused.is_refused());
    /// let waited = nobody.wait_for_servers().connect_timeout(Duration::from_millis(50)).connect().await.unwrap_err();
    /// assert!(waited.is_timeout());
    /// # }
    /// ```
    pub fn wait_for_servers(mut self) -> Self {
        self.waits_for_servers = true;
        self
    }

    /// Whether a server without a quorum, which only reads, will do while no other is found; not by default.
    ///
    /// The session is then [`State::ConnectedReadOnly`](super::State::ConnectedReadOnly): reads are answered, from a tree that may be old, and writes fail with
    /// [`Error::is_read_only`](super::Error::is_read_only). Meanwhile the client asks one host after the other whether it writes, at first every second, at last every
    /// minute, and moves to the first that does. A session that began on such a server is known to it alone: the client gets another one
    /// when it moves, and keeps its watches.
    pub fn allow_read_only(mut self, allow: bool) -> Self {
        self.read_only = allow;
        self
    }

    /// Resumes a session instead of opening one. Its other client, if there still is one, loses its connection. If the session has
    /// expired, the client ends as [`State::Expired`](super::State::Expired).
    pub fn resume(mut self, session: SessionCredentials) -> Self {
        self.resume = Some(session);
        self
    }

    /// Credentials to present on every connection before anything else; see [`Client::add_auth`](super::Client::add_auth).
    pub fn auth(mut self, scheme: impl Into<String>, credentials: impl Into<Secret>) -> Self {
        self.auths.push((scheme.into(), credentials.into()));
        self
    }

    /// Logs in by SASL's DIGEST-MD5 on every connection, before anything else: the client is connected when the server knows who it is, and the
    /// server has shown that it knows the password too. A login that is refused, or that the server knows nothing of, ends the client as
    /// [`State::AuthFailed`](super::State::AuthFailed). Access lists name the user as `sasl:app`.
    ///
    /// ```
    /// # use menagerie_core::client::{Client, Error};
    /// # async fn example() -> Result<(), Error> {
    /// let client = Client::builder().hosts("h1:2181,h2:2181").sasl("app", "secret").connect().await?;
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "sasl")]
    pub fn sasl(self, user: impl Into<String>, password: impl Into<Secret>) -> Self {
        self.sasl_login(crate::sasl::Login::new(user, password))
    }

    /// As [`ClientBuilder::sasl`], with a login that was made before, as by the JAAS file that a Java client has:
    ///
    /// ```
    /// # use menagerie_core::client::Client;
    /// use menagerie_core::sasl::Jaas;
    /// # fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let jaas = Jaas::parse(&std::fs::read_to_string("/etc/app/jaas.conf")?)?;
    /// let builder = Client::builder().hosts("h1:2181,h2:2181").sasl_login(jaas.login("Client")?);
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "sasl")]
    pub fn sasl_login(mut self, login: crate::sasl::Login) -> Self {
        self.connector.login = Some(Arc::new(login));
        self
    }

    /// Logs in by Kerberos on every connection, before anything else, and makes the server prove who it is. While there is no ticket, because
    /// the KDC is away or `kinit` is due, the client goes on trying ([`ConnectFailure::NoTicket`](super::ConnectFailure::NoTicket)). A ticket that
    /// the server refuses ends it as [`State::AuthFailed`](super::State::AuthFailed).
    ///
    /// ```
    /// # use menagerie_core::client::{Client, Error};
    /// use menagerie_core::sasl::Kerberos;
    /// # async fn example() -> Result<(), Error> {
    /// let client = Client::builder().hosts("zk1.example.org").kerberos(Kerberos::default()).connect().await?;
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "kerberos")]
    pub fn kerberos(mut self, settings: crate::sasl::Kerberos) -> Self {
        self.connector.login = Some(Arc::new(super::kerberos::Tickets::new(settings)));
        self
    }

    /// Who may use the znodes that are created without a word about it ([`CreateOptions::acl`](super::CreateOptions::acl) is that word), also
    /// in transactions and by what is built on the client; everybody ([`Acl::open`]) by default. It holds for all clones and chroots of the
    /// client, and for the sessions that come after it ([`Client::reopen`](super::Client::reopen)).
    ///
    /// ```
    /// use menagerie_core::client::Client;
    /// use menagerie_core::wire::{Acl, CreateMode};
    /// # async fn example() -> Result<(), menagerie_core::client::Error> {
    /// let builder = Client::builder().hosts("h1:2181,h2:2181").auth("digest", "app:secret").acl(Acl::creator_all());
    /// let client = builder.connect().await?;
    /// client.create("/ours", "", CreateMode::Persistent).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn acl(mut self, acl: Vec<Acl>) -> Self {
        self.acl = acl;
        self
    }

    /// The seed of all that is random: the order of the servers, the spread of the delays. Random by default.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// The longest request to send, in bytes: `jute.maxbuffer` as the servers have it, by default 1 MiB − 1 as they have it by default. A
    /// server closes the connection on a longer one, so such a call fails without being sent.
    pub fn max_request_bytes(mut self, limit: usize) -> Self {
        self.max_request_bytes = limit;
        self
    }

    /// Who opens the streams to the servers; TCP by default. [`Client::reopen`](super::Client::reopen) keeps it. Servers reached through it have no
    /// [address](super::Status::server).
    ///
    /// ```
    /// use std::sync::Arc;
    /// use menagerie_core::client::{Client, Connect, Connecting, Duplex};
    /// use menagerie_core::wire::HostPort;
    /// use tokio::net::TcpStream;
    ///
    /// /// Reaches every server through one gate, as a tunnel does.
    /// #[derive(Debug)]
    /// struct Gate(String);
    ///
    /// impl Connect for Gate {
    ///     fn connect(&self, _host: HostPort) -> Connecting {
    ///         let stream = TcpStream::connect(self.0.clone());
    ///         Box::pin(async { Ok(Box::new(stream.await?) as Box<dyn Duplex>) })
    ///     }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = menagerie_core::embedded::Server::start().await?;
    /// # let gate = server.connect_string();
    /// let client = Client::builder().hosts("behind-the-gate").connector(Arc::new(Gate(gate))).connect().await?;
    /// assert!(client.exists("/").await?.is_some());
    /// # Ok(())
    /// # }
    /// ```
    pub fn connector(mut self, connector: Arc<dyn Connect>) -> Self {
        self.connector.carrier = Some(connector);
        self
    }

    /// Speaks TLS with the servers. Each must show a certificate for the host that the connect string names, signed by somebody who is trusted.
    ///
    /// ```no_run
    /// use menagerie_core::client::Client;
    /// use menagerie_core::tls::TlsConfig;
    /// # async fn example() -> Result<(), menagerie_core::client::Error> {
    /// let tls = TlsConfig::trusting("ca.pem").identity("client.pem");
    /// let client = Client::builder().hosts("zk1.example.org:2281,zk2.example.org:2281").tls(tls).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The files are read when the client is made, and again when they have changed. [`TlsConfig::from_properties`] reads what a Java client is
    /// configured by.
    #[cfg(feature = "tls")]
    pub fn tls(mut self, tls: impl Into<Option<TlsConfig>>) -> Self {
        self.tls = tls.into().map(Arc::new);
        self
    }

    /// Speaks TLS if there is a file with the properties of a Java client, and it says so. Blocks.
    #[cfg(feature = "cli")]
    pub(crate) fn tls_from(self, properties: Option<&std::path::Path>) -> Result<Self, crate::tls::TlsError> {
        match properties.map(TlsConfig::from_properties).transpose()?.flatten() {
            None => Ok(self),
            #[cfg(feature = "tls")]
            Some(tls) => Ok(self.tls(tls)),
            #[cfg(not(feature = "tls"))]
            Some(_) => Err(crate::tls::TlsError::NotBuilt),
        }
    }

    /// Runs the session on a thread of its own, with a runtime of its own: it is kept, and whoever holds something through it is told when that is
    /// lost, also while the program's own tasks block their threads. Without this the session runs in the runtime that the client is made in, where
    /// a task that computes or waits for long without an `await` can cost the session, in a runtime of one thread always. Each call costs two
    /// changes of thread more.
    ///
    /// The session still closes when the runtime ends that the client is made in. A [`connector`](Self::connector) is called on that thread too.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use menagerie_core::{client::Client, embedded::Server};
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let server = Server::start().await?;
    /// # let hosts = server.connect_string();
    /// let client = Client::builder().hosts(hosts).dedicated_thread().connect().await?;
    /// std::thread::sleep(Duration::from_millis(10)); // or for longer than the session timeout
    /// assert!(client.state().is_connected());
    /// # Ok(())
    /// # }
    /// ```
    pub fn dedicated_thread(mut self) -> Self {
        self.dedicated_thread = true;
        self
    }
}
