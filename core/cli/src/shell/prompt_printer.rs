//! Prints asynchronous output above the prompt, on a thread of its own.
//!
//! The line editor's printer can block from the end of one prompt until the start of the next. A command may wait for
//! the task that prints watch events, so that task must not call the printer itself.

use std::fmt::Write as _;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Maximum size of the text that waits for the terminal. Further events are dropped and counted.
const MAX_PENDING_BYTES: usize = 16 << 20;
/// Maximum time to wait for the terminal when the shell exits.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The owner of the printing thread. Dropping it waits up to `EXIT_TIMEOUT` for the pending text to be printed.
pub(super) struct PromptPrinter(Arc<PrintQueue>);

#[derive(Default)]
struct PrintQueue {
    pending: Mutex<PendingText>,
    changed: Condvar,
}

#[derive(Default)]
struct PendingText {
    text: String,
    dropped_events: u64,
    is_closed: bool,
    /// Whether the queue is closed and the thread has printed all text.
    is_drained: bool,
}

impl PromptPrinter {
    /// Starts a thread that passes the queued text to `print`.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub(super) fn start(print: impl FnMut(String) + Send + 'static) -> io::Result<Self> {
        let queue = Arc::new(PrintQueue::default());
        let shared = Arc::clone(&queue);
        // The thread is never joined, because `print` may block forever after the last prompt.
        std::thread::Builder::new().name("prompt-printer".to_owned()).spawn(move || shared.run(print))?;
        Ok(Self(queue))
    }

    /// Returns a function that queues the text of one event. It never waits for the terminal.
    pub(super) fn sender(&self) -> impl Fn(&str) + Send + Sync + use<> {
        let queue = Arc::clone(&self.0);
        move |text| {
            let mut pending = queue.lock();
            if pending.text.len() < MAX_PENDING_BYTES {
                pending.text.push_str(text);
            } else {
                pending.dropped_events += 1;
            }
            queue.changed.notify_all();
        }
    }
}

impl Drop for PromptPrinter {
    fn drop(&mut self) {
        let mut pending = self.0.lock();
        pending.is_closed = true;
        self.0.changed.notify_all();
        drop(self.0.changed.wait_timeout_while(pending, EXIT_TIMEOUT, |pending| !pending.is_drained));
    }
}

impl PrintQueue {
    fn run(&self, mut print: impl FnMut(String)) {
        loop {
            let waited = self.changed.wait_while(self.lock(), |pending| pending.text.is_empty() && !pending.is_closed);
            let mut pending = waited.unwrap_or_else(PoisonError::into_inner);
            if pending.text.is_empty() {
                pending.is_drained = true;
                self.changed.notify_all();
                return;
            }
            let (mut text, dropped) = (std::mem::take(&mut pending.text), std::mem::take(&mut pending.dropped_events));
            drop(pending);
            if dropped > 0 {
                let _ = writeln!(text, "the terminal is too slow; events not printed: {dropped}");
            }
            print(text);
        }
    }

    fn lock(&self) -> MutexGuard<'_, PendingText> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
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
        let printer = PromptPrinter::start(move |text| {
            terminal.send(text).unwrap();
            let _unblocked = blocked.recv();
        });
        let printer = printer.unwrap();
        let send = printer.sender();
        send("first\n");
        assert_eq!(printed.recv().unwrap(), "first\n");

        let large = "x".repeat(MAX_PENDING_BYTES);
        for text in ["second\n", &large, "third\n", "fourth\n"] {
            send(text);
        }
        drop(unblock);
        drop(printer);
        let rest: String = printed.iter().collect();
        assert_eq!(rest.replacen(&large, "", 1), "second\nthe terminal is too slow; events not printed: 2\n");
    }
}
