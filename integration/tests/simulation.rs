//! The consensus simulation: fixed seeds pass, planted bugs are found, and runs are deterministic.

use clap::ValueEnum;
use menagerie_integration::TestResult;
use menagerie_integration::sim::command::{RunnableSimulation, reproduce_hint};
use menagerie_integration::sim::partitions::{GRAPHS_OF_THREE, NetworkPartitionSimReport, NetworkPartitionSimulation};
use menagerie_integration::sim::{self, ConsensusSimBug, ConsensusSimOptions};

/// Number of seeds to run. For a longer search, use `cargo run -p menagerie-integration --bin simulate`.
const SEEDS: u64 = 30 * crate::SEED_FACTOR;
/// Number of seeds within which a planted bug must be found.
const SEEDS_PER_BUG: u64 = 200;
/// The planted bugs that take many seeds to find, each with the seed at which its search starts. If a change
/// shifts the runs, get a new seed from `simulate --planted NAME --minutes 5`.
const RARE_BUGS: [(ConsensusSimBug, u64); 4] = [
    (ConsensusSimBug::EpochBeforeHistory, 5447),
    (ConsensusSimBug::PortsChangedEarly, 778),
    (ConsensusSimBug::CopyLacksTransactions, 2242),
    (ConsensusSimBug::LossNotPersisted, 28661),
];

#[test]
fn all_invariants_hold() -> TestResult {
    let (mut committed, mut epochs) = (0, 0);
    for seed in 1..=SEEDS {
        let report = sim::run(&ConsensusSimOptions::for_seed(seed))
            .map_err(|violation| format!("{violation}; {}", reproduce_hint(&format!(" --seed {seed}"))))?;
        committed += report.committed;
        epochs += report.epochs;
    }
    // Runs without commits or leader changes would pass trivially.
    assert!(
        committed > 50 * SEEDS as usize && epochs > 2 * SEEDS as usize,
        "{committed} transactions, {epochs} epochs"
    );
    Ok(())
}

#[test]
fn invariants_hold_while_the_leader_is_moved() -> TestResult {
    for seed in 1..=SEEDS / 3 {
        sim::run(&ConsensusSimOptions { moves_leader: true, ..ConsensusSimOptions::for_seed(seed) })
            .map_err(|violation| format!("seed {seed}: {violation}"))?;
    }
    Ok(())
}

#[test]
#[ignore = "a slow test of the simulator itself; `just verify` runs it"]
fn planted_bugs_are_found() {
    for &bug in ConsensusSimBug::value_variants() {
        let first = RARE_BUGS.iter().find(|(rare, _)| *rare == bug).map_or(1, |(_, seed)| *seed);
        let finds = |seed: &u64| {
            sim::run(&ConsensusSimOptions { planted_bug: Some(bug), ..ConsensusSimOptions::for_seed(*seed) }).is_err()
        };
        let found = (first..first + SEEDS_PER_BUG).find(finds);
        println!("{bug:?}: {found:?}");
        assert!(found.is_some(), "{bug:?} was not found within {SEEDS_PER_BUG} seeds");
    }
}

/// A new epoch may start without a quorum of a pending configuration that was never active, and this violates no
/// invariant. The planted bug `pending-config-ignored` covers a configuration that may have been active.
#[test]
fn never_active_pending_config_is_ignored() -> TestResult {
    for seed in 1..=SEEDS_PER_BUG {
        let report =
            sim::run(&ConsensusSimOptions { reconfig_percent: 10, storm: true, ..ConsensusSimOptions::for_seed(seed) })
                .map_err(|violation| format!("seed {seed}: {violation}"))?;
        if report.ignored_configs > 0 {
            return Ok(());
        }
    }
    Err(format!("no leader ignored a pending configuration within {SEEDS_PER_BUG} seeds").into())
}

/// Regression test: a member that won every election but could not gather a quorum left the ensemble without a leader.
/// This test runs a sample of the connectivity graphs. `simulate --partitions --seeds 5096` runs all graphs of three
/// members, and 1,000 graphs of five.
#[test]
fn a_member_that_a_quorum_reaches_yields_a_leader() -> TestResult {
    let mut sum = NetworkPartitionSimReport::default();
    for seed in (1..=GRAPHS_OF_THREE).step_by(67).chain(GRAPHS_OF_THREE + 1..=GRAPHS_OF_THREE + 20) {
        let report = NetworkPartitionSimulation::default()
            .run(seed, None)
            .map_err(|violation| format!("{violation}; {}", reproduce_hint(&format!(" --partitions --seed {seed}"))))?;
        NetworkPartitionSimulation::add(&mut sum, &report);
    }
    assert!(sum.with_hub > 30 && sum.history_copies > 5, "{sum:?}");
    Ok(())
}

/// Regression test: in these partitions of five members, no leader was elected within `initLimit`. The hub (a member
/// that a quorum can reach) needs a turn as the preferred candidate. That turn never came, came too late, overlapped
/// with another member's turn, or was wasted by an interrupted history copy or sync.
#[test]
fn hub_of_five_members_gets_its_turn_in_time() -> TestResult {
    for seed in [4432, 4766, 4818, 4916, 5159, 5207, 5478, 6439, 7302, 9167, 10087] {
        NetworkPartitionSimulation::default()
            .run(seed, None)
            .map_err(|violation| format!("{violation}; {}", reproduce_hint(&format!(" --partitions --seed {seed}"))))?;
    }
    Ok(())
}

/// Regression test: a learner whose ACK of NEWLEADER was lost never timed out while the leader kept sending it new
/// transactions, from memory (the first two seeds) or from the on-disk log. It could sustain a replaced leader.
#[test]
fn ensemble_recovers_if_an_ack_of_newleader_is_lost() -> TestResult {
    for seed in [8_408_933, 8_409_528, 8_410_488] {
        sim::run(&ConsensusSimOptions { has_random_settings: true, ..ConsensusSimOptions::for_seed(seed) })
            .map_err(|violation| format!("seed {seed}: {violation}"))?;
    }
    Ok(())
}

#[test]
fn runs_are_deterministic() -> TestResult {
    let options = ConsensusSimOptions::for_seed(7);
    assert_eq!(sim::run(&options)?, sim::run(&options)?);
    Ok(())
}
