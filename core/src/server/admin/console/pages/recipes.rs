//! Locks, elections, queues and the other recipes: who holds, who waits, since when, and from where.

use std::cell::Cell;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, Render, html};

use super::super::children::Readable;
use super::super::problem::Problem;
use super::super::survey::MOST_FOUND;
use super::super::visit::Visit;
use super::clients::Clients;
use super::data::preview;
use super::parts::{ago, badge, breadcrumbs, choice, fact, filter, number, paged, path_link, session_link, table};
use crate::inspect::recipes::{Entry, Finding, Look, Part, Recipe};
use crate::inspect::text::duration;

/// Entries that are read of one recipe, and the bytes that looking at it may take: for a row of the list, and for its own page.
const FOR_ROW: (usize, usize) = (250, 2 << 20);
const FOR_PAGE: (usize, usize) = (2000, 64 << 20);

pub(super) fn list(visit: &Visit) -> Result<Markup, Problem> {
    let (top, kind, sort) = (visit.params.path()?, visit.params.text("kind"), visit.params.text("sort"));
    let survey = visit.console.surveys.recent(&visit.context);
    let mut found: Vec<_> = survey.recipes.iter().filter(|(path, _)| visit.may_find(top, path)).collect();
    let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, (recipe, _)) in &found {
        *kinds.entry(recipe.kind()).or_default() += 1;
    }
    found.retain(|(_, (recipe, _))| kind.is_empty() || recipe.kind() == kind);
    if sort == "size" {
        found.sort_by_key(|(_, (_, znodes))| Reverse(*znodes));
    }
    let ((shown, pager), clients) = (paged(visit, &found), Clients::of(visit));
    let rows = shown.iter().map(|(path, (recipe, znodes))| row(visit, &clients, path, *recipe, *znodes));
    let empty = "No recipe is in use here, as far as you may read. A lock shows while somebody holds it.";
    Ok(html! {
        div.title { h1 { "Recipes" } div.actions { (filter(visit, "path", "Below /path", &["kind", "sort"])) } }
        section.card {
            header {
                nav.choices aria-label="Kind" {
                    (choice(visit, "kind", "", kind, "All"))
                    @for (name, count) in &kinds { (choice(visit, "kind", name, kind, &format!("{name} · {}", number(count)))) }
                }
                nav.choices aria-label="Order" { (choice(visit, "sort", "", sort, "By path")) (choice(visit, "sort", "size", sort, "Busiest")) }
            }
            (table("Recipes", ["Path", "Kind", "Holder", "From", "Asked", "State"], rows, empty))
            (pager)
            p.note {
                "Holders and waiters are live. The tree was searched for recipes " (ago(visit, survey.at_ms)) "."
                @if survey.recipes.len() == MOST_FOUND { " The search stopped at " (number(MOST_FOUND)) "; the tree leads to the others." }
            }
        }
    })
}

fn row(visit: &Visit, clients: &Clients, path: &str, recipe: Recipe, znodes: u64) -> [Markup; 6] {
    let found = look(visit, path, FOR_ROW);
    let finding = found.as_ref().ok().and_then(Option::as_ref);
    let holder = finding.and_then(holder);
    let state = match &found {
        Ok(Some(finding)) => counts(finding),
        Ok(None) => badge("", "not in use"),
        Err(Problem::TooMany) => badge("", &format!("{} znodes", number(znodes - 1))),
        Err(_) => badge("warn", "no access"),
    };
    [
        path_link("recipe", path, path),
        finding.map_or(recipe, |finding| finding.recipe).kind().render(),
        holder.map(who).unwrap_or_default(),
        holder.and_then(owner).map(|session| clients.origin(session)).unwrap_or_default(),
        holder.map(|entry| ago(visit, entry.stat.ctime)).unwrap_or_default(),
        state,
    ]
}

