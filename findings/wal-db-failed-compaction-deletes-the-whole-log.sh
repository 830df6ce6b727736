#!/usr/bin/env bash
# The crate wal-db 1.1.0 (crates.io): if a second `truncate_before` on a segmented log fails to write, the next
# `open_segmented` succeeds and deletes every record. The format specification says that a missing or short `head` file
# cannot cause the loss of a live record.
#
# The compaction empties that file before it writes the new offset. Recovery then starts at offset 0, whose segment the
# first compaction deleted, and treats the whole log as an incomplete write. The optional `Strict` policy is documented
# to refuse such a log. In the control case the failed compaction is the first one. Observed on 2026-12-31:
#
#     uncompacted: records: 20; truncate_before fails: true; records after reopening: 20; segment files: 10
#     compacted: records: 15; truncate_before fails: true; records after reopening: 0; segment files: 0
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
use wal_db::Wal;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [case, step] = [1, 2].map(|index| std::env::args().nth(index).unwrap());
    let wal = Wal::open_segmented(&case, 64)?;
    let records = wal.iter()?.collect::<Result<Vec<_>, _>>()?;
    match step.as_str() {
        "fill" => {
            let positions = (0..20).map(|_| wal.append_and_sync(&[1; 24])).collect::<Result<Vec<_>, _>>()?;
            if case == "compacted" {
                let _ = wal.truncate_before(positions[5])?;
            }
        }
        "compact" => {
            let failed = wal.truncate_before(records[5].lsn()).is_err();
            print!("{case}: records: {}; truncate_before fails: {failed}; ", records.len());
        }
        _ => {
            let segments = std::fs::read_dir(&case)?.flatten().filter(|file| file.file_name() != "head").count();
            println!("records after reopening: {}; segment files: {segments}", records.len());
        }
    }
    Ok(())
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
run() { timeout --foreground 600 target/debug/finding "$@" 2>&1; }
seen=$(for case in uncompacted compacted; do
    run "$case" fill
    # With SIGXFSZ ignored, a write beyond the size limit returns an error, as on a full disk.
    (trap '' XFSZ; ulimit -f 0; run "$case" compact)
    run "$case" reopen
done) || { echo "$seen"; exit 1; }
expected='uncompacted: records: 20; truncate_before fails: true; records after reopening: 20; segment files: 10
compacted: records: 15; truncate_before fails: true; records after reopening: 0; segment files: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
