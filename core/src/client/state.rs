//! Session states and credentials, as seen by the application.

use std::fmt;

use tokio::sync::watch;

use crate::wire::Zxid;
use crate::wire::proto::PASSWORD_LENGTH;

/// The state of a session.
///
/// Only a server can declare a session expired. A disconnected client stays [`State::Suspended`] until it reaches a
/// server, however long that takes. Use [`Client::valid_until`](super::Client::valid_until) to stop acting as a lock
/// holder or leader in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum State {
    /// Connecting for the first time.
    Connecting,
    /// Connected to a read-write server.
    Connected,
    /// Connected to a read-only server, which has no quorum. See
    /// [`ClientBuilder::allow_read_only`](super::ClientBuilder::allow_read_only).
    ConnectedReadOnly,
    /// The connection was lost and the client is reconnecting. The session, its ephemeral znodes and its watches may
    /// still exist.
    Suspended,
    /// A server reported that the session has expired. Final.
    Expired,
    /// The client was closed or detached, or its runtime shut down. Final.
    Closed,
    /// Authentication failed. Final.
    AuthFailed,
}

impl State {
    /// Returns `true` if the client is connected to a server, including a read-only one.
    pub const fn is_connected(self) -> bool {
        matches!(self, State::Connected | State::ConnectedReadOnly)
    }

    /// Returns `true` if no other state can follow.
    pub const fn is_final(self) -> bool {
        matches!(self, State::Expired | State::Closed | State::AuthFailed)
    }
}

/// A subscription to a session's [`State`]. Short-lived states may be skipped, but the latest state is always observed.
#[derive(Debug, Clone)]
pub struct StateWatch {
    receiver: watch::Receiver<State>,
}

impl StateWatch {
    pub(super) fn new(receiver: watch::Receiver<State>) -> Self {
        StateWatch { receiver }
    }

    /// Returns the current state.
    pub fn current(&self) -> State {
        *self.receiver.borrow()
    }

    /// Waits for the state to change and returns the new state.
    ///
    /// After a final state, every call returns that state immediately, so loops must exit on [`State::is_final`].
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn changed(&mut self) -> State {
        // An error means that the session task has ended. The channel still holds its last state.
        let _ended = self.receiver.changed().await;
        *self.receiver.borrow_and_update()
    }

    /// Waits until the state satisfies `wanted` or is final, and returns it. Checks the current state first.
    pub async fn wait_for(&mut self, mut wanted: impl FnMut(State) -> bool) -> State {
        let mut state = *self.receiver.borrow_and_update();
        while !wanted(state) && !state.is_final() {
            state = self.changed().await;
        }
        state
    }
}

/// Credentials for resuming a session from another client or process. Treat them like a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SessionCredentials {
    /// The session ID.
    pub id: i64,
    /// The session password assigned by the server.
    pub password: [u8; PASSWORD_LENGTH],
    /// The highest zxid seen. Servers that are behind it refuse the session.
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
    async fn a_final_state_is_returned_for_ever() {
        let (sender, receiver) = watch::channel(State::Connecting);
        let mut states = StateWatch::new(receiver);
        sender.send_replace(State::Connected);
        assert_eq!(states.changed().await, State::Connected);
        sender.send_replace(State::Expired);
        drop(sender);
        assert_eq!(states.changed().await, State::Expired);
        assert_eq!(states.changed().await, State::Expired);
        assert_eq!(states.wait_for(State::is_connected).await, State::Expired);
    }

    #[test]
    fn a_password_is_never_printed() {
        let credentials = SessionCredentials { id: 0x10, password: [0xab; 16], last_zxid: Zxid(3) };
        assert_eq!(format!("{credentials:?}"), "SessionCredentials { id: 0x10, last_zxid: Zxid(0x3), .. }");
    }
}
