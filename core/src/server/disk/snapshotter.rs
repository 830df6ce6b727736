//! Writes snapshots in the background, one at a time, and purges old snapshots and logs. Background snapshots are paced
//! to leave most CPU and disk time to clients.

use std::mem::DropGuard;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::missing::MissingDataFileMonitorState;
use super::purge::{PurgeSchedule, SnapshotIntegrityChecker};
use crate::nonpoison::Mutex;
use crate::replica::{SharedReplicaState, TreeIntegrityStatus};
use crate::server::ServerConfig;
use crate::server::config::directories::{disk, version_dir};
use crate::server::telemetry::metrics::ServerMetrics;
use crate::state::tree::{DataTree, SnapshotCursor};
use crate::storage;
use crate::storage::snapshot::{self, SnapshotWriteOptions};
use crate::wire::Zxid;

/// Bytes that a snapshot stores for each znode besides its path and data: two lengths, the ACL key and the stat.
const ZNODE_OVERHEAD_BYTES: u64 = 76;
/// The delay after the first failed snapshot.
const MIN_BACKOFF: Duration = Duration::from_millis(250);
/// The longest delay between two attempts to write a snapshot.
const MAX_BACKOFF: Duration = Duration::from_mins(1);

/// Writes snapshots of the shared tree.
pub(crate) struct Snapshotter {
    pub(crate) missing: Arc<MissingDataFileMonitorState>,
    shared: Arc<SharedReplicaState>,
    metrics: Arc<ServerMetrics>,
    snapshot_dir: PathBuf,
    log_dir: PathBuf,
    retain: usize,
    checker: SnapshotIntegrityChecker,
    options: SnapshotWriteOptions,
    purge: Option<PurgeSchedule>,
    busy: AtomicBool,
    /// Number of calls to [`Snapshotter::mark_unsaved`]. A successful snapshot that began after the last one resets it.
    unsaved_changes: AtomicUsize,
    /// Number of pending state reloads. No snapshot starts while this is nonzero.
    pending_reloads: AtomicUsize,
    /// The zxid after which some learner has not been sent the log yet, or `i64::MAX`.
    sent_to_learners: AtomicI64,
    /// Held while files are purged, truncated or replaced. The value changes whenever that may have happened.
    files: Mutex<u64>,
    writing: Mutex<Option<JoinHandle<()>>>,
    log: Mutex<DurableLogProgress>,
    log_changed: Condvar,
    /// Notified when a thread starts waiting for the snapshot. Separate from `log_changed`, which fsyncs trigger.
    awaited: Condvar,
    /// Dropping this sender stops the purge thread.
    stop_purging: Mutex<Option<mpsc::Sender<()>>>,
}

/// The transaction log's progress, as seen by the snapshot thread.
#[derive(Default)]
struct DurableLogProgress {
    /// The last durable zxid.
    last: Zxid,
    /// Whether a thread is waiting for the snapshot to finish. That thread may be the disk thread, which stalls the
    /// log.
    is_awaited: bool,
    /// Whether the disk thread has finished writing, so that `last` no longer advances.
    is_closed: bool,
    /// The last zxid that the snapshot may contain, while it is written and only waits for the log to catch up.
    snapshot_end: Option<Zxid>,
    /// The number of threads, other than the snapshot thread, that wait for a zxid to become durable.
    other_waiters: usize,
}

impl Snapshotter {
    pub(crate) fn new(
        config: &ServerConfig,
        purge: Option<PurgeSchedule>,
        shared: Arc<SharedReplicaState>,
        metrics: Arc<ServerMetrics>,
    ) -> Self {
        let last = shared.tree().last_zxid();
        let log = Mutex::new(DurableLogProgress { last, ..DurableLogProgress::default() });
        Snapshotter {
            missing: Arc::default(),
            shared,
            metrics,
            snapshot_dir: version_dir(&config.data_dir),
            log_dir: version_dir(&config.data_log_dir),
            retain: config.autopurge_snap_retain_count as usize,
            checker: SnapshotIntegrityChecker::new(config),
            options: SnapshotWriteOptions {
                digest: config.digest_enabled,
                last_zxid: config.serialize_last_zxid,
                compression: config.snapshot_compression,
                ..SnapshotWriteOptions::default()
            },
            purge,
            busy: AtomicBool::new(false),
            unsaved_changes: AtomicUsize::new(0),
            pending_reloads: AtomicUsize::new(0),
            sent_to_learners: AtomicI64::new(i64::MAX),
            files: Mutex::new(0),
            writing: Mutex::new(None),
            log,
            log_changed: Condvar::new(),
            awaited: Condvar::new(),
            stop_purging: Mutex::new(None),
        }
    }

