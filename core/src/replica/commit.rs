//! The second half of a write: when it is on a quorum's disks, apply it, tell the watchers, answer (protocol §7.3).

use std::collections::BTreeSet;

use bytes::BytesMut;

use super::connect::accepted;
use super::reply::{Replies, event_frame, put_reply};
use super::{Origin, Output, Owner, Proposal, Replica, Shared, work};
use crate::jute::{Encode, Put};
use crate::tree::{Change, DataTree, Outcome};
use crate::watch::WatchEvent;
use crate::wire::proto::{MultiResponse, MultiResult};
use crate::wire::txn::{Txn, TxnRecord};
use crate::wire::{ErrorCode, EventKind, OpCode, Zxid};

impl Replica {
    /// Applies what is committed: one lock of the tree for all of it. Each is answered before the next is applied, with what stands
    /// behind it: no event overtakes the reply to what came before its cause.
    pub(super) fn commit(&mut self, batch: Vec<Proposal>) {
        let Some(last) = batch.last().map(|proposal| proposal.record.header.zxid) else { return };
        let shared = std::sync::Arc::clone(&self.shared);
        let mut tree = shared.tree_mut();
        let mut changes = Vec::new();
        for Proposal { record, origin, behind } in batch {
            self.work.add(work::of_txn(&record.txn));
            let outcome = apply(&shared, &mut tree, &record, self.is_exact, &mut changes);
            tell(&shared, record.header.zxid, &changes, &mut self.replies);
            changes.clear();
            self.answer(&record, &origin, outcome);
            for reply in behind {
                self.answer_unlogged(&tree, reply);
            }
            self.release_verdicts(record.header.zxid);
        }
        self.replies.flush(shared.sink(), false);
        drop(tree);
        self.applied = last;
        self.leading.pending.applied(last);
        self.leading.closings.applied(last);
    }

    fn answer(&mut self, record: &TxnRecord, origin: &Origin, outcome: Outcome) {
        let zxid = record.header.zxid;
        let session = record.header.client_id;
        let closed = matches!(record.txn, Txn::CloseSession { .. });
        if closed {
            self.clients.sessions.forget(session);
            if let Some(Owner::Local { conn, .. }) = self.clients.owners.remove(session) {
                self.clients.connections.remove(conn);
                // The connection that asked for it gets its reply below; any other is closed without a word.
                if !matches!(origin, Origin::Request { conn: asked, .. } if *asked == conn) {
                    self.outputs.push_back(Output::Close { conn });
                }
            }
        }
        match *origin {
            Origin::Internal => {}
            Origin::Connect { conn, timeout_ms, read_only } => {
                let response = accepted(session, timeout_ms, read_only);
                self.outputs.push_back(Output::Connected { conn, response });
            }
            // The session lives at another member now: the old connection is closed without a word.
            Origin::Request { conn, .. } if !self.leads() && moved(&record.txn) => {
                self.disconnected(conn);
                self.outputs.push_back(Output::Close { conn });
            }
            // A connection that is about to be closed is answered no more.
            Origin::Request { conn, .. } if !closed && !self.clients.connections.contains(conn) => {}
            Origin::Request { conn, xid, op } => {
                let sink = self.shared.sink();
                reply_to(self.replies.to(conn, sink), xid, zxid, op, &record.txn, outcome);
                if closed {
                    self.replies.flush(sink, true);
                }
            }
        }
    }
}

fn moved(txn: &Txn) -> bool {
    matches!(txn, Txn::Error { err } if *err == ErrorCode::SessionMoved.code())
}

