//! Snapshots beside the serving, one at a time, and the purge of old files after them.

mod pace;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;

use super::ServerConfig;
use super::directories::{disk, version_dir};
use super::metrics::Metrics;
use super::purge::PurgeSchedule;
use crate::replica::Shared;
use crate::storage;
use crate::storage::snapshot::{self, SnapshotOptions};
use crate::tree::{DataTree, SnapshotCursor};
use crate::wire::Zxid;
use pace::Pace;

/// Writes snapshots of the shared tree.
pub(super) struct Snapshotter {
    shared: Arc<Shared>,
    metrics: Arc<Metrics>,
    snapshot_dir: PathBuf,
    log_dir: PathBuf,
    retain: usize,
    options: SnapshotOptions,
    purge: Option<PurgeSchedule>,
    busy: AtomicBool,
    /// How often the state is to be replaced by what is on disk, and is not yet.
    outdated: AtomicUsize,
    /// Held while files are removed.
    files: Mutex<()>,
    writing: Mutex<Option<JoinHandle<()>>>,
    log: Mutex<Log>,
    log_changed: Condvar,
    /// Told when somebody begins to wait for the snapshot's end. Another than above, which hears of every sync of the log.
    awaited: Condvar,
    /// The purge's thread sleeps on the other end, and ends when this one is gone.
    stop_purging: Mutex<Option<mpsc::Sender<()>>>,
}

/// What a snapshot that is written knows of the log.
struct Log {
    /// The last transaction that it holds for certain.
    last: Zxid,
    /// Somebody waits for the snapshot's end, who may be the one that writes the log.
    is_awaited: bool,
}

impl Snapshotter {
    pub(super) fn new(
        config: &ServerConfig,
        purge: Option<PurgeSchedule>,
        shared: Arc<Shared>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let log = Mutex::new(Log { last: shared.tree().last_zxid(), is_awaited: false });
        Snapshotter {
            shared,
            metrics,
            snapshot_dir: version_dir(&config.data_dir),
            log_dir: version_dir(&config.data_log_dir),
            retain: config.autopurge_snap_retain_count as usize,
            options: SnapshotOptions {
                digest: config.digest_enabled,
                last_zxid: config.serialize_last_zxid,
                compression: config.snapshot_compression,
                ..SnapshotOptions::default()
            },
            purge,
            busy: AtomicBool::new(false),
            outdated: AtomicUsize::new(0),
            files: Mutex::new(()),
            writing: Mutex::new(None),
            log,
            log_changed: Condvar::new(),
            awaited: Condvar::new(),
            stop_purging: Mutex::new(None),
        }
    }

    /// Starts a snapshot in the background; when one is still being written, that one will do.
    pub(super) fn start(self: &Arc<Self>) {
        if self.outdated.load(Ordering::Acquire) > 0 {
            tracing::info!("the state is being read from disk; no snapshot of it is needed");
            return;
        }
        if self.busy.swap(true, Ordering::AcqRel) {
            // One of a large tree takes its time, so that clients do not feel it.
            tracing::debug!("a snapshot is still being written; not starting another");
            return;
        }
        let busy = Busy(Arc::clone(self));
        let spawned = std::thread::Builder::new().name("menagerie-snapshot".to_owned()).spawn(move || {
            match busy.0.write_slowly() {
                Ok(()) => {}
                Err(error @ storage::Error::TreeReplaced) => tracing::info!(%error, "a snapshot was given up"),
                Err(error) => tracing::error!(%error, "the snapshot failed; the log still has everything"),
            }
        });
        match spawned {
            Ok(thread) => *lock(&self.writing) = Some(thread),
            Err(error) => tracing::error!(%error, "cannot start the snapshot's thread"),
        }
    }

    /// The state is not what the disk has until [`Snapshotter::resume`]: until then no snapshot is started.
    pub(super) fn suspend(&self) {
        self.outdated.fetch_add(1, Ordering::AcqRel);
    }

    /// The state is what the disk has, once as often as it was said that it is not.
    pub(super) fn resume(&self) {
        self.outdated.fetch_sub(1, Ordering::AcqRel);
    }

    /// The log holds everything through this transaction.
    pub(super) fn logged(&self, last: Zxid) {
        lock(&self.log).last = last;
        self.log_changed.notify_all();
    }

    /// Waits until the log holds this transaction; `false` when that would take the one who waits for us.
    fn is_logged(&self, zxid: Zxid) -> bool {
        let waits = |log: &mut Log| log.last < zxid && !log.is_awaited;
        let log = self.log_changed.wait_while(lock(&self.log), waits).unwrap_or_else(PoisonError::into_inner);
        log.last >= zxid
    }

