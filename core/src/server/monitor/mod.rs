//! Metrics by exported name, and the `mntr` command, which prints one `zk_name<TAB>value` per line. Names and order
//! match ZooKeeper's.
//!
//! ZooKeeper metrics that do not apply to Menagerie are omitted rather than faked; the book's page on four-letter words
//! lists them. Menagerie's own metrics start with `zk_menagerie_` and come last.

pub(super) mod activity;
#[cfg(feature = "tls")]
pub(super) mod certificates;
pub(crate) mod four_letter;
mod locks;
pub(crate) mod namespaces;
pub(crate) mod report;

use std::fmt::Write;
use std::sync::atomic::Ordering;

use super::context::client_tls::ClientTlsAcceptor;
use super::context::registry::ConnectionHandle;
use super::mailbox::EventLoopInput;
use super::telemetry::metrics::{Histogram, MetricSummaryValues, OpCodeMetricGroup, ServerMetrics};
use super::{ServerContext, VERSION};
use crate::replica::TreeIntegrityStatus;
use crate::zab::{AggregateLearnerStats, ZabRole};

/// Returns the `mntr` output, or `None` if the server is stopping.
pub(super) async fn mntr(context: &ServerContext) -> Option<String> {
    let learner_stats =
        if context.config.is_distributed() { context.query(EventLoopInput::GetLearnerStats).await? } else { None };
    Some(text(context, learner_stats.as_ref()))
}

pub(super) fn text(context: &ServerContext, learner_stats: Option<&AggregateLearnerStats>) -> String {
    let mut text = String::new();
    line(&mut text, "", "version", VERSION);
    line(&mut text, "", "server_state", context.mode().unwrap_or("looking"));
    if let Some(state) = peer_state(context) {
        line(&mut text, "", "peer_state", state);
    }
    for (name, value) in gauges(context) {
        line(&mut text, "", name, value);
    }
    for (name, value) in learner_stats.into_iter().flat_map(|stats| leader_metrics(context, stats)) {
        line(&mut text, "", name, value);
    }
    for (namespace, values) in namespaces::quotas(context) {
        for (name, value) in namespaces::QUOTA_GAUGES.into_iter().zip(values) {
            line(&mut text, &format!("{namespace}_"), name, value);
        }
    }
    for (name, value) in counters(context) {
        line(&mut text, "", name, value);
    }
    for (name, summary) in summaries(&context.metrics) {
        write_summary(&mut text, name, summary.read());
    }
    for (name, distribution) in distributions(&context.metrics) {
        write_distribution(&mut text, name, distribution);
    }
    for (namespace, traffic) in context.metrics.activity.namespaces.all() {
        write_summary(&mut text, &format!("{namespace}_write_per_namespace"), traffic.writes.read());
        write_summary(&mut text, &format!("{namespace}_read_per_namespace"), traffic.reads.read());
    }
    let learners = context.metrics.activity.timeline.learners(context.clock.monotonic_ms());
    for (follower, ack_latency) in learners.iter().filter(|(learner, _)| !learner.is_observer) {
        write_distribution(&mut text, &format!("{}_ack_latency", follower.id), ack_latency);
    }
    for (name, value) in own_gauges(context).chain(own_counters(context)) {
        line(&mut text, "menagerie_", name, value);
    }
    text
}

/// Returns the `zk_peer_state` value, or `None` for a standalone server.
fn peer_state(context: &ServerContext) -> Option<&'static str> {
    let role = context.config.is_distributed().then(|| *context.roles.borrow())?;
    Some(match role {
        ZabRole::Looking => "looking - election",
        ZabRole::Leading { .. } => "leading - broadcast",
        ZabRole::Following { .. } => "following - broadcast",
        ZabRole::Observing { .. } => "observing - broadcast",
    })
}

fn line(text: &mut String, prefix: &str, name: &str, value: impl std::fmt::Display) {
    // Writing to a `String` cannot fail.
    let _ = writeln!(text, "zk_{prefix}{name}\t{value}");
}

fn write_summary(text: &mut String, name: &str, summary: MetricSummaryValues) {
    line(text, "avg_", name, format_args!("{:?}", summary.average));
    line(text, "min_", name, summary.min);
    line(text, "max_", name, summary.max);
    line(text, "cnt_", name, summary.count);
    line(text, "sum_", name, summary.sum);
}

