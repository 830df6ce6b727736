//! The live line of progress. Its thread wakes every second, so it also notices when the whole machine stalls.

use std::io::{IsTerminal, stderr};
use std::ops::Range;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use super::timeline::minutes;
use crate::ensemble::crowd::Crowd;
use crate::storm::clock::{self, MS};

const REFRESH: Duration = Duration::from_secs(1);
/// A wait of one refresh that takes this long is a stall, in nanoseconds.
const STALL: i64 = 4_000 * MS;

/// Shows progress on standard error until `states` is closed: one line that is rewritten on a terminal, and a line for each state
/// elsewhere. Returns the stalls, by [`clock::now`].
pub fn show(crowd: &Crowd, length: Duration, states: &Receiver<String>) -> Vec<Range<i64>> {
    let (mut state, mut stalls, mut awake) = ("no fault yet".to_owned(), Vec::new(), clock::now());
    let is_terminal = stderr().is_terminal();
    loop {
        let next = states.recv_timeout(REFRESH);
        let slept = awake..clock::now();
        awake = slept.end;
        if slept.end - slept.start > STALL {
            stalls.push(slept);
        }
        match next {
            Ok(next) => state = next,
            Err(RecvTimeoutError::Timeout) if is_terminal => {}
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => break,
        }
        let (now, length, writes) = (minutes(crowd.began().elapsed()), minutes(length), crowd.answered());
        let (start, end) = if is_terminal { ("\r", "\x1b[K") } else { ("", "\n") };
        eprint!("{start}{now} of {length}, {writes} writes, {state}{end}");
    }
    eprintln!();
    stalls
}
