//! A scripted server: a loopback listener whose every accept, reply and disconnect is controlled by the test.
#![allow(dead_code, reason = "not every test uses all helpers")]
#![allow(unreachable_pub, reason = "shared by test files")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use menagerie_core::client::{Client, ClientBuilder};
use menagerie_core::wire::jute::{Decode, Encode, JuteReader};
use menagerie_core::wire::proto::{
    ConnectRequest, ConnectResponse, GetDataResponse, ReplyHeader, RequestHeader, WatcherEvent, xid,
};
use menagerie_core::wire::{OpCode, Stat, Zxid, frame};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Upper bound for any step, generous enough for a slow machine.
pub const TEST_TIMEOUT: Duration = Duration::from_mins(1);
/// The granted session timeout. It gives a client with one host the maximum handshake timeout, 10 s, for a reconnect.
pub const TIMEOUT_MS: i32 = 60_000;

/// The wire code of `NONODE`.
pub const NO_NODE: i32 = -101;

pub struct ScriptedServer {
    pub listener: TcpListener,
}

/// The server side of one client connection.
pub struct ScriptedServerConnection<S = TcpStream> {
    pub stream: S,
    pub input: BytesMut,
}

pub struct ScriptedServerRequest {
    pub xid: i32,
    pub op: OpCode,
    pub record: Bytes,
}

impl ScriptedServer {
    pub async fn start() -> Self {
        ScriptedServer { listener: TcpListener::bind("127.0.0.1:0").await.unwrap() }
    }

    /// Starts a server and connects a client. Also returns the server side of the client's connection.
    pub async fn with_client() -> (Self, Client, ScriptedServerConnection) {
        let server = Self::start().await;
        let (client, connection) = server.connect().await;
        (server, client, connection)
    }

    pub fn address(&self) -> SocketAddr {
        self.listener.local_addr().unwrap()
    }

    pub fn builder(&self) -> ClientBuilder {
        Client::builder().hosts(self.address().to_string()).connect_timeout(TEST_TIMEOUT).seed(1)
    }

    pub async fn accept(&self) -> (ScriptedServerConnection, ConnectRequest) {
        self.accept_with_isro("rw").await
    }

    /// Accepts a connection and grants session id 7.
    pub async fn accept_session(&self) -> (ScriptedServerConnection, ConnectRequest) {
        let (mut connection, connect_request) = self.accept().await;
        connection.grant(TIMEOUT_MS).await;
        (connection, connect_request)
    }

    /// Accepts a client connection. Any `isro` probes that arrive first get `isro` as their response.
    pub async fn accept_with_isro(&self, isro: &str) -> (ScriptedServerConnection, ConnectRequest) {
        loop {
            let (mut stream, _) = tokio::time::timeout(TEST_TIMEOUT, self.listener.accept()).await.unwrap().unwrap();
            let mut first = [0; 4];
            let read = tokio::time::timeout(TEST_TIMEOUT, stream.read_exact(&mut first)).await.unwrap();
            // After a stall, the client may close a parallel connection attempt unused, or probe the server's state.
            if read.is_err() || &first == b"srvr" {
                continue;
            }
            if &first == b"isro" {
                stream.write_all(isro.as_bytes()).await.unwrap();
                continue;
            }
            let mut connection = ScriptedServerConnection { stream, input: BytesMut::from(&first[..]) };
            let connect_request = ConnectRequest::from_bytes(&connection.frame().await.unwrap()).unwrap();
            return (connection, connect_request);
        }
    }

    /// Connects a client and returns it with the server side of its connection.
    pub async fn connect(&self) -> (Client, ScriptedServerConnection) {
        self.connect_with(self.builder()).await
    }

