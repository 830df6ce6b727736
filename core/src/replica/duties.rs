//! What a member has beside its state, by what it is for: its clients, and what leading or learning brings with it. Each is begun anew with the
//! role, so that nothing of one reign is taken for something of the next. It never knows what is done with it.

use std::collections::{BTreeMap, VecDeque};

use super::closing::Closings;
use super::leader::Verdict;
use super::learner::{Forwarded, Revalidations, TouchTimer};
use super::owner::Owner;
use super::quota_log::QuotaLog;
use super::reaper::Reaper;
use super::unlogged::Unlogged;
use super::{Config, ConnId, Origin, Time};
use crate::jute::Packer;
use crate::session::{IdMap, SessionTracker};
use crate::tree::Outstanding;
use crate::wire::txn::TxnRecord;

/// Bytes that are allocated for proposals at once.
const ENTRIES_AT_ONCE: usize = 64 << 10;

/// Whom a member serves.
#[derive(Debug)]
pub(super) struct Clients {
    /// When sessions expire, where that is for this member to say.
    pub(super) sessions: SessionTracker,
    pub(super) owners: IdMap<i64, Owner>,
    /// The session of each connection.
    pub(super) connections: IdMap<ConnId, i64>,
}

impl Clients {
    pub(super) fn new(config: &Config) -> Self {
        let sessions = SessionTracker::new(config.tick_ms);
        Clients { sessions, owners: IdMap::default(), connections: IdMap::default() }
    }
}

/// What a leader has. A learner's is empty, but that every member proposes nothing over the tree as it is.
#[derive(Debug)]
pub(super) struct Leading {
    /// What this member has proposed, in order, until it is committed.
    pub(super) proposals: VecDeque<Proposal>,
    /// Whether a write was not proposed: nothing may be answered that was asked behind it. The reign is about to end.
    pub(super) proposes_no_more: bool,
    /// Where proposals are encoded. The log's newest part stays in memory and leaves it in order.
    pub(super) entries: Packer,
    /// What will be when everything proposed is applied.
    pub(super) pending: Outstanding,
    pub(super) quota_log: QuotaLog,
    /// Until then the log says of no further change of members why it cannot be.
    pub(super) reconfig_quiet_until_ms: u64,
    /// Answers to learners about sessions.
    pub(super) verdicts: VecDeque<Verdict>,
    /// Sessions that are to be closed.
    pub(super) closings: Closings,
    pub(super) reaper: Reaper,
}

/// A transaction, and whom to answer when it is applied.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) record: TxnRecord,
    pub(super) origin: Origin,
    /// What is answered as soon as it is, before the next one is applied.
    pub(super) behind: Vec<Unlogged>,
}

impl Leading {
    /// A reign that begins over this tree.
    pub(super) fn new(now: Time, config: &Config, pending: Outstanding) -> Self {
        Leading {
            proposals: VecDeque::new(),
            proposes_no_more: false,
            entries: Packer::new(ENTRIES_AT_ONCE),
            pending,
            quota_log: QuotaLog::default(),
            reconfig_quiet_until_ms: 0,
            verdicts: VecDeque::new(),
            closings: Closings::default(),
            reaper: Reaper::new(now, config),
        }
    }
}

/// What a learner has.
#[derive(Debug)]
pub(super) struct Learning {
    /// What the clients of each session wait for, in the order in which they asked.
    pub(super) forwarded: BTreeMap<i64, VecDeque<Forwarded>>,
    /// The sessions of the syncs among them, in the order in which the leader answers.
    pub(super) syncs: VecDeque<i64>,
    pub(super) revalidating: Revalidations,
    pub(super) touch_timer: TouchTimer,
}

impl Learning {
    pub(super) fn new(now: Time, config: &Config) -> Self {
        Learning {
            forwarded: BTreeMap::new(),
            syncs: VecDeque::new(),
            revalidating: Revalidations::default(),
            touch_timer: TouchTimer::from(now, config),
        }
    }

    /// Takes the reads of a session that nothing is before any more.
    pub(super) fn take_reads(&mut self, session: i64) -> Vec<Unlogged> {
        let Some(waiting) = self.forwarded.get_mut(&session) else { return Vec::new() };
        let mut reads = Vec::new();
        while let Some(Forwarded::Read(read)) = waiting.pop_front_if(|it| matches!(it, Forwarded::Read(_))) {
            reads.push(Unlogged::Read(read));
        }
        if waiting.is_empty() {
            self.forwarded.remove(&session);
        }
        reads
    }
}
