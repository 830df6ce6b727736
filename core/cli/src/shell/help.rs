//! The output of the `help` and `version` commands.

use super::catalogue::{commands, find};
use super::error::ShellError;
use super::output::{ShellOutputWriter, write_json};

/// Prints the help for one command, or lists all commands if `topic` is `None`.
pub(super) fn print(topic: Option<&str>, out: ShellOutputWriter<'_>) -> Result<(), ShellError> {
    let Some(topic) = topic else { return Ok(out.write_all(list().as_bytes())?) };
    let Some(spec) = find(topic) else {
        return Err(ShellError::usage(format_args!("help: unknown command `{topic}`; `help` lists the commands")));
    };
    writeln!(out, "{}", format!("{} {}", spec.name, spec.usage()).trim_end())?;
    writeln!(out, "  {}", spec.summary)?;
    let width = spec.flags.iter().map(|flag| flag.with_dashes().len()).max().unwrap_or(0);
    for flag in spec.flags {
        writeln!(out, "  {:<width$}  {}", flag.with_dashes(), flag.note)?;
    }
    if !spec.notes.is_empty() {
        writeln!(out, "{}", spec.notes)?;
    }
    Ok(())
}

/// Prints the shell's version in the format of `zkCli.sh`.
pub(super) fn print_version(json: bool, out: ShellOutputWriter<'_>) -> Result<(), ShellError> {
    if json {
        return Ok(write_json(out, &serde_json::json!({ "version": env!("CARGO_PKG_VERSION") }))?);
    }
    Ok(writeln!(out, "Menagerie CLI version: {}", env!("CARGO_PKG_VERSION"))?)
}

/// Returns the list of all commands, one per line.
pub(super) fn list() -> String {
    let commands = commands().map(|spec| format!("  {:<22} {}\n", spec.name, spec.summary));
    let end =
        "`help <command>` shows details. Paths may be relative; quote data that contains spaces; Tab completes.\n";
    commands.chain([end.to_owned()]).collect()
}
