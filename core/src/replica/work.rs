//! Work accounting. Work is measured in units of roughly equal cost instead of by a clock, so that event-loop
//! iterations stay short under any workload and tests can check this deterministically.

use crate::state::auth::AclVerdictCache;
use crate::wire::txn::Txn;

/// Number of data bytes that count as one unit of work.
const BYTES_PER_UNIT: usize = 4096;
/// The cost of queueing one watch event for one connection, as a number of data bytes.
const EVENT_OVERHEAD_BYTES: usize = 64;

/// The total work done since startup: one unit for each input, each znode read, changed or removed, and each
/// `BYTES_PER_UNIT` of data or watch events.
#[derive(Debug, Default)]
pub(super) struct ReplicaWorkUnitCounter(u64);

impl ReplicaWorkUnitCounter {
    pub(super) fn total(&self) -> u64 {
        self.0
    }

    pub(super) fn add(&mut self, work: u64) {
        self.0 += work;
    }
}

/// Returns the work units for processing `bytes` bytes.
pub(super) fn of_bytes(bytes: usize) -> u64 {
    1 + (bytes / BYTES_PER_UNIT) as u64
}

/// Returns the work units for deleting the znodes at `paths`.
pub(super) fn of_paths(paths: &[String]) -> u64 {
    paths.iter().map(|path| of_bytes(path.len())).sum()
}

/// Returns the work units for queueing an event of `frame_bytes` bytes for each of `watchers` connections.
pub(super) fn of_events(watchers: usize, frame_bytes: usize) -> u64 {
    (watchers.saturating_mul(EVENT_OVERHEAD_BYTES + frame_bytes) / BYTES_PER_UNIT) as u64
}

/// Returns the work units for the checks of long ACLs that `verdicts` has done.
pub(super) fn of_acl_checks(verdicts: &AclVerdictCache) -> u64 {
    (verdicts.cost() / BYTES_PER_UNIT) as u64
}

/// Returns the work units for validating or applying `txn`.
pub(super) fn of_txn(txn: &Txn) -> u64 {
    let data = |data: Option<&bytes::Bytes>| of_bytes(data.map_or(0, bytes::Bytes::len));
    match txn {
        Txn::Multi(txns) => 1 + txns.iter().map(of_txn).sum::<u64>(),
        Txn::CloseSession { paths } => 1 + paths.as_deref().map_or(0, of_paths),
        Txn::Delete { path } | Txn::DeleteContainer { path } => of_bytes(path.len()),
        Txn::Create(_, create) | Txn::CreateContainer(create) | Txn::CreateTtl(create, _) => data(create.data.as_ref()),
        Txn::SetData { data: bytes, .. } | Txn::Reconfig { data: bytes, .. } => data(bytes.as_ref()),
        _ => 1,
    }
}
