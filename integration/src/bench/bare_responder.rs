//! A stand-in server that shows the highest rate that this machine allows. Its single thread answers the requests of
//! `menagerie bench` with canned replies, and keeps no tree.
//!
//! Each iteration reads every ready socket, and at once answers the connections that sent only reads. It then appends
//! the write requests to a preallocated file with one `write` and one `fdatasync`, and answers the other connections.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::net::Ipv4Addr;
use std::path::Path;

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};

const LISTENER: Token = Token(usize::MAX);
/// The log file grows in sparse steps of this size, as the server's does.
const PREALLOC_BYTES: u64 = 64 << 20;
/// The size of the value in a `getData` reply, which is the default of `menagerie bench`.
const VALUE_BYTES: usize = 100;
const STAT_BYTES: usize = 68;

/// Opcodes and error codes of ZooKeeper's `ZooDefs.OpCode` and `KeeperException.Code`.
const CREATE: i32 = 1;
const DELETE: i32 = 2;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const PING: i32 = 11;
const CREATE2: i32 = 15;
const CLOSE_SESSION: i32 = -11;
const NO_NODE: i32 = -101;

struct BenchStubServerConnection {
    stream: TcpStream,
    has_session: bool,
    input: Vec<u8>,
    output: Vec<u8>,
}

/// Serves loopback `port` until the process is killed, with the log in `directory`.
pub fn run(port: u16, directory: &Path) -> io::Result<()> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1024));
    let mut listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port).into())?;
    poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
    let (mut file, mut written, mut allocated) = (File::create(directory.join("log"))?, 0, 0);
    let (mut connections, mut writers) = (Vec::<Option<BenchStubServerConnection>>::new(), Vec::new());
    let (mut log, mut scratch) = (Vec::new(), vec![0; 64 << 10]);
    loop {
        match poll.poll(&mut events, None) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            polled => polled?,
        }
        for token in events.iter().map(mio::event::Event::token) {
            if token == LISTENER {
                while let Ok((mut stream, _)) = listener.accept() {
                    stream.set_nodelay(true)?;
                    poll.registry().register(&mut stream, Token(connections.len()), Interest::READABLE)?;
                    connections.push(Some(BenchStubServerConnection {
                        stream,
                        has_session: false,
                        input: vec![],
                        output: vec![],
                    }));
                }
            } else if let Some(connection) = &mut connections[token.0] {
                let logged = log.len();
                let mut outcome = connection.receive(&mut scratch, &mut log);
                if log.len() > logged {
                    writers.push(token.0);
                } else {
                    outcome = outcome.and_then(|()| connection.send());
                }
                connections[token.0].take_if(|_| outcome.is_err());
            }
        }
        if !log.is_empty() {
            written += log.len() as u64;
            if written > allocated {
                allocated = written.next_multiple_of(PREALLOC_BYTES);
                file.set_len(allocated)?;
            }
            file.write_all(&log)?;
            file.sync_data()?;
            log.clear();
        }
        for writer in writers.drain(..) {
            connections[writer].take_if(|connection| connection.send().is_err());
        }
    }
}

impl BenchStubServerConnection {
    /// Reads the socket and prepares a reply to each complete frame. Appends write requests to `log`.
    fn receive(&mut self, scratch: &mut [u8], log: &mut Vec<u8>) -> io::Result<()> {
        loop {
            let read = match self.stream.read(scratch) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
                read => read?,
            };
            self.input.extend_from_slice(&scratch[..read]);
            if read < scratch.len() {
                break;
            }
        }
        let mut rest = &self.input[..];
        while let Some(frame) = length_prefixed(rest) {
            let start = self.output.len();
            self.output.extend([0; 4]);
            if std::mem::replace(&mut self.has_session, true) {
                reply(&frame[4..], &mut self.output, log).ok_or(ErrorKind::InvalidData)?;
            } else {
                // The protocol version, a timeout of 30 s, session 1, an empty password and the read-only flag.
                self.output.extend([0, 30_000, 0, 1, 0].into_iter().flat_map(i32::to_be_bytes));
                self.output.push(0);
            }
            let length = (self.output.len() - start - 4) as u32;
            self.output[start..start + 4].copy_from_slice(&length.to_be_bytes());
            rest = &rest[frame.len()..];
        }
        let consumed = self.input.len() - rest.len();
        self.input.drain(..consumed);
        Ok(())
    }

    /// Sends the replies. Fails if the socket's buffer is full, which the benchmark's loads never cause.
    fn send(&mut self) -> io::Result<()> {
        self.stream.write_all(&self.output)?;
        self.output.clear();
        Ok(())
    }
}

/// Appends the reply to `request` to `out`. Returns `None` if the request is truncated.
fn reply(request: &[u8], out: &mut Vec<u8>, log: &mut Vec<u8>) -> Option<()> {
    let (xid, rest) = request.split_first_chunk::<4>()?;
    let (op, body) = rest.split_first_chunk::<4>()?;
    let op = i32::from_be_bytes(*op);
    let is_write = matches!(op, CREATE | CREATE2 | DELETE | SET_DATA | CLOSE_SESSION);
    if is_write {
        log.extend_from_slice(request);
    }
    out.extend(xid);
    out.extend(1_i64.to_be_bytes());
    out.extend(if is_write || matches!(op, GET_DATA | PING) { 0 } else { NO_NODE }.to_be_bytes());
    match op {
        CREATE | CREATE2 => out.extend_from_slice(length_prefixed(body)?),
        GET_DATA => {
            out.extend((VALUE_BYTES as u32).to_be_bytes());
            out.extend_from_slice(&[0; VALUE_BYTES]);
        }
        _ => {}
    }
    if matches!(op, CREATE2 | GET_DATA | SET_DATA) {
        out.extend_from_slice(&[0; STAT_BYTES]);
    }
    Some(())
}

/// Returns the first frame or string in `bytes`, including its length prefix, if it is complete.
fn length_prefixed(bytes: &[u8]) -> Option<&[u8]> {
    bytes.get(..4 + u32::from_be_bytes(*bytes.first_chunk()?) as usize)
}
