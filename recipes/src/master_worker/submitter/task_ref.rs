//! A reference to a task that distinguishes it from later tasks with the same name.

use menagerie_core::client::Client;
use menagerie_core::wire::{Stat, Zxid};

use crate::master_worker::record::is_keyed;

/// A task's name, and an upper bound of its czxid. The bound is needed because names restart if `/tasks` is recreated.
///
/// A task keeps its czxid for life: retries rewrite its znode, and a requeued dead letter is a new task.
#[derive(Debug, Clone)]
pub(super) struct TaskRef {
    pub(super) name: String,
    /// `None` for a task with an idempotency key, because that name refers to whichever task has the key.
    max_czxid: Option<Zxid>,
}

impl TaskRef {
    /// Refers to the task that has this name now. `client` must have received a reply from a server that had applied
    /// the task's creation. Otherwise the bound is too low, and the task is reported as missing.
    pub(super) fn new(name: String, client: &Client) -> Self {
        // A client publishes a reply's zxid before it completes the call, and a new session inherits that zxid.
        let max_czxid = (!is_keyed(&name)).then(|| client.last_zxid());
        TaskRef { name, max_czxid }
    }

    /// Returns `true` if the znode with this `Stat` was created after the task. If that znode has the task's path, or
    /// is `/tasks`, the task has been deleted.
    pub(super) fn predates(&self, znode: &Stat) -> bool {
        self.max_czxid.is_some_and(|max_czxid| znode.czxid > max_czxid)
    }
}
