//! Definitions of the basic znode commands, such as `ls`, `get`, `create`, `deleteall` and `setAcl`.

use std::time::Duration;

use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, acl};

use super::super::args::{FlagSpec, ParsedShellArgs};
use super::super::command::{ShellCommand, ZnodeDataFormat};
use super::{BASE64, IF_ACL_VERSION, IF_VERSION, JSON, STAT, ShellCommandSpec};

pub(super) const COMMANDS: &[ShellCommandSpec] = &[
    ShellCommandSpec {
        name: "ls",
        flags: &[
            STAT,
            FlagSpec::switch("w", "set a watch that fires when a child is created or deleted"),
            FlagSpec::switch("R", "list all descendants"),
            JSON,
        ],
        args: "[path]",
        summary: "list the children of a znode",
        notes: "",
        parse: |args| {
            let path = args.path_or_current()?;
            let watch = args.has("w") || take_legacy_watch_arg(args, "ls path [watch]", "ls [-w] path");
            Ok(ShellCommand::Ls { path, stat: args.has("s"), watch, recursive: args.has("R") })
        },
    },
    ShellCommandSpec {
        name: "get",
        flags: &[
            STAT,
            FlagSpec::switch("w", "set a watch that fires when the data changes or the znode is deleted"),
            FlagSpec::switch("b", "print as base64"),
            FlagSpec::switch("x", "print as a hex dump"),
            JSON,
        ],
        args: "path",
        summary: "print the data of a znode",
        notes: "",
        parse: |args| {
            let data_format = match (args.has("b"), args.has("x")) {
                (false, false) => ZnodeDataFormat::Text,
                (true, false) => ZnodeDataFormat::Base64,
                (false, true) => ZnodeDataFormat::HexDump,
                (true, true) => return Err("-b and -x are mutually exclusive".to_owned()),
            };
            let path = args.path(false)?;
            let watch = args.has("w") || take_legacy_watch_arg(args, "get path [watch]", "get [-s] [-w] path");
            Ok(ShellCommand::Get { path, stat: args.has("s"), watch, data_format })
        },
    },
    ShellCommandSpec {
        name: "set",
        flags: &[FlagSpec::switch("s", "print the new Stat"), IF_VERSION, BASE64, JSON],
        args: "path data",
        summary: "set the data of a znode",
        notes: "",
        parse: |args| {
            let path = args.path(false)?;
            let data = data(&args.require("the data")?, args.has("b"))?;
            Ok(ShellCommand::Set { path, data, stat: args.has("s"), version: version(args)? })
        },
    },
    ShellCommandSpec {
        name: "create",
        flags: &[
            FlagSpec::switch("s", "sequential: the server appends the next number to the name"),
            FlagSpec::switch("e", "ephemeral: the znode is deleted when this session ends"),
            FlagSpec::switch("c", "container: the znode is deleted after its last child"),
            FlagSpec::with_value(
                "t",
                "ttl",
                "delete the znode once it is childless and unmodified for this many ms (needs extendedTypesEnabled)",
            ),
            BASE64,
            JSON,
        ],
        args: "path [data] [acl]",
        summary: "create a znode",
        notes: "  acl is a list such as world:anyone:r,digest:bob:<hash>:cdrwa; the default is world:anyone:cdrwa",
        parse: create,
    },
    ShellCommandSpec {
        name: "delete",
        flags: &[IF_VERSION],
        args: "path",
        summary: "delete a znode that has no children",
        notes: "",
        parse: |args| {
            let path = args.path(false)?;
            let mut version = version(args)?;
            if let Some(word) = args.next_if(|word| word.parse::<i32>().is_ok()) {
                warn_deprecated(args, "delete path [version]", "delete [-v version] path");
                version = word.parse::<i32>().map_or(version, Version::from);
            }
            Ok(ShellCommand::Delete { path, version })
        },
    },
    ShellCommandSpec {
        name: "deleteall",
        flags: &[FlagSpec::with_value("b", "batch", "number of znodes deleted per transaction (default 1000)")],
        args: "path",
        summary: "delete a znode and everything below it",
        notes: "  Children are deleted before their parents. Each transaction is atomic, and the command stops at \
                the first one that fails.\n  A subtree that fits in one transaction is deleted completely or not at \
                all.",
        parse: |args| {
            let batch = args.value::<usize>("b", "a number of at least 1")?.unwrap_or(1000).max(1);
            Ok(ShellCommand::DeleteAll { path: args.path(false)?, batch })
        },
    },
    ShellCommandSpec {
        name: "stat",
        flags: &[FlagSpec::switch("w", "set a watch that fires when the znode is created, changed or deleted"), JSON],
        args: "path",
        summary: "print the Stat of a znode",
        notes: "",
        parse: |args| {
            let path = args.path(false)?;
            let watch = args.has("w") || take_legacy_watch_arg(args, "stat path [watch]", "stat [-w] path");
            Ok(ShellCommand::Stat { path, watch })
        },
    },
    ShellCommandSpec {
        name: "sync",
        flags: &[],
        args: "path",
        summary: "wait until this server has caught up with the leader",
        notes: "  A read may miss another client's recent writes. A read after sync sees the writes committed before \
                it.",
        parse: |args| Ok(ShellCommand::Sync { path: args.path(false)? }),
    },
    ShellCommandSpec {
        name: "getAcl",
        flags: &[STAT, JSON],
        args: "path",
        summary: "print the ACL of a znode",
        notes: "",
        parse: |args| Ok(ShellCommand::GetAcl { path: args.path(false)?, stat: args.has("s") }),
    },
    ShellCommandSpec {
        name: "setAcl",
        flags: &[
            FlagSpec::switch("s", "print the new Stat"),
            IF_ACL_VERSION,
            FlagSpec::switch("R", "apply to all descendants too"),
            JSON,
        ],
        args: "path acl",
        summary: "set the ACL of a znode",
        notes: "  acl is a list such as world:anyone:r,digest:bob:<hash>:cdrwa; the letters are\n  \
                c create, d delete (children), r read, w write, a admin (set the ACL)",
        parse: |args| {
            let path = args.path(false)?;
            let acl = acl::parse(&args.require("the ACL")?)?;
            let (stat, recursive) = (args.has("s"), args.has("R"));
            Ok(ShellCommand::SetAcl { path, acl, stat, version: version(args)?, recursive })
        },
    },
    ShellCommandSpec {
        name: "getEphemerals",
        flags: &[JSON],
        args: "[path]",
        summary: "list the ephemeral znodes of this session",
        notes: "  With a path, lists only the znodes whose paths start with it.",
        parse: |args| {
            Ok(ShellCommand::GetEphemerals { prefix: if args.is_empty() { "/".to_owned() } else { args.path(true)? } })
        },
    },
    ShellCommandSpec {
        name: "getAllChildrenNumber",
        flags: &[JSON],
        args: "path",
        summary: "count the descendants of a znode",
        notes: "",
        parse: |args| Ok(ShellCommand::GetAllChildrenNumber { path: args.path(false)? }),
    },
];

