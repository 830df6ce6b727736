//! Tests of a client connection. The tests play the replica's part by filling the connection's message queue.

mod login;
mod rate_limit;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::*;
use crate::replica::SharedReplicaState;
use crate::replica::pipeline::REQUEST_HEADER_BYTES;
use crate::server::ServerConfig;
use crate::server::config::ThrottleConfig;
use crate::server::context::registry::ConnectionRegistry;
use crate::server::context::throttle::{ConnectRequestThrottle, LargeRequestLimiter, WriteThrottle};
use crate::server::disk::snapshotter::Snapshotter;
use crate::server::telemetry::audit::AuditLog;
use crate::server::telemetry::clock::UptimeClock;
use crate::server::telemetry::metrics::ServerMetrics;
use crate::state::auth::AuthConfig;
use crate::state::tree::DataTree;
use crate::wire::jute::{Decode, Encode};
use crate::wire::proto::{AuthPacket, ReplyHeader, RequestHeader, SetDataRequest, WatchableReadRequest};
use crate::wire::txn::{CreateTxn, Txn, TxnHeader};
use crate::wire::{Acl, OpCode};

type ConnectionFixture = (ClientConnection, Arc<ConnectionHandle>, Receiver<EventLoopInput>);
/// The client's socket, the connection's handle and its task.
type SpawnedConnection = (TcpStream, Arc<ConnectionHandle>, tokio::task::JoinHandle<ConnectionCloseInitiator>);

fn context(throttle: &ThrottleConfig) -> (Arc<ServerContext>, Receiver<EventLoopInput>) {
    let (events, received) = crate::server::mailbox::open();
    let shared = Arc::new(SharedReplicaState::for_tests());
    let context = ServerContext {
        config: ServerConfig { throttle: throttle.clone(), ..ServerConfig::default() },
        auth: AuthConfig::default(),
        audit: AuditLog::default(),
        snapshotter: Arc::new(Snapshotter::new(&ServerConfig::default(), None, Arc::clone(&shared), Arc::default())),
        restored: false.into(),
        damage: crate::server::context::damage::DataLossStatusPublisher::new(None).1,
        restart_requested: Arc::default(),
        shared,
        registry: Arc::new(ConnectionRegistry::default()),
        metrics: Arc::new(ServerMetrics::default()),
        clock: UptimeClock::start(),
        instance: 0,
        events,
        outstanding: Arc::default(),
        write_throttle: WriteThrottle::new(throttle),
        large_requests: Arc::new(LargeRequestLimiter::new(throttle)),
        connect_requests: ConnectRequestThrottle::new(throttle.connect_requests.clone()),
        read_only: Arc::default(),
        roles: tokio::sync::watch::channel(crate::zab::ZabRole::Leading { epoch: 0 }).1,
        actions: crate::server::context::actions::ServerOperatorActionState::default(),
        trace_mask: AtomicI64::new(0),
        stop: CancellationToken::new(),
        tasks: TaskTracker::new(),
        executor: crate::executor::ServerTaskSpawner::for_tests(),
        address: None,
        secure_address: None,
        tls: None,
        snapshot_dir: std::path::PathBuf::new(),
        log_dir: std::path::PathBuf::new(),
    };
    (Arc::new(context), received.queue)
}

pub(in crate::server::frontend) fn default_context() -> (Arc<ServerContext>, Receiver<EventLoopInput>) {
    context(&ThrottleConfig::default())
}

impl ClientConnection {
    /// Appends `frames` to the input, and runs one iteration.
    fn feed(&mut self, frames: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        for frame in frames {
            self.host.input.extend_from_slice(frame.as_ref());
        }
        self.iterate(None);
    }

    /// Queues the replica's reply to request `xid`, and runs one iteration.
    fn answer(&mut self, xid: i32) {
        self.host.handle.queue(reply(xid));
        self.iterate(None);
    }

    /// Removes the frames from the output and returns their xids.
    fn output_xids(&mut self) -> Vec<i32> {
        let frames = std::iter::from_fn(|| frame::take(self.pipeline.output(), usize::MAX).unwrap());
        frames.map(|frame| ReplyHeader::from_bytes(&frame).unwrap().xid).collect()
    }
}

/// Queues `message` and wakes the connection's task.
pub(in crate::server::frontend) fn deliver(handle: &ConnectionHandle, message: ConnectionOutboxMessage) {
    handle.queue(message);
    handle.wake();
}

/// Sends an event of 15 MiB, and waits until it has filled the socket of a client that is not reading.
async fn block_output(handle: &ConnectionHandle) {
    deliver(handle, ConnectionOutboxMessage::Event(vec![0; 15 << 20].into()));
    wait_until(|| handle.writing.load(Ordering::Relaxed)).await;
}

fn reply_frame(xid: i32) -> Bytes {
    frame::encode(&ReplyHeader { xid, zxid: Zxid::ZERO, err: 0 })
}

fn reply(xid: i32) -> ConnectionOutboxMessage {
    ConnectionOutboxMessage::Reply { frames: reply_frame(xid), close: false }
}

fn connection(context: Arc<ServerContext>) -> (ClientConnection, Arc<ConnectionHandle>) {
    let handle = Arc::new(context.new_connection_handle(([127, 0, 0, 1], 0).into()));
    (ClientConnection::new(context, 1, 1, Arc::clone(&handle), BytesMut::new()), handle)
}

/// Returns a connection to a server with the default throttle settings, and the receiver of that server's events.
pub(super) fn default_connection() -> ConnectionFixture {
    throttled_connection(&ThrottleConfig::default())
}

fn throttled_connection(throttle: &ThrottleConfig) -> ConnectionFixture {
    let (context, events) = context(throttle);
    let (connection, handle) = connection(context);
    (connection, handle, events)
}

/// Returns the client's and the server's end of a new TCP connection.
pub(in crate::server::frontend) async fn socket_pair() -> (TcpStream, AcceptedClientSocket) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    (client, AcceptedClientSocket::Plain(listener.accept().await.unwrap().0))
}

