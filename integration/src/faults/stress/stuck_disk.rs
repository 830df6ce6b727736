//! Stress scenario: only the leader's disk hangs. The leader still exchanges messages normally, and its followers log
//! its proposals. It cannot make anything durable itself, so another member must take over. Requires permission to
//! mount.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::CreateMode;
use tokio::task::JoinSet;

use super::disk::FreezableFilesystem;
use super::{StressReport, StressedServerSoftware};
use crate::TestResult;
use crate::harness::ensemble::{MemberProcess, ProcessEnsemble};
use crate::harness::process;
use crate::harness::writer::BackgroundWriters;

/// Number of clients whose acknowledged writes are verified.
const WRITERS: usize = 4;
/// The number of clients that only generate load, and the size of each of their writes in bytes.
const LOAD_CLIENTS: usize = 30;
const LOAD_WRITE_BYTES: usize = 10_000;
/// How long the load runs before the fault, and how long the disk hangs.
const WARM_UP: Duration = Duration::from_secs(5);
const HANG_DURATION: Duration = Duration::from_secs(25);
/// Target for the leader change: `syncLimit` ticks plus two seconds.
const MAX_FAILOVER_TIME: Duration = Duration::from_secs(12);
/// Limit on the growth of the old leader's memory, in MiB.
const MAX_GROWTH_MIB: u64 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// An ensemble whose members each have a separate disk for the transaction log. The ensemble is declared first, so that
/// it stops before the disks are unmounted.
struct StuckDiskEnsemble {
    ensemble: ProcessEnsemble,
    disks: Vec<FreezableFilesystem>,
}

impl StuckDiskEnsemble {
    fn start(target: &StressedServerSoftware) -> std::io::Result<Self> {
        let (mut builder, mut disks) = (target.builder()?, Vec::new());
        for id in 1..=3 {
            let disk = FreezableFilesystem::new()?;
            builder = builder.set_for(id, "dataLogDir", &disk.mount_point().display().to_string());
            disks.push(disk);
        }
        Ok(StuckDiskEnsemble { ensemble: builder.start()?, disks })
    }

    /// Freezes the leader's disk. Returns the time to a new leader, and the growth of the old leader's memory in MiB.
    fn freeze_leader(&mut self) -> std::io::Result<(Option<Duration>, u64)> {
        let leader = self.ensemble.wait_for_leader()?;
        let at = self.ensemble.ids().iter().position(|id| *id == leader).unwrap_or(0);
        let pid = self.ensemble.member(leader).pid().unwrap_or(0);
        let initial_mib = process::rss_kib(pid)? / 1024;
        let frozen = self.disks[at].freeze(2 * HANG_DURATION)?;
        let (began, mut failover_time, mut peak_mib) = (Instant::now(), None, initial_mib);
        let others: Vec<&MemberProcess> = self.ensemble.members().iter().filter(|it| it.spec().id != leader).collect();
        while began.elapsed() < HANG_DURATION {
            peak_mib = peak_mib.max(process::rss_kib(pid)? / 1024);
            if failover_time.is_none() && others.iter().any(|member| member.is_leader()) {
                failover_time = Some(began.elapsed());
            }
            thread::sleep(POLL_INTERVAL);
        }
        drop(frozen);
        self.ensemble.wait_until_all_serve()?;
        Ok((failover_time, peak_mib - initial_mib))
    }
}

/// Freezes the leader's disk under load, and reports the failover time, consistency violations and the old leader's
/// memory growth.
pub async fn run(target: &StressedServerSoftware) -> TestResult<StressReport> {
    let mut cluster = tokio::task::block_in_place(|| StuckDiskEnsemble::start(target))?;
    let (hosts, stop) = (cluster.ensemble.connect_string(), Arc::new(AtomicBool::new(false)));
    let mut load_clients = JoinSet::new();
    for number in 0..LOAD_CLIENTS {
        let client = cluster.ensemble.connect().await?;
        load_clients.spawn(generate_load(client, format!("/pump-{number}"), Arc::clone(&stop)));
    }
    let mut writers = BackgroundWriters::connect(&hosts, WRITERS).await?;
    writers.start_round().await?;
    tokio::time::sleep(WARM_UP).await;
    let (failover_time, growth) = tokio::task::block_in_place(|| cluster.freeze_leader())?;
    stop.store(true, Ordering::Relaxed);
    let acknowledged = writers.stop().await?;
    load_clients.join_all().await;
    let violations = writers.check(&Client::connect(hosts).await?).await?;
    violations.iter().take(10).for_each(|violation| println!("{violation}"));
    let mut report = StressReport::new("the leader's disk hangs for 25 s");
    report.check_duration("new leader elected after", failover_time, MAX_FAILOVER_TIME);
    report.check("consistency violations", violations.len(), 0, violations.is_empty());
    let limit = format!("< {MAX_GROWTH_MIB}");
    report.check("memory growth of the old leader, MiB", growth, limit, growth < MAX_GROWTH_MIB);
    report.record("acknowledged writes", acknowledged);
    Ok(report)
}

/// Writes continuously until `stop` is set, ignoring errors.
async fn generate_load(client: Client, path: String, stop: Arc<AtomicBool>) {
    // Ignore the error: the znode may exist already, and the writes below tolerate failures.
    let _ = client.create(&path, "", CreateMode::Persistent).await;
    while !stop.load(Ordering::Relaxed) {
        if client.set_data(&path, vec![7; LOAD_WRITE_BYTES], Version::Any).await.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
