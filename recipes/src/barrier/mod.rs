//! A barrier that blocks waiting processes until it is lifted.
//!
//! ```
//! use menagerie_recipes::Barrier;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let guard = Barrier::hold("/maintenance").await?;
//! let waiter = tokio::spawn(async { Barrier::wait("/maintenance").await });
//! guard.lift().await?; // also lifted if this process dies
//! waiter.await??;
//! # Ok(()) });
//! ```
//!
//! * **Guarantee.** A waiter proceeds only once it finds no barrier znode. If the barrier is raised again
//!   before the waiter rechecks it, the waiter keeps waiting.
//! * **Failures.** A held barrier ([`Barrier::hold`]) is lifted when its holder's session ends. A raised barrier
//!   ([`Barrier::raise`]) stays up until it is lifted explicitly. Waiters keep waiting across disconnects and session
//!   expiry. After a lost reply, `raise` and `hold` retry. If another client has lifted the barrier in the meantime,
//!   the retry raises it again. If a held barrier is lifted by another client and raised again just while its holder
//!   releases it, the release can delete the new barrier. If another client overwrites the barrier's data while the
//!   reply to `hold` is lost, `hold` does not recognize its own znode, and waits until that is deleted.
//! * **Fencing.** The holder has a [fencing token](crate::HeldResource::token). Waiters have none: the barrier may be
//!   raised again right after a wait returns.
//! * **Cancel safety.** Dropping a future or guard at any point leaves no znode or watch behind. The exception is a
//!   cancelled `raise`, which may still take effect.
//! * **Layout.** The barrier is the znode `<path>`, as in Apache Curator's `DistributedBarrier`. A held barrier is
//!   ephemeral, and its data ends with a GUID.
//! * **Testing.** Tested with disconnects, lost replies and session expiry.

mod handle;
mod hold;
mod wait;

pub use handle::{Barrier, BarrierHandle};
pub use hold::{BarrierGuard, BarrierHoldBuilder};
pub use wait::BarrierWaitBuilder;
