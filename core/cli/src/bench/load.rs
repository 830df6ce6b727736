//! Runs the request workloads. Each connection keeps a fixed number of requests in flight, or sends them on a schedule,
//! and records their latencies.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use hdrhistogram::{CreationError, Histogram};
use menagerie_core::client::{Client, Error};
use menagerie_core::wire::ErrorCode;
use tokio::task::JoinSet;

use super::bench_root::BenchRootZnode;
use super::interrupt::ShutdownSignalCounter;
use super::options::{BenchOptions, BenchWorkload};
use super::pace::{RequestPacer, RequestPacing};
use super::process::MonitoredProcesses;
use super::raw::RawBenchSession;
use super::report::{BenchReport, OpenLoopRateAndBacklog, histogram};
use super::requests::{BenchRequestGenerator, PendingBenchRequest};
use super::sessions::wait_for_close;
use super::window::{BenchWindowStats, MeasurementWindowHandle};
use super::{BenchError, connect, server_error};

/// Delay after every `--depth` failed requests, so that a connection does not spin. A lost connection fails all its
/// requests at once, and a delay after each of them would add to the measured pause.
const ERROR_BACKOFF: Duration = Duration::from_millis(10);

/// Time limit for the requests still in flight when the measurement ends.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the workload and returns the report.
pub(super) async fn run(
    options: &BenchOptions,
    client: &Client,
    bench_root: &BenchRootZnode,
    server: Option<&MonitoredProcesses>,
    interrupt: &mut ShutdownSignalCounter,
) -> Result<BenchReport, BenchError> {
    let workload = options.workload.unwrap_or(BenchWorkload::Get);
    let mut workers = Vec::new();
    let prepared = prepare(options, client, bench_root, workload, &mut workers);
    if let Err(error) = interrupt.run_until_interrupted(prepared).await {
        wait_for_close(join_all(workers.into_iter().map(LoadGeneratorConnection::close)), interrupt).await;
        return Err(error);
    }
    let ops = Arc::new(AtomicU64::new(0));
    let (window, mut controller) = MeasurementWindowHandle::new(options, server);
    let scheduler = options.rate.map(|rate| RequestPacer::start(rate, options.connections)).transpose()?;
    let mut tasks = JoinSet::new();
    for (number, worker) in (0..).zip(workers) {
        let pace = scheduler.as_ref().map_or(RequestPacing::ClosedLoop, |scheduler| scheduler.pace(number));
        let (stats, window, ops) = (BenchConnectionStats::new()?, window.clone(), ops.clone());
        match worker {
            LoadGeneratorConnection::Client(worker) => tasks.spawn(worker.run(pace, stats, window, ops)),
            LoadGeneratorConnection::Raw(session, requests) => {
                tasks.spawn(run_raw(session, requests, stats, window, ops))
            }
        };
    }
    let measured = controller.measure(&window, options, &ops, server, interrupt).await;
    let last = tasks.join_all();
    tokio::pin!(last);
    let stats = tokio::select! {
        stats = &mut last => stats,
        () = interrupt.wait_for_count(2) => {
            // Second interrupt: make the workers stop waiting for their outstanding replies.
            drop(controller);
            last.await
        }
    };
    // Register the created znodes for cleanup, even if nothing was measured.
    for stats in stats.iter().filter(|_| workload == BenchWorkload::Create) {
        bench_root.record_directory(stats.directory.clone(), stats.created);
    }
    let BenchWindowStats { elapsed, longest_pause, cost } = measured.ok_or(BenchError::Interrupted)?;
    let mut report = BenchReport::new(options, workload.name(), histogram()?, elapsed, cost);
    report.operations = ops.load(Ordering::Relaxed);
    report.longest_pause = Some(longest_pause);
    report.open_loop =
        options.rate.map(|rate| OpenLoopRateAndBacklog { rate, late: stats.iter().map(|stats| stats.late).sum() });
    for stats in stats {
        report.add(&stats.latencies, stats.errors);
    }
    Ok(report)
}

