//! Runs independent reads concurrently, so that they share round trips.

use std::collections::VecDeque;
use std::pin::Pin;

use futures_util::future::MaybeDone;
use futures_util::{StreamExt, TryStreamExt, stream};
use menagerie_core::client::{Call, Error};

use super::retry::pause_after;

/// The maximum number of reads in progress, which bounds the replies that delay the session's other requests.
const MAX_CONCURRENT_READS: usize = 64;

/// Returns the results of `reads` in their order, or the first error in that order.
///
/// Each future must send its requests only when it is polled. An error cancels the reads that follow it.
pub(crate) async fn pipelined<T, E>(reads: Vec<impl Future<Output = Result<T, E>>>) -> Result<Vec<T>, E> {
    stream::iter(reads).buffered(MAX_CONCURRENT_READS).try_collect().await
}

/// Reads that have been sent without waiting for each other, each with a key that identifies it. Dropping the value
/// cancels them.
pub(crate) struct PipelinedReads<K, T> {
    reads: VecDeque<(K, MaybeDone<Call<T>>)>,
}

impl<K, T> PipelinedReads<K, T> {
    /// Sends one read for each of `keys`.
    pub(crate) fn send(keys: impl IntoIterator<Item = K>, send: impl Fn(&K) -> Call<T>) -> Self {
        let mut reads = PipelinedReads::default();
        for key in keys {
            reads.push(send(&key), key);
        }
        reads
    }

    pub(crate) fn push(&mut self, call: Call<T>, key: K) {
        self.reads.push_back((key, MaybeDone::Future(call)));
    }

    pub(crate) fn len(&self) -> usize {
        self.reads.len()
    }

    /// Returns the key and the result of the oldest read, or `None` if there is none. Cancel safe.
    ///
    /// Retryable errors are not returned. A lost connection fails all reads at once, so they are sent again together,
    /// with `resend`. Retrying each in its turn would cost a pause and a round trip per read.
    pub(crate) async fn next(&mut self, resend: impl Fn(&K) -> Call<T>) -> Option<(K, Result<T, Error>)> {
        loop {
            let (_, oldest) = self.reads.front_mut()?;
            (&mut *oldest).await;
            let Some(error) = retryable_error(oldest).cloned() else {
                let (key, mut read) = self.reads.pop_front()?;
                return Some((key, Pin::new(&mut read).take_output()?));
            };
            for (_, read) in &mut self.reads {
                read.await;
            }
            pause_after(&error).await;
            for (key, read) in &mut self.reads {
                if retryable_error(read).is_some() {
                    *read = MaybeDone::Future(resend(key));
                }
            }
        }
    }
}

impl<K, T> Default for PipelinedReads<K, T> {
    fn default() -> Self {
        PipelinedReads { reads: VecDeque::new() }
    }
}

fn retryable_error<T>(read: &MaybeDone<Call<T>>) -> Option<&Error> {
    match read {
        MaybeDone::Done(Err(error)) if error.is_retryable() => Some(error),
        _ => None,
    }
}
