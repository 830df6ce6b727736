//! Request and response records for creating, reading, listing, updating and deleting znodes, and for `reconfig`.

use bytes::Bytes;

use crate::wire::{Acl, Stat};

records! {
    /// A record that contains only a path. It is the request of `getACL`, `sync` and `getAllChildrenNumber`, and the
    /// response of `create` and `sync`.
    pub struct PathOnlyMessage {
        /// Path of the znode.
        pub path: String,
    }

    /// The request record of `exists`, `getData`, `getChildren` and `getChildren2`.
    pub struct WatchableReadRequest {
        /// Path of the znode.
        pub path: String,
        /// Whether to set a one-shot watch.
        pub watch: bool,
    }

    /// The request record of `delete`, and of `check` and `checkNotExists` inside a multi.
    pub struct PathVersionRequest {
        /// Path of the znode.
        pub path: String,
        /// The expected data version, or -1 to match any version.
        pub version: i32,
    }

    /// The request record of `setData`.
    pub struct SetDataRequest {
        /// Path of the znode.
        pub path: String,
        /// The new data.
        pub data: Option<Bytes>,
        /// The expected data version, or -1 to match any version.
        pub version: i32,
    }

    /// The response record of `exists`, `setData` and `setACL`.
    pub struct StatResponse {
        /// The znode's stat.
        pub stat: Stat,
    }

    /// The response record of `getData` and `reconfig`.
    pub struct GetDataResponse {
        /// The znode's data.
        pub data: Option<Bytes>,
        /// The znode's stat.
        pub stat: Stat,
    }
}

records! {
    /// The response record of `getChildren`.
    pub struct GetChildrenResponse {
        /// The children's names, in no particular order.
        pub children: Vec<String>,
    }

    /// The response record of `getChildren2`.
    pub struct GetChildren2Response {
        /// The children's names, in no particular order.
        pub children: Vec<String>,
        /// The parent's stat.
        pub stat: Stat,
    }

    /// The response record of `getAllChildrenNumber`.
    pub struct GetAllChildrenNumberResponse {
        /// The number of descendants.
        pub total: i32,
    }

    /// The request record of `getEphemerals`.
    pub struct GetEphemeralsRequest {
        /// The prefix that returned paths must have. Null, an empty string or `/` matches all paths.
        pub prefix: Option<String>,
    }

    /// The response record of `getEphemerals`.
    pub struct GetEphemeralsResponse {
        /// Paths of the session's matching ephemeral znodes.
        pub ephemerals: Vec<String>,
    }
}

impl CreateTtlRequest {
    /// Splits the request into a plain create request and the time to live in milliseconds.
    pub fn split(self) -> (CreateRequest, i64) {
        let CreateTtlRequest { path, data, acl, flags, ttl_ms } = self;
        (CreateRequest { path, data, acl, flags }, ttl_ms)
    }
}

records! {
    /// The request record of `create`, `create2`, `createContainer` and `createIfNotExists`.
    pub struct CreateRequest {
        /// Path of the new znode. For a sequential znode, the server appends the sequence number.
        pub path: String,
        /// The initial data.
        pub data: Option<Bytes>,
        /// The ACL of the new znode.
        pub acl: Vec<Acl>,
        /// The create mode, as returned by `CreateMode::flags`.
        pub flags: i32,
    }

    /// The request record of `createTTL`.
    pub struct CreateTtlRequest {
        /// Path of the new znode. For a sequential znode, the server appends the sequence number.
        pub path: String,
        /// The initial data.
        pub data: Option<Bytes>,
        /// The ACL of the new znode.
        pub acl: Vec<Acl>,
        /// The create mode, as returned by `CreateMode::flags`.
        pub flags: i32,
        /// The time to live in milliseconds.
        pub ttl_ms: i64,
    }

    /// The response record of `create2`, `createContainer` and `createTTL`.
    pub struct Create2Response {
        /// Path of the new znode, including any sequence number.
        pub path: String,
        /// The new znode's stat.
        pub stat: Stat,
    }
}

records! {
    /// The request record of `reconfig`. It specifies either an incremental change or the complete new membership.
    pub struct ReconfigRequest {
        /// Comma-separated `server.N=...` entries for the servers to add.
        pub joining: Option<String>,
        /// Comma-separated ids of the servers to remove.
        pub leaving: Option<String>,
        /// The complete new membership, for a non-incremental change.
        pub new_members: Option<String>,
        /// The expected configuration version, or -1 to match any version.
        pub config_version: i64,
    }
}
