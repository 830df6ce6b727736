//! Definitions of the operator actions, which only the super user may run.

use std::num::NonZeroU32;

use menagerie_core::wire::proto::OperatorAction;

use super::super::command::ShellCommand;
use super::{JSON, ShellCommandSpec};

pub(super) const COMMANDS: &[ShellCommandSpec] = &[
    ShellCommandSpec {
        name: "endsession",
        flags: &[JSON],
        args: "session",
        summary: "end a session and delete its ephemeral znodes (super user)",
        notes: "  The session is an id such as 0x10000949f370000, as `stat` and `recipes` print it.",
        parse: |args| {
            let text = args.require("the session")?;
            let session = text.strip_prefix("0x").and_then(|digits| u64::from_str_radix(digits, 16).ok());
            let session = session.ok_or_else(|| format!("`{text}` is not a session id such as 0x10000949f370000"))?;
            Ok(ShellCommand::Action(OperatorAction::EndSession { session: session.cast_signed() }))
        },
    },
    ShellCommandSpec {
        name: "moveleader",
        flags: &[JSON],
        args: "[id]",
        summary: "hand the leadership to another member (super user)",
        notes: "  Without a server id, any follower that is up to date takes over. Clients reconnect and keep their \
                sessions.",
        parse: |args| {
            let to = args.next().map(|text| {
                let id = text.parse::<i64>().ok().filter(|id| *id >= 0);
                id.ok_or_else(|| format!("`{text}` is not a server id; `config` lists the members"))
            });
            Ok(ShellCommand::Action(OperatorAction::MoveLeader { to: to.transpose()? }))
        },
    },
    ShellCommandSpec {
        name: "takesnapshot",
        flags: &[JSON],
        args: "",
        summary: "make this session's server write a snapshot (super user)",
        notes: "",
        parse: |_| Ok(ShellCommand::Action(OperatorAction::TakeSnapshot)),
    },
    ShellCommandSpec {
        name: "setlimit",
        flags: &[JSON],
        args: "identity rate",
        summary: "limit the request rate of an identity (super user)",
        notes: "  The identity is digest:USER, sasl:NAME, x509:SUBJECT or ip:ADDRESS.\n  \
                The rate is in requests per second on each member. Further requests wait; they do not fail.",
        parse: |args| {
            let (identity, rate) = (args.require("the identity")?, args.require("the rate")?);
            let per_second = rate.parse().map(NonZeroU32::get);
            let per_second =
                per_second.map_err(|_| format!("`{rate}` is not a positive number of requests per second"))?;
            Ok(ShellCommand::Action(OperatorAction::SetRateLimit { identity, per_second }))
        },
    },
    ShellCommandSpec {
        name: "dellimit",
        flags: &[JSON],
        args: "identity",
        summary: "remove the rate limit of an identity (super user)",
        notes: "",
        parse: |args| {
            Ok(ShellCommand::Action(OperatorAction::RemoveRateLimit { identity: args.require("the identity")? }))
        },
    },
    ShellCommandSpec {
        name: "listlimits",
        flags: &[JSON],
        args: "",
        summary: "print the rate limits (super user)",
        notes: "",
        parse: |_| Ok(ShellCommand::Action(OperatorAction::ListRateLimits)),
    },
];
