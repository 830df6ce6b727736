//! The `menagerie` program: reads the command line, sets up logging, and calls one `run`. It knows nothing else.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, Parser, Subcommand};
#[cfg(feature = "admin")]
use menagerie_core::backup;
use menagerie_core::logging::{self, LogFormat};
use menagerie_core::server::{self, ServerConfig, ServerError};
use menagerie_core::{bench, cli, image, migrate, offline, status};
use sd_notify::NotifyState;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;
use tracing::{error, info, warn};

/// The threads of the runtime could not be started (protocol §4.1).
const EXIT_UNEXPECTED: u8 = 1;
/// What a server was told cannot be.
const EXIT_CONFIGURATION: u8 = 2;

/// Signals that come so soon after another are the same request: `timeout` sends its own to the process, and to the group that it is in.
const ONE_REQUEST: Duration = Duration::from_millis(200);

#[derive(Parser)]
#[command(name = "menagerie", version, about = ABOUT, after_help = AFTER_HELP)]
struct Cli {
    /// How log lines look on standard error
    #[arg(long, global = true, value_enum, default_value_t = LogFormat::Text)]
    log_format: LogFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a server
    #[command(after_long_help = SERVER_HELP)]
    Server {
        /// Nothing, a configuration file, or a port and a data directory
        #[arg(value_name = "zoo.cfg | clientPort dataDir [tickTime] [maxClientCnxns]")]
        args: Vec<String>,
        /// Write zoo.cfg and myid from the ZOO_* variables, as container images do, and run with them
        #[arg(long, conflicts_with = "args")]
        from_env: bool,
    },
    /// Show the mode and the counters of running servers
    Status(status::Options),
    /// Tell by the exit code whether servers take reads and writes
    Health(status::Options),
    /// Open a shell, or run one command
    Cli(cli::Options),
    /// Measure how fast a server is
    Bench(bench::Arguments),
    /// Look at a running ensemble, and replace its members one by one
    Migrate(migrate::Options),
    /// Save the data of a running server in one file
    #[cfg(feature = "admin")]
    Backup(backup::BackupOptions),
    /// Fill the empty data directory of a server from a backup
    #[cfg(feature = "admin")]
    Restore(backup::RestoreOptions),
    /// Look at transaction logs, check and mend them, without a server
    #[command(subcommand)]
    Log(offline::LogCommand),
    /// Look at snapshots, check and compare them, without a server
    #[command(subcommand)]
    Snapshot(offline::SnapshotCommand),
    /// Print the completion script for a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write the manual pages into a directory
    #[command(hide = true)]
    Man { directory: PathBuf },
}

/// The commands that need a runtime.
enum Online {
    Server {
        is_development: bool,
        config: Box<ServerConfig>,
    },
    Status(status::Options),
    Health(status::Options),
    Cli(cli::Options),
    #[cfg(feature = "admin")]
    Backup(backup::BackupOptions),
    Bench(bench::Arguments),
    Migrate(migrate::Options),
}

const ABOUT: &str = "A coordination service that speaks the ZooKeeper protocol, its shell, and its tools";

const AFTER_HELP: &str = "\
`menagerie help server` and so on tell more. MENAGERIE_LOG filters the log, such as `debug` or `menagerie_core::server=trace`.";

const SERVER_HELP: &str = "\
Without an argument this is a development server: it listens on 127.0.0.1:2181 and keeps its data in ./menagerie-data.
With one argument, that is a zoo.cfg as Apache ZooKeeper reads it; with server.N lines this is a member of an ensemble.
With two to four, as Apache ZooKeeper too:
  menagerie server 2181 /var/lib/zookeeper 2000 60

Settings among the flags in JVMFLAGS, such as -Dzookeeper.superUser=ann, count where the file does not say otherwise.

Exit codes: 0 stopped as asked, 1 unexpected, 2 bad arguments or configuration, 3 the data directory cannot be used,
14 a port for the other members of the ensemble cannot be had.
SIGTERM and SIGINT stop it cleanly, and a second one at once.";

