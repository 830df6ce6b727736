//! Bounded staleness: a member serves only while it has applied everything that was committed `syncLimit` ago.
//!
//! Twice per tick, each member sends a probe to the leader, and the leader to itself. The answer follows all earlier
//! commits through the network and the backlog. Once it is processed, the state is therefore at least as recent as the
//! time at which the probe was sent. Only this member's monotonic clock is used.
//!
//! A member that lags closes its client connections but keeps replicating, because a quorum may need it.

use std::collections::VecDeque;

use super::{ConnId, Replica, ReplicaOutput};
use crate::wire::Zxid;
use crate::zab::{ZabInput, ZabRole};

/// Measures how far this member lags behind the leader with periodic probes, and holds the deadline after which it is
/// too stale to serve clients. All times are in monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct ReplicaStalenessTracker {
    /// Zab's current role. On a learner, the replica adopts this role only once it has caught up. `None` without a
    /// leader, and when standalone.
    role: Option<ZabRole>,
    /// The time at which this member stops serving, or `None` if it has stopped or not yet started.
    serves_until_ms: Option<u64>,
    /// The send times of the unanswered probes, oldest first, each with the connection that waits for it.
    probes: VecDeque<(u64, Option<ConnId>)>,
    next_probe_ms: u64,
    /// The shortest round-trip time of a probe in this role. It starts as the duration of the synchronization with the
    /// leader.
    min_round_trip_ms: u64,
    /// The last time at which this member was seen to apply commits or to have work queued, and its last applied zxid
    /// at that time.
    last_busy: (u64, Zxid),
    /// The last time at which this member had not been busy for half of `syncLimit`.
    last_idle_ms: u64,
    /// Whether this member has left its leader because it kept falling behind.
    has_fallen_behind: bool,
    /// The earliest time at which to start serving. Set after this member has left a leader because it fell behind.
    not_before_ms: u64,
    /// The time up to which this leader has extended the session deadlines while it was not serving.
    sessions_extended_to_ms: u64,
}

impl ReplicaStalenessTracker {
    pub(super) fn due_ms(&self) -> u64 {
        self.role.map_or(u64::MAX, |_| self.next_probe_ms.min(self.serves_until_ms.unwrap_or(u64::MAX)))
    }
}

impl Replica {
    /// Handles a role change in Zab. A learner starts serving only after a prompt answer to a probe, because a slow
    /// synchronization leaves it behind.
    pub(super) fn on_zab_role_changed(&mut self, role: ZabRole) {
        let (now_ms, has_fallen_behind) = (self.now.monotonic_ms, self.freshness.has_fallen_behind);
        if role == ZabRole::Looking {
            self.freshness = ReplicaStalenessTracker { has_fallen_behind, ..ReplicaStalenessTracker::default() };
            if self.role != role {
                self.on_role_changed(role);
            }
            return;
        }
        let started_ms = self.peer.role_started_ms();
        self.freshness = ReplicaStalenessTracker {
            role: Some(role),
            min_round_trip_ms: now_ms.saturating_sub(started_ms),
            ..ReplicaStalenessTracker::default()
        };
        if !self.read_only.serving {
            self.shared.set_fresh_until(0);
        }
        if matches!(role, ZabRole::Leading { .. }) {
            // A quorum has confirmed this leader since `started_ms`, so its state is at least that recent. If more role
            // changes may be queued, `started_ms` may belong to a later role and proves nothing.
            if !self.backlog.has_role_change() && !self.backlog.has_barrier() {
                self.on_fresh_as_of(started_ms);
            }
            self.adopt_zab_role();
        } else if has_fallen_behind {
            // This member left its last leader because it could not keep up. Right after a snapshot sync it has little
            // lag even if it is still too slow, so wait for `syncLimit` before serving.
            self.freshness.not_before_ms = now_ms + self.peer.sync_limit_ms();
        }
        self.probe();
    }

    /// Stops serving if the state may be too old, and sends a probe if one is due.
    pub(super) fn check_freshness(&mut self) {
        let now_ms = self.now.monotonic_ms;
        if self.freshness.role.is_none() {
            return;
        }
        if self.freshness.serves_until_ms.take_if(|until_ms| *until_ms <= now_ms).is_some() {
            tracing::warn!(
                "this member may be more than syncLimit behind; not serving until it has caught up or, if it is the \
                 leader, until a quorum responds. Closing all client connections"
            );
            self.outputs.extend(self.clients.connections.sorted().map(|(conn, _)| ReplicaOutput::Close { conn }));
        }
        // Clients cannot keep their sessions alive while no quorum responds to the leader.
        if self.is_leader()
            && self.freshness.serves_until_ms.is_none()
            && now_ms >= self.freshness.sessions_extended_to_ms
        {
            self.freshness.sessions_extended_to_ms = now_ms + self.config.tick_ms;
            self.clients.sessions.extend_all(self.config.tick_ms, self.freshness.sessions_extended_to_ms);
        }
        if now_ms >= self.freshness.next_probe_ms {
            self.probe();
        }
    }

