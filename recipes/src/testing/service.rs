//! The service that a test runs against, with helpers for sessions, faults and znodes.

use std::time::Duration;

use menagerie_core::client::{self, Client, SessionCredentials, Version, WeakClient};
use menagerie_core::embedded::{Ensemble, Server};
use menagerie_core::server::ServerId;
use menagerie_core::wire::{Acl, CreateMode, Perms};
use uuid::Uuid;

use super::client::builder;
use super::{FaultProxy, LONG_SESSION_TIMEOUT, Result};
use crate::common::retry::optional;

/// The tick time of embedded servers. It is short so that sessions with timeouts below [`LONG_SESSION_TIMEOUT`] can
/// expire quickly.
const TICK: Duration = Duration::from_millis(200);
/// The peer timeout of embedded members, in ticks. At 30 seconds, a slow machine does not trigger an election, and a
/// follower can be made to lag.
const PEER_TIMEOUT_TICKS: u32 = 150;
const MEMBERS: usize = 3;

/// A ZooKeeper service to test against, with a unique directory for the test.
///
/// Dropping it stops any embedded servers. An external service keeps running, and the test's znodes are not deleted.
///
/// If a test builds its own client, drop the recipes' handles and [close](Client::close) that client before dropping
/// the service. Otherwise the client's dedicated thread can delay the end of the test by five seconds, while it tries
/// to delete znodes on a stopped server.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> menagerie_recipes::testing::Result {
/// use menagerie_recipes::{Lock, testing::TestService};
/// let service = TestService::server().await?;
/// let client = service.client().await?;
/// let guard = Lock::acquire(service.path("lock")).on(&client).await?;
/// assert_eq!(service.children(&service.path("lock")).await?.len(), 1);
/// # drop(guard);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct TestService {
    hosts: String,
    root: String,
    kind: TestServiceDeployment,
}

#[derive(Debug)]
enum TestServiceDeployment {
    External,
    /// Servers in containers that only this test uses.
    #[cfg(feature = "containers")]
    Containers,
    Server(#[expect(dead_code, reason = "kept only so that the server keeps running")] Server),
    Ensemble(Ensemble),
}

impl TestService {
    /// Starts or selects a service according to the environment, so that one test can run against any kind.
    ///
    /// - If `MENAGERIE_TEST_CONNECT` is set, uses the external service at that connect string.
    /// - If `MENAGERIE_TEST_SERVICE` is `ensemble`, starts an embedded ensemble of three members.
    /// - If `MENAGERIE_TEST_SERVICE` is `server` or is not set, starts an embedded server.
    ///
    /// # Errors
    /// Fails like [`TestService::server`], or if `MENAGERIE_TEST_SERVICE` has any other value.
    pub async fn start() -> Result<Self> {
        if let Ok(hosts) = std::env::var("MENAGERIE_TEST_CONNECT") {
            return Ok(TestService::external(hosts));
        }
        match std::env::var("MENAGERIE_TEST_SERVICE").as_deref() {
            Ok("ensemble") => TestService::ensemble(MEMBERS).await,
            Err(_) | Ok("server") => TestService::server().await,
            Ok(other) => Err(format!("MENAGERIE_TEST_SERVICE must be server or ensemble, not {other:?}").into()),
        }
    }

    /// Starts an embedded standalone server with a tick time of 200 ms.
    ///
    /// # Errors
    /// Fails if the server cannot create its data directory or bind a port.
    pub async fn server() -> Result<Self> {
        let server = Server::builder().tick_time(TICK).max_session_timeout(LONG_SESSION_TIMEOUT);
        let server = server.extended_types_enabled(true).start().await?;
        Ok(TestService::of(server.connect_string(), TestServiceDeployment::Server(server)))
    }

    /// Starts an embedded ensemble of `members` members with a tick time of 200 ms.
    ///
    /// An unresponsive member times out after 30 seconds. A killed member is detected immediately.
    ///
    /// # Errors
    /// Same as [`TestService::server`].
    pub async fn ensemble(members: usize) -> Result<Self> {
        let builder = Ensemble::builder(members).tick_time(TICK).limits(PEER_TIMEOUT_TICKS);
        let builder = builder.max_session_timeout(LONG_SESSION_TIMEOUT).extended_types_enabled(true);
        let ensemble = builder.start().await?;
        Ok(TestService::of(ensemble.connect_string(), TestServiceDeployment::Ensemble(ensemble)))
    }

