//! Plays steps on one server over raw sockets, and collects every client's output after each step.
//!
//! [`DifferentialScriptRunner::begin`] only sends and [`DifferentialScriptRunner::finish`] waits, so that several
//! servers can process a step concurrently.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use menagerie_core::wire::OpCode;
use menagerie_core::wire::jute::Decode;
use menagerie_core::wire::proto::{ReplyHeader, xid};

use super::canonical::ReplyCanonicalizer;
use super::decode;
use super::encode::{self, SymbolicZxidContext};
use super::line::DifferentialTranscriptLine;
use super::schema::{self, DifferentialOpSchema};
use super::step::{
    DifferentialConnectParams, DifferentialScriptOp, DifferentialScriptRequest, DifferentialScriptStep,
    DifferentialStepAction,
};
use crate::harness::four_letter::{self, SrvrStatus};
use crate::harness::raw::{RawConnection, is_hang_up};

/// The clients of one server, and the output that they have received.
#[derive(Debug)]
pub struct DifferentialScriptRunner {
    port: u16,
    clients: BTreeMap<String, DifferentialScriptClient>,
    recorder: TranscriptRecorder,
}

/// The lines that the clients have received, and the state for decoding further frames.
#[derive(Debug)]
struct TranscriptRecorder {
    canonicalizer: ReplyCanonicalizer,
    output: Vec<DifferentialTranscriptLine>,
}

#[derive(Debug, Default)]
struct DifferentialScriptClient {
    connection: Option<RawConnection>,
    /// Earlier connections, left open when the client resumed its session on a new one.
    old_connections: Vec<RawConnection>,
    session: i64,
    password: Bytes,
    /// Whether the handshake has completed.
    is_connected: bool,
    /// Whether the session was opened and not yet closed.
    has_session: bool,
    /// The ids and passwords of earlier sessions that the client never closed.
    abandoned_sessions: Vec<(i64, Bytes)>,
    next_xid: i32,
    last_zxid: i64,
    pending: VecDeque<(i32, &'static DifferentialOpSchema)>,
}

impl DifferentialScriptRunner {
    /// Creates a player for the server at `127.0.0.1:port`. Zxids are reported as offsets from the server's last zxid.
    pub fn new(port: u16) -> io::Result<Self> {
        let now = UNIX_EPOCH.elapsed().map_err(io::Error::other)?;
        let now_ms = i64::try_from(now.as_millis()).map_err(io::Error::other)?;
        let canonicalizer = ReplyCanonicalizer::new(last_zxid(port)?, now_ms);
        let recorder = TranscriptRecorder { canonicalizer, output: Vec::new() };
        Ok(Self { port, clients: BTreeMap::new(), recorder })
    }

    /// Starts a step without waiting for a reply.
    pub fn begin(&mut self, step: &DifferentialScriptStep) -> io::Result<()> {
        let base = self.recorder.canonicalizer.base();
        let client = self.clients.entry(step.client.clone()).or_default();
        let zxids = SymbolicZxidContext { base, seen: client.last_zxid };
        match &step.action {
            DifferentialStepAction::Connect(connect) => client.connect(self.port, connect, zxids)?,
            DifferentialStepAction::Drop => client.close(),
            DifferentialStepAction::Await(_) => {}
            DifferentialStepAction::Request(request) => client.send_request(request, zxids),
        }
        Ok(())
    }

    /// Waits for the step's reply or events, unless the step is pipelined.
    pub fn finish(&mut self, step: &DifferentialScriptStep) -> io::Result<()> {
        let Some(client) = self.clients.get_mut(&step.client) else { return Ok(()) };
        let (recorder, name) = (&mut self.recorder, step.client.as_str());
        match &step.action {
            _ if step.pipelined => Ok(()),
            DifferentialStepAction::Connect(_) => client.read_connect_response(recorder, name),
            DifferentialStepAction::Await(count) => {
                (0..*count).try_for_each(|_| client.read_until(recorder, name, |line| line.kind == "event"))
            }
            DifferentialStepAction::Request(_) => client.read_replies(recorder, name),
            DifferentialStepAction::Drop => Ok(()),
        }
    }

    /// Sends a ping on every idle connection. Events that the last step triggered arrive before the ping's reply.
    pub fn begin_collect(&mut self) {
        let ping = DifferentialScriptOp::new("ping", Vec::new()).into();
        let ping = encode::request(&ping, xid::PING, SymbolicZxidContext { base: 0, seen: 0 });
        self.clients.values_mut().filter(|client| client.is_idle()).for_each(|client| client.send(&ping));
    }

