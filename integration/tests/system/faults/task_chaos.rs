//! Small runs of `harness task-chaos` and `harness task-rate`, and tests that the checks of `task-chaos` can fail.

use std::process::{Command, Stdio};

use menagerie_integration::TestResult;
use menagerie_integration::faults::tasks::check::{TaskChaosJournalSummary, expected_value};
use menagerie_integration::faults::tasks::journal::{ChaosTaskOutcome, TaskChaosJournalEntry};
use menagerie_integration::harness::process::combined_output;

fn harness(arguments: &str) -> TestResult<String> {
    // A failed run leaves its files in `TMPDIR`, so point that at a folder that is deleted when this function returns.
    let folder = tempfile::tempdir()?;
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    let printed =
        combined_output(command.args(arguments.split(' ')).env("TMPDIR", folder.path()).stdin(Stdio::null()))?;
    println!("{printed}");
    Ok(printed)
}

#[test]
fn every_task_has_one_outcome_while_processes_are_killed_and_paused() -> TestResult {
    let printed = harness("task-chaos --tasks 480 --rounds 1")?;
    assert!(printed.contains("every task had exactly one correct outcome"));
    Ok(())
}

#[test]
fn planted_bugs_are_found() -> TestResult {
    let printed = harness("task-chaos --tasks 10 --rounds 0 --plant-bugs")?;
    for violation in ["error: ", "task 2 (Succeeds) has a wrong result", "task 3 (Succeeds) was lost", "znode /tasks/"]
    {
        assert!(printed.contains(violation), "{violation}");
    }
    Ok(())
}

#[test]
fn wrong_outcomes_are_violations() {
    let done = |task, pid| ChaosTaskOutcome::Succeeded { value: expected_value(task), pid };
    let failed = |attempts, message: &str| ChaosTaskOutcome::Failed { attempts, message: message.to_owned() };
    let cases = [
        (0, 1, vec![], "has no outcome"),
        (0, 2, vec![done(0, 0), done(0, 1)], "has two outcomes"),
        (0, 0, vec![done(0, 0)], "has a wrong result"),
        (0, 3, vec![failed(3, "the worker died")], "is innocent"),
        (0, 0, vec![ChaosTaskOutcome::Cancelled], "must not be cancelled"),
        (21, 1, vec![done(21, 0)], "must not succeed"),
        (21, 3, vec![failed(3, "planned error of task 121.")], "has a wrong error"),
        (21, 1, vec![failed(1, "planned error of task 21.")], "had too few attempts"),
        (50, 4, vec![failed(3, "the worker died")], "started more often"),
        (50, 9, vec![failed(9, "the worker died")], "aborted too many workers"),
        (61, 1, vec![ChaosTaskOutcome::Cancelled], "started during its delay"),
    ];
    for (task, starts, outcomes, problem) in cases {
        let mut ledger = TaskChaosJournalSummary::new(100);
        ledger.apply((0..starts).map(|pid| TaskChaosJournalEntry::Started(task, pid)));
        ledger.apply(outcomes.into_iter().map(|outcome| TaskChaosJournalEntry::Observed(task, outcome)));
        ledger.apply([TaskChaosJournalEntry::Collected(task)]);
        let violation = ledger.violations().into_iter().find(|it| it.starts_with(&format!("task {task} ")));
        assert!(violation.as_ref().is_some_and(|it| it.contains(problem)), "{problem}: {violation:?}");
    }
}

/// Regression test: a task that an outage interrupts starts again without using an attempt. If it later became a dead
/// letter, the checker wrongly reported that it had more starts than attempts.
#[test]
fn each_interruption_allows_one_more_start() {
    const HANGING_TASK: u32 = 51;
    for (starts, interrupted, is_violation) in [(4, "hanging", false), (5, "hanging", true), (4, "other", true)] {
        let mut ledger = TaskChaosJournalSummary::new(100);
        ledger.apply((0..starts).map(|pid| TaskChaosJournalEntry::Started(HANGING_TASK, pid)));
        let timed_out = ChaosTaskOutcome::Failed { attempts: 3, message: "timed out".to_owned() };
        ledger.apply([
            TaskChaosJournalEntry::Interrupted(interrupted.to_owned()),
            TaskChaosJournalEntry::Submitted(HANGING_TASK, "hanging".to_owned()),
            TaskChaosJournalEntry::Observed(HANGING_TASK, timed_out),
            TaskChaosJournalEntry::Collected(HANGING_TASK),
        ]);
        let violation = ledger.violations().into_iter().find(|it| it.starts_with(&format!("task {HANGING_TASK} ")));
        assert_eq!(violation.is_some(), is_violation, "{starts} starts, {interrupted} interrupted: {violation:?}");
    }
}

/// Checks only the targets for requests and bytes per task, because rates and latencies depend on the machine.
#[test]
fn cost_per_task_meets_its_targets() -> TestResult {
    let printed = harness("task-rate --no-celery --backlogs 2000 --rounds 1 --idle-tasks 3")?;
    assert_eq!(printed.lines().filter(|line| line.contains("per task") && line.ends_with(" met")).count(), 2);
    Ok(())
}