pub(super) fn one(visit: &Visit) -> Result<Markup, Problem> {
    let path = visit.params.path()?;
    let finding =
        look(visit, path, FOR_PAGE)?.ok_or_else(|| Problem::Missing(format!("recipe in use at {path} now")))?;
    let clients = Clients::of(visit);
    let mut waiting = 1_usize..;
    let entries: Vec<_> = finding
        .entries
        .iter()
        .map(|entry| (entry, if entry.part == Part::Waits { waiting.next() } else { None }))
        .collect();
    let (shown, pager) = paged(visit, &entries);
    let rows = shown.iter().map(|(entry, place)| {
        [
            html! { span.time { (badge(style(entry.part).0, entry.part.name())) @if let Some(place) = place { " #" (place) } } },
            preview(&entry.data),
            owner(entry).map(session_link).unwrap_or_default(),
            owner(entry).map(|session| clients.origin(session)).unwrap_or_default(),
            ago(visit, entry.stat.ctime),
            path_link("tree", &entry.path, &short_name(&finding.path, &entry.path)),
        ]
    });
    Ok(html! {
        div.title { (breadcrumbs(&finding.path)) (badge("info", &finding.recipe.name())) }
        dl.tiles {
            @if let Recipe::Counter(value) = finding.recipe { (fact("Value", number(value))) }
            @if let Some(holder) = holder(&finding) {
                (fact(if holder.part == Part::Leads { "Leader" } else { "Holder" }, who(holder)))
                (fact("Asked", ago(visit, holder.stat.ctime)))
                (fact("Fencing token", holder.stat.czxid.0))
            }
            @if let Some(oldest) = finding.entries.iter().filter(|entry| entry.part == Part::Waits).map(|entry| entry.stat.ctime).min() {
                (fact("Longest wait", duration(visit.now_ms.saturating_sub(oldest))))
            }
        }
        section.card {
            header { h2 { "In order" } div { (counts(&finding)) } }
            (table("Entries", ["State", "Data", "Session", "From", "Created", "Znode"], rows, "Nobody is here."))
            (pager)
            @if finding.more > 0 { p.note { (number(finding.more)) " more follow. The tree shows them all." } }
        }
    })
}

fn look(visit: &Visit, path: &str, (most, room): (usize, usize)) -> Result<Option<Finding>, Problem> {
    let znodes = Readable { visit, room: Cell::new(room) };
    tokio::runtime::Handle::current().block_on(Look { znodes: &znodes, most }.at(path))
}

fn holder(finding: &Finding) -> Option<&Entry> {
    finding.entries.first().filter(|entry| matches!(entry.part, Part::Holds | Part::Leads))
}

fn owner(entry: &Entry) -> Option<i64> {
    Some(entry.stat.ephemeral_owner).filter(|session| *session != 0)
}

/// What it says of itself, or else its session.
fn who(entry: &Entry) -> Markup {
    owner(entry).filter(|_| entry.data.is_empty()).map_or_else(|| preview(&entry.data), session_link)
}

fn counts(finding: &Finding) -> Markup {
    // Behind one that waits all wait, and members stand alone. Only a cluster's tasks have to be read to be told apart.
    let last = finding.entries.last().map(|entry| entry.part);
    let rest = last.filter(|part| matches!(part, Part::Waits | Part::Member) && finding.recipe != Recipe::MasterWorker);
    html! {
        @for part in [Part::Leads, Part::Holds, Part::Member, Part::Taken, Part::Waits, Part::Done] {
            @let read = finding.entries.iter().filter(|entry| entry.part == part).count();
            @let count = read + if rest == Some(part) { finding.more } else { 0 };
            @let (tone, label) = style(part);
            @if count > 0 { (badge(tone, &format!("{} {label}", number(count)))) " " }
        }
        @if rest.is_none() && finding.more > 0 { (badge("", &format!("{} more", number(finding.more)))) }
    }
}

/// Its colour, and the word behind a count.
fn style(part: Part) -> (&'static str, &'static str) {
    match part {
        Part::Holds => ("good", "holding"),
        Part::Leads => ("good", "leading"),
        Part::Waits => ("warn", "waiting"),
        Part::Member => ("info", "present"),
        Part::Taken => ("good", "taken"),
        Part::Done => ("", "done"),
    }
}

/// Without the recipe's own path, and without the GUID that Curator puts first.
fn short_name(root: &str, path: &str) -> String {
    let name = path.strip_prefix(root).and_then(|rest| rest.strip_prefix('/')).unwrap_or(path);
    let around = name.split_once("_c_").and_then(|(before, rest)| Some((before, rest.get(37..)?)));
    around.map_or_else(|| name.to_owned(), |(before, after)| format!("{before}…{after}"))
}
