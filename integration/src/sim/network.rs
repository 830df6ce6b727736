//! The simulated network between members: links and partitions.
//!
//! A link is a pair of ordered streams, like a TCP connection. Once a stream loses a message, it delivers nothing more.
//! A partition blocks one direction between two members.

use std::collections::{BTreeMap, BTreeSet};

use menagerie_core::zab::LinkId;

/// A member's index in the simulation, which is its server id minus one.
pub type MemberIndex = usize;

/// A connection between two members. Each array has one element per end.
#[derive(Debug)]
struct SimLink {
    ends: [MemberIndex; 2],
    /// For each end, true until that end closes the link.
    open: [bool; 2],
    /// For each end, the arrival time of the last message that it sent. Later messages cannot arrive earlier.
    arrives_ms: [u64; 2],
    /// For each end, true once a message that it sent has been lost.
    has_lost_data: [bool; 2],
}

/// The links between members, and the directions that partitions block.
#[derive(Debug, Default)]
pub struct SimNetwork {
    links: BTreeMap<LinkId, SimLink>,
    next: LinkId,
    cut: BTreeSet<(MemberIndex, MemberIndex)>,
}

impl SimNetwork {
    /// Opens a link from `from` to `to`.
    pub fn open_link(&mut self, from: MemberIndex, to: MemberIndex) -> LinkId {
        self.next += 1;
        let link = SimLink { ends: [from, to], open: [true; 2], arrives_ms: [0; 2], has_lost_data: [false; 2] };
        self.links.insert(self.next, link);
        self.next
    }

    /// Returns the recipient and the arrival time of a message, or `None` if `from` has closed the link.
    ///
    /// The arrival time is `arrives_ms`, or later if that is needed to keep the stream in order.
    pub fn send(&mut self, link: LinkId, from: MemberIndex, arrives_ms: u64) -> Option<(MemberIndex, u64)> {
        let link = self.links.get_mut(&link)?;
        let end = link.end(from)?;
        if !link.open[end] {
            return None;
        }
        link.arrives_ms[end] = link.arrives_ms[end].max(arrives_ms);
        Some((link.ends[1 - end], link.arrives_ms[end]))
    }

    /// Returns true if a message that reaches `to` now is delivered: the receiving end is open and the stream has lost
    /// nothing. If a partition blocks the message, the stream is marked as having lost data.
    pub fn try_deliver(&mut self, link: LinkId, to: MemberIndex) -> bool {
        let Some(link) = self.links.get_mut(&link) else { return false };
        let Some(end) = link.end(to) else { return false };
        let sender = 1 - end;
        if self.cut.contains(&(link.ends[sender], to)) {
            link.has_lost_data[sender] = true;
        }
        link.open[end] && !link.has_lost_data[sender]
    }

    /// Closes the end of member `at`. Returns the member at the other end if that end is still open.
    pub fn close(&mut self, link: LinkId, at: MemberIndex) -> Option<MemberIndex> {
        let link = self.links.get_mut(&link)?;
        let end = link.end(at)?;
        link.open[end] = false;
        link.open[1 - end].then_some(link.ends[1 - end])
    }

    /// Returns the links that member `at` has open.
    pub fn links_of(&self, at: MemberIndex) -> Vec<LinkId> {
        let is_open = |link: &SimLink| link.end(at).is_some_and(|end| link.open[end]);
        self.links.iter().filter(|(_, link)| is_open(link)).map(|(id, _)| *id).collect()
    }

    /// Returns the peer of member `at` on `link`.
    pub fn other_end(&self, link: LinkId, at: MemberIndex) -> Option<MemberIndex> {
        let link = self.links.get(&link)?;
        Some(link.ends[1 - link.end(at)?])
    }

    /// Returns true if no partition blocks traffic from `from` to `to`.
    pub fn reaches(&self, from: MemberIndex, to: MemberIndex) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Blocks traffic from `from` to `to`.
    pub fn cut(&mut self, from: MemberIndex, to: MemberIndex) {
        self.cut.insert((from, to));
    }

    /// Cuts both directions between the members for which `is_inside` is true and all other members.
    pub fn partition(&mut self, members: usize, is_inside: impl Fn(MemberIndex) -> bool) {
        for from in 0..members {
            self.cut.extend((0..members).filter(|to| is_inside(from) != is_inside(*to)).map(|to| (from, to)));
        }
    }

    /// Ends all partitions. Streams that have lost a message do not recover.
    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// Removes the links that both ends have closed.
    pub fn remove_closed_links(&mut self) {
        self.links.retain(|_, link| link.open.contains(&true));
    }
}

impl SimLink {
    fn end(&self, member: MemberIndex) -> Option<usize> {
        self.ends.iter().position(|end| *end == member)
    }
}
