//! The table of shell commands, which drives parsing, tab completion and `help`.
//!
//! Each entry turns parsed arguments into a [`ShellCommand`], without any I/O.

mod actions;
mod admin;
mod session;
mod subtrees;
mod watches;
mod znodes;

use super::args::{FlagSpec, ParsedShellArgs};
use super::command::ShellCommand;

/// The syntax, help text and parser of one command.
pub(super) struct ShellCommandSpec {
    pub(super) name: &'static str,
    pub(super) flags: &'static [FlagSpec],
    /// Usage string for the positional arguments, such as `path [data]`.
    pub(super) args: &'static str,
    /// One-line description for `help`.
    pub(super) summary: &'static str,
    /// Extra lines that `help <command>` prints below the flags.
    pub(super) notes: &'static str,
    pub(super) parse: fn(&mut ParsedShellArgs) -> Result<ShellCommand, String>,
}

impl ShellCommandSpec {
    /// Returns the usage string without the command's name, such as `[-s] [-v version] path data`.
    pub(super) fn usage(&self) -> String {
        let flags = self.flags.iter().map(|flag| match flag.value {
            Some(value) => format!("[{} {value}] ", flag.with_dashes()),
            None => format!("[{}] ", flag.with_dashes()),
        });
        (flags.collect::<String>() + self.args).trim_end().to_owned()
    }
}

/// All command groups, in the order in which `help` lists them.
const TABLES: [&[ShellCommandSpec]; 6] =
    [znodes::COMMANDS, subtrees::COMMANDS, watches::COMMANDS, admin::COMMANDS, actions::COMMANDS, session::COMMANDS];

/// Iterates over all commands.
pub(super) fn commands() -> impl Iterator<Item = &'static ShellCommandSpec> {
    TABLES.into_iter().flatten()
}

/// Looks up a command by name, ignoring case.
pub(super) fn find(name: &str) -> Option<&'static ShellCommandSpec> {
    commands().find(|spec| spec.name.eq_ignore_ascii_case(name))
}

// Flags shared by several commands.
const STAT: FlagSpec = FlagSpec::switch("s", "print the Stat too");
const JSON: FlagSpec = FlagSpec::switch("json", "print JSON");
const BASE64: FlagSpec = FlagSpec::switch("b", "the data argument is base64");
const IF_VERSION: FlagSpec = FlagSpec::with_value("v", "version", "apply only if the data version matches");
const IF_ACL_VERSION: FlagSpec = FlagSpec::with_value("v", "version", "apply only if the ACL version matches");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_and_flags_are_unique_and_documented() {
        let mut names: Vec<_> = commands().map(|spec| spec.name.to_ascii_lowercase()).collect();
        names.sort();
        let all = names.len();
        names.dedup();
        assert_eq!(names.len(), all);
        for spec in commands() {
            assert!(!spec.summary.is_empty(), "{}", spec.name);
            for (at, flag) in spec.flags.iter().enumerate() {
                assert!(!flag.note.is_empty() && flag.name.is_ascii(), "{} {}", spec.name, flag.with_dashes());
                assert!(spec.flags[at + 1..].iter().all(|other| other.name != flag.name), "{}", spec.name);
            }
        }
    }

    #[test]
    fn usage_lists_flags_then_arguments() {
        assert_eq!(find("SET").map_or_default(ShellCommandSpec::usage), "[-s] [-v version] [-b] [--json] path data");
        assert_eq!(find("close").map_or_default(ShellCommandSpec::usage), "");
    }
}
