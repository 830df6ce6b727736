//! Test harness that drives a session with a manual clock and a scripted server.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::super::{ClientSessionStateMachine, ClientSideConnectionPhase, SessionConfig, SessionOutput};
use crate::client::error::ClientErrorCause;
use crate::client::event::{WatchedEvent, WatchedEventKind};
use crate::client::net::hosts::HostList;
use crate::client::net::login::ClientSaslExchange;
use crate::client::net::probe::SrvrServingState;
use crate::client::session::request::{
    ApplicationWatchSink, CallResponder, ClientControlRequestKind, EmptyRecord, RawCallResult, SessionCommand,
    TimeSinceSessionStart, UnsentRequest, WatchId, WatchKind, WatchRegistration,
};
use crate::client::{HostConnectFailure, SessionCredentials, SessionState};
use crate::wire::jute::{Decode, Encode, JuteReader};
use crate::wire::proto::{ConnectRequest, ConnectResponse, ReplyHeader, RequestHeader, WatcherEvent, xid};
use crate::wire::{HostPort, OpCode, Zxid, frame};

pub(super) const TIMEOUT: Duration = Duration::from_secs(9);
pub(super) const ID: i64 = 0x10;
/// The credentials of the session [`ID`], for a client that resumes it.
pub(super) const RESUMED: SessionCredentials = SessionCredentials { id: ID, password: [3; 16], last_zxid: Zxid(4) };

/// A test call that stores its result.
#[derive(Debug, Clone, Default)]
pub(super) struct RecordingCallResponder {
    result: Rc<RefCell<Option<RawCallResult>>>,
    abandoned: Rc<Cell<bool>>,
}

impl RecordingCallResponder {
    pub(super) fn abandon(&self) {
        self.abandoned.set(true);
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.result.borrow().is_none()
    }

    pub(super) fn is_ok(&self) -> bool {
        matches!(*self.result.borrow(), Some(Ok(_)))
    }

    pub(super) fn cause(&self) -> ClientErrorCause {
        self.result.borrow().clone().unwrap().unwrap_err()
    }

    pub(super) fn is_connection_loss(&self) -> bool {
        matches!(self.cause(), ClientErrorCause::ConnectionLoss { may_have_applied: false, .. })
    }

    pub(super) fn is_outcome_unknown(&self) -> bool {
        matches!(self.cause(), ClientErrorCause::ConnectionLoss { may_have_applied: true, .. })
    }
}

impl CallResponder for RecordingCallResponder {
    fn is_abandoned(&self) -> bool {
        self.abandoned.get()
    }

    fn complete(self, result: RawCallResult) {
        assert!(self.result.replace(Some(result)).is_none(), "completed twice");
    }
}

/// A test watch that stores its events.
#[derive(Debug, Clone, Default)]
pub(super) struct RecordingWatchSink {
    events: Rc<RefCell<Vec<WatchedEvent>>>,
    abandoned: Rc<Cell<bool>>,
}

impl RecordingWatchSink {
    pub(super) fn abandon(&self) {
        self.abandoned.set(true);
    }

    /// Takes the kinds of the events received so far.
    pub(super) fn take(&self) -> Vec<WatchedEventKind> {
        self.events.take().into_iter().map(|event| event.kind).collect()
    }
}

impl ApplicationWatchSink for RecordingWatchSink {
    fn is_abandoned(&self) -> bool {
        self.abandoned.get()
    }

    fn notify(&self, event: WatchedEvent) {
        self.events.borrow_mut().push(event);
    }
}

/// A request as decoded by the server.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct HarnessDecodedRequest {
    pub(super) xid: i32,
    pub(super) op: OpCode,
    pub(super) record: Bytes,
}

