//! The clients of the fairness benchmark. They send prepared frames and discard the replies, so that they leave the CPU
//! to the servers.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use menagerie_core::wire::jute::Decode;
use menagerie_core::wire::proto::{
    MultiOp, MultiRequest, MultiResponse, MultiResult, PathVersionRequest, RemoveRecursiveRequest, WatchableReadRequest,
};
use menagerie_core::wire::{ErrorCode, OpCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};

use crate::TestResult;
use crate::harness::raw::{EmptyRequestBody, RawConnection, create_request, request_frame, set_data_request};

/// The session timeout to ask for, in milliseconds. These clients never ping.
pub const SESSION_TIMEOUT_MS: i32 = 600_000;
/// The znode with many children.
pub const DIRECTORY: &str = "/directory";
const POLITE_PATH: &str = "/polite";
const GREEDY_PATH: &str = "/greedy";
const VALUE: &[u8] = &[7; 100];
/// The number of small requests that are sent in one write to the socket.
const BATCH_REQUESTS: usize = 500;
const READ_BUFFER_BYTES: usize = 256 << 10;

/// Creates the znodes that the clients use, with `children` children of [`DIRECTORY`].
pub fn create_znodes(port: u16, children: usize) -> TestResult {
    let mut connection = RawConnection::with_session(port, SESSION_TIMEOUT_MS)?;
    let parents = [DIRECTORY, POLITE_PATH, GREEDY_PATH].map(str::to_owned).into_iter();
    let paths: Vec<String> =
        parents.chain((0..children).map(|child| format!("{DIRECTORY}/child-{child:07}"))).collect();
    for paths in paths.chunks(1_000) {
        let ops = paths.iter().map(|path| MultiOp::Create(OpCode::Create, create_request(path, ""))).collect();
        let (header, body) = connection.request(1, OpCode::Multi, &MultiRequest { ops })?;
        if header.err != 0 {
            return Err(format!("cannot create the benchmark's znodes: error code {}", header.err).into());
        }
        // A failed operation is reported in the body. The operations before it have the code 0.
        for (path, result) in paths.iter().zip(MultiResponse::from_bytes(&body)?.results) {
            if let MultiResult::Error { err } = result
                && err != 0
            {
                return Err(format!("cannot create {path}: error code {err}").into());
            }
        }
    }
    Ok(())
}

/// The write latencies of a polite client, which has one small write outstanding at a time.
#[derive(Debug)]
pub struct PoliteClientLatencies {
    /// The latencies in ascending order. The last write may have failed.
    latencies: Vec<Duration>,
    /// Whether the last write failed, because the connection was lost or the server returned an error.
    pub has_failed: bool,
}

impl PoliteClientLatencies {
    /// Writes until `is_done` returns true or a write fails, and sleeps for `think_time` after each write.
    pub fn measure(port: u16, think_time: Duration, mut is_done: impl FnMut() -> bool) -> io::Result<Self> {
        let mut connection = RawConnection::with_session(port, SESSION_TIMEOUT_MS)?;
        let write = request_frame(1, OpCode::SetData, &set_data_request(POLITE_PATH, VALUE));
        let (mut latencies, mut has_failed) = (Vec::new(), false);
        while latencies.is_empty() || !(has_failed || is_done()) {
            let began = Instant::now();
            let reply = connection.send_bytes(&write).and_then(|()| connection.receive_reply());
            latencies.push(began.elapsed());
            has_failed = !reply.is_ok_and(|(header, _)| header.err == 0);
            thread::sleep(think_time);
        }
        latencies.sort_unstable();
        Ok(PoliteClientLatencies { latencies, has_failed })
    }

    /// Returns the latency at `percentile`, in milliseconds.
    pub fn percentile_ms(&self, percentile: usize) -> f64 {
        let index = (self.latencies.len() * percentile).div_ceil(100).saturating_sub(1);
        self.latencies.get(index).map_or(f64::NAN, |latency| latency.as_secs_f64() * 1e3)
    }
}

