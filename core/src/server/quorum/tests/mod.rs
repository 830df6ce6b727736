//! Transport tests over real loopback sockets. Each test uses its own addresses, so that ports never collide.

mod election_port;
mod ensemble;
mod listen;
mod login;
mod member;
mod quorum_port;
mod reports;

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::*;
use crate::server::config::ServerTlsConfig;
use crate::wire::jute::Encode;
use crate::wire::quorum::{ElectionGreeting, ServerState, ZabPacket};
use crate::wire::{HostPort, Zxid};
use crate::zab::{QuorumLinkId, ZabInput};

const QUORUM_PORT: u16 = 21_888;
const ELECTION_PORT: u16 = 22_888;
/// Timeout long enough for any machine. No test relies on it expiring.
const TEST_TIMEOUT: Duration = Duration::from_mins(2);

/// Returns a loopback prefix `127.a.b` for one test, derived from the process id and a counter.
fn network() -> String {
    static TESTS: AtomicU8 = AtomicU8::new(1);
    format!("127.{}.{}", 1 + std::process::id() % 250, TESTS.fetch_add(1, Ordering::Relaxed))
}

/// Returns an ensemble of members 1 to `count` in `network`.
pub(in crate::server) fn ensemble(network: &str, count: u8) -> EnsembleConfig {
    let lines: Vec<String> =
        (1..=count).map(|id| format!("server.{id}={network}.{id}:{QUORUM_PORT}:{ELECTION_PORT}")).collect();
    lines.join("\n").parse().unwrap()
}

pub(in crate::server) fn settings(server_id: ServerId, ensemble: &EnsembleConfig) -> QuorumTransportSettings {
    QuorumTransportSettings {
        server_id,
        ensemble: ensemble.clone(),
        listen_on_all: false,
        multi_address: false,
        // Not unlimited, so that an unusable address fails the test instead of blocking it forever.
        bind_attempts: 60,
        connect_timeout: Duration::from_secs(5),
        greeting_timeout: TEST_TIMEOUT,
        init_timeout: TEST_TIMEOUT,
        leader_timeout: TEST_TIMEOUT,
        auth: None,
        allowed_observers: BTreeMap::new(),
        max_packet_bytes: 1 << 20,
        tls: ServerTlsConfig::default(),
    }
}

/// The zxid of a snapshot that [`RecordingSnapshotStore`] fails to write.
const UNWRITABLE_SNAPSHOT: Zxid = Zxid::new(99, 99);
/// The zxid of a snapshot that [`RecordingSnapshotStore`] rejects as corrupt.
const INVALID_SNAPSHOT: Zxid = Zxid::new(99, 98);

/// A snapshot store that records each received snapshot. A test snapshot is a length followed by that many identical
/// bytes.
#[derive(Default)]
struct RecordingSnapshotStore(Mutex<Vec<(QuorumLinkId, Zxid, usize)>>);

impl ReceivedSnapshotStore for RecordingSnapshotStore {
    fn receive(&self, link: QuorumLinkId, zxid: Zxid, image: &mut dyn Read) -> io::Result<()> {
        if zxid == INVALID_SNAPSHOT {
            return Err(io::Error::other(crate::storage::Error::corrupt("snapshot".as_ref(), 0, "invalid")));
        }
        if zxid == UNWRITABLE_SNAPSHOT {
            let source = io::Error::from(io::ErrorKind::ReadOnlyFilesystem);
            let error = crate::storage::Error::Io { action: "write", path: "snapshot".into(), source };
            return Err(io::Error::other(error));
        }
        let mut head = [0; 8];
        image.read_exact(&mut head)?;
        let mut left = u64::from_be_bytes(head) as usize;
        self.0.lock().unwrap().push((link, zxid, left));
        let mut piece = vec![0; 5000];
        while left > 0 {
            let wanted = left.min(piece.len());
            image.read_exact(&mut piece[..wanted])?;
            if piece[..wanted].iter().any(|byte| *byte != 7) {
                return Err(io::Error::other("unexpected byte in snapshot"));
            }
            left -= wanted;
        }
        Ok(())
    }
}

struct TestSnapshotSource(usize);

impl LearnerSnapshotSource for TestSnapshotSource {
    fn write_to(self: Box<Self>, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(&(self.0 as u64).to_be_bytes())?;
        vec![7; self.0].chunks(3000).try_for_each(|piece| out.write_all(piece))
    }
}

