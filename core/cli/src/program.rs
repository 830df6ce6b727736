//! The `menagerie` binary: parses the command line, sets up logging and dispatches to a subcommand.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use menagerie_core::server::{self, ServerConfig, ServerError};
use sd_notify::NotifyState;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::{error, info, warn};

use crate::logging::{self, LogFormat};
use crate::signals::SignalReceiver;
use crate::{accept_loss, backup, bench, image, migrate, offline, shell, status, top};

/// Exit code for an unexpected failure, such as being unable to start the runtime.
const EXIT_UNEXPECTED: u8 = 1;
/// Exit code for invalid arguments or configuration.
const EXIT_CONFIGURATION: u8 = 2;

#[derive(Parser)]
#[command(name = "menagerie", version, about = ABOUT, after_help = AFTER_HELP)]
struct Cli {
    /// Format of the log on standard error
    #[arg(long, global = true, value_enum, default_value_t = LogFormat::Text)]
    log_format: LogFormat,
    #[command(subcommand)]
    command: CliCommand,
}

#[derive(Subcommand)]
enum CliCommand {
    /// Run a server
    #[command(after_long_help = SERVER_HELP)]
    Server {
        /// A configuration file, or a port and a data directory; omit for a development server
        #[arg(value_name = "zoo.cfg | clientPort dataDir [tickTime] [maxClientCnxns]")]
        args: Vec<String>,
        /// Generate zoo.cfg and myid from the ZOO_* and ZOOKEEPER_* variables, as container images do, then start
        #[arg(long, conflicts_with = "args")]
        from_env: bool,
    },
    /// Show the load of an ensemble live, and explain why it is slow
    Top(top::TopCommandOptions),
    /// Print a table of all members of an ensemble
    Status(status::StatusCliOptions),
    /// Check that servers accept reads and writes; the exit code gives the result
    Health(status::HealthCheckCliOptions),
    /// Open a shell, or run one command
    Cli(shell::ShellOptions),
    /// Measure a server's throughput and latency
    Bench(bench::BenchOptions),
    /// Check a running ensemble and replace its members one by one
    Migrate(migrate::MigrateOptions),
    /// Save a running server's data to a file
    Backup(backup::BackupCliOptions),
    /// Restore a backup into a running ensemble, or into an empty data directory
    Restore(backup::RestoreCommandOptions),
    /// Let a server that has lost data continue with the data that is left
    AcceptLoss(accept_loss::AcceptDataLossOptions),
    /// Inspect, verify and repair transaction logs, without a server
    #[command(subcommand)]
    Log(offline::TxnLogSubcommand),
    /// Inspect, verify and compare snapshots, without a server
    #[command(subcommand)]
    Snapshot(offline::SnapshotSubcommand),
    /// Print the completion script for a shell
    Completions {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write the manual pages into a directory
    #[command(hide = true)]
    Man { directory: PathBuf },
}

const ABOUT: &str = "A ZooKeeper-compatible coordination service, with a shell and tools";

const AFTER_HELP: &str = "\
Run `menagerie help <COMMAND>` for details. MENAGERIE_LOG sets the log filter, \
such as `debug` or `menagerie_core::server=trace`.

To run a command under a lock, as a leader or on a schedule, see `menagerie-run --help`.";

const SERVER_HELP: &str = "\
With no arguments, runs a development server that listens on 127.0.0.1:2181 and keeps its data in ./menagerie-data.
One argument is a zoo.cfg in Apache ZooKeeper's format. If it has server.N lines, the server joins that ensemble.
Two to four arguments have the same meaning as for Apache ZooKeeper:
  menagerie server 2181 /var/lib/zookeeper 2000 60

Settings in JVMFLAGS, such as -Dzookeeper.superUser=ann, apply unless the file overrides them.

Exit codes: 0 clean shutdown, 1 unexpected error, 2 bad arguments or configuration, 3 unusable data directory,
14 cannot bind the quorum or election port.
An unresolved listen address, an unreadable TLS file or an unwritable audit log gives 1.
SIGTERM and SIGINT shut the server down cleanly; a second signal exits immediately.
SIGHUP is logged and ignored.";

/// Parses the command line, runs the command, and returns the exit code of the process.
pub fn run() -> ExitCode {
    let Cli { log_format, command } = Cli::parse_from(shell::accept_single_dashes(std::env::args_os()));
    // Load the server configuration before setting up logging, because it determines where the audit log goes. The
    // other subcommands print their own output and log only errors.
    let (config, default_filter) = match &command {
        CliCommand::Server { from_env: true, .. } => (image::configure(), image::log_level()),
        CliCommand::Server { args, .. } => (ServerConfig::from_args_and_flags(args, &image::jvm_flags()), "info"),
        _ => (Ok(ServerConfig::default()), "error"),
    };
    let audit = config.as_ref().ok().map(|config| &config.audit).filter(|audit| audit.enabled);
    if let Err(error) = logging::set_up(log_format, default_filter, audit) {
        error!("audit log unavailable; exiting: {error}");
        return match error {
            // The cause may be temporary, such as a full disk, so let systemd restart the server.
            logging::AuditFileOpenError::Create { .. } => EXIT_UNEXPECTED.into(),
            logging::AuditFileOpenError::Occupied(_) => EXIT_CONFIGURATION.into(),
        };
    }
    let kerberos_setup = match (&command, &config) {
        (CliCommand::Cli(options), _) => options.kerberos_environment().ensure_set(),
        (CliCommand::Top(options), _) => options.ensemble.kerberos_environment().ensure_set(),
        (CliCommand::Status(options), _) => options.ensemble.kerberos_environment().ensure_set(),
        (CliCommand::Server { .. }, Ok(config)) => config.kerberos_environment().ensure_set(),
        _ => Ok(()),
    };
    if let Err(error) = kerberos_setup {
        error!(%error, "cannot re-execute the process with the Kerberos environment variables; exiting");
        return EXIT_UNEXPECTED.into();
    }
    match command {
        CliCommand::Server { args, from_env } => match config {
            Ok(config) => {
                let code = block_on(serve(args.is_empty() && !from_env, config, log_format));
                logging::flush();
                code
            }
            Err(error) => log_fatal_error(&error.into()).into(),
        },
        CliCommand::Top(options) => block_on(top::run(&options)),
        CliCommand::Status(options) => block_on(status::status(&options)),
        CliCommand::Health(options) => block_on(status::health(&options)),
        CliCommand::Cli(options) => block_on(shell::run(options)),
        CliCommand::Bench(options) => block_on(bench::run(&options)),
        CliCommand::Migrate(options) => block_on(migrate::run(options)),
        CliCommand::Backup(options) => block_on(backup::run_backup(options)),
        CliCommand::Restore(options) => block_on(backup::run_restore(&options, &image::jvm_flags())),
        CliCommand::AcceptLoss(options) => accept_loss::run(&options, &image::jvm_flags()).into(),
        CliCommand::Log(command) => offline::run_log(&command).into(),
        CliCommand::Snapshot(command) => offline::run_snapshot(&command).into(),
        CliCommand::Completions { shell } => write_exit_code(print_completions(shell)),
        CliCommand::Man { directory } => write_exit_code(clap_mangen::generate_to(Cli::command(), directory)),
    }
}

/// Runs an async subcommand on a new runtime and returns its exit code.
fn block_on(command: impl Future<Output = u8>) -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            error!(%error, "cannot start the async runtime; exiting");
            return EXIT_UNEXPECTED.into();
        }
    };
    let code = runtime.block_on(command);
    // Do not wait for blocking threads: one may still be reading standard input.
    runtime.shutdown_background();
    code.into()
}

