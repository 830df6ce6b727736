//! Runs hostile peers against one server while healthy clients use it. The test fails if a healthy client sees an
//! error, if the server panics, or if an acknowledged write is lost, even after the server is killed and restarted. It
//! also fails if the server's memory exceeds a limit, or keeps growing in a run of at least one minute.

pub mod frames;
mod handshakes;
mod peer;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use menagerie_core::client::Client;

use crate::TestResult;
use crate::harness::healthy_client::{HealthyClientReport, HealthyClientSessionReuse, WellBehavedBackgroundClient};
use crate::harness::server::ServerProcess;
use crate::harness::software::ServerSoftware;
use crate::harness::tls_server::TlsTestServer;
use crate::harness::{four_letter, process};
use peer::HostilePlaintextClient;

/// Extra `zoo.cfg` settings of the server.
const SETTINGS: [(&str, &str); 2] = [("maxSessionTimeout", "60000"), ("preAllocSize", "1024")];
/// The numbers of healthy clients and of concurrent hostile peers.
const CLIENTS: usize = 2;
const PEERS: u64 = 4;
/// Number of memory samples per run.
const MEMORY_SAMPLES: u32 = 40;
/// Allowed growth of the server's memory from the second quarter of a run to the last, in addition to 10 % of the
/// earlier value. Allocators retain some freed memory.
const MAX_GROWTH_KIB: u64 = 16 << 10;
/// Minimum run length for the memory growth check. In shorter runs, growth cannot be distinguished from warm-up.
const MIN_GROWTH_CHECK_DURATION: Duration = Duration::from_mins(1);
/// Limit on the server's resident memory at any time.
const MAX_RSS_KIB: u64 = 512 << 10;

/// The parameters of a hostile-input test.
#[derive(Clone, Copy, Debug)]
pub struct HostileInputOptions {
    /// How long the hostile peers run.
    pub duration: Duration,
    /// Determines the bytes that the peers send, but not their timing.
    pub seed: u64,
}

/// The results of a hostile-input test.
#[derive(Debug)]
pub struct HostileInputReport {
    /// Number of sends by hostile peers: frames, partial frames and random bytes.
    pub sent: u64,
    /// Number of connections that hostile peers opened.
    pub opened: u64,
    /// The server's resident memory in KiB, sampled at regular intervals.
    pub memory_kib: Vec<u64>,
    /// Number of acknowledged writes by healthy clients. Each is read back immediately, and the final values again at
    /// the end.
    pub writes: u64,
    /// The longest time that a healthy client needed to write a value and read it back.
    pub slowest: Duration,
    /// Total duration of the run.
    pub duration: Duration,
}

impl HostileInputOptions {
    /// Starts a server and sends it malformed frames. The error describes how the server misbehaved.
    pub fn run(self, software: ServerSoftware) -> TestResult<HostileInputReport> {
        let mut server = ServerProcess::start_with(software, &SETTINGS)?;
        let clients = (0..CLIENTS)
            .map(|number| WellBehavedBackgroundClient::start(server.connect_string(), &format!("healthy-{number}")))
            .collect();
        let port = server.port();
        self.run_peers(&mut server, clients, |number, stop| {
            let mut peer = HostilePlaintextClient::new(port, self.seed_of(number));
            while !stop.load(Ordering::Relaxed) {
                peer.misbehave();
            }
            Ok((peer.sent, peer.opened))
        })
    }

    /// Starts a server and attacks its TLS port with half-open, slow, oversized, corrupt and renegotiated handshakes.
    /// One healthy client keeps its session; the other performs a new handshake for each write.
    pub fn run_handshakes(self, software: ServerSoftware) -> TestResult<HostileInputReport> {
        let mut tls_server = TlsTestServer::start(software, &SETTINGS)?;
        let builder = Client::builder().hosts(tls_server.hosts()).tls(tls_server.client_config("healthy")?);
        let clients =
            [("steady", HealthyClientSessionReuse::Single), ("newcomer", HealthyClientSessionReuse::PerWrite)];
        let clients = clients
            .map(|(name, sessions)| WellBehavedBackgroundClient::start_with(builder.clone(), name, sessions))
            .into();
        let target = handshakes::TlsAttackTarget::new(&tls_server)?;
        self.run_peers(&mut tls_server.server, clients, |number, stop| {
            target.misbehave(number as u8, self.seed_of(number), stop)
        })
    }

    fn seed_of(self, peer: u64) -> u64 {
        self.seed.wrapping_mul(PEERS).wrapping_add(peer)
    }

