//! Starts the processes of a job system, and measures them from outside.
//!
//! Each worker, master and client prints `ready` when it has started. The client then answers each of these lines with
//! a line that starts with `took `:
//!
//! | line | action |
//! | --- | --- |
//! | `submit COUNT` | submits empty tasks, and waits until all are stored |
//! | `collect` | waits for the results of those tasks |
//! | `latency COUNT PAUSE_MS` | runs one task at a time, and prints each time from submit to result in nanoseconds |

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::harness::binary::MenagerieBinary;
use crate::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::harness::four_letter;
use crate::harness::interactive::InteractiveProcess;
use crate::harness::process::signal;
use crate::harness::software::ServerSoftware;
use crate::{TestResult, port, workspace};

/// Number of worker processes.
pub const WORKERS: usize = 4;
/// Time between two tasks of a latency measurement, in which the system becomes idle again.
const IDLE_PAUSE_MS: u64 = 10;

/// A running job system. Its processes are killed on drop.
#[derive(Debug)]
pub struct TaskQueueUnderTest {
    client: InteractiveProcess,
    workers: Vec<InteractiveProcess>,
    store: TaskBenchBackendProcesses,
}

#[derive(Debug)]
enum TaskBenchBackendProcesses {
    Menagerie { _master: InteractiveProcess, ensemble: Box<ProcessEnsemble> },
    Redis { _server: InteractiveProcess, _home: TempDir },
}

/// The measurements of one round, which submits a backlog of tasks to paused workers and then lets them drain it.
#[derive(Clone, Copy, Debug)]
pub struct TaskBenchRoundStats {
    /// Time from the first submit until all tasks were stored.
    pub submit: Duration,
    /// Time from resuming the workers until the client had all results.
    pub drain: Duration,
    /// Requests that the servers received from all processes during `submit` and `drain`. Zero for Redis.
    pub requests: u64,
    /// Bytes of replies and watch events that the servers sent during `submit` and `drain`. Zero for Redis.
    pub reply_bytes: u64,
}

impl TaskQueueUnderTest {
    /// Starts three servers from `server`, and a master, the workers and a client from the program `harness`.
    pub fn menagerie(server: MenagerieBinary, harness: &Path) -> TestResult<Self> {
        let mut ensemble =
            ProcessEnsembleBuilder::three(&ServerSoftware::Menagerie(server))?.default_ticks().start()?;
        // Requests to the leader are faster than requests to a follower. Order the servers by role, so that the same
        // processes connect to the leader in every run and the results are comparable.
        let ids = ensemble.ids_with_leader_last()?;
        let start = |role: &str, member: usize| {
            let mut command = Command::new(harness);
            command.args(["task-peer", role, &ensemble.connect_string_of(&[ids[member % ids.len()]])]);
            start_peer(command)
        };
        let (master, client) = (start("master", 0)?, start("client", 1)?);
        let workers = (0..WORKERS).map(|worker| start("worker", worker)).collect::<TestResult<_>>()?;
        let store = TaskBenchBackendProcesses::Menagerie { _master: master, ensemble: Box::new(ensemble) };
        Ok(TaskQueueUnderTest { client, workers, store })
    }

