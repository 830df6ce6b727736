//! The load generator: `menagerie bench`. It keeps a server busy through ordinary clients, and says how fast it was, how long callers
//! waited, and what it cost the server.
//!
//! Works against any server of the protocol since 3.5. Knows the client and nothing of servers, but what the system says of a process.
#![expect(clippy::disallowed_methods, reason = "a measurement reads the clock, and what the system says of a process")]

mod compare;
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
mod site;
mod watchers;
mod window;

use std::fmt;
use std::io::{IsTerminal, Write};
use std::sync::Arc;
use std::time::Duration;

use crate::client::{Client, Error};
use interrupt::Interrupt;
use process::Processes;
use report::Report;
use site::Site;

pub use options::{Options, Ratio, Workload};

/// The exit codes of `menagerie bench`.
pub mod exit_code {
    /// Every request was answered well.
    pub const OK: u8 = 0;
    /// Some requests failed; the report counts them.
    pub const ERRORS: u8 = 1;
    /// The command line makes no sense.
    pub const USAGE: u8 = 2;
    /// There was nobody to measure: no connection, or no place to work in.
    pub const NO_SERVER: u8 = 3;
    /// Ctrl-C came before there was anything to report; what shells say of a process that Ctrl-C has ended.
    pub const INTERRUPTED: u8 = 130;
}

/// How long the server's memory is left to settle before it is read.
const SETTLE: Duration = Duration::from_secs(1);

/// How long cleaning up may go without any progress: beyond that, the server has gone.
const CLEAN_UP_WAIT: Duration = Duration::from_secs(30);

/// The command line of `menagerie bench`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_long_help = options::AFTER_HELP, override_usage = options::USAGE)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub struct Arguments {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Run the same loads on two servers in turn, and compare
    Compare(compare::Options),
}

/// Runs `menagerie bench`: the report goes to standard output, progress and errors to standard error. The result is the exit code of
/// the process. Ctrl-C ends it early; what was measured is still reported, and everything is cleaned up, unless the server makes no progress
/// with that for 30 s or Ctrl-C is pressed again. SIGTERM does the same. Cancelling leaves the bench's znodes behind.
pub async fn run(arguments: Arguments) -> u8 {
    if let Some(Action::Compare(options)) = &arguments.action {
        return compare::run(options).await;
    }
    let options = &arguments.options;
    if options.kill_leader {
        let why = "--kill-leader is for `bench compare`, which starts the servers: kill the leader yourself, and see the pause in the report";
        return Failure::Usage(why.to_owned()).tell();
    }
    match measure(options, &mut Interrupt::listen()).await {
        Ok(report) => {
            print(&if options.json { report.json().to_string() } else { report.text() });
            if report.errors.is_empty() { exit_code::OK } else { exit_code::ERRORS }
        }
        Err(failure) => failure.tell(),
    }
}

fn print(text: &str) {
    // Whoever would have read it has gone.
    let _ = writeln!(std::io::stdout(), "{text}");
}

/// Why nothing was measured.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("{0}")]
    Usage(String),
    #[error(
        "cannot {what}: {error}\n  hint: is a server running at {hosts}? `menagerie server` starts one on 127.0.0.1:2181"
    )]
    Server { what: &'static str, hosts: String, error: Error },
    #[error(
        "cannot open a session at {host}: {error}\n  hint: --raw needs every server to be up, and to be named as host:port"
    )]
    Raw { host: String, error: std::io::Error },
    #[error("{what}\n  {command}\n  {last}")]
    Start { command: String, what: String, last: String },
    #[error("cannot count latencies: {0}")]
    Histogram(#[from] hdrhistogram::CreationError),
    #[error("the system refuses: {0}")]
    System(#[from] std::io::Error),
    #[error("interrupted before anything was measured")]
    Interrupted,
}

impl Failure {
    /// Says it, and gives the exit code.
    fn tell(&self) -> u8 {
        note!("error: {self}");
        self.exit_code()
    }

    fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) | Self::Histogram(_) | Self::System(_) => exit_code::USAGE,
            Self::Server { .. } | Self::Raw { .. } | Self::Start { .. } => exit_code::NO_SERVER,
            Self::Interrupted => exit_code::INTERRUPTED,
        }
    }
}

