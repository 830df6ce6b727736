//! Installs a per-test `tracing` subscriber that works regardless of other test threads.

use std::sync::LazyLock;

use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Subscriber};

/// Dummy dispatchers that work around `tracing`'s callsite interest cache.
///
/// With at most one dispatcher, `tracing` asks only the subscriber of the first thread that reaches a callsite, and
/// caches the answer for all threads. A test then misses events whose callsite another test reached first. With these
/// dispatchers registered, `tracing` asks every subscriber.
static DUMMY_DISPATCHERS: LazyLock<[Dispatch; 2]> =
    LazyLock::new(|| [(); 2].map(|()| Dispatch::new(NoSubscriber::new())));

/// Sends this thread's events to `subscriber` until the guard is dropped.
pub(crate) fn set_subscriber(subscriber: impl Subscriber + Send + Sync + 'static) -> DefaultGuard {
    LazyLock::force(&DUMMY_DISPATCHERS);
    tracing::subscriber::set_default(subscriber)
}
