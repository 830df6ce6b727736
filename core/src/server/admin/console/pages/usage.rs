//! The usage page: the largest subtrees, and quotas.

use maud::{Html, html};

use super::components::{ago, badge, filter, number, paged, path_link, size, table};
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::error::ConsoleError;
use crate::server::admin::console::scan::ZnodeRanking;
use crate::wire::quota::{Quota, QuotaNodeKind};

/// Rows shown per ranking.
const RANKING_ROWS: usize = 12;

pub(super) fn page(request: &ConsoleRequest) -> Result<Html, ConsoleError> {
    let top = request.params.path()?;
    let scan = request.console.scans.recent(&request.context);
    let is_shown = |path: &&String| {
        request.is_reachable(top, path) && request.read(&QuotaNodeKind::Limits.path(path), |_| ()).is_ok()
    };
    let quotas: Vec<_> = scan.quotas.iter().filter(is_shown).collect();
    let (shown, pager) = paged(request, &quotas);
    let rows = shown.iter().map(|path| quota(request, path));
    Ok(html! {
        div.title {
            h1 { "Usage " small { "counted " (ago(request, scan.at_ms)) } }
            div.actions { (filter(request, "path", "Below /path", &[])) }
        }
        div.thirds {
            (ranking(request, top, "Most znodes below", &scan.by_znodes, number))
            (ranking(request, top, "Most bytes of paths and data", &scan.by_bytes, size))
            (ranking(request, top, "Most children", &scan.by_children, number))
        }
        section.card id="quotas" {
            header { h2 { "Quotas " small { (number(quotas.len())) } } }
            (table("Quotas", ["Path", "Znodes", "Data"], rows, "No quotas. Use the setquota shell command to set one."))
            (pager)
        }
    })
}

fn ranking(request: &ConsoleRequest, top: &str, title: &str, ranking: &ZnodeRanking, unit: fn(u64) -> String) -> Html {
    let rows: Vec<_> =
        ranking.0.iter().rev().filter(|(_, path)| request.is_reachable(top, path)).take(RANKING_ROWS).collect();
    html! {
        section.card {
            header { h2 { (title) } }
            @if let Some((largest, _)) = rows.first() {
                ol.ranking {
                    @for (value, path) in &rows {
                        li {
                            (path_link("tree", path, path))
                            span.time { (unit(*value)) }
                            progress value=(value) max=(largest) aria-hidden="true" {}
                        }
                    }
                }
            } @else { p.empty { "None of the largest subtrees is under this path." } }
        }
    }
}

fn quota(request: &ConsoleRequest, path: &str) -> [Html; 3] {
    let read = |kind: QuotaNodeKind| request.read(&kind.path(path), |node| Quota::from_data(node.data())).ok()?.ok();
    let name = path_link("tree", path, path);
    let (Some(limits), Some(used)) = (read(QuotaNodeKind::Limits), read(QuotaNodeKind::Stats)) else {
        return [name, badge("warn", "cannot be read"), html! {}];
    };
    [
        name,
        gauge(used.count(), [limits.count(), limits.count_hard_limit()], number),
        gauge(used.bytes(), [limits.bytes(), limits.bytes_hard_limit()], size),
    ]
}

/// Renders usage against the soft and hard limits. A negative limit means no limit.
fn gauge(used: i64, limits: [i64; 2], unit: fn(u64) -> String) -> Html {
    html! {
        (unit(used.max(0) as u64))
        @for (limit, kind) in limits.into_iter().zip(["soft", "hard"]).filter(|(limit, _)| *limit >= 0) {
            " of " (unit(limit as u64)) " " small { (kind) } " "
            @if used > limit { (badge("bad", "exceeded")) }
            progress.over[used > limit] value=(used) max=(limit) aria-hidden="true" {}
        }
    }
}
