//! The interactive shell: line editing, completion, a history file, and watch events printed above the prompt.
//!
//! Line editing blocks, so this code runs on a blocking thread. The session runs on the tokio runtime.

use std::env;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Editor, ExternalPrinter};
use tokio::runtime::Handle;

use super::complete::ShellCompleter;
use super::connect::report_outages;
use super::error::ShellError;
use super::interpreter::{MAX_HISTORY_LEN, Shell, ShellControlFlow, ShellOutputDestination, has_credentials};
use super::options::ShellOptions;
use super::parser::parse_command;
use super::prompt_printer::ShellBackgroundPrinter;
use super::style::TerminalStyle;
use super::words;

/// Reads and runs commands until `quit` or the end of input.
///
/// # Errors
/// Fails if the connection options are invalid or the terminal cannot be used.
pub(super) fn run(options: ShellOptions, style: TerminalStyle, runtime: &Handle) -> Result<(), ShellError> {
    let terminal = |error: ReadlineError| ShellError::usage(format_args!("cannot use the terminal: {error}"));
    let config = Config::builder().completion_type(CompletionType::List).auto_add_history(false);
    let config = config.max_history_size(MAX_HISTORY_LEN).map_err(terminal)?.build();
    let mut editor: Editor<ShellCompleter, FileHistory> = Editor::with_config(config).map_err(terminal)?;
    // A terminal without cursor control, such as `TERM=dumb`, cannot print above the prompt.
    let mut external = editor.create_external_printer().ok();
    // Printing events is best effort.
    let printer = ShellBackgroundPrinter::start(move |text| match &mut external {
        Some(external) => drop(external.print(text)),
        None => drop(std::io::stdout().write_all(text.as_bytes())),
    });
    let printer = printer.map_err(|error| terminal(error.into()))?;
    let send = printer.sender();
    let print_event = Arc::new(move |text: String| send(style.event(&text)));
    let _entered = runtime.enter();
    let mut shell = Shell::open(options, print_event, ShellOutputDestination::Interactive)?;
    let history = history_file();
    if let Some(file) = &history {
        // The history file does not exist on the first run.
        let _ = editor.load_history(file);
    }
    greet(&shell, style, runtime);
    let mut skips_line = false;
    let result = loop {
        let (client, directory) = (shell.client().clone(), shell.directory().to_owned());
        editor.set_helper(Some(ShellCompleter { client, directory, runtime: runtime.clone() }));
        match (std::mem::take(&mut skips_line), editor.readline(&shell.prompt())) {
            (false, Ok(line)) => {
                add_to_history(&mut editor, &line);
                if run_line(&mut shell, &line, style, runtime) == ShellControlFlow::Quit {
                    break Ok(());
                }
            }
            // Ctrl-C discards the current line, as in other shells.
            (_, Err(ReadlineError::Interrupted)) | (true, Ok(_)) => {}
            (_, Err(ReadlineError::Eof)) => break Ok(()),
            // The editor stops at the invalid byte. The rest of the line must not run as a command of its own.
            (_, Err(ReadlineError::Io(error))) if error.kind() == std::io::ErrorKind::InvalidData => {
                note!("the input is not UTF-8, so it is ignored: check the terminal's encoding, and press Enter");
                skips_line = true;
            }
            (_, Err(error)) => break Err(terminal(error)),
        }
    };
    if let Some(file) = &history {
        save(&mut editor, file);
    }
    runtime.block_on(shell.close());
    result
}

fn greet(shell: &Shell, style: TerminalStyle, runtime: &Handle) {
    let connect_timeout = std::time::Duration::from_secs(2);
    let mut states = shell.client().states();
    println!("Menagerie shell. `help` lists the commands, Tab completes, Ctrl-D exits.");
    let connected = runtime.block_on(async {
        tokio::time::timeout(connect_timeout, states.wait_for(menagerie_core::client::SessionState::is_connected))
            .await
            .is_ok()
    });
    if !connected {
        let reason = shell.client().unavailable_reason().map_or_default(|reason| reason.to_string());
        println!("{}", style.dim(&format!("{reason}\n  commands will wait for a server; press Ctrl-C to cancel one")));
    }
}

/// Runs one line. Ctrl-C cancels the command.
fn run_line(shell: &mut Shell, line: &str, style: TerminalStyle, runtime: &Handle) -> ShellControlFlow {
    let mut out = std::io::stdout();
    let client = shell.client().clone();
    let outcome = runtime.block_on(async {
        tokio::select! {
            biased;
            // Poll this branch first, so that the signal handler is installed before the command runs. Some commands,
            // such as `import`, block the thread.
            Ok(()) = tokio::signal::ctrl_c() => None,
            outcome = shell.run_line(line, &mut out) => Some(outcome),
            failure = report_outages(&client, |message| note!("{}", style.dim(message))) => Some(Err(failure)),
        }
    });
    let _ = out.flush();
    match outcome {
        Some(Ok(flow)) => flow,
        Some(Err(failure)) => {
            note!("{}", style.failure(&failure));
            ShellControlFlow::Continue
        }
        None => {
            let parsed = words::split(line).ok().and_then(|words| parse_command(&words, "/").ok());
            let is_write = parsed.is_none_or(|parsed| parsed.command.may_write());
            let rest = if is_write { "; a write that was already sent may still be applied" } else { "" };
            note!("{}", style.dim(&format!("cancelled{rest}")));
            ShellControlFlow::Continue
        }
    }
}

/// Adds a line to the history, except for `addauth`, whose password must not reach the history file.
fn add_to_history(editor: &mut Editor<ShellCompleter, FileHistory>, line: &str) {
    if !line.trim().is_empty() && !has_credentials(line) {
        let _ = editor.add_history_entry(line);
    }
}

/// Returns the path of the history file: `MENAGERIE_HISTORY`, or a file in the XDG state directory. `None` disables the
/// file.
fn history_file() -> Option<PathBuf> {
    if let Some(file) = env::var_os("MENAGERIE_HISTORY") {
        return (!file.is_empty()).then(|| file.into());
    }
    let state = env::var_os("XDG_STATE_HOME").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let state = state.or_else(|| env::home_dir().map(|home| home.join(".local/state")))?;
    Some(state.join("menagerie").join("history"))
}

#[allow(clippy::disallowed_methods, reason = "writes the user's history file, not server storage")]
fn save(editor: &mut Editor<ShellCompleter, FileHistory>, file: &std::path::Path) {
    let directory = file.parent().map_or(Ok(()), std::fs::create_dir_all);
    let saved = directory.map_err(ReadlineError::from).and_then(|()| editor.append_history(file));
    if let Err(error) = saved {
        note!("cannot save the history to {}: {error}", file.display());
    }
}
