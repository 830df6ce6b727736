//! Cost-based admission, which protects clients that write little from clients that write or read a lot.
//!
//! One unit of *cost* is a small write, one operation of a multi, or 256 bytes of a write. Every member sees every
//! committed transaction, so [`SessionFairnessTracker`] also knows the sessions of other members. A heavy client is
//! therefore slowed down on its own member, before its requests reach any queue that they would share with other
//! clients.
//!
//! The following limits apply to a session only while another session with a lighter load has written within
//! `ACTIVE_MS`:
//!
//! - a connection may have writes of cost `WINDOW_COST` in flight, plus a burst ([`InflightWriteCostBudget`]);
//! - a request above `HUGE_COST` delays the session's next such request, in proportion to the excess. It cannot be
//!   interrupted, so the only way to keep it out of other clients' 99th percentile is to make it rare.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use bytes::Bytes;

use super::request::decode_body;
use super::work;
use crate::nonpoison::Mutex;
use crate::wire::OpCode;
use crate::wire::proto::{MultiOp, MultiRequest};
use crate::wire::txn::{Txn, TxnRecord};

/// The cost of the writes that a connection may always have in flight.
const WINDOW_COST: u64 = 128;
/// The size and the refill rate of a token bucket that lets a connection's writes in flight exceed `WINDOW_COST`.
///
/// It lets a short pipeline complete in one round trip. It refills only while no write is in flight, so a client that
/// always has a write in flight gets no new tokens, however slow the server is.
const MAX_BURST_COST: u64 = 512;
const BURST_COST_PER_MS: u64 = 8;
/// The cost from which a single request is *huge*.
pub(super) const HUGE_COST: u64 = 2048;
/// The cost above `HUGE_COST` for which a request delays its session's next huge request by one millisecond. The delay
/// grows in proportion, up to `MAX_PAUSE_MS`, and applies only while a lighter session is writing.
const COST_PER_PAUSE_MS: u64 = 3;
const MAX_PAUSE_MS: u64 = 2_000;
/// The total delay between huge requests that is waived for a session that has sent none recently, in milliseconds.
/// Occasional huge requests therefore do not wait.
const PAUSE_ALLOWANCE_MS: u64 = 2_000;
/// A session is *heavy* if its consecutive transactions in one batch of commits cost more than this.
const MAX_LIGHT_COST: u64 = 32;
/// A heavy session still counts as lighter than another session whose peak cost is at least this many times its own.
const LIGHTER_FACTOR: u64 = 8;
/// How long a session counts as active after a write.
const ACTIVE_MS: u64 = 1_000;
/// How long a session counts as heavy after its last expensive batch or read. This exceeds `MAX_PAUSE_MS`.
const HEAVY_MS: u64 = 5_000;

const WRITE_BYTES_PER_COST: usize = 256;
/// The assumed size of an operation in a multi, which is usually not decoded before it is admitted.
const MULTI_BYTES_PER_COST: usize = 32;
/// The read cost, as [`super::read`] measures it, that equals one unit of cost.
const READ_COST_PER_COST: usize = 2048;

/// Whether a write may be dispatched now, or when to ask again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteFairnessDecision {
    /// Dispatch the write now.
    Now,
    /// Ask again after the next reply to a write of this connection.
    AfterReply,
    /// Ask again at this monotonic time, in milliseconds.
    At(u64),
}

/// Limits the total cost of one connection's unanswered writes while sessions with a lighter load are writing.
///
/// The limit is `WINDOW_COST`, plus a burst allowance from a token bucket.
#[derive(Debug, Default)]
pub struct InflightWriteCostBudget {
    in_flight: u64,
    /// The tokens that are missing from the burst bucket.
    burst_used: u64,
    /// The monotonic time of the last reply, in milliseconds.
    answered_ms: u64,
}

impl InflightWriteCostBudget {
    /// Estimates the cost of a write request of `bytes` bytes from its size. See also [`Self::min_cost`].
    pub fn estimate(op: OpCode, bytes: usize) -> u64 {
        let bytes_per_cost = if op == OpCode::Multi { MULTI_BYTES_PER_COST } else { WRITE_BYTES_PER_COST };
        1 + (bytes / bytes_per_cost) as u64
    }

    /// Returns the least cost to assume for the write with this `body`: `HUGE_COST` for a large multi or any request
    /// that contains a recursive delete, and 0 otherwise.
    pub fn min_cost(op: OpCode, body: &Bytes) -> u64 {
        let is_huge = match op {
            OpCode::Multi => Self::estimate(op, body.len()) >= HUGE_COST || has_recursive_delete(body),
            _ => op == OpCode::RemoveRecursive,
        };
        if is_huge { HUGE_COST } else { 0 }
    }

