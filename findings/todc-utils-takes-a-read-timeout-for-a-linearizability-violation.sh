#!/usr/bin/env bash
# The crate todc-utils 0.1.1 (crates.io): the linearizability checker rejects a correct Jepsen history of etcd if a read
# times out before the first write. A read that timed out has no result and no effect, so it cannot make a history
# invalid. The logs that ship with the crate record timeouts in the same form.
#
# The parser stores the timeout as a failed read of nil. The etcd model takes a failed read as evidence that the
# register had a different value, which is impossible while the register is unset. Observed on 2026-12-31:
#
#     successful read, then write: linearizable: true
#     write, then read timeout: linearizable: true
#     read timeout, then write: linearizable: false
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
    let write = [":invoke :write 1", ":ok :write 1"];
    let read = [":invoke :read nil", ":ok :read nil"];
    let timeout = [":invoke :read nil", ":fail :read :timed-out"];
    for (label, operations) in [
        ("successful read, then write", [read, write]),
        ("write, then read timeout", [write, timeout]),
        ("read timeout, then write", [timeout, write]),
    ] {
        println!("{label}: linearizable: {}", is_linearizable(&operations.concat()));
    }
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='successful read, then write: linearizable: true
write, then read timeout: linearizable: true
read timeout, then write: linearizable: false'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