pub(super) struct ClientSessionHarness {
    pub(super) session: ClientSessionStateMachine<RecordingCallResponder, RecordingWatchSink>,
    pub(super) now: TimeSinceSessionStart,
    /// Creates the SASL exchange for each connection.
    pub(super) new_sasl_exchange: fn() -> Option<Box<dyn ClientSaslExchange>>,
    /// State changes, connects, disconnects and `isro` probes since the log was last taken.
    log: Vec<String>,
    /// Outage warnings, recoveries and `srvr` probes.
    pub(super) outage_log: Vec<String>,
    /// The most recently published host failures.
    pub(super) failures: Vec<HostConnectFailure>,
    serial: u64,
}

impl ClientSessionHarness {
    pub(super) fn new(hosts: u16) -> Self {
        Self::with(hosts, |_| {})
    }

    pub(super) fn with(hosts: u16, change: impl FnOnce(&mut SessionConfig)) -> Self {
        let hosts = (1..=hosts).map(|port| HostPort { host: "h".into(), port }).collect();
        let mut config = SessionConfig {
            last_zxid: Zxid::ZERO,
            delay: Duration::ZERO,
            hosts: HostList::new(hosts, 1),
            session_timeout: TIMEOUT,
            read_only: false,
            max_request_bytes: usize::MAX,
            resume: None,
            auths: Vec::new(),
            seed: 1,
        };
        change(&mut config);
        let mut harness = ClientSessionHarness {
            session: ClientSessionStateMachine::new(config, TimeSinceSessionStart::ZERO),
            now: TimeSinceSessionStart::ZERO,
            new_sasl_exchange: || None,
            log: Vec::new(),
            outage_log: Vec::new(),
            failures: Vec::new(),
            serial: 0,
        };
        harness.drain_outputs();
        harness
    }

    /// Returns a harness whose client has `digest` credentials.
    pub(super) fn with_credentials(hosts: u16) -> Self {
        Self::with(hosts, |config| config.auths = vec![("digest".into(), "bob:secret".into())])
    }

    /// Returns a harness whose client resumes `session`.
    pub(super) fn resuming(hosts: u16, session: SessionCredentials) -> Self {
        Self::with(hosts, |config| config.resume = Some(session))
    }

    /// Returns a harness whose session is connected.
    pub(super) fn connected(hosts: u16) -> Self {
        let mut harness = Self::new(hosts);
        harness.accept();
        harness.log.clear();
        harness
    }

    fn drain_outputs(&mut self) {
        while let Some(output) = self.session.poll_output() {
            match output {
                SessionOutput::Connect(host) => self.log.push(format!("connect {}", host.port)),
                SessionOutput::Disconnect => self.log.push("disconnect".into()),
                SessionOutput::CancelSpareAttempts => {}
                SessionOutput::ProbeWritable(host) => self.log.push(format!("ask {}", host.port)),
                SessionOutput::ProbeState(host) => self.outage_log.push(format!("probe {}", host.port)),
                SessionOutput::Failures(failures) => self.failures = failures,
                SessionOutput::OutageWarning(waited) => {
                    self.outage_log.push(format!("outage {:.1}", waited.as_secs_f64()));
                }
                SessionOutput::OutageEnded(waited) => {
                    self.outage_log.push(format!("recovered {:.1}", waited.as_secs_f64()));
                }
                SessionOutput::State(state) => self.log.push(format!("{state:?}")),
                SessionOutput::Complete(responder, result) => responder.complete(result),
                SessionOutput::Notify(watcher, event) => watcher.notify(event),
            }
        }
    }

    pub(super) fn log(&mut self) -> Vec<String> {
        std::mem::take(&mut self.log)
    }

    /// Takes the log and returns the number of connection attempts in it.
    pub(super) fn connects(&mut self) -> usize {
        self.log().iter().filter(|line| line.starts_with("connect")).count()
    }

