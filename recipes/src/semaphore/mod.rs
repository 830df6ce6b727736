//! A distributed counting semaphore, [`Semaphore`], that limits the number of concurrent holders.
//!
//! ```
//! use menagerie_recipes::semaphore::{SemaphoreLimit, Semaphore};
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let licences = Semaphore::at("/licences", SemaphoreLimit::Fixed(3));
//! let one = licences.acquire().await?;
//! let two = licences.acquire_many(2).await?;
//! assert!(licences.try_acquire().await?.is_none());
//! two.release().await?;
//! # drop(one);
//! # Ok(()) });
//! ```
//!
//! * **Guarantee.** Permits are never granted beyond the limit. They are granted in FIFO order, even if the first
//!   waiter needs many permits and the second only one. Only the first waiter watches the permits, so a release wakes
//!   one process. [Multiple permits](Semaphore::acquire_many) are granted atomically, so two large requests cannot
//!   deadlock with partial grants.
//! * **Failures.** Permits are released when their holder's session ends, and a new session does not get them back. A
//!   disconnected holder is notified through [`HeldResource::lost`](crate::HeldResource::lost). Acquiring and
//!   releasing handle lost replies, because each permit's znode has a GUID in its name. If a [shared
//!   limit](SemaphoreLimit::Shared) is lowered, held permits stay valid, and new ones are granted once enough have been
//!   released.
//! * **Fencing.** Use [`SemaphorePermit::fenced`] for writes to znodes. A permit's [token](crate::HeldResource::token)
//!   identifies it, but cannot be used for fencing: a resource that accepts only the highest token would reject other
//!   valid holders.
//! * **Layout.** As in Apache Curator's `InterProcessSemaphoreV2`, waiters are `<path>/locks/_c_<uuid>-lock-<sequence>`
//!   and held permits are `<path>/leases/_c_<uuid>-lease-<sequence>`, all ephemeral sequential. A fixed limit is stored
//!   in the data of `<path>`, in decimal. A shared limit is stored as 4 big-endian bytes, as in Curator's
//!   `SharedCount`. A lease's UUID has version 8, which distinguishes it from a lease that a Curator contender creates
//!   while it is still waiting. [`Semaphore::resize`] briefly creates a child `_r_<uuid>` of the limit's znode, which
//!   therefore must not be ephemeral.
//! * **Testing.** Tested with lost replies, session expiry, and disconnects and cancellation at every await point. Also
//!   tested alongside Curator processes that get killed.

mod acquire;
mod grant;
mod handle;
mod permit;
mod permits;

pub use acquire::SemaphoreAcquireBuilder;
pub use handle::Semaphore;
pub use permit::SemaphorePermit;
pub use permits::SemaphoreLimit;
