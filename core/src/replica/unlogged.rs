//! What is answered without a transaction of its own: syncs, some refusals, and reads that stand between writes of their connection. Each is
//! answered between one transaction and the next: a read shows what was asked before it, and nothing that was asked behind it. It never
//! knows what a read looks at.

use super::read::{self, Caller};
use super::reply::sync_reply;
use super::{ConnId, Replica, Request, work};
use crate::tree::DataTree;
use crate::wire::ErrorCode;

/// A reply that waits for others.
#[derive(Debug)]
pub(super) enum Unlogged {
    /// To a sync, with its path, or to a request that is refused, with the reason.
    Known { conn: ConnId, xid: i32, answer: Result<Option<String>, ErrorCode> },
    /// To a read.
    Read(Request),
}

impl Replica {
    /// Answers when everything proposed so far is answered (protocol §7.5).
    pub(super) fn answer_behind_proposals(&mut self, reply: Unlogged) {
        match self.leading.proposals.back_mut() {
            Some(last) => last.behind.push(reply),
            None => self.answer_now([reply]),
        }
    }

    /// Answers what nothing is before.
    pub(super) fn answer_now(&mut self, replies: impl IntoIterator<Item = Unlogged>) {
        let shared = std::sync::Arc::clone(&self.shared);
        let tree = shared.tree();
        for reply in replies {
            self.answer_unlogged(&tree, reply);
        }
        self.replies.flush(shared.sink(), false);
    }

    /// Answers from this tree, whose lock is held: behind the events of what it shows, and before those of a watch that the read sets.
    pub(super) fn answer_unlogged(&mut self, tree: &DataTree, reply: Unlogged) {
        let (Unlogged::Known { conn, .. } | Unlogged::Read(Request { conn, .. })) = reply;
        // A connection that is about to be closed is answered no more: nothing may overtake what was asked before. Nor does it watch anything.
        if !self.clients.connections.contains(conn) {
            return;
        }
        let out = self.replies.to(conn, self.shared.sink());
        let before = out.len();
        match reply {
            Unlogged::Known { xid, answer, .. } => out.extend_from_slice(&sync_reply(xid, tree.last_zxid(), &answer)),
            Unlogged::Read(Request { session, xid, op, ids, body, .. }) => {
                let caller = Caller { conn, session, ids: &ids, auth: &self.config.auth };
                read::answer(&self.shared, tree, caller, xid, op, &body, out);
            }
        }
        self.work.add(work::of_bytes(out.len() - before));
    }
}
