//! `menagerie bench`: a load generator that reports throughput, latency and the server's resource use.
//!
//! It works against any server that speaks the protocol of ZooKeeper 3.5 or later. It depends only on the client, and
//! reads the server's CPU time and memory from the operating system.
#![expect(clippy::disallowed_methods, reason = "a benchmark reads the real clock and /proc")]

mod bench_root;
mod fill;
mod interrupt;
mod load;
mod options;
mod pace;
mod process;
mod raw;
mod report;
mod requests;
mod sessions;
mod watchers;
mod window;

use std::sync::Arc;
use std::time::Duration;

use bench_root::BenchRootZnode;
use menagerie_core::client::{Client, Error};
use menagerie_core::wire::ErrorCode;

use process::MonitoredProcesses;

pub use interrupt::ShutdownSignalCounter;
pub use options::{BenchOptions, BenchWorkload, GetSetRatio};
pub use report::BenchReport;

/// The exit codes of `menagerie bench`.
pub mod exit_code {
    /// All requests succeeded.
    pub const OK: u8 = 0;
    /// Some requests failed; the report counts them.
    pub const ERRORS: u8 = 1;
    /// The command line is invalid, or a local operation such as spawning a thread or writing the report failed.
    pub const USAGE: u8 = 2;
    /// The server could not be reached, or a request that prepares the benchmark failed.
    pub const NO_SERVER: u8 = 3;
    /// Interrupted before anything was measured. Shells use the same code for a process killed by SIGINT.
    pub const INTERRUPTED: u8 = 130;
}

/// Delay between creating the last znode or session and reading the server's memory use, to let the value settle.
const MEMORY_SETTLE_TIME: Duration = Duration::from_secs(1);

/// Cleanup is abandoned after this long without progress, on the assumption that the server is down.
const CLEANUP_STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs `menagerie bench` and returns the process exit code. The report goes to standard output, progress and errors to
/// standard error.
///
/// Ctrl-C or SIGTERM ends the run early. The partial results are still reported and the benchmark's znodes are deleted,
/// unless the cleanup makes no progress for 30 s or a second signal arrives. Dropping the future leaves the znodes
/// behind. An interrupted warm-up, `--znodes` or `--sessions` run has no partial results.
pub async fn run(options: &BenchOptions) -> u8 {
    match measure(options, &mut ShutdownSignalCounter::listen()).await {
        Ok(report) => {
            let text = if options.json { report.json().to_string() } else { report.text() };
            if !crate::pipe::print(&format!("{text}\n")) {
                return exit_code::USAGE;
            }
            for code in ErrorCode::ALL.iter().filter(|code| report.errors.contains_key(code.name())) {
                if let Some(advice) = code.advice() {
                    note!("hint: {code}: {advice}");
                }
            }
            if report.errors.is_empty() { exit_code::OK } else { exit_code::ERRORS }
        }
        Err(failure) => failure.report(),
    }
}

