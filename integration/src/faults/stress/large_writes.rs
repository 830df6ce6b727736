//! Stress scenario: many clients write 1 MB values back to back. Together that is more than the leader and its learner
//! connections may buffer at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use menagerie_core::client::Version;
use menagerie_core::wire::CreateMode;
use tokio::task::JoinSet;

use super::{StressReport, StressedServerSoftware};
use crate::TestResult;
use crate::harness::ensemble::{MemberProcess, ProcessEnsemble};
use crate::harness::process;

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

/// Runs the large-writes scenario, and reports acknowledged writes, lost learners, leader changes and peak memory.
/// Fails for ZooKeeper, which lacks the limits under test.
pub async fn run(target: &StressedServerSoftware, options: &LargeWritesOptions) -> TestResult<StressReport> {
    if target.is_zookeeper() {
        return Err("large-writes tests limits that only Menagerie has; run it without --zookeeper".into());
    }
    let ensemble = target.ensemble()?;
    let first = ensemble.connect().await?;
    first.create("/large", "", CreateMode::Persistent).await?;
    let mut clients = Vec::new();
    for (number, member) in (0..options.clients).zip(ensemble.members().iter().cycle()) {
        let client = ensemble.connect_to(&[member.spec().id]).await?;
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
    let learners_lost = learners_lost(&ensemble);

    let LargeWritesOptions { clients, bytes, .. } = options;
    let all = clients * writes;
    let mut report = StressReport::new(format!("{clients} clients write {bytes} bytes each, {writes} times"));
    report.check("writes acknowledged", acknowledged, all, acknowledged == all);
    report.check("learners lost", learners_lost, 0, learners_lost == 0);
    report.check("changes of leader", leader_changes, 0, leader_changes == 0);
    let is_bounded = memory.iter().all(|mib| *mib < MAX_RSS_MIB);
    report.check("peak memory of each member, MiB", format!("{memory:?}"), MAX_RSS_MIB, is_bounded);
    report.record("writes per second", format!("{:.1}", acknowledged as f64 / elapsed.as_secs_f64()));
    Ok(report)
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
