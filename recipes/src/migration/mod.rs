//! Versioned migrations of an application's znodes: named steps that are applied once and in order.
//!
//! ```
//! use menagerie_recipes::Migration;
//! # use menagerie_core::client::Version;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let migration = Migration::at("/migrations", "shop")
//!     .step("1-accounts", |step| step.create("/accounts", "").create("/accounts/till", "0"))
//!     .step("2-currency", |step| step.set_data("/accounts/till", "0 EUR", Version::Any));
//! assert_eq!(migration.apply().await?, ["1-accounts", "2-currency"]);
//! assert!(migration.apply().await?.is_empty()); // nothing is pending on the next start
//! # Ok(()) });
//! ```
//!
//! # Guarantees
//!
//! Each step is applied atomically, exactly once, and only after all earlier steps, even if many processes apply the
//! set concurrently. A step and the record that marks it as applied are written in one transaction.
//!
//! A migration fails if an applied step has changed, or if the records include a step that the set does not have. This
//! keeps an older program from modifying data that a newer one has migrated.
//!
//! # Failure handling
//!
//! - If a process dies during a migration, no step is left half applied. The next process continues with the first
//!   pending step.
//! - If a reply is lost, the step is retried. Its record prevents it from being applied twice.
//! - If the lock is lost, it is acquired again.
//! - Each step's transaction checks that the previous step's record exists. If all records are deleted during a
//!   migration, it starts again with the first step, as a new call would.
//!
//! # Fencing
//!
//! Steps are applied under a lock, and each step's transaction checks that the lock is still held.
//!
//! # Cancel safety
//!
//! Dropping the future releases the lock in the background. Steps that were already applied stay applied.
//!
//! # Znode layout
//!
//! - `<path>/<set>/<step>` is a persistent znode for each applied step. It holds the step's 1-based position in the set
//!   and a checksum of its operations. It may end with a line that holds a GUID, which identifies the call that applied
//!   the step.
//! - `<path>/<set>-lock` is a lock in Apache Curator's layout.
//!
//! Curator's `MigrationManager` uses a different layout, and applies all pending steps in one transaction.
//!
//! # Limitations
//!
//! - A step is sent as one request, so it is limited to 1 MiB.
//! - A step is a fixed list of operations and cannot read. For changes that depend on existing data, use a
//!   [transaction](crate::OptimisticTxnRunner).
//! - The checksum detects accidental changes. It is not cryptographic.
//!
//! # Test coverage
//!
//! Tested with lost replies, races, lost locks and dropped futures, and in simulation with seeded fault injection.

mod apply;
mod records;
mod step;
mod step_set;

pub use step::ZnodeMigrationStep;
pub use step_set::{Migration, ZnodeMigrationStepStatus};
