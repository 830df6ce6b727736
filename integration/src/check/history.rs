//! The record of a run: each client's log, and the committed transactions in zxid order.

use bytes::Bytes;
use menagerie_core::wire::txn::TxnRecord;
use menagerie_core::wire::{CreateMode, ErrorCode, WatchEventType, Zxid};

/// The input of the consistency checker: all clients' logs and the committed transactions of one run.
#[derive(Clone, Debug, Default)]
pub struct ConsistencyCheckHistory {
    /// One log per client.
    pub clients: Vec<ClientHistory>,
    /// All committed transactions in zxid order, starting with the first.
    pub committed: Vec<TxnRecord>,
    /// True if each session is local to its member until a `createSession` transaction upgrades it.
    pub has_local_sessions: bool,
}

/// The requests, replies and events of one client, which may use several sessions in sequence.
#[derive(Clone, Debug, Default)]
pub struct ClientHistory {
    /// The client's name, for violation messages.
    pub name: String,
    /// The entries, in the order in which the client recorded them.
    pub entries: Vec<ClientHistoryEntry>,
}

/// A timestamped entry of a client's log.
#[derive(Clone, Debug)]
pub struct ClientHistoryEntry {
    /// The time of the event. The unit is arbitrary, but all clients must share one clock.
    pub at: u64,
    /// The recorded event.
    pub event: ClientHistoryEvent,
}

/// A message that a client sent or received, or a change of its connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientHistoryEvent {
    /// A session was opened, or resumed on a new connection.
    Connected {
        /// The session id.
        session: i64,
    },
    /// The connection was lost. The outcome of outstanding requests is unknown.
    Disconnected,
    /// The server refused to resume the session.
    SessionExpired,
    /// The client sent a request.
    Request {
        /// The request's xid.
        xid: i32,
        /// The operation and its arguments.
        request: ModelRequest,
    },
    /// The client received a reply.
    Response {
        /// The xid of the matching request.
        xid: i32,
        /// The zxid in the reply header.
        zxid: Zxid,
        /// The decoded result.
        response: ModelResponse,
    },
    /// The client received a ping reply, which carries only a zxid.
    PingReply {
        /// The zxid in the reply header.
        zxid: Zxid,
    },
    /// The client received a watch event.
    WatchEvent {
        /// The zxid in the event's header, or -1 if the server does not send one.
        zxid: Zxid,
        /// The event type.
        kind: WatchEventType,
        /// The path of the watched znode.
        path: String,
    },
}

/// An operation that a client requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModelRequest {
    /// A `create2` request. Outside a multi, the mode can also select `createContainer` or `createTTL`.
    Create {
        /// The path, without the suffix that a sequential mode appends.
        path: String,
        /// The initial data.
        data: Bytes,
        /// The create mode.
        mode: CreateMode,
    },
    /// A `setData` request.
    SetData {
        /// The znode's path.
        path: String,
        /// The new data.
        data: Bytes,
        /// The expected version, or -1 for any.
        version: i32,
    },
    /// A `delete` request.
    Delete {
        /// The znode's path.
        path: String,
        /// The expected version, or -1 for any.
        version: i32,
    },
    /// A `check` operation, which is only valid inside a multi.
    Check {
        /// The znode's path.
        path: String,
        /// The expected version, or -1 for any.
        version: i32,
    },
    /// A `multi` request, with its operations in order.
    Multi(Vec<ModelRequest>),
    /// A `getData` request.
    GetData {
        /// The znode's path.
        path: String,
        /// Whether to set a watch.
        watch: bool,
    },
    /// An `exists` request.
    Exists {
        /// The znode's path.
        path: String,
        /// Whether to set a watch.
        watch: bool,
    },
    /// A `getChildren` request.
    GetChildren {
        /// The parent's path.
        path: String,
        /// Whether to set a watch.
        watch: bool,
    },
    /// A `setWatches` request, which restores the watches of an earlier connection.
    SetWatches {
        /// The last zxid that the client observed.
        since: Zxid,
        /// The paths with data watches.
        data: Vec<String>,
        /// The paths with watches on znodes that did not exist.
        exist: Vec<String>,
        /// The paths with child watches.
        child: Vec<String>,
    },
    /// A `sync` request.
    Sync {
        /// The path, which the server echoes.
        path: String,
    },
    /// A `closeSession` request.
    Close,
}

impl ModelRequest {
    /// Returns whether the request becomes a transaction.
    pub fn is_write(&self) -> bool {
        matches!(
            self,
            ModelRequest::Create { .. }
                | ModelRequest::SetData { .. }
                | ModelRequest::Delete { .. }
                | ModelRequest::Check { .. }
                | ModelRequest::Multi(_)
                | ModelRequest::Close
        )
    }
}

/// The parts of a reply that the model can predict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModelResponse {
    /// Success without a result.
    Done,
    /// The result of a create.
    Created {
        /// The full path, including any sequence number.
        path: String,
        /// The new znode's stat.
        stat: ModelStat,
    },
    /// The result of `exists` or `setData`.
    Stat(ModelStat),
    /// The result of `getData`.
    Data {
        /// The znode's data.
        data: Bytes,
        /// The znode's stat.
        stat: ModelStat,
    },
    /// The result of `getChildren`: the children's names, sorted.
    Children(Vec<String>),
    /// The result of a multi, with one element per operation.
    Multi(Vec<ModelResponse>),
    /// The result of `setWatches`: the events that fired immediately, for changes that the client had missed.
    WatchesRestored(Vec<(WatchEventType, String)>),
    /// The request failed.
    Error(ErrorCode),
}

/// The subset of a `Stat` that the model tracks. It has no timestamps, so it is the same in every replay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelStat {
    /// The zxid that created the znode.
    pub czxid: Zxid,
    /// The zxid that last set the znode's data.
    pub mzxid: Zxid,
    /// The zxid that last changed the znode's children.
    pub pzxid: Zxid,
    /// The data version.
    pub version: i32,
    /// The owning session of an ephemeral znode, or 0.
    pub owner: i64,
    /// The number of children.
    pub children: i32,
}
