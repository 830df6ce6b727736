//! Frees disk space when it runs low, by taking a snapshot and purging the files that the snapshot makes unnecessary.
//!
//! Logs can only be purged after a snapshot, and a snapshot needs space, so this starts while two snapshots still fit.
//! If necessary it keeps fewer snapshots than `autopurge.snapRetainCount`, but at least one, which it verifies first.
//! It never deletes anything if purging is off.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::snapshotter::{Snapshotter, log_outcome, retry_backoff, uncompressed_bytes};
use super::space::{
    DiskSpaceBudget, FreeAndReservedSpace, FreeDiskSpaceProbe, MEASUREMENT_TTL, SnapshotSpaceReservation,
    allocated_bytes, file_sizes, resume_margin,
};
use crate::replica::{SharedReplicaState, TreeIntegrityStatus};
use crate::server::ServerConfig;
use crate::server::config::directories::disk;
use crate::server::mailbox::{EventLoopInput, EventLoopInputSender};
use crate::server::telemetry::metrics::ServerMetrics;
use crate::storage::snapshot::{SnapshotCompression, appears_complete, sizes_with_compression};
use crate::storage::{self, LogIterator, RealDisk, SnapshotFile};
use crate::wire::Zxid;
use crate::zab::ZabInput;

/// Space counts as low this far above the point at which writes pause, so that writes can continue while space is
/// freed. The unit is the default value of `minFreeDiskInKb` for the file system.
const MARGIN_IN_RESERVES: u64 = 4;
/// The disk thread checks free space after this many logged bytes, even if the last check is recent. On a small disk, a
/// fast writer could otherwise use up the whole margin between two checks.
const CHECK_INTERVAL_BYTES: u64 = 256 << 10;
/// How long an estimate of the snapshot size is used. Estimating takes the tree lock.
const ESTIMATE_TTL: Duration = Duration::from_secs(1);
/// How long to wait for the tree to catch up with the log, so that the snapshot covers every closed log.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The number of consecutive failed attempts to free disk space after which logged but unapplied transactions, if any,
/// count as the cause. No snapshot contains them, so their log files cannot be purged.
const MAX_FAILURES_WHILE_LAGGING: u32 = 3;
/// The size ratio of a snapshot without compression, in thousandths.
const UNCOMPRESSED_PERMILLE: u64 = 1000;

/// Decides on the disk thread when to free space. The work runs on the snapshot thread.
pub(crate) struct DiskSpaceReclaimer {
    job: Arc<DiskSpaceReclaimJob>,
    next_check: Instant,
    /// The number of bytes logged since the last check.
    logged_bytes: u64,
    last_attempt: Instant,
    /// The estimated snapshot size in bytes, and when the estimate expires.
    estimate: (u64, Instant),
    /// Whether the warning that purging is off was logged since space became low.
    has_warned: bool,
    /// Whether a sync with a leader has replaced the tree since the server started.
    is_tree_replaced: bool,
}

/// The state for freeing disk space by taking a snapshot and purging older files. It persists between attempts.
struct DiskSpaceReclaimJob {
    probe: FreeDiskSpaceProbe,
    shared: Arc<SharedReplicaState>,
    metrics: Arc<ServerMetrics>,
    max_entry_bytes: usize,
    /// The compression of new snapshots.
    compression: Option<SnapshotCompression>,
    /// The file size of the last measured snapshot with that compression, in thousandths of its uncompressed size.
    compressed_permille: AtomicU64,
    /// The number of consecutive attempts that failed to free space.
    failures: AtomicU32,
}

/// The free space for snapshots and for logs, of which at least one is low.
struct LowDiskSpace<'a> {
    snapshots: FreeAndReservedSpace<'a>,
    logs: FreeAndReservedSpace<'a>,
    is_snapshot_low: bool,
    is_log_low: bool,
}

/// An estimate of whether a snapshot and a purge can help while disk space is low.
struct DiskReclaimFeasibility {
    /// Whether a snapshot and a purge would free enough space to be worth their cost.
    is_worth_reclaiming: bool,
    snapshot_fits: bool,
}