/// An error that prevents the benchmark from producing a report.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// The options are invalid.
    #[error("{0}")]
    Usage(String),
    /// A request that prepares the benchmark failed.
    #[error("cannot {action}: {error}{}", hint(error, hosts))]
    Server {
        /// The step that failed, as a verb phrase.
        action: &'static str,
        /// The connect string.
        hosts: String,
        /// The client's error.
        error: Error,
    },
    /// A session for `--raw` could not be opened.
    #[error(
        "cannot open a session at {host}: {error}\n  hint: --raw needs every server to be up, and given as host:port"
    )]
    Raw {
        /// The server's address.
        host: String,
        /// The socket's error.
        error: std::io::Error,
    },
    /// A server that the caller of [`measure`] started has exited or is not ready.
    #[error("{0}")]
    Start(String),
    /// The latency histogram's bounds are invalid.
    #[error("cannot create the latency histogram: {0}")]
    Histogram(#[from] hdrhistogram::CreationError),
    /// A system call failed.
    #[error("system error: {0}")]
    System(#[from] std::io::Error),
    /// A signal arrived before the measurement started.
    #[error("interrupted before anything was measured")]
    Interrupted,
}

impl BenchError {
    /// Prints the error and returns the exit code.
    pub fn report(&self) -> u8 {
        note!("error: {self}");
        match self {
            Self::Usage(_) | Self::Histogram(_) | Self::System(_) => exit_code::USAGE,
            Self::Server { .. } | Self::Raw { .. } | Self::Start(_) => exit_code::NO_SERVER,
            Self::Interrupted => exit_code::INTERRUPTED,
        }
    }
}

/// Returns a line with the next step after `error`, or an empty string if there is no advice.
fn hint(error: &Error, hosts: &str) -> String {
    if error.is_refused() || error.is_timeout() || error.is_connection_loss() {
        return format!("\n  hint: is a server running at {hosts}? `menagerie server` starts one on 127.0.0.1:2181");
    }
    error.advice().map_or_default(|advice| format!("\n  hint: {advice}"))
}

/// Validates the options, runs the benchmark, and deletes its znodes unless `skip_cleanup` is set.
pub async fn measure(options: &BenchOptions, interrupt: &mut ShutdownSignalCounter) -> Result<BenchReport, BenchError> {
    options.check()?;
    let server = options.server_processes()?;
    let server = server.as_ref();
    options.check_open_files(server)?;
    let client = interrupt.run_until_interrupted(connect(options)).await?;
    let bench_root = Arc::new(BenchRootZnode::new(&client));
    let outcome = run_benchmark(options, &client, &bench_root, server, interrupt).await;
    if !options.skip_cleanup {
        clean_up(&client, &bench_root, interrupt).await;
    }
    outcome
}

async fn run_benchmark(
    options: &BenchOptions,
    client: &Client,
    bench_root: &Arc<BenchRootZnode>,
    server: Option<&MonitoredProcesses>,
    interrupt: &mut ShutdownSignalCounter,
) -> Result<BenchReport, BenchError> {
    if let Some(sessions) = options.sessions {
        return sessions::run(options, sessions, server, interrupt).await;
    }
    let failed = |error| server_error(options, "create the benchmark's root znode", error);
    let created = async { bench_root.create(client).await.map_err(failed) };
    interrupt.run_until_interrupted(created).await?;
    match (options.znodes, options.workload) {
        (Some(znodes), _) => fill::run(options, bench_root, znodes, server, interrupt).await,
        (None, Some(BenchWorkload::Watch)) => watchers::run(options, client, bench_root, server, interrupt).await,
        (None, _) => load::run(options, client, bench_root, server, interrupt).await,
    }
}

/// Deletes the benchmark's znodes and closes its session. Gives up if the cleanup stalls or on a second interrupt.
async fn clean_up(client: &Client, bench_root: &BenchRootZnode, interrupt: &mut ShutdownSignalCounter) {
    let progress = crate::progress::line();
    progress.set_message("cleaning up…");
    let given_up = async {
        tokio::select! {
            () = stalled(bench_root) => format!("no progress within {} s", CLEANUP_STALL_TIMEOUT.as_secs()),
            () = interrupt.wait_for_count(2) => "interrupted".to_owned(),
        }
    };
    tokio::pin!(given_up);
    let (removed, is_given_up) = tokio::select! {
        removed = bench_root.remove(client) => (removed.map_err(|error| error.to_string()), false),
        reason = &mut given_up => (Err(reason), true),
    };
    progress.finish_and_clear();
    if let Err(reason) = removed {
        let root = bench_root.root();
        note!("warning: {root} could not be cleaned up: {reason}; `menagerie cli deleteall {root}`");
    }
    if !is_given_up {
        // If the close fails, the session simply expires.
        tokio::select! {
            _ = client.close() => {}
            _ = &mut given_up => {}
        }
    }
}

/// Completes once no delete was issued between two checks, which are `CLEANUP_STALL_TIMEOUT` apart.
async fn stalled(bench_root: &BenchRootZnode) {
    let mut before = None;
    while before != Some(bench_root.removed()) {
        before = Some(bench_root.removed());
        tokio::time::sleep(CLEANUP_STALL_TIMEOUT).await;
    }
}

async fn connect(options: &BenchOptions) -> Result<Client, BenchError> {
    let builder = Client::builder().hosts(&options.connect).session_timeout(options::SESSION_TIMEOUT);
    // `single_session` keeps an expired session from being replaced unnoticed. The clients run on the caller's runtime,
    // because one shared session thread would limit the load that they can generate.
    let builder = builder.single_session().dedicated_thread(false);
    let builder = builder.properties_from(options.client_configuration.as_deref());
    let builder = builder.map_err(|error| BenchError::Usage(error.to_string()))?;
    builder.connect().await.map_err(|error| server_error(options, "connect", error))
}

fn server_error(options: &BenchOptions, action: &'static str, error: Error) -> BenchError {
    BenchError::Server { action, hosts: options.connect.clone(), error }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use tokio::time::Instant;

    /// Cleanup must time out if the server never comes back.
    #[tokio::test(start_paused = true)]
    async fn cleanup_times_out_without_a_server() {
        let client = Client::builder().hosts("127.0.0.1:1").seed(1).dedicated_thread(false).connect_lazily().unwrap();
        let began = Instant::now();
        clean_up(&client, &BenchRootZnode::new(&client), &mut ShutdownSignalCounter::listen()).await;
        assert_eq!(began.elapsed().as_secs(), CLEANUP_STALL_TIMEOUT.as_secs());
    }
}
