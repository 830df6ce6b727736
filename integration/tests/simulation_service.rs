//! The service simulation: fixed seeds pass, planted bugs are found, and runs are deterministic.

use clap::ValueEnum;
use menagerie_core::state::session::{PROTECT_MARKER_SESSION, RELEASE_MARKER_SESSION};
use menagerie_core::wire::txn::Txn;
use menagerie_integration::TestResult;
use menagerie_integration::sim::command::reproduce_hint;
use menagerie_integration::sim::service::{self, ServerSimBug, ServerSimOptions};

/// Number of seeds to run. For a longer search, use `cargo run -p menagerie-integration --bin simulate -- --service`.
const SEEDS: u64 = 10 * crate::SEED_FACTOR;
/// Number of seeds within which a planted bug must be found.
const SEEDS_PER_BUG: u64 = 60;

#[test]
fn all_invariants_hold() -> TestResult {
    let (mut writes, mut reads, mut events, mut epochs, mut expired, mut rebuilds, mut reconfigurations) =
        (0, 0, 0, 0, 0, 0, 0);
    for seed in 1..=SEEDS {
        let report = service::run(&ServerSimOptions::for_seed(seed))
            .map_err(|violation| format!("{violation}; {}", reproduce_hint(&format!(" --service --seed {seed}"))))?;
        writes += report.clients.writes;
        reads += report.clients.reads;
        events += report.clients.events;
        epochs += report.epochs;
        expired += report.expired;
        rebuilds += report.state_rebuilds;
        reconfigurations += report.reconfigurations;
    }
    // Runs without operations or faults would pass trivially.
    assert!(writes > 2_000 && reads > 2_000 && events > 100, "{writes} writes, {reads} reads, {events} events");
    assert!(epochs > SEEDS as usize && expired > 5, "{epochs} epochs, {expired} expired sessions");
    assert!(rebuilds > 5 && reconfigurations > 5, "{rebuilds} state rebuilds, {reconfigurations} reconfigurations");
    Ok(())
}

#[test]
fn marker_transactions_do_not_count_as_expired_sessions() -> TestResult {
    for seed in 1..=SEEDS_PER_BUG {
        let mut world = service::ServerSimWorld::new(ServerSimOptions::for_seed(seed));
        let report = world.run()?;
        let records = world.oracle.records().iter();
        let closes = records.filter(|it| it.header.cxid == 0 && matches!(it.txn, Txn::CloseSession { .. }));
        let (markers, expiries): (Vec<_>, Vec<_>) =
            closes.partition(|it| [RELEASE_MARKER_SESSION, PROTECT_MARKER_SESSION].contains(&it.header.client_id));
        if !markers.is_empty() {
            assert_eq!(report.expired, expiries.len(), "seed {seed}");
            return Ok(());
        }
    }
    Err("no run committed a marker transaction".into())
}

/// Regression test: all random writes of one client conflicted, and the checker reported that the client was stuck.
#[test]
fn client_whose_writes_all_conflict_is_not_stuck() -> TestResult {
    service::run(&ServerSimOptions::for_seed(21_222).with_storage_faults())?;
    Ok(())
}

/// Regression test: the repair of a corrupt tree was still under way at the end of the run, and the checker reported
/// that the tree had survived. The short recovery phase makes such a late repair less rare.
#[test]
fn run_is_prolonged_until_a_corrupt_tree_is_replaced() -> TestResult {
    let report = service::run(&ServerSimOptions { recovery_ms: 2_500, ..ServerSimOptions::for_seed(2_407) })?;
    assert!(report.has_second_recovery && report.outvoted > 0, "{report:?}");
    Ok(())
}

#[test]
fn invariants_hold_while_the_leader_is_moved() -> TestResult {
    for seed in 1..=SEEDS / 4 {
        service::run(&ServerSimOptions { moves_leader: true, ..ServerSimOptions::for_seed(seed) })
            .map_err(|violation| format!("seed {seed}: {violation}"))?;
    }
    Ok(())
}

#[test]
fn invariants_hold_for_persistent_watches_the_reaper_and_read_only_mode() -> TestResult {
    let mut runs = Vec::new();
    // In seed 2877, read-only mode ends while a connection is sending its reply to `closeSession`.
    for seed in (1..=SEEDS / 2).chain([2877]) {
        let hint = reproduce_hint(&format!(" --service --extended --seed {seed}"));
        let options = ServerSimOptions { is_extended: true, ..ServerSimOptions::for_seed(seed) };
        let mut world = service::ServerSimWorld::new(options);
        world.run().map_err(|violation| format!("{violation}; {hint}"))?;
        runs.push(world.check_extended()?);
    }
    let events = ["event after addWatch", "event after setWatches2", "event after removeWatches"];
    let reaper = ["reaped container", "reaped TTL", "reaped in a later epoch", "recovered"];
    let modes = ["read-only mode entered", "read-only mode left"];
    let requests = ["read-only read answered", "read-only write refused", "read-only flag missing"];
    for case in events.into_iter().chain(reaper).chain(modes).chain(requests) {
        assert!(runs.iter().filter_map(|counts| counts.get(case)).sum::<usize>() >= 3, "{case}: {runs:?}");
    }
    Ok(())
}

