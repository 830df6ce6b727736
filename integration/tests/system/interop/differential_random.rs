//! Runs random steps against ZooKeeper and Menagerie and checks that all replies and events match. This is a short run;
//! `harness differential` runs more steps.

use menagerie_integration::TestResult;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::interop::differential::{compare, fuzz};

/// Number of steps per seed.
const STEPS: usize = 2_000;
const SEEDS: [u64; 2] = [11, 12];

#[test]
fn random_steps_find_no_difference() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let softwares = [zookeeper, ServerSoftware::menagerie()?];
    let servers = fuzz::servers(&softwares)?;
    let ports = servers.each_ref().map(ServerProcess::port);
    for seed in SEEDS {
        let outcome = fuzz::find_mismatch(ports, STEPS, seed, || fuzz::servers(&softwares))?;
        if let Some(found) = outcome.counterexample {
            let text = compare::describe("found", &found.script, &found.mismatch, ["zookeeper", "menagerie"]);
            panic!("seed {seed}\n{text}\n{}", found.script);
        }
        assert_eq!(outcome.steps, STEPS);
        let counts = &outcome.outcome_counts;
        // Check that the generated steps cover success, the common errors and a watch event.
        for result in ["OK", "NONODE", "NODEEXISTS", "NOTEMPTY", "BADVERSION", "NOAUTH", "NOWATCHER", "NodeDeleted"] {
            assert!(counts.contains_key(result), "seed {seed}: no step resulted in {result}: {counts:?}");
        }
    }
    Ok(())
}
