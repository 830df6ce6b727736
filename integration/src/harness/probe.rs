//! Formats a server's replies as lines of text, so that two servers' replies to the same requests can be compared. The
//! lines omit values that always differ between servers (times and session ids) and include everything else, even
//! zxids. They are only compared with each other; there is no model of the correct reply.
//!
//! [`compare`] runs one [`RequestReplyRecorder`] against both ZooKeeper and Menagerie.

use std::io;

use bytes::Bytes;
use menagerie_core::security::sasl::{DigestMd5Credentials, SaslServiceKind};
use menagerie_core::wire::jute::{Decode, DecodeError, Encode};
use menagerie_core::wire::proto::{
    AuthPacket, Create2Response, ErrorResponse, GetAclResponse, GetAllChildrenNumberResponse, GetChildren2Response,
    GetChildrenResponse, GetDataResponse, GetEphemeralsResponse, MultiOp, MultiRequest, MultiResponse, MultiResult,
    PathOnlyMessage, PathVersionRequest, ReplyHeader, RequestHeader, SaslToken, StatResponse, WatcherEvent,
    WhoAmIResponse, xid,
};
use menagerie_core::wire::{ErrorCode, OpCode, Secret, Stat, WatchEventType};

use super::raw::{self, EmptyRequestBody, RawConnection, create_request, invalid, read_request, set_data_request};
use super::server::ServerProcess;
use super::software::ServerSoftware;
use crate::TestResult;

const SESSION_TIMEOUT_MS: i32 = 600_000;
const SASL: i32 = OpCode::Sasl as i32;
const NO_TOKEN: Bytes = Bytes::from_static(b"null");
/// The `zoo.cfg` setting that allows the session timeout that a [`ReplyFormattingRawSession`] requests.
pub const LONG_SESSIONS: (&str, &str) = ("maxSessionTimeout", "600000");

/// A raw session that sends one request at a time and formats each reply as a line.
#[derive(Debug)]
pub struct ReplyFormattingRawSession {
    connection: RawConnection,
    session: i64,
    xid: i32,
    events: Vec<String>,
}

impl ReplyFormattingRawSession {
    /// Opens a session at 127.0.0.1:`port`. It never pings, so it requests a ten-minute timeout, which
    /// `maxSessionTimeout` may reduce. The session is never closed explicitly.
    pub fn open(port: u16) -> io::Result<Self> {
        let mut connection = RawConnection::open(port)?;
        let session = connection.open_session(SESSION_TIMEOUT_MS)?.session_id;
        Ok(Self { connection, session, xid: 0, events: Vec::new() })
    }

