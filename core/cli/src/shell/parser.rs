//! Parses the words of a line into a [`Command`], or reports a usage error.
//!
//! Parsing does no I/O. The name and syntax of each command come from its `CommandSpec`.

use super::args::ParsedArgs;
use super::catalogue::{commands, find};
use super::command::Command;

/// The reason why a line is not a valid command.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ParseError {
    /// The command does not exist. `hint` suggests an alternative.
    Unknown { name: String, hint: String },
    /// The command exists, but its arguments are invalid.
    Usage { name: &'static str, detail: String },
}

/// A parsed command with its output flag and warnings.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ParsedCommand {
    pub(super) command: Command,
    /// Whether `--json` was given.
    pub(super) json: bool,
    /// Non-fatal warnings to print, such as deprecation notices.
    pub(super) warnings: Vec<String>,
}

/// Parses a command from its words. The first word is the command's name.
pub(super) fn parse_command(words: &[String]) -> Result<ParsedCommand, ParseError> {
    let (name, rest) = words.split_first().map_or(("", &[][..]), |(name, rest)| (name.as_str(), rest));
    let Some(spec) = find(name) else { return Err(unknown_command(name)) };
    if rest.iter().any(|word| word == "-?" || word == "--help") {
        let command = Command::Help { topic: Some(spec.name.to_owned()) };
        return Ok(ParsedCommand { command, json: false, warnings: Vec::new() });
    }
    let parsed = ParsedArgs::parse(spec.flags, rest).and_then(|mut args| {
        let (command, json) = ((spec.parse)(&mut args)?, args.has("json"));
        Ok(ParsedCommand { command, json, warnings: args.finish()? })
    });
    parsed.map_err(|detail| ParseError::Usage { name: spec.name, detail })
}

fn unknown_command(name: &str) -> ParseError {
    // Suggestions for removed commands, Unix shell commands and the names of protocol operations.
    let suggestions = [
        ("exit", "quit"),
        ("ls2", "ls -s"),
        ("rmr", "deleteall"),
        ("rm", "delete"),
        ("cat", "get"),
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
    ParseError::Unknown { name: name.to_owned(), hint }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use std::time::Duration;

    use super::*;
    use crate::shell::command::{DataFormat, WatchKinds};
    use crate::shell::quota::QuotaLimit;
    use crate::shell::words;
    use menagerie_core::client::{AddWatchMode, Version};
    use menagerie_core::wire::CreateMode;

    fn parse(line: &str) -> Result<Command, ParseError> {
        parse_command(&words::split(line).unwrap()).map(|parsed| parsed.command)
    }

    #[test]
    fn parses_zkcli_syntax() {
        let path = || "/a".to_owned();
        let create = |mode, ttl| Command::Create { path: path(), data: b"x".to_vec(), mode, ttl, acl: None };
        let ttl = Some(Duration::from_millis(5));
        let table = [
            ("ls /a", Command::Ls { path: path(), stat: false, watch: false, recursive: false }),
            ("ls -swR /a/", Command::Ls { path: path(), stat: true, watch: true, recursive: true }),
            ("LS /a -R", Command::Ls { path: path(), stat: false, watch: false, recursive: true }),
            ("get -x /a", Command::Get { path: path(), stat: false, watch: false, data_format: DataFormat::HexDump }),
            (
                "set -s /a 'x y' -v 2",
                Command::Set { path: path(), data: b"x y".to_vec(), stat: true, version: Version::Is(2) },
            ),
            ("set -b /a eA==", Command::Set { path: path(), data: b"x".to_vec(), stat: false, version: Version::Any }),
            ("set /a -- -1", Command::Set { path: path(), data: b"-1".to_vec(), stat: false, version: Version::Any }),
            ("create /a x", create(CreateMode::Persistent, None)),
            ("create -s /a x", create(CreateMode::PersistentSequential, None)),
            ("create -e /a x", create(CreateMode::Ephemeral, None)),
            ("create -s -e /a x", create(CreateMode::EphemeralSequential, None)),
            ("create -c /a x", create(CreateMode::Container, None)),
            ("create -t 5 /a x", create(CreateMode::PersistentWithTtl, ttl)),
            ("create -s -t 5 /a x", create(CreateMode::PersistentSequentialWithTtl, ttl)),
            ("delete /a", Command::Delete { path: path(), version: Version::Any }),
            ("deleteall /a -b 10", Command::DeleteAll { path: path(), batch: 10 }),
            ("stat -w /a", Command::Stat { path: path(), watch: true }),
            ("getEphemerals", Command::GetEphemerals { prefix: "/".to_owned() }),
            ("addWatch -m PERSISTENT /a", Command::AddWatch { path: path(), mode: AddWatchMode::Persistent }),
            ("removewatches /a -d", Command::RemoveWatches { path: path(), kinds: WatchKinds::Data }),
            ("printwatches off", Command::PrintWatches { on: Some(false) }),
            ("printwatches", Command::PrintWatches { on: None }),
            ("tree", Command::Tree { path: "/".to_owned(), depth: None, stat: false }),
            ("recipes /a --json", Command::Recipes { path: path() }),
            (
                "delquota -n -B /a",
                Command::DelQuota { path: path(), only: vec![QuotaLimit::Count, QuotaLimit::BytesHard] },
            ),
            ("config -c", Command::Config { client: true, watch: false, stat: false }),
            ("get -?", Command::Help { topic: Some("get".to_owned()) }),
            ("redo 3", Command::Redo { number: 3 }),
        ];
        for (line, command) in table {
            assert_eq!(parse(line), Ok(command), "{line}");
        }
    }

    #[test]
    fn usage_errors_explain_the_problem() {
        let table = [
            ("get", "a path is missing"),
            ("get a", "as in /a"),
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
            match parse(line) {
                Err(ParseError::Usage { detail, .. }) => assert!(detail.contains(words), "{line}: {detail}"),
                other => panic!("{line}: {other:?}"),
            }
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
            Err(ParseError::Unknown { hint, .. }) => hint,
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(hint("rmr /a"), "did you mean `deleteall`?");
        assert_eq!(hint("getChildren /a"), "did you mean `ls`?");
        assert_eq!(hint("dele /a"), "did you mean `delete`?");
        assert_eq!(hint("frobnicate"), "`help` lists the commands");
    }

    #[test]
    fn zookeeper_3_4_syntax_works_with_a_deprecation_warning() {
        let parsed = |line: &str| parse_command(&words::split(line).unwrap()).unwrap();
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
            Command::Reconfig(reconfig) => reconfig,
            other => panic!("{other:?}"),
        };
        let incremental = reconfig("reconfig -s -v 1f -remove 3,4 -add server.5=H:1:2;3");
        assert_eq!((incremental.version, incremental.stat), (0x1f, true));
        assert_eq!(incremental.joining.as_deref(), Some("server.5=h:1:2;3"));
        assert_eq!(incremental.leaving.as_deref(), Some("3,4"));
        assert_eq!(reconfig("reconfig -file x.cfg").file.as_deref(), Some("x.cfg"));
    }

    #[test]
    fn json_flag_is_parsed_where_supported() {
        let json = |line: &str| parse_command(&words::split(line).unwrap()).map(|parsed| parsed.json);
        assert_eq!((json("ls --json /"), json("ls / --json"), json("ls /")), (Ok(true), Ok(true), Ok(false)));
        assert!(json("quit --json").is_err());
    }
}
