//! The inputs and outputs through which a caller drives a `Replica`.

use super::{ConnId, ReplicaClientRequest};
use crate::wire::Zxid;
use crate::wire::jute::DecodeError;
use crate::wire::proto::{ConnectRequest, ConnectResponse};
use crate::zab::{self, DiskWriteSeq, ZabRole};

/// An event for the replica to handle.
#[derive(Debug)]
pub enum ReplicaInput {
    /// A client's connect request, which opens or resumes a session.
    Connect {
        /// The client's connection.
        conn: ConnId,
        /// The connect request.
        request: ConnectRequest,
    },
    /// A write, sync, `closeSession` or read from a connection with an open session.
    ///
    /// A read is answered after all earlier requests of its connection and does not see the effect of later ones. It
    /// must be a ping, `exists`, `getData`, `getACL`, `getChildren` or `getChildren2`: the connection limits the size
    /// of its pending replies, and [`super::read::estimate_reply_bytes`] can estimate the size only for these reads.
    ///
    /// The opcode `Auth` records the session's identity and gets no reply: see [`super::session_identity`].
    /// `OperatorAction` needs no session, and its reply has only an error code.
    Request(
        /// The client's request, with its connection, session and identities.
        ReplicaClientRequest,
    ),
    /// Activity on client connections, which keeps their sessions alive.
    Touched(
        /// Pairs of session id and time of last activity, in monotonic milliseconds.
        Vec<(i64, u64)>,
    ),
    /// A connection has closed. Its watches are removed, but its session stays open until it expires.
    Disconnected {
        /// The closed connection.
        conn: ConnId,
    },
    /// Every [`ReplicaOutput::Persist`] up to and including `through` is durable.
    Persisted {
        /// The sequence number of the last durable write.
        through: DiskWriteSeq,
    },
    /// The state was reloaded from disk, as requested by [`ReplicaOutput::ReplaceState`], and passed to
    /// [`super::SharedReplicaState::replace`].
    StateReplaced {
        /// The sequence number from that [`ReplicaOutput::ReplaceState`].
        through: DiskWriteSeq,
    },
    /// An input that is passed on to Zab, such as a packet, a link event or a request to resign. Completed disk writes,
    /// ticks and client events use the other variants.
    Zab(
        /// The input for Zab.
        zab::ZabInput,
    ),
    /// The deadline from [`super::Replica::poll_timeout`] has passed. Deliver any pending [`ReplicaInput::Touched`]
    /// first.
    Tick,
}

/// An action for the replica's caller to perform. Outputs must be performed in order.
#[derive(Debug, PartialEq, Eq)]
pub enum ReplicaOutput {
    /// Perform a disk write after all earlier ones, and send [`ReplicaInput::Persisted`] once it is durable. A
    /// standalone server only appends transactions (header, record and digest).
    Persist {
        /// The write's sequence number, one higher than that of the previous write.
        seq: DiskWriteSeq,
        /// The write to perform.
        write: zab::ZabDiskWrite,
    },
    /// Reload the state from disk exactly as of the preceding write, call [`super::SharedReplicaState::replace`], and
    /// then send [`ReplicaInput::StateReplaced`]. No client is served in the meantime.
    ReplaceState {
        /// The sequence number of the preceding write.
        seq: DiskWriteSeq,
    },
    /// Perform a Zab action that the replica does not handle itself, such as sending a packet or a snapshot to another
    /// member, or saving a new configuration.
    Zab(
        /// The action that Zab requested.
        zab::ZabOutput,
    ),
    /// The member's role has changed. A member in leader election has no client connections, except in read-only mode
    /// (see [`ReplicaOutput::ReadOnly`]).
    RoleChanged(
        /// The new role.
        ZabRole,
    ),
    /// The member, which has no leader, has entered or left read-only mode.
    ReadOnly(
        /// Whether read-only mode is now active.
        bool,
    ),
    /// Send the response to a [`ReplicaInput::Connect`]. A timeout of 0 rejects the session; close the connection
    /// after sending it.
    Connected {
        /// The client's connection.
        conn: ConnId,
        /// The response to send.
        response: ConnectResponse,
    },
    /// Close a client connection without sending a reply.
    Close {
        /// The connection to close.
        conn: ConnId,
    },
    /// The replica has failed and ignores all further inputs. Stop the server and report the error to the operator.
    FatalError(
        /// The cause of the failure.
        FatalTxnApplyError,
    ),
}

/// A committed transaction that this member cannot apply. The member must stop.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FatalTxnApplyError {
    /// The transaction cannot be decoded by this version of Menagerie.
    #[error(
        "cannot decode committed transaction {zxid}: {reason}; check whether this member runs an older version \
         than the others"
    )]
    Undecodable {
        /// The zxid under which the transaction was committed.
        zxid: Zxid,
        /// The decoding error.
        reason: DecodeError,
    },
    /// The zxid in the transaction's header differs from the zxid under which it was committed.
    #[error(
        "the transaction committed as {zxid} has zxid {header_zxid} in its header; the leader sent an invalid proposal"
    )]
    ZxidMismatch {
        /// The zxid under which the transaction was committed.
        zxid: Zxid,
        /// The zxid in the transaction's header.
        header_zxid: Zxid,
    },
}
