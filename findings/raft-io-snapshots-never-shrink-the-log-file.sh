#!/usr/bin/env bash
# The crate raft-io 1.0.0 with wal-db 1.1.0 (crates.io): the file of a `WalLog` keeps every entry and every snapshot, so
# taking snapshots makes it grow faster. A snapshot is documented to remove all earlier records, and so to bound the
# size of the file.
#
# `WalLog` opens a single-file log and compacts it with `truncate_before`, which wal-db implements only for segmented
# logs. Each round here commits 10 commands of 10 kB, and a snapshot has 50 kB. The control case takes no snapshots.
# Observed on 2026-12-31:
#
#     snapshots: false; entries in the log: 30; file size in kB after each round: [100, 200, 301]
#     snapshots: true; entries in the log: 0; file size in kB after each round: [150, 300, 451]
#
# Needs Linux and cargo. Fails if the behaviour changes.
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
raft-io = { version = "=1.0.0", features = ["persistence"] }
wal-db = "=1.1.0"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use raft_io::{Event, RaftConfig, RaftLog, RaftNode, WalLog};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for snapshots in [false, true] {
        let path = format!("{snapshots}.wal");
        let mut node = RaftNode::with_log(RaftConfig::single(1), WalLog::open(&path)?);
        while !node.is_leader() {
            node.step(Event::Tick)?;
        }
        let mut sizes = Vec::new();
        for _ in 0..3 {
            for _ in 0..10 {
                node.step(Event::Propose(vec![1; 10_000]))?;
            }
            if snapshots {
                node.step(Event::Snapshot { index: node.last_applied(), data: vec![2; 50_000] })?;
            }
            sizes.push(std::fs::metadata(&path)?.len() / 1000);
        }
        let entries = node.log().last_index() - node.log().snapshot_index();
        println!("snapshots: {snapshots}; entries in the log: {entries}; file size in kB after each round: {sizes:?}");
    }
    Ok(())
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='snapshots: false; entries in the log: 30; file size in kB after each round: [100, 200, 301]
snapshots: true; entries in the log: 0; file size in kB after each round: [150, 300, 451]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
