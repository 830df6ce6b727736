//! A distributed read-write lock, [`RwLock`], that allows many readers or one writer.
//!
//! ```
//! use menagerie_recipes::RwLock;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let first = RwLock::read("/table").await?;
//! let second = RwLock::read("/table").await?;
//! assert!(RwLock::write("/table").try_acquire().await?.is_none());
//! first.release().await?;
//! second.release().await?;
//! let writer = RwLock::write("/table").await?;
//! let reader = writer.downgrade().await?;
//! # drop(reader);
//! # Ok(()) });
//! ```
//!
//! * **Guarantee.** While a [`WriteGuard`] is valid, there is no other holder. While a [`ReadGuard`] is valid, there is
//!   no writer. The lock is granted in FIFO order: a reader watches the nearest writer ahead of it, and a writer
//!   watches its direct predecessor. A writer can [downgrade](RwLockGuard::downgrade) without losing its position, and
//!   a reader can [try to upgrade](RwLockGuard::try_upgrade).
//! * **Failures.** The same as for [`Lock`](crate::Lock). The lock is released when the holder's session ends, and a
//!   new session does not get it back. A disconnected holder is notified through
//!   [`HeldResource::lost`](crate::HeldResource::lost). Lost replies are handled transparently: each znode's name
//!   contains a GUID, and upgrades and downgrades are multis that are safe to retry.
//! * **Fencing.** Use [`RwLockGuard::fenced`] for writes to znodes, and
//!   [`HeldResource::token`](crate::HeldResource::token) for external resources. A writer's token is higher than the
//!   token of every earlier holder. A downgrade keeps the token, and an upgrade gets a new one.
//! * **Layout.** As in Apache Curator's `InterProcessReadWriteLock`, readers are `<path>/_c_<uuid>-__READ__<sequence>`
//!   and writers are `<path>/_c_<uuid>-__WRIT__<sequence>`, both ephemeral sequential. An upgrade or downgrade creates
//!   an ephemeral znode with the same sequence number. To share a lock with Kazoo's `ReadLock` and `WriteLock`, use
//!   [`RwLockNaming::Kazoo`].
//! * **Testing.** Tested with lost replies, session expiry, and disconnects and cancellation at every await point. Also
//!   tested alongside Curator processes that get killed.

mod acquire;
mod convert;
mod guard;
mod handle;
mod naming;

pub use acquire::RwLockBuilder;
pub use guard::{ReadGuard, RwLockGuard, WriteGuard};
pub use handle::{RwLock, RwLockHandle};
pub use naming::{RwLockContender, RwLockMode, RwLockModeMarker, RwLockNaming, RwLockReadMarker, RwLockWriteMarker};
