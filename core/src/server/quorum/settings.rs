//! Settings of the quorum transport and of Zab, derived from the server configuration.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::QuorumAuthConfig;
use crate::security::tls::ClientAuth;
use crate::server::ServerConfig;
use crate::server::config::ServerTlsConfig;
use crate::wire::ensemble::{ConfiguredMember, EnsembleConfig, MemberVotingRole};
use crate::zab::{self, ServerId};

/// Bytes of recent transactions kept in memory to sync learners that are slightly behind.
const WINDOW_BYTES: usize = 32 << 20;
/// The size of a proposal without its transaction: the packet type, the zxid and two lengths.
const PROPOSAL_OVERHEAD_BYTES: usize = 4 + 8 + 2 * 4;

/// Settings of one member's quorum transport.
#[derive(Clone, Debug)]
pub(crate) struct QuorumTransportSettings {
    /// This member's id, from `myid`.
    pub(crate) server_id: ServerId,
    /// All members, including this one.
    pub(crate) ensemble: EnsembleConfig,
    /// `quorumListenOnAllIPs`: listen on the wildcard address instead of the addresses in `server.N`.
    pub(crate) listen_on_all: bool,
    /// `multiAddress.enabled`: advertise all of this member's addresses, in the greeting format of ZooKeeper 3.6.
    pub(crate) multi_address: bool,
    /// `electionPortBindRetry`: attempts to bind a port, one second apart. 0 means unlimited.
    pub(crate) bind_attempts: u32,
    /// `cnxTimeout`: timeout for connecting to an election port.
    pub(crate) connect_timeout: Duration,
    /// `syncLimit` as a duration: timeout for an incoming TLS handshake, and for the greeting and the SASL login on an
    /// election connection.
    pub(crate) greeting_timeout: Duration,
    /// `initLimit` as a duration: timeout for the first packet on a link, and for an incoming SASL login on the quorum
    /// port. Also the minimum timeout for looking up a peer's host name. Half of it caps the backoff after a failure to
    /// save a received snapshot.
    pub(crate) init_timeout: Duration,
    /// `connectToLearnerMasterLimit` as a duration: timeout for connecting to the leader, and again for the SASL login.
    pub(crate) leader_timeout: Duration,
    /// `quorum.auth.*`: authentication between members. `None` if disabled.
    pub(crate) auth: Option<Arc<QuorumAuthConfig>>,
    /// `quorum.allowedObservers`: the hosts of the servers that may join without being members.
    pub(crate) allowed_observers: BTreeMap<ServerId, String>,
    /// Maximum packet size on the quorum port, in bytes.
    pub(crate) max_packet_bytes: usize,
    /// `sslQuorum`, `portUnification`, `ssl.quorum.*`: TLS mode and certificates.
    pub(crate) tls: ServerTlsConfig,
}

impl QuorumTransportSettings {
    /// Returns true if `sslQuorum` or `quorum.auth.serverRequireSasl` is on. Only listed servers may then join.
    pub(super) fn requires_authentication(&self) -> bool {
        self.tls.quorum || self.auth.as_ref().is_some_and(|auth| auth.is_required)
    }

    /// Logs a warning if members use TLS, but nothing ties a peer to the server that it claims to be.
    pub(super) fn warn_if_peers_are_unverified(&self) {
        let members = &self.tls.members;
        let verifies_certificates = members.verify_client_names && members.client_auth == ClientAuth::Need;
        if self.tls.quorum && !verifies_certificates && self.auth.as_ref().is_none_or(|auth| !auth.is_required) {
            tracing::warn!(
                "any peer that completes a TLS handshake can act as a member: set ssl.quorum.clientAuth=need, and \
                 turn on both ssl.quorum.hostnameVerification and ssl.quorum.clientHostnameVerification. With \
                 clientAuth=need and a CA that signs only for members, you can ignore this warning; the server cannot \
                 detect such a CA"
            );
        }
    }
}

/// The settings needed to run a server as a member of an ensemble.
#[derive(Clone, Debug)]
pub(crate) struct ZabAndTransportSettings {
    /// The configuration for [`zab::ZabPeer::new`].
    pub(crate) zab: zab::ZabConfig,
    /// The settings for [`super::QuorumTransport::start`].
    pub(crate) transport: QuorumTransportSettings,
}

