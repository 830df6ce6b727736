//! `harness tls-cost`: measures the cost of mutual TLS. Compares the reads and handshakes per CPU-second of Menagerie
//! and ZooKeeper, and measures Menagerie's memory per idle session. Fails if a target is missed.

use std::thread;
use std::time::{Duration, Instant};

use menagerie_integration::TestResult;
use menagerie_integration::harness::binary::{CargoProfile, MenagerieBinary};
use menagerie_integration::harness::certificates::KeyAlgorithm;
use menagerie_integration::harness::process;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::tls_server::TlsTestServer;

use crate::bench::{LoadGeneratorProcess, ServerBinaryArg};

/// Targets: the minimum ratios of Menagerie's rates to ZooKeeper's, and the maximum memory per idle session.
const MIN_GETS_RATIO: f64 = 8.0;
const MIN_HANDSHAKES_RATIO: f64 = 5.0;
const MAX_SESSION_KIB: f64 = 12.0;

/// ZooKeeper's default protocol and cipher suites, applied to both servers so that the results are comparable.
const TLS12_SETTINGS: [(&str, &str); 3] = [
    ("ssl.enabledProtocols", "TLSv1.2"),
    ("ssl.ciphersuites", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
    LONG_SESSIONS,
];
const LONG_SESSIONS: (&str, &str) = ("maxSessionTimeout", "60000");
/// Number of concurrent handshakes.
const CONCURRENT_HANDSHAKES: usize = 4;

#[derive(clap::Args)]
pub(crate) struct TlsOverheadBenchArgs {
    #[command(flatten)]
    binary: ServerBinaryArg,
    /// The key type of the CA, the server and the clients
    #[arg(long, value_enum, default_value = "p256")]
    keys: KeyAlgorithm,
    /// How long each load is measured
    #[arg(long, default_value_t = 6)]
    seconds: u64,
    /// Warm-up time in seconds for each load on ZooKeeper, so that the JVM compiles its hot paths
    #[arg(long, default_value_t = 25)]
    warmup: u64,
}

pub(crate) fn run(args: &TlsOverheadBenchArgs) -> TestResult {
    let binary = args.binary.or_build(CargoProfile::Release)?;
    let menagerie = ServerSoftware::Menagerie(binary.clone());
    let zookeeper = ServerSoftware::zookeeper_for_benchmarks()?.ok_or("ZooKeeper is not installed")?;
    let mut all_met = true;
    // Use a fresh server for each measurement, so that it cannot reuse freed memory.
    for (version, settings) in [("1.2", &TLS12_SETTINGS[..]), ("1.3", &[LONG_SESSIONS])] {
        let tls_server = TlsTestServer::start_with_key_type(menagerie.clone(), settings, args.keys)?;
        let kib = bench(&binary, &tls_server, "--sessions 5000", "bytes_per_session")? / 1024.0;
        println!(
            "memory per idle Menagerie session with TLS {version}: {kib:.1} KiB (target: at most {MAX_SESSION_KIB})"
        );
        all_met &= kib <= MAX_SESSION_KIB;
    }
    let (menagerie, zookeeper) = (args.measure(&binary, menagerie, 1)?, args.measure(&binary, zookeeper, args.warmup)?);
    for (metric, menagerie, zookeeper, target) in [
        ("gets 32x16", menagerie.0, zookeeper.0, MIN_GETS_RATIO),
        ("handshakes", menagerie.1, zookeeper.1, MIN_HANDSHAKES_RATIO),
    ] {
        let ratio = menagerie / zookeeper;
        println!(
            "{metric} per CPU-second: Menagerie {menagerie:.0}, ZooKeeper {zookeeper:.0}, \
             ratio {ratio:.1} (target: at least {target})"
        );
        all_met &= ratio >= target;
    }
    if all_met { Ok(()) } else { Err("a target was missed".into()) }
}

impl TlsOverheadBenchArgs {
    /// Returns the reads and the handshakes per CPU-second of a server that runs `software`.
    fn measure(&self, generator: &MenagerieBinary, software: ServerSoftware, warmup: u64) -> TestResult<(f64, f64)> {
        let tls_server = TlsTestServer::start_with_key_type(software, &TLS12_SETTINGS, self.keys)?;
        let load = format!("get --connections 32 --depth 16 --warmup {warmup} --seconds {}", self.seconds);
        let gets = bench(generator, &tls_server, &load, "ops_per_cpu_second")?;
        handshakes(&tls_server, warmup)?;
        Ok((gets, handshakes(&tls_server, self.seconds)?))
    }
}

/// Runs `menagerie bench` and returns one of the server metrics from its output.
fn bench(generator: &MenagerieBinary, tls_server: &TlsTestServer, load: &str, metric: &str) -> TestResult<f64> {
    let pid = tls_server.server.pid().ok_or("the server is not running")?.to_string();
    let properties = tls_server.authority.java_properties(Some("bench"))?.display().to_string();
    let extra = ["--server-pid", &pid, "--client-configuration", &properties];
    LoadGeneratorProcess::start(generator, &tls_server.address().to_string(), load, &extra)?
        .finish()?
        .number(&format!("/server/{metric}"))
}

/// Returns the number of full handshakes per second of server CPU time. Each handshake uses a new connection.
fn handshakes(tls_server: &TlsTestServer, seconds: u64) -> TestResult<f64> {
    let client = tls_server.rustls_config(&rustls::version::TLS12)?;
    let pid = tls_server.server.pid().ok_or("the server is not running")?;
    let (before, end) = (process::cpu_time(pid)?, Instant::now() + Duration::from_secs(seconds));
    let handshake_loop = || -> TestResult<u32> {
        let mut count = 0;
        while Instant::now() < end {
            tls_server.ruok(&client)?;
            count += 1;
        }
        Ok(count)
    };
    let count: TestResult<u32> = thread::scope(|scope| {
        let threads = [(); CONCURRENT_HANDSHAKES].map(|()| scope.spawn(handshake_loop));
        threads.into_iter().map(|thread| thread.join().map_err(|_| "a client panicked")?).sum()
    });
    Ok(f64::from(count?) / process::cpu_time(pid)?.saturating_sub(before).as_secs_f64())
}
