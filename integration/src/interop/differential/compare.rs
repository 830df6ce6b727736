//! Plays one script on several servers in lockstep, and compares the servers' output.

use std::fmt::Write as _;
use std::io;

use super::intentional;
use super::line::DifferentialTranscriptLine;
use super::player::DifferentialScriptRunner;
use super::step::{DifferentialScript, DifferentialScriptStep};
use crate::harness::server::ServerProcess;
use crate::harness::software::ServerSoftware;

/// The output of one server: for each step, the lines that its clients received.
pub type DifferentialTranscript = Vec<Vec<DifferentialTranscriptLine>>;

/// A step after which the output of two servers differs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DifferentialStepMismatch {
    /// The index of the step, starting at 0.
    pub index: usize,
    /// Each server's output for the step.
    pub output: [Vec<DifferentialTranscriptLine>; 2],
}

/// Starts a fresh server of each implementation with the script's settings, and plays the script on all of them.
pub fn play(
    script: &DifferentialScript,
    implementations: &[ServerSoftware],
) -> io::Result<Vec<DifferentialTranscript>> {
    let mut settings = SETTINGS.to_vec();
    settings.extend(script.settings.iter().map(|(key, value)| (key.as_str(), value.as_str())));
    let start = |software: &ServerSoftware| ServerProcess::start_with(software.clone(), &settings);
    let servers = implementations.iter().map(start).collect::<io::Result<Vec<_>>>()?;
    let ports: Vec<u16> = servers.iter().map(ServerProcess::port).collect();
    play_on(script, &ports)
}

/// The settings of all compared servers. Sessions survive a busy machine, containers are only reaped if the script
/// overrides the interval, and writes skip fsync.
pub const SETTINGS: &[(&str, &str)] =
    &[("maxSessionTimeout", "600000"), ("znode.container.checkIntervalMs", "86400000"), ("forceSync", "no")];

/// Plays a script on the running servers at `ports`.
pub fn play_on(script: &DifferentialScript, ports: &[u16]) -> io::Result<Vec<DifferentialTranscript>> {
    play_with(script, &mut players(ports)?, &mut |_| Ok(()), &|step, _| step.intentional_difference.is_some())
}

/// Like [`play_on`], but for members of ensembles. Calls `between` after each step that is not pipelined, and closes
/// all sessions at the end.
///
/// Zxid offsets restart from zero after each invalid request, because some members turn it into a transaction and
/// others reject it locally.
pub fn play_on_ensembles(
    script: &DifferentialScript,
    ports: &[u16],
    between: &mut dyn FnMut(&DifferentialScriptStep) -> io::Result<()>,
) -> io::Result<Vec<DifferentialTranscript>> {
    let mut players = players(ports)?;
    let needs_rebase = |step: &DifferentialScriptStep, output: &[DifferentialTranscriptLine]| {
        step.intentional_difference.is_some() || output.iter().any(rejects_invalid_request)
    };
    let transcripts = play_with(script, &mut players, between, &needs_rebase)?;
    players.iter_mut().try_for_each(DifferentialScriptRunner::close_all)?;
    Ok(transcripts)
}

fn players(ports: &[u16]) -> io::Result<Vec<DifferentialScriptRunner>> {
    ports.iter().map(|port| DifferentialScriptRunner::new(*port)).collect()
}

fn play_with(
    script: &DifferentialScript,
    players: &mut [DifferentialScriptRunner],
    between: &mut dyn FnMut(&DifferentialScriptStep) -> io::Result<()>,
    needs_rebase: &dyn Fn(&DifferentialScriptStep, &[DifferentialTranscriptLine]) -> bool,
) -> io::Result<Vec<DifferentialTranscript>> {
    let mut transcripts = vec![DifferentialTranscript::new(); players.len()];
    for (index, step) in script.steps.iter().enumerate() {
        let output = play_step(players, step, true).map_err(|error| {
            io::Error::new(error.kind(), format!("step {}, line {}: {step}: {error}", index + 1, step.line))
        })?;
        let may_differ = output.iter().any(|output| needs_rebase(step, output));
        for (transcript, output) in transcripts.iter_mut().zip(output) {
            transcript.push(output);
        }
        if !step.pipelined {
            between(step)?;
        }
        if may_differ && !step.pipelined && index + 1 < script.steps.len() {
            // Servers that differ on this step may also have committed different numbers of transactions.
            players.iter_mut().try_for_each(|player| player.rebase_zxids(&format!("step{}", index + 1)))?;
        }
    }
    Ok(transcripts)
}

/// Plays one step on all servers. If `listen` is set and the step is not pipelined, also collects the events that other
/// clients receive.
pub fn play_step(
    players: &mut [DifferentialScriptRunner],
    step: &DifferentialScriptStep,
    listen: bool,
) -> io::Result<Vec<Vec<DifferentialTranscriptLine>>> {
    players.iter_mut().try_for_each(|player| player.begin(step))?;
    players.iter_mut().try_for_each(|player| player.finish(step))?;
    if step.pipelined || !listen {
        return Ok(players.iter_mut().map(DifferentialScriptRunner::take_output).collect());
    }
    players.iter_mut().for_each(DifferentialScriptRunner::begin_collect);
    players.iter_mut().map(DifferentialScriptRunner::finish_collect).collect()
}