/// Creates the znodes that the workload needs, and adds the connections to `workers` as it opens them.
async fn prepare(
    options: &BenchOptions,
    client: &Client,
    bench_root: &BenchRootZnode,
    workload: BenchWorkload,
    workers: &mut Vec<LoadGeneratorConnection>,
) -> Result<(), BenchError> {
    let data = Bytes::from(vec![b'x'; options.size]);
    if workload.has_keys() {
        let result = bench_root.create_keys(client, options.keys, &data).await;
        result.map_err(|error| server_error(options, "create the keys", error))?;
    }
    let shared = match workload {
        BenchWorkload::Ephemeral | BenchWorkload::Lock => Some(bench_root.create_directory(client, "e").await),
        _ => None,
    };
    let shared = shared.transpose().map_err(|error| server_error(options, "create a directory", error))?;
    let keys: Arc<[String]> = (0..options.keys).map(|number| bench_root.key(number)).collect();
    for number in 0..options.connections {
        let directory = match workload {
            BenchWorkload::Create => bench_root.create_directory(client, &format!("c{number}")).await,
            _ => Ok(shared.clone().unwrap_or_default()),
        };
        let directory = directory.map_err(|error| server_error(options, "create a directory", error))?;
        let requests =
            BenchRequestGenerator::new(options, workload, Arc::clone(&keys), &data, directory, u64::from(number));
        let depth = options.depth() as usize;
        workers.push(if options.raw {
            LoadGeneratorConnection::Raw(RawBenchSession::open(&options.connect, number, depth).await?, requests)
        } else {
            LoadGeneratorConnection::Client(BenchClientConnection { client: connect(options).await?, requests, depth })
        });
    }
    Ok(())
}

/// A connection that generates load, either through `Client` or over a raw socket.
enum LoadGeneratorConnection {
    Client(BenchClientConnection),
    Raw(RawBenchSession, BenchRequestGenerator),
}

impl LoadGeneratorConnection {
    /// Closes the session of a connection that has generated no load. If that fails, the session expires.
    async fn close(self) {
        match self {
            Self::Client(connection) => drop(connection.client.close().await),
            Self::Raw(mut session, _) => session.close().await,
        }
    }
}

/// A load-generating connection that uses `Client`.
struct BenchClientConnection {
    client: Client,
    requests: BenchRequestGenerator,
    depth: usize,
}

/// The measurements of one connection.
struct BenchConnectionStats {
    latencies: Histogram<u64>,
    errors: BTreeMap<String, u64>,
    directory: String,
    /// Number of persistent znodes that this connection tried to create.
    created: u64,
    /// Number of requests that were due, but still unanswered, when the measurement ended.
    late: u64,
}

/// Requests in flight, each with the time from which its latency is measured. Replies arrive in request order, so only
/// the front needs to be awaited.
type InFlightBenchRequests = VecDeque<(Instant, PendingBenchRequest)>;

impl BenchClientConnection {
    async fn run(
        mut self,
        mut pace: RequestPacing,
        mut stats: BenchConnectionStats,
        mut window: MeasurementWindowHandle,
        ops: Arc<AtomicU64>,
    ) -> BenchConnectionStats {
        let mut in_flight = InFlightBenchRequests::with_capacity(self.depth);
        let mut failures = 0_usize;
        loop {
            while in_flight.len() < self.depth
                && let Some(due) = pace.take_due()
            {
                in_flight.push_back((due, self.requests.send_next(&self.client)));
            }
            let answer = tokio::select! {
                biased;
                answer = oldest_reply(&mut in_flight, &self.client) => answer,
                () = window.closed() => break,
                () = pace.wait(), if in_flight.len() < self.depth => continue,
            };
            let Some((began, _)) = in_flight.pop_front() else { continue };
            match answer {
                Ok(Some(next)) => in_flight.push_back((began, next)),
                Ok(None) if window.is_open() => {
                    ops.fetch_add(1, Ordering::Relaxed);
                    stats.latencies.saturating_record(began.elapsed().as_nanos() as u64);
                }
                Ok(None) => {}
                Err(error) => {
                    count_error(&mut stats.errors, &error);
                    if self.client.has_ended() {
                        break;
                    }
                    failures += 1;
                    // If all requests fail, a reply is always ready, and the `select!` above never checks the window.
                    if failures.is_multiple_of(self.depth)
                        && tokio::time::timeout(ERROR_BACKOFF, window.closed()).await.is_ok()
                    {
                        break;
                    }
                }
            }
        }
        // The waiters' remaining turns can outlast `DRAIN_TIMEOUT`, so stop waiting for the lock. Replies arrive in
        // order, so the reply to one more read shows that the server has answered all earlier requests.
        for (_, request) in in_flight.iter_mut().filter(|(_, request)| matches!(request, PendingBenchRequest::Lock(_)))
        {
            *request = PendingBenchRequest::Get(self.client.get_data(&self.requests.directory));
        }
        self.drain(in_flight, pace, &mut stats, &mut window).await;
        BenchConnectionStats { directory: self.requests.directory, created: self.requests.created, ..stats }
    }

