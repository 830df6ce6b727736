#!/usr/bin/env bash
# The crate croner 5.1.0 (crates.io): a schedule for `FRI` that was parsed with Quartz weekday numbers runs on Saturdays
# after a round trip through serde, although `FRI` means Friday in both modes. The README warns that serialization loses
# `fixed_time_rule`, and has no such warning for weekdays.
#
# The parser replaces weekday names with the numbers of its mode in the stored expression. Serialization writes that
# text, and deserialization reads it with the default numbers. The control case is the default mode. Observed on
# 2026-12-31:
#
#     Quartz weekdays: false; runs on Fri; serialized as "0 0 12 * * 5"; then runs on Fri
#     Quartz weekdays: true; runs on Fri; serialized as "0 0 12 * * 6"; then runs on Sat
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
croner = { version = "=5.1.0", features = ["serde"] }
chrono = { version = "=0.4.46", default-features = false }
serde_json = "=1.0.154"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use chrono::{Datelike, NaiveDateTime};
use croner::{parser::CronParser, Cron};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let start: NaiveDateTime = "2026-06-01T00:00:00".parse()?;
    for quartz in [false, true] {
        let original = CronParser::builder().alternative_weekdays(quartz).build().parse("0 0 12 * * FRI")?;
        let json = serde_json::to_string(&original)?;
        let restored: Cron = serde_json::from_str(&json)?;
        let before = original.find_next_occurrence(&start, false)?.weekday();
        let after = restored.find_next_occurrence(&start, false)?.weekday();
        println!("Quartz weekdays: {quartz}; runs on {before}; serialized as {json}; then runs on {after}");
    }
    Ok(())
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='Quartz weekdays: false; runs on Fri; serialized as "0 0 12 * * 5"; then runs on Fri
Quartz weekdays: true; runs on Fri; serialized as "0 0 12 * * 6"; then runs on Sat'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
