//! The `watch` workload, which measures watch fan-out. All connections watch one znode, which is changed again as soon
//! as every connection has received the previous event.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use menagerie_core::client::{AddWatchMode, Client, Error, PersistentWatch, WatchedEventKind};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::ErrorCode;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;

use super::bench_root::BenchRootZnode;
use super::interrupt::ShutdownSignalCounter;
use super::load::{DRAIN_TIMEOUT, count_error};
use super::options::BenchOptions;
use super::process::MonitoredProcesses;
use super::report::{BenchReport, histogram};
use super::window::{BenchWindowStats, MeasurementWindowHandle};
use super::{BenchError, connect, server_error, sessions};

/// Delay before the next change after a failed one.
const ERROR_BACKOFF: Duration = Duration::from_millis(10);

type BenchErrorCounts = BTreeMap<String, u64>;

/// Runs the `watch` workload and returns the report. Each delivered event counts as one operation.
pub(super) async fn run(
    options: &BenchOptions,
    client: &Client,
    bench_root: &BenchRootZnode,
    server: Option<&MonitoredProcesses>,
    interrupt: &mut ShutdownSignalCounter,
) -> Result<BenchReport, BenchError> {
    let data = Bytes::from(vec![b'x'; options.size]);
    let mut clients = Vec::new();
    let watchers =
        match interrupt.run_until_interrupted(prepare(options, client, bench_root, &data, &mut clients)).await {
            Ok(watchers) => watchers,
            Err(error) => {
                sessions::close_unless_interrupted(clients, interrupt).await;
                return Err(error);
            }
        };
    let tracker = Arc::new(BenchWatchCountdown::new(watchers.len()));
    let (window, mut controller) = MeasurementWindowHandle::new(options, server);
    let events = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for watcher in watchers {
        tasks.spawn(watcher.listen(histogram()?, Arc::clone(&tracker), window.clone(), Arc::clone(&events)));
    }
    let path = bench_root.key(0);
    let changes = change(client, &path, data, &tracker, window.clone());
    let (drained, on_drained) = oneshot::channel::<()>();
    let (measured, (errors, results)) = tokio::join!(
        async {
            let measured = controller.measure(&window, options, &events, server, interrupt).await;
            tokio::select! {
                _ = on_drained => {}
                // Second interrupt: stop waiting for the last replies.
                () = interrupt.wait_for_count(2) => drop(controller),
            }
            measured
        },
        async {
            let _notify_on_drop = drained;
            tokio::join!(changes, tasks.join_all())
        },
    );
    sessions::close_unless_interrupted(clients, interrupt).await;
    let BenchWindowStats { elapsed, cost, .. } = measured.ok_or(BenchError::Interrupted)?;
    let mut report = BenchReport::new(options, "watch", histogram()?, elapsed, cost);
    report.operations = events.load(Ordering::Relaxed);
    report.add(&histogram()?, errors);
    for (latencies, errors) in results {
        report.add(&latencies, errors);
    }
    Ok(report)
}

/// Creates the znode and opens the connections that watch it. Adds each to `clients`, for the caller to close.
async fn prepare(
    options: &BenchOptions,
    client: &Client,
    bench_root: &BenchRootZnode,
    data: &Bytes,
    clients: &mut Vec<Client>,
) -> Result<Vec<BenchWatcherClient>, BenchError> {
    let result = bench_root.create_keys(client, 1, data).await;
    result.map_err(|error| server_error(options, "create the watched znode", error))?;
    let mut watchers = Vec::new();
    for _ in 0..options.connections {
        let client = connect(options).await?;
        clients.push(client.clone());
        let watch = client.watch(&bench_root.key(0), AddWatchMode::Persistent).await;
        watchers.push(BenchWatcherClient {
            path: bench_root.key(0),
            watch: watch.map_err(|error| server_error(options, "watch a znode", error))?,
            client,
        });
    }
    Ok(watchers)
}

/// Changes the znode repeatedly until the measurement ends, and waits up to `DRAIN_TIMEOUT` for the last reply. Returns
/// the error counts.
async fn change(
    client: &Client,
    path: &str,
    data: Bytes,
    tracker: &BenchWatchCountdown,
    mut window: MeasurementWindowHandle,
) -> BenchErrorCounts {
    let mut errors = BenchErrorCounts::new();
    let mut in_flight = None;
    let changes = async {
        loop {
            tracker.start_change();
            let reply = in_flight.insert(client.set_data(path, data.clone(), -1)).await;
            in_flight = None;
            match reply {
                Ok(_) => tracker.all_notified.notified().await,
                Err(error) => {
                    count_error(&mut errors, &error);
                    tokio::time::sleep(ERROR_BACKOFF).await;
                }
            }
        }
    };
    tokio::select! {
        () = changes => {}
        () = window.closed() => {}
    }
    if let Some(last) = in_flight {
        drain(last, &mut window, &mut errors).await;
    }
    errors
}

