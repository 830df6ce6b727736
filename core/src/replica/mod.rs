//! One ensemble member as a sans-I/O state machine: sessions, validation and ordering of writes, replies and watch
//! events.
//!
//! ```text
//!          ReplicaInput                                     ReplicaOutput
//!   Connect, Request, Persisted ──▶ prepare ─▶ zab ─▶ commit ──▶ Persist, Connected, Close
//!   Zab: packets from members ─────────────────▶ └──────────────▶ Zab: packets to members
//!                                      │                 │
//!                                      ▼                 ▼
//!                              pending tree      SharedReplicaState (tree, watches) ◀── reads (connection tasks)
//!                                                        │
//!                                                        ▼
//!                                                    ReplyAndWatchEventSink: replies and events, in order
//! ```
//!
//! The caller passes inputs to [`Replica::handle`] and then drains [`Replica::poll_output`]. The current time comes
//! with each input. The replica uses no clock, socket, file, async runtime or global RNG, so a seeded simulation
//! replays exactly. A standalone server runs the same code as an ensemble of one.

mod backlog;
mod commit;
mod data_limit;
mod digests;
mod extension_reads;
mod extension_state;
mod extension_writes;
pub mod fairness;
mod freshness;
mod io;
mod leader;
mod learner;
mod local_sessions;
mod operator;
pub mod pipeline;
pub mod rate_limits;
pub mod read;
mod read_cost;
mod reconfig;
mod reply;
mod request;
mod role;
pub mod session_identity;
mod session_protection;
mod sessions;
mod shared;
#[cfg(test)]
mod tests;
mod validate;
mod work;

use std::collections::VecDeque;

use crate::state::auth::AuthConfig;
use crate::state::session::SessionIdGenerator;
use crate::state::tree::PendingTreeOverlay;
use crate::wire::txn::TxnRecord;
use crate::wire::{OpCode, Secret, Zxid};
use crate::zab::{
    self, DiskWriteSeq, EpochInconsistencyError, QuorumLinkId, RecoveredZabState, ServerId, ZabPeer, ZabRole,
};
use backlog::ZabOutputBacklog;
use digests::TreeDigestCheckState;
use extension_writes::MultiOpReplyFormat;
use freshness::ReplicaStalenessTracker;
use learner::SessionTouchTimer;
use reply::{DeferredReply, ReplyBatch};
use role::{ReadOnlyModeState, ReplicaLeaderState, ReplicaLearnerState, ReplicaSessionTables};
use work::ReplicaWorkUnitCounter;

pub use io::{FatalTxnApplyError, ReplicaInput, ReplicaOutput};
pub use reconfig::decode_reconfig;
#[cfg(feature = "server")]
pub(crate) use reply::accept_response;
pub use request::{ReplicaClientRequest, RequestRoute, route};
#[cfg(feature = "server")]
pub(crate) use sessions::is_client_ahead;
pub use shared::{ReplicaCounters, ReplyAndWatchEventSink, SharedReplicaState, TreeIntegrityStatus};

/// The id of a client connection to this member.
pub type ConnId = u64;

/// The time of an input, on both the monotonic clock and the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MonotonicAndWallTime {
    /// Monotonic time in milliseconds. Used for session expiry and timers.
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch. Used to timestamp transactions.
    pub wall_ms: i64,
}

