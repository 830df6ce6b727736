//! Definitions of the commands that add, remove and print watches.

use menagerie_core::client::AddWatchMode;

use super::super::args::FlagSpec;
use super::super::command::{RemoveWatchesFilter, ShellCommand};
use super::ShellCommandSpec;

pub(super) const COMMANDS: &[ShellCommandSpec] = &[
    ShellCommandSpec {
        name: "addWatch",
        flags: &[FlagSpec::with_value(
            "m",
            "PERSISTENT|PERSISTENT_RECURSIVE",
            "PERSISTENT watches the znode and its list of children; the default is PERSISTENT_RECURSIVE",
        )],
        args: "path",
        summary: "set a persistent watch on a znode or a subtree",
        notes: "",
        parse: |args| {
            let mode = match args.text("m").map(str::to_ascii_uppercase).as_deref() {
                None | Some("PERSISTENT_RECURSIVE") => AddWatchMode::PersistentRecursive,
                Some("PERSISTENT") => AddWatchMode::Persistent,
                Some(other) => return Err(format!("-m {other}: PERSISTENT or PERSISTENT_RECURSIVE is expected")),
            };
            Ok(ShellCommand::AddWatch { path: args.path(false)?, mode })
        },
    },
    ShellCommandSpec {
        name: "removewatches",
        flags: &[
            FlagSpec::switch("c", "child watches, set by ls or addWatch"),
            FlagSpec::switch("d", "data watches, set by get, stat or addWatch"),
            FlagSpec::switch("a", "all watches (default)"),
            FlagSpec::switch("l", "remove locally even when disconnected (always on)"),
        ],
        args: "path",
        summary: "remove watches that this shell has set on a path",
        notes: "",
        parse: |args| {
            let kinds = match (args.has("c"), args.has("d")) {
                (true, false) => RemoveWatchesFilter::Children,
                (false, true) => RemoveWatchesFilter::Data,
                _ => RemoveWatchesFilter::All,
            };
            Ok(ShellCommand::RemoveWatches { path: args.path(false)?, kinds })
        },
    },
    ShellCommandSpec {
        name: "printwatches",
        flags: &[],
        args: "[on|off]",
        summary: "turn the printing of watch events on or off, or show the setting",
        notes: "",
        parse: |args| {
            let on = match args.next().as_deref() {
                None => None,
                Some("on") => Some(true),
                Some("off") => Some(false),
                Some(other) => return Err(format!("on or off is expected, not `{other}`")),
            };
            Ok(ShellCommand::PrintWatches { on })
        },
    },
];
