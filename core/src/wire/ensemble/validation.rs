//! Validates an ensemble configuration. The server applies these checks to its configuration files at startup, and to
//! the new configuration of a `reconfig`.

use std::collections::BTreeMap;

use super::{EnsembleConfig, MemberVotingRole};
use crate::wire::HostPort;

/// The reason why an ensemble configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEnsemble {
    /// The same host and port occur twice among the quorum and election addresses.
    #[error("server.{0} and server.{1} both have {2}: give each member its own ports")]
    DuplicateAddress(i64, i64, HostPort),
    /// A member has more than one address, but `multiAddress.enabled` is off.
    #[error("server.{0} has more than one address, which needs multiAddress.enabled=true")]
    MultipleAddresses(i64),
    /// With hierarchical quorums, a participant is in no group, or a member is in more than one.
    #[error("server.{0} is in {1} groups: with group.N or weight.N each participant must be in exactly one")]
    WrongGroupCount(i64, usize),
    /// A group or weight refers to a server id that is not a member.
    #[error("a group or weight refers to server {0}, but there is no server.{0}")]
    UnknownServer(i64),
}

impl EnsembleConfig {
    /// Returns the first problem in the configuration, or `None` if it is valid. `multi_address` is whether members may
    /// have more than one address.
    pub fn validation_error(&self, multi_address: bool) -> Option<InvalidEnsemble> {
        let several = || self.members.iter().find(|(_, member)| member.addresses.len() > 1);
        self.find_duplicate_address()
            .or_else(|| several().filter(|_| !multi_address).map(|(id, _)| InvalidEnsemble::MultipleAddresses(*id)))
            .or_else(|| self.find_group_error())
    }

    fn find_duplicate_address(&self) -> Option<InvalidEnsemble> {
        let mut taken = BTreeMap::new();
        for (id, member) in &self.members {
            for address in &member.addresses {
                for port in [address.quorum_port, address.election_port] {
                    let endpoint = HostPort { host: address.host.clone(), port };
                    if let Some(other) = taken.insert((address.host.as_str(), port), *id) {
                        return Some(InvalidEnsemble::DuplicateAddress(other, *id, endpoint));
                    }
                }
            }
        }
        None
    }

    fn find_group_error(&self) -> Option<InvalidEnsemble> {
        let hierarchy = self.hierarchy.as_ref()?;
        for (id, member) in &self.members {
            let groups = hierarchy.groups.values().flatten().filter(|&other| other == id).count();
            if groups > 1 || (groups == 0 && member.role == MemberVotingRole::Participant) {
                return Some(InvalidEnsemble::WrongGroupCount(*id, groups));
            }
        }
        let mut named = hierarchy.groups.values().flatten().chain(hierarchy.weights.keys());
        named.find(|id| !self.members.contains_key(id)).map(|id| InvalidEnsemble::UnknownServer(*id))
    }
}
