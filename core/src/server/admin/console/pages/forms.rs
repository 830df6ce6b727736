//! The forms for logging in and modifying a znode. A rejected form keeps the user's input.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use maud::{Html, html};

use super::super::params::link;
use super::components::{breadcrumbs, csrf_token, hidden, session_link};
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::error::ConsoleError;
use crate::wire::{Acl, ErrorCode, Perms};

pub(super) fn login(request: &ConsoleRequest) -> Html {
    let (context, params) = (&request.context, &request.params);
    let schemes = [
        ("x509", "The browser's certificate", !request.certificate_ids.is_empty()),
        ("sasl", "SASL: a user of the JAAS file", context.config.sasl.is_some()),
        ("digest", "Digest: as in addauth digest", context.auth.digest.is_some()),
    ];
    html! {
        form.card.form.narrow method="post" action="/console/login" {
            h1 { "Log in" }
            (hidden("next", if request.page == "login" { params.text("next") } else { &request.current_url }))
            label { "Scheme" select name="scheme" {
                @for (scheme, label, is_offered) in schemes {
                    @if is_offered { option value=(scheme) selected[params.text("scheme") == scheme] { (label) } }
                }
            } }
            label { "User" input name="user" value=(params.text("user")) autocomplete="username" autocapitalize="off"; }
            label { "Password" input name="password" type="password" autocomplete="current-password"; }
            button.primary { "Log in" }
            small {
                "Use the credentials of a ZooKeeper client. A wrong digest password is accepted, but matches no ACL."
            }
        }
    }
}

pub(super) fn change(request: &ConsoleRequest) -> Result<Html, ConsoleError> {
    request.check_writable()?;
    let path = request.params.path()?;
    let (data, stat, acl) =
        request.read(path, |node| (node.data().unwrap_or_default().to_vec(), node.stat(), Arc::clone(node.acl())))?;
    // As with `getAcl`, only users with ADMIN permission see the digests in an ACL.
    let is_admin = request.permits(&acl, Perms::ADMIN);
    let (verb, version, fields) = match &*request.page {
        "edit" => ("Save data", stat.version, data_field(request, &data)),
        "acl" if !is_admin => return Err(ConsoleError::Refused(ErrorCode::NoAuth)),
        "acl" => ("Save ACL", stat.aversion, acl_field(request, &acl)),
        "create" => {
            let may_copy = is_admin || acl.iter().all(|entry| entry.id.scheme != "digest");
            let acl = acl_field(request, &if may_copy { acl.to_vec() } else { Acl::creator_all() });
            let name = html! {
                label {
                    "Name of the new child"
                    input name="name" value=[submitted(request, "name")] required autocapitalize="off";
                }
            };
            ("Create", 0, html! { (name) (data_field(request, &[])) (acl) })
        }
        _ => ("Delete this znode", stat.version, delete_warning(stat.ephemeral_owner)),
    };
    Ok(html! {
        div.title { (breadcrumbs(path)) }
        form.card.form method="post" action=(link(&request.page, &[("path", path)])) {
            (hidden("token", csrf_token(request)))
            (hidden("path", path))
            (hidden("version", submitted(request, "version").unwrap_or(&version.to_string())))
            (hidden("czxid", submitted(request, "czxid").unwrap_or(&stat.czxid.0.to_string())))
            (fields)
            div.buttons {
                button class=(if request.page == "delete" { "danger" } else { "primary" }) { (verb) }
                a.button href=(link("tree", &[("path", path)])) { "Cancel" }
            }
        }
    })
}

/// Renders the input of a rejected form that cannot be shown again, for example because its znode was deleted.
pub(super) fn unsaved_input(request: &ConsoleRequest) -> Html {
    html! {
        @for (name, label, rows) in [("data", "Your unsaved data", 12), ("acl", "Your unsaved ACL", 4)] {
            @if submitted(request, name).is_some_and(|input| !input.is_empty()) {
                div.card.form { label { (label) (text_area(request, name, rows, "")) } }
            }
        }
    }
}

/// Returns the value submitted for a field of a rejected form. Requires the CSRF token, so a link from another site
/// cannot prefill a form.
fn submitted<'a>(request: &'a ConsoleRequest, name: &str) -> Option<&'a str> {
    request.check_token().ok().and(request.params.get(name))
}

fn delete_warning(owner: i64) -> Html {
    html! {
        p { "Deleting a znode cannot be undone." }
        @if owner != 0 {
            p.notice.warn {
                "It is owned by session " (session_link(owner))
                ". If it represents a lock, the next waiter acquires the lock while this client may still be using it."
            }
        }
    }
}

/// Renders the data field. Data that a text area would alter is edited as Base64.
fn data_field(request: &ConsoleRequest, data: &[u8]) -> Html {
    let text =
        std::str::from_utf8(data).ok().filter(|text| text.chars().all(|c| !c.is_control() || matches!(c, '\n' | '\t')));
    let is_base64 = submitted(request, "encoding").map_or(text.is_none(), |encoding| encoding == "base64");
    html! {
        label { "Data" (text_area(request, "data", 12, &text.map_or_else(|| STANDARD.encode(data), str::to_owned))) }
        label {
            "Encoding"
            select name="encoding" {
                option value="text" { "Text" }
                option value="base64" selected[is_base64] { "Base64" }
            }
        }
    }
}

fn acl_field(request: &ConsoleRequest, acl: &[Acl]) -> Html {
    let lines: Vec<String> = acl.iter().map(Acl::to_string).collect();
    html! {
        label { "ACL" (text_area(request, "acl", 4, &lines.join("\n"))) }
        small {
            "One scheme:id:permissions entry per line, such as world:anyone:r. The entry auth::cdrwa grants access \
             to your identities."
        }
    }
}

fn text_area(request: &ConsoleRequest, name: &str, rows: u8, stored: &str) -> Html {
    // Browsers drop a leading line break in a `textarea`.
    html! { textarea name=(name) rows=(rows) spellcheck="false" { "\n" (submitted(request, name).unwrap_or(stored)) } }
}
