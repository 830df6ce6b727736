//! The terminal-independent core of the shell: one session, its watches and the command history.

use std::collections::VecDeque;

use menagerie_core::client::Client;

use super::command::ShellCommand;
use super::error::ShellError;
use super::execute::ShellCommandRunner;
use super::options::ShellOptions;
use super::output::{ShellOutputSettings, ShellOutputWriter, write_json};
use super::parser::{ParsedShellCommand, parse_command};
use super::style::TerminalStyle;
use super::watches::{ShellEventPrintFn, ShellWatches};
use super::{format, help, words};

/// Maximum number of commands kept in the history, both in memory and in the history file.
pub(super) const MAX_HISTORY_LEN: usize = 1000;

/// Whether the shell continues after a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShellControlFlow {
    /// Read the next command.
    Continue,
    /// Exit, because the command was `quit`.
    Quit,
}

/// How the shell formats its output, which depends on the destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShellOutputDestination {
    /// An interactive prompt. Output is formatted for a terminal, and connection state changes are printed too.
    Interactive,
    /// A terminal without a prompt, as for a one-shot command. Output is formatted for a terminal.
    Terminal,
    /// A file or a pipe. Znode data is written byte for byte.
    Raw,
}

/// A shell: a session with an ensemble, its watches and the command history.
pub struct Shell {
    options: ShellOptions,
    client: Client,
    watches: ShellWatches,
    print_event: ShellEventPrintFn,
    history: VecDeque<String>,
    /// The number of the oldest command in `history`. Commands keep their numbers when older ones are dropped.
    history_start: usize,
    /// The current znode, at which relative paths start. Empty after a `cd` has failed in a script.
    directory: String,
    mode: ShellOutputDestination,
}

impl Shell {
    /// Creates a shell whose session connects in the background. `print_event` receives asynchronous output such as
    /// watch events.
    ///
    /// # Errors
    /// Fails if the connect string or `--login` is invalid, if the password cannot be read, or if a JAAS or properties
    /// file is unreadable or invalid.
    pub fn open(
        options: ShellOptions,
        print_event: ShellEventPrintFn,
        mode: ShellOutputDestination,
    ) -> Result<Self, ShellError> {
        let client = options.connect_lazily()?;
        let watches = new_watches(&client, &print_event, mode, options.json, true);
        let (history, directory) = (VecDeque::new(), "/".to_owned());
        Ok(Self { options, client, watches, print_event, history, history_start: 0, directory, mode })
    }

    /// Returns the client of the current session. The `connect` command replaces it.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns whether a command has set a watch in the current session.
    pub(super) fn has_used_watches(&self) -> bool {
        self.watches.is_used()
    }

    /// Returns the current znode, which `cd` changes. Empty after a `cd` has failed in a script.
    pub(super) fn directory(&self) -> &str {
        &self.directory
    }

    /// Returns the prompt in the format of `zkCli.sh`: `[zk: 127.0.0.1:2181(CONNECTED) 3] `. The current znode precedes
    /// the number, unless it is the root.
    pub fn prompt(&self) -> String {
        let state = format::prompt_state(self.client.state());
        let directory = if self.directory == "/" { String::new() } else { format!("{} ", self.directory) };
        format!("[zk: {}({state}) {directory}{}] ", self.options.server, self.history_start + self.history.len())
    }

    /// Adds a line to the history and runs it.
    ///
    /// # Errors
    /// Fails if the line cannot be parsed or the command fails. The shell remains usable, but outside interactive mode
    /// a failed `connect` closes the session.
    pub async fn run_line(&mut self, line: &str, out: ShellOutputWriter<'_>) -> Result<ShellControlFlow, ShellError> {
        let words = match words::split(line) {
            Ok(words) => words,
            Err(error) => {
                self.on_invalid_line(line).await;
                return Err(ShellError::usage(error));
            }
        };
        if words.is_empty() {
            return Ok(ShellControlFlow::Continue);
        }
        if self.history.len() == MAX_HISTORY_LEN {
            self.history.pop_front();
            self.history_start += 1;
        }
        self.history.push_back(line.trim_ascii().to_owned());
        self.run_words(&words, out).await
    }

    /// Runs a command that is already split into words, without adding it to the history.
    ///
    /// # Errors
    /// Fails if the command is invalid or does not succeed.
    pub async fn run_words(
        &mut self,
        words: &[String],
        out: ShellOutputWriter<'_>,
    ) -> Result<ShellControlFlow, ShellError> {
        let result = self.parse_and_run(words, out).await;
        // Print the events that this command has triggered before the next one runs, which may be `printwatches off`.
        self.watches.flush().await;
        if result.is_err() {
            for name in self.command_names(words) {
                self.on_failed_command(&name).await;
            }
        }
        result
    }

