//! Pages for the ensemble's sessions, with their ephemeral znodes and watches.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use maud::{Html, ToHtml, html};

use super::super::params::MAX_PATH_BYTES;
use super::clients::SessionConnectionLookup;
use super::components::{ago, decimal, fact, filter, number, paged, path_link, session_link, table};
use super::data::preview;
use super::operator;
use super::sortable::{ConsoleTableColumn, SortableHtmlTable};
use crate::inspect::text::duration;
use crate::replica::ConnId;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::error::ConsoleError;
use crate::server::context::registry::ConnectionHandle;
use crate::state::auth::loggable_name;
use crate::wire::WatcherKind;

/// Maximum number of ephemeral znodes, and of watches, listed on a session's page.
const MAX_LISTED: usize = 200;
const KINDS: [(WatcherKind, &str); 4] = [
    (WatcherKind::Data, "data"),
    (WatcherKind::Children, "children"),
    (WatcherKind::Persistent, "persistent"),
    (WatcherKind::PersistentRecursive, "recursive"),
];

/// A session id and its timeout in milliseconds.
type SessionRow = (i64, i32);
type ConsoleSessionColumn<'a> = ConsoleTableColumn<'a, SessionRow>;

pub(super) fn list(request: &ConsoleRequest) -> Html {
    let (clients, wanted) = (SessionConnectionLookup::with_rates(request), request.params.text("filter").trim());
    let mut sessions = Vec::from_iter(session_timeouts(request));
    let all = sessions.len();
    if !wanted.is_empty() {
        sessions.retain(|(id, _)| format!("{id:#x} {}", clients.address(*id).unwrap_or_default()).contains(wanted));
    }
    let table = SortableHtmlTable { id: "sessions", default: "Requests/s", columns: columns(request, &clients) };
    table.sort(request, &mut sessions);
    let (shown, pager) = paged(request, &sessions);
    html! {
        div.title {
            h1 { "Sessions " small { (number(all)) } }
            div.actions { (filter(request, "filter", "Filter by id or address", &[])) }
        }
        section.card id="sessions" {
            (table.render(request, "Sessions", shown, "No sessions."))
            (pager)
            p.note {
                "Rates cover the last few seconds, and include pings."
                @if request.context.config.is_distributed() {
                    " Watches and idle times are shown for the clients of this member."
                }
            }
        }
    }
}

/// Returns the columns of the list.
fn columns<'a>(request: &'a ConsoleRequest, clients: &'a SessionConnectionLookup) -> Vec<ConsoleSessionColumn<'a>> {
    let (shared, now_ms) = (&request.context.shared, request.context.clock.monotonic_ms());
    let ephemerals = move |row: &SessionRow| Some(shared.tree().ephemeral_count_of(row.0) as f64);
    let watches = move |row: &SessionRow| Some(shared.watches().path_count_of(clients.local.get(&row.0)?.0) as f64);
    let idle_ms =
        move |row: &SessionRow| Some(now_ms.saturating_sub(clients.local.get(&row.0)?.1.last_activity_ms()) as f64);
    vec![
        ConsoleSessionColumn::text("Session", |row| format!("{:016x}", row.0), |row| session_link(row.0)),
        ConsoleSessionColumn::text(
            "From",
            move |row| clients.address(row.0).unwrap_or_default(),
            move |row| clients.origin(row.0),
        ),
        ConsoleSessionColumn::number("Requests/s", move |row| clients.sample(row.0)?.per_second, decimal),
        ConsoleSessionColumn::number("Requests", move |row| Some(clients.sample(row.0)?.received as f64), number),
        ConsoleSessionColumn::number("Ephemerals", ephemerals, number),
        ConsoleSessionColumn::number("Watches", watches, number),
        ConsoleSessionColumn::number("Idle for", idle_ms, |ms| duration(ms as i64)),
        ConsoleSessionColumn::number("Timeout", |row| Some(f64::from(row.1)), |ms| seconds(ms as i32)),
    ]
}

pub(super) fn detail(request: &ConsoleRequest) -> Result<Html, ConsoleError> {
    let session = request.params.session()?;
    let id = format!("{session:#x}");
    let missing = || ConsoleError::NotFound(format!("session {id}. It may have been closed, or have expired"));
    let timeout_ms = *session_timeouts(request).get(&session).ok_or_else(missing)?;
    let (all, mut paths) = ephemeral_paths(request, session);
    // Require `cons` in the whitelist only if the user can read none of the session's ephemeral znodes. Otherwise a
    // `Stat` already reveals the session id.
    if paths.iter().all(|path| request.read(path, |_| ()).is_err()) {
        request.check_whitelisted("cons")?;
    }
    paths.retain(|path| request.is_reachable("/", path));
    let clients = SessionConnectionLookup::of(request);
    let local = clients.local.get(&session);
    Ok(html! {
        div.title {
            h1 { "Session " (id) }
            div.actions { (operator::button(request, "end-session", &[("id", &id)], "End session")) }
        }
        div.split {
            div {
                (ephemerals(request, all, &paths))
                @if let Some((conn, _)) = local { (watches(request, *conn)) }
            }
            aside.first { section.card {
                header { h2 { "Client" } }
                dl.facts {
                    (fact("From", clients.origin(session)))
                    (fact("Timeout", seconds(timeout_ms)))
                    @if let Some((_, handle)) = local { (connection(request, handle)) }
                }
                @if local.is_none() { p.note { "Only the member that a client is connected to knows its watches." } }
            } }
        }
    })
}

