//! Decides when the leader delays proposals so that they share one fsync. The caller supplies the time.
//!
//! Clients that each wait for their own write tend to split into groups: one group's writes are being synced while the
//! others are queued. Delaying a batch until every such writer has joined it saves fsyncs, packets and wake-ups on all
//! members. Postgres' `commit_delay` is the same idea with a fixed delay.
//!
//! For other loads a delay only adds latency. So the leader first observes the load without delays, and then tries
//! them. If the write rate rises, it continues for a limited time, while the writers arrive as predicted. The book's
//! page "The path of a request" describes the behaviour.

use std::time::{Duration, Instant};

/// The limits on how long an incomplete batch waits for more writes. Within them, it waits for one typical fsync time.
/// While earlier proposals are in flight, another fsync time is added, which these limits do not cover.
const MIN_WAIT: Duration = Duration::from_millis(1);
const MAX_WAIT: Duration = Duration::from_millis(2);
/// The approximate CPU time of one write. A batch that needs more CPU time than its fsync takes is not worth waiting
/// for, because the disk would be idle meanwhile.
const CPU_TIME_PER_WRITE: Duration = Duration::from_micros(4);

/// The minimum length of a window over which the write rate is measured: both this many writes, and this many times the
/// duration of an fsync.
const MIN_WINDOW_WRITES: usize = 64;
const MIN_WINDOW_FSYNCS: u32 = 16;
/// The number of measurement windows for which proposals are delayed after the first successful trial of delays, and
/// after each further one in a row.
const DELAYING_WINDOWS: [u32; 2] = [32, 128];
/// The number of measurement windows without delays after the first, second and later consecutive failures. A failure
/// is a trial that did not raise the write rate, or too many mispredicted batches.
const BACKOFF_WINDOWS: [u32; 5] = [1, 4, 16, 64, 256];
/// A trial of delays succeeds if the write rate reaches this multiple of the rate without delays.
const MIN_SPEEDUP: f64 = 1.05;
/// Delays are not tried if each writer writes less than once in this many fsync times, because a delay saves a writer
/// only about one fsync.
const MAX_WRITE_INTERVAL_FSYNCS: f64 = 10.0;

/// The maximum credit that is deducted when a batch is released with fewer writes than predicted.
///
/// The credit is a score for the batch size prediction, and the leader stops delaying proposals when it runs out. A
/// correct prediction adds one. A batch that is too small costs more on a fast disk, where the wait is long compared
/// with an fsync. Writes beyond the prediction cost in proportion to their share of the batch.
const MAX_TIMEOUT_COST: usize = 16;
const INITIAL_CREDIT: usize = 3 * MAX_TIMEOUT_COST;
const MAX_CREDIT: usize = 4 * MAX_TIMEOUT_COST;
/// The numbers of consecutive batches with too few or too many writers after which the predicted batch size changes.
///
/// Growing takes twice as many, because one extra write is counted for two batches, and one late client for only one.
const MISSES_TO_SHRINK: usize = 2;
const MISSES_TO_GROW: usize = 4;

/// The leader's uncommitted proposals at the end of an event-loop iteration.
#[derive(Clone, Copy, Debug)]
pub(super) struct UncommittedProposalCounts {
    /// Proposals made in this iteration.
    pub(super) new: usize,
    /// Proposals that have not been passed to the disk and the followers, including the new ones.
    pub(super) held: usize,
    /// Uncommitted proposals that have been passed to the disk and the followers.
    pub(super) in_flight: usize,
    /// True if the held proposals cannot wait, because other output must follow them.
    pub(super) must_release: bool,
}

