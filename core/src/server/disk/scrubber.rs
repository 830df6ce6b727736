//! The scrub thread. It periodically reads the files that a restart would need, and repairs damage from the tree in
//! memory: it rolls the log, writes a snapshot, verifies it, and moves the damaged files aside.
//!
//! Reading takes no lock, so it never delays the disk thread. A finding is discarded if files were purged, truncated or
//! replaced meanwhile.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use tokio::sync::watch;

use super::missing::CHECK_INTERVAL;
use super::snapshotter::Snapshotter;
use super::space::FreeDiskSpaceProbe;
use crate::replica::{SharedReplicaState, TreeIntegrityStatus};
use crate::server::ServerConfig;
use crate::server::config::directories::{disk, version_dir};
use crate::server::mailbox::{EventLoopInput, EventLoopInputSender, LogRollRequest};
use crate::server::telemetry::metrics::ServerMetrics;
use crate::storage::snapshot::SnapshotCompression;
use crate::storage::{self, RealDisk, ScrubDamageReport, ScrubDirectories, ScrubPacer};
use crate::wire::Zxid;
use crate::zab::ZabRole;

/// The delay after a pass that had no result or could not repair the damage, unless `scrub.interval` is shorter.
const RETRY_DELAY: Duration = Duration::from_mins(1);
/// The interval at which a repair checks whether it can continue.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Minimum sleep of the rate limiter. Shorter sleeps accumulate until they reach it.
const MIN_SLEEP: Duration = Duration::from_millis(10);

/// The parts of the server that the scrub thread uses.
pub(crate) struct DiskScrubberContext {
    pub(crate) shared: Arc<SharedReplicaState>,
    pub(crate) snapshotter: Arc<Snapshotter>,
    pub(crate) metrics: Arc<ServerMetrics>,
    pub(crate) roles: watch::Receiver<ZabRole>,
    pub(crate) events: EventLoopInputSender,
    /// The thread exits when the sender is dropped.
    pub(crate) stop: Receiver<()>,
}

/// The state of the scrub thread.
pub(crate) struct DiskScrubber {
    server: DiskScrubberContext,
    files: ScrubDirectories,
    space: FreeDiskSpaceProbe,
    /// The compression of new snapshots, which determines the suffix of their file names.
    compression: Option<SnapshotCompression>,
    interval: Duration,
    bytes_per_second: f64,
    /// The number of repairs in a row that failed with a storage error. Each may leave a damaged snapshot behind.
    failed_repairs: AtomicU32,
}

/// The reason why damage has not been repaired yet.
#[derive(Debug, thiserror::Error)]
enum ScrubRepairError {
    #[error("the server is not serving, or its tree may be wrong")]
    Interrupted,
    #[error("{0}")]
    NotRecreated(String),
    #[error("no snapshot was written; check the free disk space")]
    NoSnapshot,
    #[error(transparent)]
    Storage(#[from] storage::Error),
}

impl DiskScrubber {
    /// Creates the scrubber. Returns `None` if scrubbing is off.
    pub(crate) fn new(config: &ServerConfig, server: DiskScrubberContext) -> Option<Self> {
        let (snap_dir, log_dir) = (version_dir(&config.data_dir), version_dir(&config.data_log_dir));
        let files = ScrubDirectories { disk: disk(), snap_dir, log_dir, max_entry_bytes: config.max_entry_bytes() };
        let bytes_per_second = f64::from(config.scrub_rate_kb.max(1)) * 1024.0;
        let (space, compression) = (FreeDiskSpaceProbe::new(config), config.snapshot_compression);
        Some(DiskScrubber {
            server,
            files,
            space,
            compression,
            interval: config.scrub_interval?,
            bytes_per_second,
            failed_repairs: AtomicU32::new(0),
        })
    }

    /// Scrubs until the server stops. The first pass waits too, because recovery has just read the files. A pass starts
    /// early if the disk thread has found a file missing.
    pub(crate) fn run(&self) {
        let missing = &self.server.snapshotter.missing;
        let (mut delay, mut last_pass, mut seen) = (self.interval, Instant::now(), 0);
        while self.sleep(delay.min(CHECK_INTERVAL)) {
            let found = missing.found.load(Ordering::Acquire);
            if found == seen && last_pass.elapsed() < delay {
                continue;
            }
            if self.is_serving() && self.scrub() {
                missing.scrubbed.fetch_max(found, Ordering::AcqRel);
                (delay, seen) = (self.interval, found);
            } else {
                // Reload `found`. A repair makes the disk thread check for missing files, which can increment the
                // counter, and that increment would otherwise start the next pass without the retry delay.
                (delay, seen) = (self.retry_delay(), missing.found.load(Ordering::Acquire));
            }
            last_pass = Instant::now();
        }
    }

