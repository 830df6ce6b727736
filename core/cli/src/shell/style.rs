//! ANSI colours for terminal output.

use std::env;
use std::fmt::Display;
use std::io::IsTerminal;

use anstyle::AnsiColor::{Blue, Cyan, Green, Red, Yellow};

use super::error::ShellError;

/// Applies colours to text, or leaves it plain if colours are disabled.
#[derive(Debug, Clone, Copy)]
pub(super) struct TerminalStyle {
    colours: bool,
}

impl TerminalStyle {
    /// Enables colours if standard error is a terminal, unless `NO_COLOR` is set or `TERM` is `dumb`.
    pub(super) fn for_stderr() -> Self {
        Self::of(&std::io::stderr())
    }

    /// Enables colours if standard output is a terminal, unless `NO_COLOR` is set or `TERM` is `dumb`.
    pub(super) fn for_stdout() -> Self {
        Self::of(&std::io::stdout())
    }

    /// Returns a style without colours.
    pub(super) const fn plain() -> Self {
        Self { colours: false }
    }

    fn of(stream: &impl IsTerminal) -> Self {
        let no_color = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let dumb = env::var_os("TERM").is_some_and(|term| term == "dumb");
        Self { colours: stream.is_terminal() && !no_color && !dumb }
    }

    /// Formats an error with a red `error:` prefix.
    pub(super) fn failure(self, failure: &ShellError) -> String {
        format!("{} {failure}", self.paint(Red.on_default().bold(), "error:"))
    }

    /// Dims secondary text.
    pub(super) fn dim(self, text: &str) -> String {
        self.paint(anstyle::Style::new().dimmed(), text)
    }

    /// Colours a watch event.
    pub(super) fn event(self, text: &str) -> String {
        self.paint(Cyan.on_default(), text)
    }

    /// Colours the name of an ephemeral znode.
    pub(super) fn ephemeral(self, name: &str) -> String {
        self.paint(Yellow.on_default(), name)
    }

    /// Colours the name of a znode that has children.
    pub(super) fn parent(self, name: &str) -> String {
        self.paint(Blue.on_default().bold(), name)
    }

    /// Formats a line of `diff` in the colour of its sign.
    pub(super) fn difference(self, sign: char, path: &str) -> String {
        let colour = match sign {
            '-' => Red,
            '+' => Green,
            _ => Yellow,
        };
        self.paint(colour.on_default(), format_args!("{sign} {path}"))
    }

    fn paint(self, style: anstyle::Style, text: impl Display) -> String {
        let text = text.to_string();
        if self.colours && !text.is_empty() { format!("{style}{text}{style:#}") } else { text }
    }
}
