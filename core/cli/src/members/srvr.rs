//! Parses the answer to `srvr`, the four-letter word that ZooKeeper and Menagerie always allow.

use std::io;

use menagerie_core::four_letter::{NOT_SERVING, srvr_field, srvr_zxid};
use menagerie_core::security::tls::TlsHandshakeFailureReason;
use menagerie_core::server::{DAMAGE_NOTICE_PREFIX, DISK_FULL_NOTICE, LEADER_SERVES_OFF_NOTICE};

/// The maximum number of characters of an unexpected answer that are shown.
const MAX_QUOTED_CHARS: usize = 80;

/// The parsed response to the `srvr` four-letter word from a server that is serving clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SrvrSummary {
    pub(crate) mode: String,
    /// The product and its version, such as `ZooKeeper 3.9.3`.
    pub(super) version: String,
    pub(super) zxid: Option<i64>,
    pub(super) znodes: Option<u64>,
    pub(super) connections: Option<u64>,
    pub(super) is_disk_full: bool,
    /// Whether the server is a leader with `leaderServes=no`.
    refuses_sessions: bool,
}

/// The reason why `srvr` returned no statistics: the server is not serving, or the query failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SrvrFailure {
    #[error("no answer: {0}; is it running?")]
    NoAnswer(io::Error),
    #[error("the TLS handshake failed: {0}")]
    Tls(String),
    #[error("{0}")]
    WrongProtocol(io::Error),
    #[error(
        "no answer: the server closed the connection; for a TLS port, pass --client-configuration, otherwise check \
         maxClientCnxns and maxCnxns"
    )]
    Closed,
    #[error("no valid response to `srvr`: {0:?}; is this the client port? For TLS, pass --client-configuration")]
    Invalid(String),
    #[error("running, but not serving: its disk is almost full; it resumes when you free some space")]
    DiskFull,
    #[error(
        "running, but without a leader, or far behind it; is a majority of the members up and reachable? If so, see \
         its log"
    )]
    NoLeader,
    #[error("running, but not serving: {0}")]
    Damaged(String),
}

impl From<io::Error> for SrvrFailure {
    fn from(error: io::Error) -> Self {
        if TlsHandshakeFailureReason::from_io_error(&error).is_some() {
            SrvrFailure::Tls(TlsHandshakeFailureReason::describe(&error))
        } else if error.kind() == io::ErrorKind::InvalidData {
            SrvrFailure::WrongProtocol(error)
        } else if matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe) {
            SrvrFailure::Closed
        } else {
            SrvrFailure::NoAnswer(error)
        }
    }
}

impl SrvrSummary {
    pub(crate) fn parse(answer: io::Result<String>) -> Result<Self, SrvrFailure> {
        let answer = answer?;
        let field = |name| srvr_field(&answer, name);
        if let Some(reason) = answer.lines().find_map(|line| line.strip_prefix(DAMAGE_NOTICE_PREFIX)) {
            return Err(SrvrFailure::Damaged(reason.to_owned()));
        }
        let Some(mode) = field("Mode") else {
            return Err(match answer.lines().next() {
                None => SrvrFailure::Closed,
                Some(_) if answer.contains(DISK_FULL_NOTICE) => SrvrFailure::DiskFull,
                Some(_) if answer.contains(NOT_SERVING) => SrvrFailure::NoLeader,
                Some(line) => SrvrFailure::Invalid(line.chars().take(MAX_QUOTED_CHARS).collect()),
            });
        };
        let version = field("Zookeeper version").and_then(|line| line.split(',').next()).unwrap_or_default();
        Ok(SrvrSummary {
            mode: mode.to_owned(),
            version: match version.split_once("-menagerie-") {
                Some((_, own)) => format!("Menagerie {own}"),
                None => format!("ZooKeeper {}", version.split('-').next().unwrap_or_default()),
            },
            zxid: srvr_zxid(&answer).map(|zxid| zxid.0),
            znodes: field("Node count").and_then(|count| count.parse().ok()),
            connections: field("Connections").and_then(|count| count.parse().ok()),
            is_disk_full: answer.contains(DISK_FULL_NOTICE),
            refuses_sessions: answer.contains(LEADER_SERVES_OFF_NOTICE),
        })
    }

    /// Fails with the reason if the server does not accept writes.
    pub(crate) fn check_writable(self) -> Result<Self, String> {
        if self.is_disk_full {
            return Err("the disk is almost full; writes are paused until you free some space".to_owned());
        }
        if self.mode == "read-only" {
            return Err("in read-only mode, because it has no leader".to_owned());
        }
        Ok(self)
    }

    /// Fails with the reason if the server cannot open a session. Opening a session is a write.
    pub(super) fn check_accepts_sessions(self) -> Result<(), String> {
        if self.check_writable()?.refuses_sessions {
            return Err("this leader accepts no sessions, because it has leaderServes=no".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_only_server_is_serving_but_not_writable() {
        for (answer, expected) in [
            ("Zxid: 0x1\nMode: follower\n", Some(true)),
            ("Mode: read-only\n", Some(false)),
            (&format!("Mode: standalone\n{DISK_FULL_NOTICE}"), Some(false)),
            ("This ZooKeeper instance is not currently serving requests\n", None),
            ("", None),
        ] {
            let summary = SrvrSummary::parse(Ok(answer.to_owned())).ok();
            assert_eq!(summary.map(|summary| summary.check_writable().is_ok()), expected, "{answer}");
        }
    }

    /// Regression test: a refusal was not shown, and a member that had left the ensemble because its disk was full was
    /// said to lack a majority.
    #[test]
    fn failure_names_its_cause() {
        let not_serving = "This ZooKeeper instance is not currently serving requests";
        for (answer, expected) in [
            (Ok(format!("{not_serving}\n{DISK_FULL_NOTICE}")), "disk is almost full"),
            (Ok(format!("Mode: read-only\n{DISK_FULL_NOTICE}")), "disk is almost full"),
            (Ok("srvr is not executed because it is not in the whitelist.\n".to_owned()), "not in the whitelist"),
            (Err(io::Error::new(io::ErrorKind::InvalidData, "the port requires TLS")), "requires TLS"),
            (Ok(String::new()), "maxClientCnxns"),
            (Err(io::Error::from(io::ErrorKind::ConnectionReset)), "maxClientCnxns"),
        ] {
            let summary = SrvrSummary::parse(answer).map_err(|failure| failure.to_string());
            let message = summary.and_then(SrvrSummary::check_writable).err().unwrap_or_default();
            assert!(message.contains(expected), "{expected}: {message}");
        }
    }
}
