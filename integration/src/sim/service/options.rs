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
    /// A snapshot lacks its last transaction.
    SnapshotShort,
    /// The transaction log is written but never fsynced. This only affects runs that use the real storage code.
    LogNotSynced,
    /// A past ordering bug, re-enabled inside the production request pipeline.
    Pipeline(PipelineBug),
}

impl ServiceBug {
    /// All bugs, with their command-line names.
    pub const ALL: [(ServiceBug, &'static str); 16] = [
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
        (ServiceBug::SnapshotShort, "snapshot-short"),
        (ServiceBug::LogNotSynced, "log-not-synced"),
        (ServiceBug::Pipeline(PipelineBug::ReadSeesLaterWrite), "read-sees-later-write"),
        (ServiceBug::Pipeline(PipelineBug::ReadOvertakesEvent), "read-overtakes-event"),
        (ServiceBug::Pipeline(PipelineBug::UnknownOpcodeOvertakes), "unknown-opcode-overtakes"),
    ];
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
            recovery_ms: 10_000,
            ..base
        }
    }
}
