//! Records for adding, restoring and removing watches, and for watch events.

use crate::wire::Zxid;

records! {
    /// The request record of `setWatches`, which restores one-shot watches after a reconnect.
    pub struct SetWatches {
        /// The last zxid the client has seen.
        pub relative_zxid: Zxid,
        /// Paths with a data watch.
        pub data: Vec<String>,
        /// Paths with a watch for the creation of a missing znode.
        pub exist: Vec<String>,
        /// Paths with a child watch.
        pub child: Vec<String>,
    }

    /// The request record of `setWatches2`, which also restores persistent watches.
    pub struct SetWatches2 {
        /// The last zxid the client has seen.
        pub relative_zxid: Zxid,
        /// Paths with a data watch.
        pub data: Vec<String>,
        /// Paths with a watch for the creation of a missing znode.
        pub exist: Vec<String>,
        /// Paths with a child watch.
        pub child: Vec<String>,
        /// Paths with a persistent watch.
        pub persistent: Vec<String>,
        /// Paths with a persistent recursive watch.
        pub persistent_recursive: Vec<String>,
    }

    /// The request record of `addWatch`.
    pub struct AddWatchRequest {
        /// The path to watch.
        pub path: String,
        /// The code of an [`AddWatchMode`](crate::wire::AddWatchMode).
        pub mode: i32,
    }

    /// The request record of `checkWatches` and `removeWatches`.
    pub struct CheckOrRemoveWatchesRequest {
        /// The watched path.
        pub path: String,
        /// The code of a [`WatcherKind`](crate::wire::WatcherKind).
        pub kind: i32,
    }

    /// The record of a watch event.
    pub struct WatcherEvent {
        /// The code of a `WatchEventType`.
        pub kind: i32,
        /// The code of a [`KeeperState`](crate::wire::KeeperState).
        pub state: i32,
        /// Path of the znode that changed.
        pub path: String,
    }

    /// The response record of `addWatch`, and of a failed operation inside a multi.
    pub struct ErrorResponse {
        /// The error code.
        pub err: i32,
    }
}

impl From<SetWatches> for SetWatches2 {
    fn from(old: SetWatches) -> Self {
        SetWatches2 {
            relative_zxid: old.relative_zxid,
            data: old.data,
            exist: old.exist,
            child: old.child,
            persistent: Vec::new(),
            persistent_recursive: Vec::new(),
        }
    }
}
