//! Warns when a task waits for a lock that it already holds, which would deadlock.

use std::collections::HashSet;
use std::sync::Arc;
use std::thread::{self, ThreadId};

use menagerie_core::client::Client;
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::path;
use tokio::task;
use tracing::warn;

/// The name of the only recipe that warns when a task waits for a resource that it already holds. The check is per
/// task, because different tasks may share a session and wait for each other.
const RECIPE: &str = "lock";

/// The locks that one session holds, as pairs of the lock's parent znode (including any chroot) and the acquiring task.
#[derive(Debug, Default)]
struct HeldLocksForReentryCheck(Mutex<HashSet<(String, TaskOrThreadId)>>);

/// Identifies a tokio task, or the thread if the code runs outside any task, as `main` does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum TaskOrThreadId {
    Task(task::Id),
    Thread(ThreadId),
}

impl TaskOrThreadId {
    fn current() -> Self {
        task::try_id().map_or_else(|| TaskOrThreadId::Thread(thread::current().id()), TaskOrThreadId::Task)
    }
}

/// Keeps a lock registered in `HeldLocksForReentryCheck` until this value is dropped.
#[derive(Debug)]
pub(crate) struct HeldLockRegistration {
    held_locks: Arc<HeldLocksForReentryCheck>,
    key: (String, TaskOrThreadId),
}

impl HeldLockRegistration {
    /// Registers the lock znode `node` as held by the current task. Returns `None` for other recipes.
    pub(crate) fn register(client: &Client, recipe: &str, node: &str) -> Option<Self> {
        if recipe != RECIPE {
            return None;
        }
        let held_locks = client.extension(HeldLocksForReentryCheck::default);
        let key = (client.complete_path(path::parent(node)), TaskOrThreadId::current());
        held_locks.0.lock().insert(key.clone());
        Some(HeldLockRegistration { held_locks, key })
    }
}

impl Drop for HeldLockRegistration {
    fn drop(&mut self) {
        self.held_locks.0.lock().remove(&self.key);
    }
}

/// Logs a warning if the current task already holds the lock at `directory`.
pub(crate) fn warn_if_already_held(client: &Client, recipe: &str, directory: &str) {
    if recipe != RECIPE {
        return;
    }
    let key = (client.complete_path(directory), TaskOrThreadId::current());
    let held = client.extension(HeldLocksForReentryCheck::default);
    if held.0.lock().contains(&key) {
        let path = key.0;
        warn!(
            path,
            "possible deadlock: this task waits for a lock that it holds; release the existing guard first, or reuse \
             it. Ignore this if the guard was moved to another task"
        );
    }
}
