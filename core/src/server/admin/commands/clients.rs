//! Admin commands that report on client connections, sessions and watches.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use super::output::{AdminResult, block_on, merged, query};
use super::server::server_stats;
use crate::server::ServerContext;
use crate::server::context::registry::ConnectionHandle;
use crate::server::mailbox::EventLoopInput;
use crate::server::monitor::four_letter::{self, dump, watches};

pub(super) fn stats(context: &ServerContext) -> Value {
    merged(server_stats(context), connections(context, false))
}

pub(super) fn connections(context: &ServerContext, with_sessions: bool) -> Value {
    let handles = context.registry.all();
    let list = |is_tls| -> Value {
        let selected = handles.iter().filter(|handle| handle.is_tls == is_tls);
        selected.map(|handle| connection(handle, with_sessions)).collect()
    };
    Value::from_iter([("connections", list(false)), ("secure_connections", list(true))])
}

fn connection(handle: &ConnectionHandle, with_session: bool) -> Value {
    let stats = handle.stats();
    let brief = json!({
        "remote_socket_address": handle.remote.to_string(),
        "interest_ops": four_letter::connections::interest(handle),
        "outstanding_requests": handle.pending_requests.load(Ordering::Relaxed),
        "packets_received": stats.received,
        "packets_sent": stats.sent,
    });
    if !with_session {
        return brief;
    }
    let session = json!({
        "session_id": handle.session.load(Ordering::Relaxed),
        "last_operation": stats.last_op,
        "established": handle.established_ms,
        "session_timeout": handle.timeout_ms.load(Ordering::Relaxed),
        "last_cxid": stats.last_cxid,
        "last_zxid": stats.last_zxid.0,
        "last_response_time": stats.last_response_ms,
        "last_latency": stats.last_latency_ms,
        "min_latency": stats.min_latency_ms(),
        "avg_latency": stats.average_latency_ms(),
        "max_latency": stats.max_latency_ms,
    });
    merged(brief, session)
}

pub(super) fn reset(context: &ServerContext) -> Value {
    four_letter::server::crst(context);
    json!({})
}

/// Lists session expiry times and ephemeral znodes. A follower or observer lists expiry times only for its own local
/// sessions, because the leader tracks the global ones.
pub(super) fn dump(context: &ServerContext) -> AdminResult {
    let global = query(context, EventLoopInput::GetSessionExpiries)?;
    let local = query(context, EventLoopInput::GetLocalSessionExpiries)?;
    let mut expiries: BTreeMap<u64, Vec<i64>> = BTreeMap::new();
    for (due_ms, sessions) in global.into_iter().chain(local) {
        expiries.entry(due_ms).or_default().extend(sessions);
    }
    let owners: Vec<i64> = context.shared.tree().sessions_with_ephemerals().collect();
    let with_paths = |session: i64| {
        let mut paths = Vec::new();
        block_on(dump::for_each_ephemeral(|| context.shared.tree(), session, |path| paths.push(Value::from(path))));
        (session.to_string(), paths)
    };
    Ok(Value::from_iter([
        ("expiry_time_to_session_ids", json!(expiries)),
        ("session_id_to_ephemeral_paths", owners.into_iter().map(with_paths).collect()),
    ]))
}

pub(super) fn watch_summary(context: &ServerContext) -> Value {
    let (connections, paths, total) = block_on(watches::summary(context));
    json!({ "num_connections": connections, "num_paths": paths, "num_total_watches": total })
}

pub(super) fn watches(context: &ServerContext) -> Value {
    let mut by_session: BTreeMap<i64, Vec<Value>> = BTreeMap::new();
    block_on(watches::for_each_path(context, |path, sessions| {
        for session in sessions {
            by_session.entry(session).or_default().push(path.into());
        }
    }));
    // Move the paths into the result. `json!` would copy them all.
    let by_session: Value = by_session.into_iter().map(|(session, paths)| (session.to_string(), paths)).collect();
    Value::from_iter([("session_id_to_watched_paths", by_session)])
}

pub(super) fn watches_by_path(context: &ServerContext) -> Value {
    let mut by_path = BTreeMap::new();
    block_on(watches::for_each_path(context, |path, mut sessions| {
        sessions.sort_unstable();
        by_path.extend((!sessions.is_empty()).then(|| (path.to_owned(), sessions)));
    }));
    Value::from_iter([("path_to_session_ids", Value::from_iter(by_path))])
}