    /// Uses the external service at the connect string `hosts`. Its servers must allow four-letter words.
    pub fn external(hosts: impl Into<String>) -> Self {
        TestService::of(hosts.into(), TestServiceDeployment::External)
    }

    /// Uses servers in containers that belong to the test, so its directory needs no unique name.
    #[cfg(feature = "containers")]
    pub(super) fn in_containers(hosts: String) -> Self {
        TestService { hosts, root: "/test".to_owned(), kind: TestServiceDeployment::Containers }
    }

    fn of(hosts: String, kind: TestServiceDeployment) -> Self {
        TestService { hosts, root: format!("/test-{}", Uuid::new_v4()), kind }
    }

    /// Returns the service's connect string.
    pub fn hosts(&self) -> &str {
        &self.hosts
    }

    /// Returns the path of `name` in this test's unique directory. Does not create any znode.
    pub fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.root)
    }

    /// Returns the test's directory (see [`TestService::path`]) if the service is external, and so may have other
    /// users. Returns `None` for servers that belong to the test.
    pub(super) fn shared_service_root(&self) -> Option<&str> {
        matches!(self.kind, TestServiceDeployment::External).then_some(&self.root)
    }

    /// Returns the embedded ensemble, for inspecting or partitioning it. Returns `None` for other kinds of service.
    pub fn members(&self) -> Option<&Ensemble> {
        match &self.kind {
            TestServiceDeployment::Ensemble(ensemble) => Some(ensemble),
            _ => None,
        }
    }

    /// Returns the embedded ensemble, for killing or restarting members. Returns `None` for other kinds of service.
    pub fn members_mut(&mut self) -> Option<&mut Ensemble> {
        match &mut self.kind {
            TestServiceDeployment::Ensemble(ensemble) => Some(ensemble),
            _ => None,
        }
    }

    /// Connects a new client with a session timeout of [`LONG_SESSION_TIMEOUT`].
    ///
    /// The client runs in the test's runtime instead of on a dedicated thread, so that
    /// [`PausedClockGuard`](super::PausedClockGuard) controls its timers.
    ///
    /// # Errors
    /// Fails if no session can be established.
    pub async fn client(&self) -> std::result::Result<Client, client::Error> {
        builder(&self.hosts).connect().await
    }

    /// Like [`TestService::client`], but connects only to the given member of the embedded ensemble.
    ///
    /// # Errors
    /// Fails if the member does not exist or no session can be established.
    pub async fn client_at(&self, member: ServerId) -> Result<Client> {
        let address = self.members().and_then(|ensemble| ensemble.address(member));
        Ok(builder(&address.ok_or_else(|| format!("there is no embedded member {member}"))?.to_string())
            .connect()
            .await?)
    }

    /// Like [`TestService::client`], but connects through a new [`FaultProxy`], for injecting faults.
    ///
    /// # Errors
    /// Fails if no local port can be bound or no session can be established.
    pub async fn client_with_proxy(&self) -> Result<(Client, FaultProxy)> {
        let proxy = FaultProxy::start(&self.hosts).await?;
        Ok((proxy.client().await?, proxy))
    }

    /// Expires a session immediately, so that a test needs neither a wait nor a short session timeout.
    ///
    /// As with a real expiry, the session's ephemeral znodes are deleted, and its client finds out when it next reaches
    /// a server. `session` is either a client or the credentials of any session (see [`Client::session`]).
    ///
    /// This method takes over the session and closes it, which first disconnects a connected client. To simulate a
    /// machine that stays isolated until its session expires, partition its [`FaultProxy`] first. Pass the client if
    /// you have it: with only the credentials, a client of ZooKeeper may notice the expiry only after its read timeout.
    ///
    /// # Errors
    /// Fails if the session does not exist or cannot be closed.
    pub async fn expire(&self, session: impl Into<SessionToExpire>) -> Result {
        let SessionToExpire { credentials, owner } = session.into();
        let owner = owner.as_ref().and_then(WeakClient::upgrade);
        let connections = owner.as_ref().map_or(0, |owner| owner.status().connections);
        self.close_session(credentials.ok_or("there is no session to expire")?).await?;
        if let Some(owner) = owner {
            // Only a handshake reliably reports the expiry on ZooKeeper. A connection from before this call is either
            // closed already, or partitioned on purpose.
            owner.reconnect_if_newer(connections);
        }
        Ok(())
    }

    /// Resumes `session` with a new client, and closes it.
    async fn close_session(&self, session: SessionCredentials) -> Result {
        let mut has_tried = false;
        loop {
            let takeover = builder(&self.hosts).resume(session).single_session();
            let closed = match takeover.connect().await {
                Ok(takeover) => takeover.close().await,
                Err(error) => Err(error),
            };
            match closed {
                // The original client may have reconnected and taken the session back. Retry.
                Err(error) if error.is_connection_loss() => has_tried = true,
                // The previous close succeeded, although its reply was lost.
                Err(error) if has_tried && error.is_session_expired() => return Ok(()),
                closed => return Ok(closed?),
            }
        }
    }

    /// Makes a follower of the embedded ensemble fall behind, by silently holding back the leader's messages to it.
    ///
    /// Reads on that member (see [`TestService::client_at`]) return stale data, and writes and `sync` wait.
    /// [`TestService::catch_up`] ends the lag. After 30 seconds, the member times out, leaves the leader and closes its
    /// client connections.
    ///
    /// # Errors
    /// Fails if the service is not an embedded ensemble, or if `member` is the leader or does not exist.
    pub async fn lag(&self, member: ServerId) -> Result {
        let ensemble = self.members().ok_or("only a member of an embedded ensemble can lag")?;
        let leader = ensemble.leader().await;
        if member == leader || ensemble.address(member).is_none() {
            return Err(format!("member {member} is not a follower: {leader} leads {:?}", ensemble.ids()).into());
        }
        ensemble.mute(leader, member);
        Ok(())
    }

    /// Ends every [`TestService::lag`] and every partition of the embedded ensemble. Lagging members then catch up.
    pub fn catch_up(&self) {
        if let Some(ensemble) = self.members() {
            ensemble.heal();
        }
    }

    /// Creates the test's directory and a persistent znode at `path`, unless they already exist. Does not create any
    /// other ancestor of `path`.
    ///
    /// # Errors
    /// Fails if the service is unreachable or rejects the request.
    pub async fn create_znode(&self, path: &str) -> Result {
        let client = self.client().await?;
        for path in [&self.root, path] {
            match client.create(path, "", CreateMode::Persistent).await {
                Err(error) if !error.is_node_exists() => return Err(error.into()),
                _ => {}
            }
        }
        Ok(client.close().await?)
    }

    /// Sets the ACL of `path` to `world:anyone` with the permissions in `letters`, a subset of `cdrwa`.
    ///
    /// # Errors
    /// Fails if `letters` has any other character, or if the service is unreachable or rejects the request.
    pub async fn set_permissions(&self, path: &str, letters: &str) -> Result {
        let perms = Perms::parse(letters).ok_or_else(|| format!("invalid permissions {letters:?}; use cdrwa"))?;
        let client = self.client().await?;
        client.set_acl(path, vec![Acl::new(perms, "world", "anyone")], Version::Any).await?;
        Ok(client.close().await?)
    }

    /// Returns the sorted children of `path`, or an empty list if the znode does not exist.
    ///
    /// Uses a separate session and a `sync`, so the result is the state that other clients see.
    ///
    /// # Errors
    /// Fails if the service is unreachable or rejects the request.
    pub async fn children(&self, path: &str) -> Result<Vec<String>> {
        let client = self.client().await?;
        client.sync(path).await?;
        let mut names = optional(client.get_children(path).await)?.unwrap_or_default();
        names.sort_unstable();
        client.close().await?;
        Ok(names)
    }
}

