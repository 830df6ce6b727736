//! The command line of `menagerie bench`.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::Failure;
use super::process::Processes;
use crate::client::{CONNECT_VARIABLE, DEFAULT_HOSTS};

/// The session timeout of all its clients: a server that stalls for so long has failed the measurement anyway.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(30);

/// How many files a process has open beside its connections, at the most.
const OTHER_FILES: u64 = 50;

/// What to measure.
#[derive(Debug, Clone, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub struct Options {
    /// What the connections do
    #[arg(value_enum, required_unless_present_any = ["znodes", "sessions"])]
    pub workload: Option<Workload>,

    /// The servers: host:port[,host:port…][/chroot]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are for the reader of --help")]
    #[arg(long, value_name = "HOSTS", env = CONNECT_VARIABLE, hide_env_values = true, default_value = DEFAULT_HOSTS)]
    pub connect: String,

    /// Speak TLS as this file says, by which Java clients are configured
    #[arg(long, value_name = "FILE")]
    pub client_configuration: Option<PathBuf>,

    /// Sessions, each with a connection of its own
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub connections: u32,

    /// Requests that each connection has under way; in an open loop (--rate) at most [default: 16]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are for the reader of --help")]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub depth: Option<u32>,

    /// Open loop: so many requests each second over all connections, due at fixed times. Latencies count from when a request was due
    #[arg(long, value_name = "PER_SECOND")]
    pub rate: Option<NonZeroU32>,

    /// Send get, set, create and mixed without the client library, which leaves a server on this machine more of the processor. Plain TCP,
    /// no chroot, no reconnects
    #[arg(long, conflicts_with_all = ["client_configuration", "rate", "kill_leader", "znodes", "sessions"])]
    pub raw: bool,

    /// Bytes of data in a znode
    #[arg(long, value_name = "BYTES", default_value_t = 100)]
    pub size: usize,

    /// How long to measure
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    pub seconds: u64,

    /// How long to run before the measurement
    #[arg(long, value_name = "SECONDS", default_value_t = 1)]
    pub warmup: u64,

    /// Znodes that get and set choose from
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    pub keys: u32,

    /// Gets to sets of `mixed`, such as 9:1 [default: 8:2]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are for the reader of --help")]
    #[arg(long, value_name = "GETS:SETS")]
    pub ratio: Option<Ratio>,

    /// The same as a number: of 100 requests of `mixed`, how many are reads
    #[arg(long, value_name = "N", conflicts_with = "ratio", value_parser = clap::value_parser!(u32).range(0..=100))]
    pub read_percent: Option<u32>,

    /// Instead of a workload: create so many znodes, and tell what each takes of the server's memory
    #[arg(long, value_name = "N", conflicts_with_all = ["workload", "keys", "ratio", "read_percent", "rate", "seconds", "warmup"])]
    pub znodes: Option<u64>,

    /// Instead of a workload: open so many sessions that do nothing, and tell what each takes of the server's memory
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000), conflicts_with_all = ["workload",
        "znodes", "connections", "depth", "size", "keys", "ratio", "read_percent", "rate", "seconds", "warmup"])]
    pub sessions: Option<u32>,

    /// The server's process on this machine, or those of all members with commas: their CPU time and memory are reported
    #[arg(long, value_name = "PID", value_delimiter = ',')]
    pub server_pid: Vec<u32>,

    /// Print the report as one line of JSON
    #[arg(long)]
    pub json: bool,

    /// In `compare --members 3`: kill the leader in the middle, and tell how long nothing was answered
    #[arg(long, conflicts_with_all = ["znodes", "sessions"])]
    pub kill_leader: bool,

    /// Whether the server ends with the measurement, so that there is nothing to clean up.
    #[arg(skip)]
    pub(super) leaves_all: bool,

    /// Told when the warm-up is over.
    #[arg(skip)]
    pub(super) began: Arc<Notify>,
}

/// What the connections of a bench do, over and over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    /// Read the data of one of the keys
    Get,
    /// Set the data of one of the keys
    Set,
    /// Create another znode
    Create,
    /// Get and set, as --ratio says
    Mixed,
    /// Create an ephemeral sequential znode and delete it, as locks do: the two are one operation
    Ephemeral,
    /// Change one znode that all connections watch, again as soon as all have been told: an operation is an event (servers since 3.6)
    Watch,
}

impl Workload {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set => "set",
            Self::Create => "create",
            Self::Mixed => "mixed",
            Self::Ephemeral => "ephemeral",
            Self::Watch => "watch",
        }
    }

    /// Whether it works on znodes that are made before.
    pub(super) fn has_keys(self) -> bool {
        matches!(self, Self::Get | Self::Set | Self::Mixed)
    }
}

