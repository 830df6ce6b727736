//! Formats the survey, the findings and the plan as text for an operator.

use std::fmt::Write;
use std::path::Path;

use menagerie_core::wire::ensemble::MemberVotingRole;

use super::commands::shell_quote;
use super::digests;
use super::finding::{MigrationFinding, MigrationFindingSeverity};
use super::plan::{MemberMigrationPlan, RollingMigrationPlan};
use super::server_info::{ParsedFourLetterResponses, ServerImplementation, SurveyedServerState};
use super::survey::{EnsembleSurvey, MigrationMemberStatus};

/// Formats the member list, with one status line per member.
pub(super) fn survey(survey: &EnsembleSurvey) -> String {
    let mut text = String::new();
    let (voters, observers) = (survey.ensemble.participant_count(), survey.ensemble.observer_count());
    let _ = write!(text, "Ensemble: {voters} voting");
    let _ = match observers {
        0 => writeln!(text),
        _ => writeln!(text, ", {observers} observing"),
    };
    for (id, member) in &survey.members {
        write_member(&mut text, *id, member, survey);
    }
    text
}

fn write_member(text: &mut String, id: i64, member: &MigrationMemberStatus, survey: &EnsembleSurvey) {
    let address = member.address.as_ref().map_or_else(|| "address unknown".to_owned(), ToString::to_string);
    let here = if survey.local.contains_key(&id) { "  (this host)" } else { "" };
    let state = match &member.state {
        SurveyedServerState::Serving(info) => {
            let software = format!("{} {}", info.implementation, info.version);
            format!("{software:<16}  {:<10}  at {}", info.mode, info.zxid)
        }
        SurveyedServerState::NotServing(_) => "not serving".to_owned(),
        SurveyedServerState::Unreachable(_) => "unreachable".to_owned(),
    };
    let votes = if member.role == MemberVotingRole::Observer { "  (no vote)" } else { "" };
    let _ = writeln!(text, "  server.{id:<4} {address:<24}  {state}{votes}{here}");
}

/// Formats the findings, grouped by severity.
pub(super) fn findings(findings: &[MigrationFinding]) -> String {
    let mut text = String::new();
    for (severity, title) in [
        (MigrationFindingSeverity::Blocker, "Blockers (fix these first):"),
        (MigrationFindingSeverity::Warning, "Warnings:"),
        (MigrationFindingSeverity::Note, "Notes:"),
    ] {
        let these: Vec<_> = findings.iter().filter(|finding| finding.severity == severity).collect();
        if these.is_empty() {
            continue;
        }
        let _ = writeln!(text, "{title}");
        for finding in these {
            let prefix = finding.member.map_or_default(|id| format!("server.{id}: "));
            let _ = writeln!(text, "  - {prefix}{}\n    action: {}", finding.description, finding.remedy);
        }
    }
    if findings.iter().all(|finding| finding.severity != MigrationFindingSeverity::Blocker) {
        let _ = writeln!(text, "No blockers found.");
    }
    text
}

/// Formats the plan, with the commands and checks for each step.
pub(super) fn plan(plan: &RollingMigrationPlan, survey: &EnsembleSurvey) -> String {
    let mut text = String::new();
    let goal = plan.goal;
    if plan.steps.is_empty() {
        let _ = writeln!(text, "All members already run {goal}: nothing to do.{}", last_step(goal));
        return text;
    }
    let _ = writeln!(
        text,
        "Plan: replace one member at a time, the leader last. You can pause between steps for as long as you like."
    );
    if !plan.done.is_empty() {
        let done: Vec<_> = plan.done.iter().map(|id| format!("server.{id}")).collect();
        let _ = writeln!(text, "Already running {goal}: {}", done.join(", "));
    }
    for (index, step) in plan.steps.iter().enumerate() {
        let _ = writeln!(text);
        write_step(&mut text, plan, index, step);
    }
    let _ = writeln!(text, "\n{}", digest_summary(survey));
    text
}

