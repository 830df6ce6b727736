//! Definitions of the commands that control the session and the shell itself.

use super::super::command::ShellCommand;
use super::{JSON, ShellCommandSpec};

pub(super) const COMMANDS: &[ShellCommandSpec] = &[
    ShellCommandSpec {
        name: "cd",
        flags: &[],
        args: "[path]",
        summary: "change the current znode, at which relative paths start",
        notes: "  Without a path, returns to the root; a script must use `cd /`.\n  \
                In any path, . is the current znode and .. is the parent.",
        parse: |args| Ok(ShellCommand::Cd { path: args.optional_path()? }),
    },
    ShellCommandSpec {
        name: "pwd",
        flags: &[JSON],
        args: "",
        summary: "print the current znode",
        notes: "",
        parse: |_| Ok(ShellCommand::Pwd),
    },
    ShellCommandSpec {
        name: "addauth",
        flags: &[],
        args: "scheme auth",
        summary: "add credentials, for example: addauth digest bob:secret",
        notes: "  This command is not saved in the history file.\n  \
                For a sasl ACL, start the shell with --login sasl:USER or --jaas instead.\n  \
                For an x509 ACL, start it with a key store in --client-configuration.",
        parse: |args| {
            let scheme = args.require("the scheme")?;
            Ok(ShellCommand::AddAuth { scheme, auth: args.next().unwrap_or_default().into() })
        },
    },
    ShellCommandSpec {
        name: "whoami",
        flags: &[JSON],
        args: "",
        summary: "print this session's identities",
        notes: "",
        parse: |_| Ok(ShellCommand::WhoAmI),
    },
    ShellCommandSpec {
        name: "connect",
        flags: &[],
        args: "[hosts]",
        summary: "open a new session, optionally with other servers",
        notes: "  Closes the current session, which removes its ephemeral znodes and watches.",
        parse: |args| Ok(ShellCommand::Connect { hosts: args.next() }),
    },
    ShellCommandSpec {
        name: "close",
        flags: &[],
        args: "",
        summary: "close the session",
        notes: "  The session's ephemeral znodes are deleted immediately.",
        parse: |_| Ok(ShellCommand::Close),
    },
    ShellCommandSpec {
        name: "version",
        flags: &[JSON],
        args: "",
        summary: "print the version of this shell",
        notes: "",
        parse: |_| Ok(ShellCommand::Version),
    },
    ShellCommandSpec {
        name: "history",
        flags: &[JSON],
        args: "",
        summary: "list the last 11 commands",
        notes: "",
        parse: |_| Ok(ShellCommand::History),
    },
    ShellCommandSpec {
        name: "redo",
        flags: &[],
        args: "number",
        summary: "repeat a command from the history",
        notes: "",
        parse: |args| {
            let number = args.require("the command number (see `history`)")?;
            let number = number.parse().map_err(|_| format!("`{number}` is not a number; see `history`"))?;
            Ok(ShellCommand::Redo { number })
        },
    },
    ShellCommandSpec {
        name: "help",
        flags: &[],
        args: "[command]",
        summary: "show help for a command, or list all commands",
        notes: "",
        parse: |args| Ok(ShellCommand::Help { topic: args.next() }),
    },
    ShellCommandSpec {
        name: "quit",
        flags: &[],
        args: "",
        summary: "close the session and exit",
        notes: "",
        parse: |_| Ok(ShellCommand::Quit),
    },
];