    /// Starts a background snapshot, unless one is already in progress, a state reload is pending, or the tree is still
    /// ahead of the applied transactions after loading a fuzzy snapshot. Holds `reservation` until the snapshot ends.
    pub(crate) fn start(self: &Arc<Self>, reservation: impl Send + 'static) {
        self.start_job(move |snapshotter| {
            log_outcome(snapshotter.write_paced());
            drop(reservation);
        });
    }

    /// Runs `job` on a new snapshot thread. Does nothing in the cases in which [`Snapshotter::start`] skips a snapshot.
    pub(super) fn start_job(self: &Arc<Self>, job: impl FnOnce(&Snapshotter) + Send + 'static) {
        if self.pending_reloads.load(Ordering::Acquire) > 0 || self.shared.tree_status() == TreeIntegrityStatus::Fuzzy {
            tracing::info!("skipping snapshot: the state is being reloaded, or the tree is still fuzzy");
            return;
        }
        self.spawn(job);
    }

    /// Runs `job` on a new snapshot thread, unless one is running or the state is being reloaded. The tree may be
    /// fuzzy, so use [`Snapshotter::start_job`] for a job that takes a snapshot.
    pub(super) fn spawn(self: &Arc<Self>, job: impl FnOnce(&Snapshotter) + Send + 'static) {
        if self.pending_reloads.load(Ordering::Acquire) > 0 {
            return;
        }
        if self.busy.swap(true, Ordering::AcqRel) {
            tracing::debug!("a snapshot is still being written; not starting another");
            return;
        }
        // Clear the flag even if the thread panics or fails to spawn.
        let snapshotter = DropGuard::new(Arc::clone(self), |it| it.busy.store(false, Ordering::Release));
        let spawned =
            std::thread::Builder::new().name("menagerie-snapshot".to_owned()).spawn(move || job(&snapshotter));
        match spawned {
            Ok(thread) => *self.writing.lock() = Some(thread),
            Err(error) => tracing::error!(%error, "cannot start the snapshot thread; skipping this snapshot"),
        }
    }

