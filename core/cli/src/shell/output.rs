//! Output settings for a command, and the writer that commands print to.

use std::io::Write;

use serde::Serialize;

use super::style::TerminalStyle;

/// The output settings of one command.
#[derive(Debug, Clone, Copy)]
pub(super) struct ShellOutputSettings {
    /// Whether to print JSON, one value per line.
    pub(super) json: bool,
    /// Whether the output goes to a terminal. If so, control characters are escaped and human-readable layouts are
    /// used.
    pub(super) for_terminal: bool,
    pub(super) style: TerminalStyle,
}

/// Writes a value as one line of JSON, in a single call so that a watch event cannot be printed in the middle of it.
pub(super) fn write_json(out: ShellOutputWriter<'_>, value: &impl Serialize) -> std::io::Result<()> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    out.write_all(&line)
}

/// The writer that commands print to.
pub type ShellOutputWriter<'a> = &'a mut (dyn Write + Send);
