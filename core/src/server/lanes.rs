//! What waits for the member, in two lanes: what comes from other members, from the disk and from the operator, and what clients want. The
//! first is taken before the second, however much there is of that. Within a lane the order stays.

use std::collections::VecDeque;

use super::event::Event;

/// The two lanes.
#[derive(Default)]
pub(super) struct Lanes {
    first: VecDeque<Event>,
    clients: VecDeque<Event>,
}

impl Lanes {
    pub(super) fn is_empty(&self) -> bool {
        self.first.is_empty() && self.clients.is_empty()
    }

    /// The next thing that others wait for.
    pub(super) fn first(&mut self) -> Option<Event> {
        self.first.pop_front()
    }

    /// The next thing that a client wants.
    pub(super) fn client(&mut self) -> Option<Event> {
        self.clients.pop_front()
    }

    /// Puts back what is left of the event that was taken last.
    pub(super) fn put_back(&mut self, event: Event) {
        self.clients.push_front(event);
    }

    /// Puts an event at the end of its lane.
    pub(super) fn put(&mut self, event: Event) {
        match event {
            Event::Connect { .. } | Event::Requests { .. } | Event::Disconnected(_) => self.clients.push_back(event),
            _ => self.first.push_back(event),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_overtakes_clients_and_nobody_overtakes_his_like() {
        let mut lanes = Lanes::default();
        for event in [Event::Disconnected(1), Event::Persisted(7), Event::Disconnected(2), Event::Persisted(8)] {
            lanes.put(event);
        }
        assert!(matches!((lanes.first(), lanes.first()), (Some(Event::Persisted(7)), Some(Event::Persisted(8)))));
        let Some(taken @ Event::Disconnected(1)) = lanes.client() else { panic!("the clients' order has changed") };
        lanes.put_back(taken);
        assert!(matches!(lanes.client(), Some(Event::Disconnected(1))));
        assert!(matches!(lanes.client(), Some(Event::Disconnected(2))) && lanes.first().is_none());
        assert!(lanes.is_empty());
    }
}
