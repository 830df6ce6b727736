//! How many instructions the operations take, by callgrind, beside the counts that are kept in `instructions.txt`. A count hardly depends on what
//! else the machine does, so a regression shows at once: `just instructions`, and `just instructions --write` to keep new counts.
//!
//! The program runs itself under callgrind, once for each operation. Only the calling thread is counted: of a snapshot that is loaded, not what
//! is read ahead.
#![allow(clippy::disallowed_methods, reason = "a tool reads and writes its own file")]

mod operations;
#[path = "../tests/zab_network/mod.rs"]
mod zab_network;

use std::collections::BTreeMap;
use std::env;
use std::error::Error;
use std::fmt::Write;
use std::fs;
use std::process::{Command, ExitCode};

use operations::{ALL, Measured, Operation};

const KEPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/instructions.txt");

/// By how much a count may grow, as a share. Another allocator's address or another CPU's way to copy bytes makes less of a difference.
const TOLERANCE: f64 = 0.03;

/// What the program is called with to do one operation.
const DO: &str = "--do";

fn main() -> Result<ExitCode, Box<dyn Error>> {
    // Cargo adds `--bench`.
    let words: Vec<String> = env::args().skip(1).filter(|word| word != "--bench").collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        [DO, name] => {
            let measured = ALL.iter().find(|measured| measured.name == name).ok_or("no such operation")?;
            let mut operation = (measured.prepare)();
            // What is made at the first time only is not counted.
            operation();
            counted(&mut operation, measured.times);
            Ok(ExitCode::SUCCESS)
        }
        [] => compare(),
        ["--write"] => {
            let lines = ALL.iter().map(|measured| Ok(format!("{:>10}  {}\n", count(measured)?, measured.name)));
            fs::write(KEPT, lines.collect::<Result<String, Box<dyn Error>>>()?)?;
            Ok(ExitCode::SUCCESS)
        }
        _ => Err("usage: instructions [--write]".into()),
    }
}

/// Callgrind counts while this is on the stack, which it knows by the name.
#[inline(never)]
fn counted(operation: &mut Operation, times: u32) {
    for _ in 0..times {
        operation();
    }
}

/// Prints both counts of each operation, and fails where one has grown.
fn compare() -> Result<ExitCode, Box<dyn Error>> {
    let kept = fs::read_to_string(KEPT)?;
    let kept: BTreeMap<&str, u64> = kept
        .lines()
        .filter_map(|line| line.trim().split_once("  "))
        .map(|(count, name)| Ok((name, count.parse()?)))
        .collect::<Result<_, std::num::ParseIntError>>()?;
    let mut grown = String::new();
    println!("{:>10} {:>10}  instructions, kept and now", "", "");
    for measured in &ALL {
        let (name, now) = (measured.name, count(measured)?);
        let Some(before) = kept.get(name) else { return Err(format!("no count is kept of {name}: --write").into()) };
        let change = now as f64 / *before as f64 - 1.0;
        println!("{before:>10} {now:>10} {:>+6.1} %  {name}", change * 100.0);
        if change > TOLERANCE {
            write!(grown, "\n  {name}: {:+.1} %", change * 100.0)?;
        }
    }
    if grown.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    eprintln!("more instructions than before:{grown}\nWhere that is meant: `just instructions --write`");
    Ok(ExitCode::FAILURE)
}

/// The instructions of one operation.
fn count(measured: &Measured) -> Result<u64, Box<dyn Error>> {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--toggle-collect=*counted*"]);
    // The environment lies on the stack: another one would move what is there.
    valgrind.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default());
    let output = valgrind.arg(env::current_exe()?).args([DO, measured.name]).output();
    let output = output.map_err(|error| format!("valgrind cannot be run (Debian package valgrind): {error}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    let total = said.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse::<u64>().ok());
    match total.filter(|total| output.status.success() && *total > 0) {
        Some(total) => Ok(total / u64::from(measured.times)),
        None => Err(format!("{}: nothing was counted: {}\n{said}", measured.name, output.status).into()),
    }
}
