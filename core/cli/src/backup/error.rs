//! The error type of `menagerie backup` and `menagerie restore`.

use std::io;
use std::path::{Path, PathBuf};

use menagerie_core::security::tls::TlsError;
use menagerie_core::server::config::ConfigError;
use menagerie_core::storage::{self, BackupError};

use crate::owner::SwitchUserError;

#[derive(Debug, thiserror::Error)]
pub(super) enum BackupCommandError {
    #[error("{0}")]
    Usage(&'static str),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    SwitchUser(#[from] SwitchUserError),
    #[error("no answer from {url}: {source}. Is that the server's HTTP port (admin.serverAddress, admin.serverPort)?")]
    Unreachable { url: String, source: io::Error },
    #[error(
        "{url} responded with {status}: {reason}{}",
        if *status == 401 { ". Pass --auth-file or set MENAGERIE_AUTH" } else { "" }
    )]
    Refused { url: String, status: hyper::StatusCode, reason: String },
    #[error("the download was interrupted: {0}. No file was saved")]
    DownloadInterrupted(io::Error),
    #[error("interrupted; nothing was changed")]
    Interrupted,
    #[error("{0}. Nothing was changed")]
    WrongServers(String),
    #[error(
        "the restore is incomplete:\n{0}\nMembers with different data refuse to follow each other, and the old data \
         is kept. Fix the cause and run this command again"
    )]
    PartlyRestored(String),
    #[error("the backup was restored, but {0} is not serving yet. Check its log")]
    NotServing(String),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(
        "{0}{hint}",
        hint = if matches!(.0, BackupError::Fuzzy | BackupError::MissingAcls(_)) {
            ". Pass --allow-fuzzy to accept it"
        } else {
            ""
        }
    )]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Storage(#[from] storage::Error),
    #[error(
        "{} already contains data, which may be newer than the backup. To replace the data, move that directory \
         aside first",
        .0.display()
    )]
    NotEmpty(PathBuf),
    #[error("{} is in use by a running server. Stop that server first", .0.display())]
    InUse(PathBuf),
    #[error(
        "server.{id} is running at {address}, and the backup would replace its data. Stop all members first. A \
         member that has only lost its files needs no backup: start it empty, with db.autocreate=false. If the \
         running members were restored from this file, add --ignore-running-members"
    )]
    MemberRunning { id: i64, address: std::net::SocketAddr },
    #[error(
        "a server is listening on the client port, {0}. Stop that server first. If it uses other data directories, add \
         --ignore-running-members"
    )]
    ServerRunning(std::net::SocketAddr),
}

impl BackupCommandError {
    pub(super) fn file(path: &Path) -> impl Fn(io::Error) -> Self {
        |source| BackupCommandError::File { path: path.to_owned(), source }
    }

    pub(super) fn exit_code(&self) -> u8 {
        match self {
            BackupCommandError::Usage(_) | BackupCommandError::Config(_) | BackupCommandError::Tls(_) => 2,
            _ => 1,
        }
    }
}
