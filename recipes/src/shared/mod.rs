//! A typed value that many processes can read, watch and update, such as dynamic configuration.
//!
//! ```
//! # menagerie_recipes::testing::doc_example(async |_| {
//! use menagerie_recipes::SharedValue;
//! let limit = SharedValue::open("/config/limit", 100).await?;
//! let mut updates = limit.watch().await?;
//! limit.set(&250).await?;
//! updates.changed().await?;
//! assert_eq!(updates.borrow().value, 250);
//! # Ok(()) });
//! ```
//!
//! # Guarantees
//!
//! A conditional write is applied only if the value has not changed since it was read; `SharedValue::set_if` describes
//! one exception. A watcher always sees the latest value eventually, but may skip intermediate values.
//!
//! # Failure handling
//!
//! - Watches survive reconnects, continue in a new session after an expiry, and then report any change that they
//!   missed.
//! - If the znode is written while a watcher may not read it, the server removes the watch without an event. That
//!   watcher then misses all updates until it reconnects, even if its permission is restored.
//! - If the session expires during a call, the call continues in a new session. A write whose outcome can no longer be
//!   determined fails with `Error::Indeterminate` instead.
//! - A znode that is deleted and recreated counts as a new value, even if it has the same version.
//! - A payload that cannot be decoded is reported once as an error, and watchers keep the last valid value.
//!   A panic in the codec during decoding counts as such an error.
//! - Each write also creates a *receipt* znode in the same transaction. If the reply is lost, the write is retried, and
//!   the receipt prevents it from being applied twice. With [`SharedValueBuilder::without_receipts`], a lost reply can
//!   instead cause [`Error::Indeterminate`](crate::Error::Indeterminate). If another client deletes the receipt before
//!   the retry, as a recursive delete of the value does, the first attempt counts as not applied.
//!
//! # Fencing
//!
//! None: a shared value has no owner.
//!
//! # Znode layout
//!
//! The encoded value is the entire data of one znode, as in Apache Curator's `SharedValue`. Receipts are ephemeral
//! children named `_r_<uuid>` that exist for one round trip. A writer needs the `CREATE` and `DELETE` permissions for
//! them. Without `DELETE`, each write leaves its receipt behind until the session ends.
//!
//! # Test coverage
//!
//! Tested with lost replies, network partitions, deletion and malformed payloads.

mod changes;
mod open;
mod value;
mod versioned;

pub use changes::{ValueChange, ValueChangeStream};
pub use open::SharedValueBuilder;
pub use value::SharedValue;
pub use versioned::{ValueRevision, VersionedValue};
