//! The command line of `menagerie bench`.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::{CONNECT_VARIABLE, DEFAULT_HOSTS};
use tokio::sync::Notify;

use super::BenchError;
use super::process::MonitoredProcesses;
use crate::text::positive;

/// Session timeout of the benchmark's clients. If a server stalls for this long, the measurement is useless anyway.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

/// Allowance for the file descriptors that a process needs in addition to its connections.
const RESERVED_FDS: u64 = 50;

/// The options of one benchmark run.
#[derive(Debug, Clone, clap::Args)]
#[command(after_long_help = AFTER_HELP, override_usage = USAGE)]
pub struct BenchOptions {
    /// Workload to run on each connection
    #[arg(value_enum, required_unless_present_any = ["znodes", "sessions"])]
    pub workload: Option<BenchWorkload>,

    /// Connect string: host:port[,host:port…][/chroot]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are --help text, not a link")]
    #[arg(long, alias = "server", value_name = "HOSTS", default_value = DEFAULT_HOSTS)]
    #[arg(env = CONNECT_VARIABLE, hide_env_values = true)]
    pub connect: String,

    /// Connect with TLS, using this Java client properties file
    #[arg(long, value_name = "FILE")]
    pub client_configuration: Option<PathBuf>,

    /// Number of connections, each with its own session
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub connections: u32,

    /// Requests in flight per connection; with --rate, the maximum [default: 16]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are --help text, not a link")]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub depth: Option<u32>,

    /// Run an open loop with this many requests per second in total; latency is measured from each request's scheduled
    /// time
    #[arg(long, value_name = "PER_SECOND")]
    pub rate: Option<NonZeroU32>,

    /// Bypass the client library for get, set, create and mixed, leaving more CPU to a local server; plain TCP only, no
    /// chroot, no reconnects
    #[arg(long, conflicts_with_all = ["client_configuration", "rate", "znodes", "sessions"])]
    pub raw: bool,

    /// Size of each znode's data; the znodes of `lock` are always empty
    #[arg(long, value_name = "BYTES", default_value_t = 100)]
    pub size: usize,

    /// Duration of the measurement, in seconds
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = positive::<u64>)]
    pub seconds: u64,

    /// Duration of the warm-up before the measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 1)]
    pub warmup: u64,

    /// Number of znodes that get and set choose from
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = positive::<u32>)]
    pub keys: u32,

    /// Ratio of gets to sets in `mixed`, such as 9:1 [default: 8:2]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are --help text, not a link")]
    #[arg(long, value_name = "GETS:SETS")]
    pub ratio: Option<GetSetRatio>,

    /// Percentage of gets in `mixed`; an alternative to --ratio
    #[arg(long, value_name = "N", conflicts_with = "ratio", value_parser = clap::value_parser!(u32).range(0..=100))]
    pub read_percent: Option<u32>,

    /// Instead of a workload, create N znodes and report the server's memory per znode
    #[arg(
        long,
        value_name = "N",
        value_parser = positive::<u64>,
        conflicts_with_all = ["workload", "keys", "ratio", "read_percent", "rate", "seconds", "warmup"]
    )]
    pub znodes: Option<u64>,

    /// Instead of a workload, open N idle sessions and report the server's memory per session
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=100_000),
        conflicts_with_all = [
            "workload", "znodes", "connections", "depth", "size", "keys", "ratio", "read_percent", "rate",
            "seconds", "warmup",
        ]
    )]
    pub sessions: Option<u32>,

    /// Report the CPU time and memory of this local server process; for an ensemble, list all pids with commas
    #[arg(long, value_name = "PID", value_delimiter = ',')]
    pub server_pid: Vec<u32>,

    /// Print the report as one line of JSON
    #[arg(long)]
    pub json: bool,

    /// Skips the cleanup. Set when the server is discarded after the measurement.
    #[arg(skip)]
    pub skip_cleanup: bool,

    /// Notified when the warm-up ends and the measurement starts.
    #[arg(skip)]
    pub measurement_started: Arc<Notify>,
}

/// The operation that each connection repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum BenchWorkload {
    /// Read the data of a random key
    Get,
    /// Set the data of a random key
    Set,
    /// Create a new znode
    Create,
    /// Mix gets and sets according to --ratio
    Mixed,
    /// Create and delete an ephemeral sequential znode, as a lock does; the pair counts as one operation
    Ephemeral,
    /// Acquire and release one lock for which all connections contend; each hand-over counts as one operation
    Lock,
    /// Repeatedly change one znode that all connections watch; each event counts as one operation (needs ZooKeeper 3.6
    /// or later)
    Watch,
}

impl BenchWorkload {
    /// Returns the workload's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set => "set",
            Self::Create => "create",
            Self::Mixed => "mixed",
            Self::Ephemeral => "ephemeral",
            Self::Lock => "lock",
            Self::Watch => "watch",
        }
    }

    /// Returns whether the workload operates on znodes that are created in advance.
    pub(super) fn has_keys(self) -> bool {
        matches!(self, Self::Get | Self::Set | Self::Mixed)
    }
}

