//! What waits for one connection's task. The member fills it while it holds the tree, and wakes the task when it holds it no
//! longer: a task that is woken for each reply would wait for the tree each time, and write each reply by itself. It never knows what
//! waits in it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// A queue that is filled at one time and told of at another. For one task only.
#[derive(Debug)]
pub(super) struct Outbox<T>(Mutex<Waiting<T>>);

#[derive(Debug)]
struct Waiting<T> {
    /// Most often there is one message, which needs no memory of its own.
    first: Option<T>,
    others: VecDeque<T>,
    task: Option<Waker>,
    is_closed: bool,
}

impl<T> Outbox<T> {
    pub(super) fn new() -> Self {
        Outbox(Mutex::new(Waiting { first: None, others: VecDeque::new(), task: None, is_closed: false }))
    }

    /// Adds something at the end. The task is told of it by [`Outbox::wake`].
    pub(super) fn push(&self, message: T) {
        let mut waiting = self.lock();
        match waiting.first {
            None => waiting.first = Some(message),
            Some(_) => waiting.others.push_back(message),
        }
    }

    /// Tells the task to look.
    pub(super) fn wake(&self) {
        let task = self.lock().task.take();
        if let Some(task) = task {
            task.wake();
        }
    }

    /// Tells the task that it is to end. What waits can still be taken.
    pub(super) fn close(&self) {
        self.lock().is_closed = true;
        self.wake();
    }

    /// Takes what has waited longest.
    pub(super) fn pop(&self) -> Option<T> {
        let mut waiting = self.lock();
        let next = waiting.others.pop_front();
        if next.is_none() {
            waiting.others = VecDeque::new();
        }
        std::mem::replace(&mut waiting.first, next)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lock().first.is_none()
    }

    /// Waits for something, and takes it. Dropping the future takes nothing.
    pub(super) async fn next(&self) -> T {
        loop {
            self.filled().await;
            if let Some(message) = self.pop() {
                return message;
            }
        }
    }

    /// Waits until there is something to take.
    pub(super) fn filled(&self) -> impl Future<Output = ()> {
        poll_fn(|context| self.poll(context, |waiting| waiting.first.is_some()))
    }

    /// Waits until it is closed.
    pub(super) fn closed(&self) -> impl Future<Output = ()> {
        poll_fn(|context| self.poll(context, |waiting| waiting.is_closed))
    }

    fn poll(&self, context: &Context<'_>, is_ready: impl FnOnce(&Waiting<T>) -> bool) -> Poll<()> {
        let mut waiting = self.lock();
        if is_ready(&waiting) {
            return Poll::Ready(());
        }
        if !waiting.task.as_ref().is_some_and(|task| task.will_wake(context.waker())) {
            waiting.task = Some(context.waker().clone());
        }
        Poll::Pending
    }

    fn lock(&self) -> MutexGuard<'_, Waiting<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::Wake;

    use super::*;

    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    fn poll<T>(future: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn what_was_pushed_is_found_in_its_order_once_the_task_is_woken() {
        let outbox = Outbox::new();
        let mut next = pin!(outbox.next());
        let woken = Arc::new(Woken(AtomicBool::new(false)));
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
    fn closing_wakes_the_task_and_leaves_what_waits() {
        let outbox = Outbox::new();
        outbox.push(1);
        let mut closed = pin!(outbox.closed());
        let woken = Arc::new(Woken(AtomicBool::new(false)));
        assert_eq!(closed.as_mut().poll(&mut Context::from_waker(&Arc::clone(&woken).into())), Poll::Pending);
        outbox.close();
        assert!(woken.0.load(Ordering::Relaxed));
        assert_eq!((poll(closed), outbox.pop()), (Poll::Ready(()), Some(1)));
    }

    #[test]
    fn what_was_long_once_takes_no_room_when_it_is_empty() {
        let outbox = Outbox::new();
        (0..10_000).for_each(|message| outbox.push(message));
        while outbox.pop().is_some() {}
        assert_eq!(outbox.lock().others.capacity(), 0);
    }

    #[test]
    fn a_wake_before_the_wait_is_not_lost() {
        let outbox = Outbox::new();
        outbox.wake();
        let mut next = pin!(outbox.next());
        assert_eq!(poll(next.as_mut()), Poll::Pending);
        outbox.push(7);
        outbox.wake();
        assert_eq!(poll(next), Poll::Ready(7));
    }
}