    /// Like [`Self::connect`], but builds the client with `builder`.
    pub async fn connect_with(&self, builder: ClientBuilder) -> (Client, ScriptedServerConnection) {
        let (client, (connection, _)) = tokio::join!(builder.connect(), self.accept_session());
        (client.unwrap(), connection)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> ScriptedServerConnection<S> {
    pub async fn frame(&mut self) -> Option<Bytes> {
        loop {
            if let Some(frame) = frame::take(&mut self.input, 1 << 20).unwrap() {
                return Some(frame);
            }
            if !self.receive().await {
                return None;
            }
        }
    }

    /// Waits for more bytes and buffers them. Returns `false` if the client closed the connection instead.
    pub async fn receive(&mut self) -> bool {
        let read = tokio::time::timeout(TEST_TIMEOUT, self.stream.read_buf(&mut self.input)).await.unwrap();
        read.is_ok_and(|bytes| bytes > 0)
    }

    /// Closes the connection, and waits until the client has detected that and closed its end.
    pub async fn disconnect(mut self) {
        // An error means that the client has already reset the connection.
        let _ = self.stream.shutdown().await;
        while self.receive().await {}
    }

    /// Returns the next request, answering any pings that precede it.
    pub async fn request(&mut self) -> ScriptedServerRequest {
        loop {
            let frame = self.frame().await.unwrap();
            let mut reader = JuteReader::new(&frame);
            let RequestHeader { xid, op } = RequestHeader::decode(&mut reader).unwrap();
            if xid == xid::PING {
                self.reply(xid, 0, 0, &[]).await;
            } else {
                return ScriptedServerRequest { xid, op: OpCode::from_i32(op).unwrap(), record: reader.rest() };
            }
        }
    }

    pub async fn expect(&mut self, op: OpCode) -> ScriptedServerRequest {
        let request = self.request().await;
        assert_eq!(request.op, op);
        request
    }

    /// Checks that the next request is `op`, answers it with `record`, and returns it.
    pub async fn expect_and_answer(&mut self, op: OpCode, zxid: i64, record: &impl Encode) -> ScriptedServerRequest {
        let request = self.expect(op).await;
        self.answer(&request, zxid, record).await;
        request
    }

    /// Checks that the next request is `op`, replies with the code `err` and no record, and returns the request.
    pub async fn expect_and_reply(&mut self, op: OpCode, zxid: i64, err: i32) -> ScriptedServerRequest {
        let request = self.expect(op).await;
        self.reply(request.xid, zxid, err, &[]).await;
        request
    }

    pub async fn grant(&mut self, timeout_ms: i32) {
        self.grant_as(if timeout_ms > 0 { 7 } else { 0 }, timeout_ms, false).await;
    }

    pub async fn grant_as(&mut self, session_id: i64, timeout_ms: i32, read_only: bool) {
        let response = ConnectResponse {
            protocol_version: 0,
            timeout_ms,
            session_id,
            password: Some(Bytes::from_static(&[9; 16])),
            read_only: Some(read_only),
        };
        self.stream.write_all(&frame::encode(&response)).await.unwrap();
    }

    pub async fn reply(&mut self, xid: i32, zxid: i64, err: i32, record: &[u8]) {
        let mut out = BytesMut::new();
        frame::put(&mut out, |out| {
            ReplyHeader { xid, zxid: Zxid(zxid), err }.encode(out);
            out.extend_from_slice(record);
        });
        self.stream.write_all(&out).await.unwrap();
    }

    pub async fn answer(&mut self, request: &ScriptedServerRequest, zxid: i64, record: &impl Encode) {
        self.reply(request.xid, zxid, 0, &record.to_bytes()).await;
    }

    pub async fn notify(&mut self, kind: i32, path: &str) {
        let event = WatcherEvent { kind, state: 3, path: path.to_owned() };
        self.reply(xid::NOTIFICATION, -1, 0, &event.to_bytes()).await;
    }
}

pub fn data(data: &'static str) -> GetDataResponse {
    GetDataResponse { data: Some(Bytes::from_static(data.as_bytes())), stat: Stat::default() }
}
