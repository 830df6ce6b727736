//! An in-process ensemble with real sockets and files. Tests can kill, restart, pause and partition its members. All
//! traffic between members, and from clients to members, goes through proxies that can be blocked.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tempfile::TempDir;

use super::proxy::{NetworkPartitionProxy, ProxyLinkState};
use super::{EmbeddedError, ServerBuilder, port, start};
use crate::server::{self, ServerConfig, ServerId, ZabRole};
use crate::wire::ensemble::{self, ConfiguredMember as Listed, MemberVotingRole as ListedRole, PeerAddress};

/// Default `initLimit` and `syncLimit` of the members, in ticks.
const DEFAULT_LIMIT_TICKS: u32 = 10;
/// Maximum number of start attempts. Each uses new ports, as a free port can be taken before its member binds it.
const MAX_START_ATTEMPTS: usize = 10;
/// Interval for polling the members' roles.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A running ensemble. Dropping it stops all members and deletes their temporary directories.
///
/// Member IDs start at 1. Each member's server list contains proxy addresses instead of the real addresses of its
/// peers, so `reconfig` cannot change the membership.
///
/// ```
/// # #[tokio::main(flavor = "multi_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use menagerie_core::embedded::Ensemble;
/// let mut ensemble = Ensemble::start(3).await?;
/// let leader = ensemble.leader().await;
/// ensemble.kill(leader).await;
/// assert_ne!(ensemble.leader().await, leader);
/// ensemble.restart(leader).await?;
/// ensemble.stop().await;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Ensemble {
    members: BTreeMap<ServerId, EmbeddedMember>,
    /// Proxies for the quorum port and the election port, keyed by (source member, target member).
    proxies: PeerProxies,
    _directory: TempDir,
}

#[derive(Debug)]
struct EmbeddedMember {
    config: ServerConfig,
    /// The proxy that this member's clients connect to.
    proxy: NetworkPartitionProxy,
    server: Option<server::Server>,
    pause_guard: Option<server::EventLoopPauseGuard>,
    /// True from `pause` until `resume`. Unlike `pause_guard`, it outlasts a kill and a restart.
    is_paused: bool,
}

/// Builder for an embedded ensemble.
#[derive(Debug, Clone)]
pub struct EnsembleBuilder {
    voters: usize,
    observers: usize,
    limit_ticks: u32,
    server_builder: ServerBuilder,
}

impl Ensemble {
    /// Starts an ensemble of `voters` voting members in temporary directories and waits until all of them are serving.
    ///
    /// # Errors
    /// See [`EnsembleBuilder::start`].
    pub async fn start(voters: usize) -> Result<Ensemble, EmbeddedError> {
        Ensemble::builder(voters).start().await
    }

    /// Returns a builder for an ensemble of `voters` voting members.
    pub fn builder(voters: usize) -> EnsembleBuilder {
        EnsembleBuilder { voters, observers: 0, limit_ticks: DEFAULT_LIMIT_TICKS, server_builder: ServerBuilder::new() }
    }

    /// Returns the server IDs of all members.
    pub fn ids(&self) -> Vec<ServerId> {
        self.members.keys().copied().collect()
    }

    /// Returns a client connect string that lists all members.
    pub fn connect_string(&self) -> String {
        let addresses: Vec<String> = self.members.values().map(|member| member.proxy.address().to_string()).collect();
        addresses.join(",")
    }

    /// Returns the client address of a member, or `None` if `id` is unknown.
    pub fn address(&self, id: ServerId) -> Option<SocketAddr> {
        self.members.get(&id).map(|member| member.proxy.address())
    }

    /// Returns the role of a member, or `None` if it is not running.
    pub fn role(&self, id: ServerId) -> Option<ZabRole> {
        self.members.get(&id)?.server.as_ref().map(server::Server::role)
    }