/// The session to end with [`TestService::expire`], converted from a client or from session credentials.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> menagerie_recipes::testing::Result {
/// # use menagerie_core::wire::CreateMode;
/// use menagerie_recipes::testing::{TestService, SessionToExpire};
/// let service = TestService::server().await?;
/// let client = service.client().await?;
/// client.create("/ephemeral", "", CreateMode::Ephemeral).await?;
/// let session = SessionToExpire::from(client.session()); // the credentials could come from another process
/// service.expire(session).await?;
/// assert!(service.client().await?.exists("/ephemeral").await?.is_none());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct SessionToExpire {
    credentials: Option<SessionCredentials>,
    /// A handle that is bound to the session, if the session's client is known.
    owner: Option<WeakClient>,
}

impl From<&Client> for SessionToExpire {
    fn from(client: &Client) -> Self {
        let client = client.bind_session();
        SessionToExpire { credentials: client.session(), owner: Some(client.downgrade()) }
    }
}

impl From<SessionCredentials> for SessionToExpire {
    fn from(session: SessionCredentials) -> Self {
        Some(session).into()
    }
}

impl From<Option<SessionCredentials>> for SessionToExpire {
    fn from(credentials: Option<SessionCredentials>) -> Self {
        SessionToExpire { credentials, owner: None }
    }
}
