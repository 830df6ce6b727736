//! The page for one znode: its data, children, `Stat`, ACL and watchers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use maud::{Html, ToHtml, html};

use super::super::children::{self, ConsoleChildrenPageCursor, PAGE_SIZE};
use super::super::params::link;
use super::components::{
    ago, badge, breadcrumbs, fact, filter, number, pager, path_link, session_link, shorten, size, table,
};
use super::data;
use crate::inspect::text::duration;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::error::ConsoleError;
use crate::server::admin::console::scan::detect_recipe;
use crate::state::auth::user_name;
use crate::state::tree::NodeKind;
use crate::wire::{Acl, Perms, Stat, path};

pub(super) fn page(request: &ConsoleRequest) -> Result<Html, ConsoleError> {
    let path = request.params.path()?;
    let (stored, stat, kind, acl) = request.read(path, |node| {
        (node.data().unwrap_or_default().to_vec(), node.stat(), node.kind(), Arc::clone(node.acl()))
    })?;
    let recipe = {
        let tree = request.context.shared.tree();
        tree.node(path).and_then(|node| detect_recipe(&tree, path, node)).map(|(_, recipe)| recipe)
    };
    let to = |page| link(page, &[("path", path)]);
    Ok(html! {
        div.title {
            (breadcrumbs(path)) (kind_badge(kind))
            div.actions {
                @if let Some(recipe) = recipe { a.button.primary href=(to("recipe")) { "View as " (recipe.kind()) } }
                @if request.check_writable().is_ok() {
                    a.button href=(to("edit")) { "Edit data" }
                    a.button href=(to("create")) { "New child" }
                    a.button href=(to("acl")) { "Edit ACL" }
                    a.button.danger href=(to("delete")) { "Delete" }
                }
            }
        }
        div.split {
            div {
                div { @if !stored.is_empty() { (data::card(request, path, &stored)) } }
                (children(request, path, &stat)?)
            }
            aside { (stat_card(request, &stat)) (acl_card(request, &acl)) (watchers(request, path)) }
        }
    })
}

fn kind_badge(kind: NodeKind) -> Html {
    match kind {
        NodeKind::Persistent => html! {},
        NodeKind::Ephemeral(_) => badge("info", "ephemeral"),
        NodeKind::Container => badge("", "container"),
        NodeKind::Ttl { ms } => badge("", &format!("TTL {}", duration(ms))),
    }
}

fn children(request: &ConsoleRequest, path: &str, stat: &Stat) -> Result<Html, ConsoleError> {
    let anchor = match request.params.get("before") {
        // A name cannot contain a slash, so "/" is free to mean the last page.
        Some("/") => ConsoleChildrenPageCursor::End,
        Some(name) => ConsoleChildrenPageCursor::Before(name),
        None => ConsoleChildrenPageCursor::After(request.params.text("after")),
    };
    let listing = children::page(request, path, request.params.text("filter"), anchor)?;
    let (first, last) =
        (listing.names.first().map_or("/", String::as_str), listing.names.last().map_or("", String::as_str));
    let links = [("", ""), ("", first), (last, ""), ("", "/")]
        .map(|(after, before)| request.link(&[("after", after), ("before", before)]));
    let rows = listing.names.iter().filter_map(|name| child(request, &path::join(path, name)));
    let empty = if stat.num_children == 0 { "No children." } else { "No child matches." };
    Ok(html! {
        section.card id="children" {
            header {
                h2 { "Children " small { (number(stat.num_children)) } }
                @if stat.num_children > 0 { (filter(request, "filter", "Filter by name", &["path"])) }
            }
            (table("Children", ["Name", "Children", "Data", "Size", "Modified"], rows, empty))
            (pager(listing.skipped, listing.names.len(), listing.matching, &links))
        }
    })
}

fn child(request: &ConsoleRequest, path: &str) -> Option<[Html; 5]> {
    let name = path_link("tree", path, path::name(path));
    match request.read(path, |node| (node.stat(), node.kind(), data::preview(node.data().unwrap_or_default()))) {
        Ok((stat, kind, preview)) => Some([
            html! { (name) " " (kind_badge(kind)) },
            html! { @if stat.num_children > 0 { (number(stat.num_children)) } },
            preview,
            html! { @if stat.data_length > 0 { span.time { (size(stat.data_length as u64)) } } },
            ago(request, stat.mtime),
        ]),
        Err(ConsoleError::Unreadable(_)) => {
            Some([html! { (name) " " (badge("warn", "no access")) }, html! {}, html! {}, html! {}, html! {}])
        }
        Err(_) => None,
    }
}

fn stat_card(request: &ConsoleRequest, stat: &Stat) -> Html {
    html! {
        section.card {
            header { h2 { "Stat" } }
            dl.facts {
                @if stat.ephemeral_owner != 0 { (fact("Owner", session_link(stat.ephemeral_owner))) }
                (fact("Created", ago(request, stat.ctime)))
                (fact("Modified", ago(request, stat.mtime)))
                (fact("Data", size(stat.data_length as u64)))
                (fact("Data version", stat.version))
                (fact("Children version", stat.cversion))
                (fact("ACL version", stat.aversion))
                @for (name, zxid) in [("cZxid", stat.czxid), ("mZxid", stat.mzxid), ("pZxid", stat.pzxid)] {
                    (fact(name, html! { span.id { (zxid) } }))
                }
            }
        }
    }
}

/// Renders the ACL. Digests are omitted, because they are password hashes.
fn acl_card(request: &ConsoleRequest, acl: &[Acl]) -> Html {
    let all = [
        (Perms::CREATE, "create"),
        (Perms::DELETE, "delete"),
        (Perms::READ, "read"),
        (Perms::WRITE, "write"),
        (Perms::ADMIN, "admin"),
    ];
    let granted: Vec<&str> =
        all.into_iter().filter(|(perm, _)| request.permits(acl, *perm)).map(|(_, name)| name).collect();
    html! {
        section.card id="acl" {
            header { h2 { "ACL" } }
            dl.facts {
                @for entry in acl {
                    (fact(&format!("{}:{}", entry.id.scheme, shorten(user_name(&entry.id), 200)), html! { span.id { (entry.perms) } }))
                }
            }
            p.note { "Your permissions: " (granted.join(", ")) "." }
        }
    }
}

fn watchers(request: &ConsoleRequest, path: &str) -> Html {
    let watching: Vec<_> = request.context.shared.watches().watching(path).take(PAGE_SIZE + 1).collect();
    let handles = watching.iter().take(PAGE_SIZE).filter_map(|conn| request.context.registry.get(*conn));
    let rows = handles
        .map(|handle| [session_link(handle.session.load(Ordering::Relaxed)), handle.remote.ip().to_string().to_html()]);
    html! {
        section.card id="watchers" {
            header { h2 { "Watchers " small { "at this member" } } }
            @if let Err(error) = request.check_whitelisted("wchp") { p.empty { (error) } } @else {
                (table("Watchers", ["Session", "From"], rows, "No watches on this path."))
                @if watching.len() > PAGE_SIZE { p.note { "Showing the first " (PAGE_SIZE) "." } }
            }
        }
    }
}
