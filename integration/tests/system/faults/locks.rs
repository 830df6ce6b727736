//! Tests `Lock` across processes: it provides mutual exclusion, and passes to the next contender when a killed holder's
//! session expires.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use menagerie_integration::TestResult;
use menagerie_integration::harness::interactive::InteractiveProcess;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::wait;

const PROCESSES: usize = 8;
/// Number of increments per process.
pub(crate) const ROUNDS: usize = 50;

#[test]
fn lock_excludes_other_processes_on_menagerie() -> TestResult {
    count_under_lock(ServerSoftware::menagerie()?)
}

#[test]
fn lock_excludes_other_processes_on_zookeeper() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    count_under_lock(zookeeper)
}

#[test]
fn killed_holder_releases_the_lock_on_menagerie() -> TestResult {
    kill_holder(ServerSoftware::menagerie()?)
}

#[test]
fn killed_holder_releases_the_lock_on_zookeeper() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    kill_holder(zookeeper)
}

fn worker() -> Command {
    Command::new(env!("CARGO_BIN_EXE_harness"))
}

fn count_under_lock(software: ServerSoftware) -> TestResult {
    let server = ServerProcess::start(software)?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("number");
    fs::write(&file, "0")?;
    run_counting_workers(PROCESSES, &server.connect_string(), &file)?;
    assert_eq!(fs::read_to_string(&file)?, (PROCESSES * ROUNDS).to_string());
    Ok(())
}

/// Runs `count` processes that each increment the number in `file` `ROUNDS` times under the lock `/lock`.
pub(crate) fn run_counting_workers(count: usize, hosts: &str, file: &Path) -> TestResult {
    let mut command = worker();
    command.args(["lock-worker", "count", hosts, "/lock"]).arg(file).arg(ROUNDS.to_string()).stdin(Stdio::null());
    let workers = (0..count).map(|_| command.spawn()).collect::<Result<Vec<_>, _>>()?;
    let statuses = workers.into_iter().map(|mut worker| worker.wait()).collect::<Result<Vec<_>, _>>()?;
    assert!(statuses.iter().all(ExitStatus::success), "workers failed: {statuses:?}");
    Ok(())
}

fn kill_holder(software: ServerSoftware) -> TestResult {
    let server = ServerProcess::start(software)?;
    let hosts = server.connect_string();
    let hold = || {
        let mut command = worker();
        command.args(["lock-worker", "hold", &hosts, "/lock"]);
        InteractiveProcess::start(command)
    };
    let mut holder = hold()?;
    holder.expect("held for session timeout 10000 ms\n")?;
    let mut next = hold()?;
    assert!(wait::until(Duration::from_mins(1), || server.counter("ephemerals_count").is_ok_and(|count| count == 2)));
    // Give the second process time to print its line, if the lock were broken.
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(next.transcript(), "", "the second process must not acquire a held lock");

    let killed = Instant::now();
    drop(holder); // kills the process
    next.expect("held for session timeout")?;
    let waited = killed.elapsed();
    // Allow the 10 s session timeout, counted from the last ping, plus a margin for one tick and a slow machine.
    assert!(waited < Duration::from_secs(10 + 30), "handed over only after {waited:?}");
    println!("handed over {waited:?} after the kill");
    Ok(())
}
