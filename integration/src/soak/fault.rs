//! The faults. Each one strikes a member, looks for evidence that it took effect, and is undone.

use std::io;
use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};

use super::cluster::{Cluster, MEMBERS};
use crate::ensemble::{Member, network};
use crate::{TestResult, process};

/// How long a fault lasts: three times as long as members wait for each other.
const LASTS: Duration = Duration::from_secs(6);
/// A slow disk alternately blocks and works for these times.
const DISK_BLOCKS: Duration = Duration::from_millis(400);
const DISK_WORKS: Duration = Duration::from_millis(50);
/// How far a clock jumps, in hours.
const JUMPS: [i64; 4] = [-24, -1, 1, 24];

/// What was observed of a fault at the member; `None` if nothing was.
pub type Evidence = Option<String>;

/// What happens to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// `SIGKILL`, and a restart.
    Kill,
    /// `SIGSTOP`, and `SIGCONT`.
    Pause,
    /// All packets between it and the other members are dropped. Clients still reach it.
    Cut,
    /// Its file system is frozen most of the time.
    SlowDisk,
    /// Its file system has no free block.
    FullDisk,
    /// Its wall clock jumps, and jumps back. For the leader, whose clock stamps the transactions.
    Clock,
}

/// A fault that happened. Times count from the start of the load.
#[derive(Clone, Debug)]
pub struct Incident {
    /// Which.
    pub fault: Fault,
    /// The member that it struck.
    pub member: i64,
    /// The leader before it and after it.
    pub leaders: (i64, i64),
    /// When it began.
    pub began: Duration,
    /// When it was undone.
    pub ended: Duration,
    /// When all members served again.
    pub recovered: Duration,
    /// What shows that it took effect.
    pub evidence: Evidence,
}

impl Fault {
    /// All of them.
    pub const ALL: [Fault; 6] = [Fault::Kill, Fault::Pause, Fault::Cut, Fault::SlowDisk, Fault::FullDisk, Fault::Clock];

    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Fault::Kill => "kill",
            Fault::Pause => "pause",
            Fault::Cut => "cut",
            Fault::SlowDisk => "slow disk",
            Fault::FullDisk => "full disk",
            Fault::Clock => "clock",
        }
    }

    /// What this machine lacks for it, if anything.
    pub fn missing(self, cluster: &Cluster) -> Option<&'static str> {
        match self {
            Fault::Cut if !cluster.has_network => Some("`ip` and the right to make network namespaces"),
            Fault::SlowDisk | Fault::FullDisk if cluster.disks.is_empty() => {
                Some("`mkfs.ext4` and the right to mount loop devices")
            }
            Fault::Clock if cluster.clocks.is_empty() => Some("libfaketime"),
            _ => None,
        }
    }

    /// Strikes member `id`, and returns when the fault is undone.
    pub fn inject(self, cluster: &mut Cluster, id: i64, rng: &mut fastrand::Rng) -> TestResult<Evidence> {
        match self {
            Fault::Kill => kill(cluster.ensemble.member_mut(id)),
            Fault::Pause => pause(cluster.ensemble.member(id)),
            Fault::Cut => cut(cluster.ensemble.member(id)),
            Fault::SlowDisk => slow_disk(cluster, id),
            Fault::FullDisk => full_disk(cluster, id),
            Fault::Clock => jump_clock(cluster, id, JUMPS[rng.usize(..JUMPS.len())]),
        }
    }
}

fn kill(member: &mut Member) -> TestResult<Evidence> {
    member.kill9()?;
    sleep(LASTS);
    let refused = member.ask("srvr").is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
    member.start()?;
    Ok(refused.then(|| "refused connections".to_owned()))
}

fn pause(member: &Member) -> TestResult<Evidence> {
    member.pause()?;
    sleep(LASTS);
    let stopped = process::is_stopped(member.pid().ok_or("the member does not run")?)?;
    member.resume()?;
    Ok(stopped.then(|| "the kernel listed it as stopped".to_owned()))
}

fn cut(member: &Member) -> TestResult<Evidence> {
    network::isolate(member.place().id.try_into()?, MEMBERS)?;
    sleep(LASTS);
    let alone = member.ask("srvr").is_ok_and(|answer| answer.contains("not currently serving"));
    network::heal()?;
    Ok(alone.then(|| "answered \"not currently serving\"".to_owned()))
}

fn slow_disk(cluster: &Cluster, id: i64) -> TestResult<Evidence> {
    let (member, disk) = (cluster.ensemble.member(id), cluster.disks.get(&id).ok_or("the member has no disk")?);
    let (before, began) = (disk_time(member), Instant::now());
    while began.elapsed() < LASTS {
        let frozen = disk.freeze(LASTS)?;
        sleep(DISK_BLOCKS);
        drop(frozen);
        sleep(DISK_WORKS);
    }
    let waited = disk_time(member).zip(before).map(|(after, before)| after.saturating_sub(before));
    let long = waited.filter(|waited| *waited > LASTS / 2);
    Ok(long.map(|waited| format!("waited {:.1} s for its disk", waited.as_secs_f64())))
}

/// How long the member has spent appending to its log and flushing it, by its own metrics.
fn disk_time(member: &Member) -> Option<Duration> {
    member.metric("sum_sync_processor_queue_flush_time_ms").ok()??.parse().ok().map(Duration::from_millis)
}

fn full_disk(cluster: &mut Cluster, id: i64) -> TestResult<Evidence> {
    let member = cluster.ensemble.member_mut(id);
    let seen = member.log().len();
    let filler = cluster.disks.get(&id).ok_or("the member has no disk")?.fill()?;
    sleep(LASTS);
    drop(filler);
    let log = member.log();
    let logged = |text| log.get(seen..).is_some_and(|new| new.contains(text));
    // A server exits when a write fails before it has noticed that space is short. Any other exit fails the run.
    if logged("No space left") && member.ended()?.is_some() {
        member.start()?;
        return Ok(Some("exited with \"No space left\"".to_owned()));
    }
    Ok(logged("the disk is almost full").then(|| "logged \"the disk is almost full\"".to_owned()))
}

fn jump_clock(cluster: &mut Cluster, id: i64, hours: i64) -> TestResult<Evidence> {
    let clock = cluster.clocks.get(&id).ok_or("the member has no clock")?;
    let from_ms = UNIX_EPOCH.elapsed()?.as_millis() as i64 + hours * 3_600_000;
    let (began, seen) = (Instant::now(), cluster.logs.records().len());
    clock.set_offset(hours * 3_600)?;
    sleep(LASTS);
    clock.set_offset(0)?;
    let shifted = from_ms..from_ms + began.elapsed().as_millis() as i64;
    cluster.read_logs()?;
    let stamped = cluster.logs.records().skip(seen).filter(|record| shifted.contains(&record.header.time_ms)).count();
    Ok((stamped > 0).then(|| format!("stamped {stamped} transactions {hours:+} h off")))
}
