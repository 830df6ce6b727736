//! Queries to the event loop with a timeout, for endpoints that must respond even if the loop is stuck.

use std::time::Duration;

use tokio::sync::oneshot;

use crate::server::ServerContext;
use crate::server::mailbox::EventLoopInput;
use crate::zab::AggregateLearnerStats;

/// Timeout for a query to the event loop: half of Prometheus' default scrape timeout.
const QUERY_TIMEOUT_MS: u64 = 5_000;

/// Sends a query to the event loop. Returns `None` on timeout, or if the loop has exited. The time that the loop has
/// already spent in its current iteration counts toward the timeout, so queries to a stuck loop do not pile up.
pub(super) async fn query<T>(
    context: &ServerContext,
    make_event: fn(oneshot::Sender<T>) -> EventLoopInput,
) -> Option<T> {
    let left_ms =
        QUERY_TIMEOUT_MS.checked_sub(context.metrics.in_iteration.elapsed_ms(context.clock.monotonic_ms()))?;
    tokio::time::timeout(Duration::from_millis(left_ms), context.query(make_event)).await.ok()?
}

/// Returns the learner statistics if this member is the leader and the event loop responds in time.
pub(super) async fn learner_stats(context: &ServerContext) -> Option<AggregateLearnerStats> {
    if context.mode() == Some("leader") { query(context, EventLoopInput::GetLearnerStats).await? } else { None }
}
