//! A simulated zero-latency network of Zab members. The clock advances only on request.
//!
//! Each channel delivers in FIFO order. A seeded RNG chooses which channel delivers next.
#![allow(clippy::unwrap_used, reason = "tests may panic")]
#![allow(dead_code, reason = "each test file uses only some of the helpers")]

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::zab::{
    InMemoryTxnLogTail, QuorumLinkId, RecoveredZabState, ServerId, ZabConfig, ZabEpochState, ZabInput, ZabOutput,
    ZabPeer, ZabRole,
};

/// An upper bound on the steps that any test needs to become idle.
const MAX_STEPS: usize = 100_000;

/// A one-directional FIFO channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum InMemoryZabChannelId {
    Disk(ServerId),
    Votes(ServerId, ServerId),
    Dial(ServerId, ServerId),
    Link(QuorumLinkId, ServerId),
}

/// An event queued on a channel.
#[derive(Debug)]
enum InMemoryZabNetworkEvent {
    Input(ZabInput),
    Dialled,
}

pub(crate) struct InMemoryZabMember {
    pub(crate) peer: ZabPeer,
    pub(crate) role: ZabRole,
    pub(crate) committed: Vec<Zxid>,
}

pub(crate) struct InMemoryZabNetwork {
    pub(crate) now_ms: u64,
    pub(crate) members: BTreeMap<ServerId, InMemoryZabMember>,
    channels: BTreeMap<InMemoryZabChannelId, VecDeque<InMemoryZabNetworkEvent>>,
    /// The endpoints of each link: the connecting member, then the accepting member.
    links: BTreeMap<QuorumLinkId, [ServerId; 2]>,
    /// Whether empty votes (notifications that name no leader) are delivered to LOOKING members. ZooKeeper ignores
    /// them.
    pub(crate) delivers_empty_votes: bool,
    rng: u64,
}

impl InMemoryZabNetwork {
    /// Starts `voters` voting members with empty logs.
    pub(crate) fn with_voters(voters: i64, seed: u64) -> InMemoryZabNetwork {
        let lines: Vec<String> = (1..=voters).map(|id| format!("server.{id}=host{id}:1:2")).collect();
        let ensemble: EnsembleConfig = lines.join("\n").parse().unwrap();
        let start = |id| {
            let log = InMemoryTxnLogTail::new(Zxid::ZERO, Vec::new(), 99, usize::MAX);
            let recovered = RecoveredZabState { epochs: ZabEpochState::default(), log, oldest_snapshot: Zxid::ZERO };
            ZabPeer::new(ZabConfig::new(id, ensemble.clone()), recovered, 0).unwrap()
        };
        InMemoryZabNetwork::from_peers((1..=voters).map(start), seed)
    }

    /// Creates a network of the given newly started members.
    pub(crate) fn from_peers(peers: impl Iterator<Item = ZabPeer>, seed: u64) -> InMemoryZabNetwork {
        let member = |peer: ZabPeer| {
            (peer.server_id(), InMemoryZabMember { peer, role: ZabRole::Looking, committed: Vec::new() })
        };
        let members: BTreeMap<ServerId, InMemoryZabMember> = peers.map(member).collect();
        let rng = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
        let mut net = InMemoryZabNetwork {
            now_ms: 0,
            members,
            channels: BTreeMap::new(),
            links: BTreeMap::new(),
            delivers_empty_votes: true,
            rng,
        };
        net.ids().into_iter().for_each(|id| net.drain_outputs(id));
        net
    }

    pub(crate) fn ids(&self) -> Vec<ServerId> {
        self.members.keys().copied().collect()
    }

    /// Returns the leader, if all other members follow it.
    pub(crate) fn leader(&self) -> Option<ServerId> {
        let leads = |member: &InMemoryZabMember| matches!(member.role, ZabRole::Leading { .. });
        let (leader, _) = self.members.iter().find(|(_, member)| leads(member))?;
        let follows =
            |member: &InMemoryZabMember| matches!(member.role, ZabRole::Following { leader: id, .. } if id == *leader);
        self.members.iter().all(|(id, member)| id == leader || follows(member)).then_some(*leader)
    }

    pub(crate) fn deliver(&mut self, id: ServerId, input: ZabInput) {
        if let Some(member) = self.members.get_mut(&id) {
            member.peer.handle(self.now_ms, input);
            self.drain_outputs(id);
        }
    }

    pub(crate) fn propose(&mut self, id: ServerId, payload: &'static [u8]) -> bool {
        let now_ms = self.now_ms;
        let proposed = self.members.get_mut(&id).unwrap().peer.propose(now_ms, &Bytes::from_static(payload));
        self.drain_outputs(id);
        proposed.is_ok()
    }

    /// Delivers events until the network is idle, without advancing the clock.
    pub(crate) fn settle(&mut self) {
        let ends = (0..MAX_STEPS).any(|_| !self.step());
        assert!(ends, "network did not become idle at {} ms: {:?}", self.now_ms, self.channels);
    }

