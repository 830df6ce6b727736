#!/usr/bin/env bash
# The crate okaywal 0.3.1 (crates.io): if `checkpoint_active` is called while the active segment is empty, the entries
# that are committed afterwards are missing after a clean restart. No call fails. The method's documentation allows a
# segment of any size, and a periodic checkpoint of an idle log is enough to cause the loss. The README calls the crate
# early in development.
#
# A segment is named after its first entry ID, so the successor of an empty segment gets the same file name. The
# checkpoint thread then marks that file as checkpointed, and recovery skips it. Observed on 2026-12-30:
#
#     checkpoint before the commit: false; checkpointed entries: 0; recovered: order-1
#     checkpoint before the commit: true; checkpointed entries: 0; recovered:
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
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

static CHECKPOINTED: AtomicUsize = AtomicUsize::new(0);

#[derive(Debug)]
struct Manager;

impl LogManager for Manager {
    fn recover(&mut self, entry: &mut Entry<'_>) -> Result<()> {
        // An incomplete entry has no chunks here, and must be ignored.
        for chunk in entry.read_all_chunks()?.unwrap_or_default() {
            print!(" {}", String::from_utf8_lossy(&chunk));
        }
        Ok(())
    }

    fn checkpoint_to(&mut self, _: EntryId, segment: &mut SegmentReader, _: &WriteAheadLog) -> Result<()> {
        while segment.read_entry()?.is_some() {
            CHECKPOINTED.fetch_add(1, SeqCst);
        }
        Ok(())
    }
}

fn main() -> Result<()> {
    for checkpoint in [false, true] {
        let directory = format!("wal-{checkpoint}");
        let log = WriteAheadLog::recover(&directory, Manager)?;
        if checkpoint {
            log.checkpoint_active()?;
        }
        let mut entry = log.begin_entry()?;
        entry.write_chunk(b"order-1")?;
        entry.commit()?;
        log.shutdown()?;
        let count = CHECKPOINTED.load(SeqCst);
        print!("checkpoint before the commit: {checkpoint}; checkpointed entries: {count}; recovered:");
        WriteAheadLog::recover(&directory, Manager)?.shutdown()?;
        println!();
    }
    Ok(())
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='checkpoint before the commit: false; checkpointed entries: 0; recovered: order-1
checkpoint before the commit: true; checkpointed entries: 0; recovered:'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
