//! Stress scenario: one client runs a series of attacks on the members' memory, and disconnects after each. It connects
//! to a follower, so that its writes pass through two members.

mod attacker;
mod attacks;

use std::thread;
use std::time::{Duration, Instant};

use attacks::ATTACKS;
use clap::builder::PossibleValuesParser;

use super::{StressReport, StressedServerSoftware};
use crate::TestResult;
use crate::harness::ensemble::ProcessEnsemble;
use crate::harness::process;
use attacker::MemoryAttacker;

/// Limit on a member's peak resident memory. The large-writes scenario uses the same limit.
const MAX_RSS_KIB: u64 = 600 << 10;
/// Limit on a member's memory after an attack, as a percentage of its memory at the start.
const MAX_RETAINED_PERCENT: u64 = 120;
/// Time allowed for memory to be released. The abandoned sessions must expire first.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(90);
/// How long the attacker stays connected after an attack.
const HOLD_TIME: Duration = Duration::from_secs(2);
/// Time for the servers to release the memory that the warm-up used.
const SETTLE_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The options of the memory scenario.
#[derive(Clone, Debug, clap::Args)]
pub struct MemoryStressOptions {
    /// The attacks to run; all by default
    #[arg(value_name = "ATTACK", value_parser = PossibleValuesParser::new(ATTACKS.iter().map(|(name, _)| *name)))]
    only: Vec<String>,
}

/// Runs the selected attacks, and reports the members' memory during and after each one.
///
/// # Errors
/// Fails if the ensemble is unusable.
pub fn run(target: &StressedServerSoftware, options: &MemoryStressOptions) -> TestResult<StressReport> {
    // By default, loopback counts as a proxy address, whose connections each have their own watch limit.
    // `proxyAddresses=none` makes the server treat the attacker like a remote client.
    let mut ensemble = target.builder()?.set("maxClientCnxns", "60").set("proxyAddresses", "none").start()?;
    let follower = ensemble.follower()?;
    let port = ensemble.member(follower).spec().client_address().port();
    // Warm up first, so that one-time allocations are not attributed to an attack.
    MemoryAttacker::new(port).warm_up()?;
    thread::sleep(SETTLE_TIME);
    let start = for_each_member(&ensemble, process::rss_kib)?;
    let mut report = StressReport::new("memory attacks by one client; resident MiB of the three members");
    report.record("at the start", mib(&start));
    let is_selected = |name| options.only.is_empty() || options.only.iter().any(|selected| selected == name);
    for (name, attack) in ATTACKS.iter().filter(|(name, _)| is_selected(name)) {
        for_each_member(&ensemble, process::reset_peak)?;
        let mut attacker = MemoryAttacker::new(port);
        let summary = attack(&mut attacker)?;
        thread::sleep(HOLD_TIME);
        drop(attacker);
        let peak = for_each_member(&ensemble, process::peak_kib)?;
        let (after, released) = wait_until_released(&ensemble, &start)?;
        let is_bounded = peak.iter().all(|kib| *kib < MAX_RSS_KIB);
        let limit = format!("< {} each", MAX_RSS_KIB >> 10);
        report.check(format!("{name}: {summary}"), mib(&peak), limit, is_bounded);
        report.check(format!("{name}: afterwards"), mib(&after), "within 20 % of the start", released);
    }
    Ok(report)
}

/// Calls `measure` with the process id of each member.
fn for_each_member<T>(ensemble: &ProcessEnsemble, measure: impl Fn(u32) -> std::io::Result<T>) -> TestResult<Vec<T>> {
    let pids = ensemble.members().iter().map(|member| member.pid().ok_or("a member has exited"));
    pids.map(|pid| Ok(measure(pid?)?)).collect()
}

/// Waits until every member's memory is close to `start` again. Returns the last readings in KiB, and false on timeout.
fn wait_until_released(ensemble: &ProcessEnsemble, start: &[u64]) -> TestResult<(Vec<u64>, bool)> {
    let since = Instant::now();
    loop {
        let now = for_each_member(ensemble, process::rss_kib)?;
        let is_near = now.iter().zip(start).all(|(now, start)| now * 100 <= start * MAX_RETAINED_PERCENT);
        if is_near || since.elapsed() > RELEASE_TIMEOUT {
            return Ok((now, is_near));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn mib(kib: &[u64]) -> String {
    let each: Vec<String> = kib.iter().map(|kib| format!("{}", (kib + 512) >> 10)).collect();
    each.join(" ")
}
