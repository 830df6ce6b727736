//! Replays the committed transactions on the model.
//!
//! Each write must be committed at most once and with the model's result, and each read must match the state at the
//! zxid of its reply. Sessions must be unique and end once, and their ephemeral znodes must end with them.

use std::collections::{BTreeMap, BTreeSet};

use menagerie_core::state::session::{PROTECT_MARKER_SESSION, RELEASE_MARKER_SESSION};
use menagerie_core::wire::txn::{Txn, TxnRecord};
use menagerie_core::wire::{ErrorCode, WatchEventType, Zxid};

use super::history::{ClientHistoryEvent, ConsistencyCheckHistory, ModelRequest, ModelResponse};
use super::model::TreeModel;
use super::{HistoryViolation, violation};

/// The session id and xid that identify a request.
pub type SessionIdAndXid = (i64, i32);

/// The results of replaying the committed transactions, against which the clients' logs are checked.
#[derive(Debug, Default)]
pub struct ModelReplayResult {
    /// The zxid and the expected response of each committed write.
    pub writes: BTreeMap<SessionIdAndXid, (Zxid, ModelResponse)>,
    /// The changes of each path, in zxid order.
    pub changes: BTreeMap<String, Vec<(Zxid, WatchEventType)>>,
    /// The zxid at which each closed session ended.
    pub session_ends: BTreeMap<i64, Zxid>,
    has_local_sessions: bool,
    /// The sessions that have a `createSession` transaction, including closed ones.
    global_sessions: BTreeSet<i64>,
}

impl ModelReplayResult {
    /// Returns whether `session` is a local session that no replayed transaction has upgraded.
    pub(super) fn is_local(&self, session: i64) -> bool {
        self.has_local_sessions && !self.global_sessions.contains(&session)
    }
}

#[derive(Debug)]
struct HistoryReadToVerify<'a> {
    zxid: Zxid,
    client: &'a str,
    request: &'a ModelRequest,
    response: &'a ModelResponse,
}

/// Collects all clients' requests, and their completed reads in zxid order.
fn collect_requests(
    history: &ConsistencyCheckHistory,
) -> (BTreeMap<SessionIdAndXid, &ModelRequest>, Vec<HistoryReadToVerify<'_>>) {
    let (mut requests, mut reads) = (BTreeMap::new(), Vec::new());
    for log in &history.clients {
        let mut session = 0;
        for entry in &log.entries {
            match &entry.event {
                ClientHistoryEvent::Connected { session: new_session } => session = *new_session,
                ClientHistoryEvent::Request { xid, request } => {
                    requests.insert((session, *xid), request);
                }
                ClientHistoryEvent::Response { xid, zxid, response } => match requests.get(&(session, *xid)) {
                    Some(request) if !request.is_write() && !matches!(request, ModelRequest::Sync { .. }) => {
                        reads.push(HistoryReadToVerify { zxid: *zxid, client: &log.name, request, response });
                    }
                    _ => {}
                },
                _ => {}
            }
        }
    }
    reads.sort_by_key(|read| read.zxid);
    (requests, reads)
}

/// Replays the committed transactions, and checks each read against the state at its zxid.
///
/// # Errors
/// Returns the first violated invariant.
pub fn replay(history: &ConsistencyCheckHistory) -> Result<ModelReplayResult, HistoryViolation> {
    let (requests, reads) = collect_requests(history);
    let recorded_sessions: BTreeSet<i64> = requests.keys().map(|(session, _)| *session).collect();
    let mut replay = ModelTxnReplayer { requests, recorded_sessions, ..ModelTxnReplayer::default() };
    replay.result.has_local_sessions = history.has_local_sessions;
    let mut reads = reads.into_iter().peekable();
    let mut last = Zxid::ZERO;
    for record in &history.committed {
        let zxid = record.header.zxid;
        if zxid <= last {
            return violation("committed zxids increase", format!("{zxid} was committed after {last}"));
        }
        last = zxid;
        while let Some(read) = reads.next_if(|read| read.zxid < zxid) {
            check_read(&replay.model, &read)?;
        }
        replay.apply_record(record)?;
        for (path, kind) in replay.model.take_changes() {
            replay.result.changes.entry(path).or_default().push((zxid, kind));
        }
    }
    reads.try_for_each(|read| check_read(&replay.model, &read))?;
    Ok(replay.result)
}

fn check_read(model: &TreeModel, read: &HistoryReadToVerify<'_>) -> Result<(), HistoryViolation> {
    let HistoryReadToVerify { zxid, client, request, response } = read;
    let expected = model.read(request);
    if expected == **response {
        return Ok(());
    }
    violation(
        "reads match the state at their zxid",
        format!("{client}: {request:?} at {zxid} returned {response:?}, expected {expected:?}"),
    )
}

#[derive(Debug, Default)]
struct ModelTxnReplayer<'a> {
    requests: BTreeMap<SessionIdAndXid, &'a ModelRequest>,
    /// The sessions whose requests appear in a client's log.
    recorded_sessions: BTreeSet<i64>,
    model: TreeModel,
    alive: BTreeSet<i64>,
    /// The sessions that a committed transaction has marked as closing.
    closing: BTreeSet<i64>,
    /// The cxid of each session's last write.
    last_cxid: BTreeMap<i64, i32>,
    result: ModelReplayResult,
}