    /// Records that the tree has a change that is not in the log, so that only a snapshot can make it durable.
    pub(crate) fn mark_unsaved(&self) {
        self.unsaved_changes.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns whether a change recorded by [`Snapshotter::mark_unsaved`] still needs a snapshot.
    pub(crate) fn has_unsaved_changes(&self) -> bool {
        self.unsaved_changes.load(Ordering::Acquire) > 0
    }

    /// Prevents new snapshots until [`Snapshotter::resume`] is called, because the in-memory state is about to be
    /// reloaded.
    pub(crate) fn suspend(&self) {
        self.pending_reloads.fetch_add(1, Ordering::AcqRel);
    }

    /// Undoes one call to `suspend`.
    pub(crate) fn resume(&self) {
        self.pending_reloads.fetch_sub(1, Ordering::AcqRel);
    }

    /// Makes the periodic purge keep the log after `sent`, which a learner still needs. `None` lifts that restriction.
    pub(crate) fn keep_log_after(&self, sent: Option<Zxid>) {
        self.sent_to_learners.store(sent.map_or(i64::MAX, |sent| sent.0), Ordering::Relaxed);
    }

    /// Records that the transaction log is durable through `last`.
    pub(crate) fn set_durable(&self, last: Zxid) {
        let mut log = self.log.lock();
        log.last = last;
        let has_waiters = log.snapshot_end.is_some() || log.other_waiters > 0;
        drop(log);
        // A notification is a system call even if no thread waits.
        if has_waiters {
            self.log_changed.notify_all();
        }
    }

    /// Returns the last zxid that is durable in the transaction log.
    pub(super) fn durable(&self) -> Zxid {
        self.log.lock().last
    }

    /// Returns the last zxid that is both durable and known to be committed.
    pub(super) fn durable_committed(&self) -> Zxid {
        self.shared.committed().min(self.durable())
    }

    /// Returns the zxid up to which the log must be written before the running snapshot can finish, or `None` if no
    /// snapshot waits for the log.
    pub(super) fn awaited_zxid(&self) -> Option<Zxid> {
        let log = self.log.lock();
        log.snapshot_end.filter(|end| *end > log.last)
    }

    /// Estimates the minimum and maximum size of the next snapshot, in bytes. The minimum is 0 with compression. The
    /// maximum is twice the tree's size, to leave room for the session table. Takes the tree lock.
    pub(crate) fn expected_bytes(&self) -> std::ops::RangeInclusive<u64> {
        let bytes = uncompressed_bytes(&self.shared.tree());
        let min_bytes = if self.options.compression.is_some() { 0 } else { bytes };
        min_bytes..=2 * bytes
    }

    /// Returns whether the snapshot thread is running.
    pub(crate) fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Acquire)
    }

    /// Returns the number of snapshots that a purge keeps, or `None` if purging is off.
    pub(super) fn retained_snapshots(&self) -> Option<usize> {
        self.purge.map(|_| self.retain)
    }

    /// Runs `work` while no other thread purges, truncates or replaces files, and increments the version of the files.
    pub(super) fn with_files<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut version = self.files.lock();
        *version += 1;
        work()
    }

    /// Waits until `zxid` is durable. Returns `false` early if the log is closed, or if a thread is waiting for the
    /// snapshot, since waiting for the disk thread could then deadlock.
    fn wait_until_durable(&self, zxid: Zxid) -> bool {
        let waits = |log: &mut DurableLogProgress| log.last < zxid && !log.is_awaited && !log.is_closed;
        let mut log = self.log.lock();
        log.snapshot_end = Some(zxid);
        log = self.log_changed.wait_while(log, waits).unwrap_or_else(PoisonError::into_inner);
        log.snapshot_end = None;
        log.last >= zxid
    }

    /// Blocks until `zxid` is durable, the log is closed, or the timeout elapses. Returns whether it is durable.
    #[cfg(feature = "admin")]
    pub(crate) fn wait_for_log(&self, zxid: Zxid, timeout: Duration) -> bool {
        let mut log = self.log.lock();
        log.other_waiters += 1;
        let waited = self.log_changed.wait_timeout_while(log, timeout, |log| log.last < zxid && !log.is_closed);
        waited.unwrap_or_else(PoisonError::into_inner).0.other_waiters -= 1;
        self.durable() >= zxid
    }

    /// Runs `work` with exclusive access to the log and snapshot files, after any snapshot in progress has finished or
    /// aborted. Must be called from the thread that starts snapshots, so that none starts meanwhile.
    pub(crate) fn with_exclusive_files<T>(&self, work: impl FnOnce() -> T) -> T {
        self.join();
        self.with_files(work)
    }

    /// Returns a number that changes whenever files are purged, truncated or replaced. Waits for such a change to end.
    pub(crate) fn files_version(&self) -> u64 {
        *self.files.lock()
    }

    /// Runs `work`, which may remove old files, unless [`Snapshotter::files_version`] has changed from `version`.
    pub(crate) fn if_files_unchanged<T>(&self, version: u64, work: impl FnOnce() -> T) -> Option<T> {
        let current = self.files.lock();
        (*current == version).then(work)
    }

    /// Stops the purge thread, and blocks until no snapshot, purge or scrub can replace or remove a file any more.
    ///
    /// Then releases the locks on any data directories that were recreated or replaced while the server was running.
    pub(crate) fn shutdown(&self) {
        self.stop_purging.lock().take();
        self.mark_log_closed();
        self.with_exclusive_files(|| self.missing.locks.lock().clear());
    }

    /// Ends all current and future waits for the log.
    fn mark_log_closed(&self) {
        self.log.lock().is_closed = true;
        self.log_changed.notify_all();
    }

    pub(super) fn join(&self) {
        let writing = self.writing.lock().take();
        if let Some(thread) = writing {
            let set_awaited = |is_awaited| {
                self.log.lock().is_awaited = is_awaited;
                self.log_changed.notify_all();
                self.awaited.notify_all();
            };
            set_awaited(true);
            // The snapshot thread logs its own errors.
            let _ = thread.join();
            set_awaited(false);
        }
    }

    /// Writes a snapshot on the calling thread, without pacing.
    pub(crate) fn write(&self) -> Result<(), storage::Error> {
        self.write_with(|| ())
    }

    /// Writes a snapshot of the tree that recovery has changed without a transaction. Moves aside any snapshot with the
    /// same zxid in another format, because such a file lacks the change and the next recovery could prefer it.
    pub(crate) fn write_recovered(&self) -> Result<(), storage::Error> {
        let (disk, dir, zxid) = (disk(), &self.snapshot_dir, self.shared.tree().last_zxid());
        self.write()?;
        let files = storage::snapshot_files(disk.as_ref(), dir)?.into_iter();
        let outdated = files.filter(|file| file.zxid == zxid && file.compression != self.options.compression);
        let outdated: Vec<_> = outdated.map(|file| file.path).collect();
        storage::move_aside(disk.as_ref(), dir, &format!("outdated.{:x}", zxid.0), &outdated).map(drop)
    }

    /// Writes a snapshot on the disk thread as it exits, and returns its zxid. Returns `None` if the tree may be wrong.
    pub(super) fn write_final(&self) -> Result<Option<Zxid>, storage::Error> {
        self.join();
        if self.pending_reloads.load(Ordering::Acquire) > 0 || self.shared.tree_status() != TreeIntegrityStatus::Exact {
            return Ok(None);
        }
        // The log no longer advances, so the snapshot must not wait for it.
        self.mark_log_closed();
        let last = self.shared.tree().last_zxid();
        self.write().map(|()| Some(last))
    }

    /// Writes a paced snapshot that leaves most CPU and disk time to clients. Pacing stops once a thread waits for it,
    /// and while writes are paused for lack of space, because an early purge can start only after this snapshot.
    fn write_paced(&self) -> Result<(), storage::Error> {
        let (mut pacer, mut woke) = (SnapshotPacer::default(), Instant::now());
        self.write_with(|| {
            if let Some(sleep_time) = pacer.sleep_after(woke.elapsed())
                && !self.metrics.disk_is_full.load(Ordering::Relaxed)
            {
                let log = self.log.lock();
                // A thread that starts waiting for the snapshot interrupts this sleep.
                drop(self.awaited.wait_timeout_while(log, sleep_time, |log| !log.is_awaited));
            }
            woke = Instant::now();
        })
    }

    /// Writes a snapshot, calling `pause` before each acquisition of the tree lock.
    fn write_with(&self, mut pause: impl FnMut()) -> Result<(), storage::Error> {
        let started = Instant::now();
        let unsaved = self.unsaved_changes.load(Ordering::Acquire);
        let (cursor, sessions) = {
            // Sessions only change under the tree lock, so holding it gives a consistent view of both.
            let tree = self.shared.tree();
            (SnapshotCursor::new(&tree), self.shared.sessions())
        };
        let with_tree = |visit: &mut dyn FnMut(&DataTree)| {
            pause();
            visit(&self.shared.tree());
        };
        let (disk, dir, is_logged) = (disk(), &self.snapshot_dir, |zxid| self.wait_until_durable(zxid));
        let written =
            snapshot::write_once_logged(disk.as_ref(), dir, cursor, &sessions, &self.options, with_tree, is_logged)?;
        // The exchange fails if a change was marked during the traversal, because the snapshot may lack that change.
        let _ = self.unsaved_changes.compare_exchange(unsaved, 0, Ordering::AcqRel, Ordering::Acquire);
        self.metrics.snapshot_time.add(u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX));
        tracing::info!(file = %written.path.display(), "snapshot written");
        if self.purge.is_some() {
            self.checker.mark_intact(written.path, written.bytes);
        }
        Ok(())
    }

    /// Keeps purges from counting the corrupt snapshots at `paths` as retained. Blocks on file I/O.
    pub(crate) fn mark_corrupt(&self, paths: Vec<PathBuf>) {
        for path in paths {
            self.checker.mark_corrupt(path);
        }
    }

    /// Purges old snapshots and logs now, if purging is enabled. Decompressing a snapshot would stall the disk thread,
    /// so one that is not yet checked does not count as retained.
    pub(crate) fn purge(&self) {
        if self.purge.is_some() {
            self.purge_retaining(self.checker.retain_count(&self.snapshot_dir, self.retain, false), || false);
        }
    }

    fn purge_unless(&self, is_stopped: impl FnOnce() -> bool) {
        // This can take long, so it runs without the lock, which a sync with the leader needs.
        let count = self.checker.retain_count(&self.snapshot_dir, self.retain, true);
        // A learner that is receiving a snapshot needs the log from the start of that transfer. Keep one snapshot that
        // is no newer, and with it the log.
        let sent = Zxid(self.sent_to_learners.load(Ordering::Relaxed));
        let count = count.and_then(|count| {
            let snapshots = storage::snapshot_files(disk().as_ref(), &self.snapshot_dir)?;
            Ok(count.max(1 + snapshots.iter().filter(|file| file.zxid > sent).count()))
        });
        self.purge_retaining(count, is_stopped);
    }

    fn purge_retaining(&self, count: Result<usize, storage::Error>, is_stopped: impl FnOnce() -> bool) {
        // The newest snapshots may all be damaged. An early purge for lack of space still runs, because it verifies
        // one.
        if self.metrics.scrub.is_damaged.load(Ordering::Relaxed) {
            return;
        }
        self.run_purge(|| {
            // Check under the lock, so that `shutdown` either waits for this purge or prevents it.
            if !is_stopped() {
                let removed = storage::purge(disk().as_ref(), &self.snapshot_dir, &self.log_dir, count?)?;
                tracing::info!(files = removed.len(), "purged old snapshots and logs");
            }
            Ok(())
        });
    }

    /// Runs `purge` like [`Snapshotter::with_files`], and logs its error. Keeps the version of the files if none was
    /// removed, because a new version makes the scrubber discard its findings.
    pub(super) fn run_purge(&self, purge: impl FnOnce() -> Result<(), storage::Error>) {
        // A purge removes the oldest files first.
        let oldest_files = || {
            let snapshots = storage::snapshot_files(disk().as_ref(), &self.snapshot_dir).ok()?;
            let logs = storage::log_files(disk().as_ref(), &self.log_dir).ok()?;
            Some((snapshots.into_iter().next().map(|file| file.path), logs.into_iter().next()))
        };
        let mut version = self.files.lock();
        let before = oldest_files();
        if let Err(error) = purge() {
            tracing::warn!(%error, "cannot purge old snapshots and logs");
        }
        *version += u64::from(before.is_none() || before != oldest_files());
    }

    /// Starts the periodic purge thread, if purging is enabled.
    pub(crate) fn start_purge_thread(self: &Arc<Self>) {
        let Some(PurgeSchedule { mut delay, interval }) = self.purge else { return };
        let weak = Arc::downgrade(self);
        let (sender, stopped) = mpsc::channel::<()>();
        *self.stop_purging.lock() = Some(sender);
        let purge = move || {
            while stopped.recv_timeout(delay) == Err(mpsc::RecvTimeoutError::Timeout)
                && let Some(snapshotter) = weak.upgrade()
            {
                snapshotter.purge_unless(|| stopped.try_recv() == Err(mpsc::TryRecvError::Disconnected));
                delay = interval;
            }
        };
        if let Err(error) = std::thread::Builder::new().name("menagerie-purge".to_owned()).spawn(purge) {
            tracing::error!(%error, "cannot start the purge thread; periodic purging is off until a restart");
        }
    }
}

