//! A simulated zero-latency network of Zab members. The clock advances only on request.
//!
//! Each channel delivers in FIFO order. A seeded RNG chooses which channel delivers next.
#![allow(clippy::unwrap_used, reason = "tests may panic")]

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::zab::{
    InMemoryTxnLogTail, LogEntry, QuorumLinkId, RecoveredZabState, ServerId, ZabConfig, ZabEpochState, ZabInput,
    ZabOutput, ZabPeer, ZabRole,
};

use InMemoryZabChannelId::{Dial, Disk, Link, Votes};

/// An upper bound on the steps that any test needs to become idle.
const MAX_STEPS: usize = 100_000;

/// A one-directional FIFO channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum InMemoryZabChannelId {
    Disk(ServerId),
    Votes(ServerId, ServerId),
    /// Connection attempts. Each entry is the input that the first member gets if the second one is down.
    Dial(ServerId, ServerId),
    Link(QuorumLinkId, ServerId),
}

pub(crate) struct InMemoryZabMember {
    pub(crate) peer: ZabPeer,
    pub(crate) role: ZabRole,
    pub(crate) committed: Vec<Zxid>,
}

pub(crate) struct InMemoryZabNetwork {
    pub(crate) now_ms: u64,
    pub(crate) members: BTreeMap<ServerId, InMemoryZabMember>,
    channels: BTreeMap<InMemoryZabChannelId, VecDeque<ZabInput>>,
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
        let ensemble: EnsembleConfig = config_text(1..=voters).parse().unwrap();
        let start = |id| start_peer(ZabConfig::new(id, ensemble.clone()), ZabEpochState::default(), Vec::new());
        InMemoryZabNetwork::from_peers((1..=voters).map(start), seed)
    }

    /// Creates a network of the given newly started members.
    pub(crate) fn from_peers(peers: impl Iterator<Item = ZabPeer>, seed: u64) -> InMemoryZabNetwork {
        let mut net = InMemoryZabNetwork {
            now_ms: 0,
            members: BTreeMap::new(),
            channels: BTreeMap::new(),
            links: BTreeMap::new(),
            delivers_empty_votes: true,
            rng: seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1,
        };
        peers.for_each(|peer| net.add(peer));
        net.ids().into_iter().for_each(|id| net.drain_outputs(id));
        net
    }

    /// Adds a newly started member. Its outputs are sent after its first input.
    pub(crate) fn add(&mut self, peer: ZabPeer) {
        self.members
            .insert(peer.server_id(), InMemoryZabMember { peer, role: ZabRole::Looking, committed: Vec::new() });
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
        let (&channel, queue) = self.channels.iter_mut().nth(at).unwrap();
        let input = queue.pop_front().unwrap();
        match channel {
            Dial(from, to) if self.members.contains_key(&to) => self.connect(from, to),
            Dial(id, _) | Disk(id) | Votes(_, id) => self.deliver(id, input),
            Link(link, from) => {
                let to = self.links.get(&link).and_then(|ends| ends.iter().find(|end| **end != from));
                if let Some(to) = to.copied() {
                    self.deliver(to, input);
                }
            }
        }
        true
    }

    /// Kills a member's process. Packets already sent still arrive, and then its peers see the connections close.
    pub(crate) fn kill(&mut self, id: ServerId) {
        self.members.remove(&id);
        for peer in self.ids() {
            self.enqueue(Votes(id, peer), ZabInput::ElectionLinkDown { peer: id });
        }
        let links = self.links.clone().into_iter().filter(|(_, ends)| ends.contains(&id));
        for (link, _) in links {
            self.enqueue(Link(link, id), ZabInput::LinkClosed { link });
        }
    }

    pub(crate) fn random_below(&mut self, below: usize) -> usize {
        self.rng ^= self.rng << 13;
        self.rng ^= self.rng >> 7;
        self.rng ^= self.rng << 17;
        (self.rng % below as u64) as usize
    }

    fn enqueue(&mut self, channel: InMemoryZabChannelId, input: ZabInput) {
        self.channels.entry(channel).or_default().push_back(input);
    }

    fn connect(&mut self, from: ServerId, to: ServerId) {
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
            ZabOutput::Persist { seq, .. } => self.enqueue(Disk(id), ZabInput::Persisted { through: seq }),
            ZabOutput::Notify { to, notification } => {
                let is_looking = self.members.get(&to).is_some_and(|member| member.role == ZabRole::Looking);
                if self.delivers_empty_votes || !is_looking || notification.leader != i64::MIN {
                    self.enqueue(Votes(id, to), ZabInput::Notification { from: id, notification });
                }
            }
            ZabOutput::Connect { leader } => self.enqueue(Dial(id, leader), ZabInput::ConnectFailed { leader }),
            ZabOutput::Send { link, packet } => self.enqueue(Link(link, id), ZabInput::Packet { link, packet }),
            ZabOutput::Flush { link } => self.enqueue(Disk(id), ZabInput::Flushed { link }),
            ZabOutput::Disconnect { link } => self.enqueue(Link(link, id), ZabInput::LinkClosed { link }),
            ZabOutput::Committed { zxid, .. } => member.committed.push(zxid),
            ZabOutput::RoleChanged(role) => member.role = role,
            ZabOutput::Resigned => self.kill(id),
            _ => {}
        }
    }
}

/// Returns the text of a member list in which `voters` are the participants.
pub(crate) fn config_text(voters: impl IntoIterator<Item = ServerId>) -> String {
    let lines: Vec<String> = voters.into_iter().map(|id| format!("server.{id}=host{id}:1:2")).collect();
    lines.join("\n")
}

/// Starts a member at time 0, with `entries` as its whole log.
pub(crate) fn start_peer(config: ZabConfig, epochs: ZabEpochState, entries: Vec<LogEntry>) -> ZabPeer {
    let log = InMemoryTxnLogTail::new(Zxid::ZERO, entries, 99, usize::MAX);
    ZabPeer::new(config, RecoveredZabState { epochs, log, oldest_snapshot: Zxid::ZERO }, 0).unwrap()
}
