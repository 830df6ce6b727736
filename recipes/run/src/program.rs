//! Parses the command line, connects, and dispatches to a subcommand.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, Subcommand};
use futures_util::FutureExt;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use crate::error::{MenagerieRunCliError, SubcommandResult};
use crate::session::{ConnectCliOptions, SyncHeartbeatSession};
use crate::signals::ForwardedSignals;
use crate::stderr::{self, QueuedStderrWriter};
use crate::{cron, lock, register, tasks, watch, watchdog, worker};

const LOG_VARIABLE: &str = "MENAGERIE_LOG";

const ABOUT: &str = "Run a command under a lock, as a leader, on a schedule or as a worker, on Menagerie or ZooKeeper";

const AFTER_HELP: &str = "\
Examples:
  menagerie-run lock /locks/backup --no-wait -- ./backup.sh
  menagerie-run leader /elections/mailer -- ./mailer
  menagerie-run cron /schedules/report '30 2 * * *' -- ./report.sh
  menagerie-run master --root /jobs
  menagerie-run worker resize --root /jobs -- convert - -resize 64x64 -
  menagerie-run submit resize --root /jobs --wait < large.png > small.png

The command to run follows `--`, and is not passed to a shell.
Under lock, leader, cron and watch, it gets the PATH argument in MENAGERIE_PATH.
A DURATION is a number of seconds, or a number and ms, s, m, h or d. MENAGERIE_LOG sets the log level, such as debug.

Exit codes: that of the command, or 128 plus the signal that ended it. Otherwise:
  1    a task failed, was cancelled or was not found
  122  no server is reachable
  123  the lock was lost
  124  the lock was not acquired
  125  bad arguments, or another failure of menagerie-run
  126  the command cannot be executed
  127  the command was not found";

const HOLDER_HELP: &str = "\
The command runs in its own process group, with the fencing token in MENAGERIE_TOKEN. If the servers do not confirm \
the session for half of its timeout, the group gets SIGTERM, and SIGKILL before the session can expire. The group is \
also killed when the command exits or menagerie-run dies. Signals are forwarded.";

const CRON_HELP: &str = "\
Keep this running on every host, with the same PATH and EXPR. A tick is one scheduled time. After an outage, the \
latest missed tick runs at once, unless --starting-deadline has passed.

The environment has the tick's time in MENAGERIE_TICK and the fencing token in MENAGERIE_TOKEN. The command is stopped \
as under `lock` if the session is in doubt. `menagerie cli recipes PATH` shows the last runs.";

const WORKER_HELP: &str = "\
The command reads the task's input from standard input, and its standard output is the result. Exit code 65 fails the \
task permanently, and any other nonzero code fails one attempt. The environment has MENAGERIE_TASK, MENAGERIE_ATTEMPT \
and the fencing token MENAGERIE_TOKEN. A worker gets tasks only while `menagerie-run master` runs with the same \
--root.";

const SUBMIT_HELP: &str = "\
A task waits until `menagerie-run master` and a `menagerie-run worker` for its KIND run with the same --root.";

const REQUEUE_HELP: &str = "\
A dead letter is the saved input of a failed task; `menagerie-run tasks --dead` lists them. A cancelled task has none.
Without --acl, the new task gets the dead letter's ACL. Copying digest entries needs admin permission on the dead \
letter. Without that permission, the command fails rather than expose a protected input.";

const WATCH_HELP: &str = "\
The command reads the znode's data from standard input. MENAGERIE_VERSION is the znode's version, or empty if it does \
not exist. Changes during a run cause one more run.";

#[derive(Parser)]
#[command(name = "menagerie-run", bin_name = "menagerie-run", version, about = ABOUT, after_help = AFTER_HELP)]
#[command(arg_required_else_help = false)]
struct Cli {
    #[command(flatten)]
    connect: ConnectCliOptions,
    #[command(subcommand)]
    command: CliCommand,
}