/// Estimates the size of an uncompressed snapshot of `tree`, in bytes.
pub(crate) fn uncompressed_bytes(tree: &DataTree) -> u64 {
    tree.approximate_data_size() + tree.acl_bytes() + ZNODE_OVERHEAD_BYTES * tree.len() as u64
}

/// Returns the delay before the next attempt to write a snapshot or to free space, after `failures` failed attempts.
pub(crate) fn retry_backoff(failures: u32) -> Duration {
    let Some(doublings) = failures.checked_sub(1) else { return Duration::ZERO };
    MIN_BACKOFF.saturating_mul(2_u32.saturating_pow(doublings)).min(MAX_BACKOFF)
}

/// Logs the outcome of a background snapshot.
pub(super) fn log_outcome(outcome: Result<(), storage::Error>) {
    match outcome {
        Ok(()) => {}
        Err(error @ storage::Error::TreeReplaced) => tracing::info!(%error, "snapshot abandoned"),
        Err(error) => {
            tracing::error!(%error, "cannot write snapshot; keeping the existing snapshots and logs");
        }
    }
}

/// Ratio of sleep time to work time. Clients have the CPU and the disk during the sleep.
const SLEEP_RATIO: u32 = 3;
/// Minimum sleep. Shorter sleeps accumulate until they reach it.
const MIN_SLEEP: Duration = Duration::from_millis(2);
/// Maximum sleep, so that one disk stall does not delay the snapshot excessively.
const MAX_SLEEP: Duration = Duration::from_millis(250);

