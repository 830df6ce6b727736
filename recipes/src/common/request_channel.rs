//! An unbounded channel for requests whose callers wait until the request is answered or dropped.

use std::ops::{Deref, DerefMut};

use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

/// Creates a channel in which no request outlives the receiver.
pub(crate) fn request_channel<T>() -> (UnboundedSender<T>, DrainOnDropReceiver<T>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (sender, DrainOnDropReceiver(receiver))
}

/// A receiver whose drop also drops the requests that other threads are sending at that moment.
///
/// Tokio's `send` first counts a message and then queues it. If a plain receiver is dropped between these steps, the
/// message lives as long as any sender, so a reply channel inside it stays open.
#[derive(Debug)]
pub(crate) struct DrainOnDropReceiver<T>(UnboundedReceiver<T>);

impl<T> Deref for DrainOnDropReceiver<T> {
    type Target = UnboundedReceiver<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T> DerefMut for DrainOnDropReceiver<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<T> Drop for DrainOnDropReceiver<T> {
    fn drop(&mut self) {
        self.0.close();
        loop {
            match self.0.try_recv() {
                Ok(request) => drop(request),
                // Another thread is inside `send`. The wait is short, because an unbounded send never blocks.
                Err(TryRecvError::Empty) => std::thread::yield_now(),
                Err(TryRecvError::Disconnected) => break,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// Regression test: a request sent while the receiver was being dropped stayed in the channel, so its caller hung.
    /// The race cannot be forced, so this test may miss a regression. It cannot fail on correct code.
    #[test]
    fn concurrently_sent_request_does_not_outlive_the_receiver() {
        for _ in 0..100 {
            let (sender, mut receiver) = request_channel::<Arc<()>>();
            let request = Arc::new(());
            std::thread::scope(|scope| {
                scope.spawn(|| (0..1000).all(|_| sender.send(Arc::clone(&request)).is_ok()));
                while receiver.try_recv().is_err() {
                    std::thread::yield_now();
                }
                // Catch up first. Dropping a backlog would give the last send time to finish.
                while receiver.try_recv().is_ok() {}
                drop(receiver);
            });
            assert_eq!(Arc::strong_count(&request), 1);
        }
    }
}