/// Encodes a request frame.
fn request(xid: i32, op: OpCode, body: &[u8]) -> Bytes {
    let mut out = BytesMut::new();
    frame::put(&mut out, |out| {
        RequestHeader { xid, op: op.code() }.encode(out);
        out.extend_from_slice(body);
    });
    out.freeze()
}

pub(super) fn read_request(xid: i32) -> Bytes {
    request(xid, OpCode::GetData, &WatchableReadRequest { path: "/".into(), watch: false }.to_bytes())
}

fn write_request(xid: i32) -> Bytes {
    request(xid, OpCode::SetData, b"")
}

/// Returns the body of an auth request with the `digest` scheme.
fn digest_login(credentials: &str) -> Bytes {
    AuthPacket { kind: 0, scheme: "digest".into(), auth: Some(credentials.to_owned().into()) }.to_bytes()
}

fn ping() -> Bytes {
    request(-2, OpCode::Ping, b"")
}

/// Returns the xids of the requests sent to the replica since the last call.
fn forwarded(events: &Receiver<EventLoopInput>) -> Vec<i32> {
    let requests = |event| if let EventLoopInput::Requests { requests, .. } = event { requests } else { Vec::new() };
    events.try_iter().flat_map(requests).map(|request| request.xid).collect()
}

/// Regression test: a read was served as soon as the write ahead of it was answered. It showed another client's later
/// change, although the watch event for that change was still queued.
#[test]
fn queued_read_waits_for_queued_watch_events() {
    for reply_was_taken in [false, true] {
        let (mut connection, handle, _events) = default_connection();
        connection.feed([write_request(1), read_request(2)]);
        handle.queue(reply(1));
        handle.queue(ConnectionOutboxMessage::Event(reply_frame(-1)));
        let first = if reply_was_taken { handle.try_recv() } else { None };
        connection.iterate(first);
        assert_eq!(connection.output_xids(), [1, -1, 2]);
        assert_eq!(connection.pipeline.pending_count(), 0);
    }
}

/// Regression test: each client could have 1024 writes of 1 MiB outstanding, so a few clients could exhaust memory.
#[test]
fn backpressure_limits_pending_request_bytes() {
    let (mut connection, handle, events) = default_connection();
    connection.feed((1..=10).map(|xid| request(xid, OpCode::SetData, &vec![0; 512 << 10])));
    assert_eq!(forwarded(&events), [1, 2, 3, 4, 5, 6, 7, 8]);
    assert!(connection.is_paused() && handle.pending_bytes.load(Ordering::Relaxed) >= 4 << 20);
    connection.answer(1);
    assert_eq!(forwarded(&events), [9]);
}

/// Regression test: a queued read blocked all later writes, so alternating reads and writes were not pipelined.
#[test]
fn read_between_writes_is_forwarded() {
    let (context, events) = default_context();
    let (mut connection, handle) = connection(Arc::clone(&context));
    let alternating = (1..=10).map(|xid| if xid % 2 == 0 { read_request(xid) } else { write_request(xid) });
    connection.feed(alternating.chain([request(11, OpCode::WhoAmI, b"")]));
    assert_eq!(forwarded(&events), [1, 2, 3, 4, 5, 6, 7, 8, 9], "the last two reads have no write behind them");
    connection.feed([write_request(12)]);
    assert_eq!(forwarded(&events), [10], "whoAmI is never forwarded");
    for xid in 1..=10 {
        handle.queue(reply(xid));
    }
    connection.iterate(None);
    assert_eq!((connection.output_xids(), forwarded(&events)), ((1..=11).collect(), vec![12]));
    let (reads, updates) = (&context.metrics.read_latency, &context.metrics.update_latency);
    assert_eq!((reads.read().count, updates.read().count), (6, 5));
}

/// Regression test: only twelve reads were forwarded at a time, so a pipeline took many round trips to the leader.
#[test]
fn hundreds_of_small_reads_are_forwarded_beside_a_light_writer() {
    let (mut connection, _handle, events) = default_connection();
    record_load(&connection, &[(2, 1)]);
    connection.feed((1..400).step_by(2).flat_map(|xid| [write_request(xid), read_request(xid + 1)]));
    assert_eq!(forwarded(&events), (1..400).collect::<Vec<_>>());
}

#[test]
fn shared_reply_bodies_do_not_count_towards_the_queue_limit() {
    let (mut connection, handle, _events) = default_connection();
    let whole = request(7, OpCode::GetData, &vec![0; 1 << 20]);
    for _ in 0..100 {
        handle.queue(ConnectionOutboxMessage::SharedReply(Box::new([whole.slice(..20), whole.slice(20..)])));
    }
    connection.iterate(None);
    assert!(!handle.is_closed() && connection.pipeline.output()[..] == whole[..]);
}

/// Records committed writes, given as pairs of session and cost, that still count as recent however long a test takes.
fn record_load(connection: &ClientConnection, writes: &[(i64, u64)]) {
    connection.host.context.shared.load().record_writes(writes.iter().copied(), 3_600_000);
}

/// Regression test: a client's writes waited behind 1,024 writes, or 4 MiB, of each other client.
#[test]
fn large_writes_are_forwarded_one_at_a_time_beside_a_light_writer() {
    for (heavy_clients, at_once) in [(true, vec![1]), (false, vec![1, 2, 3])] {
        let throttle = ThrottleConfig { heavy_clients, ..ThrottleConfig::default() };
        let (mut connection, _handle, events) = throttled_connection(&throttle);
        record_load(&connection, &[(2, 1)]);
        connection.feed((1..=3).map(|xid| request(xid, OpCode::SetData, &vec![0; 200 << 10])));
        assert_eq!((forwarded(&events), connection.is_paused()), (at_once, heavy_clients));
        connection.answer(1);
        assert_eq!(forwarded(&events), if heavy_clients { vec![2] } else { vec![] });
    }
}

