//! Group membership: processes join under an id, and any process can watch the member list.
//!
//! ```
//! use menagerie_recipes::Group;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let member = Group::join("/workers", "host-7").payload("idle").await?;
//! member.set("busy").await?;
//! let members = Group::members("/workers").await?;
//! assert_eq!(members.now()[0].id, "host-7");
//! member.leave().await?;
//! # Ok(()) });
//! ```
//!
//! * **Guarantee.** At most one member has a given id at a time. A member stays in the list, with the payload that it
//!   set last, as long as its handle exists, it has a session, and no other session has taken over its id. The list
//!   reflects a recent state. Observers may miss short-lived states, but always see the latest one.
//! * **Failures.** A member that dies leaves the list when its session expires. A running member rejoins automatically
//!   if its session expires or its znode is deleted ([`GroupMemberGuard::status`]). Observers also continue in a new
//!   session. A lost reply never creates a second znode. If another session uses the same id, the member waits or
//!   replaces it ([`NodeConflictPolicy`](crate::NodeConflictPolicy)).
//! * **Fencing.** None: membership grants no exclusive access. Use [`Election`](crate::Election) or
//!   [`Lock`](crate::Lock) for that.
//! * **Cancel safety.** Dropping a future or handle at any point leaves no znode or watch behind.
//! * **Cost.** An observer reads each member once, and again when it changes. Before ZooKeeper 3.6, it also lists the
//!   group whenever a member joins or leaves.
//! * **Layout.** As in Apache Curator's `GroupMember`, each member is an ephemeral znode `<path>/<id>` whose data is
//!   the payload. Other children, such as the parent of a nested group, are not members.
//! * **Testing.** Tested with disconnects, lost replies and session expiry.

mod handle;
mod join;
mod members;

pub use handle::{Group, GroupHandle};
pub use join::{GroupJoinBuilder, GroupMemberGuard};
pub use members::{GroupMemberInfo, GroupMemberList, GroupWatcher};
