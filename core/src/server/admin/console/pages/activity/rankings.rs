//! The tables of the heaviest clients, identities and paths of all members, and of their slow requests.

use std::collections::BTreeMap;

use maud::{Html, ToHtml, html};

use super::{bytes, milliseconds};
use crate::inspect::activity::{
    ActivityReportClientInfo, IdentityTrafficEntry, LatencyBreakdown, SlowRequest, TrafficRankings, TrafficRates,
};
use crate::inspect::text::duration;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::pages::components::{decimal, path_link, shorten};
use crate::server::admin::console::pages::members::ConsoleMemberStatus;
use crate::server::admin::console::pages::operator;
use crate::server::admin::console::pages::sortable::{ConsoleTableColumn, SortableHtmlTable};
use crate::server::admin::console::params::link;

/// Rows shown per table, after sorting.
const MAX_ROWS: usize = 10;
/// Maximum age of the slow requests that the page lists.
const MAX_SLOW_AGE_MS: i64 = 15 * 60 * 1000;

/// A client, an identity or a path, and its traffic.
#[derive(Default)]
struct TrafficRow {
    /// The row's client or identity. In a row for a path, the path's main writer.
    client: ActivityReportClientInfo,
    member: String,
    rates: TrafficRates,
    op: String,
    path: Option<String>,
    is_subtree: bool,
}

struct ConsoleSlowRequestRow<'a> {
    request: &'a SlowRequest,
    member: String,
    age_ms: i64,
}

type ConsoleTrafficColumn<'a> = ConsoleTableColumn<'a, TrafficRow>;
type ConsoleSlowRequestColumn<'a> = ConsoleTableColumn<'a, ConsoleSlowRequestRow<'a>>;

pub(super) fn cards(request: &ConsoleRequest, members: &[ConsoleMemberStatus]) -> Html {
    let window = request.params.text("window");
    let reports = || members.iter().filter_map(|member| Some((member, member.report()?)));
    let hitters: Vec<(&ConsoleMemberStatus, &TrafficRankings)> = reports()
        .map(|(member, report)| (member, if window == "long" { &report.long } else { &report.short }))
        .collect();
    let is_restricted = reports().any(|(_, report)| !report.visibility.identities || !report.visibility.sessions);
    html! {
        div.title id="heaviest" {
            h2 { "Heaviest in the last" }
            nav.choices aria-label="Time window" {
                @for (value, label) in [("", "5 seconds"), ("long", "5 minutes")] {
                    a href={ (request.link(&[("window", value)])) "#heaviest" }
                        aria-current=[(value == window).then_some("true")] { (label) }
                }
            }
            small.actions {
                @if reports().any(|(_, report)| !report.is_tracking) {
                    "Members with tracking.enabled=false are missing. "
                }
                @if is_restricted { "Some details are shown only to the super user." }
            }
        }
        (clients(request, &hitters))
        (identities(request, &hitters))
        (paths(request, &hitters))
        (slow_requests(request, members))
    }
}

fn clients(request: &ConsoleRequest, hitters: &[(&ConsoleMemberStatus, &TrafficRankings)]) -> Html {
    let rows = hitters.iter().flat_map(|(member, hitters)| {
        hitters.clients.iter().map(move |entry| TrafficRow {
            client: entry.client.clone(),
            member: member.label(),
            rates: entry.rates,
            op: entry.op.clone(),
            path: entry.path.clone(),
            is_subtree: false,
        })
    });
    let first = vec![
        ConsoleTrafficColumn::text(
            "Client",
            |row| row.client.address.clone().unwrap_or_default(),
            |row| client(&row.client),
        ),
        ConsoleTrafficColumn::text("Member", |row| row.member.clone(), |row| row.member.to_html()),
    ];
    let end = ConsoleTrafficColumn::plain("", |row| {
        let button = |session| operator::button(request, "end-session", &[("id", session)], "End session");
        row.client.session.as_deref().map_or_default(button)
    });
    ranking(request, ("clients", "Clients"), first, [mostly(), end], rows.collect())
}