    /// Handles a line that cannot be run because it has an unclosed quote or is not UTF-8.
    pub(super) async fn on_invalid_line(&mut self, line: &str) {
        self.on_failed_command(&first_word(line)).await;
    }

    /// Returns the name of the command in `words`, valid or not. For a `redo`, returns that of the repeated command.
    /// If the history has dropped that command, returns both `cd` and `connect`, because it may have been either.
    fn command_names(&self, words: &[String]) -> Vec<String> {
        match parse_command(words, "/").map(|parsed| parsed.command) {
            Ok(ShellCommand::Redo { number }) if number < self.history_start => {
                vec!["cd".to_owned(), "connect".to_owned()]
            }
            Ok(ShellCommand::Redo { number }) => self.history_line(number).map(first_word).into_iter().collect(),
            _ => words.first().cloned().into_iter().collect(),
        }
    }

    fn history_line(&self, number: usize) -> Option<&str> {
        self.history.get(number.checked_sub(self.history_start)?).map(String::as_str)
    }

    /// Forgets the current znode after a failed `cd` in a script, and closes the session after a failed `connect`. The
    /// script continues, and a command such as `deleteall .` must not apply to the previous znode or ensemble.
    async fn on_failed_command(&mut self, name: &str) {
        if self.mode == ShellOutputDestination::Interactive {
            return;
        }
        if name.eq_ignore_ascii_case("cd") {
            self.directory.clear();
        } else if name.eq_ignore_ascii_case("connect") {
            self.close().await;
        }
    }

    async fn parse_and_run(
        &mut self,
        words: &[String],
        out: ShellOutputWriter<'_>,
    ) -> Result<ShellControlFlow, ShellError> {
        let mut parsed = parse_command(words, &self.directory)?;
        if let ShellCommand::Redo { number } = parsed.command {
            parsed = self.redo(number, out)?;
        }
        // At the prompt, a trailing slash comes from tab completion. In a script, it may come from an unset variable,
        // as in `deleteall /jobs/$ID`, or in `cd /jobs/$ID` before `deleteall .`.
        if let Some(path) = &parsed.trimmed_path
            && (parsed.command.may_write() || matches!(parsed.command, ShellCommand::Cd { .. }))
            && self.mode != ShellOutputDestination::Interactive
        {
            return Err(ShellError::usage(format_args!(
                "{path}/ ends with a slash, so a name may be missing; remove the slash if you mean {path}"
            )));
        }
        for note in &parsed.warnings {
            note!("{note}");
        }
        if parsed.command == ShellCommand::Quit {
            return Ok(ShellControlFlow::Quit);
        }
        let format = self.output_format(parsed.json);
        self.run(&parsed.command, format, out).await?;
        Ok(ShellControlFlow::Continue)
    }

    /// Closes the session if a server is reachable, and prints any watch events that are still pending.
    pub async fn close(&mut self) {
        // If the close fails, the session expires instead, and the user cannot do anything about it.
        let _ = self.client.close().await;
        self.watches.finish().await;
    }

    fn output_format(&self, json: bool) -> ShellOutputSettings {
        let for_terminal = self.mode != ShellOutputDestination::Raw;
        let style = if for_terminal { TerminalStyle::for_stdout() } else { TerminalStyle::plain() };
        ShellOutputSettings { json: json || self.options.json, for_terminal, style }
    }

    fn redo(&self, number: usize, out: ShellOutputWriter<'_>) -> Result<ParsedShellCommand, ShellError> {
        let missing = || ShellError::usage(format_args!("redo: there is no command {number}; `history` lists them"));
        let line = self.history_line(number).ok_or_else(missing)?;
        if self.mode == ShellOutputDestination::Interactive {
            writeln!(out, "{}", redact(line))?;
        }
        match parse_command(&words::split(line).map_err(ShellError::usage)?, &self.directory)? {
            ParsedShellCommand { command: ShellCommand::Redo { .. }, .. } => {
                Err(ShellError::usage("redo: cannot repeat another redo"))
            }
            parsed => Ok(parsed),
        }
    }

