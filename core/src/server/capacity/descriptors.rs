//! Divides the file descriptors among the ports and the data files, so that no port can use up the whole limit.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::server::config::ServerConfig;

/// The highest soft limit that macOS accepts everywhere (`OPEN_MAX`). Its hard limit is usually unlimited.
const FALLBACK_SOFT_LIMIT: u64 = 10_240;
/// Descriptors reserved per member: a quorum and an election connection, their replacements, and a log file for a sync.
const DESCRIPTORS_PER_MEMBER: usize = 5;
/// Minimum number of connections on any port, however low the limit is.
const MIN_CONNECTIONS: usize = 8;
/// Maximum number of unauthenticated connections on the quorum port, and on the election port.
const MAX_PEER_HANDSHAKES: usize = 128;

/// Raises the soft limit on open files to the hard limit, as the JVM does. The usual soft limit of 1,024 exists only
/// for programs that call `select`.
pub(crate) fn raise_soft_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let Some(soft) = current else { return };
    let set = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    if current != maximum
        && let Err(error) = set(maximum).or_else(|_| set(Some(soft.max(FALLBACK_SOFT_LIMIT))))
    {
        tracing::warn!(%error, limit = soft, "cannot raise the limit on open files; set it with ulimit -n");
    }
}

/// The number of connections that each port may have within a limit on open files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileDescriptorBudget {
    limit: usize,
}

impl FileDescriptorBudget {
    /// Returns the budget for the current soft limit of this process.
    pub(crate) fn current() -> Self {
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok());
        FileDescriptorBudget { limit: limit.unwrap_or(usize::MAX) }
    }

    /// Returns the maximum number of unauthenticated connections on the quorum port, and on the election port.
    pub(crate) fn peer_handshakes(self) -> usize {
        self.port_share().min(MAX_PEER_HANDSHAKES)
    }

    /// Returns the maximum number of connections on each HTTP port.
    pub(crate) fn http_connections(self, config: &ServerConfig) -> usize {
        self.port_share().min(config.admin.max_connections as usize)
    }

    /// Returns the maximum number of connections on both client ports together.
    pub(crate) fn client_connections(self, config: &ServerConfig) -> usize {
        // Descriptors reserved for data files. They also cover the listeners, the runtime, name lookups and members
        // that are added later.
        let files = (self.limit / 8).clamp(48, 256);
        let ensemble = config.ensemble.as_ref().filter(|_| config.is_distributed());
        let members =
            ensemble.map_or(0, |ensemble| 2 * self.peer_handshakes() + DESCRIPTORS_PER_MEMBER * ensemble.members.len());
        let http_ports = config.admin.address.iter().chain(&config.admin.metrics_address).count();
        self.limit.saturating_sub(files + members + http_ports * self.http_connections(config)).max(MIN_CONNECTIONS)
    }

    fn port_share(self) -> usize {
        (self.limit / 16).max(MIN_CONNECTIONS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_the_descriptors_that_files_and_other_ports_do_not_need() {
        let mut config = ServerConfig::default();
        (config.admin.address, config.admin.metrics_address) = (None, None);
        let clients = |limit, config: &ServerConfig| FileDescriptorBudget { limit }.client_connections(config);
        assert_eq!((clients(1024, &config), clients(20, &config)), (896, MIN_CONNECTIONS));
        config.admin.address = Some(([127, 0, 0, 1], 0).into());
        assert_eq!((clients(1024, &config), clients(20_000, &config)), (832, 19_488));
    }
}
