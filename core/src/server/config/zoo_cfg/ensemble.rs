//! Validates the server list against the rest of `zoo.cfg` and this server's id.

use std::net::{IpAddr, SocketAddr};

use super::{ServerConfigDraft, members};
use crate::server::config::ConfigError;
use crate::wire::ensemble::{EnsembleConfig, InvalidEnsemble, MAX_SERVER_ID};
use crate::wire::is_wildcard_host;
use crate::zab::QuorumVerifier;

impl ServerConfigDraft {
    pub(super) fn take_ensemble(&self, dynamic: Option<EnsembleConfig>) -> Result<Option<EnsembleConfig>, ConfigError> {
        match (dynamic, self.members.first()) {
            (Some(_), Some(member)) => Err(self.contradiction(format!(
                "{} is set in line {}, but dynamicConfigFile is also set: all servers must be listed in the \
                 dynamic file",
                member.key, member.line
            ))),
            (Some(ensemble), None) => Ok(Some(ensemble)),
            (None, Some(_)) => members::build(&self.file, &self.members, 0).map(Some),
            (None, None) => Ok(None),
        }
    }

    pub(super) fn check_ensemble(&self) -> Result<(), ConfigError> {
        let quorum = &self.config.quorum;
        if quorum.min_notification_ms > quorum.max_notification_ms {
            return Err(self.contradiction(format!(
                "fastleader.minNotificationInterval is {} ms and fastleader.maxNotificationInterval {} ms: the \
                 minimum must not exceed the maximum",
                quorum.min_notification_ms, quorum.max_notification_ms
            )));
        }
        if let Some(property) = self.misspelled_member.as_ref().filter(|_| !self.config.is_distributed()) {
            return Err(self.contradiction(format!(
                "`{}` is an unknown key with a member's address, and this server would start standalone: write the key \
                 as server.N, or remove it",
                property.key
            )));
        }
        if self.config.ensemble.is_none() && !self.config.standalone_enabled {
            return Err(self.contradiction(
                "standaloneEnabled=false, but no server is listed: add the server.N lines or dynamicConfigFile, or \
                 remove standaloneEnabled to run standalone",
            ));
        }
        let Some(ensemble) = &self.config.ensemble else { return Ok(()) };
        let (participants, observers) = (ensemble.participant_count(), ensemble.observer_count());
        if participants == 0 {
            return Err(self.contradiction("the server list has no participant: at least one server must vote"));
        }
        if participants == 1 && observers > 0 && self.config.standalone_enabled {
            return Err(self.contradiction(format!(
                "one participant and {observers} observer(s) with standaloneEnabled=true: a standalone server has no \
                 observers; set standaloneEnabled=false or list more participants"
            )));
        }
        match ensemble.validation_error(self.config.quorum.multi_address) {
            // A ZooKeeper leader may have committed this list, and this member has then run with it. ZooKeeper
            // adds the unknown server's weight to its group's total, so every ZooKeeper quorum is a quorum here too.
            Some(InvalidEnsemble::UnknownServer(_)) if ensemble.version != 0 => {}
            Some(error) => return Err(self.contradiction(error.to_string())),
            None => {}
        }
        if self.config.is_distributed() { self.check_member(ensemble) } else { Ok(()) }
    }

    fn check_member(&self, ensemble: &EnsembleConfig) -> Result<(), ConfigError> {
        if !QuorumVerifier::of(ensemble).is_met(|_| true) {
            return Err(self.contradiction("every participant has weight 0, so none can lead: raise a weight.N"));
        }
        let config = &self.config;
        for (key, limit) in [("initLimit", config.init_limit_ticks), ("syncLimit", config.sync_limit_ticks)] {
            if limit.is_none() {
                return Err(
                    self.contradiction(format!("{key} is missing: an ensemble needs it, in ticks, such as {key}=10"))
                );
            }
        }
        let file = config.data_dir.join("myid");
        match config.server_id {
            None => Err(self
                .contradiction(format!("{} is missing: it holds this server's number N of server.N", file.display()))),
            Some(id) if !self.may_be_unlisted && !ensemble.members.contains_key(&id) => {
                let list =
                    self.dynamic_config_file.as_ref().map_or_else(|| self.file.clone(), |it| it.display().to_string());
                Err(self.contradiction(format!(
                    "{} says {id}, and there is no server.{id} in {list}: if this server is a member, add the same \
                     line as on the other members and restart; otherwise correct its id",
                    file.display()
                )))
            }
            // The id becomes the top byte of session ids. A top byte of 255 in `ephemeralOwner` marks a TTL znode, and
            // an id that does not fit in a byte could give two members the same top byte.
            Some(id) if !(0..=MAX_SERVER_ID).contains(&id) => Err(self.contradiction(format!(
                "{} says {id}, which is not a valid member id: it becomes the top byte of session ids, so give \
                 this server a number from 0 to {MAX_SERVER_ID}, in server.N as well",
                file.display()
            ))),
            Some(_) => Ok(()),
        }
    }

