//! Runs [`AdaptiveGroupCommitState`] against a model of a leader, its disk and its clients, in virtual time.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use super::*;
use GroupCommitSimEvent::{Arrival, Commit, Deadline, FsyncEnd};

const WRITES: usize = 100_000;

/// The input of one group commit simulation: when the clients write, and the latencies of the disk and the network.
/// Times are in microseconds.
#[derive(Clone)]
#[allow(clippy::struct_field_names, reason = "the suffix gives the unit")]
struct GroupCommitSimInput {
    fsync_us: u64,
    /// The time from the end of an fsync until the commit.
    network_us: u64,
    /// For each client that waits for its replies, the time from a commit until its next write.
    turnaround_us: Vec<u64>,
    /// The mean interval between writes that arrive independently of replies.
    open_loop_us: Option<u64>,
    /// The time between two writes of a client that writes on a timer instead. `turnaround_us` is then its offset.
    period_us: Option<u64>,
}

struct GroupCommitSimResult {
    writes_per_second: f64,
    mean_latency_us: f64,
    /// The share of the writes that were held.
    delayed_share: f64,
    max_delay_us: u64,
}

/// A write's arrival time, and its client if that waits for the reply.
type GroupCommitSimWrite = (u64, Option<usize>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum GroupCommitSimEvent {
    Arrival(Option<usize>),
    FsyncEnd,
    Commit(usize),
    Deadline,
}

/// Returns a load of eight writers that each send their next write 40 to 110 µs after a commit.
fn eight_writers(fsync_us: u64) -> GroupCommitSimInput {
    let turnaround_us = (0..8).map(|client| 40 + 10 * client).collect();
    GroupCommitSimInput { fsync_us, network_us: 0, turnaround_us, open_loop_us: None, period_us: None }
}

impl GroupCommitSimInput {
    fn run(&self, is_enabled: bool) -> GroupCommitSimResult {
        let (start, mut rng) = (Instant::now(), fastrand::Rng::with_seed(1));
        let (mut policy, fsync) = (AdaptiveGroupCommitState::new(start), Duration::from_micros(self.fsync_us));
        let clients = self.turnaround_us.iter().enumerate().map(|(client, at)| (*at, Arrival(Some(client))));
        let mut events: BinaryHeap<_> =
            clients.chain(self.open_loop_us.map(|at| (at, Arrival(None)))).map(Reverse).collect();
        let (mut held, mut in_flight) = (Vec::<GroupCommitSimWrite>::new(), VecDeque::<GroupCommitSimWrite>::new());
        let (mut queued, mut syncing, mut latencies, mut delays, mut now) = (0, 0, Vec::new(), Vec::new(), 0);
        while latencies.len() < WRITES
            && let Some(Reverse((at, event))) = events.pop()
        {
            now = at;
            match event {
                Arrival(client) => {
                    held.push((now, client));
                    if let Some(mean_us) = self.open_loop_us.filter(|_| client.is_none()) {
                        let interval_us = -(1.0 - rng.f64()).ln() * mean_us as f64;
                        events.push(Reverse((now + interval_us as u64, Arrival(None))));
                    }
                }
                FsyncEnd => events.push(Reverse((now + self.network_us, Commit(std::mem::take(&mut syncing))))),
                Commit(count) => {
                    for (arrival, client) in in_flight.drain(..count) {
                        latencies.push(now - arrival);
                        let next = |it| self.period_us.map_or(now + self.turnaround_us[it], |period| arrival + period);
                        events.extend(client.map(|it| Reverse((next(it).max(now), Arrival(client)))));
                    }
                }
                Deadline => {}
            }
            let new = usize::from(matches!(event, Arrival(_)));
            let counts =
                UncommittedProposalCounts { new, held: held.len(), in_flight: in_flight.len(), must_release: false };
            let asks = is_enabled && !held.is_empty();
            match asks.then(|| policy.hold_until(counts, fsync, start + Duration::from_micros(now))).flatten() {
                Some(_) if event == Deadline => {}
                Some(deadline) => events.push(Reverse(((deadline - start).as_micros() as u64, Deadline))),
                None => {
                    queued += held.len();
                    delays.extend(held.iter().map(|(arrival, _)| now - arrival).filter(|delay| *delay > 0));
                    in_flight.extend(held.drain(..));
                }
            }
            if syncing == 0 && queued > 0 {
                syncing = std::mem::take(&mut queued);
                events.push(Reverse((now + self.fsync_us, FsyncEnd)));
            }
        }
        assert!(latencies.len() >= WRITES, "the writes stopped");
        GroupCommitSimResult {
            writes_per_second: WRITES as f64 * 1e6 / now as f64,
            mean_latency_us: latencies.iter().sum::<u64>() as f64 / WRITES as f64,
            delayed_share: delays.len() as f64 / WRITES as f64,
            max_delay_us: delays.into_iter().max().unwrap_or(0),
        }
    }

    fn speedup(&self) -> f64 {
        self.run(true).writes_per_second / self.run(false).writes_per_second
    }
}

#[test]
fn writers_that_wait_for_replies_share_one_fsync() {
    for (fsync_us, min_speedup) in [(200, 1.2), (4_000, 1.85), (100_000, 1.9)] {
        let speedup = eight_writers(fsync_us).speedup();
        assert!(speedup > min_speedup, "{fsync_us} µs: {speedup}");
    }
}

#[test]
fn an_occasional_other_write_does_not_end_the_delays() {
    for (fsync_us, mean_us, min_speedup) in [(4_000, 200_000, 1.8), (4_000, 20_000, 1.6), (20_000, 100_000, 1.7)] {
        let speedup = GroupCommitSimInput { open_loop_us: Some(mean_us), ..eight_writers(fsync_us) }.speedup();
        assert!(speedup > min_speedup, "{fsync_us} µs, every {mean_us} µs: {speedup}");
    }
}

#[test]
fn writers_on_a_timer_are_not_delayed() {
    let turnaround_us = (0..8).map(|client| 100 * client).collect();
    let load = GroupCommitSimInput { network_us: 500, turnaround_us, period_us: Some(10_000), ..eight_writers(200) };
    assert_eq!(load.run(true).max_delay_us, 0);
}

/// A client's `sync` forces a delayed batch out before its deadline. An incomplete batch must count as mispredicted in
/// that case too, so that the leader stops delaying proposals when only one writer is left.
#[test]
fn forced_releases_of_incomplete_batches_end_the_delays() {
    let (now, fsync) = (Instant::now(), Duration::from_micros(200));
    let mut policy = AdaptiveGroupCommitState::new(now);
    (policy.phase, policy.batch_size, policy.credit) = (GroupCommitTuningPhase::Delaying, 8, MAX_CREDIT);
    let lone = UncommittedProposalCounts { new: 1, held: 1, in_flight: 0, must_release: false };
    for _ in 0..MISSES_TO_SHRINK {
        assert!(policy.hold_until(lone, fsync, now).is_some());
        let forced = UncommittedProposalCounts { new: 0, must_release: true, ..lone };
        assert_eq!(policy.hold_until(forced, fsync, now), None);
    }
    assert!(!policy.is_delaying());
}

#[test]
fn a_lone_writer_is_never_delayed() {
    let load = GroupCommitSimInput { turnaround_us: vec![50], ..eight_writers(4_000) };
    assert_eq!(load.run(true).max_delay_us, 0);
}

#[test]
fn nothing_is_delayed_if_fsyncs_are_cheap_compared_to_the_writes() {
    let many = GroupCommitSimInput { turnaround_us: (0..500).collect(), ..eight_writers(200) };
    assert_eq!(many.run(true).max_delay_us, 0);
    assert_eq!(eight_writers(5).run(true).max_delay_us, 0);
}

#[test]
fn independent_writes_are_rarely_delayed() {
    for (fsync_us, mean_us) in [(200, 20), (200, 100), (200, 200), (200, 500), (200, 5_000), (4_000, 1_000)] {
        let load = GroupCommitSimInput { network_us: 100, turnaround_us: Vec::new(), ..eight_writers(fsync_us) };
        let load = GroupCommitSimInput { open_loop_us: Some(mean_us), ..load };
        let (with, without) = (load.run(true), load.run(false));
        assert!(with.delayed_share < 0.01, "every {mean_us} µs: {}", with.delayed_share);
        assert!(with.mean_latency_us < 1.02 * without.mean_latency_us, "every {mean_us} µs");
    }
}

#[test]
fn a_fast_writer_does_not_keep_waiting_for_a_slow_one() {
    let speedup = GroupCommitSimInput { turnaround_us: vec![30, 900], ..eight_writers(200) }.speedup();
    assert!(speedup > 0.98, "{speedup}");
}

#[test]
fn proposals_stay_pipelined_over_a_long_link() {
    let turnaround_us = (0..8).map(|client| 7_000 * client).collect();
    let load = GroupCommitSimInput { network_us: 50_000, turnaround_us, ..eight_writers(200) };
    assert_eq!(load.run(true).max_delay_us, 0);
}

#[test]
fn no_write_is_delayed_longer_than_one_fsync_and_the_maximum_wait() {
    for fsync_us in [200, 4_000] {
        let load = GroupCommitSimInput { network_us: 300, open_loop_us: Some(5_000), ..eight_writers(fsync_us) };
        let max_delay_us = load.run(true).max_delay_us;
        assert!((1..=fsync_us + MAX_WAIT.as_micros() as u64).contains(&max_delay_us), "{max_delay_us}");
    }
}
