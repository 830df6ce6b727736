//! The event loop's two input queues. Events from peers, the disk thread and admin commands take priority over client
//! events, regardless of the client backlog. Each queue is FIFO.

use std::collections::VecDeque;

use crate::server::mailbox::EventLoopInput;

/// The priority queue and the client queue of the event loop.
#[derive(Default)]
pub(crate) struct EventLoopInputQueues {
    priority: VecDeque<EventLoopInput>,
    clients: VecDeque<EventLoopInput>,
}

impl EventLoopInputQueues {
    pub(crate) fn is_empty(&self) -> bool {
        self.priority.is_empty() && self.clients.is_empty()
    }

    /// Pops the next peer, disk or admin event.
    pub(crate) fn pop_priority(&mut self) -> Option<EventLoopInput> {
        self.priority.pop_front()
    }

    /// Pops the next client event.
    pub(crate) fn pop_client(&mut self) -> Option<EventLoopInput> {
        self.clients.pop_front()
    }

    /// Returns the unprocessed part of a client event to the front of its queue.
    pub(crate) fn requeue_client(&mut self, event: EventLoopInput) {
        self.clients.push_front(event);
    }

    /// Appends an event to the queue for its kind.
    pub(crate) fn push(&mut self, event: EventLoopInput) {
        match event {
            EventLoopInput::Connect { .. } | EventLoopInput::Requests { .. } | EventLoopInput::Disconnected(_) => {
                self.clients.push_back(event);
            }
            _ => self.priority.push_back(event),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use EventLoopInput::{Disconnected, Persisted};

    #[test]
    fn priority_and_client_events_are_queued_separately_in_order() {
        let mut queues = EventLoopInputQueues::default();
        for event in [Disconnected(1), Persisted(7), Disconnected(2), Persisted(8)] {
            queues.push(event);
        }
        assert_matches!((queues.pop_priority(), queues.pop_priority()), (Some(Persisted(7)), Some(Persisted(8))));
        let Some(taken @ Disconnected(1)) = queues.pop_client() else { panic!("client events were reordered") };
        queues.requeue_client(taken);
        assert_matches!((queues.pop_client(), queues.pop_client()), (Some(Disconnected(1)), Some(Disconnected(2))));
        assert!(queues.pop_priority().is_none() && queues.is_empty());
    }
}