    /// Sends a request and formats the reply as the zxid, the error name and the body, or `closed` if the server closes
    /// the connection instead. Watch events that arrive first are kept for [`ReplyFormattingRawSession::take_events`].
    pub fn send_raw(&mut self, xid: i32, op: i32, body: &impl Encode) -> io::Result<String> {
        self.connection.send_bytes(&raw::frame_with_header(&RequestHeader { xid, op }, |out| body.encode(out)))?;
        loop {
            match self.connection.receive_reply() {
                Ok((header, body)) if header.xid == xid::NOTIFICATION => self.record_event(&body)?,
                Ok((header, body)) if header.xid == xid => return self.format_reply(&header, op, &body),
                Ok((header, _)) => return Err(io::Error::other(format!("expected xid {xid}, received {header:?}"))),
                Err(error) if raw::is_hang_up(&error) => return Ok("closed".to_owned()),
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends an auth packet and returns the formatted reply.
    pub fn authenticate(&mut self, scheme: &str, credentials: &'static str) -> io::Result<String> {
        let packet = AuthPacket { kind: 0, scheme: scheme.to_owned(), auth: Some(credentials.into()) };
        self.send_raw(xid::AUTH, OpCode::Auth.code(), &packet)
    }

    /// Authenticates with SASL and returns the last reply, formatted. The session must have no watches.
    pub fn sasl_login(&mut self, user: &str, password: &'static str) -> io::Result<String> {
        let login = DigestMd5Credentials::new(user, password);
        let (header, challenge) = self.send_token(Secret::default())?;
        let Some(challenge) = challenge.filter(|_| header.err == 0) else {
            return self.format_reply(&header, SASL, &NO_TOKEN);
        };
        let reply =
            login.respond(SaslServiceKind::Clients, &challenge, "a client's nonce").map_err(io::Error::other)?;
        let (header, confirmation) = self.send_token(reply.token.clone())?;
        match confirmation {
            Some(token) if reply.is_confirmed_by(&token) => Ok(format!("{} logged in", header.zxid.0)),
            Some(_) => Err(io::Error::other("the server's SASL confirmation does not match the password")),
            None => self.format_reply(&header, SASL, &NO_TOKEN),
        }
    }

    fn send_token(&mut self, token: Secret) -> io::Result<(ReplyHeader, Option<Secret>)> {
        self.xid += 1;
        let (header, body) = self.connection.request(self.xid, OpCode::Sasl, &SaslToken { token: Some(token) })?;
        Ok((header, SaslToken::from_bytes(&body).map_err(invalid)?.token))
    }

    /// Returns the watch events since the last call in arrival order, each as `kind path`. Pings the server first, so
    /// that all earlier events have arrived.
    pub fn take_events(&mut self) -> io::Result<Vec<String>> {
        self.send_raw(xid::PING, OpCode::Ping.code(), &EmptyRequestBody)?;
        Ok(std::mem::take(&mut self.events))
    }

    fn record_event(&mut self, body: &Bytes) -> io::Result<()> {
        let event = WatcherEvent::from_bytes(body).map_err(invalid)?;
        let kind =
            WatchEventType::from_i32(event.kind).map_or_else(|| event.kind.to_string(), |kind| format!("{kind:?}"));
        self.events.push(format!("{kind} {}", event.path));
        Ok(())
    }

    fn format_reply(&self, header: &ReplyHeader, op: i32, body: &Bytes) -> io::Result<String> {
        let zxid = header.zxid.0;
        if header.err != 0 {
            return Ok(format!("{zxid} {:?}", ErrorCode::from_i32(header.err)));
        }
        let op = OpCode::from_i32(op)
            .ok_or_else(|| io::Error::other("the server replied with success to an unknown opcode"))?;
        let record = self.format_body(op, body).map_err(invalid)?;
        Ok(format!("{zxid} Ok {record}").trim_end().to_owned())
    }

    fn format_body(&self, op: OpCode, body: &Bytes) -> Result<String, DecodeError> {
        Ok(match op {
            OpCode::Create | OpCode::Sync => PathOnlyMessage::from_bytes(body)?.path,
            OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                let Create2Response { path, stat } = Create2Response::from_bytes(body)?;
                format!("{path} {}", self.format_stat(&stat))
            }
            OpCode::Exists | OpCode::SetData | OpCode::SetAcl => {
                self.format_stat(&StatResponse::from_bytes(body)?.stat)
            }
            OpCode::GetData | OpCode::Reconfig => {
                let GetDataResponse { data, stat } = GetDataResponse::from_bytes(body)?;
                format!("{data:?} {}", self.format_stat(&stat))
            }
            OpCode::GetAcl => {
                let GetAclResponse { acl, stat } = GetAclResponse::from_bytes(body)?;
                format!("{acl:?} {}", self.format_stat(&stat))
            }
            OpCode::GetChildren => sorted(GetChildrenResponse::from_bytes(body)?.children),
            OpCode::GetChildren2 => {
                let GetChildren2Response { children, stat } = GetChildren2Response::from_bytes(body)?;
                format!("{} {}", sorted(children), self.format_stat(&stat))
            }
            OpCode::GetEphemerals => sorted(GetEphemeralsResponse::from_bytes(body)?.ephemerals),
            OpCode::GetAllChildrenNumber => GetAllChildrenNumberResponse::from_bytes(body)?.total.to_string(),
            OpCode::WhoAmI => {
                let ids = WhoAmIResponse::from_bytes(body)?.client_info;
                sorted(ids.into_iter().map(|id| format!("{}:{}", id.auth_scheme, id.user)).collect())
            }
            OpCode::AddWatch => format!("{}", ErrorResponse::from_bytes(body)?.err),
            OpCode::Multi | OpCode::MultiRead => {
                let results = MultiResponse::from_bytes(body)?.results;
                results.into_iter().map(|result| self.format_multi_result(result)).collect::<Vec<_>>().join(" | ")
            }
            _ => format!("{body:?}").replace("b\"\"", ""),
        })
    }

    fn format_multi_result(&self, result: MultiResult) -> String {
        match result {
            MultiResult::Created { path, .. } => format!("Created {path}"),
            MultiResult::DataSet { stat } => format!("DataSet {}", self.format_stat(&stat)),
            MultiResult::Data { data, stat } => format!("Data {data:?} {}", self.format_stat(&stat)),
            MultiResult::Children { children } => format!("Children {}", sorted(children)),
            MultiResult::Error { err } => format!("{:?}", ErrorCode::from_i32(err)),
            MultiResult::Deleted | MultiResult::Checked => format!("{result:?}"),
        }
    }

    /// Formats a `Stat` without its timestamps. The ephemeral owner is shown as `mine` or `another's` instead of a
    /// session id.
    fn format_stat(&self, stat: &Stat) -> String {
        let owner = match stat.ephemeral_owner {
            0 => "",
            owner if owner == self.session => " mine",
            _ => " another's",
        };
        let Stat { czxid, mzxid, pzxid, version, cversion, aversion, data_length, num_children, .. } = stat;
        let [czxid, mzxid, pzxid] = [czxid, mzxid, pzxid].map(|zxid| zxid.0);
        format!(
            "(c{czxid} m{mzxid} p{pzxid} v{version} cv{cversion} av{aversion} {data_length}b {num_children}n{owner})"
        )
    }
}

/// A sequence of requests to one server. Each is recorded as a line of the form `label: reply`.
#[derive(Debug)]
pub struct RequestReplyRecorder {
    port: u16,
    probe: ReplyFormattingRawSession,
    lines: Vec<String>,
}

impl RequestReplyRecorder {
    /// Opens a session.
    pub fn new(server: &ServerProcess) -> TestResult<Self> {
        let port = server.port();
        Ok(Self { port, probe: ReplyFormattingRawSession::open(port)?, lines: Vec::new() })
    }

    /// Returns the lines recorded so far.
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// Sends a request and records the reply under `label`. Opens a new session if the server closes the connection.
    pub fn send(&mut self, label: &str, op: OpCode, body: &impl Encode) -> TestResult {
        let reply = self.probe.send_raw(self.lines.len() as i32 + 1, op.code(), body)?;
        if reply == "closed" {
            self.probe = ReplyFormattingRawSession::open(self.port)?;
        }
        self.lines.push(format!("{label}: {reply}"));
        Ok(())
    }

    /// Sends a request that must make the server close the connection, then opens a new session.
    pub fn send_expecting_close(&mut self, label: &str, op: i32, body: &impl Encode) -> TestResult {
        let reply = self.probe.send_raw(self.lines.len() as i32 + 1, op, body)?;
        self.expect_close(label, &reply)
    }

    /// Sends an auth packet. If the server rejects it, waits for the connection to close and opens a new session.
    pub fn authenticate(&mut self, scheme: &str, credentials: &'static str) -> TestResult {
        let reply = self.probe.authenticate(scheme, credentials)?;
        let label = format!("auth {scheme} {credentials}");
        if reply.ends_with("AuthFailed") {
            return self.expect_close(&label, &reply);
        }
        self.lines.push(format!("{label}: {reply}"));
        Ok(())
    }

    /// Authenticates with SASL. A rejection is handled as in [`RequestReplyRecorder::authenticate`].
    pub fn sasl_login(&mut self, user: &str, password: &'static str) -> TestResult {
        let reply = self.probe.sasl_login(user, password)?;
        let label = format!("log in {user} {password}");
        if reply.ends_with("Auth") || reply.ends_with("AuthFailed") {
            return self.expect_close(&label, &reply);
        }
        self.lines.push(format!("{label}: {reply}"));
        Ok(())
    }

    /// Creates a persistent znode with the open ACL, using `create2`.
    pub fn create(&mut self, path: &str, data: &'static str) -> TestResult {
        self.send(&format!("create {path}"), OpCode::Create2, &create_request(path, data))
    }

    /// Sends `setData` without a version check.
    pub fn set(&mut self, path: &str, data: &'static str) -> TestResult {
        self.send(&format!("set {path}"), OpCode::SetData, &set_data_request(path, data))
    }

    /// Sends `delete` without a version check.
    pub fn delete(&mut self, path: &str) -> TestResult {
        self.send(&format!("delete {path}"), OpCode::Delete, &PathVersionRequest { path: path.into(), version: -1 })
    }

    /// Sends `getData` without a watch.
    pub fn get(&mut self, path: &str) -> TestResult {
        self.send(&format!("get {path}"), OpCode::GetData, &read_request(path))
    }

    /// Sends a multi.
    pub fn multi(&mut self, label: &str, ops: Vec<MultiOp>) -> TestResult {
        self.send(label, OpCode::Multi, &MultiRequest { ops })
    }

    /// Sends `getACL`.
    pub fn get_acl(&mut self, path: &str) -> TestResult {
        self.send(&format!("getACL {path}"), OpCode::GetAcl, &PathOnlyMessage { path: path.into() })
    }

    /// Sends `whoAmI`.
    pub fn who_am_i(&mut self) -> TestResult {
        self.send("whoAmI", OpCode::WhoAmI, &EmptyRequestBody)
    }

    /// Records the watch events since the last call as one line.
    pub fn record_events(&mut self) -> TestResult {
        let events = self.probe.take_events()?;
        self.lines.push(format!("events: {events:?}"));
        Ok(())
    }

    fn expect_close(&mut self, label: &str, reply: &str) -> TestResult {
        let next = ReplyFormattingRawSession::open(self.port)?;
        std::mem::replace(&mut self.probe, next).connection.wait_for_hang_up()?;
        self.lines.push(format!("{label}: {reply}, then closed"));
        Ok(())
    }
}

/// Runs `script` against Menagerie and, if it is installed, against ZooKeeper. Each server starts with an empty data
/// directory and the extra `settings`. Returns Menagerie's lines.
///
/// # Panics
/// Panics if any reply differs between the servers.
pub fn compare(
    settings: &[(&str, &str)],
    script: impl Fn(&mut RequestReplyRecorder) -> TestResult,
) -> TestResult<Vec<String>> {
    let settings: Vec<_> = settings.iter().copied().chain([LONG_SESSIONS]).collect();
    let run = |software: ServerSoftware| -> TestResult<Vec<String>> {
        let server = ServerProcess::start_with(software, &settings)?;
        let mut steps = RequestReplyRecorder::new(&server)?;
        script(&mut steps).map_err(|error| format!("after {:#?}: {error}\n{}", steps.lines, server.log_tail()))?;
        Ok(steps.lines)
    };
    let menagerie = run(ServerSoftware::menagerie()?)?;
    if let Some(software) = ServerSoftware::zookeeper()? {
        let zookeeper = run(software)?;
        let differ: Vec<_> =
            menagerie.iter().zip(&zookeeper).filter(|(menagerie, zookeeper)| menagerie != zookeeper).collect();
        assert!(differ.is_empty(), "replies differ (Menagerie, ZooKeeper): {differ:#?}");
        assert_eq!(menagerie.len(), zookeeper.len());
    }
    Ok(menagerie)
}

fn sorted(mut names: Vec<String>) -> String {
    names.sort_unstable();
    format!("{names:?}")
}