    /// Checks that the client ports differ from each other and from this member's quorum and election ports.
    pub(super) fn check_client_ports(&self) -> Result<(), ConfigError> {
        let (plain, secure) = (self.config.client_address, self.config.tls.client_address);
        if let (Some(plain), Some(secure)) = (plain, secure)
            && super::validate::addresses_overlap(plain, secure)
        {
            return Err(self.contradiction(format!(
                "clientPort and secureClientPort are both {}: change one of them, or remove secureClientPort and set \
                 client.portUnification=true to accept TLS on clientPort too",
                plain.port()
            )));
        }
        [plain, secure].into_iter().flatten().try_for_each(|client| self.check_client_port(client))
    }

    /// Checks that `client` does not clash with this member's quorum or election port, including via a wildcard
    /// address.
    fn check_client_port(&self, client: SocketAddr) -> Result<(), ConfigError> {
        let config = &self.config;
        let members = config.ensemble.as_ref().filter(|_| config.is_distributed()).map(|ensemble| &ensemble.members);
        let own = config.server_id.zip(members).and_then(|(id, members)| Some((id, members.get(&id)?)));
        let Some((id, member)) = own else { return Ok(()) };
        for address in &member.addresses {
            let same_ip = client.ip().is_unspecified()
                || config.quorum.listen_on_all_ips
                || address.host.parse::<IpAddr>().is_ok_and(|host| host == client.ip());
            if same_ip && [address.quorum_port, address.election_port].contains(&client.port()) {
                return Err(self.contradiction(format!(
                    "the client port {client} is also the quorum or election port of server.{id}: change clientPort or \
                     server.{id}"
                )));
            }
        }
        Ok(())
    }

    /// Adds warnings for server lists that are valid but inadvisable.
    pub(super) fn add_ensemble_warnings(&mut self) {
        let Some(ensemble) = &self.config.ensemble else { return };
        let participants = ensemble.participant_count();
        let own = self.config.server_id.and_then(|id| ensemble.members.get(&id)).map(|member| member.role);
        let mut messages = Vec::new();
        if !self.config.is_distributed() {
            messages.push((
                "server",
                "only one server is listed: it is ignored, and this server runs standalone; with \
                standaloneEnabled=false it would be an ensemble of one",
            ));
        } else if ensemble.hierarchy.is_none() && participants == 2 {
            messages.push(("server", "two participants tolerate no failure: list at least 3"));
        } else if ensemble.hierarchy.is_none() && participants.is_multiple_of(2) {
            messages.push((
                "server",
                "an even number of participants tolerates no more failures than one fewer: an odd \
                number is better",
            ));
        }
        if let Some(InvalidEnsemble::UnknownServer(_)) = ensemble.validation_error(true) {
            messages.push(("server", "a group or weight refers to a server that is not a member: it is ignored"));
        }
        let has_wildcard =
            ensemble.members.values().flat_map(|member| &member.addresses).any(|at| is_wildcard_host(&at.host));
        if has_wildcard && self.config.reconfig_enabled && self.config.is_distributed() {
            messages.push((
                "server",
                "a member's host is a wildcard address, but with reconfigEnabled=true all members adopt one list, so \
                the others can lose that member's address: write its real host, and set quorumListenOnAllIPs=true",
            ));
        }
        if self.peer_type.is_some() && own.is_some() && own != self.peer_type {
            messages.push(("peerType", "the server list gives this server a different role, which takes precedence"));
        }
        for (key, message) in messages {
            self.warn_about_key(key, message);
        }
    }
}