/// Returns the advice, starting on a new line, for an ensemble whose members all run `goal`.
pub(super) fn last_step(goal: ServerImplementation) -> &'static str {
    if goal == ServerImplementation::Menagerie {
        "\nNew sessions get unguessable passwords. Sessions from before the migration keep ZooKeeper's until they end:\n\
         see \"Protecting sessions\" in the book's chapter Authentication."
    } else {
        ""
    }
}

fn write_step(text: &mut String, plan: &RollingMigrationPlan, index: usize, step: &MemberMigrationPlan) {
    let address = step.address.as_ref().map_or_else(|| "its client port".to_owned(), ToString::to_string);
    let (id, role_label, total) = (step.id, step.role_label, plan.steps.len());
    let _ = writeln!(text, "Step {} of {total}: server.{id}, {role_label}, on {address}", index + 1);
    if !step.keeps_quorum {
        let _ =
            writeln!(text, "  NOT NOW   stopping server.{id} would lose the quorum and make the ensemble unavailable");
    }
    let _ = writeln!(text, "  stop      {}", step.stop);
    let _ = writeln!(text, "  check     {}", verify_command(step));
    let _ = writeln!(text, "  start     {}", step.start);
    let _ = writeln!(
        text,
        "  wait      until its `srvr` shows follower, leader or observer, and a Zxid at least as high as the leader's"
    );
    let _ = writeln!(
        text,
        "  compare   its `hash` with the leader's at the last common zxid; zk_digest_mismatches_count must not keep \
         rising"
    );
    let _ = writeln!(text, "  rollback  {}; {}", step.rollback[0], step.rollback[1]);
}

/// Returns the command that verifies a member's files while the member is stopped.
fn verify_command(step: &MemberMigrationPlan) -> String {
    let Some([snapshots, logs]) = &step.directories else { return "menagerie log verify DATADIR/version-2".to_owned() };
    let quoted = |directory: &Path| shell_quote(&directory.display().to_string());
    let mut command = format!("menagerie log verify {}", quoted(logs));
    if snapshots != logs {
        let _ = write!(command, " --snapshots {}", quoted(snapshots));
    }
    if let Some(bytes) = step.max_entry_bytes {
        let _ = write!(command, " --max-buffer {bytes}");
    }
    command
}

/// Returns a summary of how many digests each member has in common with the leader.
fn digest_summary(survey: &EnsembleSurvey) -> String {
    let leader = survey.leader().and_then(|(id, info)| Some((id, info.comparable_digests()?)));
    let Some((leader, leader_digests)) = leader else {
        let reason = match survey.leaders().len() {
            0 => "no leader was reached",
            1 if survey.leader().is_some_and(|(_, info)| info.has_digests_disabled()) => {
                "the leader has digests disabled"
            }
            1 => "the leader does not answer `hash`",
            _ => "several members claim to be the leader",
        };
        return format!("The trees could not be compared: {reason}.");
    };
    let others = survey.members.iter().filter(|(id, _)| **id != leader);
    let with = |(id, member): (&i64, &MigrationMemberStatus)| {
        let common = member.info().and_then(ParsedFourLetterResponses::comparable_digests);
        let common = common.map(|digests| digests::compare(digests, leader_digests).common);
        common.map(|common| format!("{common} for server.{id}"))
    };
    let points: Vec<_> = others.filter_map(with).collect();
    format!("Digests compared with the leader's (recorded at every 128th zxid): {}.", points.join(", "))
}

/// Formats the rollback instructions for a failed step. `started` says whether the replacement may be running and must
/// be stopped first.
pub(super) fn rollback_instructions(step: &MemberMigrationPlan, goal: ServerImplementation, started: bool) -> String {
    let other = goal.other();
    let first = if started { format!("  {}\n", step.rollback[0]) } else { String::new() };
    let caution = if step.keeps_quorum {
        ""
    } else {
        "Stopping this member now would lose the quorum: first start any member that is down.\n"
    };
    format!("{caution}To roll back to {other} on the same files, run:\n{first}  {}", step.rollback[1])
}