    /// Decides when `session` may dispatch a write of the estimated `cost`. Does not lock `load` if the writes in
    /// flight, including this one, cost at most `WINDOW_COST`.
    pub fn admit(
        &mut self,
        load: &SessionFairnessTracker,
        session: i64,
        cost: u64,
        now_ms: u64,
    ) -> WriteFairnessDecision {
        if self.in_flight + cost <= WINDOW_COST {
            return WriteFairnessDecision::Now;
        }
        let state = load.lock();
        if cost >= HUGE_COST {
            return match state.pause_end_ms(session, now_ms) {
                // An earlier write that is still in flight may add to this write's delay. Its actual cost is recorded
                // only when it commits, so wait for its reply.
                Some(_) if self.in_flight > 0 => WriteFairnessDecision::AfterReply,
                Some(end_ms) if end_ms > now_ms => WriteFairnessDecision::At(end_ms),
                _ => WriteFairnessDecision::Now,
            };
        }
        if self.in_flight == 0 || !state.has_light_writer(session, now_ms) || self.take_burst(cost) {
            WriteFairnessDecision::Now
        } else {
            WriteFairnessDecision::AfterReply
        }
    }

    /// Records that a write was dispatched.
    pub fn add(&mut self, cost: u64, now_ms: u64) {
        if self.in_flight == 0 {
            let idle_ms = now_ms.saturating_sub(self.answered_ms);
            self.burst_used = self.burst_used.saturating_sub(idle_ms * BURST_COST_PER_MS);
        }
        self.in_flight += cost;
    }

    /// Records that a write was answered.
    pub fn remove(&mut self, cost: u64, now_ms: u64) {
        self.in_flight -= cost;
        self.answered_ms = now_ms;
    }

    fn take_burst(&mut self, cost: u64) -> bool {
        let fits = self.burst_used + cost <= MAX_BURST_COST;
        self.burst_used += if fits { cost } else { 0 };
        fits
    }
}

/// Returns whether the body of a multi has a `removeRecursive`. Only a body that contains its opcode is decoded.
fn has_recursive_delete(body: &Bytes) -> bool {
    let code = OpCode::RemoveRecursive.code().to_be_bytes();
    let is_recursive_delete = |op: &MultiOp| matches!(op, MultiOp::RemoveRecursive(_));
    body.windows(code.len()).any(|bytes| bytes == code)
        && decode_body::<MultiRequest>(body).is_ok_and(|multi| multi.ops.iter().any(is_recursive_delete))
}

/// The recent load from the ensemble's sessions. All times are monotonic, in milliseconds.
#[derive(Debug, Default)]
pub struct SessionFairnessTracker(Mutex<SessionFairnessTrackerState>);

#[derive(Debug, Default)]
struct SessionFairnessTrackerState {
    /// The two light sessions that wrote last, latest first, each with the end of its activity. Two are enough to find
    /// one that differs from any given session.
    light: [(i64, u64); 2],
    heavy: BTreeMap<i64, HeavySessionThrottleState>,
    next_prune_ms: u64,
}

/// The recent load of one session that counts as heavy, and the delay of its next huge request. Times are monotonic, in
/// milliseconds.
#[derive(Debug, Default)]
struct HeavySessionThrottleState {
    peak_cost: u64,
    heavy_until_ms: u64,
    active_until_ms: u64,
    /// The time until which the session's next huge request must wait, plus [`PAUSE_ALLOWANCE_MS`].
    repaid_ms: u64,
}

impl SessionFairnessTracker {
    /// Returns the earliest time at which `session` may start a read of the estimated `read_cost`.
    pub fn read_start_ms(&self, session: i64, read_cost: usize, now_ms: u64) -> u64 {
        let is_huge = (read_cost / READ_COST_PER_COST) as u64 >= HUGE_COST;
        is_huge.then(|| self.lock().pause_end_ms(session, now_ms)).flatten().map_or(now_ms, |end| end.max(now_ms))
    }

    /// Records a read that this member has served. Only a read above `HUGE_COST` counts as load.
    pub fn record_read(&self, session: i64, read_cost: usize, now_ms: u64) {
        let cost = (read_cost / READ_COST_PER_COST) as u64;
        if cost > HUGE_COST {
            self.lock().record_heavy(session, cost, cost, now_ms);
        }
    }

