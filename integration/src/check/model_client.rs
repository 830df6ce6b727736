//! A sans-I/O client that encodes requests, decodes replies and records both in its log.
//!
//! The caller moves the frames over a simulated network or a socket. Frames here have no length prefix.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use menagerie_core::wire::jute::{Decode, DecodeError, Encode, JuteReader};
use menagerie_core::wire::proto::{
    ConnectRequest, ConnectResponse, Create2Response, CreateRequest, CreateTtlRequest, GetChildrenResponse,
    GetDataResponse, MultiOp, MultiRequest, MultiResponse, MultiResult, PathOnlyMessage, PathVersionRequest,
    ReplyHeader, RequestHeader, SetDataRequest, SetWatches, StatResponse, WatchableReadRequest, WatcherEvent, xid,
};
use menagerie_core::wire::{Acl, CreateMode, ErrorCode, OpCode, Stat, WatchEventType, Zxid};

use super::history::{ClientHistory, ClientHistoryEntry, ClientHistoryEvent, ModelRequest, ModelResponse, ModelStat};

/// The TTL of every TTL znode that the client creates, in milliseconds.
const TTL_MS: i64 = 300;

/// The kind of frame that a [`SansIoRecordingClient`] received, with its decoded content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DecodedServerFrame {
    /// The handshake succeeded, and the session is open on this connection.
    Connected,
    /// The session has expired. The next handshake opens a new one.
    SessionExpired,
    /// The reply to a request: the original request, and the decoded result.
    Response(ModelRequest, ModelResponse),
    /// A watch event or a ping reply.
    Other,
}

/// A sans-I/O ZooKeeper client that records a log for the history checker.
#[derive(Debug, Default)]
pub struct SansIoRecordingClient {
    /// The `readOnly` flag of the connect request.
    pub allows_read_only: bool,
    log: ClientHistory,
    timeout_ms: i32,
    session: i64,
    password: Option<Bytes>,
    last_zxid: Zxid,
    /// The newest zxid in a watch event. The connect request includes it, so that a server that is behind refuses the
    /// client. `setWatches` does not, because other events of that transaction may have been missed.
    last_event_zxid: Zxid,
    xid: i32,
    open: bool,
    in_flight: VecDeque<(i32, ModelRequest)>,
    data_watches: BTreeSet<String>,
    exist_watches: BTreeSet<String>,
    child_watches: BTreeSet<String>,
    /// The events received while a `setWatches` request is outstanding.
    missed_events: Option<Vec<(WatchEventType, String)>>,
}

impl SansIoRecordingClient {
    /// Creates a client without a session, which will request the given session timeout.
    pub fn new(name: String, timeout_ms: i32) -> Self {
        Self { log: ClientHistory { name, entries: Vec::new() }, timeout_ms, ..Self::default() }
    }

    /// Returns the session id, or 0 if there is no session.
    pub fn session(&self) -> i64 {
        self.session
    }

    /// Returns whether the session is open on a connection.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Returns the number of outstanding requests, excluding pings.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the log recorded so far.
    pub fn log(&self) -> &ClientHistory {
        &self.log
    }

    fn record(&mut self, at: u64, event: ClientHistoryEvent) {
        self.log.entries.push(ClientHistoryEntry { at, event });
    }