    /// Advances the clock by `time`, firing each timeout at its deadline.
    pub(super) fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.session.poll_timeout().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.session.handle_timeout(self.now);
            self.drain_outputs();
        }
        self.now = end;
    }

    /// Advances the clock until the next connection attempt, and returns the elapsed time.
    pub(super) fn advance_until_connecting(&mut self) -> Duration {
        let began = self.now;
        while self.connects() == 0 {
            let due = self.session.poll_timeout().unwrap();
            self.advance(due.saturating_sub(self.now));
        }
        self.now - began
    }

    pub(super) fn fail_connection(&mut self) {
        self.fail_connection_with(io::ErrorKind::ConnectionReset);
    }

    /// Fails the open connection, or the latest connection attempt, with this error.
    pub(super) fn fail_connection_with(&mut self, kind: io::ErrorKind) {
        let host = self.session.host.clone().unwrap();
        if matches!(self.session.connection_state, ClientSideConnectionPhase::Connecting { .. }) {
            self.session.on_connect_failed(self.now, &host, &kind.into());
        } else {
            self.session.on_disconnected(self.now, &kind.into());
        }
        self.drain_outputs();
    }

    /// Opens the connection and returns the session's connect request.
    pub(super) fn open(&mut self) -> ConnectRequest {
        let host = self.session.host.clone().unwrap();
        self.session.on_connected(self.now, host, (self.new_sasl_exchange)());
        self.take_connect_request()
    }

    /// Returns the connect request sent on a newly opened connection.
    pub(super) fn take_connect_request(&mut self) -> ConnectRequest {
        self.drain_outputs();
        let bytes = self.bytes();
        ConnectRequest::from_bytes(&bytes.slice(4..)).unwrap()
    }

    /// Completes the `srvr` probe in progress.
    pub(super) fn complete_state_probe(&mut self, state: Option<SrvrServingState>) {
        self.session.on_state_probe(state);
        self.drain_outputs();
    }

    /// Opens the connection and grants the session.
    pub(super) fn accept(&mut self) -> ConnectRequest {
        self.accept_with(TIMEOUT)
    }

    /// Opens the connection and grants the session with `timeout`. A timeout of zero reports an expired session.
    pub(super) fn accept_with(&mut self, timeout: Duration) -> ConnectRequest {
        let connect_request = self.open();
        self.grant(timeout, false);
        connect_request
    }

    /// Fails the connection, waits a second, and accepts the next connection.
    pub(super) fn reconnect(&mut self) -> ConnectRequest {
        self.fail_connection();
        self.advance(Duration::from_secs(1));
        self.accept()
    }

    pub(super) fn grant(&mut self, timeout: Duration, read_only: bool) {
        self.receive(&ConnectResponse {
            protocol_version: 0,
            timeout_ms: timeout.as_millis() as i32,
            session_id: if timeout.is_zero() { 0 } else { ID },
            password: Some(Bytes::from_static(&[7; 16])),
            read_only: Some(read_only),
        });
    }

    fn bytes(&mut self) -> Bytes {
        let mut out = BytesMut::new();
        while self.session.wants_to_transmit() {
            self.session.transmit(self.now, &mut out);
        }
        out.freeze()
    }

    /// Takes the requests that the session has ready to send.
    pub(super) fn sent(&mut self) -> Vec<HarnessDecodedRequest> {
        let mut bytes = BytesMut::from(&self.bytes()[..]);
        let mut sent = Vec::new();
        while let Some(frame) = frame::take(&mut bytes, usize::MAX).unwrap() {
            let mut reader = JuteReader::new(&frame);
            let RequestHeader { xid, op } = RequestHeader::decode(&mut reader).unwrap();
            sent.push(HarnessDecodedRequest { xid, op: OpCode::from_i32(op).unwrap(), record: reader.rest() });
        }
        sent
    }

    /// Takes the requests that the session has ready to send, and returns their opcodes.
    pub(super) fn ops(&mut self) -> Vec<OpCode> {
        self.sent().into_iter().map(|request| request.op).collect()
    }

    pub(super) fn receive(&mut self, record: &impl Encode) {
        let mut input = BytesMut::from(&frame::encode(record)[..]);
        self.session.on_data(self.now, &mut input);
        self.drain_outputs();
    }

    /// Delivers a reply with an empty body.
    pub(super) fn reply(&mut self, xid: i32, zxid: i64, err: i32) {
        self.receive(&ReplyHeader { xid, zxid: Zxid(zxid), err });
    }

    /// Takes the requests that the session has ready to send, and answers each with success at `zxid`.
    pub(super) fn reply_to_all(&mut self, zxid: i64) {
        for request in self.sent() {
            self.reply(request.xid, zxid, 0);
        }
    }

    /// Submits a read, sends it, and answers it with success at `zxid`.
    pub(super) fn complete_read(&mut self, zxid: i64) {
        let call = self.read();
        let xid = self.sent().last().unwrap().xid;
        self.reply(xid, zxid, 0);
        assert!(call.is_ok());
    }

    pub(super) fn notify(&mut self, kind: i32, path: &str, zxid: i64) {
        let mut frame = BytesMut::new();
        frame::put(&mut frame, |out| {
            ReplyHeader { xid: xid::NOTIFICATION, zxid: Zxid(zxid), err: 0 }.encode(out);
            WatcherEvent { kind, state: 3, path: path.to_owned() }.encode(out);
        });
        self.session.on_data(self.now, &mut frame);
        self.drain_outputs();
    }

    pub(super) fn command(&mut self, command: SessionCommand<RecordingCallResponder, RecordingWatchSink>) {
        self.session.handle(self.now, command);
        self.drain_outputs();
    }

    fn submit(
        &mut self,
        mut request: UnsentRequest<RecordingCallResponder, RecordingWatchSink>,
    ) -> RecordingCallResponder {
        let call = RecordingCallResponder::default();
        request.responder = Some(call.clone());
        self.command(SessionCommand::Submit(request));
        call
    }

    pub(super) fn read(&mut self) -> RecordingCallResponder {
        self.submit(UnsentRequest::new(OpCode::GetData, false, None, &EmptyRecord))
    }

    pub(super) fn write(&mut self) -> RecordingCallResponder {
        self.submit(UnsentRequest::new(OpCode::SetData, true, None, &EmptyRecord))
    }

    pub(super) fn auth(&mut self) -> RecordingCallResponder {
        self.submit(UnsentRequest::new(OpCode::Auth, false, Some(ClientControlRequestKind::Auth), &EmptyRecord))
    }

    /// Submits a request that sets a watch on `/a`.
    pub(super) fn watch(&mut self, kind: WatchKind) -> (RecordingCallResponder, RecordingWatchSink, WatchId) {
        self.watch_at("/a", kind)
    }

    /// Sets a watch on `/a`, with a successful reply at `zxid`.
    pub(super) fn set_watch(&mut self, kind: WatchKind, zxid: i64) -> (RecordingWatchSink, WatchId) {
        let (_, watched, id) = self.watch(kind);
        self.reply_to_all(zxid);
        (watched, id)
    }

    /// Submits a request that sets a watch on `path`.
    pub(super) fn watch_at(
        &mut self,
        path: &str,
        kind: WatchKind,
    ) -> (RecordingCallResponder, RecordingWatchSink, WatchId) {
        self.serial += 1;
        let id = WatchId { path: path.into(), kind, serial: self.serial };
        let watched = RecordingWatchSink::default();
        let mut request = UnsentRequest::new(OpCode::GetData, false, None, &EmptyRecord);
        request.watch = Some(WatchRegistration { id: id.clone(), watcher: watched.clone() });
        (self.submit(request), watched, id)
    }

    pub(super) fn close(&mut self) -> RecordingCallResponder {
        let call = RecordingCallResponder::default();
        self.command(SessionCommand::Close(Some(call.clone())));
        call
    }

    pub(super) fn detach(&mut self) -> RecordingCallResponder {
        let call = RecordingCallResponder::default();
        self.command(SessionCommand::Detach(Some(call.clone())));
        call
    }

    pub(super) fn valid_until(&self) -> Option<TimeSinceSessionStart> {
        self.session.snapshot().valid_until
    }

    pub(super) fn credentials(&self) -> Option<SessionCredentials> {
        self.session.snapshot().credentials
    }

    pub(super) fn state(&self) -> SessionState {
        self.session.state
    }
}
