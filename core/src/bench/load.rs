//! The measurement: each connection keeps its requests under way, or sends them when they are due, and notes how long each took.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::{CreationError, Histogram};
use tokio::task::JoinSet;

use super::interrupt::Interrupt;
use super::options::{Options, Workload};
use super::pace::{Metronome, Pace};
use super::process::Processes;
use super::raw::RawSession;
use super::report::{Due, Report};
use super::requests::{Request, Requests};
use super::site::Site;
use super::window::{Span, Window};
use super::{Failure, connect, failed};
use crate::client::{Client, Error};
use crate::wire::ErrorCode;

/// The longest latency that is told apart from longer ones, in nanoseconds.
const LONGEST_NS: u64 = 60_000_000_000;

/// How long a connection waits after a failure, so that it does not spin while there is no server.
const AFTER_FAILURE: Duration = Duration::from_millis(10);

/// How long the last requests may take once the measurement is over.
const LAST_WAIT: Duration = Duration::from_secs(10);

/// Runs the workload and gives the report.
pub(super) async fn run(
    options: &Options,
    client: &Client,
    site: &Site,
    server: Option<&Processes>,
    interrupt: &mut Interrupt,
) -> Result<Report, Failure> {
    let workload = options.workload.unwrap_or(Workload::Get);
    let workers = interrupt.or(prepare(options, client, site, workload)).await?;
    let ops = Arc::new(AtomicU64::new(0));
    let (window, end) = Window::new();
    let metronome = options.rate.map(|rate| Metronome::start(rate, options.connections)).transpose()?;
    let mut tasks = JoinSet::new();
    for (number, worker) in (0..).zip(workers) {
        let pace = metronome.as_ref().map_or(Pace::AtOnce, |metronome| metronome.pace(number));
        let (done, window, ops) = (Done::new()?, window.clone(), ops.clone());
        match worker {
            Connection::Client(worker) => tasks.spawn(worker.work(pace, done, window, ops)),
            Connection::Raw(session, requests) => tasks.spawn(work_raw(session, requests, done, window, ops)),
        };
    }
    let measured = end.measure(&window, options, &ops, server, interrupt).await;
    let last = tasks.join_all();
    tokio::pin!(last);
    let done = tokio::select! {
        done = &mut last => done,
        () = interrupt.pressed(2) => {
            // Nobody waits for the last answers any more.
            drop(end);
            last.await
        }
    };
    // What was made is to be deleted, whether it was measured or not.
    for done in done.iter().filter(|_| workload == Workload::Create) {
        site.note(done.directory.clone(), done.created);
    }
    let Span { elapsed, longest_pause, cost } = measured.ok_or(Failure::Interrupted)?;
    let mut report = Report::new(options, workload.name(), histogram()?, elapsed, cost);
    report.operations = ops.load(Ordering::Relaxed);
    report.longest_pause = Some(longest_pause);
    report.due = options.rate.map(|rate| Due { rate, late: done.iter().map(|done| done.late).sum() });
    for done in done {
        report.add(&done.latencies, done.errors);
    }
    Ok(report)
}

/// Makes what the connections work on, and opens them.
async fn prepare(
    options: &Options,
    client: &Client,
    site: &Site,
    workload: Workload,
) -> Result<Vec<Connection>, Failure> {
    let data = Bytes::from(vec![b'x'; options.size]);
    if workload.has_keys() {
        let made = site.create_keys(client, options.keys, &data).await;
        made.map_err(|error| failed(options, "create the keys", error))?;
    }
    let shared = match workload {
        Workload::Ephemeral => Some(site.create_directory(client, "e").await),
        _ => None,
    };
    let shared = shared.transpose().map_err(|error| failed(options, "create a directory", error))?;
    let keys: Arc<[String]> = (0..options.keys).map(|number| site.key(number)).collect();
    let mut workers = Vec::new();
    for number in 0..options.connections {
        let directory = match workload {
            Workload::Create => site.create_directory(client, &format!("c{number}")).await,
            _ => Ok(shared.clone().unwrap_or_default()),
        };
        let directory = directory.map_err(|error| failed(options, "create a directory", error))?;
        let requests = Requests::new(options, workload, Arc::clone(&keys), &data, directory, u64::from(number));
        let depth = options.depth() as usize;
        workers.push(if options.raw {
            Connection::Raw(RawSession::open(&options.connect, number, depth).await?, requests)
        } else {
            Connection::Client(Worker { client: connect(options).await?, requests, depth })
        });
    }
    Ok(workers)
}

/// Latencies in nanoseconds with three significant digits.
pub(super) fn histogram() -> Result<Histogram<u64>, CreationError> {
    Histogram::new_with_bounds(1, LONGEST_NS, 3)
}

/// One connection of the load.
enum Connection {
    Client(Worker),
    Raw(RawSession, Requests),
}

/// A connection of the client library.
struct Worker {
    client: Client,
    requests: Requests,
    depth: usize,
}