/// Returns the steps after which the two transcripts differ, ignoring the intentional differences that apply
/// everywhere.
///
/// Steps that the script marks as intentionally different are compared too; the caller decides how to treat them.
pub fn mismatches(
    script: &DifferentialScript,
    zookeeper: &DifferentialTranscript,
    menagerie: &DifferentialTranscript,
) -> Vec<DifferentialStepMismatch> {
    let output = zookeeper.iter().zip(menagerie).enumerate();
    output.filter_map(|(index, (zookeeper, menagerie))| mismatch(&script.steps, index, zookeeper, menagerie)).collect()
}

/// Compares the output of two servers for the step at `index`.
pub fn mismatch(
    steps: &[DifferentialScriptStep],
    index: usize,
    zookeeper: &[DifferentialTranscriptLine],
    menagerie: &[DifferentialTranscriptLine],
) -> Option<DifferentialStepMismatch> {
    let pipeline = pipeline(steps, index);
    let differ = intentional::normalize(pipeline, zookeeper) != intentional::normalize(pipeline, menagerie);
    differ.then(|| DifferentialStepMismatch { index, output: [zookeeper.to_vec(), menagerie.to_vec()] })
}

/// Returns whether the outputs differ only in zxids, and only from the first rejection of an invalid request onwards.
pub fn differs_only_in_zxids_after_rejection(script: &DifferentialScript, mismatch: &DifferentialStepMismatch) -> bool {
    let pipeline = pipeline(&script.steps, mismatch.index);
    let [zookeeper, menagerie] =
        mismatch.output.each_ref().map(|output| strip_zxids_after_rejection(intentional::normalize(pipeline, output)));
    zookeeper == menagerie
}

fn strip_zxids_after_rejection(mut lines: Vec<DifferentialTranscriptLine>) -> Vec<DifferentialTranscriptLine> {
    for line in lines.iter_mut().skip_while(|line| !rejects_invalid_request(line)) {
        line.fields.retain(|(name, _)| !name.ends_with("zxid"));
    }
    lines
}

/// Returns whether the line rejects a request as invalid, regardless of the state of the tree.
fn rejects_invalid_request(line: &DifferentialTranscriptLine) -> bool {
    matches!(line.get("err"), Some("MARSHALLINGERROR" | "BADARGUMENTS" | "UNIMPLEMENTED"))
}

/// Returns the step at `index`, preceded by the steps that were pipelined with it.
pub fn pipeline(steps: &[DifferentialScriptStep], index: usize) -> &[DifferentialScriptStep] {
    let Some(step) = steps.get(index) else { return &[] };
    let before =
        steps[..index].iter().rev().take_while(|before| before.pipelined && before.client == step.client).count();
    &steps[index - before..=index]
}

/// Formats a mismatch for a human: the location, the step, the differing fields and each server's output.
pub fn describe(
    file: &str,
    script: &DifferentialScript,
    mismatch: &DifferentialStepMismatch,
    names: [&str; 2],
) -> String {
    let mut text = String::new();
    if let Some(step) = script.steps.get(mismatch.index) {
        let _ = writeln!(text, "{file}:{}: {step}", step.line);
        let pipeline = pipeline(&script.steps, mismatch.index);
        let [zookeeper, menagerie] = mismatch.output.each_ref().map(|output| intentional::normalize(pipeline, output));
        for (zookeeper, menagerie) in
            zookeeper.iter().zip(&menagerie).filter(|(zookeeper, menagerie)| zookeeper != menagerie)
        {
            let _ = writeln!(text, "    differs in {}", differing_fields(zookeeper, menagerie));
        }
    }
    for (name, output) in names.iter().zip(&mismatch.output) {
        if output.is_empty() {
            let _ = writeln!(text, "    {name}: nothing");
        }
        for line in output {
            let _ = writeln!(text, "    {name}: {line}");
        }
    }
    text
}

fn differing_fields(zookeeper: &DifferentialTranscriptLine, menagerie: &DifferentialTranscriptLine) -> String {
    if (&zookeeper.client, &zookeeper.kind) != (&menagerie.client, &menagerie.kind) {
        return format!("{} {} and {} {}", zookeeper.client, zookeeper.kind, menagerie.client, menagerie.kind);
    }
    let missing = |one: &DifferentialTranscriptLine, other: &DifferentialTranscriptLine| -> Vec<String> {
        one.fields.iter().filter(|field| !other.fields.contains(field)).map(|(name, _)| name.clone()).collect()
    };
    let mut names = missing(zookeeper, menagerie);
    names.extend(missing(menagerie, zookeeper));
    names.sort_unstable();
    names.dedup();
    if names.is_empty() { "the order of fields".to_owned() } else { names.join(", ") }
}
