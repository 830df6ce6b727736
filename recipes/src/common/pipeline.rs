//! Runs independent reads concurrently, so that they share round trips.

use futures_util::{StreamExt, TryStreamExt, stream};

/// The maximum number of reads in progress, which bounds the replies that delay the session's other requests.
const MAX_CONCURRENT_READS: usize = 64;

/// Returns the results of `reads` in their order, or the first error in that order.
///
/// Each future must send its requests only when it is polled. An error cancels the reads that follow it.
pub(crate) async fn pipelined<T, E>(reads: Vec<impl Future<Output = Result<T, E>>>) -> Result<Vec<T>, E> {
    stream::iter(reads).buffered(MAX_CONCURRENT_READS).try_collect().await
}
