//! Searches for mismatches with random steps, and shrinks the first one to a short script.
//!
//! The steps run in episodes on the same two servers, each episode below its own root znode. A mismatch is shrunk below
//! fresh roots, or on fresh servers if it depends on state outside the root.

use std::collections::BTreeMap;
use std::io;

use super::compare::{self, DifferentialStepMismatch};
use super::line::DifferentialTranscriptLine;
use super::player::DifferentialScriptRunner;
use super::step::{DifferentialScript, DifferentialScriptStep};
use super::{generate, intentional, parse, shrink};
use crate::harness::server::ServerProcess;
use crate::harness::software::ServerSoftware;

/// The number of steps in one episode.
const EPISODE_STEPS: usize = 200;
/// The maximum number of shrinking attempts on fresh servers. Each one has to start a JVM.
const MAX_FRESH_SERVER_ATTEMPTS: usize = 60;

/// The server settings for fuzzing, in addition to the settings of every comparison.
pub const SETTINGS: &[(&str, &str)] = &[("extendedTypesEnabled", "true")];

/// The statistics and the result of a fuzzing run.
#[derive(Debug, Default)]
pub struct DifferentialFuzzReport {
    /// The number of steps played.
    pub steps: usize,
    /// How often the first server returned each error code, event type or other kind of line.
    pub outcome_counts: BTreeMap<String, usize>,
    /// The mismatch, if one was found.
    pub counterexample: Option<DifferentialCounterexample>,
}

/// A mismatch, and a script that reproduces it.
#[derive(Debug)]
pub struct DifferentialCounterexample {
    /// The seed of the episode.
    pub seed: u64,
    /// The shortest script found that shows the mismatch.
    pub script: DifferentialScript,
    /// The servers' output for the last step of the script.
    pub mismatch: DifferentialStepMismatch,
}

/// Plays up to `steps` random steps on the two servers at `ports`, and stops at the first mismatch. `fresh` starts a
/// new pair of servers for shrinking.
pub fn find_mismatch(
    ports: [u16; 2],
    steps: usize,
    seed: u64,
    mut fresh: impl FnMut() -> io::Result<[ServerProcess; 2]>,
) -> io::Result<DifferentialFuzzReport> {
    let mut report = DifferentialFuzzReport::default();
    for episode in 0.. {
        if report.steps >= steps {
            break;
        }
        let seed = seed.wrapping_mul(1_000_003).wrapping_add(episode);
        let count = EPISODE_STEPS.min(steps - report.steps);
        let script = generate::episode(seed, &root_path(seed, 0), count);
        let found = attempt(ports, &script, &mut report.outcome_counts)?;
        report.steps += script.len();
        if let Some(mismatch) = found {
            let (script, mismatch) = minimize(ports, seed, &script, mismatch, &mut fresh)?;
            report.counterexample = Some(DifferentialCounterexample { seed, script, mismatch });
            break;
        }
    }
    Ok(report)
}

/// Starts two servers with the settings for fuzzing.
pub fn servers(implementations: &[ServerSoftware; 2]) -> io::Result<[ServerProcess; 2]> {
    let settings = [compare::SETTINGS, SETTINGS].concat();
    let [one, other] =
        implementations.each_ref().map(|software| ServerProcess::start_with(software.clone(), &settings));
    Ok([one?, other?])
}

/// Returns the root znode for one attempt at an episode. Its path is not a substring of any other root's, even one from
/// another run on the same servers.
fn root_path(seed: u64, attempt: usize) -> String {
    format!("/e{seed}x{attempt}z")
}