/// Starts a transport on an executor that all tests share.
async fn start_transport(
    settings: QuorumTransportSettings,
    inputs: PeerInputSink,
    snapshots: Arc<RecordingSnapshotStore>,
) -> Result<QuorumTransport, ServerError> {
    QuorumTransport::start(settings, inputs, snapshots, ServerTaskSpawner::for_tests()).await
}

/// Starts server `id` of `members` with the default test settings.
async fn start(id: ServerId, members: &EnsembleConfig) -> QuorumTransportFixture {
    QuorumTransportFixture::start(settings(id, members)).await
}

/// Starts server `id` in a new network, as one of the members 1 to `count`. Returns the network too.
async fn start_alone(id: ServerId, count: u8) -> (String, QuorumTransportFixture) {
    let network = network();
    let member = start(id, &ensemble(&network, count)).await;
    (network, member)
}

/// A transport whose inputs the test can inspect.
struct QuorumTransportFixture {
    quorum: QuorumTransport,
    batches: mpsc::UnboundedReceiver<PeerInputBatch>,
    /// Inputs that have been received but not yet examined.
    waiting: VecDeque<ZabInput>,
    snapshots: Arc<RecordingSnapshotStore>,
}

impl QuorumTransportFixture {
    async fn start(settings: QuorumTransportSettings) -> Self {
        let (sender, batches) = mpsc::unbounded_channel();
        let snapshots = Arc::new(RecordingSnapshotStore::default());
        let sink: PeerInputSink = Arc::new(move |batch| drop(sender.send(batch)));
        let quorum = start_transport(settings, sink, Arc::clone(&snapshots)).await.unwrap();
        QuorumTransportFixture { quorum, batches, waiting: VecDeque::new(), snapshots }
    }

    /// Waits for the first input for which `select` returns `Some`. Earlier inputs are discarded.
    async fn until<T>(&mut self, mut select: impl FnMut(ZabInput) -> Option<T>) -> T {
        let wait = async {
            loop {
                while let Some(input) = self.waiting.pop_front() {
                    if let Some(found) = select(input) {
                        return found;
                    }
                }
                self.waiting.extend(self.batches.recv().await.unwrap().inputs);
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, wait).await.unwrap()
    }

    async fn until_accepted(&mut self) -> QuorumLinkId {
        self.until(|input| if let ZabInput::Accepted { link } = input { Some(link) } else { None }).await
    }

    async fn until_connected(&mut self, expected_leader: ServerId) -> QuorumLinkId {
        self.until(|input| match input {
            ZabInput::Connected { link, leader } if leader == expected_leader => Some(link),
            _ => None,
        })
        .await
    }

    /// Queues a packet and wakes the writer.
    fn send(&self, link: QuorumLinkId, packet: &ZabPacket) {
        self.quorum.links.send(link, packet);
        self.quorum.links.wake();
    }

    /// Queues a snapshot and wakes the writer.
    fn send_snapshot(&self, link: QuorumLinkId, zxid: Zxid, source: impl LearnerSnapshotSource) {
        self.quorum.links.send_snapshot(link, zxid, Box::new(source));
        self.quorum.links.wake();
    }

    async fn until_input(&mut self, expected: ZabInput) {
        self.until(|input| (input == expected).then_some(())).await;
    }
}

pub(in crate::server) fn vote(leader: ServerId, round: i64) -> VoteNotification {
    let (state, config) = (ServerState::Looking, bytes::Bytes::new());
    VoteNotification { state, leader, zxid: Zxid::ZERO, round, peer_epoch: 0, version: 1, config }
}

/// Encodes the greeting of server `server_id`, which advertises the election port on `host`.
fn greeting(server_id: ServerId, host: String) -> bytes::Bytes {
    let addresses = vec![HostPort { host, port: ELECTION_PORT }];
    ElectionGreeting { server_id, addresses, multi_address: false }.to_bytes()
}

/// Connects to the election port of server `id`, and sends `bytes`.
async fn send_to_election_port(network: &str, id: u8, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(format!("{network}.{id}:{ELECTION_PORT}")).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream
}

/// Waits until `address` accepts connections.
async fn until_listening(address: &str) {
    let wait = async {
        while TcpStream::connect(address).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, wait).await.unwrap();
}

/// Waits until the peer closes the connection.
async fn until_closed(stream: &mut TcpStream) {
    let mut piece = [0; 1024];
    let wait = async { while stream.read(&mut piece).await.is_ok_and(|read| read > 0) {} };
    tokio::time::timeout(TEST_TIMEOUT, wait).await.unwrap();
}
