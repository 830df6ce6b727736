//! Questions to the member's thread, for those who must be answered also when it is stuck.

use std::time::Duration;

use tokio::sync::oneshot;

use crate::server::Context;
use crate::server::event::Event;
use crate::zab::Standing;

/// Half of what Prometheus waits for a scrape.
const PATIENCE_MS: u64 = 5_000;

/// `None` when no answer comes in time. A thread that is stuck is not asked, so that no questions pile up.
pub(super) async fn ask<T>(context: &Context, question: fn(oneshot::Sender<T>) -> Event) -> Option<T> {
    let left_ms = PATIENCE_MS.checked_sub(context.metrics.in_turn.for_ms(context.clock.monotonic_ms()))?;
    let (sender, answer) = oneshot::channel();
    context.events.send(question(sender)).ok()?;
    tokio::time::timeout(Duration::from_millis(left_ms), answer).await.ok()?.ok()
}

/// Where the learners stand, if this member leads an ensemble and tells in time.
pub(super) async fn standing(context: &Context) -> Option<Standing> {
    if context.mode() == Some("leader") { ask(context, Event::Standing).await? } else { None }
}
