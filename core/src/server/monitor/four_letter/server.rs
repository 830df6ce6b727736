//! The `srvr`, `hash`, `crst` and `srst` commands, and the summary lines that `srvr` shares with `stat`.

use std::fmt::Write;
use std::sync::atomic::Ordering;

use crate::server::context::connection_stats::ConnectionStats;
use crate::server::monitor::node_count;
use crate::server::{DISK_FULL_NOTICE, LEADER_SERVES_OFF_NOTICE, ServerContext, VERSION};

pub(crate) fn srvr(context: &ServerContext) -> String {
    heading(context) + &summary(context)
}

/// Returns the first lines of `srvr` and `stat`.
pub(super) fn heading(context: &ServerContext) -> String {
    let notice = if context.is_read_only() { "READ-ONLY mode; serving only read-only clients\n" } else { "" };
    format!("Zookeeper version: {VERSION}\n{notice}")
}

/// Returns the lines shared by `srvr` and `stat`, starting at `Latency`.
pub(super) fn summary(context: &ServerContext) -> String {
    let metrics = &context.metrics;
    let latency = metrics.latency.read();
    let tree = context.shared.tree();
    let sizes = &metrics.proposal_sizes;
    let proposals = match context.mode() {
        Some("leader") => format!("Proposal sizes last/min/max: {}/{}/{}\n", sizes.last(), sizes.min(), sizes.max()),
        _ => String::new(),
    };
    let refuses_sessions = context.mode() == Some("leader") && !context.config.quorum.leader_serves;
    let sessions = if refuses_sessions { LEADER_SERVES_OFF_NOTICE } else { "" };
    let disk = if metrics.disk_is_full.load(Ordering::Relaxed) { DISK_FULL_NOTICE } else { "" };
    format!(
        "Latency min/avg/max: {}/{:?}/{}\nReceived: {}\nSent: {}\nConnections: {}\nOutstanding: {}\nZxid: {}\n\
         Mode: {}\nNode count: {}\n{proposals}{sessions}{disk}",
        latency.min,
        latency.average,
        latency.max,
        metrics.packets_received.get(),
        metrics.packets_sent.get(),
        context.registry.len(),
        context.outstanding.load(Ordering::Relaxed),
        tree.last_zxid(),
        context.mode().unwrap_or("looking"),
        node_count(tree.len()),
    )
}

/// Returns the log of tree digests, for comparing two servers. The output is empty if `digest.enabled` is off.
pub(super) fn hash(context: &ServerContext) -> String {
    if !context.config.digest_enabled {
        return String::new();
    }
    context.shared.tree().digest_log().fold(String::new(), |mut text, (zxid, digest)| {
        let _ = writeln!(text, "{:x}: {digest}", zxid.0);
        text
    })
}

pub(crate) fn crst(context: &ServerContext) -> String {
    for handle in context.registry.all() {
        *handle.stats() = ConnectionStats::default();
    }
    "Connection stats reset.\n".to_owned()
}

pub(crate) fn srst(context: &ServerContext) -> String {
    context.metrics.reset();
    context.shared.counters().reset();
    "Server stats reset.\n".to_owned()
}
