//! The way to the member. Events wait in a queue for its thread; but waking a thread costs more than a few writes do, so whoever finds the
//! member idle may take its turn for it. It never knows what a turn does.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, OnceLock, Weak};

use super::event::Event;

/// The member has ended, or is to end.
#[derive(Debug)]
pub(super) struct Stopped;

/// A member whose turns any thread can take.
pub(super) trait Turns: Send + Sync {
    /// Takes a turn with this event, unless the member is busy. Returns what its own thread is to be sent: this event if it is busy.
    fn try_turn(&self, event: Event) -> Option<Event>;
}

/// Where events are sent. Those of one sender reach the member in their order.
#[derive(Clone)]
pub(super) struct Mailbox {
    queue: Sender<Event>,
    shared: Arc<Shared>,
}

/// The member's end.
pub(super) struct Inbox {
    pub(super) queue: Receiver<Event>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// Events that were sent and have not reached the member.
    under_way: AtomicUsize,
    member: OnceLock<Weak<dyn Turns>>,
}

/// Both ends.
pub(super) fn open() -> (Mailbox, Inbox) {
    let ((sender, receiver), shared) = (mpsc::channel(), Arc::default());
    (Mailbox { queue: sender, shared: Arc::clone(&shared) }, Inbox { queue: receiver, shared })
}

impl Mailbox {
    /// Leaves an event for the member's thread.
    pub(super) fn send(&self, event: Event) -> Result<(), Stopped> {
        self.shared.under_way.fetch_add(1, Ordering::AcqRel);
        self.queue.send(event).map_err(|_| Stopped)
    }

    /// As [`Mailbox::send`], but an idle member takes its turn on this thread. The caller must hold no lock, least of all the tree's.
    pub(super) fn deliver(&self, event: Event) -> Result<(), Stopped> {
        let is_next = self.shared.under_way.load(Ordering::Acquire) == 0;
        let left = match self.shared.member.get().filter(|_| is_next).and_then(Weak::upgrade) {
            Some(member) => member.try_turn(event),
            None => Some(event),
        };
        left.map_or(Ok(()), |event| self.send(event))
    }
}

impl Inbox {
    /// From now on senders may take this member's turns.
    pub(super) fn offer(&self, member: Weak<dyn Turns>) {
        self.shared.member.get_or_init(|| member);
    }

    /// So many events of the queue have reached the member: nothing can overtake them any more.
    pub(super) fn arrived(&self, events: usize) {
        self.shared.under_way.fetch_sub(events, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    /// A member that is always idle, and counts its turns.
    impl Turns for AtomicUsize {
        fn try_turn(&self, _: Event) -> Option<Event> {
            self.fetch_add(1, Ordering::Relaxed);
            None
        }
    }

    #[test]
    fn nothing_overtakes_an_event_that_has_not_reached_the_member() {
        let ((mailbox, inbox), turns) = (open(), Arc::new(AtomicUsize::new(0)));
        inbox.offer(Arc::<AtomicUsize>::downgrade(&turns));
        mailbox.send(Event::Persisted(1)).unwrap();
        // The thread has taken it from the queue, and waits for the member.
        inbox.queue.try_recv().unwrap();
        mailbox.deliver(Event::Persisted(2)).unwrap();
        assert!(matches!(inbox.queue.try_recv(), Ok(Event::Persisted(2))));
        inbox.arrived(2);
        mailbox.deliver(Event::Persisted(3)).unwrap();
        assert_eq!((turns.load(Ordering::Relaxed), inbox.queue.try_iter().count()), (1, 0));
        drop((turns, inbox));
        assert!(mailbox.deliver(Event::Persisted(4)).is_err());
    }
}
