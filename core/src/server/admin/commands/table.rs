//! The table of admin commands and their preconditions.

use super::output::AdminResult;
use super::{actions, clients, ensemble, server};
use crate::server::ServerContext;
use crate::wire::proto::OperatorAction;

pub(super) struct AdminCommand {
    pub(super) name: &'static str,
    pub(super) aliases: &'static [&'static str],
    pub(super) precondition: AdminCommandPrecondition,
    pub(super) run: AdminCommandHandler,
}

#[derive(Clone, Copy)]
pub(super) enum AdminCommandPrecondition {
    /// No precondition, or the handler checks its own.
    Nothing,
    /// The server must be serving clients.
    Serving,
    /// For a command that exposes session ids or paths, or changes state. The server must be serving. The caller must
    /// be the super user, unless it could send this four-letter word to a client port and the `Host` header names this
    /// server.
    WhitelistedWord(&'static str),
    SuperUser,
}

/// The handler of an admin command. The `Fields` and `List` functions run on the blocking pool.
#[derive(Clone, Copy)]
pub(super) enum AdminCommandHandler {
    Fields(fn(&ServerContext) -> AdminResult),
    /// A handler whose cost grows with the number of clients. It runs only with a listing permit.
    List(fn(&ServerContext) -> AdminResult),
    /// An operator action, built from the query parameters with the given names. Needs `POST`.
    Action(&'static [&'static str], actions::ParseOperatorActionFn),
    RateLimits,
    SetTraceMask,
    Snapshot,
    Restore,
}

const fn command(
    name: &'static str,
    aliases: &'static [&'static str],
    precondition: AdminCommandPrecondition,
    run: AdminCommandHandler,
) -> AdminCommand {
    AdminCommand { name, aliases, precondition, run }
}

#[rustfmt::skip]
pub(super) const COMMANDS: &[AdminCommand] = &[
    command("configuration", &["conf", "config"], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(|c| Ok(server::configuration(c)))),
    command("connection_stat_reset", &["crst"], AdminCommandPrecondition::WhitelistedWord("crst"), AdminCommandHandler::List(|c| Ok(clients::reset(c)))),
    command("connections", &["cons"], AdminCommandPrecondition::WhitelistedWord("cons"), AdminCommandHandler::List(|c| Ok(clients::connections(c, true)))),
    command("dirs", &[], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(|c| Ok(server::dirs(c)))),
    command("dump", &[], AdminCommandPrecondition::WhitelistedWord("dump"), AdminCommandHandler::List(clients::dump)),
    command("end_session", &[], AdminCommandPrecondition::Nothing, AdminCommandHandler::Action(&["session"], actions::end_session)),
    command("environment", &["env", "envi"], AdminCommandPrecondition::Nothing, AdminCommandHandler::Fields(|_| Ok(server::environment()))),
    command("get_trace_mask", &["gtmk"], AdminCommandPrecondition::Nothing, AdminCommandHandler::Fields(|c| Ok(server::trace_mask(c)))),
    command("hash", &[], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(|c| Ok(server::hash(c)))),
    command("initial_configuration", &["icfg"], AdminCommandPrecondition::SuperUser, AdminCommandHandler::Fields(|c| Ok(server::initial_configuration(c)))),
    command("is_read_only", &["isro"], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(|c| Ok(server::is_read_only(c)))),
    command("last_snapshot", &["lsnp"], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(server::last_snapshot)),
    command("leader", &["lead"], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(ensemble::leader)),
    command("monitor", &["mntr"], AdminCommandPrecondition::Nothing, AdminCommandHandler::Fields(|c| Ok(server::monitor(c)))),
    command("move_leader", &[], AdminCommandPrecondition::Nothing, AdminCommandHandler::Action(&["to"], actions::move_leader)),
    // No per-observer statistics are kept, so there is nothing to reset.
    command("observer_connection_stat_reset", &["orst"], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(|_| Ok(serde_json::json!({})))),
    command("observers", &["obsr"], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(ensemble::observers)),
    command("rate_limits", &[], AdminCommandPrecondition::Nothing, AdminCommandHandler::RateLimits),
    command("remove_rate_limit", &[], AdminCommandPrecondition::Nothing, AdminCommandHandler::Action(&["identity"], actions::remove_rate_limit)),
    command("report", &[], AdminCommandPrecondition::SuperUser, AdminCommandHandler::Fields(server::report)),
    command("restore", &["rest"], AdminCommandPrecondition::Nothing, AdminCommandHandler::Restore),
    command("ruok", &[], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(|_| Ok(serde_json::json!({})))),
    command("server_stats", &["srvr"], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(|c| Ok(server::server_stats(c)))),
    command("set_rate_limit", &[], AdminCommandPrecondition::Nothing, AdminCommandHandler::Action(&["identity", "rate"], actions::set_rate_limit)),
    command("set_trace_mask", &["stmk"], AdminCommandPrecondition::WhitelistedWord("stmk"), AdminCommandHandler::SetTraceMask),
    command("snapshot", &["snap"], AdminCommandPrecondition::Nothing, AdminCommandHandler::Snapshot),
    command("stat_reset", &["srst"], AdminCommandPrecondition::WhitelistedWord("srst"), AdminCommandHandler::Fields(|c| Ok(server::reset(c)))),
    command("stats", &["stat"], AdminCommandPrecondition::Serving, AdminCommandHandler::List(|c| Ok(clients::stats(c)))),
    command("system_properties", &["sysp"], AdminCommandPrecondition::SuperUser, AdminCommandHandler::Fields(|c| Ok(server::system_properties(c)))),
    command("take_snapshot", &[], AdminCommandPrecondition::Nothing, AdminCommandHandler::Action(&[], |_| Ok(OperatorAction::TakeSnapshot))),
    command("voting_view", &[], AdminCommandPrecondition::Serving, AdminCommandHandler::Fields(|c| Ok(ensemble::voting_view(c)))),
    command("watch_summary", &["wchs"], AdminCommandPrecondition::Serving, AdminCommandHandler::List(|c| Ok(clients::watch_summary(c)))),
    command("watches", &["wchc"], AdminCommandPrecondition::WhitelistedWord("wchc"), AdminCommandHandler::List(|c| Ok(clients::watches(c)))),
    command("watches_by_path", &["wchp"], AdminCommandPrecondition::WhitelistedWord("wchp"), AdminCommandHandler::List(|c| Ok(clients::watches_by_path(c)))),
    command("zabstate", &[], AdminCommandPrecondition::Nothing, AdminCommandHandler::Fields(|c| Ok(ensemble::zabstate(c)))),
];
