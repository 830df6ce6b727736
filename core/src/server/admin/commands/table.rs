//! Which commands there are, and what each needs.

use super::answer::Answer;
use super::{clients, ensemble, server};
use crate::server::Context;

pub(super) struct Command {
    pub(super) name: &'static str,
    pub(super) aliases: &'static [&'static str],
    pub(super) needs: Needs,
    pub(super) run: Run,
}

#[derive(Clone, Copy)]
pub(super) enum Needs {
    /// Nothing, or it checks by itself.
    Nothing,
    /// A server that serves clients.
    Serving,
    /// That too. And as it shows session ids or paths: the super user, unless this four-letter word shows them to everybody anyway.
    Word(&'static str),
    SuperUser,
}

/// How a command is answered. The functions may block.
#[derive(Clone, Copy)]
pub(super) enum Run {
    Fields(fn(&Context) -> Answer),
    /// With work that grows with the clients.
    List(fn(&Context) -> Answer),
    SetTraceMask,
    Snapshot,
    Restore,
}

const fn command(name: &'static str, aliases: &'static [&'static str], needs: Needs, run: Run) -> Command {
    Command { name, aliases, needs, run }
}

#[rustfmt::skip]
pub(super) const COMMANDS: &[Command] = &[
    command("configuration", &["conf", "config"], Needs::Serving, Run::Fields(|c| Ok(server::configuration(c)))),
    command("connection_stat_reset", &["crst"], Needs::Serving, Run::List(|c| Ok(clients::reset(c)))),
    command("connections", &["cons"], Needs::Word("cons"), Run::List(|c| Ok(clients::connections(c, true)))),
    command("dirs", &[], Needs::Serving, Run::Fields(|c| Ok(server::dirs(c)))),
    command("dump", &[], Needs::Word("dump"), Run::List(clients::dump)),
    command("environment", &["env", "envi"], Needs::Nothing, Run::Fields(|_| Ok(server::environment()))),
    command("get_trace_mask", &["gtmk"], Needs::Nothing, Run::Fields(|c| Ok(server::trace_mask(c)))),
    command("hash", &[], Needs::Serving, Run::Fields(|c| Ok(server::hash(c)))),
    command("initial_configuration", &["icfg"], Needs::SuperUser, Run::Fields(|c| Ok(server::initial_configuration(c)))),
    command("is_read_only", &["isro"], Needs::Serving, Run::Fields(|c| Ok(server::is_read_only(c)))),
    command("last_snapshot", &["lsnp"], Needs::Serving, Run::Fields(server::last_snapshot)),
    command("leader", &["lead"], Needs::Serving, Run::Fields(ensemble::leader)),
    command("monitor", &["mntr"], Needs::Nothing, Run::Fields(|c| Ok(server::monitor(c)))),
    // Nothing is counted for each observer, so nothing is left to reset.
    command("observer_connection_stat_reset", &["orst"], Needs::Serving, Run::Fields(|_| Ok(serde_json::json!({})))),
    command("observers", &["obsr"], Needs::Serving, Run::Fields(ensemble::observers)),
    command("restore", &["rest"], Needs::Nothing, Run::Restore),
    command("ruok", &[], Needs::Nothing, Run::Fields(server::ruok)),
    command("server_stats", &["srvr"], Needs::Serving, Run::Fields(|c| Ok(server::server_stats(c)))),
    command("set_trace_mask", &["stmk"], Needs::Nothing, Run::SetTraceMask),
    command("snapshot", &["snap"], Needs::Nothing, Run::Snapshot),
    command("stat_reset", &["srst"], Needs::Serving, Run::Fields(|c| Ok(server::reset(c)))),
    command("stats", &["stat"], Needs::Serving, Run::List(|c| Ok(clients::stats(c)))),
    command("system_properties", &["sysp"], Needs::SuperUser, Run::Fields(|c| Ok(server::system_properties(c)))),
    command("voting_view", &[], Needs::Serving, Run::Fields(|c| Ok(ensemble::voting_view(c)))),
    command("watch_summary", &["wchs"], Needs::Serving, Run::List(|c| Ok(clients::watch_summary(c)))),
    command("watches", &["wchc"], Needs::Word("wchc"), Run::List(|c| Ok(clients::watches(c)))),
    command("watches_by_path", &["wchp"], Needs::Word("wchp"), Run::List(|c| Ok(clients::watches_by_path(c)))),
    command("zabstate", &[], Needs::Nothing, Run::Fields(|c| Ok(ensemble::zabstate(c)))),
];