fn write_distribution(text: &mut String, name: &str, distribution: &Histogram) {
    write_summary(text, name, distribution.read());
    let prefixes = ["p50_", "p95_", "p99_", "p999_"].into_iter();
    for (prefix, value) in prefixes.zip(distribution.percentiles([0.5, 0.95, 0.99, 0.999])) {
        line(text, prefix, name, value);
    }
}

pub(super) fn gauges(context: &ServerContext) -> Vec<(&'static str, String)> {
    let metrics = &context.metrics;
    let latency = metrics.latency.read();
    let watch_count = context.shared.watches().len();
    let (open_files, max_files) = file_descriptors();
    let voters = context.config.is_distributed().then(|| context.members().participant_count());
    let tree = context.shared.tree();
    let values = [
        ("ephemerals_count", Some(tree.ephemeral_count().to_string())),
        ("num_alive_connections", Some(context.registry.len().to_string())),
        ("avg_latency", Some(format!("{:?}", latency.average))),
        ("outstanding_requests", Some(context.outstanding.load(Ordering::Relaxed).to_string())),
        ("znode_count", Some(node_count(tree.len()).to_string())),
        ("global_sessions", Some(context.shared.session_count().to_string())),
        ("last_client_response_size", Some(metrics.response_sizes.last().to_string())),
        ("packets_sent", Some(metrics.packets_sent.get().to_string())),
        ("packets_received", Some(metrics.packets_received.get().to_string())),
        ("max_client_response_size", Some(metrics.response_sizes.max().to_string())),
        ("connection_drop_probability", Some(format!("{:?}", context.connect_requests.drop_probability()))),
        ("watch_count", Some(watch_count.to_string())),
        ("auth_failed_count", Some(metrics.auth_failed.get().to_string())),
        ("min_latency", Some(latency.min.to_string())),
        ("max_file_descriptor_count", max_files.map(|files| files.to_string())),
        ("approximate_data_size", Some(tree.approximate_data_size().to_string())),
        ("open_file_descriptor_count", open_files.map(|files| files.to_string())),
        ("local_sessions", Some(context.shared.local_session_count().to_string())),
        ("uptime", Some(context.clock.monotonic_ms().to_string())),
        ("max_latency", Some(latency.max.to_string())),
        ("outstanding_tls_handshake", Some(context.tls.as_ref().map_or(0, ClientTlsAcceptor::in_progress).to_string())),
        ("min_client_response_size", Some(metrics.response_sizes.min().to_string())),
        ("quorum_size", voters.map(|voters| voters.to_string())),
    ];
    values.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Returns the znode count as ZooKeeper reports it. ZooKeeper stores the root under two names and counts both.
pub(super) fn node_count(nodes: usize) -> usize {
    nodes + 1
}

/// Returns the metrics that only a leader reports.
pub(super) fn leader_metrics(
    context: &ServerContext,
    learner_stats: &AggregateLearnerStats,
) -> [(&'static str, i64); 9] {
    let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let metrics = &context.metrics;
    let since_ms = metrics.role_since_ms.load(Ordering::Relaxed);
    let uptime_ms = context.clock.monotonic_ms().saturating_sub(since_ms);
    [
        ("learners", count(learner_stats.learners)),
        ("synced_followers", count(learner_stats.synced_followers)),
        ("synced_non_voting_followers", count(learner_stats.synced_non_voters)),
        ("synced_observers", count(learner_stats.synced_observers.len())),
        ("pending_syncs", count(learner_stats.pending_syncs)),
        ("leader_uptime", i64::try_from(uptime_ms).unwrap_or(i64::MAX)),
        ("last_proposal_size", metrics.proposal_sizes.last()),
        ("max_proposal_size", metrics.proposal_sizes.max()),
        ("min_proposal_size", metrics.proposal_sizes.min()),
    ]
}

/// Returns the number of open file descriptors and their limit, from Linux's `/proc`. Each is `None` if unavailable.
pub(super) fn file_descriptors() -> (Option<u64>, Option<u64>) {
    const OPEN: &str = "/proc/self/fd";
    // Since Linux 6.2 the directory's size is the descriptor count, which avoids listing it.
    let from_size = std::fs::metadata(OPEN).ok().map(|folder| folder.len()).filter(|open| *open > 0);
    let open = from_size.or_else(|| Some(std::fs::read_dir(OPEN).ok()?.count() as u64));
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let limit = limits.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
    (open, limit.and_then(|limit| limit.parse().ok()))
}

pub(super) fn counters(context: &ServerContext) -> [(&'static str, u64); 30] {
    let metrics = &context.metrics;
    let counters = context.shared.counters();
    [
        ("proposal_count", metrics.ensemble.proposals.get()),
        ("watch_bytes", metrics.watch_bytes.get()),
        ("throttled_ops", metrics.throttled_ops.get()),
        ("stale_requests_dropped", metrics.stale_requests_dropped.get()),
        ("large_requests_rejected", metrics.large_requests_rejected.get()),
        ("connection_rejected", metrics.connections_rejected.get()),
        ("sessionless_connections_expired", metrics.sessionless_expired.get()),
        ("looking_count", metrics.ensemble.elections_begun.get()),
        ("stale_requests", metrics.stale_requests.get()),
        ("connection_drop_count", metrics.connections_dropped.get()),
        ("learner_proposal_received_count", metrics.ensemble.proposals_received.get()),
        ("digest_mismatches_count", counters.digest_mismatches()),
        ("bytes_received_count", metrics.bytes_received.get()),
        ("request_throttle_wait_count", metrics.throttle_waits.get()),
        ("ensemble_auth_success", metrics.ensemble_auth_success.get()),
        ("prep_processor_request_queued", metrics.replica_requests.get()),
        ("learner_commit_received_count", metrics.ensemble.commits_received.get()),
        ("stale_replies", metrics.stale_replies.get()),
        ("connection_request_count", metrics.connection_requests.get()),
        ("response_bytes", metrics.response_bytes.get()),
        ("ensemble_auth_fail", metrics.ensemble_auth_fail.get()),
        ("diff_count", metrics.diffs_sent.get()),
        ("snap_count", metrics.snapshots_sent.get()),
        ("unrecoverable_error_count", metrics.unrecoverable_errors.get()),
        ("unsuccessful_handshake", metrics.tls_handshakes_failed.get()),
        ("commit_count", metrics.ensemble.commits.get()),
        ("stale_sessions_expired", counters.expired_sessions()),
        ("sync_processor_request_queued", metrics.disk_entries.get()),
        ("ensemble_auth_skip", metrics.ensemble_auth_skip.get()),
        ("tls_handshake_exceeded", metrics.tls_handshakes_exceeded.get()),
    ]
}

pub(super) fn summaries(metrics: &ServerMetrics) -> [(&'static str, &Histogram); 19] {
    [
        ("leader_unavailable_time", &metrics.ensemble.leader_unavailable_time),
        ("node_created_watch_count", &metrics.watchers_notified.created),
        ("connection_token_deficit", &metrics.token_deficit),
        ("node_deleted_watch_count", &metrics.watchers_notified.deleted),
        ("sync_processor_queue_size", &metrics.disk_queue_size),
        ("follower_sync_time", &metrics.ensemble.follower_sync_time),
        ("prep_processor_queue_size", &metrics.replica_queue_size),
        ("fsynctime", &metrics.fsync_time),
        ("snapshottime", &metrics.snapshot_time),
        ("unavailable_time", &metrics.ensemble.unavailable_time),
        ("startup_txns_loaded", &metrics.recovered_txns),
        ("prep_process_time", &metrics.replica_process_time),
        ("dbinittime", &metrics.recovery_time),
        ("election_time", &metrics.ensemble.election_time),
        ("sync_processor_batch_size", &metrics.disk_batch_size),
        ("node_children_watch_count", &metrics.watchers_notified.children),
        ("observer_sync_time", &metrics.ensemble.observer_sync_time),
        ("node_changed_watch_count", &metrics.watchers_notified.changed),
        ("sync_process_time", &metrics.disk_append_time),
    ]
}

pub(super) fn distributions(metrics: &ServerMetrics) -> [(&'static str, &Histogram); 10] {
    [
        ("prep_processor_queue_time_ms", &metrics.replica_queue_time),
        ("updatelatency", &metrics.update_latency),
        ("request_throttle_queue_time_ms", &metrics.throttle_time),
        ("readlatency", &metrics.read_latency),
        ("quorum_ack_latency", &metrics.ensemble.commit_time),
        ("proposal_latency", &metrics.ensemble.proposal_latency),
        ("sync_processor_queue_and_flush_time_ms", &metrics.disk_queue_and_flush_time),
        ("propagation_latency", &metrics.activity.timeline.propagation_latency),
        ("sync_processor_queue_time_ms", &metrics.disk_queue_time),
        ("sync_processor_queue_flush_time_ms", &metrics.disk_flush_time),
    ]
}

/// Returns the gauges that ZooKeeper does not have. A data size limit of 0 means no limit.
pub(super) fn own_gauges(context: &ServerContext) -> impl Iterator<Item = (&'static str, u64)> {
    let gauges = [
        ("data_size_limit_bytes", context.config.data_size_limit_kb.unwrap_or(0).saturating_mul(1024)),
        ("disk_full", context.metrics.disk_is_full.load(Ordering::Relaxed).into()),
        ("guessable_sessions", context.shared.guessable_session_count() as u64),
        ("fsync_in_progress_ms", context.metrics.in_log_write.elapsed_ms(context.clock.monotonic_ms())),
        ("tree_disputed", (context.shared.tree_status() == TreeIntegrityStatus::Disputed).into()),
        ("scrub_unrepaired", context.metrics.scrub.is_damaged.load(Ordering::Relaxed).into()),
        ("startup_damage", context.metrics.startup_damage.load(Ordering::Relaxed).into()),
    ];
    let expiry_s = context.metrics.certificate_expiry_s.load(Ordering::Relaxed);
    let expiry = (expiry_s > 0).then_some(("certificate_expiry_timestamp_seconds", expiry_s));
    let space =
        context.metrics.disk_space().map(|(free, total)| [("disk_free_bytes", free), ("disk_total_bytes", total)]);
    gauges.into_iter().chain(space.into_iter().flatten()).chain(expiry).chain(queues(context))
}

/// Returns the counters that ZooKeeper does not have.
pub(super) fn own_counters(context: &ServerContext) -> [(&'static str, u64); 11] {
    let scrub = &context.metrics.scrub;
    [
        ("data_size_limit_refusals", context.shared.counters().data_limit_refusals()),
        ("low_space_purges", context.metrics.low_space_purges.get()),
        ("slow_requests", context.metrics.activity.slow_requests.get()),
        ("slow_readers_closed", context.metrics.slow_readers_closed.get()),
        ("watch_events", context.metrics.activity.count(OpCodeMetricGroup::WatchEvent)),
        ("held_proposals", context.metrics.held_proposals.get()),
        ("tree_outvoted", context.shared.counters().outvoted()),
        ("scrub_passes", scrub.passes.get()),
        ("scrub_bytes", scrub.bytes.get()),
        ("scrub_damage_found", scrub.damage_found.get()),
        ("scrub_repairs", scrub.repairs.get()),
    ]
}

/// Returns whether backpressure has paused reads on a connection that has a session.
fn is_backpressured(handle: &ConnectionHandle) -> bool {
    handle.session.load(Ordering::Relaxed) != 0 && !handle.reading.load(Ordering::Relaxed)
}

/// Returns Menagerie's own metrics: queue depths, event-loop maxima and backpressure counts, roughly in the order in
/// which a request and its reply pass through the server.
pub(super) fn queues(context: &ServerContext) -> [(&'static str, u64); 13] {
    let handles = context.registry.all();
    let sum = |of: &dyn Fn(&ConnectionHandle) -> usize| -> u64 { handles.iter().map(|handle| of(handle) as u64).sum() };
    let metrics = &context.metrics;
    [
        ("input_bytes", sum(&|handle| handle.input_bytes.load(Ordering::Relaxed))),
        ("pipeline_requests", sum(&|handle| handle.pending_requests.load(Ordering::Relaxed))),
        ("pipeline_bytes", sum(&|handle| handle.pending_bytes.load(Ordering::Relaxed))),
        ("connections_not_read", sum(&|handle| usize::from(is_backpressured(handle)))),
        ("member_queue_requests", metrics.replica_queue.load(Ordering::Relaxed) as u64),
        ("max_iteration_ms", metrics.iteration_time.read().max),
        ("max_iteration_work", metrics.iteration_work.read().max),
        ("disk_queue_entries", metrics.disk_queue.load(Ordering::Relaxed) as u64),
        ("outgoing_queue_packets", sum(&|handle| handle.queued().0)),
        ("outgoing_queue_bytes", sum(&|handle| handle.queued().1)),
        ("outgoing_queue_max_bytes", handles.iter().map(|handle| handle.queued().1 as u64).max().unwrap_or(0)),
        ("connections_write_blocked", sum(&|handle| usize::from(handle.writing.load(Ordering::Relaxed)))),
        ("client_watches_max_bytes", context.shared.watches().max_client_bytes() as u64),
    ]
}
