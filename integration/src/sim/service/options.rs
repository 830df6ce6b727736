//! The parameters and the planted bugs of the service simulation.

use menagerie_core::replica::pipeline::PipelineBug;

use crate::sim::options::SimOptions;

/// A bug that can be planted in the service simulation, to test that the checks detect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceBug {
    /// The leader counts each proposal as acknowledged as soon as it sends it, so it replies before a quorum has the
    /// write.
    ReplyBeforeQuorum,
    /// The disk reports a write as durable before the fsync.
    AckBeforeSync,
    /// Recovery discards the last epoch, so its zxids are reused.
    ZxidReused,
    /// A connection sends watch events after the replies to pending reads.
    WatchAfterReply,
    /// A quarter of the watch events are lost.
    WatchLost,
    /// Recovery ignores the end of sessions.
    SessionRevived,
    /// Recovery keeps the ephemeral znodes of closed sessions.
    EphemeralsKept,
    /// Learners do not report active sessions to the leader.
    TouchesLost,
    /// A read does not wait for the earlier writes of its connection.
    ReadOvertakesWrite,
    /// A learner sometimes forwards a request to the leader twice.
    ForwardedTwice,
    /// A `sync` is answered locally, without asking the leader.
    SyncAnsweredLocally,
    /// The leader counts each PING as answered as soon as it sends it, so it answers a `sync` without a quorum.
    SyncNotConfirmed,
    /// A learner counts each lag probe (a REVALIDATE packet) as answered as soon as it sends it, so it does not notice
    /// that it lags.
    LagNotMeasured,
    /// A snapshot lacks its last transaction.
    SnapshotShort,
    /// The transaction log is written but never fsynced. This only affects runs that use the real storage code.
    LogNotSynced,
    /// Recovery does not fsync the files that it has read.
    RecoveryNotSynced,
    /// Recovery ignores the `watermarks` file, and so misses lost tails, lost logs and lost epoch files.
    WatermarksIgnored,
    /// Recovery takes a complete last record with a flipped bit for a torn write.
    FlippedBitTakenForTornWrite,
    /// A member votes although recovery has found damage.
    DamagedMemberVotes,
    /// A member with an empty data directory votes although the ensemble has had a leader.
    EmptyMemberTrusted,
    /// A running member does not record on disk that it has lost its history.
    LossNotPersisted,
    /// A leader keeps counting the acknowledgements of a learner that has lost its data.
    ForgottenAcksCounted,
    /// A learner serves as soon as it has acknowledged NEWLEADER, although its snapshot may be ahead of its log.
    FuzzyTreeServed,
    /// A learner discards its tree whenever it differs from the leader's, even without a quorum.
    FollowerAlwaysWrong,
    /// When tree digests are compared, a tree that was copied from the leader counts as an independent vote.
    CopyCounted,
    /// A learner keeps its tree although a quorum agrees on a different digest.
    VerdictIgnored,
    /// A past ordering bug, re-enabled inside the production request pipeline.
    Pipeline(PipelineBug),
}

