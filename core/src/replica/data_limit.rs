//! The limit on the total data size (`dataSizeLimitInKb`), which the leader enforces when it validates a write.
//!
//! The size includes pending proposals. Only a write that increases the size is refused, so that clients can always
//! open sessions, delete znodes and shrink their data. The record of a session's identity is exempt too.

use super::validate::failed_multi;
use super::{MonotonicAndWallTime, Replica};
use crate::wire::ErrorCode;
use crate::wire::txn::Txn;

/// Minimum interval between warnings about refused writes, in milliseconds.
const WARNING_INTERVAL_MS: u64 = 60_000;

impl Replica {
    /// Returns the data size in bytes once all proposals are applied, or `None` if there is no limit to check.
    pub(super) fn limited_data_size(&self) -> Option<u64> {
        self.config.max_data_bytes.map(|_| self.leading.pending.data_size(&self.shared.tree()))
    }

    /// Rolls back the just-staged `txn` and returns its rejection if it grows the data beyond the limit. Otherwise
    /// returns `txn`. A reconfiguration is exempt, and a multi is judged by its net effect. `size_before` is the data
    /// size before `txn`, and `op_sizes` holds the size after each operation of a multi.
    pub(super) fn enforce_data_limit(
        &mut self,
        now: MonotonicAndWallTime,
        size_before: Option<u64>,
        txn: Txn,
        op_sizes: &[u64],
    ) -> Txn {
        let (Some(limit_bytes), Some(before), Some(after)) =
            (self.config.max_data_bytes, size_before, self.limited_data_size())
        else {
            return txn;
        };
        let allowed = limit_bytes.max(before);
        // A reconfiguration is exempt, because replacing a member may be the way to get more space.
        if after <= allowed || matches!(txn, Txn::Reconfig { .. }) {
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
        if !matches!(txn, Txn::Multi(_)) {
            return Txn::Error { err: ErrorCode::QuotaExceeded.code() };
        }
        // Report the operation from which the size stays too large. An excess that a later operation undoes is allowed.
        let failed_index = op_sizes.iter().rposition(|size| *size <= allowed).map_or(0, |index| index + 1);
        failed_multi(op_sizes.len(), failed_index, ErrorCode::QuotaExceeded)
    }
}