impl ZabAndTransportSettings {
    /// Derives the settings from `config`. Returns `None` for a standalone server.
    pub(crate) fn from_config(config: &ServerConfig) -> Option<Self> {
        let (server_id, ensemble) = (config.server_id?, config.ensemble.as_ref().filter(|_| config.is_distributed())?);
        let (init, sync) = (config.init_limit_ticks?, config.sync_limit_ticks?);
        let ticks = |ticks: u32| Duration::from_millis(u64::from(ticks) * u64::from(config.tick_time_ms));
        let quorum = &config.quorum;
        let zab = zab::ZabConfig {
            tick_ms: config.tick_time_ms.into(),
            init_limit: init.into(),
            sync_limit: sync.into(),
            finalize_ms: quorum.min_notification_ms.into(),
            max_notification_ms: quorum.max_notification_ms.into(),
            window_entries: quorum.commit_log_count as usize,
            window_bytes: WINDOW_BYTES,
            reads_history: quorum.snapshot_size_factor > 0.0,
            force_snapshot_sync: quorum.force_snapshot_sync,
            max_snapshot_syncs: quorum.max_concurrent_snap_syncs as usize,
            max_diff_syncs: quorum.max_concurrent_diff_syncs as usize,
            ..zab::ZabConfig::new(server_id, ensemble.clone())
        };
        let transport = QuorumTransportSettings {
            server_id,
            ensemble: ensemble.clone(),
            listen_on_all: quorum.listen_on_all_ips,
            multi_address: quorum.multi_address,
            bind_attempts: quorum.bind_attempts,
            connect_timeout: Duration::from_millis(quorum.connect_timeout_ms.into()),
            greeting_timeout: ticks(sync),
            init_timeout: ticks(init),
            leader_timeout: ticks(quorum.leader_connect_limit_ticks.unwrap_or(init)),
            auth: quorum.auth.clone().map(Arc::new),
            allowed_observers: quorum.allowed_observers.clone(),
            max_packet_bytes: config.max_entry_bytes().saturating_add(PROPOSAL_OVERHEAD_BYTES),
            tls: config.tls.clone(),
        };
        Some(ZabAndTransportSettings { zab, transport })
    }

    /// Lists this server as an observer with the addresses of `previous`, if the member list omits it. Only the
    /// transport gets that entry, because it must advertise an address to learn the current leader.
    pub(crate) fn with_own_member(mut self, previous: Option<ConfiguredMember>) -> Self {
        if let Some(previous) = previous {
            let own = self.transport.ensemble.members.entry(self.transport.server_id);
            own.or_insert(ConfiguredMember { role: MemberVotingRole::Observer, ..previous });
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::config::zoo_cfg::tests::{LIMITS, read_as};
    use crate::wire::Zxid;
    use crate::wire::jute::Encode;
    use crate::wire::quorum::{QuorumPacket, kind, take_packet};

    /// Regression test: with a `jute.maxbuffer` of 8 MiB or more, followers refused the leader's largest proposals.
    #[test]
    fn packet_limit_admits_exactly_the_transactions_that_the_log_stores() {
        let text = format!("dataDir=/d\n{LIMITS}server.1=a:1:2\nserver.2=b:1:2\njute.maxbuffer=8388608");
        let config = read_as(2, &text).unwrap();
        let limit = ZabAndTransportSettings::from_config(&config).unwrap().transport.max_packet_bytes;
        for (length, is_accepted) in [(config.max_txn_bytes(), true), (config.max_entry_bytes() + 1, false)] {
            let data = Some(vec![0_u8; length].into());
            let packet = QuorumPacket { kind: kind::PROPOSAL, zxid: Zxid(1), data, authinfo: None };
            let mut input = bytes::BytesMut::from(&packet.to_bytes()[..]);
            assert_eq!(take_packet(&mut input, limit).is_ok(), is_accepted, "{length}");
        }
    }

    #[test]
    fn member_settings_are_derived_from_the_config() {
        let three = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";
        let text = format!(
            "dataDir=/d\n{LIMITS}{three}tickTime=100\ncommitLogCount=600\ncnxTimeout=9\nforceSnapshotSync=true\n\
                        leader.maxConcurrentSnapSyncs=3\nleader.maxConcurrentDiffSyncs=4"
        );
        let member = ZabAndTransportSettings::from_config(&read_as(2, &text).unwrap()).unwrap();
        assert_eq!((member.zab.server_id, member.zab.tick_ms), (2, 100));
        assert_eq!((member.zab.init_limit, member.zab.sync_limit), (10, 5));
        assert!(member.zab.force_snapshot_sync && member.zab.reads_history);
        let off = ZabAndTransportSettings::from_config(&read_as(2, &format!("{text}\nsnapshotSizeFactor=0")).unwrap())
            .unwrap();
        assert!(!off.zab.reads_history);
        assert_eq!((member.zab.max_snapshot_syncs, member.zab.max_diff_syncs), (3, 4));
        assert_eq!((member.zab.window_entries, member.zab.ensemble.members.len()), (600, 3));
        let transport = member.transport;
        assert_eq!((transport.connect_timeout.as_millis(), transport.leader_timeout.as_millis()), (9, 1000));
        assert_eq!((transport.init_timeout.as_millis(), transport.greeting_timeout.as_millis()), (1000, 500));
        assert!(ZabAndTransportSettings::from_config(&read_as(1, "dataDir=/d\nserver.1=a:1:2").unwrap()).is_none());
    }
}
