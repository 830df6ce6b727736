//! The actions that the Zab state machine asks its caller to perform.

use bytes::Bytes;

use super::{DiskWriteSeq, QuorumLinkId, ServerId};
use crate::wire::Zxid;
use crate::wire::ensemble::EnsembleConfig;
use crate::wire::quorum::{ForwardedRequest, SessionTouch, TreeDigestVerdict, VoteNotification, ZabPacket};

/// A member's role in the ensemble. Each role but `Looking` is reported only once the member may serve clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ZabRole {
    /// The member has no leader and must not serve clients.
    Looking,
    /// The member is the established leader and may propose.
    Leading {
        /// The leader's epoch.
        epoch: u32,
    },
    /// The member is a follower and acknowledges proposals.
    Following {
        /// The leader's server id.
        leader: ServerId,
        /// The leader's epoch.
        epoch: u32,
    },
    /// The member is an observer and does not vote.
    Observing {
        /// The leader's server id.
        leader: ServerId,
        /// The leader's epoch.
        epoch: u32,
    },
}

/// A change to the member's durable state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ZabDiskWrite {
    /// Write the `acceptedEpoch` file.
    AcceptedEpoch(
        /// The new epoch.
        u32,
    ),
    /// Write the `currentEpoch` file.
    CurrentEpoch(
        /// The new epoch.
        u32,
    ),
    /// Record that the member may have lost transactions, so that it starts without history until the next
    /// [`ZabDiskWrite::CurrentEpoch`].
    HistoryLost {
        /// A description of the cause, for the operator.
        reason: String,
    },
    /// Append a transaction to the log.
    Append {
        /// The transaction's zxid.
        zxid: Zxid,
        /// The serialized transaction.
        payload: Bytes,
    },
    /// Remove all transactions after `to` from the log. If the in-memory state includes any of them, rebuild it from
    /// disk.
    Truncate {
        /// The last transaction to keep.
        to: Zxid,
    },
    /// Replace the log and the state with the snapshot received on `link`. This must be atomic: after a crash, either
    /// nothing has changed, or the snapshot is installed and no transaction of the old log follows it.
    InstallSnapshot {
        /// The link on which the snapshot arrived.
        link: QuorumLinkId,
        /// The last zxid included in the snapshot.
        zxid: Zxid,
    },
}

