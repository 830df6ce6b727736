//! Stress scenario: many clients write 1 MB values back to back. Together that is more than the leader and its learner
//! connections may buffer at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::CreateMode;
use tokio::task::JoinSet;

use super::{StressReport, StressedServerSoftware};
use crate::harness::ensemble::{MemberProcess, ProcessEnsemble};
use crate::harness::process;
use crate::{LONG_SESSION, TestResult};

const MAX_RSS_MIB: u64 = 600;
/// Time allowed for all writes to complete.
const WRITES_TIMEOUT: Duration = Duration::from_mins(2);
/// Interval between samples of the members' memory.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// The messages that a Menagerie leader logs when it loses a learner.
const LEARNER_LOST_MESSAGES: [&str; 2] = ["learner connection closed", "disconnecting learner"];

/// The options of the large-writes scenario.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct LargeWritesOptions {
    /// The number of clients
    #[arg(long, default_value_t = 300)]
    clients: usize,
    /// The number of writes per client
    #[arg(long, default_value_t = 10)]
    writes: usize,
    /// The size of each write
    #[arg(long, default_value_t = 1_000_000)]
    bytes: usize,
}

/// The measurements of one run of the large-writes scenario.
struct LargeWritesStats {
    acknowledged: usize,
    elapsed: Duration,
    /// Peak resident memory of each member, in MiB.
    memory: Vec<u64>,
    leader_changes: u32,
    learners_lost: usize,
}

impl LargeWritesStats {
    fn per_second(&self) -> f64 {
        self.acknowledged as f64 / self.elapsed.as_secs_f64()
    }
}

/// Runs the large-writes scenario, and reports acknowledged writes, lost learners, leader changes and peak memory.
/// Fails for ZooKeeper, which lacks the limits under test.
pub async fn run(target: &StressedServerSoftware, options: &LargeWritesOptions) -> TestResult<StressReport> {
    if target.is_zookeeper() {
        return Err("large-writes tests limits that only Menagerie has; run it without --zookeeper".into());
    }
    let (all, measured) = (options.clients * options.writes, measure(target, options).await?);
    let LargeWritesOptions { clients, writes, bytes } = options;
    let mut report = StressReport::new(format!("{clients} clients write {bytes} bytes each, {writes} times"));
    report.check("writes acknowledged", measured.acknowledged, all, measured.acknowledged == all);
    report.check("learners lost", measured.learners_lost, 0, measured.learners_lost == 0);
    report.check("changes of leader", measured.leader_changes, 0, measured.leader_changes == 0);
    let peak = measured.memory.iter().copied().max().unwrap_or(0);
    report.check("peak memory of each member, MiB", format!("{:?}", measured.memory), MAX_RSS_MIB, peak < MAX_RSS_MIB);
    report.record("writes per second", format!("{:.1}", measured.per_second()));
    Ok(report)
}

async fn measure(target: &StressedServerSoftware, options: &LargeWritesOptions) -> TestResult<LargeWritesStats> {
    let ensemble = target.ensemble()?;
    let first = ensemble.connect().await?;
    first.create("/large", "", CreateMode::Persistent).await?;
    let mut clients = Vec::new();
    for (number, member) in (0..options.clients).zip(ensemble.members().iter().cycle()) {
        let client = Client::builder().hosts(member.connect_string()).session_timeout(LONG_SESSION).connect().await?;
        let path = format!("/large/{number}");
        client.create(&path, "", CreateMode::Persistent).await?;
        clients.push((client, path));
    }
    let start_epoch = tokio::task::block_in_place(|| ensemble.latest_epoch());
    let (stop, pids) =
        (Arc::new(AtomicBool::new(false)), ensemble.members().iter().filter_map(MemberProcess::pid).collect());
    let sampler = thread::spawn({
        let stop = Arc::clone(&stop);
        move || sample_peak_memory(pids, &stop)
    });
    let (data, began) = (vec![7; options.bytes], Instant::now());
    let (mut writers, writes, acknowledged) = (JoinSet::new(), options.writes, Arc::new(AtomicUsize::new(0)));
    for (client, path) in clients {
        let (data, acknowledged) = (data.clone(), Arc::clone(&acknowledged));
        writers.spawn(async move {
            for _ in 0..writes {
                if client.set_data(&path, data.clone(), Version::Any).await.is_ok() {
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }
    // A timeout shows up in the report as missing acknowledgements.
    let _ = tokio::time::timeout(WRITES_TIMEOUT, writers.join_all()).await;
    let (acknowledged, elapsed) = (acknowledged.load(Ordering::Relaxed), began.elapsed());
    stop.store(true, Ordering::Relaxed);
    let memory = sampler.join().map_err(|_| "the memory sampling thread panicked")?;
    let leader_changes = tokio::task::block_in_place(|| ensemble.latest_epoch()) - start_epoch;
    Ok(LargeWritesStats { acknowledged, elapsed, memory, leader_changes, learners_lost: learners_lost(&ensemble) })
}

fn learners_lost(ensemble: &ProcessEnsemble) -> usize {
    let lost = |member: &MemberProcess| {
        member.log().lines().filter(|line| LEARNER_LOST_MESSAGES.iter().any(|lost| line.contains(lost))).count()
    };
    ensemble.members().iter().map(lost).sum()
}

/// Samples the resident memory of each process until `stop` is set, and returns the peaks in MiB.
fn sample_peak_memory(pids: Vec<u32>, stop: &AtomicBool) -> Vec<u64> {
    let mut peak: BTreeMap<u32, u64> = pids.into_iter().map(|pid| (pid, 0)).collect();
    while !stop.load(Ordering::Relaxed) {
        for (pid, peak) in &mut peak {
            *peak = process::rss_kib(*pid).map_or(*peak, |kib| kib / 1024).max(*peak);
        }
        thread::sleep(SAMPLE_INTERVAL);
    }
    peak.into_values().collect()
}
