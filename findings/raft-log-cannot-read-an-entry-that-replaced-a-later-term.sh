#!/usr/bin/env bash
# The crate raft-log 0.4.6 (crates.io): after a truncation, reads of flushed entries can fail with "Chunk not found" if
# their term is lower than that of the truncated entries. A restart does not help. A Raft follower makes such a
# replacement when a new leader has older entries at the same positions.
#
# The cache may evict every log ID up to the last one of the last closed chunk, and a cache miss only searches closed
# chunks. A truncation does not lower that limit, so entries that are only in the open chunk are evicted. The script
# uses small limits for the chunks and the cache, to reach both with few entries. Observed on 2026-12-30:
#
#     term 4 replaces term 3: 9 of 9 entries are readable
#     after a restart: 9 of 9 entries are readable
#     term 2 replaces term 3: 6 of 9 entries are readable
#     first error: NotFound
#     after a restart: 6 of 9 entries are readable
#     first error: NotFound
#
# Needs cargo. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2021"

[dependencies]
raft-log = "=0.4.6"
chunked-wal = "=0.2.3"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use raft_log::{api::raft_log_writer::RaftLogWriter, Config, RaftLog, Types};
use std::io::Result;
use std::sync::{mpsc, Arc};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Strings;

impl Types for Strings {
    type LogId = (u64, u64);
    type LogPayload = String;
    type Vote = (u64, u64);
    type UserData = String;
    type Callback = mpsc::SyncSender<Result<()>>;

    fn log_index(&(_term, index): &(u64, u64)) -> u64 {
        index
    }

    fn payload_size(payload: &String) -> u64 {
        payload.len() as u64
    }
}

fn append(log: &mut RaftLog<Strings>, term: u64, indexes: std::ops::Range<u64>) -> Result<()> {
    log.append(indexes.map(|index| ((term, index), "command".to_string())))?;
    let (sender, flushed) = mpsc::sync_channel(1);
    log.flush(true, Some(sender))?;
    flushed.recv().unwrap()?;
    log.wait_worker_idle()
}

fn report(label: &str, log: &RaftLog<Strings>) {
    let results: Vec<_> = log.read(0, 9).collect();
    println!("{label}: {} of {} entries are readable", results.iter().flatten().count(), results.len());
    if let Some(error) = results.into_iter().find_map(Result::err) {
        println!("first error: {:?}", error.kind());
    }
}

fn main() -> Result<()> {
    for term in [4, 2] {
        let directory = format!("log-{term}");
        std::fs::create_dir(&directory)?;
        let mut config = Config::new(directory);
        config.wal.chunk_max_records = Some(20);
        config.log_cache_max_items = Some(5);
        let config = Arc::new(config);
        let mut log = RaftLog::open(config.clone())?;
        append(&mut log, 1, 0..1)?;
        append(&mut log, 3, 1..21)?;
        log.truncate(1)?;
        append(&mut log, term, 1..9)?;
        report(&format!("term {term} replaces term 3"), &log);
        drop(log);
        report("after a restart", &RaftLog::open(config)?);
    }
    Ok(())
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='term 4 replaces term 3: 9 of 9 entries are readable
after a restart: 9 of 9 entries are readable
term 2 replaces term 3: 6 of 9 entries are readable
first error: NotFound
after a restart: 6 of 9 entries are readable
first error: NotFound'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
