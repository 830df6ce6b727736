//! The limit on the total data size (`dataSizeLimitInKb`), which the leader enforces when it validates a write.
//!
//! The size includes pending proposals. Only a write that increases the size is refused, so that clients can always
//! open sessions, delete znodes and shrink their data. The record of a session's identity is exempt too.

use super::extension_writes::{OpResultMapping, requested_txns};
use super::validate::failed_multi;
use super::{Replica, Timestamp};
use crate::wire::ErrorCode;
use crate::wire::txn::Txn;

/// Minimum interval between warnings about refused writes, in milliseconds.
const WARNING_INTERVAL_MS: u64 = 60_000;

impl Replica {
    /// Returns the data size in bytes once all proposals are applied, or `None` if there is no limit to check.
    pub(super) fn limited_data_size(&self) -> Option<u64> {
        self.config.max_data_bytes.map(|_| self.leading.pending.data_size(&self.shared.tree()))
    }

    /// Returns `txn`, which has just been staged, or rolls it back and returns its rejection if it grows the data
    /// beyond the limit. `size_before` is the data size before `txn`. A multi is judged by its net effect.
    /// `steps` is set if the request uses an extension.
    pub(super) fn enforce_data_limit(
        &mut self,
        now: Timestamp,
        size_before: Option<u64>,
        txn: Txn,
        steps: Option<&[OpResultMapping]>,
    ) -> Txn {
        let (Some(limit_bytes), Some(before), Some(after)) =
            (self.config.max_data_bytes, size_before, self.limited_data_size())
        else {
            return txn;
        };
        // A reconfiguration is exempt, because replacing a member may be the way to get more space.
        if after <= limit_bytes.max(before) || matches!(txn, Txn::Reconfig { .. }) {
            return txn;
        }
        self.leading.pending.roll_back();
        self.shared.counters().count_data_limit_refusal();
        if now.monotonic_ms >= self.leading.next_data_limit_warning_ms {
            self.leading.next_data_limit_warning_ms = now.monotonic_ms + WARNING_INTERVAL_MS;
            tracing::warn!(
                size_bytes = before,
                limit_bytes,
                "data size limit reached; refusing writes that add data. Delete znodes or raise dataSizeLimitInKb"
            );
        }
        let Txn::Multi(ops) = txn else { return Txn::Error { err: ErrorCode::QuotaExceeded.code() } };
        // The rejection has one error code per requested operation, but a recursive delete can have many transactions.
        let ops: Vec<&Txn> = match steps {
            Some(steps) => requested_txns(steps, &ops),
            None => ops.iter().collect(),
        };
        let last_write = ops.iter().rposition(|op| !matches!(op, Txn::Delete { .. } | Txn::Check { .. }));
        failed_multi(ops.len(), last_write.unwrap_or(0), ErrorCode::QuotaExceeded)
    }
}
