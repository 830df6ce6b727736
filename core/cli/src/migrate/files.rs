//! Loads a local member's data files as the server would at startup, without modifying them.

use std::sync::Arc;

use menagerie_core::server::{ServerConfig, ServerError};
use menagerie_core::storage::{
    Disk, EpochFile, Error, LogFileEndState, LogReader, RealDisk, RecoveredData, StorageRecoveryOptions,
    check_no_pending_snapshot, is_loss_recorded, log_files, min_last_zxid, recover_read_only,
};
use menagerie_core::wire::Zxid;

/// Recovers the tree from the newest readable snapshot and the log after it. The log is needed because the newest
/// snapshot can be months old.
///
/// Also returns a description of any lost transactions or *pending snapshot*: one from a restore or from the leader,
/// with which Menagerie will replace the data files at its next start.
///
/// # Errors
/// If no tree can be recovered, describes the pending snapshot, the recovery error, or that there is no snapshot.
pub(super) fn recover(config: &ServerConfig) -> Result<(RecoveredData, Option<String>), String> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let [snapshots, logs] = [&config.data_dir, &config.data_log_dir].map(|directory| directory.join("version-2"));
    let options =
        StorageRecoveryOptions { max_entry_bytes: config.max_entry_bytes(), ..StorageRecoveryOptions::default() };
    // Read the durable zxid before the log, because a running server raises it only after it has written the log.
    let durable = min_last_zxid(disk.as_ref(), &snapshots).map_err(|error| error.to_string())?;
    let pending = check_no_pending_snapshot(disk.as_ref(), &snapshots).err().map(|error| error.to_string());
    let reason = match recover_read_only(&disk, &snapshots, &logs, &options) {
        Ok((recovered, required_end)) if recovered.report.snapshot.is_some() => {
            let loss = pending.or_else(|| describe_loss(&recovered, required_end.max(durable.unwrap_or_default())));
            return Ok((recovered, loss));
        }
        Ok(_) | Err(Error::NoSnapshot { .. }) => format!("there is no snapshot in {}", snapshots.display()),
        Err(error) => ServerError::from(error).to_string(),
    };
    Err(pending.unwrap_or(reason))
}

/// Checks that a member can start from its files without losing transactions, and returns its data. A log gap before
/// the snapshot is harmless; it is normal after a SNAP sync.
///
/// # Errors
/// Fails if recovery fails, if a snapshot is pending, or if the log has a gap after the snapshot or ends too early.
pub(super) fn check(config: &ServerConfig) -> Result<RecoveredData, String> {
    let (recovered, loss) = recover(config)?;
    loss.map_or(Ok(recovered), Err)
}

/// Checks that ZooKeeper can read the logs that it replays after the snapshot of `recovered`. Unlike Menagerie,
/// ZooKeeper also reads the log that ends at the snapshot, and fails at a torn record with a wrong checksum
/// (`FileTxnIterator`).
///
/// # Errors
/// Describes the first log that would keep ZooKeeper from starting.
pub(super) fn check_logs_for_zookeeper(config: &ServerConfig, recovered: &RecoveredData) -> Result<(), String> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let logs = log_files(disk.as_ref(), &config.data_log_dir.join("version-2")).map_err(|error| error.to_string())?;
    let snapshot = recovered.report.snapshot.as_ref().map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
    let start = logs.iter().rposition(|(first, _)| *first <= snapshot).unwrap_or(0);
    for (_, path) in &logs[start..] {
        let read = || {
            let mut reader = LogReader::open(&disk, path, config.max_entry_bytes())?;
            while reader.next_entry()?.is_some() {}
            Ok::<_, Error>(reader.end().is_some_and(LogFileEndState::has_wrong_checksum))
        };
        let problem = match read() {
            Ok(false) => continue,
            Ok(true) => format!("{} ends with a torn write", path.display()),
            Err(error) if error.is_corruption() => error.to_string(),
            Err(error) => return Err(error.to_string()),
        };
        return Err(format!(
            "{problem}, so ZooKeeper would not start. While this member runs Menagerie, write to the ensemble and \
             then run `takesnapshot` on it, so that the log is no longer needed"
        ));
    }
    Ok(())
}

