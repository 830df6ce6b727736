//! A random workload from many raw protocol clients. Each client runs on its own thread, and connects to a random
//! member whenever its connection fails. The clients operate on a few shared znodes and log every request, reply and
//! watch event.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use bytes::Bytes;
use menagerie_core::wire::CreateMode;

use crate::check::model_client::DecodedServerFrame;
use crate::check::{ClientHistory, ModelRequest, ModelResponse, SansIoRecordingClient};
use crate::harness::raw::RawConnection;

/// Socket timeout, after which a client reconnects to a random member.
const IO_TIMEOUT: Duration = Duration::from_millis(1_200);
/// The requested session timeout. The servers' tick settings must allow it.
const SESSION_TIMEOUT_MS: i32 = 8_000;
/// Number of children per znode above which clients delete the surplus, so that the tree stays small in a long run.
const MAX_CHILDREN: usize = 8;

/// A set of client threads that send random requests and log their histories.
#[derive(Debug)]
pub struct RandomWorkload {
    shared: Arc<RandomWorkloadState>,
    threads: Vec<JoinHandle<io::Result<ClientHistory>>>,
}

#[derive(Debug)]
struct RandomWorkloadState {
    servers: Vec<SocketAddr>,
    pause_ms: Range<u64>,
    started: Instant,
    stop: AtomicBool,
    write_replies: AtomicU64,
}

impl RandomWorkload {
    /// Starts `clients` threads. Each repeatedly sends one to four requests, waits for the replies, and sleeps for a
    /// random time in `pause_ms`.
    pub fn start(clients: usize, servers: Vec<SocketAddr>, pause_ms: Range<u64>, seed: u64) -> Self {
        let (stop, write_replies) = (AtomicBool::new(false), AtomicU64::new(0));
        let shared = Arc::new(RandomWorkloadState { servers, pause_ms, started: Instant::now(), stop, write_replies });
        let client = |number: usize| {
            let shared = Arc::clone(&shared);
            let rng = fastrand::Rng::with_seed(seed.wrapping_mul(1_000_003).wrapping_add(number as u64));
            let model = SansIoRecordingClient::new(format!("client {number}"), SESSION_TIMEOUT_MS);
            thread::spawn(move || {
                RandomWorkloadClient { shared, rng, model, number, write_counter: 0, surplus: Vec::new() }.run()
            })
        };
        let threads = (0..clients).map(client).collect();
        RandomWorkload { shared, threads }
    }

    /// Returns the start time. Timestamps in the clients' logs are microseconds since then.
    pub fn started(&self) -> Instant {
        self.shared.started
    }

    /// Returns the number of writes that received a reply, whether success or error.
    pub fn write_replies(&self) -> u64 {
        self.shared.write_replies.load(Ordering::Relaxed)
    }

    /// Stops the clients and returns their logs.
    ///
    /// # Errors
    /// Fails if a client panicked or could not decode a message from a server.
    pub fn stop(self) -> io::Result<Vec<ClientHistory>> {
        self.shared.stop.store(true, Ordering::Relaxed);
        let joined = |thread: JoinHandle<io::Result<ClientHistory>>| {
            thread.join().unwrap_or_else(|_| Err(io::Error::other("a client has panicked")))
        };
        self.threads.into_iter().map(joined).collect()
    }
}

struct RandomWorkloadClient {
    shared: Arc<RandomWorkloadState>,
    rng: fastrand::Rng,
    model: SansIoRecordingClient,
    number: usize,
    write_counter: u64,
    /// Paths of the children beyond `MAX_CHILDREN`, which this client deletes next.
    surplus: Vec<String>,
}

impl RandomWorkloadClient {
    fn run(mut self) -> io::Result<ClientHistory> {
        let mut connection = None;
        while !self.shared.stop.load(Ordering::Relaxed) {
            let outcome = match &mut connection {
                None => self.connect().map(|opened| connection = opened),
                Some(connection) => self.run_batch(connection),
            };
            match outcome {
                Ok(()) => thread::sleep(Duration::from_millis(self.rng.u64(self.shared.pause_ms.clone()))),
                // A decoding error is a bug, not a network fault.
                Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(error),
                Err(_) => {
                    self.model.on_disconnect(self.now());
                    connection = None;
                }
            }
        }
        self.model.on_disconnect(self.now());
        Ok(self.model.log().clone())
    }

