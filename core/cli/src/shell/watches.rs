//! The watches that a shell has set. One task owns them all and prints their events.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::stream::{self, BoxStream, SelectAll};
use futures_util::{FutureExt, Stream, StreamExt};
use menagerie_core::client::{OneshotWatch, PersistentWatch, SessionState, SessionStateWatch, WatchedEvent};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::command::RemoveWatchesFilter;
use super::format::PrintableWatchEvent;

/// Callback that prints asynchronous output such as watch events. On a terminal it prints above the prompt.
pub type ShellEventPrintFn = Arc<dyn Fn(String) + Send + Sync>;

/// The kind of change that a watch fires on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ShellWatchTrigger {
    /// Changes to the list of children.
    Children,
    /// Changes to the data, and creation or deletion of the znode.
    Data,
    /// Both kinds of change; used for persistent watches.
    Both,
}

/// Maximum time to wait for pending events to be printed after the session has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of events that a persistent watch can buffer.
const MAX_BUFFERED_EVENTS: usize = 4096;

/// The watches of one shell session. They are removed when the session ends or this value is dropped. The final event
/// that each watch gets at the end of the session is not printed.
pub(super) struct ShellWatches {
    output: WatchEventPrintSettings,
    /// Requests for the task that owns the watches. Holds at most one request per watch, plus one per waiting command.
    requests: mpsc::UnboundedSender<ShellWatchTaskMessage>,
    tasks: JoinSet<()>,
    /// Whether a watch has been added in this session.
    is_used: AtomicBool,
}

impl ShellWatches {
    /// Creates an empty set of watches, with printing enabled.
    pub(super) fn new(print_event: ShellEventPrintFn, json: bool) -> Self {
        let output = WatchEventPrintSettings { print_event, printing: Arc::new(AtomicBool::new(true)), json };
        let (requests, receiver) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        tasks.spawn(
            ShellWatchMultiplexer { watches: SelectAll::new(), persistent_count: 0, output: output.clone() }
                .run(receiver),
        );
        Self { output, requests, tasks, is_used: AtomicBool::new(false) }
    }

    /// Starts printing the session's state changes.
    pub(super) fn add_states(&mut self, mut states: SessionStateWatch) {
        let output = self.output.clone();
        self.tasks.spawn(async move {
            while let Some(state) = states.next().await {
                output.print(&PrintableWatchEvent::from_state(state));
            }
        });
    }

    /// Turns the printing of events on or off.
    pub(super) fn set_printing(&self, on: bool) {
        self.output.printing.store(on, Ordering::Relaxed);
    }

    /// Returns whether events are printed.
    pub(super) fn is_printing(&self) -> bool {
        self.output.printing.load(Ordering::Relaxed)
    }

    /// Returns whether a watch has been added in this session.
    pub(super) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Registers a one-shot watch and prints its event when it fires.
    pub(super) fn add(&self, path: &str, target: ShellWatchTrigger, watch: OneshotWatch) {
        self.add_stream(path, target, stream::once(watch.changed()).boxed());
    }

    /// Registers a persistent watch and prints each of its events.
    pub(super) fn add_persistent(&self, path: &str, watch: PersistentWatch) {
        self.add_stream(path, ShellWatchTrigger::Both, watch.boxed());
    }

    /// Waits until the events that the client has already received are passed to the [`ShellEventPrintFn`].
    pub(super) async fn flush(&self) {
        let (reply, flushed) = oneshot::channel();
        self.send(ShellWatchTaskMessage::Flush { reply });
        let _session_ended = flushed.await;
    }

    /// Removes the matching watches, prints a removal event for each, and returns their number.
    pub(super) async fn remove(&self, path: &str, kinds: RemoveWatchesFilter, state: SessionState) -> usize {
        let (reply, count) = oneshot::channel();
        self.send(ShellWatchTaskMessage::Remove { path: path.to_owned(), kinds, state, reply });
        count.await.unwrap_or(0)
    }