    /// Advances the clock to the earliest timer, then delivers events until the network is idle.
    pub(crate) fn advance_clock(&mut self) {
        let due = self.members.values().map(|member| member.peer.poll_timeout()).min();
        self.now_ms = self.now_ms.max(due.unwrap_or_default());
        for id in self.ids() {
            self.deliver(id, ZabInput::Tick);
        }
        self.settle();
    }

    /// Delivers one event. Returns `false` if none is queued.
    pub(crate) fn step(&mut self) -> bool {
        self.channels.retain(|_, queue| !queue.is_empty());
        if self.channels.is_empty() {
            return false;
        }
        let at = self.random_below(self.channels.len());
        let Some((channel, event)) =
            self.channels.iter_mut().nth(at).map(|(channel, queue)| (*channel, queue.pop_front().unwrap()))
        else {
            return false;
        };
        match (channel, event) {
            (InMemoryZabChannelId::Dial(from, to), _) => self.connect(from, to),
            (
                InMemoryZabChannelId::Disk(to) | InMemoryZabChannelId::Votes(_, to),
                InMemoryZabNetworkEvent::Input(input),
            ) => {
                self.deliver(to, input);
            }
            (InMemoryZabChannelId::Link(link, from), InMemoryZabNetworkEvent::Input(input)) => {
                let to = self.links.get(&link).and_then(|ends| ends.iter().find(|end| **end != from));
                if let Some(to) = to.copied() {
                    self.deliver(to, input);
                }
            }
            _ => {}
        }
        true
    }

    /// Kills a member's process. Packets already sent still arrive, and then its peers see the connections close.
    pub(crate) fn kill(&mut self, id: ServerId) {
        self.members.remove(&id);
        for peer in self.ids() {
            self.enqueue(
                InMemoryZabChannelId::Votes(id, peer),
                InMemoryZabNetworkEvent::Input(ZabInput::ElectionLinkDown { peer: id }),
            );
        }
        let involves_member = |ends: &[ServerId; 2]| ends.contains(&id);
        let links: Vec<QuorumLinkId> =
            self.links.iter().filter(|(_, ends)| involves_member(ends)).map(|(link, _)| *link).collect();
        for link in links {
            self.enqueue(
                InMemoryZabChannelId::Link(link, id),
                InMemoryZabNetworkEvent::Input(ZabInput::LinkClosed { link }),
            );
        }
    }

    pub(crate) fn random_below(&mut self, below: usize) -> usize {
        self.rng ^= self.rng << 13;
        self.rng ^= self.rng >> 7;
        self.rng ^= self.rng << 17;
        (self.rng % below as u64) as usize
    }

    fn enqueue(&mut self, channel: InMemoryZabChannelId, event: InMemoryZabNetworkEvent) {
        self.channels.entry(channel).or_default().push_back(event);
    }

    fn connect(&mut self, from: ServerId, to: ServerId) {
        if !self.members.contains_key(&to) {
            return self.deliver(from, ZabInput::ConnectFailed { leader: to });
        }
        let link = self.links.len() as QuorumLinkId + 1;
        self.links.insert(link, [from, to]);
        self.deliver(to, ZabInput::Accepted { link });
        self.deliver(from, ZabInput::Connected { link, leader: to });
    }

    fn drain_outputs(&mut self, id: ServerId) {
        while let Some(output) = self.members.get_mut(&id).and_then(|member| member.peer.poll_output()) {
            self.output(id, output);
        }
    }

    fn output(&mut self, id: ServerId, output: ZabOutput) {
        let member = self.members.get_mut(&id).unwrap();
        match output {
            ZabOutput::Persist { seq, .. } => {
                self.enqueue(
                    InMemoryZabChannelId::Disk(id),
                    InMemoryZabNetworkEvent::Input(ZabInput::Persisted { through: seq }),
                );
            }
            ZabOutput::Notify { to, notification } => {
                let is_looking = self.members.get(&to).is_some_and(|member| member.role == ZabRole::Looking);
                if self.delivers_empty_votes || !is_looking || notification.leader != i64::MIN {
                    self.enqueue(
                        InMemoryZabChannelId::Votes(id, to),
                        InMemoryZabNetworkEvent::Input(ZabInput::Notification { from: id, notification }),
                    );
                }
            }
            ZabOutput::Connect { leader } => {
                self.enqueue(InMemoryZabChannelId::Dial(id, leader), InMemoryZabNetworkEvent::Dialled);
            }
            ZabOutput::Send { link, packet } => {
                self.enqueue(
                    InMemoryZabChannelId::Link(link, id),
                    InMemoryZabNetworkEvent::Input(ZabInput::Packet { link, packet }),
                );
            }
            ZabOutput::Flush { link } => {
                self.enqueue(
                    InMemoryZabChannelId::Disk(id),
                    InMemoryZabNetworkEvent::Input(ZabInput::Flushed { link }),
                );
            }
            ZabOutput::Disconnect { link } => {
                self.enqueue(
                    InMemoryZabChannelId::Link(link, id),
                    InMemoryZabNetworkEvent::Input(ZabInput::LinkClosed { link }),
                );
            }
            ZabOutput::Committed { zxid, .. } => member.committed.push(zxid),
            ZabOutput::RoleChanged(role) => member.role = role,
            ZabOutput::Resigned => self.kill(id),
            _ => {}
        }
    }
}