/// The recent history of proposals, which decides whether to delay the next ones.
pub(crate) struct AdaptiveGroupCommitState {
    phase: GroupCommitTuningPhase,
    window: ProposalRateWindow,
    /// The number of write-rate measurement windows left in the current phase.
    windows_left: u32,
    /// The number of consecutive trials that have succeeded, or failed, up to the last index of [`DELAYING_WINDOWS`] or
    /// [`BACKOFF_WINDOWS`]. One of the two is zero.
    successes: usize,
    failures: usize,
    /// The number of proposals that completes a batch.
    batch_size: usize,
    credit: usize,
    /// The highest number of uncommitted proposals since the last batch was released.
    peak_pending: usize,
    /// The numbers of consecutive batches with too few and with too many writers. One of the two is zero.
    short_batches: usize,
    overfull_batches: usize,
    /// The time at which the held proposals are released even if the batch is incomplete.
    deadline: Option<Instant>,
}

/// The stage of the leader's experiment on whether delaying proposals for a group commit raises the write rate.
#[derive(Clone, Copy, Debug, PartialEq)]
enum GroupCommitTuningPhase {
    /// Proposals are not delayed. The last measurement window gives the number of writers, and the baseline write rate
    /// that a trial must exceed.
    Observing,
    /// Proposals are delayed for two measurement windows. The first one aligns the writers, and the write rate of the
    /// second is compared with `baseline_rate`, in writes per second.
    Trial { baseline_rate: f64 },
    /// Proposals are delayed, because a trial has raised the write rate.
    Delaying,
}

/// The proposals of one measurement window.
struct ProposalRateWindow {
    start: Instant,
    writes: usize,
    /// The number of writes that were proposed while others were in flight.
    overlapping_writes: usize,
    peak_pending: usize,
}

impl ProposalRateWindow {
    fn starting_at(start: Instant) -> Self {
        ProposalRateWindow { start, writes: 0, overlapping_writes: 0, peak_pending: 0 }
    }

    /// Returns true if delays may help: writes often arrive while others are in flight, a whole batch needs less CPU
    /// time than an fsync takes, and each writer writes often. `rate` is in writes per second.
    fn is_worth_a_trial(&self, rate: f64, fsync: Duration) -> bool {
        let writers = self.peak_pending as f64;
        4 * self.overlapping_writes >= self.writes
            && writers <= fsync.div_duration_f64(CPU_TIME_PER_WRITE)
            && writers / rate <= MAX_WRITE_INTERVAL_FSYNCS * fsync.as_secs_f64()
    }
}

impl AdaptiveGroupCommitState {
    pub(crate) fn new(now: Instant) -> Self {
        AdaptiveGroupCommitState {
            phase: GroupCommitTuningPhase::Observing,
            window: ProposalRateWindow::starting_at(now),
            windows_left: 1,
            successes: 0,
            failures: 0,
            batch_size: 0,
            credit: 0,
            peak_pending: 0,
            short_batches: 0,
            overfull_batches: 0,
            deadline: None,
        }
    }

    /// Returns true if [`AdaptiveGroupCommitState::hold_until`] may delay the next proposals.
    pub(super) fn is_delaying(&self) -> bool {
        self.phase != GroupCommitTuningPhase::Observing
    }

    /// Returns the time until which to keep the held proposals, or `None` to release them now. Call it after each
    /// iteration that ends with held proposals. `fsync` is the typical duration of an fsync.
    pub(super) fn hold_until(
        &mut self,
        counts: UncommittedProposalCounts,
        fsync: Duration,
        now: Instant,
    ) -> Option<Instant> {
        let pending = counts.held + counts.in_flight;
        self.window.writes += counts.new;
        self.window.overlapping_writes += if counts.in_flight > 0 { counts.new } else { 0 };
        self.window.peak_pending = self.window.peak_pending.max(pending);
        if self.is_delaying() {
            self.peak_pending = self.peak_pending.max(pending);
            // Writers whose proposals are in flight cannot send more before their fsync ends.
            let wait = fsync.clamp(MIN_WAIT, MAX_WAIT) + if counts.in_flight > 0 { fsync } else { Duration::ZERO };
            let previous = self.deadline.take().filter(|_| counts.held > counts.new);
            let deadline = previous.map_or(now + wait, |previous| previous.min(now + wait));
            if counts.held < self.batch_size && now < deadline && !counts.must_release {
                self.deadline = Some(deadline);
                return self.deadline;
            }
            self.check_prediction(counts.held, fsync, now);
        }
        if self.window.writes >= MIN_WINDOW_WRITES && now >= self.window.start + fsync * MIN_WINDOW_FSYNCS {
            self.end_window(fsync, now);
        }
        None
    }

