//! Runs scripts of client requests against ZooKeeper and Menagerie. All replies and events must match, except for
//! intentional differences. If ZooKeeper is not installed, Menagerie is compared with ZooKeeper's recorded replies
//! only.

use std::path::{Path, PathBuf};

use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::interop::differential::compare::{self, DifferentialTranscript};
use menagerie_integration::interop::differential::step::{DifferentialScript, DifferentialStepAction};
use menagerie_integration::interop::differential::{intentional, parse, schema, transcript};
use menagerie_integration::{TestResult, workspace};

const SCRIPTS: &str = "integration/tests/differential";

#[test]
fn menagerie_matches_the_recorded_zookeeper_replies() -> TestResult {
    each_script(|file, script| {
        let recorded = recorded(file, script)?;
        let menagerie_transcript = compare::play(script, &[ServerSoftware::menagerie()?])?.swap_remove(0);
        // For steps that differ intentionally, the recording has Menagerie's replies as well as ZooKeeper's.
        check_equal(file, script, &recorded.menagerie, &menagerie_transcript, ["recorded", "menagerie"])
    })
}

#[test]
fn menagerie_matches_a_live_zookeeper() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    each_script(|file, script| {
        let softwares = [zookeeper.clone(), ServerSoftware::menagerie()?];
        let [zookeeper_transcript, menagerie_transcript] =
            <[DifferentialTranscript; 2]>::try_from(compare::play(script, &softwares)?)
                .map_err(|_| "expected two transcripts")?;
        let recorded = recorded(file, script)?;
        check_equal(file, script, &recorded.zookeeper, &zookeeper_transcript, ["recorded", "zookeeper"])?;
        check_only_marked_steps_differ(file, script, &zookeeper_transcript, &menagerie_transcript)
    })
}

#[test]
fn recordings_differ_in_exactly_the_marked_steps() -> TestResult {
    each_script(|file, script| {
        let recorded = recorded(file, script)?;
        check_only_marked_steps_differ(file, script, &recorded.zookeeper, &recorded.menagerie)
    })
}

#[test]
fn scripts_cover_every_operation_error_and_event() -> TestResult {
    let (mut steps, mut ops, mut expected_replies) = (0, Vec::new(), String::new());
    each_script(|file, script| {
        steps += script.steps.len();
        for step in &script.steps {
            ops.extend(step.ops().iter().map(|op| op.spec.name));
            if let DifferentialStepAction::Request(request) = &step.action {
                ops.push(request.op.spec.name);
            }
        }
        expected_replies += &workspace::read(file.with_extension("expected"))?;
        Ok(())
    })?;
    assert!(steps >= 300, "{steps} steps");
    let unused: Vec<&str> = schema::OPS.iter().map(|spec| spec.name).filter(|name| !ops.contains(name)).collect();
    assert!(unused.is_empty(), "no step uses {unused:?}");
    for error in COVERED_ERRORS {
        assert!(expected_replies.contains(&format!("err={error}")), "no step ends in {error}");
    }
    for event in ["NodeCreated", "NodeDeleted", "NodeDataChanged", "NodeChildrenChanged"] {
        assert!(expected_replies.contains(&format!("type={event}")), "no step causes {event}");
    }
    Ok(())
}

/// The error codes that the scripts must provoke, each in at least one step.
const COVERED_ERRORS: &[&str] = &[
    "RUNTIMEINCONSISTENCY",
    "MARSHALLINGERROR",
    "UNIMPLEMENTED",
    "BADARGUMENTS",
    "NONODE",
    "NOAUTH",
    "BADVERSION",
    "NOCHILDRENFOREPHEMERALS",
    "NODEEXISTS",
    "NOTEMPTY",
    "INVALIDACL",
    "AUTHFAILED",
    "NOWATCHER",
    "RECONFIGDISABLED",
    "QUOTAEXCEEDED",
];

