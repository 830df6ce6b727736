//! Counts the bytes buffered for all clients against a soft limit. Nothing is refused here: callers check the limit and
//! apply backpressure.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts the bytes that the server buffers for all clients in one category, such as received requests or queued
/// replies.
///
/// The limit is soft: adding bytes never fails. Callers check [`Self::is_exceeded`] and apply backpressure.
#[derive(Debug)]
pub(crate) struct ClientBufferBudget {
    limit: usize,
    used: AtomicUsize,
}

/// One owner's share of a `ClientBufferBudget`, released on drop.
#[derive(Debug)]
pub(crate) struct ClientBufferReservation {
    budget: Arc<ClientBufferBudget>,
    bytes: usize,
}

impl ClientBufferBudget {
    pub(crate) fn new(limit: usize) -> Arc<Self> {
        Arc::new(ClientBufferBudget { limit, used: AtomicUsize::new(0) })
    }

    /// Returns the number of bytes in use.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Returns whether usage exceeds the limit.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.used() > self.limit
    }

    pub(crate) fn add(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Creates an empty reservation.
    pub(crate) fn reservation(self: &Arc<Self>) -> ClientBufferReservation {
        ClientBufferReservation { budget: Arc::clone(self), bytes: 0 }
    }
}

impl ClientBufferReservation {
    /// Resizes the reservation to `bytes`.
    pub(crate) fn set(&mut self, bytes: usize) {
        match bytes.checked_sub(self.bytes) {
            Some(0) => return,
            Some(more) => self.budget.add(more),
            None => self.budget.release(self.bytes - bytes),
        }
        self.bytes = bytes;
    }
}

impl Drop for ClientBufferReservation {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_are_counted_once_and_released_on_drop() {
        let budget = ClientBufferBudget::new(100);
        let (mut first, mut second) = (budget.reservation(), budget.reservation());
        first.set(60);
        second.set(40);
        assert!(!budget.is_exceeded());
        second.set(41);
        assert!(budget.is_exceeded());
        first.set(10);
        assert!(!budget.is_exceeded());
        drop((first, second));
        assert_eq!(budget.used.load(Ordering::Relaxed), 0);
    }
}