fn identities(request: &ConsoleRequest, hitters: &[(&ConsoleMemberStatus, &TrafficRankings)]) -> Html {
    let merged = IdentityTrafficEntry::merge(hitters.iter().flat_map(|(_, hitters)| &hitters.identities));
    let rows = merged.into_iter().map(|entry| TrafficRow {
        client: ActivityReportClientInfo { identity: entry.identity, ..ActivityReportClientInfo::default() },
        rates: entry.rates,
        op: entry.op,
        path: entry.path,
        ..TrafficRow::default()
    });
    let name = |row: &TrafficRow| row.client.identity.clone().unwrap_or_default();
    let first = vec![ConsoleTrafficColumn::text("Identity", name, |row| {
        html! {
            @if let Some(identity) = &row.client.identity { span.path { (shorten(identity, 80)) } }
            @else { small { "hidden identities" } }
        }
    })];
    let limit = ConsoleTrafficColumn::plain("", |row| {
        let button = |identity| operator::button(request, "limit", &[("identity", identity)], "Limit");
        row.client.identity.as_deref().map_or_default(button)
    });
    ranking(request, ("identities", "Identities"), first, [mostly(), limit], rows.collect())
}

fn paths(request: &ConsoleRequest, hitters: &[(&ConsoleMemberStatus, &TrafficRankings)]) -> Html {
    let rows = hitters.iter().flat_map(|(_, hitters)| &hitters.paths).map(|entry| TrafficRow {
        client: entry.writer.clone().unwrap_or_default(),
        rates: entry.rates,
        op: entry.op.clone(),
        path: Some(entry.path.clone()),
        is_subtree: entry.is_subtree,
        ..TrafficRow::default()
    });
    let name = |row: &TrafficRow| row.path.clone().unwrap_or_default();
    let first = vec![ConsoleTrafficColumn::text("Path", name, |row| {
        html! { (path(row.path.as_deref())) @if row.is_subtree { " " small.time { "and below" } } }
    })];
    let last = [
        ConsoleTrafficColumn::plain("Mostly", |row| row.op.to_html()),
        ConsoleTrafficColumn::plain("Main writer", |row| {
            html! { @if row.client != ActivityReportClientInfo::default() { (client(&row.client)) } }
        }),
    ];
    ranking(request, ("paths", "Paths"), first, last, merge_by_path(rows))
}

/// Adds up the rates of the rows with the same path, which come from different members. The other fields come from the
/// row with the most messages, except that another row may supply the writer or its address.
fn merge_by_path(rows: impl Iterator<Item = TrafficRow>) -> Vec<TrafficRow> {
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by(|left, right| right.rates.messages_per_s().total_cmp(&left.rates.messages_per_s()));
    let mut merged: BTreeMap<Option<String>, TrafficRow> = BTreeMap::new();
    for row in rows {
        if let Some(sum) = merged.get_mut(&row.path) {
            sum.rates += row.rates;
            sum.is_subtree |= row.is_subtree;
            sum.client.merge_writer(row.client);
        } else {
            merged.insert(row.path.clone(), row);
        }
    }
    merged.into_values().collect()
}

