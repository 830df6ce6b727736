//! The service simulation: fixed seeds pass, planted bugs are found, and runs are deterministic.

use menagerie_core::replica::pipeline::PipelineBug;
use menagerie_integration::TestResult;
use menagerie_integration::sim::command::reproduce_hint;
use menagerie_integration::sim::service::{self, ServiceBug, ServiceOptions};

/// Number of seeds to run. For a longer search, use `cargo run -p menagerie-integration --bin simulate -- --service`.
const SEEDS: u64 = 20;
/// Number of seeds within which a planted bug must be found.
const SEEDS_PER_BUG: u64 = 60;

#[test]
fn all_invariants_hold() -> TestResult {
    let (mut writes, mut reads, mut events, mut epochs, mut expired, mut rebuilds, mut reconfigurations) =
        (0, 0, 0, 0, 0, 0, 0);
    for seed in 1..=SEEDS {
        let report = service::run(&ServiceOptions::for_seed(seed))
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
fn planted_bugs_are_found() {
    for (bug, name) in ServiceBug::ALL {
        let found = (1..=SEEDS_PER_BUG).find(|seed| {
            service::run(&ServiceOptions { planted_bug: Some(bug), ..ServiceOptions::for_seed(*seed) }).is_err()
        });
        assert!(found.is_some(), "{name} was not found within {SEEDS_PER_BUG} seeds");
    }
}

/// Re-enables three fixed ordering bugs in the production request pipeline. The simulation must report the expected
/// invariant violation for each, on a seed that passes without the bug.
#[test]
fn past_pipeline_ordering_bugs_are_found() -> TestResult {
    for (bug, seed, check) in [
        (PipelineBug::ReadSeesLaterWrite, 1, "a read sees no later write"),
        (PipelineBug::ReadOvertakesEvent, 1, "watch events precede newer data"),
        (PipelineBug::UnknownOpcodeOvertakes, 1, "replies are in request order"),
    ] {
        service::run(&ServiceOptions::for_seed(seed))?;
        let result = service::run(&ServiceOptions {
            planted_bug: Some(ServiceBug::Pipeline(bug)),
            ..ServiceOptions::for_seed(seed)
        });
        assert!(result.as_ref().is_err_and(|violation| violation.invariant.starts_with(check)), "{bug:?}: {result:?}");
    }
    Ok(())
}

#[test]
fn runs_are_deterministic() -> TestResult {
    // Even seeds use the real storage code, and odd seeds do not.
    for seed in [7, 8] {
        let options = ServiceOptions::for_seed(seed);
        assert_eq!(service::run(&options)?, service::run(&options)?);
    }
    Ok(())
}
