//! Recovers the server's initial state from disk. A standalone server repairs inconsistencies immediately. An ensemble
//! member leaves repairs to the leader, so that replicas do not diverge.

use std::collections::BTreeMap;
use std::path::Path;

use super::purge::{self, PurgeSchedule};
use crate::server::config::directories::{disk, version_dir};
use crate::server::{ServerConfig, ServerError};
use crate::state::tree::DataTree;
use crate::storage::{self, DirLock, DurableStore, RecoverOptions, StoreOptions, TxnLogOptions};
use crate::zab::{self, Epochs, LogEntry, RecentLog};

/// The state recovered from disk at startup.
pub(crate) struct RecoveredState {
    pub(crate) tree: DataTree,
    pub(crate) sessions: BTreeMap<i64, i32>,
    /// Transactions replayed after the snapshot. They count toward the next snapshot.
    pub(crate) txns_replayed: u64,
    pub(crate) needs_snapshot: bool,
    /// The epochs and recent log for Zab. `None` for a standalone server.
    pub(crate) history: Option<zab::RecoveredZabState>,
    /// Exclusive locks on the data directories.
    pub(crate) locks: Vec<DirLock>,
    pub(crate) store: DurableStore,
    pub(crate) purge: Option<PurgeSchedule>,
}

/// Loads the snapshots and logs. If `member` is set, also loads the epochs and the log tail. Blocks on file I/O.
///
/// # Errors
/// Fails if the data directories are missing, locked, unreadable or corrupt.
pub(crate) fn recover(config: &ServerConfig, member: Option<&zab::ZabConfig>) -> Result<RecoveredState, ServerError> {
    try_to_recover(config, member).map_err(|error| match error {
        ServerError::Storage(error) if error.is_corruption() || error.needs_snapshot() => {
            ServerError::Damaged { error, is_member: member.is_some() }
        }
        other => other,
    })
}

fn try_to_recover(config: &ServerConfig, member: Option<&zab::ZabConfig>) -> Result<RecoveredState, ServerError> {
    let (snapshot_dir, log_dir) = (version_dir(&config.data_dir), version_dir(&config.data_log_dir));
    if !config.datadir_autocreate {
        require_directories(config)?;
    }
    for directory in [&snapshot_dir, &log_dir] {
        let created = disk().create_dir_all(directory);
        created.map_err(|source| storage::Error::Io { action: "create", path: directory.clone(), source })?;
    }
    let mut locks = vec![storage::lock(disk().as_ref(), &snapshot_dir)?];
    if log_dir != snapshot_dir {
        locks.push(storage::lock(disk().as_ref(), &log_dir)?);
    }
    if let Some(zxid) = storage::finish_restore(disk().as_ref(), &snapshot_dir, &log_dir)? {
        tracing::info!(%zxid, "a backup was restored; the old snapshots and logs are in before-restore.{:x}", zxid.0);
    }
    let may_be_empty = config.db_autocreate || storage::has_initialize_marker(disk().as_ref(), &directories(config))?;
    let options = recover_options(config);
    let recovered = storage::recover(&disk(), &snapshot_dir, &log_dir, &options)?;
    if recovered.report.has_warnings() {
        tracing::warn!("{}", recovered.report);
    } else {
        tracing::info!("{}", recovered.report);
    }
    let lost = recovered.report.is_fresh() && !may_be_empty;
    if lost && member.is_none() {
        return Err(ServerError::NoDatabase { data_dir: config.data_dir.clone() });
    }
    if recovered.report.is_fresh() && member.is_some() {
        storage::set_history_lost(disk().as_ref(), &snapshot_dir, lost)?;
    }
    let mut tree = recovered.tree;
    let history = match member {
        Some(member) => Some(history(&options, member, &snapshot_dir, &log_dir, tree.last_zxid())?),
        None => None,
    };
    // Neither ZooKeeper nor Menagerie starts from logs without a snapshot, so write one. Skip it after data loss,
    // because an empty snapshot would hide the loss.
    let mut needs_snapshot = recovered.report.snapshot.is_none() && !lost;
    if member.is_none() {
        // No transaction records the removal, so without a snapshot the orphans would return on the next start.
        needs_snapshot |= remove_orphans(&mut tree, &recovered.sessions);
    }
    let log = TxnLogOptions {
        pre_alloc_bytes: u64::from(config.pre_alloc_kb) * 1024,
        force_sync: config.force_sync,
        max_entry_bytes: options.max_entry_bytes,
    };
    let store = DurableStore::open(disk(), snapshot_dir, log_dir, StoreOptions { log, recover: options });
    let txns_replayed = recovered.report.txns_replayed;
    let purge = purge::schedule(config, recovered.report.is_fresh());
    Ok(RecoveredState {
        tree,
        sessions: recovered.sessions,
        txns_replayed,
        needs_snapshot,
        history,
        locks,
        store,
        purge,
    })
}

/// Returns the storage recovery options for `config`.
pub(crate) fn recover_options(config: &ServerConfig) -> RecoverOptions {
    RecoverOptions {
        trust_empty: config.snapshot_trust_empty,
        max_entry_bytes: config.max_entry_bytes(),
        seed: fastrand::u64(..),
    }
}

/// Loads this member's accepted and current epochs and the tail of its log.
fn history(
    options: &RecoverOptions,
    member: &zab::ZabConfig,
    snapshot_dir: &Path,
    log_dir: &Path,
    last: crate::wire::Zxid,
) -> Result<zab::RecoveredZabState, ServerError> {
    let epochs = storage::read_epochs(disk().as_ref(), snapshot_dir, last)?;
    let epochs = if let Some(current) = epochs.current {
        Epochs::new(epochs.accepted, current)?
    } else {
        tracing::warn!(
            "this member may have lost its data: it will not vote until it has synced with a leader, which needs a \
             quorum of the other members. If the whole ensemble is new, create the file initialize in each \
             member's dataDir and restart"
        );
        Epochs::without_history(epochs.accepted)
    };
    let (entries, bytes) = (member.window_entries, member.window_bytes);
    let recent =
        storage::recent_entries(&disk(), snapshot_dir, log_dir, last, entries, bytes, options.max_entry_bytes)?;
    let entries = recent.entries.into_iter().map(|(zxid, payload)| LogEntry { zxid, payload }).collect();
    let log = RecentLog::new(recent.before, entries, member.window_entries, member.window_bytes);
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

/// Checks that `dataDir` and `dataLogDir` exist, for `datadir.autocreate=false`. Subdirectories are still created.
fn require_directories(config: &ServerConfig) -> Result<(), ServerError> {
    for directory in directories(config) {
        if disk().list(directory).is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound) {
            return Err(ServerError::NoDirectory { directory: directory.to_owned() });
        }
    }
    Ok(())
}
