//! Checks real-time order across clients.
//!
//! A write that was acknowledged before another write was sent must have the lower zxid. A sync must cover every write
//! that any client had seen before the sync was sent. A later read of the same client reflects at least the sync's
//! zxid, so the two together are linearizable.

use menagerie_core::wire::Zxid;

use super::history::{ClientHistoryEvent, ConsistencyCheckHistory, ModelRequest};
use super::replay::ModelReplayResult;
use super::{CheckedHistoryOpCounts, ExpectedSyncGuarantee, HistoryViolation, violation};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RealTimeOrderEvent {
    /// The request with this index was sent. It sorts before an acknowledgement with the same timestamp, because the
    /// two may have happened in either order.
    Sent(usize),
    Acknowledged(Zxid),
}

/// A write or a sync from a recorded history, with the zxid that places it in the server's order of transactions.
struct HistoryWriteOrSync<'a> {
    client: &'a str,
    request: &'a ModelRequest,
    /// The zxid of a write's transaction, or the zxid in the reply to a sync.
    at: Zxid,
}

/// Checks the real-time order of all clients' writes and syncs.
///
/// # Errors
/// Returns the first violated invariant.
pub fn check(
    history: &ConsistencyCheckHistory,
    replay: &ModelReplayResult,
    guarantee: ExpectedSyncGuarantee,
    summary: &mut CheckedHistoryOpCounts,
) -> Result<(), HistoryViolation> {
    let (mut timeline, mut requests) = (Vec::new(), Vec::new());
    for log in &history.clients {
        let mut session = 0;
        let mut syncs = std::collections::BTreeMap::new();
        for entry in &log.entries {
            match &entry.event {
                ClientHistoryEvent::Connected { session: new_session } => session = *new_session,
                ClientHistoryEvent::Request { xid, request: request @ ModelRequest::Sync { .. } } => {
                    syncs.insert(*xid, (entry.at, request));
                }
                ClientHistoryEvent::Request { xid, request } if request.is_write() => {
                    if let Some((at, _)) = replay.writes.get(&(session, *xid)) {
                        timeline.push((entry.at, RealTimeOrderEvent::Sent(requests.len())));
                        requests.push(HistoryWriteOrSync { client: &log.name, request, at: *at });
                    }
                }
                ClientHistoryEvent::Response { xid, zxid, .. } => {
                    if guarantee == ExpectedSyncGuarantee::Linearizable || replay.writes.contains_key(&(session, *xid))
                    {
                        timeline.push((entry.at, RealTimeOrderEvent::Acknowledged(*zxid)));
                    }
                    if let Some((sent_at, request)) = syncs.remove(xid) {
                        summary.syncs += 1;
                        timeline.push((sent_at, RealTimeOrderEvent::Sent(requests.len())));
                        requests.push(HistoryWriteOrSync { client: &log.name, request, at: *zxid });
                    }
                }
                // An event without a zxid carries -1, which constrains nothing.
                ClientHistoryEvent::WatchEvent { zxid, .. } if guarantee == ExpectedSyncGuarantee::Linearizable => {
                    timeline.push((entry.at, RealTimeOrderEvent::Acknowledged(*zxid)));
                }
                ClientHistoryEvent::Disconnected => syncs.clear(),
                _ => {}
            }
        }
    }
    timeline.sort_unstable();
    let mut acknowledged = Zxid::ZERO;
    for (_, event) in timeline {
        match event {
            RealTimeOrderEvent::Acknowledged(zxid) => acknowledged = acknowledged.max(zxid),
            RealTimeOrderEvent::Sent(ordered) => check_order(&requests[ordered], acknowledged, guarantee)?,
        }
    }
    Ok(())
}

fn check_order(
    ordered: &HistoryWriteOrSync<'_>,
    acknowledged: Zxid,
    guarantee: ExpectedSyncGuarantee,
) -> Result<(), HistoryViolation> {
    let HistoryWriteOrSync { client, request, at } = ordered;
    let is_sync = matches!(request, ModelRequest::Sync { .. });
    if *at > acknowledged || (is_sync && *at == acknowledged) {
        return Ok(());
    }
    if is_sync && guarantee == ExpectedSyncGuarantee::WithinEpoch && at.epoch() < acknowledged.epoch() {
        return Ok(());
    }
    let invariant = if is_sync { "sync covers acknowledged writes" } else { "writes are linearizable" };
    violation(
        invariant,
        format!("{client}: {request:?} has zxid {at}, but was sent after {acknowledged} was acknowledged"),
    )
}
