//! The tables of `menagerie top`, and its output for a pipe.

use std::fmt::Write;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use menagerie_core::inspect::activity::{LatencyBreakdown, TrafficRates};
use menagerie_core::inspect::text::duration;

use super::snapshot::EnsembleOverview;
use crate::members::{self, TextTable, TextTableColumn, bytes, number};
use crate::text::escape;

/// The line that takes the place of the findings if there are none.
pub(super) const NO_FINDINGS: &str = "No problems found.";

/// The number of rows per table in the output for a pipe.
const PLAIN_ROWS: usize = 10;

/// The columns of [`TrafficRates`], in the order of [`rate_values`].
pub(super) const RATE_COLUMNS: [TextTableColumn; 4] = [
    TextTableColumn::number("REQ/S", 0),
    TextTableColumn::number("EVENTS/S", 2),
    TextTableColumn::number("WRITES/S", 4),
    TextTableColumn::number("BYTES/S", 5),
];

/// A tab of `menagerie top`, which selects the table shown below the member table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TopViewTab {
    Clients,
    Identities,
    Paths,
    SlowRequests,
    Locks,
}

impl TopViewTab {
    pub(super) const ALL: [TopViewTab; 5] =
        [TopViewTab::Clients, TopViewTab::Identities, TopViewTab::Paths, TopViewTab::SlowRequests, TopViewTab::Locks];

    pub(super) fn title(self) -> &'static str {
        match self {
            TopViewTab::Clients => "Clients",
            TopViewTab::Identities => "Identities",
            TopViewTab::Paths => "Paths",
            TopViewTab::SlowRequests => "Slow requests",
            TopViewTab::Locks => "Locks",
        }
    }

    /// Returns this tab's table. Clients, identities and paths are sorted by the column `sort` of [`RATE_COLUMNS`], or
    /// by requests plus watch events if `sort` is `None`.
    pub(super) fn table(self, snapshot: &EnsembleOverview<'_>, sort: Option<usize>) -> TextTable {
        match self {
            TopViewTab::Clients => {
                let columns = [
                    TextTableColumn::text("SESSION", 0),
                    TextTableColumn::text("ADDRESS", 1),
                    TextTableColumn::text("IDENTITY", 3),
                    TextTableColumn::number("MEMBER", 4),
                ];
                let rows = snapshot.clients.iter().map(|it| {
                    let (client, member) = (it.entry.client.clone(), it.member.map(|id| id.to_string()));
                    let names = vec![client.session, client.address, client.identity, member];
                    (names, it.entry.rates, it.entry.op.as_str(), it.entry.path.clone())
                });
                ranking(&columns, "PATH", rows.collect(), sort)
            }
            TopViewTab::Identities => {
                let rows = snapshot.identities.iter().map(|it| {
                    let identity = it.identity.clone().or_else(|| Some("(hidden)".to_owned()));
                    (vec![identity], it.rates, it.op.as_str(), it.path.clone())
                });
                ranking(&[TextTableColumn::text("IDENTITY", 0)], "PATH", rows.collect(), sort)
            }
            TopViewTab::Paths => {
                let rows = snapshot.paths.iter().map(|it| {
                    let path =
                        if it.is_subtree { format!("{}/**", it.path.trim_end_matches('/')) } else { it.path.clone() };
                    let writer = it.writer.clone().and_then(|writer| writer.session.or(writer.address));
                    (vec![Some(path)], it.rates, it.op.as_str(), writer)
                });
                ranking(&[TextTableColumn::text("PATH", 0)], "WRITER", rows.collect(), sort)
            }
            TopViewTab::SlowRequests => slow_requests(snapshot),
            TopViewTab::Locks => locks(snapshot),
        }
    }
}

/// Returns the findings, the member table, the notes, and the first `PLAIN_ROWS` rows of each tab that has rows.
pub(super) fn plain_text(snapshot: &EnsembleOverview<'_>) -> String {
    let summary = escape(snapshot.incomplete_check().as_deref().unwrap_or(NO_FINDINGS));
    let mut text = if snapshot.findings.is_empty() { summary + "\n" } else { String::new() };
    // Writing to a `String` cannot fail.
    for finding in &snapshot.findings {
        let _ =
            writeln!(text, "{}: {}\n  {}", finding.kind.title(), escape(&finding.cause), escape(&finding.next_step));
    }
    let _ = write!(text, "\n{}", members::table(snapshot.members).text());
    for note in &snapshot.notes {
        let _ = writeln!(text, "{}", escape(note));
    }
    for tab in TopViewTab::ALL {
        let mut lines = tab.table(snapshot, None).lines(usize::MAX);
        lines.truncate(1 + PLAIN_ROWS);
        if lines.len() > 1 {
            let _ = writeln!(text, "\n{}\n{}", tab.title(), lines.join("\n"));
        }
    }
    text
}

