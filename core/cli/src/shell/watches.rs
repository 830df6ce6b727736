//! The watches that a shell has set. Each watch has its own task, which prints its events.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures_core::Stream;
use menagerie_core::client::{OneshotWatch, PersistentWatch, SessionState, SessionStateWatch, WatchedEvent};
use tokio::task::{AbortHandle, JoinSet};

use super::command::WatchKindFilter;
use super::format::PrintedEvent;

/// Callback that prints asynchronous output such as watch events. On a terminal it prints above the prompt.
pub type EventPrinter = Arc<dyn Fn(String) + Send + Sync>;

/// The kind of change that a watch fires on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WatchedChangeKind {
    /// Changes to the list of children.
    Children,
    /// Changes to the data, and creation or deletion of the znode.
    Data,
    /// Both kinds of change; used for persistent watches.
    Both,
}

/// Maximum time to wait for pending events to be printed after the session has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of events that a watch's task prints before it yields. Equal to the number of events that a watch can
/// buffer.
const MAX_EVENTS_PER_POLL: usize = 4096;

/// The watches of one shell session. They are removed when the session ends or this value is dropped. The final event
/// that each watch gets at the end of the session is not printed.
pub(super) struct ShellWatches {
    print_event: EventPrinter,
    /// Whether events are printed (the `printwatches` setting).
    printing: Arc<AtomicBool>,
    /// Whether events are printed as JSON.
    json: bool,
    tasks: JoinSet<()>,
    active: Vec<ActiveShellWatch>,
}

struct ActiveShellWatch {
    path: String,
    target: WatchedChangeKind,
    /// The watch's events. Weak, because the printing task owns the watch.
    events: Weak<Mutex<dyn PollWatchEventFn>>,
    task: AbortHandle,
}

