//! Pages for locks, elections, queues and other recipes: holders and waiters, with their age and client address.

use std::cell::{Cell, OnceCell};
use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Html, ToHtml, html};

use super::super::children::AclFilteredTree;
use super::clients::SessionConnectionLookup;
use super::components::{
    ago, badge, breadcrumbs, choice, fact, filter, number, paged, path_link, session_link, shorten, table,
};
use super::data::preview;
use crate::inspect::recipes::{
    DetectedRecipe, DetectedRecipeZnode, LockMode, RecipeKind, RecipeScanner, RecipeZnodeRole,
};
use crate::inspect::text::duration;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::error::ConsoleError;
use crate::server::admin::console::scan::MAX_RESULTS;
use crate::wire::path;

/// Limits for inspecting one recipe, as (entries, bytes of memory): for a row of the list, and for the detail page.
const ROW_LIMITS: (usize, usize) = (250, 2 << 20);
const PAGE_LIMITS: (usize, usize) = (2000, 64 << 20);

/// The order in which a recipe's entry counts, one per role, are shown.
const ROLE_ORDER: [RecipeZnodeRole; 17] = {
    use RecipeZnodeRole::{
        Cancelled, DeadLetter, Delayed, Done, Draining, Failed, Holds, Interrupted, Leads, Member, Missed, Next,
        Overdue, Retrying, Running, Taken, Waits,
    };
    [
        Leads,
        Holds,
        Member,
        Draining,
        Taken,
        Waits,
        Next,
        Overdue,
        Running,
        Delayed,
        Retrying,
        Done,
        Failed,
        Interrupted,
        Missed,
        Cancelled,
        DeadLetter,
    ]
};

pub(super) fn list(request: &ConsoleRequest) -> Result<Html, ConsoleError> {
    let (top, kind, sort) = (request.params.path()?, request.params.text("kind"), request.params.text("sort"));
    let scan = request.console.scans.recent(&request.context);
    let mut found: Vec<_> = scan.recipes.iter().filter(|(path, _)| request.is_reachable(top, path)).collect();
    let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, (recipe, _)) in &found {
        *kinds.entry(recipe.kind()).or_default() += 1;
    }
    found.retain(|(_, (recipe, _))| kind.is_empty() || recipe.kind() == kind);
    if sort == "size" {
        found.sort_by_key(|(_, (_, znodes))| Reverse(*znodes));
    }
    let ((shown, pager), clients) = (paged(request, &found), SessionConnectionLookup::of(request));
    let rows = shown.iter().map(|(path, (recipe, znodes))| row(request, &clients, path, *recipe, *znodes));
    let empty = "No recipes in use among the znodes you can read. A lock appears only while it is held.";
    Ok(html! {
        div.title { h1 { "Recipes" } div.actions { (filter(request, "path", "Below /path", &["kind", "sort"])) } }
        section.card {
            header {
                nav.choices aria-label="Kind" {
                    (choice(request, "kind", "", kind, "All"))
                    @for (name, count) in &kinds {
                        (choice(request, "kind", name, kind, &format!("{name} · {}", number(count))))
                    }
                }
                nav.choices aria-label="Order" {
                    (choice(request, "sort", "", sort, "By path")) (choice(request, "sort", "size", sort, "Busiest"))
                }
            }
            (table("Recipes", ["Path", "Kind", "Holder", "From", "Requested", "State"], rows, empty))
            (pager)
            p.note {
                "Holders and waiters are live. The tree was searched for recipes " (ago(request, scan.at_ms)) "."
                @if scan.recipes.len() == MAX_RESULTS {
                    " The search stopped at " (number(MAX_RESULTS)) "; browse the tree to find the rest."
                }
            }
        }
    })
}

