//! Buffers that the connections of one thread use in turn. An idle connection has none, and a busy one gets one that is still in the
//! processor's cache. It never knows what they hold.

use std::cell::RefCell;

use bytes::BytesMut;

/// Bytes of a buffer.
pub(super) const SIZE: usize = 16 * 1024;
/// Buffers that a thread keeps.
const KEPT: usize = 4;

thread_local! {
    static SPARE: RefCell<Vec<BytesMut>> = const { RefCell::new(Vec::new()) };
}

/// Puts a buffer where there is none.
pub(super) fn borrow(place: &mut BytesMut) {
    if place.capacity() == 0 {
        *place = SPARE.with_borrow_mut(Vec::pop).unwrap_or_else(|| BytesMut::with_capacity(SIZE));
    }
}

/// Takes an empty buffer from its place. One that has grown is freed, and one that a request still shares is left to that request.
pub(super) fn give_back(place: &mut BytesMut) {
    debug_assert!(place.is_empty());
    let mut buffer = std::mem::take(place);
    if !buffer.try_reclaim(SIZE + 1) && buffer.try_reclaim(SIZE) {
        SPARE.with_borrow_mut(|spare| spare.extend((spare.len() < KEPT).then_some(buffer)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a buffer is kept after so many bytes went through it, and are still held or not.
    fn is_kept(bytes: usize, are_held: bool) -> bool {
        let mut place = BytesMut::new();
        borrow(&mut place);
        place.resize(bytes, 7);
        let _held = Some(place.split().freeze()).filter(|_| are_held);
        give_back(&mut place);
        assert_eq!(place.capacity(), 0);
        SPARE.with_borrow_mut(Vec::pop).is_some_and(|buffer| buffer.is_empty())
    }

    #[test]
    fn a_buffer_is_used_again_unless_it_has_grown_or_is_shared() {
        assert!(is_kept(100, false) && is_kept(SIZE, false));
        assert!(!is_kept(100, true) && !is_kept(SIZE + 1, false));
    }
}
