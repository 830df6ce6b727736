//! Monitors free space in the data directories, so that the disk thread waits for space instead of failing.

use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::inspect::diagnosis::is_low_on_space;
use crate::server::config::ServerConfig;
use crate::server::config::directories::{disk, version_dir};
use crate::server::telemetry::metrics::ServerMetrics;
use crate::storage;

/// Default number of bytes to keep free. Capped at 5% of the file system.
const DEFAULT_RESERVE: u64 = 64 << 20;
/// Number of inodes to keep free, for the next log file, a snapshot and temporary files.
const RESERVED_INODES: u64 = 16;
/// The share of free space, in percent, below which the alert `MenagerieDiskSpaceLow` fires.
const ALERT_FREE_PERCENT: u64 = 20;
/// How long a free-space measurement stays valid. Other programs may write to the same disk.
pub(super) const MEASUREMENT_TTL: Duration = Duration::from_millis(50);

/// An allowance so large that a snapshot's progress need not be measured to enlarge it.
const AMPLE_ALLOWANCE: u64 = 1 << 30;

type FileSystemStatsFn = fn(&Path) -> Option<[u64; 3]>;

/// Decides whether a log write or a snapshot fits on the disk, from a cached measurement of the free space.
pub(crate) struct DiskSpaceBudget {
    pub(super) probe: FreeDiskSpaceProbe,
    /// Bytes that may be written before measuring again. Expires at `valid_until`.
    allowance: u64,
    valid_until: Instant,
    metrics: Arc<ServerMetrics>,
}

/// Measures the file systems of the data directories.
#[derive(Clone)]
pub(super) struct FreeDiskSpaceProbe {
    pub(super) snapshot_dir: PathBuf,
    pub(super) log_dir: PathBuf,
    /// `minFreeDiskInKb`, in bytes.
    reserve: Option<u64>,
    /// The directories whose reported number of free inodes is ignored.
    without_inode_count: Vec<PathBuf>,
    /// Always `file_system_stats`, except in tests.
    pub(super) stats: FileSystemStatsFn,
    /// The expected size in bytes of the snapshot that is being written, or 0. Logs must leave room for it.
    running_snapshot_bytes: Arc<AtomicU64>,
    /// The inode number of the snapshot that was the newest when the running one started, or 0.
    previous_snapshot_inode: Arc<AtomicU64>,
    /// The size in bytes of the log entries that are waiting for space, or 0.
    pub(super) waiting_bytes: Arc<AtomicU64>,
}

/// The free and reserved space of one file system, in bytes.
pub(super) struct FreeAndReservedSpace<'a> {
    pub(super) directory: &'a Path,
    pub(super) free: u64,
    pub(super) reserve: u64,
    /// The reserve that would apply without `minFreeDiskInKb`. It scales with the size of small file systems.
    pub(super) default_reserve: u64,
    /// The number of free inodes, or `u64::MAX` if the file system has no such limit.
    free_inodes: u64,
}

/// Keeps the log from using the space that the running snapshot needs, until dropped. At most one may exist at a time.
pub(crate) struct SnapshotSpaceReservation(Arc<AtomicU64>);

impl SnapshotSpaceReservation {
    pub(super) fn resize(&self, bytes: u64) {
        self.0.store(bytes, Ordering::Relaxed);
    }
}

impl Drop for SnapshotSpaceReservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl DiskSpaceBudget {
    pub(crate) fn new(config: &ServerConfig, metrics: Arc<ServerMetrics>) -> Self {
        let probe = FreeDiskSpaceProbe::new(config);
        probe.publish(&metrics);
        DiskSpaceBudget { probe, allowance: 0, valid_until: Instant::now(), metrics }
    }

    /// Returns whether `bytes` fit on the log's file system if the log may use the reserve (`minFreeDiskInKb`) too.
    /// Only an eighth of the default reserve, and of the reserved inodes, must stay free.
    pub(super) fn fits_in_reserve(&self, bytes: u64) -> bool {
        self.fits_in_reserve_of(&self.probe.log_dir, bytes)
    }