/// A kind of client that sends as much as the server accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum GreedyClientKind {
    /// 1,000 writes of 100 bytes in flight
    SmallWrites,
    /// Multis of 20,000 writes
    Multis,
    /// 40 multis in flight that recursively delete the large directory and then fail a check (Menagerie only)
    FailingDeletes,
    /// Writes of 1 MB
    LargeWrites,
    /// Listings of the large directory
    Listings,
    /// 1,000 small reads in flight
    Reads,
    /// 200,000 watches on each connection, which is then closed
    Watches,
}

impl GreedyClientKind {
    /// Encodes the load as batches of frames, each with its number of requests.
    pub(super) fn batches(self) -> Vec<(Bytes, usize)> {
        let read = |op, path: &str, watch| request_frame(1, op, &WatchableReadRequest { path: path.to_owned(), watch });
        let write = |data: &[u8]| request_frame(1, OpCode::SetData, &set_data_request(GREEDY_PATH, data.to_vec()));
        let repeated = |frame: Bytes, count| vec![(frame.repeat(count).into(), count)];
        match self {
            GreedyClientKind::SmallWrites => repeated(write(VALUE), BATCH_REQUESTS),
            GreedyClientKind::Multis => {
                let ops = vec![MultiOp::SetData(set_data_request(GREEDY_PATH, "")); 20_000];
                repeated(request_frame(1, OpCode::Multi, &MultiRequest { ops }), 1)
            }
            GreedyClientKind::FailingDeletes => {
                let remove = RemoveRecursiveRequest { path: DIRECTORY.to_owned(), limit: i32::MAX };
                let check = PathVersionRequest { path: "/missing".to_owned(), version: -1 };
                let ops = vec![MultiOp::RemoveRecursive(remove), MultiOp::Check(check)];
                repeated(request_frame(1, OpCode::Multi, &MultiRequest { ops }), 20)
            }
            GreedyClientKind::LargeWrites => repeated(write(&vec![7; 1_000_000]), 2),
            GreedyClientKind::Listings => repeated(read(OpCode::GetChildren, DIRECTORY, false), 2),
            GreedyClientKind::Reads => repeated(read(OpCode::GetData, POLITE_PATH, false), BATCH_REQUESTS),
            GreedyClientKind::Watches => {
                let watch = |batch, index| read(OpCode::Exists, &format!("/missing/{batch}/{index}"), true);
                let batch = |batch| (0..BATCH_REQUESTS).flat_map(|index| watch(batch, index)).collect();
                (0..200_000 / BATCH_REQUESTS).map(|number| (batch(number), BATCH_REQUESTS)).collect()
            }
        }
    }

    /// Keeps two of `batches` in flight until `stop` is set, and counts the replies in `answered`.
    pub(super) fn run(
        self,
        port: u16,
        batches: &[(Bytes, usize)],
        stop: &AtomicBool,
        answered: &AtomicU64,
    ) -> TestResult {
        let per_connection = if self == GreedyClientKind::Watches { batches.len() } else { usize::MAX };
        while !stop.load(Ordering::Relaxed) {
            let connection = RawConnection::with_session(port, SESSION_TIMEOUT_MS)?;
            let mut stream = connection.stream();
            // The channel has no capacity, so it accepts a batch only once the previous one is answered.
            let (sent, to_receive) = mpsc::sync_channel(0);
            thread::scope(|scope| -> TestResult {
                let receiver = scope.spawn(|| discard_replies(connection.stream(), to_receive, answered));
                let mut batches = batches.iter().cycle().take(per_connection);
                while let Some((frames, count)) = batches.next()
                    && !stop.load(Ordering::Relaxed)
                    && stream.write_all(frames).is_ok()
                    && sent.send(*count).is_ok()
                {}
                drop(sent);
                Ok(receiver.join().map_err(|_| "the receiving thread panicked")??)
            })?;
        }
        Ok(())
    }
}

