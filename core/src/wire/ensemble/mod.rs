//! The ensemble configuration and its text format: the `server.N`, `group.N` and `weight.N` lines in `zoo.cfg` and in
//! the znode `/zookeeper/config`.
//!
//! This module only parses and formats. It does not resolve host names or evaluate quorums.

mod validation;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use super::{HostPort, Zxid, normalize_host};

pub use validation::InvalidEnsemble;

/// The highest member id. The id becomes the top byte of session ids, and 255 there marks a TTL znode.
pub const MAX_SERVER_ID: i64 = 254;

/// An ensemble configuration: its members and its quorum rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnsembleConfig {
    /// All participants and observers, keyed by server id.
    pub members: BTreeMap<i64, ConfiguredMember>,
    /// Groups and weights for hierarchical quorums. If `None`, a quorum is a simple majority of the participants.
    pub hierarchy: Option<QuorumHierarchy>,
    /// The configuration version, which is the zxid that established it. It is 0 for a static configuration in
    /// `zoo.cfg`.
    pub version: i64,
}

impl EnsembleConfig {
    /// Parses the data of `/zookeeper/config`. Returns `None` if it is invalid or lists no members.
    pub fn from_config_data(text: &[u8]) -> Option<Self> {
        let listed: Self = std::str::from_utf8(text).ok()?.parse().ok()?;
        (!listed.members.is_empty()).then_some(listed)
    }

    /// Returns whether a list with `version` comes from a reconfig, whose zxid is then the version. A list from
    /// `zoo.cfg` has version 0 or the zxid that starts an epoch, so its counter is 0.
    #[doc(hidden)]
    pub const fn is_reconfig_version(version: i64) -> bool {
        Zxid(version).counter() != 0
    }

    /// Returns the number of voting members.
    pub fn participant_count(&self) -> usize {
        self.members.values().filter(|member| member.role == MemberVotingRole::Participant).count()
    }

    /// Returns whether a member other than `id` votes.
    pub fn has_other_participant(&self, id: i64) -> bool {
        self.members.iter().any(|(other, member)| *other != id && member.role == MemberVotingRole::Participant)
    }

    /// Returns the number of non-voting members.
    pub fn observer_count(&self) -> usize {
        self.members.len() - self.participant_count()
    }

    /// Parses and applies one `server.N`, `group.N` or `weight.N` setting.
    ///
    /// # Errors
    /// Fails for any other key, a non-numeric id or a malformed value. The error is a phrase that describes the
    /// expected input.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let (prefix, id) = key.split_once('.').unwrap_or((key, ""));
        let id = id.parse::<i64>().map_err(|_| format!("a number after `{prefix}.`, such as {prefix}.1"))?;
        match prefix {
            "server" => {
                self.members.insert(id, value.parse()?);
            }
            "group" => {
                let ids = split_fields(value, ':').map(|id| id.trim().parse()).collect::<Result<Vec<_>, _>>();
                let ids = ids.map_err(|_| "ids of servers between colons, such as 1:2:3")?;
                self.hierarchy.get_or_insert_default().groups.insert(id, ids);
            }
            "weight" => {
                let weight = value.parse().ok().filter(|weight| *weight >= 0);
                let weight = weight.ok_or_else(|| format!("a number from 0 to {}", i64::MAX))?;
                self.hierarchy.get_or_insert_default().weights.insert(id, weight);
            }
            _ => return Err("server.N, group.N or weight.N as the key".to_owned()),
        }
        Ok(())
    }
}

/// Parses the text of `/zookeeper/config`: one line per member, group and weight, and `version=` with a hexadecimal
/// number. The version defaults to 0.
impl FromStr for EnsembleConfig {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut ensemble = EnsembleConfig::default();
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (key, value) = line.split_once('=').ok_or_else(|| format!("key=value instead of `{line}`"))?;
            let (key, value) = (key.trim(), value.trim());
            if key == "version" {
                let version = i64::from_str_radix(value, 16);
                ensemble.version = version.map_err(|_| format!("a hexadecimal version instead of `{value}`"))?;
            } else {
                ensemble.set(key, value).map_err(|expected| format!("{key}={value}: {expected}"))?;
            }
        }
        Ok(ensemble)
    }
}

