//! Unique IDs allocated in chunks from a counter.

use tokio::sync::Mutex;
use tracing::debug;

use super::Counter;
use crate::common::error::Error;

/// An allocator of unique IDs, backed by a counter.
///
/// It reserves IDs in chunks, so most calls need no request to the server. This is the equivalent of Apache Curator's
/// `CachedAtomicLong`.
///
/// # Guarantees
///
/// Allocators that share a counter never return the same ID, even across processes and restarts. The IDs from one
/// allocator increase. There can be gaps: IDs are skipped when a process exits with part of a chunk unused, and when
/// the outcome of a reservation is unknown.
///
/// # Cancel safety
///
/// Dropping the future of [`IdAllocator::next`] skips at most one chunk.
///
/// # Examples
///
/// ```
/// # menagerie_recipes::testing::doc_example(async |client| {
/// use menagerie_recipes::counter::{Counter, IdAllocator};
/// let orders = IdAllocator::of(Counter::at("/order-ids").on(&client), 100);
/// assert_eq!((orders.next().await?, orders.next().await?), (0, 1));
/// # Ok(()) });
/// ```
#[derive(Debug)]
pub struct IdAllocator {
    counter: Counter,
    chunk: u32,
    /// The unused part of the current chunk: the next ID and the exclusive end.
    reserved: Mutex<(i64, i64)>,
}

impl IdAllocator {
    /// Creates an allocator that reserves `chunk` IDs at a time from `counter`.
    pub fn of(counter: Counter, chunk: u32) -> Self {
        IdAllocator { counter, chunk, reserved: Mutex::new((0, 0)) }
    }

    /// Returns the next ID, reserving a new chunk if necessary.
    ///
    /// Concurrent callers wait for the same reservation.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the chunk size is 0.
    /// - The errors of [`Counter::add`], except that a reservation with an unknown outcome is skipped and retried.
    pub async fn next(&self) -> Result<i64, Error> {
        if self.chunk == 0 {
            return Err(Error::Invalid("the ID chunk size must be at least 1".to_owned()));
        }
        let mut reserved = self.reserved.lock().await;
        if reserved.0 == reserved.1 {
            *reserved = self.reserve_chunk().await?;
        }
        let id = reserved.0;
        reserved.0 += 1;
        Ok(id)
    }

    async fn reserve_chunk(&self) -> Result<(i64, i64), Error> {
        loop {
            match self.counter.add(i64::from(self.chunk)).await {
                Ok(applied) => return Ok((applied.pre, applied.post)),
                Err(error @ Error::Indeterminate { .. }) => {
                    debug!(%error, "outcome of ID reservation unknown; skipping the chunk");
                }
                Err(error) => return Err(error),
            }
        }
    }
}
