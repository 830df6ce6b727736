//! The events that drive the Zab state machine. Independent of the transport.

use super::{DiskWriteSeq, LogEntry, QuorumLinkId, ServerId};
use crate::wire::Zxid;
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
        through: DiskWriteSeq,
    },

    /// Starts an irreversible graceful shutdown. A leader stops proposing, waits up to half a tick for its outstanding
    /// proposals to commit, and then emits [`super::ZabOutput::Resigned`]. Any other member emits it immediately.
    Resign,
    /// Leader: hands the leadership to a follower and stays in the ensemble. Ignored if
    /// [`super::ZabPeer::check_transfer`] fails, and abandoned unless the follower and a quorum acknowledge the
    /// proposals so far within half a tick.
    TransferLeadership {
        /// The next leader. `None` selects the first follower that is up to date.
        to: Option<ServerId>,
    },
    /// This member's state or files cannot be trusted. The member leaves its role, records the loss with
    /// [`super::ZabDiskWrite::HistoryLost`], and neither serves nor votes until a leader has sent it a snapshot.
    /// Ignored by a standalone server, which has no leader to sync with, and by a member that has already lost its
    /// history.
    Damaged {
        /// A description of the damage, for the operator.
        reason: String,
    },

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
    /// The election connection to `peer` closed or was refused. This hint speeds up failover: a learner gives up sooner
    /// on an unreachable leader, and elections do not wait for an unreachable peer's vote. Before the first leader is
    /// established they still wait, because the peer may be starting.
    ElectionLinkDown {
        /// The id of the server that is unreachable.
        peer: ServerId,
    },

    /// A peer connected to the quorum port.
    Accepted {
        /// The connection's id. The caller must never reuse it, for inbound or outbound connections.
        link: QuorumLinkId,
    },
    /// The connection requested by [`super::ZabOutput::Connect`] was established.
    Connected {
        /// The connection's id, unique as in [`ZabInput::Accepted`].
        link: QuorumLinkId,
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
        link: QuorumLinkId,
        /// The received packet.
        packet: ZabPacket,
    },
    /// Part of a packet or snapshot was transferred, which shows that the peer is alive.
    LinkActivity {
        /// The connection on which data was transferred.
        link: QuorumLinkId,
    },
    /// Completes one [`super::ZabOutput::Flush`]. Each request gets one completion, in request order.
    Flushed {
        /// The connection whose queued data was written to the socket.
        link: QuorumLinkId,
    },
    /// The snapshot after a SNAP packet arrived completely, including its signature. The caller keeps it until
    /// [`super::ZabDiskWrite::InstallSnapshot`] names the link, or until the link has closed and all outputs so far
    /// have been executed.
    SnapshotReceived {
        /// The connection on which the snapshot arrived.
        link: QuorumLinkId,
    },
    /// The configuration stored in `/zookeeper/config` of the snapshot received on this link. If reconfiguration is
    /// enabled, this must precede [`ZabInput::SnapshotReceived`].
    SnapshotMembers {
        /// The connection on which the snapshot is being received.
        link: QuorumLinkId,
        /// The configuration stored in the snapshot.
        members: EnsembleConfig,
    },
    /// The snapshot received on this link cannot be a later state of this member's committed state. This must precede
    /// [`ZabInput::SnapshotReceived`].
    SnapshotConflicts {
        /// The connection on which the snapshot is being received.
        link: QuorumLinkId,
    },
    /// Snapshots are about to be purged, so the log can no longer be truncated below this zxid.
    Purging {
        /// The zxid of the oldest snapshot that is sure to remain.
        oldest_snapshot: Zxid,
    },
    /// The transactions requested by [`super::ZabOutput::ReadHistory`], or a prefix small enough to send at once. The
    /// leader requests the rest later.
    History {
        /// The learner's link.
        link: QuorumLinkId,
        /// The logged transactions: at least one, with no gaps. If the DIFF has not begun, they should be preceded by
        /// the learner's last transaction. The DIFF then carries its fingerprint, which lets the learner detect an
        /// unrelated history.
        entries: Vec<LogEntry>,
    },
    /// The range requested by [`super::ZabOutput::ReadHistory`] is not fully on disk, or is so large that a snapshot is
    /// cheaper. If part of the range was already sent, the learner is disconnected and gets a snapshot when it
    /// reconnects.
    NoHistory {
        /// The learner's link.
        link: QuorumLinkId,
    },
    /// A quorum connection closed, for any reason.
    LinkClosed {
        /// The connection that closed.
        link: QuorumLinkId,
    },

    /// The answer to [`super::ZabOutput::DigestRequested`].
    Digest {
        /// The zxid in the request.
        zxid: Zxid,
        /// The tree's digest, or `None` if the tree is not exactly at `zxid`.
        digest: Option<u64>,
    },
    /// The tree does not match the digest in a transaction, so the members should compare their trees now.
    DigestMismatch,

    /// Learner: these sessions were active. They are reported to the leader in the next PING reply, or at once if
    /// they fill a packet or reads from the leader are paused.
    Touched(
        /// The sessions and their timeouts.
        Vec<SessionTouch>,
    ),
    /// Learner: forwards a client request to the leader. The request is dropped unless this member has finished syncing
    /// with a leader; the caller detects that through [`super::ZabOutput::RoleChanged`].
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
        link: QuorumLinkId,
        /// The id of the session that was checked.
        session: i64,
        /// Whether the session is still valid.
        valid: bool,
    },
    /// Leader: replies to a `sync` request once a quorum has confirmed this leader and all proposals made so far are
    /// committed. The reply precedes the commits of later proposals.
    AnswerSync {
        /// The link of the learner that asked. If `None`, the reply is [`super::ZabOutput::Synced`].
        link: Option<QuorumLinkId>,
    },
    /// Starts a probe, which measures how far this member lags: [`super::ZabOutput::ProbeAnswered`] follows once all
    /// transactions committed so far have been emitted. Dropped unless this member is an established leader or has
    /// synced with one.
    Probe,
    /// Learner: its lag probes (`ZabInput::Probe`) have gone unanswered for too long. Ends the current role.
    FallenBehind,
}