    /// Returns the connect request, which is the first frame on a new connection.
    pub fn connect_request(&self) -> Bytes {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: self.last_zxid.max(self.last_event_zxid),
            timeout_ms: self.timeout_ms,
            session_id: self.session,
            password: Some(self.password.clone().unwrap_or_else(|| Bytes::from_static(&[0; 16]))),
            read_only: Some(self.allows_read_only),
        };
        request.to_bytes()
    }

    /// Returns a ping frame.
    pub fn ping(&self) -> Bytes {
        RequestHeader { xid: xid::PING, op: OpCode::Ping.code() }.to_bytes()
    }

    /// Records a request and returns its frame.
    pub fn encode_request(&mut self, at: u64, request: ModelRequest) -> Bytes {
        let xid = if matches!(request, ModelRequest::SetWatches { .. }) {
            xid::SET_WATCHES
        } else {
            self.xid += 1;
            self.xid
        };
        let frame = encode_frame(xid, &request);
        self.in_flight.push_back((xid, request.clone()));
        self.record(at, ClientHistoryEvent::Request { xid, request });
        frame
    }

    /// Returns a request that restores the client's watches, or `None` if it has none. This must be the first request
    /// after a session is resumed.
    pub fn restore_watches(&mut self) -> Option<ModelRequest> {
        if self.data_watches.is_empty() && self.exist_watches.is_empty() && self.child_watches.is_empty() {
            return None;
        }
        self.missed_events = Some(Vec::new());
        let list = |paths: &BTreeSet<String>| paths.iter().cloned().collect();
        let (data, exist, child) = (list(&self.data_watches), list(&self.exist_watches), list(&self.child_watches));
        Some(ModelRequest::SetWatches { since: self.last_zxid, data, exist, child })
    }

    /// Records the loss of the connection and discards the outstanding requests.
    pub fn on_disconnect(&mut self, at: u64) {
        if self.open {
            self.record(at, ClientHistoryEvent::Disconnected);
        }
        self.open = false;
        self.missed_events = None;
        self.in_flight.clear();
    }

    /// Discards the session and its watches, so that the next handshake opens a new session.
    pub fn reset_session(&mut self) {
        (self.session, self.password, self.open) = (0, None, false);
        self.data_watches.clear();
        self.exist_watches.clear();
        self.child_watches.clear();
    }

    /// Decodes and records a frame from the server.
    ///
    /// # Errors
    /// The frame is malformed, or its xid matches no outstanding request.
    pub fn on_frame(&mut self, at: u64, frame: &Bytes) -> Result<DecodedServerFrame, DecodeError> {
        if !self.open {
            return self.on_connect_response(at, frame);
        }
        let mut reader = JuteReader::new(frame);
        let ReplyHeader { xid, zxid, err } = ReplyHeader::decode(&mut reader)?;
        match xid {
            xid::NOTIFICATION => {
                let WatcherEvent { kind, path, .. } = WatcherEvent::decode(&mut reader)?;
                self.on_watch_event(at, zxid, WatchEventType::from_i32(kind).unwrap_or(WatchEventType::None), path);
                Ok(DecodedServerFrame::Other)
            }
            xid::PING => {
                self.last_zxid = self.last_zxid.max(zxid);
                self.record(at, ClientHistoryEvent::PingReply { zxid });
                Ok(DecodedServerFrame::Other)
            }
            _ => self.on_reply(at, xid, zxid, ErrorCode::from_i32(err), &mut reader),
        }
    }

    fn on_connect_response(&mut self, at: u64, frame: &Bytes) -> Result<DecodedServerFrame, DecodeError> {
        let response = ConnectResponse::from_bytes(frame)?;
        if response.timeout_ms <= 0 {
            self.record(at, ClientHistoryEvent::SessionExpired);
            self.reset_session();
            return Ok(DecodedServerFrame::SessionExpired);
        }
        self.open = true;
        (self.session, self.password) = (response.session_id, response.password);
        self.record(at, ClientHistoryEvent::Connected { session: self.session });
        Ok(DecodedServerFrame::Connected)
    }

    fn on_watch_event(&mut self, at: u64, zxid: Zxid, kind: WatchEventType, path: String) {
        self.last_event_zxid = self.last_event_zxid.max(zxid);
        if kind != WatchEventType::NodeChildrenChanged {
            self.data_watches.remove(&path);
            self.exist_watches.remove(&path);
        }
        if matches!(kind, WatchEventType::NodeChildrenChanged | WatchEventType::NodeDeleted) {
            self.child_watches.remove(&path);
        }
        match &mut self.missed_events {
            Some(missed) => missed.push((kind, path)),
            None => self.record(at, ClientHistoryEvent::WatchEvent { zxid, kind, path }),
        }
    }

    fn on_reply(
        &mut self,
        at: u64,
        xid: i32,
        zxid: Zxid,
        code: ErrorCode,
        reader: &mut JuteReader<'_>,
    ) -> Result<DecodedServerFrame, DecodeError> {
        // Out-of-order replies are accepted here. The checker detects them in the log.
        let index = self.in_flight.iter().position(|(sent_xid, _)| *sent_xid == xid);
        let Some((_, request)) = index.and_then(|index| self.in_flight.remove(index)) else {
            return Err(DecodeError::BadValue { field: "reply xid", value: xid.into() });
        };
        let response =
            if code == ErrorCode::Ok { self.decode_response(&request, reader)? } else { ModelResponse::Error(code) };
        self.last_zxid = self.last_zxid.max(zxid);
        self.remember_watch(&request, &response);
        self.record(at, ClientHistoryEvent::Response { xid, zxid, response: response.clone() });
        Ok(DecodedServerFrame::Response(request, response))
    }

    fn decode_response(
        &mut self,
        request: &ModelRequest,
        reader: &mut JuteReader<'_>,
    ) -> Result<ModelResponse, DecodeError> {
        Ok(match request {
            ModelRequest::Create { .. } => {
                let Create2Response { path, stat } = Decode::decode(reader)?;
                ModelResponse::Created { path, stat: model_stat(&stat) }
            }
            ModelRequest::SetData { .. } | ModelRequest::Exists { .. } => {
                ModelResponse::Stat(model_stat(&StatResponse::decode(reader)?.stat))
            }
            ModelRequest::GetData { .. } => {
                let GetDataResponse { data, stat } = Decode::decode(reader)?;
                ModelResponse::Data { data: data.unwrap_or_default(), stat: model_stat(&stat) }
            }
            ModelRequest::GetChildren { .. } => {
                let mut names = GetChildrenResponse::decode(reader)?.children;
                names.sort_unstable();
                ModelResponse::Children(names)
            }
            ModelRequest::Multi(_) => {
                let results = MultiResponse::decode(reader)?.results;
                ModelResponse::Multi(results.into_iter().map(result).collect())
            }
            ModelRequest::SetWatches { .. } => {
                ModelResponse::WatchesRestored(self.missed_events.take().unwrap_or_default())
            }
            ModelRequest::Delete { .. }
            | ModelRequest::Check { .. }
            | ModelRequest::Sync { .. }
            | ModelRequest::Close => ModelResponse::Done,
        })
    }

    fn remember_watch(&mut self, request: &ModelRequest, response: &ModelResponse) {
        let found = !matches!(response, ModelResponse::Error(_));
        match request {
            ModelRequest::GetData { path, watch: true } if found => self.data_watches.insert(path.clone()),
            ModelRequest::Exists { path, watch: true } if found => self.data_watches.insert(path.clone()),
            ModelRequest::Exists { path, watch: true } => self.exist_watches.insert(path.clone()),
            ModelRequest::GetChildren { path, watch: true } if found => self.child_watches.insert(path.clone()),
            _ => false,
        };
    }
}