fn create(args: &mut ParsedShellArgs) -> Result<ShellCommand, String> {
    let ttl = args.value::<u64>("t", "a number of milliseconds")?;
    let (sequential, ephemeral, container) = (args.has("s"), args.has("e"), args.has("c"));
    let mode = match (sequential, ephemeral, container, ttl) {
        (false, false, false, None) => CreateMode::Persistent,
        (true, false, false, None) => CreateMode::PersistentSequential,
        (false, true, false, None) => CreateMode::Ephemeral,
        (true, true, false, None) => CreateMode::EphemeralSequential,
        (false, false, true, None) => CreateMode::Container,
        (false, false, false, Some(_)) => CreateMode::PersistentWithTtl,
        (true, false, false, Some(_)) => CreateMode::PersistentSequentialWithTtl,
        (_, true, _, Some(_)) => {
            return Err("-e and -t are mutually exclusive: an ephemeral znode cannot have a TTL".to_owned());
        }
        (_, _, true, _) => return Err("-c cannot be combined with -s, -e or -t".to_owned()),
    };
    let path = args.path(sequential)?;
    let data = args.next().map(|text| data(&text, args.has("b"))).transpose()?;
    let acl = args.next().map(|text| acl::parse(&text)).transpose()?;
    Ok(ShellCommand::Create { path, data, mode, ttl: ttl.map(Duration::from_millis), acl })
}

fn version(args: &ParsedShellArgs) -> Result<Version, String> {
    Ok(args.value::<i32>("v", "a version")?.map_or(Version::Any, Version::from))
}

fn data(text: &str, base64: bool) -> Result<Vec<u8>, String> {
    use base64::Engine;
    if !base64 {
        return Ok(text.as_bytes().to_vec());
    }
    base64::engine::general_purpose::STANDARD.decode(text).map_err(|error| format!("`{text}` is not base64: {error}"))
}

/// Consumes the trailing `watch` argument of ZooKeeper 3.4's deprecated syntax, and returns whether it was present.
fn take_legacy_watch_arg(args: &mut ParsedShellArgs, old: &str, new: &str) -> bool {
    let word = args.next_if(|word| ["watch", "true", "1"].contains(&word));
    if word.is_some() {
        warn_deprecated(args, old, new);
    }
    word.is_some()
}

fn warn_deprecated(args: &mut ParsedShellArgs, old: &str, new: &str) {
    args.add_warning(format!("'{old}' has been deprecated. Please use '{new}' instead."));
}