fn row(
    request: &ConsoleRequest,
    clients: &SessionConnectionLookup,
    path: &str,
    recipe: RecipeKind,
    znodes: u64,
) -> [Html; 6] {
    let found = inspect_recipe(request, path, ROW_LIMITS);
    let detected = found.as_ref().ok().and_then(Option::as_ref).map(|(detected, _)| detected);
    let holder = detected.and_then(holder);
    let state = match &found {
        Ok(Some((detected, is_partial))) => counts(detected, *is_partial),
        Ok(None) => badge("", "not in use"),
        Err(ConsoleError::TooManyZnodes) => badge("", &format!("{} znodes", number(znodes - 1))),
        Err(_) => badge("warn", "no access"),
    };
    [
        path_link("recipe", path, path),
        detected.map_or(recipe, |detected| detected.recipe).kind().to_html(),
        holder.map_or_default(entry_label),
        holder.and_then(owner).map_or_default(|session| clients.origin(session)),
        holder.map_or_default(|entry| ago(request, entry.stat.ctime)),
        state,
    ]
}

pub(super) fn detail(request: &ConsoleRequest) -> Result<Html, ConsoleError> {
    let path = request.params.path()?;
    let (detected, is_partial) = inspect_recipe(request, path, PAGE_LIMITS)?
        .ok_or_else(|| ConsoleError::NotFound(format!("recipe in use at {path} now")))?;
    let clients = SessionConnectionLookup::of(request);
    // Tasks are listed by name but start by priority, so they have no position.
    let is_ordered = detected.recipe != RecipeKind::MasterWorker;
    let is_queued = |entry: &DetectedRecipeZnode| is_ordered && entry.role == RecipeZnodeRole::Waits && entry.count > 0;
    let mut waiting = 1_usize..;
    let entries: Vec<_> =
        detected.entries.iter().map(|entry| (entry, if is_queued(entry) { waiting.next() } else { None })).collect();
    let (shown, pager) = paged(request, &entries);
    let rows = shown.iter().map(|(entry, position)| {
        [
            html! {
                span.time {
                    (badge(style(entry.role).0, entry.role.name()))
                    @if let Some(position) = position { " #" (position) }
                }
            },
            html! {
                (preview(&entry.data))
                @if !entry.details.is_empty() { br; small title=(entry.details) { (shorten(&entry.details, 120)) } }
            },
            owner(entry).map_or_default(session_link),
            owner(entry).map_or_default(|session| clients.origin(session)),
            ago(request, entry.stat.ctime),
            path_link("tree", &entry.path, &short_name(&detected.path, &entry.path)),
        ]
    });
    Ok(html! {
        div.title { (breadcrumbs(&detected.path)) (badge("info", &detected.recipe.name())) }
        dl.tiles {
            @if let RecipeKind::Counter(value) = detected.recipe { (fact("Value", number(value))) }
            @if let Some(holder) = holder(&detected) {
                (fact(if holder.role == RecipeZnodeRole::Leads { "Leader" } else { "Holder" }, entry_label(holder)))
                (fact("Requested", ago(request, holder.stat.ctime)))
                @if let Some(token) = fencing_token(detected.recipe, holder) { (fact("Fencing token", token)) }
            }
            @if let Some(oldest) = detected.entries.iter().filter(|entry| entry.role == RecipeZnodeRole::Waits).map(|entry| entry.stat.ctime).min() {
                (fact("Longest wait", duration(request.now_ms.saturating_sub(oldest))))
            }
        }
        section.card {
            header { h2 { "Entries" } div { (counts(&detected, is_partial)) } }
            (table("Entries", ["State", "Data", "Session", "From", "Created", "Znode"], rows, "No entries."))
            (pager)
            @if is_partial {
                p.note { "Znodes that you may not read are left out, so states, counts and positions may be wrong." }
            }
            @if detected.more > 0 {
                p.note { (number(detected.more)) " more not shown. Browse the tree to see all entries." }
            }
        }
    })
}

/// Returns the recipe at `path`, and whether unreadable znodes were left out. Fails if that leaves no entry.
fn inspect_recipe(
    request: &ConsoleRequest,
    path: &str,
    (max_entries, budget): (usize, usize),
) -> Result<Option<(DetectedRecipe, bool)>, ConsoleError> {
    let znodes = AclFilteredTree { request, budget: Cell::new(budget), denied: OnceCell::new() };
    let found = tokio::runtime::Handle::current()
        .block_on(RecipeScanner { znodes: &znodes, max_entries, now_ms: request.now_ms }.scan(path))?;
    match znodes.denied.into_inner() {
        Some(error) if found.as_ref().is_none_or(|detected| detected.entries.is_empty()) => Err(error),
        denied => Ok(found.map(|detected| (detected, denied.is_some()))),
    }
}

