//! The soak test's progress line. Its thread wakes every second, so it also detects stalls of the whole machine.

use std::io::{IsTerminal, stderr};
use std::ops::Range;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use super::timeline::format_minutes;
use crate::harness::ensemble::workload::RandomWorkload;
use crate::scenarios::clock::{self, MS};

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// If the progress thread sleeps for longer than this many nanoseconds, the whole machine is assumed to have stalled.
const STALL_THRESHOLD_NS: i64 = 4_000 * MS;

/// Prints progress to standard error until `states` is closed. On a terminal it rewrites one line; otherwise it prints
/// one line per state. Returns the machine stalls as ranges of [`clock::now`].
pub fn show(workload: &RandomWorkload, length: Duration, states: &Receiver<String>) -> Vec<Range<i64>> {
    let (mut state, mut stalls, mut last_wakeup) = ("no fault yet".to_owned(), Vec::new(), clock::now());
    let is_terminal = stderr().is_terminal();
    loop {
        let next = states.recv_timeout(REFRESH_INTERVAL);
        let slept = last_wakeup..clock::now();
        last_wakeup = slept.end;
        if slept.end - slept.start > STALL_THRESHOLD_NS {
            stalls.push(slept);
        }
        match next {
            Ok(next) => state = next,
            Err(RecvTimeoutError::Timeout) if is_terminal => {}
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => break,
        }
        let (now, length, writes) =
            (format_minutes(workload.started().elapsed()), format_minutes(length), workload.write_replies());
        let (start, end) = if is_terminal { ("\r", "\x1b[K") } else { ("", "\n") };
        eprint!("{start}{now} of {length}, {writes} writes, {state}{end}");
    }
    eprintln!();
    stalls
}
