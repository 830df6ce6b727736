//! What all roles of a member share: its epochs, its log, its disk's queue and what it wants done. It decides nothing.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::committed_log::{Entry, RecentLog};
use super::epoch::{Epochs, NO_HISTORY};
use super::members::Members;
use super::own_disk::OwnDisk;
use super::{Config, LinkId, Output, Ticket, Write};
use crate::wire::Zxid;
use crate::wire::ensemble::Ensemble;
use crate::wire::quorum::{Packet, Touch};

/// How many touched sessions are kept between two PINGs.
const TOUCHES_AT_MOST: usize = 100_000;

#[derive(Debug)]
pub(super) struct Core {
    pub(super) config: Config,
    pub(super) members: Members,
    pub(super) epochs: Epochs,
    pub(super) log: RecentLog,
    /// How far the log can be cut back.
    pub(super) oldest_state: Zxid,
    pub(super) outputs: VecDeque<Output>,
    pub(super) disk: OwnDisk,
    /// The time of the last input, in milliseconds.
    pub(super) now_ms: u64,
    touches: BTreeMap<i64, i32>,
}

impl Core {
    pub(super) fn new(config: Config, members: Members, epochs: Epochs, log: RecentLog) -> Self {
        Core {
            config,
            members,
            epochs,
            log,
            oldest_state: Zxid::ZERO,
            outputs: VecDeque::new(),
            disk: OwnDisk::default(),
            now_ms: 0,
            touches: BTreeMap::new(),
        }
    }

    pub(super) fn emit(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(super) fn send(&mut self, link: LinkId, packet: Packet) {
        self.outputs.push_back(Output::Send { link, packet });
    }

    fn persist(&mut self, write: Write) -> Ticket {
        let bytes = if let Write::Append { payload, .. } = &write { payload.len() } else { 0 };
        let ticket = self.disk.ask(self.now_ms, bytes);
        self.outputs.push_back(Output::Persist { ticket, write });
        ticket
    }

    /// Promises an epoch. The promise may be told when the ticket is persisted.
    pub(super) fn promise(&mut self, epoch: u32) -> Ticket {
        self.epochs.promise(epoch);
        self.persist(Write::AcceptedEpoch(epoch))
    }

    /// The log now is the history with which the leader of `epoch` began.
    pub(super) fn take_over(&mut self, epoch: u32) -> Ticket {
        if epoch == self.epochs.current() && self.epochs.has_history() {
            return self.disk.last_ticket();
        }
        self.epochs.take_over(epoch);
        self.persist(Write::CurrentEpoch(epoch))
    }

    pub(super) fn append(&mut self, zxid: Zxid, payload: Bytes) -> Ticket {
        self.log.push(Entry { zxid, payload: payload.clone() });
        if let Some(members) = self.members_in(zxid, &payload) {
            self.propose_members(members);
        }
        self.persist(Write::Append { zxid, payload })
    }

    pub(super) fn truncate(&mut self, to: Zxid) {
        self.log.truncate(to);
        self.cut_members(to);
        self.persist(Write::Truncate { to });
    }

    /// The log is replaced by a snapshot, which shows these members.
    pub(super) fn install_snapshot(&mut self, link: LinkId, zxid: Zxid, members: Option<Ensemble>) {
        self.log.reset(zxid);
        self.oldest_state = zxid;
        self.replace_members(members);
        self.persist(Write::InstallSnapshot { link, zxid });
    }

    /// Everything up to `zxid` is committed: gives the caller what it has not got yet.
    pub(super) fn commit(&mut self, zxid: Zxid) {
        self.log.commit(zxid, |Entry { zxid, payload }| self.outputs.push_back(Output::Committed { zxid, payload }));
        self.activate_members(self.log.committed());
    }

    /// Where the log ends, for others: whoever may have lost its history has none, whatever it has got since.
    pub(super) fn last_told(&self) -> Zxid {
        if self.epochs.has_history() { self.log.last() } else { NO_HISTORY }
    }

    /// Whether as much waits for this member's own disk as may.
    pub(super) fn disk_is_behind(&self) -> bool {
        self.disk.waiting_bytes() >= self.config.backlog_bytes
    }

    /// From when on this member's own disk counts as stuck; `None` while it owes nothing.
    pub(super) fn disk_is_stuck_at(&self) -> Option<u64> {
        Some(self.disk.silent_since_ms()?.saturating_add(self.config.sync_ms()))
    }

    /// Whether this member's own disk has done nothing for `syncLimit` of what it was asked for.
    pub(super) fn disk_is_stuck(&self) -> bool {
        self.disk_is_stuck_at().is_some_and(|at| at <= self.now_ms)
    }

    pub(super) fn touch(&mut self, touches: Vec<Touch>) {
        for Touch { session, timeout_ms } in touches {
            // A touch that does not fit is lost, as one in a lost packet would be; the next comes with the session's next ping.
            if self.touches.len() < TOUCHES_AT_MOST || self.touches.contains_key(&session) {
                self.touches.insert(session, timeout_ms);
            }
        }
    }

    pub(super) fn take_touches(&mut self) -> Vec<Touch> {
        std::mem::take(&mut self.touches)
            .into_iter()
            .map(|(session, timeout_ms)| Touch { session, timeout_ms })
            .collect()
    }
}