    /// Makes the next staleness probe to the leader due at once. Once it is answered,
    /// [`super::SharedReplicaState::has_caught_up_to`] is true for all times before it was sent.
    pub fn request_probe(&mut self) {
        self.freshness.next_probe_ms = 0;
    }

    fn probe(&mut self) {
        self.probe_for(None);
    }

    /// Sends a staleness probe to the leader, whose answer retries the postponed connect request of `waiting`. Sends
    /// nothing if a role change is queued, or if the oldest probe is overdue. If a probe is overdue and this member has
    /// been busy throughout, reports to Zab that it cannot keep up.
    pub(super) fn probe_for(&mut self, waiting: Option<ConnId>) {
        let now_ms = self.now.monotonic_ms;
        self.freshness.next_probe_ms = now_ms + (self.config.tick_ms / 2).max(1);
        if self.backlog.has_role_change() {
            return;
        }
        // Round trips get shorter while a learner catches up. If they grow instead, it is falling behind, and a new
        // synchronization with a snapshot may be faster.
        let limit_ms = self.freshness.min_round_trip_ms + self.peer.init_limit_ms().max(self.peer.sync_limit_ms());
        self.track_idleness();
        if self.freshness.probes.front().is_none_or(|(sent_ms, _)| now_ms <= sent_ms + limit_ms) {
            self.freshness.probes.push_back((now_ms, waiting));
            self.peer.handle(now_ms, ZabInput::Probe);
        } else if now_ms > self.freshness.last_idle_ms + limit_ms {
            self.freshness.has_fallen_behind = !self.is_leader();
            self.peer.handle(now_ms, ZabInput::FallenBehind);
        }
    }

    /// Records when this member is idle. An idle member stays with its leader even if its probes are overdue. The
    /// leader may lack a quorum until another follower has synced, and would abandon that sync if this member left.
    fn track_idleness(&mut self) {
        let (now_ms, (busy_ms, applied)) = (self.now.monotonic_ms, self.freshness.last_busy);
        if self.applied != applied || !self.backlog.is_empty() || self.peer.has_paused_reading() {
            self.freshness.last_busy = (now_ms, self.applied);
        } else if now_ms >= busy_ms + self.peer.sync_limit_ms() / 2 {
            self.freshness.last_idle_ms = now_ms;
        }
    }

    pub(super) fn on_probe_answered(&mut self) {
        self.update_extensions();
        let Some((sent_ms, waiting)) = self.freshness.probes.pop_front() else { return };
        let round_trip_ms = self.now.monotonic_ms.saturating_sub(sent_ms);
        self.freshness.min_round_trip_ms = self.freshness.min_round_trip_ms.min(round_trip_ms);
        self.shared.set_caught_up_to(sent_ms);
        self.on_fresh_as_of(sent_ms);
        if let Some((conn, request)) = waiting.and_then(|conn| self.learning.catching_up.remove_entry(&conn)) {
            self.try_connect(self.now, conn, &request, true);
        }
    }

    /// Records that the state is current as of `as_of_ms`, which lets this member serve until `syncLimit` after that
    /// time. A member that is not serving starts only if it lags by at most half of `syncLimit`, to avoid flapping.
    fn on_fresh_as_of(&mut self, as_of_ms: u64) {
        let (now_ms, limit_ms) = (self.now.monotonic_ms, self.peer.sync_limit_ms());
        if self.freshness.serves_until_ms.is_none() {
            if now_ms > as_of_ms + limit_ms / 2 || now_ms < self.freshness.not_before_ms {
                return;
            }
            if self.role != ZabRole::Looking {
                tracing::info!("this member has caught up; serving again");
            }
        }
        // A leader that is a quorum by itself cannot become stale, because no other member can replace it. A follower
        // whose vote weight makes it a quorum can: it applies a transaction only on COMMIT, which may arrive long after
        // its ACK.
        let is_leading = matches!(self.freshness.role, Some(ZabRole::Leading { .. }));
        let until_ms = if is_leading && self.peer.is_quorum_by_itself() { u64::MAX } else { as_of_ms + limit_ms };
        self.freshness.serves_until_ms = Some(until_ms);
        self.shared.set_fresh_until(until_ms);
        self.adopt_zab_role();
    }

    /// Gives a leader that served without a deadline the usual one, if it is no longer a quorum by itself.
    pub(super) fn limit_freshness(&mut self) {
        if self.freshness.serves_until_ms == Some(u64::MAX) {
            self.on_fresh_as_of(self.now.monotonic_ms);
        }
    }

    fn adopt_zab_role(&mut self) {
        if let Some(role) = self.freshness.role.filter(|role| *role != self.role) {
            self.on_role_changed(role);
        }
    }
}