/// Formats the text of `/zookeeper/config` as ZooKeeper does, without a newline after the version.
impl fmt::Display for EnsembleConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, member) in &self.members {
            writeln!(f, "server.{id}={member}")?;
        }
        if let Some(QuorumHierarchy { groups, weights }) = &self.hierarchy {
            for (id, members) in groups {
                let members: Vec<String> = members.iter().map(ToString::to_string).collect();
                writeln!(f, "group.{id}={}", members.join(":"))?;
            }
            for (id, weight) in weights {
                writeln!(f, "weight.{id}={weight}")?;
            }
        }
        write!(f, "version={:x}", self.version)
    }
}

/// One member of an ensemble, as described by a `server.N` line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfiguredMember {
    /// The addresses at which other members reach this member. Never empty.
    pub addresses: Vec<PeerAddress>,
    /// Whether the member is a participant or an observer.
    pub role: MemberVotingRole,
    /// The address for client connections, if configured.
    pub client: Option<HostPort>,
    /// The address for TLS client connections, if configured.
    pub secure_client: Option<HostPort>,
}

impl ConfiguredMember {
    /// Returns whether `other` has the same peer addresses, in any order and with any spelling of an IP address.
    ///
    /// A formatted list can differ from `zoo.cfg` in both ways: the addresses are sorted, and ZooKeeper writes `::1` as
    /// `0:0:0:0:0:0:0:1`.
    pub fn has_same_addresses(&self, other: &Self) -> bool {
        let canonical =
            |address: &PeerAddress| (normalize_host(&address.host), address.quorum_port, address.election_port);
        let all = |member: &Self| member.addresses.iter().map(canonical).collect::<BTreeSet<_>>();
        all(self) == all(other)
    }
}

/// A member's unresolved host, with its quorum port and election port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// Host name or IP address. An IPv6 address has no brackets.
    pub host: String,
    /// The port on which the member accepts learners while it is the leader.
    pub quorum_port: u16,
    /// The port for leader election.
    pub election_port: u16,
}

/// Whether an ensemble member is a voting participant or an observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberVotingRole {
    /// A member that votes and can become the leader.
    Participant,
    /// A member that replicates the leader's state but does not vote.
    Observer,
}

/// Configuration of hierarchical quorums. A quorum needs a majority of the weight within each of a majority of the
/// groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumHierarchy {
    /// The server ids in each group, keyed by group id.
    pub groups: BTreeMap<i64, Vec<i64>>,
    /// Explicit weights, keyed by server id. Other members have weight 1.
    pub weights: BTreeMap<i64, i64>,
}

/// The syntax of a `server.N` value, for error messages.
const SERVER_SYNTAX: &str =
    "host:quorumPort:electionPort[:participant|:observer][;[clientHost:]clientPort][;[secureHost:]securePort]";

impl FromStr for ConfiguredMember {
    type Err = String;

    /// Parses the value of a `server.N` key. The error is a phrase that describes the expected input.
    fn from_str(value: &str) -> Result<Self, String> {
        let mut parts = value.split(';').map(str::trim);
        let (addresses, role) = peer_addresses(parts.next().unwrap_or_default())?;
        let client = parts.next().map(optional_client).transpose()?.flatten();
        let secure_client = parts.next().map(optional_client).transpose()?.flatten();
        if parts.next().is_some() {
            return Err(SERVER_SYNTAX.to_owned());
        }
        Ok(Self { addresses, role, client, secure_client })
    }
}

