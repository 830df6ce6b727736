//! Divides a set of items, such as shards, among a changing group of members, with one holder per item.
//!
//! ```
//! use futures_util::StreamExt;
//! use menagerie_recipes::Partitioner;
//! # menagerie_recipes::testing::doc_example(async |_| {
//! let mut shares = Partitioner::join("/shards", "host-7", ["red", "green", "blue"]).await?;
//! let share = shares.next().await.ok_or("stream ended")??;
//! println!("holding {} with fencing token {}", share.item(), share.token());
//! // ... work on the item until `share.recalled()` or `share.lost()` resolves ...
//! share.release().await?;
//! shares.leave().await?;
//! # Ok(()) });
//! ```
//!
//! A *share* is a member's exclusive hold on one item. When a rebalance assigns the item to another member, the share
//! is *recalled*, and its holder should release it.
//!
//! # Guarantees
//!
//! While a [`PartitionShareGuard`] is valid, no other member has a share of the same item.
//! [`HeldResource::valid_until`](crate::HeldResource::valid_until) describes the one exception. Once the members and
//! items stop changing, each item is eventually held by the member that it is assigned to.
//!
//! Each member computes the assignment locally from the IDs and weights of the current members. All members get the
//! same result, provided that they use the same items. Each member gets a number of items in proportion to its weight,
//! rounded up or down. When a member joins or leaves, its own items move, but few others do.
//!
//! # Failure handling
//!
//! - If a member dies, its items go to the other members once its session expires.
//! - If a running member's session expires, it loses all its shares (see
//!   [`HeldResource::lost`](crate::HeldResource::lost)) and rejoins automatically.
//! - If a member is only disconnected, it gets the same items again, with the same fencing tokens, after it releases
//!   the shares that were reported as lost.
//! - A holder that is slow to release an item does not delay the handover of other items.
//! - A member that may not read another member's znode fails with `NOAUTH`. It cannot know that member's weight, and a
//!   guess could leave items without a holder. Give all members ACLs that let them read each other's znodes.
//! - An item's znode is *unusable* if it has a foreign sequential child, is ephemeral, or has an ACL that keeps the
//!   member from acquiring the lock. The member then logs one warning, keeps its other items, and retries at least once
//!   a second. The item is not reassigned, even if its ACL would let another member acquire it.
//! - The member retries in the same way if a quota refuses an item's lock. Allow two znodes per item: its own znode
//!   and the lock. The items' own znodes are created first, so with less room they can leave none for the locks.
//! - With [`MissingParentPolicy::Require`](crate::MissingParentPolicy::Require), create every item's znode in advance.
//!   A missing one makes each member fail in turn.
//! - A member that is denied an item fails if it may not create znodes in `<path>/items` either, so that the other
//!   members get its items. Give all members that permission, or one item that denies them all makes each fail in turn.
//!
//! # Fencing
//!
//! Each item is fenced separately. Use [`PartitionShareGuard::fenced`] for writes to znodes, and
//! [`HeldResource::token`](crate::HeldResource::token) for external resources.
//!
//! # Cancel safety
//!
//! Any future or handle can be dropped at any point without leaving a znode or watch behind. Dropping
//! [`PartitionShareStream`] releases its shares in the background.
//!
//! # Znode layout
//!
//! - `<path>/members/<id>` is an ephemeral znode that holds the member's weight in decimal.
//! - `<path>/items/<item>/` is the wait queue of a [`Lock`](crate::Lock), with Curator's naming. Each contender's
//!   payload is its member ID.
//!
//! Kazoo's `SetPartitioner` uses a different layout.
//!
//! # Test coverage
//!
//! Tested with dropped connections, session expiry and cancellation, and in simulation with seeded fault injection.

mod assignment;
mod handle;
mod item_task;
mod join;
mod member_task;
mod membership;
mod share;
mod shares;

pub use assignment::MemberPartitionAssignment;
pub use handle::{Partitioner, PartitionerHandle};
pub use join::PartitionJoinBuilder;
pub use share::PartitionShareGuard;
pub use shares::{PartitionMemberHandle, PartitionShareStream};
