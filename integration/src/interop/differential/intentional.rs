//! The intentional differences between ZooKeeper and Menagerie. `on_purpose.txt` lists them with their reasons, and the
//! book's compatibility page names each one.
//!
//! Some can occur in any reply, and [`normalize`] removes them from both sides. The others only occur in steps that a
//! script marks with their name, and a marked step must differ.

use std::io;

use super::line::{DifferentialTranscriptLine, TranscriptFieldValue};
use super::step::{DifferentialScriptOp, DifferentialScriptStep, DifferentialStepAction};
use crate::workspace;

/// The path of the list, relative to the workspace root.
pub const LIST_PATH: &str = "integration/tests/differential/on_purpose.txt";

/// The list fields that are sorted on both sides, because ZooKeeper returns them in hash table order.
const UNORDERED_FIELDS: [&str; 3] = ["children", "ephemerals", "identities"];

/// An entry of the list of intentional differences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntentionalDifference {
    /// The name by which scripts and the book refer to the difference.
    pub name: String,
    /// True if [`normalize`] removes the difference everywhere; false if scripts mark the steps that show it.
    pub everywhere: bool,
    /// The reason for the difference.
    pub reason: String,
}

/// Reads the list of intentional differences.
pub fn list() -> io::Result<Vec<IntentionalDifference>> {
    let text = workspace::read(LIST_PATH)?;
    let parse = |line: &str| match line.splitn(3, '|').map(str::trim).collect::<Vec<_>>()[..] {
        [name, kind @ ("everywhere" | "marked"), reason] => {
            Ok(IntentionalDifference { name: name.into(), everywhere: kind == "everywhere", reason: reason.into() })
        }
        _ => Err(io::Error::other(format!("{LIST_PATH}: expected `name | everywhere or marked | reason`: {line}"))),
    };
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(parse).collect()
}

/// Returns whether the outputs differ only in intentional ways that do not affect later steps.
///
/// A hand-written script marks each step that is expected to differ. Randomly generated steps have no annotations, so
/// this function recognizes the known differences in their output.
pub fn is_tolerated(
    pipeline: &[DifferentialScriptStep],
    zookeeper: &[DifferentialTranscriptLine],
    menagerie: &[DifferentialTranscriptLine],
) -> bool {
    let (zookeeper, menagerie) = (normalize(pipeline, zookeeper), normalize(pipeline, menagerie));
    let tolerable = |zookeeper: &DifferentialTranscriptLine, menagerie: &DifferentialTranscriptLine| {
        let both = |name| [zookeeper, menagerie].map(|line| line.get(name).unwrap_or_default());
        let ([to, other_to], [err, other_err]) = (both("to"), both("err"));
        to == other_to
            && match (to, err, other_err) {
                // The `check-others` difference: ZooKeeper 3.8 also counts other clients' watches.
                ("checkWatches", "OK", "NOWATCHER") => true,
                // The `null-ids` difference: Menagerie treats a null id in an ACL as an empty one.
                (to, "MARSHALLINGERROR", "INVALIDACL") => to == "setACL" || to.starts_with("create"),
                _ => false,
            }
    };
    zookeeper.len() == menagerie.len()
        && zookeeper.iter().zip(&menagerie).all(|(one, other)| one == other || tolerable(one, other))
}

/// Removes from `output` the differences that can occur anywhere. `pipeline` is the step that produced the output,
/// preceded by the steps that were pipelined with it.
#[must_use]
pub fn normalize(
    pipeline: &[DifferentialScriptStep],
    output: &[DifferentialTranscriptLine],
) -> Vec<DifferentialTranscriptLine> {
    let mut multis = pipeline.iter().filter(|step| step.op_name() == Some("multi")).map(DifferentialScriptStep::ops);
    let mut lines = Vec::with_capacity(output.len());
    for line in output {
        let multi = line.kind == "reply" && line.get("to") == Some("multi");
        let ops = if multi { multis.next().unwrap_or_default() } else { &[] };
        lines.push(normalize_line(ops, line.clone()));
    }
    if pipeline.iter().any(ends_a_session) {
        sort_events(&mut lines);
    }
    lines
}

/// Removes the parts of one line that may differ. For the reply to a multi, `ops` lists the multi's operations.
fn normalize_line(ops: &[DifferentialScriptOp], mut line: DifferentialTranscriptLine) -> DifferentialTranscriptLine {
    if line.kind == "event" {
        // The `event-zxid` difference: ZooKeeper 3.8 sends -1 as the zxid of an event.
        line.fields.retain(|(name, _)| name != "zxid");
    }
    if line.kind == "reply" {
        let failed = line.get("err") != Some("OK");
        // The `error-body` difference: ZooKeeper sends a body after some errors.
        line.fields.retain(|(name, _)| !(is_new_in_create2(ops, name) || failed && name == "rest"));
        for (name, value) in &mut line.fields {
            // The `Q19` difference: ZooKeeper returns these lists in hash table order.
            if let TranscriptFieldValue::List(list) = value
                && UNORDERED_FIELDS.iter().any(|unordered| name.ends_with(unordered))
            {
                list.sort_unstable();
            }
        }
    }
    line
}

/// Returns whether `field` belongs to the `multi-create2` difference: since ZooKeeper 3.8.2, a `create2` inside a multi
/// returns a `create2` result, which includes the `Stat`.
fn is_new_in_create2(ops: &[DifferentialScriptOp], field: &str) -> bool {
    let Some((number, field)) = field.split_once('.') else { return false };
    let op = number.parse::<usize>().ok().and_then(|number| ops.get(number.checked_sub(1)?));
    op.is_some_and(|op| op.spec.name == "create2") && !matches!(field, "err" | "again" | "path")
}

/// Returns whether a session may end during the step, which deletes its ephemeral znodes.
fn ends_a_session(step: &DifferentialScriptStep) -> bool {
    step.op_name() == Some("closeSession") || matches!(step.action, DifferentialStepAction::Await(_))
}

/// Sorts each client's consecutive events and leaves replies in place. This removes the `end-order` difference:
/// ZooKeeper deletes a closed session's ephemeral znodes in hash table order.
fn sort_events(lines: &mut [DifferentialTranscriptLine]) {
    for run in lines.chunk_by_mut(|one, next| one.client == next.client && one.kind == "event" && next.kind == "event")
    {
        run.sort_unstable();
    }
}
