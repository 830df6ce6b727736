//! Writes to standard error on a dedicated thread.
//!
//! The runner's only runtime thread also kills commands whose session is in doubt, so it must keep running if nothing
//! reads the stream. The task subcommands write directly, and lose no lines.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Condvar, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{mem, thread};

use menagerie_core::nonpoison::Mutex;

/// The number of queued lines above which the oldest are dropped.
const MAX_QUEUED_LINES: usize = 1024;
/// How long a writer waits for its line, so that the line normally precedes any later output of the command.
const WRITE_TIMEOUT: Duration = Duration::from_millis(50);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

static QUEUE: Mutex<StderrLineQueue> =
    Mutex::new(StderrLineQueue { lines: VecDeque::new(), dropped: 0, is_busy: false });
/// Notified whenever `is_busy` changes.
static CHANGED: Condvar = Condvar::new();
/// Whether the writing thread is running. Set by [`start_queueing`].
static HAS_THREAD: OnceLock<bool> = OnceLock::new();

struct StderrLineQueue {
    lines: VecDeque<Vec<u8>>,
    /// The number of lines dropped immediately before the first of `lines`.
    dropped: u64,
    /// Whether any line is queued or being written.
    is_busy: bool,
}

/// A writer for standard error. After [`start_queueing`], it blocks for at most `WRITE_TIMEOUT`. Each write must
/// consist of whole lines.
pub(crate) struct QueuedStderrWriter;

impl Write for QueuedStderrWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if HAS_THREAD.get() != Some(&true) {
            return io::stderr().write(line);
        }
        let mut queue = lock();
        if queue.lines.len() == MAX_QUEUED_LINES {
            queue.lines.pop_front();
            queue.dropped += 1;
        }
        queue.lines.push_back(line.to_vec());
        // If an earlier line is still waiting, the stream is blocked, so do not wait again.
        if !mem::replace(&mut queue.is_busy, true) {
            CHANGED.notify_all();
            drop(CHANGED.wait_timeout_while(queue, WRITE_TIMEOUT, |queue| queue.is_busy));
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the writing thread. From then on, lines are dropped if the stream stays blocked.
pub(crate) fn start_queueing() {
    HAS_THREAD.get_or_init(|| thread::Builder::new().name("stderr".to_owned()).spawn(write_queued_lines).is_ok());
}

/// Waits until the queued lines are written, for at most `FLUSH_TIMEOUT`. Call this before the process ends.
pub(crate) fn flush() {
    drop(CHANGED.wait_timeout_while(lock(), FLUSH_TIMEOUT, |queue| queue.is_busy));
}

fn write_queued_lines() {
    loop {
        let mut queue = CHANGED.wait_while(lock(), |queue| !queue.is_busy).unwrap_or_else(PoisonError::into_inner);
        let Some(line) = queue.lines.pop_front() else {
            queue.is_busy = false;
            CHANGED.notify_all();
            continue;
        };
        let dropped = mem::take(&mut queue.dropped);
        drop(queue);
        // Write errors are ignored, because there is nowhere to report them.
        if dropped > 0 {
            let _ = writeln!(io::stderr(), "menagerie-run: {dropped} log lines dropped: standard error was blocked");
        }
        let _ = io::stderr().write_all(&line);
    }
}

fn lock() -> MutexGuard<'static, StderrLineQueue> {
    // No code panics while holding this lock.
    QUEUE.lock()
}
