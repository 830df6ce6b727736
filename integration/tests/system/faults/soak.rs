//! Tests that the soak test's checkers catch each planted violation, and that its report describes the run. The
//! histories come from the simulator, so no test here depends on timing.

use std::assert_matches;
use std::time::Duration;

use clap::ValueEnum;
use menagerie_core::wire::Zxid;
use menagerie_integration::check::{
    self, ClientHistory, ClientHistoryEntry, ClientHistoryEvent, ModelRequest, ModelResponse,
};
use menagerie_integration::faults::soak::chart::SoakChart;
use menagerie_integration::faults::soak::fault::{SoakFault, SoakFaultRecord};
use menagerie_integration::faults::soak::history::{SoakHistory, SoakVerdict};
use menagerie_integration::faults::soak::plant::InjectedHistoryViolation;
use menagerie_integration::faults::soak::report::SoakReport;
use menagerie_integration::faults::soak::timeline::SoakLatencySamples;
use menagerie_integration::sim::service::{ServerSimOptions, ServerSimWorld};
use menagerie_integration::{TestResult, scenarios};

#[test]
fn each_planted_violation_is_caught_by_its_rule() -> TestResult {
    let mut world = ServerSimWorld::new(ServerSimOptions {
        voters: 3,
        clients: 6,
        faults_ms: 3_000,
        ..ServerSimOptions::for_seed(1)
    });
    world.run().map_err(|violation| format!("{violation:?}"))?;
    let correct = SoakHistory { service: world.history(), recipes: handover()? };
    assert_eq!(correct.check().violations, [""; 0]);
    for planted in InjectedHistoryViolation::value_variants() {
        let rule = match planted {
            InjectedHistoryViolation::LostWrite => "acknowledged writes are durable",
            InjectedHistoryViolation::ReorderedWrite => "writes are linearizable",
            InjectedHistoryViolation::StaleRead => "reads match the state at their zxid",
            InjectedHistoryViolation::LostEvent => "watch events precede newer data",
            InjectedHistoryViolation::EarlyEvent => "a client's zxid never decreases",
            InjectedHistoryViolation::TwoHolders => "long-lock: 2 of 1 are held",
        };
        let mut record = correct.clone();
        assert!(planted.apply(&mut record).is_some(), "cannot plant {planted:?} in this history");
        let found = record.check().violations;
        assert_matches!(&found[..], [only] if only.starts_with(rule), "{planted:?}: {found:?}");
    }
    Ok(())
}

#[test]
fn stall_permits_overlapping_holders_but_not_a_stale_token() -> TestResult {
    let mut record = SoakHistory { service: check::ConsistencyCheckHistory::default(), recipes: handover()? };
    InjectedHistoryViolation::TwoHolders.apply(&mut record).ok_or("cannot plant a second holder in this history")?;
    record.record_stall(&(-10_000_000_000..0));
    assert_eq!(record.check().violations, [""; 0]);
    record.recipes.lines.extend(["50 b long-lock wrote 1 8".parse()?, "60 a long-lock wrote 2 7".parse()?]);
    assert_eq!(record.check().violations, ["long-lock: written under the token 7 after 8"]);
    Ok(())
}

#[test]
fn report_lists_latencies_gaps_violations_and_ineffective_faults() {
    let verdict = SoakVerdict { passed: Vec::new(), violations: vec!["two holders".to_owned()] };
    let (length, incidents) = (Duration::from_mins(1), vec![kill_at(1)]);
    let report =
        SoakReport { length, notes: Vec::new(), fault_records: incidents, timeline: timeline(), verdict }.to_string();
    for expected in [
        "**VIOLATION in 1:00 minutes",
        "two holders",
        "median 20.0 ms, 99th percentile 500 ms",
        "leaves out 1 requests",
        "| kill | 0 of 1 | 4.5 s |",
        "leader 3: no effect was observed. Member 2 took over.",
    ] {
        assert!(report.contains(expected), "no {expected:?} in\n{report}");
    }
}

#[test]
fn chart_marks_each_fault_in_its_row() {
    let incidents = [5, 25, 1_785].map(kill_at);
    let svg = SoakChart::new(&timeline(), &incidents, Duration::from_mins(30)).to_string();
    let marks: Vec<usize> = svg.split("<g ").skip(1).map(|row| row.matches(">K<").count()).collect();
    assert_eq!(marks, [2, 0, 0, 0, 0, 1]);
}

/// Returns a history in which one client releases a lock and another acquires it.
fn handover() -> TestResult<scenarios::check::RecipeHistory> {
    let lines = ["10 a long-lock held 1 7 1 900", "20 a long-lock ended 1 20", "30 b long-lock held 2 8 1 900"];
    Ok(scenarios::check::RecipeHistory { lines: lines.into_iter().map(str::parse).collect::<Result<_, _>>()? })
}

/// Returns a timeline of four writes, one of which gets no reply.
fn timeline() -> SoakLatencySamples {
    let times_ms = [(0, Some(10)), (1_980, Some(2_000)), (3_000, None), (6_000, Some(6_500))];
    let mut log = ClientHistory::default();
    for ((sent, answered), xid) in times_ms.into_iter().zip(1..) {
        let request = ModelRequest::Delete { path: "/a".to_owned(), version: -1 };
        log.entries.push(ClientHistoryEntry { at: sent * 1_000, event: ClientHistoryEvent::Request { xid, request } });
        let reply = ClientHistoryEvent::Response { xid, zxid: Zxid::ZERO, response: ModelResponse::Done };
        log.entries.extend(answered.map(|ms| ClientHistoryEntry { at: ms * 1_000, event: reply }));
    }
    SoakLatencySamples::from_logs(&[log])
}

fn kill_at(second: u64) -> SoakFaultRecord {
    let [began, ended, recovered] = [0, 6, 7].map(|later| Duration::from_secs(second + later));
    SoakFaultRecord { fault: SoakFault::Kill, member: 3, leaders: (3, 2), began, ended, recovered, evidence: None }
}
