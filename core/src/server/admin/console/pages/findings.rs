//! The list of problems that the diagnosis rules find in the members' reports.

use maud::{Markup, html};

use super::components::badge;
use super::members::MemberDisplayStatus;
use super::operator::button;
use crate::inspect::diagnosis::{
    DiagnosticFinding, DiagnosticFindingKind, MemberDiagnosisInput, MemberQueryOutcome, diagnose,
};
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::members::MemberStatus;
use crate::server::admin::console::params::link;

pub(super) fn card(request: &ConsoleRequest, members: &[MemberDisplayStatus]) -> Markup {
    // A `MemberReport` does not say whether data was lost, but this member learns that from the election.
    let knows_of_damage = request.context.damage_explanation().is_some();
    let observations = members.iter().filter_map(|member| observation(member, member.is_this && knows_of_damage));
    let findings = diagnose(&observations.collect::<Vec<_>>());
    html! {
        section.card id="findings" { ul.findings aria-label="Findings" {
            @if findings.is_empty() { li { (badge("good", "Healthy")) "No problems found." } }
            @for finding in &findings {
                li {
                    (badge(if finding.kind.is_critical() { "bad" } else { "warn" }, finding.kind.title()))
                    div {
                        (finding.cause)
                        small {
                            @for (index, part) in finding.next_step.split('`').enumerate() {
                                @if index % 2 == 1 { code { (part) } } @else { (part) }
                            }
                        }
                    }
                    div.buttons { (buttons(request, finding)) }
                }
            }
        } }
    }
}

fn observation(member: &MemberDisplayStatus, reports_damage: bool) -> Option<MemberDiagnosisInput<'_>> {
    let state = match &member.status {
        MemberStatus::Report(report) => {
            return Some(MemberDiagnosisInput {
                id: report.id,
                state: MemberQueryOutcome::Reported(report),
                reports_damage,
            });
        }
        MemberStatus::Srvr(_) if member.mode().is_some_and(|mode| mode != "read-only") => MemberQueryOutcome::Serving,
        MemberStatus::Srvr(_) => MemberQueryOutcome::NotServing,
        MemberStatus::NoAnswer(reason) => MemberQueryOutcome::Unreachable(reason),
        MemberStatus::NotAsked => return None,
    };
    Some(MemberDiagnosisInput { id: Some(member.id), state, reports_damage })
}

/// Renders a link to the znode of a finding, and the action that remedies it.
fn buttons(request: &ConsoleRequest, finding: &DiagnosticFinding) -> Markup {
    let (client, is_lock) =
        (finding.client.clone().unwrap_or_default(), finding.kind == DiagnosticFindingKind::StuckLock);
    html! {
        @if let Some(path) = &finding.path {
            a.button href=(link(if is_lock { "recipe" } else { "tree" }, &[("path", path)])) { "Open" }
        }
        @if is_lock {
            @if let Some(session) = &client.session {
                (button(request, "end-session", &[("id", session)], "End session"))
            }
        } @else if let Some(identity) = &client.identity {
            (button(request, "limit", &[("identity", identity)], "Limit"))
        }
    }
}
