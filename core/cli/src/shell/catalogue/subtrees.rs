//! Definitions of the commands that operate on a whole subtree.

use super::super::args::{FlagSpec, ParsedShellArgs};
use super::super::command::{ShellCommand, ShellDiffArgs, ShellExportArgs, ShellImportArgs};
use super::super::find::FindFilter;
use super::{JSON, ShellCommandSpec};

const COPY_NOTES: &str = "  The new path must not exist, and its parent must. Data and ACLs are kept; versions and \
    times start again.\n  A sequence counter is restored only if it would otherwise repeat the number of a copied \
    child.\n  Ephemeral znodes are refused. Container and TTL znodes become persistent.\n  \
    Up to 512 KiB, the command is one transaction. It fails if another client changes or deletes a source znode \
    meanwhile.\n  A new child also makes mv fail, but cp may succeed without copying it.";

pub(super) const COMMANDS: &[ShellCommandSpec] = &[
    ShellCommandSpec {
        name: "tree",
        flags: &[
            FlagSpec::with_value("d", "depth", "descend at most this many levels"),
            FlagSpec::switch("s", "also print the data length, data version and owner"),
            JSON,
        ],
        args: "[path]",
        summary: "print a subtree as a tree",
        notes: "",
        parse: |args| {
            let depth = args.value::<usize>("d", "a number")?;
            Ok(ShellCommand::Tree { path: args.path_or_current()?, depth, stat: args.has("s") })
        },
    },
    ShellCommandSpec {
        name: "find",
        flags: &[
            FlagSpec::with_value("name", "glob", "the znode's name matches this pattern: * ? [a-z] [!a]"),
            FlagSpec::with_value("path", "glob", "the whole path matches this pattern; * also matches /"),
            FlagSpec::with_value("contains", "text", "the data contains this text"),
            FlagSpec::with_value("type", "ephemeral|persistent", "the znode is of this kind"),
            FlagSpec::with_value(
                "owner",
                "session",
                "the znode is ephemeral and owned by this session, such as 0x10000949f370000 or `me`",
            ),
            FlagSpec::with_value("older", "age", "last modified more than this long ago, such as 90s, 15m, 2h or 7d"),
            FlagSpec::with_value("newer", "age", "last modified at most this long ago"),
            FlagSpec::switch("s", "also print the data length, data version, owner and modification time"),
            JSON,
        ],
        args: "[path]",
        summary: "list the znodes in a subtree that match the conditions",
        notes: "  All conditions must hold. -contains skips /zookeeper unless the search starts there.",
        parse: |args| {
            let filter = FindFilter::from_args(args)?;
            Ok(ShellCommand::Find { path: args.path_or_current()?, filter, stat: args.has("s") })
        },
    },
    ShellCommandSpec {
        name: "diff",
        flags: &[FlagSpec::with_value("to", "hosts", "read the second subtree from this ensemble"), JSON],
        args: "path [path]",
        summary: "compare the data, ACLs and znode kinds of two subtrees",
        notes: "  - means only in the first subtree, + only in the second, ~ in both but different.\n  \
                With -to, the second path defaults to the first. /zookeeper is skipped unless you name a path in \
                it.\n  Credentials from addauth do not apply to the ensemble given by -to.\n  \
                The exit code is 0 if the subtrees are equal and 1 otherwise.",
        parse: |args| {
            let left = args.path(false)?;
            let to = args.text("to").map(str::to_owned);
            let right = args.optional_path()?.or_else(|| to.is_some().then(|| left.clone()));
            let right = right.ok_or("a second path is missing; give one, or name a second ensemble with -to")?;
            Ok(ShellCommand::Diff(ShellDiffArgs { left, right, to }))
        },
    },
    ShellCommandSpec {
        name: "cp",
        flags: &[],
        args: "path new-path",
        summary: "copy a znode and everything below it",
        notes: COPY_NOTES,
        parse: |args| Ok(ShellCommand::Copy { from: args.path(false)?, to: args.path(false)? }),
    },
    ShellCommandSpec {
        name: "mv",
        flags: &[],
        args: "path new-path",
        summary: "move a znode and everything below it",
        notes: COPY_NOTES,
        parse: |args| Ok(ShellCommand::Move { from: args.path(false)?, to: args.path(false)? }),
    },
    ShellCommandSpec {
        name: "recipes",
        flags: &[JSON],
        args: "path",
        summary: "show the recipe at a znode, with its holders and waiters",
        notes: "  Recognises these recipes by their znode layout: lock, read-write lock, semaphore, election, queue, \
                service registry,\n  double barrier, group, counter, schedule and master-worker cluster, as written by \
                Curator, Kazoo or ZooKeeper's own recipes.\n  \
                Addresses appear only for clients of this session's server, and only if its 4lw.commands.whitelist \
                includes cons.",
        parse: |args| Ok(ShellCommand::Recipes { path: args.path(false)? }),
    },
    ShellCommandSpec {
        name: "export",
        flags: &[FlagSpec::switch("f", "overwrite the file if it exists"), JSON],
        args: "path [file]",
        summary: "write a subtree as JSON Lines",
        notes: "  Without a file, or with -, prints to standard output.\n  \
                /zookeeper is skipped unless you name a path in it.\n  \
                Clients cannot recognise container and TTL znodes, so these are exported as persistent.",
        parse: |args| {
            let path = args.path(false)?;
            Ok(ShellCommand::Export(ShellExportArgs { path, file: args.next(), replace: args.has("f") }))
        },
    },
    ShellCommandSpec {
        name: "import",
        flags: &[
            FlagSpec::switch("n", "dry run: report the changes without making them"),
            FlagSpec::switch("o", "overwrite existing znodes that have different data or ACLs"),
            FlagSpec::switch("p", "create missing parents of the path"),
            FlagSpec::switch("e", "create ephemeral znodes as persistent ones instead of skipping them"),
            FlagSpec::switch("counters", "restore all sequence counters"),
            JSON,
        ],
        args: "file [path]",
        summary: "create the znodes of an export, at the original path or another one",
        notes: "  The whole file is checked before anything is changed, so it cannot be a pipe.\n  \
                Znodes that already match are skipped, so you can resume an interrupted import by running it again.",
        parse: |args| import(args).map(ShellCommand::Import),
    },
];

fn import(args: &mut ParsedShellArgs) -> Result<ShellImportArgs, String> {
    Ok(ShellImportArgs {
        file: args.require("the export file")?,
        to: args.optional_path()?,
        dry_run: args.has("n"),
        overwrite: args.has("o"),
        parents: args.has("p"),
        ephemerals: args.has("e"),
        counters: args.has("counters"),
    })
}
