//! Role changes, per-role state and read-only mode.
//!
//! Per-role state is reset on a role change, so nothing carries over from one epoch to the next.
//!
//! In read-only mode, a member without a leader opens sessions for clients that ask for read-only access. These
//! sessions exist only on that member, regardless of `localSessionsEnabled`. They can read and watch its tree, and they
//! end as soon as a leader is elected.

use std::collections::{BTreeMap, VecDeque};

use super::leader::{ContainerAndTtlReaper, RevalidationReply};
use super::learner::{PendingRequestOnLearner, PendingRevalidations, SessionTouchTimer};
use super::local_sessions::BoundedSessionSet;
use super::reply::{DeferredReply, accept_response, close_reply, error_reply};
use super::session_protection::SessionPasswordMode;
use super::sessions::SessionCloseQueue;
use super::validate::QuotaWarningLimiter;
use super::{
    ConnId, MonotonicAndWallTime, PendingTxn, Replica, ReplicaClientRequest, ReplicaConfig, ReplicaOutput,
    RequestRoute, SessionOwner, TxnOrigin, route,
};
use crate::state::session::{DeterministicIdMap, SessionPasswordTable, SessionTracker, derive_password};
use crate::state::tree::PendingTreeOverlay;
use crate::wire::jute::ChunkedJuteEncoder;
use crate::wire::proto::{ConnectRequest, PASSWORD_LENGTH};
use crate::wire::quorum::ServerState;
use crate::wire::{ErrorCode, OpCode, Zxid};
use crate::zab::ZabRole;

impl Replica {
    pub(super) fn on_role_changed(&mut self, role: ZabRole) {
        if role != ZabRole::Looking {
            if self.digests.is_fuzzy && self.backlog.has_role_change() {
                // Skip this role: it has already ended, and the tree may come from a later snapshot sync.
                return;
            }
            self.end_fuzzy_replay();
        }
        self.role = role;
        self.update_extensions();
        match role {
            ZabRole::Looking => self.stop_serving(),
            ZabRole::Leading { .. } => self.start_leading(),
            ZabRole::Following { .. } | ZabRole::Observing { .. } => {
                self.learning = ReplicaLearnerState::new(self.now, &self.config);
            }
        }
        if role != ZabRole::Looking {
            self.inherit_session_protection();
        }
        self.outputs.push_back(ReplicaOutput::RoleChanged(role));
    }

    /// Closes all client connections and resets the per-role state. The outcome of pending requests is unknown; clients
    /// must find it out after they reconnect.
    fn stop_serving(&mut self) {
        let clients = std::mem::replace(&mut self.clients, ReplicaSessionTables::new(&self.config));
        self.shared.set_local_session_count(0);
        self.shared.local_identities().clear();
        *self.shared.local_passwords() = SessionPasswordTable::default();
        let learning = std::mem::replace(&mut self.learning, ReplicaLearnerState::new(self.now, &self.config));
        let close_queue = std::mem::take(&mut self.leading.close_queue);
        self.leading = ReplicaLeaderState::new(self.now, &self.config, PendingTreeOverlay::new(&self.shared.tree()));
        let waiting = learning.revalidating.into_values().map(|waiting| waiting.conn);
        let waiting = waiting.chain(learning.catching_up.into_keys()).chain(close_queue.deferred_connections());
        let connections = clients.connections.sorted().map(|(conn, _)| conn).chain(waiting);
        self.outputs.extend(connections.map(|conn| ReplicaOutput::Close { conn }));
    }

    /// Takes over as leader. Every session's timeout starts again, because the time of its last activity on the
    /// previous leader is unknown. A renegotiated timeout is not logged, so the session's first timeout applies.
    fn start_leading(&mut self) {
        // Earlier leaders' proposals may have been applied since the election began, so rebuild the pending tree.
        self.reset_pending();
        self.track_sessions();
        // Clients could not refresh their TTL znodes without a leader, so the first scan waits a full interval.
        self.leading.reaper = ContainerAndTtlReaper::new(self.now, &self.config);
        let orphans: Vec<i64> = {
            let (tree, sessions) = (self.shared.tree(), self.shared.sessions());
            tree.sessions_with_ephemerals().filter(|session| !sessions.contains_key(session)).collect()
        };
        for session in orphans {
            tracing::info!(
                session = format_args!("0x{session:x}"),
                "removing the ephemeral znodes of a session that no longer exists"
            );
            self.close_session(session, 0, TxnOrigin::Internal);
        }
    }

    /// Resumes after the state has been reloaded from disk.
    pub(super) fn on_state_replaced(&mut self) {
        self.pending_reload = None;
        self.applied = self.shared.tree().last_zxid();
        self.has_unlogged_reconfig = false;
        self.update_config_znode(&self.peer.members().clone());
        self.reset_pending();
    }

