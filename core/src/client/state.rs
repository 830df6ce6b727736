//! Session states and credentials, as seen by the application.

use std::fmt;

use tokio::sync::watch;

use crate::wire::Zxid;
use crate::wire::proto::PASSWORD_LENGTH;

/// The state of a session.
///
/// Only a server can declare a session expired. A disconnected client stays [`SessionState::Suspended`] until it
/// reaches a server, however long that takes. Use [`Client::valid_until`](super::Client::valid_until) to stop acting as
/// a lock holder or leader in time.
///
/// After `Expired`, the client starts a new session, and its state continues with `Connecting` and `Connected`. Only a
/// [bound](super::Client::bind_session) handle and a [single-session](super::ClientBuilder::single_session) client stay
/// `Expired`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SessionState {
    /// Establishing a session: the first one, a resumed one, or a new one after an expiry.
    Connecting,
    /// Connected to a read-write server.
    Connected,
    /// Connected to a read-only server, which has no quorum. See
    /// [`ClientBuilder::allow_read_only`](super::ClientBuilder::allow_read_only).
    ConnectedReadOnly,
    /// The connection was lost and the client is reconnecting. The session, its ephemeral znodes and its watches may
    /// still exist.
    Suspended,
    /// A server reported that the session has expired. Its ephemeral znodes and watches are gone.
    Expired,
    /// The client was closed or detached, or its runtime shut down. No state follows.
    Closed,
    /// Authentication failed. No state follows.
    AuthFailed,
}

impl SessionState {
    /// Returns `true` if the client is connected to a server, including a read-only one.
    pub const fn is_connected(self) -> bool {
        matches!(self, SessionState::Connected | SessionState::ConnectedReadOnly)
    }

    /// Returns `true` if the session has ended. After an expiry the client may continue with a new one; see
    /// [`Client::has_ended`](super::Client::has_ended).
    pub const fn is_session_over(self) -> bool {
        matches!(self, SessionState::Expired | SessionState::Closed | SessionState::AuthFailed)
    }
}

/// A subscription to the [`SessionState`] of a client handle.
///
/// A slow reader may skip short-lived states, but it receives [`SessionState::Expired`] once for every session that has
/// expired, and then the latest state.
///
/// ```
/// # use menagerie_core::client::{Client, SessionState};
/// # async fn example(client: Client) {
/// let mut states = client.states();
/// while let Some(state) = states.next().await {
///     if state == SessionState::Expired {
///         println!("the session has ended, and a new one follows");
///     }
/// }
/// println!("the client has ended");
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct SessionStateWatch {
    receiver: watch::Receiver<VersionedSessionState>,
    /// The sender's count of state changes, as of the last state that this subscription has returned or skipped.
    changes: u64,
    /// The sender's count of expired and replaced sessions, up to the last one that this subscription has returned or
    /// skipped.
    renewals: u64,
}

impl SessionStateWatch {
    /// Returns the current state.
    pub fn current(&self) -> SessionState {
        self.receiver.borrow().state
    }

    /// Waits for the next state. Returns `None` after the state in which the handle has
    /// [ended](super::Client::has_ended).
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<SessionState> {
        loop {
            let latest = *self.receiver.borrow_and_update();
            if self.renewals < latest.renewals {
                self.renewals += 1;
                return Some(SessionState::Expired);
            }
            if self.changes < latest.changes {
                self.changes = latest.changes;
                return Some(latest.state);
            }
            if latest.state.is_session_over() {
                return None;
            }
            self.receiver.changed().await.ok()?;
        }
    }

    /// Waits until the state satisfies `wanted` or the handle has [ended](super::Client::has_ended), and returns the
    /// state.
    ///
    /// Checks any expiry that this subscription has not returned yet, and then the current state. States that do not
    /// satisfy `wanted` are skipped, including expiries.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn wait_for(&mut self, mut wanted: impl FnMut(SessionState) -> bool) -> SessionState {
        loop {
            let latest = *self.receiver.borrow_and_update();
            if self.renewals < latest.renewals && wanted(SessionState::Expired) {
                self.renewals += 1;
                return SessionState::Expired;
            }
            (self.changes, self.renewals) = (latest.changes, latest.renewals);
            if wanted(latest.state) || latest.state.is_session_over() {
                return latest.state;
            }
            if self.receiver.changed().await.is_err() {
                return SessionState::Closed;
            }
        }
    }

    /// Waits until the handle has [ended](super::Client::has_ended), and returns its last state.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn ended(&mut self) -> SessionState {
        self.wait_for(|_| false).await
    }
}