/// The server settings that a replica uses.
#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent configuration options")]
pub struct ReplicaConfig {
    /// This member's server id; 1 for a standalone server.
    pub server_id: u8,
    /// The tick length in milliseconds, which is the granularity of session expiry.
    pub tick_ms: u64,
    /// The minimum session timeout, in milliseconds.
    pub min_session_timeout_ms: i32,
    /// The maximum session timeout, in milliseconds.
    pub max_session_timeout_ms: i32,
    /// Whether transactions carry the tree's digest, and whether the tree is checked against digests.
    pub digest_enabled: bool,
    /// Whether a `closeSession` transaction lists the ephemeral znodes that it deletes (`closeSessionTxn.enabled`).
    /// ZooKeeper versions before 3.6 cannot read that list.
    pub close_session_txn_enabled: bool,
    /// Whether TTL znodes can be created.
    pub extended_types_enabled: bool,
    /// Whether the protocol extensions are also announced as ClickHouse Keeper's feature flags (`keeperFeatureFlags`).
    pub keeper_feature_flags: bool,
    /// Whether a write that exceeds a hard quota is rejected (`enforceQuota`). Otherwise it is only logged.
    pub enforce_quota: bool,
    /// The limit on the total size of all paths and data, in bytes (`dataSizeLimitInKb`). `None` means no limit.
    pub max_data_bytes: Option<u64>,
    /// Whether dynamic reconfiguration is enabled. On a standalone server this only selects the error that a reconfig
    /// returns.
    pub reconfig_enabled: bool,
    /// Whether standalone mode is allowed (`standaloneEnabled`). If so, a reconfig must leave at least two voters.
    pub standalone_enabled: bool,
    /// Whether a member may have several addresses (`multiAddress.enabled`).
    pub multi_address: bool,
    /// Whether the leader accepts client connections (`leaderServes`). It handles requests forwarded by learners either
    /// way.
    pub leader_serves: bool,
    /// Whether new sessions are local to this member, and whether it accepts writes from other members' local sessions
    /// as leader (`localSessionsEnabled`).
    pub local_sessions_enabled: bool,
    /// Whether a local session becomes global when it creates an ephemeral znode (`localSessionsUpgradingEnabled`).
    pub local_sessions_upgrading_enabled: bool,
    /// Whether read-only clients are served while there is no leader (`readonlymode.enabled`).
    pub read_only_mode_enabled: bool,
    /// The maximum size of a transaction, in bytes. A larger one could not be read back from the log (`jute.maxbuffer`
    /// plus `jute.maxbuffer.extrasize`).
    pub max_txn_bytes: usize,
    /// The interval between scans for expired container and TTL znodes, in milliseconds.
    pub container_check_interval_ms: u64,
    /// The maximum number of container and TTL znodes deleted per minute; at least 1.
    pub container_max_per_minute: u64,
    /// How long to keep a container that has never had a child, in milliseconds. 0 means forever.
    pub container_max_never_used_ms: i64,
    /// The work budget of one event-loop iteration, in the units of [`Replica::work_done`]. It limits applying commits,
    /// closing sessions and scanning for expired znodes.
    pub work_per_iteration: u64,
    /// Settings for authentication and ACL checks.
    pub auth: AuthConfig,
    /// Random bytes from which this member derives the passwords of the sessions that it opens. They need not survive
    /// a restart. `None` makes the whole ensemble use ZooKeeper's passwords (`session.zookeeperPasswords`).
    pub session_secret: Option<Secret>,
}

impl ReplicaConfig {
    /// Returns the size limit for the subtrees that one request's recursive deletes may visit, in bytes. Each znode
    /// counts with its path and the overhead of a delete.
    fn walk_budget(&self) -> usize {
        self.max_txn_bytes / 2
    }

    /// Returns ZooKeeper's default settings, with a tick of 2 s.
    pub fn new(server_id: u8) -> Self {
        ReplicaConfig {
            server_id,
            tick_ms: 2_000,
            min_session_timeout_ms: 4_000,
            max_session_timeout_ms: 40_000,
            digest_enabled: true,
            close_session_txn_enabled: true,
            extended_types_enabled: false,
            keeper_feature_flags: false,
            enforce_quota: false,
            max_data_bytes: None,
            reconfig_enabled: false,
            standalone_enabled: true,
            multi_address: false,
            leader_serves: true,
            local_sessions_enabled: false,
            local_sessions_upgrading_enabled: false,
            read_only_mode_enabled: false,
            max_txn_bytes: 2 * crate::wire::jute::DEFAULT_MAX_BUFFER,
            container_check_interval_ms: 60_000,
            container_max_per_minute: 10_000,
            container_max_never_used_ms: 0,
            work_per_iteration: 2_000,
            auth: AuthConfig::default(),
            session_secret: None,
        }
    }
}

