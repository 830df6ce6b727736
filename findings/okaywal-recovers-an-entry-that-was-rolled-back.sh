#!/usr/bin/env bash
# The crate okaywal 0.3.1 (crates.io): after a clean restart, recovery returns an entry that was rolled back as a
# complete entry with a valid checksum. According to its documentation, `rollback` prevents the recovery of the entry.
# The README calls the crate early in development.
#
# A rollback only moves the write position, and a checkpointed segment is reused without being cleared. If the entries
# have a fixed size, the end marker of an old entry follows the abandoned data and completes it. The entries here are
# larger than the write buffer. As a control, the same rollback works in a new segment. Observed on 2026-12-30:
#
#     rollback in a new segment; recovered:
#     rollback in a reused segment; recovered: cancelled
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
okaywal = "=0.3.1"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use okaywal::{Entry, EntryId, LogManager, SegmentReader, WriteAheadLog};
use std::io::Result;

#[derive(Debug)]
struct Manager;

impl LogManager for Manager {
    fn recover(&mut self, entry: &mut Entry<'_>) -> Result<()> {
        // An incomplete entry has no chunks here, and must be ignored.
        for chunk in entry.read_all_chunks()?.unwrap_or_default() {
            print!(" {}", String::from_utf8_lossy(&chunk).trim_end());
        }
        Ok(())
    }

    fn checkpoint_to(&mut self, _: EntryId, _: &mut SegmentReader, _: &WriteAheadLog) -> Result<()> {
        Ok(())
    }
}

fn main() -> Result<()> {
    for (segment, checkpoints) in [("new", 0), ("reused", 2)] {
        // The second checkpoint activates the first segment again. A shutdown waits for the checkpoint thread.
        for _ in 0..checkpoints {
            let log = WriteAheadLog::recover(segment, Manager)?;
            let mut entry = log.begin_entry()?;
            entry.write_chunk(format!("{:20000}", "committed").as_bytes())?;
            entry.commit()?;
            log.checkpoint_active()?;
            log.shutdown()?;
        }
        let log = WriteAheadLog::recover(segment, Manager)?;
        let mut entry = log.begin_entry()?;
        entry.write_chunk(format!("{:20000}", "cancelled").as_bytes())?;
        entry.rollback()?;
        log.shutdown()?;
        print!("rollback in a {segment} segment; recovered:");
        WriteAheadLog::recover(segment, Manager)?.shutdown()?;
        println!();
    }
    Ok(())
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='rollback in a new segment; recovered:
rollback in a reused segment; recovered: cancelled'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
