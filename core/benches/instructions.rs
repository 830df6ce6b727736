//! Counts the instructions of each operation with callgrind and compares them with the baseline in `instructions.txt`.
//! Instruction counts barely depend on machine load, so regressions show up reliably. Run `just instructions` to
//! compare, or `just instructions --write` to update the baseline.
//!
//! The program runs itself under callgrind once per operation. Only the calling thread is counted, which excludes the
//! read-ahead when a snapshot is loaded.
#![allow(clippy::disallowed_methods, reason = "the benchmark reads and writes its baseline file")]

mod operations;
#[path = "../tests/zab/network.rs"]
mod zab_network;

use std::collections::BTreeMap;
use std::env;
use std::error::Error;
use std::fmt::Write;
use std::fs;
use std::process::{Command, ExitCode};

use operations::{ALL, BenchFn, Microbenchmark};

const BASELINE_PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/instructions.txt");

/// The allowed growth of a count, as a fraction. Different allocation addresses or a CPU-specific `memcpy` change
/// counts by less than this.
const TOLERANCE: f64 = 0.03;

/// The flag that makes the program run a single operation.
const RUN_ONE_FLAG: &str = "--do";

fn main() -> Result<ExitCode, Box<dyn Error>> {
    // Cargo adds `--bench`.
    let words: Vec<String> = env::args().skip(1).filter(|word| word != "--bench").collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        [RUN_ONE_FLAG, name] => {
            let benchmark = ALL.iter().find(|benchmark| benchmark.name == name).ok_or("no such operation")?;
            let mut operation = (benchmark.prepare)();
            // Warm up once so that lazy initialization is not counted.
            operation();
            counted(&mut operation, benchmark.iterations);
            Ok(ExitCode::SUCCESS)
        }
        [] => compare(),
        ["--write"] => {
            let lines = ALL.iter().map(|benchmark| Ok(format!("{:>10}  {}\n", count(benchmark)?, benchmark.name)));
            fs::write(BASELINE_PATH, lines.collect::<Result<String, Box<dyn Error>>>()?)?;
            Ok(ExitCode::SUCCESS)
        }
        _ => Err("usage: instructions [--write]".into()),
    }
}

/// Runs the operation `times` times. Callgrind collects only inside this function, which it matches by name.
#[inline(never)]
fn counted(operation: &mut BenchFn, times: u32) {
    for _ in 0..times {
        operation();
    }
}

/// Prints the baseline and current count of each operation. Fails if a count has grown by more than `TOLERANCE`.
fn compare() -> Result<ExitCode, Box<dyn Error>> {
    let baseline = fs::read_to_string(BASELINE_PATH)?;
    let baseline: BTreeMap<&str, u64> = baseline
        .lines()
        .filter_map(|line| line.trim().split_once("  "))
        .map(|(count, name)| Ok((name, count.parse()?)))
        .collect::<Result<_, std::num::ParseIntError>>()?;
    let mut grown = String::new();
    println!("{:>10} {:>10}  instructions (baseline, current)", "", "");
    for benchmark in &ALL {
        let (name, now) = (benchmark.name, count(benchmark)?);
        let Some(before) = baseline.get(name) else {
            return Err(format!("no baseline for {name}: use --write").into());
        };
        let change = now as f64 / *before as f64 - 1.0;
        println!("{before:>10} {now:>10} {:>+6.1} %  {name}", change * 100.0);
        if change > TOLERANCE {
            write!(grown, "\n  {name}: {:+.1} %", change * 100.0)?;
        }
    }
    if grown.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    eprintln!("instruction counts have grown:{grown}\nIf this is intended, run `just instructions --write`");
    Ok(ExitCode::FAILURE)
}

/// Returns the average instruction count for one run of the operation.
fn count(benchmark: &Microbenchmark) -> Result<u64, Box<dyn Error>> {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--toggle-collect=*counted*"]);
    // Environment variables are stored on the stack, so a different environment would shift stack addresses.
    valgrind.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default());
    let output = valgrind.arg(env::current_exe()?).args([RUN_ONE_FLAG, benchmark.name]).output();
    let output = output.map_err(|error| format!("cannot run valgrind (Debian package valgrind): {error}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let total = stderr.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse::<u64>().ok());
    match total.filter(|total| output.status.success() && *total > 0) {
        Some(total) => Ok(total / u64::from(benchmark.iterations)),
        None => Err(format!("{}: callgrind reported no count: {}\n{stderr}", benchmark.name, output.status).into()),
    }
}
