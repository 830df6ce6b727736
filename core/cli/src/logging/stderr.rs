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
use super::partial_line::PartialLineTracker;
use super::rate_limit::count_line;

const QUEUE_CAPACITY_BYTES: usize = 4 << 20;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
const DROPPED_NOTICE: &str = "log lines dropped: standard error was blocked, too slow or not writable";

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
    let mut gap = StderrLogGap::default();
    let write = move |lines: Vec<u8>, dropped: u64| gap.write(&mut io::stderr(), format, &lines, dropped);
    thread::Builder::new().name("menagerie-log".to_owned()).spawn(move || QUEUE.run(write))?;
    IS_QUEUED.store(true, Ordering::Relaxed);
    panic::set_hook(Box::new(log_panic));
    Ok(())
}

/// Counts the log lines that were dropped or could not be written to standard error, and reports their number before
/// the next line.
#[derive(Default)]
struct StderrLogGap {
    lost_lines: u64,
    output: PartialLineTracker,
}

impl StderrLogGap {
    /// Writes `lines`, after a notice if earlier lines are missing. `dropped` is the number that the queue has dropped.
    fn write(&mut self, out: &mut impl Write, format: LogFormat, lines: &[u8], dropped: u64) {
        self.lost_lines += dropped;
        if self.lost_lines > 0 {
            // The notice bypasses `MENAGERIE_LOG`, because the missing lines may belong to the audit log.
            let is_json = format == LogFormat::Json;
            let notice = count_line(is_json, Level::ERROR, module_path!(), DROPPED_NOTICE, self.lost_lines);
            if self.output.write_lines(out, format!("{notice}\n").as_bytes()).is_ok() {
                self.lost_lines = 0;
            }
        }
        self.lost_lines += u64::from(self.output.write_lines(out, lines).is_err());
    }
}

/// Waits until the queued lines are written, for at most `FLUSH_TIMEOUT`.
pub(crate) fn flush() {
    QUEUE.flush(FLUSH_TIMEOUT);
}

/// Replaces the default panic hook, whose message would overtake the queued lines and could block forever.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let backtrace = Some(Backtrace::capture()).filter(|backtrace| backtrace.status() == BacktraceStatus::Captured);
    let backtrace = backtrace.map_or_default(|backtrace| backtrace.to_string());
    let text = format!("thread '{}' {panic}\n{backtrace}", thread::current().name().unwrap_or("<unnamed>"));
    let size = text.len();
    QUEUE.push(text.into_bytes(), size);
    // The process may abort next.
    flush();
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Regression test: lines that did not fit on a full disk, including audit records, were lost without a notice.
    #[test]
    fn lines_lost_to_write_errors_are_counted() {
        let (mut gap, mut full_disk, mut freed_disk) = (StderrLogGap::default(), [0; 3], Vec::new());
        let mut remaining = &mut full_disk[..];
        gap.write(&mut remaining, LogFormat::Json, b"first\n", 0);
        gap.write(&mut remaining, LogFormat::Json, b"second\n", 5);
        gap.write(&mut freed_disk, LogFormat::Json, b"third\n", 0);
        let text = String::from_utf8_lossy(&freed_disk);
        let lines: Vec<&str> = text.lines().collect();
        assert_matches!(lines[..], ["", notice, "third"] if notice.contains(r#""count":7"#), "{text}");
    }
}
