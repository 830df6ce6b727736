#!/usr/bin/env bash
# The crate simple_wal 0.3.0 (crates.io): after one write has failed for lack of space, later writes succeed, but the
# next `open` deletes them without an error. The script limits the file size, so that only the large entry does not fit.
#
# The cleanup after a failed write leaves one byte of the entry in the file. `open` reads the next length one byte too
# early, takes the rest of the log for an interrupted write, and truncates it. Observed on 2026-12-30:
#
#     write of 10 bytes: Ok(())
#     write of 5000 bytes: Err(FileTooLarge)
#     write of 20 bytes: Ok(())
#     write of 30 bytes: Ok(())
#     sizes of the entries after reopening: [10]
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
simple_wal = "=0.3.0"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use simple_wal::{LogError, LogFile};

fn main() -> Result<(), LogError> {
    let mut log = LogFile::open("wal")?;
    for size in [10, 5000, 20, 30] {
        println!("write of {size} bytes: {:?}", log.write(&mut vec![b'x'; size]).map_err(|error| error.kind()));
    }
    log.flush()?;
    drop(log);
    let entries = LogFile::open("wal")?.iter(..)?.collect::<Result<Vec<_>, _>>()?;
    println!("sizes of the entries after reopening: {:?}", entries.iter().map(Vec::len).collect::<Vec<_>>());
    Ok(())
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
# With SIGXFSZ ignored, a write beyond the limit of 4 KiB returns an error, as on a full disk.
seen=$(trap '' XFSZ; ulimit -f 4; timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='write of 10 bytes: Ok(())
write of 5000 bytes: Err(FileTooLarge)
write of 20 bytes: Ok(())
write of 30 bytes: Ok(())
sizes of the entries after reopening: [10]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