/// Reads and discards one batch of replies for each batch size received on `counts`, and adds that size to `answered`.
fn discard_replies(stream: &TcpStream, counts: mpsc::Receiver<usize>, answered: &AtomicU64) -> io::Result<()> {
    let mut input = BufReader::with_capacity(READ_BUFFER_BYTES, stream);
    for count in counts {
        for _ in 0..count {
            let mut header = [0; 20];
            input.read_exact(&mut header)?;
            let mut left = body_bytes(header)?;
            while left > 0 {
                let skipped = input.fill_buf()?.len().min(left);
                if skipped == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                input.consume(skipped);
                left -= skipped;
            }
        }
        answered.fetch_add(count as u64, Ordering::Relaxed);
    }
    Ok(())
}

/// Returns the size of the body that follows a length prefix and reply header. Fails on any error code but `NONODE`.
fn body_bytes(header: [u8; 20]) -> io::Result<usize> {
    let (length, code) = ((&header[..4]).get_u32() as usize, (&header[16..]).get_i32());
    match ErrorCode::from_i32(code) {
        ErrorCode::Ok | ErrorCode::NoNode => Ok(length.saturating_sub(16)),
        code => Err(io::Error::other(format!("a request failed with {code:?}"))),
    }
}

/// Sessions that each list [`DIRECTORY`] once, all at the same time.
#[derive(Debug)]
pub struct GetChildrenBurst(Vec<TcpStream>);

impl GetChildrenBurst {
    /// Opens `readers` sessions.
    pub fn connect(port: u16, readers: usize) -> io::Result<Self> {
        let open = |_| RawConnection::with_session(port, SESSION_TIMEOUT_MS)?.stream().try_clone();
        (0..readers).map(open).collect::<io::Result<_>>().map(GetChildrenBurst)
    }

    /// Lists the directory on every session. Returns the body size of each reply in bytes, and leaves out the sessions
    /// that failed.
    pub fn list(self) -> io::Result<Vec<usize>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let buffer = std::cell::RefCell::new(vec![0; READ_BUFFER_BYTES]);
        let list = |stream: TcpStream| async {
            stream.set_nonblocking(true)?;
            let mut stream = tokio::net::TcpStream::from_std(stream)?;
            let request = WatchableReadRequest { path: DIRECTORY.to_owned(), watch: false };
            stream.write_all(&request_frame(1, OpCode::GetChildren, &request)).await?;
            let mut header = [0; 20];
            stream.read_exact(&mut header).await?;
            let (expected, mut received) = (body_bytes(header)?, 0);
            while received < expected {
                stream.ready(Interest::READABLE).await?;
                match stream.try_read(&mut buffer.borrow_mut()) {
                    Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Ok(read) => received += read,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    Err(error) => return Err(error),
                }
            }
            stream.write_all(&request_frame(2, OpCode::CloseSession, &EmptyRequestBody)).await?;
            Ok(received)
        };
        let sizes = runtime.block_on(futures_util::future::join_all(self.0.into_iter().map(list)));
        Ok(sizes.into_iter().flatten().collect())
    }
}

/// Sends `pairs` pairs of a write and a read at once. Checks that each read returns the value of the write before it.
pub fn pipeline_pairs(connection: &mut RawConnection, pairs: i32) -> TestResult {
    let value = |pair: i32| format!("{pair:0100}");
    let frames = (0..pairs).flat_map(|pair| {
        let write = request_frame(2 * pair + 1, OpCode::SetData, &set_data_request(POLITE_PATH, value(pair)));
        let read = WatchableReadRequest { path: POLITE_PATH.to_owned(), watch: false };
        [write, request_frame(2 * pair + 2, OpCode::GetData, &read)]
    });
    connection.send_bytes(&frames.collect::<Vec<_>>().concat())?;
    for pair in 0..pairs {
        let ((written, _), (read, body)) = (connection.receive_reply()?, connection.receive_reply()?);
        if (written.err, read.xid) != (0, 2 * pair + 2) || body.get(4..104) != Some(value(pair).as_bytes()) {
            return Err(format!("pair {pair} was answered with {written:?} and {read:?}, or with other data").into());
        }
    }
    Ok(())
}