#[tokio::test]
async fn pause_before_a_huge_write_is_limited_by_the_session_timeout() {
    let (mut connection, handle, events) = default_connection();
    handle.timeout_ms.store(30, Ordering::Relaxed);
    record_load(&connection, &[(1, 1_000_000), (2, 1)]);
    connection.feed([request(1, OpCode::SetData, &vec![0; 1_000_000])]);
    assert_eq!(forwarded(&events), Vec::<i32>::new());
    connection.host.scheduler.ready(&connection.host.context).await;
    connection.iterate(None);
    assert_eq!(forwarded(&events), [1]);
}

/// Returns a `getData` that is expensive because of its long path.
fn expensive_read(xid: i32) -> Bytes {
    request(xid, OpCode::GetData, &WatchableReadRequest { path: "/a".repeat(40_000), watch: false }.to_bytes())
}

pub(super) async fn receive_xid(client: &mut TcpStream) -> i32 {
    let mut frame = vec![0; client.read_u32().await.unwrap() as usize];
    client.read_exact(&mut frame).await.unwrap();
    ReplyHeader::from_bytes(&frame.into()).unwrap().xid
}

/// Regression test: thousands of expensive reads ran back to back, ahead of all other requests.
#[tokio::test]
async fn expensive_read_waits_at_the_gate_while_pings_and_other_clients_are_served() {
    let (context, _events) = default_context();
    let gate = &context.registry.read_gate;
    let permit = gate.acquire(usize::MAX).await;
    let (mut waiting, _, first) = spawn_connection(Arc::clone(&context)).await;
    waiting.write_all(&[expensive_read(1), read_request(2)].concat()).await.unwrap();
    wait_until(|| gate.waiting() == 1).await;
    let (mut other, _, second) = spawn_connection(Arc::clone(&context)).await;
    other.write_all(&read_request(3)).await.unwrap();
    assert_eq!(receive_xid(&mut other).await, 3);
    // A ping overtakes only a read that has waited for `STALL_MS`.
    tokio::time::sleep(Duration::from_millis(110)).await;
    waiting.write_all(&ping()).await.unwrap();
    assert_eq!(receive_xid(&mut waiting).await, -2);
    drop(permit);
    assert_eq!([receive_xid(&mut waiting).await, receive_xid(&mut waiting).await], [1, 2]);
    assert!(gate.acquire(usize::MAX).await.is_some(), "the connection has released its permit");
    first.abort();
    second.abort();
}

/// Regression test: the socket is not read between pipelined expensive reads that find the gate free. A backlog of such
/// reads with small replies therefore let the session expire while its client was being served.
#[tokio::test]
async fn serving_an_expensive_read_counts_as_a_heartbeat() {
    let (mut connection, handle, _events) = default_connection();
    let context = Arc::clone(&connection.host.context);
    handle.session.store(1, Ordering::Relaxed);
    connection.feed([expensive_read(1)]);
    connection.host.scheduler.ready(&context).await;
    connection.iterate(None);
    assert_eq!(connection.output_xids(), [1]);
    assert_eq!(context.registry.take_touched_sessions().len(), 1);
}

/// Regression test: the socket is not read while a backlog of cheap reads fills every iteration. On a busy server, the
/// session could therefore expire while its client was being served.
#[test]
fn serving_a_backlog_of_cheap_reads_counts_as_a_heartbeat() {
    let (mut connection, handle, _events) = default_connection();
    handle.session.store(1, Ordering::Relaxed);
    connection.feed([read_request(1).repeat(20_000)]);
    assert!(connection.pipeline.must_yield());
    assert_eq!(connection.host.context.registry.take_touched_sessions().len(), 1);
}

/// Regression test: the backlog of a killed client counted as heartbeats, and so kept its session and its locks alive.
#[tokio::test]
async fn backlog_of_a_disconnected_client_is_no_heartbeat() {
    let (context, _events) = default_context();
    let gate = &context.registry.read_gate;
    let permit = gate.acquire(usize::MAX).await;
    let (mut client, handle, serving) = spawn_connection(Arc::clone(&context)).await;
    handle.session.store(1, Ordering::Relaxed);
    client.write_all(&expensive_read(1)).await.unwrap();
    wait_until(|| gate.waiting() == 1).await;
    block_output(&handle).await;
    drop(client);
    wait_until(|| !handle.writing.load(Ordering::Relaxed)).await;
    context.registry.take_touched_sessions();
    drop(permit);
    serving.await.unwrap();
    assert_eq!(context.registry.take_touched_sessions(), []);
}

#[tokio::test]
async fn client_that_stops_reading_leaves_the_gate() {
    let (context, _events) = default_context();
    let gate = &context.registry.read_gate;
    let _permit = gate.acquire(usize::MAX).await;
    let (mut client, handle, serving) = spawn_connection(Arc::clone(&context)).await;
    client.write_all(&expensive_read(1)).await.unwrap();
    wait_until(|| gate.waiting() == 1).await;
    block_output(&handle).await;
    assert_eq!(gate.waiting(), 0);
    serving.abort();
}

/// The replica answers forwarded reads without backpressure, so a read with a large reply must stay local.
#[test]
fn read_behind_a_large_write_stays_local() {
    let (mut connection, _handle, events) = default_connection();
    connection.feed([request(1, OpCode::SetData, &vec![0; 20 << 10]), read_request(2), write_request(3)]);
    assert_eq!(forwarded(&events), [1], "the read may return the first write's data");
}

/// A connection with no pending request may submit one even above `globalOutstandingLimit`.
#[test]
fn global_limit_pauses_only_connections_with_pending_requests() {
    let (context, _events) = default_context();
    let outstanding = Arc::clone(&context.outstanding);
    outstanding.store(context.config.global_outstanding_limit as usize + 1, Ordering::Relaxed);
    let (mut connection, _handle) = connection(context);
    assert!(!connection.is_paused());
    connection.feed((1..=3).map(write_request));
    assert!(connection.is_paused());
    assert_eq!(connection.pipeline.pending_count(), 1, "two requests stay in the input buffer");
    connection.answer(1);
    assert_eq!((connection.output_xids(), connection.pipeline.pending_count()), (vec![1], 1));
    outstanding.store(0, Ordering::Relaxed);
    connection.iterate(None);
    assert_eq!(connection.pipeline.pending_count(), 2);
    outstanding.store(2, Ordering::Relaxed);
}

