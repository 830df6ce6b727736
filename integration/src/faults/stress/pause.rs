//! Stress scenario: the leader is paused and resumed, as in a VM migration or heavy swapping. The pause is longer than
//! the session timeout, but too short for the followers to time out. The clients keep pinging, so no session may
//! expire.

use std::thread;
use std::time::Duration;

use super::idle_sessions::{IdleSessionProcesses, IdleSessionSpec};
use super::{StressReport, StressedServerSoftware};
use crate::TestResult;

/// The session timeout that the clients request.
const SESSION_TIMEOUT_MS: i32 = 6_000;
/// Time to wait after the pause, so that the clients of any expired sessions have been disconnected.
const SETTLE_TIME: Duration = Duration::from_secs(15);

/// The options of the leader pause scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct LeaderPauseOptions {
    /// The number of sessions
    #[arg(long, default_value_t = 300)]
    sessions: usize,
    /// The length of the pause in milliseconds
    #[arg(long, default_value_t = 6_500)]
    ms: u64,
}

/// Pauses and resumes the leader, and reports the lost sessions and the leader changes.
pub fn run(target: &StressedServerSoftware, options: &LeaderPauseOptions) -> TestResult<StressReport> {
    let pause = Duration::from_millis(options.ms);
    let mut ensemble = target.ensemble()?;
    let sessions = IdleSessionSpec { count: options.sessions, each: 1, timeout_ms: SESSION_TIMEOUT_MS };
    let (remaining, changes) = tokio::task::block_in_place(|| {
        let mut idle_sessions = IdleSessionProcesses::open(sessions, &ensemble)?;
        let leader = ensemble.wait_for_leader()?;
        let start_epoch = ensemble.latest_epoch();
        ensemble.member(leader).pause()?;
        thread::sleep(pause);
        ensemble.member(leader).resume()?;
        thread::sleep(SETTLE_TIME);
        std::io::Result::Ok((idle_sessions.count()?, ensemble.latest_epoch() - start_epoch))
    })?;
    let lost = options.sessions - remaining;
    let mut report = StressReport::new(format!(
        "the leader is paused for {} s while {} clients with a session timeout of {} s keep pinging",
        pause.as_secs_f64(),
        options.sessions,
        SESSION_TIMEOUT_MS / 1_000
    ));
    report.check("sessions lost", lost, 0, lost == 0);
    report.record("changes of leader", changes);
    Ok(report)
}