    /// Returns whether both file systems have enough space and inodes to move the old files aside for a snapshot.
    pub(super) fn can_install_snapshot(&self) -> bool {
        self.fits_in_reserve(0) && self.fits_in_reserve_of(&self.probe.snapshot_dir, 0)
    }

    fn fits_in_reserve_of(&self, directory: &Path, bytes: u64) -> bool {
        self.probe.measure(directory).is_none_or(|space| {
            space.free > bytes + space.default_reserve / 8 && space.free_inodes > RESERVED_INODES / 8
        })
    }

    /// Returns whether `bytes` may be written now, and subtracts them from the allowance. Calls `purge` before the
    /// first refusal, and logs each change between full and not full.
    pub(crate) fn admit(&mut self, bytes: u64, purge: impl FnOnce()) -> bool {
        if bytes >= self.allowance || Instant::now() >= self.valid_until {
            self.allowance = self.measure_allowance(bytes, purge);
            self.valid_until = Instant::now() + MEASUREMENT_TTL;
        }
        let fits = bytes < self.allowance;
        self.probe.waiting_bytes.store(if fits { 0 } else { bytes }, Ordering::Relaxed);
        self.consume(bytes);
        fits
    }

    /// Returns the number of bytes that may be written without calling [`DiskSpaceBudget::admit`]. Never purges.
    pub(super) fn inline_allowance(&mut self) -> u64 {
        if self.metrics.disk_is_full.load(Ordering::Relaxed) {
            return 0;
        }
        if Instant::now() >= self.valid_until {
            self.allowance = self.fullest(false).map_or(u64::MAX, |space| space.allowance(false));
            self.valid_until = Instant::now() + MEASUREMENT_TTL;
        }
        self.allowance
    }

    /// Measures how many bytes may be logged after [`DiskSpaceBudget::admit`] has refused a larger write.
    pub(super) fn allowance_while_paused(&self) -> u64 {
        self.fullest(true).map_or(u64::MAX, |space| space.allowance(true))
    }

    /// Subtracts `bytes` from the number of bytes that may be written before free space is measured again.
    pub(super) fn consume(&mut self, bytes: u64) {
        self.allowance = self.allowance.saturating_sub(bytes);
    }

    /// Reserves space for a snapshot, or returns `None` if it does not fit above `minFreeDiskInKb`. Estimates its size
    /// as that of the previous one, clamped to `expected_bytes`. Calls `purge` before refusing.
    pub(crate) fn admit_snapshot(
        &mut self,
        expected_bytes: RangeInclusive<u64>,
        purge: impl FnOnce(),
    ) -> Option<SnapshotSpaceReservation> {
        let snapshot_dir = &self.probe.snapshot_dir;
        let last_bytes = self.probe.newest_snapshot().map_or(0, |file| file.len());
        let bytes = last_bytes.clamp(*expected_bytes.start(), *expected_bytes.end());
        let fits = || self.probe.measure(snapshot_dir).is_none_or(|space| space.usable() > bytes);
        if !fits() {
            purge();
            if !fits() {
                let directory = snapshot_dir.display();
                tracing::warn!(%directory, bytes, "not enough disk space; skipping snapshot and keeping the logs");
                return None;
            }
        }
        Some(self.reserve_for_snapshot(bytes))
    }

    /// Reserves `bytes` for the snapshot that is about to be written.
    pub(super) fn reserve_for_snapshot(&mut self, bytes: u64) -> SnapshotSpaceReservation {
        self.consume(bytes);
        self.probe.previous_snapshot_inode.store(self.probe.newest_snapshot_inode(), Ordering::Relaxed);
        self.probe.running_snapshot_bytes.store(bytes, Ordering::Relaxed);
        SnapshotSpaceReservation(Arc::clone(&self.probe.running_snapshot_bytes))
    }