#[test]
fn write_is_throttled_after_waiting_too_long_for_a_permit() {
    let throttle = ThrottleConfig { max_requests: Some(1), op_wait_ms: Some(20), ..ThrottleConfig::default() };
    let (mut connection, _handle, events) = throttled_connection(&throttle);
    let metrics = Arc::clone(&connection.host.context.metrics);
    connection.feed((1..=3).map(write_request).chain([request(4, OpCode::CloseSession, b"")]));
    assert_eq!((forwarded(&events), connection.host.permits.is_waiting()), (vec![1], true));
    std::thread::sleep(Duration::from_millis(25));
    connection.answer(1);
    assert_eq!(connection.output_xids(), [1, 2, 3], "requests 2 and 3 are throttled in order");
    assert_eq!(forwarded(&events), [4], "closeSession is never throttled");
    assert_eq!((metrics.throttled_ops.get(), metrics.throttle_waits.get()), (2, 1));
}

/// Regression test: a write that was throttled while a later request was being submitted got no reply until the next
/// iteration.
#[test]
fn write_throttled_during_submit_is_answered_immediately() {
    let throttle = ThrottleConfig { max_requests: Some(1), op_wait_ms: Some(20), ..ThrottleConfig::default() };
    let (context, events) = context(&throttle);
    let others = context.write_throttle.waiter().try_acquire(1).unwrap();
    let (mut connection, _handle) = connection(Arc::clone(&context));
    connection.feed([write_request(1)]);
    assert!(connection.host.permits.is_waiting() && forwarded(&events).is_empty());
    drop(others);
    connection.host.now_ms += 1000;
    connection.submit(&mut LazyTreeReadGuard::new(&context.shared), write_request(2).slice(LENGTH_BYTES..));
    connection.send_to_replica();
    assert_eq!((connection.output_xids(), forwarded(&events)), (vec![1], vec![2]));
}

#[test]
fn stale_write_closes_the_connection_and_drops_later_requests() {
    let throttle = ThrottleConfig { max_requests: Some(1), stale_latency_check: true, ..ThrottleConfig::default() };
    let (context, events) = context(&throttle);
    let (metrics, outstanding) = (Arc::clone(&context.metrics), Arc::clone(&context.outstanding));
    let (mut connection, handle) = connection(context);
    handle.timeout_ms.store(5, Ordering::Relaxed);
    connection.feed((1..=3).map(write_request));
    std::thread::sleep(Duration::from_millis(10));
    connection.answer(1);
    assert_eq!((forwarded(&events), connection.output_xids()), (vec![1], vec![1]));
    assert!(connection.pipeline.is_closing());
    assert_eq!((metrics.stale_requests_dropped.get(), outstanding.load(Ordering::Relaxed)), (1, 2));
    drop(connection);
    assert_eq!(outstanding.load(Ordering::Relaxed), 0);
}

#[test]
fn large_requests_beyond_their_limit_close_the_connection() {
    let throttle = ThrottleConfig { large_threshold: Some(100), large_max_bytes: 1500, ..ThrottleConfig::default() };
    let (context, events) = context(&throttle);
    let metrics = Arc::clone(&context.metrics);
    let (mut first, _handle) = connection(Arc::clone(&context));
    first.feed([request(1, OpCode::SetData, &[0; 1000]), request(2, OpCode::SetData, &[0; 50])]);
    assert_eq!((forwarded(&events), first.pipeline.is_closing()), (vec![1, 2], false));
    let (mut second, _handle) = connection(Arc::clone(&context));
    // The length prefix alone triggers the reservation.
    second.feed([request(1, OpCode::SetData, &[0; 1000]).slice(..4)]);
    assert_eq!((second.pipeline.is_closing(), metrics.large_requests_rejected.get()), (true, 1));
    drop(first);
    let (mut third, _handle) = connection(context);
    third.feed([request(1, OpCode::SetData, &[0; 1000]).slice(..4)]);
    assert!(!third.pipeline.is_closing(), "the first connection released its reservation");
}

/// Regression test: the audit record of a write listed a login that had arrived after the write.
#[test]
fn audit_records_have_the_identities_that_a_write_arrived_with() {
    let (mut context, events) = default_context();
    let (audit, writer) = AuditLog::open();
    Arc::get_mut(&mut context).unwrap().audit = audit;
    let (mut connection, _handle) = connection(context);
    let set = SetDataRequest { path: "/".into(), data: None, version: -1 }.to_bytes();
    connection.feed((1..=2).map(|xid| request(xid, OpCode::SetData, &set)));
    assert_eq!(forwarded(&events), [1, 2]);
    connection.authenticate(-4, &digest_login("bob:secret"));
    connection.answer(1);
    // The second write is audited as unanswered.
    drop(connection);
    assert_eq!(writer.take_operations_and_users(), ["login bob,127.0.0.1", "setData 127.0.0.1", "setData 127.0.0.1"]);
}

#[test]
fn requests_update_connection_stats_and_metrics() {
    let (mut connection, handle, _events) = default_connection();
    let metrics = Arc::clone(&connection.host.context.metrics);
    connection.feed([ping()]);
    let stats = handle.stats().clone();
    assert_eq!((stats.received, stats.sent, stats.last_op, stats.last_cxid), (1, 1, "PING", -1));
    assert_eq!((metrics.bytes_received.get(), metrics.response_bytes.get()), (12, 0));
    connection.feed([write_request(7)]);
    let refused = frame::encode(&ReplyHeader { xid: 7, zxid: Zxid(9), err: ErrorCode::NoNode.code() });
    handle.queue(ConnectionOutboxMessage::Reply { frames: refused, close: false });
    connection.iterate(None);
    let stats = handle.stats().clone();
    assert_eq!((stats.last_op, stats.last_cxid, stats.last_zxid), ("NA", 7, Zxid(9)));
    assert_eq!((metrics.read_latency.read().count, metrics.update_latency.read().count), (1, 1));
    assert_eq!((metrics.packets_received.get(), metrics.packets_sent.get()), (2, 2));
    assert_eq!(metrics.response_bytes.get(), 16);
}

