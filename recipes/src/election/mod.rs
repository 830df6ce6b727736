//! Leader election: one leader at a time among any number of candidates.
//!
//! ```
//! use std::ops::ControlFlow;
//! use menagerie_recipes::Election;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let answer = Election::run("/leader", "host-7", |leader| async move {
//!     println!("{} leads in epoch {}", leader.id(), leader.epoch());
//!     ControlFlow::Break(42) // `Continue(())` would resign and campaign again
//! })
//! .await?;
//! assert_eq!(answer, 42);
//! # Ok(()) });
//! ```
//!
//! * **Guarantee.** While one leadership is valid, no other candidate in the same election has one.
//!   [`HeldResource::valid_until`](crate::HeldResource::valid_until) describes the only exception. Each new leader has
//!   a higher epoch. Candidates lead in the order in which they joined, and each watches only its predecessor.
//! * **Failures.** If the leader dies, the next candidate takes over when the leader's session expires. A disconnected
//!   leader is notified immediately, or when its session may have expired, depending on its
//!   [`GuardLossPolicy`](crate::GuardLossPolicy). If the session survives, the leader can continue with the same znode
//!   and epoch: [`Election::run`] does this automatically, and [`LeadershipGuard::regain`] does it on request. After
//!   session expiry, `run` campaigns again as a new candidate in a new session. A [`LeadershipGuard`] does not.
//! * **Fencing.** Use [`LeadershipGuard::fenced`] or [`LeadershipContext::fenced`] for writes to znodes, and
//!   [`LeadershipGuard::epoch`] for external resources.
//! * **Cancel safety.** Dropping a future or guard at any point leaves no znode or watch behind. `run` cancels the work
//!   when the leadership is lost.
//! * **Layout.** As in Apache Curator's `LeaderLatch`, each candidate is an ephemeral znode
//!   `<path>/_c_<uuid>-latch-<sequence>` whose data is its id in UTF-8. Curator's `LeaderSelector` uses `-lock-`
//!   instead of `-latch-` ([`ElectionNamingScheme::Selector`]). The leader's proclamation is stored in the data of
//!   `<path>`, as the epoch, a newline and the proclaimed bytes.
//! * **Testing.** Tested with disconnects, lost replies and session expiry, and alongside Curator processes that get
//!   killed.

mod campaign;
mod candidate;
mod handle;
mod jitter;
mod leadership;
mod observe;
mod proclamation;
mod run;

pub use campaign::CampaignBuilder;
pub use candidate::ElectionNamingScheme;
pub use handle::{Election, ElectionHandle};
pub use jitter::ElectionJoinJitter;
pub use leadership::{LeadershipContext, LeadershipGuard};
pub use observe::{LeaderInfo, LeaderWatcher};
pub use run::{CandidateRole, ElectionRunBuilder};
