//! The table of admin commands and their preconditions.

use super::output::CommandResult;
use super::{clients, ensemble, server};
use crate::server::ServerContext;

pub(super) struct AdminCommand {
    pub(super) name: &'static str,
    pub(super) aliases: &'static [&'static str],
    pub(super) needs: Precondition,
    pub(super) run: CommandHandler,
}

#[derive(Clone, Copy)]
pub(super) enum Precondition {
    /// No precondition, or the handler checks its own.
    Nothing,
    /// The server must be serving clients.
    Serving,
    /// Like `Serving`, for commands that expose session ids or paths. Also requires the super user, unless this
    /// four-letter word, which exposes the same data, is whitelisted.
    WhitelistedWord(&'static str),
    SuperUser,
}

/// The handler of a command. The functions may block.
#[derive(Clone, Copy)]
pub(super) enum CommandHandler {
    Fields(fn(&ServerContext) -> CommandResult),
    /// A handler whose cost grows with the number of clients.
    List(fn(&ServerContext) -> CommandResult),
    SetTraceMask,
    Snapshot,
    Restore,
}

const fn command(
    name: &'static str,
    aliases: &'static [&'static str],
    needs: Precondition,
    run: CommandHandler,
) -> AdminCommand {
    AdminCommand { name, aliases, needs, run }
}

#[rustfmt::skip]
pub(super) const COMMANDS: &[AdminCommand] = &[
    command("configuration", &["conf", "config"], Precondition::Serving, CommandHandler::Fields(|c| Ok(server::configuration(c)))),
    command("connection_stat_reset", &["crst"], Precondition::Serving, CommandHandler::List(|c| Ok(clients::reset(c)))),
    command("connections", &["cons"], Precondition::WhitelistedWord("cons"), CommandHandler::List(|c| Ok(clients::connections(c, true)))),
    command("dirs", &[], Precondition::Serving, CommandHandler::Fields(|c| Ok(server::dirs(c)))),
    command("dump", &[], Precondition::WhitelistedWord("dump"), CommandHandler::List(clients::dump)),
    command("environment", &["env", "envi"], Precondition::Nothing, CommandHandler::Fields(|_| Ok(server::environment()))),
    command("get_trace_mask", &["gtmk"], Precondition::Nothing, CommandHandler::Fields(|c| Ok(server::trace_mask(c)))),
    command("hash", &[], Precondition::Serving, CommandHandler::Fields(|c| Ok(server::hash(c)))),
    command("initial_configuration", &["icfg"], Precondition::SuperUser, CommandHandler::Fields(|c| Ok(server::initial_configuration(c)))),
    command("is_read_only", &["isro"], Precondition::Serving, CommandHandler::Fields(|c| Ok(server::is_read_only(c)))),
    command("last_snapshot", &["lsnp"], Precondition::Serving, CommandHandler::Fields(server::last_snapshot)),
    command("leader", &["lead"], Precondition::Serving, CommandHandler::Fields(ensemble::leader)),
    command("monitor", &["mntr"], Precondition::Nothing, CommandHandler::Fields(|c| Ok(server::monitor(c)))),
    // No per-observer statistics are kept, so there is nothing to reset.
    command("observer_connection_stat_reset", &["orst"], Precondition::Serving, CommandHandler::Fields(|_| Ok(serde_json::json!({})))),
    command("observers", &["obsr"], Precondition::Serving, CommandHandler::Fields(ensemble::observers)),
    command("restore", &["rest"], Precondition::Nothing, CommandHandler::Restore),
    command("ruok", &[], Precondition::Nothing, CommandHandler::Fields(server::ruok)),
    command("server_stats", &["srvr"], Precondition::Serving, CommandHandler::Fields(|c| Ok(server::server_stats(c)))),
    command("set_trace_mask", &["stmk"], Precondition::Nothing, CommandHandler::SetTraceMask),
    command("snapshot", &["snap"], Precondition::Nothing, CommandHandler::Snapshot),
    command("stat_reset", &["srst"], Precondition::Serving, CommandHandler::Fields(|c| Ok(server::reset(c)))),
    command("stats", &["stat"], Precondition::Serving, CommandHandler::List(|c| Ok(clients::stats(c)))),
    command("system_properties", &["sysp"], Precondition::SuperUser, CommandHandler::Fields(|c| Ok(server::system_properties(c)))),
    command("voting_view", &[], Precondition::Serving, CommandHandler::Fields(|c| Ok(ensemble::voting_view(c)))),
    command("watch_summary", &["wchs"], Precondition::Serving, CommandHandler::List(|c| Ok(clients::watch_summary(c)))),
    command("watches", &["wchc"], Precondition::WhitelistedWord("wchc"), CommandHandler::List(|c| Ok(clients::watches(c)))),
    command("watches_by_path", &["wchp"], Precondition::WhitelistedWord("wchp"), CommandHandler::List(|c| Ok(clients::watches_by_path(c)))),
    command("zabstate", &[], Precondition::Nothing, CommandHandler::Fields(|c| Ok(ensemble::zabstate(c)))),
];
