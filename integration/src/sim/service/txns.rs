//! Derives the tree, the sessions and the ensemble from a list of transactions.

use std::collections::BTreeMap;

use menagerie_core::replica;
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::{DEFAULT_MAX_ENTRY_BYTES, snapshot};
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::wire::jute::Decode;
use menagerie_core::wire::txn::{Txn, TxnRecord};
use menagerie_core::wire::{ErrorCode, Zxid};

use super::options::ServerSimBug;
use crate::sim::disk::SimEncodedTxn;

/// A serialized tree, which may be fuzzy or corrupt, and the transactions that it is supposed to reflect.
#[derive(Debug)]
pub struct SimTreeSnapshot {
    txns: Vec<SimEncodedTxn>,
    bytes: Vec<u8>,
}

impl SimTreeSnapshot {
    /// Serializes `tree`, which has applied all `txns`, from `cursor` or from the start. Returns `None` if the cursor
    /// belongs to another tree.
    pub fn new(
        tree: &DataTree,
        cursor: Option<SnapshotCursor>,
        sessions: &BTreeMap<i64, i32>,
        txns: Vec<SimEncodedTxn>,
    ) -> Option<Self> {
        let (mut bytes, cursor) = (Vec::new(), cursor.unwrap_or_else(|| SnapshotCursor::new(tree)));
        snapshot::write_stream(&mut bytes, cursor, sessions, |visit| visit(tree)).ok()?;
        Some(SimTreeSnapshot { txns, bytes })
    }

    /// Loads the snapshot and replays the rest of `log`. Returns `None` if `log` does not continue the snapshot.
    pub fn rebuild(&self, log: &[SimEncodedTxn]) -> Option<(DataTree, BTreeMap<i64, i32>)> {
        let rest = log.strip_prefix(self.txns.as_slice())?;
        let image = snapshot::read_stream(self.bytes.as_slice(), last_zxid_of(&self.txns), DEFAULT_MAX_ENTRY_BYTES, 0);
        image.ok().map(|image| replay_onto((image.tree, image.sessions), rest, None))
    }
}

/// Replays `log`, and returns the resulting tree and sessions. Some planted bugs make the result wrong.
pub fn replay_log(log: &[SimEncodedTxn], planted_bug: Option<ServerSimBug>) -> (DataTree, BTreeMap<i64, i32>) {
    replay_onto((DataTree::new(), BTreeMap::new()), log, planted_bug)
}

fn replay_onto(
    (mut tree, mut sessions): (DataTree, BTreeMap<i64, i32>),
    log: &[SimEncodedTxn],
    planted_bug: Option<ServerSimBug>,
) -> (DataTree, BTreeMap<i64, i32>) {
    for (_, payload) in log {
        let Ok(mut record) = TxnRecord::from_bytes(payload) else { continue };
        let is_close = matches!(record.txn, Txn::CloseSession { .. });
        if !(is_close && planted_bug == Some(ServerSimBug::SessionRevived)) {
            update_sessions(&mut sessions, &record);
        }
        if is_close && planted_bug == Some(ServerSimBug::EphemeralsKept) {
            record.txn = Txn::Error { err: ErrorCode::Ok.code() };
        }
        tree.apply(&record.header, &record.txn, &mut Vec::new());
    }
    (tree, sessions)
}

/// Applies a transaction to `sessions`, which maps each open session to its timeout in milliseconds.
pub fn update_sessions(sessions: &mut BTreeMap<i64, i32>, record: &TxnRecord) {
    match record.txn {
        Txn::CreateSession { timeout_ms, .. } => _ = sessions.insert(record.header.client_id, timeout_ms),
        Txn::CloseSession { .. } => _ = sessions.remove(&record.header.client_id),
        _ => {}
    }
}

/// Returns the ensemble of the last reconfiguration in `log`.
pub fn last_config(log: &[SimEncodedTxn]) -> Option<EnsembleConfig> {
    log.iter().rev().find_map(config_of)
}

/// Returns the new ensemble, with the zxid as its version, if the transaction is a reconfiguration.
pub fn config_of((zxid, payload): &SimEncodedTxn) -> Option<EnsembleConfig> {
    Some(EnsembleConfig { version: zxid.0, ..replica::decode_reconfig(payload)? })
}

/// Returns the last zxid in `log`, or zero if it is empty.
pub fn last_zxid_of(log: &[SimEncodedTxn]) -> Zxid {
    log.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
}
