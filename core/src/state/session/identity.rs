//! Session ids.

use crate::wire::EphemeralOwnerCodec;

/// A generator of session ids. An id holds the server id in its top byte, then the server's start time, then a counter.
#[derive(Debug, Clone)]
pub struct SessionIdGenerator {
    first: i64,
    next: i64,
}

impl SessionIdGenerator {
    /// Creates a generator for server `server_id` (1 if standalone), started at `wall_ms` milliseconds since the Unix
    /// epoch.
    pub fn new(server_id: u8, wall_ms: i64) -> Self {
        let time = ((wall_ms << 24) as u64) >> 8;
        let base = (time & 0x00ff_ffff_ffff_ffff) as i64 | (i64::from(server_id) << 56);
        // Skip the `ephemeralOwner` value that is reserved for container znodes.
        let next = if base == EphemeralOwnerCodec::CONTAINER_OWNER { base + 1 } else { base };
        SessionIdGenerator { first: next, next }
    }

    /// Returns a new, unique session id.
    pub fn next_id(&mut self) -> i64 {
        let id = self.next;
        self.next = self.next.wrapping_add(1);
        id
    }

    /// Returns whether this generator has returned `id`.
    pub(crate) fn has_issued(&self, id: i64) -> bool {
        (self.first..self.next).contains(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_contain_the_server_id_and_increase() {
        let mut ids = SessionIdGenerator::new(3, 1_795_476_076_939);
        let first = ids.next_id();
        assert_eq!((first >> 56, ids.next_id()), (3, first + 1));
        assert!(SessionIdGenerator::new(3, 1_795_476_076_940).next_id() > first);
        assert_eq!(first & 0xff_ffff, first & 0xff_ffff & !0xffff, "the counter should start at zero");
    }
}