    /// Waits up to `DRAIN_TIMEOUT` for the requests in flight, so that no create races with the cleanup, and closes the
    /// session. A second interrupt ends the wait.
    ///
    /// In an open loop, requests that were due but answered late or never sent still count towards the latencies,
    /// because callers of an overloaded server would see that delay.
    async fn drain(
        &self,
        mut in_flight: InFlightBenchRequests,
        mut pace: RequestPacing,
        stats: &mut BenchConnectionStats,
        window: &mut MeasurementWindowHandle,
    ) {
        let is_open_loop = pace.is_open_loop();
        let ended = Instant::now();
        while is_open_loop && let Some(due) = pace.take_due().filter(|due| *due < ended) {
            stats.add_late(due);
        }
        let rest = async {
            while !in_flight.is_empty() {
                let answer = oldest_reply(&mut in_flight, &self.client).await;
                let Some((due, _)) = in_flight.pop_front() else { break };
                if is_open_loop {
                    stats.add_late(due);
                }
                if let Err(error) = answer {
                    count_error(&mut stats.errors, &error);
                }
            }
            // If the close fails, the session simply expires.
            let _ = self.client.close().await;
        };
        tokio::select! {
            _ = tokio::time::timeout(DRAIN_TIMEOUT, rest) => {
                stats.add_errors(ErrorCode::OperationTimeout, in_flight.len());
            }
            () = window.abandoned() => {}
        }
        for (due, _) in in_flight.into_iter().filter(|_| is_open_loop) {
            stats.add_late(due);
        }
    }
}

/// Generates load on a raw session until the measurement ends or the connection is lost.
async fn run_raw(
    mut session: RawBenchSession,
    mut requests: BenchRequestGenerator,
    mut stats: BenchConnectionStats,
    mut window: MeasurementWindowHandle,
    ops: Arc<AtomicU64>,
) -> BenchConnectionStats {
    let measured = window.clone();
    let work = async {
        while session.exchange(&mut requests).await.is_ok() {
            let mut answered = 0;
            for (code, latency) in session.replies() {
                if code != ErrorCode::Ok {
                    stats.add_errors(code, 1);
                } else if measured.is_open() {
                    answered += 1;
                    stats.latencies.saturating_record(latency.as_nanos() as u64);
                }
            }
            ops.fetch_add(answered, Ordering::Relaxed);
        }
    };
    let is_lost = tokio::select! {
        biased;
        () = window.closed() => false,
        () = work => true,
    };
    if is_lost {
        stats.add_errors(ErrorCode::ConnectionLoss, session.unanswered_count().max(1));
    } else {
        tokio::select! {
            closed = tokio::time::timeout(DRAIN_TIMEOUT, session.close()) => {
                let code = if closed.is_ok() { ErrorCode::ConnectionLoss } else { ErrorCode::OperationTimeout };
                // The last request is `closeSession`, which is not part of the workload.
                stats.add_errors(code, session.unanswered_count().saturating_sub(1));
            }
            () = window.abandoned() => {}
        }
    }
    for (code, _) in session.replies().filter(|(code, _)| *code != ErrorCode::Ok) {
        stats.add_errors(code, 1);
    }
    BenchConnectionStats { directory: requests.directory, created: requests.created, ..stats }
}

impl BenchConnectionStats {
    fn new() -> Result<Self, CreationError> {
        Ok(Self { latencies: histogram()?, errors: BTreeMap::new(), directory: String::new(), created: 0, late: 0 })
    }

    /// Records `count` requests that failed with `code`.
    fn add_errors(&mut self, code: ErrorCode, count: usize) {
        if count > 0 {
            *self.errors.entry(code.to_string()).or_default() += count as u64;
        }
    }

    /// Records a request that was due at `due` and still unanswered when the measurement ended.
    fn add_late(&mut self, due: Instant) {
        self.late += 1;
        self.latencies.saturating_record(due.elapsed().as_nanos() as u64);
    }
}

/// Waits for the reply to the oldest request. Never completes if no request is in flight. Cancel safe.
async fn oldest_reply(
    in_flight: &mut InFlightBenchRequests,
    client: &Client,
) -> Result<Option<PendingBenchRequest>, Error> {
    match in_flight.front_mut() {
        Some((_, request)) => request.wait_for_reply(client).await,
        None => std::future::pending().await,
    }
}

