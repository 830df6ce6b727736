//! Why a server does not start, or cannot go on.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::config::ConfigError;
use crate::kerberos::KerberosError;
use crate::storage;
use crate::tls::TlsError;
use crate::wire::HostPort;
use crate::zab::{EpochError, ServerId};

/// Why a server does not start, or cannot go on. The text is for the operator.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// The configuration asks for what cannot be.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data directory cannot be used or its files cannot be read.
    #[error("{error}{hint}", error = .0, hint = hint(.0))]
    Storage(#[from] storage::Error),
    /// What is in the data directory is not what was written there.
    #[error("{error}{limit}. {advice}", limit = hint(error), advice = if *is_member { EMPTY_MEMBER } else { GO_BACK })]
    Damaged {
        /// What, and where.
        error: storage::Error,
        /// Whether this is a member of an ensemble rather than a standalone server.
        is_member: bool,
    },
    /// `datadir.autocreate=false`, and a directory is missing.
    #[error(
        "{} does not exist, and datadir.autocreate=false: mount or make it, or correct dataDir and dataLogDir", directory.display()
    )]
    NoDirectory {
        /// The directory.
        directory: PathBuf,
    },
    /// `db.autocreate=false`, and a standalone server has no data.
    #[error(
        "{0} holds no snapshot and no transaction, and db.autocreate=false: bring the data back; if this server is new, make \
         the file {0}/initialize and start again", data_dir.display()
    )]
    NoDatabase {
        /// The data directory.
        data_dir: PathBuf,
    },
    /// The client address cannot be listened on.
    #[error("cannot listen on {address}: {source}; {hint}", hint = bind_hint(source))]
    Bind {
        /// The address.
        address: SocketAddr,
        /// What the system said.
        source: io::Error,
    },
    /// An HTTP port cannot be listened on.
    #[error("cannot listen for HTTP on {address}: {source}; {keys} choose another place")]
    BindAdmin {
        /// The address.
        address: SocketAddr,
        /// The settings that name it.
        keys: &'static str,
        /// What the system said.
        source: io::Error,
    },
    /// A port for the other members cannot be listened on.
    #[error(
        "cannot listen on the {port} {address}: {source}. The file myid in dataDir says that this is server {server_id}: if it is \
         another, correct that file. If it is, server.{server_id} must name an address of this machine and free ports; only when \
         others reach it by an address that the machine itself does not have, set quorumListenOnAllIPs=true"
    )]
    BindQuorum {
        /// This member's number.
        server_id: ServerId,
        /// Which of the two ports.
        port: &'static str,
        /// The address.
        address: HostPort,
        /// What the system said.
        source: io::Error,
    },
    /// The keys and certificates for TLS cannot be used.
    #[error("{prefix}.*: {error}")]
    Tls {
        /// What the settings begin with that say where they are: `ssl` for clients, `ssl.quorum` for members.
        prefix: &'static str,
        /// What is wrong.
        error: TlsError,
    },
    /// The keys for Kerberos cannot be used.
    #[error("{0}")]
    Kerberos(#[from] KerberosError),
    /// The member's epochs and its log cannot be of one moment.
    #[error("{0}")]
    Epochs(#[from] EpochError),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
    /// The disk failed while the server ran, or a thread ended; the log says how.
    #[error(
        "the server cannot go on, and acknowledged nothing more: the lines above say why, most often the disk. Mend it and start again"
    )]
    DiskFailed,
}

/// An empty member that voted, or one without which the others are no quorum, could elect a leader that lacks acknowledged writes.
const EMPTY_MEMBER: &str = "While the other members are up and are a quorum without this one, it can copy everything from them: keep version-2 of \
     dataDir and of dataLogDir aside, set db.autocreate=false, make no file initialize, and start it. Without such a quorum do not \
     start it empty";
const GO_BACK: &str = "Bring back a copy of the directory, if there is one. Otherwise `menagerie log verify` says what is whole, and `menagerie log \
     truncate` goes back to the last transaction before the damage: what was written after it is lost, though it was acknowledged";

fn bind_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrNotAvailable => {
            "this machine does not have that address: correct clientPortAddress, or leave it out"
        }
        io::ErrorKind::PermissionDenied => "this user may not take that port: choose a clientPort from 1024 on",
        _ => "is another server running there? clientPort and clientPortAddress choose another place",
    }
}

/// Apache's servers often have this limit in the flags of their JVM.
fn hint(error: &storage::Error) -> &'static str {
    if error.exceeds_limit() {
        "; if the servers that wrote it run with a larger jute.maxbuffer, write that into zoo.cfg"
    } else {
        ""
    }
}

impl ServerError {
    /// The exit code of the process, as the reference has it (protocol §4.1): 2 for the configuration, 3 for the data
    /// directory, 14 for the ports of the ensemble, 1 for the rest.
    pub fn exit_code(&self) -> u8 {
        match self {
            ServerError::Config(ConfigError::DataDir { .. })
            | ServerError::Storage(_)
            | ServerError::Damaged { .. }
            | ServerError::Epochs(_)
            | ServerError::NoDirectory { .. }
            | ServerError::NoDatabase { .. }
            | ServerError::DiskFailed => 3,
            ServerError::Config(_) | ServerError::Tls { .. } | ServerError::Kerberos(_) => 2,
            ServerError::BindQuorum { .. } => 14,
            ServerError::Bind { .. } | ServerError::BindAdmin { .. } | ServerError::Thread(_) => 1,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::server::ServerConfig;

    /// Somebody who mistyped the address looked for another server.
    #[test]
    fn a_port_that_cannot_be_had_has_the_hint_that_fits() {
        for (kind, words) in [
            (io::ErrorKind::AddrInUse, "is another server running there?"),
            (io::ErrorKind::AddrNotAvailable, "does not have that address: correct clientPortAddress"),
            (io::ErrorKind::PermissionDenied, "a clientPort from 1024 on"),
        ] {
            let error = ServerError::Bind { address: ([10, 99, 99, 99], 1).into(), source: kind.into() };
            assert!(error.to_string().contains(words), "{error}");
        }
    }

    /// It exited with 2, as for a bad zoo.cfg, and spoke of a file that a standalone server has no use for.
    #[test]
    fn a_data_directory_that_cannot_be_used_is_no_bad_configuration() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let args = ["2181".to_owned(), file.path().display().to_string()];
        let error = ServerError::from(ServerConfig::from_args(&args).unwrap_err());
        assert_eq!(error.exit_code(), 3);
        assert!(!error.to_string().contains("myid") && error.to_string().contains("data directory"), "{error}");
    }
}