/// One row of a traffic table in `menagerie top`.
///
/// The elements are the cells that identify the client, identity or path, its traffic rates, its most frequent
/// operation, and the cell of the table's last column.
type TrafficRankingRow<'a> = (Vec<Option<String>>, TrafficRates, &'a str, Option<String>);

fn ranking(
    leading: &[TextTableColumn],
    last: &'static str,
    mut rows: Vec<TrafficRankingRow<'_>>,
    sort: Option<usize>,
) -> TextTable {
    if let Some(sort) = sort {
        rows.sort_by(|a, b| rate_values(a.1)[sort].total_cmp(&rate_values(b.1)[sort]).reverse());
    }
    let last = TextTableColumn::text(last, if last == "PATH" { 0 } else { 5 });
    let columns = leading.iter().copied().chain(RATE_COLUMNS).chain([TextTableColumn::text("OP", 3), last]);
    let rows = rows.into_iter().map(|(mut cells, rates, op, last)| {
        let [requests, events, writes, size] = rate_values(rates);
        cells.extend([number(requests), number(events), number(writes), bytes(size), op.to_owned()].map(Some));
        cells.push(last);
        cells
    });
    TextTable::new(columns.collect(), rows).sorted_by(sort.map_or("", |sort| RATE_COLUMNS[sort].title))
}

fn rate_values(rates: TrafficRates) -> [f64; 4] {
    [rates.requests_per_s, rates.watch_events_per_s, rates.writes_per_s, rates.bytes_per_s]
}

fn slow_requests(snapshot: &EnsembleOverview<'_>) -> TextTable {
    let columns = vec![
        TextTableColumn::text("TIME", 0),
        TextTableColumn::number("MEMBER", 1),
        TextTableColumn::number("MS", 0),
        TextTableColumn::number("QUEUE", 1),
        TextTableColumn::number("FSYNC", 1),
        TextTableColumn::number("QUORUM", 1),
        TextTableColumn::number("APPLY", 1),
        TextTableColumn::text("SESSION", 3),
        TextTableColumn::text("ADDRESS", 4),
        TextTableColumn::text("OP", 2),
        TextTableColumn::text("PATH", 0),
    ];
    let zone = TimeZone::try_system().unwrap_or(TimeZone::UTC);
    let rows = snapshot.slow_requests.iter().map(|it| {
        let (request, time) = (it.entry, Timestamp::from_millisecond(it.entry.time_ms).ok());
        let stage = |of: fn(LatencyBreakdown) -> u64| request.split.map(|split| of(split).to_string());
        vec![
            time.map(|time| time.to_zoned_datetime(zone.clone()).strftime("%b %d %H:%M:%S").to_string()),
            it.member.map(|id| id.to_string()),
            Some(request.total_ms.to_string()),
            stage(|split| split.queue_ms),
            stage(|split| split.fsync_ms),
            stage(|split| split.quorum_ms),
            stage(|split| split.apply_ms),
            request.client.session.clone(),
            request.client.address.clone(),
            Some(request.op.clone()),
            request.path.clone(),
        ]
    });
    TextTable::new(columns, rows)
}

fn locks(snapshot: &EnsembleOverview<'_>) -> TextTable {
    let columns = vec![
        TextTableColumn::text("LOCK", 0),
        TextTableColumn::number("HELD", 0),
        TextTableColumn::number("WAITERS", 0),
        TextTableColumn::text("HOLDER", 0),
        TextTableColumn::text("ADDRESS", 1),
        TextTableColumn::text("IDENTITY", 2),
    ];
    let rows = snapshot.locks.iter().cloned().map(|lock| {
        let (held, waiters, holder) = (duration(lock.held_ms as i64), lock.waiters.to_string(), lock.holder);
        vec![Some(lock.path), Some(held), Some(waiters), holder.session, holder.address, holder.identity]
    });
    TextTable::new(columns, rows)
}