    /// Waits until a member that is not paused is the leader, and returns its ID. If several members claim to lead,
    /// returns the one with the latest epoch. Until a successor is elected, this may be a stale leader.
    ///
    /// Cancel safe.
    pub async fn leader(&self) -> ServerId {
        loop {
            // A deposed leader keeps its role for a moment after `resume`, so compare the epochs.
            let leaders = self.ids().into_iter().filter_map(|id| match self.role(id) {
                Some(ZabRole::Leading { epoch }) if !self.is_paused(id) => Some((epoch, id)),
                _ => None,
            });
            if let Some((_, id)) = leaders.max() {
                return id;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until no running member is in leader election.
    ///
    /// Cancel safe.
    pub async fn ready(&self) {
        while self.ids().into_iter().any(|id| self.role(id) == Some(ZabRole::Looking)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Kills a member as a crash would: its connections close, and a leader does not resign first. Acknowledged writes
    /// stay on disk. A paused member does not process the events that were queued during the pause.
    ///
    /// Returns once all its tasks and threads have exited. The member stops even if this future is dropped.
    pub async fn kill(&mut self, id: ServerId) {
        if let Some(guard) = self.members.get_mut(&id).and_then(|member| member.pause_guard.take()) {
            guard.stop_event_loop();
        }
        if let Some(server) = self.take_server(id) {
            server.abort().await;
        }
    }

    /// Stops a member gracefully. A leader resigns first.
    pub async fn stop_member(&mut self, id: ServerId) {
        if let Some(server) = self.take_server(id) {
            server.stop().await;
        }
    }

    /// Restarts a killed or stopped member from its data on disk. Does nothing if the member is running. If the member
    /// was paused when it stopped, its links stay blocked until `resume` is called.
    ///
    /// # Errors
    /// See [`server::Server::start`].
    pub async fn restart(&mut self, id: ServerId) -> Result<(), EmbeddedError> {
        if let Some(member) = self.members.get_mut(&id).filter(|member| member.server.is_none()) {
            member.server = Some(start(&member.config).await?);
        }
        Ok(())
    }

    /// Freezes a member, simulating a long process or VM pause. It processes and sends nothing until resumed.
    pub fn pause(&mut self, id: ServerId) {
        self.set_links(|from, to| from == id || to == id, ProxyLinkState::BLOCKED);
        if let Some(member) = self.members.get_mut(&id) {
            member.is_paused = true;
            member.proxy.set(ProxyLinkState::BLOCKED);
            // Replacing a guard would let the member process the events that were queued since the first pause.
            if member.pause_guard.is_none() {
                member.pause_guard = member.server.as_ref().map(server::Server::pause);
            }
        }
    }

    /// Resumes a paused member and unblocks its links, including links that `partition`, `mute` or `set_reachable`
    /// blocked. Links to other paused members stay blocked.
    pub fn resume(&mut self, id: ServerId) {
        if let Some(member) = self.members.get_mut(&id) {
            member.is_paused = false;
            member.pause_guard = None;
            member.proxy.set(ProxyLinkState::OPEN);
        }
        self.set_links(
            |from, to| (from == id && !self.is_paused(to)) || (to == id && !self.is_paused(from)),
            ProxyLinkState::OPEN,
        );
    }

    /// Partitions the members in `side` from all others, in both directions. Connections stay open but carry no data.
    /// Clients can still reach every member.
    pub fn partition(&self, side: &[ServerId]) {
        self.set_links(|from, to| side.contains(&from) != side.contains(&to), ProxyLinkState::BLOCKED);
    }

    /// Blocks traffic from `from` to `to`, and leaves the opposite direction as it is. New connections between the two
    /// members carry no data until both directions are open.
    pub fn mute(&self, from: ServerId, to: ServerId) {
        // Either member may have opened a connection, so the traffic can pass through the proxies of both.
        for proxy in self.proxies.get(&(from, to)).into_iter().flatten() {
            proxy.modify(|link_state| link_state.to_target = false);
        }
        for proxy in self.proxies.get(&(to, from)).into_iter().flatten() {
            proxy.modify(|link_state| link_state.from_target = false);
        }
    }

    /// Unblocks the links between members, undoing `partition` and `mute`. The links of paused members stay blocked.
    pub fn heal(&self) {
        self.set_links(|from, to| !self.is_paused(from) && !self.is_paused(to), ProxyLinkState::OPEN);
    }

    /// Blocks or unblocks client traffic to a member, without closing connections. Does nothing if the member is
    /// paused: its client traffic stays blocked until `resume` unblocks it.
    pub fn set_reachable(&self, id: ServerId, reachable: bool) {
        if let Some(member) = self.members.get(&id).filter(|member| !member.is_paused) {
            member.proxy.set(if reachable { ProxyLinkState::OPEN } else { ProxyLinkState::BLOCKED });
        }
    }

    /// Stops all members, the leader last.
    pub async fn stop(mut self) {
        let mut ids = self.ids();
        ids.sort_by_key(|id| matches!(self.role(*id), Some(ZabRole::Leading { .. })));
        for id in ids {
            self.resume(id);
            self.stop_member(id).await;
        }
    }

    fn take_server(&mut self, id: ServerId) -> Option<server::Server> {
        let member = self.members.get_mut(&id)?;
        member.pause_guard = None;
        member.server.take()
    }

    fn is_paused(&self, id: ServerId) -> bool {
        self.members.get(&id).is_some_and(|member| member.is_paused)
    }

    fn set_links(&self, select: impl Fn(ServerId, ServerId) -> bool, link_state: ProxyLinkState) {
        for (_, proxies) in self.proxies.iter().filter(|((from, to), _)| select(*from, *to)) {
            for proxy in proxies {
                proxy.set(link_state);
            }
        }
    }
}

impl EnsembleBuilder {
    /// Sets the number of observers.
    pub fn observers(mut self, observers: usize) -> Self {
        self.observers = observers;
        self
    }

    /// Sets `tickTime` for all members. Defaults to 2 s. See [`ServerBuilder::tick_time`].
    pub fn tick_time(mut self, tick: Duration) -> Self {
        self.server_builder = self.server_builder.tick_time(tick);
        self
    }

    /// Sets both `syncLimit` (how long a peer may stay silent) and `initLimit` (how long a learner may take to sync),
    /// in ticks. Defaults to 10. The minimum is 1.
    pub fn limits(mut self, ticks: u32) -> Self {
        self.limit_ticks = ticks.max(1);
        self
    }

    /// Sets the minimum session timeout of all members. See [`ServerBuilder::min_session_timeout`].
    pub fn min_session_timeout(mut self, timeout: Duration) -> Self {
        self.server_builder = self.server_builder.min_session_timeout(timeout);
        self
    }

    /// Sets the maximum session timeout of all members. See [`ServerBuilder::max_session_timeout`].
    pub fn max_session_timeout(mut self, timeout: Duration) -> Self {
        self.server_builder = self.server_builder.max_session_timeout(timeout);
        self
    }

    /// Enables TTL znodes on all members. See [`ServerBuilder::extended_types_enabled`].
    pub fn extended_types_enabled(mut self, enabled: bool) -> Self {
        self.server_builder = self.server_builder.extended_types_enabled(enabled);
        self
    }

    /// Sets `snapCount` for all members. See [`ServerBuilder::snap_count`].
    pub fn snap_count(mut self, transactions: u32) -> Self {
        self.server_builder = self.server_builder.snap_count(transactions);
        self
    }

    /// Sets whether rejoining members sync by snapshot where possible, even if only slightly behind. Off by default.
    pub fn force_snapshots(mut self, force: bool) -> Self {
        self.server_builder = self.server_builder.force_snapshots(force);
        self
    }

    /// Starts all members and waits until all of them are serving. The proxies run on the current tokio runtime.
    ///
    /// # Errors
    /// Returns [`EmbeddedError`] if a directory cannot be created, a port cannot be bound, or the minimum session
    /// timeout exceeds the maximum.
    pub async fn start(self) -> Result<Ensemble, EmbeddedError> {
        for _ in 1..MAX_START_ATTEMPTS {
            match self.try_start().await {
                // A member's port was taken, possibly by another ensemble that is starting concurrently.
                Err(error) if error.is_port_taken() => {}
                outcome => return outcome,
            }
        }
        self.try_start().await
    }

    async fn try_start(&self) -> Result<Ensemble, EmbeddedError> {
        let directory =
            tempfile::Builder::new().prefix("menagerie-ensemble-").tempdir().map_err(EmbeddedError::Directory)?;
        let free_port = || port::free().map_err(EmbeddedError::Port);
        let mut layouts = BTreeMap::new();
        for id in (1..).take(self.voters + self.observers) {
            let is_observer = usize::try_from(id).is_ok_and(|id| id > self.voters);
            layouts.insert(
                id,
                EmbeddedMemberPortsAndRole { ports: [free_port()?, free_port()?, free_port()?], is_observer },
            );
        }
        let proxies = start_peer_proxies(&layouts).await.map_err(EmbeddedError::Port)?;
        let mut members = BTreeMap::new();
        for (id, layout) in &layouts {
            let path = directory.path().join(id.to_string());
            let mut config = self.server_builder.clone().configure(&path, layout.ports[0]);
            config.ensemble = Some(server_list_for(*id, &layouts, &proxies));
            config.server_id = Some(*id);
            config.standalone_enabled = false;
            (config.init_limit_ticks, config.sync_limit_ticks) = (Some(self.limit_ticks), Some(self.limit_ticks));
            let proxy = NetworkPartitionProxy::open(loopback(layout.ports[0])).await.map_err(EmbeddedError::Port)?;
            members.insert(*id, EmbeddedMember { config, proxy, server: None, pause_guard: None, is_paused: false });
        }
        let mut ensemble = Ensemble { members, proxies, _directory: directory };
        for id in ensemble.ids() {
            ensemble.restart(id).await?;
        }
        ensemble.ready().await;
        Ok(ensemble)
    }
}

/// The ports and role assigned to a member before it starts.
struct EmbeddedMemberPortsAndRole {
    /// Client port, quorum port and election port.
    ports: [u16; 3],
    is_observer: bool,
}

type PeerProxies = BTreeMap<(ServerId, ServerId), [NetworkPartitionProxy; 2]>;

/// Starts the proxies for every ordered pair of members.
async fn start_peer_proxies(layouts: &BTreeMap<ServerId, EmbeddedMemberPortsAndRole>) -> std::io::Result<PeerProxies> {
    let mut proxies = BTreeMap::new();
    for from in layouts.keys() {
        for (to, EmbeddedMemberPortsAndRole { ports: [_, quorum, election], .. }) in
            layouts.iter().filter(|(to, _)| *to != from)
        {
            proxies.insert(
                (*from, *to),
                [
                    NetworkPartitionProxy::open(loopback(*quorum)).await?,
                    NetworkPartitionProxy::open(loopback(*election)).await?,
                ],
            );
        }
    }
    Ok(proxies)
}

/// Builds the server list for member `id`: its own real ports, and proxy ports for all other members.
fn server_list_for(
    id: ServerId,
    layouts: &BTreeMap<ServerId, EmbeddedMemberPortsAndRole>,
    proxies: &PeerProxies,
) -> ensemble::EnsembleConfig {
    let listed = |(to, layout): (&ServerId, &EmbeddedMemberPortsAndRole)| {
        let [_, quorum, election] = layout.ports;
        let (quorum_port, election_port) = match proxies.get(&(id, *to)) {
            Some([quorum, election]) => (quorum.address().port(), election.address().port()),
            None => (quorum, election),
        };
        let address = PeerAddress { host: Ipv4Addr::LOCALHOST.to_string(), quorum_port, election_port };
        let role = if layout.is_observer { ListedRole::Observer } else { ListedRole::Participant };
        (*to, Listed { addresses: vec![address], role, client: None, secure_client: None })
    };
    ensemble::EnsembleConfig { members: layouts.iter().map(listed).collect(), ..ensemble::EnsembleConfig::default() }
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// Regression test: `mute` opened the opposite direction, which undid an earlier `mute` and half of a partition.
    #[tokio::test]
    async fn mute_keeps_the_opposite_direction_blocked() {
        let layouts =
            BTreeMap::from([1, 2].map(|id| (id, EmbeddedMemberPortsAndRole { ports: [1; 3], is_observer: false })));
        let proxies = start_peer_proxies(&layouts).await.unwrap();
        let ensemble = Ensemble { members: BTreeMap::new(), proxies, _directory: tempfile::tempdir().unwrap() };
        let states =
            || [(1, 2), (2, 1)].map(|link| ensemble.proxies[&link].each_ref().map(NetworkPartitionProxy::link_state));
        ensemble.mute(1, 2);
        let forward = ProxyLinkState { to_target: false, from_target: true };
        let backward = ProxyLinkState { to_target: true, from_target: false };
        assert_eq!(states(), [[forward; 2], [backward; 2]]);
        ensemble.mute(2, 1);
        assert_eq!(states(), [[ProxyLinkState::BLOCKED; 2]; 2]);
        ensemble.heal();
        ensemble.partition(&[1]);
        ensemble.mute(1, 2);
        assert_eq!(states(), [[ProxyLinkState::BLOCKED; 2]; 2]);
    }

    /// Regression test: `resume` also opened the links to another member that was still paused.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn resume_keeps_the_links_of_other_paused_members_blocked() {
        let mut ensemble = Ensemble::start(3).await.unwrap();
        ensemble.pause(1);
        ensemble.pause(2);
        ensemble.resume(1);
        for (&(from, to), proxies) in &ensemble.proxies {
            let expected = if from == 2 || to == 2 { ProxyLinkState::BLOCKED } else { ProxyLinkState::OPEN };
            assert_eq!(proxies.each_ref().map(NetworkPartitionProxy::link_state), [expected; 2], "{from} to {to}");
        }
        ensemble.resume(2);
        assert!(ensemble.proxies.values().flatten().all(|proxy| proxy.link_state() == ProxyLinkState::OPEN));
        ensemble.stop().await;
    }

    /// Regression test: `set_reachable` opened the client port of a paused member, which then answered reads.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn paused_member_stays_unreachable_until_resumed() {
        let mut ensemble = Ensemble::start(2).await.unwrap();
        ensemble.pause(1);
        ensemble.set_reachable(1, true);
        let while_paused = ensemble.members[&1].proxy.link_state();
        ensemble.resume(1);
        let after_resume = ensemble.members[&1].proxy.link_state();
        ensemble.stop().await;
        assert_eq!((while_paused, after_resume), (ProxyLinkState::BLOCKED, ProxyLinkState::OPEN));
    }

    /// Regression test: a second `pause` dropped the first guard, so the member processed its queued events.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn second_pause_keeps_the_first_guard() {
        let mut ensemble = Ensemble::start(2).await.unwrap();
        ensemble.pause(1);
        // Guards cannot be compared. Without the server, `pause` cannot create one, so a remaining guard is the first.
        let server = ensemble.members.get_mut(&1).unwrap().server.take();
        ensemble.pause(1);
        let has_guard = ensemble.members[&1].pause_guard.is_some();
        ensemble.members.get_mut(&1).unwrap().server = server;
        ensemble.resume(1);
        ensemble.stop().await;
        assert!(has_guard);
    }

    /// Regression test: after `pause` and `kill`, `heal` opened the member's links before `resume` was called.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn killed_member_stays_paused_until_resumed() {
        let mut ensemble = Ensemble::start(2).await.unwrap();
        ensemble.pause(1);
        ensemble.kill(1).await;
        ensemble.heal();
        assert!(ensemble.proxies.values().flatten().all(|proxy| proxy.link_state() == ProxyLinkState::BLOCKED));
        ensemble.resume(1);
        assert!(ensemble.proxies.values().flatten().all(|proxy| proxy.link_state() == ProxyLinkState::OPEN));
        ensemble.kill(2).await;
    }

    /// Regression test: `kill` released the pause first, so the member processed its queued events before it stopped.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn kill_discards_the_queued_events_of_a_paused_member() {
        let mut ensemble = Ensemble::start(2).await.unwrap();
        ensemble.pause(1);
        // The queued event is a second pause, which blocks `kill` if the member processes it.
        let queued = ensemble.members[&1].server.as_ref().unwrap().pause();
        let killed = tokio::time::timeout(Duration::from_secs(30), ensemble.kill(1)).await;
        drop(queued);
        ensemble.kill(2).await;
        assert!(killed.is_ok(), "the member processed a queued event");
    }
}
