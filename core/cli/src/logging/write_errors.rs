//! Reports the audit records that could not be written to the audit file. `tracing-subscriber` ignores write errors.

use std::io::{self, Write};
use std::sync::MutexGuard;

use menagerie_core::nonpoison::Mutex;
use tracing::Level;
use tracing_subscriber::fmt::MakeWriter;

use super::LogFormat;
use super::partial_line::PartialLineTracker;
use super::rate_limit::count_line;
use super::stderr::StderrWriter;

/// Wraps the writer of the audit file. Logs the first of consecutive write errors, and the number of lost records once
/// a write succeeds again.
pub(super) struct ErrorReportingAuditFile<M> {
    file: M,
    /// The format of the regular log, which gets the reports.
    log_format: LogFormat,
    state: Mutex<AuditFileWriteState>,
}

#[derive(Default)]
struct AuditFileWriteState {
    /// The number of records lost since the last successful write.
    lost_records: u64,
    output: PartialLineTracker,
}

/// Writes to the audit file. Each write must consist of one whole record.
pub(super) struct AuditFileWriter<'a, W> {
    file: W,
    log_format: LogFormat,
    state: MutexGuard<'a, AuditFileWriteState>,
}

impl<M> ErrorReportingAuditFile<M> {
    pub(super) fn new(file: M, log_format: LogFormat) -> Self {
        ErrorReportingAuditFile { file, log_format, state: Mutex::default() }
    }
}

impl<'a, M: MakeWriter<'a>> MakeWriter<'a> for ErrorReportingAuditFile<M> {
    type Writer = AuditFileWriter<'a, M::Writer>;

    fn make_writer(&'a self) -> Self::Writer {
        let state = self.state.lock();
        AuditFileWriter { file: self.file.make_writer(), log_format: self.log_format, state }
    }
}

impl<W: Write> Write for AuditFileWriter<'_, W> {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        let Some((message, count)) = self.state.append(&mut self.file, record) else { return Ok(record.len()) };
        // This runs inside the subscriber, so it must not emit a `tracing` event.
        let line = count_line(self.log_format == LogFormat::Json, Level::ERROR, module_path!(), &message, count);
        StderrWriter.write_all(format!("{line}\n").as_bytes()).map(|()| record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl AuditFileWriteState {
    /// Writes `record` on a line of its own. If writes have just begun to fail or to succeed again, returns a message
    /// for the log and the number of lost records.
    fn append(&mut self, file: &mut impl Write, record: &[u8]) -> Option<(String, u64)> {
        if let Err(error) = self.output.write_lines(file, record) {
            self.lost_records += 1;
            let message = format!("cannot write to audit.file, so audit records are lost; check its disk: {error}");
            return (self.lost_records == 1).then_some((message, 1));
        }
        let lost = std::mem::take(&mut self.lost_records);
        (lost > 0).then(|| ("audit.file is writable again; audit records were lost".to_owned(), lost))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a full disk lost audit records without a message, and the next record continued a partial line.
    #[test]
    fn lost_records_are_counted_and_the_next_one_starts_a_line() {
        let (mut state, mut disk) = (AuditFileWriteState::default(), [0; 6]);
        let mut free_space = &mut disk[..];
        let counts = ["one\n", "two\n", "three\n"].map(|record| state.append(&mut free_space, record.as_bytes()));
        assert_eq!(counts.map(|report| report.map(|(_, count)| count)), [None, Some(1), None]);

        let mut file = disk.to_vec();
        let counts = ["four\n", "five\n"].map(|record| state.append(&mut file, record.as_bytes()));
        assert_eq!(counts.map(|report| report.map(|(_, count)| count)), [Some(2), None]);
        assert_eq!(file, b"one\ntw\nfour\nfive\n");
    }
}
