//! The buttons and confirmation forms for the super user's actions.

use maud::{Html, html};

use super::super::params::link;
use super::components::{csrf_token, hidden, number, session_link, table};
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::error::ConsoleError;
use crate::server::context::actions::rate_limits;
use crate::wire::ensemble::MemberVotingRole;

/// Renders a button that opens the confirmation form `page`, if the user may perform actions.
pub(super) fn button(request: &ConsoleRequest, page: &str, params: &[(&str, &str)], label: &str) -> Html {
    html! { @if request.check_operator().is_ok() { a.button href=(link(page, params)) { (label) } } }
}

/// Renders the confirmation form of the requested action.
pub(super) fn form(request: &ConsoleRequest) -> Result<Html, ConsoleError> {
    request.check_operator()?;
    let (verb, fields) = match &*request.page {
        "end-session" => ("End this session", end_session(request)?),
        "move-leader" => ("Move the leader", move_leader(request)),
        "limit" => ("Limit this identity", limit(request)),
        "unlimit" => {
            let identity = request.params.text("identity");
            let question = html! { p { code { (identity) } " will be able to send requests at any rate." } };
            ("Remove this limit", html! { (hidden("identity", identity)) (question) })
        }
        _ => ("Take a snapshot", html! { p { "This member writes its tree to disk, and keeps serving meanwhile." } }),
    };
    Ok(html! {
        form.card.form.confirm method="post" action=(link(&request.page, &[])) {
            h1 { (verb) "?" }
            (hidden("token", csrf_token(request)))
            (fields)
            div.buttons {
                button class=(if request.page == "end-session" { "danger" } else { "primary" }) { (verb) }
                a.button href=(link("activity", &[])) { "Cancel" }
            }
        }
    })
}

/// Renders the outcome of a successful action.
pub(super) fn done(outcome: &str) -> Html {
    html! {
        div.card.form.confirm {
            p.good role="status" { (outcome) }
            div.buttons { a.button href=(link("activity", &[])) { "Back to Activity" } }
        }
    }
}

/// Renders the rate limits, if there are any and the user is the super user.
pub(super) fn limits(request: &ConsoleRequest) -> Html {
    let limits = if request.is_super() { rate_limits(&request.context) } else { Vec::new() };
    let rows = limits.iter().map(|limit| {
        [
            html! { span.path { (limit.identity) } },
            html! { (number(limit.per_second)) },
            button(request, "unlimit", &[("identity", &limit.identity)], "Remove"),
        ]
    });
    html! {
        div { @if !limits.is_empty() {
            section.card id="limits" {
                header { h2 { "Rate limits" } }
                (table("Rate limits", ["Identity", "Requests/s per member", ""], rows, ""))
            }
        } }
    }
}

fn end_session(request: &ConsoleRequest) -> Result<Html, ConsoleError> {
    let session = request.params.session()?;
    let ephemerals = request.context.shared.tree().ephemeral_count_of(session);
    Ok(html! {
        (hidden("id", request.params.text("id")))
        p {
            "Session " (session_link(session)) " ends as if it had expired. "
            "Ephemeral znodes to delete: " (number(ephemerals)) "."
        }
        p.notice.warn {
            "If the client holds a lock, the next waiter acquires it while this client may still be using it."
        }
    })
}

fn move_leader(request: &ConsoleRequest) -> Html {
    let (context, ensemble) = (&request.context, request.context.members());
    let (leader, _) = context.leader_in(*context.roles.borrow());
    let voters = ensemble.members.iter().filter(|(_, member)| member.role == MemberVotingRole::Participant);
    html! {
        p { "Writes pause while the members change roles. Clients keep their sessions." }
        label { "New leader" select name="to" {
            option value="" { "The follower that is least behind" }
            @for (id, _) in voters.filter(|(id, _)| Some(**id) != leader) { option value=(id) { "server." (id) } }
        } }
    }
}

fn limit(request: &ConsoleRequest) -> Html {
    // Prefill the rate only if the request has the CSRF token, so that a link from another site cannot choose it.
    let per_second = request.check_token().ok().and(request.params.get("rate"));
    html! {
        label {
            "Identity"
            input name="identity" value=(request.params.text("identity")) required autocapitalize="off"
                placeholder="digest:USER, sasl:NAME, x509:SUBJECT or ip:ADDRESS";
        }
        label { "Requests per second" input name="rate" type="number" min="1" value=[per_second] required; }
        small { "The limit applies on each member, to all connections of the identity together." }
    }
}