/// Formats the value of a `server.N` key. The role is always included, and multiple addresses are sorted by host.
impl fmt::Display for ConfiguredMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut addresses: Vec<&PeerAddress> = self.addresses.iter().collect();
        addresses.sort_by(|a, b| a.host.cmp(&b.host));
        for (index, PeerAddress { host, quorum_port, election_port }) in addresses.into_iter().enumerate() {
            let separator = if index > 0 { "|" } else { "" };
            write!(f, "{separator}{}:{election_port}", HostPort { host: host.clone(), port: *quorum_port })?;
        }
        f.write_str(match self.role {
            MemberVotingRole::Participant => ":participant",
            MemberVotingRole::Observer => ":observer",
        })?;
        match (&self.client, &self.secure_client) {
            (None, None) => Ok(()),
            (Some(client), None) => write!(f, ";{client}"),
            (None, Some(secure)) => write!(f, ";;{secure}"),
            (Some(client), Some(secure)) => write!(f, ";{client};{secure}"),
        }
    }
}

fn peer_addresses(list: &str) -> Result<(Vec<PeerAddress>, MemberVotingRole), String> {
    let parsed = split_fields(list, '|').map(|one| peer_address(one.trim())).collect::<Result<Vec<_>, _>>()?;
    let mut roles = parsed.iter().filter_map(|(_, role)| *role);
    let role = roles.next();
    if roles.any(|other| Some(other) != role) {
        return Err("the same role for all addresses of one server".to_owned());
    }
    let addresses = parsed.into_iter().map(|(address, _)| address).collect();
    Ok((addresses, role.unwrap_or(MemberVotingRole::Participant)))
}

fn peer_address(text: &str) -> Result<(PeerAddress, Option<MemberVotingRole>), String> {
    let (host, rest) = split_host(text).ok_or(SERVER_SYNTAX)?;
    let mut fields = split_fields(rest, ':');
    let quorum_port = port(fields.next().ok_or(SERVER_SYNTAX)?)?;
    let election_port = port(fields.next().ok_or(SERVER_SYNTAX)?)?;
    let role = match fields.next() {
        None => None,
        Some(role) if role.eq_ignore_ascii_case("participant") => Some(MemberVotingRole::Participant),
        Some(role) if role.eq_ignore_ascii_case("observer") => Some(MemberVotingRole::Observer),
        Some(_) => return Err("participant or observer after the ports".to_owned()),
    };
    if fields.next().is_some() {
        return Err(SERVER_SYNTAX.to_owned());
    }
    if quorum_port == election_port {
        return Err("a quorum port and an election port that differ".to_owned());
    }
    Ok((PeerAddress { host: host.to_owned(), quorum_port, election_port }, role))
}

/// Parses an optional `[host:]port`. An empty string is allowed, so that a line can specify only the TLS port
/// (`;;2182`).
fn optional_client(text: &str) -> Result<Option<HostPort>, String> {
    if text.is_empty() {
        return Ok(None);
    }
    let Some((host, rest)) = split_host(text) else {
        return Ok(Some(HostPort { host: "0.0.0.0".to_owned(), port: port(text)? }));
    };
    Ok(Some(HostPort { host: host.to_owned(), port: port(rest)? }))
}

/// Splits `text` into at least one field. Ignores trailing separators, as ZooKeeper does through `String.split`.
fn split_fields(text: &str, separator: char) -> impl Iterator<Item = &str> {
    text.trim_end_matches(separator).split(separator)
}

/// Splits `host:rest` or `[v6]:rest`.
fn split_host(text: &str) -> Option<(&str, &str)> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(bracketed) => bracketed.split_once("]:")?,
        None => text.split_once(':')?,
    };
    // Reject characters that are special in `zoo.cfg`, because such a host could not be read back from that file.
    (!host.is_empty() && !host.contains(['\\', '#', '!', '=', '[', ']']) && !host.contains(char::is_whitespace))
        .then_some((host, rest))
}

