//! Definitions of the administrative commands: quotas and ensemble membership.

use super::super::args::{FlagSpec, ParsedShellArgs};
use super::super::command::{ReconfigArgs, ShellCommand};
use super::super::quota::{QuotaLimitField, QuotaLimitUpdates};
use super::{JSON, STAT, ShellCommandSpec};

/// The placeholder for a list of members in the flags of `reconfig`.
const MEMBER_LIST: &str = "server.N=host:port:port;port[,…]";

pub(super) const COMMANDS: &[ShellCommandSpec] = &[
    ShellCommandSpec {
        name: "listquota",
        flags: &[JSON],
        args: "path",
        summary: "print a subtree's quota and usage",
        notes: "  -1 means no limit.",
        parse: |args| Ok(ShellCommand::ListQuota { path: args.path(false)? }),
    },
    ShellCommandSpec {
        name: "setquota",
        flags: &[
            FlagSpec::with_value(
                "n",
                "number",
                "soft limit on the number of znodes: servers log a warning when it is exceeded",
            ),
            FlagSpec::with_value("b", "bytes", "soft limit on the bytes of data"),
            FlagSpec::with_value(
                "N",
                "number",
                "hard limit on the number of znodes: servers reject writes beyond it (needs enforceQuota)",
            ),
            FlagSpec::with_value("B", "bytes", "hard limit on the bytes of data"),
        ],
        args: "path",
        summary: "set a quota on a subtree",
        notes: "  Give at least one flag. The znode at the path counts too. Limits that you do not give are unchanged.",
        parse: |args| {
            let limits = limits(args)?;
            if limits.is_empty() {
                return Err("at least one of -n, -b, -N and -B is needed".to_owned());
            }
            Ok(ShellCommand::SetQuota { path: args.path(false)?, limits })
        },
    },
    ShellCommandSpec {
        name: "delquota",
        flags: &[
            FlagSpec::switch("n", "remove only the soft znode limit"),
            FlagSpec::switch("b", "remove only the soft byte limit"),
            FlagSpec::switch("N", "remove only the hard znode limit"),
            FlagSpec::switch("B", "remove only the hard byte limit"),
        ],
        args: "path",
        summary: "remove a subtree's quota, or only the given limits",
        notes: "",
        parse: |args| {
            let only = QuotaLimitField::ALL.into_iter().filter(|limit| args.has(limit.flag())).collect();
            Ok(ShellCommand::DelQuota { path: args.path(false)?, only })
        },
    },
    ShellCommandSpec {
        name: "config",
        flags: &[
            FlagSpec::switch("c", "print the version and a client connect string"),
            FlagSpec::switch("w", "set a watch that fires when the configuration changes"),
            STAT,
            JSON,
        ],
        args: "",
        summary: "print the ensemble's members",
        notes: "",
        parse: |args| Ok(ShellCommand::Config { client: args.has("c"), watch: args.has("w"), stat: args.has("s") }),
    },
    ShellCommandSpec {
        name: "reconfig",
        flags: &[
            STAT,
            FlagSpec::with_value("v", "version", "apply only if the configuration has this version (hexadecimal)"),
            FlagSpec::with_value("file", "path", "replace the membership with the server.N lines of this file"),
            FlagSpec::with_value("members", MEMBER_LIST, "replace the membership with this list"),
            FlagSpec::with_value("add", MEMBER_LIST, "add members, or replace members with the same N"),
            FlagSpec::with_value("remove", "N[,…]", "remove members"),
            JSON,
        ],
        args: "",
        summary: "change the ensemble's members",
        notes: "  -file and -members replace the whole membership. -add and -remove, alone or together, change it \
                incrementally.\n  The servers need reconfigEnabled, and you need write permission on \
                /zookeeper/config.",
        parse: |args| reconfig(args).map(ShellCommand::Reconfig),
    },
];

fn limits(args: &ParsedShellArgs) -> Result<QuotaLimitUpdates, String> {
    let mut limits = QuotaLimitUpdates::default();
    for limit in QuotaLimitField::ALL {
        let flag = limit.flag();
        let Some(value) = args.value::<i64>(flag, "a number")? else { continue };
        if value < limit.min_value() {
            return Err(format!("-{flag} {value}: {}", limit.below_min_message()));
        }
        limits.insert(limit, value);
    }
    Ok(limits)
}

fn reconfig(args: &ParsedShellArgs) -> Result<ReconfigArgs, String> {
    // The server skips empty entries, so an unset variable in `-members "$A,$B,$C"` would remove a member.
    for flag in ["members", "add", "remove"] {
        let Some(list) = args.text(flag) else { continue };
        // The server also accepts one member per line.
        let separator = if flag == "members" && !list.contains(',') { '\n' } else { ',' };
        if list.split(separator).any(|entry| entry.trim().is_empty()) {
            return Err(format!(
                "-{flag} has an empty entry; check for an unset variable, or an extra comma or line break"
            ));
        }
    }
    let text = |name| args.text(name).map(str::to_ascii_lowercase);
    let (members, joining, leaving) = (text("members"), text("add"), text("remove"));
    let file = args.text("file").map(str::to_owned);
    let (is_bulk, is_incremental) = (file.is_some() || members.is_some(), joining.is_some() || leaving.is_some());
    if is_bulk && is_incremental {
        return Err(
            "-file and -members replace the whole membership and cannot be combined with -add or -remove".to_owned()
        );
    }
    if file.is_some() && members.is_some() {
        return Err("-file and -members are mutually exclusive".to_owned());
    }
    if !is_bulk && !is_incremental {
        return Err("one of -file, -members, -add and -remove is needed".to_owned());
    }
    let version = match args.text("v") {
        None => -1,
        // The version is hexadecimal, as `config` prints it.
        Some(text) => i64::from_str_radix(text, 16)
            .map_err(|_| format!("-v {text}: a hexadecimal version is expected, as printed by `config`"))?,
    };
    Ok(ReconfigArgs { file, members, joining, leaving, version, stat: args.has("s") })
}
