//! `/metrics`: the `mntr` values under ZooKeeper's Prometheus names, plus Menagerie's own metrics.

mod process;
mod text;
mod window;

use std::collections::BTreeMap;

use hyper::StatusCode;

use super::replica_query;
use super::response::{HttpResponse, response};
use crate::nonpoison::Mutex;
use crate::server::telemetry::metrics::{Histogram, OpCodeMetricGroup, ServerMetrics};
use crate::server::{ServerContext, ZabRole, monitor};
use text::PrometheusEncoder;
use window::QuantileWindow;

/// The Prometheus exporter, with the state kept between scrapes.
#[derive(Default)]
pub(super) struct PrometheusExporter {
    /// Server start time, in seconds since the Unix epoch.
    started_s: u64,
    windows: Mutex<BTreeMap<&'static str, QuantileWindow>>,
    /// The quantile windows of the per-namespace and per-follower summaries, by metric name and value of the `key`
    /// label.
    keyed_windows: Mutex<BTreeMap<(&'static str, String), QuantileWindow>>,
}

impl PrometheusExporter {
    pub(super) fn new(context: &ServerContext) -> Self {
        let now = context.clock.now();
        let started_s = (now.wall_ms as u64).saturating_sub(now.monotonic_ms) / 1000;
        PrometheusExporter { started_s, ..PrometheusExporter::default() }
    }

    /// Renders all metrics. Works without a quorum.
    pub(super) async fn scrape(&self, context: &ServerContext) -> HttpResponse {
        let learner_stats = replica_query::learner_stats(context).await;
        let mut text = PrometheusEncoder::default();
        for (name, value) in monitor::gauges(context) {
            text.gauge(name, name, value);
        }
        for (name, value) in learner_stats.iter().flat_map(|stats| monitor::leader_metrics(context, stats)) {
            text.gauge(name, name, value);
        }
        for (name, value) in monitor::counters(context).into_iter().chain(backups(&context.metrics)) {
            text.counter(name, name, value);
        }
        self.summaries(&mut text, context);
        self.keyed_summaries(&mut text, context);
        labelled_metrics(&mut text, context);
        menagerie_metrics(&mut text, context);
        histograms(&mut text, &context.metrics);
        process::write(&mut text, self.started_s);
        response(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text.finish())
    }

    fn summaries(&self, text: &mut PrometheusEncoder, context: &ServerContext) {
        let mut windows = self.windows.lock();
        let now_ms = context.clock.monotonic_ms();
        let medians = monitor::summaries(&context.metrics).map(|named| (named, &[0.5][..]));
        let tails = monitor::distributions(&context.metrics).map(|named| (named, &[0.5, 0.9, 0.99][..]));
        for ((name, measured), quantiles) in medians.into_iter().chain(tails) {
            let recent = windows.entry(name).or_default().recent(measured.counts(), now_ms);
            text.summary(name, quantiles, &recent, measured.read());
        }
    }

    /// Writes the summaries by namespace and by follower, and drops the windows of the keys that no longer exist.
    fn keyed_summaries(&self, text: &mut PrometheusEncoder, context: &ServerContext) {
        let (tracker, now_ms) = (&context.metrics.activity, context.clock.monotonic_ms());
        let (namespaces, learners) = (tracker.namespaces.all(), tracker.timeline.learners(now_ms));
        let mut windows = self.keyed_windows.lock();
        let mut earlier = std::mem::take(&mut *windows);
        let mut write = |name: &'static str, quantiles: &[f64], series: Vec<(String, &Histogram)>| {
            text.family(name, "summary", name);
            for (key, measured) in series {
                let key = (name, key);
                let mut window = earlier.remove(&key).unwrap_or_default();
                let recent = window.recent(measured.counts(), now_ms);
                text.summary_series(name, Some(&key.1), quantiles, &recent, measured.read());
                windows.insert(key, window);
            }
        };
        write("read_per_namespace", &[0.5], namespaces.iter().map(|(key, it)| (key.clone(), &it.reads)).collect());
        write("write_per_namespace", &[0.5], namespaces.iter().map(|(key, it)| (key.clone(), &it.writes)).collect());
        let followers = learners.iter().filter(|(learner, _)| !learner.is_observer);
        write("ack_latency", &[0.5, 0.9, 0.99], followers.map(|(it, acks)| (it.id.to_string(), &**acks)).collect());
    }
}