impl DiskSpaceReclaimer {
    pub(crate) fn new(
        config: &ServerConfig,
        space: &DiskSpaceBudget,
        shared: &Arc<SharedReplicaState>,
        metrics: &Arc<ServerMetrics>,
    ) -> Self {
        let job = DiskSpaceReclaimJob {
            probe: space.probe.clone(),
            shared: Arc::clone(shared),
            metrics: Arc::clone(metrics),
            max_entry_bytes: config.max_entry_bytes(),
            compression: config.snapshot_compression,
            compressed_permille: AtomicU64::new(UNCOMPRESSED_PERMILLE),
            failures: AtomicU32::new(0),
        };
        let now = Instant::now();
        DiskSpaceReclaimer {
            job: Arc::new(job),
            next_check: now,
            logged_bytes: 0,
            last_attempt: now,
            estimate: (0, now),
            has_warned: false,
            is_tree_replaced: false,
        }
    }

    /// Counts `bytes` of new log entries towards the next check, and returns whether to call
    /// [`DiskSpaceReclaimer::is_due`] now. Returns true only once per `CHECK_INTERVAL_BYTES`, even while a snapshot
    /// postpones the check.
    pub(super) fn record_logged(&mut self, bytes: u64) -> bool {
        let intervals = self.logged_bytes / CHECK_INTERVAL_BYTES;
        self.logged_bytes += bytes;
        self.logged_bytes / CHECK_INTERVAL_BYTES > intervals
    }

    /// Makes the next call of [`DiskSpaceReclaimer::is_due`] check free space, even if the last check is recent.
    pub(super) fn request_check(&mut self) {
        self.next_check = Instant::now();
    }

    /// Returns whether to roll the log and call [`DiskSpaceReclaimer::start`] now, to free space. If space should be
    /// freed but purging is off, logs a warning and returns false.
    pub(super) fn is_due(&mut self, snapshotter: &Snapshotter) -> bool {
        let now = Instant::now();
        if (now < self.next_check && self.logged_bytes < CHECK_INTERVAL_BYTES) || snapshotter.is_busy() {
            return false;
        }
        self.next_check = now + MEASUREMENT_TTL;
        self.logged_bytes = 0;
        if now >= self.estimate.1 {
            self.estimate = (self.job.snapshot_bytes(), now + ESTIMATE_TTL);
        }
        // Purging is off, and the warning was logged. Skip measuring the old files, which may be very many.
        if self.has_warned && self.job.low_space(self.estimate.0).is_some() {
            return false;
        }
        let Some(shortage) = self.job.shortage(self.estimate.0) else {
            self.has_warned = false;
            self.job.failures.store(0, Ordering::Relaxed);
            return false;
        };
        if !shortage.is_worth_reclaiming {
            return false;
        }
        if snapshotter.retained_snapshots().is_none() {
            if !std::mem::replace(&mut self.has_warned, true) {
                tracing::warn!(
                    "disk space is low, but purging is off, so writes will pause when the disk is full. Add space, or \
                     set autopurge.purgeInterval to let the server delete old snapshots and logs"
                );
            }
            return false;
        }
        now >= self.last_attempt + retry_backoff(self.job.failures.load(Ordering::Relaxed))
    }

    /// Returns whether purging is on, space is low, and there are enough old files for an attempt to free space.
    pub(super) fn has_space_to_free(&self, snapshotter: &Snapshotter) -> bool {
        snapshotter.retained_snapshots().is_some()
            && self.job.shortage(self.estimate.0).is_some_and(|shortage| shortage.is_worth_reclaiming)
    }

    /// Records that a snapshot installation or a truncation is replacing the tree.
    pub(super) fn on_tree_replaced(&mut self) {
        self.is_tree_replaced = true;
    }

    /// Returns whether attempts to free space keep failing while a sync leaves the tree behind the log, or fuzzy. No
    /// snapshot can then cover the log, so the log cannot be purged. A tree that is fuzzy since recovery does not
    /// count, because a restart would not change it.
    pub(super) fn is_blocked_by_sync(&self, snapshotter: &Snapshotter) -> bool {
        let (durable, shared) = (snapshotter.durable(), &self.job.shared);
        let is_fuzzy = self.is_tree_replaced && shared.tree_status() == TreeIntegrityStatus::Fuzzy;
        !snapshotter.is_busy()
            && self.job.failures.load(Ordering::Relaxed) >= MAX_FAILURES_WHILE_LAGGING
            && (is_fuzzy || shared.tree().last_zxid() < durable)
    }

