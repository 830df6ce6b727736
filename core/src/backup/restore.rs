//! `menagerie restore`: fills the empty directories of a server that does not run.

use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;

use super::describe;
use super::failure::Failure;
use crate::server::{ServerConfig, version_dir};
use crate::storage::{self, Backup, Disk, RealDisk};

/// How long a member may take to accept a connection before it counts as stopped.
const DIAL: Duration = Duration::from_secs(3);

/// The arguments of `menagerie restore`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Run it for every member, with the same file and options, as the user that the server runs as. Then start them.\n\n\
                        Exit codes: 0 the data is on disk, 1 refused or failed, 2 bad arguments or configuration."
)]
pub struct RestoreOptions {
    /// What `menagerie backup` or /commands/snapshot has written
    file: PathBuf,
    /// The configuration of the server that gets the data
    #[arg(value_name = "zoo.cfg")]
    config: String,
    /// Leave out the sessions and their ephemeral znodes: every client learns that its session has expired
    #[arg(long)]
    without_ephemerals: bool,
    /// Go on so many epochs after the backup: more than there were elections since, so that no zxid repeats
    #[arg(long, value_name = "N", default_value_t = storage::RestoreOptions::default().epochs_ahead)]
    epochs_ahead: u32,
    /// Take a snapshot that was written during writes, and may show half of some
    #[arg(long)]
    allow_fuzzy: bool,
    /// Go on although other members run, because they were restored from the same file
    #[arg(long)]
    ignore_running_members: bool,
}

pub(super) fn run(options: &RestoreOptions, jvm_flags: &str) -> Result<String, Failure> {
    let config = ServerConfig::from_args_and_flags(std::slice::from_ref(&options.config), jvm_flags)?;
    let (max_length, seed) = (config.max_entry_bytes(), fastrand::u64(..));
    let mut backup = Backup::read(&RealDisk, &options.file, max_length, seed, options.allow_fuzzy)?;
    let read = describe(&backup);
    let RestoreOptions { without_ephemerals, epochs_ahead, .. } = *options;
    backup.begin_history(storage::RestoreOptions { without_ephemerals, epochs_ahead })?;

    let (snap_dir, log_dir) = (version_dir(&config.data_dir), version_dir(&config.data_log_dir));
    let dirs = if snap_dir == log_dir { vec![&snap_dir] } else { vec![&snap_dir, &log_dir] };
    let mut locks = Vec::new();
    for dir in &dirs {
        RealDisk.create_dir_all(dir).map_err(Failure::file(dir))?;
        locks.push(storage::lock(&RealDisk, dir)?);
    }
    // One that was interrupted is data like any other.
    storage::finish_restore(&RealDisk, &snap_dir, &log_dir)?;
    for dir in dirs {
        if !storage::snapshot_files(&RealDisk, dir)?.is_empty() || !storage::log_files(&RealDisk, dir)?.is_empty() {
            return Err(Failure::NotEmpty(dir.clone()));
        }
    }
    if !options.ignore_running_members {
        refuse_running_members(&config)?;
    }
    storage::decide_restore(&RealDisk, &snap_dir, &backup)?;
    storage::finish_restore(&RealDisk, &snap_dir, &log_dir)?;
    Ok(format!("{}: {read}\n{}: {}", options.file.display(), snap_dir.display(), describe(&backup)))
}

/// A member listens on its election port for as long as it runs, with a quorum or without.
fn refuse_running_members(config: &ServerConfig) -> Result<(), Failure> {
    for (&id, member) in config.ensemble.iter().flat_map(|ensemble| &ensemble.members) {
        let hosts =
            member.addresses.iter().map(|address| (address.host.trim_matches(['[', ']']), address.election_port));
        let mut addresses = hosts.filter_map(|host| host.to_socket_addrs().ok()).flatten();
        if let Some(address) = addresses.find(|address| TcpStream::connect_timeout(address, DIAL).is_ok()) {
            return Err(Failure::MemberRuns { id, address });
        }
    }
    Ok(())
}