    /// Waits for the replies to the pings that `begin_collect` sent, and for the server to close connections whose
    /// session was resumed elsewhere. Returns all output that has not been taken yet.
    pub fn finish_collect(&mut self) -> io::Result<Vec<DifferentialTranscriptLine>> {
        let recorder = &mut self.recorder;
        for (name, client) in &mut self.clients {
            if client.is_idle() {
                client.read_until(recorder, name, |line| line.kind == "ping")?;
                recorder.output.retain(|line| line.kind != "ping");
            }
            client.await_old_disconnects(recorder, name)?;
        }
        Ok(std::mem::take(&mut recorder.output))
    }

    /// Returns the output received so far, without reading from any connection.
    pub fn take_output(&mut self) -> Vec<DifferentialTranscriptLine> {
        std::mem::take(&mut self.recorder.output)
    }

    /// Closes every open session, so that none expires during a later script.
    pub fn close_all(&mut self) -> io::Result<()> {
        for (name, client) in &mut self.clients {
            if client.has_session {
                client.close_session(self.port, &mut self.recorder, name)?;
            }
            while let Some((session, password)) = client.abandoned_sessions.pop() {
                client.close();
                (client.session, client.password) = (session, password);
                client.close_session(self.port, &mut self.recorder, name)?;
            }
        }
        self.clients.clear();
        self.recorder.output.clear();
        Ok(())
    }

    /// Reports later zxids as offsets from the server's current zxid, prefixed with `label`.
    pub fn rebase_zxids(&mut self, label: &str) -> io::Result<()> {
        self.recorder.canonicalizer.rebase(last_zxid(self.port)?, label);
        Ok(())
    }
}

impl DifferentialScriptClient {
    fn is_idle(&self) -> bool {
        self.connection.is_some() && self.is_connected && self.pending.is_empty()
    }

    fn close(&mut self) {
        self.connection = None;
        self.is_connected = false;
        self.pending.clear();
    }

    /// Closes the session, first resuming it on a new connection if the current one is unusable.
    fn close_session(&mut self, port: u16, recorder: &mut TranscriptRecorder, name: &str) -> io::Result<()> {
        let zxids = SymbolicZxidContext { base: 0, seen: 0 };
        if !self.is_idle() {
            let resume = DifferentialConnectParams { resume: true, ..DifferentialConnectParams::default() };
            self.connect(port, &resume, zxids)?;
            self.read_connect_response(recorder, name)?;
        }
        self.send_request(&DifferentialScriptOp::new("closeSession", Vec::new()).into(), zxids);
        self.read_replies(recorder, name)
    }

    fn connect(
        &mut self,
        port: u16,
        connect: &DifferentialConnectParams,
        zxids: SymbolicZxidContext,
    ) -> io::Result<()> {
        let mut connection = RawConnection::open(port)?;
        connection.send_bytes(&encode::connect(connect, self.session, &self.password, zxids))?;
        if connect.resume {
            self.old_connections.extend(self.connection.take());
        }
        self.close();
        (self.connection, self.next_xid) = (Some(connection), 0);
        Ok(())
    }

    fn send_request(&mut self, request: &DifferentialScriptRequest, zxids: SymbolicZxidContext) {
        let xid = request.xid.or(request.op.spec.xid).unwrap_or_else(|| {
            self.next_xid += 1;
            self.next_xid
        });
        let frame = encode::request(request, xid, zxids);
        // The reply to a ping always has the ping xid, regardless of the request's xid.
        let code = encode::opcode(&request.op);
        let reply_xid = if code == OpCode::Ping.code() { xid::PING } else { xid };
        self.pending.push_back((reply_xid, schema::by_opcode(code).unwrap_or(request.op.spec)));
        self.send(&frame);
    }

    /// Sends `frame` if the client is connected.
    fn send(&mut self, frame: &[u8]) {
        if let Some(connection) = self.connection.as_mut() {
            // If the server has closed the connection, the next read reports it.
            let _ = connection.send_bytes(frame);
        }
    }

    /// Waits for the connect response.
    fn read_connect_response(&mut self, recorder: &mut TranscriptRecorder, name: &str) -> io::Result<()> {
        let Some(frame) = self.frame()? else {
            recorder.output.push(DifferentialTranscriptLine::new(name, "closed"));
            return Ok(());
        };
        let previous = (self.session, self.password.as_ref());
        let (response, line) =
            decode::connected(&mut recorder.canonicalizer, name, previous, &frame).map_err(io::Error::other)?;
        recorder.output.push(line);
        if response.session_id == 0 {
            // Wait for the server to disconnect. The client keeps its session id, so that the script can try again.
            return self.read_until(recorder, name, |_| false);
        }
        if self.has_session && self.session != response.session_id {
            self.abandoned_sessions.push((self.session, std::mem::take(&mut self.password)));
        }
        self.session = response.session_id;
        self.password = response.password.unwrap_or_default();
        (self.is_connected, self.has_session) = (true, true);
        Ok(())
    }

