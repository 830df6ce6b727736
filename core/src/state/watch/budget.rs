//! The per-client limit on memory used by watches. All connections of a client share one budget.

use std::collections::BTreeMap;

/// The key under which connections share a watch budget. The caller chooses it; the server uses the client's IP
/// address, or a key for each connection if the client is behind a proxy.
pub type WatchBudgetKey = u128;

/// Estimated memory overhead of a watch in the tables, in bytes, in addition to its path.
const WATCH_OVERHEAD_BYTES: usize = 256;

/// The error for a watch that would exceed its client's memory limit. The watch is not registered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the client's watches would exceed the limit of {limit} bytes")]
pub struct WatchLimitExceeded {
    /// The per-client limit, in bytes.
    pub limit: usize,
    /// Whether this is the client's first rejection since one of its watches was last removed. Used to avoid repeated
    /// warnings.
    pub is_first: bool,
}

/// The memory used by each client's watches, and the limit on it.
#[derive(Debug)]
pub(super) struct WatchBudget {
    /// The per-client limit, in bytes.
    limit: usize,
    clients: BTreeMap<WatchBudgetKey, WatchBudgetUsage>,
}

#[derive(Debug, Default)]
struct WatchBudgetUsage {
    connections: usize,
    bytes: usize,
    was_refused: bool,
}

impl Default for WatchBudget {
    fn default() -> Self {
        WatchBudget { limit: usize::MAX, clients: BTreeMap::new() }
    }
}

impl WatchBudget {
    pub(super) fn set_limit(&mut self, bytes: usize) {
        self.limit = bytes;
    }

    /// Registers a connection of `client`.
    pub(super) fn add_connection(&mut self, client: WatchBudgetKey) {
        self.clients.entry(client).or_default().connections += 1;
    }

    /// Unregisters a connection of `client`, and releases the `bytes` that its watches cost.
    pub(super) fn remove_connection(&mut self, client: WatchBudgetKey, bytes: usize) {
        if let Some(usage) = self.clients.get_mut(&client) {
            usage.bytes -= bytes;
            usage.was_refused &= bytes == 0;
            usage.connections -= 1;
            if usage.connections == 0 {
                self.clients.remove(&client);
            }
        }
    }

    /// Charges `client` for a watch on `path`, or fails if that would exceed the limit.
    pub(super) fn reserve(&mut self, client: WatchBudgetKey, path: &str) -> Result<(), WatchLimitExceeded> {
        let Some(usage) = self.clients.get_mut(&client) else { return Ok(()) };
        let bytes = usage.bytes + cost(path);
        if bytes > self.limit {
            let is_first = !std::mem::replace(&mut usage.was_refused, true);
            return Err(WatchLimitExceeded { limit: self.limit, is_first });
        }
        usage.bytes = bytes;
        Ok(())
    }

    pub(super) fn release(&mut self, client: WatchBudgetKey, path: &str) {
        if let Some(usage) = self.clients.get_mut(&client) {
            usage.bytes -= cost(path);
            usage.was_refused = false;
        }
    }

    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.clients.values().map(|client| client.bytes).sum()
    }

    /// Returns the highest usage of any client, in bytes.
    pub(super) fn max_usage(&self) -> usize {
        self.clients.values().map(|client| client.bytes).max().unwrap_or(0)
    }
}

/// Returns the bytes that a watch on `path` counts for.
pub(super) fn cost(path: &str) -> usize {
    WATCH_OVERHEAD_BYTES + path.len()
}
