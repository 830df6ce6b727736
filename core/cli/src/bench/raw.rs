//! A minimal session for `--raw`, which writes requests directly to a socket and decodes only the reply headers.
//!
//! When the benchmark shares a machine with the server, the futures and channels of `Client` cost as much CPU as the
//! server's own work.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::future::select_ok;
use menagerie_core::wire::jute::{Decode, Encode, JuteBufMutExt};
use menagerie_core::wire::proto::{ConnectRequest, ReplyHeader, RequestHeader};
use menagerie_core::wire::{Acl, ErrorCode, OpCode, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};

use super::BenchError;
use super::options::SESSION_TIMEOUT;
use super::requests::{BenchRequestGenerator, UnsentBenchRequest};

/// Buffer space reserved for each read, in bytes.
const READ_BYTES: usize = 8 << 10;
/// Maximum size of a reply, in bytes.
const MAX_REPLY_BYTES: usize = 256 << 20;

/// A session on a plain TCP connection that bypasses `Client`.
pub(super) struct RawBenchSession {
    stream: TcpStream,
    depth: usize,
    last_xid: i32,
    /// The xid and start time of each request in flight, oldest first.
    in_flight: VecDeque<(i32, Instant)>,
    /// The error code and latency of each reply not yet consumed by the caller.
    replies: Vec<(ErrorCode, Duration)>,
    open_acl: Bytes,
    input: BytesMut,
    out: BytesMut,
}

impl RawBenchSession {
    /// Opens a session that keeps `depth` requests in flight. `number` selects one of `hosts`, round-robin.
    pub(super) async fn open(hosts: &str, number: u32, depth: usize) -> Result<Self, BenchError> {
        if hosts.contains('/') {
            return Err(BenchError::Usage(format!("--raw does not support a chroot: remove it from {hosts}")));
        }
        let host = hosts.split(',').cycle().nth(number as usize).unwrap_or(hosts).trim();
        let opened =
            tokio::time::timeout(SESSION_TIMEOUT, handshake(host)).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        Ok(RawBenchSession {
            stream: opened.map_err(|error| BenchError::Raw { host: host.to_owned(), error })?,
            depth,
            last_xid: 0,
            in_flight: VecDeque::new(),
            replies: Vec::new(),
            open_acl: Acl::open().to_bytes(),
            input: BytesMut::new(),
            out: BytesMut::new(),
        })
    }

    /// Queues requests until `depth` are in flight, then performs one socket read or write. Cancel safe.
    pub(super) async fn exchange(&mut self, requests: &mut BenchRequestGenerator) -> io::Result<()> {
        let now = Instant::now();
        while self.in_flight.len() < self.depth {
            let xid = self.next_xid(now);
            frame::put(&mut self.out, |out| encode(xid, requests.choose(), &self.open_acl, out));
        }
        self.transfer().await
    }

    /// Returns the error code and latency of each reply received since the last call.
    pub(super) fn replies(&mut self) -> impl Iterator<Item = (ErrorCode, Duration)> {
        self.replies.drain(..)
    }

    /// Sends `closeSession` and waits until all outstanding requests are answered or the connection fails.
    pub(super) async fn close(&mut self) {
        let header = RequestHeader { xid: self.next_xid(Instant::now()), op: OpCode::CloseSession.code() };
        frame::put(&mut self.out, |out| header.encode(out));
        while !self.in_flight.is_empty() && self.transfer().await.is_ok() {}
        if self.in_flight.is_empty() {
            // The reply to `closeSession` is not part of the workload.
            self.replies.pop();
        }
    }

    pub(super) fn unanswered_count(&self) -> usize {
        self.in_flight.len()
    }

    fn next_xid(&mut self, now: Instant) -> i32 {
        self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
        self.in_flight.push_back((self.last_xid, now));
        self.last_xid
    }

    /// Performs one write, or a read if no write is possible. Reading while writes are blocked avoids a deadlock: a
    /// server stops reading requests when its replies are not consumed.
    async fn transfer(&mut self) -> io::Result<()> {
        let (mut reader, mut writer) = self.stream.split();
        self.input.reserve(READ_BYTES);
        let read = tokio::select! {
            biased;
            written = writer.write_buf(&mut self.out), if !self.out.is_empty() => return written.map(drop),
            read = reader.read_buf(&mut self.input) => read?,
        };
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let now = Instant::now();
        while let Some(reply) = frame::take(&mut self.input, MAX_REPLY_BYTES).map_err(io::Error::other)? {
            let header = ReplyHeader::from_bytes(&reply).map_err(io::Error::other)?;
            let request = self.in_flight.pop_front_if(|(xid, _)| *xid == header.xid);
            let (_, began) = request.ok_or_else(|| io::Error::other("a reply is out of order"))?;
            self.replies.push((ErrorCode::from_i32(header.err), now - began));
        }
        Ok(())
    }
}

/// Connects to `host` and establishes a new session.
async fn handshake(host: &str) -> io::Result<TcpStream> {
    // Try all addresses in parallel, because some may drop packets.
    let attempts: Vec<_> = lookup_host(host).await?.map(|address| Box::pin(TcpStream::connect(address))).collect();
    if attempts.is_empty() {
        return Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
    }
    let (mut stream, _) = select_ok(attempts).await?;
    stream.set_nodelay(true)?;
    let request = ConnectRequest { timeout_ms: SESSION_TIMEOUT.as_millis() as i32, ..ConnectRequest::default() };
    stream.write_all(&frame::encode(&request)).await?;
    let length = stream.read_u32().await?;
    tokio::io::copy(&mut (&mut stream).take(length.into()), &mut tokio::io::sink()).await?;
    Ok(stream)
}

fn encode(xid: i32, choice: UnsentBenchRequest<'_>, open_acl: &[u8], out: &mut BytesMut) {
    let (op, path) = match choice {
        UnsentBenchRequest::Get(path) => (OpCode::GetData, path),
        UnsentBenchRequest::Set(path, _) => (OpCode::SetData, path),
        UnsentBenchRequest::Create(path, ..) => (OpCode::Create2, path),
    };
    RequestHeader { xid, op: op.code() }.encode(out);
    out.put_str(path);
    match choice {
        // No watch.
        UnsentBenchRequest::Get(_) => out.put_bool(false),
        UnsentBenchRequest::Set(_, data) => {
            out.put_buffer(Some(data));
            // Any version.
            out.put_int(-1);
        }
        UnsentBenchRequest::Create(_, data, mode) => {
            out.put_buffer(Some(data));
            out.extend_from_slice(open_acl);
            out.put_int(mode.flags());
        }
    }
}
