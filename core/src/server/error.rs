//! Fatal server errors.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::config::ConfigError;
use crate::security::kerberos::KerberosError;
use crate::security::tls::TlsConfigError;
use crate::storage;
use crate::wire::HostPort;
use crate::zab::{EpochInconsistencyError, ServerId};

/// An error that prevents a server from starting or forces it to stop. Messages are written for the operator.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data directory cannot be used, or its files cannot be read or written.
    #[error("{error}{hint}", error = .0, hint = storage_hint(.0))]
    Storage(#[from] storage::Error),
    /// A standalone server's files are corrupt or missing. An ensemble member gets a snapshot from the leader instead.
    #[error("{error}{limit}. {DAMAGE_ADVICE}", limit = storage::Error::limit_hint(error))]
    Damaged {
        /// The kind and location of the damage.
        error: storage::Error,
    },
    /// `datadir.autocreate=false`, and a directory is missing.
    #[error(
        "{} does not exist, and datadir.autocreate=false: mount its disk, or correct dataDir and dataLogDir; \
         create it only for a new server, or for a member that must sync from the leader", directory.display()
    )]
    NoDirectory {
        /// The missing directory.
        directory: PathBuf,
    },
    /// `db.autocreate=false`, and a standalone server has no data.
    #[error(
        "{0} holds no snapshot and no transaction, and db.autocreate=false: restore the data; if this server is \
         new, create the file {0}/initialize and start again", data_dir.display()
    )]
    NoDatabase {
        /// The data directory.
        data_dir: PathBuf,
    },
    /// `reconfigEnabled` was removed, and the configured voters differ from a reconfig in the member's data.
    #[error(
        "zoo.cfg lacks reconfigEnabled=true, and its voters differ from the last reconfig in this member's data \
         ({members}). Starting could elect a second leader. Set reconfigEnabled=true, or list the same voters. Only if \
         all members are changing to the list in this zoo.cfg, delete {} and start again", marker.display()
    )]
    IgnoredReconfig {
        /// The member list of the reconfig, on one line.
        members: String,
        /// The file that records that the member last ran with `reconfigEnabled`.
        marker: PathBuf,
    },
    /// `reconfigEnabled` is set, and a member list from before a standalone or static run would replace the configured
    /// voters.
    #[error(
        "with reconfigEnabled=true, the member list in this server's data ({members}) would replace the voters in \
         zoo.cfg. That list may be outdated, because the data was copied or last used without reconfig. If it is \
         current, list the same voters in zoo.cfg. Otherwise, on every member, move the server.N lines to a file named \
         zoo.cfg.dynamic.Effffffff, where E is the number in version-2/currentEpoch in hexadecimal, and set \
         dynamicConfigFile to its path"
    )]
    OutdatedMembership {
        /// The member list in the data, on one line.
        members: String,
    },
    /// The server last ran with other voters, and is now configured as a standalone server or an ensemble of one.
    #[error(
        "zoo.cfg lists no other voter, but this server last ran as a member of a larger ensemble. Starting alone could \
         split the ensemble's history and lose acknowledged writes. Put the server.N lines back. Only if this server \
         is leaving the ensemble for good, delete {} and start again", marker.display()
    )]
    MissingVoters {
        /// The file that records that the server last ran with other voters.
        marker: PathBuf,
    },
    /// A client port could not be bound.
    #[error("cannot listen on {address}: {source}; {hint}", hint = bind_hint(source, port_key))]
    Bind {
        /// The client address that could not be bound.
        address: SocketAddr,
        /// The configuration key of the port: `clientPort` or `secureClientPort`.
        port_key: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// An HTTP port could not be bound.
    #[error("cannot listen for HTTP on {address}: {source}; use {keys} to choose another address")]
    BindAdmin {
        /// The HTTP address that could not be bound.
        address: SocketAddr,
        /// The configuration keys that set the address.
        keys: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The quorum port or election port could not be bound.
    #[error(
        "cannot listen on the {port} {address}: {source}. The file myid in dataDir says that this is server \
         {server_id}: if that is wrong, correct the file. Otherwise server.{server_id} must name a local address \
         and free ports. Only if other members reach this server through a non-local address, set \
         quorumListenOnAllIPs=true"
    )]
    BindQuorum {
        /// This member's server ID.
        server_id: ServerId,
        /// The name of the port: quorum or election.
        port: &'static str,
        /// The address that could not be bound.
        address: HostPort,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The TLS keys or certificates are unusable.
    #[error("{prefix}.*: {error}")]
    Tls {
        /// The prefix of the affected keys, for the message: `ssl` for client connections, `ssl.quorum` for member
        /// connections, or `HTTPS by ssl.quorum` for the admin port.
        prefix: &'static str,
        /// The underlying TLS error.
        error: TlsConfigError,
    },
    /// The Kerberos keys are unusable.
    #[error("{0}")]
    Kerberos(#[from] KerberosError),
    /// The member's epoch files are inconsistent with each other or with its log.
    #[error("{0}")]
    Epochs(#[from] EpochInconsistencyError),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
    /// The operating system provided no random bytes.
    #[error("cannot get random bytes for session passwords: {0}; allow the getrandom system call")]
    Random(#[source] io::Error),
    /// The disk failed or a thread exited while the server was running. The log has the cause.
    #[error(
        "the server stopped after a fatal error, usually a disk failure: see the log lines above, fix the cause \
         and restart"
    )]
    DiskFailed,
    /// Data files were deleted, replaced or damaged while the server ran, and its stop could not write them again.
    #[error(
        "the data was not saved: data files were deleted, replaced or damaged, and could not be written again. See \
         the log lines above for the cause. If a standalone server lacks files, put them back or restore a backup \
         before you restart it"
    )]
    NotSaved,
}

