//! Checks that `menagerie bench` accepts every command line on the benchmarking page.

use std::process::Command;

use clap::{Args, Command as CommandLine};
use menagerie::bench::BenchOptions;
use menagerie_book::Result;

use crate::blocks::blocks;
use crate::sources::read;

/// Shell functions that replace the real programs. `sh` still splits each command into words, and the `menagerie` stub
/// prints one word per line.
const STUB_PROGRAMS: &str = r#"menagerie() { printf '%s\n' "$@" ''; }; pidof() { echo 4711; }; "#;

#[test]
fn every_documented_bench_command_parses() -> Result {
    let page = read("book/src/reference/bench.md")?;
    let mut seen = 0;
    for block in blocks(&page, "sh").into_iter().filter(|block| block.contains("menagerie bench")) {
        let output = Command::new("sh").args(["-c", &format!("{STUB_PROGRAMS}{block}")]).output()?;
        for words in String::from_utf8(output.stdout)?.split_terminator("\n\n") {
            let parser = BenchOptions::augment_args(CommandLine::new("bench").no_binary_name(false));
            parser.try_get_matches_from(words.lines())?;
            seen += 1;
        }
    }
    assert!(seen >= 7, "found only {seen} commands");
    Ok(())
}
