//! Detects children whose creation was not reported, because servers send no events for an unreadable znode.

use std::time::Duration;

use menagerie_core::client::Client;
use tokio::time::Instant;

/// How long a master or worker goes without a watch event before it counts the children of its directory. An idle
/// client sends a ping about as often, so the count adds little load.
const QUIET_INTERVAL: Duration = Duration::from_secs(10);

/// A timer for comparing a directory's number of children with the number that watch events have reported.
///
/// It fires only while no events arrive, because the two numbers also differ while events are in flight.
pub(super) struct HiddenChildrenCheck {
    pub(super) due: Instant,
}

impl HiddenChildrenCheck {
    pub(super) fn new() -> Self {
        HiddenChildrenCheck { due: Instant::now() + QUIET_INTERVAL }
    }

    /// Restarts the timer. Call this for each watch event.
    pub(super) fn postpone(&mut self) {
        *self = Self::new();
    }

    /// Returns `true` if the check is due and `directory` has more than `known` children. The caller should then list
    /// them, so that its reads report which znode is unreadable. Cancel safe.
    pub(super) async fn finds_more_than(&mut self, known: usize, client: &Client, directory: &str) -> bool {
        if self.due > Instant::now() {
            return false;
        }
        self.postpone();
        // Ignore errors: the next check repeats the request, and the watch reports the end of the session.
        let stat = client.exists(directory).await.ok().flatten();
        stat.is_some_and(|stat| usize::try_from(stat.num_children).is_ok_and(|children| children > known))
    }
}
