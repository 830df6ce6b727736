//! Distributed counters.
//!
//! [`Counter`] is an integer that many processes can update, and [`IdAllocator`] uses one to generate unique IDs.
//!
//! ```
//! # menagerie_recipes::testing::doc_example(async |client| {
//! use menagerie_recipes::Counter;
//! let visits = Counter::at("/visits").on(&client);
//! let applied = visits.add(3).await?;
//! assert_eq!((applied.pre, applied.post), (0, 3));
//! # Ok(()) });
//! ```
//!
//! # Guarantees
//!
//! An addition is applied exactly once or not at all. On success, the caller gets the values before and after it.
//!
//! # Cost
//!
//! An update costs one read and two writes. Concurrent updates through one client share these requests, even if they
//! use separate handles, and each caller still gets its own result. Updates from different clients can conflict, and
//! are then retried at once. Each round has one winner, so `n` clients that update together send up to `n`²/2 writes.
//!
//! # Failure handling
//!
//! Each write also creates a *receipt* znode in the same transaction. If the reply is lost, the write is retried, and
//! the receipt prevents it from being applied twice. If another client deletes the receipt before the retry, as a
//! recursive delete of the counter does, the first attempt counts as not applied.
//!
//! An update fails with [`Error::Indeterminate`](crate::Error::Indeterminate) if the session ends before the reply
//! arrives and the znode's version and data do not rule out that the write was applied. Otherwise it continues in the
//! new session. With [`Counter::without_receipts`], any lost reply can cause this error.
//!
//! # Fencing
//!
//! None: a counter has no owner. Each update is conditional on the version that it read. A recreated znode starts
//! again at version 0, so an update that races with a deletion can write a result that is based on the deleted value.
//! To reset a counter that is in use, call [`Counter::set`] instead of deleting its znode.
//!
//! # Znode layout
//!
//! The znode's data is the value as a big-endian integer, in Apache Curator's format: 8 bytes (`DistributedAtomicLong`)
//! or 4 bytes (`SharedCount`, `DistributedAtomicInteger`). Receipts are ephemeral children named `_r_<uuid>` that exist
//! for one round trip. A writer needs the `CREATE` and `DELETE` permissions for them. Without `DELETE`, each write
//! leaves its receipt behind until the session ends.
//!
//! # Test coverage
//!
//! Tested with lost replies and with concurrent clients that write identical bytes, including Curator processes.

mod handle;
mod ids;
mod layout;

pub use handle::{Counter, CounterUpdate};
pub use ids::IdAllocator;
pub use layout::CounterByteLayout;