    fn measure_allowance(&self, bytes: u64, purge: impl FnOnce()) -> u64 {
        let was_full = self.metrics.disk_is_full.load(Ordering::Relaxed);
        let mut fullest = self.fullest(was_full);
        if !was_full && fullest.as_ref().is_some_and(|space| space.allowance(was_full) <= bytes) {
            purge();
            fullest = self.fullest(was_full);
        }
        let allowance = fullest.as_ref().map_or(u64::MAX, |space| space.allowance(was_full));
        let is_full = allowance <= bytes;
        self.metrics.disk_is_full.store(is_full, Ordering::Relaxed);
        match fullest {
            Some(FreeAndReservedSpace { directory, free, reserve, free_inodes, .. }) if is_full && !was_full => {
                tracing::error!(
                    directory = %directory.display(),
                    free_kb = free / 1024,
                    min_free_kb = reserve / 1024,
                    out_of_inodes = free_inodes < RESERVED_INODES,
                    "the disk is almost full: writes are paused and resume automatically once space is freed"
                );
            }
            _ if was_full && !is_full => tracing::info!("disk space is available again; resuming writes"),
            _ => {}
        }
        allowance
    }

    fn fullest(&self, was_full: bool) -> Option<FreeAndReservedSpace<'_>> {
        self.probe.publish(&self.metrics);
        let FreeDiskSpaceProbe { snapshot_dir, log_dir, running_snapshot_bytes, .. } = &self.probe;
        let mut snapshots = self.probe.measure(snapshot_dir);
        if let (Some(space), expected @ 1..) = (&mut snapshots, running_snapshot_bytes.load(Ordering::Relaxed)) {
            // Measuring the snapshot's progress lists its directory, which delays the log if there are many files.
            let is_ample = space.allowance(was_full) > expected.saturating_add(AMPLE_ALLOWANCE);
            let unwritten = if is_ample { expected } else { self.probe.unwritten_snapshot_bytes(expected) };
            space.free = space.free.saturating_sub(unwritten);
        }
        self.probe.measure(log_dir).into_iter().chain(snapshots).min_by_key(|space| space.allowance(was_full))
    }
}

impl FreeDiskSpaceProbe {
    pub(super) fn new(config: &ServerConfig) -> Self {
        Self::with_stats(config, file_system_stats)
    }

    fn with_stats(config: &ServerConfig, stats: FileSystemStatsFn) -> Self {
        let (snapshot_dir, log_dir) = (version_dir(&config.data_dir), version_dir(&config.data_log_dir));
        let mut without_inode_count = vec![snapshot_dir.clone(), log_dir.clone()];
        without_inode_count.retain(|directory| lacks_inode_count(directory, stats));
        FreeDiskSpaceProbe {
            snapshot_dir,
            log_dir,
            without_inode_count,
            stats,
            reserve: config.min_free_disk_kb.map(|kb| kb.saturating_mul(1024)),
            running_snapshot_bytes: Arc::default(),
            previous_snapshot_inode: Arc::default(),
            waiting_bytes: Arc::default(),
        }
    }