    /// Acts as if the last attempts to free space had all failed.
    #[cfg(test)]
    pub(super) fn record_failures_for_tests(&self) {
        self.job.failures.store(MAX_FAILURES_WHILE_LAGGING, Ordering::Relaxed);
    }

    /// Starts freeing space in the background. The caller must just have rolled the log.
    pub(super) fn start(
        &mut self,
        snapshotter: &Arc<Snapshotter>,
        space: &mut DiskSpaceBudget,
        events: &EventLoopInputSender,
    ) {
        // Reserve disk space for the new snapshot now. The background job first verifies the previous snapshot, and the
        // transaction log could fill the disk meanwhile.
        let (probe, bytes) = (&self.job.probe, self.estimate.0);
        let fits = probe.measure(&probe.snapshot_dir).is_some_and(|measured| measured.snapshot_fits(bytes));
        let reservation = space.reserve_for_snapshot(if fits { bytes } else { 0 });
        self.last_attempt = Instant::now();
        // Expire the cached estimate of the snapshot size, because the job may measure a new compression ratio.
        self.estimate.1 = self.last_attempt;
        let (job, events, log_end) = (Arc::clone(&self.job), events.clone(), snapshotter.durable());
        // Count the attempt as failed until it succeeds, because it may not even start.
        job.failures.fetch_add(1, Ordering::Relaxed);
        if job.shared.tree_status() == TreeIntegrityStatus::Fuzzy {
            // No snapshot can be taken, and the tree stays fuzzy until there is space to log more transactions. Free
            // that space by deleting the files that the leader's snapshot has replaced, and the older snapshots.
            let FreeDiskSpaceProbe { snapshot_dir, log_dir, .. } = &job.probe;
            snapshotter.run_purge(|| {
                storage::purge_superseded(disk().as_ref(), snapshot_dir, log_dir);
                Ok(())
            });
            return snapshotter
                .spawn(move |snapshotter| snapshotter.run_purge(|| job.purge(snapshotter, &events, log_end)));
        }
        snapshotter.start_job(move |snapshotter| job.run(snapshotter, &events, log_end, reservation));
    }
}

impl DiskSpaceReclaimJob {
    /// Purges old files. If that is not enough and a snapshot fits, takes one and purges again. All logs up to
    /// `log_end` are closed.
    fn run(
        &self,
        snapshotter: &Snapshotter,
        events: &EventLoopInputSender,
        log_end: Zxid,
        reservation: SnapshotSpaceReservation,
    ) {
        let has_closed_logs = || {
            let logs = storage::log_files(disk().as_ref(), &self.probe.log_dir).unwrap_or_default();
            logs.first().is_some_and(|(first, _)| *first <= log_end)
        };
        let had_closed_logs = has_closed_logs();
        let purge = || {
            snapshotter.run_purge(|| self.purge(snapshotter, events, log_end));
            self.shortage(self.snapshot_bytes()).filter(|shortage| shortage.is_worth_reclaiming)
        };
        let mut remaining = purge();
        if remaining.as_ref().is_some_and(|shortage| !shortage.snapshot_fits)
            && let Some(permille) = self.measure_compression()
        {
            self.compressed_permille.store(permille, Ordering::Relaxed);
            remaining = self.shortage(self.snapshot_bytes());
        }
        if remaining.as_ref().is_some_and(|shortage| shortage.snapshot_fits) {
            reservation.resize(self.snapshot_bytes());
            let deadline = Instant::now() + APPLY_TIMEOUT;
            while self.shared.tree().last_zxid() < log_end && Instant::now() < deadline {
                std::thread::sleep(APPLY_POLL_INTERVAL);
            }
            log_outcome(snapshotter.write());
            drop(reservation);
            remaining = purge();
        }
        if remaining.is_some_and(|shortage| !shortage.snapshot_fits) {
            tracing::warn!(
                directory = %self.probe.snapshot_dir.display(),
                snapshot_kb = self.snapshot_bytes() / 1024,
                "disk space is low, and the logs cannot be purged because a snapshot does not fit. Add space"
            );
            return;
        }
        // The attempt has succeeded if no further purge is worthwhile, or if it removed all logs up to `log_end`. Free
        // space alone is not a fair test, because new writes may already have used up the freed space.
        let is_resolved = self.shortage(self.snapshot_bytes()).is_none_or(|shortage| !shortage.is_worth_reclaiming);
        if is_resolved || (had_closed_logs && !has_closed_logs()) {
            self.failures.store(0, Ordering::Relaxed);
            self.metrics.low_space_purges.add(1);
            let snapshots_kept =
                storage::snapshot_files(disk().as_ref(), &self.probe.snapshot_dir).map_or(0, |files| files.len());
            tracing::warn!(snapshots_kept, "disk space was low; purged old snapshots and logs early");
        }
    }