    fn reset_pending(&mut self) {
        self.leading.pending = PendingTreeOverlay::new(&self.shared.tree());
    }

    /// Returns the local connection that owns `session`, if any.
    pub(super) fn local_owner(&self, session: i64) -> Option<ConnId> {
        match self.clients.owners.get(session) {
            Some(SessionOwner::Local { conn, .. }) => Some(*conn),
            Some(SessionOwner::Learner(_) | SessionOwner::Disconnected) | None => None,
        }
    }
}

/// Size of each buffer that proposals are encoded into, in bytes.
const PROPOSAL_BUFFER_BYTES: usize = 64 << 10;

/// The sessions and client connections that a member tracks.
#[derive(Debug)]
pub(super) struct ReplicaSessionTables {
    /// Session expiry deadlines. Used only on the leader and in read-only mode.
    pub(super) sessions: SessionTracker,
    /// The expiry deadlines of this member's local sessions (`localSessionsEnabled`).
    pub(super) local: SessionTracker,
    pub(super) owners: DeterministicIdMap<i64, SessionOwner>,
    /// The session id of each connection.
    pub(super) connections: DeterministicIdMap<ConnId, i64>,
}

impl ReplicaSessionTables {
    pub(super) fn new(config: &ReplicaConfig) -> Self {
        let (sessions, local) = (SessionTracker::new(config.tick_ms), SessionTracker::new(config.tick_ms));
        ReplicaSessionTables {
            sessions,
            local,
            owners: DeterministicIdMap::default(),
            connections: DeterministicIdMap::default(),
        }
    }
}

/// State that a replica uses as leader. On a learner it is empty.
#[derive(Debug)]
pub(super) struct ReplicaLeaderState {
    /// This leader's proposals that are not yet applied to the tree, in zxid order.
    pub(super) proposals: VecDeque<PendingTxn>,
    /// The syncs of this member's clients that Zab has not answered, oldest first. Each entry holds the zxid of the
    /// last proposal before the sync, and the replies to send: the sync's own, and then any that were queued before the
    /// next proposal.
    pub(super) syncs: VecDeque<(Zxid, Vec<DeferredReply>)>,
    /// Set once Zab has rejected a proposal, which means that this leadership is ending. Later requests must not be
    /// answered, because their replies would overtake the dropped write.
    pub(super) proposal_rejected: bool,
    /// The buffer that proposals are encoded into. They can share allocations because the in-memory log tail frees them
    /// in order.
    pub(super) encode_buffer: ChunkedJuteEncoder,
    /// The tree as it will be once all proposals are applied.
    pub(super) pending: PendingTreeOverlay,
    pub(super) quota_warnings: QuotaWarningLimiter,
    /// The number of warnings about rejected reconfigs in the current second.
    pub(super) reconfig_warnings: u32,
    /// Monotonic time, in milliseconds, at which `reconfig_warnings` is reset to zero.
    pub(super) reconfig_warnings_reset_ms: u64,
    /// Monotonic time, in milliseconds, until which warnings about the data size limit are suppressed.
    pub(super) next_data_limit_warning_ms: u64,
    /// Session revalidation replies waiting to be sent to learners.
    pub(super) revalidation_replies: VecDeque<RevalidationReply>,
    /// Sessions queued for closing.
    pub(super) close_queue: SessionCloseQueue,
    /// The global sessions that this leader closed most recently.
    ///
    /// A learner forwards a session's writes until it has applied the close. Without this set, such a write would pass
    /// for that of a local session, and take effect after the session has lost its locks.
    pub(super) closed_sessions: BoundedSessionSet<i64>,
    /// The id and the password from each of the latest attempts to resume an unknown session.
    /// See [`super::local_sessions`].
    pub(super) fenced_sessions: BoundedSessionSet<(i64, [u8; PASSWORD_LENGTH])>,
    pub(super) reaper: ContainerAndTtlReaper,
    pub(super) protection: SessionPasswordMode,
}

impl ReplicaLeaderState {
    /// Creates the state for a new epoch, with `pending` based on the current tree.
    pub(super) fn new(now: MonotonicAndWallTime, config: &ReplicaConfig, pending: PendingTreeOverlay) -> Self {
        ReplicaLeaderState {
            proposals: VecDeque::new(),
            syncs: VecDeque::new(),
            proposal_rejected: false,
            encode_buffer: ChunkedJuteEncoder::new(PROPOSAL_BUFFER_BYTES),
            pending,
            quota_warnings: QuotaWarningLimiter::default(),
            reconfig_warnings: 0,
            reconfig_warnings_reset_ms: 0,
            next_data_limit_warning_ms: 0,
            revalidation_replies: VecDeque::new(),
            close_queue: SessionCloseQueue::default(),
            closed_sessions: BoundedSessionSet::default(),
            fenced_sessions: BoundedSessionSet::default(),
            reaper: ContainerAndTtlReaper::new(now, config),
            protection: SessionPasswordMode::Off { has_warned: false },
        }
    }
}