#[derive(Subcommand)]
enum CliCommand {
    #[command(flatten)]
    Service(SignalHandlingSubcommand),
    #[command(flatten)]
    Task(TaskSubcommand),
    /// Print the completion script for a shell
    Completions {
        /// Shell to generate the script for
        shell: clap_complete::Shell,
    },
    /// Write the manual pages into a directory
    #[command(hide = true)]
    Man { directory: PathBuf },
}

// The subcommands that run a command or a master. They install signal handlers, so that they can stop cleanly.
#[derive(Subcommand)]
enum SignalHandlingSubcommand {
    /// Run a command once, while holding a lock
    #[command(after_help = HOLDER_HELP)]
    Lock(lock::LockCliOptions),
    /// Run a command whenever this process is the leader, until the command exits
    #[command(after_help = HOLDER_HELP)]
    Leader(lock::RunAsLeaderCliOptions),
    /// Run a command on a schedule, on one of the processes that share it
    #[command(after_help = CRON_HELP)]
    Cron(cron::CronCliOptions),
    /// Run a command, and list it in service discovery
    Register(register::RegisterServiceCliOptions),
    /// Run a command now, and after each change of a znode
    #[command(after_help = WATCH_HELP)]
    Watch(watch::RunOnChangeCliOptions),
    /// Assign tasks to workers; one of the running masters is active
    Master(tasks::MasterWorkerRootCliOptions),
    /// Run a command for each task of one kind
    #[command(after_help = WORKER_HELP)]
    Worker(worker::TaskWorkerCliOptions),
}

#[derive(Subcommand)]
enum TaskSubcommand {
    /// Submit the standard input as a task, and print the task's name
    #[command(after_help = SUBMIT_HELP)]
    Submit(tasks::SubmitTaskCliOptions),
    /// Wait for tasks, print their outputs, and delete them
    Result(tasks::TaskSelectionCliOptions),
    /// List the tasks: name, kind and state
    Tasks(tasks::ListTasksCliOptions),
    /// Cancel tasks, and stop their running commands
    Cancel(tasks::TaskSelectionCliOptions),
    /// Submit failed tasks again, and print the names of the new tasks
    #[command(after_help = REQUEUE_HELP)]
    Requeue(tasks::TaskSelectionCliOptions),
}

/// Parses the command line, runs the subcommand, and returns the exit code of the process.
pub fn run() -> ExitCode {
    let code = try_run().unwrap_or_else(|error| {
        if !matches!(error, MenagerieRunCliError::Interrupted(_)) {
            note!("{error}");
        }
        error.exit_code()
    });
    stderr::flush();
    code.into()
}

fn try_run() -> SubcommandResult {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(MenagerieRunCliError::io("start the async runtime"))?;
    if std::env::args_os().nth(1).is_some_and(|argument| argument == watchdog::ARGUMENT) {
        let _context = runtime.enter();
        return watchdog::run();
    }
    let Cli { connect, command } = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() => return Err(usage_error(&error)),
        Err(help) => help.exit(),
    };
    connect
        .kerberos_environment()
        .ensure_set()
        .map_err(MenagerieRunCliError::io("restart with the Kerberos environment"))?;
    if matches!(command, CliCommand::Service(_)) {
        stderr::start_queueing();
    }
    if let Some(filter) = filter_from_environment() {
        start_logging(filter);
    }
    let outcome = match command {
        CliCommand::Service(command) => runtime.block_on(Box::pin(run_service(&command, &connect))),
        CliCommand::Task(command) => runtime.block_on(Box::pin(run_task_command(&command, &connect))),
        CliCommand::Completions { shell } => {
            // Generate into a buffer, because `clap_complete` panics if a write fails.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "menagerie-run", &mut script);
            tasks::print(&script).map(|()| 0)
        }
        CliCommand::Man { directory } => clap_mangen::generate_to(Cli::command(), directory)
            .map(|()| 0)
            .map_err(MenagerieRunCliError::io("write the manual")),
    };
    // Do not wait for blocking threads: one may still be resolving a host name.
    runtime.shutdown_background();
    outcome
}

async fn run_service(command: &SignalHandlingSubcommand, connect: &ConnectCliOptions) -> SubcommandResult {
    let mut signals = ForwardedSignals::install()?;
    let outcome = Box::pin(connect_and_serve(command, connect, &mut signals)).await;
    signals.reraise_sigint(outcome.as_ref().map_or_else(MenagerieRunCliError::exit_code, |code| *code));
    outcome
}