    /// Starts a Redis server that syncs every write, and Celery's workers and client. Without `python`, first installs
    /// the pinned version of Celery into a temporary virtual environment.
    pub fn celery(python: Option<&Path>) -> TestResult<Self> {
        let home = tempfile::Builder::new().prefix("menagerie-celery-").tempdir()?;
        let installed = home.path().join("venv/bin/python");
        if python.is_none() {
            let constraints = workspace::root().join("integration/works-with/constraints.txt");
            run(Command::new("python3").args(["-m", "venv"]).arg(home.path().join("venv")))?;
            // Kombu's Redis transport imports `packaging`. The `redis` extra would install it, but pins a version that
            // conflicts with the constraints.
            run(Command::new(&installed)
                .args(["-m", "pip", "install", "-q", "celery", "redis", "packaging", "-c"])
                .arg(constraints))?;
        }
        let port = port::free()?.to_string();
        let mut redis = Command::new("redis-server");
        redis.args(["--bind", "127.0.0.1", "--port", &port, "--appendonly", "yes", "--appendfsync", "always"]);
        redis.args(["--save", "", "--auto-aof-rewrite-percentage", "0", "--dir"]).arg(home.path());
        let mut server = InteractiveProcess::start(redis)
            .map_err(|error| format!("cannot start redis-server ({error}); install it, or pass --no-celery"))?;
        server.expect("Ready to accept connections")?;
        let script = home.path().join("celery_peer.py");
        std::fs::write(&script, include_str!("celery_peer.py"))?;
        let start = |role: &str| {
            let mut command = Command::new(python.unwrap_or(&installed));
            command.arg(&script).args([role, &format!("redis://127.0.0.1:{port}")]);
            start_peer(command)
        };
        let workers = (0..WORKERS).map(|_| start("worker")).collect::<TestResult<_>>()?;
        let client = start("client")?;
        Ok(Self { client, workers, store: TaskBenchBackendProcesses::Redis { _server: server, _home: home } })
    }

    /// Submits `tasks` tasks while the workers are paused. Then resumes the workers, and waits for all results.
    pub fn run_backlog(&mut self, tasks: usize) -> TestResult<TaskBenchRoundStats> {
        let (requests_before, bytes_before) = self.traffic()?;
        self.signal_workers("STOP")?;
        let start = Instant::now();
        self.call(&format!("submit {tasks}"))?;
        let submit = start.elapsed();
        self.signal_workers("CONT")?;
        self.call("collect")?;
        let drain = start.elapsed().saturating_sub(submit);
        let (requests, bytes) = self.traffic()?;
        Ok(TaskBenchRoundStats {
            submit,
            drain,
            requests: requests - requests_before,
            reply_bytes: bytes - bytes_before,
        })
    }

    /// Runs `tasks` tasks one at a time, and returns the time from submit to result of each in milliseconds.
    pub fn idle_latencies(&mut self, tasks: usize) -> TestResult<Vec<f64>> {
        let times = self.call(&format!("latency {tasks} {IDLE_PAUSE_MS}"))?;
        times.split_whitespace().map(|nanoseconds| Ok(nanoseconds.parse::<f64>()? / 1e6)).collect()
    }

    fn call(&mut self, line: &str) -> TestResult<String> {
        self.client.send_and_expect(line, "took ")?;
        Ok(self.client.expect("\n")?)
    }

    fn signal_workers(&self, name: &str) -> TestResult {
        Ok(self.workers.iter().try_for_each(|worker| signal(worker.pid(), name))?)
    }

    /// Waits until the servers agree on their state, and returns their total numbers of requests received and of bytes
    /// sent. Returns zeros for Redis.
    fn traffic(&mut self) -> TestResult<(u64, u64)> {
        let TaskBenchBackendProcesses::Menagerie { ensemble, .. } = &mut self.store else { return Ok((0, 0)) };
        ensemble.wait_until_in_sync()?;
        let (mut requests, mut bytes) = (0, 0);
        for member in ensemble.members() {
            let mntr = member.four_letter_word("mntr")?;
            requests += four_letter::counter(&mntr, "packets_received")?;
            bytes += four_letter::counter(&mntr, "response_bytes")? + four_letter::counter(&mntr, "watch_bytes")?;
        }
        Ok((requests, bytes))
    }
}

fn start_peer(command: Command) -> TestResult<InteractiveProcess> {
    let mut peer = InteractiveProcess::start(command)?;
    peer.expect("ready\n")?;
    Ok(peer)
}

fn run(command: &mut Command) -> TestResult {
    let status = command.stdin(Stdio::null()).status()?;
    if status.success() { Ok(()) } else { Err(format!("{command:?} failed with {status}").into()) }
}
