//! The `menagerie cli` shell, as a library so that it can be tested. It accepts the commands of ZooKeeper's `zkCli.sh`,
//! and produces the same output wherever scripts may parse it.
//!
//! A line from the terminal or a pipe goes to a `Shell`, which splits it into words, parses them into a `ShellCommand`,
//! and runs that against the client. Watch events are printed asynchronously through a `ShellEventPrintFn`.
//!
//! The shell uses only the client and does not depend on server code.

mod args;
mod catalogue;
mod command;
mod complete;
mod connect;
mod contents;
mod error;
mod execute;
mod find;
mod format;
mod help;
mod interpreter;
mod json;
mod lines;
mod login;
mod options;
mod output;
mod parser;
mod progress;
mod prompt_printer;
mod quota;
mod record;
mod style;
mod terminal;
mod watches;
mod words;

use std::io::{IsTerminal, Write};
use std::sync::Arc;

use tokio::io::{BufReader, Stdin};
use tokio::runtime::Handle;

use command::ShellCommand;
use connect::{SERVER_OPTION, wait_for_expiry, wait_for_outage, wait_for_session};
use lines::{LineReader, ReadLineError};
use parser::parse_command;
use style::TerminalStyle;

pub use error::{ShellError, exit_code};
pub use interpreter::{Shell, ShellControlFlow, ShellOutputDestination};
pub use login::PasswordLoginOptions;
pub use options::{ShellOptions, accept_single_dashes};
pub use output::ShellOutputWriter;
pub use watches::ShellEventPrintFn;

/// Runs `menagerie cli` and returns the process exit code (see [`exit_code`]).
///
/// Runs the command in `options` if there is one. Otherwise it starts an interactive shell on a terminal, or reads
/// commands from standard input. Errors are printed to standard error.
///
/// # Cancel safety
/// Dropping the future closes the session in the background, and a write that was already sent may still be applied.
/// An interactive shell keeps running, because it has its own thread.
pub async fn run(options: ShellOptions) -> u8 {
    let style = TerminalStyle::for_stderr();
    let outcome = if !options.command.is_empty() {
        run_one(options).await
    } else if std::io::stdin().is_terminal() && std::io::stdout().is_terminal() {
        run_terminal(options, style).await
    } else {
        run_pipe(options, style).await
    };
    match outcome {
        Ok(code) => code,
        Err(failure) if failure.is_broken_pipe() => exit_code::OK,
        Err(failure) => {
            note!("{}", style.failure(&failure));
            failure.exit_code()
        }
    }
}

/// Checks the syntax of a command line without running it.
///
/// # Errors
/// The usage error that the shell would print for this line.
pub fn check_syntax(line: &str) -> Result<(), ShellError> {
    let words = words::split(line).map_err(ShellError::usage)?;
    if !words.is_empty() {
        parse_command(&words, "/")?;
    }
    Ok(())
}

async fn run_one(options: ShellOptions) -> Result<u8, ShellError> {
    let mut out = std::io::stdout();
    // Parse first, so that usage errors and local commands need no connection.
    let parsed = parse_command(&options.command, "/")?;
    match parsed.command {
        ShellCommand::Help { topic } => help::print(topic.as_deref(), &mut out)?,
        ShellCommand::Version => help::print_version(options.json || parsed.json, &mut out)?,
        // These commands are no-ops in one-shot mode, which has no history, watches or open session.
        ShellCommand::History | ShellCommand::PrintWatches { .. } | ShellCommand::Close | ShellCommand::Quit => {}
        _ => run_one_on_server(options, &mut out).await?,
    }
    out.flush()?;
    Ok(exit_code::OK)
}

async fn run_one_on_server(options: ShellOptions, out: ShellOutputWriter<'_>) -> Result<(), ShellError> {
    let words = options.command.clone();
    let mut shell = open_non_interactive(options.clone())?;
    wait_for_session(shell.client(), &options, SERVER_OPTION).await?;
    let client = shell.client().clone();
    let outcome = tokio::select! {
        outcome = shell.run_words(&words, out) => outcome.map(|_| ()),
        failure = wait_for_outage(&client, &options, SERVER_OPTION) => Err(failure),
    };
    shell.close().await;
    outcome
}

async fn run_terminal(options: ShellOptions, style: TerminalStyle) -> Result<u8, ShellError> {
    let runtime = Handle::current();
    let shell = tokio::task::spawn_blocking(move || terminal::run(options, style, &runtime));
    shell.await.map_err(ShellError::usage)?.map(|()| exit_code::OK)
}