/// The source of a transaction, which determines the reply to send when it is applied.
#[derive(Debug)]
enum TxnOrigin {
    /// The transaction was started by the server itself, or by a client of another member. No reply is sent.
    Internal,
    /// A request from a client of this member. `steps` is set if the request uses an operation that ZooKeeper lacks,
    /// such as `removeRecursive`, and maps the transaction to each operation's result.
    Request { conn: ConnId, xid: i32, op: OpCode, steps: Option<Box<[MultiOpReplyFormat]>> },
    /// A connect request that opens a new session.
    Connect { conn: ConnId, timeout_ms: i32, read_only: Option<bool> },
    /// An operator action. `conn` has no session, and gets only the error code.
    Operator { conn: ConnId },
}

/// A transaction, and the client to reply to when it is applied.
#[derive(Debug)]
struct PendingTxn {
    record: TxnRecord,
    origin: TxnOrigin,
    /// Replies to send right after this transaction is applied, before the next one.
    deferred: Vec<DeferredReply>,
}

/// The server or connection that currently owns a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SessionOwner {
    /// A connection to this member. `timeout_ms` is the negotiated session timeout, and `reported_ms` is the time of
    /// the last activity reported to the leader.
    Local { conn: ConnId, timeout_ms: i32, reported_ms: u64 },
    /// A learner of this leader, identified by its link. The entry is kept when the link closes, so requests for the
    /// session that arrive on any other link are rejected until the session is resumed there.
    Learner(QuorumLinkId),
    /// The client's connection to this leader was lost. Requests that learners forward from the session's earlier
    /// connections are stale and are rejected, until the session is resumed on a learner.
    Disconnected,
}

/// The state machine of one ensemble member. See the module documentation for an overview.
#[derive(Debug)]
pub struct Replica {
    config: ReplicaConfig,
    shared: std::sync::Arc<SharedReplicaState>,
    session_ids: SessionIdGenerator,
    peer: ZabPeer,
    role: ZabRole,
    /// Sessions and client connections, in any role.
    clients: ReplicaSessionTables,
    /// State that is used only as leader. It is reset between epochs.
    leading: ReplicaLeaderState,
    learning: ReplicaLearnerState,
    read_only: ReadOnlyModeState,
    freshness: ReplicaStalenessTracker,
    /// The time of the most recent input.
    now: MonotonicAndWallTime,
    /// The zxid of the last transaction applied to the tree.
    applied: Zxid,
    digests: TreeDigestCheckState,
    /// Whether [`ReplicaOutput::FatalError`] has been emitted.
    failed: bool,
    work: ReplicaWorkUnitCounter,
    /// While the state is being reloaded, the sequence number of the disk write that the reload must reflect.
    pending_reload: Option<DiskWriteSeq>,
    /// Zab outputs that have not been processed yet.
    backlog: ZabOutputBacklog,
    /// Whether the backlog is paused so that the caller can take a snapshot of the current state for a learner.
    snapshot_pending: bool,
    /// See [`Replica::take_unlogged_reconfig`].
    has_unlogged_reconfig: bool,
    commit_buffers: commit::CommitScratchBuffers,
    replies: ReplyBatch,
    /// When to remove more watches of closed connections, in monotonic milliseconds. `u64::MAX` if none are left.
    watch_sweep_ms: u64,
    outputs: VecDeque<ReplicaOutput>,
}

impl Replica {
    /// Creates a standalone replica from the state recovered into `shared`. Each recovered session gets its full
    /// timeout, starting at `now`.
    pub fn new(config: ReplicaConfig, shared: std::sync::Arc<SharedReplicaState>, now: MonotonicAndWallTime) -> Self {
        let last = shared.tree().last_zxid();
        let peer = ZabPeer::standalone(ServerId::from(config.server_id), last, now.monotonic_ms);
        let mut replica = Self::with_peer(peer, ZabRole::Leading { epoch: last.epoch() }, config, shared, now);
        replica.track_sessions();
        replica.update_extensions();
        replica.inherit_session_protection();
        replica.dispatch_outputs();
        replica
    }

