//! The cost of a read, measured while the read is served so that a cheap read needs no separate estimate.
//!
//! The unit is the time to copy and send one byte of a reply. Each step of a read is charged before it is done, and
//! before the read sets a watch. A read that exceeds its limit can therefore be abandoned and repeated later. The
//! exception is the check of a long ACL, which is charged after it is done. If that exceeds the limit, the next step
//! abandons the read, so the estimate includes the costs of both the check and that step.

use std::sync::Arc;

use crate::state::auth::{AclVerdictCache, AuthConfig};
use crate::state::tree::NodeRef;
use crate::wire::{Acl, ErrorCode, Id, Perms};

/// The fixed cost of each request (`REQUEST_COST`), and of each operation in a `multiRead` (`OPERATION_COST`).
pub(super) const REQUEST_COST: usize = 1024;
pub(super) const OPERATION_COST: usize = 256;
/// The cost of visiting one znode, without its name.
pub(super) const ZNODE_COST: usize = 64;
/// The cost of building one full path or copying one ACL entry.
pub(super) const ENTRY_COST: usize = 512;
/// The cost of processing each byte of a `setWatches` or `multiRead` request, as a multiple of the time to copy and
/// send one byte of a reply.
pub(super) const SET_WATCHES_BYTE_COST: usize = 32;
pub(super) const MULTI_READ_BYTE_COST: usize = 8;

/// The cost of one read so far, and its limit.
#[derive(Debug)]
pub(super) struct SingleReadCostMeter {
    cost: usize,
    limit: usize,
    verdicts: AclVerdictCache,
}

impl SingleReadCostMeter {
    pub(super) fn new(limit: usize) -> Self {
        SingleReadCostMeter { cost: 0, limit, verdicts: AclVerdictCache::default() }
    }

    pub(super) fn cost(&self) -> usize {
        self.cost.saturating_add(self.verdicts.cost())
    }

    pub(super) fn remaining(&self) -> usize {
        self.limit.saturating_sub(self.cost())
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.cost() > self.limit
    }

    /// Adds `cost`.
    ///
    /// # Errors
    /// `THROTTLEDOP` if the total exceeds the limit. That error code only ends the read and is never sent to a client.
    pub(super) fn charge(&mut self, cost: usize) -> Result<(), ErrorCode> {
        self.cost = self.cost.saturating_add(cost);
        if self.is_exceeded() { Err(ErrorCode::ThrottledOp) } else { Ok(()) }
    }

    /// Returns whether `acl` grants the read's client one of the `needed` permissions. A long ACL is checked only once
    /// per read, and adds to the cost.
    pub(super) fn permits(&mut self, config: &AuthConfig, acl: &Arc<[Acl]>, ids: &[Id], needed: Perms) -> bool {
        self.verdicts.permits(config, acl, None, ids, needed)
    }

    /// Adds the cost of listing the children of `node`.
    pub(super) fn charge_children(&mut self, node: &NodeRef<'_>) -> Result<(), ErrorCode> {
        self.charge(node.child_count() * ZNODE_COST + node.child_name_bytes())
    }
}
