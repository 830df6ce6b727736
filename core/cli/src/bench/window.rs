//! The measurement window: the period between the warm-up and the draining of the last requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::interrupt::ShutdownSignalCounter;
use super::options::BenchOptions;
use super::process::{MonitoredProcesses, ResourceUsage};

/// Interval between progress updates.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which the operation count is sampled to detect pauses.
const PAUSE_SAMPLE_INTERVAL: Duration = Duration::from_millis(5);

/// The connections' handle to the measurement window.
#[derive(Clone)]
pub(super) struct MeasurementWindowHandle {
    /// True while replies count towards the results. It is set and cleared at the same time as the server's CPU time is
    /// sampled, so that the operation count and the CPU time cover the same period.
    is_open: Arc<AtomicBool>,
    is_over: watch::Receiver<bool>,
}

/// The duration, longest pause and server cost of a completed measurement window.
pub(super) struct BenchWindowStats {
    pub(super) elapsed: Duration,
    /// Longest interval in which no operation succeeded, accurate to a few milliseconds.
    pub(super) longest_pause: Duration,
    pub(super) cost: Option<ResourceUsage>,
}

/// Opens and closes the measurement window. Dropping it makes the connections stop waiting for their outstanding
/// requests.
pub(super) struct MeasurementWindowController {
    is_over: watch::Sender<bool>,
    /// Set if there is no warm-up, so that the window was open from the start.
    start: Option<MeasurementStart>,
}

/// The time at which the window opened, and the server's resource use at that time.
struct MeasurementStart {
    began: Instant,
    before: Option<ResourceUsage>,
}

impl MeasurementWindowHandle {
    /// Creates a window and its controller. Without a warm-up, the window is open at once, so that the first replies
    /// count too.
    pub(super) fn new(
        options: &BenchOptions,
        server: Option<&MonitoredProcesses>,
    ) -> (Self, MeasurementWindowController) {
        let (sender, is_over) = watch::channel(false);
        let window = Self { is_open: Arc::default(), is_over };
        let start = (options.warmup == 0).then(|| window.open(options, server));
        (window, MeasurementWindowController { is_over: sender, start })
    }

    /// Returns whether replies currently count towards the results.
    pub(super) fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    /// Waits until the measurement is over.
    pub(super) async fn closed(&mut self) {
        // An error means that the controller was dropped, which also ends the measurement.
        let _ = self.is_over.wait_for(|over| *over).await;
    }

    /// Waits until the controller is dropped, which means that outstanding requests should be abandoned.
    pub(super) async fn abandoned(&mut self) {
        // The predicate is never true, so this returns only when the sender is dropped.
        let _ = self.is_over.wait_for(|_| false).await;
    }

    fn open(&self, options: &BenchOptions, server: Option<&MonitoredProcesses>) -> MeasurementStart {
        let start = MeasurementStart { began: Instant::now(), before: ResourceUsage::sample(server) };
        self.is_open.store(true, Ordering::Relaxed);
        options.measurement_started.notify_one();
        start
    }
}

impl MeasurementWindowController {
    /// Ends the measurement without abandoning the outstanding requests.
    #[cfg(test)]
    pub(super) fn end(&self) {
        self.is_over.send_replace(true);
    }

    /// Opens the window after the warm-up, shows progress until the time is up or an interrupt arrives, and closes the
    /// window. Returns `None` if interrupted during the warm-up.
    pub(super) async fn measure(
        &mut self,
        window: &MeasurementWindowHandle,
        options: &BenchOptions,
        ops: &AtomicU64,
        server: Option<&MonitoredProcesses>,
        interrupt: &mut ShutdownSignalCounter,
    ) -> Option<BenchWindowStats> {
        let MeasurementStart { began, before } = if let Some(start) = self.start.take() {
            start
        } else {
            tokio::select! {
                () = tokio::time::sleep(Duration::from_secs(options.warmup)) => window.open(options, server),
                () = interrupt.wait_for_count(1) => {
                    self.is_over.send_replace(true);
                    return None;
                }
            }
        };
        let mut longest_pause = Duration::ZERO;
        tokio::select! {
            () = report_progress(began + Duration::from_secs(options.seconds), ops) => {}
            () = track_pauses(ops, &mut longest_pause) => {}
            () = interrupt.wait_for_count(1) => {}
        }
        window.is_open.store(false, Ordering::Relaxed);
        let (elapsed, cost) = (began.elapsed(), before.and_then(|before| before.until_now(server)));
        self.is_over.send_replace(true);
        Some(BenchWindowStats { elapsed, longest_pause, cost })
    }
}

/// Keeps `longest` updated with the longest interval in which `ops` did not increase. Runs until cancelled.
async fn track_pauses(ops: &AtomicU64, longest: &mut Duration) {
    let mut last = (Instant::now(), ops.load(Ordering::Relaxed));
    loop {
        tokio::time::sleep(PAUSE_SAMPLE_INTERVAL).await;
        let now = (Instant::now(), ops.load(Ordering::Relaxed));
        *longest = (*longest).max(now.0 - last.0);
        if now.1 != last.1 {
            last = now;
        }
    }
}

async fn report_progress(until: Instant, ops: &AtomicU64) {
    let progress = crate::progress::line();
    let mut last = (Instant::now(), 0);
    while last.0 < until {
        tokio::time::sleep_until((last.0 + PROGRESS_INTERVAL).min(until).into()).await;
        let now = (Instant::now(), ops.load(Ordering::Relaxed));
        let rate = (now.1 - last.1) as f64 / (now.0 - last.0).as_secs_f64();
        let left = until.saturating_duration_since(now.0).as_secs_f64();
        progress.set_message(format!("{rate:>10.0} ops/s, {left:.0} s left"));
        last = now;
    }
}
