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

/// The type and path of a watch event that has fired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TriggeredWatchEvent<'a> {
    /// The event type.
    pub kind: WatchEventType,
    /// The path of the znode that the event refers to.
    pub path: &'a str,
}