/// The ratio of gets to sets in the `mixed` workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GetSetRatio {
    gets: u16,
    sets: u16,
}

impl FromStr for GetSetRatio {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers = text.split_once(':').and_then(|(gets, sets)| Some((gets.parse().ok()?, sets.parse().ok()?)));
        match numbers {
            Some((0, 0)) => Err("at least one of the two numbers must be more than 0".to_owned()),
            Some((gets, sets)) => Ok(Self { gets, sets }),
            None => Err("expected two numbers, GETS:SETS, such as 9:1".to_owned()),
        }
    }
}

/// Replaces clap's generated usage line, which shows the workload as optional and hides the alternative forms.
const USAGE: &str = "menagerie bench [OPTIONS] <WORKLOAD>
       menagerie bench [OPTIONS] --znodes <N>
       menagerie bench [OPTIONS] --sessions <N>";

const AFTER_HELP: &str = "\
The benchmark works under one znode, /menagerie-bench-…, and deletes it at the end.
Ctrl-C ends the run early and still cleans up; a second Ctrl-C skips the cleanup.
Latency is measured from the call to its reply and includes queueing; --depth 1 shows the latency of a single caller.
With --rate, latency is measured from the scheduled time, so a stall affects every request that was due during it.
With --server-pid, the report includes the server's CPU time and memory (per item with --znodes and --sessions).
Failed requests are counted by error, and are excluded from the throughput and the latencies.
With --rate, the latencies include all requests that are late at the end, even if they fail.

Exit codes: 0 done, 1 some requests failed, 2 bad arguments or a local error, 3 no server,
130 interrupted before the measurement.";

impl BenchOptions {
    /// Returns the number of requests in flight per connection.
    pub fn depth(&self) -> u32 {
        if self.workload == Some(BenchWorkload::Lock) { 1 } else { self.depth.unwrap_or(16) }
    }

    /// Returns the fraction of reads in `mixed`, as `(reads, total)`.
    pub fn read_fraction(&self) -> (u32, u32) {
        match self.ratio {
            Some(GetSetRatio { gets, sets }) => (gets.into(), u32::from(gets) + u32::from(sets)),
            None => (self.read_percent.unwrap_or(80), 100),
        }
    }

    /// Returns whether the run pipelines requests, so that `--depth` applies. False for `lock`, `watch` and
    /// `--sessions`.
    pub(super) fn has_depth(&self) -> bool {
        self.sessions.is_none() && !matches!(self.workload, Some(BenchWorkload::Lock | BenchWorkload::Watch))
    }

    /// Rejects options that do not apply to the chosen workload. clap cannot express these rules.
    pub fn check(&self) -> Result<(), BenchError> {
        let Some(workload) = self.workload else { return Ok(()) };
        let is_mixed = workload == BenchWorkload::Mixed;
        let wrong = [
            ("--ratio", self.ratio.is_some() && !is_mixed, "mixed"),
            ("--read-percent", self.read_percent.is_some() && !is_mixed, "mixed"),
            (
                "--raw",
                self.raw && matches!(workload, BenchWorkload::Ephemeral | BenchWorkload::Lock | BenchWorkload::Watch),
                "get, set, create and mixed",
            ),
            ("--depth", self.depth.is_some() && !self.has_depth(), "the other workloads"),
            ("--rate", self.rate.is_some() && !self.has_depth(), "the other workloads"),
        ];
        match wrong.into_iter().find(|(_, is_wrong, _)| *is_wrong) {
            Some((option, _, valid_for)) => {
                Err(BenchError::Usage(format!("{option} applies to {valid_for}, not to `{}`", workload.name())))
            }
            None => Ok(()),
        }
    }

    /// Rejects a connection count that exceeds the open-file limit of this process or of the server.
    pub(super) fn check_open_files(&self, server: Option<&MonitoredProcesses>) -> Result<(), BenchError> {
        let connections = u64::from(self.sessions.unwrap_or(self.connections));
        let current = MonitoredProcesses::current();
        for (process, name) in [(Some(&current), "this process"), (server, "the server's process")] {
            let Some(limit) = process.and_then(MonitoredProcesses::open_files_limit) else { continue };
            if connections + RESERVED_FDS > limit {
                let enough = connections + RESERVED_FDS;
                let text = format!("cannot open {connections} connections: {name} is limited to {limit} open files");
                return Err(BenchError::Usage(format!("{text}\n  hint: run `ulimit -n {enough}` before starting it")));
            }
        }
        Ok(())
    }

    /// Returns the processes named by `--server-pid`, or `None` if there are none. Fails if the `/proc` entry of one of
    /// them cannot be read.
    pub(super) fn server_processes(&self) -> Result<Option<MonitoredProcesses>, BenchError> {
        for pid in &self.server_pid {
            MonitoredProcesses::new(vec![*pid])
                .usage()
                .map_err(|error| BenchError::Usage(format!("--server-pid {pid}: cannot read /proc/{pid}: {error}")))?;
        }
        Ok((!self.server_pid.is_empty()).then(|| MonitoredProcesses::new(self.server_pid.clone())))
    }
}