/// Regression test: a client that read a large reply slowly lost its session, because its pings were not read.
#[tokio::test]
async fn write_progress_counts_as_a_heartbeat() {
    let (mut connection, handle, _events) = default_connection();
    let (mut client, mut stream) = socket_pair().await;
    let length = 32 << 20;
    connection.pipeline.output().extend_from_slice(&vec![7; length]);
    handle.activity_ms.store(0, Ordering::Relaxed);
    let reader = tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let mut taken = vec![0; length];
        client.read_exact(&mut taken).await.map(|_| client)
    });
    connection.write_output(&mut stream).await.unwrap();
    reader.await.unwrap().unwrap();
    assert!(handle.activity_ms.load(Ordering::Relaxed) > 0 && !handle.writing.load(Ordering::Relaxed));
}

/// Regression test: a `reconfig` that changed the server's own role got no reply, because the reply and the close
/// arrived together.
#[tokio::test]
async fn queued_replies_are_flushed_before_close() {
    let (connection, handle, _events) = default_connection();
    let (mut client, mut stream) = socket_pair().await;
    let serving = tokio::spawn(async move { Box::new(connection).run(&mut stream, || {}).await });
    // The runtime has one thread, so after this yield the connection task is waiting for work.
    tokio::task::yield_now().await;
    handle.queue(reply(1));
    handle.close();
    assert_eq!(serving.await.unwrap(), ConnectionCloseInitiator::Server);
    let mut sent = Vec::new();
    client.read_to_end(&mut sent).await.unwrap();
    assert_eq!(sent, reply_frame(1));
}

/// Spawns a connection task. Returns the client socket, the connection handle and the task.
async fn spawn_connection(context: Arc<ServerContext>) -> SpawnedConnection {
    let (connection, handle) = connection(context);
    let (client, mut stream) = socket_pair().await;
    // The kernel buffer must hold more than the read-ahead limit.
    socket2::SockRef::from(stream.tcp()).set_recv_buffer_size(1 << 20).unwrap();
    (client, handle, tokio::spawn(async move { Box::new(connection).run(&mut stream, || {}).await }))
}

/// Spawns a connection that is paused by `globalOutstandingLimit`, with write 1 pending.
async fn spawn_paused_connection(context: Arc<ServerContext>) -> SpawnedConnection {
    context.outstanding.store(context.config.global_outstanding_limit as usize + 1, Ordering::Relaxed);
    let (mut client, handle, serving) = spawn_connection(context).await;
    client.write_all(&write_request(1)).await.unwrap();
    wait_until(|| handle.pending_requests.load(Ordering::Relaxed) == 1).await;
    (client, handle, serving)
}

/// Sends write 2, which exceeds the read-ahead buffer, and waits until the session counts as active without any input.
async fn fill_read_ahead_buffer(client: &mut TcpStream, handle: &ConnectionHandle) {
    client.write_all(&request(2, OpCode::SetData, &vec![0; 100_000])).await.unwrap();
    wait_until(|| handle.input_bytes.load(Ordering::Relaxed) >= 64 << 10).await;
    handle.activity_ms.store(0, Ordering::Relaxed);
    wait_until(|| handle.last_activity_ms() > 0).await;
}

/// Polls until `condition` holds. There is no timeout, so that slow machines do not fail.
pub(super) async fn wait_until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Regression test: while watch events arrived as fast as the client read them, its pings were not answered, so it
/// considered its locks lost.
#[test]
fn ping_is_answered_during_a_backlog_of_events() {
    let (mut connection, handle, _events) = default_connection();
    for _ in 0..2 {
        handle.queue(ConnectionOutboxMessage::Event(request(-1, OpCode::Ping, &vec![0; 256 << 10])));
    }
    connection.feed([ping()]);
    assert_eq!(connection.output_xids(), [-1, -2]);
}

/// Regression test: a ping waited behind pipelined reads for as long as their replies took to transmit, so a client on
/// a slow link considered its locks lost.
#[test]
fn ping_is_answered_during_a_backlog_of_reads() {
    let (mut connection, _handle, _events) = default_connection();
    connection.feed([read_request(1).repeat(20_000), ping().to_vec()]);
    let xids = connection.output_xids();
    assert!(xids.len() < 20_000 && xids.last() == Some(&-2));
}

/// Regression test: after a full queue dropped an event, later events and replies were still sent. The client then had
/// a newer zxid, so `setWatches` did not report the missed change.
#[test]
fn nothing_is_sent_after_a_dropped_event() {
    let (mut connection, handle, _events) = default_connection();
    for event in [reply_frame(-1), vec![0; 16 << 20].into(), reply_frame(-1)] {
        handle.queue(ConnectionOutboxMessage::Event(event));
    }
    connection.feed([ping()]);
    assert_eq!((connection.output_xids(), handle.is_closed()), (vec![-1], true));
}

/// Shutdown must also close connections that register after it began, because an open connection would block it.
#[test]
fn shutdown_closes_existing_and_late_connections() {
    let (context, _events) = default_context();
    let [early, late] = [(); 2].map(|()| connection(Arc::clone(&context)).1);
    context.registry.insert(1, Arc::clone(&early));
    assert!(!early.is_closed());
    context.registry.close();
    context.registry.insert(2, Arc::clone(&late));
    assert!(early.is_closed() && late.is_closed());
}