/// Checks that `currentEpoch` is not behind the data, which ends at `last`. ZooKeeper refuses to start otherwise
/// (`QuorumPeer.loadDataBase`). The member must be stopped, because that state is normal during a sync.
///
/// # Errors
/// Fails if the member was stopped before it finished a sync, or if its files cannot be read.
pub(super) fn check_current_epoch(config: &ServerConfig, last: Zxid) -> Result<(), String> {
    let dir = config.data_dir.join("version-2");
    let current = EpochFile::current(&dir).read(&RealDisk).map_err(|error| error.to_string())?;
    let has_loss = is_loss_recorded(&RealDisk, &dir).map_err(|error| error.to_string())?;
    if current.map_or(has_loss, |epoch| epoch < last.epoch()) {
        return Err(
            "it had not finished syncing with its leader, so ZooKeeper would not start. Start Menagerie, wait \
             until it serves, and then run this command again"
                .to_owned(),
        );
    }
    Ok(())
}

/// Checks the header of the newest log, which ZooKeeper needs to start (ZOOKEEPER-2332). The member must be stopped,
/// because a running server may be about to write the header.
///
/// # Errors
/// Fails if that log has no header or cannot be read.
pub(super) fn check_log_header(config: &ServerConfig) -> Result<(), String> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let logs = log_files(disk.as_ref(), &config.data_log_dir.join("version-2")).map_err(|error| error.to_string())?;
    let Some((_, path)) = logs.last() else { return Ok(()) };
    let reader = LogReader::open(&disk, path, config.max_entry_bytes()).map_err(|error| error.to_string())?;
    if matches!(reader.end(), Some(LogFileEndState::NoHeader)) {
        return Err(format!(
            "{} has no header, so ZooKeeper may refuse to start. Start Menagerie, which deletes the empty log, and \
             then run this command again",
            path.display()
        ));
    }
    Ok(())
}