fn main() -> ExitCode {
    let Cli { log_format, command } = Cli::parse_from(cli::accept_single_dashes(std::env::args_os()));
    // What a server is told says where its audit log goes. The other commands speak for themselves: there only what goes wrong is logged.
    let (config, default) = match &command {
        Command::Server { from_env: true, .. } => (image::configure(), image::log_level()),
        Command::Server { args, .. } => (ServerConfig::from_args_and_flags(args, &image::jvm_flags()), "info"),
        _ => (Ok(ServerConfig::default()), "error"),
    };
    let audit = config.as_ref().ok().map(|config| &config.audit).filter(|audit| audit.enabled);
    if let Err(error) = logging::set_up(log_format, default, audit) {
        error!("{error}");
        return EXIT_CONFIGURATION.into();
    }
    let entered = match (&command, &config) {
        (Command::Cli(options), _) => options.kerberos_environment().enter(),
        (Command::Server { .. }, Ok(config)) => config.kerberos_environment().enter(),
        _ => Ok(()),
    };
    if let Err(error) = entered {
        error!(%error, "cannot start anew with the environment that Kerberos needs");
        return EXIT_UNEXPECTED.into();
    }
    let command = match command {
        // These read files and wait for nobody.
        Command::Log(command) => return offline::run_log(&command).into(),
        Command::Snapshot(command) => return offline::run_snapshot(&command).into(),
        Command::Completions { shell } => return written(print_completions(shell)),
        Command::Man { directory } => return written(clap_mangen::generate_to(Cli::command(), directory)),
        Command::Server { args, from_env } => match config {
            Ok(config) => Online::Server { is_development: args.is_empty() && !from_env, config: Box::new(config) },
            Err(error) => return failed(&error.into()).into(),
        },
        #[cfg(feature = "admin")]
        Command::Restore(options) => return backup::run_restore(&options, &image::jvm_flags()).into(),
        #[cfg(feature = "admin")]
        Command::Backup(options) => Online::Backup(options),
        Command::Status(options) => Online::Status(options),
        Command::Health(options) => Online::Health(options),
        Command::Cli(options) => Online::Cli(options),
        Command::Bench(options) => Online::Bench(options),
        Command::Migrate(options) => Online::Migrate(options),
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            error!(%error, "cannot start the threads of the runtime");
            return EXIT_UNEXPECTED.into();
        }
    };
    let code = runtime.block_on(async {
        match command {
            Online::Server { is_development, config } => serve(is_development, *config).await,
            #[cfg(feature = "admin")]
            Online::Backup(options) => backup::run_backup(options).await,
            Online::Status(options) => status::status(&options).await,
            Online::Health(options) => status::health(&options).await,
            Online::Cli(options) => cli::run(options).await,
            Online::Bench(options) => bench::run(options).await,
            Online::Migrate(options) => migrate::run(options).await,
        }
    });
    // A thread may still wait for a line of standard input, and nothing waits for it.
    runtime.shutdown_background();
    code.into()
}

async fn serve(is_development: bool, config: ServerConfig) -> u8 {
    if is_development {
        info!("no configuration given: this is a development server on 127.0.0.1:2181, its data in ./menagerie-data");
    }
    let (first, second) = match (signals(1), signals(2)) {
        (Ok(first), Ok(second)) => (first, second),
        (Err(error), _) | (_, Err(error)) => {
            error!(%error, "cannot listen for signals");
            return EXIT_UNEXPECTED;
        }
    };
    let asked_to_stop = async {
        first.await;
        notify(NotifyState::Stopping);
        info!("asked to stop; a second signal ends it at once");
    };
    let outcome = tokio::select! {
        outcome = server::run(config, || notify(NotifyState::Ready), asked_to_stop) => outcome,
        () = second => {
            // What was acknowledged is on disk.
            error!("asked again: it ends without waiting for anything");
            return EXIT_UNEXPECTED;
        }
    };
    outcome.err().map_or(0, |error| failed(&error))
}

/// Says why a server does not go on. Returns the exit code.
fn failed(error: &ServerError) -> u8 {
    error!("{error}");
    error.exit_code()
}

/// Tells systemd, where it has started this process.
fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        warn!(%error, "cannot notify the service manager at NOTIFY_SOCKET");
    }
}

fn print_completions(shell: clap_complete::Shell) -> io::Result<()> {
    // The generator panics when a write fails.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "menagerie", &mut script);
    io::stdout().write_all(&script)
}

fn written(outcome: io::Result<()>) -> ExitCode {
    outcome.inspect_err(|error| error!(%error, "cannot write")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Takes SIGTERM and SIGINT from now on, which as the first process of a container it would not hear of otherwise. What is returned completes
/// when it was asked so many times to stop.
fn signals(count: usize) -> io::Result<impl Future<Output = ()>> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    Ok(async move {
        let mut asked: Vec<Instant> = Vec::new();
        while asked.len() < count {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            if asked.last().is_none_or(|last| last.elapsed() >= ONE_REQUEST) {
                asked.push(Instant::now());
            }
        }
    })
}