/// A poll function that yields the next event of a one-shot or persistent watch.
trait PollWatchEventFn: FnMut(&mut Context<'_>) -> Poll<Option<WatchedEvent>> + Send {}

impl<F: FnMut(&mut Context<'_>) -> Poll<Option<WatchedEvent>> + Send> PollWatchEventFn for F {}

impl ShellWatches {
    /// Creates an empty set of watches, with printing enabled.
    pub(super) fn new(print_event: EventPrinter, json: bool) -> Self {
        Self { print_event, printing: Arc::new(AtomicBool::new(true)), json, tasks: JoinSet::new(), active: Vec::new() }
    }

    /// Starts printing the session's state changes.
    pub(super) fn add_states(&mut self, mut states: SessionStateWatch) {
        let print = self.printer();
        self.tasks.spawn(async move {
            while let Some(state) = states.next().await {
                print(PrintedEvent::from_state(state));
            }
        });
    }

    /// Turns the printing of events on or off.
    pub(super) fn set_printing(&self, on: bool) {
        self.printing.store(on, Ordering::Relaxed);
    }

    /// Returns whether events are printed.
    pub(super) fn is_printing(&self) -> bool {
        self.printing.load(Ordering::Relaxed)
    }

    /// Registers a one-shot watch and prints its event when it fires.
    pub(super) fn add(&mut self, path: &str, target: WatchedChangeKind, mut watch: OneshotWatch) {
        // After its event, a one-shot watch yields a final `Closed` event, which ends the task.
        self.spawn_watch(path, target, move |context: &mut Context<'_>| watch.poll_changed(context).map(Some));
    }

    /// Registers a persistent watch and prints each of its events.
    pub(super) fn add_persistent(&mut self, path: &str, mut watch: PersistentWatch) {
        self.spawn_watch(path, WatchedChangeKind::Both, move |context: &mut Context<'_>| {
            Pin::new(&mut watch).poll_next(context)
        });
    }

    /// Removes the matching watches, prints a removal event for each, and returns their number.
    pub(super) fn remove(&mut self, path: &str, kinds: WatchKindFilter, state: SessionState) -> usize {
        self.remove_finished();
        let matches = |active_watch: &ActiveShellWatch| {
            active_watch.path == path
                && match kinds {
                    WatchKindFilter::All => true,
                    WatchKindFilter::Children => active_watch.target != WatchedChangeKind::Data,
                    WatchKindFilter::Data => active_watch.target != WatchedChangeKind::Children,
                }
        };
        let (removed, kept): (Vec<_>, Vec<_>) = std::mem::take(&mut self.active).into_iter().partition(matches);
        self.active = kept;
        // Aborting a task drops its watch, which removes the watch from the server.
        let print = self.printer();
        for active_watch in &removed {
            if let Some(events) = active_watch.events.upgrade() {
                // Print events that the task has not handled yet, so that the abort does not lose them.
                let _ = print_pending(&events, &mut Context::from_waker(Waker::noop()), &print);
            }
            active_watch.task.abort();
            let kind = match active_watch.target {
                WatchedChangeKind::Children => "ChildWatchRemoved",
                WatchedChangeKind::Data => "DataWatchRemoved",
                WatchedChangeKind::Both => "PersistentWatchRemoved",
            };
            print(PrintedEvent { state, kind, path: active_watch.path.clone() });
        }
        removed.len()
    }

    /// Waits up to `DRAIN_TIMEOUT` for the tasks to print all pending events. Call this only after the session has
    /// ended.
    pub(super) async fn finish(&mut self) {
        let all = async { while self.tasks.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, all).await;
    }

    fn spawn_watch(&mut self, path: &str, target: WatchedChangeKind, events: impl PollWatchEventFn + 'static) {
        // `ls -R -w` adds one watch per znode, so a scan for each new watch would take quadratic time.
        if self.active.len().is_power_of_two() {
            self.remove_finished();
        }
        let events: Arc<Mutex<dyn PollWatchEventFn>> = Arc::new(Mutex::new(events));
        let (own, print) = (Arc::clone(&events), self.printer());
        let task = self.tasks.spawn(poll_fn(move |context| print_pending(&own, context, &print)));
        self.active.push(ActiveShellWatch { path: path.to_owned(), target, events: Arc::downgrade(&events), task });
    }

    fn remove_finished(&mut self) {
        self.active.retain(|active_watch| !active_watch.task.is_finished());
        while self.tasks.try_join_next().is_some() {}
    }

    fn printer(&self) -> impl Fn(PrintedEvent) + Send + 'static {
        let (print_event, on, json) = (self.print_event.clone(), self.printing.clone(), self.json);
        move |event| {
            if on.load(Ordering::Relaxed) {
                print_event(if json { event.json() } else { event.to_string() });
            }
        }
    }
}

/// Prints up to `MAX_EVENTS_PER_POLL` events that are available now. Returns `Ready` once the watch has ended.
fn print_pending(
    events: &Mutex<dyn PollWatchEventFn>,
    context: &mut Context<'_>,
    print: &impl Fn(PrintedEvent),
) -> Poll<()> {
    let mut next = events.lock().unwrap_or_else(PoisonError::into_inner);
    for _ in 0..MAX_EVENTS_PER_POLL {
        match ready!(next(context)).filter(|event| !event.kind.is_final()) {
            Some(event) => print(PrintedEvent::from_watch(&event)),
            None => return Poll::Ready(()),
        }
    }
    context.waker().wake_by_ref();
    Poll::Pending
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use menagerie_core::client::WatchedEventKind;

    /// Regression test: `removewatches` right after a change lost that change's event if the watch's task had not run
    /// yet.
    #[tokio::test]
    async fn pending_event_is_printed_before_the_removal_event() {
        let (print_event, printed) = std::sync::mpsc::channel();
        let mut watches = ShellWatches::new(Arc::new(move |line| print_event.send(line).unwrap()), false);
        let state = SessionState::Connected;
        let mut waiting = Some(WatchedEvent { kind: WatchedEventKind::NodeDataChanged, path: "/w".to_owned(), state });
        watches.spawn_watch("/w", WatchedChangeKind::Both, move |_: &mut Context<'_>| {
            waiting.take().map_or(Poll::Pending, |event| Poll::Ready(Some(event)))
        });
        assert_eq!(watches.remove("/w", WatchKindFilter::All, state), 1);
        let lines: Vec<String> = printed.try_iter().collect();
        assert!(
            matches!(&lines[..], [first, last] if first.contains("NodeDataChanged") && last.contains("WatchRemoved")),
            "{lines:?}"
        );
    }
}
