//! The soak test's faults. Each is injected into one member, checked for evidence that it took effect, and reverted.

use std::io;
use std::thread::sleep;
use std::time::{Duration, Instant, UNIX_EPOCH};

use super::cluster::{MEMBERS, SoakCluster};
use crate::TestResult;
use crate::harness::ensemble::{MemberProcess, network};
use crate::harness::process;

/// Duration of a fault: three times the timeout between members (`syncLimit` ticks).
const FAULT_DURATION: Duration = Duration::from_secs(6);
/// A slow disk alternates between blocking and working for these durations.
const DISK_BLOCKED_TIME: Duration = Duration::from_millis(400);
const DISK_WORKING_TIME: Duration = Duration::from_millis(50);
/// The possible clock offsets, in hours.
const CLOCK_OFFSETS_HOURS: [i64; 4] = [-24, -1, 1, 24];

/// A description of a fault's observed effect on the member, or `None` if no effect was observed.
pub type SoakFaultEffect = Option<String>;

/// A kind of fault that the soak test injects into a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SoakFault {
    /// `SIGKILL`, followed by a restart.
    Kill,
    /// `SIGSTOP`, followed by `SIGCONT`.
    Pause,
    /// All packets between the member and its peers are dropped. Clients can still reach it.
    Cut,
    /// The member's file system is frozen most of the time.
    SlowDisk,
    /// The member's file system has no free blocks.
    FullDisk,
    /// The member's wall clock jumps and later jumps back. Always targets the leader, whose clock timestamps the
    /// transactions.
    Clock,
}

/// The record of one injected fault. Times are measured from the start of the load.
#[derive(Clone, Debug)]
pub struct SoakFaultRecord {
    /// The kind of fault.
    pub fault: SoakFault,
    /// The id of the affected member.
    pub member: i64,
    /// The leader's id before and after the fault.
    pub leaders: (i64, i64),
    /// When the fault was injected.
    pub began: Duration,
    /// When the fault was reverted.
    pub ended: Duration,
    /// When all members served again and writes had resumed.
    pub recovered: Duration,
    /// The evidence that the fault took effect.
    pub evidence: SoakFaultEffect,
}

impl SoakFault {
    /// Every kind of fault.
    pub const ALL: [SoakFault; 6] =
        [SoakFault::Kill, SoakFault::Pause, SoakFault::Cut, SoakFault::SlowDisk, SoakFault::FullDisk, SoakFault::Clock];

    /// Returns the name used in reports.
    pub fn name(self) -> &'static str {
        match self {
            SoakFault::Kill => "kill",
            SoakFault::Pause => "pause",
            SoakFault::Cut => "cut",
            SoakFault::SlowDisk => "slow disk",
            SoakFault::FullDisk => "full disk",
            SoakFault::Clock => "clock",
        }
    }

    /// Returns the prerequisite of this fault that the machine lacks, if any.
    pub fn missing_prerequisite(self, cluster: &SoakCluster) -> Option<&'static str> {
        match self {
            SoakFault::Cut if !cluster.has_network => Some("`ip` and permission to create network namespaces"),
            SoakFault::SlowDisk | SoakFault::FullDisk if cluster.disks.is_empty() => {
                Some("`mkfs.ext4` and permission to mount loop devices")
            }
            SoakFault::Clock if cluster.clocks.is_empty() => Some("libfaketime"),
            _ => None,
        }
    }

    /// Injects the fault into member `id`, and returns after reverting it.
    pub fn inject(self, cluster: &mut SoakCluster, id: i64, rng: &mut fastrand::Rng) -> TestResult<SoakFaultEffect> {
        match self {
            SoakFault::Kill => kill(cluster.ensemble.member_mut(id)),
            SoakFault::Pause => pause(cluster.ensemble.member(id)),
            SoakFault::Cut => isolate(cluster.ensemble.member(id)),
            SoakFault::SlowDisk => slow_disk(cluster, id),
            SoakFault::FullDisk => full_disk(cluster, id),
            SoakFault::Clock => jump_clock(cluster, id, CLOCK_OFFSETS_HOURS[rng.usize(..CLOCK_OFFSETS_HOURS.len())]),
        }
    }
}