    /// Compares a released batch of `size` proposals with the predicted size, and updates the prediction and the
    /// credit. Stops the delays if the credit runs out or the predicted size drops to one.
    fn check_prediction(&mut self, size: usize, fsync: Duration, now: Instant) {
        // A full batch is assumed to save a quarter of an fsync. A timeout costs the number of full batches that
        // make up for the wait.
        let batches_to_repay_wait = 4.0 * fsync.clamp(MIN_WAIT, MAX_WAIT).div_duration_f64(fsync);
        let timeout_cost = (batches_to_repay_wait as usize).clamp(1, MAX_TIMEOUT_COST);
        let peak_pending = std::mem::take(&mut self.peak_pending);
        let cost = if size < self.batch_size {
            (self.short_batches, self.overfull_batches) = (self.short_batches + 1, 0);
            timeout_cost
        } else if peak_pending > self.batch_size {
            (self.short_batches, self.overfull_batches) = (0, self.overfull_batches + 1);
            (2 * timeout_cost * (peak_pending - self.batch_size)).div_ceil(self.batch_size)
        } else {
            self.predict(size);
            self.credit = (self.credit + 1).min(MAX_CREDIT);
            return;
        };
        if self.short_batches == MISSES_TO_SHRINK {
            self.predict(size);
        } else if self.overfull_batches == MISSES_TO_GROW {
            self.predict(peak_pending);
        }
        match self.credit.checked_sub(cost) {
            Some(credit) if self.batch_size > 1 => self.credit = credit,
            _ => self.back_off(now),
        }
    }

    fn predict(&mut self, batch_size: usize) {
        (self.batch_size, self.short_batches, self.overfull_batches) = (batch_size, 0, 0);
    }

    fn end_window(&mut self, fsync: Duration, now: Instant) {
        let window = std::mem::replace(&mut self.window, ProposalRateWindow::starting_at(now));
        self.windows_left -= 1;
        if self.windows_left > 0 {
            return;
        }
        let rate = window.writes as f64 / (now - window.start).as_secs_f64();
        (self.phase, self.windows_left) = match self.phase {
            GroupCommitTuningPhase::Observing if window.is_worth_a_trial(rate, fsync) => {
                self.predict(window.peak_pending);
                self.credit = INITIAL_CREDIT;
                (GroupCommitTuningPhase::Trial { baseline_rate: rate }, 2)
            }
            GroupCommitTuningPhase::Trial { baseline_rate } if rate < MIN_SPEEDUP * baseline_rate => {
                return self.back_off(now);
            }
            GroupCommitTuningPhase::Trial { .. } => {
                let windows = DELAYING_WINDOWS[self.successes];
                (self.successes, self.failures) = ((self.successes + 1).min(DELAYING_WINDOWS.len() - 1), 0);
                (GroupCommitTuningPhase::Delaying, windows)
            }
            GroupCommitTuningPhase::Observing | GroupCommitTuningPhase::Delaying => {
                (GroupCommitTuningPhase::Observing, 1)
            }
        };
    }

    fn back_off(&mut self, now: Instant) {
        (self.phase, self.window) = (GroupCommitTuningPhase::Observing, ProposalRateWindow::starting_at(now));
        self.windows_left = BACKOFF_WINDOWS[self.failures];
        (self.successes, self.failures) = (0, (self.failures + 1).min(BACKOFF_WINDOWS.len() - 1));
    }
}

#[cfg(test)]
mod tests;