/// Waits up to `DRAIN_TIMEOUT` for the reply to a request at the end of the measurement, and counts any failure.
async fn drain<T>(
    reply: impl Future<Output = Result<T, Error>>,
    window: &mut MeasurementWindowHandle,
    errors: &mut BenchErrorCounts,
) {
    tokio::select! {
        reply = tokio::time::timeout(DRAIN_TIMEOUT, reply) => match reply {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => count_error(errors, &error),
            Err(_) => *errors.entry(ErrorCode::OperationTimeout.to_string()).or_default() += 1,
        },
        () = window.abandoned() => {}
    }
}

/// Tracks how many watchers have yet to receive the event for the current change.
struct BenchWatchCountdown {
    state: Mutex<BenchWatchCountdownState>,
    all_notified: Notify,
}

struct BenchWatchCountdownState {
    watchers: usize,
    /// Sequence number of the latest `setData` on the watched znode, starting at 1.
    change: u64,
    changed_at: Instant,
    /// Number of watchers that have not yet received the event for the current change.
    missing: usize,
}

impl BenchWatchCountdown {
    fn new(watchers: usize) -> Self {
        let state = BenchWatchCountdownState { watchers, change: 0, changed_at: Instant::now(), missing: 0 };
        Self { state: Mutex::new(state), all_notified: Notify::new() }
    }

    /// Starts tracking a new change. Must be called before the `setData` is sent.
    fn start_change(&self) {
        let mut state = self.state.lock();
        *state = BenchWatchCountdownState {
            change: state.change + 1,
            changed_at: Instant::now(),
            missing: state.watchers,
            ..*state
        };
    }

    /// Records that a watcher received an event, and returns the start time of the current change. `last` is the number
    /// of the last change that this watcher saw; it ensures that each watcher counts only once.
    fn record_event(&self, last: &mut u64) -> Instant {
        let mut state = self.state.lock();
        if std::mem::replace(last, state.change) != state.change {
            state.missing = state.missing.saturating_sub(1);
            if state.missing == 0 {
                self.all_notified.notify_one();
            }
        }
        state.changed_at
    }

    /// Removes a watcher whose watch has ended, so that later changes do not wait for it.
    fn remove_watcher(&self, mut last: u64) {
        self.record_event(&mut last);
        self.state.lock().watchers -= 1;
    }
}

/// A connection and its persistent watch.
struct BenchWatcherClient {
    path: String,
    watch: PersistentWatch,
    client: Client,
}

impl BenchWatcherClient {
    /// Records the latency from each change to its event until the measurement ends.
    async fn listen(
        mut self,
        mut latencies: Histogram<u64>,
        tracker: Arc<BenchWatchCountdown>,
        mut window: MeasurementWindowHandle,
        events: Arc<AtomicU64>,
    ) -> (Histogram<u64>, BenchErrorCounts) {
        let (mut errors, mut last) = (BenchErrorCounts::new(), 0);
        loop {
            let event = tokio::select! {
                biased;
                event = self.watch.next() => event,
                () = window.closed() => break,
            };
            let Some(event) = event.filter(|event| !event.kind.is_final()) else {
                *errors.entry("CLOSED".to_owned()).or_default() += 1;
                tracker.remove_watcher(last);
                break;
            };
            if event.kind == WatchedEventKind::Resynced {
                // The reply shows that the server has restored the watch. The next change must not come earlier, or no
                // event would report it and the run would stall.
                tokio::select! {
                    _answered = self.client.exists(&event.path) => {}
                    () = window.closed() => break,
                }
            }
            let changed_at = tracker.record_event(&mut last);
            if event.kind == WatchedEventKind::Resynced {
                // The watcher missed events, because it lost its connection or fell behind.
                *errors.entry("RESYNCED".to_owned()).or_default() += 1;
            } else if window.is_open() {
                events.fetch_add(1, Ordering::Relaxed);
                latencies.saturating_record(changed_at.elapsed().as_nanos() as u64);
            }
        }
        if !self.client.has_ended() {
            // A server that hangs sends neither an event nor an error, so check that it still answers.
            drain(self.client.exists(&self.path), &mut window, &mut errors).await;
        }
        (latencies, errors)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use crate::text::parse_args;

    /// Regression test: if the server hung near the end of a run, `bench watch` reported no errors and exited with 0.
    #[tokio::test(start_paused = true)]
    async fn unanswered_change_counts_as_an_error() {
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let builder = Client::builder().hosts(silent.local_addr().unwrap().to_string()).seed(1);
        let client = builder.session_timeout(DRAIN_TIMEOUT * 6).dedicated_thread(false).connect_lazily().unwrap();
        let (window, controller) = MeasurementWindowHandle::new(&parse_args(&["watch"]), None);
        let tracker = BenchWatchCountdown::new(1);
        let end = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            controller.end();
        };
        let (errors, ()) = tokio::join!(change(&client, "/key", Bytes::new(), &tracker, window), end);
        assert_eq!(errors, BTreeMap::from([("OPERATIONTIMEOUT".to_owned(), 1)]));
    }
}
