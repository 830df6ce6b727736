#!/usr/bin/env bash
# The crate todc-utils 0.1.1 (crates.io): both verdicts of the linearizability checker can be wrong for a Jepsen log
# with values above 9. After a successful compare-and-swap from 1 to 12, the checker accepts a stale read of 1 and
# rejects a read of 12.
#
# `history_from_log` keeps only the first digit of the new value, without an error. It parses the values of reads and
# writes, and the compared value, in full. The logs that ship with the crate only swap to values of one digit. Observed
# on 2026-12-31:
#
#     swap 1 to 2, then read 2: linearizable: true
#     swap 1 to 2, then read 1: linearizable: false
#     swap 1 to 12, then read 12: linearizable: false
#     swap 1 to 12, then read 1: linearizable: true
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
todc-utils = "=0.1.1"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use todc_utils::linearizability::WGLChecker;
use todc_utils::specifications::etcd::{history_from_log, EtcdSpecification};

/// Checks a Jepsen log in which one process performs the operations one after another.
fn is_linearizable(events: &[&str]) -> bool {
    let log: String = events.iter().map(|event| format!("INFO  jepsen.util - 0 {event}\n")).collect();
    std::fs::write("history", log).unwrap();
    WGLChecker::<EtcdSpecification>::is_linearizable(history_from_log("history".into()))
}

fn main() {
    for new in [2, 12] {
        for read in [new, 1] {
            let verdict = is_linearizable(&[
                ":invoke :write 1",
                ":ok :write 1",
                &format!(":invoke :cas [1 {new}]"),
                &format!(":ok :cas [1 {new}]"),
                ":invoke :read nil",
                &format!(":ok :read {read}"),
            ]);
            println!("swap 1 to {new}, then read {read}: linearizable: {verdict}");
        }
    }
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='swap 1 to 2, then read 2: linearizable: true
swap 1 to 2, then read 1: linearizable: false
swap 1 to 12, then read 12: linearizable: false
swap 1 to 12, then read 1: linearizable: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