async fn run_pipe(options: ShellOptions, style: TerminalStyle) -> Result<u8, ShellError> {
    let mut shell = open_non_interactive(options.clone())?;
    wait_for_session(shell.client(), &options, SERVER_OPTION).await?;
    let code = run_lines(&mut shell, &options, style).await;
    shell.close().await;
    Ok(code)
}

/// How long a script whose output pipe is closed waits for its next command or for the end of its input.
const LOOKAHEAD_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// Runs the commands on standard input, and returns the exit code of the last one that failed, or 0 if none did.
///
/// As in `zkCli.sh`, a failed command does not stop the script. Without `--waitforconnection`, the remaining commands
/// are skipped if no server is reachable for a session timeout, because no user is present to cancel the wait.
///
/// A closed output pipe also ends the script, which is a failure if any command is skipped.
async fn run_lines(shell: &mut Shell, options: &ShellOptions, style: TerminalStyle) -> u8 {
    let mut out = std::io::stdout();
    let mut lines = LineReader::new(BufReader::new(tokio::io::stdin()));
    let (mut code, mut reported_session) = (exit_code::OK, None);
    loop {
        // Fetch the client on every iteration, because `connect` replaces it.
        let client = shell.client().clone();
        let run_next = async {
            // No command would report the end of the watches while the script only waits for their events.
            let must_report = shell.has_used_watches() && reported_session != Some(client.session_id());
            let line = tokio::select! {
                biased;
                failure = wait_for_expiry(&client), if must_report => {
                    reported_session = Some(client.session_id());
                    return Err(failure);
                }
                line = lines.next() => line,
            };
            match line {
                Some(line) => run_line(shell, line, &mut out).await,
                None => Ok(ShellControlFlow::Quit),
            }
        };
        let done = tokio::select! {
            done = run_next => done,
            failure = wait_for_outage(&client, options, SERVER_OPTION) => {
                note!("{}", style.failure(&failure));
                return failure.exit_code();
            }
        };
        match done {
            Ok(ShellControlFlow::Continue) => {}
            Ok(ShellControlFlow::Quit) => break,
            Err(failure) if failure.is_broken_pipe() => {
                // Stop the script, and report a failure if that skips any command. If standard input is still open
                // after the timeout, assume that more commands would have followed.
                if tokio::time::timeout(LOOKAHEAD_TIMEOUT, has_more_commands(&mut lines)).await.unwrap_or(true) {
                    let failure = ShellError::refused("the output pipe is closed; skipping the rest of the script");
                    note!("{}", style.failure(&failure));
                    code = failure.exit_code();
                }
                break;
            }
            Err(failure) => {
                note!("{}", style.failure(&failure));
                code = failure.exit_code();
            }
        }
    }
    code
}

/// Reads up to the next command, valid or not, and returns whether there is one other than `quit`.
async fn has_more_commands(lines: &mut LineReader<BufReader<Stdin>>) -> bool {
    while let Some(line) = lines.next().await {
        let Some(words) = line.ok().and_then(|line| words::split(&line).ok()) else { return true };
        if !words.is_empty() {
            return !parse_command(&words, "/").is_ok_and(|parsed| parsed.command == ShellCommand::Quit);
        }
    }
    false
}

async fn run_line(
    shell: &mut Shell,
    line: Result<String, ReadLineError>,
    out: ShellOutputWriter<'_>,
) -> Result<ShellControlFlow, ShellError> {
    let line = match line {
        Ok(line) => line,
        Err(ReadLineError { text, error }) => {
            shell.on_invalid_line(&text).await;
            return Err(error);
        }
    };
    let flow = shell.run_line(&line, out).await?;
    out.flush()?;
    Ok(flow)
}

/// Opens a shell for one-shot or piped use. Watch events go to standard output. Connection state changes are not
/// printed, because the affected commands report them.
fn open_non_interactive(options: ShellOptions) -> Result<Shell, ShellError> {
    let mode =
        if std::io::stdout().is_terminal() { ShellOutputDestination::Terminal } else { ShellOutputDestination::Raw };
    let print_event = |text: String| {
        // If the pipe is closed, the next command's write detects it.
        let _ = std::io::stdout().write_all(text.as_bytes());
    };
    Shell::open(options, Arc::new(print_event), mode)
}
