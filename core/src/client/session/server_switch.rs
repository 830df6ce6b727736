//! Voluntary server switches: from a read-only to a read-write server, and after a change of the host list.
//!
//! To avoid failing calls, the session stops sending requests and waits for the outstanding replies before it
//! disconnects. It waits for at most a third of the session timeout.

use std::time::Duration;

use super::request::{ApplicationWatchSink, CallResponder, TimeSinceSessionStart};
use super::{ClientSessionStateMachine, ClientSideConnectionPhase, SessionOutput};
use crate::wire::HostPort;

/// Bounds on the delay between `isro` probes. The delay doubles after each round of hosts.
const MIN_PROBE_DELAY: Duration = Duration::from_secs(1);
const MAX_PROBE_DELAY: Duration = Duration::from_mins(1);

/// State of the search for a read-write server while connected to a read-only one.
#[derive(Debug)]
pub(super) struct ReadWriteServerSearch {
    /// The host and the start time of the probe in progress.
    probing: Option<(HostPort, TimeSinceSessionStart)>,
    /// When the next probe starts, and replaces any probe in progress.
    next_probe_at: TimeSinceSessionStart,
    delay: Duration,
    /// Number of hosts probed since the delay was last doubled.
    probed: usize,
}

impl ReadWriteServerSearch {
    pub(super) fn begin(now: TimeSinceSessionStart) -> Self {
        ReadWriteServerSearch { probing: None, next_probe_at: now + MIN_PROBE_DELAY, delay: MIN_PROBE_DELAY, probed: 0 }
    }

    pub(super) fn next_timeout(&self) -> TimeSinceSessionStart {
        self.next_probe_at
    }
}

impl<T: CallResponder, W: ApplicationWatchSink> ClientSessionStateMachine<T, W> {
    /// Handles the result of the last [`SessionOutput::ProbeWritable`].
    pub(in crate::client) fn on_writable_probe(&mut self, now: TimeSinceSessionStart, is_writable: bool) {
        let Some(search) = &mut self.read_write_search else { return };
        let Some((host, began)) = search.probing.take() else { return };
        if is_writable {
            tracing::info!(session = format_args!("0x{:x}", self.id), %host, "switching to a read-write server");
            self.preferred = Some((host, now.saturating_sub(began)));
            self.read_write_search = None;
            self.begin_switch(now);
        } else {
            search.next_probe_at = search.next_probe_at.min(now + search.delay);
        }
    }

    /// Starts the next `isro` probe if it is due.
    pub(super) fn advance_search(&mut self, now: TimeSinceSessionStart) {
        let handshake_timeout = self.handshake_timeout();
        let Some(search) = self.read_write_search.as_mut().filter(|search| now >= search.next_probe_at) else {
            return;
        };
        search.probed += 1;
        if search.probed >= self.hosts.len() {
            search.probed = 0;
            search.delay = (search.delay * 2).min(MAX_PROBE_DELAY);
        }
        // A probe includes a DNS lookup and a TCP connect, so it can take longer than a handshake. A late answer is
        // accepted until the next probe starts.
        search.next_probe_at = now + handshake_timeout + search.delay;
        let host = self.hosts.advance();
        search.probing = Some((host.clone(), now));
        self.outputs.push_back(SessionOutput::ProbeWritable(host));
    }

    /// Replaces the host list, and switches servers if rebalancing requires it.
    pub(super) fn set_hosts(&mut self, now: TimeSinceSessionStart, hosts: Vec<HostPort>) {
        if self.is_ended() || self.closing.is_some() || self.hosts.is_same_as(&hosts) {
            return;
        }
        // Neither a pending switch nor the probe in progress may lead to a host that has been removed.
        self.preferred = self.preferred.take().filter(|(host, _)| hosts.contains(host));
        if let Some(search) = &mut self.read_write_search
            && search.probing.as_ref().is_some_and(|(host, _)| !hosts.contains(host))
        {
            *search = ReadWriteServerSearch::begin(now);
        }
        let current =
            self.host.as_ref().filter(|_| !matches!(self.connection_state, ClientSideConnectionPhase::Waiting { .. }));
        let moves = self.hosts.replace(hosts, current);
        self.outputs.push_back(SessionOutput::Failures(self.hosts.failures()));
        tracing::info!(session = format_args!("0x{:x}", self.id), hosts = self.hosts.len(), moves, "host list updated");
        self.attempts = 0;
        self.outputs.push_back(SessionOutput::CancelSpareAttempts);
        match self.connection_state {
            ClientSideConnectionPhase::Up { .. } if moves => self.begin_switch(now),
            ClientSideConnectionPhase::Handshake { .. } | ClientSideConnectionPhase::Login { .. } if moves => {
                self.drop_connection(now, "switching servers after a host list update");
            }
            ClientSideConnectionPhase::Connecting { .. } => self.drop_connection(now, "the host list was updated"),
            // Cancel any attempts to hosts of the old list that are still in progress.
            ClientSideConnectionPhase::Waiting { .. } => self.outputs.push_back(SessionOutput::Disconnect),
            _ => {}
        }
    }

    /// Replaces the current connection immediately, unless it is one of the session's first `connections` connections.
    pub(super) fn reconnect_if_newer(&mut self, now: TimeSinceSessionStart, connections: u64) {
        let is_newer = match self.connection_state {
            ClientSideConnectionPhase::Handshake { .. } | ClientSideConnectionPhase::Login { .. } => true,
            ClientSideConnectionPhase::Up { .. } => self.connections > connections,
            _ => false,
        };
        if is_newer && self.closing.is_none() {
            self.attempts = 0;
            self.drop_connection(now, "reconnecting to revalidate the session");
        }
    }

    /// Stops sending requests and disconnects once all replies have arrived, or after a third of the session timeout.
    fn begin_switch(&mut self, now: TimeSinceSessionStart) {
        if self.closing.is_none() {
            self.switch_deadline = Some(now + self.timeout / 3);
            self.switch_if_drained(now);
        }
    }

    /// Completes a pending server switch if no request is outstanding or its deadline has passed.
    pub(super) fn switch_if_drained(&mut self, now: TimeSinceSessionStart) {
        if let Some(deadline) = self.switch_deadline
            && self.is_up()
            && (now >= deadline || self.pending.outstanding() == 0)
        {
            self.attempts = 0;
            self.drop_connection(now, "switching to another server");
        }
    }
}