/// How many gets there are to how many sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ratio {
    gets: u16,
    sets: u16,
}

impl FromStr for Ratio {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers = text.split_once(':').and_then(|(gets, sets)| Some((gets.parse().ok()?, sets.parse().ok()?)));
        match numbers {
            Some((0, 0)) => Err("one of the two must be more than 0".to_owned()),
            Some((gets, sets)) => Ok(Self { gets, sets }),
            None => Err("two numbers are wanted, gets and sets, such as 9:1".to_owned()),
        }
    }
}

/// Which of two ways it is meant cannot be read from the usual line, which shows the workload as something that may be left out.
pub(super) const USAGE: &str = "menagerie bench [OPTIONS] <WORKLOAD>
       menagerie bench [OPTIONS] --znodes <N>
       menagerie bench [OPTIONS] --sessions <N>
       menagerie bench compare --a <CMD|HOSTS> --b <CMD|HOSTS> [OPTIONS] -- <LOAD>…";

pub(super) const AFTER_HELP: &str = "\
Everything happens below one znode /menagerie-bench-…, which is deleted in the end; Ctrl-C ends early and cleans up too.
A second Ctrl-C leaves what is still there.
A latency is from the call to its reply, with all that wait before it: --depth 1 shows what a single caller sees.
With --rate a latency is from when the request was due, so that a stall counts for all that it would have hit.
With --server-pid the report tells what the server used, and with --znodes and --sessions the memory for each.
Requests that fail are counted by their error and are in neither the rate nor the latencies.

Exit codes: 0 done, 1 some requests failed, 2 bad arguments, 3 no server, 130 interrupted before the measurement.";

impl Options {
    /// How many requests a connection has under way.
    pub(super) fn depth(&self) -> u32 {
        self.depth.unwrap_or(16)
    }

    /// Of how many requests how many are reads, in `mixed`.
    pub(super) fn reads(&self) -> (u32, u32) {
        match self.ratio {
            Some(Ratio { gets, sets }) => (gets.into(), u32::from(gets) + u32::from(sets)),
            None => (self.read_percent.unwrap_or(80), 100),
        }
    }

    /// Whether its connections have several requests under way.
    pub(super) fn has_depth(&self) -> bool {
        self.sessions.is_none() && self.workload != Some(Workload::Watch)
    }

    /// Refuses options that say nothing about the workload, which the command line alone cannot tell.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let Some(workload) = self.workload else { return Ok(()) };
        let is_mixed = workload == Workload::Mixed;
        let wrong = [
            ("--ratio", self.ratio.is_some() && !is_mixed, "mixed"),
            ("--read-percent", self.read_percent.is_some() && !is_mixed, "mixed"),
            (
                "--raw",
                self.raw && matches!(workload, Workload::Ephemeral | Workload::Watch),
                "get, set, create and mixed",
            ),
            ("--depth", self.depth.is_some() && !self.has_depth(), "the other workloads"),
            ("--rate", self.rate.is_some() && !self.has_depth(), "the other workloads"),
            ("--kill-leader", self.kill_leader && !self.has_depth(), "the other workloads"),
        ];
        match wrong.into_iter().find(|(_, is_wrong, _)| *is_wrong) {
            Some((option, _, fitting)) => {
                Err(Failure::Usage(format!("{option} is for {fitting}, and not for `{}`", workload.name())))
            }
            None => Ok(()),
        }
    }

    /// Refuses more connections than this process, or the server's, may have open files.
    pub(super) fn check_open_files(&self, server: Option<&Processes>) -> Result<(), Failure> {
        let connections = u64::from(self.sessions.unwrap_or(self.connections));
        for (process, name) in [(Some(&Processes::this()), "this process"), (server, "the server's process")] {
            let Some(limit) = process.and_then(Processes::open_files_limit) else { continue };
            if connections + OTHER_FILES > limit {
                let enough = connections + OTHER_FILES;
                let text = format!(
                    "{connections} connections are more than {name} may have, with its limit of {limit} open files"
                );
                return Err(Failure::Usage(format!("{text}\n  hint: `ulimit -n {enough}` before it is started")));
            }
        }
        Ok(())
    }

    /// The processes of the server's members, which must exist.
    pub(super) fn server_processes(&self) -> Result<Option<Processes>, Failure> {
        for pid in &self.server_pid {
            Processes::new(vec![*pid])
                .usage()
                .map_err(|error| Failure::Usage(format!("--server-pid {pid}: cannot read /proc/{pid}: {error}")))?;
        }
        Ok((!self.server_pid.is_empty()).then(|| Processes::new(self.server_pid.clone())))
    }
}
