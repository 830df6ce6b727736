//! Admin commands that report one server's configuration, files and statistics.

use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use hyper::StatusCode;
use serde_json::{Value, json};

use super::output::{AdminError, AdminResult, block_on, merged};
use crate::server::admin::replica_query;
use crate::server::config::directories::disk;
use crate::server::monitor::four_letter::environment::{self, directory_size};
use crate::server::monitor::{self, four_letter};
use crate::server::telemetry::metrics::MessageSizeStats;
use crate::server::{ServerContext, VERSION};
use crate::storage;
use crate::wire::Id;
use crate::wire::txn::DIGEST_VERSION;

pub(super) fn is_read_only(context: &ServerContext) -> Value {
    json!({ "read_only": context.is_read_only() })
}

pub(super) fn configuration(context: &ServerContext) -> Value {
    let config = &context.config;
    json!({
        "client_port": context.address.as_ref().map_or(-1, |address| i32::from(address.borrow().port())),
        "data_dir": context.snapshot_dir.to_string_lossy(),
        "data_log_dir": context.log_dir.to_string_lossy(),
        "tick_time": config.tick_time_ms,
        "max_client_cnxns": config.max_client_cnxns,
        "min_session_timeout": config.min_session_timeout_ms,
        "max_session_timeout": config.max_session_timeout_ms,
        "server_id": config.server_id.unwrap_or(0),
        "client_port_listen_backlog": config.client_port_listen_backlog.map_or(-1, i64::from),
    })
}

pub(super) fn initial_configuration(context: &ServerContext) -> Value {
    let settings = context.config.admin.displayed_settings.iter();
    json!({ "initial_configuration": settings.flat_map(|(key, value)| [key, "=", value, "\n"]).collect::<String>() })
}

pub(super) fn system_properties(context: &ServerContext) -> Value {
    let settings = context.config.admin.displayed_settings.iter();
    merged(settings.map(|(key, value)| (format!("zookeeper.{key}"), value.as_str())).collect(), environment())
}

pub(super) fn environment() -> Value {
    environment::properties().collect()
}

pub(super) fn dirs(context: &ServerContext) -> Value {
    json!({ "datadir_size": directory_size(&context.snapshot_dir), "logdir_size": directory_size(&context.log_dir) })
}

pub(super) fn last_snapshot(context: &ServerContext) -> AdminResult {
    let newest = storage::snapshot_files(disk().as_ref(), &context.snapshot_dir).map_err(AdminError::failed)?.pop();
    let written =
        newest.as_ref().and_then(|file| file.path.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok());
    let zxid = newest.map_or(-1, |file| file.zxid.0);
    Ok(json!({ "zxid": format!("{zxid:x}"), "timestamp": written.map_or(-1, |written| written.as_secs() as i64) }))
}

pub(super) fn hash(context: &ServerContext) -> Value {
    let log: Vec<_> = context.shared.tree().digest_log().filter(|_| context.config.digest_enabled).collect();
    let digests =
        log.iter().map(|(zxid, digest)| json!({ "zxid": zxid.0, "digest": digest, "digest_version": DIGEST_VERSION }));
    json!({ "digests": digests.collect::<Value>() })
}

pub(super) fn trace_mask(context: &ServerContext) -> Value {
    json!({ "tracemask": context.trace_mask.load(Ordering::Relaxed) })
}

pub(super) fn set_trace_mask(context: &ServerContext, mask: Option<String>) -> AdminResult {
    const MISSING_MASK_ERROR: &str = "setTraceMask requires long traceMask argument";
    let mask = mask.ok_or_else(|| AdminError::new(StatusCode::OK, MISSING_MASK_ERROR))?;
    let mask =
        mask.parse().map_err(|_| AdminError::new(StatusCode::OK, format!("{MISSING_MASK_ERROR}, got {mask}")))?;
    context.trace_mask.store(mask, Ordering::Relaxed);
    Ok(trace_mask(context))
}

/// Returns the `mntr` output as a JSON object.
pub(super) fn monitor(context: &ServerContext) -> Value {
    let text = monitor::text(context, block_on(replica_query::learner_stats(context)).as_ref());
    let lines = text.lines().filter_map(|line| line.strip_prefix("zk_")?.split_once('\t'));
    lines.map(|(name, value)| (name, value.parse().map_or_else(|_| value.into(), Value::Number))).collect()
}

/// Returns this server's `MemberReport` (role, load, heaviest clients and paths), with nothing hidden.
pub(super) fn report(context: &ServerContext) -> AdminResult {
    let report = monitor::report::build(context, &context.shared.tree(), &[Id::new("super", "")], true);
    serde_json::to_value(report).map_err(AdminError::failed)
}

pub(super) fn reset(context: &ServerContext) -> Value {
    four_letter::server::srst(context);
    json!({})
}

pub(super) fn server_stats(context: &ServerContext) -> Value {
    let (metrics, latency) = (&context.metrics, context.metrics.latency.read());
    let (zxid, znodes) = {
        let tree = context.shared.tree();
        (tree.last_zxid(), tree.len())
    };
    let stats = json!({
        "packets_sent": metrics.packets_sent.get(),
        "packets_received": metrics.packets_received.get(),
        "fsync_threshold_exceed_count": metrics.slow_syncs.get(),
        "client_response_stats": sizes(&metrics.response_sizes),
        "provider_null": false,
        "server_state": context.mode(),
        "outstanding_requests": context.outstanding.load(Ordering::Relaxed),
        "min_latency": latency.min,
        "avg_latency": latency.average,
        "max_latency": latency.max,
        "data_dir_size": directory_size(&context.snapshot_dir),
        "log_dir_size": directory_size(&context.log_dir),
        "last_processed_zxid": zxid.0,
        "num_alive_client_connections": context.registry.len(),
        "uptime": context.clock.monotonic_ms(),
        "auth_failed_count": metrics.auth_failed.get(),
    });
    let mut fields = json!({
        "version": VERSION,
        "read_only": context.is_read_only(),
        "server_stats": stats,
        "client_response": sizes(&metrics.response_sizes),
        "node_count": monitor::node_count(znodes),
    });
    if context.mode() == Some("leader") {
        fields["proposal_stats"] = sizes(&metrics.proposal_sizes);
    }
    fields
}

fn sizes(sizes: &MessageSizeStats) -> Value {
    json!({ "last_buffer_size": sizes.last(), "min_buffer_size": sizes.min(), "max_buffer_size": sizes.max() })
}
