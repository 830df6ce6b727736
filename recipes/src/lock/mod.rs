//! Distributed mutual exclusion.
//!
//! Use [`Lock`] in applications. [`ExclusiveLock`] is the simplest possible lock, and exists for teaching.
//!
//! ```
//! use menagerie_recipes::Lock;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let guard = Lock::acquire("/lock").await?;
//! // The critical section: no other process holds the lock.
//! guard.release().await?;
//! # Ok(()) });
//! ```
//!
//! * **Guarantee.** While a guard is valid, no other contender for the same path holds one.
//!   [`HeldResource::valid_until`](crate::HeldResource::valid_until) describes the only exception. A [`Lock`] is
//!   granted in FIFO order, and a release wakes one waiter. An [`ExclusiveLock`] has no order, and a release wakes all
//!   waiters. [Multiple locks](Lock::acquire_all) are acquired together or not at all.
//! * **Failures.** If the holder dies, the lock is released when its session expires. A disconnected holder is notified
//!   through [`HeldResource::lost`](crate::HeldResource::lost) before that, with the same exception. A lost reply never
//!   creates a second znode, because the first is found by its GUID. A new session does not get a lock back, unless the
//!   lock is [durable](LockBuilder::durable) and its owner reclaims it.
//! * **Fencing.** Use [`HeldResource::token`](crate::HeldResource::token) for external resources, and
//!   [`LockGuard::fenced`] for writes to znodes. An [`ExclusiveLock`] has no fenced writes.
//! * **Cancel safety.** Dropping a future or guard at any point leaves no znode or watch behind. The exception is a
//!   durable lock, whose znode stays if its session has ended or a `reclaim` is cancelled.
//! * **Layout.** As in Apache Curator's `InterProcessMutex`, each contender is an ephemeral sequential znode
//!   `<path>/_c_<uuid>-lock-<sequence>` whose data is the payload. See [`LockNaming`](crate::LockNaming) for other
//!   schemes. A durable lock's znode is persistent, and its data names the owner. An [`ExclusiveLock`] is the ephemeral
//!   znode `<path>` itself.
//! * **Testing.** Tested with lost replies, session expiry, and disconnects and cancellation at every await point. Also
//!   tested alongside Curator processes that get killed.

mod acquire;
mod durable;
mod exclusive;
mod guard;
mod handle;
mod multi_lock;

pub use acquire::LockBuilder;
pub use exclusive::{ExclusiveLock, ExclusiveLockBuilder, ExclusiveLockGuard};
pub use guard::LockGuard;
pub use handle::{Lock, LockHandle};
pub use multi_lock::{MultiLockBuilder, MultiLockGuard};
