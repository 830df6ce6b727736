//! Determines when old snapshots and logs are purged, and how many snapshots a purge keeps.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::nonpoison::Mutex;
use crate::server::config::directories::disk;
use crate::server::config::{PurgeInterval, ServerConfig};
use crate::storage::snapshot::{self, appears_complete};
use crate::storage::{self, SnapshotFile};

const HOUR: Duration = Duration::from_hours(1);

/// The schedule for purging old snapshots and logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PurgeSchedule {
    /// Time from startup to the first purge.
    pub(crate) delay: Duration,
    pub(crate) interval: Duration,
}

/// Tracks the damaged snapshots that [`storage::purge`] counts as complete: the ones that recovery skipped, and
/// truncated compressed ones, which ZooKeeper leaves behind if it stops while writing. Checking a compressed snapshot
/// reads the whole file, so the result is cached.
pub(super) struct SnapshotIntegrityChecker {
    max_entry_bytes: usize,
    /// Whether a file is intact, by its path and its length in bytes.
    results: Mutex<BTreeMap<(PathBuf, u64), bool>>,
}

impl SnapshotIntegrityChecker {
    pub(super) fn new(config: &ServerConfig) -> Self {
        SnapshotIntegrityChecker { max_entry_bytes: config.max_entry_bytes(), results: Mutex::default() }
    }

    /// Records a snapshot that this server has just written, so that it is never read for a check.
    pub(super) fn mark_intact(&self, path: PathBuf, bytes: u64) {
        self.results.lock().insert((path, bytes), true);
    }

    /// Records a snapshot that recovery found corrupt. Blocks on file I/O.
    pub(super) fn mark_corrupt(&self, path: PathBuf) {
        if let Ok(bytes) = disk().len(&path) {
            self.results.lock().insert((path, bytes), false);
        }
    }

    /// Returns the count with which [`storage::purge`] keeps `wanted` usable snapshots in `dir`. Blocks on file I/O.
    /// Unless `may_read` is set, a compressed snapshot without a cached result counts as unusable.
    pub(super) fn retain_count(&self, dir: &Path, wanted: usize, may_read: bool) -> Result<usize, storage::Error> {
        let disk = disk();
        self.results.lock().retain(|(path, _), _| disk.len(path).is_ok());
        let files = storage::snapshot_files(disk.as_ref(), dir)?;
        if files.len() <= wanted {
            return Ok(wanted);
        }
        let (mut usable, mut damaged) = (0, 0);
        for file in files.iter().rev() {
            if usable < wanted && appears_complete(disk.as_ref(), file)? {
                if self.is_intact(file, may_read)? {
                    usable += 1;
                } else {
                    damaged += 1;
                }
            }
        }
        Ok(wanted + damaged)
    }

    fn is_intact(&self, file: &SnapshotFile, may_read: bool) -> Result<bool, storage::Error> {
        let key = (file.path.clone(), disk().len(&file.path).map_err(storage::Error::io("read", &file.path))?);
        if let Some(is_intact) = self.results.lock().get(&key) {
            return Ok(*is_intact);
        }
        if file.compression.is_none() {
            return Ok(true);
        }
        if !may_read {
            return Ok(false);
        }
        let read = snapshot::verify(disk().as_ref(), file, self.max_entry_bytes);
        if let Err(error) = &read {
            tracing::warn!(%error, "cannot read a snapshot; it does not count towards autopurge.snapRetainCount");
        }
        // An I/O error may be transient.
        if read.as_ref().err().is_none_or(storage::Error::is_corruption) {
            self.results.lock().insert(key, read.is_ok());
        }
        Ok(read.is_ok())
    }
}

/// Returns the purge schedule, or `None` if purging is off. Blocks on file I/O.
///
/// `is_new` means that the server found no data. A marker file then enables default purging for later starts too.
pub(crate) fn schedule(config: &ServerConfig, is_new: bool) -> Option<PurgeSchedule> {
    // Mark a new directory even if an interval is set, because the operator may remove that setting later.
    let is_default = config.autopurge_purge_interval == PurgeInterval::Default;
    let is_marked = (is_new || is_default) && initialized_by_menagerie(config, is_new);
    match config.autopurge_purge_interval {
        PurgeInterval::Every(interval) => Some(PurgeSchedule { delay: Duration::ZERO, interval }),
        PurgeInterval::Default if is_marked => {
            tracing::info!(
                "old snapshots and logs are purged every hour, and the newest {} snapshots kept; \
                 autopurge.purgeInterval=0 keeps all",
                config.autopurge_snap_retain_count
            );
            // Delay the first purge so that an operator can inspect the files after a crash.
            Some(PurgeSchedule { delay: HOUR, interval: HOUR })
        }
        PurgeInterval::Default | PurgeInterval::Never => {
            tracing::info!(
                "old snapshots and logs are kept for ever; autopurge.purgeInterval=24 removes them once a day"
            );
            None
        }
    }
}

fn initialized_by_menagerie(config: &ServerConfig, is_new: bool) -> bool {
    let marked = if is_new {
        storage::write_autopurge_marker(disk().as_ref(), &config.data_dir).map(|()| true)
    } else {
        storage::has_autopurge_marker(disk().as_ref(), &config.data_dir)
    };
    marked.unwrap_or_else(|error| {
        tracing::warn!(
            %error,
            "cannot access the file `autopurge` in dataDir, which enables purging by default; old snapshots and logs \
             will not be purged unless autopurge.purgeInterval is set"
        );
        false
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_purging_applies_only_to_new_directories() {
        let directory = tempfile::tempdir().unwrap();
        let mut config = ServerConfig { data_dir: directory.path().to_owned(), ..ServerConfig::default() };
        let hourly = Some(PurgeSchedule { delay: HOUR, interval: HOUR });
        assert_eq!(schedule(&config, false), None);
        assert_eq!(schedule(&config, true), hourly);
        assert_eq!(schedule(&config, false), hourly);
        config.autopurge_purge_interval = PurgeInterval::Never;
        assert_eq!([schedule(&config, false), schedule(&config, true)], [None, None]);
    }

    /// Regression test: a new directory got no marker if an interval was set, so removing that setting ended purging.
    #[test]
    fn default_purging_applies_after_an_explicit_interval_is_removed() {
        let directory = tempfile::tempdir().unwrap();
        let config = ServerConfig { data_dir: directory.path().to_owned(), ..ServerConfig::default() };
        schedule(&ServerConfig { autopurge_purge_interval: PurgeInterval::Every(24 * HOUR), ..config.clone() }, true);
        assert_eq!(schedule(&config, false), Some(PurgeSchedule { delay: HOUR, interval: HOUR }));
    }
}
