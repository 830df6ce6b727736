//! Watch handles held by the application. Dropping a handle removes its watch.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::SessionState;
use super::chroot::Chroot;
use super::event::{WatchedEvent, WatchedEventKind};
use super::session::request::{SessionCommand, WatchId};
use super::task::event_queue::WatchEventQueue;
use super::task::shared::SessionDriverCommandSender;

/// The application's side of a watch, created when the call is made. Dropping it removes the watch.
#[derive(Debug)]
pub(super) struct WatchEventReceiver {
    pub(super) queue: Arc<WatchEventQueue>,
    pub(super) id: WatchId,
    pub(super) chroot: Chroot,
    pub(super) commands: SessionDriverCommandSender,
}

impl WatchEventReceiver {
    fn poll_next(&self, context: &mut Context<'_>) -> Poll<Option<WatchedEvent>> {
        self.queue.poll_next(context).map(|event| {
            event.map(|event| match event.kind {
                // On overflow the queue reuses the last event's path, so substitute the watched path.
                WatchedEventKind::Resynced => WatchedEvent { path: self.path(), ..event },
                _ => WatchedEvent { path: self.chroot.to_client_path(event.path), ..event },
            })
        })
    }

    /// Returns the watched path, relative to the chroot.
    fn path(&self) -> String {
        self.chroot.to_client_path(self.id.path.to_string())
    }

    /// Returns the `Closed` event to report when the queue has ended and is empty.
    fn closed_event(&self) -> WatchedEvent {
        WatchedEvent { kind: WatchedEventKind::Closed, path: self.path(), state: SessionState::Closed }
    }
}

impl Drop for WatchEventReceiver {
    fn drop(&mut self) {
        if self.queue.abandon() {
            // Sending fails only if the session has ended, which also ends the watch.
            let _session_ended = self.commands.send(SessionCommand::Unwatch(self.id.clone()));
        }
    }
}

/// A watch that fires once, on the next change to a znode.
///
/// It survives reconnects and then reports changes made while the client was disconnected. A client's watches of the
/// same kind on the same path share one server watch, and all of them fire. Dropping the watch removes it, and also
/// removes the server watch if no other watch needs it.
///
/// A watch on a missing znode does not fire if the znode is both created and deleted while the client is disconnected.
#[derive(Debug)]
#[must_use = "a watch that is dropped is removed"]
pub struct OneshotWatch {
    registration: WatchEventReceiver,
}

impl OneshotWatch {
    pub(super) fn new(registration: WatchEventReceiver) -> Self {
        OneshotWatch { registration }
    }

    /// Waits for the change, or for the end of the session ([`WatchedEventKind::is_final`]).
    ///
    /// # Cancel safety
    /// Dropping the future drops the watch. To keep it, use [`OneshotWatch::poll_changed`] or keep the pinned future.
    pub async fn changed(mut self) -> WatchedEvent {
        std::future::poll_fn(|context| self.poll_changed(context)).await
    }

    /// Like [`OneshotWatch::changed`], but does not consume the watch. After the event, further polls return
    /// [`WatchedEventKind::Closed`].
    pub fn poll_changed(&mut self, context: &mut Context<'_>) -> Poll<WatchedEvent> {
        self.registration.poll_next(context).map(|event| event.unwrap_or_else(|| self.registration.closed_event()))
    }
}

/// A stream of all changes to a znode or a subtree, depending on the [`AddWatchMode`](crate::wire::AddWatchMode). It
/// lasts until it is dropped or the session ends.
///
/// Servers do not replay events that a persistent watch missed, so the stream yields [`WatchedEventKind::Resynced`]
/// after every reconnect. Read the watched znodes again when it does, with the same client: only its reads are served
/// after the watch is restored.
///
/// Up to 4096 events are buffered. On overflow they are replaced by one `Resynced` event, so a slow consumer uses
/// bounded memory and learns that it missed events.
#[derive(Debug)]
#[must_use = "a watch that is dropped is removed"]
pub struct PersistentWatch {
    registration: WatchEventReceiver,
}

impl PersistentWatch {
    pub(super) fn new(registration: WatchEventReceiver) -> Self {
        PersistentWatch { registration }
    }

    /// Waits for the next event. Returns `None` after the event that reports the end of the session.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<WatchedEvent> {
        std::future::poll_fn(|context| self.registration.poll_next(context)).await
    }

    /// Sets the maximum number of buffered events to `events`, but not below the default of 4096.
    ///
    /// A consumer that reads `n` znodes again after an overflow should pass `n`. The reload then happens at most once
    /// per `n` events, so the amortized cost of an event does not depend on `n`.
    #[doc(hidden)]
    pub fn set_buffer_limit(&self, events: usize) {
        self.registration.queue.set_limit(events);
    }
}

impl futures_core::Stream for PersistentWatch {
    type Item = WatchedEvent;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<WatchedEvent>> {
        self.registration.poll_next(context)
    }
}