impl ServiceBug {
    /// All bugs, with their command-line names.
    pub const ALL: [(ServiceBug, &'static str); 29] = [
        (ServiceBug::ReplyBeforeQuorum, "reply-before-quorum"),
        (ServiceBug::AckBeforeSync, "ack-before-sync"),
        (ServiceBug::ZxidReused, "zxid-reused"),
        (ServiceBug::WatchAfterReply, "watch-after-reply"),
        (ServiceBug::WatchLost, "watch-lost"),
        (ServiceBug::SessionRevived, "session-revived"),
        (ServiceBug::EphemeralsKept, "ephemerals-kept"),
        (ServiceBug::TouchesLost, "touches-lost"),
        (ServiceBug::ReadOvertakesWrite, "read-overtakes-write"),
        (ServiceBug::ForwardedTwice, "forwarded-twice"),
        (ServiceBug::SyncAnsweredLocally, "sync-answered-locally"),
        (ServiceBug::SyncNotConfirmed, "sync-not-confirmed"),
        (ServiceBug::LagNotMeasured, "lag-not-measured"),
        (ServiceBug::SnapshotShort, "snapshot-short"),
        (ServiceBug::LogNotSynced, "log-not-synced"),
        (ServiceBug::RecoveryNotSynced, "recovery-not-synced"),
        (ServiceBug::WatermarksIgnored, "watermarks-ignored"),
        (ServiceBug::FlippedBitTakenForTornWrite, "flipped-bit-taken-for-torn-write"),
        (ServiceBug::DamagedMemberVotes, "damaged-member-votes"),
        (ServiceBug::EmptyMemberTrusted, "empty-member-trusted"),
        (ServiceBug::LossNotPersisted, "loss-not-persisted"),
        (ServiceBug::ForgottenAcksCounted, "forgotten-acks-counted"),
        (ServiceBug::FuzzyTreeServed, "fuzzy-tree-served"),
        (ServiceBug::FollowerAlwaysWrong, "follower-always-wrong"),
        (ServiceBug::CopyCounted, "copy-counted"),
        (ServiceBug::VerdictIgnored, "verdict-ignored"),
        (ServiceBug::Pipeline(PipelineBug::ReadSeesLaterWrite), "read-sees-later-write"),
        (ServiceBug::Pipeline(PipelineBug::ReadOvertakesEvent), "read-overtakes-event"),
        (ServiceBug::Pipeline(PipelineBug::UnknownOpcodeOvertakes), "unknown-opcode-overtakes"),
    ];

    /// Returns true if this bug is in recovery or in the handling of storage faults, so that finding it needs the real
    /// storage code.
    pub fn needs_storage_faults(self) -> bool {
        matches!(
            self,
            ServiceBug::RecoveryNotSynced
                | ServiceBug::WatermarksIgnored
                | ServiceBug::FlippedBitTakenForTornWrite
                | ServiceBug::DamagedMemberVotes
                | ServiceBug::EmptyMemberTrusted
                | ServiceBug::LossNotPersisted
                | ServiceBug::ForgottenAcksCounted
        )
    }
}

/// The parameters of a service run.
pub type ServiceOptions = SimOptions<ServiceBug>;

impl ServiceOptions {
    /// Derives the ensemble, the workload and the fault mix from the seed.
    pub fn for_seed(seed: u64) -> Self {
        let (mut rng, base) = Self::with_random_size(seed);
        ServiceOptions {
            clients: rng.usize(2..=6),
            spares: [0, 0, 1, 2][rng.usize(..4)],
            reconfig_interval_ms: [0, 0, 200, 1_000][rng.usize(..4)],
            faults_ms: [3_000, 6_000, 10_000][rng.usize(..3)],
            forces_snapshots: rng.u8(..8) == 0,
            reads_history: rng.u8(..4) != 0,
            uses_real_storage: seed.is_multiple_of(2),
            damages_storage: seed.is_multiple_of(4),
            corrupts_tree: seed % 4 == 3,
            recovery_ms: 10_000,
            ..base
        }
    }

    /// Returns these options with storage faults turned on.
    #[must_use]
    pub fn with_storage_faults(self) -> Self {
        ServiceOptions { uses_real_storage: true, damages_storage: true, ..self }
    }

    /// Returns these options with `planted_bug`, and with the faults that are needed to find it.
    #[must_use]
    pub fn with_bug(self, planted_bug: Option<ServiceBug>) -> Self {
        let options = ServiceOptions { planted_bug, ..self };
        match planted_bug {
            // Damaged files would explain the loss that this bug causes.
            Some(ServiceBug::RecoveryNotSynced) => {
                ServiceOptions { uses_real_storage: true, damages_storage: false, ..options }
            }
            Some(bug) if bug.needs_storage_faults() => options.with_storage_faults(),
            _ => options,
        }
    }

    /// Returns true if members run the real storage code. Most planted bugs would make the files contradict the
    /// simulated disk, so their runs use only the latter.
    pub(super) fn has_real_storage(&self) -> bool {
        let is_compatible = |bug: ServiceBug| bug == ServiceBug::LogNotSynced || bug.needs_storage_faults();
        self.uses_real_storage && self.planted_bug.is_none_or(is_compatible)
    }

    /// Returns true if most faults of this run cut off the leader, which tests `sync` on a deposed leader.
    pub(super) fn favours_partitions(&self) -> bool {
        self.seed % 8 == 5 || self.planted_bug == Some(ServiceBug::SyncNotConfirmed)
    }

    /// Returns true if most faults of this run are crashes and restarts, which tests the loss of unsynced data.
    pub(super) fn favours_restarts(&self) -> bool {
        self.seed % 8 == 6 || self.planted_bug == Some(ServiceBug::RecoveryNotSynced)
    }

    /// Returns the members' `db.autocreate`. It is off in runs with reconfigurations, in which the empty members of
    /// some later configuration could take themselves for a new ensemble.
    pub(super) fn autocreates(&self) -> bool {
        self.reconfig_interval_ms == 0
    }
}