/// A connection is parked after each ping, and any activity must unpark it.
#[tokio::test]
async fn parked_connection_wakes_on_request_event_and_close() {
    let (context, events) = default_context();
    let (mut client, handle, serving) = spawn_connection(Arc::clone(&context)).await;
    // Only an unparked connection has a pipeline, which holds a reference to this counter.
    let is_parked = || Arc::strong_count(&context.outstanding) == 1;
    let mut sent = [0; 20];
    wait_until(is_parked).await;
    deliver(&handle, ConnectionOutboxMessage::Event(reply_frame(-1)));
    client.read_exact(&mut sent).await.unwrap();
    assert_eq!((&sent[..], is_parked()), (&reply_frame(-1)[..], false));
    for _ in 0..3 {
        client.write_all(&ping()).await.unwrap();
        client.read_exact(&mut sent).await.unwrap();
        assert_eq!(sent[..], reply_frame(-2));
        wait_until(is_parked).await;
    }
    handle.close();
    assert_eq!((serving.await.unwrap(), forwarded(&events)), (ConnectionCloseInitiator::Server, vec![]));
}

#[test]
fn batched_replies_each_complete_a_request_and_release_its_permit() {
    let throttle = ThrottleConfig { max_requests: Some(2), ..Default::default() };
    let (mut connection, handle, events) = throttled_connection(&throttle);
    connection.feed((1..=5).map(write_request));
    assert_eq!(forwarded(&events), [1, 2]);
    let frames = [reply_frame(1), reply_frame(2)].concat().into();
    handle.queue(ConnectionOutboxMessage::Reply { frames, close: false });
    connection.iterate(None);
    assert_eq!((connection.output_xids(), forwarded(&events), handle.stats().sent), (vec![1, 2], vec![3, 4], 2));
}

/// Regression test: two thirds of the live sessions expired during a 7 s fsync. Their pings counted towards
/// `globalOutstandingLimit`, and above that limit no sockets were read.
#[tokio::test]
async fn pings_are_read_while_requests_are_paused() {
    let (context, events) = default_context();
    let (mut client, handle, serving) = spawn_paused_connection(context).await;
    handle.activity_ms.store(0, Ordering::Relaxed);
    client.write_all(&ping()).await.unwrap();
    wait_until(|| handle.activity_ms.load(Ordering::Relaxed) > 0).await;
    assert_eq!(forwarded(&events), [1]);
    serving.abort();
}

/// Regression test: pings were ignored while the server was blocked writing a large reply.
#[tokio::test]
async fn pings_are_read_while_output_is_blocked() {
    let (context, _events) = default_context();
    let (mut client, handle, serving) = spawn_connection(context).await;
    block_output(&handle).await;
    handle.activity_ms.store(0, Ordering::Relaxed);
    client.write_all(&ping()).await.unwrap();
    wait_until(|| handle.activity_ms.load(Ordering::Relaxed) > 0).await;
    serving.abort();
}

/// Regression test: if a client closed its session and did not read its replies, the connection stayed open, because
/// no session was left to expire.
#[tokio::test(start_paused = true)]
async fn blocked_connection_of_a_closed_session_times_out() {
    let (context, _events) = default_context();
    let (_client, handle, serving) = spawn_connection(context).await;
    handle.timeout_ms.store(30_000, Ordering::Relaxed);
    let start = tokio::time::Instant::now();
    handle.queue(ConnectionOutboxMessage::Event(vec![0; 15 << 20].into()));
    deliver(&handle, ConnectionOutboxMessage::Reply { frames: reply_frame(1), close: true });
    let closed_by = tokio::time::timeout(Duration::from_hours(24), serving).await.unwrap().unwrap();
    assert_eq!(closed_by, ConnectionCloseInitiator::Server);
    assert!(start.elapsed().as_secs() >= 30);
}

/// Once the read-ahead buffer is full, the server cannot see pings, so it must not treat the client as silent.
#[tokio::test]
async fn session_stays_alive_while_the_read_ahead_buffer_is_full() {
    let (context, events) = default_context();
    let (mut client, handle, serving) = spawn_paused_connection(context).await;
    fill_read_ahead_buffer(&mut client, &handle).await;
    // The reply to the first request resumes reading.
    deliver(&handle, reply(1));
    wait_until(|| handle.pending_bytes.load(Ordering::Relaxed) > 100_000).await;
    handle.activity_ms.store(0, Ordering::Relaxed);
    assert_eq!((handle.last_activity_ms(), forwarded(&events)), (0, vec![1, 2]));
    serving.abort();
}

/// Regression test: if a client froze while its read-ahead buffer was full, and the output then blocked, the server
/// kept the session alive for as long as the socket stayed open.
#[tokio::test]
async fn blocked_output_does_not_keep_a_paused_session_alive() {
    let (context, _events) = default_context();
    let (mut client, handle, serving) = spawn_paused_connection(context).await;
    fill_read_ahead_buffer(&mut client, &handle).await;
    block_output(&handle).await;
    handle.activity_ms.store(0, Ordering::Relaxed);
    assert_eq!(handle.last_activity_ms(), 0);
    serving.abort();
}

/// Regression test: a connection whose client had stopped reading kept the permits of its answered writes, and its
/// place in the queue for permits. The writes of all other clients then waited for it.
#[tokio::test]
async fn blocked_output_releases_the_permits_of_answered_writes() {
    let (context, _events) = context(&ThrottleConfig { max_requests: Some(2), ..ThrottleConfig::default() });
    let (mut client, handle, serving) = spawn_connection(Arc::clone(&context)).await;
    client.write_all(&[write_request(1), write_request(2), write_request(3)].concat()).await.unwrap();
    wait_until(|| handle.pending_requests.load(Ordering::Relaxed) == 3).await;
    block_output(&handle).await;
    deliver(&handle, reply(1));
    let mut other = context.write_throttle.waiter();
    assert!(other.try_acquire(1).is_none());
    tokio::time::timeout(Duration::from_secs(50), other.ready()).await.unwrap();
    let permit = other.try_acquire(1).unwrap();
    assert!(context.write_throttle.waiter().try_acquire(1).is_none(), "the unanswered write must keep its permit");
    // Once the client reads again, its third write is dispatched.
    drop(permit);
    client.read_exact(&mut vec![0; 15 << 20]).await.unwrap();
    assert_eq!(receive_xid(&mut client).await, 1);
    wait_until(|| context.metrics.replica_queue.load(Ordering::Relaxed) == 3).await;
    serving.abort();
}