    /// Records a batch of committed writes, given as pairs of session and cost.
    pub fn record_writes(&self, writes: impl IntoIterator<Item = (i64, u64)>, now_ms: u64) {
        let (mut state, mut writes) = (self.lock(), writes.into_iter().peekable());
        while let Some((session, first)) = writes.next() {
            let (mut total, mut max) = (first, first);
            while let Some((_, cost)) = writes.next_if(|(next, _)| *next == session) {
                (total, max) = (total + cost, max.max(cost));
            }
            if total > MAX_LIGHT_COST {
                state.record_heavy(session, total, max, now_ms);
            }
            state.record_activity(session, now_ms);
        }
    }

    fn lock(&self) -> MutexGuard<'_, SessionFairnessTrackerState> {
        self.0.lock()
    }
}

/// Returns the session and the cost of a committed transaction, or `None` if it is not a client's write.
pub(super) fn committed_write(record: &TxnRecord) -> Option<(i64, u64)> {
    let (session, txn) = (record.header.client_id, &record.txn);
    let is_request = session != 0 && !matches!(txn, Txn::CreateSession { .. } | Txn::CloseSession { .. });
    is_request.then(|| (session, work::of_txn(txn) + (txn.length_hint() / WRITE_BYTES_PER_COST) as u64))
}

impl SessionFairnessTrackerState {
    /// Records consecutive requests that cost `total`, of which the most expensive one cost `max`.
    fn record_heavy(&mut self, session: i64, total: u64, max: u64, now_ms: u64) {
        if now_ms >= self.next_prune_ms {
            self.heavy.retain(|_, heavy| heavy.heavy_until_ms > now_ms);
            self.next_prune_ms = now_ms + HEAVY_MS;
        }
        let heavy = self.heavy.entry(session).or_default();
        heavy.peak_cost = if heavy.heavy_until_ms > now_ms { heavy.peak_cost.max(total) } else { total };
        heavy.heavy_until_ms = now_ms + HEAVY_MS;
        let repaid_ms = heavy.repaid_ms.max(now_ms) + max.saturating_sub(HUGE_COST) / COST_PER_PAUSE_MS;
        heavy.repaid_ms = repaid_ms.min(now_ms + PAUSE_ALLOWANCE_MS + MAX_PAUSE_MS);
        for light in self.light.iter_mut().filter(|light| light.0 == session) {
            light.1 = 0;
        }
    }

    fn record_activity(&mut self, session: i64, now_ms: u64) {
        if let Some(heavy) = self.heavy.get_mut(&session).filter(|heavy| heavy.heavy_until_ms > now_ms) {
            heavy.active_until_ms = now_ms + ACTIVE_MS;
            return;
        }
        if self.light[0].0 != session && self.light[0].1 > now_ms {
            self.light[1] = self.light[0];
        }
        self.light[0] = (session, now_ms + ACTIVE_MS);
    }

    fn has_light_writer(&self, except: i64, now_ms: u64) -> bool {
        self.light.iter().any(|(session, until_ms)| *session != except && *until_ms > now_ms)
    }