    /// Blocks until the log holds this transaction, or the time is over.
    #[cfg(feature = "admin")]
    pub(super) fn wait_for_log(&self, zxid: Zxid, patience: std::time::Duration) {
        drop(self.log_changed.wait_timeout_while(lock(&self.log), patience, |log| log.last < zxid));
    }

    /// Does something with the files of log and snapshots while nobody else does. Blocks until a snapshot that is being
    /// written is on disk or given up. Called by the thread that starts snapshots, so none begins meanwhile.
    pub(super) fn exclusively<T>(&self, work: impl FnOnce() -> T) -> T {
        self.join();
        let _files = lock(&self.files);
        work()
    }

    /// Blocks until the snapshot that is being written, if there is one, is on disk or given up, and ends the purging.
    pub(super) fn wait(&self) {
        lock(&self.stop_purging).take();
        self.join();
    }

    fn join(&self) {
        let writing = lock(&self.writing).take();
        if let Some(thread) = writing {
            let await_it = |is_awaited| {
                lock(&self.log).is_awaited = is_awaited;
                self.log_changed.notify_all();
                self.awaited.notify_all();
            };
            await_it(true);
            // It says itself what went wrong.
            let _ = thread.join();
            await_it(false);
        }
    }

    /// Writes a snapshot now, as fast as the disk takes it.
    pub(super) fn write(&self) -> Result<(), storage::Error> {
        self.write_with(|| ())
    }

    /// Writes a snapshot beside clients, and leaves them most of the processor and the disk until somebody waits for its end.
    fn write_slowly(&self) -> Result<(), storage::Error> {
        let (mut pace, mut woke) = (Pace::default(), Instant::now());
        self.write_with(|| {
            if let Some(rest) = pace.rest_after(woke.elapsed()) {
                let log = lock(&self.log);
                // Whoever begins to wait ends the rest.
                drop(self.awaited.wait_timeout_while(log, rest, |log| !log.is_awaited));
            }
            woke = Instant::now();
        })
    }

    /// Writes a snapshot, and calls `pause` before each look at the tree.
    fn write_with(&self, mut pause: impl FnMut()) -> Result<(), storage::Error> {
        let started = Instant::now();
        let (cursor, sessions) = {
            // Commits hold the tree while they open and close sessions: under its lock both are of one moment.
            let tree = self.shared.tree();
            (SnapshotCursor::new(&tree), self.shared.sessions())
        };
        let look = |see: &mut dyn FnMut(&DataTree)| {
            pause();
            see(&self.shared.tree());
        };
        let (disk, dir, is_logged) = (disk(), &self.snapshot_dir, |zxid| self.is_logged(zxid));
        let written =
            snapshot::write_behind_log(disk.as_ref(), dir, cursor, &sessions, &self.options, look, is_logged)?;
        self.metrics.snapshot_time.add(u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX));
        tracing::info!(file = %written.path.display(), "snapshot written");
        Ok(())
    }

    /// Purges old files now, unless they are to be kept.
    pub(super) fn purge(&self) {
        if self.purge.is_some() {
            let _files = lock(&self.files);
            match storage::purge(disk().as_ref(), &self.snapshot_dir, &self.log_dir, self.retain) {
                Ok(removed) => tracing::info!(files = removed.len(), "purged old snapshots and logs"),
                Err(error) => tracing::warn!(%error, "cannot purge old snapshots and logs"),
            }
        }
    }

    /// Purges old files by the schedule, if there is one.
    pub(super) fn purge_regularly(self: &Arc<Self>) {
        let Some(PurgeSchedule { mut delay, interval }) = self.purge else { return };
        let weak = Arc::downgrade(self);
        let (sender, stopped) = mpsc::channel::<()>();
        *lock(&self.stop_purging) = Some(sender);
        let purge = move || {
            while stopped.recv_timeout(delay) == Err(mpsc::RecvTimeoutError::Timeout)
                && let Some(snapshotter) = weak.upgrade()
            {
                snapshotter.purge();
                delay = interval;
            }
        };
        if let Err(error) = std::thread::Builder::new().name("menagerie-purge".to_owned()).spawn(purge) {
            tracing::error!(%error, "cannot start the purge's thread");
        }
    }
}

/// A snapshot that is being written. Also when its thread panics or never starts, the next one may.
struct Busy(Arc<Snapshotter>);

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.busy.store(false, Ordering::Release);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
