//! The raw protocol client of the tests. It can send anything: whole frames, partial frames and garbage. It never pings
//! or reconnects by itself.
//!
//! [`RawConnection`] blocks. [`AsyncRawSession`] is for programs that need thousands of connections.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use menagerie_core::wire::jute::{Decode, DecodeError, Encode, JuteReader};
use menagerie_core::wire::proto::{
    ConnectRequest, ConnectResponse, CreateRequest, MultiOp, PathVersionRequest, ReplyHeader, RequestHeader,
    SetDataRequest, WatchableReadRequest,
};
use menagerie_core::wire::{Acl, CreateMode, OpCode, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The default timeout for connecting, reading and writing.
const IO_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest frame accepted from a server, in bytes.
pub const MAX_FRAME: usize = 64 << 20;

/// The body of a request that has none, such as a ping.
#[derive(Debug, Clone, Copy)]
pub struct EmptyRequestBody;

impl Encode for EmptyRequestBody {
    fn encode(&self, _: &mut BytesMut) {}
}

/// A request body that is encoded as exactly these bytes.
#[derive(Debug, Clone, Copy)]
pub struct RawRequestBody<'a>(pub &'a [u8]);

impl Encode for RawRequestBody<'_> {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(self.0);
    }
}

/// Returns a request for a new session.
pub fn connect_request(timeout_ms: i32) -> ConnectRequest {
    let password = Some(Bytes::from_static(&[0; 16]));
    ConnectRequest { timeout_ms, password, read_only: Some(false), ..ConnectRequest::default() }
}

/// Returns a request that creates a persistent znode with the open ACL.
pub fn create_request(path: &str, data: impl Into<Bytes>) -> CreateRequest {
    CreateRequest { path: path.to_owned(), data: Some(data.into()), acl: Acl::open(), flags: 0 }
}

/// Returns a request that creates an empty ephemeral znode with the open ACL.
pub fn ephemeral_request(path: &str) -> CreateRequest {
    CreateRequest { flags: CreateMode::Ephemeral.flags(), ..create_request(path, "") }
}

/// Returns the body of a read that sets no watch.
pub fn read_request(path: &str) -> WatchableReadRequest {
    WatchableReadRequest { path: path.to_owned(), watch: false }
}

/// Returns the body of a read that sets a watch.
pub fn watch_request(path: &str) -> WatchableReadRequest {
    WatchableReadRequest { path: path.to_owned(), watch: true }
}

/// Returns a `setData` request without a version check.
pub fn set_data_request(path: &str, data: impl Into<Bytes>) -> SetDataRequest {
    SetDataRequest { path: path.to_owned(), data: Some(data.into()), version: -1 }
}

/// Returns a multi operation that creates a persistent znode with the open ACL.
pub fn create_op(path: &str, data: impl Into<Bytes>) -> MultiOp {
    MultiOp::Create(OpCode::Create, create_request(path, data))
}

/// Returns a multi operation that deletes a znode without a version check.
pub fn delete_op(path: &str) -> MultiOp {
    MultiOp::Delete(PathVersionRequest { path: path.to_owned(), version: -1 })
}

/// Returns a multi operation that checks a znode's version.
pub fn check_op(path: &str, version: i32) -> MultiOp {
    MultiOp::Check(PathVersionRequest { path: path.to_owned(), version })
}

/// Encodes a request as a frame.
pub fn request_frame(xid: i32, op: OpCode, body: &impl Encode) -> Bytes {
    frame_with_header(&RequestHeader { xid, op: op.code() }, |out| body.encode(out))
}

/// Encodes a frame whose opcode or body may be invalid.
pub fn frame_with_header(header: &RequestHeader, body: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::new();
    frame::put(&mut out, |out| {
        header.encode(out);
        body(out);
    });
    out.freeze()
}

/// Returns true if `error` means that the server closed the connection.
pub fn is_hang_up(error: &io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}

/// Converts a decoding error to an I/O error of kind `InvalidData`.
pub fn invalid(error: DecodeError) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}

fn split_reply(reply: &Bytes) -> io::Result<(ReplyHeader, Bytes)> {
    let mut reader = JuteReader::new(reply);
    let header = ReplyHeader::decode(&mut reader).map_err(invalid)?;
    Ok((header, reply.slice(reply.len() - reader.remaining()..)))
}

/// A blocking connection to a client port.
#[derive(Debug)]
pub struct RawConnection {
    stream: TcpStream,
    /// Bytes received after the last complete frame.
    input: BytesMut,
}