/// An action for the caller to perform. Outputs must be executed in the order they are emitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ZabOutput {
    /// Perform a disk write, after all earlier writes. Reply with [`super::ZabInput::Persisted`] once it is durable;
    /// several writes may share one fsync. A disk error is fatal: the caller must not reply, and must stop the member.
    Persist {
        /// The write's sequence number, one higher than that of the previous write.
        seq: DiskWriteSeq,
        /// The write to perform.
        write: ZabDiskWrite,
    },

    /// Send a notification to a server's election port, connecting if necessary. Only the newest notification per
    /// server matters, so it replaces one that is still queued.
    Notify {
        /// The recipient.
        to: ServerId,
        /// The notification to send, which carries this server's vote.
        notification: VoteNotification,
    },
    /// Connect to the leader's quorum port. Reply with [`super::ZabInput::Connected`] or
    /// [`super::ZabInput::ConnectFailed`].
    Connect {
        /// The leader's server id.
        leader: ServerId,
    },
    /// Send a packet on a quorum connection. Packets on one link must arrive in order or not at all.
    Send {
        /// The link to send on.
        link: QuorumLinkId,
        /// The packet to send.
        packet: ZabPacket,
    },
    /// Send a SNAP packet with this zxid, followed by a snapshot that includes all [`ZabOutput::Committed`]
    /// transactions emitted before this output. The snapshot may be fuzzy, and contain parts of later commits. Later
    /// packets on the link must follow the snapshot.
    SendSnapshot {
        /// The learner's link.
        link: QuorumLinkId,
        /// The zxid up to which the snapshot is complete. It may also contain parts of later transactions.
        /// For a ZooKeeper learner, this can be the start of the leader's epoch.
        zxid: Zxid,
    },
    /// Leader: reply with [`super::ZabInput::Flushed`] once all data queued on this link so far, including any
    /// snapshot, has been written to the socket. The leader stops sending transactions on the link while
    /// `max_inflight_bytes` or more are unflushed.
    Flush {
        /// The learner's link.
        link: QuorumLinkId,
    },
    /// Learner: pause or resume reading from the leader. Packets already read must still be delivered. This bounds
    /// memory use when the learner's disk is slower than the leader's write rate.
    SetReading {
        /// The link to the leader.
        link: QuorumLinkId,
        /// `true` to resume reading, `false` to pause.
        on: bool,
    },
    /// Leader: read a range of the on-disk log for a learner that is behind the in-memory window. Reply with
    /// [`super::ZabInput::History`] or [`super::ZabInput::NoHistory`]; only this learner waits for the reply. The
    /// caller must verify that `after` is in the log, because the learner may have transactions that were never
    /// committed.
    ReadHistory {
        /// The learner's link.
        link: QuorumLinkId,
        /// The last zxid that the learner already had or has been sent. The range starts after it.
        after: Zxid,
        /// The last zxid of the range, which is the last one before the in-memory window.
        through: Zxid,
        /// Whether the DIFF has already started. If so, the caller must not prefer a snapshot, however large the range
        /// is.
        begun: bool,
        /// Whether this leader sends no snapshots, because its tree is disputed. If so, the range may also have any
        /// size.
        is_snapshot_withheld: bool,
    },
    /// Close the link after sending its queued packets. No further input about the link is needed.
    Disconnect {
        /// The link to close.
        link: QuorumLinkId,
    },

    /// Apply a committed transaction. Transactions are delivered once, in zxid order and without gaps. A transaction
    /// that is already in the recovered state or in an installed snapshot is not delivered.
    Committed {
        /// The transaction's zxid.
        zxid: Zxid,
        /// The serialized transaction.
        payload: Bytes,
    },
    /// Update the set of servers that may need to be contacted, and this server's own listen addresses and role. The
    /// set starts as [`super::ZabConfig::ensemble`]; during a reconfiguration it is the union of both configurations.
    /// Open links stay open, but election connections to unlisted servers are no longer needed.
    Reachable(
        /// The servers that may need to be contacted. The version of this configuration is meaningless.
        EnsembleConfig,
    ),
    /// A new configuration is pending and may become active.
    MembersProposed(
        /// The pending configuration. Its version is the zxid that proposed it.
        EnsembleConfig,
    ),
    /// A new configuration is active. Make it durable before executing any later output: members that restart with an
    /// outdated configuration could otherwise form a quorum among themselves.
    Activated(
        /// The active configuration.
        EnsembleConfig,
    ),
    /// The member's role changed. On `Looking`, stop serving; the outcome of requests awaiting the old leader is
    /// unknown. On any other role, the state is up to date and the member can serve.
    RoleChanged(
        /// The new role.
        ZabRole,
    ),

    /// Reply with [`super::ZabInput::Digest`] once every earlier [`ZabOutput::Committed`] is applied, and before any
    /// later one is.
    DigestRequested {
        /// The zxid at which the members' trees are compared.
        zxid: Zxid,
    },
    /// The result of comparing this member's tree with the others.
    TreeDigestVerdict {
        /// The zxid at which the trees were compared.
        zxid: Zxid,
        /// The result for this member.
        verdict: TreeDigestVerdict,
    },
    /// Store this flag on disk, and pass it as [`super::ZabConfig::is_unconfirmed_copy`] at the next start. `true` must
    /// be durable before any later output is executed.
    UnconfirmedCopy(
        /// Whether the tree comes from a leader's snapshot and no quorum has confirmed it since.
        bool,
    ),

    /// Leader: a learner forwarded a client request.
    ForwardedRequest {
        /// The learner's link, needed to reply to a `sync`.
        link: QuorumLinkId,
        /// The forwarded client request.
        request: ForwardedRequest,
    },
    /// Leader: a learner reported activity on these sessions.
    SessionsTouched(
        /// The active sessions and their timeouts.
        Vec<SessionTouch>,
    ),
    /// Leader: a learner asks whether a session is still valid. Reply with [`super::ZabInput::SessionRevalidated`].
    RevalidateSession {
        /// The learner's link.
        link: QuorumLinkId,
        /// The id of the session to check.
        session: i64,
        /// The session timeout, in milliseconds.
        timeout_ms: i32,
    },
    /// Learner: the leader's answer to [`super::ZabInput::Revalidate`].
    SessionRevalidated {
        /// The id of the session that the leader checked.
        session: i64,
        /// Whether the session is still valid.
        valid: bool,
    },
    /// Answers this member's oldest pending `sync` request. Reply to the client once every earlier
    /// [`ZabOutput::Committed`] is applied.
    Synced,
    /// Every transaction that was committed before the oldest unanswered [`super::ZabInput::Probe`] has been emitted.
    ProbeAnswered,

    /// The shutdown started by [`super::ZabInput::Resign`] is complete, and further inputs are ignored. Flush queued
    /// packets, then close all quorum and election connections; the other members start an election when they see them
    /// close.
    Resigned,
}
