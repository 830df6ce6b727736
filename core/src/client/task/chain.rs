//! The succession of one client's sessions.
//!
//! The session task installs the successor of an expired session *before* it publishes the expiry. While the chain's
//! lock is held, the current session can therefore be over only if the whole client has ended.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use super::clock::SystemSuspendTimeMeter;
use super::completion::CallResultSender;
use super::shared::{SharedSessionState, UnstartedSession};
use crate::client::SessionState;
use crate::client::error::ClientErrorCause;
use crate::client::error::unavailable::OutageWarningLabels;
use crate::client::session::SessionConfig;
use crate::client::session::request::SessionCommand;
use crate::client::settings::SessionConfigTemplate;
use crate::client::state::SessionStateSender;
use crate::nonpoison::RwLock;
use crate::wire::{HostPort, Secret, Zxid};

/// A session, other than the first, that expires sooner than this after its start makes the client back off.
const MIN_STABLE_LIFETIME: Duration = Duration::from_secs(1);
/// Bounds on the delay before the next session, while sessions keep expiring within `MIN_STABLE_LIFETIME`.
const MIN_RENEWAL_DELAY: Duration = Duration::from_millis(20);
const MAX_RENEWAL_DELAY: Duration = Duration::from_secs(1);

/// A client's current session, and the state that outlives it. Shared by the handles and the session task.
#[derive(Debug)]
pub(crate) struct CrossSessionClientState {
    head: RwLock<CurrentSessionSlot>,
    /// The source of `Client::states` for handles that are not tied to one session by `Client::bind_session`.
    pub(crate) state: SessionStateSender,
    /// Signals the end of the client: the semaphore has no permits, and is closed when the client ends. Unlike `state`,
    /// it wakes waiters only once and in a fixed order, which keeps simulations deterministic.
    pub(crate) ended: Arc<Semaphore>,
    pub(crate) wait_labels: Arc<OutageWarningLabels>,
    pub(crate) clock: SystemSuspendTimeMeter,
}

#[derive(Debug)]
struct CurrentSessionSlot {
    session: Arc<SharedSessionState>,
    settings: SessionConfigTemplate,
    /// Whether the application has closed or dropped the client.
    is_closed: bool,
    /// The delay before the next session, if the current one expires within `MIN_STABLE_LIFETIME`.
    backoff: Duration,
}

impl CrossSessionClientState {
    pub(crate) fn new(
        first: Arc<SharedSessionState>,
        settings: SessionConfigTemplate,
        clock: SystemSuspendTimeMeter,
    ) -> Self {
        let head = CurrentSessionSlot { session: first, settings, is_closed: false, backoff: Duration::ZERO };
        let ended = Arc::new(Semaphore::new(0));
        CrossSessionClientState {
            head: RwLock::new(head),
            state: SessionStateSender::new(),
            ended,
            wait_labels: Arc::default(),
            clock,
        }
    }

    /// Returns the newest session, even if it has ended.
    pub(crate) fn current(&self) -> Arc<SharedSessionState> {
        Arc::clone(&self.head.read().session)
    }

    /// Returns the state of the newest session.
    pub(crate) fn current_state(&self) -> SessionState {
        self.head.read().session.state.get()
    }

    /// Returns the newest session, or the reason why the client has ended.
    pub(crate) fn usable(&self) -> Result<Arc<SharedSessionState>, ClientErrorCause> {
        let head = self.head.read();
        if head.is_closed || head.session.state.get().is_session_over() {
            return Err(head.session.end_cause());
        }
        Ok(Arc::clone(&head.session))
    }

    /// Sends `state` to the `Client::states` streams that span all of the client's sessions. If `state` is terminal,
    /// also wakes the tasks that are waiting for the client to end.
    pub(crate) fn publish(&self, state: SessionState) {
        self.state.set(state);
        if state.is_session_over() {
            self.ended.close();
        }
    }

    pub(crate) fn hosts(&self) -> Vec<HostPort> {
        self.head.read().settings.hosts.clone()
    }

    /// Replaces the hosts of the current session and of all later ones.
    pub(crate) fn set_hosts(&self, hosts: Vec<HostPort>) -> Result<(), ClientErrorCause> {
        let mut head = self.head.write();
        head.settings.hosts.clone_from(&hosts);
        head.session.commands.send(SessionCommand::SetHosts(hosts)).map_err(|_| head.session.end_cause())
    }

    /// Stores credentials for later sessions, and returns the session that must receive them now.
    ///
    /// If `bound` is a session that has been replaced, stores nothing, because the caller's request will fail.
    pub(crate) fn add_auth(
        &self,
        bound: Option<&Arc<SharedSessionState>>,
        auth: (String, Secret),
    ) -> Arc<SharedSessionState> {
        let mut head = self.head.write();
        let session = Arc::clone(bound.unwrap_or(&head.session));
        if Arc::ptr_eq(&session, &head.session) && !head.settings.auths.contains(&auth) {
            head.settings.auths.push(auth);
        }
        session
    }

    /// Closes the current session, and any successor that an expiry is about to install.
    pub(crate) fn close(&self, completion: Option<CallResultSender>) {
        let mut head = self.head.write();
        head.is_closed = true;
        // Sending fails only if the client has already ended.
        let _ended = head.session.commands.send(SessionCommand::Close(completion));
    }

    /// Installs and returns the successor of the current session, which has expired after `lifetime`.
    ///
    /// The successor inherits `last_zxid`, so that reads through one client never go back in time.
    pub(crate) fn renew(&self, last_zxid: Zxid, lifetime: Duration) -> UnstartedSession {
        let mut head = self.head.write();
        let delay = if lifetime < MIN_STABLE_LIFETIME { head.backoff } else { Duration::ZERO };
        head.backoff = (delay * 2).clamp(MIN_RENEWAL_DELAY, MAX_RENEWAL_DELAY);
        let successor = UnstartedSession::new(SessionConfig { last_zxid, delay, ..head.settings.next_config() });
        if head.is_closed {
            // The close went to the expired session. The successor ends before it connects, and reports `Closed`.
            let _cannot_fail = successor.shared.commands.send(SessionCommand::Close(None));
        }
        head.session = Arc::clone(&successor.shared);
        successor
    }
}