impl RawConnection {
    /// Connects to 127.0.0.1:`port` and sends nothing.
    pub fn open(port: u16) -> io::Result<Self> {
        Self::connect((Ipv4Addr::LOCALHOST, port).into(), IO_TIMEOUT)
    }

    /// Connects to `address` and sends nothing. `timeout` also applies to every read and write.
    pub fn connect(address: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, input: BytesMut::new() })
    }

    /// Connects to 127.0.0.1:`port` and opens a session.
    pub fn with_session(port: u16, timeout_ms: i32) -> io::Result<Self> {
        let mut connection = Self::open(port)?;
        connection.open_session(timeout_ms)?;
        Ok(connection)
    }

    /// Returns the underlying socket.
    pub fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Sends bytes without framing them.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Sends `content` with a length prefix.
    pub fn send_frame(&mut self, content: &[u8]) -> io::Result<()> {
        let mut out = BytesMut::new();
        frame::put(&mut out, |out| out.extend_from_slice(content));
        self.send_bytes(&out)
    }

    /// Performs the handshake for a new session.
    pub fn open_session(&mut self, timeout_ms: i32) -> io::Result<ConnectResponse> {
        self.handshake(&connect_request(timeout_ms))
    }

    /// Sends `request` and returns the server's response.
    pub fn handshake(&mut self, request: &ConnectRequest) -> io::Result<ConnectResponse> {
        self.send_bytes(&frame::encode(request))?;
        ConnectResponse::from_bytes(&self.receive()?).map_err(invalid)
    }

    /// Sends a request and returns the next reply, which is a watch event if one arrives first.
    pub fn request(&mut self, xid: i32, op: OpCode, body: &impl Encode) -> io::Result<(ReplyHeader, Bytes)> {
        self.send_bytes(&request_frame(xid, op, body))?;
        self.receive_reply()
    }

    /// Returns the header and body of the next reply or watch event.
    pub fn receive_reply(&mut self) -> io::Result<(ReplyHeader, Bytes)> {
        split_reply(&self.receive()?)
    }

    /// Returns the content of the next frame.
    ///
    /// # Errors
    /// `UnexpectedEof` or `ConnectionReset` if the server closes the connection first.
    pub fn receive(&mut self) -> io::Result<Bytes> {
        let mut chunk = [0; 16 * 1024];
        loop {
            if let Some(content) = frame::take(&mut self.input, MAX_FRAME).map_err(io::Error::other)? {
                return Ok(content);
            }
            match self.stream.read(&mut chunk)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                read => self.input.extend_from_slice(&chunk[..read]),
            }
        }
    }

    /// Discards input until the server closes the connection. Fails if a read times out first.
    pub fn wait_for_hang_up(mut self) -> io::Result<()> {
        match io::copy(&mut self.stream, &mut io::sink()) {
            Err(error) if error.kind() != ErrorKind::ConnectionReset => {
                Err(io::Error::new(error.kind(), format!("the server did not close the connection: {error}")))
            }
            _ => Ok(()),
        }
    }
}

/// An asynchronous connection with an open session and no I/O timeouts.
#[derive(Debug)]
pub struct AsyncRawSession {
    /// The session id.
    pub id: i64,
    stream: tokio::net::TcpStream,
    input: BytesMut,
}

impl AsyncRawSession {
    /// Connects to `address` and opens a session.
    pub async fn open(address: SocketAddr, timeout_ms: i32) -> io::Result<Self> {
        let mut stream = tokio::net::TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        stream.write_all(&frame::encode(&connect_request(timeout_ms))).await?;
        let mut session = Self { id: 0, stream, input: BytesMut::new() };
        session.id = ConnectResponse::from_bytes(&session.receive().await?).map_err(invalid)?.session_id;
        Ok(session)
    }

    /// Sends a request without waiting for the reply.
    pub async fn send(&mut self, xid: i32, op: OpCode, body: &(impl Encode + Sync)) -> io::Result<()> {
        self.stream.write_all(&request_frame(xid, op, body)).await
    }

    /// Returns the header of the next reply. Cancel safe.
    pub async fn receive_header(&mut self) -> io::Result<ReplyHeader> {
        Ok(split_reply(&self.receive().await?)?.0)
    }

    async fn receive(&mut self) -> io::Result<Bytes> {
        loop {
            if let Some(content) = frame::take(&mut self.input, MAX_FRAME).map_err(io::Error::other)? {
                return Ok(content);
            }
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
    }
}
