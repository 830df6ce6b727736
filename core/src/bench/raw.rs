//! A session without the client library: it writes requests into a socket and looks at the headers of the replies. On a machine that the
//! load shares with the server, the library's futures and channels cost as much as the server's own work.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Failure;
use super::options::SESSION_TIMEOUT;
use super::requests::{Choice, Requests};
use crate::jute::{Decode, Encode, Put};
use crate::wire::proto::{ConnectRequest, ReplyHeader, RequestHeader};
use crate::wire::{Acl, ErrorCode, OpCode, frame};

/// Room for what one read brings, in bytes.
const READ_BYTES: usize = 8 << 10;
/// The longest reply, in bytes.
const LONGEST_REPLY: usize = 256 << 20;

/// One connection with its session.
pub(super) struct RawSession {
    stream: TcpStream,
    depth: usize,
    last_xid: i32,
    /// The xids of the requests under way, and when each was made.
    under_way: VecDeque<(i32, Instant)>,
    /// How requests were answered, and after how long.
    replies: Vec<(ErrorCode, Duration)>,
    open_acl: Bytes,
    input: BytesMut,
    out: BytesMut,
}

impl RawSession {
    /// Opens the session with this number, which keeps `depth` requests under way. The sessions take the hosts in turn.
    pub(super) async fn open(hosts: &str, number: u32, depth: usize) -> Result<Self, Failure> {
        if hosts.contains('/') {
            return Err(Failure::Usage(format!("--raw knows no chroot: leave it out of {hosts}")));
        }
        let host = hosts.split(',').cycle().nth(number as usize).unwrap_or(hosts).trim();
        let opened =
            tokio::time::timeout(SESSION_TIMEOUT, handshake(host)).await.unwrap_or_else(|late| Err(late.into()));
        Ok(RawSession {
            stream: opened.map_err(|error| Failure::Raw { host: host.to_owned(), error })?,
            depth,
            last_xid: 0,
            under_way: VecDeque::new(),
            replies: Vec::new(),
            open_acl: Acl::open().to_bytes(),
            input: BytesMut::new(),
            out: BytesMut::new(),
        })
    }

    /// Makes as many requests as may be under way, and waits until bytes come or go. Dropping the future loses nothing.
    pub(super) async fn exchange(&mut self, requests: &mut Requests) -> io::Result<()> {
        let now = Instant::now();
        while self.under_way.len() < self.depth {
            let xid = self.next_xid(now);
            frame::put(&mut self.out, |out| encode(xid, requests.choose(), &self.open_acl, out));
        }
        self.transfer().await
    }

    /// The outcomes and latencies of the requests that were answered since the last call.
    pub(super) fn replies(&mut self) -> impl Iterator<Item = (ErrorCode, Duration)> {
        self.replies.drain(..)
    }

    /// Waits for what is under way, and closes the session.
    pub(super) async fn close(mut self) {
        let header = RequestHeader { xid: self.next_xid(Instant::now()), op: OpCode::CloseSession.code() };
        frame::put(&mut self.out, |out| header.encode(out));
        while !self.under_way.is_empty() && self.transfer().await.is_ok() {}
    }

    fn next_xid(&mut self, now: Instant) -> i32 {
        self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
        self.under_way.push_back((self.last_xid, now));
        self.last_xid
    }

    /// Reads while it cannot write: a server whose replies are not taken reads no more requests.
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
        while let Some(reply) = frame::take(&mut self.input, LONGEST_REPLY).map_err(io::Error::other)? {
            let header = ReplyHeader::from_bytes(&reply).map_err(io::Error::other)?;
            let asked = self.under_way.pop_front_if(|(xid, _)| *xid == header.xid);
            let (_, began) = asked.ok_or_else(|| io::Error::other("a reply is out of order"))?;
            self.replies.push((ErrorCode::from_i32(header.err), now - began));
        }
        Ok(())
    }
}

/// A connection on which a new session is open.
async fn handshake(host: &str) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(host).await?;
    stream.set_nodelay(true)?;
    let request = ConnectRequest { timeout_ms: SESSION_TIMEOUT.as_millis() as i32, ..ConnectRequest::default() };
    stream.write_all(&frame::of(&request)).await?;
    let length = stream.read_u32().await?;
    tokio::io::copy(&mut (&mut stream).take(length.into()), &mut tokio::io::sink()).await?;
    Ok(stream)
}

fn encode(xid: i32, choice: Choice<'_>, open_acl: &[u8], out: &mut BytesMut) {
    let (op, path) = match choice {
        Choice::Get(path) => (OpCode::GetData, path),
        Choice::Set(path, _) => (OpCode::SetData, path),
        Choice::Create(path, ..) => (OpCode::Create2, path),
    };
    RequestHeader { xid, op: op.code() }.encode(out);
    out.put_str(path);
    match choice {
        // No watch.
        Choice::Get(_) => out.put_bool(false),
        Choice::Set(_, data) => {
            out.put_buffer(Some(data));
            // Any version.
            out.put_int(-1);
        }
        Choice::Create(_, data, mode) => {
            out.put_buffer(Some(data));
            out.extend_from_slice(open_acl);
            out.put_int(mode.flags());
        }
    }
}
