//! Smoke test for the `just handover` benchmark: a few contenders pass on a Menagerie lock or a Curator lock, and each
//! handover is timed and counted.

use std::process::Command;

use menagerie_integration::TestResult;
use menagerie_integration::bench::handover::driver::LockBenchContendersProcess;
use menagerie_integration::bench::handover::stats::LockHandoverStats;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::interop::frameworks::CuratorInstall;

const CONTENDERS: usize = 12;

#[test]
fn menagerie_lock_handover_costs_two_requests() -> TestResult {
    let mut program = Command::new(env!("CARGO_BIN_EXE_harness"));
    program.arg("lock-contenders");
    let round = measure_handovers("Menagerie", program, 2 * CONTENDERS - 1)?;
    // Each release triggers the watches of the holder and of its successor; the last holder has no successor. Each
    // contender sends one delete, and each successor also lists the wait queue.
    assert_eq!((round.events, round.requests), (2 * CONTENDERS - 1, 2 * CONTENDERS - 1));
    Ok(())
}

#[test]
fn curator_lock_handover_fires_one_watch() -> TestResult {
    let Some(curator) = CuratorInstall::find()? else { return Ok(()) };
    let round = measure_handovers("Curator", curator.handover_contenders()?, CONTENDERS - 1)?;
    assert_eq!(round.events, CONTENDERS - 1);
    Ok(())
}

/// Runs a warm-up round and a second round, and returns the second round's measurements.
fn measure_handovers(name: &'static str, program: Command, watches: usize) -> TestResult<LockHandoverStats> {
    let server = ServerProcess::menagerie(&[("tickTime", "10000")])?;
    let mut contenders =
        LockBenchContendersProcess::start(name, program, &server.connect_string(), CONTENDERS, watches)?;
    contenders.round(&server, "/first")?;
    let round = contenders.round(&server, "/second")?;
    assert_eq!(round.times.len(), CONTENDERS - 1);
    Ok(round)
}
