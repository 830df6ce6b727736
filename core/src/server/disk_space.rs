//! Watches the free space under the data directories, so that the disk thread waits for room and does not fail on a full disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::config::ServerConfig;
use super::directories::{disk, version_dir};
use super::metrics::Metrics;
use crate::storage;

/// By default so many bytes stay free, or a twentieth of a file system where that is less.
const DEFAULT_RESERVE: u64 = 64 << 20;
/// How long a measurement is trusted: other programs may write to the same disk.
const MEASUREMENT_TTL: Duration = Duration::from_millis(50);

/// The free space, as the disk thread knows it.
pub(super) struct DiskSpace {
    snapshot_dir: PathBuf,
    log_dir: PathBuf,
    /// `minFreeDiskInKb`, in bytes.
    reserve: Option<u64>,
    /// Bytes that may be written without measuring again, and until when.
    allowance: u64,
    valid_until: Instant,
    metrics: Arc<Metrics>,
}

/// One file system, in bytes.
struct Space<'a> {
    directory: &'a Path,
    free: u64,
    reserve: u64,
}

impl DiskSpace {
    pub(super) fn new(config: &ServerConfig, metrics: Arc<Metrics>) -> Self {
        DiskSpace {
            snapshot_dir: version_dir(&config.data_dir),
            log_dir: version_dir(&config.data_log_dir),
            reserve: config.min_free_disk_kb.map(|kb| kb.saturating_mul(1024)),
            allowance: 0,
            valid_until: Instant::now(),
            metrics,
        }
    }

    /// Whether so many bytes may be written now. Calls `purge` before it first says no, and logs when the answer changes.
    pub(super) fn admit(&mut self, bytes: u64, purge: impl FnOnce()) -> bool {
        if bytes >= self.allowance || Instant::now() >= self.valid_until {
            self.allowance = self.measure_allowance(bytes, purge);
            self.valid_until = Instant::now() + MEASUREMENT_TTL;
        }
        let fits = bytes < self.allowance;
        self.allowance = self.allowance.saturating_sub(bytes);
        fits
    }

    /// Whether a snapshot as large as the last would leave the reserve free. Calls `purge` before it says no.
    pub(super) fn admit_snapshot(&self, purge: impl FnOnce()) -> bool {
        let last = storage::snapshot_files(disk().as_ref(), &self.snapshot_dir).ok().and_then(|mut files| files.pop());
        let bytes = last.and_then(|file| disk().len(&file.path).ok()).unwrap_or(0);
        let fits = || self.measure(&self.snapshot_dir).is_none_or(|space| space.room() > bytes);
        if fits() {
            return true;
        }
        purge();
        let fits = fits();
        if !fits {
            let directory = self.snapshot_dir.display();
            tracing::warn!(%directory, bytes, "no room for a snapshot, so it is skipped; the log still has everything");
        }
        fits
    }

    fn measure_allowance(&self, bytes: u64, purge: impl FnOnce()) -> u64 {
        let was_full = self.metrics.disk_is_full.load(Ordering::Relaxed);
        let mut fullest = self.fullest();
        if !was_full && fullest.as_ref().is_some_and(|space| space.room() <= bytes) {
            purge();
            fullest = self.fullest();
        }
        // It takes more to go on than to stop, or each freed block would bring the member back for a moment.
        let margin = |space: &Space<'_>| if was_full { space.reserve / 4 } else { 0 };
        let allowance = fullest.as_ref().map_or(u64::MAX, |space| space.room().saturating_sub(margin(space)));
        let is_full = allowance <= bytes;
        self.metrics.disk_is_full.store(is_full, Ordering::Relaxed);
        match fullest {
            Some(Space { directory, free, reserve }) if is_full && !was_full => tracing::error!(
                directory = %directory.display(),
                free_kb = free / 1024,
                min_free_kb = reserve / 1024,
                "the disk is almost full: this server writes nothing until you make room, and then goes on by itself"
            ),
            _ if was_full && !is_full => tracing::info!("there is room on the disk again; writing goes on"),
            _ => {}
        }
        allowance
    }

    fn fullest(&self) -> Option<Space<'_>> {
        let directories = [&self.log_dir, &self.snapshot_dir].into_iter();
        directories.filter_map(|directory| self.measure(directory)).min_by_key(Space::room)
    }

    /// `None` when watching is switched off, or the file system does not tell.
    fn measure<'a>(&self, directory: &'a Path) -> Option<Space<'a>> {
        let stat = rustix::fs::statvfs(directory).ok().filter(|stat| stat.f_blocks > 0)?;
        let [free, size] = [stat.f_bavail, stat.f_blocks].map(|blocks| blocks.saturating_mul(stat.f_frsize));
        let reserve = self.reserve.unwrap_or(DEFAULT_RESERVE.min(size / 20));
        (reserve > 0).then_some(Space { directory, free, reserve })
    }
}

impl Space<'_> {
    fn room(&self) -> u64 {
        self.free.saturating_sub(self.reserve)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn writes_wait_while_the_reserve_is_not_free_and_a_purge_is_tried_first() {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(version_dir(home.path())).unwrap();
        let data_dir = home.path().to_owned();
        let config = ServerConfig { data_dir, min_free_disk_kb: Some(u64::MAX), ..ServerConfig::default() };
        let (mut space, mut purges) = (DiskSpace::new(&config, Arc::default()), 0);
        assert!(!space.admit(1, || purges += 1) && !space.admit(0, || purges += 1));
        assert!(!space.admit_snapshot(|| purges += 1));
        assert!(space.metrics.disk_is_full.load(Ordering::Relaxed));

        space.reserve = Some(1);
        assert!(space.admit(1, || purges += 1) && space.admit_snapshot(|| purges += 1));
        assert!(!space.metrics.disk_is_full.load(Ordering::Relaxed));
        assert_eq!(purges, 2);

        assert!(!space.admit(1 << 62, || ()), "more than any disk has");
        space.reserve = Some(0);
        assert!(space.admit(1 << 62, || ()), "switched off");
    }
}