async fn connect_and_serve(
    command: &SignalHandlingSubcommand,
    connect: &ConnectCliOptions,
    signals: &mut ForwardedSignals,
) -> SubcommandResult {
    // These subcommands may not start their command for days, so report a mistyped one now.
    match command {
        SignalHandlingSubcommand::Lock(options) => options.command.check_executable()?,
        SignalHandlingSubcommand::Leader(options) => options.command.check_executable()?,
        SignalHandlingSubcommand::Cron(options) => options.command.check_executable()?,
        SignalHandlingSubcommand::Worker(options) => options.command.check_executable()?,
        _ => {}
    }
    let session: &SyncHeartbeatSession = &signals.unless_interrupted(connect.connect()).await??;
    // `lock` logs nothing by default: it shares standard error with a short command, and reports each failure itself.
    if !matches!(command, SignalHandlingSubcommand::Lock(_)) {
        start_logging(Targets::new().with_default(LevelFilter::WARN));
    }
    let outcome = match command {
        SignalHandlingSubcommand::Lock(options) => lock::lock(options, session, signals).boxed_local(),
        SignalHandlingSubcommand::Leader(options) => lock::leader(options, session, signals).boxed_local(),
        SignalHandlingSubcommand::Cron(options) => cron::cron(options, session, signals).boxed_local(),
        SignalHandlingSubcommand::Register(options) => register::register(options, session, signals).boxed_local(),
        SignalHandlingSubcommand::Watch(options) => watch::watch(options, session, signals).boxed_local(),
        SignalHandlingSubcommand::Master(options) => worker::master(options, session, signals).boxed_local(),
        SignalHandlingSubcommand::Worker(options) => worker::worker(options, session, signals).boxed_local(),
    }
    .await;
    session.close().await;
    outcome
}

async fn run_task_command(command: &TaskSubcommand, connect: &ConnectCliOptions) -> SubcommandResult {
    let session = connect.connect().await?;
    start_logging(Targets::new().with_default(LevelFilter::WARN));
    let client = &session.client;
    let outcome = match command {
        TaskSubcommand::Submit(options) => tasks::submit(options, client).boxed_local(),
        TaskSubcommand::Result(options) => tasks::result(options, client).boxed_local(),
        TaskSubcommand::Tasks(options) => tasks::list(options, client).boxed_local(),
        TaskSubcommand::Cancel(options) => tasks::cancel(options, client).boxed_local(),
        TaskSubcommand::Requeue(options) => tasks::requeue(options, client).boxed_local(),
    }
    .await;
    session.close().await;
    outcome
}

/// Logs to standard error. Only the first call has an effect.
fn start_logging(filter: Targets) {
    let layer = tracing_subscriber::fmt::layer().with_writer(|| QueuedStderrWriter).with_ansi(false);
    let _ = tracing_subscriber::registry().with(layer).with(filter).try_init();
}

/// Parses `MENAGERIE_LOG` as a list of levels and `target=level` pairs. Reports an invalid value, and ignores it.
fn filter_from_environment() -> Option<Targets> {
    let text = std::env::var(LOG_VARIABLE).ok().filter(|text| !text.trim().is_empty())?;
    // `Targets` reads an empty item as the level `error`, and a span filter or a misspelled level as a target's name.
    let items: Vec<_> = text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect();
    let is_valid = |item: &&str| !item.contains('[') && (item.contains('=') || item.parse::<LevelFilter>().is_ok());
    let filter = items.join(",").parse().ok().filter(|_| items.iter().all(is_valid));
    if filter.is_none() {
        note!("ignoring the invalid {LOG_VARIABLE}={text}; use a list such as warn,menagerie_recipes=debug");
    }
    filter
}