    fn now(&self) -> u64 {
        u64::try_from(self.shared.started.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn connect(&mut self) -> io::Result<Option<RawConnection>> {
        let server = self.shared.servers[self.rng.usize(..self.shared.servers.len())];
        let mut connection = RawConnection::connect(server, IO_TIMEOUT)?;
        connection.send_frame(&self.model.connect_request())?;
        if !matches!(self.receive(&mut connection)?, DecodedServerFrame::Connected) {
            return Ok(None);
        }
        if let Some(watches) = self.model.restore_watches() {
            self.send(&mut connection, watches)?;
        }
        Ok(Some(connection))
    }

    /// Pipelines a few random requests, or occasionally closes the session, and waits for all replies.
    fn run_batch(&mut self, connection: &mut RawConnection) -> io::Result<()> {
        if self.rng.u8(..200) == 0 {
            self.send(connection, ModelRequest::Close)?;
        } else {
            for _ in 0..self.rng.u8(1..5) {
                let request = self.random_request();
                self.send(connection, request)?;
            }
        }
        while self.model.in_flight() > 0 {
            match self.receive(connection)? {
                DecodedServerFrame::Response(ModelRequest::Close, ModelResponse::Done) => {
                    self.model.reset_session();
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                DecodedServerFrame::Response(request, _) if request.is_write() => {
                    self.shared.write_replies.fetch_add(1, Ordering::Relaxed);
                }
                DecodedServerFrame::Response(
                    ModelRequest::GetChildren { path, .. },
                    ModelResponse::Children(names),
                ) => {
                    self.surplus = names.iter().skip(MAX_CHILDREN).map(|name| format!("{path}/{name}")).collect();
                    self.rng.shuffle(&mut self.surplus);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn send(&mut self, connection: &mut RawConnection, request: ModelRequest) -> io::Result<()> {
        let now = self.now();
        let frame = self.model.encode_request(now, request);
        connection.send_frame(&frame)
    }

    fn receive(&mut self, connection: &mut RawConnection) -> io::Result<DecodedServerFrame> {
        let content = connection.receive()?;
        let now = self.now();
        let decode_error =
            |error| io::Error::new(io::ErrorKind::InvalidData, format!("client {}: {error}", self.number));
        self.model.on_frame(now, &content).map_err(decode_error)
    }

    fn random_request(&mut self) -> ModelRequest {
        let (path, watch) = (self.random_path(), self.rng.u8(..3) == 0);
        match self.rng.u8(..100) {
            0..20 => ModelRequest::GetData { path, watch },
            20..30 => ModelRequest::Exists { path, watch },
            30..38 => ModelRequest::GetChildren { path: self.random_parent().to_owned(), watch },
            38..44 => ModelRequest::Sync { path },
            44..92 => self.random_write(),
            _ => ModelRequest::Multi((0..self.rng.usize(1..4)).map(|_| self.random_multi_op()).collect()),
        }
    }

    fn random_multi_op(&mut self) -> ModelRequest {
        match self.rng.u8(..4) {
            0 => ModelRequest::Check { path: self.random_path(), version: self.rng.i32(-1..4) },
            _ => self.random_write(),
        }
    }

    fn random_write(&mut self) -> ModelRequest {
        self.write_counter += 1;
        let data = Bytes::from(format!("{}.{}", self.number, self.write_counter));
        let path = self.random_path();
        match self.rng.u8(..100) {
            0..45 => {
                ModelRequest::SetData { path, data, version: if self.rng.bool() { -1 } else { self.rng.i32(0..6) } }
            }
            45..65 => ModelRequest::Create { path, data, mode: CreateMode::Persistent },
            65..75 => ModelRequest::Create { path, data, mode: CreateMode::Ephemeral },
            75..82 => {
                let mode = [CreateMode::PersistentSequential, CreateMode::EphemeralSequential][self.rng.usize(..2)];
                ModelRequest::Create { path: format!("{}/s-", self.random_parent()), data, mode }
            }
            _ => ModelRequest::Delete {
                path: self.surplus.pop().unwrap_or(path),
                version: if self.rng.bool() { -1 } else { self.rng.i32(0..3) },
            },
        }
    }

    fn random_parent(&mut self) -> &'static str {
        ["/a", "/b", "/c"][self.rng.usize(..3)]
    }

    fn random_path(&mut self) -> String {
        let top = self.random_parent();
        match self.rng.u8(..5) {
            0..2 => top.to_owned(),
            _ => format!("{top}/{}", ["x", "y", "s-0000000001"][self.rng.usize(..3)]),
        }
    }
}
