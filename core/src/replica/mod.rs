//! One ensemble member as a pure machine: sessions, validation, the order of writes, their effect, replies and events.
//!
//! ```text
//!             Input                                            Output
//!   Connect, Request, Persisted ──▶ prepare ─▶ zab ─▶ commit ──▶ Persist, Connected, Close
//!   Zab: what other members say ───────────────▶ └──────────────▶ Zab: what they are to be told
//!                                      │                 │
//!                                      ▼                 ▼
//!                              outstanding changes   Shared (tree, watches) ◀── read (connections' own tasks)
//!                                                        │
//!                                                        ▼
//!                                                    EventSink: replies and events, in one order
//! ```
//!
//! The caller feeds [`Replica::handle`] and then takes everything from [`Replica::poll_output`]. Time is given with each
//! input; there is no clock, socket, file or global randomness inside, so that a simulation with a seed replays exactly.
//! A standalone server is an ensemble of one through the same code. It never knows tokio, nor where bytes are stored.

mod advance;
mod backlog;
mod closing;
mod commit;
mod connect;
mod contract;
mod duties;
mod leader;
mod learner;
mod owner;
mod prepare;
mod prepare_multi;
mod prepare_ops;
mod quota;
mod quota_log;
pub mod read;
mod read_only;
mod reaper;
mod reconfig;
mod reply;
mod request;
mod role;
mod shared;
#[cfg(test)]
mod tests;
mod unlogged;
mod work;
mod write_request;

use std::collections::VecDeque;

pub use contract::Fatal;
pub use contract::{Input, Output};
pub use reconfig::members_in;
pub use request::{Request, Route, route};
pub use shared::{EventSink, Shared, Tallies};

use crate::auth::AuthConfig;
use crate::session::SessionIds;
use crate::tree::Outstanding;
use crate::wire::{OpCode, Zxid};
use crate::zab::{self, EpochError, Peer, Recovered, Role, ServerId, Ticket};
use backlog::Backlog;
use duties::{Clients, Leading, Learning, Proposal};
use learner::{Revalidation, TouchTimer};
use owner::Owner;
use read_only::ReadOnly;
use reply::Replies;
use work::Work;

/// A client connection of this member.
pub type ConnId = u64;

/// The moment of an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time {
    /// Milliseconds of a clock that never goes back; expiry is measured on it.
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch; transactions are stamped with it.
    pub wall_ms: i64,
}

/// What a member needs to know of its configuration.
#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch of the configuration, independent of the others")]
pub struct Config {
    /// This member's number; 1 standalone.
    pub server_id: u8,
    /// The tick, in milliseconds: the width of the sessions' expiry buckets.
    pub tick_ms: u64,
    /// The shortest session timeout, in milliseconds.
    pub min_session_timeout_ms: i32,
    /// The longest session timeout, in milliseconds.
    pub max_session_timeout_ms: i32,
    /// Whether transactions carry the tree's digest.
    pub digest_enabled: bool,
    /// Whether the end of a session names the znodes that go with it (`closeSessionTxn.enabled`). Servers before 3.6 read no such
    /// names.
    pub close_session_txn_enabled: bool,
    /// Whether TTL znodes can be created.
    pub extended_types_enabled: bool,
    /// Whether a write that exceeds the hard limit of a quota is refused (`enforceQuota`); otherwise it is only logged.
    pub enforce_quota: bool,
    /// Whether members may be changed. Standalone there are none to change: it decides which error a request gets.
    pub reconfig_enabled: bool,
    /// Whether a server may stand alone (`standaloneEnabled`): then an ensemble cannot be reduced to one voter.
    pub standalone_enabled: bool,
    /// Whether a member may have several addresses (`multiAddress.enabled`).
    pub multi_address: bool,
    /// Whether clients are served by a member that leads others (`leaderServes`). What learners forward is carried out all the same.
    pub leader_serves: bool,
    /// Whether clients that only read are served while there is no leader (`readonlymode.enabled`).
    pub read_only_mode_enabled: bool,
    /// The largest transaction in bytes: what a log can be read back with (protocol §1, `jute.maxbuffer` + extrasize).
    pub max_txn_bytes: usize,
    /// How often containers and TTL znodes are looked for, in milliseconds.
    pub container_check_interval_ms: u64,
    /// How many of them are deleted in a minute at most; at least 1.
    pub container_max_per_minute: u64,
    /// How long a container may stay that never had a child, in milliseconds; 0 for ever.
    pub container_max_never_used_ms: i64,
    /// How much is done in one turn, as [`Replica::work_done`] counts it: of what was committed, of sessions that end, of znodes that are
    /// looked at.
    pub work_per_turn: u64,
    /// How credentials and ACLs are judged.
    pub auth: AuthConfig,
}

