//! `/metrics`: the figures of `mntr` under the names that the reference gives them for Prometheus, and our own beside them.

mod process;
mod text;
mod window;

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use hyper::StatusCode;

use super::member;
use super::response::{Response, response};
use crate::server::metrics::Metrics;
use crate::server::{Context, Role, monitor};
use text::Text;
use window::Window;

/// What is kept from one scrape to the next.
pub(super) struct Exporter {
    /// In seconds since the Unix epoch.
    started_s: u64,
    windows: Mutex<BTreeMap<&'static str, Window>>,
}

impl Exporter {
    pub(super) fn new(context: &Context) -> Self {
        let now = context.clock.now();
        Exporter { started_s: (now.wall_ms as u64).saturating_sub(now.monotonic_ms) / 1000, windows: Mutex::default() }
    }

    /// Answers without a quorum, too.
    pub(super) async fn scrape(&self, context: &Context) -> Response {
        let standing = member::standing(context).await;
        let mut text = Text::default();
        for (name, value) in monitor::gauges(context) {
            text.gauge(name, name, value);
        }
        for (name, value) in standing.iter().flat_map(|standing| monitor::leading(context, standing)) {
            text.gauge(name, name, value);
        }
        for (name, value) in monitor::counters(context).into_iter().chain(backups(&context.metrics)) {
            text.counter(name, name, value);
        }
        self.summaries(&mut text, context);
        own(&mut text, context);
        histograms(&mut text, &context.metrics);
        process::write(&mut text, self.started_s);
        response(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text.finish())
    }

    fn summaries(&self, text: &mut Text, context: &Context) {
        let mut windows = self.windows.lock().unwrap_or_else(PoisonError::into_inner);
        let now_ms = context.clock.monotonic_ms();
        let medians = monitor::summaries(&context.metrics).map(|named| (named, &[0.5][..]));
        let tails = monitor::distributions(&context.metrics).map(|named| (named, &[0.5, 0.9, 0.99][..]));
        for ((name, measured), quantiles) in medians.into_iter().chain(tails) {
            let recent = windows.entry(name).or_default().recent(measured.counts(), now_ms);
            text.summary(name, quantiles, &recent, measured.read());
        }
    }
}

fn backups(Metrics { backups, .. }: &Metrics) -> [(&'static str, u64); 4] {
    [
        ("snapshot_error_count", backups.snapshots_failed.get()),
        ("snapshot_rate_limited_count", backups.snapshots_limited.get()),
        ("restore_error_count", backups.restores_failed.get()),
        ("restore_rate_limited_count", backups.restores_limited.get()),
    ]
}

fn own(text: &mut Text, context: &Context) {
    let (role, metrics) = (*context.roles.borrow(), &context.metrics);
    let zxid = context.shared.tree().last_zxid();
    text.version("menagerie_build_info", env!("CARGO_PKG_VERSION"));
    text.gauge(
        "menagerie_has_leader",
        "1 while this member leads, or is up to date with a leader.",
        u8::from(role != Role::Looking),
    );
    text.gauge("menagerie_is_leader", "1 while this member leads.", u8::from(matches!(role, Role::Leading { .. })));
    text.counter(
        "menagerie_leader_changes_total",
        "Times that this member has begun to serve with a leader.",
        metrics.ensemble.unavailable_time.read().count,
    );
    // A whole zxid may have more bits than a sample.
    text.gauge("menagerie_zxid_epoch", "The epoch of the last transaction applied.", zxid.epoch());
    text.gauge("menagerie_zxid_counter", "The counter of the last transaction applied.", zxid.counter());
    text.counter(
        "menagerie_slow_fsyncs_total",
        "Syncs of the log that exceeded fsync.warningthresholdms.",
        metrics.slow_syncs.get(),
    );
    for (name, value) in monitor::queues(context) {
        text.gauge(&format!("menagerie_{name}"), &format!("As zk_menagerie_{name} in mntr."), value);
    }
}

/// Unlike summaries, these can be added up over members.
fn histograms(text: &mut Text, metrics: &Metrics) {
    const MS: u64 = 1000;
    for (name, help, measured, unit_us) in [
        ("menagerie_read_seconds", "Reads, from arrival to reply.", &metrics.read_latency, MS),
        ("menagerie_write_seconds", "Writes, from arrival to reply.", &metrics.update_latency, MS),
        ("menagerie_fsync_seconds", "Syncs of the transaction log.", &metrics.fsync_time_us, 1),
        (
            "menagerie_commit_seconds",
            "Transactions at the leader, from proposed to committed.",
            &metrics.ensemble.commit_time,
            MS,
        ),
        ("menagerie_leaderless_seconds", "Times without a leader.", &metrics.ensemble.unavailable_time, MS),
        ("menagerie_snapshot_seconds", "Snapshots written.", &metrics.snapshot_time, MS),
    ] {
        text.histogram(name, help, measured, unit_us);
    }
}