/// Paces a snapshot: adds up the sleep time that is due for its work, until that is long enough for one sleep.
#[derive(Debug, Default)]
pub(super) struct SnapshotPacer {
    owed: Duration,
}

impl SnapshotPacer {
    /// Accounts for `worked` and returns how long to sleep now, if at all.
    pub(super) fn sleep_after(&mut self, worked: Duration) -> Option<Duration> {
        self.owed = self.owed.saturating_add(worked.saturating_mul(SLEEP_RATIO));
        (self.owed >= MIN_SLEEP).then(|| std::mem::take(&mut self.owed).min(MAX_SLEEP))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::storage::snapshot::SnapshotCompression;

    /// Returns a snapshotter that has written `snapshot.0` of an empty tree, and the directory of that file.
    fn with_first_snapshot(config: &ServerConfig, purge: Option<PurgeSchedule>) -> (Snapshotter, PathBuf) {
        let dir = version_dir(&config.data_dir);
        std::fs::create_dir(&dir).unwrap();
        let snapshotter = Snapshotter::new(config, purge, Arc::new(SharedReplicaState::for_tests()), Arc::default());
        snapshotter.write().unwrap();
        (snapshotter, dir)
    }

    /// Regression test: a truncated compressed snapshot counted towards `autopurge.snapRetainCount`, so a purge could
    /// delete every usable snapshot. The check for that must not run on the disk thread, where it would stall writes.
    #[test]
    fn truncated_compressed_snapshots_do_not_count_as_retained() {
        for format in [SnapshotCompression::Gzip, SnapshotCompression::Snappy] {
            let home = tempfile::tempdir().unwrap();
            let config = ServerConfig { snapshot_compression: Some(format), ..ServerConfig::for_tests(home.path()) };
            let schedule = PurgeSchedule { delay: Duration::ZERO, interval: Duration::MAX };
            let (snapshotter, dir) = with_first_snapshot(&config, Some(schedule));
            let path = |zxid: i64| dir.join(format!("snapshot.{zxid}.{}", format.suffix()));
            let intact = std::fs::read(path(0)).unwrap();
            for zxid in 1..=6 {
                let length = if zxid <= 3 { intact.len() } else { intact.len() / 2 };
                std::fs::write(path(zxid), &intact[..length]).unwrap();
            }
            snapshotter.purge();
            assert!(path(0).exists(), "the disk thread's purge has read a snapshot");
            snapshotter.purge_unless(|| false);
            assert_eq!([0, 1, 2, 3].map(|zxid| path(zxid).exists()), [false, true, true, true], "{format:?}");
        }
    }

    /// Regression test: the purge verified the checksums of a compressed snapshot, but not its structure.
    #[test]
    fn compressed_snapshots_that_recovery_rejects_do_not_count_as_retained() {
        let (home, format) = (tempfile::tempdir().unwrap(), SnapshotCompression::Gzip);
        let config = ServerConfig { snapshot_compression: Some(format), ..ServerConfig::for_tests(home.path()) };
        let schedule = PurgeSchedule { delay: Duration::ZERO, interval: Duration::MAX };
        let (snapshotter, dir) = with_first_snapshot(&config, Some(schedule));
        let path = |zxid: i64| dir.join(format!("snapshot.{zxid}.gz"));
        let mut bytes = Vec::new();
        flate2::read::GzDecoder::new(std::fs::File::open(path(0)).unwrap()).read_to_end(&mut bytes).unwrap();
        // Adding 1, -2 and 1 to consecutive bytes keeps the Adler-32 checksum.
        let name = bytes.windows(9).position(|name| name == b"zookeeper").unwrap();
        bytes[name..name + 9].copy_from_slice(b"zpmleeper");
        for zxid in 1..=3 {
            let mut encoder = flate2::read::GzEncoder::new(&bytes[..], flate2::Compression::fast());
            std::io::copy(&mut encoder, &mut std::fs::File::create(path(zxid)).unwrap()).unwrap();
        }
        snapshotter.purge_unless(|| false);
        assert!(path(0).exists());
    }

    /// Regression test: the periodic purge deleted the log that a learner needed after its snapshot, so the whole
    /// transfer was repeated.
    #[test]
    fn periodic_purge_keeps_the_log_that_a_learner_needs() {
        let home = tempfile::tempdir().unwrap();
        let (snapshotter, dir) = with_first_snapshot(&ServerConfig::for_tests(home.path()), None);
        for number in 1..=6 {
            std::fs::copy(dir.join("snapshot.0"), dir.join(format!("snapshot.{number}0"))).unwrap();
            std::fs::write(dir.join(format!("log.{number}0")), "transactions").unwrap();
        }
        for (sent, oldest_log) in [(Some(Zxid(0x25)), 0x20), (None, 0x40)] {
            snapshotter.keep_log_after(sent);
            snapshotter.purge_unless(|| false);
            assert_eq!(storage::log_files(disk().as_ref(), &dir).unwrap()[0].0, Zxid(oldest_log));
        }
    }

    /// Regression test: on a disk that damages every new file, each failed repair added a snapshot. The next purge then
    /// deleted the last intact one.
    #[test]
    fn periodic_purge_waits_until_damage_is_repaired() {
        let home = tempfile::tempdir().unwrap();
        let (snapshotter, dir) = with_first_snapshot(&ServerConfig::for_tests(home.path()), None);
        for number in 1..=3 {
            std::fs::copy(dir.join("snapshot.0"), dir.join(format!("snapshot.{number}"))).unwrap();
        }
        for is_damaged in [true, false] {
            snapshotter.metrics.scrub.is_damaged.store(is_damaged, Ordering::Relaxed);
            snapshotter.purge_unless(|| false);
            assert_eq!(dir.join("snapshot.0").exists(), is_damaged);
        }
    }

    /// Regression test: on a member with a full disk, a backup kept waiting for the log after the disk thread had
    /// exited. That delayed a stop or a restart by up to a minute.
    #[cfg(feature = "admin")]
    #[test]
    fn shutdown_ends_the_wait_of_a_backup_for_the_log() {
        let shared = Arc::new(SharedReplicaState::for_tests());
        let snapshotter = Arc::new(Snapshotter::new(&ServerConfig::default(), None, shared, Arc::default()));
        let (waiting, (done, finished)) = (Arc::clone(&snapshotter), mpsc::channel());
        let backup = move || {
            assert!(!waiting.wait_for_log(Zxid(1), Duration::from_hours(1)));
            done.send(()).unwrap();
        };
        std::thread::Builder::new().spawn(backup).unwrap();
        while snapshotter.log.lock().other_waiters == 0 {
            std::thread::yield_now();
        }
        snapshotter.shutdown();
        assert!(finished.recv_timeout(Duration::from_mins(1)).is_ok(), "the backup is still waiting");
    }

    #[test]
    fn sleeps_three_times_the_work_time_within_bounds() {
        let mut pacer = SnapshotPacer::default();
        let sleeps = [100, 100, 500, 4000, 600, 1_000_000].map(|us| pacer.sleep_after(Duration::from_micros(us)));
        let expected = [None, None, Some(2100), Some(12_000), None, Some(250_000)];
        assert_eq!(sleeps, expected.map(|rest| rest.map(Duration::from_micros)));
    }
}
