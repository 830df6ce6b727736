//! Why there is no backup, or no restore.

use std::io;
use std::path::{Path, PathBuf};

use crate::server::config::ConfigError;
use crate::storage::{self, BackupError};
use crate::tls::TlsError;

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    Usage(&'static str),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("no answer from {url}: {source}. Is that the server's HTTP port (admin.serverAddress, admin.serverPort)?")]
    Unreachable { url: String, source: io::Error },
    #[error("the server answers {status}: {why}{}", if *status == 401 { ". Give --auth-file or MENAGERIE_AUTH" } else { "" })]
    Refused { status: hyper::StatusCode, why: String },
    #[error("the download broke off: {0}. Nothing was kept")]
    Cut(io::Error),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("{0}{hint}", hint = if matches!(.0, BackupError::Fuzzy) { ". --allow-fuzzy takes it as it is" } else { "" })]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Storage(#[from] storage::Error),
    #[error("{} holds data already, which may be newer than the backup. To replace it, move that directory aside first", .0.display())]
    NotEmpty(PathBuf),
    #[error(
        "server.{id} is running at {address}, and the backup would replace what it has. Stop all members first. A member that has only lost \
         its files needs no backup: start it empty, with db.autocreate=false. If those that run were restored from this file, add \
         --ignore-running-members"
    )]
    MemberRuns { id: i64, address: std::net::SocketAddr },
}

impl Failure {
    pub(super) fn file(path: &Path) -> impl Fn(io::Error) -> Self {
        |source| Failure::File { path: path.to_owned(), source }
    }

    pub(super) fn exit_code(&self) -> u8 {
        match self {
            Failure::Usage(_) | Failure::Config(_) | Failure::Tls(_) => 2,
            _ => 1,
        }
    }
}
