#!/usr/bin/env bash
# The crate wal-db 1.1.0 (crates.io): with concurrent writers on a segmented log, `append_and_sync` can return `Ok`
# without an fsync of the segment that it wrote to. The method is documented to make the record durable, also when
# several threads call it.
#
# After a sync, the store assumes that all segments before the last written one are complete, and never syncs them
# again. A slower thread can still have a reserved range there. The script delays writes to fix their order, forwards
# them to the crate's own store, and prints each `fdatasync`. In the control case b writes before the first sync.
# Observed on 2026-12-31:
#
#     b is late: false
#       c writes to segment 1; b writes to segment 0; a writes to segment 0; sync 0; sync 1; no errors
#     b is late: true
#       c writes to segment 1; a writes to segment 0; sync 0; sync 1; b writes to segment 0; sync 1; no errors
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
wal-db = "=1.1.0"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use std::sync::Barrier;
use wal_db::{Result, SegmentedStore, Wal, WalStore};

// A record of 24 bytes has a header of 8 bytes, so a segment holds two records.
const RECORD_SIZE: u64 = 32;
const SEGMENT_SIZE: u64 = 64;
// Writers a and b each wait at their barrier twice: to report the reserved range, and for permission to write.
static BARRIERS: [Barrier; 2] = [Barrier::new(2), Barrier::new(2)];

extern "C" {
    fn fsync(descriptor: i32) -> i32;
}

/// Replaces the C library's function in this program, to print the segment of each call.
#[no_mangle]
extern "C" fn fdatasync(descriptor: i32) -> i32 {
    let path = std::fs::read_link(format!("/proc/self/fd/{descriptor}")).unwrap();
    print!("sync {}; ", path.file_stem().unwrap().to_str().unwrap().parse::<u64>().unwrap());
    unsafe { fsync(descriptor) }
}

struct Delayed(SegmentedStore);

impl WalStore for Delayed {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        let writer = (offset / RECORD_SIZE) as usize;
        let wait = || BARRIERS.get(writer).map(Barrier::wait);
        wait();
        wait();
        self.0.write_at(offset, bytes)?;
        print!("{} writes to segment {}; ", ["a", "b", "c"][writer], offset / SEGMENT_SIZE);
        Ok(())
    }
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize> {
        self.0.read_at(offset, buffer)
    }
    fn truncate(&self, length: u64) -> Result<()> {
        self.0.truncate(length)
    }
    fn sync(&self) -> Result<()> {
        self.0.sync()
    }
    fn len(&self) -> Result<u64> {
        self.0.len()
    }
}

fn main() -> Result<()> {
    for late in [false, true] {
        print!("b is late: {late}\n  ");
        let wal = &Wal::with_store(Delayed(SegmentedStore::open(late.to_string(), SEGMENT_SIZE)?))?;
        std::thread::scope(|scope| {
            let [a, b] = [0, 1].map(|writer| {
                // In the control case, the sync of a also covers the record of b.
                let append = if writer == 0 || late { Wal::append_and_sync } else { Wal::append };
                let thread = scope.spawn(move || append(wal, &[1; 24]));
                BARRIERS[writer].wait();
                (writer, thread)
            });
            let _ = wal.append(&[1; 24])?;
            for (writer, thread) in if late { [a, b] } else { [b, a] } {
                BARRIERS[writer].wait();
                let _ = thread.join().unwrap()?;
            }
            wal.sync()
        })?;
        println!("no errors");
    }
    Ok(())
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='b is late: false
  c writes to segment 1; b writes to segment 0; a writes to segment 0; sync 0; sync 1; no errors
b is late: true
  c writes to segment 1; a writes to segment 0; sync 0; sync 1; b writes to segment 0; sync 1; no errors'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