pub(super) fn count_error(errors: &mut BTreeMap<String, u64>, error: &Error) {
    let name = error.code().map_or_else(|| "CLOSED".to_owned(), |code| code.to_string());
    *errors.entry(name).or_default() += 1;
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use menagerie_core::embedded::Server;
    use menagerie_core::wire::CreateMode;
    use tokio::io::AsyncWriteExt;

    use super::*;
    use crate::text::parse_args;

    /// Returns the options of `workload`, and its request generator for the znodes under `directory`.
    fn generator(workload: BenchWorkload, directory: &str) -> (BenchOptions, BenchRequestGenerator) {
        let (options, keys) = (parse_args(&[workload.name()]), Vec::new().into());
        let requests = BenchRequestGenerator::new(&options, workload, keys, &Bytes::new(), directory.to_owned(), 0);
        (options, requests)
    }

    /// Runs a connection whose measurement is already over. Every request fails at once, because its path is invalid.
    async fn run_failing_requests(depth: usize) -> BenchConnectionStats {
        let (options, requests) = generator(BenchWorkload::Create, "relative");
        let client = Client::builder().hosts("127.0.0.1:1").seed(1).dedicated_thread(false).connect_lazily().unwrap();
        let (window, controller) = MeasurementWindowHandle::new(&options, None);
        drop(controller);
        let (worker, stats) = (BenchClientConnection { client, requests, depth }, BenchConnectionStats::new().unwrap());
        let run = worker.run(RequestPacing::ClosedLoop, stats, window, Arc::default());
        tokio::time::timeout(Duration::from_secs(1), run).await.unwrap()
    }

    /// Regression test: if every request failed, the next error was always ready after the backoff. The connection
    /// never noticed the end of the measurement, so the benchmark ran forever and ignored Ctrl-C.
    #[tokio::test(start_paused = true)]
    async fn measurement_ends_although_every_request_fails() {
        assert!(run_failing_requests(2).await.errors.contains_key("BADARGUMENTS"));
    }

    /// Regression test: a connection backed off after each failed request. A lost connection fails all requests in
    /// flight, so the reported pause was at least `--depth` times the backoff, however fast the failover was.
    #[tokio::test(start_paused = true)]
    async fn requests_that_fail_together_share_one_backoff() {
        // The run ends at the first backoff, which follows the 100th failure. It has then sent the 100 initial
        // requests, plus a new one after each of the first 99 failures.
        assert_eq!(run_failing_requests(100).await.created, 199);
    }

    /// Regression test: if the server hung near the end of a run, the benchmark reported no errors and exited with 0.
    #[tokio::test(start_paused = true)]
    async fn unanswered_request_counts_as_an_error() {
        let (options, requests) = generator(BenchWorkload::Lock, "");
        let client = Client::builder().hosts("127.0.0.1:1").seed(1).dedicated_thread(false).connect_lazily().unwrap();
        let (mut window, _controller) = MeasurementWindowHandle::new(&options, None);
        let stuck = [(Instant::now(), PendingBenchRequest::Lock(Box::pin(std::future::pending())))];
        let (worker, mut stats) =
            (BenchClientConnection { client, requests, depth: 1 }, BenchConnectionStats::new().unwrap());
        worker.drain(stuck.into(), RequestPacing::ClosedLoop, &mut stats, &mut window).await;
        assert_eq!(stats.errors.get("OPERATIONTIMEOUT"), Some(&1));
    }

    /// Regression test: a connection that still waited for the lock long after the measurement counted as a timeout,
    /// although the server had answered every request.
    #[tokio::test]
    async fn waiting_for_the_lock_at_the_end_is_not_an_error() {
        let server = Server::start().await.unwrap();
        let holder = Client::connect(server.connect_string()).await.unwrap();
        holder.create("/lock", "", CreateMode::Persistent).await.unwrap();
        holder.create("/lock/holder-", "", CreateMode::EphemeralSequential).await.unwrap();
        let (options, requests) = generator(BenchWorkload::Lock, "/lock");
        let (window, controller) = MeasurementWindowHandle::new(&options, None);
        controller.end();
        let client = Client::connect(server.connect_string()).await.unwrap();
        let worker = BenchClientConnection { client, requests, depth: 1 };
        let stats = BenchConnectionStats::new().unwrap();
        assert_eq!(worker.run(RequestPacing::ClosedLoop, stats, window, Arc::default()).await.errors, BTreeMap::new());
        assert_eq!(holder.get_children("/lock").await.unwrap().len(), 1);
    }

    /// Regression test: after the measurement, `--raw` counted neither error replies nor a lost connection.
    #[tokio::test]
    async fn raw_session_counts_failures_of_its_last_requests() {
        let (options, mut requests) = generator(BenchWorkload::Create, "");
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            // An empty connect response, then a 16-byte reply with xid 1, zxid 0 and the error `NONODE`.
            stream.write_all(&[0, 16, 1, 0, 0, -101].map(i32::to_be_bytes).concat()).await.unwrap();
            stream.shutdown().await.unwrap();
            stream
        };
        let (session, _stream) = tokio::join!(RawBenchSession::open(&host, 0, 3), serve);
        let mut session = session.unwrap();
        session.exchange(&mut requests).await.unwrap();
        let (window, controller) = MeasurementWindowHandle::new(&options, None);
        controller.end();
        let stats = run_raw(session, requests, BenchConnectionStats::new().unwrap(), window, Arc::default()).await;
        assert_eq!(stats.errors, BTreeMap::from([("CONNECTIONLOSS".to_owned(), 2), ("NONODE".to_owned(), 1)]));
    }
}
