//! `/livez` (should it be restarted?) and `/readyz` (should it be sent clients?), in the form that Kubernetes and etcd have. Neither waits for
//! the member or takes the tree's lock.

use std::fmt::Write;
use std::sync::atomic::Ordering;

use hyper::StatusCode;

use super::request::Request;
use super::response::{Response, text};
use crate::server::Context;
use crate::server::metrics::Busy;

/// After so many ticks in one piece of work a thread counts as stuck.
const STUCK_TICKS: u64 = 10;

/// A check's name, and why it fails.
type Check = (&'static str, Result<(), String>);

pub(super) fn livez(context: &Context, request: &Request) -> Response {
    report("livez", &liveness(context), request)
}

pub(super) fn readyz(context: &Context, request: &Request) -> Response {
    report("readyz", &readiness(context), request)
}

/// A missing quorum is not among them: to restart the members that are left would make it worse.
fn liveness(context: &Context) -> Vec<Check> {
    let moves = |busy: &Busy, work: &str| match busy.for_ms(context.clock.monotonic_ms()) {
        ms if ms > STUCK_TICKS * u64::from(context.config.tick_time_ms) => {
            Err(format!("{work} has taken {ms} ms so far"))
        }
        _ => Ok(()),
    };
    let metrics = &context.metrics;
    vec![
        ("event-loop", moves(&metrics.in_turn, "one turn")),
        ("disk", moves(&metrics.in_log_write, "a write to the log")),
    ]
}

fn readiness(context: &Context) -> Vec<Check> {
    let mut checks = liveness(context);
    let serving = match context.mode() {
        _ if context.is_restored() => Err("a backup was restored, and the server is about to start again"),
        None => Err("this member has no leader, or is still catching up with it"),
        Some("read-only") => Err("this member has no leader, and serves read-only clients alone"),
        Some("leader") if !context.config.quorum.leader_serves => Err("this member leads, and leaderServes=no"),
        Some(_) => Ok(()),
    };
    checks.push(("serving", serving.map_err(str::to_owned)));
    let is_full = context.metrics.disk_is_full.load(Ordering::Relaxed);
    checks.push((
        "disk-space",
        if is_full { Err("the disk is almost full, and writes wait".to_owned()) } else { Ok(()) },
    ));
    checks
}

fn report(name: &str, checks: &[Check], request: &Request) -> Response {
    let passed = checks.iter().all(|(_, result)| result.is_ok());
    if passed && request.query("verbose").is_none() {
        return text(StatusCode::OK, "ok\n");
    }
    let mut lines = String::new();
    for (check, result) in checks {
        // A string takes whatever is written.
        let _ = match result {
            Ok(()) => writeln!(lines, "[+]{check} ok"),
            Err(why) => writeln!(lines, "[-]{check} failed: {why}"),
        };
    }
    let (status, verdict) =
        if passed { (StatusCode::OK, "passed") } else { (StatusCode::SERVICE_UNAVAILABLE, "failed") };
    text(status, format!("{lines}{name} check {verdict}\n"))
}