impl Config {
    /// The defaults of the reference, with a tick of 2 s (protocol §4.2).
    pub fn new(server_id: u8) -> Self {
        Config {
            server_id,
            tick_ms: 2_000,
            min_session_timeout_ms: 4_000,
            max_session_timeout_ms: 40_000,
            digest_enabled: true,
            close_session_txn_enabled: true,
            extended_types_enabled: false,
            enforce_quota: false,
            reconfig_enabled: false,
            standalone_enabled: true,
            multi_address: false,
            leader_serves: true,
            read_only_mode_enabled: false,
            max_txn_bytes: 2 * crate::jute::DEFAULT_MAX_BUFFER,
            container_check_interval_ms: 60_000,
            container_max_per_minute: 10_000,
            container_max_never_used_ms: 0,
            work_per_turn: 2_000,
            auth: AuthConfig::default(),
        }
    }
}

/// Whom to answer when a transaction is applied.
#[derive(Debug)]
enum Origin {
    /// The server itself.
    Internal,
    /// A request.
    Request { conn: ConnId, xid: i32, op: OpCode },
    /// A connect request that opens a session.
    Connect { conn: ConnId, timeout_ms: i32, read_only: Option<bool> },
}

/// One ensemble member. See the module's picture.
#[derive(Debug)]
pub struct Replica {
    config: Config,
    shared: std::sync::Arc<Shared>,
    session_ids: SessionIds,
    peer: Peer,
    role: Role,
    /// Whom it serves, in any role.
    clients: Clients,
    /// What it has as a leader, and as a learner: what one reign leaves behind, the next never sees.
    leading: Leading,
    learning: Learning,
    read_only: ReadOnly,
    /// The time of the last input.
    now: Time,
    /// The last transaction of the tree.
    applied: Zxid,
    /// Whether the tree is that of one moment: a leader's snapshot is not.
    is_exact: bool,
    /// Whether [`Output::Fatal`] was said.
    failed: bool,
    work: Work,
    /// The ticket of the write as of which the state is being made anew.
    replacing: Option<Ticket>,
    /// What consensus has said of the state and is not done yet.
    backlog: Backlog,
    /// Whether a snapshot of the state as it is now is to be sent before anything else is done.
    snapshot_first: bool,
    replies: Replies,
    outputs: VecDeque<Output>,
}

impl Replica {
    /// A standalone member that continues after what was recovered into `shared`. The sessions are tracked with their
    /// full timeout from `now`.
    pub fn new(config: Config, shared: std::sync::Arc<Shared>, now: Time) -> Self {
        let last = shared.tree().last_zxid();
        let peer = Peer::standalone(ServerId::from(config.server_id), last, now.monotonic_ms);
        let mut replica = Self::around(peer, Role::Leading { epoch: last.epoch() }, config, shared, now);
        replica.track_sessions();
        replica
    }

    /// A member of an ensemble, which begins to look for a leader. What was recovered into `shared` has the whole log that
    /// `recovered` tells of.
    ///
    /// # Errors
    /// [`EpochError`] when its files cannot be of one moment.
    pub fn member(
        config: Config,
        ensemble: zab::Config,
        recovered: Recovered,
        shared: std::sync::Arc<Shared>,
        now: Time,
    ) -> Result<Self, EpochError> {
        let peer = Peer::new(ensemble, recovered, now.monotonic_ms)?;
        let mut replica = Self::around(peer, Role::Looking, config, shared, now);
        replica.show_members();
        replica.heed_read_only();
        replica.advance();
        Ok(replica)
    }

    fn around(peer: Peer, role: Role, config: Config, shared: std::sync::Arc<Shared>, now: Time) -> Self {
        let (applied, pending) = {
            let tree = shared.tree();
            (tree.last_zxid(), Outstanding::over(&tree))
        };
        Replica {
            session_ids: SessionIds::new(config.server_id, now.wall_ms),
            peer,
            role,
            clients: Clients::new(&config),
            leading: Leading::new(now, &config, pending),
            learning: Learning::new(now, &config),
            read_only: ReadOnly::default(),
            config,
            shared,
            now,
            applied,
            is_exact: true,
            failed: false,
            work: Work::default(),
            replacing: None,
            backlog: Backlog::default(),
            snapshot_first: false,
            replies: Replies::default(),
            outputs: VecDeque::new(),
        }
    }

    /// Takes one input, and does a turn's work. Its outputs are then to be taken from [`Replica::poll_output`].
    pub fn handle(&mut self, now: Time, input: Input) {
        self.handle_all(now, [input]);
    }

    /// As [`Replica::handle`] for inputs that came together: what they let commit is applied at once.
    pub fn handle_all(&mut self, now: Time, inputs: impl IntoIterator<Item = Input>) {
        self.take_in(now, inputs);
        self.go_on();
    }

    /// Takes inputs, and does only what others wait for: requests are proposed, and consensus answers. The rest is for
    /// [`Replica::go_on`]. For who has more inputs than belong into one turn.
    pub fn take_in(&mut self, now: Time, inputs: impl IntoIterator<Item = Input>) {
        if self.failed {
            return;
        }
        self.wake(now);
        for input in inputs {
            self.work.add(1);
            self.take(now, input);
            self.heed_read_only();
        }
        self.sort();
    }

    /// Does a turn's work of what waits. When there is more, [`Replica::poll_timeout`] has passed already.
    pub fn go_on(&mut self) {
        if !self.failed {
            self.advance();
        }
    }

