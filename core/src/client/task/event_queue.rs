//! Per-watch buffer of events that the application has not consumed yet.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use crate::client::event::{WatchedEvent, WatchedEventKind};
use crate::client::session::request::ApplicationWatchSink;
use crate::nonpoison::Mutex;

/// Default maximum number of buffered events per persistent watch. On overflow, the buffer is replaced by one
/// [`WatchedEventKind::Resynced`], so a slow consumer uses bounded memory and learns that it missed events.
pub(crate) const MAX_QUEUED_EVENTS: usize = 4096;

/// The unconsumed events of one watch.
#[derive(Debug)]
pub(crate) struct WatchEventQueue {
    one_shot: bool,
    inner: Mutex<WatchEventQueueState>,
}

#[derive(Debug, Default)]
struct WatchEventQueueState {
    events: VecDeque<WatchedEvent>,
    /// The limit on `events` that the consumer requested. It applies only if it exceeds [`MAX_QUEUED_EVENTS`].
    requested_limit: usize,
    waker: Option<Waker>,
    /// Whether the watch has ended, so that no more events will be added.
    ended: bool,
    /// Whether the application has dropped the watch.
    abandoned: bool,
}

impl WatchEventQueue {
    /// Creates a queue that ends after its first event if `one_shot`, and otherwise with the session.
    pub(crate) fn new(one_shot: bool) -> Self {
        WatchEventQueue { one_shot, inner: Mutex::default() }
    }

    /// Polls for the next event. Returns `None` once the queue has ended and is empty.
    pub(crate) fn poll_next(&self, context: &mut Context<'_>) -> Poll<Option<WatchedEvent>> {
        let mut inner = self.inner.lock();
        if let Some(event) = inner.events.pop_front() {
            return Poll::Ready(Some(event));
        }
        if inner.ended {
            return Poll::Ready(None);
        }
        inner.waker = Some(context.waker().clone());
        Poll::Pending
    }

    /// Sets the maximum number of buffered events to `events`, but not below [`MAX_QUEUED_EVENTS`].
    pub(crate) fn set_limit(&self, events: usize) {
        self.inner.lock().requested_limit = events;
    }

    /// Marks the watch as dropped. Returns whether it was still active.
    pub(crate) fn abandon(&self) -> bool {
        let mut inner = self.inner.lock();
        inner.abandoned = true;
        inner.events.clear();
        !inner.ended
    }
}

impl ApplicationWatchSink for std::sync::Arc<WatchEventQueue> {
    fn is_abandoned(&self) -> bool {
        self.inner.lock().abandoned
    }

    fn notify(&self, event: WatchedEvent) {
        let mut inner = self.inner.lock();
        if inner.abandoned || inner.ended {
            return;
        }
        inner.ended = self.one_shot || event.kind.is_final();
        // The consumer reads everything again after `Resynced`, so a long backlog would only delay that read.
        let requested_limit = if event.kind == WatchedEventKind::Resynced { 0 } else { inner.requested_limit };
        if inner.events.len() < requested_limit.max(MAX_QUEUED_EVENTS) || event.kind.is_final() {
            inner.events.push_back(event);
        } else {
            inner.events.clear();
            inner.events.push_back(WatchedEvent { kind: WatchedEventKind::Resynced, ..event });
        }
        if let Some(waker) = inner.waker.take() {
            drop(inner);
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::SessionState;
    use std::sync::Arc;

    fn event(kind: WatchedEventKind) -> WatchedEvent {
        WatchedEvent { kind, path: "/a".into(), state: SessionState::Connected }
    }

    fn take(queue: &WatchEventQueue) -> Poll<Option<WatchedEvent>> {
        queue.poll_next(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn a_one_shot_queue_ends_with_its_first_event() {
        let queue = Arc::new(WatchEventQueue::new(true));
        assert!(take(&queue).is_pending());
        queue.notify(event(WatchedEventKind::NodeCreated));
        queue.notify(event(WatchedEventKind::NodeDeleted));
        assert_eq!(take(&queue), Poll::Ready(Some(event(WatchedEventKind::NodeCreated))));
        assert_eq!(take(&queue), Poll::Ready(None));
        assert!(!queue.abandon());
    }

    #[test]
    fn overflow_is_replaced_by_a_resynced_event() {
        let queue = Arc::new(WatchEventQueue::new(false));
        for _ in 0..=MAX_QUEUED_EVENTS {
            queue.notify(event(WatchedEventKind::NodeDataChanged));
        }
        queue.notify(event(WatchedEventKind::SessionExpired));
        assert_eq!(take(&queue), Poll::Ready(Some(event(WatchedEventKind::Resynced))));
        assert_eq!(take(&queue), Poll::Ready(Some(event(WatchedEventKind::SessionExpired))));
        assert_eq!(take(&queue), Poll::Ready(None));
    }

    #[test]
    fn reconnect_discards_a_backlog_that_only_a_raised_limit_allows() {
        let queue = Arc::new(WatchEventQueue::new(false));
        queue.set_limit(2 * MAX_QUEUED_EVENTS);
        for _ in 0..2 * MAX_QUEUED_EVENTS {
            queue.notify(event(WatchedEventKind::NodeDataChanged));
        }
        assert_eq!(take(&queue), Poll::Ready(Some(event(WatchedEventKind::NodeDataChanged))));
        queue.notify(event(WatchedEventKind::Resynced));
        assert_eq!(take(&queue), Poll::Ready(Some(event(WatchedEventKind::Resynced))));
        assert!(take(&queue).is_pending());
    }

    #[test]
    fn abandoned_queue_discards_events() {
        let queue = Arc::new(WatchEventQueue::new(false));
        queue.notify(event(WatchedEventKind::NodeCreated));
        assert!(queue.abandon());
        queue.notify(event(WatchedEventKind::NodeDeleted));
        assert!(queue.is_abandoned() && take(&queue).is_pending());
    }
}