#[test]
fn book_lists_every_intentional_difference() -> TestResult {
    let list = intentional::list()?;
    let book = workspace::read("book/src/reference/compatibility.md")?;
    let names = list.iter().map(|difference| difference.name.as_str());
    let missing: Vec<&str> = names.filter(|name| !book.contains(&format!("| {name} |"))).collect();
    assert!(missing.is_empty(), "compatibility.md has no row for {missing:?}");

    let mut marks = Vec::new();
    each_script(|file, script| {
        for mark in script.steps.iter().filter_map(|step| step.intentional_difference.clone()) {
            let known = list.iter().any(|difference| difference.name == mark && !difference.everywhere);
            if !known {
                let (file, list) = (file.display(), intentional::LIST_PATH);
                return Err(format!("{file}: !{mark} is not listed in {list} as a per-step difference").into());
            }
            marks.push(mark);
        }
        Ok(())
    })?;
    let marked = list.iter().filter(|difference| !difference.everywhere).map(|difference| &difference.name);
    let unseen: Vec<_> = marked.filter(|name| !marks.contains(name)).collect();
    assert!(unseen.is_empty(), "no step covers {unseen:?}");
    Ok(())
}

/// Calls `test` with every script, and panics with all the errors at the end.
fn each_script(mut test: impl FnMut(&Path, &DifferentialScript) -> TestResult) -> TestResult {
    let mut failures = Vec::new();
    for (file, script) in scripts()? {
        if let Err(error) = test(&file, &script) {
            failures.push(error.to_string());
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

/// Returns every script with the path of its file.
pub(super) fn scripts() -> TestResult<Vec<(PathBuf, DifferentialScript)>> {
    let mut scripts = Vec::new();
    for file in workspace::files(SCRIPTS, "steps")? {
        let script = parse::script(&workspace::read(&file)?).map_err(|error| format!("{}: {error}", file.display()))?;
        scripts.push((file, script));
    }
    assert_ne!(scripts, []);
    Ok(scripts)
}

fn recorded(file: &Path, script: &DifferentialScript) -> TestResult<transcript::DifferentialTranscriptPair> {
    let text = workspace::read(file.with_extension("expected"))?;
    transcript::parse(script, &text).map_err(|error| format!("{}: {error}", file.display()).into())
}

fn check_equal(
    file: &Path,
    script: &DifferentialScript,
    one: &DifferentialTranscript,
    other: &DifferentialTranscript,
    names: [&str; 2],
) -> TestResult {
    let mismatches = compare::mismatches(script, one, other);
    report(mismatches.iter().map(|mismatch| compare::describe(&file.display().to_string(), script, mismatch, names)))
}

/// Checks that every differing step is marked as intentional, and that every marked step differs.
fn check_only_marked_steps_differ(
    file: &Path,
    script: &DifferentialScript,
    zookeeper_transcript: &DifferentialTranscript,
    menagerie_transcript: &DifferentialTranscript,
) -> TestResult {
    let name = file.display().to_string();
    let mismatches = compare::mismatches(script, zookeeper_transcript, menagerie_transcript);
    let marked = |index: usize| script.steps.get(index).is_some_and(|step| step.intentional_difference.is_some());
    let unexplained = mismatches.iter().filter(|mismatch| !marked(mismatch.index));
    let mut failures: Vec<String> =
        unexplained.map(|mismatch| compare::describe(&name, script, mismatch, ["zookeeper", "menagerie"])).collect();
    for (index, step) in script.steps.iter().enumerate().filter(|(index, _)| marked(*index)) {
        // The reply to a pipelined step is recorded with the next step.
        if !step.pipelined && !mismatches.iter().any(|mismatch| mismatch.index == index) {
            failures
                .push(format!("{name}:{}: the step is marked as different, but the replies match: {step}", step.line));
        }
    }
    report(failures)
}

/// Fails with the first few of `failures`, unless there is none.
pub(super) fn report(failures: impl IntoIterator<Item = String>) -> TestResult {
    let failures: Vec<String> = failures.into_iter().collect();
    if failures.is_empty() {
        return Ok(());
    }
    // An early difference often causes many later ones, so show only the first few.
    let shown = failures.iter().take(10).cloned().collect::<Vec<_>>().join("\n");
    Err(format!("{} differences; the first:\n{shown}", failures.len()).into())
}
