//! Recovers the server's initial state from disk. A standalone server removes orphaned ephemeral znodes immediately.
//! An ensemble member leaves repairs to the leader, so that replicas do not diverge.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::commits::CommittedZxidFileWriter;
use super::purge::{self, PurgeSchedule};
use crate::server::config::directories::{disk, version_dir};
use crate::server::{ServerConfig, ServerError};
use crate::state::tree::DataTree;
use crate::storage::{
    self, DirLock, LocalHistoryIntegrity, LogAndSnapshotStore, LogAndSnapshotStoreOptions, RecoveredStorage,
    StorageRecoveryOptions, StorageStartOptions, TxnLogOptions,
};
use crate::zab::{self, InMemoryTxnLogTail, LogEntry, ZabEpochState};

/// The state recovered from disk at startup.
pub(crate) struct RecoveredServerState {
    pub(crate) tree: DataTree,
    pub(crate) sessions: BTreeMap<i64, i32>,
    /// Transactions replayed after the snapshot. They and their bytes count toward the next snapshot.
    pub(crate) txns_replayed: u64,
    pub(crate) bytes_replayed: u64,
    pub(crate) needs_snapshot: bool,
    /// The epochs and recent log for Zab. `None` for a standalone server.
    pub(crate) history: Option<zab::RecoveredZabState>,
    /// Why the member may have lost data, if it has.
    pub(crate) loss: Option<String>,
    /// Whether data may have been lost, or recovery has worked around damage such as an unreadable snapshot.
    pub(crate) has_found_damage: bool,
    /// The corrupt snapshots that recovery skipped.
    pub(crate) skipped_snapshots: Vec<PathBuf>,
    /// Exclusive locks on the data directories.
    pub(crate) locks: Vec<DirLock>,
    pub(crate) store: LogAndSnapshotStore,
    pub(crate) purge: Option<PurgeSchedule>,
    pub(crate) commits: CommittedZxidFileWriter,
}

/// Loads the snapshots and logs. If `member` is set, also loads the epochs and the log tail. Blocks on file I/O.
///
/// # Errors
/// Fails if the data directories are missing, locked, unreadable or read-only, or if a standalone server's files are
/// damaged.
pub(crate) fn recover(
    config: &ServerConfig,
    member: Option<&zab::ZabConfig>,
) -> Result<RecoveredServerState, ServerError> {
    try_to_recover(config, member).map_err(|error| match error {
        ServerError::Storage(error) if error.is_damage() => ServerError::Damaged { error },
        other => other,
    })
}

fn try_to_recover(config: &ServerConfig, member: Option<&zab::ZabConfig>) -> Result<RecoveredServerState, ServerError> {
    let (snapshot_dir, log_dir) = (version_dir(&config.data_dir), version_dir(&config.data_log_dir));
    if !config.datadir_autocreate {
        require_directories(config)?;
    }
    for directory in [&snapshot_dir, &log_dir] {
        let created = disk().create_dir_all(directory);
        created.map_err(|source| storage::Error::Io { action: "create", path: directory.clone(), source })?;
    }
    // Lock the parents too, because a lock moves with its directory if `version-2` is renamed.
    let locks = storage::lock_all(disk().as_ref(), &[&snapshot_dir, &log_dir, &config.data_dir, &config.data_log_dir])?;
    check_writable(&snapshot_dir)?;
    check_writable(&log_dir)?;
    storage::finish_restore(disk().as_ref(), &snapshot_dir, &log_dir)?;
    let options = start_options(config, member.is_some())?;
    let RecoveredStorage { data: recovered, history, store } =
        storage::start(&disk(), &snapshot_dir, &log_dir, &options)?;
    let loss = if let LocalHistoryIntegrity::Lost { reason, .. } = &history { Some(reason.clone()) } else { None };
    if let Some(reason) = &loss {
        tracing::warn!(%reason, "this member may have lost data; it will not serve or vote until it has synced with a leader");
    } else if recovered.report.has_warnings() {
        tracing::warn!("recovery finished with warnings: {}", recovered.report);
    } else {
        tracing::info!("{}", recovered.report);
    }
    if member.is_none() && recovered.report.is_fresh() && !options.autocreate && !options.is_declared_new {
        return Err(ServerError::NoDatabase { data_dir: config.data_dir.clone() });
    }
    let mut tree = recovered.tree;
    let mut history = member.map(|member| zab_state(config, member, &history, tree.last_zxid())).transpose()?;
    let commits = CommittedZxidFileWriter::recover(&snapshot_dir, tree.last_zxid(), history.as_mut())?;
    // Neither ZooKeeper nor Menagerie starts from logs without a snapshot, so write one. Skip it after data loss,
    // because an empty snapshot would hide the loss.
    let mut needs_snapshot = recovered.report.snapshot.is_none() && loss.is_none();
    if member.is_none() {
        // No transaction records the removal, so without a snapshot the orphans would return on the next start.
        needs_snapshot |= remove_orphans(&mut tree, &recovered.sessions);
    }
    // A damaged member starts with an empty tree, but its directory is new only if it has no files.
    let is_new = recovered.report.is_fresh()
        && storage::snapshot_files(disk().as_ref(), &snapshot_dir)?.is_empty()
        && storage::log_files(disk().as_ref(), &log_dir)?.is_empty();
    let purge = purge::schedule(config, is_new);
    Ok(RecoveredServerState {
        tree,
        sessions: recovered.sessions,
        txns_replayed: recovered.report.txns_replayed,
        bytes_replayed: recovered.report.bytes_replayed,
        needs_snapshot,
        history,
        has_found_damage: loss.is_some() || recovered.report.has_warnings(),
        skipped_snapshots: recovered.report.skipped_snapshots.into_iter().map(|(path, _)| path).collect(),
        loss,
        locks,
        store,
        purge,
        commits,
    })
}

