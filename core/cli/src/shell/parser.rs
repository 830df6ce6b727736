//! Parses the words of a line into a [`ShellCommand`], or reports a usage error.
//!
//! Parsing does no I/O. The name and syntax of each command come from its `ShellCommandSpec`.

use super::args::ParsedShellArgs;
use super::catalogue::{commands, find};
use super::command::ShellCommand;

/// The reason why a line is not a valid command.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CommandParseError {
    /// The command does not exist. `hint` suggests an alternative.
    Unknown { name: String, hint: String },
    /// The command exists, but its arguments are invalid.
    Usage { name: &'static str, detail: String },
}

/// A parsed command with its output flag and warnings.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ParsedShellCommand {
    pub(super) command: ShellCommand,
    /// Whether `--json` was given.
    pub(super) json: bool,
    /// Non-fatal warnings to print, such as deprecation notices.
    pub(super) warnings: Vec<String>,
    /// A path argument that was given with a trailing slash, without that slash.
    pub(super) trimmed_path: Option<String>,
}

/// Parses a command from its words. The first word is the command's name. Relative paths start at `directory`.
pub(super) fn parse_command(words: &[String], directory: &str) -> Result<ParsedShellCommand, CommandParseError> {
    let (name, rest) = words.split_first().map_or(("", &[][..]), |(name, rest)| (name.as_str(), rest));
    let Some(spec) = find(name) else { return Err(unknown_command(name)) };
    if rest.iter().take_while(|word| *word != "--").any(|word| word == "-?" || word == "--help") {
        let command = ShellCommand::Help { topic: Some(spec.name.to_owned()) };
        return Ok(ParsedShellCommand { command, json: false, warnings: Vec::new(), trimmed_path: None });
    }
    let parsed = ParsedShellArgs::parse(spec.flags, rest, directory).and_then(|mut args| {
        let (command, json) = ((spec.parse)(&mut args)?, args.has("json"));
        Ok(ParsedShellCommand { command, json, trimmed_path: args.trimmed_path.take(), warnings: args.finish()? })
    });
    parsed.map_err(|detail| CommandParseError::Usage { name: spec.name, detail })
}