fn model_stat(stat: &Stat) -> ModelStat {
    ModelStat {
        czxid: stat.czxid,
        mzxid: stat.mzxid,
        pzxid: stat.pzxid,
        version: stat.version,
        owner: stat.ephemeral_owner,
        children: stat.num_children,
    }
}

fn result(result: MultiResult) -> ModelResponse {
    match result {
        MultiResult::Created { path, stat } => {
            ModelResponse::Created { path, stat: stat.as_ref().map_or_default(model_stat) }
        }
        MultiResult::DataSet { stat } => ModelResponse::Stat(model_stat(&stat)),
        MultiResult::Error { err } => ModelResponse::Error(ErrorCode::from_i32(err)),
        _ => ModelResponse::Done,
    }
}

fn encode_frame(xid: i32, request: &ModelRequest) -> Bytes {
    let (op, body) = encode_body(request);
    [RequestHeader { xid, op: op.code() }.to_bytes(), body].concat().into()
}

fn encode_body(request: &ModelRequest) -> (OpCode, Bytes) {
    let read = |path: &String, watch: &bool| WatchableReadRequest { path: path.clone(), watch: *watch }.to_bytes();
    match request {
        ModelRequest::Create { mode: CreateMode::Container, .. } => {
            (OpCode::CreateContainer, create(request).to_bytes())
        }
        ModelRequest::Create { mode: CreateMode::PersistentWithTtl, .. } => {
            let CreateRequest { path, data, acl, flags } = create(request);
            (OpCode::CreateTtl, CreateTtlRequest { path, data, acl, flags, ttl_ms: TTL_MS }.to_bytes())
        }
        ModelRequest::Create { .. } => (OpCode::Create2, create(request).to_bytes()),
        ModelRequest::SetData { path, data, version } => (OpCode::SetData, set_data(path, data, *version).to_bytes()),
        ModelRequest::Delete { path, version } => (OpCode::Delete, path_version(path, *version).to_bytes()),
        ModelRequest::Check { path, version } => (OpCode::Check, path_version(path, *version).to_bytes()),
        ModelRequest::Multi(requests) => {
            (OpCode::Multi, MultiRequest { ops: requests.iter().map(multi_op).collect() }.to_bytes())
        }
        ModelRequest::GetData { path, watch } => (OpCode::GetData, read(path, watch)),
        ModelRequest::Exists { path, watch } => (OpCode::Exists, read(path, watch)),
        ModelRequest::GetChildren { path, watch } => (OpCode::GetChildren, read(path, watch)),
        ModelRequest::SetWatches { since, data, exist, child } => {
            let (data, exist, child) = (data.clone(), exist.clone(), child.clone());
            (OpCode::SetWatches, SetWatches { relative_zxid: *since, data, exist, child }.to_bytes())
        }
        ModelRequest::Sync { path } => (OpCode::Sync, PathOnlyMessage { path: path.clone() }.to_bytes()),
        ModelRequest::Close => (OpCode::CloseSession, Bytes::new()),
    }
}

fn create(request: &ModelRequest) -> CreateRequest {
    match request {
        ModelRequest::Create { path, data, mode } => {
            CreateRequest { path: path.clone(), data: Some(data.clone()), acl: Acl::open(), flags: mode.flags() }
        }
        _ => CreateRequest::default(),
    }
}

fn set_data(path: &str, data: &Bytes, version: i32) -> SetDataRequest {
    SetDataRequest { path: path.to_owned(), data: Some(data.clone()), version }
}

fn path_version(path: &str, version: i32) -> PathVersionRequest {
    PathVersionRequest { path: path.to_owned(), version }
}

fn multi_op(request: &ModelRequest) -> MultiOp {
    match request {
        ModelRequest::SetData { path, data, version } => MultiOp::SetData(set_data(path, data, *version)),
        ModelRequest::Delete { path, version } => MultiOp::Delete(path_version(path, *version)),
        ModelRequest::Check { path, version } => MultiOp::Check(path_version(path, *version)),
        _ => MultiOp::Create(OpCode::Create2, create(request)),
    }
}
