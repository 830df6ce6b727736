//! The outgoing message queue of one connection task.
//!
//! The event loop pushes while it holds the tree lock, and wakes the task after releasing the lock. Waking per message
//! would make the task contend for that lock and write each reply separately.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use crate::nonpoison::Mutex;

/// A single-consumer queue in which pushing and waking the consumer are separate steps.
#[derive(Debug)]
pub(crate) struct ConnectionOutbox<T>(Mutex<ConnectionOutboxState<T>>);

#[derive(Debug)]
struct ConnectionOutboxState<T> {
    /// The head of the queue, stored inline so that the common single-message case does not allocate.
    first: Option<T>,
    others: VecDeque<T>,
    task: Option<Waker>,
    is_closed: bool,
}

impl<T> ConnectionOutbox<T> {
    pub(crate) fn new() -> Self {
        ConnectionOutbox(Mutex::new(ConnectionOutboxState {
            first: None,
            others: VecDeque::new(),
            task: None,
            is_closed: false,
        }))
    }

    /// Appends a message without waking the consumer. Call [`ConnectionOutbox::wake`] afterwards.
    pub(crate) fn push(&self, message: T) {
        let mut state = self.0.lock();
        match state.first {
            None => state.first = Some(message),
            Some(_) => state.others.push_back(message),
        }
    }

    /// Wakes the consumer task.
    pub(crate) fn wake(&self) {
        let task = self.0.lock().task.take();
        if let Some(task) = task {
            task.wake();
        }
    }

    /// Signals the consumer to exit. Queued messages can still be popped.
    pub(crate) fn close(&self) {
        self.0.lock().is_closed = true;
        self.wake();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.lock().is_closed
    }

    /// Removes and returns the oldest message.
    pub(crate) fn pop(&self) -> Option<T> {
        let mut state = self.0.lock();
        let next = state.others.pop_front();
        if next.is_none() {
            state.others = VecDeque::new();
        }
        std::mem::replace(&mut state.first, next)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().first.is_none()
    }

    /// Returns the sum of `count` over the queued messages.
    pub(crate) fn sum(&self, count: impl Fn(&T) -> usize) -> usize {
        let state = self.0.lock();
        state.first.iter().chain(&state.others).map(count).sum()
    }

    /// Waits for the next message and removes it. Cancel safe.
    pub(crate) async fn next(&self) -> T {
        loop {
            self.non_empty().await;
            if let Some(message) = self.pop() {
                return message;
            }
        }
    }

    /// Waits until the queue is not empty.
    pub(crate) fn non_empty(&self) -> impl Future<Output = ()> {
        poll_fn(|context| self.poll(context, |state| state.first.is_some()))
    }

    /// Waits until the queue is closed.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> {
        poll_fn(|context| self.poll(context, |state| state.is_closed))
    }

    fn poll(&self, context: &Context<'_>, is_ready: impl FnOnce(&ConnectionOutboxState<T>) -> bool) -> Poll<()> {
        let mut state = self.0.lock();
        if is_ready(&state) {
            return Poll::Ready(());
        }
        if !state.task.as_ref().is_some_and(|task| task.will_wake(context.waker())) {
            state.task = Some(context.waker().clone());
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::Wake;

    use super::*;

    struct WakeFlag(AtomicBool);

    impl Wake for WakeFlag {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn messages_arrive_in_order_after_wake() {
        let outbox = ConnectionOutbox::new();
        let mut next = pin!(outbox.next());
        let woken = Arc::new(WakeFlag(AtomicBool::new(false)));
        assert_eq!(next.as_mut().poll(&mut Context::from_waker(&Arc::clone(&woken).into())), Poll::Pending);
        outbox.push(1);
        outbox.push(2);
        assert!(!woken.0.load(Ordering::Relaxed));
        outbox.wake();
        assert!(woken.0.load(Ordering::Relaxed));
        assert_eq!(poll(next), Poll::Ready(1));
        assert_eq!((outbox.pop(), outbox.pop(), outbox.is_empty()), (Some(2), None, true));
    }

    #[test]
    fn close_wakes_the_task_and_keeps_queued_messages() {
        let outbox = ConnectionOutbox::new();
        outbox.push(1);
        let mut closed = pin!(outbox.closed());
        let woken = Arc::new(WakeFlag(AtomicBool::new(false)));
        assert_eq!(closed.as_mut().poll(&mut Context::from_waker(&Arc::clone(&woken).into())), Poll::Pending);
        outbox.close();
        assert!(woken.0.load(Ordering::Relaxed));
        assert_eq!((poll(closed), outbox.pop()), (Poll::Ready(()), Some(1)));
    }

    #[test]
    fn drained_queue_releases_its_memory() {
        let outbox = ConnectionOutbox::new();
        (0..10_000).for_each(|message| outbox.push(message));
        while outbox.pop().is_some() {}
        assert_eq!(outbox.0.lock().others.capacity(), 0);
    }

    #[test]
    fn a_wake_before_the_wait_is_not_lost() {
        let outbox = ConnectionOutbox::new();
        outbox.push(7);
        outbox.wake();
        assert_eq!(poll(pin!(outbox.next())), Poll::Ready(7));
        outbox.wake();
        assert_eq!(poll(pin!(outbox.next())), Poll::Pending);
    }
}