#[test]
fn lost_event_of_a_persistent_watch_is_found() {
    let options = ServerSimOptions { is_extended: true, ..ServerSimOptions::for_seed(1) };
    let violation = service::run(&options.with_bug(Some(ServerSimBug::WatchLost))).err();
    assert_eq!(violation.map(|it| it.invariant), Some("persistent watches report each change"));
}

#[test]
fn members_repair_storage_faults() -> TestResult {
    let (mut damages, mut without_quorum) = (0, 0);
    for seed in (1..=SEEDS).step_by(2) {
        let hint = || reproduce_hint(&format!(" --service --storage-faults --seed {seed}"));
        let report = service::run(&ServerSimOptions::for_seed(seed).with_storage_faults())
            .map_err(|violation| format!("{violation}; {}", hint()))?;
        damages += report.damages;
        without_quorum += report.without_quorum;
    }
    assert!(damages > 30 && without_quorum < 4, "{damages} storage faults, {without_quorum} runs without a quorum");
    Ok(())
}

#[test]
#[ignore = "a slow test of the simulator itself; `just verify` runs it"]
fn planted_bugs_are_found() {
    for &bug in ServerSimBug::value_variants() {
        let found = (1..=SEEDS_PER_BUG)
            .find(|seed| service::run(&ServerSimOptions::for_seed(*seed).with_bug(Some(bug))).is_err());
        assert!(found.is_some(), "{bug:?} was not found within {SEEDS_PER_BUG} seeds");
    }
}

/// Re-enables three fixed ordering bugs in the production request pipeline. The simulation must report the expected
/// invariant violation for each, on a seed that passes without the bug.
#[test]
fn past_pipeline_ordering_bugs_are_found() -> TestResult {
    for (bug, check) in [
        (ServerSimBug::ReadSeesLaterWrite, "a read sees no later write"),
        (ServerSimBug::ReadOvertakesEvent, "watch events precede newer data"),
        (ServerSimBug::UnknownOpcodeOvertakes, "replies are in request order"),
    ] {
        let seed = first_seed_that_violates(check, bug, ServerSimOptions::for_seed)?;
        service::run(&ServerSimOptions::for_seed(seed))?;
    }
    Ok(())
}

/// Returns the first seed on which `bug` violates the invariant whose name starts with `check`.
fn first_seed_that_violates(
    check: &str,
    bug: ServerSimBug,
    options: impl Fn(u64) -> ServerSimOptions,
) -> TestResult<u64> {
    let is_found = |seed: &u64| {
        let result = service::run(&ServerSimOptions { planted_bug: Some(bug), ..options(*seed) });
        result.is_err_and(|violation| violation.invariant.starts_with(check))
    };
    let seed = (1..=SEEDS_PER_BUG).find(is_found).ok_or_else(|| format!("{bug:?} was not found"))?;
    println!("{bug:?} is found by seed {seed}");
    Ok(seed)
}

/// Each rule by which members compare their tree digests has a planted bug, which must violate the expected invariant.
#[test]
#[ignore = "a slow test of the simulator itself; `just verify` runs it"]
fn corrupt_trees_are_outvoted_and_digest_bugs_are_found() -> TestResult {
    let options = |seed| ServerSimOptions {
        corrupts_tree: true,
        uses_real_storage: false,
        voters: 3,
        clients: 3,
        ..ServerSimOptions::for_seed(seed)
    };
    let mut outvoted = 0;
    for (bug, invariant) in [
        (ServerSimBug::FuzzyTreeServed, "equal trees"),
        (ServerSimBug::FollowerAlwaysWrong, "correct trees are kept"),
        (ServerSimBug::CopyCounted, "correct trees are kept"),
        (ServerSimBug::VerdictIgnored, "corrupt trees are replaced"),
    ] {
        // Only a learner that gets a snapshot can serve a fuzzy tree. This raises the share of seeds that find the bug
        // from 4 % to 18 %.
        let options = |seed| {
            let options = options(seed);
            let forces_snapshots = options.forces_snapshots || bug == ServerSimBug::FuzzyTreeServed;
            ServerSimOptions { forces_snapshots, ..options }
        };
        let seed = first_seed_that_violates(invariant, bug, options)?;
        outvoted += service::run(&options(seed)).map_err(|violation| format!("seed {seed}: {violation}"))?.outvoted;
    }
    assert!(outvoted > 0);
    Ok(())
}

#[test]
fn runs_are_deterministic() -> TestResult {
    // Even seeds use the real storage code, and odd seeds do not.
    for seed in [7, 8] {
        let options = ServerSimOptions::for_seed(seed);
        assert_eq!(service::run(&options)?, service::run(&options)?);
    }
    Ok(())
}