    /// Measures the file system of `directory`. Returns `None` if the check is disabled or no size is reported.
    pub(super) fn measure<'a>(&self, directory: &'a Path) -> Option<FreeAndReservedSpace<'a>> {
        let [free, size, free_inodes] = (self.stats)(directory)?;
        let is_ignored = self.without_inode_count.iter().any(|ignored| ignored.as_path() == directory);
        let free_inodes = if is_ignored { u64::MAX } else { free_inodes };
        let default_reserve = DEFAULT_RESERVE.min(size / 20);
        let reserve = self.reserve.unwrap_or(default_reserve);
        (reserve > 0).then_some(FreeAndReservedSpace { directory, free, reserve, default_reserve, free_inodes })
    }

    /// Returns how many of the `expected` bytes the running snapshot has yet to write, or 0 if it has been renamed.
    fn unwritten_snapshot_bytes(&self, expected: u64) -> u64 {
        let written = file_sizes(&self.snapshot_dir, "tmp.snapshot.").sum();
        // Check for the rename after measuring `written`: in the opposite order, a rename in between would make the
        // whole snapshot count as unwritten.
        let is_renamed = self.newest_snapshot_inode() != self.previous_snapshot_inode.load(Ordering::Relaxed);
        if is_renamed { 0 } else { expected.saturating_sub(written) }
    }

    fn newest_snapshot(&self) -> Option<std::fs::Metadata> {
        let newest = storage::snapshot_files(disk().as_ref(), &self.snapshot_dir).ok()?.pop()?;
        std::fs::metadata(newest.path).ok()
    }

    fn newest_snapshot_inode(&self) -> u64 {
        self.newest_snapshot().map_or(0, |file| file.ino())
    }

    /// Updates the metrics of free space, even if the check is disabled.
    fn publish(&self, metrics: &ServerMetrics) {
        let spaces = [&self.snapshot_dir, &self.log_dir].into_iter().filter_map(|dir| (self.stats)(dir));
        // Prefer a file system that should raise the finding or the alert, so that a smaller but emptier one does not
        // hide it.
        let urgency =
            |&[free, size, _]: &[u64; 3]| (!is_low_on_space(free, size), free >= size / 100 * ALERT_FREE_PERCENT, free);
        let [free, size, _] = spaces.min_by_key(urgency).unwrap_or_default();
        metrics.disk_free_bytes.store(free, Ordering::Relaxed);
        metrics.disk_total_bytes.store(size, Ordering::Relaxed);
    }
}

/// Returns whether `bytes` of a backup fit in `dataDir`. A backup may use most of the reserve, so that it can also be
/// taken while writes are paused.
#[cfg(feature = "admin")]
pub(crate) fn backup_fits(config: &ServerConfig, bytes: u64) -> bool {
    let probe = FreeDiskSpaceProbe::new(config);
    probe.measure(&probe.snapshot_dir).is_none_or(|space| space.snapshot_fits(bytes))
}

/// Returns the free bytes, the total bytes and the free inodes of the file system of `directory`.
fn file_system_stats(directory: &Path) -> Option<[u64; 3]> {
    let stat = rustix::fs::statvfs(directory).ok().filter(|stat| stat.f_blocks > 0)?;
    let [free, size] = [stat.f_bavail, stat.f_blocks].map(|blocks| blocks.saturating_mul(stat.f_frsize));
    // A file system without an inode limit, such as Btrfs, reports a total of 0.
    Some([free, size, if stat.f_files == 0 { u64::MAX } else { stat.f_favail }])
}

/// Returns whether a file can be created in `directory` although its file system reports no free inodes. Some file
/// systems allocate inodes on demand, and always report 0.
fn lacks_inode_count(directory: &Path, stats: FileSystemStatsFn) -> bool {
    if !matches!(stats(directory), Some([_, _, 0])) {
        return false;
    }
    let probe = directory.join("tmp.writable");
    let is_created = disk().create(&probe).is_ok();
    // A leftover is removed at the next start.
    let _ = disk().remove(&probe);
    is_created
}

/// Returns the disk space in bytes of the file at `path`, or 0 if it is gone. The preallocated part of a log takes no
/// space.
pub(super) fn allocated_bytes(path: &Path) -> u64 {
    std::fs::symlink_metadata(path).map_or(0, |metadata| metadata.blocks() * 512)
}

/// Returns the disk space in bytes of each file in `directory` whose name starts with `prefix`.
pub(super) fn file_sizes(directory: &Path, prefix: &str) -> impl Iterator<Item = u64> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let matching = entries.filter(move |entry| entry.file_name().to_string_lossy().starts_with(prefix));
    matching.map(|entry| allocated_bytes(&entry.path()))
}

