//! Zab's error types: why a role ended, and why a proposal was rejected.

use super::ServerId;
use crate::wire::Zxid;

/// The reason why a member stopped leading or following. None is fatal: the member starts a new election.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(super) enum RoleExitReason {
    /// The elected server's quorum port could not be reached, or that server did not propose an epoch in time.
    #[error("cannot connect to the leader")]
    Unreachable,
    /// The connection to the leader closed.
    #[error("the connection to the leader closed")]
    LinkClosed,
    /// The leader sent nothing within `initLimit` or `syncLimit`.
    #[error("the leader sent nothing within initLimit or syncLimit")]
    LeaderTimeout,
    /// No quorum connected in time, or a step of establishing the leader did not reach a quorum within `initLimit`.
    #[error("no quorum of followers joined in time")]
    NoQuorumInTime,
    /// The elected server started a new election before it proposed an epoch.
    #[error("the elected server started a new election")]
    LeaderGaveUp,
    /// A voter moved on to another election round or candidate before the elected server had a quorum.
    #[error("another candidate's turn has begun")]
    Superseded,
    /// This member has copied a more recent history from a learner.
    #[error("copied a more recent history from a learner")]
    HistoryCopied,
    /// The server that was copying this member's history closed the connection.
    #[error("the transfer of this member's history has ended")]
    HistoryTransferEnded,
    /// This learner's lag probes went unanswered for too long, so it is far behind the leader.
    #[error("this member keeps falling behind; check the network and the disk")]
    FallenBehind,
    /// Commits wait for the leader's disk, although a quorum of followers has logged the proposals.
    #[error("the local disk is slower than the followers' disks; handing over leadership")]
    DiskTooSlow,
    /// An operator has moved the leadership to another member.
    #[error("an operator moved the leadership")]
    Transferred,
    /// Before the leader was established, too many voters started a new election for a quorum to remain.
    #[error("too many voters started a new election")]
    VotersDefected,
    /// The leader no longer has a quorum of followers.
    #[error("lost the quorum of followers")]
    LostQuorum,
    /// The local disk completed no write for `syncLimit`, so the member can neither lead nor follow.
    #[error("the local disk completed no write within syncLimit")]
    DiskStalled,
    /// This member's state cannot be trusted, so it must sync with a leader again.
    #[error("this member may have lost data")]
    Damaged,
    /// A reconfiguration changed the leader or this member's role.
    #[error("a reconfiguration changed the leader or this member's role")]
    MembersChanged,
    /// The epoch's 32-bit zxid counter is exhausted.
    #[error("the epoch's zxid counter is exhausted")]
    CounterExhausted,
    /// A learner has already accepted a higher epoch than this leader's.
    #[error("a learner has accepted epoch {accepted}, which is above this leader's epoch {epoch}")]
    EpochSurpassed {
        /// The leader's epoch.
        epoch: u32,
        /// The learner's `acceptedEpoch`.
        accepted: u32,
    },
    /// The leader's epoch is below this member's `acceptedEpoch`.
    #[error("the leader proposed epoch {proposed}, which is below acceptedEpoch {accepted}")]
    StaleLeader {
        /// The leader's epoch.
        proposed: u32,
        /// This member's `acceptedEpoch`.
        accepted: u32,
    },
    /// The leader sent a packet that is invalid in the current stage.
    #[error("unexpected packet of type {0} from the leader")]
    Unexpected(
        /// The packet type.
        i32,
    ),
    /// The leader sent a zxid that is invalid for its packet or epoch.
    #[error("invalid zxid {0} from the leader")]
    BadZxid(
        /// The invalid zxid.
        Zxid,
    ),
    /// A proposal does not directly follow the previous one.
    #[error("gap in proposals: {zxid} does not follow {last}")]
    Gap {
        /// The zxid of the previous transaction.
        last: Zxid,
        /// The zxid of the proposal.
        zxid: Zxid,
    },
    /// A COMMIT names a zxid other than the next uncommitted proposal.
    #[error("out-of-order commit of {0}")]
    CommitWithoutProposal(
        /// The zxid in the COMMIT packet.
        Zxid,
    ),
    /// The leader sent TRUNC with a zxid that is not in the local log.
    #[error("cannot truncate to {0}: the zxid is not in the local log")]
    NoCommonPosition(
        /// The zxid in the TRUNC packet.
        Zxid,
    ),
    /// The leader's TRUNC goes below the oldest local snapshot, so a SNAP sync is required.
    #[error("cannot truncate to {to}: the oldest local snapshot is at {oldest}")]
    TruncBelowOldestSnapshot {
        /// The requested end of the log.
        to: Zxid,
        /// The zxid of the oldest local snapshot.
        oldest: Zxid,
    },
    /// The leader's TRUNC names the start of an epoch that precedes the in-memory log, so a SNAP sync is required.
    #[error("cannot truncate to {to}: it is the start of an epoch, and not a logged transaction")]
    TruncToEpochStart {
        /// The requested end of the log.
        to: Zxid,
    },
    /// The leader's history lacks a committed transaction, so the learner refuses to sync.
    #[error("the leader would roll this member back to {to}, but {committed} is committed")]
    WouldLoseCommitted {
        /// The last transaction that is known to be committed.
        committed: Zxid,
        /// The requested end of the log.
        to: Zxid,
    },
    /// The leader's TRUNC would delete proposals whose ACKs it may still count. A later attempt may succeed.
    #[error("cannot truncate to {to}: the leader may still count this member's ACKs up to {last}")]
    WouldLoseAcked {
        /// The last proposal in the local log.
        last: Zxid,
        /// The requested end of the log.
        to: Zxid,
    },
    /// The sync would start before a committed transaction. The leader may have it but not have applied it yet, so a
    /// later attempt may succeed.
    #[error("the leader's state at {at} is behind the committed transaction {committed}")]
    LeaderBehind {
        /// The last transaction that is known to be committed.
        committed: Zxid,
        /// The zxid in the leader's TRUNC or SNAP.
        at: Zxid,
    },
    /// The leader has a different transaction with the same zxid.
    #[error("the leader's transaction {0} differs from this member's")]
    DifferentTransaction(
        /// The zxid of both transactions.
        Zxid,
    ),
    /// The leader's snapshot does not descend from this member's committed state.
    #[error("the leader's snapshot contradicts this member's committed znodes")]
    ConflictingSnapshot,
    /// This member does not apply reconfigurations, and the leader has one that changes the quorums.
    #[error("reconfiguration {0} changes the voters, but this member does not have reconfigEnabled=true")]
    IgnoredReconfig(
        /// The zxid of the reconfiguration.
        Zxid,
    ),
}

/// The reason why a proposal was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// This member is not the established leader.
    #[error("this member is not the leader")]
    NotLeading,
    /// Another reconfiguration is pending. Retry after it commits.
    #[error("another reconfiguration is in progress")]
    ReconfigInProgress,
    /// No quorum of the new configuration is synced with the leader. Start the new members first.
    #[error("no quorum of the new configuration is synced with the leader")]
    NewMembersNotReady,
    /// A connected learner does not apply reconfigurations.
    #[error("server.{0} would ignore the change: set reconfigEnabled=true in its zoo.cfg and restart it")]
    IgnoredByLearner(
        /// The learner's server id.
        ServerId,
    ),
}