/// Describes the first gap in the log after the snapshot, or else a log that ends before the zxid `end`. Also names
/// the skipped snapshots, which may hold the missing transactions.
fn describe_loss(recovered: &RecoveredData, end: Zxid) -> Option<String> {
    let (report, last) = (&recovered.report, recovered.last_zxid);
    let loss = match report.gaps.first() {
        Some(gap) => format!("the log has a gap between {} and {}", gap.after, gap.before),
        None if last < end => format!("the log ends at {last}, but the server had logged transactions up to {end}"),
        None => return None,
    };
    Some(report.skipped_snapshots.iter().fold(loss, |text, (_, error)| format!("{text}; skipped a snapshot: {error}")))
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests panic on failure and create real files")]
    use std::path::Path;

    use menagerie_core::storage::commit_marker;

    use super::*;

    /// Returns a data directory with copies of the storage test vectors `files`, and a configuration that uses it.
    pub(in crate::migrate) fn member_with_files(files: &[&str]) -> (tempfile::TempDir, ServerConfig) {
        let home = tempfile::tempdir().unwrap();
        let (data_dir, directory) = (home.path().to_owned(), home.path().join("version-2"));
        std::fs::create_dir(&directory).unwrap();
        let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/linked/storage_vectors");
        for file in files {
            std::fs::copy(vectors.join(file), directory.join(file)).unwrap();
        }
        (home, ServerConfig { data_log_dir: data_dir.clone(), data_dir, ..ServerConfig::default() })
    }

    /// Regression test: `migrate --apply` left healthy members stopped because it reported their logs as damaged. The
    /// logs had a gap covered by a snapshot from the leader, or entries that need a larger `jute.maxbuffer`.
    #[test]
    fn log_gap_covered_by_a_snapshot_is_not_damage() {
        let (home, config) = member_with_files(&["log.1", "log.4d", "snapshot.4b"]);
        let directory = home.path().join("version-2");
        assert_eq!(check(&config).map(drop).unwrap_err(), "the log has a gap between 0x4b and 0x4d");
        // Simulate a SNAP sync that covers the gap. ZooKeeper keeps the older logs in that case.
        std::fs::copy(directory.join("snapshot.4b"), directory.join("snapshot.4c")).unwrap();
        assert_eq!(check(&config).map(drop), Ok(()));
    }

    /// Regression test: the check passed although a snapshot from the leader (`install.<zxid>`) had yet to replace the
    /// data files. A rollback could then start ZooKeeper, which ignores that snapshot, on the outdated files.
    #[test]
    fn pending_snapshot_fails_the_check() {
        for files in [&["snapshot.4b"][..], &[]] {
            let (home, config) = member_with_files(files);
            std::fs::write(home.path().join("version-2/install.50"), b"").unwrap();
            let reason = check(&config).map(drop).unwrap_err();
            assert!(reason.contains("install.50"), "{reason}");
        }
    }

    /// Regression test: after an I/O error in the newest snapshot, the check passed with an older one. Recovery does
    /// not fall back in that case, so `migrate --apply` stopped a healthy member that then could not start.
    #[test]
    fn io_error_in_the_newest_snapshot_fails_the_check() {
        let (home, config) = member_with_files(&["snapshot.4b"]);
        let newest = home.path().join("version-2/snapshot.50");
        // Unlike a missing permission, a link to itself causes an error for root too.
        std::os::unix::fs::symlink(&newest, &newest).unwrap();
        let reason = check(&config).map(drop).unwrap_err();
        assert!(reason.contains("snapshot.50"), "{reason}");
    }

    #[test]
    fn log_in_the_snapshot_directory_fails_the_check() {
        let ((_home, config), (logs, _)) = (member_with_files(&["snapshot.4b", "log.4d"]), member_with_files(&[]));
        let reason = check(&ServerConfig { data_log_dir: logs.path().to_owned(), ..config }).map(drop).unwrap_err();
        assert!(reason.contains("belong in dataLogDir"), "{reason}");
    }

    /// Regression test: the check passed with an older snapshot although the log did not reach the corrupt one.
    #[test]
    fn log_must_reach_a_corrupt_snapshot_that_is_complete() {
        for (name, is_complete, is_recoverable) in
            [("snapshot.4e", true, true), ("snapshot.50", false, true), ("snapshot.50", true, false)]
        {
            let (home, config) = member_with_files(&["snapshot.4b", "log.28", "log.4d"]);
            let directory = home.path().join("version-2");
            let mut bytes = std::fs::read(directory.join("snapshot.4b")).unwrap();
            bytes[100] ^= 1;
            std::fs::write(directory.join(name), if is_complete { &bytes } else { &bytes[..200] }).unwrap();
            let checked = check(&config).map(drop);
            assert_eq!(checked.is_ok(), is_recoverable, "{name}: {checked:?}");
            assert!(checked.err().is_none_or(|reason| reason.contains(name)));
        }
    }

    /// Regression test: the checks passed although the log had lost its end, so a rollback could start ZooKeeper on a
    /// member that lacked acknowledged transactions.
    #[test]
    fn log_that_ends_too_early_is_damage() {
        let (home, config) = member_with_files(&["snapshot.4b"]);
        let directory = home.path().join("version-2");
        let check_after_commit = |zxid| {
            commit_marker::write(&RealDisk, &directory, Zxid(zxid)).unwrap();
            check(&config).map(drop)
        };
        assert_eq!(check_after_commit(0x4b), Ok(()));
        let reason = check_after_commit(0x4c).unwrap_err();
        assert_eq!(reason, "the log ends at 0x4b, but the server had logged transactions up to 0x4c");
    }
}