    /// Returns the delay after a pass without a result. It doubles from the second failed repair on.
    fn retry_delay(&self) -> Duration {
        let doublings = self.failed_repairs.load(Ordering::Relaxed).saturating_sub(1);
        RETRY_DELAY.saturating_mul(2_u32.saturating_pow(doublings)).min(self.interval)
    }

    /// Verifies the files once, and repairs any damage. Returns whether the files are now known to be intact.
    fn scrub(&self) -> bool {
        let (snapshotter, metrics) = (&self.server.snapshotter, &self.server.metrics.scrub);
        let mut version = 0;
        let mut pass = || loop {
            version = snapshotter.files_version();
            let mut pacer = self.pacer();
            let found = self.files.scrub(&self.files.durable_zxids(snapshotter.durable()), &mut pacer);
            // A pass that ended early has no result. Start again with the new snapshot.
            if !pacer.has_lost_snapshot {
                break found;
            }
        };
        // Read twice before reporting damage, so that a transient read error raises no alarm.
        let found = pass().or_else(|_| pass());
        if !self.sleep(Duration::ZERO) || (found.is_err() && snapshotter.files_version() != version) {
            return false;
        }
        match found {
            Ok(()) => {}
            Err(damage) if is_resource_shortage(&damage.error) => {
                tracing::warn!(error = %damage.error, "out of file descriptors or memory while scrubbing the logs and snapshots; retrying later");
                return false;
            }
            Err(damage) => {
                snapshotter.missing.is_log_damaged.fetch_or(damage.is_log_damaged, Ordering::AcqRel);
                if !metrics.is_damaged.swap(true, Ordering::Relaxed) {
                    metrics.damage_found.add(1);
                    tracing::error!(error = %damage.error, "scrubbing found damage in a file that a restart would need");
                }
                match self.repair(&damage, version) {
                    Ok(directories) => {
                        metrics.repairs.add(1);
                        tracing::warn!(?directories, "damage repaired with a new snapshot; old files were moved aside");
                    }
                    Err(error) => {
                        self.failed_repairs
                            .fetch_add(matches!(error, ScrubRepairError::Storage(_)).into(), Ordering::Relaxed);
                        tracing::warn!(%error, "cannot repair the damage yet; do not restart this server");
                        return false;
                    }
                }
            }
        }
        metrics.is_damaged.store(false, Ordering::Relaxed);
        snapshotter.missing.is_log_damaged.store(false, Ordering::Release);
        self.failed_repairs.store(0, Ordering::Relaxed);
        metrics.passes.add(1);
        true
    }

    /// Replaces the damaged files with a snapshot. Returns the directories that now hold them.
    fn repair(&self, damage: &ScrubDamageReport, version: u64) -> Result<Vec<PathBuf>, ScrubRepairError> {
        let snapshotter = &self.server.snapshotter;
        let rolled = self.checkpoint(false)?;
        // The snapshot must contain every transaction of the closed log files.
        let applied = || self.server.shared.tree().last_zxid();
        self.wait_until(|| applied() >= rolled && !snapshotter.is_busy())?;
        let name = format!("damaged.{:x}", rolled.0);
        let mut directories = Vec::new();
        // With the same zxid and compression, the new snapshot overwrites the damaged one.
        if let Some(file) = &damage.snapshot
            && (rolled..=applied()).contains(&file.zxid)
            && file.compression == self.compression
        {
            // Keep a copy of the damaged snapshot only if that leaves room for a new snapshot of the same size.
            let bytes = self.files.disk.len(&file.path).unwrap_or(0);
            if self.space.measure(&self.files.snap_dir).is_none_or(|space| space.usable() / 2 > bytes) {
                directories.push(self.files.copy_aside(file, &name)?);
            } else {
                tracing::warn!(
                    file = %file.path.display(),
                    "not enough disk space to keep a copy of the damaged snapshot; repairing it without a copy"
                );
            }
        }
        self.checkpoint(true)?;
        self.wait_until(|| !snapshotter.is_busy())?;
        let fresh = self.files.scrub_replacement(applied(), self.compression, &mut self.pacer());
        let fresh = fresh.map_err(|damage| damage.error)?;
        let fresh = fresh.filter(|fresh| fresh.zxid >= rolled).ok_or(ScrubRepairError::NoSnapshot)?;
        let retired = snapshotter.if_files_unchanged(version, || self.files.retire(damage, rolled, &fresh, &name));
        directories.extend(retired.ok_or(ScrubRepairError::Interrupted)??);
        Ok(directories)
    }

