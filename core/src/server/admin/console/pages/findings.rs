//! The list of problems that the diagnosis rules find in the members' reports.

use maud::{Html, html};

use super::components::badge;
use super::members::ConsoleMemberStatus;
use super::operator::button;
use crate::inspect::diagnosis::{
    DiagnosticFinding, DiagnosticFindingKind, MemberDiagnosisInput, MemberQueryOutcome, diagnose,
};
use crate::inspect::split::SplitBrainCheckServerInfo;
use crate::server::admin::console::context::ConsoleRequest;
use crate::server::admin::console::members::MemberStatusQueryResult;
use crate::server::admin::console::params::link;

pub(super) fn card(request: &ConsoleRequest, members: &[ConsoleMemberStatus]) -> Html {
    // A `MemberReport` does not say whether possible data loss on any member, or a conflicting history, blocks the
    // election. Only this member's view of that is available here.
    let knows_of_damage = request.context.damage_explanation().is_some();
    let observations = members.iter().filter_map(|member| observation(member, member.is_this && knows_of_damage));
    let observations: Vec<_> = observations.collect();
    let has_all_members = observations.len() == members.len();
    let separate = conflict(request, members).as_deref().map(DiagnosticFinding::separate_ensembles);
    let findings: Vec<_> = separate.into_iter().chain(diagnose(&observations, has_all_members)).collect();
    let unchecked = members.iter().filter(|member| member.report().is_none_or(|report| !report.is_tracking));
    let unchecked = unchecked.map(ConsoleMemberStatus::label).collect::<Vec<_>>().join(", ");
    html! {
        section.card id="findings" { ul.findings aria-label="Findings" {
            @if findings.is_empty() && unchecked.is_empty() {
                li { (badge("good", "Healthy")) "No problems found." }
            } @else if findings.is_empty() {
                li { (badge("warn", "Incomplete")) "No problems found. Could not check everything on " (unchecked) "." }
            }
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

/// Returns one sentence that shows that two members are not in the same ensemble, if there are such members.
fn conflict(request: &ConsoleRequest, members: &[ConsoleMemberStatus]) -> Option<String> {
    let servers: Vec<SplitBrainCheckServerInfo<'_>> = members.iter().filter_map(compared).collect();
    let mut pairs = (0..servers.len()).flat_map(|b| (0..b).map(move |a| (a, b)));
    let confirmed = request.console.members.confirm_disagreement(&request.context, &servers);
    pairs.find_map(|(a, b)| servers[a].contradiction(&servers[b])).or(confirmed)
}

/// Returns the input of the split-brain check for `member`, or `None` if it has sent no report and is not serving.
fn compared(member: &ConsoleMemberStatus) -> Option<SplitBrainCheckServerInfo<'_>> {
    let report = member.report();
    let role = report.map(|report| report.role.as_str()).or(member.mode())?;
    // With `has_listed_address: false`, the check does not take a `srvr` reply as proof that `member.id` is the leader.
    // If the member's listed client address is a loopback address, the reply may have come from this server.
    let (name, id) = (member.label(), Some(member.id));
    let members = report.map_or(&[][..], |report| &report.members);
    Some(SplitBrainCheckServerInfo { name, id, role, report, members, has_listed_address: false })
}

fn observation(member: &ConsoleMemberStatus, reports_damage: bool) -> Option<MemberDiagnosisInput<'_>> {
    let state = match &member.status {
        MemberStatusQueryResult::Report(report) => MemberQueryOutcome::Reported(report),
        MemberStatusQueryResult::Srvr(_) if member.mode().is_some_and(|mode| mode != "read-only") => {
            MemberQueryOutcome::Serving
        }
        MemberStatusQueryResult::Srvr(_) => MemberQueryOutcome::NotServing,
        MemberStatusQueryResult::NoAnswer(reason) => MemberQueryOutcome::Unreachable(reason),
        MemberStatusQueryResult::NotAsked => return None,
    };
    let id = member.report().map_or(Some(member.id), |report| report.id);
    Some(MemberDiagnosisInput { id, state, reports_damage })
}

/// Renders a link to the znode of a finding, and the action that remedies it.
fn buttons(request: &ConsoleRequest, finding: &DiagnosticFinding) -> Html {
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