    /// The work that this member has done since it began: one for each znode that was looked at, changed or removed, and for each input.
    /// It takes about the same time on the same machine.
    pub fn work_done(&self) -> u64 {
        self.work.done()
    }

    /// Whether so much waits that nothing new should be taken in before [`Replica::go_on`] has done some of it.
    pub fn is_overloaded(&self) -> bool {
        self.is_behind() && self.backlog.is_too_long()
    }

    /// A member that has not been awake for longer than a tick has heard of nobody meanwhile: that is no session's fault.
    fn wake(&mut self, now: Time) {
        let asleep_ms = now.monotonic_ms.saturating_sub(self.now.monotonic_ms);
        self.now = now;
        if asleep_ms > self.config.tick_ms
            && !self.clients.sessions.is_empty()
            && (self.leads() || self.read_only.serving)
        {
            tracing::warn!(asleep_ms, "this member was not awake; its sessions get as much more time");
            self.clients.sessions.grant(asleep_ms);
        }
    }

    fn take(&mut self, now: Time, input: Input) {
        match input {
            Input::Connect { conn, request } => self.connect(now, conn, &request),
            Input::Request(request) => self.request(now, request),
            Input::Touched(touched) if !self.leads() && !self.read_only.serving => self.tell_leader_of(&touched),
            Input::Touched(touched) => {
                for (session, at_ms) in touched {
                    // A touch of a session that has just ended says nothing.
                    let _ = self.clients.sessions.touch(session, at_ms);
                }
            }
            Input::Disconnected { conn } => self.disconnected(conn),
            Input::StateReplaced { through } if self.replacing == Some(through) => self.state_replaced(),
            // A later write made that state useless: the next one is on its way.
            Input::StateReplaced { .. } => {}
            Input::Zab(input) => self.peer.handle(now.monotonic_ms, input),
            Input::Persisted { through } => self.peer.handle(now.monotonic_ms, zab::Input::Persisted { through }),
            Input::Tick => self.tick(now),
        }
    }

    /// The next thing to do, or `None` when there is nothing more.
    pub fn poll_output(&mut self) -> Option<Output> {
        if self.outputs.is_empty() && self.snapshot_first {
            // The snapshot has been taken: what was committed after it may be applied now.
            self.snapshot_first = false;
            self.go_on();
        }
        self.outputs.pop_front()
    }

    /// What this member does in its ensemble; a standalone one leads.
    pub fn role(&self) -> Role {
        self.role
    }

    /// Where a leader's learners stand; `None` for anybody else.
    pub fn standing(&self) -> Option<zab::Standing> {
        self.peer.standing()
    }

    /// Its part in consensus, to look at.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    fn leads(&self) -> bool {
        matches!(self.role, Role::Leading { .. })
    }

    /// When [`Input::Tick`] is due, in monotonic milliseconds. Touches collected until then must be given before it.
    pub fn poll_timeout(&self) -> u64 {
        if self.is_behind() {
            return self.now.monotonic_ms;
        }
        let of_role = match self.role {
            Role::Leading { .. } => self.expiry_due_ms().min(self.leading.reaper.next_due_ms()),
            Role::Following { .. } | Role::Observing { .. } => self.learning.touch_timer.0,
            Role::Looking => self.read_only_due_ms(),
        };
        of_role.min(self.peer.poll_timeout())
    }

    /// When the sessions are to be looked at next. Whoever keeps some has to know whether it was awake.
    fn expiry_due_ms(&self) -> u64 {
        let glance = self.now.monotonic_ms + (self.config.tick_ms / 2).max(1);
        self.clients.sessions.next_due_ms().map_or(u64::MAX, |due| due.min(glance))
    }

    /// Number of proposals that are not applied yet.
    pub fn outstanding(&self) -> usize {
        self.peer.outstanding()
    }

    /// The sessions by the monotonic millisecond in which they expire if nothing is heard of them, as the four-letter word
    /// `dump` shows them. Touches that were collected must be given before.
    pub fn session_buckets(&self) -> Vec<(u64, Vec<i64>)> {
        self.clients.sessions.buckets().map(|(due_ms, sessions)| (due_ms, sessions.collect())).collect()
    }

    fn tick(&mut self, now: Time) {
        self.peer.handle(now.monotonic_ms, zab::Input::Tick);
        if self.read_only.serving {
            return self.expire_readers();
        }
        if !self.leads() {
            self.learning.touch_timer = TouchTimer::from(now, &self.config);
            return;
        }
        for session in self.clients.sessions.due(now.monotonic_ms) {
            self.expire_session(session);
        }
        self.reap(now);
    }

    fn disconnected(&mut self, conn: ConnId) {
        if let Some(session) = self.clients.connections.remove(conn)
            && self.local_owner(session) == Some(conn)
        {
            self.clients.owners.remove(session);
            if self.leads() && self.clients.sessions.check(session).is_ok() {
                self.clients.owners.insert(session, Owner::Nowhere);
            }
        }
        self.learning.revalidating.forget(conn);
        self.shared.watches().remove_watcher(conn);
    }
}
