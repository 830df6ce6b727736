//! The observed state of an ensemble: its members, their status, and this host's configuration files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use menagerie_core::server::ServerConfig;
use menagerie_core::wire::ensemble::{ConfiguredMember, EnsembleConfig, MemberVotingRole};
use menagerie_core::wire::{HostPort, Zxid, is_wildcard_host};
use menagerie_core::zab::QuorumVerifier;

use super::server_info::{ParsedFourLetterResponses, ServerImplementation, SurveyedServerState};

/// The state of an ensemble at one point in time, as collected by `menagerie migrate`.
#[derive(Clone, Debug, Default)]
pub(super) struct EnsembleSurvey {
    /// The membership reported by the running members, or else the one in `zoo.cfg`. A wildcard host is replaced by the
    /// host that another list gives for that member.
    pub(super) ensemble: EnsembleConfig,
    /// The status of each member, by id.
    pub(super) members: BTreeMap<i64, MigrationMemberStatus>,
    /// Queried addresses that could not be matched to a member id, with their responses.
    pub(super) unidentified: Vec<(HostPort, SurveyedServerState)>,
    /// The members that were not queried at their configured address, so that only `conf` identifies them.
    pub(super) identified_by_conf: BTreeSet<i64>,
    /// The members configured on this host, by id.
    pub(super) local: BTreeMap<i64, MigrationLocalConfigAndDisk>,
    /// The problem with each configuration file that could not be loaded, or that repeats another file's server id.
    pub(super) invalid_files: Vec<String>,
}

/// The observed status of one ensemble member.
#[derive(Clone, Debug)]
pub(super) struct MigrationMemberStatus {
    /// Participant or observer.
    pub(super) role: MemberVotingRole,
    /// The member's client address, if known.
    pub(super) address: Option<HostPort>,
    /// The result of querying the member.
    pub(super) state: SurveyedServerState,
}

/// The configuration and disk usage of a member on this host.
#[derive(Clone, Debug, Default)]
pub(super) struct MigrationLocalConfigAndDisk {
    /// Path of the member's `zoo.cfg`.
    pub(super) file: PathBuf,
    /// The parsed configuration.
    pub(super) config: ServerConfig,
    /// All raw key-value pairs in the file.
    pub(super) keys: Vec<(String, String)>,
    /// The state of the member's data directories.
    pub(super) disk: DataDirAccessAndSpace,
    /// The reason why Menagerie cannot load the TLS key and trust stores, if it cannot.
    pub(super) tls_error: Option<String>,
    /// Files that ZooKeeper would misread because they start with a byte order mark.
    pub(super) bom_files: Vec<PathBuf>,
}

/// The inaccessible files, the free space and the size of the largest snapshot in a member's directories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DataDirAccessAndSpace {
    /// Files and directories that cannot be read, each with the error.
    pub(super) unreadable: Vec<(PathBuf, String)>,
    /// Data directories that cannot be written, each with the error.
    pub(super) unwritable: Vec<(PathBuf, String)>,
    /// The directory of `zoo.cfg` and the error, if it cannot be written.
    pub(super) unwritable_config_dir: Option<(PathBuf, String)>,
    /// Size of the largest snapshot, in bytes.
    pub(super) snapshot_bytes: u64,
    /// Free space in bytes: the lower of the values for the snapshot and log directories. `None` if unknown.
    pub(super) free_bytes: Option<u64>,
}

impl MigrationMemberStatus {
    /// Returns the member's four-letter-word responses, if it is serving requests.
    pub(super) fn info(&self) -> Option<&ParsedFourLetterResponses> {
        self.state.info()
    }

    /// Returns whether the member is serving as a leader, follower or observer.
    pub(super) fn is_healthy(&self) -> bool {
        self.info().is_some_and(ParsedFourLetterResponses::is_in_ensemble)
    }

    /// Returns the implementation that the member runs, if it is serving requests.
    pub(super) fn implementation(&self) -> Option<ServerImplementation> {
        self.info().map(|info| info.implementation)
    }

    /// Returns the member's role as a phrase, such as `the leader` or `a follower`.
    pub(super) fn role_label(&self) -> &'static str {
        match (self.info().map(|info| info.mode.as_str()), self.role) {
            (Some("leader"), _) => "the leader",
            (Some("follower"), _) => "a follower",
            (Some("observer"), _) | (None, MemberVotingRole::Observer) => "an observer",
            _ => "a member",
        }
    }
}