/// Regression test: the requests of a client that had stopped reading counted towards `globalOutstandingLimit`. Every
/// other client was then limited to one request at a time, although the server was idle.
#[tokio::test]
async fn requests_behind_blocked_output_do_not_throttle_other_clients() {
    let (context, _events) = default_context();
    let (mut client, handle, serving) = spawn_connection(Arc::clone(&context)).await;
    let count = context.config.global_outstanding_limit as usize + 1;
    client.write_all(&write_request(1).repeat(count)).await.unwrap();
    wait_until(|| handle.pending_requests.load(Ordering::Relaxed) == count).await;
    let accepted_of_three = || {
        let (mut other, _) = connection(Arc::clone(&context));
        other.feed([write_request(1).repeat(3)]);
        other.pipeline.pending_count()
    };
    assert_eq!(accepted_of_three(), 1);
    block_output(&handle).await;
    assert_eq!(accepted_of_three(), 3);
    client.read_exact(&mut vec![0; 15 << 20]).await.unwrap();
    wait_until(|| !handle.writing.load(Ordering::Relaxed)).await;
    assert_eq!(accepted_of_three(), 1, "the requests count again once the client reads");
    serving.abort();
}

/// A client may send its last requests, including `closeSession`, and disconnect immediately.
#[tokio::test]
async fn requests_sent_before_eof_are_executed_in_order() {
    let (context, events) = default_context();
    let (mut client, handle, serving) = spawn_paused_connection(context).await;
    client.write_all(&request(2, OpCode::CloseSession, b"")).await.unwrap();
    wait_until(|| handle.input_bytes.load(Ordering::Relaxed) > 0).await;
    client.shutdown().await.unwrap();
    deliver(&handle, reply(1));
    let mut done = forwarded(&events);
    while done.len() < 2 {
        tokio::time::sleep(Duration::from_millis(1)).await;
        done.extend(forwarded(&events));
    }
    deliver(&handle, ConnectionOutboxMessage::Reply { frames: reply_frame(2), close: true });
    assert_eq!(serving.await.unwrap(), ConnectionCloseInitiator::Server);
    assert_eq!(done, [1, 2]);
}

/// Regression test: an exiting client sent `closeSession` without waiting for the reply. The request was dropped if it
/// was queued behind a read or still unread, so locks were held until the session expired. The writes ahead of it must
/// be executed too.
#[tokio::test]
async fn close_session_is_executed_after_the_client_disconnects() {
    for is_output_blocked in [false, true] {
        let (context, events) = default_context();
        let (mut client, handle, serving) = spawn_connection(context).await;
        client.write_all(&write_request(1)).await.unwrap();
        wait_until(|| handle.pending_requests.load(Ordering::Relaxed) == 1).await;
        if is_output_blocked {
            // Closing a socket with unread data resets the connection.
            block_output(&handle).await;
        }
        // `whoAmI` is never forwarded, so it blocks the writes behind it.
        let last = [(2, OpCode::WhoAmI), (3, OpCode::SetData), (4, OpCode::CloseSession)];
        client.write_all(&last.map(|(xid, op)| request(xid, op, b"")).concat()).await.unwrap();
        drop(client);
        let mut done = Vec::new();
        for (xid, close) in [(1, false), (3, false), (4, true)] {
            while !done.contains(&xid) {
                tokio::time::sleep(Duration::from_millis(1)).await;
                done.extend(forwarded(&events));
            }
            deliver(&handle, ConnectionOutboxMessage::Reply { frames: reply_frame(xid), close });
        }
        assert_eq!(serving.await.unwrap(), ConnectionCloseInitiator::Server);
        assert_eq!(done, [1, 3, 4], "output blocked: {is_output_blocked}");
    }
}

/// Regression test: a connection that the server had closed kept answering the reads in its input buffer.
#[tokio::test]
async fn closed_connection_drops_its_backlog_of_reads() {
    let ((mut connection, handle, _events), (_client, mut stream)) = (default_connection(), socket_pair().await);
    // Wait for readiness, because a write that blocks notices the close by itself.
    stream.tcp().writable().await.unwrap();
    connection.host.input.extend_from_slice(&read_request(1).repeat(20_000));
    handle.close();
    assert_eq!(Box::new(connection).run(&mut stream, || {}).await, ConnectionCloseInitiator::Server);
    let received = handle.stats().received;
    assert!(received < 10_000, "{received}");
}

#[tokio::test]
async fn queued_messages_are_sent_before_a_close_even_after_an_expensive_iteration() {
    let ((mut connection, handle, _events), (mut client, mut stream)) = (default_connection(), socket_pair().await);
    stream.tcp().writable().await.unwrap();
    connection.feed([read_request(1).repeat(20_000)]);
    connection.pipeline.output().clear();
    assert!(connection.pipeline.must_yield());
    handle.queue(ConnectionOutboxMessage::Event(reply_frame(-1)));
    connection.flush_before_close(&mut stream);
    drop(stream);
    assert_eq!(receive_xid(&mut client).await, -1);
}

