//! What takes the room: the largest subtrees, and quotas.

use maud::{Markup, html};

use super::super::problem::Problem;
use super::super::survey::Ranking;
use super::super::visit::Visit;
use super::parts::{ago, badge, filter, number, paged, path_link, size, table};
use crate::wire::quota::{Quota, QuotaNode};

/// Rows of a ranking.
const TOP: usize = 12;

pub(super) fn page(visit: &Visit) -> Result<Markup, Problem> {
    let top = visit.params.path()?;
    let survey = visit.console.surveys.recent(&visit.context);
    let is_shown =
        |path: &&String| visit.may_find(top, path) && visit.read(&QuotaNode::Limits.path(path), |_| ()).is_ok();
    let quotas: Vec<_> = survey.quotas.iter().filter(is_shown).collect();
    let (shown, pager) = paged(visit, &quotas);
    let rows = shown.iter().map(|path| quota(visit, path));
    Ok(html! {
        div.title {
            h1 { "Usage " small { "counted " (ago(visit, survey.at_ms)) } }
            div.actions { (filter(visit, "path", "Below /path", &[])) }
        }
        div.thirds {
            (ranking(visit, top, "Most znodes below", &survey.by_znodes, number))
            (ranking(visit, top, "Most bytes of paths and data", &survey.by_bytes, size))
            (ranking(visit, top, "Most children", &survey.by_children, number))
        }
        section.card id="quotas" {
            header { h2 { "Quotas " small { (number(quotas.len())) } } }
            (table("Quotas", ["Path", "Znodes", "Data"], rows, "No quotas. The shell's command setquota sets one."))
            (pager)
        }
    })
}

fn ranking(visit: &Visit, top: &str, title: &str, ranking: &Ranking, unit: fn(u64) -> String) -> Markup {
    let rows: Vec<_> = ranking.0.iter().rev().filter(|(_, path)| visit.may_find(top, path)).take(TOP).collect();
    html! {
        section.card {
            header { h2 { (title) } }
            @if let Some((most, _)) = rows.first() {
                ol.ranking {
                    @for (value, path) in &rows {
                        li { (path_link("tree", path, path)) span.time { (unit(*value)) } progress value=(value) max=(most) aria-hidden="true" {} }
                    }
                }
            } @else { p.empty { "None of the largest is here." } }
        }
    }
}

fn quota(visit: &Visit, path: &str) -> [Markup; 3] {
    let read = |kind: QuotaNode| visit.read(&kind.path(path), |node| Quota::from_data(node.data())).ok()?.ok();
    let name = path_link("tree", path, path);
    let (Some(limits), Some(used)) = (read(QuotaNode::Limits), read(QuotaNode::Stats)) else {
        return [name, badge("warn", "cannot be read"), html! {}];
    };
    [
        name,
        gauge(used.count(), [limits.count(), limits.count_hard_limit()], number),
        gauge(used.bytes(), [limits.bytes(), limits.bytes_hard_limit()], size),
    ]
}

/// A limit below zero is none.
fn gauge(used: i64, limits: [i64; 2], unit: fn(u64) -> String) -> Markup {
    html! {
        (unit(used.max(0) as u64))
        @for (limit, kind) in limits.into_iter().zip(["soft", "hard"]).filter(|(limit, _)| *limit >= 0) {
            " of " (unit(limit as u64)) " " small { (kind) } " "
            @if used > limit { (badge("bad", "exceeded")) }
            progress.over[used > limit] value=(used) max=(limit) aria-hidden="true" {}
        }
    }
}
