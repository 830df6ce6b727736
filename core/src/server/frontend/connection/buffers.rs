//! A per-thread pool of I/O buffers.
//!
//! An idle connection holds no buffer, and a busy one gets a buffer that is likely to be in the CPU cache.

use std::cell::RefCell;

use bytes::BytesMut;

/// Capacity of a pooled buffer.
pub(super) const BUFFER_BYTES: usize = 16 * 1024;
/// Maximum number of buffers in the pool of one thread.
const MAX_POOLED_BUFFERS: usize = 4;

thread_local! {
    static POOL: RefCell<Vec<BytesMut>> = const { RefCell::new(Vec::new()) };
}

/// Fills `slot` with a pooled or new buffer, unless it already has capacity.
pub(super) fn acquire(slot: &mut BytesMut) {
    if slot.capacity() == 0 {
        *slot = POOL.with_borrow_mut(Vec::pop).unwrap_or_else(|| BytesMut::with_capacity(BUFFER_BYTES));
    }
}

/// Moves the empty buffer in `slot` to the pool. A buffer is not pooled if it has grown or a request still references
/// it.
pub(super) fn release(slot: &mut BytesMut) {
    debug_assert!(slot.is_empty());
    let mut buffer = std::mem::take(slot);
    if !buffer.try_reclaim(BUFFER_BYTES + 1) && buffer.try_reclaim(BUFFER_BYTES) {
        POOL.with_borrow_mut(|pool| pool.extend((pool.len() < MAX_POOLED_BUFFERS).then_some(buffer)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills a buffer with `bytes` bytes, releases it, and returns whether it went back to the pool. If `is_referenced`
    /// is true, a reference to the contents is held during the release.
    fn is_pooled(bytes: usize, is_referenced: bool) -> bool {
        let mut slot = BytesMut::new();
        acquire(&mut slot);
        slot.resize(bytes, 7);
        let filled = slot.split().freeze();
        let _reference = is_referenced.then_some(filled);
        release(&mut slot);
        assert_eq!(slot.capacity(), 0);
        POOL.with_borrow_mut(Vec::pop).is_some_and(|buffer| buffer.is_empty())
    }

    #[test]
    fn buffer_is_reused_unless_grown_or_shared() {
        assert!(is_pooled(100, false) && is_pooled(BUFFER_BYTES, false));
        assert!(!is_pooled(100, true) && !is_pooled(BUFFER_BYTES + 1, false));
    }
}
