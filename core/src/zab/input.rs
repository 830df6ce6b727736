//! The events that drive the Zab state machine. Independent of the transport.

use super::{LinkId, LogEntry, ServerId, WriteSeq};
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::quorum::{ForwardedRequest, SessionTouch, VoteNotification, ZabPacket};

/// An event for the Zab state machine. Each is passed with the current time, in milliseconds on a monotonic clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ZabInput {
    /// Time has passed: see [`super::ZabPeer::poll_timeout`].
    Tick,
    /// Every [`super::ZabOutput::Persist`] up to this sequence number is durable: fsynced and, where applicable,
    /// renamed into place. Never report a write early; all of Zab's safety guarantees depend on it.
    Persisted {
        /// The sequence number of the last durable write.
        through: WriteSeq,
    },

    /// Starts an irreversible graceful shutdown. A leader stops proposing, waits up to half a tick for its outstanding
    /// proposals to commit, and then emits [`super::ZabOutput::Resigned`]. Any other member emits it immediately.
    Resign,

    /// A notification arrived on the election port.
    Notification {
        /// The server at the other end of the connection.
        from: ServerId,
        /// The received notification, which carries the sender's vote.
        notification: VoteNotification,
    },
    /// An election connection to `peer` was established.
    ElectionLinkUp {
        /// The id of the server that is now connected.
        peer: ServerId,
    },
    /// The election connection to `peer` closed or was refused. This is only an optimization: an election does not wait
    /// for the vote of a server known to be unreachable.
    ElectionLinkDown {
        /// The id of the server that is unreachable.
        peer: ServerId,
    },

    /// A peer connected to the quorum port.
    Accepted {
        /// The connection's id. The caller must never reuse it, for inbound or outbound connections.
        link: LinkId,
    },
    /// The connection requested by [`super::ZabOutput::Connect`] was established.
    Connected {
        /// The connection's id, unique as in [`ZabInput::Accepted`].
        link: LinkId,
        /// The server that was dialled.
        leader: ServerId,
    },
    /// [`super::ZabOutput::Connect`] failed.
    ConnectFailed {
        /// The server that was dialled.
        leader: ServerId,
    },
    /// A packet arrived on a quorum connection. Packets on one connection arrive in the order they were sent.
    Packet {
        /// The connection on which the packet arrived.
        link: LinkId,
        /// The received packet.
        packet: ZabPacket,
    },
    /// Part of a packet or snapshot was transferred, which shows that the peer is alive.
    LinkActivity {
        /// The connection on which data was transferred.
        link: LinkId,
    },
    /// Completes one [`super::ZabOutput::Flush`]. Each request gets one completion, in request order.
    Flushed {
        /// The connection whose queued data was written to the socket.
        link: LinkId,
    },
    /// The snapshot after a SNAP packet arrived completely, including its signature. The caller keeps it until
    /// [`super::DiskWrite::InstallSnapshot`] names the link, or the link closes.
    SnapshotReceived {
        /// The connection on which the snapshot arrived.
        link: LinkId,
    },
    /// The configuration stored in `/zookeeper/config` of the snapshot received on this link. If reconfiguration is
    /// enabled, this must precede [`ZabInput::SnapshotReceived`].
    SnapshotMembers {
        /// The connection on which the snapshot is being received.
        link: LinkId,
        /// The configuration stored in the snapshot.
        members: EnsembleConfig,
    },
    /// The transactions requested by [`super::ZabOutput::ReadHistory`], or a prefix small enough to send at once. The
    /// leader requests the rest later.
    History {
        /// The learner's link.
        link: LinkId,
        /// The logged transactions: at least one, with no gaps.
        entries: Vec<LogEntry>,
    },
    /// The range requested by [`super::ZabOutput::ReadHistory`] is not fully on disk, or is so large that a snapshot is
    /// cheaper. If part of the range was already sent, the learner is disconnected and gets a snapshot when it
    /// reconnects.
    NoHistory {
        /// The learner's link.
        link: LinkId,
    },
    /// A quorum connection closed, for any reason.
    LinkClosed {
        /// The connection that closed.
        link: LinkId,
    },

    /// Learner: these sessions were active. They are reported to the leader in the next PING reply.
    Touched(
        /// The sessions and their timeouts.
        Vec<SessionTouch>,
    ),
    /// Learner: forwards a client request to the leader. The request is dropped if there is no leader; the caller
    /// detects that through [`super::ZabOutput::RoleChanged`].
    Forward(
        /// The client request to forward.
        ForwardedRequest,
    ),
    /// Learner: asks the leader whether a session that a client wants to resume is still valid.
    Revalidate {
        /// The id of the session to revalidate.
        session: i64,
        /// The session timeout, in milliseconds.
        timeout_ms: i32,
    },
    /// The leader's answer to [`super::ZabOutput::RevalidateSession`].
    SessionRevalidated {
        /// The link of the learner that asked.
        link: LinkId,
        /// The id of the session that was checked.
        session: i64,
        /// Whether the session is still valid.
        valid: bool,
    },
    /// Leader: replies to a forwarded `sync` request once all proposals made so far are committed.
    AnswerSync {
        /// The link of the learner that asked.
        link: LinkId,
    },
}
