//! The simulated network between members: links and partitions.
//!
//! A link is a pair of ordered streams, like a TCP connection. Once a stream loses a message, it delivers nothing more.
//! A partition blocks one direction between two members, on both ports or on one.

use std::collections::{BTreeMap, BTreeSet};

use menagerie_core::zab::QuorumLinkId;

/// A member's index in the simulation, which is its server id minus one.
pub type SimMemberIndex = usize;

/// A connection between two members. Each array has one element per end.
#[derive(Debug)]
struct SimQuorumLink {
    ends: [SimMemberIndex; 2],
    /// For each end, true until that end closes the link.
    open: [bool; 2],
    /// For each end, the arrival time of the last message that it sent. Later messages cannot arrive earlier.
    arrives_ms: [u64; 2],
    /// For each end, true once a message that it sent has been lost.
    has_lost_data: [bool; 2],
}

/// The way in which a connection to a blocked quorum port fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimConnectFailureMode {
    /// The connection is refused at once.
    Refused,
    /// The attempt gets no response.
    Dropped,
    /// A proxy accepts the connection and forwards nothing.
    Ignored,
}

impl SimConnectFailureMode {
    /// Picks one of the three variants at random.
    pub fn draw(rng: &mut fastrand::Rng) -> Self {
        [SimConnectFailureMode::Refused, SimConnectFailureMode::Dropped, SimConnectFailureMode::Ignored][rng.usize(..3)]
    }
}

/// The links between members, and the directions that partitions block.
#[derive(Debug, Default)]
pub struct SimNetwork {
    links: BTreeMap<QuorumLinkId, SimQuorumLink>,
    next: QuorumLinkId,
    cut: BTreeSet<(SimMemberIndex, SimMemberIndex)>,
    blocked_votes: BTreeSet<(SimMemberIndex, SimMemberIndex)>,
    /// The pairs of learner and leader that cannot connect.
    blocked_dials: BTreeMap<(SimMemberIndex, SimMemberIndex), SimConnectFailureMode>,
    /// The members behind a slow link, each with the time that one message to it takes, in milliseconds.
    slow: BTreeMap<SimMemberIndex, u64>,
}

impl SimNetwork {
    /// Opens a link from `from` to `to`.
    pub fn open_link(&mut self, from: SimMemberIndex, to: SimMemberIndex) -> QuorumLinkId {
        self.next += 1;
        let link = SimQuorumLink { ends: [from, to], open: [true; 2], arrives_ms: [0; 2], has_lost_data: [false; 2] };
        self.links.insert(self.next, link);
        self.next
    }

    /// Returns the recipient and the arrival time of a message, or `None` if `from` has closed the link.
    ///
    /// The arrival time is `arrives_ms`, or later if that is needed to keep the stream in order.
    pub fn send(&mut self, link: QuorumLinkId, from: SimMemberIndex, arrives_ms: u64) -> Option<(SimMemberIndex, u64)> {
        let link = self.links.get_mut(&link)?;
        let end = link.end(from)?;
        if !link.open[end] {
            return None;
        }
        let transfer_ms = self.slow.get(&link.ends[1 - end]).copied().unwrap_or(0);
        link.arrives_ms[end] = (link.arrives_ms[end] + transfer_ms).max(arrives_ms);
        Some((link.ends[1 - end], link.arrives_ms[end]))
    }

    /// Returns true if a message that reaches `to` now is delivered: the receiving end is open and the stream has lost
    /// nothing. If a partition blocks the message, the stream is marked as having lost data.
    pub fn try_deliver(&mut self, link: QuorumLinkId, to: SimMemberIndex) -> bool {
        let Some(link) = self.links.get_mut(&link) else { return false };
        let Some(end) = link.end(to) else { return false };
        let sender = 1 - end;
        if self.cut.contains(&(link.ends[sender], to)) || self.blocked_dials.contains_key(&(link.ends[0], link.ends[1]))
        {
            link.has_lost_data[sender] = true;
        }
        link.open[end] && !link.has_lost_data[sender]
    }