    /// Has the disk thread roll the log, and start a snapshot if `snapshot` is set. Returns the last logged zxid.
    fn checkpoint(&self, snapshot: bool) -> Result<Zxid, ScrubRepairError> {
        self.wait_until(|| true)?;
        let (done, rolled) = mpsc::channel();
        // A failed send means that the server is stopping. It drops `done`, so `recv` below fails.
        let _ = self.server.events.send(EventLoopInput::Checkpoint(LogRollRequest { snapshot, done }));
        rolled.recv().map_err(|_| {
            // The disk thread also drops `done` if it cannot recreate missing files.
            let failure = self.server.snapshotter.missing.failure.lock().clone();
            failure.map_or(ScrubRepairError::Interrupted, ScrubRepairError::NotRecreated)
        })
    }

    /// Waits for `condition`. Fails if the server stops, has no leader, or has a tree that may be wrong, because a
    /// snapshot must then not replace the files. A serving member's tree contains only committed transactions, so no
    /// later truncation needs the files that are moved aside.
    fn wait_until(&self, condition: impl Fn() -> bool) -> Result<(), ScrubRepairError> {
        while self.is_serving() && self.server.shared.tree_status() == TreeIntegrityStatus::Exact {
            if condition() {
                return Ok(());
            }
            if !self.sleep(POLL_INTERVAL) {
                break;
            }
        }
        Err(ScrubRepairError::Interrupted)
    }

    fn is_serving(&self) -> bool {
        *self.server.roles.borrow() != ZabRole::Looking
    }

    /// Sleeps for `duration`. Returns false at once if the server is stopping.
    fn sleep(&self, duration: Duration) -> bool {
        self.server.stop.recv_timeout(duration) == Err(RecvTimeoutError::Timeout)
    }

    fn pacer(&self) -> ScrubRateLimiter<'_> {
        ScrubRateLimiter { scrubber: self, unpaid_bytes: 0, snapshot: None, has_lost_snapshot: false }
    }
}

/// Limits a pass to `scrub.rateInKb`. Ends the pass if its snapshot is purged or replaced, because a deleted file keeps
/// its disk space for as long as it is open.
struct ScrubRateLimiter<'a> {
    scrubber: &'a DiskScrubber,
    /// The bytes read since the last sleep.
    unpaid_bytes: u64,
    /// The path and the inode number of the first file of the pass, which is its snapshot.
    snapshot: Option<(PathBuf, Option<u64>)>,
    has_lost_snapshot: bool,
}

impl ScrubPacer for ScrubRateLimiter<'_> {
    fn before_file(&mut self, path: &Path) {
        self.snapshot.get_or_insert_with(|| (path.to_owned(), inode(path)));
        RealDisk::evict_from_page_cache(path);
    }

    fn after_read(&mut self, bytes: u64) -> bool {
        self.scrubber.server.metrics.scrub.bytes.add(bytes);
        self.unpaid_bytes += bytes;
        let owed = Duration::from_secs_f64(self.unpaid_bytes as f64 / self.scrubber.bytes_per_second);
        if owed < MIN_SLEEP {
            return true;
        }
        self.unpaid_bytes = 0;
        if !self.scrubber.sleep(owed) {
            return false;
        }
        self.has_lost_snapshot = self.snapshot.as_ref().is_some_and(|(path, opened)| inode(path) != *opened);
        !self.has_lost_snapshot
    }
}

fn inode(path: &Path) -> Option<u64> {
    std::fs::metadata(path).ok().map(|metadata| metadata.ino())
}

/// Returns whether `error` is a lack of memory or file descriptors, which says nothing about the file.
fn is_resource_shortage(error: &storage::Error) -> bool {
    let storage::Error::Io { source, .. } = error else { return false };
    matches!(Errno::from_io_error(source), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::mailbox;

    /// Regression test: a pass kept a purged snapshot open until it had read all of it. For minutes, the purge freed
    /// no space.
    #[test]
    fn pass_ends_when_its_snapshot_is_purged() {
        let home = tempfile::tempdir().unwrap();
        let config = ServerConfig::for_tests(home.path());
        let (shared, metrics) = (Arc::new(SharedReplicaState::for_tests()), Arc::default());
        let snapshotter = Arc::new(Snapshotter::new(&config, None, Arc::clone(&shared), Arc::clone(&metrics)));
        let (roles, events, (_running, stop)) =
            (watch::channel(ZabRole::Looking).1, mailbox::open().0, mpsc::channel());
        let context = DiskScrubberContext { shared, snapshotter, metrics, roles, events, stop };
        let scrubber = DiskScrubber::new(&config, context).unwrap();
        let snapshot = home.path().join("snapshot.1");
        std::fs::write(&snapshot, "znodes").unwrap();
        let mut pacer = scrubber.pacer();
        pacer.before_file(&snapshot);
        assert!(pacer.after_read(100_000));
        std::fs::remove_file(snapshot).unwrap();
        assert!(!pacer.after_read(100_000));
    }
}
