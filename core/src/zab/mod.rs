//! Zab, the atomic broadcast protocol that orders all transactions. Payloads are opaque, and the module performs no I/O
//! and reads no clock.
//!
//! [`ZabPeer`] is the state machine of one member. The caller passes it each [`ZabInput`] with the current time and
//! executes the resulting [`ZabOutput`]s; each output documents the response it needs. All behaviour is driven by
//! inputs, so a run is exactly reproducible.
//!
//! ```text
//!                       ┌──────────────┐  this server elected ┌─ leader ────────────────────────────────┐
//!            ┌─────────▶│   election   │─────────────────────▶│ discovery ▶ synchronization ▶ broadcast │
//!  lost      │          └──────┬───────┘                      └─────────────────────────────────────────┘
//!  leader or │                 │ another server elected          ▲ FOLLOWERINFO ACKEPOCH  │ LEADERINFO DIFF TRUNC SNAP
//!  quorum    │                 ▼                                 │ ACK  PING  REQUEST     ▼ NEWLEADER PROPOSAL COMMIT
//!            │          ┌─ learner ────────────────────────────────────────────┐
//!            └──────────│ discovery ▶ synchronization ▶ broadcast, or observer │
//!                       └──────────────────────────────────────────────────────┘
//! ```
//!
//! Safety rests on four durability rules:
//! - An epoch is durable before it is acknowledged to any member ([`ZabDiskWrite::AcceptedEpoch`]).
//! - A history is durable before its epoch is ([`ZabDiskWrite::CurrentEpoch`]), and both are durable before NEWLEADER
//!   is acknowledged.
//! - A proposal is durable before it is acknowledged.
//! - A proposal commits once a quorum has acknowledged it to the leader of its own epoch and all earlier proposals have
//!   committed.
//!
//! A standalone server runs the same code as a leader without learners ([`ZabPeer::standalone`]).

mod broadcast;
mod config;
mod core;
mod digests;
mod election;
mod epoch;
mod error;
mod history_loss;
mod input;
mod invariants;
mod join;
mod leader;
mod learner;
mod members;
mod output;
mod peer;
mod pending_writes;
mod quorum;
mod recent_log;
pub(crate) mod reconfig;
mod refusal;
pub(crate) mod role_change;
mod sync_plan;

pub use config::ZabConfig;
pub use election::UnavailableVoters;
pub use epoch::{EpochInconsistencyError, ZabEpochState};
pub use error::ProposeError;
pub use input::ZabInput;
pub use leader::{AggregateLearnerStats, LeadershipTransferError, LearnerProgress};
pub use output::{ZabDiskWrite, ZabOutput, ZabRole};
pub use peer::{RecoveredZabState, ZabPeer};
pub use quorum::{QuorumVerifier, RequiredQuorums};
pub use recent_log::{InMemoryTxnLogTail, LogEntry};

use error::RoleExitReason;

/// A member's server id (`myid`).
pub type ServerId = i64;

/// The id of a quorum port connection (a link), assigned by the caller.
pub type QuorumLinkId = u64;

/// The sequence number of a disk write, counted from 1 since startup.
pub type DiskWriteSeq = u64;
