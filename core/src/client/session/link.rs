//! The session's connections: which host next, the handshake, what a lost connection and the end of the session mean.

use std::io;
use std::time::Duration;

use bytes::Bytes;

use crate::wire::proto::{ConnectRequest, ConnectResponse, PASSWORD_LENGTH};
use crate::wire::{HostPort, frame};

use super::closing::close_request;
use super::moving::Search;
use super::unserved::Unserved;
use super::{DELAY_MAX, DELAY_MIN, Link, Output, Session, Unanswered, backoff};
use crate::client::error::Cause;
use crate::client::event::EventKind;
use crate::client::login::Proof;
use crate::client::request::{Special, Ticket, Time, Watcher};
use crate::client::rewatch;
use crate::client::watch_table::Outcome;
use crate::client::{ConnectFailure, State};

/// In this time connections to all hosts are begun while none of them answers, each with the same head start before the next one.
const ROUND: Duration = Duration::from_millis(750);
const HEAD_START_MIN: Duration = Duration::from_millis(100);

/// Bounds of the time that an open connection gets to answer the handshake.
const HANDSHAKE_MIN: Duration = Duration::from_millis(500);
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// What it gets at first where there are others to turn to. It doubles when all have been silent: an ensemble that has too much to do answers
/// late, and would else be given up for ever. Each new session costs the servers a write, and so they get more time for one.
const HANDSHAKE_FIRST: Duration = Duration::from_secs(3);
/// What all hosts that hang may take together at first, as long as they are a minority, before a known session is at one that does not.
const HANGING: Duration = Duration::from_millis(800);