/// Does what the options say.
async fn measure(options: &Options, interrupt: &mut Interrupt) -> Result<Report, Failure> {
    options.check()?;
    let server = options.server_processes()?;
    let server = server.as_ref();
    options.check_open_files(server)?;
    let client = interrupt.or(connect(options)).await?;
    let site = Arc::new(Site::new(&client));
    let outcome = work(options, &client, &site, server, interrupt).await;
    if !options.leaves_all {
        clean_up(&client, &site, interrupt).await;
    }
    outcome
}

async fn work(
    options: &Options,
    client: &Client,
    site: &Arc<Site>,
    server: Option<&Processes>,
    interrupt: &mut Interrupt,
) -> Result<Report, Failure> {
    if let Some(sessions) = options.sessions {
        return interrupt.or(sessions::run(options, sessions, server)).await;
    }
    let created =
        async { site.create(client).await.map_err(|error| failed(options, "create the bench's own znode", error)) };
    interrupt.or(created).await?;
    match (options.znodes, options.workload) {
        (Some(znodes), _) => fill::run(options, site, znodes, server, interrupt).await,
        (None, Some(Workload::Watch)) => watchers::run(options, client, site, server, interrupt).await,
        (None, _) => load::run(options, client, site, server, interrupt).await,
    }
}

/// Deletes what the bench has made and closes its session. A server that has gone is not waited for for ever.
async fn clean_up(client: &Client, site: &Site, interrupt: &mut Interrupt) {
    eprint_if_terminal("cleaning up…");
    let given_up = async {
        tokio::select! {
            () = stalled(site) => format!("no progress within {} s", CLEAN_UP_WAIT.as_secs()),
            () = interrupt.pressed(2) => "interrupted".to_owned(),
        }
    };
    tokio::pin!(given_up);
    let (removed, is_given_up) = tokio::select! {
        removed = site.remove(client) => (removed.map_err(|error| error.to_string()), false),
        why = &mut given_up => (Err(why), true),
    };
    eprint_if_terminal("");
    if let Err(why) = removed {
        let root = site.root();
        note!("warning: {root} could not be cleaned up: {why}; `menagerie cli deleteall {root}`");
    }
    if !is_given_up {
        // Whoever closes a session that no server answers for has nothing to do about it: it expires.
        tokio::select! {
            _ = client.close() => {}
            _ = &mut given_up => {}
        }
    }
}

/// Waits until nothing has been deleted for so long.
async fn stalled(site: &Site) {
    let mut before = None;
    while before != Some(site.removed()) {
        before = Some(site.removed());
        tokio::time::sleep(CLEAN_UP_WAIT).await;
    }
}

async fn connect(options: &Options) -> Result<Client, Failure> {
    let builder = Client::builder().hosts(&options.connect).session_timeout(options::SESSION_TIMEOUT);
    let builder = builder.tls_from(options.client_configuration.as_deref());
    let builder = builder.map_err(|error| Failure::Usage(error.to_string()))?;
    builder.connect().await.map_err(|error| failed(options, "connect", error))
}

fn failed(options: &Options, what: &'static str, error: Error) -> Failure {
    Failure::Server { what, hosts: options.connect.clone(), error }
}

/// A line of progress, over the one before it; nothing where nobody looks.
fn eprint_if_terminal(line: impl fmt::Display) {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K{line}");
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use tokio::time::Instant;

    /// The server has gone for good: the bench ends nevertheless.
    #[tokio::test(start_paused = true)]
    async fn cleaning_up_ends_without_a_server() {
        let client = Client::builder().hosts("127.0.0.1:1").seed(1).connect_lazily().unwrap();
        let began = Instant::now();
        clean_up(&client, &Site::new(&client), &mut Interrupt::listen()).await;
        assert_eq!(began.elapsed().as_secs(), CLEAN_UP_WAIT.as_secs());
    }
}
