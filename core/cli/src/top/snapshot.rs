//! Merges the reports of all members into one view of the ensemble, which is also the output of `--json`.

use std::cmp::Reverse;

use menagerie_core::inspect::activity::{
    ContendedLockStatus, IdentityTrafficEntry, MemberReport, PathTrafficEntry, SessionTrafficEntry, SlowRequest,
    TrafficRankings,
};
use menagerie_core::inspect::diagnosis::{self, DiagnosticFinding, MemberDiagnosisInput, MemberQueryOutcome};
use serde::Serialize;

use crate::members::{DOWN, LOOKING, PolledMemberStatus, UNKNOWN, conflicts};

/// The period over which clients, identities and paths are ranked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, clap::ValueEnum)]
pub(super) enum TrafficRankingPeriod {
    #[value(name = "5s")]
    #[serde(rename = "5s")]
    Short,
    #[value(name = "5m")]
    #[serde(rename = "5m")]
    Long,
}

/// The ensemble at one moment. Rankings are sorted by requests plus watch events.
#[derive(Debug, Serialize)]
pub(super) struct EnsembleOverview<'a> {
    /// The time at which this view was built, in milliseconds since the Unix epoch.
    time_ms: i64,
    pub(super) findings: Vec<DiagnosticFinding>,
    /// The reasons why the view is incomplete.
    pub(super) notes: Vec<String>,
    pub(super) members: &'a [PolledMemberStatus],
    window: TrafficRankingPeriod,
    pub(super) clients: Vec<ReportItemWithMemberId<&'a SessionTrafficEntry>>,
    pub(super) identities: Vec<IdentityTrafficEntry>,
    pub(super) paths: Vec<PathTrafficEntry>,
    /// The slow requests of all members, newest first.
    pub(super) slow_requests: Vec<ReportItemWithMemberId<&'a SlowRequest>>,
    pub(super) locks: Vec<ContendedLockStatus>,
}

/// An entry of one member's report, such as a client or a slow request, with that member's id.
#[derive(Debug, Serialize)]
pub(super) struct ReportItemWithMemberId<T> {
    pub(super) member: Option<i64>,
    #[serde(flatten)]
    pub(super) entry: T,
}

impl<'a> EnsembleOverview<'a> {
    pub(super) fn new(members: &'a [PolledMemberStatus], window: TrafficRankingPeriod) -> Self {
        let reports: Vec<&MemberReport> = members.iter().filter_map(|member| member.report.as_ref()).collect();
        let (mut clients, mut slow_requests, mut rankings) = (Vec::new(), Vec::new(), Vec::<&TrafficRankings>::new());
        for &report in &reports {
            let (member, ranking) =
                (report.id, if window == TrafficRankingPeriod::Short { &report.short } else { &report.long });
            clients.extend(ranking.clients.iter().map(|entry| ReportItemWithMemberId { member, entry }));
            slow_requests.extend(report.slow_requests.iter().map(|entry| ReportItemWithMemberId { member, entry }));
            rankings.push(ranking);
        }
        clients.sort_by(|a, b| b.entry.rates.messages_per_s().total_cmp(&a.entry.rates.messages_per_s()));
        slow_requests.sort_by_key(|request| Reverse(request.entry.time_ms));
        let paths = rankings.iter().flat_map(|ranking| ranking.paths.iter().cloned()).collect();
        EnsembleOverview {
            time_ms: jiff::Timestamp::now().as_millisecond(),
            findings: diagnose(members),
            notes: notes(members, &reports),
            members,
            window,
            clients,
            identities: IdentityTrafficEntry::merge(rankings.iter().flat_map(|ranking| &ranking.identities)),
            paths: merge_paths(paths),
            slow_requests,
            locks: diagnosis::merge_locks(&reports),
        }
    }

