//! The layout around every page: navigation, the "go to path" field and the login status.

use maud::{DOCTYPE, Html, html};

use super::super::params::link;
use super::components::{csrf_token, hidden};
use crate::server::admin::console::context::ConsoleRequest;
use crate::state::auth::user_name;

/// Navigation sections and their pages. Each section links to its first page.
const SECTIONS: [(&str, &[&str]); 6] = [
    ("Ensemble", &[""]),
    ("Activity", &["activity"]),
    ("Tree", &["tree"]),
    ("Recipes", &["recipes", "recipe"]),
    ("Sessions", &["sessions", "session"]),
    ("Usage", &["usage"]),
];

pub(super) fn frame(request: &ConsoleRequest, main: &Html) -> Html {
    // Only pages in a navigation section refresh automatically, and forms are in none. A form must submit the znode
    // version that the user saw, which a refresh would replace.
    let section = SECTIONS.iter().find(|(_, pages)| pages.contains(&&*request.page)).map(|(name, _)| *name);
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { @for part in request.params.get("path").into_iter().chain(section) { (part) " · " } "Menagerie" }
                link rel="icon" href="/console/icon.svg";
                link rel="stylesheet" href="/console/console.css";
                script type="module" src="/console/console.js" {}
            }
            body {
                a.skip href="#main" { "Skip to content" }
                (header(request, section))
                p id="offline" role="status" {}
                main id="main" {
                    div {
                        @if matches!(request.context.mode(), None | Some("read-only")) {
                            p.notice.warn { "This member has no leader. The data shown may be stale." }
                        }
                    }
                    (main)
                }
                footer {
                    span {
                        "Menagerie " (env!("CARGO_PKG_VERSION"))
                        @if !request.context.config.admin.console.writable { " · read-only console" }
                    }
                    span.wide {
                        kbd { "1" } "–" kbd { "6" } " sections · " kbd { "g" } " go to path · " kbd { "/" } " filter · "
                        kbd { "j" } " " kbd { "k" } " rows · " kbd { "u" } " up · " kbd { "p" } " pause"
                    }
                }
            }
        }
    }
}

fn header(request: &ConsoleRequest, section: Option<&str>) -> Html {
    html! {
        header.top {
            a.brand href="/console/" { img src="/console/icon.svg" alt="" width="24" height="24"; "Menagerie" }
            nav aria-label="Sections" {
                @for (at, (name, pages)) in SECTIONS.iter().enumerate() {
                    a href=(link(pages[0], &[])) data-key=(at + 1)
                        aria-current=[(section == Some(name)).then_some("page")] { (name) }
                }
            }
            form.go action="/console/tree" {
                input name="path" data-key="g" aria-label="Go to path" placeholder="Go to /path" autocapitalize="off"
                    spellcheck="false";
            }
            @if section.is_some() { button id="live" data-key="p" title="Pause or resume updates" hidden { "Live" } }
            @if request.login.is_some() {
                form.user method="post" action="/console/logout" {
                    span { (request.ids.first().map_or("", user_name)) }
                    (hidden("token", csrf_token(request)))
                    button { "Log out" }
                }
            } @else if request.page != "login" {
                a.button href=(link("login", &[("next", &request.current_url)])) { "Log in" }
            }
        }
    }
}