    /// Reads until the last outstanding request has a reply or the connection closes. Records `silence` for each
    /// request that is still unanswered.
    fn read_replies(&mut self, recorder: &mut TranscriptRecorder, name: &str) -> io::Result<()> {
        let Some(last) = self.pending.back().copied() else { return Ok(()) };
        while self.connection.is_some() && self.pending.contains(&last) {
            let from = recorder.output.len();
            self.read_until(recorder, name, |line| line.kind == "reply")?;
            if recorder.output[from..].iter().any(closes_connection) {
                // Wait for the disconnect. ZooKeeper closes on another thread, so a ping would race with it.
                self.read_until(recorder, name, |_| false)?;
            }
        }
        for (_, spec) in self.pending.drain(..) {
            recorder.output.push(DifferentialTranscriptLine::new(name, "silence").with("to", spec.name));
        }
        Ok(())
    }

    /// Reads until `is_last` accepts a line or the server closes the connection.
    fn read_until(
        &mut self,
        recorder: &mut TranscriptRecorder,
        name: &str,
        is_last: impl Fn(&DifferentialTranscriptLine) -> bool,
    ) -> io::Result<()> {
        loop {
            let Some(frame) = self.frame()? else {
                if self.connection.is_some() {
                    recorder.output.push(DifferentialTranscriptLine::new(name, "closed"));
                }
                self.connection = None;
                self.is_connected = false;
                return Ok(());
            };
            let header = ReplyHeader::from_bytes(&frame).map_err(io::Error::other)?;
            self.last_zxid = self.last_zxid.max(header.zxid.0);
            let line = if header.xid == xid::NOTIFICATION {
                decode::event(&mut recorder.canonicalizer, name, &frame)
            } else if let Some((overtaken, spec)) = self.take_pending(header.xid) {
                let line = decode::reply(&mut recorder.canonicalizer, name, spec, &frame);
                self.has_session &= spec.code != OpCode::CloseSession.code();
                if overtaken > 0 { line.with("overtakes", overtaken) } else { line }
            } else if header.xid == xid::PING {
                DifferentialTranscriptLine::new(name, "ping")
            } else {
                DifferentialTranscriptLine::new(name, "stray").with("xid", header.xid)
            };
            let done = is_last(&line);
            recorder.output.push(line);
            if done {
                return Ok(());
            }
        }
    }

    /// Removes the outstanding request with this xid. Returns the number of earlier outstanding requests, and its
    /// operation.
    fn take_pending(&mut self, xid: i32) -> Option<(usize, &'static DifferentialOpSchema)> {
        let index = self.pending.iter().position(|(sent_xid, _)| *sent_xid == xid)?;
        self.pending.remove(index).map(|(_, spec)| (index, spec))
    }

    /// Returns the next frame, or `None` if the connection is closed.
    fn frame(&mut self) -> io::Result<Option<Bytes>> {
        let Some(connection) = self.connection.as_mut() else { return Ok(None) };
        match connection.receive() {
            Ok(frame) => Ok(Some(frame)),
            Err(error) if is_hang_up(&error) => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for a reply or a disconnect"))
            }
            Err(error) => Err(error),
        }
    }

    /// Waits for the server to close the connections whose session was resumed elsewhere.
    fn await_old_disconnects(&mut self, recorder: &mut TranscriptRecorder, name: &str) -> io::Result<()> {
        for old in self.old_connections.drain(..) {
            old.wait_for_hang_up()?;
            recorder.output.push(DifferentialTranscriptLine::new(name, "old-closed"));
        }
        Ok(())
    }
}

/// Returns whether the server closes the connection after this reply.
fn closes_connection(line: &DifferentialTranscriptLine) -> bool {
    let field = |name| line.get(name).unwrap_or_default();
    match (field("to"), field("err")) {
        ("closeSession", "OK") | ("auth", "AUTHFAILED") => true,
        (_, "UNIMPLEMENTED") => field("zxid") == "-1",
        _ => false,
    }
}

/// Returns the last zxid of the server at `port`.
fn last_zxid(port: u16) -> io::Result<i64> {
    let answer = four_letter::send(port, "srvr")?;
    let zxid = SrvrStatus::parse(&answer).map(|health| health.zxid.0);
    zxid.ok_or_else(|| io::Error::other(format!("no zxid in the srvr output: {answer}")))
}