/// Shortens clap's message to its first paragraph and one hint, on one line.
fn usage_error(error: &clap::Error) -> MenagerieRunCliError {
    let text = error.to_string();
    let lines: Vec<&str> = text.lines().map(str::trim).take_while(|line| !line.is_empty()).collect();
    let mut tips = text.lines().filter_map(|line| line.trim().strip_prefix("tip: "));
    let lacks_separator = error.kind() == ErrorKind::UnknownArgument
        && text.contains("-- <COMMAND>")
        && !std::env::args_os().any(|argument| argument == "--");
    let hint = match tips.find(|tip| tip.contains("similar")) {
        Some(tip) => tip,
        None if lacks_separator => "put `--` before the command",
        None => "see --help",
    };
    MenagerieRunCliError::Usage(format!("{}; {hint}", lines.join(" ").trim_start_matches("error: ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a command line, and returns the kind of its error if it is rejected.
    fn error_kind<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Option<ErrorKind> {
        Cli::try_parse_from(arguments).err().map(|error| error.kind())
    }

    #[test]
    fn command_line_definition_is_consistent() {
        Cli::command().debug_assert();
    }

    /// Regression test: `register` rejected an invalid name only after it had started its command, and `cancel` and
    /// `requeue` only after they had changed the preceding tasks.
    #[test]
    fn invalid_znode_names_are_usage_errors() {
        for line in [
            "run register NAME --port 1 -- true",
            "run register web --id NAME --port 1 -- true",
            "run cancel task-1 NAME",
            "run requeue task-1 NAME",
            "run result task-1 NAME",
        ] {
            let error = |name: &str| error_kind(line.replace("NAME", name).split(' '));
            for name in ["a/b", "/a", "", ".", "..", "a\u{1}"] {
                assert_eq!(error(name), Some(ErrorKind::ValueValidation), "{line} with {name:?}");
            }
            assert_eq!(error("web-1.example:80"), None, "{line}");
        }
    }

    /// Regression test: `submit` consumed its whole standard input before it rejected an invalid kind or key.
    #[test]
    fn invalid_task_kinds_and_keys_are_usage_errors() {
        let error = |kind: &str, key: &str| error_kind(["run", "submit", kind, "--key", key]);
        for kind in ["", "..", "a/b", "a b", "a,b", "a=b"] {
            assert_eq!(error(kind, "key"), Some(ErrorKind::ValueValidation), "{kind:?}");
            assert_eq!(error_kind(["run", "worker", kind, "--", "true"]), Some(ErrorKind::ValueValidation), "{kind:?}");
        }
        for length in [0, 257] {
            assert_eq!(error("resize", &"k".repeat(length)), Some(ErrorKind::ValueValidation), "{length}");
        }
        assert_eq!(error("resize", &"a/ =".repeat(64)), None);
    }

    /// Regression test: `worker` rejected an invalid `--name` only after it had connected.
    #[test]
    fn invalid_worker_names_are_usage_errors() {
        let error = |name: &str| error_kind(["run", "worker", "k", "--name", name, "--", "true"]);
        for name in ["", "..", "a/b", "a b", "a,b", "a=b"] {
            assert_eq!(error(name), Some(ErrorKind::ValueValidation), "{name:?}");
        }
        assert_eq!(error("web-1.example:80"), None);
    }

    /// Regression test: zero was accepted where it cannot work. For example, `cron --timeout 0` stopped every run at
    /// once.
    #[test]
    fn zero_is_accepted_only_where_it_has_a_meaning() {
        let error = |line: &str| Cli::try_parse_from(line.split(' ')).err().map(|error| error.to_string());
        for line in [
            "run cron /x @daily --timeout 0 -- true",
            "run cron /x @daily --starting-deadline 0s -- true",
            "run submit k --timeout 0ms",
            "run submit k --max-attempts 0",
            "run register s --port 0 -- true",
            "run tasks --session-timeout 0",
            "run tasks --connect-timeout 0",
        ] {
            assert!(error(line).is_some_and(|message| message.contains("expected a")), "{line}");
        }
        for line in [
            "run lock /x --timeout 0 -- true",
            "run submit k --delay 0",
            "run register s --port 1 --drain 0 -- true",
            "run worker k --grace-period 0 -- true",
        ] {
            assert_eq!(error(line), None, "{line}");
        }
    }
}
