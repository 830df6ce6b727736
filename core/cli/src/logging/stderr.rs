//! Writes log lines to standard error. A server queues them for a dedicated thread, so that it keeps running if nothing
//! reads the stream.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write};
use std::panic::{self, PanicHookInfo};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use menagerie_core::server::LogMessageQueue;
use tracing::Level;

use super::LogFormat;
use super::rate_limit::count_line;

const QUEUE_CAPACITY_BYTES: usize = 4 << 20;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
const DROPPED_NOTICE: &str = "log lines dropped: standard error is blocked or too slow";

static QUEUE: LogMessageQueue<Vec<u8>> = LogMessageQueue::new(QUEUE_CAPACITY_BYTES);
static IS_QUEUED: AtomicBool = AtomicBool::new(false);

/// Standard error, behind the queue once [`start_queue`] has succeeded. Each write must consist of whole lines.
pub(super) struct StderrWriter;

impl Write for StderrWriter {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if IS_QUEUED.load(Ordering::Relaxed) {
            QUEUE.push(lines.to_vec(), lines.len());
        } else {
            io::stderr().write_all(lines)?;
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Sends all further log lines and panic messages through the queue. Call [`flush`] before the process exits.
///
/// # Errors
/// Fails if the writing thread cannot be started. The thread runs until the process exits.
pub(crate) fn start_queue(format: LogFormat) -> io::Result<()> {
    // The notice bypasses `MENAGERIE_LOG`, because the dropped lines may belong to the audit log.
    let write = move |lines: Vec<u8>, dropped: u64| {
        // Write errors are ignored, because there is nowhere to report them.
        if dropped > 0 {
            let notice = count_line(format == LogFormat::Json, Level::ERROR, module_path!(), DROPPED_NOTICE, dropped);
            let _ = writeln!(io::stderr(), "{notice}");
        }
        let _ = io::stderr().write_all(&lines);
    };
    thread::Builder::new().name("menagerie-log".to_owned()).spawn(move || QUEUE.run(write))?;
    IS_QUEUED.store(true, Ordering::Relaxed);
    panic::set_hook(Box::new(log_panic));
    Ok(())
}

/// Waits until the queued lines are written, for at most `FLUSH_TIMEOUT`.
pub(crate) fn flush() {
    QUEUE.flush(FLUSH_TIMEOUT);
}

/// Replaces the default panic hook, whose message would overtake the queued lines and could block forever.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let backtrace = Some(Backtrace::capture()).filter(|backtrace| backtrace.status() == BacktraceStatus::Captured);
    let backtrace = backtrace.map(|backtrace| backtrace.to_string()).unwrap_or_default();
    let text = format!("thread '{}' {panic}\n{backtrace}", thread::current().name().unwrap_or("<unnamed>"));
    let size = text.len();
    QUEUE.push(text.into_bytes(), size);
    // The process may abort next.
    flush();
}
