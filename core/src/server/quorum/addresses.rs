//! The members' addresses, from the latest ensemble configuration. Host names are not resolved here.

use std::collections::BTreeMap;

use super::settings::QuorumTransportSettings;
use crate::nonpoison::RwLock;
use crate::wire::HostPort;
use crate::wire::ensemble::{ConfiguredMember, EnsembleConfig, MemberVotingRole, PeerAddress};
use crate::zab::ServerId;

/// The current member list, shared by all network tasks.
pub(super) struct SharedQuorumMemberList {
    own_id: ServerId,
    members: RwLock<EnsembleConfig>,
    /// The hosts of the servers that may join without being members.
    allowed_observers: BTreeMap<ServerId, String>,
}

impl SharedQuorumMemberList {
    pub(super) fn new(settings: &QuorumTransportSettings) -> Self {
        let (members, allowed_observers) = (RwLock::new(settings.ensemble.clone()), settings.allowed_observers.clone());
        SharedQuorumMemberList { own_id: settings.server_id, members, allowed_observers }
    }

    /// Replaces the member list. Returns false if nothing changed.
    ///
    /// If the new list omits this server, the server stays listed as an observer with its old addresses, because it
    /// must advertise an address to learn the current leader.
    pub(super) fn set(&self, ensemble: &EnsembleConfig) -> bool {
        let mut next = ensemble.clone();
        let mut current = self.members.write();
        if let Some(previous) = current.members.get(&self.own_id) {
            next.members
                .entry(self.own_id)
                .or_insert_with(|| ConfiguredMember { role: MemberVotingRole::Observer, ..previous.clone() });
        }
        let changed = *current != next;
        *current = next;
        changed
    }

    /// Returns this server's entry.
    pub(super) fn own_member(&self) -> Option<ConfiguredMember> {
        self.members.read().members.get(&self.own_id).cloned()
    }

    /// Returns true if `id` is a member.
    pub(super) fn is_member(&self, id: ServerId) -> bool {
        self.members.read().members.contains_key(&id)
    }

    /// Returns true if `id` is a voting member.
    pub(super) fn is_voter(&self, id: ServerId) -> bool {
        let current = self.members.read();
        current.members.get(&id).is_some_and(|member| member.role == MemberVotingRole::Participant)
    }

    /// Returns the hosts of all members and allowed observers, as written in the configuration.
    pub(super) fn hosts(&self) -> Vec<String> {
        let current = self.members.read();
        let addresses = current.members.values().flat_map(|member| &member.addresses);
        addresses.map(|address| &address.host).chain(self.allowed_observers.values()).cloned().collect()
    }

    /// Returns the hosts of the member or allowed observer `id`; empty for any other server.
    pub(super) fn hosts_of(&self, id: ServerId) -> Vec<String> {
        match self.members.read().members.get(&id) {
            Some(member) => member.addresses.iter().map(|address| address.host.clone()).collect(),
            None => self.allowed_observers.get(&id).cloned().into_iter().collect(),
        }
    }

    /// Returns the election addresses of `id`; empty for a non-member.
    pub(super) fn election(&self, id: ServerId) -> Vec<HostPort> {
        self.addresses(id, |address| address.election_port)
    }

    /// Returns the quorum addresses of `id`; empty for a non-member.
    pub(super) fn quorum(&self, id: ServerId) -> Vec<HostPort> {
        self.addresses(id, |address| address.quorum_port)
    }

    fn addresses(&self, id: ServerId, port: impl Fn(&PeerAddress) -> u16) -> Vec<HostPort> {
        let current = self.members.read();
        let addresses = current.members.get(&id).map_or_default(|member| member.addresses.as_slice());
        addresses.iter().map(|address| HostPort { host: address.host.clone(), port: port(address) }).collect()
    }
}
