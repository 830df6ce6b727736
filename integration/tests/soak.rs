//! The soak test's checkers catch each planted violation, and its report says what happened. The histories come from the simulator, so
//! no test here depends on timing.

use std::time::Duration;

use clap::ValueEnum;
use menagerie_core::wire::Zxid;
use menagerie_integration::check::{Action, Answer, ClientLog, Step, What};
use menagerie_integration::sim::service::{Options, World};
use menagerie_integration::soak::chart::Chart;
use menagerie_integration::soak::fault::{Fault, Incident};
use menagerie_integration::soak::plant::Plant;
use menagerie_integration::soak::record::{Record, Verdict};
use menagerie_integration::soak::report::Report;
use menagerie_integration::soak::timeline::Timeline;
use menagerie_integration::{TestResult, check, storm};

#[test]
fn each_planted_violation_is_caught_by_the_rule_that_it_breaks() -> TestResult {
    let mut world = World::new(Options { voters: 3, clients: 6, faults_ms: 3_000, ..Options::for_seed(1) });
    world.run().map_err(|violation| format!("{violation:?}"))?;
    let correct = Record { service: world.history(), recipes: handover()? };
    assert_eq!(correct.check().violations, [""; 0]);
    for plant in Plant::value_variants() {
        let rule = match plant {
            Plant::LostWrite => "acknowledged writes last",
            Plant::ReorderedWrite => "writes are linearizable",
            Plant::StaleRead => "reads show their zxid",
            Plant::LostEvent => "an event comes before what shows its change",
            Plant::EarlyEvent => "a client never goes back",
            Plant::TwoHolders => "long-lock: 2 of 1 are held",
        };
        let mut record = correct.clone();
        assert!(plant.apply(&mut record).is_some(), "no place for {plant:?}");
        let found = record.check().violations;
        assert!(matches!(&found[..], [only] if only.starts_with(rule)), "{plant:?}: {found:?}");
    }
    Ok(())
}

#[test]
fn a_stall_excuses_overlapping_holders_but_not_a_write_with_an_old_token() -> TestResult {
    let mut record = Record { service: check::History::default(), recipes: handover()? };
    Plant::TwoHolders.apply(&mut record).ok_or("no place")?;
    record.note_stall(&(-10_000_000_000..0));
    assert_eq!(record.check().violations, [""; 0]);
    record.recipes.lines.extend(["50 b long-lock wrote 1 8".parse()?, "60 a long-lock wrote 2 7".parse()?]);
    assert_eq!(record.check().violations, ["long-lock: written under the token 7 after 8"]);
    Ok(())
}

#[test]
fn the_report_gives_latencies_gaps_violations_and_faults_without_evidence() {
    let verdict = Verdict { passed: Vec::new(), violations: vec!["two holders".to_owned()] };
    let (length, incidents) = (Duration::from_mins(1), vec![kill_at(1)]);
    let report = Report { length, notes: Vec::new(), incidents, timeline: timeline(), verdict }.to_string();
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
fn the_chart_marks_each_fault_in_its_row() {
    let incidents = [5, 25, 1_785].map(kill_at);
    let svg = Chart::new(&timeline(), &incidents, Duration::from_mins(30)).to_string();
    let marks: Vec<usize> = svg.split("<g ").skip(1).map(|row| row.matches(">K<").count()).collect();
    assert_eq!(marks, [2, 0, 0, 0, 0, 1]);
}

/// One client releases a lock, and another takes it.
fn handover() -> TestResult<storm::check::History> {
    let lines = ["10 a long-lock held 1 7 1 900", "20 a long-lock ended 1 20", "30 b long-lock held 2 8 1 900"];
    Ok(storm::check::History { lines: lines.into_iter().map(str::parse).collect::<Result<_, _>>()? })
}

/// Four writes, of which one gets no answer.
fn timeline() -> Timeline {
    let times_ms = [(0, Some(10)), (1_980, Some(2_000)), (3_000, None), (6_000, Some(6_500))];
    let mut log = ClientLog::default();
    for ((sent, answered), xid) in times_ms.into_iter().zip(1..) {
        let action = Action::Delete { path: "/a".to_owned(), version: -1 };
        log.steps.push(Step { at: sent * 1_000, what: What::Asked { xid, action } });
        let what = What::Answered { xid, zxid: Zxid::ZERO, answer: Answer::Done };
        log.steps.extend(answered.map(|ms| Step { at: ms * 1_000, what }));
    }
    Timeline::of(&[log])
}

fn kill_at(second: u64) -> Incident {
    let [began, ended, recovered] = [0, 6, 7].map(|later| Duration::from_secs(second + later));
    Incident { fault: Fault::Kill, member: 3, leaders: (3, 2), began, ended, recovered, evidence: None }
}