/// Publishes states to any number of [`SessionStateWatch`] subscriptions.
#[derive(Debug)]
pub(crate) struct SessionStateSender(watch::Sender<VersionedSessionState>);

/// The latest state, and counters that let a slow reader catch up in constant memory.
#[derive(Debug, Clone, Copy)]
struct VersionedSessionState {
    /// The latest state. `Expired`, `Closed` and `AuthFailed` are final here. An expiry that a new session follows
    /// increments `renewals` and sets `Connecting` instead.
    state: SessionState,
    /// The number of state changes so far.
    changes: u64,
    /// The number of expired sessions that a new session has replaced.
    renewals: u64,
}

impl SessionStateSender {
    pub(crate) fn new() -> Self {
        SessionStateSender(watch::Sender::new(VersionedSessionState {
            state: SessionState::Connecting,
            changes: 0,
            renewals: 0,
        }))
    }

    pub(crate) fn get(&self) -> SessionState {
        self.0.borrow().state
    }

    pub(crate) fn set(&self, state: SessionState) {
        self.0.send_modify(|latest| *latest = VersionedSessionState { state, changes: latest.changes + 1, ..*latest });
    }

    /// Publishes that the session has expired and a new one is connecting.
    pub(crate) fn report_renewal(&self) {
        self.0.send_modify(|VersionedSessionState { state, changes, renewals }| {
            (*state, *changes, *renewals) = (SessionState::Connecting, *changes + 1, *renewals + 1);
        });
    }

    pub(crate) fn subscribe(&self) -> SessionStateWatch {
        let receiver = self.0.subscribe();
        let VersionedSessionState { changes, renewals, .. } = *receiver.borrow();
        SessionStateWatch { receiver, changes, renewals }
    }
}

/// Credentials for resuming a session from another client or process. Treat them like a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SessionCredentials {
    /// The session ID.
    pub id: i64,
    /// The session password assigned by the server.
    pub password: [u8; PASSWORD_LENGTH],
    /// The highest zxid seen in a reply or a watch event. Servers that are behind it refuse the session.
    pub last_zxid: Zxid,
}

impl fmt::Debug for SessionCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionCredentials")
            .field("id", &format_args!("0x{:x}", self.id))
            .field("last_zxid", &self.last_zxid)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn subscription_ends_after_the_last_state() {
        let sender = SessionStateSender::new();
        let mut states = sender.subscribe();
        sender.set(SessionState::Connected);
        assert_eq!(states.next().await, Some(SessionState::Connected));
        sender.set(SessionState::Expired);
        assert_eq!((states.next().await, states.next().await), (Some(SessionState::Expired), None));
        assert_eq!(states.wait_for(SessionState::is_connected).await, SessionState::Expired);
    }

    #[tokio::test]
    async fn slow_reader_receives_every_expiry_and_then_the_new_session() {
        let sender = SessionStateSender::new();
        let (mut states, mut waiter) = (sender.subscribe(), sender.subscribe());
        for _ in 0..3 {
            sender.report_renewal();
            sender.set(SessionState::Connected);
        }
        for expected in [SessionState::Expired, SessionState::Expired, SessionState::Expired, SessionState::Connected] {
            assert_eq!(states.next().await, Some(expected));
        }
        assert_eq!(waiter.wait_for(SessionState::is_session_over).await, SessionState::Expired);
        assert_eq!(waiter.wait_for(SessionState::is_connected).await, SessionState::Connected);
        sender.set(SessionState::Closed);
        assert_eq!((states.next().await, states.next().await), (Some(SessionState::Closed), None));
        assert_eq!(waiter.ended().await, SessionState::Closed);
    }

    #[test]
    fn a_password_is_never_printed() {
        let credentials = SessionCredentials { id: 0x10, password: [0xab; 16], last_zxid: Zxid(3) };
        assert_eq!(format!("{credentials:?}"), "SessionCredentials { id: 0x10, last_zxid: Zxid(0x3), .. }");
    }
}
