//! `menagerie restore`: writes a backup into the empty data directories of a stopped server.

use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use menagerie_core::server::{ServerConfig, version_dir};
use menagerie_core::storage::{self, BackupContents, Disk, RealDisk};
use menagerie_core::wire::Zxid;

use super::error::BackupCommandError;
use super::upload::RestoreToServersArgs;
use super::{RestoreContentCliOptions, describe};
use crate::owner::{self, DirectoryUserAndGroup};

/// A member that does not accept a connection within this time is considered stopped.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The arguments of `menagerie restore`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "With --server, restores a running ensemble: list every member. This requires the super user: pass \
                  user:password in --auth-file or MENAGERIE_AUTH, or use a client certificate.\n\nWith zoo.cfg, \
                  restores the empty data directory of a stopped server. Run it on every member, with the same file \
                  and options, as root or as the server's user. Then start the members.\n\nExit codes: 0 restored, 1 \
                  refused or failed, 2 bad arguments or configuration."
)]
pub struct RestoreCommandOptions {
    /// Backup file written by `menagerie backup` or /commands/snapshot
    pub(super) file: PathBuf,
    /// Configuration file of the stopped server to restore
    #[arg(value_name = "zoo.cfg", required_unless_present = "server", conflicts_with = "server")]
    pub(super) config: Option<String>,
    #[command(flatten)]
    pub(super) upload: RestoreToServersArgs,
    #[command(flatten)]
    pub(super) history: RestoreContentCliOptions,
    /// Proceed although other members are running; use only if they were restored from the same file
    #[arg(long, conflicts_with = "server")]
    ignore_running_members: bool,
}

pub(super) fn run(
    options: &RestoreCommandOptions,
    config: &str,
    jvm_flags: &str,
) -> Result<String, BackupCommandError> {
    let config = ServerConfig::from_args_and_flags(&[config.to_owned()], jvm_flags)?;
    let RestoreContentCliOptions { without_ephemerals, epochs_ahead, allow_fuzzy } = options.history;
    let (max_length, seed) = (config.max_entry_bytes(), fastrand::u64(..));
    let mut backup = BackupContents::read(&RealDisk, &options.file, max_length, seed, allow_fuzzy)?;
    let original_summary = describe(&backup);
    backup.start_new_history(storage::BackupRestoreOptions { without_ephemerals, epochs_ahead })?;
    if let Some(members) = config.ensemble.as_ref().filter(|_| config.is_distributed() && config.reconfig_enabled) {
        let (version, zxid) = (Zxid(members.version), backup.tree.last_zxid());
        // The restored zxid must exceed the version of the member list. If it does not, fail instead of raising the
        // epoch automatically: all members must restore to the same epoch, but their list versions may differ.
        if version >= zxid {
            let margin = storage::BackupRestoreOptions::default().epochs_ahead;
            let epochs_ahead = epochs_ahead + (version.epoch() - zxid.epoch()) + margin;
            return Err(BackupCommandError::MemberListAhead { version: members.version, epochs_ahead });
        }
        backup.keep_members(members);
    }

    // Switch users only after the backup file has been read, because the directory's owner may have no access to it.
    owner::switch_to(
        DirectoryUserAndGroup::of(&config.data_dir).or_else(|| DirectoryUserAndGroup::of(&config.data_log_dir)),
    )?;
    let (snap_dir, log_dir) = (version_dir(&config.data_dir), version_dir(&config.data_log_dir));
    for dir in [&snap_dir, &log_dir] {
        RealDisk.create_dir_all(dir).map_err(BackupCommandError::file(dir))?;
    }
    // Lock `dataDir` and `dataLogDir` as well as their `version-2` subdirectories. That detects a running server even
    // if its `version-2` has been renamed.
    let locked = storage::lock_all(&RealDisk, &[&snap_dir, &log_dir, &config.data_dir, &config.data_log_dir]);
    let _locks = locked.map_err(|error| match error {
        storage::Error::InUse { dir } => BackupCommandError::InUse(dir),
        other => BackupCommandError::Storage(other),
    })?;
    // Complete any interrupted restore first. Its result counts as existing data.
    storage::finish_restore(&RealDisk, &snap_dir, &log_dir)?;
    for dir in [&snap_dir, &log_dir] {
        if !storage::snapshot_files(&RealDisk, dir)?.is_empty() || !storage::log_files(&RealDisk, dir)?.is_empty() {
            return Err(BackupCommandError::NotEmpty(dir.clone()));
        }
    }
    match storage::check_no_pending_snapshot(&RealDisk, &snap_dir) {
        Err(storage::Error::PendingSnapshot { .. }) => return Err(BackupCommandError::NotEmpty(snap_dir)),
        checked => checked?,
    }
    if !options.ignore_running_members {
        ensure_members_stopped(&config)?;
    }
    // Enable automatic purging by default, as for a new server: the directory has no old files that anyone relies on.
    storage::write_autopurge_marker(&RealDisk, &config.data_dir)?;
    storage::commit_restore(&RealDisk, &snap_dir, &backup)?;
    storage::finish_restore(&RealDisk, &snap_dir, &log_dir)?;
    Ok(format!("{}: {original_summary}\n{}: {}", options.file.display(), snap_dir.display(), describe(&backup)))
}

/// Fails if a member of the ensemble is found running. Probes each election port, on which a member listens whether or
/// not it has a quorum. Then probes the plaintext client port, because a standalone server has no election port.
fn ensure_members_stopped(config: &ServerConfig) -> Result<(), BackupCommandError> {
    for (&id, member) in config.ensemble.iter().flat_map(|ensemble| &ensemble.members) {
        let hosts =
            member.addresses.iter().map(|address| (address.host.trim_matches(['[', ']']), address.election_port));
        let mut addresses = hosts.filter_map(|host| host.to_socket_addrs().ok()).flatten();
        if let Some(address) = addresses.find(|address| TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_ok()) {
            return Err(BackupCommandError::MemberRunning { id, address });
        }
    }
    let listening =
        config.client_address.filter(|address| TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_ok());
    listening.map_or(Ok(()), |address| Err(BackupCommandError::ServerRunning(address)))
}
