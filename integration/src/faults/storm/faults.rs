//! The storm test's faults. Members are killed, terminated or paused. Client processes are killed, or paused for longer
//! than their session timeout. At most one member and one client process are affected at a time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

use super::processes::StormClientChildProcesses;
use crate::harness::ensemble::ProcessEnsemble;
use crate::scenarios::history::{RecipeHistoryEvent, RecipeHistoryRecorder};

/// How long a member stays down or paused, in milliseconds. The other members keep serving.
const MEMBER_DOWNTIME_MS: std::ops::Range<u64> = 500..4_000;
/// How long a client process is paused, in milliseconds. This exceeds its session timeouts.
const CLIENT_PAUSE_MS: std::ops::Range<u64> = 6_500..9_000;
/// Delay between two faults, in milliseconds.
const FAULT_INTERVAL_MS: std::ops::Range<u64> = 500..2_500;

/// A flag that stops the fault injection threads.
#[derive(Debug, Default)]
pub struct FaultInjectionStopFlag(AtomicBool);

impl FaultInjectionStopFlag {
    /// Sets the flag. No new fault starts afterwards.
    pub fn set(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    fn is_set(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }

    /// Sleeps for `time`, or until the flag is set.
    fn sleep(&self, time: Duration) {
        let deadline = Instant::now() + time;
        while !self.is_set() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(20));
        }
    }
}

fn random_duration(rng: &mut fastrand::Rng, range: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(rng.u64(range))
}

/// Injects faults into one member at a time until `stop` is set. All members serve again before the next fault. Returns
/// the number of faults.
///
/// # Errors
/// Fails if a member does not recover.
pub fn inject_member_faults(
    ensemble: &mut ProcessEnsemble,
    journal: &RecipeHistoryRecorder,
    mut rng: fastrand::Rng,
    stop: &FaultInjectionStopFlag,
) -> io::Result<usize> {
    let (mut count, ids) = (0, ensemble.ids());
    loop {
        stop.sleep(random_duration(&mut rng, FAULT_INTERVAL_MS));
        if stop.is_set() {
            return Ok(count);
        }
        let id = if rng.bool() { ensemble.wait_for_leader()? } else { ids[rng.usize(..ids.len())] };
        let name = format!("member-{id}");
        let fault = rng.u8(..3);
        match fault {
            0 => {
                journal.record(&name, RecipeHistoryEvent::Note("is killed".to_owned()));
                ensemble.member_mut(id).kill9()?;
            }
            1 => {
                journal.record(&name, RecipeHistoryEvent::Note("receives SIGTERM".to_owned()));
                ensemble.member_mut(id).terminate()?;
            }
            _ => {
                journal.record(&name, RecipeHistoryEvent::Paused);
                ensemble.member(id).pause()?;
            }
        }
        stop.sleep(random_duration(&mut rng, MEMBER_DOWNTIME_MS));
        if fault > 1 {
            ensemble.member(id).resume()?;
            journal.record(&name, RecipeHistoryEvent::Resumed);
        }
        ensemble.start_all()?;
        ensemble.wait_until_all_serve()?;
        journal.record(&name, RecipeHistoryEvent::Note("serves".to_owned()));
        count += 1;
    }
}

/// Kills or pauses one client process at a time until `stop` is set. Returns the number of faults.
///
/// # Errors
/// Fails if a client process exits unexpectedly.
pub fn inject_client_faults(
    processes: &mut StormClientChildProcesses,
    journal: &RecipeHistoryRecorder,
    mut rng: fastrand::Rng,
    stop: &FaultInjectionStopFlag,
) -> io::Result<usize> {
    let mut count = 0;
    loop {
        stop.sleep(random_duration(&mut rng, FAULT_INTERVAL_MS));
        processes.check()?;
        if stop.is_set() {
            return Ok(count);
        }
        let index = rng.usize(..processes.count());
        let name = format!("clients-{index}");
        if rng.bool() {
            journal.record(&name, RecipeHistoryEvent::Note("are killed".to_owned()));
            processes.replace(index)?;
        } else {
            journal.record(&name, RecipeHistoryEvent::Note("are paused".to_owned()));
            processes.signal(index, "STOP")?;
            stop.sleep(random_duration(&mut rng, CLIENT_PAUSE_MS));
            processes.signal(index, "CONT")?;
            journal.record(&name, RecipeHistoryEvent::Note("are resumed".to_owned()));
        }
        count += 1;
    }
}