/// Writes the counters and gauges by operation, namespace and learner.
fn labelled_metrics(text: &mut PrometheusEncoder, context: &ServerContext) {
    let tracker = &context.metrics.activity;
    let ops = || OpCodeMetricGroup::ALL.iter().copied().filter(|op| *op != OpCodeMetricGroup::WatchEvent);
    text.labelled(
        ("menagerie_requests_total", "counter", "op"),
        "Requests answered.",
        ops().map(|op| (op.name(), tracker.count(op))),
    );
    text.labelled(
        ("menagerie_request_seconds_total", "counter", "op"),
        "Total latency of the requests answered.",
        ops().map(|op| (op.name(), tracker.latency_ms(op) as f64 / 1000.0)),
    );
    text.labelled(
        ("menagerie_watch_events_per_namespace_total", "counter", "key"),
        "Watch events sent, estimated from a sample.",
        tracker.namespaces.all().into_iter().map(|(key, traffic)| (key, traffic.watch_events.get())),
    );
    let quotas = monitor::namespaces::quotas(context);
    for (index, name) in monitor::namespaces::QUOTA_GAUGES.into_iter().enumerate() {
        text.labelled((name, "gauge", "key"), name, quotas.iter().map(|(key, values)| (key, values[index])));
    }
    let learners = tracker.timeline.learners(context.clock.monotonic_ms());
    text.labelled(
        ("menagerie_learner_lag_transactions", "gauge", "member"),
        "Proposals that a learner has not acknowledged.",
        learners.iter().map(|(learner, _)| (learner.id, learner.lag_txns)),
    );
    text.labelled(
        ("menagerie_learner_lag_seconds", "gauge", "member"),
        "Age of the oldest proposal that a learner has not acknowledged.",
        learners.iter().map(|(learner, _)| (learner.id, learner.lag_ms as f64 / 1000.0)),
    );
}

fn backups(ServerMetrics { backups, .. }: &ServerMetrics) -> [(&'static str, u64); 4] {
    [
        ("snapshot_error_count", backups.snapshots_failed.get()),
        ("snapshot_rate_limited_count", backups.snapshots_limited.get()),
        ("restore_error_count", backups.restores_failed.get()),
        ("restore_rate_limited_count", backups.restores_limited.get()),
    ]
}

fn menagerie_metrics(text: &mut PrometheusEncoder, context: &ServerContext) {
    let (role, metrics) = (*context.roles.borrow(), &context.metrics);
    let zxid = context.shared.tree().last_zxid();
    text.version("menagerie_build_info", env!("CARGO_PKG_VERSION"));
    let (has_leader, is_leader) =
        (u8::from(role != ZabRole::Looking), u8::from(matches!(role, ZabRole::Leading { .. })));
    text.gauge("menagerie_has_leader", "1 if this member is the leader or is in sync with a leader.", has_leader);
    text.gauge("menagerie_is_leader", "1 if this member is the leader.", is_leader);
    text.counter(
        "menagerie_leader_changes_total",
        "Number of times this member has started serving with a leader.",
        metrics.ensemble.unavailable_time.read().count,
    );
    // The zxid is split because a Prometheus sample (`f64`) cannot represent all 64 bits.
    text.gauge("menagerie_zxid_epoch", "The epoch of the last transaction applied.", zxid.epoch());
    text.gauge("menagerie_zxid_counter", "The counter of the last transaction applied.", zxid.counter());
    text.counter(
        "menagerie_slow_fsyncs_total",
        "Transaction log fsyncs that exceeded fsync.warningthresholdms.",
        metrics.slow_syncs.get(),
    );
    let now_ms = context.clock.monotonic_ms();
    text.gauge(
        "menagerie_iteration_in_progress_seconds",
        "How long the current event-loop iteration has been running, or 0.",
        metrics.in_iteration.elapsed_ms(now_ms) as f64 / 1000.0,
    );
    text.gauge(
        "menagerie_file_operation_in_progress_seconds",
        "How long the current short file operation, such as an epoch write, has been running, or 0.",
        metrics.in_file_operation.elapsed_ms(now_ms) as f64 / 1000.0,
    );
    for (name, value) in monitor::own_counters(context) {
        text.counter(&format!("menagerie_{name}_total"), &format!("As zk_menagerie_{name} in mntr."), value);
    }
    for (name, value) in monitor::own_gauges(context) {
        text.gauge(&format!("menagerie_{name}"), &format!("As zk_menagerie_{name} in mntr."), value);
    }
}

/// Writes the latency histograms. Unlike summaries, histograms can be aggregated across members.
fn histograms(text: &mut PrometheusEncoder, metrics: &ServerMetrics) {
    const MS: u64 = 1000;
    let ensemble = &metrics.ensemble;
    for (name, help, measured, unit_us) in [
        ("menagerie_read_seconds", "Read latency, from arrival to reply.", &metrics.read_latency, MS),
        ("menagerie_write_seconds", "Write latency, from arrival to reply.", &metrics.update_latency, MS),
        ("menagerie_fsync_seconds", "Duration of transaction log fsyncs.", &metrics.fsync_time_us, 1),
        ("menagerie_commit_seconds", "Time from proposal to commit at the leader.", &ensemble.commit_time, MS),
        ("menagerie_leaderless_seconds", "Duration of periods without a leader.", &ensemble.unavailable_time, MS),
        ("menagerie_snapshot_seconds", "Time taken to write a snapshot.", &metrics.snapshot_time, MS),
    ] {
        text.histogram(name, help, measured, unit_us);
    }
}
