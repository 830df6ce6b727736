//! Stress scenario: many sessions with ephemeral znodes end at once, as when a rack fails or a large job finishes. With
//! `--kill-leader`, the leader fails at the same moment.

use std::thread;
use std::time::{Duration, Instant};

use super::canary::CanaryClient;
use super::idle_sessions::{IdleSessionProcesses, IdleSessionSpec};
use super::{StressReport, StressedServerSoftware};
use crate::TestResult;
use crate::harness::ensemble::ProcessEnsemble;

/// The session timeout that the clients request. A leader change restarts the timeout, which can double the time to
/// expiry.
const SESSION_TIMEOUT_MS: i32 = 15_000;
const MAX_CLEANUP_TIME: Duration = Duration::from_mins(1);
const MAX_WRITE_LATENCY: Duration = Duration::from_secs(1);
/// Time after which the scenario stops waiting for the znodes to be deleted.
const CLEANUP_TIMEOUT: Duration = Duration::from_mins(4);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The options of the scenario in which many sessions end at once.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct MassSessionEndOptions {
    /// The number of sessions
    #[arg(long, default_value_t = 20_000)]
    sessions: usize,
    /// The number of ephemeral znodes per session
    #[arg(long, default_value_t = 10)]
    each: usize,
    /// Kill the leader at the same moment, or with --close, once all sessions are closed
    #[arg(long)]
    kill_leader: bool,
    /// Close the sessions instead of dropping their connections
    #[arg(long)]
    close: bool,
}

/// Ends all sessions at once, and reports how long the deletion of their ephemeral znodes takes and how much it delays
/// another client's writes.
pub async fn run(target: &StressedServerSoftware, options: &MassSessionEndOptions) -> TestResult<StressReport> {
    let mut ensemble = target.ensemble()?;
    let sessions = IdleSessionSpec { count: options.sessions, each: options.each, timeout_ms: SESSION_TIMEOUT_MS };
    let idle_sessions = tokio::task::block_in_place(|| IdleSessionProcesses::open(sessions, &ensemble))?;
    let canary = CanaryClient::start(&ensemble.connect_string(), "witness").await?;
    let start_epoch = tokio::task::block_in_place(|| ensemble.latest_epoch());
    let ended = Instant::now();
    let cleanup_time = tokio::task::block_in_place(|| {
        if options.close { idle_sessions.close() } else { idle_sessions.kill() }?;
        if options.kill_leader {
            let leader = ensemble.wait_for_leader()?;
            ensemble.member_mut(leader).kill9()?;
        }
        std::io::Result::Ok(wait_until_gone(&ensemble, ended))
    })?;
    let canary_stats = canary.stop().await?;
    let (changes, iteration_ms) =
        tokio::task::block_in_place(|| (ensemble.latest_epoch() - start_epoch, longest_iteration_ms(&ensemble)));

    let how = if options.close { "closed" } else { "lost" };
    let leader = if options.kill_leader { ", and the leader is killed" } else { "" };
    let mut report = StressReport::new(format!(
        "{} sessions with {} ephemeral znodes are {how}{leader}",
        options.sessions, options.each
    ));
    report.check_duration("all znodes are gone after", cleanup_time, MAX_CLEANUP_TIME);
    let expected = u32::from(options.kill_leader);
    report.check("changes of leader", changes, expected, changes == expected);
    report.check_duration("slowest write of another client", Some(canary_stats.slowest), MAX_WRITE_LATENCY);
    report.record("writes of that client", canary_stats.writes);
    if let Some(ms) = iteration_ms {
        report.record("longest event-loop iteration, ms", ms);
    }
    Ok(report)
}

/// Returns the longest event-loop iteration of any running member, in milliseconds. ZooKeeper has no such metric.
fn longest_iteration_ms(ensemble: &ProcessEnsemble) -> Option<u64> {
    ensemble.running().filter_map(|member| member.metric("menagerie_max_iteration_ms").ok()??.parse().ok()).max()
}

/// Polls the running members until none has an ephemeral znode. Returns the time elapsed since `since`, or `None` on
/// timeout.
fn wait_until_gone(ensemble: &ProcessEnsemble, since: Instant) -> Option<Duration> {
    while since.elapsed() < CLEANUP_TIMEOUT {
        if ensemble.running().all(|member| matches!(member.metric("ephemerals_count"), Ok(Some(count)) if count == "0"))
        {
            return Some(since.elapsed());
        }
        thread::sleep(POLL_INTERVAL);
    }
    None
}