    /// Purges with fewer and fewer retained snapshots, until space is no longer low.
    fn purge(
        &self,
        snapshotter: &Snapshotter,
        events: &EventLoopInputSender,
        log_end: Zxid,
    ) -> Result<(), storage::Error> {
        let (disk, FreeDiskSpaceProbe { snapshot_dir, log_dir, .. }) = (disk(), &self.probe);
        let Some(configured) = snapshotter.retained_snapshots() else { return Ok(()) };
        storage::purge_superseded(disk.as_ref(), snapshot_dir, log_dir);
        let snapshots = storage::snapshot_files(disk.as_ref(), snapshot_dir)?;
        // Verify a snapshot first, because the purge may delete all older ones.
        let Some(newest) = self.newest_intact(&snapshots)? else { return Ok(()) };
        // `storage::purge` counts a damaged snapshot among the retained ones if its end looks complete.
        let mut damaged = 0;
        for file in snapshots.iter().filter(|file| file.zxid > newest.zxid) {
            damaged += usize::from(appears_complete(disk.as_ref(), file)?);
        }
        // The send fails only if the server is stopping.
        let _ = events.send(EventLoopInput::Peer(ZabInput::Purging { oldest_snapshot: newest.zxid }.into()));
        // During a sync with the leader, the tree cannot catch up with the log, so no snapshot reaches `log_end`. Purge
        // up to the newest snapshot instead, if a log file ends there.
        let log_end = if newest.zxid < log_end && self.is_log_rolled_at(newest.zxid) { newest.zxid } else { log_end };
        for retain in (1..=configured.min(snapshots.len())).rev() {
            if self.shortage(self.snapshot_bytes()).is_none() {
                break;
            }
            storage::purge(disk.as_ref(), snapshot_dir, log_dir, damaged + retain)?;
            storage::purge_closed_logs(disk.as_ref(), snapshot_dir, log_dir, log_end)?;
        }
        Ok(())
    }

    /// Returns whether the first transaction after `zxid` starts a log file. Returns false if it cannot be read.
    fn is_log_rolled_at(&self, zxid: Zxid) -> bool {
        let (disk, log_dir) = (disk(), &self.probe.log_dir);
        let log = LogIterator::from_zxid(&disk, log_dir, zxid.next(), self.max_entry_bytes);
        let Ok(Some(next)) = log.and_then(|mut log| log.next_entry()) else { return false };
        storage::log_files(disk.as_ref(), log_dir).is_ok_and(|logs| logs.iter().any(|(first, _)| *first == next.zxid))
    }