/// State that a replica uses as follower or observer.
#[derive(Debug)]
pub(super) struct ReplicaLearnerState {
    /// Each session's requests that are waiting for the leader, in request order.
    pub(super) forwarded: BTreeMap<i64, VecDeque<PendingRequestOnLearner>>,
    /// The session id of each forwarded sync, in the order in which the leader will answer them.
    pub(super) syncs: VecDeque<i64>,
    pub(super) revalidating: PendingRevalidations,
    /// Connect requests whose password is checked again once this member has caught up with the leader. A leader
    /// also keeps such requests here, until a quorum has confirmed that it still leads.
    pub(super) catching_up: BTreeMap<ConnId, ConnectRequest>,
    /// The connection of each unanswered request to fence a session, oldest first. Its connect request waits in
    /// `catching_up` until the answer arrives or the connection closes.
    pub(super) fencing: VecDeque<ConnId>,
    pub(super) touch_timer: SessionTouchTimer,
    /// The former owners of the sessions whose connections have closed since activity was last reported to the leader.
    pub(super) disconnected: BTreeMap<i64, SessionOwner>,
    /// The connections that were silent at the last check, each with the time of its last reported activity.
    pub(super) silent: BTreeMap<ConnId, u64>,
    /// The time of the last check for silent connections, in monotonic milliseconds.
    pub(super) silence_checked_ms: u64,
}

impl ReplicaLearnerState {
    pub(super) fn new(now: MonotonicAndWallTime, config: &ReplicaConfig) -> Self {
        ReplicaLearnerState {
            forwarded: BTreeMap::new(),
            syncs: VecDeque::new(),
            revalidating: PendingRevalidations::default(),
            catching_up: BTreeMap::new(),
            fencing: VecDeque::new(),
            touch_timer: SessionTouchTimer::new(now, config),
            disconnected: BTreeMap::new(),
            silent: BTreeMap::new(),
            silence_checked_ms: now.monotonic_ms,
        }
    }

    /// Removes and returns the replies at the front of the session's queue. These no longer wait for the leader.
    pub(super) fn take_ready_replies(&mut self, session: i64) -> Vec<DeferredReply> {
        let Some(waiting) = self.forwarded.get_mut(&session) else { return Vec::new() };
        let mut replies = Vec::new();
        while let Some(PendingRequestOnLearner::Ready(reply)) =
            waiting.pop_front_if(|it| matches!(it, PendingRequestOnLearner::Ready(_)))
        {
            replies.push(reply);
        }
        if waiting.is_empty() {
            self.forwarded.remove(&session);
        }
        replies
    }
}

/// How long a member must be without a leader before it enters read-only mode, in milliseconds. One tick is used if
/// that is longer.
const READ_ONLY_DELAY_MS: u64 = 2_000;

/// The state of read-only mode.
#[derive(Debug, Default)]
pub(super) struct ReadOnlyModeState {
    /// When the current leader election began, in monotonic milliseconds.
    looking_since_ms: Option<u64>,
    pub(super) serving: bool,
}

impl Replica {
    /// Returns whether this member is in read-only mode, serving read-only clients without a leader.
    pub fn serves_read_only(&self) -> bool {
        self.read_only.serving
    }

    /// Enters or leaves read-only mode according to the election state. Called after each input.
    pub(super) fn update_read_only(&mut self) {
        if !self.config.read_only_mode_enabled {
            return;
        }
        // A member that may have lost data has no tree that clients can read.
        let has_data = self.peer.epochs().has_history() && !self.peer.epochs().is_unconfirmed();
        if self.peer.server_state() != ServerState::Looking || !has_data {
            self.read_only.looking_since_ms = None;
            if std::mem::take(&mut self.read_only.serving) {
                self.end_read_only();
            }
            return;
        }
        self.read_only.looking_since_ms.get_or_insert(self.now.monotonic_ms);
        if !self.read_only.serving && self.read_only_due_ms() <= self.now.monotonic_ms {
            self.read_only.serving = true;
            // Read-only clients accept data of any age.
            self.shared.set_fresh_until(u64::MAX);
            self.outputs.push_back(ReplicaOutput::ReadOnly(true));
        }
    }

