//! The parameters of a simulated recipe run.

use super::planted::RecipeSimBug;
use crate::sim::service;

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct RecipeSimOptions {
    /// The seed that determines all random choices.
    pub seed: u64,
    /// The number of recipe clients. Each has one session at a time.
    pub actors: usize,
    /// The number of voting members.
    pub voters: i64,
    /// The number of observers.
    pub observers: i64,
    /// The length of the fault phase, in milliseconds of virtual time.
    pub faults_ms: u64,
    /// True if members draw new settings at each start. Some of these runs also move the leader or change the members.
    pub has_random_settings: bool,
    /// The bug to plant, if any. The bugs of the hand-written lock affect only the `lock` scenario.
    pub planted: Option<RecipeSimBug>,
    /// Whether to keep a trace of the most recent events.
    pub trace: bool,
}

/// The time limit for the settle phase, in milliseconds of virtual time. A partitioned client needs a session timeout,
/// several retries, and its turn in a wait queue.
const SETTLE_TIMEOUT_MS: u64 = 40_000;

impl RecipeSimOptions {
    /// Derives the default parameters from a seed: 3 or 5 voters, at most one observer, and 2 to 5 clients.
    pub fn for_seed(seed: u64) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let voters = [3, 3, 3, 5][rng.usize(..4)];
        let observers = [0, 0, 1][rng.usize(..3)];
        let actors = rng.usize(2..=5);
        let faults_ms = [2_000, 4_000, 7_000][rng.usize(..3)];
        Self { seed, actors, voters, observers, faults_ms, has_random_settings: false, planted: None, trace: false }
    }

    /// Returns the options for the simulated ensemble. With `has_accurate_clocks`, the members' wall clocks are not
    /// skewed.
    pub fn service(&self, has_accurate_clocks: bool) -> service::ServerSimOptions {
        service::ServerSimOptions {
            seed: self.seed,
            voters: self.voters,
            observers: self.observers,
            spares: 0,
            has_random_settings: self.has_random_settings,
            moves_leader: self.has_random_settings && self.seed % 3 == 1,
            reconfig_interval_ms: if self.has_random_settings && self.seed % 3 == 2 { 500 } else { 0 },
            clients: 0,
            forces_snapshots: false,
            reads_history: true,
            uses_real_storage: false,
            damages_storage: false,
            has_accurate_clocks,
            corrupts_tree: false,
            faults_ms: self.faults_ms,
            recovery_ms: SETTLE_TIMEOUT_MS,
            planted_bug: self.planted.and_then(RecipeSimBug::server_bug),
            trace: self.trace,
            ..service::ServerSimOptions::for_seed(self.seed)
        }
    }
}
