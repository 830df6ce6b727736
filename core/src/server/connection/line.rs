//! The requests of one connection that wait for their replies, in the order of both. It never knows sockets.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use super::super::audit::Asked;
use super::super::throttle::{Reserved, Turn};
use crate::wire::OpCode;

/// Requests that may be in line; then the socket is not read until some are answered.
const MOST_REQUESTS: usize = 1024;
/// Bytes of requests that may be in line; then the same. One request may go beyond it.
const MOST_BYTES: usize = 4 << 20;
/// Bytes of replies to reads that may come from the member, as far as that is known before.
const MOST_EXPECTED: usize = 256 << 10;
/// Each counts for as many bytes at least, so that a dozen reads may be there: what is written meanwhile can make each of their replies a
/// megabyte long, and together they must be less than what may wait for a connection.
const LEAST_EXPECTED: usize = 20 << 10;
/// While a longer request is in line, in bytes, no read goes to the member: its reply is likely to have what was written just before it.
const LONG: usize = 12 << 10;

/// A request that is in line.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) xid: i32,
    pub(super) op: Option<OpCode>,
    /// What follows the header; gone when it is at the member.
    pub(super) body: Bytes,
    /// The monotonic millisecond in which it was read.
    pub(super) since_ms: u64,
    /// What it costs while it is in line, in bytes.
    pub(super) bytes: usize,
    /// What the audit log is to be told of it.
    pub(super) asked: Option<Box<Asked>>,
    /// Its share of what large requests may hold, until it leaves the line.
    pub(super) _large: Option<Reserved>,
    pub(super) place: Place,
}

/// Where a request waits.
#[derive(Debug)]
pub(super) enum Place {
    /// At the member: a write, whose turn ends with the reply, or a read that another write stands behind, with the bytes that its reply is
    /// expected to have.
    Member { turn: Turn, expected: usize },
    /// Here: a read behind a write.
    Read,
    /// Here: a write, until there is a turn for it, or behind a read that cannot go to the member.
    Held,
    /// Refused in its turn by THROTTLEDOP.
    Throttled,
    /// An operation there is none of: refused in its turn, and nothing behind it is done.
    Unknown,
}

impl Waiting {
    /// As how many requests it counts.
    fn counts(&self) -> usize {
        usize::from(self.op != Some(OpCode::Ping))
    }
}

/// The line. What stands in it counts as outstanding for the whole server, but for pings: those say only that a client lives.
#[derive(Debug)]
pub(super) struct Line {
    entries: VecDeque<Waiting>,
    bytes: usize,
    /// How many are at the member, and so before all others; how many are held, and how many are long.
    at_member: usize,
    held: usize,
    long: usize,
    /// Bytes of replies to reads that are expected from the member.
    expected: usize,
    outstanding: Arc<AtomicUsize>,
}

impl Line {
    pub(super) fn new(outstanding: Arc<AtomicUsize>) -> Self {
        Line { entries: VecDeque::new(), bytes: 0, at_member: 0, held: 0, long: 0, expected: 0, outstanding }
    }

    pub(super) fn push(&mut self, waiting: Waiting) {
        self.bytes += waiting.bytes;
        self.at_member += usize::from(matches!(waiting.place, Place::Member { .. }));
        self.held += usize::from(matches!(waiting.place, Place::Held));
        self.long += usize::from(waiting.bytes > LONG);
        self.outstanding.fetch_add(waiting.counts(), Ordering::Relaxed);
        self.entries.push_back(waiting);
    }

    /// Takes the oldest request, if it waits in such a place.
    pub(super) fn pop_if(&mut self, wanted: impl FnOnce(&Place) -> bool) -> Option<Waiting> {
        let waiting = self.entries.pop_front_if(|waiting| wanted(&waiting.place))?;
        self.bytes -= waiting.bytes;
        self.long -= usize::from(waiting.bytes > LONG);
        match waiting.place {
            Place::Member { expected, .. } => {
                self.at_member -= 1;
                self.expected -= expected;
            }
            Place::Held => self.held -= 1,
            Place::Read | Place::Throttled | Place::Unknown => {}
        }
        self.outstanding.fetch_sub(waiting.counts(), Ordering::Relaxed);
        Some(waiting)
    }

    /// Whether the oldest request is neither at the member nor held: nothing of its connection is before it.
    pub(super) fn is_served_here(&self) -> bool {
        self.entries.front().is_some_and(|waiting| !matches!(waiting.place, Place::Member { .. } | Place::Held))
    }

    /// The oldest request that is not at the member, as long as a write is held there or behind it.
    pub(super) fn next(&self) -> Option<&Waiting> {
        if self.held == 0 { None } else { self.entries.get(self.at_member) }
    }