    /// Returns the line that replaces "No problems found" if some rules could not be applied to some members.
    pub(super) fn incomplete_check(&self) -> Option<String> {
        let is_complete = |it: &PolledMemberStatus| {
            it.problem.is_none() && it.report.as_ref().is_some_and(|report| report.is_tracking)
        };
        let names: Vec<String> =
            self.members.iter().filter(|it| !is_complete(it)).map(PolledMemberStatus::name).collect();
        (!names.is_empty()).then(|| format!("Could not check everything on {}; no other problems.", names.join(", ")))
    }
}

/// Adds up the members' rates for each path, and sorts the paths by requests plus watch events. The other fields come
/// from the busiest entry, except that another entry may supply the writer or its address.
fn merge_paths(mut entries: Vec<PathTrafficEntry>) -> Vec<PathTrafficEntry> {
    let by_weight =
        |a: &PathTrafficEntry, b: &PathTrafficEntry| b.rates.messages_per_s().total_cmp(&a.rates.messages_per_s());
    entries.sort_by(by_weight);
    let mut merged: Vec<PathTrafficEntry> = Vec::new();
    for entry in entries {
        if let Some(sum) = merged.iter_mut().find(|sum| sum.path == entry.path && sum.is_subtree == entry.is_subtree) {
            sum.rates += entry.rates;
            sum.own_rates += entry.own_rates;
            if let Some(writer) = entry.writer {
                sum.writer.get_or_insert_default().merge_writer(writer);
            }
        } else {
            merged.push(entry);
        }
    }
    merged.sort_by(by_weight);
    merged
}

fn diagnose(members: &[PolledMemberStatus]) -> Vec<DiagnosticFinding> {
    // Build a minimal report from `srvr`, for members that sent none. A member whose disk is full cannot open a
    // session, for example, but its disk must still be diagnosed.
    let details = members.iter().filter(|member| member.role != UNKNOWN).map(|member| {
        let mut report = MemberReport { id: member.id, role: member.role.clone(), ..MemberReport::default() };
        report.disk.is_full = member.is_disk_full;
        let problem = member.problem.as_deref().unwrap_or_default();
        let reason = problem.trim_start_matches("no answer: ").trim_end_matches("; is it running?");
        (member, report, format!("{}: {reason}", member.name()))
    });
    let details: Vec<_> = details.collect();
    let observations = details.iter().map(|(member, from_srvr, reason)| {
        let state = match member.role.as_str() {
            DOWN if member.rejects_query => MemberQueryOutcome::Rejected(reason),
            DOWN => MemberQueryOutcome::Unreachable(reason),
            LOOKING if !member.is_disk_full => MemberQueryOutcome::NotServing,
            _ => MemberQueryOutcome::Reported(member.report.as_ref().unwrap_or(from_srvr)),
        };
        MemberDiagnosisInput { id: member.id, state, reports_damage: member.reports_damage }
    });
    let separate = conflicts(members).into_iter().map(DiagnosticFinding::separate_ensembles);
    let has_all_members = members.iter().all(|member| member.were_all_members_queried);
    separate.chain(diagnosis::diagnose(&observations.collect::<Vec<_>>(), has_all_members)).collect()
}

fn notes(members: &[PolledMemberStatus], reports: &[&MemberReport]) -> Vec<String> {
    let mut notes = Vec::new();
    for member in members.iter().filter(|member| member.role != DOWN) {
        let note = match (&member.problem, &member.report) {
            (Some(problem), _) => problem.as_str(),
            (None, None) => "ZooKeeper does not report its load, so its clients are missing here",
            (None, Some(report)) if !report.is_tracking => "tracking.enabled is false, so its clients are missing here",
            (None, Some(_)) => continue,
        };
        notes.push(format!("{}: {note}", member.name()));
    }
    if reports.iter().map(|report| report.visibility).any(|may| !(may.addresses && may.sessions && may.identities)) {
        notes.push("Some client details are hidden. Use --login as the super user to see them.".to_owned());
    }
    notes
}