fn kill(member: &mut MemberProcess) -> TestResult<SoakFaultEffect> {
    member.kill9()?;
    sleep(FAULT_DURATION);
    let refused = member.four_letter_word("srvr").is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused);
    member.start()?;
    Ok(refused.then(|| "refused connections".to_owned()))
}

fn pause(member: &MemberProcess) -> TestResult<SoakFaultEffect> {
    member.pause()?;
    sleep(FAULT_DURATION);
    let stopped = process::is_stopped(member.pid().ok_or("the member is not running")?)?;
    member.resume()?;
    Ok(stopped.then(|| "the kernel listed it as stopped".to_owned()))
}

fn isolate(member: &MemberProcess) -> TestResult<SoakFaultEffect> {
    network::isolate(member.spec().id.try_into()?, MEMBERS)?;
    sleep(FAULT_DURATION);
    let isolated = member.four_letter_word("srvr").is_ok_and(|answer| answer.contains("not currently serving"));
    network::heal()?;
    Ok(isolated.then(|| "answered \"not currently serving\"".to_owned()))
}

fn slow_disk(cluster: &SoakCluster, id: i64) -> TestResult<SoakFaultEffect> {
    let (member, disk) = (cluster.ensemble.member(id), cluster.disks.get(&id).ok_or("the member has no disk")?);
    let (before, began) = (disk_time(member), Instant::now());
    while began.elapsed() < FAULT_DURATION {
        let frozen = disk.freeze(FAULT_DURATION)?;
        sleep(DISK_BLOCKED_TIME);
        drop(frozen);
        sleep(DISK_WORKING_TIME);
    }
    let waited = disk_time(member).zip(before).map(|(after, before)| after.saturating_sub(before));
    let long = waited.filter(|waited| *waited > FAULT_DURATION / 2);
    Ok(long.map(|waited| format!("waited {:.1} s for its disk", waited.as_secs_f64())))
}

/// Returns the total time that the member has spent writing and syncing its transaction log, according to `mntr`.
fn disk_time(member: &MemberProcess) -> Option<Duration> {
    member.metric("sum_sync_processor_queue_flush_time_ms").ok()??.parse().ok().map(Duration::from_millis)
}

fn full_disk(cluster: &mut SoakCluster, id: i64) -> TestResult<SoakFaultEffect> {
    let member = cluster.ensemble.member_mut(id);
    let start_offset = member.log().len();
    let filler = cluster.disks.get(&id).ok_or("the member has no disk")?.fill()?;
    sleep(FAULT_DURATION);
    drop(filler);
    let log = member.log();
    let logged = |text| log.get(start_offset..).is_some_and(|new| new.contains(text));
    // A server exits if a write fails before it has noticed that the disk is almost full. Any other exit fails the run.
    if logged("No space left") && member.try_wait()?.is_some() {
        member.start()?;
        return Ok(Some("exited with \"No space left\"".to_owned()));
    }
    Ok(logged("the disk is almost full").then(|| "logged \"the disk is almost full\"".to_owned()))
}

fn jump_clock(cluster: &mut SoakCluster, id: i64, hours: i64) -> TestResult<SoakFaultEffect> {
    let clock = cluster.clocks.get(&id).ok_or("the member has no clock")?;
    let from_ms = UNIX_EPOCH.elapsed()?.as_millis() as i64 + hours * 3_600_000;
    let (began, start_offset) = (Instant::now(), cluster.logs.records().len());
    clock.set_offset(hours * 3_600)?;
    sleep(FAULT_DURATION);
    clock.set_offset(0)?;
    let shifted = from_ms..from_ms + began.elapsed().as_millis() as i64;
    cluster.read_logs()?;
    let stamped =
        cluster.logs.records().skip(start_offset).filter(|record| shifted.contains(&record.header.time_ms)).count();
    Ok((stamped > 0).then(|| format!("stamped {stamped} transactions {hours:+} h off")))
}
