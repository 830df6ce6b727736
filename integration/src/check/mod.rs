//! Checks a history against ZooKeeper's consistency guarantees.
//!
//! A history consists of the clients' logs ([`ClientHistory`]) and the committed transactions from any member's log.
//! It can come from a simulation or from real processes.
//!
//! ```text
//!   clients' logs ──┐                         ┌─ writes: each is committed once and returns the model's result;
//!                   ├─▶ replay by zxid ───────┤          the zxid order respects real time
//!   transactions ───┘   against a model       ├─ reads: match the state at the reply's zxid, which never decreases
//!                                             ├─ watches: fire once, for the first change, before any newer data
//!                                             └─ sessions: are unique, and end once, along with their ephemerals
//! ```
//!
//! | module | contents |
//! | --- | --- |
//! | [`history`] | the recorded data |
//! | [`model`] | a model of the tree, independent of the server's implementation |
//! | [`replay`] | replays the committed transactions on the model |
//! | [`client`] | per-client ordering and watches |
//! | [`real_time`] | real-time order of writes and syncs across clients |
//! | [`model_client`] | a sans-I/O client that records its own log |

pub mod client;
pub mod history;
pub mod model;
pub mod model_client;
pub mod real_time;
pub mod replay;
#[cfg(test)]
mod tests;

pub use history::{
    ClientHistory, ClientHistoryEntry, ClientHistoryEvent, ConsistencyCheckHistory, ModelRequest, ModelResponse,
    ModelStat,
};
pub use model_client::SansIoRecordingClient;

/// An invariant that a history violates.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant}: {detail}")]
pub struct HistoryViolation {
    /// The short name of the invariant.
    pub invariant: &'static str,
    /// A description of the offending operations.
    pub detail: String,
}

/// Operation counts of a history that passed the check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckedHistoryOpCounts {
    /// Writes that received a reply.
    pub writes: usize,
    /// Reads that received a reply, including `setWatches` requests.
    pub reads: usize,
    /// Watch events delivered.
    pub events: usize,
    /// Syncs that received a reply.
    pub syncs: usize,
}

/// The writes that a `sync` must cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedSyncGuarantee {
    /// Everything that any client had seen when the `sync` was sent. This holds if the leader is a Menagerie server.
    Linearizable,
    /// A `sync` must cover the writes that were acknowledged before it was sent, but may miss the writes of a newer
    /// leader. ZooKeeper guarantees only this, because its leader still answers `sync` after it has been replaced.
    WithinEpoch,
}

/// Checks a complete history of an ensemble whose leaders are Menagerie servers, so that `sync` must be linearizable.
///
/// # Errors
/// Returns the first violation found.
pub fn check(history: &ConsistencyCheckHistory) -> Result<CheckedHistoryOpCounts, HistoryViolation> {
    check_with(history, ExpectedSyncGuarantee::Linearizable)
}

/// Checks a complete history, in which `sync` has the given guarantee.
///
/// # Errors
/// Returns the first violation found.
pub fn check_with(
    history: &ConsistencyCheckHistory,
    guarantee: ExpectedSyncGuarantee,
) -> Result<CheckedHistoryOpCounts, HistoryViolation> {
    let replayed = replay::replay(history)?;
    let mut summary = CheckedHistoryOpCounts::default();
    for log in &history.clients {
        client::check(log, &replayed, &mut summary)?;
    }
    real_time::check(history, &replayed, guarantee, &mut summary)?;
    Ok(summary)
}

fn violation<T>(invariant: &'static str, detail: String) -> Result<T, HistoryViolation> {
    Err(HistoryViolation { invariant, detail })
}