/// What a connection has seen.
struct Done {
    latencies: Histogram<u64>,
    errors: BTreeMap<String, u64>,
    directory: String,
    /// How many znodes it has asked for.
    created: u64,
    /// How many requests were due before the end and not answered by then.
    late: u64,
}

/// Operations under way, each with the time from which it counts. Replies come in the order of the requests, so the oldest request is always
/// the next to be answered.
type UnderWay = VecDeque<(Instant, Request)>;

impl Worker {
    async fn work(mut self, mut pace: Pace, mut done: Done, mut window: Window, ops: Arc<AtomicU64>) -> Done {
        let mut under_way = UnderWay::with_capacity(self.depth);
        loop {
            while under_way.len() < self.depth
                && let Some(due) = pace.take()
            {
                under_way.push_back((due, self.requests.next(&self.client)));
            }
            let answer = tokio::select! {
                biased;
                answer = oldest(&mut under_way, &self.client) => answer,
                () = window.closed() => break,
                () = pace.wait(), if under_way.len() < self.depth => continue,
            };
            let Some((began, _)) = under_way.pop_front() else { continue };
            match answer {
                Ok(Some(next)) => under_way.push_back((began, next)),
                Ok(None) if window.is_open() => {
                    ops.fetch_add(1, Ordering::Relaxed);
                    done.latencies.saturating_record(began.elapsed().as_nanos() as u64);
                }
                Ok(None) => {}
                Err(error) => {
                    count(&mut done.errors, &error);
                    if self.client.state().is_final() {
                        break;
                    }
                    tokio::time::sleep(AFTER_FAILURE).await;
                }
            }
        }
        self.finish(under_way, pace, &mut done, &mut window).await;
        Done { directory: self.requests.directory, created: self.requests.created, ..done }
    }

    /// Waits for what is still under way, so that nothing is created any more when the bench cleans up. What was due in time and is answered
    /// late, or was never sent, still counts among the latencies of an open loop: it is what a server that cannot keep up does to callers.
    async fn finish(&self, mut under_way: UnderWay, mut pace: Pace, done: &mut Done, window: &mut Window) {
        let is_timed = pace.is_timed();
        let ended = Instant::now();
        while is_timed && let Some(due) = pace.take().filter(|due| *due < ended) {
            done.add_late(due);
        }
        let rest = async {
            while !under_way.is_empty() {
                let answer = oldest(&mut under_way, &self.client).await;
                let Some((due, _)) = under_way.pop_front() else { break };
                if is_timed {
                    done.add_late(due);
                }
                if let Err(error) = answer {
                    count(&mut done.errors, &error);
                }
            }
            // Whoever closes a session that no server answers for has nothing to do about it: it expires.
            let _ = self.client.close().await;
        };
        tokio::select! {
            _ = tokio::time::timeout(LAST_WAIT, rest) => {}
            () = window.given_up() => {}
        }
        for (due, _) in under_way.into_iter().filter(|_| is_timed) {
            done.add_late(due);
        }
    }
}

/// Keeps a raw session busy until the end, or until its connection is lost.
async fn work_raw(
    mut session: RawSession,
    mut requests: Requests,
    mut done: Done,
    mut window: Window,
    ops: Arc<AtomicU64>,
) -> Done {
    let measured = window.clone();
    let work = async {
        while session.exchange(&mut requests).await.is_ok() {
            let mut answered = 0;
            for (code, latency) in session.replies() {
                if code != ErrorCode::Ok {
                    *done.errors.entry(code.to_string()).or_default() += 1;
                } else if measured.is_open() {
                    answered += 1;
                    done.latencies.saturating_record(latency.as_nanos() as u64);
                }
            }
            ops.fetch_add(answered, Ordering::Relaxed);
        }
        *done.errors.entry(ErrorCode::ConnectionLoss.to_string()).or_default() += 1;
    };
    tokio::select! {
        biased;
        () = window.closed() => {}
        () = work => {}
    }
    tokio::select! {
        _ = tokio::time::timeout(LAST_WAIT, session.close()) => {}
        () = window.given_up() => {}
    }
    Done { directory: requests.directory, created: requests.created, ..done }
}

impl Done {
    fn new() -> Result<Self, CreationError> {
        Ok(Done { latencies: histogram()?, errors: BTreeMap::new(), directory: String::new(), created: 0, late: 0 })
    }

    /// Notes a request that was due at that time and not answered before the end.
    fn add_late(&mut self, due: Instant) {
        self.late += 1;
        self.latencies.saturating_record(due.elapsed().as_nanos() as u64);
    }
}

/// Waits for the answer to the oldest request, for ever where there is none. Dropping the future loses nothing.
async fn oldest(under_way: &mut UnderWay, client: &Client) -> Result<Option<Request>, Error> {
    match under_way.front_mut() {
        Some((_, request)) => request.answer(client).await,
        None => std::future::pending().await,
    }
}

pub(super) fn count(errors: &mut BTreeMap<String, u64>, error: &Error) {
    let name = error.code().map_or_else(|| "CLOSED".to_owned(), |code| code.to_string());
    *errors.entry(name).or_default() += 1;
}