fn holder(detected: &DetectedRecipe) -> Option<&DetectedRecipeZnode> {
    detected.entries.first().filter(|entry| matches!(entry.role, RecipeZnodeRole::Holds | RecipeZnodeRole::Leads))
}

/// Returns the fencing token of an election's leader or a lock's exclusive holder.
///
/// The token is normally the `czxid` of the holder's znode. A durable lock that its owner has reclaimed keeps its
/// original token, which is stored in the data as `__DURABLE__<token> <owner>`. Returns `None` for a reader: it may
/// have downgraded from a write lock, and then its token is that of the deleted write znode.
fn fencing_token(recipe: RecipeKind, holder: &DetectedRecipeZnode) -> Option<i64> {
    let is_exclusive = matches!(recipe, RecipeKind::Latch(_))
        || LockMode::of_contender(path::name(&holder.path)) == Some(LockMode::Exclusive);
    let data = String::from_utf8_lossy(&holder.data);
    let kept = data.strip_prefix("__DURABLE__").and_then(|rest| rest.split_once(' ')?.0.parse::<i64>().ok());
    is_exclusive.then_some(kept.unwrap_or(holder.stat.czxid.0))
}

fn owner(entry: &DetectedRecipeZnode) -> Option<i64> {
    Some(entry.stat.ephemeral_owner).filter(|session| *session != 0)
}

/// Renders a label for an entry: its data, or its owner's session id if it is ephemeral and has no data.
fn entry_label(entry: &DetectedRecipeZnode) -> Html {
    owner(entry).filter(|_| entry.data.is_empty()).map_or_else(|| preview(&entry.data), session_link)
}

fn counts(detected: &DetectedRecipe, is_partial: bool) -> Html {
    let unknown = detected.more - detected.more_roles.len();
    html! {
        @for role in ROLE_ORDER {
            @let entries = detected.entries.iter().filter(|entry| entry.role == role);
            @let read = entries.map(|entry| entry.count).fold(0, usize::saturating_add);
            @let count = read + detected.more_roles.iter().filter(|omitted| **omitted == role).count();
            @let (tone, label) = style(role);
            @if count > 0 { (badge(tone, &format!("{} {label}", number(count)))) " " }
        }
        @if unknown > 0 { (badge("", &format!("{} more", number(unknown)))) }
        @if is_partial { " " (badge("warn", "partly unreadable")) }
    }
}

/// Returns the CSS class of the badge for `role`, and the label that follows the number of entries with that role.
fn style(role: RecipeZnodeRole) -> (&'static str, &'static str) {
    match role {
        RecipeZnodeRole::Holds => ("good", "holding"),
        RecipeZnodeRole::Leads => ("good", "leading"),
        RecipeZnodeRole::Waits => ("warn", "waiting"),
        RecipeZnodeRole::Member => ("info", "present"),
        RecipeZnodeRole::Taken | RecipeZnodeRole::Running => ("good", role.name()),
        RecipeZnodeRole::Draining | RecipeZnodeRole::Retrying => ("warn", role.name()),
        RecipeZnodeRole::Delayed | RecipeZnodeRole::Next => ("info", role.name()),
        RecipeZnodeRole::Done | RecipeZnodeRole::Cancelled => ("", role.name()),
        RecipeZnodeRole::Failed | RecipeZnodeRole::Interrupted | RecipeZnodeRole::Missed | RecipeZnodeRole::Overdue => {
            ("bad", role.name())
        }
        RecipeZnodeRole::DeadLetter => ("bad", "in dead letters"),
    }
}

/// Returns `path` relative to the recipe's root, without Curator's GUID prefix.
fn short_name(root: &str, path: &str) -> String {
    let name = path.strip_prefix(root).and_then(|rest| rest.strip_prefix('/')).unwrap_or(path);
    let around = name.split_once("_c_").and_then(|(before, rest)| Some((before, rest.get(37..)?)));
    around.map_or_else(|| name.to_owned(), |(before, after)| format!("{before}…{after}"))
}