impl EnsembleSurvey {
    /// Returns the ids of all members that claim to be the leader.
    pub(super) fn leaders(&self) -> Vec<i64> {
        let is_leader =
            |member: &MigrationMemberStatus| member.info().is_some_and(ParsedFourLetterResponses::is_leader);
        self.members.iter().filter(|(_, member)| is_leader(member)).map(|(id, _)| *id).collect()
    }

    /// Returns the leader's id and responses, or `None` unless exactly one member claims to be the leader.
    pub(super) fn leader(&self) -> Option<(i64, &ParsedFourLetterResponses)> {
        match self.leaders().as_slice() {
            [id] => Some((*id, self.members.get(id)?.info()?)),
            _ => None,
        }
    }

    /// Returns whether the healthy members other than `absent` form a quorum.
    pub(super) fn has_quorum_without(&self, absent: i64) -> bool {
        let serves = |id: i64| self.members.get(&id).is_some_and(MigrationMemberStatus::is_healthy);
        self.is_quorum(|id| id != absent && serves(id))
    }

    /// Returns whether the members for which `has` is true form a quorum in both implementations. ZooKeeper is the
    /// stricter one: it adds an observer's `weight.N` to the group's total, like that of a voter that is always down.
    pub(super) fn is_quorum(&self, has: impl Fn(i64) -> bool) -> bool {
        let mut counted = self.ensemble.clone();
        for (id, member) in &mut counted.members {
            if self.ensemble.hierarchy.as_ref().is_some_and(|hierarchy| hierarchy.weights.contains_key(id)) {
                member.role = MemberVotingRole::Participant;
            }
        }
        let quorums = QuorumVerifier::of(&self.ensemble);
        QuorumVerifier::of(&counted).is_met(|id| quorums.voters().contains(&id) && has(id))
    }

    /// Returns whether `other`, the list of member `owner`, has the same ids, roles and peer addresses as the running
    /// ensemble. The owner may list its own host as a wildcard address. If the owner votes, the groups and weights must
    /// match too, or its quorums might not overlap with the other members' quorums.
    ///
    /// Client addresses are ignored: a ZooKeeper member knows only its own client port, unless the member list includes
    /// the others.
    pub(super) fn has_same_members(&self, owner: i64, other: &EnsembleConfig) -> bool {
        let running = &self.ensemble.members;
        let same = |id: i64, member: &ConfiguredMember| {
            other.members.get(&id).is_some_and(|found| {
                found.role == member.role
                    && (found.has_same_addresses(member) || (id == owner && is_wildcard_for(found, member)))
            })
        };
        let quorums = QuorumVerifier::of(&self.ensemble);
        running.len() == other.members.len()
            && running.iter().all(|(id, member)| same(*id, member))
            && (!quorums.voters().contains(&owner) || quorums == QuorumVerifier::of(other))
    }

    /// Returns the zxid of the latest transaction on any member. Ignores zxids with counter 0, which a new leader
    /// reports before its epoch has any transaction.
    pub(super) fn last_transaction(&self) -> Zxid {
        let zxids = self.members.values().filter_map(|member| Some(member.info()?.zxid));
        zxids.filter(|zxid| zxid.counter() > 0).max().unwrap_or_default()
    }

    /// Returns the number of voting members that are serving as followers.
    pub(super) fn follower_count(&self) -> usize {
        let is_follower = |member: &MigrationMemberStatus| {
            member.role == MemberVotingRole::Participant && member.info().is_some_and(|info| info.mode == "follower")
        };
        self.members.values().filter(|member| is_follower(member)).count()
    }
}

/// Returns whether `entry` has only wildcard hosts, and `named` has the same peer ports on real hosts.
pub(super) fn is_wildcard_for(entry: &ConfiguredMember, named: &ConfiguredMember) -> bool {
    let ports = |member: &ConfiguredMember| -> BTreeSet<(u16, u16)> {
        member.addresses.iter().map(|address| (address.quorum_port, address.election_port)).collect()
    };
    entry.addresses.iter().all(|address| is_wildcard_host(&address.host))
        && !named.addresses.iter().any(|address| is_wildcard_host(&address.host))
        && ports(entry) == ports(named)
}