/// `is_exact` says whether the tree is some moment's, so that its digest must be the one that was foreseen.
fn apply(
    shared: &Shared,
    tree: &mut DataTree,
    record: &TxnRecord,
    is_exact: bool,
    changes: &mut Vec<Change>,
) -> Outcome {
    let header = &record.header;
    let outcome = tree.apply(header, &record.txn, changes);
    match record.txn {
        Txn::CreateSession { timeout_ms } => {
            shared.session_table().insert(header.client_id, timeout_ms);
        }
        Txn::CloseSession { .. } => {
            shared.session_table().remove(&header.client_id);
        }
        _ => {}
    }
    if let Some(digest) = &record.digest
        && is_exact
        && digest.tree_digest as u64 != tree.digest()
    {
        shared.tallies().count_mismatch();
        tracing::error!(zxid = %header.zxid, expected = digest.tree_digest, actual = tree.digest(), "tree digest mismatch");
    }
    // Nobody but the end of a long session makes such a multi.
    let is_of_server = header.client_id == 0 && matches!(record.txn, Txn::Multi(_));
    if is_of_server || matches!(record.txn, Txn::CloseSession { .. }) {
        shared.sink().removed(header.client_id, changes);
    }
    outcome
}

fn tell(shared: &Shared, zxid: Zxid, changes: &[Change], replies: &mut Replies) {
    if changes.is_empty() {
        return;
    }
    let mut watches = shared.watches();
    if watches.is_empty() {
        return;
    }
    let sink = shared.sink();
    for change in changes {
        let (Change::Created { acl, .. } | Change::Deleted { acl, .. } | Change::DataChanged { acl, .. }) = change
        else {
            continue;
        };
        // What happened to a znode is told to who may read it; that a parent's children changed, to who may read the parent.
        let mut deliver = |watchers: &BTreeSet<u64>, event: WatchEvent<'_>| {
            let acl = match (event.kind, change) {
                (
                    EventKind::NodeChildrenChanged,
                    Change::Created { parent_acl, .. } | Change::Deleted { parent_acl, .. },
                ) => parent_acl,
                _ => acl,
            };
            replies.flush(sink, false);
            sink.deliver(event.kind, watchers, acl, event_frame(zxid, event.kind.code(), event.path));
        };
        match change {
            Change::Created { path, .. } => watches.created(path, &mut deliver),
            Change::Deleted { path, .. } => watches.deleted(path, &mut deliver),
            Change::DataChanged { path, .. } => watches.data_changed(path, &mut deliver),
            Change::AclChanged { .. } => {}
        }
    }
}

fn reply_to(out: &mut BytesMut, xid: i32, zxid: Zxid, op: OpCode, txn: &Txn, outcome: Outcome) {
    let err = if let Outcome::Failed(err) = outcome { err } else { ErrorCode::Ok };
    put_reply(out, xid, zxid, err.code(), |out| match outcome {
        Outcome::Created { path, .. } if op == OpCode::Create => out.put_str(&path),
        Outcome::Created { path, stat } => {
            out.put_str(&path);
            stat.encode(out);
        }
        Outcome::DataSet { stat } | Outcome::AclSet { stat } => {
            if let Txn::Reconfig { data, .. } = txn {
                out.put_buffer(data.as_deref());
            }
            stat.encode(out);
        }
        Outcome::Multi(results) => {
            let txns = if let Txn::Multi(txns) = txn { txns.as_slice() } else { &[] };
            let results = results.into_iter().zip(txns).map(|(outcome, txn)| result_of(txn, outcome));
            MultiResponse { results: results.collect() }.encode(out);
        }
        Outcome::Deleted
        | Outcome::Checked
        | Outcome::Failed(_)
        | Outcome::SessionCreated { .. }
        | Outcome::SessionClosed => {}
    });
}

/// A plain create answers with the path alone; every other create with the Stat too, as 3.8.2 and later do.
fn result_of(txn: &Txn, outcome: Outcome) -> MultiResult {
    match outcome {
        Outcome::Created { path, stat } => MultiResult::Created {
            path: path.to_string(),
            stat: (!matches!(txn, Txn::Create(false, _))).then_some(stat),
        },
        Outcome::DataSet { stat } | Outcome::AclSet { stat } => MultiResult::DataSet { stat },
        Outcome::Deleted => MultiResult::Deleted,
        Outcome::Failed(err) => MultiResult::Error { err: err.code() },
        Outcome::Checked | Outcome::Multi(_) | Outcome::SessionCreated { .. } | Outcome::SessionClosed => {
            MultiResult::Checked
        }
    }
}