/// Regression test: fifty abandoned connections with long backlogs counted towards the connection limit for over ten
/// seconds, so their client could not reconnect.
#[tokio::test]
async fn backlog_of_a_disconnected_client_is_truncated() {
    let (context, events) = default_context();
    let (client, handle, serving) = spawn_connection(context).await;
    block_output(&handle).await;
    let backlog = write_request(1).repeat(1000);
    let mut sent = 0;
    while sent < 4 << 20 {
        client.writable().await.unwrap();
        match client.try_write(&backlog[sent % backlog.len()..]) {
            Ok(more) => sent += more,
            Err(_) => break,
        }
    }
    drop(client);
    let mut done = 0;
    while !serving.is_finished() {
        for xid in forwarded(&events) {
            done += 1;
            handle.queue(reply(xid));
        }
        handle.wake();
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(serving.await.unwrap(), ConnectionCloseInitiator::Client);
    let done_bytes = done * (LENGTH_BYTES + REQUEST_HEADER_BYTES);
    assert!(done > 0 && done_bytes <= 3 * MAX_READ_AHEAD_BYTES, "{done} requests of {sent} bytes");
}

/// Regression test: each write extends its session on the leader, so a slowly draining backlog kept a dead client's
/// locks for minutes.
#[tokio::test]
async fn writes_of_a_disconnected_client_stop_after_its_session_timeout() {
    let (context, events) = default_context();
    let (mut client, handle, serving) = spawn_paused_connection(context).await;
    assert_eq!(forwarded(&events), [1]);
    client.write_all(&write_request(2).repeat(100)).await.unwrap();
    wait_until(|| handle.input_bytes.load(Ordering::Relaxed) == 100 * write_request(2).len()).await;
    block_output(&handle).await;
    drop(client);
    wait_until(|| !handle.writing.load(Ordering::Relaxed)).await;
    handle.timeout_ms.store(1, Ordering::Relaxed);
    tokio::time::sleep(Duration::from_millis(5)).await;
    deliver(&handle, reply(1));
    wait_until(|| {
        assert!(forwarded(&events).is_empty(), "the backlog is still being executed");
        serving.is_finished()
    })
    .await;
    assert_eq!(serving.await.unwrap(), ConnectionCloseInitiator::Client);
}

/// Regression test: the writes dropped from a disconnected client's backlog were missing from the metrics.
#[test]
fn expired_backlog_counts_as_dropped_stale_requests() {
    let (mut connection, handle, _events) = default_connection();
    let metrics = Arc::clone(&connection.host.context.metrics);
    // The writes wait for `whoAmI`, which waits for the first write. None of them waits for a permit.
    connection.feed([write_request(1), request(2, OpCode::WhoAmI, &[]), write_request(3), write_request(4)]);
    handle.timeout_ms.store(1, Ordering::Relaxed);
    connection.host.disconnected_ms = Some(connection.host.context.clock.monotonic_ms());
    std::thread::sleep(Duration::from_millis(5));
    drop(connection);
    assert_eq!(metrics.stale_requests_dropped.get(), 2);
}

/// Regression test: a small write kept its whole 1 MiB receive buffer alive, so a thousand of them used 1 GiB.
#[test]
fn pending_request_does_not_retain_the_input_buffer() {
    let (mut connection, _handle, events) = default_connection();
    connection.host.input_capacity = 1 << 20;
    connection.host.input.extend_from_slice(&request(1, OpCode::SetData, &[7; 100]));
    // The start of the next frame keeps the input buffer in use.
    connection.host.input.extend_from_slice(&[0; 3]);
    connection.iterate(None);
    let Ok(EventLoopInput::Requests { requests, .. }) = events.try_recv() else { panic!("nothing was forwarded") };
    assert!(requests[0].body.is_unique() && requests[0].body.len() == 100);
}

/// Regression test: sixty connections of one client could each hold 16 MiB of unread events.
#[test]
fn slow_readers_are_closed_when_total_queued_output_is_too_large() {
    let (context, _events) = default_context();
    let handles: Vec<Arc<ConnectionHandle>> = (0..6).map(|_| connection(Arc::clone(&context)).1).collect();
    let event = |bytes: usize| ConnectionOutboxMessage::Event(vec![0; bytes].into());
    for handle in &handles[..5] {
        handle.queue(event(15 << 20));
    }
    handles[5].queue(event(1000));
    handles[5].queue(event(1000));
    assert!(!handles.iter().any(|handle| handle.is_closed()));
    handles[0].queue(event(1));
    for handle in &handles {
        handle.writing.store(true, Ordering::Relaxed);
    }
    handles[0].stall_deadline_ms.store(u64::MAX, Ordering::Relaxed);
    handles[0].queue(event(1));
    assert!(!handles[0].is_closed(), "its socket has not stalled yet");
    handles[0].stall_deadline_ms.store(0, Ordering::Relaxed);
    handles[0].queue(event(1));
    let closed: Vec<bool> = handles.iter().map(|handle| handle.is_closed()).collect();
    assert_eq!(closed, [true, false, false, false, false, false]);
    // Dropping the closed connection releases its queued bytes.
    let mut handles = handles.into_iter();
    drop(handles.next());
    let next = handles.next().unwrap();
    next.queue(event(1));
    assert!(!next.is_closed());
}

#[test]
fn total_queued_output_is_bounded_even_if_no_socket_has_blocked() {
    let (context, _events) = default_context();
    let handles: Vec<Arc<ConnectionHandle>> = (0..20).map(|_| connection(Arc::clone(&context)).1).collect();
    let frame = Bytes::from(vec![0; 1 << 20]);
    for handle in handles.iter().cycle().take(15 * handles.len()) {
        handle.queue(ConnectionOutboxMessage::Event(frame.clone()));
    }
    assert!(context.registry.queued_bytes() <= 256 << 20 && handles.iter().any(|handle| handle.is_closed()));
}

/// Regression test: the log named `jute.maxbuffer` for a frame that exceeded the fixed limit before a login.
#[test]
fn frame_error_names_the_limit_that_applied() {
    let describe = |limit| describe_frame_error(FrameError::TooLong { length: 2 << 20, limit }, 1 << 20);
    assert!(describe(1 << 20).ends_with("1048576 bytes (jute.maxbuffer)"));
    assert!(describe(MAX_UNAUTHENTICATED_FRAME_BYTES).ends_with("before a required login)"));
}
