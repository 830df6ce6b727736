//! Hostile peers against one server for some minutes, beside healthy clients. Ends with an error when a healthy client saw
//! one, memory grew, or an acknowledged write was lost.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use menagerie_integration::TestResult;
use menagerie_integration::hostile::Soak;
use menagerie_integration::ours::Binary;
use menagerie_integration::software::Software;

#[derive(Parser)]
struct Options {
    /// How long the peers misbehave
    #[arg(long, default_value_t = 10.0)]
    minutes: f64,
    /// What they send follows from it; by default any, which is printed
    #[arg(long)]
    seed: Option<u64>,
    /// Hostile handshakes of TLS instead of hostile frames
    #[arg(long)]
    handshakes: bool,
    /// A `menagerie` that is built already
    #[arg(long)]
    binary: Option<PathBuf>,
}

fn main() -> TestResult {
    let options = Options::parse();
    let (duration, seed) =
        (Duration::try_from_secs_f64(options.minutes * 60.0)?, options.seed.unwrap_or_else(|| fastrand::u64(..)));
    let software = match options.binary {
        Some(path) => Software::Menagerie(Binary::at(path.canonicalize()?)),
        None => Software::menagerie()?,
    };
    println!("hostile for {duration:?}, seed {seed}");
    let soak = Soak { duration, seed };
    println!("{}", if options.handshakes { soak.run_handshakes(software)? } else { soak.run(software)? });
    Ok(())
}
