//! The forms: logging in, and changing a znode. What was typed into one that is refused is shown again.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use maud::{Markup, html};

use super::super::params::link;
use super::super::problem::Problem;
use super::super::visit::Visit;
use super::parts::{breadcrumbs, hidden, session_link, token};
use crate::wire::{Acl, ErrorCode, Perms};

pub(super) fn login(visit: &Visit) -> Markup {
    let (context, params) = (&visit.context, &visit.params);
    let schemes = [
        ("x509", "The browser's certificate", !visit.peer.ids.is_empty()),
        ("sasl", "SASL: a user of the JAAS file", context.config.sasl.is_some()),
        ("digest", "Digest: as in addauth digest", context.auth.digest.is_some()),
    ];
    html! {
        form.card.form.narrow method="post" action="/console/login" {
            h1 { "Log in" }
            (hidden("next", if visit.page == "login" { params.text("next") } else { &visit.here }))
            label { "Scheme" select name="scheme" {
                @for (scheme, label, is_offered) in schemes {
                    @if is_offered { option value=(scheme) selected[params.text("scheme") == scheme] { (label) } }
                }
            } }
            label { "User" input name="user" value=(params.text("user")) autocomplete="username" autocapitalize="off"; }
            label { "Password" input name="password" type="password" autocomplete="current-password"; }
            button.primary { "Log in" }
            small { "Use the credentials of a ZooKeeper client. A wrong digest password is not refused: it just matches no ACL." }
        }
    }
}

pub(super) fn change(visit: &Visit) -> Result<Markup, Problem> {
    visit.may_write()?;
    let path = visit.params.path()?;
    let (data, stat, acl) =
        visit.read(path, |node| (node.data().unwrap_or_default().to_vec(), node.stat(), Arc::clone(node.acl())))?;
    // Only who may change an ACL sees its digests, as with `getAcl`.
    let is_admin = visit.permits(&acl, Perms::ADMIN);
    let (verb, version, fields) = match &*visit.page {
        "edit" => ("Save data", stat.version, data_field(visit, &data)),
        "acl" if !is_admin => return Err(Problem::Refused(ErrorCode::NoAuth)),
        "acl" => ("Save ACL", stat.aversion, acl_field(visit, &acl)),
        "create" => {
            let may_copy = is_admin || acl.iter().all(|entry| entry.id.scheme != "digest");
            let acl = acl_field(visit, &if may_copy { acl.to_vec() } else { Acl::creator_all() });
            let name = html! { label { "Name of the new child" input name="name" value=[typed(visit, "name")] required autocapitalize="off"; } };
            ("Create", 0, html! { (name) (data_field(visit, &[])) (acl) })
        }
        _ => ("Delete this znode", stat.version, warning(stat.ephemeral_owner)),
    };
    Ok(html! {
        div.title { (breadcrumbs(path)) }
        form.card.form method="post" action=(link(&visit.page, &[("path", path)])) {
            (hidden("token", token(visit)))
            (hidden("path", path))
            (hidden("version", typed(visit, "version").unwrap_or(&version.to_string())))
            (fields)
            div.buttons {
                button class=(if visit.page == "delete" { "danger" } else { "primary" }) { (verb) }
                a.button href=(link("tree", &[("path", path)])) { "Cancel" }
            }
        }
    })
}

/// What the visitor had in this form before it was refused. A stranger's link has no token, and so cannot fill a form in.
fn typed<'a>(visit: &'a Visit, name: &str) -> Option<&'a str> {
    visit.check_token().ok().and(visit.params.get(name))
}

fn warning(owner: i64) -> Markup {
    html! {
        p { "Deleting a znode cannot be undone." }
        @if owner != 0 {
            p.notice.warn {
                "It belongs to session " (session_link(owner)) ". If it stands for a lock, the next in line takes over while this client may still be at work."
            }
        }
    }
}

/// What a text field would alter is edited as Base64.
fn data_field(visit: &Visit, data: &[u8]) -> Markup {
    let text =
        std::str::from_utf8(data).ok().filter(|text| text.chars().all(|c| !c.is_control() || matches!(c, '\n' | '\t')));
    let is_base64 = typed(visit, "encoding").map_or(text.is_none(), |encoding| encoding == "base64");
    html! {
        label { "Data" (text_area(visit, "data", 12, &text.map_or_else(|| STANDARD.encode(data), str::to_owned))) }
        label { "The field above holds" select name="encoding" { option value="text" { "Text" } option value="base64" selected[is_base64] { "Base64" } } }
    }
}

fn acl_field(visit: &Visit, acl: &[Acl]) -> Markup {
    let lines: Vec<String> = acl.iter().map(Acl::to_string).collect();
    html! {
        label { "ACL" (text_area(visit, "acl", 4, &lines.join("\n"))) }
        small { "One scheme:id:permissions in each line, such as world:anyone:r. The entry auth::cdrwa stands for you." }
    }
}

fn text_area(visit: &Visit, name: &str, rows: u8, stored: &str) -> Markup {
    // Browsers drop a line break that comes first.
    html! { textarea name=(name) rows=(rows) spellcheck="false" { "\n" (typed(visit, name).unwrap_or(stored)) } }
}
