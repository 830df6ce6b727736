//! Two-phase commit: either all participants apply a change, or none does.
//!
//! ```
//! use menagerie_recipes::two_phase::{TwoPhaseCommit, TwoPhaseVote};
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let tx = TwoPhaseCommit::coordinate("/tx", ["bank", "shop"]).payload("order 17").begin().await?;
//!
//! // Each participant normally runs in its own process and receives the ID from the coordinator.
//! for name in ["bank", "shop"] {
//!     let participant = TwoPhaseCommit::participant("/tx", tx.id(), name).await?;
//!     assert_eq!(participant.payload(), "order 17");
//!     participant.vote(TwoPhaseVote::Yes, "prepared").await?;
//! }
//!
//! assert!(tx.decision().await?.is_committed());
//! # for name in ["bank", "shop"] {
//! #     let participant = TwoPhaseCommit::participant("/tx", tx.id(), name).await?;
//! #     assert!(participant.decision().await?.is_committed());
//! #     participant.done().await?;
//! # }
//! # tx.finished().await?;
//! # Ok(()) });
//! ```
//!
//! This is the recipe from ZooKeeper's documentation. Curator, Kazoo and etcd have no equivalent.
//!
//! # Guarantees
//!
//! Each transaction is decided exactly once, and all processes see the same decision. A transaction commits only if
//! every participant voted yes. A vote cannot be changed, and a vote after the decision is rejected.
//!
//! The decision is one write that is conditional on the transaction still being open. Any process can therefore make it
//! safely: the coordinator, a replacement coordinator, or a participant whose timeout has elapsed.
//!
//! # At the watch limit
//! If the server refuses a watch because of its limit on watches, the calls that wait poll with backoff instead.
//!
//! # Failure handling
//!
//! - If the coordinator dies, its transaction is unchanged. [`TwoPhaseCommit::unfinished`] lists it, and
//!   [`TwoPhaseCommit::resume`] takes it over. With a [timeout](TwoPhaseCoordinatorBuilder::timeout), the participants
//!   decide it without a coordinator.
//! - If a participant dies before voting, the transaction aborts when the timeout elapses, if it has one.
//! - If a participant dies after voting, it can recover its vote, the payload and the decision. They are stored until
//!   it [acknowledges](TwoPhaseParticipant::done) the decision.
//! - A write whose reply is lost is retried. Version checks prevent it from being applied twice, and the stored state
//!   then gives the outcome.
//! - `begin` makes its retry safe with a *receipt* znode under `<path>`. If another client deletes the receipt before
//!   the retry, as a recursive delete of `<path>` does, the transaction can be created again with the same ID.
//! - A malformed vote aborts an undecided transaction. Its participant cannot open the transaction to acknowledge, so a
//!   coordinator must [`forget`](TwoPhaseCoordinator::forget) it.
//!
//! # Fencing
//!
//! The protocol itself needs none. However, a participant that crashes after acting on the decision, but before
//! acknowledging it, acts on it again. The action must therefore be idempotent.
//!
//! # Cancel safety
//!
//! Dropping the future of `begin` deletes the transaction, unless a participant has already voted or the session ends
//! first. If any other future is dropped, its vote, decision or acknowledgement may or may not be written. No watch is
//! left behind.
//!
//! # Znode layout
//!
//! `<path>/<uuid>` is a persistent znode that contains three lines, followed by the payload:
//!
//! 1. The state: `open`, `committed` or `aborted <reason>`.
//! 2. The timeout in milliseconds, or `-` for none.
//! 3. The participants' names, separated by `/`.
//!
//! `<path>/<uuid>/<participant>` is a persistent znode that is empty or contains `yes <reason>` or `no <reason>`.
//!
//! An open transaction and a participant that has not voted both have version 0. An acknowledgement deletes the
//! participant's znode, and the last one also deletes the transaction's znode. A participant that has not voted need
//! not acknowledge.
//!
//! # Limitations
//!
//! - A participant that voted yes must wait for the decision. If there is no timeout and no coordinator takes over, it
//!   waits forever.
//! - A decision is stored only until all participants that voted acknowledge it or [`TwoPhaseCoordinator::forget`] is
//!   called. Any process that must always learn the outcome, including the coordinator, should be a participant.
//! - The commit checks all votes in one request, which is limited to 1 MiB.
//!
//! # Test coverage
//!
//! Tested with lost replies, races, and crashes of coordinators and participants, and in simulation with seeded fault
//! injection.

mod coordinator;
mod participant;
mod record;
mod transactions;
mod txn_node;

pub use coordinator::{TwoPhaseCoordinator, TwoPhaseCoordinatorBuilder};
pub use participant::{TwoPhaseParticipant, TwoPhaseVoteOutcome};
pub use record::{TwoPhaseDecision, TwoPhaseVote};
pub use transactions::{TwoPhaseCommit, TwoPhaseCommitClient, UnfinishedTwoPhaseTxn};
