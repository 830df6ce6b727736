//! Applies transactions to the tree and reports the resulting changes. Transactions were validated before they were
//! proposed, so versions and permissions are not checked again.

use std::sync::Arc;

use super::effect::{self, NewZnodeContents, NodeHandleWithPath, TreeOpEffect, TxnApplyTarget};
use super::{DataTree, DataTreeChange, NodeRef, TxnApplyResult};
use crate::wire::txn::{Txn, TxnHeader};
use crate::wire::{Acl, ErrorCode, Stat, StatPersisted, Zxid};

impl DataTree {
    /// Applies one transaction and appends the resulting changes to `changes`.
    ///
    /// A transaction that does not match the tree (the parent is missing, or the znode already exists) yields
    /// [`TxnApplyResult::Failed`]. This is normal during replay and is not a caller error. An error transaction yields
    /// the same outcome, with its code.
    pub fn apply(&mut self, header: &TxnHeader, txn: &Txn, changes: &mut Vec<DataTreeChange>) -> TxnApplyResult {
        let outcome = match txn {
            Txn::Multi(txns) => self.multi(header, txns, changes),
            Txn::CreateSession { timeout_ms, .. } => {
                self.passwords.apply(header.client_id, txn);
                TxnApplyResult::SessionCreated { timeout_ms: *timeout_ms }
            }
            Txn::CloseSession { paths } => {
                self.passwords.apply(header.client_id, txn);
                self.close_session(header, paths.as_deref().unwrap_or_default(), changes);
                TxnApplyResult::SessionClosed
            }
            _ => self.apply_op(header, txn, changes),
        };
        self.last_zxid = self.last_zxid.max(header.zxid);
        self.digest_log.record(header.zxid, self.digest);
        outcome
    }

    /// Applies a transaction of a type that can also appear inside a multi.
    fn apply_op(&mut self, header: &TxnHeader, txn: &Txn, changes: &mut Vec<DataTreeChange>) -> TxnApplyResult {
        let effect = match effect::execute(self, header, txn) {
            Ok(effect) => effect,
            Err(code) => return TxnApplyResult::Failed(code),
        };
        match effect {
            TreeOpEffect::Created { at: NodeHandleWithPath { handle, path }, parent } => {
                let path = client_path(path);
                let (acl, parent_acl) = (self.acl(handle), self.acl(parent));
                changes.push(DataTreeChange::Created { path: path.clone(), acl, parent_acl });
                // Creating a quota's stats znode immediately overwrites its data. The reply must report the length that
                // the client sent.
                let data_length = create_data_len(txn);
                TxnApplyResult::Created { path, stat: Stat { data_length, ..self.stat(handle) } }
            }
            TreeOpEffect::Deleted(at) => {
                self.remove_and_record(at.handle, changes);
                TxnApplyResult::Deleted
            }
            TreeOpEffect::DataSet(NodeHandleWithPath { handle, path }) => {
                changes.push(DataTreeChange::DataChanged { path: client_path(path), acl: self.acl(handle) });
                TxnApplyResult::DataSet { stat: self.stat(handle) }
            }
            TreeOpEffect::AclSet(NodeHandleWithPath { handle, path }) => {
                changes.push(DataTreeChange::AclChanged { path: client_path(path) });
                TxnApplyResult::AclSet { stat: self.stat(handle) }
            }
            TreeOpEffect::Checked => TxnApplyResult::Checked,
        }
    }

    /// Applies a multi. If it contains an error, no operation is applied.
    ///
    /// For the operations before the error, a ZooKeeper leader logs the original transaction, while Menagerie logs an
    /// error with code 0. Both yield `OK`. Operations after the error yield `RUNTIMEINCONSISTENCY`.
    fn multi(&mut self, header: &TxnHeader, txns: &[Txn], changes: &mut Vec<DataTreeChange>) -> TxnApplyResult {
        let failure = txns.iter().position(|txn| matches!(txn, Txn::Error { .. }));
        let outcomes = txns.iter().enumerate().map(|(index, txn)| match (txn, failure) {
            (Txn::Error { err }, _) => TxnApplyResult::Failed(ErrorCode::from_i32(*err)),
            (_, Some(failure)) if index < failure => TxnApplyResult::Failed(ErrorCode::Ok),
            (_, Some(_)) => TxnApplyResult::Failed(ErrorCode::RuntimeInconsistency),
            (txn, None) => self.apply_op(header, txn, changes),
        });
        TxnApplyResult::Multi(outcomes.collect())
    }

    /// Deletes the `listed` paths and then any other znodes that the session owns. Transactions from ZooKeeper before
    /// 3.6 list no paths.
    fn close_session(&mut self, header: &TxnHeader, listed: &[String], changes: &mut Vec<DataTreeChange>) {
        for path in listed {
            self.delete(header.zxid, path, changes);
        }
        let left: Vec<String> = self.ephemerals(header.client_id).collect();
        for path in left {
            self.delete(header.zxid, &path, changes);
        }
    }

    /// Deletes the znode at `path`. During replay it may already be gone, which is ignored.
    fn delete(&mut self, zxid: Zxid, path: &str, changes: &mut Vec<DataTreeChange>) {
        if let Ok(at) = effect::delete(self, zxid, path) {
            self.remove_and_record(at.handle, changes);
        }
    }

    fn remove_and_record(&mut self, slot: u32, changes: &mut Vec<DataTreeChange>) {
        self.remove(slot, |path, acl, parent_acl| {
            changes.push(DataTreeChange::Deleted { path: path.into(), acl, parent_acl });
        });
    }

    /// Returns the ACL of the node in `slot`, or an ACL that denies everything if the slot is empty.
    pub(super) fn acl(&self, slot: u32) -> Arc<[Acl]> {
        let node = self.arena.get(slot).map(|node| NodeRef::new(self, node));
        node.map_or_else(|| Arc::from([Acl::default()]), |node| Arc::clone(node.acl()))
    }

    fn stat(&self, slot: u32) -> Stat {
        let node = self.arena.get(slot).map(|node| NodeRef::new(self, node));
        node.map_or_else(Stat::default, |node| node.stat())
    }
}

impl TxnApplyTarget for DataTree {
    type NodeHandle = u32;

    fn find(&self, path: &str) -> Option<u32> {
        self.arena.find(path)
    }

    fn insert(&mut self, new: NewZnodeContents<'_>) -> u32 {
        self.insert(new)
    }

    fn update_stat(&mut self, at: NodeHandleWithPath<'_, u32>, change: impl FnOnce(&mut StatPersisted)) {
        self.update_stat(at.handle, change);
    }

    fn set_data(
        &mut self,
        at: NodeHandleWithPath<'_, u32>,
        data: Option<&[u8]>,
        change: impl FnOnce(&mut StatPersisted),
    ) {
        self.set_data(at, data, change);
    }

    fn set_acl(&mut self, at: NodeHandleWithPath<'_, u32>, acl: &[Acl]) {
        self.set_acl(at.handle, acl);
    }
}

/// Converts an internal path to the form that clients see, in which the root is `/`.
fn client_path(path: &str) -> Arc<str> {
    if path.is_empty() { "/".into() } else { path.into() }
}

/// Returns the length of the data in a create transaction, in bytes.
fn create_data_len(txn: &Txn) -> i32 {
    match txn {
        Txn::Create(_, new) | Txn::CreateContainer(new) | Txn::CreateTtl(new, _) => {
            new.data.as_ref().map_or(0, |data| data.len() as i32)
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests;