async fn serve(is_development: bool, config: ServerConfig, log_format: LogFormat) -> u8 {
    if let Err(error) = logging::start_queue(log_format) {
        error!(%error, "cannot start the thread that writes log messages; exiting");
        return EXIT_UNEXPECTED;
    }
    if is_development {
        info!("no configuration given: this is a development server on 127.0.0.1:2181, its data in ./menagerie-data");
    }
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    crate::allocator::start_trimming();
    // Without handlers, a process that runs as PID 1 in a container would ignore these signals.
    let handlers = (SignalReceiver::install(), SignalReceiver::install(), signal(SignalKind::hangup()));
    let (mut first, mut second, hangups) = match handlers {
        (Ok(first), Ok(second), Ok(hangups)) => (first, second, hangups),
        (Err(error), _, _) | (_, Err(error), _) | (_, _, Err(error)) => {
            error!(%error, "cannot install signal handlers; exiting");
            return EXIT_UNEXPECTED;
        }
    };
    let shutdown = async {
        first.recv().await;
        notify(NotifyState::Stopping);
        info!("shutting down; a second signal forces an immediate exit");
    };
    let outcome = tokio::select! {
        outcome = server::run(config, || notify(NotifyState::Ready), shutdown) => outcome,
        never = log_hangups(hangups) => match never {},
        () = second.wait_for_count(2) => {
            // Exiting now is as safe as a crash: acknowledged writes are already in the transaction log.
            error!("second signal received; exiting without a clean shutdown");
            return EXIT_UNEXPECTED;
        }
    };
    outcome.err().map_or(0, |error| log_fatal_error(&error))
}

/// Logs each SIGHUP. Operators send it to make a daemon reload its configuration or reopen its log.
async fn log_hangups(mut hangups: Signal) -> ! {
    while hangups.recv().await.is_some() {
        info!(
            "ignoring SIGHUP: TLS key and trust stores are reloaded automatically, and audit.file is rotated daily; \
             restart the server to apply changes to zoo.cfg"
        );
    }
    std::future::pending().await
}

/// Logs a fatal server error and returns its exit code.
fn log_fatal_error(error: &ServerError) -> u8 {
    error!("server failed: {error}");
    error.exit_code()
}

/// Sends `state` to systemd, if systemd started this process.
fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        warn!(%error, "cannot notify the service manager at NOTIFY_SOCKET");
    }
}

fn print_completions(shell: clap_complete::Shell) -> io::Result<()> {
    // Generate into a buffer, because `clap_complete` panics if a write fails.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "menagerie", &mut script);
    io::stdout().write_all(&script)
}

fn write_exit_code(outcome: io::Result<()>) -> ExitCode {
    outcome
        .inspect_err(|error| error!(%error, "cannot write the completion script or the man pages"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_that_names_a_server_accepts_both_spellings() {
        for command in ["top", "status", "health", "cli", "bench get", "migrate", "backup file", "restore file"] {
            for option in ["--server", "--connect"] {
                let words = ["menagerie"].into_iter().chain(command.split(' ')).chain([option, "zk1:2181"]);
                let error = Cli::try_parse_from(words).err();
                assert!(error.is_none(), "{command} {option}: {error:?}");
            }
        }
    }
}
