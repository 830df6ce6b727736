//! The watch table, which records the paths that each connection watches and determines which watches a change
//! triggers. It does not access the tree; the caller reports each change.

mod budget;
mod path_table;
mod table;
mod watchers;

pub use budget::{WatchBudgetKey, WatchLimitExceeded};
pub use table::{OneshotWatchKind, WatchTable};

use crate::wire::WatchEventType;

/// The id of a connection that sets watches.
pub type WatcherId = u64;

/// A watch event to deliver to a set of watchers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TriggeredWatchEvent<'a> {
    /// The event type.
    pub kind: WatchEventType,
    /// The path of the znode that the event refers to.
    pub path: &'a str,
}
