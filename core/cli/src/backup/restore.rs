//! `menagerie restore`: writes a backup into the empty data directories of a stopped server.

use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use menagerie_core::server::{ServerConfig, version_dir};
use menagerie_core::storage::{self, Backup, Disk, RealDisk};

use super::describe;
use super::error::BackupCommandError;

/// A member that does not accept a connection within this time is considered stopped.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The arguments of `menagerie restore`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Run this on every member, with the same file and options, as the server's user. Then start the \
                  members.\n\nExit codes: 0 restored, 1 refused or failed, 2 bad arguments or configuration."
)]
pub struct RestoreCommandOptions {
    /// Backup file written by `menagerie backup` or /commands/snapshot
    file: PathBuf,
    /// Configuration file of the server to restore
    #[arg(value_name = "zoo.cfg")]
    config: String,
    /// Drop all sessions and ephemeral znodes, so that every client sees its session expire
    #[arg(long)]
    without_ephemerals: bool,
    /// Start N epochs after the backup; N must exceed the number of elections since, so that no zxid repeats
    #[arg(long, value_name = "N", default_value_t = storage::RestoreOptions::default().epochs_ahead)]
    epochs_ahead: u32,
    /// Accept a fuzzy snapshot, which may contain partly applied transactions
    #[arg(long)]
    allow_fuzzy: bool,
    /// Proceed although other members are running; use only if they were restored from the same file
    #[arg(long)]
    ignore_running_members: bool,
}

pub(super) fn run(options: &RestoreCommandOptions, jvm_flags: &str) -> Result<String, BackupCommandError> {
    let config = ServerConfig::from_args_and_flags(std::slice::from_ref(&options.config), jvm_flags)?;
    let (max_length, seed) = (config.max_entry_bytes(), fastrand::u64(..));
    let mut backup = Backup::read(&RealDisk, &options.file, max_length, seed, options.allow_fuzzy)?;
    let original_summary = describe(&backup);
    let RestoreCommandOptions { without_ephemerals, epochs_ahead, .. } = *options;
    backup.start_new_history(storage::RestoreOptions { without_ephemerals, epochs_ahead })?;

    let (snap_dir, log_dir) = (version_dir(&config.data_dir), version_dir(&config.data_log_dir));
    let dirs = if snap_dir == log_dir { vec![&snap_dir] } else { vec![&snap_dir, &log_dir] };
    let mut locks = Vec::new();
    for dir in &dirs {
        RealDisk.create_dir_all(dir).map_err(BackupCommandError::file(dir))?;
        locks.push(storage::lock(&RealDisk, dir)?);
    }
    // Complete any interrupted restore first. Its result counts as existing data.
    storage::finish_restore(&RealDisk, &snap_dir, &log_dir)?;
    for dir in dirs {
        if !storage::snapshot_files(&RealDisk, dir)?.is_empty() || !storage::log_files(&RealDisk, dir)?.is_empty() {
            return Err(BackupCommandError::NotEmpty(dir.clone()));
        }
    }
    if !options.ignore_running_members {
        ensure_members_stopped(&config)?;
    }
    storage::commit_restore(&RealDisk, &snap_dir, &backup)?;
    storage::finish_restore(&RealDisk, &snap_dir, &log_dir)?;
    Ok(format!("{}: {original_summary}\n{}: {}", options.file.display(), snap_dir.display(), describe(&backup)))
}

/// Fails if a member of the ensemble is found running. Probes each election port, on which a member listens whether or
/// not it has a quorum.
fn ensure_members_stopped(config: &ServerConfig) -> Result<(), BackupCommandError> {
    for (&id, member) in config.ensemble.iter().flat_map(|ensemble| &ensemble.members) {
        let hosts =
            member.addresses.iter().map(|address| (address.host.trim_matches(['[', ']']), address.election_port));
        let mut addresses = hosts.filter_map(|host| host.to_socket_addrs().ok()).flatten();
        if let Some(address) = addresses.find(|address| TcpStream::connect_timeout(address, CONNECT_TIMEOUT).is_ok()) {
            return Err(BackupCommandError::MemberRunning { id, address });
        }
    }
    Ok(())
}