    /// Runs `peer` on several threads alongside the healthy `clients`, then checks the server. `peer` must run until
    /// its flag is set, and return its numbers of sends and of connections.
    fn run_peers(
        self,
        server: &mut ServerProcess,
        clients: Vec<WellBehavedBackgroundClient>,
        peer: impl Fn(u64, &AtomicBool) -> TestResult<(u64, u64)> + Sync,
    ) -> TestResult<HostileInputReport> {
        let (began, stop, peer) = (Instant::now(), &AtomicBool::new(false), &peer);
        let (mut sent, mut opened) = (0, 0);
        let samples = thread::scope(|scope| {
            let peers: Vec<_> = (0..PEERS).map(|number| scope.spawn(move || peer(number, stop))).collect();
            let samples = sample_memory(server, &clients, self.duration);
            stop.store(true, Ordering::Relaxed);
            for peer in peers {
                let counts = peer.join().map_err(|_| "a hostile peer panicked")??;
                (sent, opened) = (sent + counts.0, opened + counts.1);
            }
            samples
        });
        let reports = clients.into_iter().map(WellBehavedBackgroundClient::stop).collect::<TestResult<Vec<_>>>()?;
        let memory_kib = samples?;
        let log = server.log();
        if let Some(line) = log.lines().find(|line| line.contains("panicked")) {
            return Err(format!("a server task panicked: {line}").into());
        }
        check_memory_growth(&memory_kib, self.duration)?;
        check_writes(server, &reports)?;
        server.kill()?;
        server.start_again()?;
        check_writes(server, &reports)?;
        Ok(HostileInputReport {
            sent,
            opened,
            memory_kib,
            writes: reports.iter().map(|report| report.writes).sum(),
            slowest: reports.iter().map(|report| report.slowest).max().unwrap_or_default(),
            duration: began.elapsed(),
        })
    }
}

impl fmt::Display for HostileInputReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let memory: Vec<String> = self.memory_kib.iter().map(|kib| format!("{}", kib / 1024)).collect();
        writeln!(f, "{} hostile sends on {} connections in {:.0?}", self.sent, self.opened, self.duration)?;
        writeln!(f, "{} healthy writes, the slowest took {:.0?}", self.writes, self.slowest)?;
        write!(f, "server memory in MiB: {}", memory.join(" "))
    }
}

/// Samples the server's memory until `duration` has passed, the memory limit is exceeded, or a healthy client fails.
fn sample_memory(
    server: &ServerProcess,
    clients: &[WellBehavedBackgroundClient],
    duration: Duration,
) -> TestResult<Vec<u64>> {
    let pid = server.pid().ok_or("the server is not running")?;
    let mut memory_kib = Vec::new();
    for _ in 0..MEMORY_SAMPLES {
        thread::sleep(duration / MEMORY_SAMPLES);
        let kib = process::rss_kib(pid)?;
        memory_kib.push(kib);
        if kib > MAX_RSS_KIB {
            let mntr = four_letter::send(server.port(), "mntr")?;
            return Err(format!("the server exceeded the memory limit with {kib} KiB:\n{mntr}").into());
        }
        if clients.iter().any(WellBehavedBackgroundClient::has_failed) {
            // `WellBehavedBackgroundClient::stop` returns the client's error.
            break;
        }
    }
    Ok(memory_kib)
}

fn check_memory_growth(memory_kib: &[u64], duration: Duration) -> TestResult {
    let quarter = memory_kib.len() / 4;
    let median = |mut values: Vec<u64>| {
        values.sort_unstable();
        values.get(values.len() / 2).copied().unwrap_or(0)
    };
    let early = median(memory_kib.iter().skip(quarter).take(quarter).copied().collect());
    let late = median(memory_kib.iter().rev().take(quarter).copied().collect());
    if duration >= MIN_GROWTH_CHECK_DURATION && late > early + early / 10 + MAX_GROWTH_KIB {
        return Err(format!("memory grew from {early} KiB to {late} KiB: {memory_kib:?}").into());
    }
    Ok(())
}

fn check_writes(server: &ServerProcess, reports: &[HealthyClientReport]) -> TestResult {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for report in reports {
        runtime.block_on(report.check(&server.connect_string()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_check_detects_growth_and_ignores_noise() {
        let flat: Vec<u64> = (0..40).map(|number| 50_000 + number % 7 * 1000).collect();
        assert!(check_memory_growth(&flat, MIN_GROWTH_CHECK_DURATION).is_ok());
        let growing: Vec<u64> = (0..40).map(|number| 50_000 + number * 2000).collect();
        assert!(check_memory_growth(&growing, MIN_GROWTH_CHECK_DURATION).is_err());
    }
}
