//! A member's Zab settings: ensemble membership, timeouts and limits. Addresses are opaque text here.

use bytes::Bytes;

use super::ServerId;
use crate::wire::ensemble::EnsembleConfig;

/// One member's Zab settings. Most correspond to `zoo.cfg` keys.
#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools, reason = "the settings are independent")]
pub struct ZabConfig {
    /// This member's server id (`myid`).
    pub server_id: ServerId,
    /// The active configuration at startup: members, roles and vote weights. Later configurations are reported by
    /// [`super::ZabOutput::Activated`].
    pub ensemble: EnsembleConfig,
    /// The configuration in the recovered state, if newer than `ensemble`: the last logged reconfiguration, committed
    /// or not.
    pub next_ensemble: Option<EnsembleConfig>,
    /// Parses the new configuration from a reconfig payload, and returns `None` for any other payload. If unset,
    /// membership never changes, as with `reconfigEnabled=false`. The parsed version is replaced by the transaction's
    /// zxid.
    pub parse_reconfig: Option<fn(&Bytes) -> Option<EnsembleConfig>>,
    /// Parses a reconfig payload if `parse_reconfig` is unset, so that a learner can refuse a change of voters.
    pub parse_ignored_reconfig: Option<fn(&Bytes) -> Option<EnsembleConfig>>,
    /// `tickTime`, in milliseconds.
    pub tick_ms: u64,
    /// `initLimit`: the timeout, in ticks, for each step of establishing a leader.
    pub init_limit: u64,
    /// `syncLimit`: the number of ticks without traffic after which a peer is considered dead.
    pub sync_limit: u64,
    /// How long an election waits for a better vote after reaching a quorum, in milliseconds (ZooKeeper's
    /// `finalizeWait`).
    pub finalize_ms: u64,
    /// The maximum interval between resends of the same vote, in milliseconds. The minimum is
    /// [`ZabConfig::finalize_ms`]. A server that does not vote for itself backs off to at most one second.
    pub max_notification_ms: u64,
    /// The number of transactions kept in memory for DIFF syncs (`commitLogCount`). More are kept while they are
    /// uncommitted, or while a learner has not been sent them yet.
    pub window_entries: usize,
    /// The memory limit for the transaction payloads in the window (the in-memory tail of the log), in bytes.
    /// Uncommitted transactions count towards it, but are never evicted.
    pub window_bytes: usize,
    /// The maximum number of bytes queued for one learner's socket. Sending resumes once half of them are flushed.
    ///
    /// Pings wait behind these bytes, so a large limit makes a slow link look stale. A small one does not limit the
    /// rate of a distant link, because bytes count only until the socket accepts them.
    pub max_inflight_bytes: usize,
    /// The maximum number of transaction bytes queued for this member's own disk. At the limit, a leader stops
    /// committing even if a quorum has acknowledged, which applies backpressure to writers. A learner pauses reading
    /// from the leader: see [`super::ZabOutput::SetReading`].
    pub backlog_bytes: usize,
    /// Whether the caller can read the on-disk log for learners that are behind the in-memory window. See
    /// [`super::ZabOutput::ReadHistory`].
    pub reads_history: bool,
    /// `forceSnapshotSync`: sync every learner with a snapshot, even if it is only slightly behind. A learner whose log
    /// is ahead of the snapshot is exempt, because it must keep transactions that it may have acknowledged. The
    /// setting is ignored while the leader's own tree may be wrong, so that the tree is not copied to learners.
    pub force_snapshot_sync: bool,
    /// The limit on concurrent SNAP syncs (`leader.maxConcurrentSnapSyncs`). Observers over the limit are disconnected.
    /// Voters never are, because a quorum may need them.
    pub max_snapshot_syncs: usize,
    /// The limit on concurrent DIFF and TRUNC syncs (`leader.maxConcurrentDiffSyncs`). Voters are exempt.
    pub max_diff_syncs: usize,
    /// Whether the members compare their trees. If so, the caller must answer [`super::ZabOutput::DigestRequested`].
    pub compares_digests: bool,
    /// Whether this member identifies itself to its leader as a Menagerie server. As leader, it then also tells
    /// learners if all connected members are Menagerie servers, in its replies to their lag probes (`ZabInput::Probe`).
    /// A learner that does not identify itself is then taken to run ZooKeeper, which changes how it is synced.
    pub reports_member_software: bool,
    /// Whether this member has the secret for unguessable session passwords, and uses them in place of ZooKeeper's.
    pub protects_sessions: bool,
    /// Whether the recovered tree comes from a leader's snapshot that no digest comparison has confirmed yet. This is
    /// the last value of [`super::ZabOutput::UnconfirmedCopy`] before this start.
    pub is_unconfirmed_copy: bool,
}

impl ZabConfig {
    /// Returns the settings for member `server_id` of `ensemble`, with default timeouts and limits and with all
    /// optional features off.
    pub fn new(server_id: ServerId, ensemble: EnsembleConfig) -> Self {
        ZabConfig {
            server_id,
            ensemble,
            next_ensemble: None,
            parse_reconfig: None,
            parse_ignored_reconfig: None,
            tick_ms: 2000,
            init_limit: 10,
            sync_limit: 5,
            finalize_ms: 200,
            max_notification_ms: 60_000,
            window_entries: 500,
            window_bytes: 64 << 20,
            max_inflight_bytes: 256 << 10,
            backlog_bytes: 16 << 20,
            reads_history: false,
            force_snapshot_sync: false,
            max_snapshot_syncs: 10,
            max_diff_syncs: 100,
            compares_digests: false,
            reports_member_software: false,
            protects_sessions: false,
            is_unconfirmed_copy: false,
        }
    }

    /// Returns `initLimit` in milliseconds.
    pub(super) fn init_ms(&self) -> u64 {
        self.init_limit.saturating_mul(self.tick_ms)
    }

    /// Returns `syncLimit` in milliseconds.
    pub(super) fn sync_ms(&self) -> u64 {
        self.sync_limit.saturating_mul(self.tick_ms)
    }
}
