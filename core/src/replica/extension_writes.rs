//! The writes that ZooKeeper does not have: `createIfNotExists`, `checkNotExists` and `removeRecursive`.
//!
//! A request with one of them is logged as an ordinary multi of creates, deletes and checks, which ZooKeeper can read.
//! The member that received the request keeps a [`MultiOpReplyFormat`] per operation, to build the reply from that
//! transaction.

use bytes::BytesMut;

use super::reply::put_reply;
use super::validate::WriteValidator;
use crate::state::tree::{DataTree, TxnApplyResult};
use crate::wire::jute::{Encode, JuteBufMutExt};
use crate::wire::proto::{
    CreateRequest, MultiOp, MultiRequest, MultiResponse, MultiResult, PathVersionRequest, RemoveRecursiveRequest,
};
use crate::wire::txn::Txn;
use crate::wire::{CreateMode, ErrorCode, OpCode, Perms, Zxid, path};

/// Bytes that a delete adds to a multi transaction besides its path: its type and two length prefixes.
pub(super) const DELETE_OVERHEAD_BYTES: usize = 12;

impl WriteValidator<'_> {
    pub(super) fn create_if_not_exists(&mut self, mode: CreateMode, request: CreateRequest) -> Result<Txn, ErrorCode> {
        if mode.is_sequential() {
            return Err(ErrorCode::BadArguments);
        }
        let op = if mode == CreateMode::Container { OpCode::CreateContainer } else { OpCode::Create };
        let path = request.path.clone();
        match self.create(op, mode, request, None) {
            Err(ErrorCode::NodeExists) => Ok(no_change(path)),
            result => result,
        }
    }

    pub(super) fn check_not_exists(&self, request: PathVersionRequest) -> Result<Txn, ErrorCode> {
        match self.checked_node(&request.path, Perms::READ) {
            Ok(node) if request.version == -1 || request.version == node.stat.version => Err(ErrorCode::NodeExists),
            Ok(_) | Err(ErrorCode::NoNode) => Ok(no_change(request.path)),
            Err(code) => Err(code),
        }
    }

    /// Appends the deletes of all descendants to `txns`, children first, and returns the transaction for the root. As
    /// in ClickHouse Keeper, a missing root is not an error.
    ///
    /// # Errors
    /// `NOTEMPTY` if the subtree exceeds the request's limit or the transaction's budget, and the errors of a delete.
    pub(super) fn remove_recursive(
        &mut self,
        request: RemoveRecursiveRequest,
        txns: &mut Vec<Txn>,
    ) -> Result<Txn, ErrorCode> {
        let RemoveRecursiveRequest { path: root, limit } = request;
        if path::validate(&root).is_err() || path::UNDELETABLE.contains(&root.as_str()) {
            return Err(ErrorCode::BadArguments);
        }
        match self.checked_node(path::parent(&root), Perms::DELETE) {
            Ok(_) if self.pending.node(self.tree, &root).is_some() => {}
            Ok(_) | Err(ErrorCode::NoNode) => return Ok(no_change(root)),
            Err(code) => return Err(code),
        }
        // The walk has checked each parent's ACL once. Checking it for every child could take quadratic time.
        for path in self.deletable_subtree(&root, limit as u32 as usize)?.into_iter().skip(1).rev() {
            txns.push(self.stage(Txn::Delete { path }));
        }
        self.delete(&PathVersionRequest { path: root, version: -1 })
    }

    /// Returns `root` and its descendants, parents first, and checks the permission to delete each descendant.
    fn deletable_subtree(&mut self, root: &str, limit: usize) -> Result<Vec<String>, ErrorCode> {
        let (tree, pending) = (self.tree, &*self.pending);
        let (mut paths, mut next) = (vec![root.to_owned()], 0);
        let mut created = None;
        while let Some(parent) = paths.get(next).cloned() {
            next += 1;
            let count = pending.node(tree, &parent).map_or(0, |node| node.children as usize);
            // Check the permission before the limit, because `NOTEMPTY` reveals the number of children.
            if count > 0 {
                self.checked_node(&parent, Perms::DELETE)?;
            }
            let end = paths.len() + count;
            if end > limit {
                return Err(ErrorCode::NotEmpty);
            }
            for name in tree.node(&parent).filter(|_| count > 0).into_iter().flat_map(|node| node.children()) {
                let child = path::join(&parent, name);
                spend(&mut self.walk_budget, child.len() + DELETE_OVERHEAD_BYTES)?;
                if pending.node(tree, &child).is_some() {
                    paths.push(child);
                }
            }
            if paths.len() < end {
                if created.is_none() {
                    spend(&mut self.walk_budget, pending.change_count())?;
                }
                let by_parent = created.get_or_insert_with(|| pending.created_below(tree, root));
                for child in by_parent.remove(parent.as_str()).unwrap_or_default() {
                    spend(&mut self.walk_budget, child.len() + DELETE_OVERHEAD_BYTES)?;
                    paths.push(child.to_owned());
                }
            }
        }
        Ok(paths)
    }
}