    /// Waits up to `DRAIN_TIMEOUT` for the tasks to print all pending events. Call this only after the session has
    /// ended.
    pub(super) async fn finish(&mut self) {
        self.send(ShellWatchTaskMessage::Finish);
        let all = async { while self.tasks.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, all).await;
    }

    fn add_stream(&self, path: &str, target: ShellWatchTrigger, events: BoxStream<'static, WatchedEvent>) {
        self.is_used.store(true, Ordering::Relaxed);
        self.send(ShellWatchTaskMessage::Add(ShellWatch { path: path.to_owned(), target, events }));
    }

    fn send(&self, request: ShellWatchTaskMessage) {
        let _session_ended = self.requests.send(request);
    }
}

enum ShellWatchTaskMessage {
    Add(ShellWatch),
    Flush { reply: oneshot::Sender<()> },
    Remove { path: String, kinds: RemoveWatchesFilter, state: SessionState, reply: oneshot::Sender<usize> },
    Finish,
}

/// The task that owns a shell's watches.
///
/// `SelectAll` polls them in the order in which they were woken, so one-shot watches print their events in order of
/// arrival. A persistent watch with a backlog takes turns with the others, one event at a time.
struct ShellWatchMultiplexer {
    watches: SelectAll<ShellWatch>,
    /// The number of persistent watches in `watches`.
    persistent_count: usize,
    output: WatchEventPrintSettings,
}

impl ShellWatchMultiplexer {
    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<ShellWatchTaskMessage>) {
        loop {
            tokio::select! {
                biased;
                request = requests.recv() => match request {
                    Some(ShellWatchTaskMessage::Add(watch)) => self.push(watch),
                    Some(ShellWatchTaskMessage::Flush { reply }) => {
                        self.print_pending();
                        let _cancelled = reply.send(());
                    }
                    Some(ShellWatchTaskMessage::Remove { path, kinds, state, reply }) => {
                        let _cancelled = reply.send(self.remove(&path, kinds, state));
                    }
                    Some(ShellWatchTaskMessage::Finish) | None => break,
                },
                Some(event) = self.watches.next() => self.output.print_change(&event),
            }
            // The watches do not use Tokio's budget, so a busy one would never yield.
            tokio::task::coop::consume_budget().await;
        }
        // Dropping the receiver could leave a concurrently sent request in the channel, and its command would hang.
        requests.close();
        while requests.recv().await.is_some() {}
        while let Some(event) = self.watches.next().await {
            self.output.print_change(&event);
        }
    }

    fn push(&mut self, watch: ShellWatch) {
        self.persistent_count += usize::from(watch.target == ShellWatchTrigger::Both);
        self.watches.push(watch);
    }

    /// Prints the events that are available now, and forgets the watches that have ended.
    fn print_pending(&mut self) {
        // Stop after as many events as the watches can buffer, because new events may keep arriving. One more
        // poll removes a one-shot watch that has yielded the last of these events.
        for _ in 0..=self.watches.len() + self.persistent_count * MAX_BUFFERED_EVENTS {
            let Some(event) = self.watches.next().now_or_never().flatten() else { break };
            self.output.print_change(&event);
        }
    }

    fn remove(&mut self, path: &str, kinds: RemoveWatchesFilter, state: SessionState) -> usize {
        self.print_pending();
        let (removed, kept): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.watches).into_iter().partition(|watch| watch.matches(path, kinds));
        self.persistent_count = 0;
        for watch in kept {
            self.push(watch);
        }
        for watch in &removed {
            let kind = match watch.target {
                ShellWatchTrigger::Children => "ChildWatchRemoved",
                ShellWatchTrigger::Data => "DataWatchRemoved",
                ShellWatchTrigger::Both => "PersistentWatchRemoved",
            };
            self.output.print(&PrintableWatchEvent { state, kind, path: watch.path.clone() });
        }
        removed.len()
    }
}