    async fn run(
        &mut self,
        command: &ShellCommand,
        format: ShellOutputSettings,
        out: ShellOutputWriter<'_>,
    ) -> Result<(), ShellError> {
        match command {
            ShellCommand::Help { topic } => help::print(topic.as_deref(), out),
            ShellCommand::History => self.print_history(format, out),
            ShellCommand::Version => help::print_version(format.json, out),
            ShellCommand::PrintWatches { on: None } => {
                Ok(writeln!(out, "printwatches is {}", if self.watches.is_printing() { "on" } else { "off" })?)
            }
            ShellCommand::PrintWatches { on: Some(on) } => {
                self.watches.set_printing(*on);
                Ok(())
            }
            ShellCommand::RemoveWatches { path, kinds } => {
                match self.watches.remove(path, *kinds, self.client.state()).await {
                    0 => Err(ShellError::refused(format_args!("KeeperErrorCode = No such watcher for {path}"))),
                    _ => Ok(()),
                }
            }
            ShellCommand::Close => {
                self.close().await;
                Ok(())
            }
            // In a script, the path may be missing because a variable is unset, as in `cd $DIR` before `deleteall tmp`.
            ShellCommand::Cd { path: None } if self.mode != ShellOutputDestination::Interactive => {
                Err(ShellError::usage("cd: a script must give a path; use `cd /` if you mean the root"))
            }
            ShellCommand::Cd { path } => {
                let path = path.as_deref().unwrap_or("/");
                let stat = self.client.exists(path).await.map_err(|error| ShellError::from_call(command, error))?;
                stat.ok_or_else(|| ShellError::missing(command, self.client.unavailable_reason().as_ref()))?;
                path.clone_into(&mut self.directory);
                Ok(())
            }
            ShellCommand::Pwd if self.directory.is_empty() => {
                Err(ShellError::usage("pwd: the last `cd` failed, so there is no current znode"))
            }
            ShellCommand::Pwd if format.json => Ok(write_json(out, &serde_json::json!({ "path": self.directory }))?),
            ShellCommand::Pwd => Ok(writeln!(out, "{}", self.directory)?),
            ShellCommand::Connect { hosts } => self.reconnect(hosts.as_deref()).await,
            _ => {
                let (client, watches, options) = (&self.client, &self.watches, &self.options);
                let is_interactive = self.mode == ShellOutputDestination::Interactive;
                ShellCommandRunner { client, watches, options, format, is_interactive }.run(command, out).await?;
                if let ShellCommand::Move { from, to } = command {
                    self.follow_move(from, to);
                }
                Ok(())
            }
        }
    }

    /// Updates the current znode after a `mv`, if it was in the subtree that moved from `from` to `to`.
    fn follow_move(&mut self, from: &str, to: &str) {
        if let Some(rest) = self.directory.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with('/')) {
            self.directory = format!("{to}{rest}");
        }
    }

    fn print_history(&self, format: ShellOutputSettings, out: ShellOutputWriter<'_>) -> Result<(), ShellError> {
        // Print the last 11 commands, as `zkCli.sh` does.
        let first = self.history.len().saturating_sub(11);
        for (number, line) in (self.history_start..).zip(&self.history).skip(first) {
            let line = redact(line);
            if format.json {
                write_json(out, &serde_json::json!({ "number": number, "command": line }))?;
                continue;
            }
            writeln!(out, "{number} - {line}")?;
        }
        Ok(())
    }

    async fn reconnect(&mut self, hosts: Option<&str>) -> Result<(), ShellError> {
        let mut options = self.options.clone();
        if let Some(hosts) = hosts {
            hosts.clone_into(&mut options.server);
        }
        let client = options.connect_lazily()?;
        self.close().await;
        let is_printing = self.watches.is_printing();
        self.watches = new_watches(&client, &self.print_event, self.mode, options.json, is_printing);
        self.client = client;
        if hosts.is_some() {
            "/".clone_into(&mut self.directory);
        }
        self.options = options;
        Ok(())
    }
}

/// Returns the first word of `line`, valid or not, or an empty string if there is none.
fn first_word(line: &str) -> String {
    words::split_partial(line).into_iter().next().map_or_default(|word| word.text)
}

/// Returns whether `line` is an `addauth` command, whose arguments must be neither printed nor saved.
pub(super) fn has_credentials(line: &str) -> bool {
    words::split_partial(line).first().is_some_and(|word| word.text.to_ascii_lowercase().starts_with("addauth"))
}

/// Returns a history entry in the form in which it may be printed.
fn redact(line: &str) -> &str {
    if has_credentials(line) { "addauth ***" } else { line }
}

fn new_watches(
    client: &Client,
    print_event: &ShellEventPrintFn,
    mode: ShellOutputDestination,
    json: bool,
    is_printing: bool,
) -> ShellWatches {
    let mut watches = ShellWatches::new(print_event.clone(), json);
    watches.set_printing(is_printing);
    if mode == ShellOutputDestination::Interactive {
        watches.add_states(client.states());
    }
    watches
}