fn unknown_command(name: &str) -> CommandParseError {
    // Suggestions for removed commands, Unix shell commands and the names of protocol operations.
    let suggestions = [
        ("exit", "quit"),
        ("ls2", "ls -s"),
        ("rmr", "deleteall"),
        ("rm", "delete"),
        ("cat", "get"),
        ("kill", "endsession"),
        ("?", "help"),
        ("exists", "stat"),
        ("getdata", "get"),
        ("setdata", "set"),
        ("getchildren", "ls"),
    ];
    let suggestion = suggestions.iter().find(|(old, _)| old.eq_ignore_ascii_case(name)).map(|(_, new)| *new);
    let by_prefix = || commands().map(|spec| spec.name).find(|spec| name.len() > 1 && spec.starts_with(name));
    let hint = match suggestion.or_else(by_prefix) {
        Some(command) => format!("did you mean `{command}`?"),
        None => "`help` lists the commands".to_owned(),
    };
    CommandParseError::Unknown { name: name.to_owned(), hint }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use std::time::Duration;

    use super::*;
    use crate::shell::command::{RemoveWatchesFilter, ZnodeDataFormat};
    use crate::shell::quota::QuotaLimitField;
    use crate::shell::words;
    use menagerie_core::client::{AddWatchMode, Version};
    use menagerie_core::wire::CreateMode;

    fn parse(line: &str) -> Result<ShellCommand, CommandParseError> {
        parse_command(&words::split(line).unwrap(), "/").map(|parsed| parsed.command)
    }

    /// Asserts that `line` is a usage error whose description contains `expected`.
    #[track_caller]
    fn assert_usage_error(line: &str, expected: &str) {
        match parse(line) {
            Err(CommandParseError::Usage { detail, .. }) => assert!(detail.contains(expected), "{line}: {detail}"),
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn parses_zkcli_syntax() {
        let set =
            |data: &str, stat, version| ShellCommand::Set { path: "/a".to_owned(), data: data.into(), stat, version };
        let path = || "/a".to_owned();
        let create = |mode, ttl| ShellCommand::Create { path: path(), data: Some(b"x".to_vec()), mode, ttl, acl: None };
        let ttl = Some(Duration::from_millis(5));
        let table = [
            ("ls /a", ShellCommand::Ls { path: path(), stat: false, watch: false, recursive: false }),
            ("ls -swR /a/", ShellCommand::Ls { path: path(), stat: true, watch: true, recursive: true }),
            ("LS /a -R", ShellCommand::Ls { path: path(), stat: false, watch: false, recursive: true }),
            (
                "get -x /a",
                ShellCommand::Get { path: path(), stat: false, watch: false, data_format: ZnodeDataFormat::HexDump },
            ),
            ("set -s /a 'x y' -v 2", set("x y", true, Version::Is(2))),
            ("set -b /a eA==", set("x", false, Version::Any)),
            ("set /a -- -1", set("-1", false, Version::Any)),
            ("create /a x", create(CreateMode::Persistent, None)),
            ("create -s /a x", create(CreateMode::PersistentSequential, None)),
            ("create -e /a x", create(CreateMode::Ephemeral, None)),
            ("create -s -e /a x", create(CreateMode::EphemeralSequential, None)),
            ("create -c /a x", create(CreateMode::Container, None)),
            ("create -t 5 /a x", create(CreateMode::PersistentWithTtl, ttl)),
            ("create -s -t 5 /a x", create(CreateMode::PersistentSequentialWithTtl, ttl)),
            ("delete /a", ShellCommand::Delete { path: path(), version: Version::Any }),
            ("deleteall /a -b 10", ShellCommand::DeleteAll { path: path(), batch: 10 }),
            ("stat -w /a", ShellCommand::Stat { path: path(), watch: true }),
            ("getEphemerals", ShellCommand::GetEphemerals { prefix: "/".to_owned() }),
            ("addWatch -m PERSISTENT /a", ShellCommand::AddWatch { path: path(), mode: AddWatchMode::Persistent }),
            ("removewatches /a -d", ShellCommand::RemoveWatches { path: path(), kinds: RemoveWatchesFilter::Data }),
            ("printwatches off", ShellCommand::PrintWatches { on: Some(false) }),
            ("printwatches", ShellCommand::PrintWatches { on: None }),
            ("tree", ShellCommand::Tree { path: "/".to_owned(), depth: None, stat: false }),
            ("recipes /a --json", ShellCommand::Recipes { path: path() }),
            (
                "delquota -n -B /a",
                ShellCommand::DelQuota { path: path(), only: vec![QuotaLimitField::Count, QuotaLimitField::BytesHard] },
            ),
            ("config -c", ShellCommand::Config { client: true, watch: false, stat: false }),
            ("get -?", ShellCommand::Help { topic: Some("get".to_owned()) }),
            ("redo 3", ShellCommand::Redo { number: 3 }),
        ];
        for (line, command) in table {
            assert_eq!(parse(line), Ok(command), "{line}");
        }
    }

    /// Regression test: `set /a -- --help` printed the help and reported success without writing the data.
    #[test]
    fn help_flags_after_two_dashes_are_data() {
        for text in ["--help", "-?"] {
            let set =
                ShellCommand::Set { path: "/a".to_owned(), data: text.into(), stat: false, version: Version::Any };
            assert_eq!(parse(&format!("set /a -- {text}")), Ok(set));
        }
    }

    #[test]
    fn usage_errors_explain_the_problem() {
        let table = [
            ("get", "a path is missing"),
            ("cp /a", "a path is missing"),
            ("endsession bob", "a session id"),
            ("setlimit digest:app 0", "requests per second"),
            ("get /a /b", "unexpected argument"),
            ("get -q /a", "unknown option -q"),
            ("get -b -x /a", "mutually exclusive"),
            ("set /a", "the data is missing"),
            ("set -v x /a b", "a version is expected"),
            ("set -b /a !", "not base64"),
            ("create -e -t 5 /a", "mutually exclusive"),
            ("create -c -s /a", "-c cannot be combined"),
            ("create /a x world", "scheme:id:permissions"),
            ("setAcl /a", "the ACL is missing"),
            ("setAcl /a world:anyone:cdrwaz", "invalid permissions `cdrwaz`"),
            ("redo x", "not a number"),
            ("printwatches maybe", "on or off"),
            ("get /a b", "unexpected argument"),
            ("set /a b 3", "unexpected argument"),
            ("setquota /a", "at least one of"),
            ("setquota -n 0 /a", "the num quota must be greater than zero"),
            ("setquota -B -1 /a", "the bytes quota must be greater than or equal to zero"),
            ("setquota -n x /a", "a number is expected"),
            ("reconfig -s", "is needed"),
            ("reconfig -members server.1=a -add server.2=b", "cannot be combined"),
            ("reconfig -members server.1=a -file b", "mutually exclusive"),
            ("reconfig -v z -remove 1", "hexadecimal"),
            ("diff /a", "second path"),
            ("find -older soon /", "such as 90s"),
            ("find -type round /", "ephemeral or persistent"),
            ("find -owner x /", "a session"),
        ];
        for (line, words) in table {
            assert_usage_error(line, words);
        }
    }

    /// Regression test: cancelling a waiting `ls` used to warn that a write may still be applied.
    #[test]
    fn may_write_is_false_for_read_commands() {
        for (line, writes) in
            [("ls /", false), ("sync /", false), ("set /a x", true), ("deleteall /a", true), ("redo 1", true)]
        {
            assert_eq!(parse(line).unwrap().may_write(), writes, "{line}");
        }
    }

    #[test]
    fn unknown_commands_get_a_hint() {
        let hint = |line: &str| match parse(line) {
            Err(CommandParseError::Unknown { hint, .. }) => hint,
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(hint("rmr /a"), "did you mean `deleteall`?");
        assert_eq!(hint("getChildren /a"), "did you mean `ls`?");
        assert_eq!(hint("dele /a"), "did you mean `delete`?");
        assert_eq!(hint("frobnicate"), "`help` lists the commands");
    }

    #[test]
    fn zookeeper_3_4_syntax_works_with_a_deprecation_warning() {
        let parsed = |line: &str| parse_command(&words::split(line).unwrap(), "/").unwrap();
        for (old, new) in [
            ("ls /a watch", "ls -w /a"),
            ("get /a true", "get -w /a"),
            ("stat /a 1", "stat -w /a"),
            ("delete /a 3", "delete -v 3 /a"),
        ] {
            assert_eq!(parsed(old).command, parsed(new).command, "{old}");
            assert!(parsed(old).warnings[0].contains("has been deprecated"), "{old}");
            assert!(parsed(new).warnings.is_empty(), "{new}");
        }
    }

    #[test]
    fn parses_incremental_and_bulk_reconfig() {
        let reconfig = |line: &str| match parse(line).unwrap() {
            ShellCommand::Reconfig(reconfig) => reconfig,
            other => panic!("{other:?}"),
        };
        let incremental = reconfig("reconfig -s -v 1f -remove 3,4 -add server.5=H:1:2;3");
        assert_eq!((incremental.version, incremental.stat), (0x1f, true));
        assert_eq!(incremental.joining.as_deref(), Some("server.5=h:1:2;3"));
        assert_eq!(incremental.leaving.as_deref(), Some("3,4"));
        assert_eq!(reconfig("reconfig -file x.cfg").file.as_deref(), Some("x.cfg"));
    }

    /// Regression test: `reconfig -members "$A,$B,$C"` with an unset variable removed a member from the ensemble.
    #[test]
    fn reconfig_rejects_empty_list_entries() {
        for flags in ["-members server.1=a,server.2=b,", "-remove 3 -add ''", "-add ,server.4=d", "-remove '3, ,4'"] {
            assert_usage_error(&format!("reconfig {flags}"), "empty entry");
        }
    }

    /// Regression test: an empty entry was accepted if line breaks separated the members.
    #[test]
    fn reconfig_rejects_empty_lines_between_members() {
        for list in ["server.1=a\n\nserver.3=c", "server.1=a\nserver.2=b\n", " \nserver.2=b"] {
            assert_usage_error(&format!("reconfig -members '{list}'"), "empty entry");
        }
        for list in ["server.1=a\nserver.2=b", "server.1=a,\n  server.2=b\n"] {
            assert!(parse(&format!("reconfig -members '{list}'")).is_ok(), "{list:?}");
        }
    }

    #[test]
    fn json_flag_is_parsed_where_supported() {
        let json = |line: &str| parse_command(&words::split(line).unwrap(), "/").map(|parsed| parsed.json);
        assert_eq!((json("ls --json /"), json("ls / --json"), json("ls /")), (Ok(true), Ok(true), Ok(false)));
        assert!(json("quit --json").is_err());
    }

    /// Regression test: only the last value of a repeated option was used, so `reconfig` silently skipped changes.
    #[test]
    fn option_with_two_values_is_a_usage_error() {
        for line in ["reconfig -add server.4=a --add=server.5=b", "reconfig -remove 4 -remove 5", "set -v 1 -sv2 /a x"]
        {
            assert_usage_error(line, "more than once");
        }
        assert_eq!(parse("set -s -v 1 -s -v 1 /a x").unwrap(), parse("set -s -v 1 /a x").unwrap());
    }
}
