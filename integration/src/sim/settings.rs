//! Random server settings and fault mixes, for `simulate --random-settings`.
//!
//! Each run varies only a random subset of the settings and injects only a subset of the faults, because some of them
//! hide the effects of others (Groce et al., "Swarm Testing", 2012).

use std::hash::{DefaultHasher, Hash, Hasher};

use menagerie_core::replica::ReplicaConfig;
use menagerie_core::zab::ZabConfig;

use super::nemesis::SimFault;

/// Draws the settings for one start of one member.
#[derive(Debug)]
pub(super) struct SimSettingsGenerator {
    /// Selects the settings that vary. It yields the same sequence for all starts in a run.
    selection: fastrand::Rng,
    values: fastrand::Rng,
}

impl SimSettingsGenerator {
    pub(super) fn new(seed: u64, id: i64, incarnation: u64) -> Self {
        let values = fastrand::Rng::with_seed(seed ^ (id.unsigned_abs() << 56) ^ (incarnation << 40));
        SimSettingsGenerator { selection: fastrand::Rng::with_seed(seed.reverse_bits()), values }
    }

    /// Varies the limits and timeouts of Zab. `syncLimit` never exceeds the value that the checks assume.
    pub(super) fn vary_zab(&mut self, config: &mut ZabConfig) {
        self.vary(&mut config.window_entries, &[1, 8, 500]);
        self.vary(&mut config.window_bytes, &[1, 300, 64 << 20]);
        self.vary(&mut config.max_inflight_bytes, &[100, 500, 256 << 10]);
        self.vary(&mut config.backlog_bytes, &[50, 500, 16 << 20]);
        self.vary(&mut config.reads_history, &[false, true]);
        self.vary(&mut config.force_snapshot_sync, &[false, true]);
        self.vary(&mut config.max_snapshot_syncs, &[1, 10]);
        self.vary(&mut config.max_diff_syncs, &[1, 100]);
        // Keep these values close together. Election timeouts double after failed elections, and members with very
        // different values would need more doublings to elect a leader than fit into the rest of the run.
        self.vary(&mut config.finalize_ms, &[10, 20, 40]);
        self.vary(&mut config.max_notification_ms, &[200, 1_000]);
        self.vary(&mut config.init_limit, &[5, 10, 15]);
        self.vary(&mut config.sync_limit, &[4, 5]);
        self.vary(&mut config.reports_member_software, &[true]);
    }

    /// Varies the features of a replica.
    pub(super) fn vary_replica(&mut self, config: &mut ReplicaConfig) {
        self.vary(&mut config.digest_enabled, &[false, true]);
        self.vary(&mut config.close_session_txn_enabled, &[false, true]);
        self.vary(&mut config.container_check_interval_ms, &[10, 100]);
        self.vary(&mut config.leader_serves, &[false, true]);
    }

    fn vary<T: Copy>(&mut self, setting: &mut T, choices: &[T]) {
        let value = choices[self.values.usize(..choices.len())];
        if self.selection.bool() {
            *setting = value;
        }
    }
}

/// Returns whether the run with this seed injects faults of the same kind as `fault`. `StartAll` and `Heal` are
/// always enabled. So is `Split`: `--extended` can turn every drawn fault into one, so the caller would draw forever.
pub(super) fn is_fault_enabled(seed: u64, fault: SimFault) -> bool {
    let mut hasher = DefaultHasher::new();
    (seed, std::mem::discriminant(&fault)).hash(&mut hasher);
    matches!(fault, SimFault::StartAll | SimFault::Heal | SimFault::Split(_)) || hasher.finish().is_multiple_of(2)
}
