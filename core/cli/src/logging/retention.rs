//! Deletes the old daily files of the audit log.
//!
//! The appender's own `max_log_files` selects files by prefix, so it would also delete archives and the logs of other
//! members.
#![expect(clippy::disallowed_methods, reason = "the audit log is outside the server's storage")]

use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};
use std::{fs, io};

use jiff::Timestamp;
use tracing_appender::rolling::RollingFileAppender;
use tracing_subscriber::fmt::MakeWriter;

const MILLISECONDS_PER_DAY: i64 = 24 * 60 * 60 * 1000;

/// A daily appender that deletes its old files when it is created, and at the first write of each day in UTC.
pub(super) struct PruningDailyFileAppender {
    appender: RollingFileAppender,
    directory: PathBuf,
    /// The name of the daily files, without the date.
    name: String,
    /// The number of files to keep besides the current day's.
    max_old_files: usize,
    /// The day of the last pruning, counted from the Unix epoch.
    pruned_day: AtomicI64,
}

impl PruningDailyFileAppender {
    pub(super) fn new(appender: RollingFileAppender, directory: PathBuf, name: String, max_old_files: usize) -> Self {
        let rotating =
            PruningDailyFileAppender { appender, directory, name, max_old_files, pruned_day: AtomicI64::new(-1) };
        rotating.prune_if_due();
        rotating
    }

    fn prune_if_due(&self) {
        let now = Timestamp::now();
        let day = now.as_millisecond() / MILLISECONDS_PER_DAY;
        if self.pruned_day.swap(day, Ordering::Relaxed) != day
            && let Err(error) = self.prune(&format!("{}.{}", self.name, now.strftime("%Y-%m-%d")))
        {
            // This runs inside the subscriber, so it must not emit a `tracing` event.
            note!("cannot delete old audit files in {}: {error}; check the permissions", self.directory.display());
        }
    }

    /// Deletes the daily files that are older than the one named `current`, except for the newest `max_old_files`.
    fn prune(&self, current: &str) -> io::Result<()> {
        let names = fs::read_dir(&self.directory)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let mut old: Vec<String> =
            names.filter(|file| is_daily_file(file, &self.name) && file.as_str() < current).collect();
        old.sort_unstable();
        old.iter().rev().skip(self.max_old_files).try_for_each(|file| fs::remove_file(self.directory.join(file)))
    }
}

impl<'a> MakeWriter<'a> for PruningDailyFileAppender {
    type Writer = <RollingFileAppender as MakeWriter<'a>>::Writer;

    fn make_writer(&'a self) -> Self::Writer {
        self.prune_if_due();
        self.appender.make_writer()
    }
}

/// Returns whether the file name `file` is `name` followed by a date, as in `audit.log.2026-01-31`.
pub(super) fn is_daily_file(file: &str, name: &str) -> bool {
    file.strip_prefix(name).is_some_and(|suffix| suffix.replace(|c: char| c.is_ascii_digit(), "0") == ".0000-00-00")
}
