//! Smoke test for the `just handover` benchmark: a few contenders pass on a Menagerie lock or a Curator lock, and each
//! handover is timed and counted.

use std::process::Command;

use menagerie_integration::TestResult;
use menagerie_integration::bench::handover::driver::ContenderProcess;
use menagerie_integration::bench::handover::stats::HandoverStats;
use menagerie_integration::harness::server::Server;
use menagerie_integration::harness::software::Software;
use menagerie_integration::interop::frameworks::Curator;

const CONTENDERS: usize = 12;

#[test]
fn menagerie_lock_handover_costs_two_requests() -> TestResult {
    let mut program = Command::new(env!("CARGO_BIN_EXE_harness"));
    program.arg("lock-contenders");
    let round = play("Menagerie", program, 2 * CONTENDERS - 1)?;
    // Each release triggers the watches of the holder and of its successor; the last holder has no successor. Each
    // contender sends one delete, and each successor also lists the wait queue.
    assert_eq!((round.events, round.requests), (2 * CONTENDERS - 1, 2 * CONTENDERS - 1));
    Ok(())
}

#[test]
fn curator_lock_handover_fires_one_watch() -> TestResult {
    let Some(curator) = Curator::find()? else { return Ok(()) };
    let round = play("Curator", curator.handover_contenders()?, CONTENDERS - 1)?;
    assert_eq!(round.events, CONTENDERS - 1);
    Ok(())
}

/// Runs a warm-up round and a second round, and returns the second round's measurements.
fn play(name: &'static str, program: Command, watches: usize) -> TestResult<HandoverStats> {
    let server = Server::start_with(Software::menagerie()?, &[("tickTime", "10000")])?;
    let mut side = ContenderProcess::start(name, program, &server.connect_string(), CONTENDERS, watches)?;
    side.round(&server, "/first")?;
    let round = side.round(&server, "/second")?;
    assert_eq!(round.times.len(), CONTENDERS - 1);
    Ok(round)
}