    /// Puts that request elsewhere.
    pub(super) fn put_next(&mut self, place: Place) -> Option<&mut Waiting> {
        let waiting = self.entries.get_mut(self.at_member)?;
        self.held -= usize::from(matches!(waiting.place, Place::Held));
        if let Place::Member { expected, .. } = place {
            self.at_member += 1;
            self.expected += expected;
        }
        waiting.place = place;
        Some(waiting)
    }

    /// Where a read goes whose reply is expected to have so many bytes, if it may go to the member. One that nothing is before is served here.
    pub(super) fn room_for(&self, expected: usize) -> Option<Place> {
        let expected = expected.max(LEAST_EXPECTED);
        let may_go = self.long == 0 && self.expected + expected <= MOST_EXPECTED && self.at_member > 0;
        may_go.then(|| Place::Member { turn: Turn::default(), expected })
    }

    /// What those at the member have asked for, as far as the audit log is to be told of it.
    pub(super) fn at_member_audited(&self) -> impl Iterator<Item = &Asked> {
        self.entries.iter().take(self.at_member).filter_map(|waiting| waiting.asked.as_deref())
    }

    /// Requests that are held.
    pub(super) fn held(&self) -> usize {
        self.held
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= MOST_REQUESTS || self.bytes >= MOST_BYTES
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.outstanding.fetch_sub(self.entries.iter().map(Waiting::counts).sum(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    fn waiting(xid: i32, bytes: usize, place: Place) -> Waiting {
        Waiting {
            xid,
            op: Some(OpCode::SetData),
            body: Bytes::new(),
            since_ms: 0,
            bytes,
            asked: None,
            _large: None,
            place,
        }
    }

    #[test]
    fn it_is_full_by_number_and_by_bytes() {
        let outstanding = Arc::new(AtomicUsize::new(0));
        let mut line = Line::new(Arc::clone(&outstanding));
        for xid in 0..4 {
            assert!(!line.is_full());
            line.push(waiting(xid, 1 << 20, Place::Read));
        }
        assert!(line.is_full(), "four of a megabyte");
        line.pop_if(|_| true).unwrap();
        assert!(!line.is_full());
        for xid in 0..1021 {
            line.push(waiting(xid, 1, Place::Read));
        }
        assert!(line.is_full(), "1024 of them");
        assert_eq!(outstanding.load(Ordering::Relaxed), 1024);
        drop(line);
        assert_eq!(outstanding.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn pings_do_not_count_as_outstanding() {
        let outstanding = Arc::new(AtomicUsize::new(0));
        let mut line = Line::new(Arc::clone(&outstanding));
        line.push(waiting(1, 0, Place::Held));
        for _ in 0..2 {
            line.push(Waiting { op: Some(OpCode::Ping), ..waiting(-2, 0, Place::Read) });
        }
        assert_eq!((line.len(), outstanding.load(Ordering::Relaxed)), (3, 1));
        line.pop_if(|_| true).unwrap();
        line.pop_if(|_| true).unwrap();
        drop(line);
        assert_eq!(outstanding.load(Ordering::Relaxed), 0);
    }

    fn at_member(expected: usize) -> Place {
        Place::Member { turn: Turn::default(), expected }
    }

    #[test]
    fn what_is_next_is_the_oldest_that_the_member_has_not_and_nothing_unless_a_write_is_held() {
        let mut line = Line::new(Arc::default());
        line.push(waiting(1, 0, at_member(0)));
        line.push(waiting(2, 0, Place::Read));
        assert!(line.next().is_none(), "the read can be served here");
        line.push(waiting(3, 0, Place::Held));
        line.push(waiting(4, 0, Place::Read));
        assert_eq!((line.next().unwrap().xid, line.held()), (2, 1));
        line.put_next(at_member(0)).unwrap();
        assert_eq!(line.next().unwrap().xid, 3);
        line.put_next(at_member(0)).unwrap();
        assert!(line.next().is_none() && line.held() == 0);
        assert!(line.pop_if(|place| matches!(place, Place::Read)).is_none(), "others are before it");
    }

    #[test]
    fn reads_go_to_the_member_while_little_is_expected_and_nothing_long_was_asked() {
        let mut line = Line::new(Arc::default());
        assert!(line.room_for(1).is_none(), "nothing is before it");
        line.push(waiting(1, 0, Place::Held));
        line.put_next(at_member(MOST_EXPECTED - LEAST_EXPECTED)).unwrap();
        assert!(line.room_for(1).is_some() && line.room_for(LEAST_EXPECTED + 1).is_none());
        line.push(waiting(2, LONG + 1, at_member(0)));
        assert!(line.room_for(1).is_none());
        line.pop_if(|_| true).unwrap();
        assert!(line.room_for(1).is_none());
        line.push(waiting(3, LONG, at_member(0)));
        line.pop_if(|_| true).unwrap();
        assert!(line.room_for(MOST_EXPECTED).is_some());
    }
}
