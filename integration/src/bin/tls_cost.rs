//! What TLS costs a server, ours and the reference's in one run: gets and handshakes per second of its CPU time, and the memory of an idle session.
//! Both ends show certificates. Ends with an error when a target is missed.

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use menagerie_integration::certificates::Keys;
use menagerie_integration::ours::{self, Binary, Profile};
use menagerie_integration::secured::Secured;
use menagerie_integration::software::Software;
use menagerie_integration::{TestResult, process};
use serde_json::Value;

/// The targets: so many times the reference's, and so much memory at most.
const GETS_AT_LEAST: f64 = 8.0;
const HANDSHAKES_AT_LEAST: f64 = 5.0;
const SESSION_KIB_AT_MOST: f64 = 12.0;

/// What the reference speaks by default, for both.
const ALIKE: [(&str, &str); 3] = [
    ("ssl.enabledProtocols", "TLSv1.2"),
    ("ssl.ciphersuites", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
    LONG_SESSIONS,
];
const LONG_SESSIONS: (&str, &str) = ("maxSessionTimeout", "60000");
/// Handshakes under way at once.
const AT_ONCE: usize = 4;

#[derive(Parser)]
struct Options {
    /// A release build of `menagerie` with TLS that is there already
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The keys of the authority, the server and the clients
    #[arg(long, value_enum, default_value = "p256")]
    keys: Keys,
    /// How long each load is measured
    #[arg(long, default_value_t = 6)]
    seconds: u64,
    /// How long the reference has each load before that, in seconds, to compile itself
    #[arg(long, default_value_t = 25)]
    warmup: u64,
}

fn main() -> TestResult {
    let options = Options::parse();
    let binary = match &options.binary {
        Some(path) => Binary::at(path.canonicalize()?),
        None => ours::binary(Profile::Release)?,
    };
    let (ours, theirs) = (Software::Menagerie(binary.clone()), Software::measured_reference()?.ok_or("no reference")?);
    let mut is_met = true;
    // Each on a new server, which has no freed memory to use again.
    for (version, settings) in [("1.2", &ALIKE[..]), ("1.3", &[LONG_SESSIONS])] {
        let secured = Secured::start_with_keys(ours.clone(), settings, options.keys)?;
        let kib = bench(&binary, &secured, "--sessions 5000", "bytes_per_session")? / 1024.0;
        println!("an idle session of ours with TLS {version}: {kib:.1} KiB (target: at most {SESSION_KIB_AT_MOST})");
        is_met &= kib <= SESSION_KIB_AT_MOST;
    }
    let (ours, theirs) = (options.measure(&binary, ours, 1)?, options.measure(&binary, theirs, options.warmup)?);
    for (what, ours, theirs, target) in
        [("gets 32x16", ours.0, theirs.0, GETS_AT_LEAST), ("handshakes", ours.1, theirs.1, HANDSHAKES_AT_LEAST)]
    {
        let times = ours / theirs;
        println!(
            "{what} per CPU-second: {ours:.0}, the reference {theirs:.0}: {times:.1} times (target: at least {target})"
        );
        is_met &= times >= target;
    }
    if is_met { Ok(()) } else { Err("a target is missed".into()) }
}

impl Options {
    /// Gets and handshakes per CPU-second.
    fn measure(&self, generator: &Binary, software: Software, warmup: u64) -> TestResult<(f64, f64)> {
        let secured = Secured::start_with_keys(software, &ALIKE, self.keys)?;
        let load = format!("get --connections 32 --depth 16 --warmup {warmup} --seconds {}", self.seconds);
        let gets = bench(generator, &secured, &load, "ops_per_cpu_second")?;
        handshakes(&secured, warmup)?;
        Ok((gets, handshakes(&secured, self.seconds)?))
    }
}

/// One of the figures that `menagerie bench` tells of the server.
fn bench(generator: &Binary, secured: &Secured, load: &str, figure: &str) -> TestResult<f64> {
    let (mut command, pid) = (generator.command(), secured.server.pid().ok_or("the server is stopped")?);
    command.args(["bench", "--json", "--connect", &secured.address().to_string(), "--server-pid", &pid.to_string()]);
    command.arg("--client-configuration").arg(secured.authority.java_properties(Some("bench"))?);
    let output = command.args(load.split(' ')).output()?;
    if !output.status.success() {
        return Err(format!("bench {load}: {output:?}").into());
    }
    let report: Value = serde_json::from_slice(&output.stdout)?;
    Ok(report["server"][figure].as_f64().ok_or_else(|| format!("no {figure} in {report}"))?)
}

/// Full handshakes per CPU-second of the server, each on a connection of its own.
fn handshakes(secured: &Secured, seconds: u64) -> TestResult<f64> {
    let (client, pid) =
        (secured.bare_client(&rustls::version::TLS12)?, secured.server.pid().ok_or("the server is stopped")?);
    let (before, end) = (process::cpu(pid)?, Instant::now() + Duration::from_secs(seconds));
    let shake = || -> TestResult<u32> {
        let mut count = 0;
        while Instant::now() < end {
            secured.ruok(&client)?;
            count += 1;
        }
        Ok(count)
    };
    let count: TestResult<u32> = thread::scope(|scope| {
        let threads = [(); AT_ONCE].map(|()| scope.spawn(shake));
        threads.into_iter().map(|thread| thread.join().map_err(|_| "a client panicked")?).sum()
    });
    Ok(f64::from(count?) / process::cpu(pid)?.saturating_sub(before).as_secs_f64())
}