    /// Returns the time until which the session's next huge request must wait, which may have passed. Returns `None` if
    /// no lighter session is writing.
    fn pause_end_ms(&self, session: i64, now_ms: u64) -> Option<u64> {
        let (peak_cost, repaid_ms) = self.heavy.get(&session).map_or((0, 0), |own| (own.peak_cost, own.repaid_ms));
        let is_lighter = |other: &HeavySessionThrottleState| {
            other.active_until_ms > now_ms && other.peak_cost * LIGHTER_FACTOR <= peak_cost
        };
        (self.has_light_writer(session, now_ms) || self.heavy.values().any(is_lighter))
            .then(|| repaid_ms.saturating_sub(PAUSE_ALLOWANCE_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::WriteFairnessDecision::{AfterReply, At, Now};
    use super::*;

    const POLITE: i64 = 1;
    const GREEDY: i64 = 2;
    /// The cost of a request that is followed by a pause of one second.
    const SECOND_COST: u64 = HUGE_COST + 1_000 * COST_PER_PAUSE_MS;

    /// Dispatches up to 1,000 small writes, and returns how many were admitted.
    fn fill(window: &mut InflightWriteCostBudget, load: &SessionFairnessTracker, now_ms: u64) -> u64 {
        let mut admitted = 0;
        while admitted < 1_000 && window.admit(load, GREEDY, 1, now_ms) == Now {
            window.add(1, now_ms);
            admitted += 1;
        }
        admitted
    }

    /// Regression test: a multi with a recursive delete was priced by its few bytes, so hundreds could be in flight.
    #[test]
    fn multi_with_a_recursive_delete_is_huge() {
        use crate::wire::jute::Encode;
        use crate::wire::proto::{PathVersionRequest, RemoveRecursiveRequest};
        // The version has the same bytes as the opcode.
        let check = MultiOp::Check(PathVersionRequest { path: "/a".into(), version: OpCode::RemoveRecursive.code() });
        let remove = MultiOp::RemoveRecursive(RemoveRecursiveRequest { path: "/a".into(), limit: 1 });
        let min_cost = |ops| InflightWriteCostBudget::min_cost(OpCode::Multi, &MultiRequest { ops }.to_bytes());
        assert_eq!((min_cost(vec![check.clone()]), min_cost(vec![check, remove])), (0, HUGE_COST));
    }

    #[test]
    fn flood_is_unrestricted_alone_and_among_equals() {
        let load = SessionFairnessTracker::default();
        load.record_writes([(GREEDY, 1)], 0);
        assert_eq!(fill(&mut InflightWriteCostBudget::default(), &load, 0), 1_000);
        load.record_writes([(3, 1)], 0);
        load.record_writes([(3, 1); 100], 1);
        load.record_writes([(3, 1)], 2);
        assert_eq!(fill(&mut InflightWriteCostBudget::default(), &load, 2), 1_000);
    }

    #[test]
    fn flood_gets_one_burst_and_then_a_small_window_while_a_light_session_writes() {
        let (load, mut window) = (SessionFairnessTracker::default(), InflightWriteCostBudget::default());
        load.record_writes([(POLITE, 1), (GREEDY, 1)], 0);
        assert_eq!(fill(&mut window, &load, 0), WINDOW_COST + MAX_BURST_COST);
        window.remove(WINDOW_COST + MAX_BURST_COST, 500);
        assert_eq!(fill(&mut window, &load, 500), WINDOW_COST, "slow replies do not refill the burst");
        window.remove(WINDOW_COST, 600);
        assert_eq!(fill(&mut window, &load, 601), WINDOW_COST + BURST_COST_PER_MS);
        assert_eq!(fill(&mut window, &load, ACTIVE_MS), 1_000, "the light session has stopped writing");
    }

    #[test]
    fn huge_writes_go_one_at_a_time_and_pause_once_the_allowance_is_used() {
        let (load, mut window) = (SessionFairnessTracker::default(), InflightWriteCostBudget::default());
        for _ in 0..3 {
            assert_eq!(window.admit(&load, GREEDY, HUGE_COST, 0), Now);
            load.record_writes([(GREEDY, SECOND_COST), (POLITE, 1)], 0);
        }
        assert_eq!(window.admit(&load, GREEDY, HUGE_COST, 0), At(1_000));
        assert_eq!(window.admit(&load, GREEDY, HUGE_COST - 1, 0), Now, "smaller writes do not pause");
        load.record_writes([(POLITE, 1)], 1_000);
        assert_eq!(window.admit(&load, GREEDY, HUGE_COST, 1_000), Now);
        window.add(HUGE_COST, 1_000);
        assert_eq!(window.admit(&load, GREEDY, HUGE_COST, 1_000), AfterReply);
    }

    #[test]
    fn pause_is_limited_and_applies_only_beside_a_lighter_session() {
        let (load, mut window) = (SessionFairnessTracker::default(), InflightWriteCostBudget::default());
        load.record_writes([(GREEDY, 100 * SECOND_COST), (3, 50 * SECOND_COST)], 0);
        assert_eq!(window.admit(&load, GREEDY, HUGE_COST, 0), Now);
        load.record_writes([(4, 10 * MAX_LIGHT_COST)], 0);
        assert_eq!(window.admit(&load, GREEDY, HUGE_COST, 0), At(MAX_PAUSE_MS));
    }

    #[test]
    fn huge_reads_pause_like_huge_writes() {
        let (load, read_cost) = (SessionFairnessTracker::default(), SECOND_COST as usize * READ_COST_PER_COST);
        (0..3).for_each(|_| load.record_read(GREEDY, read_cost, 0));
        assert_eq!(load.read_start_ms(GREEDY, read_cost, 0), 0);
        load.record_writes([(POLITE, 1)], 0);
        assert_eq!((load.read_start_ms(GREEDY, read_cost, 0), load.read_start_ms(GREEDY, 1 << 20, 0)), (1_000, 0));
    }

    #[test]
    fn sessions_that_are_no_longer_heavy_are_removed() {
        let load = SessionFairnessTracker::default();
        load.record_writes((1..=100).map(|session| (session, HUGE_COST)), 0);
        load.record_writes([(GREEDY, HUGE_COST)], HEAVY_MS);
        assert_eq!(load.lock().heavy.len(), 1);
    }
}
