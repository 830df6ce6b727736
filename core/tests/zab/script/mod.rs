//! Runs a Zab script against one member and compares the outputs.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests may panic and read script files")]

mod syntax;

use std::fmt::Write as _;
use std::path::PathBuf;

use bytes::Bytes;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::zab::{
    InMemoryTxnLogTail, LogEntry, RecoveredZabState, ZabConfig, ZabEpochState, ZabInput, ZabOutput, ZabPeer,
};
use syntax::{ZabScriptLineTokens, input, zxid};

/// The number of transactions that a scripted member keeps in memory.
const WINDOW: usize = 3;

pub(crate) fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/zab/scripts")
}

pub(crate) fn check_script(name: &str) {
    let file = folder().join(format!("{name}.txt"));
    let script = std::fs::read_to_string(&file).unwrap();
    let transcript = transcript(&script);
    if std::env::var_os("MENAGERIE_BLESS").is_some() {
        std::fs::write(&file, &transcript).unwrap();
    }
    assert!(transcript == script, "{name}: outputs differ from the script; actual:\n{transcript}");
}

/// Runs the script and returns its text with the member's actual outputs.
fn transcript(script: &str) -> String {
    let mut out = String::new();
    let mut peer: Option<ZabPeer> = None;
    let mut last_seq = 0;
    for line in script.lines().filter(|line| !line.starts_with("< ")) {
        writeln!(out, "{line}").unwrap();
        if let Some(member) = line.strip_prefix("member ") {
            peer = Some(parse_member(member));
        } else if let Some(input_line) = line.strip_prefix("> ") {
            let peer = peer.as_mut().unwrap();
            apply_input(peer, input_line, last_seq, &mut out);
        }
        while let Some(output) = peer.as_mut().and_then(ZabPeer::poll_output) {
            if let ZabOutput::Persist { seq, .. } = output {
                last_seq = seq;
            }
            writeln!(out, "< {}", syntax::output(&output)).unwrap();
        }
    }
    out
}

fn apply_input(peer: &mut ZabPeer, line: &str, last_seq: u64, out: &mut String) {
    let mut tokens = ZabScriptLineTokens::new(line);
    let now_ms = tokens.number();
    match tokens.next() {
        "propose" => {
            if let Err(reason) = peer.propose(now_ms, &Bytes::from(tokens.next().to_owned())) {
                writeln!(out, "< refused: {reason}").unwrap();
            }
        }
        "persisted" => peer.handle(now_ms, ZabInput::Persisted { through: last_seq }),
        word => peer.handle(now_ms, input(word, &mut tokens)),
    }
}

/// Creates a member from a line such as `2 voters 1 2 3 observers 4 epochs 1 1 log 1:0 1:1 1:2`, which starts with the
/// server id. `epochs` gives the accepted and current epoch. `log` gives the zxid that precedes the in-memory log, and
/// then the zxids of its entries.
///
/// Optional keywords:
/// - `data-lost`: the member may have lost its data.
/// - `unconfirmed`: the member is empty, and does not know whether the ensemble is new.
/// - `reconfig`: reconfiguration is enabled.
/// - `force-snap`: `forceSnapshotSync` is enabled.
/// - `disk-log`: the on-disk log can be read.
/// - `digests`: members compare the digests of their trees.
/// - `reports-software`: members say whether they run Menagerie.
/// - `limits 1 2`: the maximum numbers of concurrent SNAP syncs and DIFF syncs.
/// - `bytes 200 100`: the in-flight limit per learner and the disk backlog limit.
/// - `oldest 1:3`: the zxid of the oldest snapshot.
/// - `committed 1:2`: the last commit that was recorded before the restart.
fn parse_member(line: &str) -> ZabPeer {
    let mut tokens = ZabScriptLineTokens::new(line);
    let id = tokens.number() as i64;
    let mut ensemble = String::new();
    let (mut epochs, mut log, mut limits, mut section) = (Vec::new(), Vec::new(), vec![10, 100], "");
    let (mut bytes, mut compares_digests, mut reports_member_software) = (Vec::new(), false, false);
    let (mut oldest_snapshot, mut committed) = (Zxid::ZERO, Zxid::ZERO);
    let (mut reconfig_enabled, mut force_snapshot_sync, mut reads_history, mut history) = (false, false, false, "");
    while let Some(word) = tokens.try_next() {
        match (section, word) {
            (_, "reconfig") => reconfig_enabled = true,
            (_, "force-snap") => force_snapshot_sync = true,
            (_, "disk-log") => reads_history = true,
            (_, "digests") => compares_digests = true,
            (_, "reports-software") => reports_member_software = true,
            (_, "data-lost" | "unconfirmed") => history = word,
            (_, "voters" | "observers" | "epochs" | "log") => section = word,
            (_, "limits") => (limits, section) = (Vec::new(), word),
            ("limits", limit) => limits.push(limit.parse().unwrap()),
            (_, "bytes" | "oldest" | "committed") => section = word,
            ("bytes", limit) => bytes.push(limit.parse().unwrap()),
            ("oldest", state) => oldest_snapshot = zxid(state),
            ("committed", last) => committed = zxid(last),
            ("voters", voter) => writeln!(ensemble, "server.{voter}=host{voter}:1:2").unwrap(),
            ("observers", observer) => writeln!(ensemble, "server.{observer}=host{observer}:1:2:observer").unwrap(),
            ("epochs", epoch) => epochs.push(epoch.parse().unwrap()),
            _ => log.push(zxid(word)),
        }
    }
    let config = ZabConfig {
        tick_ms: 100,
        init_limit: 10,
        sync_limit: 5,
        window_entries: WINDOW,
        reads_history,
        compares_digests,
        reports_member_software,
        force_snapshot_sync,
        max_snapshot_syncs: limits[0],
        max_diff_syncs: limits[1],
        max_inflight_bytes: bytes.first().copied().unwrap_or(1 << 20),
        backlog_bytes: bytes.get(1).copied().unwrap_or(1 << 20),
        parse_reconfig: reconfig_enabled.then_some(syntax::members),
        parse_ignored_reconfig: Some(syntax::members),
        ..ZabConfig::new(id, ensemble.parse::<EnsembleConfig>().unwrap())
    };
    let entry = |zxid: &Zxid| LogEntry { zxid: *zxid, payload: Bytes::from_static(b"old") };
    let entries = log[1..].iter().map(entry).collect();
    let mut log = InMemoryTxnLogTail::new(log[0], entries, WINDOW, usize::MAX);
    log.assume_committed(committed);
    let epochs = match history {
        "data-lost" => ZabEpochState::without_history(epochs[0]),
        "unconfirmed" => ZabEpochState::unconfirmed(),
        _ => ZabEpochState::new(epochs[0], epochs[1]).unwrap(),
    };
    let recovered = RecoveredZabState { epochs, log, oldest_snapshot };
    ZabPeer::new(config, recovered, 0).unwrap()
}