/// Fails if the server may not create files in `directory`. It would otherwise look healthy until its first write.
fn check_writable(directory: &Path) -> Result<(), storage::Error> {
    let probe = directory.join("tmp.writable");
    // Remove a leftover first, because it may belong to another user.
    let _ = disk().remove(&probe);
    match disk().create(&probe).map(drop).and_then(|()| disk().remove(&probe)) {
        Err(source) if matches!(source.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem) => {
            Err(storage::Error::Io { action: "create files in", path: directory.to_owned(), source })
        }
        // A server must be able to start on a full disk, so that it can purge.
        _ => Ok(()),
    }
}

/// Returns the storage recovery options for `config`.
pub(crate) fn recover_options(config: &ServerConfig) -> StorageRecoveryOptions {
    StorageRecoveryOptions {
        trust_empty: config.snapshot_trust_empty,
        max_entry_bytes: config.max_entry_bytes(),
        seed: fastrand::u64(..),
    }
}

fn start_options(config: &ServerConfig, is_member: bool) -> Result<StorageStartOptions, ServerError> {
    let log = TxnLogOptions {
        pre_alloc_bytes: u64::from(config.pre_alloc_kb) * 1024,
        force_sync: config.force_sync,
        max_entry_bytes: config.max_entry_bytes(),
    };
    Ok(StorageStartOptions {
        is_member,
        autocreate: config.db_autocreate,
        is_declared_new: storage::has_initialize_marker(disk().as_ref(), &directories(config))?,
        store: LogAndSnapshotStoreOptions { log, recover: recover_options(config) },
    })
}

/// Returns the epochs for `history`, and the tail of the log that ends at `last`.
fn zab_state(
    config: &ServerConfig,
    member: &zab::ZabConfig,
    history: &LocalHistoryIntegrity,
    last: crate::wire::Zxid,
) -> Result<zab::RecoveredZabState, ServerError> {
    let epochs = match *history {
        LocalHistoryIntegrity::Intact { accepted, current } => ZabEpochState::new(accepted, current)?,
        LocalHistoryIntegrity::Unconfirmed => ZabEpochState::unconfirmed(),
        LocalHistoryIntegrity::Lost { accepted, current, .. } => {
            ZabEpochState::new(accepted, current)?.with_history_lost()
        }
    };
    let (snapshot_dir, log_dir) = (&version_dir(&config.data_dir), &version_dir(&config.data_log_dir));
    let (entries, bytes) = (member.window_entries, member.window_bytes);
    let recent =
        storage::recent_entries(&disk(), snapshot_dir, log_dir, last, entries, bytes, config.max_entry_bytes())?;
    let entries = recent.entries.into_iter().map(|(zxid, payload)| LogEntry { zxid, payload }).collect();
    let log = InMemoryTxnLogTail::new(recent.before, entries, member.window_entries, member.window_bytes);
    // If there is no snapshot yet, one of the recovered state is about to be written.
    let oldest_snapshot = storage::oldest_snapshot(disk().as_ref(), snapshot_dir)?.unwrap_or(last);
    Ok(zab::RecoveredZabState { epochs, log, oldest_snapshot })
}

/// Removes ephemeral znodes whose session no longer exists. Returns whether any were removed.
fn remove_orphans(tree: &mut DataTree, sessions: &BTreeMap<i64, i32>) -> bool {
    let orphans = storage::remove_orphaned_ephemerals(tree, sessions);
    for session in &orphans {
        tracing::info!(
            session = format_args!("0x{session:x}"),
            "removing the ephemeral znodes of a session that is gone"
        );
    }
    !orphans.is_empty()
}

pub(crate) fn directories(config: &ServerConfig) -> [&Path; 2] {
    [&config.data_dir, &config.data_log_dir]
}

/// Checks that `version-2` exists in `dataDir` and `dataLogDir`, for `datadir.autocreate=false`. Checking the parents
/// would not do, because a mount point exists even if its disk is not mounted.
fn require_directories(config: &ServerConfig) -> Result<(), ServerError> {
    for directory in directories(config).map(version_dir) {
        if disk().list(&directory).is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            return Err(ServerError::NoDirectory { directory });
        }
    }
    Ok(())
}
