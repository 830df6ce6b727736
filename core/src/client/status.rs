//! Session status for monitoring and diagnostics.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::task::published::SessionDriverStatus;
use super::{
    Client, ClientUnavailableReason, ConnectFailure, HostConnectFailure, OutageWarningLabelGuard, SessionState,
};
use crate::wire::Zxid;

/// A snapshot of a session. See [`Client::status`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SessionStatus {
    /// The session state.
    pub state: SessionState,
    /// The session ID, or 0 until a new session is established.
    pub session_id: i64,
    /// Address of the connected server. `None` while disconnected or with a custom transport.
    pub server: Option<SocketAddr>,
    /// The negotiated session timeout, or the requested one before a session is established.
    pub negotiated_timeout: Duration,
    /// The highest zxid seen in the reply to an operation.
    pub last_zxid: Zxid,
    /// The time until which the session should remain valid. An ensemble can expire it earlier: see
    /// [`Client::valid_until`].
    pub valid_until: Option<Instant>,
    /// Number of requests waiting to be sent.
    pub queued: usize,
    /// Number of sent requests that await a reply.
    pub outstanding: usize,
    /// Number of watched paths, including paths that pending requests will watch.
    pub watched_paths: usize,
    /// Number of connections on which the session was established, which is one more than the number of reconnects.
    pub connections: u64,
    /// The most informative of the hosts' latest connection failures.
    ///
    /// A handshake in progress counts as `HandshakeTimedOut`. `None` while connected, and before the first attempt has
    /// an outcome.
    pub connect_failure: Option<ConnectFailure>,
}

impl Client {
    /// Returns the latest status published by the session task. Cheap enough to call often.
    ///
    /// Calls that the task has not received yet are not counted.
    pub fn status(&self) -> SessionStatus {
        let SessionDriverStatus { session, server, .. } = self.shared().published();
        let state = self.state();
        SessionStatus {
            state,
            session_id: session.id(),
            server: server.filter(|_| state.is_connected()),
            negotiated_timeout: session.timeout,
            last_zxid: session.last_zxid,
            valid_until: self.valid_until(),
            queued: session.queued,
            outstanding: session.outstanding,
            watched_paths: session.watched_paths,
            connections: session.connections,
            connect_failure: session.connect_failure,
        }
    }
}

impl Client {
    /// Returns the reason this client cannot make progress, or `None` if there is none.
    ///
    /// The client also logs the reason as a [`tracing`](https://docs.rs/tracing) warning. An expiry is logged once.
    /// Other reasons are logged after one session timeout, and then periodically.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use menagerie_core::client::Client;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), menagerie_core::client::Error> {
    /// let client = Client::builder().hosts("127.0.0.1:1").connect_lazily()?;
    /// while tokio::time::timeout(Duration::from_secs(1), client.exists("/")).await.is_err() {
    ///     let reason = client.unavailable_reason().expect("no server is running").to_string();
    ///     assert_eq!(reason, "no server available: 127.0.0.1:1: connection refused");
    /// #   break;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn unavailable_reason(&self) -> Option<ClientUnavailableReason> {
        let (state, shared) = (self.state(), self.shared());
        let published = shared.published();
        match state {
            SessionState::Expired => {
                Some(ClientUnavailableReason::Expired { is_early: published.session.expired_early })
            }
            state if state.is_session_over() => None,
            state if state.is_connected() => self
                .inner
                .chroot_status
                .as_ref()
                .filter(|chroot| chroot.is_missing())
                .map(|chroot| chroot.unavailable_reason()),
            _ => {
                let hosts = shared.failures.borrow().clone();
                Some(ClientUnavailableReason::NoServer { since: published.disconnected_since, hosts })
            }
        }
    }

    /// Records a resource that the application is waiting for, until the [`OutageWarningLabelGuard`] is dropped.
    ///
    /// The client lists these labels in its outage warnings. Recipes such as locks and queues set them automatically.
    pub fn label_wait(&self, label: impl Into<String>) -> OutageWarningLabelGuard {
        OutageWarningLabelGuard::register(&self.inner.chain.wait_labels, label.into())
    }
}

impl Client {
    /// Waits until the latest attempt at every host was refused or failed to resolve.
    #[doc(hidden)]
    pub async fn all_hosts_refused(&self) -> ClientUnavailableReason {
        let hosts: BTreeSet<String> = self.inner.chain.hosts().iter().map(ToString::to_string).collect();
        let shared = self.shared();
        let mut failures = shared.failures.subscribe();
        let result = failures.wait_for(|known| known.len() >= hosts.len() && known.iter().all(is_refusal)).await;
        match result.map(|hosts| hosts.clone()) {
            Ok(hosts) => ClientUnavailableReason::NoServer { since: shared.published().disconnected_since, hosts },
            // Unreachable, because `shared` holds the sender.
            Err(_) => std::future::pending().await,
        }
    }
}

fn is_refusal(host: &HostConnectFailure) -> bool {
    matches!(host.failure, ConnectFailure::Refused | ConnectFailure::UnknownHost)
}