impl<T: Ticket, W: Watcher> Session<T, W> {
    /// A connection to this host is open, the first of those that were asked for: says hello, and will log in by `proof`.
    pub(in crate::client) fn opened(&mut self, now: Time, host: HostPort, proof: Option<Box<dyn Proof>>) {
        if !matches!(self.link, Link::Waiting { .. } | Link::Connecting { .. }) {
            return;
        }
        self.host = Some(host);
        self.proof = proof;
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.last_zxid,
            timeout_ms: i32::try_from(self.requested_timeout.as_millis()).unwrap_or(i32::MAX),
            session_id: if self.global { self.id } else { 0 },
            password: Some(Bytes::copy_from_slice(if self.global { &self.password } else { &[0; PASSWORD_LENGTH] })),
            read_only: Some(self.read_only),
        };
        self.control.extend_from_slice(&frame::of(&request));
        self.link = Link::Handshake { deadline: now + self.patience(), sent_at: now };
    }

    /// The connection to this host could not be opened.
    pub(in crate::client) fn unopened(&mut self, now: Time, host: &HostPort, why: &io::Error) {
        self.note_of(host, ConnectFailure::of_opening(why));
        // Of a host that has had its head start, nobody waits for the failure.
        if matches!(self.link, Link::Connecting { .. }) && self.host.as_ref() == Some(host) {
            self.lose_with(now, &why.to_string(), false);
        }
    }

    /// The connection is closed.
    pub(in crate::client) fn lost(&mut self, now: Time, why: &io::Error) {
        match self.link {
            Link::Waiting { .. } | Link::Connecting { .. } | Link::Ended => return,
            Link::Handshake { .. } | Link::Login { .. } => self.note(ConnectFailure::of_handshake(why)),
            Link::Up { .. } => {}
        }
        self.lose_with(now, &why.to_string(), false);
    }

    /// Remembers why the present host gave no session.
    pub(super) fn note(&mut self, failure: ConnectFailure) {
        if let Some(host) = self.host.clone() {
            self.note_of(&host, failure);
        }
    }

    pub(super) fn note_of(&mut self, host: &HostPort, failure: ConnectFailure) {
        self.hosts.note(host, failure);
        self.outputs.push_back(Output::Failures(self.hosts.failures()));
    }

    /// The host has had its head start. Its connection may still be opened, beside that of the next one.
    pub(super) fn turn_to_the_next(&mut self, now: Time) {
        self.note(ConnectFailure::TimedOut);
        self.lose_with(now, "no connection yet", false);
    }

    /// Gives the connection up.
    pub(super) fn lose(&mut self, now: Time, why: &str) {
        self.lose_with(now, why, true);
    }

    fn lose_with(&mut self, now: Time, why: &str, disconnect: bool) {
        tracing::debug!(session = format_args!("0x{:x}", self.id), zxid = %self.last_zxid, why, "connection lost");
        if disconnect {
            self.outputs.push_back(Output::Disconnect);
        }
        self.control.clear();
        self.unanswered = Unanswered::default();
        self.search = None;
        self.moving = None;
        if self.state.is_connected() {
            self.show(State::Suspended);
        }
        if self.is_up() && self.closing.is_some() {
            // A closing session gets one more round to say so, even if the server never answered anything.
            self.attempts = 0;
        }
        if let Link::Up { last_heard, .. } = self.link {
            self.unserved = Some(Unserved::since(last_heard, self.timeout));
        }
        // Not up any more, so that nothing below asks the lost server for anything.
        self.link = Link::Waiting { until: now };
        self.fail_outstanding(&Cause::ConnectionLoss { may_have_applied: false, why: Some(why.into()) });
        self.watches.disarm();
        if self.closing.is_some() && !self.is_worth_closing() {
            return self.finish(State::Closed, false);
        }
        if self.attempts < self.hosts.len() {
            self.connect_next(now);
        } else {
            if self.closing.is_some() {
                self.close_behind_their_backs();
            }
            self.attempts = 0;
            // Hosts that hang have taken their time already: the next round does not wait for it once more.
            let due = self.round_began + self.backoff.next().unwrap_or(DELAY_MAX);
            self.link = Link::Waiting { until: due.max(now + DELAY_MIN) };
        }
    }

    /// Turns to the next host.
    pub(super) fn connect_next(&mut self, now: Time) {
        if self.attempts == 0 {
            self.round_began = now;
        }
        self.attempts += 1;
        let host = self.preferred.take().unwrap_or_else(|| self.hosts.advance());
        self.host = Some(host.clone());
        tracing::debug!(session = format_args!("0x{:x}", self.id), %host, attempt = self.attempts, "connecting");
        let head_start = (ROUND / self.hosts.count()).max(HEAD_START_MIN);
        self.link = Link::Connecting { until: now + head_start };
        self.outputs.push_back(Output::Connect(host));
    }

    /// How long a host may take to answer, once there is a connection.
    pub(super) fn patience(&self) -> Duration {
        let hosts = self.hosts.count();
        if hosts == 1 {
            return self.timeout.clamp(HANDSHAKE_MIN, HANDSHAKE_MAX);
        }
        // Of the session timeout, a third is left when a lost server is given up: the next one must not take it all.
        let most = (self.timeout / hosts.max(3)).clamp(HANDSHAKE_MIN, HANDSHAKE_MAX);
        let is_known = self.id != 0 && self.global;
        let first = if is_known { HANGING / (hosts.saturating_sub(1) / 2).max(1) } else { HANDSHAKE_FIRST };
        most.min(first * 2_u32.pow((self.silences / hosts).min(6)))
    }

    /// The server has answered the handshake.
    pub(super) fn shake_hands(&mut self, now: Time, sent_at: Time, response: &ConnectResponse) {
        // Whoever asks for a session and is given another one has lost it, and all that it kept.
        let is_another = self.global && response.session_id != self.id;
        if response.timeout_ms <= 0 || is_another {
            if self.closing.is_some() {
                // There is nothing left to close.
                return self.finish(State::Closed, true);
            }
            return self.expire(now);
        }
        let read_only = response.read_only == Some(true);
        self.id = response.session_id;
        self.password =
            response.password.as_deref().and_then(|password| password.try_into().ok()).unwrap_or([0; PASSWORD_LENGTH]);
        self.global |= !read_only;
        let timeout = Duration::from_millis(response.timeout_ms.unsigned_abs().into());
        if timeout != self.timeout {
            self.timeout = timeout;
            self.backoff = backoff(self.seed, timeout);
        }
        self.log_in(now, sent_at, read_only);
    }

    /// The server serves the session, which it was asked for then.
    pub(super) fn arrive(&mut self, now: Time, sent_at: Time, read_only: bool) {
        let again = self.connections > 0;
        self.link = Link::Up { last_sent: now, last_heard: now };
        self.connections += 1;
        self.served(now);
        self.search = (read_only && self.closing.is_none()).then(|| Search::begin(now));
        self.show(if read_only { State::ConnectedReadOnly } else { State::Connected });
        if self.is_vouched_for() {
            self.kept_until = Some(sent_at + self.timeout);
        }
        self.restore(now);
        if again {
            for (path, watcher) in self.watches.persistent() {
                self.tell(watcher, EventKind::Resynced, &path);
            }
        }
    }

    /// Whether the server that answers can know that the session is kept. One that only reads does not hear that the others have expired it.
    pub(super) fn is_vouched_for(&self) -> bool {
        !self.global || self.state != State::ConnectedReadOnly
    }

    /// Gives a new connection what the last one had: identities first, since watches may need them, then watches.
    fn restore(&mut self, now: Time) {
        for (index, auth) in self.auths.iter().enumerate() {
            self.control.extend_from_slice(&auth.frame);
            self.unanswered.auths.push_back((now, index));
        }
        let lists = self.watches.rearm();
        for frame in rewatch::frames(lists, self.last_zxid) {
            self.control.extend_from_slice(&frame);
            self.unanswered.rewatches.push_back(now);
        }
    }

    /// A server answers requests, and has set all watches again: the next failure begins a new round, without delay.
    pub(super) fn proven(&mut self) {
        if self.attempts > 0 {
            self.attempts = 0;
            self.silences = 0;
            self.backoff = backoff(self.seed, self.timeout);
        }
    }

    /// Answers every request whose reply will not come. What became of a write is unknown, whatever the cause.
    pub(super) fn fail_outstanding(&mut self, reads: &Cause) {
        let why = match reads {
            Cause::ConnectionLoss { why, .. } => why.clone(),
            _ => None,
        };
        for lost in self.pending.lose() {
            if let Some(watch) = lost.watch {
                // Not up: there is nothing to remove from a server.
                self.watches.settle(watch, Outcome::NotSet);
            }
            if lost.special == Some(Special::Close) && !self.is_ended() {
                self.pending.enqueue(close_request());
            }
            let unknown = || Cause::ConnectionLoss { may_have_applied: true, why: why.clone() };
            let cause = if lost.write { unknown() } else { reads.clone() };
            self.complete(lost.ticket, Err(cause));
        }
    }
}