    /// Creates a replica for an ensemble member, which starts in leader election. `shared` must already reflect the
    /// whole log described by `recovered`.
    ///
    /// # Errors
    /// [`EpochInconsistencyError`] if the recovered epochs and the log are inconsistent.
    pub fn new_member(
        config: ReplicaConfig,
        ensemble: zab::ZabConfig,
        recovered: RecoveredZabState,
        shared: std::sync::Arc<SharedReplicaState>,
        now: MonotonicAndWallTime,
    ) -> Result<Self, EpochInconsistencyError> {
        let digests =
            TreeDigestCheckState::after_recovery(&shared.tree(), &recovered.log, ensemble.is_unconfirmed_copy);
        let protects_sessions = config.session_secret.is_some();
        let ensemble = zab::ZabConfig {
            compares_digests: config.digest_enabled,
            protects_sessions,
            parse_ignored_reconfig: Some(decode_reconfig),
            ..ensemble
        };
        let peer = ZabPeer::new(ensemble, recovered, now.monotonic_ms)?;
        let mut replica = Replica { digests, ..Self::with_peer(peer, ZabRole::Looking, config, shared, now) };
        replica.report_recovered_digest();
        replica.update_config_znode(&replica.peer.members().clone());
        replica.update_read_only();
        replica.process_backlog();
        Ok(replica)
    }

    fn with_peer(
        peer: ZabPeer,
        role: ZabRole,
        config: ReplicaConfig,
        shared: std::sync::Arc<SharedReplicaState>,
        now: MonotonicAndWallTime,
    ) -> Self {
        let (applied, pending) = {
            let tree = shared.tree();
            (tree.last_zxid(), PendingTreeOverlay::new(&tree))
        };
        // A standalone server commits everything that it has logged.
        shared.set_committed(if role == ZabRole::Looking { peer.log().committed() } else { applied });
        Replica {
            session_ids: SessionIdGenerator::new(config.server_id, now.wall_ms),
            peer,
            role,
            clients: ReplicaSessionTables::new(&config),
            leading: ReplicaLeaderState::new(now, &config, pending),
            learning: ReplicaLearnerState::new(now, &config),
            read_only: ReadOnlyModeState::default(),
            freshness: ReplicaStalenessTracker::default(),
            config,
            shared,
            now,
            applied,
            digests: TreeDigestCheckState::default(),
            failed: false,
            work: ReplicaWorkUnitCounter::default(),
            pending_reload: None,
            backlog: ZabOutputBacklog::default(),
            snapshot_pending: false,
            has_unlogged_reconfig: false,
            commit_buffers: commit::CommitScratchBuffers::default(),
            replies: ReplyBatch::default(),
            watch_sweep_ms: u64::MAX,
            outputs: VecDeque::new(),
        }
    }

    /// Handles one input and does one iteration's work. Drain [`Replica::poll_output`] afterwards.
    pub fn handle(&mut self, now: MonotonicAndWallTime, input: ReplicaInput) {
        self.handle_all(now, [input]);
    }

    /// Handles a batch of inputs like [`Replica::handle`]. Transactions that they commit are applied together.
    pub fn handle_all(&mut self, now: MonotonicAndWallTime, inputs: impl IntoIterator<Item = ReplicaInput>) {
        self.enqueue(now, inputs);
        self.run_pending();
    }

    /// Handles inputs without processing the backlog: requests are proposed and Zab responds to other members, but
    /// commits wait for [`Replica::run_pending`]. Use this when there are more inputs than fit in one iteration.
    pub fn enqueue(&mut self, now: MonotonicAndWallTime, inputs: impl IntoIterator<Item = ReplicaInput>) {
        if self.failed {
            return;
        }
        self.update_time(now);
        for input in inputs {
            self.work.add(1);
            self.handle_input(now, input);
            self.update_read_only();
        }
        self.dispatch_outputs();
    }

    /// Does one iteration's worth of pending work. If work remains, [`Replica::poll_timeout`] returns a deadline that
    /// has already passed.
    pub fn run_pending(&mut self) {
        if !self.failed {
            self.process_backlog();
        }
    }

    /// Returns the total work done since startup: one unit for each input, each znode read, changed or removed, and
    /// each 4 KiB of data. On a given machine, all units take roughly the same time.
    pub fn work_done(&self) -> u64 {
        self.work.total()
    }

    /// Returns whether the backlog is so long that the caller should call [`Replica::run_pending`] before passing more
    /// inputs.
    pub fn is_overloaded(&self) -> bool {
        self.has_runnable_backlog() && self.backlog.is_over_limit()
    }