impl ModelTxnReplayer<'_> {
    fn apply_record(&mut self, record: &TxnRecord) -> Result<(), HistoryViolation> {
        let (zxid, session, cxid) = (record.header.zxid, record.header.client_id, record.header.cxid);
        let name = format!("session 0x{session:x}");
        match &record.txn {
            Txn::CreateSession { .. } if self.result.session_ends.contains_key(&session) => {
                return violation("sessions end once", format!("{name} was reopened at {zxid}"));
            }
            // A timeout of 1 ms marks a closing session that has too many ephemeral znodes to delete in one
            // transaction.
            Txn::CreateSession { timeout_ms: 1, .. } if self.alive.contains(&session) => {
                self.closing.insert(session);
                return Ok(());
            }
            Txn::CreateSession { .. } => {
                self.result.global_sessions.insert(session);
                if !self.alive.insert(session) {
                    return violation("sessions are unique", format!("{name} was created a second time at {zxid}"));
                }
                return Ok(());
            }
            Txn::CloseSession { .. } if [RELEASE_MARKER_SESSION, PROTECT_MARKER_SESSION].contains(&session) => {
                return Ok(());
            }
            Txn::CloseSession { .. } => {
                self.close(zxid, session, cxid);
                return Ok(());
            }
            _ => {}
        }
        let committed_error = txn_error(&record.txn);
        // These errors change no state, and can come from a stale connection of a moved or ended session. For a multi,
        // a ZooKeeper leader logs them as the error of an operation.
        if let Some(code @ (ErrorCode::SessionMoved | ErrorCode::SessionExpired)) = committed_error {
            self.result.writes.insert((session, cxid), (zxid, ModelResponse::Error(code)));
            return Ok(());
        }
        let is_open = self.alive.contains(&session) && !self.closing.contains(&session);
        let is_local_write = self.result.is_local(session) && !creates_ephemeral(&record.txn);
        if session != 0 && !is_open && !is_local_write && !matches!(record.txn, Txn::Error { .. }) {
            return violation("sessions end once", format!("{name} committed {zxid} while it was not open"));
        }
        if session == 0 || !self.recorded_sessions.contains(&session) {
            self.model.apply(zxid, session, &record.txn);
            return Ok(());
        }
        self.check_session_order(zxid, session, cxid)?;
        let Some(request) = self.requests.get(&(session, cxid)) else {
            let detail = format!("{zxid} commits xid {cxid}, which {name} never sent");
            return violation("every write was requested", detail);
        };
        let response = self.model.write(zxid, session, request);
        if committed_error != response_error(&response) {
            let detail = format!(
                "{name}: {request:?} was committed as {:?} at {zxid}, but the model returns {response:?}",
                record.txn
            );
            return violation("write results match the model", detail);
        }
        self.result.writes.insert((session, cxid), (zxid, response));
        Ok(())
    }

    /// Checks that a session's writes are committed in request order, each at most once.
    fn check_session_order(&mut self, zxid: Zxid, session: i64, cxid: i32) -> Result<(), HistoryViolation> {
        let before = self.last_cxid.insert(session, cxid);
        if let Some(before) = before.filter(|before| *before >= cxid) {
            let detail = format!("session 0x{session:x}: xid {cxid} was committed at {zxid}, after xid {before}");
            return violation("a session's writes apply once, in order", detail);
        }
        Ok(())
    }

    /// Ends a session. The model deletes its ephemeral znodes, so a later read that finds one is a violation.
    fn close(&mut self, zxid: Zxid, session: i64, cxid: i32) {
        self.model.close(zxid, session);
        if self.alive.remove(&session) {
            self.result.session_ends.insert(session, zxid);
        }
        if cxid != 0 && matches!(self.requests.get(&(session, cxid)), Some(ModelRequest::Close)) {
            self.result.writes.insert((session, cxid), (zxid, ModelResponse::Done));
        }
    }
}

fn creates_ephemeral(txn: &Txn) -> bool {
    match txn {
        Txn::Create(_, create) => create.ephemeral,
        Txn::Multi(txns) => txns.iter().any(creates_ephemeral),
        _ => false,
    }
}

/// Returns the error of a failed transaction. For a multi, this is the error of the first operation that failed.
fn txn_error(txn: &Txn) -> Option<ErrorCode> {
    match txn {
        Txn::Error { err } => Some(ErrorCode::from_i32(*err)),
        Txn::Multi(txns) => txns.iter().filter_map(txn_error).find(|code| *code != ErrorCode::Ok),
        _ => None,
    }
}

/// Like [`txn_error`], but for a response.
fn response_error(response: &ModelResponse) -> Option<ErrorCode> {
    match response {
        ModelResponse::Error(code) => Some(*code),
        ModelResponse::Multi(results) => results.iter().filter_map(response_error).find(|code| *code != ErrorCode::Ok),
        _ => None,
    }
}