/// A one-shot or persistent watch, as a stream of its events. Dropping it removes the watch from the server.
struct ShellWatch {
    path: String,
    target: ShellWatchTrigger,
    events: BoxStream<'static, WatchedEvent>,
}

impl ShellWatch {
    fn matches(&self, path: &str, kinds: RemoveWatchesFilter) -> bool {
        self.path == path
            && match kinds {
                RemoveWatchesFilter::All => true,
                RemoveWatchesFilter::Children => self.target != ShellWatchTrigger::Data,
                RemoveWatchesFilter::Data => self.target != ShellWatchTrigger::Children,
            }
    }
}

impl Stream for ShellWatch {
    type Item = WatchedEvent;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<WatchedEvent>> {
        self.events.poll_next_unpin(context).map(|event| event.filter(|event| !event.kind.is_final()))
    }
}

/// The destination and the format of printed events.
#[derive(Clone)]
struct WatchEventPrintSettings {
    print_event: ShellEventPrintFn,
    /// Whether events are printed (the `printwatches` setting).
    printing: Arc<AtomicBool>,
    /// Whether events are printed as JSON.
    json: bool,
}

impl WatchEventPrintSettings {
    fn print_change(&self, event: &WatchedEvent) {
        self.print(&PrintableWatchEvent::from_watch(event));
    }

    fn print(&self, event: &PrintableWatchEvent) {
        if self.printing.load(Ordering::Relaxed) {
            (self.print_event)(if self.json { event.json() } else { event.to_string() });
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use menagerie_core::client::WatchedEventKind;

    fn data_changed() -> WatchedEvent {
        WatchedEvent { kind: WatchedEventKind::NodeDataChanged, path: "/w".to_owned(), state: SessionState::Connected }
    }

    /// Regression test: `removewatches` right after a change lost that change's event if it had not been printed
    /// yet.
    #[tokio::test]
    async fn pending_event_is_printed_before_the_removal_event() {
        let (print_event, printed) = std::sync::mpsc::channel();
        let watches = ShellWatches::new(Arc::new(move |line| print_event.send(line).unwrap()), false);
        let (state, event) = (SessionState::Connected, data_changed());
        watches.add_stream("/w", ShellWatchTrigger::Both, stream::iter([event]).chain(stream::pending()).boxed());
        assert_eq!(watches.remove("/w", RemoveWatchesFilter::All, state).await, 1);
        let lines: Vec<String> = printed.try_iter().collect();
        assert!(
            matches!(&lines[..], [first, last] if first.contains("NodeDataChanged") && last.contains("WatchRemoved")),
            "{lines:?}"
        );
    }

    #[tokio::test]
    async fn fired_one_shot_watch_cannot_be_removed() {
        let watches = ShellWatches::new(Arc::new(|_| {}), false);
        let (state, event) = (SessionState::Connected, data_changed());
        watches.add_stream("/w", ShellWatchTrigger::Data, stream::iter([event]).boxed());
        assert_eq!(watches.remove("/w", RemoveWatchesFilter::All, state).await, 0);
    }

    #[test]
    fn flush_prints_the_full_buffer_of_every_persistent_watch() {
        let (print_event, printed) = std::sync::mpsc::channel();
        let output = WatchEventPrintSettings {
            print_event: Arc::new(move |line| print_event.send(line).unwrap()),
            printing: Arc::new(AtomicBool::new(true)),
            json: false,
        };
        let mut task = ShellWatchMultiplexer { watches: SelectAll::new(), persistent_count: 0, output };
        for _ in 0..2 {
            // These streams never run out, so the test also checks that the flush ends.
            let events = stream::repeat(data_changed()).boxed();
            task.push(ShellWatch { path: "/w".to_owned(), target: ShellWatchTrigger::Both, events });
        }
        task.print_pending();
        assert!(printed.try_iter().count() >= 2 * MAX_BUFFERED_EVENTS);
    }
}
