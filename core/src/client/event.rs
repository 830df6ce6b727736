//! Watch events delivered to the application.

use crate::wire;

use super::SessionState;

/// The kind of a watch event: a change to a znode, or a change to the watch itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum WatchedEventKind {
    /// The znode was created.
    NodeCreated,
    /// The znode was deleted.
    NodeDeleted,
    /// The znode's data was set.
    NodeDataChanged,
    /// A child was created or deleted.
    NodeChildrenChanged,
    /// A persistent watch may have missed events, because the client reconnected or the consumer was too slow. Read the
    /// watched znodes again.
    Resynced,
    /// The session has expired; no event will follow.
    SessionExpired,
    /// The client was closed; no event will follow.
    Closed,
    /// Authentication failed; no event will follow.
    AuthFailed,
}

impl WatchedEventKind {
    /// Returns `true` if the event reports the end of the session.
    pub const fn is_final(self) -> bool {
        matches!(self, WatchedEventKind::SessionExpired | WatchedEventKind::Closed | WatchedEventKind::AuthFailed)
    }

    /// Converts a notification's type code. Returns `None` for codes that servers do not send.
    pub(super) fn from_wire(code: i32) -> Option<Self> {
        match wire::WatchEventType::from_i32(code)? {
            wire::WatchEventType::NodeCreated => Some(WatchedEventKind::NodeCreated),
            wire::WatchEventType::NodeDeleted => Some(WatchedEventKind::NodeDeleted),
            wire::WatchEventType::NodeDataChanged => Some(WatchedEventKind::NodeDataChanged),
            wire::WatchEventType::NodeChildrenChanged => Some(WatchedEventKind::NodeChildrenChanged),
            _ => None,
        }
    }

    /// Returns the event that ends all watches when the session enters the final `state`.
    pub(super) fn from_final_state(state: SessionState) -> Self {
        match state {
            SessionState::Expired => WatchedEventKind::SessionExpired,
            SessionState::AuthFailed => WatchedEventKind::AuthFailed,
            _ => WatchedEventKind::Closed,
        }
    }
}

/// An event delivered to a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchedEvent {
    /// The kind of event.
    pub kind: WatchedEventKind,
    /// The path of the affected znode, or the watched path for `Resynced` and for events that end the session.
    pub path: String,
    /// The session state when the event arrived.
    pub state: SessionState,
}
