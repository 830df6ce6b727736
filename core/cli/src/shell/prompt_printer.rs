//! Prints asynchronous output above the prompt, on a thread of its own.
//!
//! The line editor's printer can block from the end of one prompt until the start of the next. A command may wait for
//! the task that prints watch events, so that task must not call the printer itself.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, MutexGuard, PoisonError};
use std::time::Duration;

use menagerie_core::nonpoison::Mutex;

/// Maximum size of the text that waits for the terminal. Beyond it, events are dropped and counted until the
/// terminal has caught up.
const MAX_PENDING_BYTES: usize = 16 << 20;
/// Maximum time to wait for the terminal when the shell exits.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The owner of the printing thread. Dropping it waits up to `EXIT_TIMEOUT` for the pending text to be printed.
pub(super) struct ShellBackgroundPrinter(Arc<ShellPrintQueue>);

#[derive(Default)]
struct ShellPrintQueue {
    pending: Mutex<ShellPrintQueueState>,
    changed: Condvar,
}

#[derive(Default)]
struct ShellPrintQueueState {
    events: VecDeque<String>,
    /// The total size of `events`.
    bytes: usize,
    dropped_events: u64,
    is_closed: bool,
    /// Whether the queue is closed and the thread has printed all text.
    is_drained: bool,
}

impl ShellBackgroundPrinter {
    /// Starts a thread that calls `print` for each queued event. Events are not merged, because the line editor reads
    /// no keys during a call.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(super) fn start(print: impl FnMut(String) + Send + 'static) -> io::Result<Self> {
        let queue = Arc::new(ShellPrintQueue::default());
        let shared = Arc::clone(&queue);
        // The thread is never joined, because `print` may block forever after the last prompt.
        std::thread::Builder::new().name("prompt-printer".to_owned()).spawn(move || shared.run(print))?;
        Ok(Self(queue))
    }

    /// Returns a function that queues the text of one event. It never waits for the terminal.
    pub(super) fn sender(&self) -> impl Fn(String) + Send + Sync + use<> {
        let queue = Arc::clone(&self.0);
        move |text| {
            let mut pending = queue.lock();
            if pending.bytes < MAX_PENDING_BYTES && pending.dropped_events == 0 {
                pending.bytes += text.len();
                pending.events.push_back(text);
            } else {
                pending.dropped_events += 1;
            }
            queue.changed.notify_all();
        }
    }
}

impl Drop for ShellBackgroundPrinter {
    fn drop(&mut self) {
        let mut pending = self.0.lock();
        pending.is_closed = true;
        self.0.changed.notify_all();
        drop(self.0.changed.wait_timeout_while(pending, EXIT_TIMEOUT, |pending| !pending.is_drained));
    }
}

impl ShellPrintQueue {
    fn run(&self, mut print: impl FnMut(String)) {
        while let Some(text) = self.next() {
            print(text);
        }
        self.lock().is_drained = true;
        self.changed.notify_all();
    }

    /// Waits for the next text to print. Returns `None` once the queue is closed and empty.
    fn next(&self) -> Option<String> {
        let mut pending = self.lock();
        loop {
            if let Some(text) = pending.events.pop_front() {
                pending.bytes -= text.len();
                return Some(text);
            }
            if let dropped @ 1.. = std::mem::take(&mut pending.dropped_events) {
                return Some(format!("the terminal is too slow; events not printed: {dropped}\n"));
            }
            if pending.is_closed {
                return None;
            }
            pending = self.changed.wait(pending).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn lock(&self) -> MutexGuard<'_, ShellPrintQueueState> {
        self.pending.lock()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::sync::mpsc;

    use super::*;

    /// Regression test: `removewatches`, `close` and `quit` waited forever for a task that was blocked in the printer.
    #[test]
    fn blocked_terminal_does_not_block_senders_and_dropped_events_are_counted() {
        let (terminal, printed) = mpsc::channel();
        let (unblock, blocked) = mpsc::channel::<()>();
        let printer = ShellBackgroundPrinter::start(move |text| {
            terminal.send(text).unwrap();
            let _unblocked = blocked.recv();
        });
        let printer = printer.unwrap();
        let send = printer.sender();
        send("first\n".to_owned());
        assert_eq!(printed.recv().unwrap(), "first\n");

        let large = "x".repeat(MAX_PENDING_BYTES);
        for text in ["second\n", &large, "third\n", "fourth\n"] {
            send(text.to_owned());
        }
        drop(unblock);
        drop(printer);
        let rest: String = printed.iter().collect();
        assert_eq!(rest.replacen(&large, "", 1), "second\nthe terminal is too slow; events not printed: 2\n");
    }
}
