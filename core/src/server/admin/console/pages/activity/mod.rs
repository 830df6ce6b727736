//! The activity page: findings, the load of each member, graphs, the heaviest clients and paths, and slow requests.

mod chart;
mod rankings;

use maud::{Html, html};

use super::components::{decimal, number, size};
use super::members::{self, ConsoleMemberStatus};
use super::sortable::{ConsoleTableColumn, SortableHtmlTable};
use super::{findings, operator};
use crate::inspect::activity::{MemberLoadSample, MemberReport};
use crate::server::admin::console::context::ConsoleRequest;
use chart::{ConsoleChartSeries, chart, swatch};

type MemberColumn<'a> = ConsoleTableColumn<'a, &'a ConsoleMemberStatus>;

pub(super) fn page(request: &ConsoleRequest) -> Html {
    let members = members::all(request);
    html! {
        div.title {
            h1 { "Activity" }
            div.actions {
                @if members.len() > 1 { (operator::button(request, "move-leader", &[], "Move the leader")) }
                (operator::button(request, "snapshot", &[], "Take a snapshot"))
                (operator::button(request, "limit", &[], "Limit an identity"))
            }
        }
        (findings::card(request, &members))
        (load(request, &members))
        div.charts {
            (graph(&members, "Reads", "per second", |point| point.reads_per_s))
            (graph(&members, "Writes", "per second", |point| point.writes_per_s))
            (graph(&members, "Watch events", "per second", |point| point.watch_events_per_s))
            (graph(&members, "Read latency", "p99, ms", |point| point.read_p99_ms))
            (graph(&members, "Write latency", "p99, ms", |point| point.write_p99_ms))
            (graph(&members, "Fsync time", "longest, ms", |point| point.fsync_max_ms))
        }
        (rankings::cards(request, &members))
        (operator::limits(request))
    }
}

fn load(request: &ConsoleRequest, members: &[ConsoleMemberStatus]) -> Html {
    let fsync_ms = |report: &MemberReport| Some(report.load.fsync.p99_ms.max(report.disk.fsync_in_progress_ms as f64));
    let columns = vec![
        MemberColumn::text(
            "Member",
            |member| format!("{:020}", member.id),
            |member| html! { span.time { (swatch(member.position)) (member.name()) } },
        ),
        MemberColumn::plain("Role", |member| member.role()),
        measure("Reads/s", |report| Some(report.load.reads_per_s), decimal),
        measure("Writes/s", |report| Some(report.load.writes_per_s), decimal),
        measure("Events/s", |report| Some(report.load.watch_events_per_s), decimal),
        measure("Read p99", |report| Some(report.load.read_latency.p99_ms), milliseconds),
        measure("Write p99", |report| Some(report.load.write_latency.p99_ms), milliseconds),
        measure("Fsync p99", fsync_ms, milliseconds),
        MemberColumn::number("Lag", |member| member.lag_txns.map(|lag| lag as f64), number),
        MemberColumn::number("Clients", |member| member.connections().map(|count| count as f64), number),
        measure("Free disk", |report| report.disk.free_bytes.map(|free| free as f64), bytes),
    ];
    let (table, mut rows) = (SortableHtmlTable { id: "members", default: "Member", columns }, Vec::from_iter(members));
    table.sort(request, &mut rows);
    html! {
        section.card id="members" {
            header { h2 { "Members " small { "last 5 seconds; lag in transactions" } } }
            (table.render(request, "Members", &rows, "No members."))
            @if members.iter().any(|member| member.srvr("Zookeeper version").is_some()) {
                p.note {
                    "A member that runs ZooKeeper, or cannot connect to this one, shows only its role, lag and clients."
                }
            }
        }
    }
}

/// Returns a column with a number from each member's report.
fn measure<'a>(
    name: &'static str,
    value: fn(&MemberReport) -> Option<f64>,
    format: fn(f64) -> String,
) -> MemberColumn<'a> {
    MemberColumn::number(name, move |member| member.report().and_then(value), format)
}

fn graph(members: &[ConsoleMemberStatus], title: &str, unit: &str, value: fn(&MemberLoadSample) -> f64) -> Html {
    let series = members.iter().filter_map(|member| {
        let report = member.report()?;
        // Ages are relative to the member's own clock, so clock differences do not shift the lines.
        let age_s = |point: &MemberLoadSample| report.time_ms.saturating_sub(point.time_ms).max(0) as f64 / 1000.0;
        let points = report.history.iter().map(|point| (age_s(point), value(point))).collect();
        Some(ConsoleChartSeries { label: member.label(), position: member.position, points })
    });
    chart(title, unit, &series.collect::<Vec<_>>())
}

fn milliseconds(ms: f64) -> String {
    format!("{} ms", decimal(ms))
}

fn bytes(bytes: f64) -> String {
    size(bytes as u64)
}
