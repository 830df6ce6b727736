//! The `/livez` (liveness) and `/readyz` (readiness) probes, in the format used by Kubernetes and etcd. Neither waits
//! for the event loop or takes the tree lock.

use std::fmt::Write;
use std::sync::atomic::Ordering;

use hyper::StatusCode;

use super::request::HttpRequest;
use super::response::{HttpResponse, text};
use crate::server::ServerContext;
use crate::server::telemetry::metrics::ThreadStallTimer;

/// A thread counts as stuck after spending this many ticks on one operation.
const STUCK_TICKS: u64 = 10;

/// A check's name and its result, with the reason on failure.
type HealthCheckResult = (&'static str, Result<(), String>);

pub(super) fn livez(context: &ServerContext, request: &HttpRequest) -> HttpResponse {
    report("livez", &liveness(context), request)
}

pub(super) fn readyz(context: &ServerContext, request: &HttpRequest) -> HttpResponse {
    report("readyz", &readiness(context), request)
}

/// Runs the liveness checks. Loss of quorum is not one of them: restarting the remaining members would make it worse.
fn liveness(context: &ServerContext) -> Vec<HealthCheckResult> {
    let check_progress = |busy: &ThreadStallTimer, work: &str| match busy.elapsed_ms(context.clock.monotonic_ms()) {
        ms if ms > STUCK_TICKS * u64::from(context.config.tick_time_ms) => {
            Err(format!("{work} has taken {ms} ms so far"))
        }
        _ => Ok(()),
    };
    let metrics = &context.metrics;
    let disk = check_progress(&metrics.in_log_write, "a write to the log")
        .and_then(|()| check_progress(&metrics.in_file_operation, "a file operation"));
    vec![("event-loop", check_progress(&metrics.in_iteration, "one event-loop iteration")), ("disk", disk)]
}

fn readiness(context: &ServerContext) -> Vec<HealthCheckResult> {
    let mut checks = liveness(context);
    let serving = match context.mode() {
        _ if context.is_restored() => Err("a backup was restored, and the server is about to restart"),
        None => Err("this member has no leader, or is catching up with it"),
        Some("read-only") => Err("this member has no leader, and serves only read-only clients"),
        Some("leader") if !context.config.quorum.leader_serves => Err("this member is the leader, and leaderServes=no"),
        Some(_) => Ok(()),
    };
    checks.push(("serving", serving.map_err(str::to_owned)));
    checks.push(("data", context.damage_explanation().map_or(Ok(()), Err)));
    let is_full = context.metrics.disk_is_full.load(Ordering::Relaxed);
    let space = if is_full { Err("the disk is almost full, and writes are paused".to_owned()) } else { Ok(()) };
    checks.push(("disk-space", space));
    checks
}

fn report(name: &str, checks: &[HealthCheckResult], request: &HttpRequest) -> HttpResponse {
    let passed = checks.iter().all(|(_, result)| result.is_ok());
    if passed && request.query("verbose").is_none() {
        return text(StatusCode::OK, "ok\n");
    }
    let mut lines = String::new();
    for (check, result) in checks {
        // Writing to a `String` cannot fail.
        let _ = match result {
            Ok(()) => writeln!(lines, "[+]{check} ok"),
            Err(reason) => writeln!(lines, "[-]{check} failed: {reason}"),
        };
    }
    let (status, verdict) =
        if passed { (StatusCode::OK, "passed") } else { (StatusCode::SERVICE_UNAVAILABLE, "failed") };
    text(status, format!("{lines}{name} check {verdict}\n"))
}