/// Returns the timeout, in milliseconds, of each global session and of each local session that is connected here.
fn session_timeouts(request: &ConsoleRequest) -> BTreeMap<i64, i32> {
    let mut sessions = request.context.shared.sessions();
    if request.context.config.has_local_sessions() {
        for handle in request.context.registry.all() {
            let session = handle.session.load(Ordering::Relaxed);
            if session != 0 {
                sessions.entry(session).or_insert(handle.timeout_ms.load(Ordering::Relaxed) as i32);
            }
        }
    }
    sessions
}

fn connection(request: &ConsoleRequest, handle: &ConnectionHandle) -> Html {
    let stats = handle.stats().clone();
    html! {
        (fact("Connected", ago(request, handle.established_ms)))
        (fact("Last seen", last_seen(request, handle)))
        (fact("Requests", number(stats.received)))
        (fact("Last operation", stats.last_op))
        (fact("Mean latency", format!("{} ms", stats.average_latency_ms())))
        (fact("Highest latency", format!("{} ms", stats.max_latency_ms)))
        @if request.is_super() {
            @for id in handle.ids().iter().filter(|id| id.scheme != "ip") {
                (fact("Identity", format!("{}:{}", id.scheme, loggable_name(id))))
            }
        }
    }
}

/// Returns the number of ephemeral znodes that a session owns, and up to `MAX_LISTED` of their paths, sorted.
fn ephemeral_paths(request: &ConsoleRequest, session: i64) -> (usize, Vec<String>) {
    let (all, mut paths) = {
        let tree = request.context.shared.tree();
        let paths = tree.ephemerals(session).take(MAX_LISTED).take_while(|path| path.len() <= MAX_PATH_BYTES);
        (tree.ephemeral_count_of(session), paths.collect::<Vec<_>>())
    };
    paths.sort_unstable();
    (all, paths)
}

fn ephemerals(request: &ConsoleRequest, all: usize, paths: &[String]) -> Html {
    let rows = paths.iter().filter_map(|path| {
        let (data, ctime) =
            request.read(path, |node| (preview(node.data().unwrap_or_default()), node.stat().ctime)).ok()?;
        Some([path_link("tree", path, path), data, ago(request, ctime)])
    });
    let table = table("Ephemeral znodes", ["Path", "Data", "Created"], rows, "None to show.");
    card("Ephemeral znodes", all, paths.len(), &table)
}

fn watches(request: &ConsoleRequest, conn: ConnId) -> Html {
    if let Err(error) = request.check_whitelisted("wchc") {
        return html! { section.card { header { h2 { "Watches" } } p.empty { (error) } } };
    }
    let (all, mut watched) = {
        let table = request.context.shared.watches();
        let kinds = |path| -> Vec<_> {
            KINDS.iter().filter(|(kind, _)| table.contains(*kind, path, conn)).map(|(_, name)| *name).collect()
        };
        let paths = table.paths_of(conn).take(MAX_LISTED).filter(|path| path.len() <= MAX_PATH_BYTES);
        (table.path_count_of(conn), paths.map(|path| (path.to_owned(), kinds(path))).collect::<Vec<_>>())
    };
    watched.retain(|(path, _)| request.is_reachable("/", path));
    watched.sort_unstable();
    let rows = watched.iter().map(|(path, kinds)| [path_link("tree", path, path), kinds.join(", ").to_html()]);
    card("Watches", all, watched.len(), &table("Watches", ["Path", "Kind"], rows, "None to show."))
}

fn card(title: &str, all: usize, shown: usize, table: &Html) -> Html {
    html! {
        section.card {
            header { h2 { (title) " " small { (number(all)) } } }
            (table)
            @if shown < all {
                p.note {
                    (number(all - shown)) " not shown: the list has up to " (MAX_LISTED)
                    " paths, and only paths that you can read."
                }
            }
        }
    }
}

fn last_seen(request: &ConsoleRequest, handle: &ConnectionHandle) -> Html {
    ago(request, request.now_ms - request.context.clock.monotonic_ms().saturating_sub(handle.last_activity_ms()) as i64)
}

fn seconds(ms: i32) -> String {
    format!("{} s", f64::from(ms) / 1000.0)
}
