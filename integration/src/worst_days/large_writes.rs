//! Many clients write a megabyte each, and again as soon as it is answered: more than a leader and its links may hold at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::CreateMode;
use tokio::task::JoinSet;

use super::{Report, Subject, USAGE, reigns};
use crate::ensemble::{Ensemble, Member};
use crate::{LONG_SESSION, TestResult, process};

const MOST_MIB: u64 = 600;
/// Then nobody waits for more answers.
const PATIENCE: Duration = Duration::from_mins(2);
/// Between two looks at what members hold.
const GLANCE: Duration = Duration::from_millis(50);
/// What our members say when a learner is lost.
const LOST: [&str; 2] = ["the connection of a learner has ended", "a learner is sent away"];

/// How bad the day is.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    clients: usize,
    writes: usize,
    bytes: usize,
}

impl Options {
    /// From the words behind the scenario's name.
    pub fn parse(words: &[String]) -> TestResult<Self> {
        let mut options = Options { clients: 300, writes: 10, bytes: 1_000_000 };
        for pair in words.chunks(2) {
            let [word, number] = pair else { return Err(format!("{pair:?} wants a number\n{USAGE}").into()) };
            let place = match word.as_str() {
                "--clients" => &mut options.clients,
                "--writes" => &mut options.writes,
                "--bytes" => &mut options.bytes,
                _ => return Err(format!("{word}: not known\n{USAGE}").into()),
            };
            *place = number.parse()?;
        }
        Ok(options)
    }
}

/// What the ensemble did.
struct Seen {
    answered: usize,
    took: Duration,
    /// The most memory of each member, in MiB.
    memory: Vec<u64>,
    changes_of_leader: u32,
    learners_lost: usize,
}

impl Seen {
    fn per_second(&self) -> f64 {
        self.answered as f64 / self.took.as_secs_f64()
    }
}

/// Runs it.
pub async fn run(subject: &Subject, options: &Options) -> TestResult<Report> {
    if subject.is_reference() {
        return Err("large_writes tests bounds that are Menagerie's own: leave out --reference".into());
    }
    let (all, seen) = (options.clients * options.writes, day(subject, options).await?);
    let Options { clients, writes, bytes } = options;
    let mut report = Report::new(format!("{clients} clients write {bytes} bytes each, {writes} times"));
    report.judge("writes answered", seen.answered, all, seen.answered == all);
    report.judge("learners lost", seen.learners_lost, 0, seen.learners_lost == 0);
    report.judge("changes of leader", seen.changes_of_leader, 0, seen.changes_of_leader == 0);
    let most = seen.memory.iter().copied().max().unwrap_or(0);
    report.judge("most memory of a member, in MiB", format!("{:?}", seen.memory), MOST_MIB, most < MOST_MIB);
    report.tell("answers a second", format!("{:.1}", seen.per_second()));
    Ok(report)
}

async fn day(subject: &Subject, options: &Options) -> TestResult<Seen> {
    let ensemble = subject.ensemble()?;
    let first = ensemble.connect().await?;
    first.create("/large", "", CreateMode::Persistent).await?;
    let mut clients = Vec::new();
    for (number, member) in (0..options.clients).zip(ensemble.members().iter().cycle()) {
        let client = Client::builder().hosts(member.connect_string()).session_timeout(LONG_SESSION).connect().await?;
        let path = format!("/large/{number}");
        client.create(&path, "", CreateMode::Persistent).await?;
        clients.push((client, path));
    }
    let began_in = tokio::task::block_in_place(|| reigns::newest(&ensemble));
    let (stop, pids) = (Arc::new(AtomicBool::new(false)), ensemble.members().iter().filter_map(Member::pid).collect());
    let watcher = thread::spawn({
        let stop = Arc::clone(&stop);
        move || watch_memory(pids, &stop)
    });
    let (data, began) = (vec![7; options.bytes], Instant::now());
    let (mut writers, writes, answered) = (JoinSet::new(), options.writes, Arc::new(AtomicUsize::new(0)));
    for (client, path) in clients {
        let (data, answered) = (data.clone(), Arc::clone(&answered));
        writers.spawn(async move {
            for _ in 0..writes {
                if client.set_data(&path, data.clone(), Version::Any).await.is_ok() {
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }
    // Who waits no longer is told by the answers that are missing.
    let _ = tokio::time::timeout(PATIENCE, writers.join_all()).await;
    let (answered, took) = (answered.load(Ordering::Relaxed), began.elapsed());
    stop.store(true, Ordering::Relaxed);
    let memory = watcher.join().map_err(|_| "nobody watched the memory")?;
    let changes_of_leader = tokio::task::block_in_place(|| reigns::newest(&ensemble)) - began_in;
    Ok(Seen { answered, took, memory, changes_of_leader, learners_lost: learners_lost(&ensemble) })
}

fn learners_lost(ensemble: &Ensemble) -> usize {
    let lost =
        |member: &Member| member.log().lines().filter(|line| LOST.iter().any(|lost| line.contains(lost))).count();
    ensemble.members().iter().map(lost).sum()
}

/// The most resident memory of each process, in MiB.
fn watch_memory(pids: Vec<u32>, stop: &AtomicBool) -> Vec<u64> {
    let mut most: BTreeMap<u32, u64> = pids.into_iter().map(|pid| (pid, 0)).collect();
    while !stop.load(Ordering::Relaxed) {
        for (pid, most) in &mut most {
            *most = process::rss_kib(*pid).map_or(*most, |kib| kib / 1024).max(*most);
        }
        thread::sleep(GLANCE);
    }
    most.into_values().collect()
}
