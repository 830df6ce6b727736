//! The watches that a shell has set: each waits in a task of its own and prints its event.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures_core::Stream;
use tokio::task::{AbortHandle, JoinSet};

use super::command::WatchKinds;
use super::format::Event;
use crate::client::{OneshotWatch, PersistentWatch, State, StateWatch, WatchedEvent};

/// Prints text that nobody is waiting for: above the prompt on a terminal.
pub type Announce = Arc<dyn Fn(String) + Send + Sync>;

/// What a watch looks at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Looks {
    /// At the list of children.
    Children,
    /// At the data, or at whether the znode is there.
    Data,
    /// At both.
    Everything,
}

/// How long the events of a session that has ended may take to be printed.
const LAST_WAIT: Duration = Duration::from_secs(2);
/// Events that are printed in one go: as many as can wait in a watch.
const MOST_AT_ONCE: usize = 4096;

/// The watches of one session. They end with it, or when this is dropped. The end itself is not printed for each of them.
pub(super) struct Watches {
    announce: Announce,
    /// Whether events are printed.
    on: Arc<AtomicBool>,
    /// Whether they are printed as JSON.
    json: bool,
    tasks: JoinSet<()>,
    set: Vec<Set>,
}

struct Set {
    path: String,
    looks: Looks,
    /// Its task owns them, and prints them.
    events: Weak<Mutex<dyn Events>>,
    task: AbortHandle,
}

/// A watch of either kind, as what gives its next event.
trait Events: FnMut(&mut Context<'_>) -> Poll<Option<WatchedEvent>> + Send {}

impl<F: FnMut(&mut Context<'_>) -> Poll<Option<WatchedEvent>> + Send> Events for F {}

impl Watches {
    /// No watches yet.
    pub(super) fn new(announce: Announce, json: bool) -> Self {
        Self { announce, on: Arc::new(AtomicBool::new(true)), json, tasks: JoinSet::new(), set: Vec::new() }
    }

    /// Prints what the session goes through from now on.
    pub(super) fn add_states(&mut self, mut states: StateWatch) {
        let print = self.printer();
        self.tasks.spawn(async move {
            let mut state = states.current();
            while !state.is_final() {
                state = states.changed().await;
                print(Event::of_state(state));
            }
        });
    }

    /// Whether events are printed from now on.
    pub(super) fn print(&self, on: bool) {
        self.on.store(on, Ordering::Relaxed);
    }

    /// Whether events are printed.
    pub(super) fn are_printed(&self) -> bool {
        self.on.load(Ordering::Relaxed)
    }

    /// Waits for a watch that fires once.
    pub(super) fn add(&mut self, path: &str, looks: Looks, mut watch: OneshotWatch) {
        // After its event it says that it is closed.
        self.keep(path, looks, move |context: &mut Context<'_>| watch.poll_changed(context).map(Some));
    }

    /// Waits for a watch that fires again and again.
    pub(super) fn add_persistent(&mut self, path: &str, mut watch: PersistentWatch) {
        self.keep(path, Looks::Everything, move |context: &mut Context<'_>| Pin::new(&mut watch).poll_next(context));
    }

    /// Removes watches, and prints that they were; how many there were.
    pub(super) fn remove(&mut self, path: &str, kinds: WatchKinds, state: State) -> usize {
        self.forget_fired();
        let matches = |set: &Set| {
            set.path == path
                && match kinds {
                    WatchKinds::All => true,
                    WatchKinds::Children => set.looks != Looks::Data,
                    WatchKinds::Data => set.looks != Looks::Children,
                }
        };
        let (removed, kept): (Vec<_>, Vec<_>) = std::mem::take(&mut self.set).into_iter().partition(matches);
        self.set = kept;
        // The task owns the watch, and dropping a watch removes it from the server.
        let print = self.printer();
        for set in &removed {
            if let Some(events) = set.events.upgrade() {
                // What came before is not lost because its task was slow.
                let _ = print_waiting(&events, &mut Context::from_waker(Waker::noop()), &print);
            }
            set.task.abort();
            let kind = match set.looks {
                Looks::Children => "ChildWatchRemoved",
                Looks::Data => "DataWatchRemoved",
                Looks::Everything => "PersistentWatchRemoved",
            };
            print(Event { state, kind, path: set.path.clone() });
        }
        removed.len()
    }

    /// Prints what has come and was not printed yet. The session must have ended.
    pub(super) async fn finish(&mut self) {
        let all = async { while self.tasks.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(LAST_WAIT, all).await;
    }

    fn keep(&mut self, path: &str, looks: Looks, events: impl Events + 'static) {
        self.forget_fired();
        let events: Arc<Mutex<dyn Events>> = Arc::new(Mutex::new(events));
        let (own, print) = (Arc::clone(&events), self.printer());
        let task = self.tasks.spawn(poll_fn(move |context| print_waiting(&own, context, &print)));
        self.set.push(Set { path: path.to_owned(), looks, events: Arc::downgrade(&events), task });
    }

    fn forget_fired(&mut self) {
        self.set.retain(|set| !set.task.is_finished());
        while self.tasks.try_join_next().is_some() {}
    }

    fn printer(&self) -> impl Fn(Event) + Send + 'static {
        let (announce, on, json) = (self.announce.clone(), self.on.clone(), self.json);
        move |event| {
            if on.load(Ordering::Relaxed) {
                announce(if json { event.json() } else { event.to_string() });
            }
        }
    }
}

/// Prints the events that have come. Ready when no more will.
fn print_waiting(events: &Mutex<dyn Events>, context: &mut Context<'_>, print: &impl Fn(Event)) -> Poll<()> {
    let mut next = events.lock().unwrap_or_else(PoisonError::into_inner);
    for _ in 0..MOST_AT_ONCE {
        match ready!(next(context)).filter(|event| !event.kind.is_final()) {
            Some(event) => print(Event::of_watch(&event)),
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
    use crate::client::EventKind;

    /// `removewatches` right after a change swallowed that change's event, if the watch's task had not had its turn.
    #[tokio::test]
    async fn what_came_before_a_removal_is_printed_before_it() {
        let (announce, printed) = std::sync::mpsc::channel();
        let mut watches = Watches::new(Arc::new(move |line| announce.send(line).unwrap()), false);
        let state = State::Connected;
        let mut waiting = Some(WatchedEvent { kind: EventKind::NodeDataChanged, path: "/w".to_owned(), state });
        watches.keep("/w", Looks::Everything, move |_: &mut Context<'_>| {
            waiting.take().map_or(Poll::Pending, |event| Poll::Ready(Some(event)))
        });
        assert_eq!(watches.remove("/w", WatchKinds::All, state), 1);
        let lines: Vec<String> = printed.try_iter().collect();
        assert!(
            matches!(&lines[..], [first, last] if first.contains("NodeDataChanged") && last.contains("WatchRemoved")),
            "{lines:?}"
        );
    }
}