    /// Returns the newest of `snapshots` that passes verification. If none does, returns the newest one's error.
    fn newest_intact<'a>(&self, snapshots: &'a [SnapshotFile]) -> Result<Option<&'a SnapshotFile>, storage::Error> {
        let mut first_error = None;
        for file in snapshots.iter().rev() {
            match self.verify(file) {
                Ok(()) => return Ok(Some(file)),
                Err(error) if error.is_corruption() => first_error = first_error.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        first_error.map_or(Ok(None), Err)
    }

    /// Verifies the checksums, structure and name of `file`, and records how well it is compressed.
    fn verify(&self, file: &SnapshotFile) -> Result<(), storage::Error> {
        // The purge keeps no other snapshot, so the copy on the device must be intact.
        RealDisk::evict_from_page_cache(&file.path);
        let uncompressed = storage::snapshot::verify(disk().as_ref(), file, self.max_entry_bytes)?;
        if file.compression.is_some()
            && file.compression == self.compression
            && let Ok(bytes) = disk().len(&file.path)
        {
            let permille = (bytes * UNCOMPRESSED_PERMILLE).div_ceil(uncompressed.max(1));
            self.compressed_permille.store(permille, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the size ratio, in thousandths, that compression would give the newest snapshot. Returns `None` unless
    /// compression is on and that snapshot has another format, like an uncompressed one from the leader.
    fn measure_compression(&self) -> Option<u64> {
        let (disk, compression) = (disk(), self.compression?);
        let newest = storage::snapshot_files(disk.as_ref(), &self.probe.snapshot_dir).ok()?.pop();
        let file = newest.filter(|file| file.compression != self.compression)?;
        let (uncompressed, compressed) = sizes_with_compression(disk.as_ref(), &file, compression).ok()?;
        Some((compressed * UNCOMPRESSED_PERMILLE).div_ceil(uncompressed.max(1)))
    }

    /// Estimates the size of the next snapshot, in bytes. New data may compress less well than the last snapshot did,
    /// so the estimate relies on compression only if an uncompressed snapshot would not fit.
    fn snapshot_bytes(&self) -> u64 {
        let bytes = uncompressed_bytes(&self.shared.tree());
        let permille = self.compressed_permille.load(Ordering::Relaxed);
        let relies_on_compression = permille < UNCOMPRESSED_PERMILLE
            && self.probe.measure(&self.probe.snapshot_dir).is_some_and(|space| !space.snapshot_fits(bytes));
        if relies_on_compression { bytes * permille / UNCOMPRESSED_PERMILLE } else { bytes }
    }

    /// Measures the free space of the data directories. Returns `None` if there is enough, if the check is disabled, or
    /// if a file system reports no size.
    fn low_space(&self, snapshot_bytes: u64) -> Option<LowDiskSpace<'_>> {
        let FreeDiskSpaceProbe { snapshot_dir, log_dir, .. } = &self.probe;
        let (snapshots, logs) = (self.probe.measure(snapshot_dir)?, self.probe.measure(log_dir)?);
        // Count the log entries that wait for space too, because a sync with the leader can queue more bytes at once
        // than `MARGIN_IN_RESERVES` allows for.
        let waiting_bytes = self.probe.waiting_bytes.load(Ordering::Relaxed);
        let is_paused = self.metrics.disk_is_full.load(Ordering::Relaxed);
        let margin = |space: &FreeAndReservedSpace<'_>| {
            (MARGIN_IN_RESERVES * space.default_reserve).max(resume_margin(space.reserve, is_paused))
        };
        let is_log_low = logs.usable() < waiting_bytes + margin(&logs);
        let is_snapshot_low = snapshots.usable() < 2 * snapshot_bytes + margin(&snapshots);
        (is_log_low || is_snapshot_low).then_some(LowDiskSpace { snapshots, logs, is_snapshot_low, is_log_low })
    }

    /// Measures the old files if space is [low](Self::low_space), and otherwise returns `None`.
    fn shortage(&self, snapshot_bytes: u64) -> Option<DiskReclaimFeasibility> {
        let FreeDiskSpaceProbe { snapshot_dir, log_dir, .. } = &self.probe;
        let LowDiskSpace { snapshots, logs, is_snapshot_low, is_log_low } = self.low_space(snapshot_bytes)?;
        let superseded = |dir: &Path| -> u64 {
            storage::superseded_directories(dir).iter().flat_map(|dir| file_sizes(dir, "")).sum()
        };
        let device = |dir: &Path| std::fs::metadata(dir).ok().map(|metadata| metadata.dev());
        let mut reclaimable = 0;
        if is_snapshot_low {
            let applied = self.shared.tree().last_zxid();
            reclaimable += old_snapshot_bytes(snapshot_dir, applied) + superseded(snapshot_dir);
        }
        if is_log_low || device(log_dir) == device(snapshot_dir) {
            let logs = storage::log_files(disk().as_ref(), log_dir).unwrap_or_default();
            reclaimable += logs.iter().map(|(_, path)| allocated_bytes(path)).sum::<u64>();
            reclaimable += if disk().is_same_dir(log_dir, snapshot_dir) { 0 } else { superseded(log_dir) };
        }
        // A large tree on a small disk is always short of space. Let the logs grow to the size of a snapshot first, or
        // to half of the space that a snapshot leaves, so that snapshots do not run continuously.
        let affordable =
            if is_log_low { 0 } else { snapshot_bytes.min(snapshots.usable().saturating_sub(snapshot_bytes)) };
        Some(DiskReclaimFeasibility {
            is_worth_reclaiming: reclaimable > affordable.max(snapshots.default_reserve.min(logs.default_reserve) / 4),
            snapshot_fits: snapshots.snapshot_fits(snapshot_bytes),
        })
    }
}

/// Returns the disk space in bytes that a purge of all but one snapshot in `directory` would free.
///
/// A purge ignores files with other names, such as an operator's copies. Files with the same zxid and different
/// compression count as one snapshot. A snapshot beyond the zxid `applied` is probably damaged, and no purge deletes
/// it.
fn old_snapshot_bytes(directory: &Path, applied: Zxid) -> u64 {
    let mut files = storage::snapshot_files(disk().as_ref(), directory).unwrap_or_default();
    files.retain(|file| file.zxid <= applied);
    let same_zxid = files.chunk_by(|a, b| a.zxid == b.zxid);
    let sizes: Vec<u64> = same_zxid.map(|files| files.iter().map(|file| allocated_bytes(&file.path)).sum()).collect();
    sizes.iter().sum::<u64>() - sizes.iter().max().unwrap_or(&0)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::server::config::directories::version_dir;
    use crate::server::disk::purge::PurgeSchedule;
    use crate::server::mailbox;
    use crate::state::tree::DataTree;
    use crate::wire::Acl;
    use crate::wire::txn::{CreateTxn, Txn, TxnHeader};

    /// A server with one snapshot, at zxid 1, on a disk that has room only for a compressed snapshot.
    struct LowSpaceServer {
        config: ServerConfig,
        shared: Arc<SharedReplicaState>,
        /// The directory of the snapshots and logs.
        dir: PathBuf,
        _home: tempfile::TempDir,
    }

    impl LowSpaceServer {
        /// Writes the snapshot to `home`, with `compression`.
        fn new(status: TreeIntegrityStatus, compression: Option<SnapshotCompression>) -> Self {
            let home = tempfile::tempdir().unwrap();
            let config = ServerConfig { snapshot_compression: compression, ..ServerConfig::for_tests(home.path()) };
            let dir = version_dir(home.path());
            let (mut tree, path, data) = (DataTree::new(), "/large".to_owned(), Some(vec![1_u8; 200_000].into()));
            let create = CreateTxn { path, data, acl: Acl::open(), ephemeral: false, parent_cversion: -1 };
            let txn = Txn::Create(false, create);
            let header = TxnHeader { zxid: Zxid(1), kind: txn.kind().code(), ..TxnHeader::default() };
            tree.apply(&header, &txn, &mut vec![]);
            let shared = Arc::new(SharedReplicaState::with_tree_for_tests(tree, status));
            std::fs::create_dir_all(&dir).unwrap();
            Snapshotter::new(&config, None, Arc::clone(&shared), Arc::default()).write().unwrap();
            LowSpaceServer { config, shared, dir, _home: home }
        }

        /// Runs one attempt to free space if one is due, and returns whether it was. `permille` is the last measured
        /// compression ratio.
        fn reclaim(&self, permille: u64) -> bool {
            let (LowSpaceServer { config, shared, .. }, metrics) = (self, Arc::default());
            let schedule = Some(PurgeSchedule { delay: Duration::ZERO, interval: Duration::MAX });
            let snapshotter = Arc::new(Snapshotter::new(config, schedule, Arc::clone(shared), Arc::clone(&metrics)));
            let mut space = DiskSpaceBudget::new(config, Arc::clone(&metrics));
            space.probe.stats = |_| Some([100_000, 1 << 20, u64::MAX]);
            let mut reclaimer = DiskSpaceReclaimer::new(config, &space, shared, &metrics);
            reclaimer.job.compressed_permille.store(permille, Ordering::Relaxed);
            let is_due = reclaimer.is_due(&snapshotter);
            if is_due {
                reclaimer.start(&snapshotter, &mut space, &mailbox::open().0);
                snapshotter.join();
            }
            is_due
        }

        fn copy_snapshot(&self, name: &str) {
            std::fs::copy(self.dir.join("snapshot.1"), self.dir.join(name)).unwrap();
        }
    }

    /// Runs one attempt to free space on a [`LowSpaceServer`] whose new snapshots use gzip.
    fn reclaim_with_gzip(server: &mut LowSpaceServer, permille: u64) {
        // This log follows the snapshot, so only a new snapshot could make it unnecessary.
        std::fs::write(server.dir.join("log.2"), vec![0; 100_000]).unwrap();
        server.config.snapshot_compression = Some(SnapshotCompression::Gzip);
        assert!(server.reclaim(permille));
    }

    /// Regression test: a damaged newest snapshot made every early purge fail, so a full disk stayed full. If the
    /// newest snapshot held an earlier state than the zxid in its name, or a znode without a parent, the purge deleted
    /// the only one that recovery accepts.
    #[test]
    fn purge_keeps_the_newest_snapshot_that_recovery_accepts() {
        for damage in ["older than its name", "truncated", "flipped bit", "missing parent"] {
            let server = LowSpaceServer::new(TreeIntegrityStatus::Exact, None);
            server.copy_snapshot("snapshot.0");
            let mut bytes = std::fs::read(server.dir.join("snapshot.1")).unwrap();
            match damage {
                "truncated" => bytes.truncate(1000),
                "flipped bit" => bytes[100_000] ^= 1,
                "missing parent" => {
                    // Adding 1, -2 and 1 to consecutive bytes keeps the Adler-32 checksum.
                    let name = bytes.windows(9).position(|name| name == b"zookeeper").unwrap();
                    bytes[name..name + 9].copy_from_slice(b"zpmleeper");
                }
                _ => {}
            }
            let name = if damage == "older than its name" { "snapshot.9" } else { "snapshot.2" };
            std::fs::write(server.dir.join(name), bytes).unwrap();
            for log in ["log.2", "log.5"] {
                std::fs::write(server.dir.join(log), "transactions").unwrap();
            }
            assert!(server.reclaim(UNCOMPRESSED_PERMILLE));
            let exists = ["snapshot.0", "snapshot.1", "log.2", "log.5"].map(|name| server.dir.join(name).exists());
            assert_eq!(exists, [false, true, true, true], "{damage}");
        }
    }

    /// Regression test: the purge verified a new snapshot in the page cache. On a device that damaged new files, it
    /// then deleted the last intact snapshot.
    #[test]
    #[cfg(target_os = "linux")]
    fn snapshot_is_verified_on_the_device() {
        let bytes_from_device = |read: &dyn Fn()| {
            let total = || {
                let counters = std::fs::read_to_string("/proc/thread-self/io").ok()?;
                counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse::<u64>().ok())
            };
            let before = total().unwrap_or(0);
            read();
            total().unwrap_or(0) - before
        };
        let LowSpaceServer { config, shared, dir, _home } = LowSpaceServer::new(TreeIntegrityStatus::Exact, None);
        let file = storage::snapshot_files(disk().as_ref(), &dir).unwrap().pop().unwrap();
        let (size, metrics) = (disk().len(&file.path).unwrap(), Arc::default());
        RealDisk::evict_from_page_cache(&file.path);
        // This read also fills the cache again. A file system such as tmpfs has no device to read from.
        let has_device = bytes_from_device(&|| drop(std::fs::read(&file.path).unwrap())) >= size;
        let space = DiskSpaceBudget::new(&config, Arc::clone(&metrics));
        let job = DiskSpaceReclaimer::new(&config, &space, &shared, &metrics).job;
        assert!(!has_device || bytes_from_device(&|| job.verify(&file).unwrap()) >= size / 2);
    }

    /// Regression test: files that no purge deletes counted as space to free. While space was low, even an idle server
    /// wrote one snapshot after another.
    #[test]
    fn files_that_cannot_be_purged_start_no_attempt() {
        for name in ["snapshot.1.bak", "log.1.gz", "snapshot.1.gz", "snapshot.ffff"] {
            let server = LowSpaceServer::new(TreeIntegrityStatus::Exact, None);
            server.copy_snapshot(name);
            assert!(!server.reclaim(UNCOMPRESSED_PERMILLE), "{name}");
        }
    }

    /// Regression test: writes stayed paused although a compressed snapshot would fit. The server kept an outdated
    /// compression ratio after it had received an uncompressed snapshot, and measured none after a change of format.
    #[test]
    fn compression_is_measured_if_the_newest_snapshot_has_another_format() {
        for (compression, permille) in [(None, 900), (Some(SnapshotCompression::Snappy), UNCOMPRESSED_PERMILLE)] {
            let mut server = LowSpaceServer::new(TreeIntegrityStatus::Exact, compression);
            reclaim_with_gzip(&mut server, permille);
            assert!(server.dir.join("snapshot.1.gz").exists(), "{compression:?}");
        }
    }

    /// Regression test: a member whose disk filled up right after it had installed the leader's snapshot kept the
    /// replaced files. Its tree stayed fuzzy until it could log more transactions, so it never finished the sync.
    #[test]
    fn superseded_files_are_purged_while_the_tree_is_fuzzy() {
        let mut server = LowSpaceServer::new(TreeIntegrityStatus::Fuzzy, None);
        let dir = server.dir.clone();
        let [replaced, _] = storage::superseded_directories(&dir);
        std::fs::create_dir_all(&replaced).unwrap();
        std::fs::write(replaced.join("log.1"), vec![0; 100_000]).unwrap();
        reclaim_with_gzip(&mut server, UNCOMPRESSED_PERMILLE);
        assert!(!replaced.join("log.1").exists());
        assert!(dir.join("snapshot.1").exists() && dir.join("log.2").exists() && !dir.join("snapshot.1.gz").exists());
    }

    /// Regression test: a member that restarted on a full disk with a fuzzy tree kept its old snapshots. It could not
    /// sync without space, so the tree stayed fuzzy.
    #[test]
    fn old_snapshots_are_purged_while_the_recovered_tree_is_fuzzy() {
        let server = LowSpaceServer::new(TreeIntegrityStatus::Fuzzy, None);
        server.copy_snapshot("snapshot.0");
        assert!(server.reclaim(UNCOMPRESSED_PERMILLE));
        assert!(!server.dir.join("snapshot.0").exists() && server.dir.join("snapshot.1").exists());
    }

    /// Regression test: a failure to delete the files that a sync had moved aside ended every purge.
    #[test]
    fn purge_continues_if_superseded_files_cannot_be_deleted() {
        let server = LowSpaceServer::new(TreeIntegrityStatus::Exact, None);
        server.copy_snapshot("snapshot.0");
        let [replaced, _] = storage::superseded_directories(&server.dir);
        std::fs::write(replaced, "not a directory").unwrap();
        assert!(server.reclaim(UNCOMPRESSED_PERMILLE));
        assert!(!server.dir.join("snapshot.0").exists());
    }

    /// Regression test: only a timer triggered the check, so a fast writer could fill a small disk between two checks.
    #[test]
    fn logged_bytes_trigger_a_check_before_the_timer_does() {
        let home = tempfile::tempdir().unwrap();
        let config = ServerConfig::for_tests(home.path());
        let (shared, metrics) = (Arc::new(SharedReplicaState::for_tests()), Arc::default());
        let snapshotter = Snapshotter::new(&config, None, Arc::clone(&shared), Arc::clone(&metrics));
        let space = DiskSpaceBudget::new(&config, Arc::clone(&metrics));
        let mut reclaimer = DiskSpaceReclaimer::new(&config, &space, &shared, &metrics);
        let distant = Instant::now() + Duration::from_hours(1);
        for (bytes, is_checked) in [(CHECK_INTERVAL_BYTES - 1, false), (1, true), (1, false)] {
            reclaimer.next_check = distant;
            reclaimer.record_logged(bytes);
            reclaimer.is_due(&snapshotter);
            assert_eq!(reclaimer.next_check != distant, is_checked, "after {bytes} more bytes");
        }
    }
}
