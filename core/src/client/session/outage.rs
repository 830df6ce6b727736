//! Outage handling: probing hosts for the cause, scheduling warnings, and reporting session expiry.

use std::time::Duration;

use super::request::{ApplicationWatchSink, CallResponder, TimeSinceSessionStart};
use super::warning_schedule::LongWaitWarningSchedule;
use super::{ClientSessionStateMachine, SessionOutput};
use crate::client::net::probe::SrvrServingState;
use crate::client::{ConnectFailure, SessionState};
use crate::wire::HostPort;

/// Time into an outage after which hosts that close the connection are probed with `srvr`. Most leader elections finish
/// sooner. Half the session timeout is used if that is shorter.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// State of a period during which the session is not connected to any server.
#[derive(Debug)]
pub(super) struct ConnectionOutageState {
    began: TimeSinceSessionStart,
    /// The part of the session timeout that remained when the outage was noticed.
    pub(super) time_left: Duration,
    warnings: LongWaitWarningSchedule,
    /// When the next round of `srvr` probes starts.
    probe_at: TimeSinceSessionStart,
    /// Hosts left to probe. The probe of the last one is in progress.
    to_probe: Vec<HostPort>,
}

impl ConnectionOutageState {
    /// Creates the state for an outage that started at `began` and is noticed at `now`.
    pub(super) fn since(began: TimeSinceSessionStart, now: TimeSinceSessionStart, timeout: Duration) -> Self {
        let probe_at = began + PROBE_AFTER.min(timeout / 2);
        let time_left = (began + timeout).saturating_sub(now);
        ConnectionOutageState {
            began,
            time_left,
            warnings: LongWaitWarningSchedule::new(timeout),
            probe_at,
            to_probe: Vec::new(),
        }
    }

    pub(super) fn began(&self) -> TimeSinceSessionStart {
        self.began
    }

    pub(super) fn next_timeout(&self) -> TimeSinceSessionStart {
        (self.began + self.warnings.next()).min(self.probe_at)
    }
}

impl<T: CallResponder, W: ApplicationWatchSink> ClientSessionStateMachine<T, W> {
    /// Starts `srvr` probes and emits an outage warning, if either is due.
    pub(super) fn check_outage(&mut self, now: TimeSinceSessionStart) {
        let Some(outage) = &mut self.outage else { return };
        let waited = now.saturating_sub(outage.began);
        if now >= outage.probe_at {
            outage.to_probe = self.hosts.closed_by_server();
            self.outputs.extend(outage.to_probe.last().cloned().map(SessionOutput::ProbeState));
            // Probe again between the next warning and the one after it.
            outage.probe_at = outage.began + outage.warnings.next().max(waited) * 3 / 2;
            if outage.to_probe.is_empty() {
                // No host closed its latest handshake, so there is none to probe. Check again soon: a server may still
                // be restarting, or no attempt has finished yet, because the outage counts from the last data received.
                outage.probe_at = outage.probe_at.min(now + PROBE_AFTER);
            }
        }
        if outage.warnings.take_due(waited) {
            self.outputs.push_back(SessionOutput::OutageWarning(waited));
        }
    }

    /// Handles the result of the last [`SessionOutput::ProbeState`].
    pub(in crate::client) fn on_state_probe(&mut self, state: Option<SrvrServingState>) {
        let Some(outage) = &mut self.outage else { return };
        let Some(host) = outage.to_probe.pop() else { return };
        let next = outage.to_probe.last().cloned();
        let failure = match state {
            Some(SrvrServingState::NotServing) => ConnectFailure::NoQuorum,
            Some(SrvrServingState::Serving(zxid)) if zxid < self.newest_zxid_seen() => ConnectFailure::Behind(zxid),
            // The cause is unknown. The server may have regained its quorum in the meantime.
            _ => ConnectFailure::Closed,
        };
        self.hosts.set_failure(&host, failure);
        self.outputs.push_back(SessionOutput::Failures(self.hosts.failures()));
        self.outputs.extend(next.map(SessionOutput::ProbeState));
    }

    /// Ends the outage and clears the recorded host failures.
    pub(super) fn end_outage(&mut self, now: TimeSinceSessionStart) {
        if let Some(outage) = self.outage.take().filter(|outage| outage.warnings.has_warned()) {
            self.outputs.push_back(SessionOutput::OutageEnded(now.saturating_sub(outage.began)));
        }
        if self.hosts.failure().is_some() {
            self.hosts.clear_failures();
            self.outputs.push_back(SessionOutput::Failures(Vec::new()));
        }
    }

    /// Ends the session after a server reported it as expired.
    pub(super) fn expire(&mut self, now: TimeSinceSessionStart) {
        let left = self.valid_until.and_then(|until| until.checked_sub(now)).filter(|left| !left.is_zero());
        self.expired_early = left.is_some();
        let session = format!("0x{:x}", self.id);
        if let Some(left) = left {
            tracing::warn!(
                session,
                left_s = left.as_secs_f64(),
                "the session ended before its timeout, and its ephemeral znodes and watches are gone: the servers \
                 lost their data, a different ensemble runs at their address, or an operator or another client \
                 closed the session"
            );
        } else {
            tracing::warn!(session, "the session has expired, and its ephemeral znodes and watches are gone");
        }
        self.finish(SessionState::Expired, true);
    }
}
