//! Delta debugging: removes the steps that are not needed to reproduce a mismatch.

use std::io;

use super::compare::DifferentialStepMismatch;
use super::step::{DifferentialRequestArg, DifferentialScriptStep, DifferentialStepAction};

/// Removes steps for as long as `differs` still finds a mismatch: first large chunks, then single steps, then
/// operations of multis. Returns the remaining steps, which end at the mismatch, and the mismatch.
pub fn shrink(
    mut steps: Vec<DifferentialScriptStep>,
    mut last: DifferentialStepMismatch,
    differs: &mut impl FnMut(&[DifferentialScriptStep]) -> io::Result<Option<DifferentialStepMismatch>>,
) -> io::Result<(Vec<DifferentialScriptStep>, DifferentialStepMismatch)> {
    steps.truncate(last.index + 1);
    let mut chunk_len = steps.len().div_ceil(2);
    while chunk_len > 0 {
        let before = steps.len();
        let mut from = 0;
        while from < steps.len() {
            let to = (from + chunk_len).min(steps.len());
            let rest = [&steps[..from], &steps[to..]].concat();
            match differs(&rest)? {
                Some(mismatch) => {
                    steps = rest;
                    steps.truncate(mismatch.index + 1);
                    last = mismatch;
                }
                None => from = to,
            }
        }
        // Repeat the single-step pass until it removes nothing, because one removal can enable another.
        chunk_len = if chunk_len == 1 && steps.len() < before { 1 } else { chunk_len / 2 };
    }
    let mut index = 0;
    while index < steps.len() {
        // Keep simplifying this step for as long as the mismatch remains.
        match try_simplify(&steps, index, differs)? {
            Some(found) => (steps, last) = found,
            None => index += 1,
        }
    }
    Ok((steps, last))
}

/// Returns the steps with the one at `index` simplified, if the last step then still mismatches.
fn try_simplify(
    steps: &[DifferentialScriptStep],
    index: usize,
    differs: &mut impl FnMut(&[DifferentialScriptStep]) -> io::Result<Option<DifferentialStepMismatch>>,
) -> io::Result<Option<(Vec<DifferentialScriptStep>, DifferentialStepMismatch)>> {
    for simpler in simpler(&steps[index]) {
        let mut candidate = steps.to_vec();
        candidate[index] = simpler;
        if let Some(mismatch) = differs(&candidate)?.filter(|mismatch| mismatch.index + 1 == candidate.len()) {
            return Ok(Some((candidate, mismatch)));
        }
    }
    Ok(None)
}

/// Returns the simpler variants of a step: without pipelining, or with one operation of its multi removed.
fn simpler(step: &DifferentialScriptStep) -> Vec<DifferentialScriptStep> {
    let mut simpler = Vec::new();
    if step.pipelined {
        simpler.push(DifferentialScriptStep { pipelined: false, ..step.clone() });
    }
    if let DifferentialStepAction::Request(request) = &step.action
        && let [DifferentialRequestArg::Ops(ops)] = request.op.args.as_slice()
    {
        for left_out in 0..ops.len() {
            let mut fewer = ops.clone();
            fewer.remove(left_out);
            let mut request = request.clone();
            request.op.args = vec![DifferentialRequestArg::Ops(fewer)];
            simpler.push(DifferentialScriptStep { action: DifferentialStepAction::Request(request), ..step.clone() });
        }
    }
    simpler
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::super::parse;
    use super::*;

    /// Simulates a mismatch that needs two steps, and one particular operation of the second.
    fn differs(steps: &[DifferentialScriptStep]) -> Option<DifferentialStepMismatch> {
        let made = steps.iter().position(|step| step.to_string() == "a delete /x any")?;
        let seen =
            steps.iter().skip(made).position(|step| step.ops().iter().any(|op| op.to_string() == "check /y 1"))?;
        Some(DifferentialStepMismatch { index: made + seen, output: [Vec::new(), Vec::new()] })
    }

    #[test]
    fn removes_unneeded_steps_and_operations() {
        let mut steps: Vec<DifferentialScriptStep> =
            (0..40).map(|number| parse::step(&format!("a getData /{number} -"), 0).unwrap()).collect();
        steps.insert(7, parse::step("a delete /x any", 0).unwrap());
        steps.insert(31, parse::step("b multi (check /z 2) (check /y 1) (check /z 3)", 0).unwrap());
        let first = differs(&steps).unwrap();
        let mut tries = 0;
        let (small, mismatch) = shrink(steps, first, &mut |steps| {
            tries += 1;
            Ok(differs(steps))
        })
        .unwrap();
        let small: Vec<String> = small.iter().map(ToString::to_string).collect();
        assert_eq!(small, ["a delete /x any", "b multi (check /y 1)"]);
        assert_eq!(mismatch.index, 1);
        assert!(tries < 100, "{tries} tries");
    }
}