    /// Returns whether some of Zab's disk writes, such as `InstallSnapshot`, may be waiting for the backlog to drain.
    pub fn has_delayed_disk_writes(&self) -> bool {
        self.backlog.has_barrier()
    }

    /// Updates the current time. If more than a tick has passed, the server was stalled and could not receive pings. A
    /// leader, or a member in read-only mode, then extends all session deadlines by the length of the stall. Every
    /// member does so for its local sessions.
    fn update_time(&mut self, now: MonotonicAndWallTime) {
        let stalled_ms = now.monotonic_ms.saturating_sub(self.now.monotonic_ms);
        self.now = now;
        if stalled_ms > self.config.tick_ms
            && !self.clients.sessions.is_empty()
            && (self.is_leader() || self.read_only.serving)
        {
            tracing::warn!(stalled_ms, "server was stalled for more than a tick; extending session deadlines");
            self.clients.sessions.extend_all(stalled_ms, now.monotonic_ms);
        }
        if stalled_ms > self.config.tick_ms {
            self.clients.local.extend_all(stalled_ms, now.monotonic_ms);
        }
    }

    fn handle_input(&mut self, now: MonotonicAndWallTime, input: ReplicaInput) {
        match input {
            ReplicaInput::Connect { conn, request } => self.connect(now, conn, &request),
            ReplicaInput::Request(request) if request.op == OpCode::Auth => self.record_identity(now, &request),
            ReplicaInput::Request(request) if request.op == OpCode::OperatorAction => self.on_action(&request),
            ReplicaInput::Request(request) => self.on_request(now, request),
            ReplicaInput::Touched(touched) => self.on_touched(touched),
            ReplicaInput::Disconnected { conn } => self.on_disconnected(conn),
            ReplicaInput::StateReplaced { through } if self.pending_reload == Some(through) => self.on_state_replaced(),
            // A later write superseded this reload, and another reload is in progress.
            ReplicaInput::StateReplaced { .. } => {}
            ReplicaInput::Zab(input) => self.peer.handle(now.monotonic_ms, input),
            ReplicaInput::Persisted { through } => {
                self.peer.handle(now.monotonic_ms, zab::ZabInput::Persisted { through });
            }
            ReplicaInput::Tick => self.tick(now),
        }
    }

    fn on_touched(&mut self, mut touched: Vec<(i64, u64)>) {
        touched.retain(|&(session, at_ms)| self.clients.local.touch(session, at_ms).is_err());
        if !self.is_leader() && !self.read_only.serving {
            return self.report_touches(&touched);
        }
        for (session, at_ms) in touched {
            // Ignore a touch for a session that has just ended.
            let _ = self.clients.sessions.touch(session, at_ms);
        }
    }

    /// Returns the next action for the caller to perform, or `None` if there is none.
    pub fn poll_output(&mut self) -> Option<ReplicaOutput> {
        if self.outputs.is_empty() && self.snapshot_pending {
            // The caller has taken the snapshot, so later commits can now be applied.
            self.snapshot_pending = false;
            self.run_pending();
        }
        self.outputs.pop_front()
    }

    /// Returns this member's current role. A standalone server is always the leader.
    pub fn role(&self) -> ZabRole {
        self.role
    }

    /// Returns statistics about the learners, or `None` if this member is not the leader.
    pub fn learner_stats(&self) -> Option<zab::AggregateLearnerStats> {
        self.peer.learner_stats()
    }

    /// Returns this member's Zab state machine, for inspection.
    pub fn peer(&self) -> &ZabPeer {
        &self.peer
    }

    fn is_leader(&self) -> bool {
        matches!(self.role, ZabRole::Leading { .. })
    }

    /// Returns when the next [`ReplicaInput::Tick`] is due, in monotonic milliseconds. Deliver any pending
    /// [`ReplicaInput::Touched`] before the tick.
    pub fn poll_timeout(&self) -> u64 {
        if self.has_runnable_backlog() {
            return self.now.monotonic_ms;
        }
        let role_deadline = match self.role {
            ZabRole::Leading { .. } => self.expiry_due_ms().min(self.leading.reaper.next_due_ms()),
            ZabRole::Following { .. } | ZabRole::Observing { .. } => self.learning.touch_timer.0,
            ZabRole::Looking => self.read_only_due_ms(),
        };
        let local_expiry_ms = self.clients.local.next_due_ms().unwrap_or(u64::MAX);
        role_deadline
            .min(local_expiry_ms)
            .min(self.watch_sweep_ms)
            .min(self.freshness.due_ms())
            .min(self.peer.poll_timeout())
    }

