#!/usr/bin/env bash
# The crate lincheck 0.2.1 with loom 0.6.1 (crates.io): whether a scenario reveals a stale read depends on the order in
# which its two parallel threads are listed, although lincheck is documented to check all interleavings. One thread
# writes to a primary, and the other reads from a replica that does not have the write. With the reader listed first,
# the scenario passes. Randomly generated scenarios can still find the bug through the other order.
#
# Loom does try both orders of the mutex that the threads share. But lincheck records the start of an operation with an
# atomic of the standard library, at which loom cannot switch threads. The read of the first thread has therefore always
# started before the write returns, and a concurrent read may return the old value. In the output, true means in at
# least one execution. Observed on 2026-12-31:
#
#     threads [Write, Read]: read ran after the write: true; violation found: true
#     threads [Read, Write]: read ran after the write: true; violation found: false
#     check_scenario_with_loom passes the second case: true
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
lincheck = "=0.2.1"
loom = "=0.6.1"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use lincheck::checker::LinearizabilityChecker;
use lincheck::scenario::{check_scenario_with_loom, execute_scenario_with_loom, Scenario};
use lincheck::{ConcurrentSpec, SequentialSpec};
use loom::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Op {
    Read,
    Write,
}

#[derive(Default)]
struct Flag(bool);

impl SequentialSpec for Flag {
    type Op = Op;
    type Ret = bool;

    fn exec(&mut self, op: Op) -> bool {
        self.0 |= op == Op::Write;
        self.0
    }
}

static STALE_READ: AtomicBool = AtomicBool::new(false);
static VIOLATION: AtomicBool = AtomicBool::new(false);

/// The primary and its replica.
#[derive(Default)]
struct Store(Mutex<[Flag; 2]>);

impl ConcurrentSpec for Store {
    type Seq = Flag;

    fn exec(&self, op: Op) -> bool {
        let [primary, replica] = &mut *self.0.lock().unwrap();
        STALE_READ.fetch_or(op == Op::Read && primary.0, SeqCst);
        if op == Op::Write { primary.exec(op) } else { replica.exec(op) }
    }
}

fn scenario(threads: [Op; 2]) -> Scenario<Op> {
    Scenario { init_part: vec![], parallel_part: threads.map(|op| vec![op]).into(), post_part: vec![] }
}

fn main() {
    for threads in [[Op::Write, Op::Read], [Op::Read, Op::Write]] {
        loom::model(move || {
            let execution = execute_scenario_with_loom::<Store>(scenario(threads));
            VIOLATION.fetch_or(!LinearizabilityChecker::<Flag>::check(&execution), SeqCst);
        });
        let [stale, violation] = [&STALE_READ, &VIOLATION].map(|seen| seen.swap(false, SeqCst));
        println!("threads {threads:?}: read ran after the write: {stale}; violation found: {violation}");
    }
    let result = check_scenario_with_loom::<Store>(scenario([Op::Read, Op::Write]));
    println!("check_scenario_with_loom passes the second case: {}", result.is_ok());
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='threads [Write, Read]: read ran after the write: true; violation found: true
threads [Read, Write]: read ran after the write: true; violation found: false
check_scenario_with_loom passes the second case: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