    /// Closes the end of member `at`. Returns the member at the other end if that end is still open.
    pub fn close(&mut self, link: QuorumLinkId, at: SimMemberIndex) -> Option<SimMemberIndex> {
        let link = self.links.get_mut(&link)?;
        let end = link.end(at)?;
        link.open[end] = false;
        link.open[1 - end].then_some(link.ends[1 - end])
    }

    /// Returns the links that member `at` has open.
    pub fn links_of(&self, at: SimMemberIndex) -> Vec<QuorumLinkId> {
        let is_open = |link: &SimQuorumLink| link.end(at).is_some_and(|end| link.open[end]);
        self.links.iter().filter(|(_, link)| is_open(link)).map(|(id, _)| *id).collect()
    }

    /// Returns the peer of member `at` on `link`.
    pub fn other_end(&self, link: QuorumLinkId, at: SimMemberIndex) -> Option<SimMemberIndex> {
        let link = self.links.get(&link)?;
        Some(link.ends[1 - link.end(at)?])
    }

    /// Returns true if no partition blocks traffic from `from` to `to`.
    pub fn reaches(&self, from: SimMemberIndex, to: SimMemberIndex) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Returns true if election notifications from `from` reach `to`.
    pub fn delivers_votes(&self, from: SimMemberIndex, to: SimMemberIndex) -> bool {
        self.reaches(from, to) && !self.blocked_votes.contains(&(from, to))
    }

    /// Returns how a connection from `from` to the quorum port of `to` fails, if that port is blocked.
    pub fn dial_failure(&self, from: SimMemberIndex, to: SimMemberIndex) -> Option<SimConnectFailureMode> {
        self.blocked_dials.get(&(from, to)).copied()
    }

    /// Returns true if member `at` is the accepting end of `link`, which is the leader's end.
    pub fn has_accepted(&self, link: QuorumLinkId, at: SimMemberIndex) -> bool {
        self.links.get(&link).is_some_and(|link| link.ends[1] == at)
    }

    /// Drops the election notifications from `from` to `to`.
    pub fn block_votes(&mut self, from: SimMemberIndex, to: SimMemberIndex) {
        self.blocked_votes.insert((from, to));
    }

    /// Blocks the existing and new connections from `from` to the quorum port of `to`.
    pub fn block_quorum_port(&mut self, from: SimMemberIndex, to: SimMemberIndex, failure: SimConnectFailureMode) {
        self.blocked_dials.insert((from, to), failure);
    }

    /// Limits each link towards member `to` to one message per `transfer_ms`.
    pub fn slow_down(&mut self, to: SimMemberIndex, transfer_ms: u64) {
        self.slow.insert(to, transfer_ms);
    }

    /// Blocks traffic from `from` to `to`.
    pub fn cut(&mut self, from: SimMemberIndex, to: SimMemberIndex) {
        self.cut.insert((from, to));
    }

    /// Cuts both directions between the members for which `is_inside` is true and all other members.
    pub fn partition(&mut self, members: usize, is_inside: impl Fn(SimMemberIndex) -> bool) {
        for from in 0..members {
            self.cut.extend((0..members).filter(|to| is_inside(from) != is_inside(*to)).map(|to| (from, to)));
        }
    }

    /// Ends all partitions. Streams that have lost a message do not recover.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.blocked_votes.clear();
        self.blocked_dials.clear();
        self.slow.clear();
    }

    /// Removes the links that both ends have closed.
    pub fn remove_closed_links(&mut self) {
        self.links.retain(|_, link| link.open.contains(&true));
    }
}

impl SimQuorumLink {
    fn end(&self, member: SimMemberIndex) -> Option<usize> {
        self.ends.iter().position(|end| *end == member)
    }
}
