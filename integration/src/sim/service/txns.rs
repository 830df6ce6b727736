//! Derives the tree, the sessions and the ensemble from a list of transactions.

use std::collections::BTreeMap;

use menagerie_core::replica;
use menagerie_core::state::tree::DataTree;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::wire::jute::Decode;
use menagerie_core::wire::txn::{Txn, TxnRecord};
use menagerie_core::wire::{ErrorCode, Zxid};

use super::options::ServiceBug;
use crate::sim::disk::EncodedTxn;

/// Replays `log`, and returns the resulting tree and sessions. Some planted bugs make the result wrong.
pub fn replay_log(log: &[EncodedTxn], planted_bug: Option<ServiceBug>) -> (DataTree, BTreeMap<i64, i32>) {
    let (mut tree, mut sessions) = (DataTree::new(), BTreeMap::new());
    for (_, payload) in log {
        let Ok(mut record) = TxnRecord::from_bytes(payload) else { continue };
        let session = record.header.client_id;
        match &record.txn {
            Txn::CreateSession { timeout_ms } => {
                sessions.insert(session, *timeout_ms);
            }
            Txn::CloseSession { .. } if planted_bug != Some(ServiceBug::SessionRevived) => {
                sessions.remove(&session);
            }
            _ => {}
        }
        if matches!(record.txn, Txn::CloseSession { .. }) && planted_bug == Some(ServiceBug::EphemeralsKept) {
            record.txn = Txn::Error { err: ErrorCode::Ok.code() };
        }
        tree.apply(&record.header, &record.txn, &mut Vec::new());
    }
    (tree, sessions)
}

/// Returns the ensemble of the last reconfiguration in `log`.
pub fn last_config(log: &[EncodedTxn]) -> Option<EnsembleConfig> {
    log.iter().rev().find_map(config_of)
}

/// Returns the new ensemble, with the zxid as its version, if the transaction is a reconfiguration.
pub fn config_of((zxid, payload): &EncodedTxn) -> Option<EnsembleConfig> {
    Some(EnsembleConfig { version: zxid.0, ..replica::decode_reconfig(payload)? })
}

/// Returns the last zxid in `log`, or zero if it is empty.
pub fn last_zxid_of(log: &[EncodedTxn]) -> Zxid {
    log.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
}