/// Plays an episode, and returns the mismatch that ended it, if any.
fn attempt(
    ports: [u16; 2],
    steps: &[DifferentialScriptStep],
    outcome_counts: &mut BTreeMap<String, usize>,
) -> io::Result<Option<DifferentialStepMismatch>> {
    let mut players = [DifferentialScriptRunner::new(ports[0])?, DifferentialScriptRunner::new(ports[1])?];
    let mut found = None;
    for (index, step) in steps.iter().enumerate() {
        // Only pipeline a step if the next step belongs to the same client.
        let pipelined = step.pipelined && steps.get(index + 1).is_some_and(|next| next.client == step.client);
        let step = &DifferentialScriptStep { pipelined, ..step.clone() };
        let outputs = compare::play_step(&mut players, step, affects_other_clients(step))
            .map_err(|error| io::Error::new(error.kind(), format!("step {}: {step}: {error}", index + 1)))?;
        let [zookeeper, menagerie] = outputs.as_slice() else { continue };
        for line in zookeeper {
            *outcome_counts.entry(outcome_key(line)).or_default() += 1;
        }
        found = compare::mismatch(steps, index, zookeeper, menagerie)
            .filter(|_| !intentional::is_tolerated(compare::pipeline(steps, index), zookeeper, menagerie));
        if found.is_some() {
            break;
        }
    }
    let closed = players.iter_mut().try_for_each(DifferentialScriptRunner::close_all);
    // After a mismatch, ignore errors from closing: the mismatch may be that a server stopped responding.
    if found.is_none() {
        closed.map_err(|error| io::Error::new(error.kind(), format!("at the end of an episode: {error}")))?;
    }
    Ok(found)
}

/// Returns the key under which a line is counted in the report.
fn outcome_key(line: &DifferentialTranscriptLine) -> String {
    line.get("type").or(line.get("err")).map_or_else(|| line.kind.clone(), str::to_owned)
}

/// Returns whether a step can cause output for other clients, which a read cannot.
fn affects_other_clients(step: &DifferentialScriptStep) -> bool {
    const READS: [&str; 13] = [
        "exists",
        "getData",
        "getACL",
        "getChildren",
        "getChildren2",
        "getAllChildrenNumber",
        "getEphemerals",
        "multiRead",
        "addWatch",
        "checkWatches",
        "removeWatches",
        "sync",
        "whoAmI",
    ];
    step.op_name().is_none_or(|name| !READS.contains(&name))
}

fn minimize(
    ports: [u16; 2],
    seed: u64,
    steps: &[DifferentialScriptStep],
    mismatch: DifferentialStepMismatch,
    fresh: &mut impl FnMut() -> io::Result<[ServerProcess; 2]>,
) -> io::Result<(DifferentialScript, DifferentialStepMismatch)> {
    let steps = &steps[..=mismatch.index];
    let mut attempts = 0;
    let mut below_fresh_root = |steps: &[DifferentialScriptStep]| {
        attempts += 1;
        attempt(ports, &with_root(steps, &root_path(seed, 0), &root_path(seed, attempts))?, &mut BTreeMap::new())
    };
    let mut tries = 0;
    let mut on_fresh_servers = |steps: &[DifferentialScriptStep]| {
        tries += 1;
        if tries > MAX_FRESH_SERVER_ATTEMPTS {
            return Ok(None);
        }
        let servers = fresh()?;
        attempt(servers.each_ref().map(ServerProcess::port), steps, &mut BTreeMap::new())
    };
    let (steps, mismatch) = if let Some(reproduced) = below_fresh_root(steps)? {
        shrink::shrink(steps.to_vec(), reproduced, &mut below_fresh_root)?
    } else if let Some(reproduced) = on_fresh_servers(steps)? {
        shrink::shrink(steps.to_vec(), reproduced, &mut on_fresh_servers)?
    } else {
        // The mismatch depends on earlier episodes or on a race, so it cannot be shrunk.
        (steps.to_vec(), mismatch)
    };
    let settings = SETTINGS.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    Ok((DifferentialScript { settings: settings.collect(), steps }, mismatch))
}

/// Rewrites the steps to use another root.
fn with_root(steps: &[DifferentialScriptStep], from: &str, to: &str) -> io::Result<Vec<DifferentialScriptStep>> {
    let script = DifferentialScript { settings: Vec::new(), steps: steps.to_vec() };
    let with_root = script.to_string().replace(from, to);
    parse::script(&with_root).map(|script| script.steps).map_err(io::Error::other)
}