const DAMAGE_ADVICE: &str = "Starting now could lose acknowledged writes. Put back any missing file, or restore a \
    backup; `menagerie log verify` lists the intact files. To continue with the transactions before the damage and \
    lose the later ones, run `menagerie accept-loss zoo.cfg` and start again";

fn storage_hint(error: &storage::Error) -> &'static str {
    match error {
        storage::Error::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
            "; check the owner and permissions of dataDir, dataLogDir and their contents"
        }
        _ => error.limit_hint(),
    }
}

fn bind_hint(error: &io::Error, port_key: &str) -> String {
    match error.kind() {
        io::ErrorKind::AddrNotAvailable => {
            format!("this machine does not have that address: correct {port_key}Address, or leave it out")
        }
        io::ErrorKind::PermissionDenied => {
            format!("this user may not bind that port: choose a {port_key} of 1024 or above")
        }
        _ => format!("is another server running there? Stop it, or change {port_key} or {port_key}Address"),
    }
}

impl ServerError {
    /// Returns the process exit code, matching ZooKeeper: 2 for configuration errors (including TLS and Kerberos keys),
    /// 3 for data directory and disk errors, 14 if the quorum or election port cannot be bound, and 1 otherwise.
    ///
    /// As an exception, an unresolved listen address or an unreadable TLS file gives 1. Both may be temporary at boot,
    /// and the systemd unit does not restart the server after code 2.
    pub fn exit_code(&self) -> u8 {
        match self {
            ServerError::Config(ConfigError::DataDir { .. })
            | ServerError::Storage(_)
            | ServerError::Damaged { .. }
            | ServerError::Epochs(_)
            | ServerError::NoDirectory { .. }
            | ServerError::NoDatabase { .. }
            | ServerError::DiskFailed
            | ServerError::NotSaved => 3,
            ServerError::Config(ConfigError::UnresolvedHost { .. })
            | ServerError::Tls { error: TlsConfigError::Read { .. }, .. }
            | ServerError::Bind { .. }
            | ServerError::BindAdmin { .. }
            | ServerError::Thread(_)
            | ServerError::Random(_) => 1,
            ServerError::Config(_)
            | ServerError::IgnoredReconfig { .. }
            | ServerError::OutdatedMembership { .. }
            | ServerError::MissingVoters { .. }
            | ServerError::Tls { .. }
            | ServerError::Kerberos(_) => 2,
            ServerError::BindQuorum { .. } => 14,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::ServerConfig;

    /// Regression test: a mistyped address produced the hint that another server is running.
    #[test]
    fn bind_error_hint_matches_the_cause() {
        for (kind, expected) in [
            (io::ErrorKind::AddrInUse, "is another server running there?"),
            (io::ErrorKind::AddrNotAvailable, "does not have that address: correct clientPortAddress"),
            (io::ErrorKind::PermissionDenied, "a clientPort of 1024 or above"),
        ] {
            let address = ([10, 99, 99, 99], 1).into();
            let error = ServerError::Bind { address, port_key: "clientPort", source: kind.into() };
            assert!(error.to_string().contains(expected), "{error}");
        }
    }

    /// Regression test: the error for an unreadable `version-2` gave no next step.
    #[test]
    fn storage_permission_error_says_what_to_check() {
        for (kind, has_hint) in [(io::ErrorKind::PermissionDenied, true), (io::ErrorKind::StorageFull, false)] {
            let error = storage::Error::Io { action: "lock", path: "/data/version-2".into(), source: kind.into() };
            assert_eq!(ServerError::from(error).to_string().contains("owner and permissions"), has_hint, "{kind}");
        }
    }

    /// Regression test: an unusable data directory exited with 2, like a bad `zoo.cfg`, and the message mentioned
    /// `myid`, which a standalone server does not need.
    #[test]
    fn unusable_data_directory_exits_with_code_3() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let args = ["2181".to_owned(), file.path().display().to_string()];
        let error = ServerError::from(ServerConfig::from_args(&args).unwrap_err());
        assert_eq!(error.exit_code(), 3);
        assert!(!error.to_string().contains("myid") && error.to_string().contains("data directory"), "{error}");
    }
}