/// Renders a card with the columns `first`, the rates, and `last`.
fn ranking<'a>(
    request: &ConsoleRequest,
    (id, title): (&'static str, &str),
    mut first: Vec<ConsoleTrafficColumn<'a>>,
    last: [ConsoleTrafficColumn<'a>; 2],
    mut rows: Vec<TrafficRow>,
) -> Html {
    first.extend([
        ConsoleTrafficColumn::number("Messages/s", |row| Some(row.rates.messages_per_s()), decimal),
        ConsoleTrafficColumn::number("Requests/s", |row| Some(row.rates.requests_per_s), decimal),
        ConsoleTrafficColumn::number("Writes/s", |row| Some(row.rates.writes_per_s), decimal),
        ConsoleTrafficColumn::number("Events/s", |row| Some(row.rates.watch_events_per_s), decimal),
        ConsoleTrafficColumn::number("Bytes/s", |row| Some(row.rates.bytes_per_s), bytes),
    ]);
    first.extend(last);
    let table = SortableHtmlTable { id, default: "Messages/s", columns: first };
    table.sort(request, &mut rows);
    rows.truncate(MAX_ROWS);
    html! {
        section.card id=(id) { header { h2 { (title) } } (table.render(request, title, &rows, "No traffic.")) }
    }
}

fn mostly<'a>() -> ConsoleTrafficColumn<'a> {
    ConsoleTrafficColumn::plain("Mostly", |row| html! { (row.op) " " (path(row.path.as_deref())) })
}

fn slow_requests(request: &ConsoleRequest, members: &[ConsoleMemberStatus]) -> Html {
    let mut rows = Vec::new();
    for (member, report) in members.iter().filter_map(|member| Some((member, member.report()?))) {
        rows.extend(report.slow_requests.iter().map(|request| ConsoleSlowRequestRow {
            request,
            member: member.label(),
            age_ms: report.time_ms.saturating_sub(request.time_ms),
        }));
    }
    rows.retain(|row| row.age_ms <= MAX_SLOW_AGE_MS);
    let stage = |name, of: fn(LatencyBreakdown) -> u64| {
        ConsoleSlowRequestColumn::number(name, move |row| row.request.split.map(|split| of(split) as f64), milliseconds)
    };
    let columns = vec![
        ConsoleSlowRequestColumn::plain(
            "Request",
            |row| html! { (row.request.op) " " (path(row.request.path.as_deref())) },
        ),
        ConsoleSlowRequestColumn::plain("Client", |row| client(&row.request.client)),
        ConsoleSlowRequestColumn::text("Member", |row| row.member.clone(), |row| row.member.to_html()),
        ConsoleSlowRequestColumn::number("Age", |row| Some(row.age_ms as f64), |ms| duration(ms as i64)),
        ConsoleSlowRequestColumn::number("Total", |row| Some(row.request.total_ms as f64), milliseconds),
        stage("Queue", |split| split.queue_ms),
        stage("Fsync", |split| split.fsync_ms),
        stage("Quorum", |split| split.quorum_ms),
        stage("Apply", |split| split.apply_ms),
    ];
    let table = SortableHtmlTable { id: "slow", default: "-Age", columns };
    table.sort(request, &mut rows);
    rows.truncate(MAX_ROWS);
    let own = members.iter().find(|member| member.is_this).and_then(ConsoleMemberStatus::report);
    html! {
        section.card id="slow" {
            header { h2 {
                "Slow requests "
                small {
                    @match own.map_or(0, |report| report.slow_threshold_ms) {
                        0 => "not recorded on this member",
                        ms => { "from " (ms) " ms; the slowest per member and second" },
                    }
                }
            } }
            (table.render(request, "Slow requests", &rows, "None in the last 15 minutes."))
        }
    }
}

/// Renders the visible details of a client, with a link to its session.
fn client(details: &ActivityReportClientInfo) -> Html {
    let href = details.session.as_deref().map(|session| link("session", &[("id", session)]));
    let login = details.identity.as_deref().filter(|identity| !identity.starts_with("ip:"));
    html! {
        @if let Some(name) = details.address.as_ref().or(details.session.as_ref()) {
            a.id href=[href] title=[details.session.as_deref()] { (name) } " "
        } @else if login.is_none() { small { "hidden" } }
        @if let Some(login) = login { span.path { (shorten(login, 40)) } }
    }
}

fn path(path: Option<&str>) -> Html {
    html! { @if let Some(path) = path { (path_link("tree", path, path)) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a minor writer replaced the main one, because only the minor writer's row had an address.
    #[test]
    fn merged_path_keeps_the_writer_of_its_busiest_row() {
        let client = |session: &str, address: Option<&str>| ActivityReportClientInfo {
            session: Some(session.to_owned()),
            address: address.map(str::to_owned),
            identity: None,
        };
        let rows = [(5_000.0, "0xa", None), (51.0, "0xb", Some("b:1")), (10.0, "0xa", Some("a:1"))];
        let rows = rows.map(|(requests_per_s, session, address)| TrafficRow {
            client: client(session, address),
            rates: TrafficRates { requests_per_s, ..TrafficRates::default() },
            ..TrafficRow::default()
        });
        assert_eq!(merge_by_path(rows.into_iter())[0].client, client("0xa", Some("a:1")));
    }
}