    /// Returns when to check session expiry next. While there are sessions, this is at most half a tick away, so that a
    /// longer gap between inputs reliably indicates a stall.
    fn expiry_due_ms(&self) -> u64 {
        let stall_check_ms = self.now.monotonic_ms + (self.config.tick_ms / 2).max(1);
        self.clients.sessions.next_due_ms().map_or(u64::MAX, |due| due.min(stall_check_ms))
    }

    /// Returns the number of uncommitted proposals, or 0 if this member is not the leader.
    pub fn outstanding(&self) -> usize {
        self.peer.outstanding()
    }

    /// Returns the session ids grouped by expiry time in monotonic milliseconds, as shown by the `dump` four-letter
    /// word. Deliver any pending [`ReplicaInput::Touched`] first.
    pub fn session_buckets(&self) -> Vec<(u64, Vec<i64>)> {
        self.clients.sessions.buckets().map(|(due_ms, sessions)| (due_ms, sessions.collect())).collect()
    }

    fn tick(&mut self, now: MonotonicAndWallTime) {
        self.peer.handle(now.monotonic_ms, zab::ZabInput::Tick);
        self.check_freshness();
        self.replies.release_shared();
        if now.monotonic_ms >= self.watch_sweep_ms {
            self.sweep_watches();
        }
        self.expire_local_sessions();
        if self.read_only.serving {
            return self.expire_read_only_sessions();
        }
        if !self.is_leader() {
            self.learning.touch_timer = SessionTouchTimer::new(now, &self.config);
            return self.close_silent_connections();
        }
        // The learners' session reports may be waiting behind the backlog. A learner answers its clients' pings for at
        // most `syncLimit` without a reply from this leader, so a longer grace period would not help.
        let is_behind = self.is_overloaded() || self.backlog.has_barrier();
        let grace_ms = if is_behind { self.peer.sync_limit_ms() } else { 0 };
        for session in self.clients.sessions.take_expired(now.monotonic_ms.saturating_sub(grace_ms)) {
            self.expire_session(session);
        }
        self.reap(now);
    }

    fn on_disconnected(&mut self, conn: ConnId) {
        if let Some(session) = self.clients.connections.remove(conn)
            && self.local_owner(session) == Some(conn)
            && let Some(owner) = self.clients.owners.remove(session)
        {
            if matches!(self.role, ZabRole::Following { .. } | ZabRole::Observing { .. }) {
                self.learning.disconnected.insert(session, owner);
            } else if self.is_leader() && self.clients.sessions.check(session).is_ok() {
                self.clients.owners.insert(session, SessionOwner::Disconnected);
            }
        }
        self.learning.revalidating.remove_connection(conn);
        self.learning.catching_up.remove(&conn);
        self.shared.blocked_connections().remove(&conn);
        self.shared.watches().detach_watcher(conn);
        if self.watch_sweep_ms == u64::MAX {
            self.sweep_watches();
        }
        self.shared.extensions().remove_connection(conn);
    }

    /// Removes the watches of closed connections from up to `work_per_iteration` paths, and schedules another sweep if
    /// some may be left.
    fn sweep_watches(&mut self) {
        let max_paths = usize::try_from(self.config.work_per_iteration).unwrap_or(usize::MAX);
        let removed = self.shared.watches().sweep(max_paths);
        self.work.add(removed as u64);
        self.watch_sweep_ms = if removed == max_paths { self.now.monotonic_ms + 1 } else { u64::MAX };
    }

    /// Offers the protocol extensions if the leader and all members connected to it are known to be Menagerie servers,
    /// and withdraws the offer otherwise.
    fn update_extensions(&self) {
        self.shared.extensions().update(self.peer.has_only_menagerie_members(), self.config.keeper_feature_flags);
    }
}