    /// Returns the next deadline for read-only mode, in monotonic milliseconds: when to enter it, or when to check
    /// session expiry.
    pub(super) fn read_only_due_ms(&self) -> u64 {
        if self.read_only.serving {
            return self.expiry_due_ms();
        }
        // Do not enter read-only mode with a fuzzy tree, or with Zab outputs from the previous role still queued. A
        // queued answer to a lag probe would set a deadline after which this member stops serving reads.
        if self.digests.is_fuzzy || !self.backlog.is_empty() {
            return u64::MAX;
        }
        let delay_ms = self.config.tick_ms.max(READ_ONLY_DELAY_MS);
        self.read_only.looking_since_ms.map_or(u64::MAX, |since_ms| since_ms.saturating_add(delay_ms))
    }

    fn end_read_only(&mut self) {
        let clients = std::mem::replace(&mut self.clients, ReplicaSessionTables::new(&self.config));
        self.outputs.extend(clients.connections.sorted().map(|(conn, _)| ReplicaOutput::Close { conn }));
        *self.shared.local_passwords() = SessionPasswordTable::default();
        self.outputs.push_back(ReplicaOutput::ReadOnly(false));
    }

    /// Handles a connect request while there is no leader, as ZooKeeper's `ReadOnlyZooKeeperServer` does.
    ///
    /// Opens or resumes a read-only session. A known global session is refused without a response, because it may still
    /// be alive. So is a session whose close may not have been committed.
    ///
    /// An unknown session is reported as expired, although it may be a global session that was created after this
    /// member's last transaction. In that case its client has seen no result of its own writes, or it would have been
    /// refused earlier for having a zxid ahead of this member's.
    pub(super) fn connect_read_only(&mut self, conn: ConnId, request: &ConnectRequest, timeout_ms: i32) {
        let mut session = request.session_id;
        if !self.read_only.serving || request.read_only != Some(true) || self.shared.has_session(session) {
            self.outputs.push_back(ReplicaOutput::Close { conn });
            return;
        }
        if session == 0 {
            session = self.session_ids.next_id();
            // The session never moves to a ZooKeeper server, so its password can be unguessable in any ensemble.
            if let Some(secret) = &self.config.session_secret {
                self.shared.local_passwords().protect(session, derive_password(secret, session));
            }
        } else if self.clients.sessions.check(session).is_ok() && self.shared.accepts_password(request) {
            self.close_previous_connection(session, conn);
        } else if self.may_have_uncommitted_close(session) {
            return self.outputs.push_back(ReplicaOutput::Close { conn });
        } else {
            return self.reject_resume(conn, session, request.read_only);
        }
        self.attach_session(conn, session, timeout_ms);
        self.clients.sessions.open(session, u64::try_from(timeout_ms).unwrap_or(0), self.now.monotonic_ms);
        let password = self.shared.local_passwords().issue(session);
        let mut response = accept_response(password, session, timeout_ms, request.read_only);
        response.read_only = Some(true);
        self.outputs.push_back(ReplicaOutput::Connected { conn, response });
    }

    /// Returns `true` if `session` may be unknown only because of a transaction that the next leader can discard. A
    /// restarted member has applied its whole log, including such transactions.
    fn may_have_uncommitted_close(&self, session: i64) -> bool {
        let log = self.peer.log();
        // Transactions up to `base` are only on disk. If some of them may be uncommitted, any session may have been
        // closed there, except one that this process opened: it has had no leader yet, so that session is read-only.
        let may_be_closed_on_disk = log.committed() < log.base() && !self.session_ids.has_issued(session);
        // An encoded transaction starts with its session id.
        may_be_closed_on_disk
            || log.after(log.committed()).any(|entry| entry.payload.starts_with(&session.to_be_bytes()))
    }

    /// Handles a request in read-only mode. Anything other than a read or `closeSession` fails with `NOTREADONLY`.
    pub(super) fn on_read_only_request(&mut self, request: ReplicaClientRequest) {
        let ReplicaClientRequest { conn, session, xid, op, .. } = request;
        if route(op.code()).0 == RequestRoute::Read {
            return self.reply_now([DeferredReply::Read(request)]);
        }
        if op != OpCode::CloseSession {
            let frame = error_reply(xid, self.applied, ErrorCode::NotReadOnly);
            return self.shared.sink().reply(conn, frame, false);
        }
        self.clients.sessions.remove(session);
        self.end_local_session(session);
        self.shared.sink().reply(conn, close_reply(xid, self.applied), true);
    }

    /// Expires the read-only sessions that have timed out, and closes their connections.
    pub(super) fn expire_read_only_sessions(&mut self) {
        for session in self.clients.sessions.take_expired(self.now.monotonic_ms) {
            self.clients.sessions.remove(session);
            self.shared.counters().count_expired();
            if let Some(conn) = self.end_local_session(session) {
                self.outputs.push_back(ReplicaOutput::Close { conn });
            }
        }
    }
}
