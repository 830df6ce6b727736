//! The command line of `menagerie migrate`.

use std::path::PathBuf;

use menagerie_core::wire::HostPort;

use super::commands::MemberStartStopCommands;
use crate::text::positive;

/// The arguments of `menagerie migrate`.
#[derive(Debug, Clone, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
#[allow(clippy::struct_excessive_bools, reason = "each bool is a command-line flag")]
pub struct MigrateOptions {
    /// Configuration files of the members on this host
    #[arg(value_name = "zoo.cfg", required_unless_present = "connect")]
    pub files: Vec<PathBuf>,

    /// Client addresses of all members, if they cannot be derived from the files
    #[arg(long, alias = "server", value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address)]
    pub connect: Vec<HostPort>,

    /// Query the members over TLS, using this Java client properties file
    #[arg(long, value_name = "FILE")]
    pub client_configuration: Option<PathBuf>,

    /// Replace the members of this host instead of printing the plan
    #[arg(long, requires = "files")]
    pub apply: bool,

    /// Migrate from Menagerie back to Apache ZooKeeper
    #[arg(long)]
    pub back: bool,

    /// Replace this host's members even if the plan puts another host's member first
    #[arg(long, requires = "apply")]
    pub any_order: bool,

    /// Proceed even if trees cannot be compared, because members do not answer `hash`, have digests disabled, or have
    /// no digest for a common zxid
    #[arg(long)]
    pub without_digests: bool,

    /// Time limit for a member to stop, and for its replacement to start and catch up
    #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = positive::<u64>)]
    pub timeout: u64,

    /// Time limit for one four-letter word. A slower server is not considered healthy. Only tests change it
    #[arg(long, hide = true, value_name = "SECONDS", default_value_t = 5)]
    pub query_timeout: u16,

    /// Print JSON: the plan as one object, or with --apply one line per event
    #[arg(long)]
    pub json: bool,

    /// Commands that stop and start members
    #[command(flatten)]
    pub commands: MemberStartStopCommands,
}

fn address(text: &str) -> Result<HostPort, String> {
    let form = || "expected host:port, such as zk1:2181".to_owned();
    let (host, port) = text.trim().rsplit_once(':').ok_or_else(form)?;
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let port = port.parse().map_err(|_| form())?;
    if host.is_empty() { Err(form()) } else { Ok(HostPort { host, port }) }
}

const AFTER_HELP: &str = "\
Checks a running ensemble of Apache ZooKeeper members, Menagerie members, or both, using four-letter
words and the files on this host. Reports anything that blocks replacing the Apache members one by
one, and prints the plan. Nothing is changed without --apply.

  menagerie migrate /etc/zookeeper/zoo.cfg                  check, and print the plan
  menagerie migrate /etc/zookeeper/zoo.cfg --apply          replace this host's member if it is next
  menagerie migrate /etc/zookeeper/zoo.cfg --apply --back   the same, back to Apache ZooKeeper
  menagerie migrate --connect zk1:2181,zk2:2181,zk3:2181    check from another machine

A shell runs the stop and start commands, with {id} replaced by the member's id and {config} by its
zoo.cfg. With several members on one host, use: --stop-apache 'systemctl stop zookeeper@{id}'.
Each command must return. One that takes longer than --timeout is reported, but not killed.

--apply repeats the checks before each step and never stops a member that the quorum depends on. It
waits until the new server has caught up, and compares the tree digests. At the first problem it
stops and prints the rollback commands.

To enable all checks, set this on every member: 4lw.commands.whitelist=srvr,mntr,conf,hash
Without `hash`, or with digest.enabled=false, trees cannot be compared. That is a blocker, unless
you pass --without-digests.

Exit codes: 0 no blockers, or done; 1 blocked, or a step failed; 2 bad arguments; 3 no member is
reachable (1 with --apply). --apply exits with 130 after Ctrl-C and 143 after SIGTERM, and prints
the rollback commands if a step was in progress. A plan that cannot be written gives exit code 1.";

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    #[test]
    fn addresses_have_a_host_and_a_port() {
        assert_eq!(address("zk1:2181").unwrap().to_string(), "zk1:2181");
        assert_eq!(address("[::1]:2181").unwrap().to_string(), "[::1]:2181");
        for bad in ["zk1", ":2181", "zk1:x"] {
            assert!(address(bad).is_err(), "{bad}");
        }
    }
}