/// Subtracts `cost` from `budget`, or fails with `NOTEMPTY` if the budget is too small.
fn spend(budget: &mut usize, cost: usize) -> Result<(), ErrorCode> {
    *budget = budget.checked_sub(cost).ok_or(ErrorCode::NotEmpty)?;
    Ok(())
}

/// Returns the transaction of an operation that succeeds without changing anything. Applying a check has no effect.
fn no_change(path: String) -> Txn {
    Txn::Check { path, version: -1 }
}

/// How the result of one operation is derived from the transaction.
#[derive(Debug)]
pub(super) enum MultiOpReplyFormat {
    /// An operation whose transaction determines the form of the result.
    Standard,
    /// A `create2`, which the transaction does not distinguish from a `create`.
    Create2,
    CreateIfNotExists,
    /// A `removeRecursive`. Its deletes end with the transaction for the request's path.
    RemoveRecursive(RemoveRecursiveRequest),
}

/// Returns how to derive each operation's result from the transaction, or `None` if the multi has only operations that
/// ZooKeeper has too.
pub(super) fn reply_steps(multi: &MultiRequest) -> Option<Box<[MultiOpReplyFormat]>> {
    let is_extension = |op: &MultiOp| {
        matches!(op.op_code(), OpCode::CreateIfNotExists | OpCode::CheckNotExists | OpCode::RemoveRecursive)
    };
    let step = |op: &MultiOp| match op {
        MultiOp::Create(OpCode::Create2, _) => MultiOpReplyFormat::Create2,
        MultiOp::Create(OpCode::CreateIfNotExists, _) => MultiOpReplyFormat::CreateIfNotExists,
        MultiOp::RemoveRecursive(request) => MultiOpReplyFormat::RemoveRecursive(request.clone()),
        _ => MultiOpReplyFormat::Standard,
    };
    multi.ops.iter().any(is_extension).then(|| multi.ops.iter().map(step).collect())
}

/// Returns an upper bound on the number of znodes in `tree` that the leader visits for the recursive deletes among
/// `steps`. Stops counting at `max`.
pub(super) fn visited_znodes(tree: &DataTree, steps: &[MultiOpReplyFormat], max: usize) -> usize {
    steps.iter().fold(0, |total, step| {
        let MultiOpReplyFormat::RemoveRecursive(request) = step else { return total };
        let limit = (request.limit as u32 as usize).min(max - total);
        total + tree.descendants_count_up_to(&request.path, limit).unwrap_or(0).min(limit)
    })
}

/// Returns the result of each requested operation, given its mapping in `steps` and the applied `txns` with their
/// `outcomes`. `standard` converts an outcome as for an ordinary multi.
pub(super) fn results(
    steps: &[MultiOpReplyFormat],
    txns: &[Txn],
    outcomes: Vec<TxnApplyResult>,
    standard: fn(&Txn, TxnApplyResult) -> MultiResult,
) -> Vec<MultiResult> {
    let mut applied = txns.iter().zip(outcomes);
    let result = |step: &MultiOpReplyFormat| {
        let (txn, outcome) = applied.find(|(txn, _)| !is_descendant_delete(step, txn))?;
        Some(match (step, txn, outcome) {
            (MultiOpReplyFormat::Create2, _, TxnApplyResult::Created { path, stat }) => {
                MultiResult::Created { path: path.to_string(), stat: Some(stat) }
            }
            (MultiOpReplyFormat::CreateIfNotExists, _, TxnApplyResult::Created { path, .. }) => {
                MultiResult::Created { path: path.to_string(), stat: None }
            }
            (MultiOpReplyFormat::CreateIfNotExists, Txn::Check { path, .. }, TxnApplyResult::Checked) => {
                MultiResult::Created { path: path.clone(), stat: None }
            }
            (MultiOpReplyFormat::RemoveRecursive(_), _, TxnApplyResult::Checked) => MultiResult::Deleted,
            (_, _, outcome) => standard(txn, outcome),
        })
    };
    steps.iter().map_while(result).collect()
}

fn is_descendant_delete(step: &MultiOpReplyFormat, txn: &Txn) -> bool {
    matches!((step, txn), (MultiOpReplyFormat::RemoveRecursive(root), Txn::Delete { path }) if *path != root.path)
}

/// Appends the reply to the request `op`, which is a multi or a single operation.
pub(super) fn put_results(out: &mut BytesMut, xid: i32, zxid: Zxid, op: OpCode, results: Vec<MultiResult>) {
    if op == OpCode::Multi {
        return put_reply(out, xid, zxid, 0, |out| MultiResponse { results }.encode(out));
    }
    match results.first() {
        Some(MultiResult::Error { err }) => put_reply(out, xid, zxid, *err, |_| {}),
        Some(MultiResult::Created { path, .. }) => put_reply(out, xid, zxid, 0, |out| out.put_str(path)),
        _ => put_reply(out, xid, zxid, 0, |_| {}),
    }
}