impl FreeAndReservedSpace<'_> {
    pub(super) fn usable(&self) -> u64 {
        self.free.saturating_sub(self.reserve)
    }

    /// Returns whether a snapshot of `bytes` fits if it may use most of the reserve.
    pub(super) fn snapshot_fits(&self, bytes: u64) -> bool {
        self.free > bytes + self.default_reserve / 4
    }

    /// Returns the number of bytes that may be logged, which is 0 if too few inodes are free.
    fn allowance(&self, was_full: bool) -> u64 {
        let with_margin = |reserve: u64| reserve.saturating_add(resume_margin(reserve, was_full));
        if self.free_inodes < with_margin(RESERVED_INODES) {
            0
        } else {
            self.free.saturating_sub(with_margin(self.reserve))
        }
    }
}

/// Returns how much must be free above `reserve` for paused writes to resume, or 0 if they are not paused. This
/// hysteresis keeps the member from flapping with each freed block.
pub(super) fn resume_margin(reserve: u64, is_paused: bool) -> u64 {
    if is_paused { reserve / 4 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a budget for a server in `home`, on a file system that reports `stats`.
    fn budget(home: &Path, stats: FileSystemStatsFn) -> DiskSpaceBudget {
        let probe = FreeDiskSpaceProbe::with_stats(&ServerConfig::for_tests(home), stats);
        DiskSpaceBudget { probe, allowance: 0, valid_until: Instant::now(), metrics: Arc::default() }
    }

    /// Returns a new data directory and its `version-2` subdirectory.
    fn data_dir() -> (tempfile::TempDir, PathBuf) {
        let home = tempfile::tempdir().unwrap();
        let directory = version_dir(home.path());
        std::fs::create_dir(&directory).unwrap();
        (home, directory)
    }

    #[test]
    fn zero_free_inodes_are_ignored_only_if_a_file_can_be_created() {
        let home = tempfile::tempdir().unwrap();
        let admits = || budget(home.path(), |_| Some([1 << 40, 1 << 40, 0])).admit(1, || ());
        assert!(!admits(), "no file can be created without the directory");
        std::fs::create_dir(version_dir(home.path())).unwrap();
        assert!(admits());
        assert_eq!(std::fs::read_dir(version_dir(home.path())).unwrap().count(), 0);
    }

    /// Regression test: log entries that a snapshot waited for were written even without a free inode, so the server
    /// exited if they needed a new log file.
    #[test]
    fn reserve_is_not_used_without_free_inodes() {
        let home = tempfile::tempdir().unwrap();
        assert!(budget(home.path(), |_| Some([1 << 40, 1 << 40, 8])).fits_in_reserve(1));
        assert!(!budget(home.path(), |_| Some([1 << 40, 1 << 40, 0])).fits_in_reserve(1));
    }

    /// Regression test: a small log disk with 19 % free hid a data disk with less than 1 % free from the report.
    #[test]
    fn file_system_that_is_low_on_space_is_published() {
        let config = ServerConfig { data_log_dir: "/log".into(), ..ServerConfig::for_tests(Path::new("/data")) };
        let stats =
            |dir: &Path| Some(if dir.starts_with("/log") { [3 << 30, 16 << 30, 99] } else { [4 << 30, 500 << 30, 99] });
        let metrics = ServerMetrics::default();
        FreeDiskSpaceProbe::with_stats(&config, stats).publish(&metrics);
        assert_eq!(metrics.disk_space(), Some((4 << 30, 500 << 30)));
    }

    #[test]
    fn low_disk_space_triggers_a_purge_and_blocks_writes() {
        let (home, _) = data_dir();
        let config = ServerConfig { min_free_disk_kb: Some(u64::MAX), ..ServerConfig::for_tests(home.path()) };
        let (mut space, mut purges) = (DiskSpaceBudget::new(&config, Arc::default()), 0);
        assert!(!space.admit(1, || purges += 1) && !space.admit(0, || purges += 1));
        assert!(space.admit_snapshot(0..=0, || purges += 1).is_none());
        assert!(space.metrics.disk_is_full.load(Ordering::Relaxed));

        space.probe.reserve = Some(1);
        assert!(space.admit(1, || purges += 1) && space.admit_snapshot(0..=0, || purges += 1).is_some());
        assert!(!space.metrics.disk_is_full.load(Ordering::Relaxed));
        assert_eq!(purges, 2);

        assert!(!space.admit(1 << 62, || ()), "larger than any disk");
        space.probe.reserve = Some(0);
        assert!(space.admit(1 << 62, || ()), "a reserve of 0 disables the check");
    }

    /// Regression test: with a large reserve, purging stopped before there was enough space to resume writes.
    #[test]
    fn paused_server_frees_space_until_it_can_resume() {
        use crate::server::disk::{purge::PurgeSchedule, reclaim::DiskSpaceReclaimer, snapshotter::Snapshotter};
        let (home, directory) = data_dir();
        // The log must occupy disk blocks even on a file system that compresses data or allocates it late.
        let mut log = disk().create(&directory.join("log.1")).unwrap();
        let mut entries = vec![0; 17 << 20];
        fastrand::fill(&mut entries);
        log.write_all(&entries).unwrap();
        log.sync_data().unwrap();
        let mut space = budget(home.path(), |_| Some([11 << 30, 1 << 40, 1 << 20]));
        space.probe.reserve = Some(10 << 30);
        space.metrics.disk_is_full.store(true, Ordering::Relaxed);
        assert!(!space.admit(1, || ()));
        let (config, shared) = (ServerConfig::default(), Arc::new(crate::replica::SharedReplicaState::for_tests()));
        let purge = Some(PurgeSchedule { delay: Duration::MAX, interval: Duration::MAX });
        let snapshotter = Snapshotter::new(&config, purge, Arc::clone(&shared), Arc::clone(&space.metrics));
        assert!(DiskSpaceReclaimer::new(&config, &space, &shared, &space.metrics).is_due(&snapshotter));
    }

    /// Regression test: disk space stayed reserved for a snapshot that was complete and renamed, until the directory's
    /// fsync ended. Writes paused although there was space, and could stay paused, because resuming needs extra space.
    #[test]
    fn renamed_snapshot_needs_no_more_space() {
        let (home, directory) = data_dir();
        // The last snapshot replaces one with the same zxid.
        for name in ["snapshot.1", "snapshot.2", "snapshot.2"] {
            let mut space = budget(home.path(), |_| Some([5_000, 20_000, 100]));
            let _reservation = space.admit_snapshot(3_000..=3_000, || ()).unwrap();
            assert!(!space.admit(2_000, || ()));
            let temporary = directory.join(format!("tmp.{name}"));
            std::fs::write(&temporary, [1; 3_000]).unwrap();
            std::fs::rename(temporary, directory.join(name)).unwrap();
            assert!(space.admit(2_000, || ()), "{name}");
        }
    }

    /// Regression test: during each snapshot, the log writer listed the data directory twice every 50 ms.
    #[test]
    fn snapshot_progress_is_measured_only_if_space_is_short() {
        let stats: [FileSystemStatsFn; 2] = [|_| Some([1 << 30, 1 << 40, 100]), |_| Some([1 << 40, 1 << 40, 100])];
        let notices_progress = stats.map(|stats| {
            let (home, directory) = data_dir();
            let mut space = budget(home.path(), stats);
            let _reservation = space.reserve_for_snapshot(3_000);
            let free = || space.fullest(false).unwrap().free;
            let before = free();
            std::fs::write(directory.join("snapshot.1"), [1; 3_000]).unwrap();
            free() > before
        });
        assert_eq!(notices_progress, [true, false]);
    }

    /// Regression test: a snapshot was assumed to be as large as the previous one. If that size did not fit on the
    /// disk, no snapshot was written any more, even after the tree had shrunk enough to fit.
    #[test]
    fn snapshot_of_a_shrunken_tree_is_admitted() {
        let (home, directory) = data_dir();
        std::fs::write(directory.join("snapshot.1"), [1; 5_000]).unwrap();
        let mut space = budget(home.path(), |_| Some([5_000, 20_000, 100]));
        assert!(space.admit_snapshot(3_000..=6_000, || ()).is_none());
        assert!(space.admit_snapshot(1_000..=2_000, || ()).is_some());
    }
}
