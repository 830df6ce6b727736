//! Fault injection for clients and their connections. Faults of members are in [`crate::sim::nemesis`].

use std::collections::BTreeMap;

/// The fault to inject for one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimRequestFault {
    /// No fault: the request and its reply are delivered.
    Delivered,
    /// The connection closes before the request arrives.
    RequestLost,
    /// The request arrives, but the connection closes before the reply.
    ReplyLost,
}

/// The fault schedule for all clients of a run.
#[derive(Debug)]
pub struct SimClientFaultSchedule {
    rng: fastrand::Rng,
    clients: usize,
    /// The clients that are partitioned from all members, each with the time at which its partition heals.
    partitioned: BTreeMap<usize, u64>,
    next_ms: u64,
    is_stopped: bool,
    /// The number of requests and replies lost so far.
    pub lost_messages: usize,
}

impl SimClientFaultSchedule {
    /// Creates the schedule for the given number of clients.
    pub fn new(seed: u64, clients: usize) -> Self {
        let rng = fastrand::Rng::with_seed(seed ^ 0x7_0B1E);
        Self { rng, clients, partitioned: BTreeMap::new(), next_ms: 500, is_stopped: false, lost_messages: 0 }
    }

    /// Starts and heals the partitions that are due at `now_ms`. Some partitions outlast the session timeout.
    pub fn advance(&mut self, now_ms: u64) {
        self.partitioned.retain(|_, until| *until > now_ms);
        while !self.is_stopped && self.next_ms <= now_ms {
            self.next_ms += self.rng.u64(200..1_500);
            let (client, time) = (self.rng.usize(..self.clients), [50, 400, 1_500, 4_000][self.rng.usize(..4)]);
            self.partitioned.insert(client, now_ms + time);
        }
    }

    /// Stops injecting faults and heals all partitions.
    pub fn stop(&mut self) {
        self.is_stopped = true;
        self.partitioned.clear();
    }

    /// Returns the time at which the next partition starts or heals.
    pub fn next_ms(&self) -> Option<u64> {
        let heals = self.partitioned.values().copied().min();
        heals.into_iter().chain((!self.is_stopped).then_some(self.next_ms)).min()
    }

    /// Returns whether the client is partitioned from all members.
    pub fn is_partitioned(&self, client: usize) -> bool {
        self.partitioned.contains_key(&client)
    }

    /// Randomly chooses the fault for the next request.
    pub fn next_request_fault(&mut self) -> SimRequestFault {
        let fault = match self.rng.u8(..100) {
            _ if self.is_stopped => SimRequestFault::Delivered,
            0..2 => SimRequestFault::RequestLost,
            2..5 => SimRequestFault::ReplyLost,
            _ => SimRequestFault::Delivered,
        };
        self.lost_messages += usize::from(fault != SimRequestFault::Delivered);
        fault
    }
}