fn port(text: &str) -> Result<u16, String> {
    text.parse().map_err(|_| format!("a port from 0 to 65535 instead of `{text}`, in {SERVER_SYNTAX}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;
    use proptest::prelude::*;

    fn address(host: &str, quorum_port: u16, election_port: u16) -> PeerAddress {
        PeerAddress { host: host.to_owned(), quorum_port, election_port }
    }

    fn client(host: &str, port: u16) -> HostPort {
        HostPort { host: host.to_owned(), port }
    }

    /// Regression test: such a member was accepted, but the text that a reconfig stores for it did not parse again.
    #[test]
    fn host_with_a_stray_bracket_is_rejected() {
        for text in ["[[a]:1:2", "a]:1:2", "a:1:2;[[b]:3", "a:1:2;;[[b]:3"] {
            assert!(text.parse::<ConfiguredMember>().is_err(), "{text}");
        }
    }

    #[test]
    fn parses_every_form_of_a_server_line() {
        use MemberVotingRole::{Observer, Participant};
        let plain =
            |role| ConfiguredMember { addresses: vec![address("a", 1, 2)], role, client: None, secure_client: None };
        let table = [
            ("a:1:2", plain(Participant)),
            ("a:1:2:participant", plain(Participant)),
            ("a:1:2:OBSERVER", plain(Observer)),
            ("a:1:2;2181", ConfiguredMember { client: Some(client("0.0.0.0", 2181)), ..plain(Participant) }),
            ("a:1:2:observer;b:2181", ConfiguredMember { client: Some(client("b", 2181)), ..plain(Observer) }),
            ("a:1:2;;2182", ConfiguredMember { secure_client: Some(client("0.0.0.0", 2182)), ..plain(Participant) }),
            (
                "[::1]:1:2|b:3:4;[fe80::2]:5",
                ConfiguredMember {
                    addresses: vec![address("::1", 1, 2), address("b", 3, 4)],
                    client: Some(client("fe80::2", 5)),
                    ..plain(Participant)
                },
            ),
        ];
        for (text, expected) in table {
            assert_eq!(text.parse(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn rejects_invalid_server_lines() {
        let bad = ["", "a", "a:1", "a:1:1", ":1:2", "a:1:x", "a:1:70000", "a:1:2:leader", "a:1:2:observer:x"];
        let more_bad = ["a:1:2;1;2;3", "[::1:1:2", "a:1:2:observer|b:1:2:participant", "a:1:2;x", "|a:1:2"];
        for text in bad.into_iter().chain(more_bad) {
            assert!(text.parse::<ConfiguredMember>().is_err(), "{text}");
        }
    }

    #[test]
    fn config_znode_text_round_trips() {
        let text = "server.1=a:1:2:participant;0.0.0.0:2181\nserver.2=[::1]:3:4|b:1:2:observer\n\
                    group.1=1:2\nweight.1=3\nversion=1000000ab";
        let ensemble: EnsembleConfig = text.parse().unwrap();
        assert_eq!((ensemble.version, ensemble.participant_count(), ensemble.observer_count()), (0x1_0000_00ab, 1, 1));
        assert_eq!(ensemble.to_string(), text);
        assert_eq!("".parse(), Ok(EnsembleConfig::default()));
        for bad in ["server.1", "server.x=a:1:2", "server.1=a", "weight.1=-1", "version=x", "other.1=2"] {
            assert!(bad.parse::<EnsembleConfig>().is_err(), "{bad}");
        }
    }

    /// Templates produce such lines, for example from an empty role, and ZooKeeper accepts them.
    #[test]
    fn ignores_trailing_separators_and_spaces_around_the_equals_sign() {
        for (text, plain) in [
            ("server.1=a:1:2:", "server.1=a:1:2"),
            ("server.1=a:1:2:;2181", "server.1=a:1:2;2181"),
            ("server.1=a:1:2|b:1:2|;2181", "server.1=a:1:2|b:1:2;2181"),
            ("group.1=1:2:", "group.1=1:2"),
            ("server.1 = a:1:2\nweight.1 = 2", "server.1=a:1:2\nweight.1=2"),
        ] {
            assert_eq!(text.parse::<EnsembleConfig>(), Ok(plain.parse().unwrap()), "{text}");
        }
    }

    proptest! {
        #[test]
        fn never_panics(text in "[a0-9:;|\\[\\]]{0,30}") {
            let _ = text.parse::<ConfiguredMember>();
        }
    }
}
