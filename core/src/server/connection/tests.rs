//! One turn of a connection, with what it finds in its queue and its line put there by hand.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::AtomicI64;

use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::*;
use crate::auth::AuthConfig;
use crate::replica::{EventSink, Shared};
use crate::server::ServerConfig;
use crate::server::audit::Audit;
use crate::server::clock::Clock;
use crate::server::config::ThrottleConfig;
use crate::server::metrics::Metrics;
use crate::server::registry::Registry;
use crate::server::snapshotter::Snapshotter;
use crate::server::throttle::{LargeRequests, NewSessions, RequestThrottle, Turn};
use crate::tree::DataTree;
use crate::wire::proto::{AuthPacket, PathOnly, PathRequest};
use crate::wire::{Acl, EventKind};

struct Nobody;

impl EventSink for Nobody {
    fn deliver(&self, _: EventKind, _: &BTreeSet<ConnId>, _: &[Acl], _: Bytes) {}

    fn reply(&self, _: ConnId, _: Bytes, _: bool) {}
}

fn context(throttle: &ThrottleConfig) -> (Arc<Context>, std::sync::mpsc::Receiver<Event>) {
    let (events, received) = crate::server::mailbox::open();
    let shared = Arc::new(Shared::new(DataTree::new(), BTreeMap::new(), Box::new(Nobody)));
    let context = Context {
        config: ServerConfig { throttle: throttle.clone(), ..ServerConfig::default() },
        auth: AuthConfig::default(),
        audit: Audit::default(),
        snapshotter: Arc::new(Snapshotter::new(&ServerConfig::default(), None, Arc::clone(&shared), Arc::default())),
        restored: false.into(),
        shared,
        registry: Arc::new(Registry::default()),
        metrics: Arc::new(Metrics::default()),
        clock: Clock::start(),
        events,
        outstanding: Arc::default(),
        requests: RequestThrottle::new(throttle),
        large: Arc::new(LargeRequests::new(throttle)),
        new_sessions: NewSessions::new(throttle.new_sessions.clone()),
        read_only: Arc::default(),
        roles: tokio::sync::watch::channel(crate::zab::Role::Leading { epoch: 0 }).1,
        trace_mask: AtomicI64::new(0),
        stop: CancellationToken::new(),
        tasks: TaskTracker::new(),
        address: None,
        secure_address: None,
        tls: None,
        snapshot_dir: std::path::PathBuf::new(),
        log_dir: std::path::PathBuf::new(),
    };
    (Arc::new(context), received.queue)
}

fn frame_of(xid: i32) -> Bytes {
    frame::of(&ReplyHeader { xid, zxid: Zxid::ZERO, err: 0 })
}

/// The xids of the frames that the turn wrote.
fn written(connection: &mut Connection) -> Vec<i32> {
    let mut xids = Vec::new();
    while let Some(frame) = frame::take(&mut connection.out, usize::MAX).unwrap() {
        xids.push(ReplyHeader::from_bytes(&frame).unwrap().xid);
    }
    xids
}

fn connection(context: Arc<Context>) -> (Connection, Arc<Handle>) {
    let metrics = Arc::clone(&context.metrics);
    let handle =
        Arc::new(Handle::new(SocketAddr::from(([127, 0, 0, 1], 0)), context.clock, metrics, &context.registry));
    (Connection::new(context, 1, 1, Arc::clone(&handle), BytesMut::new()), handle)
}

fn is_closed(handle: &Handle) -> bool {
    std::pin::pin!(handle.closed()).poll(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_ready()
}

fn waiting(xid: i32, op: OpCode, body: Bytes, place: Place) -> Waiting {
    let bytes = body.len();
    Waiting { xid, op: Some(op), body, since_ms: 0, bytes, asked: None, _large: None, place }
}

fn a_read(xid: i32) -> Waiting {
    let body = PathRequest { path: "/".into(), watch: false }.to_bytes();
    waiting(xid, OpCode::GetData, body, Place::Read)
}

/// The frame of a request.
fn request(xid: i32, op: OpCode, body: &[u8]) -> Bytes {
    let mut out = BytesMut::new();
    frame::put(&mut out, |out| {
        RequestHeader { xid, op: op.code() }.encode(out);
        out.extend_from_slice(body);
    });
    out.freeze()
}

/// The xids of the requests that went to the member.
fn forwarded(events: &std::sync::mpsc::Receiver<Event>) -> Vec<i32> {
    let requests = |event| if let Event::Requests { requests, .. } = event { requests } else { Vec::new() };
    events.try_iter().flat_map(requests).map(|request| request.xid).collect()
}

/// A write was answered, and another connection's change came after it; the read behind the write shows that change. It was
/// served as soon as the write's reply was taken from the queue, ahead of the event that stood behind the reply.
#[test]
fn a_read_in_line_waits_until_the_queue_is_empty() {
    for reply_was_taken in [false, true] {
        let (context, _events) = context(&ThrottleConfig::default());
        let (mut connection, handle) = connection(context);
        let place = Place::Member { turn: Turn::default(), expected: 0 };
        connection.line.push(waiting(1, OpCode::SetData, Bytes::new(), place));
        connection.line.push(a_read(2));
        handle.queue(Outgoing::Reply { frames: frame_of(1), close: false });
        handle.queue(Outgoing::Event(frame_of(-1)));
        let first = if reply_was_taken { handle.take() } else { None };
        connection.turn(first);
        assert_eq!(written(&mut connection), [1, -1, 2]);
        assert!(connection.line.is_empty());
    }
}

/// Each turn of a connection had to wait for the tree, also when it only passed writes on: with many, one of two processors had nothing to do.
#[test]
fn writes_are_passed_on_without_a_look_at_the_tree() {
    let (context, events) = context(&ThrottleConfig::default());
    let (mut connection, _handle) = connection(Arc::clone(&context));
    let mut view = View::new(&context.shared);
    connection.input.extend_from_slice(&request(1, OpCode::SetData, b""));
    connection.take_requests(&mut view);
    connection.forward();
    assert_eq!((forwarded(&events), view.is_current), (vec![1], false));
    connection.line = Line::new(Arc::default());
    connection.input.extend_from_slice(&request(2, OpCode::Ping, b""));
    connection.take_requests(&mut view);
    assert!(view.is_current);
}

/// A client could have 1024 writes of a megabyte each in work, and a few such clients all memory.
#[test]
fn a_connection_is_not_read_while_its_line_holds_megabytes() {
    let (context, events) = context(&ThrottleConfig::default());
    let (mut connection, handle) = connection(context);
    for xid in 1..=10 {
        connection.input.extend_from_slice(&request(xid, OpCode::SetData, &vec![0; 512 << 10]));
    }
    connection.turn(None);
    assert_eq!(forwarded(&events), [1, 2, 3, 4, 5, 6, 7, 8]);
    assert!(connection.is_paused() && handle.in_line_bytes.load(Ordering::Relaxed) >= 4 << 20);
    handle.queue(Outgoing::Reply { frames: frame_of(1), close: false });
    connection.turn(None);
    assert_eq!(forwarded(&events), [9]);
}

/// A read that stands behind a write held back every write behind itself: who sent both in turns had one of each under way.
#[test]
fn a_read_goes_to_the_member_when_a_write_comes_behind_it() {
    let (context, events) = context(&ThrottleConfig::default());
    let (mut connection, handle) = connection(Arc::clone(&context));
    let root = PathRequest { path: "/".into(), watch: false }.to_bytes();
    for xid in 1..=9 {
        let request =
            if xid % 2 == 0 { request(xid, OpCode::GetData, &root) } else { request(xid, OpCode::SetData, b"") };
        connection.input.extend_from_slice(&request);
    }
    connection.input.extend_from_slice(&request(10, OpCode::GetData, &root));
    connection.input.extend_from_slice(&request(11, OpCode::WhoAmI, b""));
    connection.turn(None);
    assert_eq!(forwarded(&events), [1, 2, 3, 4, 5, 6, 7, 8, 9], "the last reads have no write behind them");
    connection.input.extend_from_slice(&request(12, OpCode::SetData, b""));
    connection.turn(None);
    assert_eq!(forwarded(&events), [10], "the member answers no such read");
    for xid in 1..=10 {
        handle.queue(Outgoing::Reply { frames: frame_of(xid), close: false });
    }
    connection.turn(None);
    assert_eq!((written(&mut connection), forwarded(&events)), ((1..=11).collect(), vec![12]));
    let (reads, updates) = (&context.metrics.read_latency, &context.metrics.update_latency);
    assert_eq!((reads.read().count, updates.read().count), (6, 5));
}

/// What others wrote meanwhile made hundreds of short answers long, and the connection was closed for not taking them.
#[test]
fn a_dozen_reads_at_most_go_to_the_member() {
    let (context, events) = context(&ThrottleConfig::default());
    let (mut connection, _handle) = connection(context);
    let root = PathRequest { path: "/".into(), watch: false }.to_bytes();
    for xid in (1..100).step_by(2) {
        connection.input.extend_from_slice(&request(xid, OpCode::SetData, b""));
        connection.input.extend_from_slice(&request(xid + 1, OpCode::GetData, &root));
    }
    connection.turn(None);
    assert_eq!(forwarded(&events).iter().filter(|xid| *xid % 2 == 0).count(), 12);
}

/// The member answers at once, whether the client takes the answers or not.
#[test]
fn a_read_of_much_is_not_for_the_member() {
    let (context, events) = context(&ThrottleConfig::default());
    let (mut connection, _handle) = connection(context);
    let long = vec![0; 20 << 10];
    let root = PathRequest { path: "/".into(), watch: false }.to_bytes();
    connection.input.extend_from_slice(&request(1, OpCode::SetData, &long));
    connection.input.extend_from_slice(&request(2, OpCode::GetData, &root));
    connection.input.extend_from_slice(&request(3, OpCode::SetData, b""));
    connection.turn(None);
    assert_eq!(forwarded(&events), [1], "it may have what the first one writes");
}

/// `globalOutstandingLimit`: who has nothing in work is still read from.
#[test]
fn above_the_limit_of_the_server_only_who_has_requests_in_work_is_not_read() {
    let (context, _events) = context(&ThrottleConfig::default());
    let outstanding = Arc::clone(&context.outstanding);
    outstanding.store(context.config.global_outstanding_limit as usize + 1, Ordering::Relaxed);
    let (mut connection, handle) = connection(context);
    assert!(!connection.is_paused());
    for xid in 1..=3 {
        connection.input.extend_from_slice(&request(xid, OpCode::SetData, b""));
    }
    connection.turn(None);
    assert_eq!((connection.line.len(), connection.is_paused()), (1, true), "two are left in the input");
    handle.queue(Outgoing::Reply { frames: frame_of(1), close: false });
    connection.turn(None);
    assert_eq!((written(&mut connection), connection.line.len()), (vec![1], 1));
    outstanding.store(0, Ordering::Relaxed);
    connection.turn(None);
    assert_eq!(connection.line.len(), 2);
    outstanding.store(2, Ordering::Relaxed);
}

#[test]
fn a_write_waits_for_its_turn_and_is_refused_when_that_took_long() {
    let throttle = ThrottleConfig { max_requests: Some(1), op_wait_ms: Some(20), ..ThrottleConfig::default() };
    let (context, events) = context(&throttle);
    let metrics = Arc::clone(&context.metrics);
    let (mut connection, handle) = connection(context);
    for xid in 1..=3 {
        connection.input.extend_from_slice(&request(xid, OpCode::SetData, b""));
    }
    connection.input.extend_from_slice(&request(4, OpCode::CloseSession, b""));
    connection.turn(None);
    assert_eq!((forwarded(&events), connection.turns.is_waiting()), (vec![1], true));
    std::thread::sleep(std::time::Duration::from_millis(25));
    handle.queue(Outgoing::Reply { frames: frame_of(1), close: false });
    connection.turn(None);
    assert_eq!(written(&mut connection), [1, 2, 3], "two are refused in their turn");
    assert_eq!(forwarded(&events), [4], "the end of a session is never refused");
    assert_eq!((metrics.throttled_ops.get(), metrics.throttle_waits.get()), (2, 1));
}

/// It was refused while a later request was taken in, and answered only when something else happened to its connection.
#[test]
fn a_write_that_is_refused_when_another_comes_is_answered_in_that_turn() {
    let throttle = ThrottleConfig { max_requests: Some(1), op_wait_ms: Some(20), ..ThrottleConfig::default() };
    let (context, events) = context(&throttle);
    let others = context.requests.queue().try_take(1).unwrap();
    let (mut connection, _handle) = connection(Arc::clone(&context));
    connection.input.extend_from_slice(&request(1, OpCode::SetData, b""));
    connection.turn(None);
    assert!(connection.turns.is_waiting() && forwarded(&events).is_empty());
    drop(others);
    connection.now_ms += 1000;
    connection.request(&mut View::new(&context.shared), request(2, OpCode::SetData, b"").slice(LENGTH..));
    connection.forward();
    assert_eq!((written(&mut connection), forwarded(&events)), (vec![1], vec![2]));
}

#[test]
fn a_stale_write_closes_its_connection_and_what_waits_is_forgotten() {
    let throttle = ThrottleConfig { max_requests: Some(1), stale_latency_check: true, ..ThrottleConfig::default() };
    let (context, events) = context(&throttle);
    let (metrics, outstanding) = (Arc::clone(&context.metrics), Arc::clone(&context.outstanding));
    let (mut connection, handle) = connection(context);
    handle.timeout_ms.store(5, Ordering::Relaxed);
    for xid in 1..=3 {
        connection.input.extend_from_slice(&request(xid, OpCode::SetData, b""));
    }
    connection.turn(None);
    std::thread::sleep(std::time::Duration::from_millis(10));
    handle.queue(Outgoing::Reply { frames: frame_of(1), close: false });
    connection.turn(None);
    assert_eq!((forwarded(&events), written(&mut connection), connection.closing), (vec![1], vec![1], true));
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
    first.input.extend_from_slice(&request(1, OpCode::SetData, &[0; 1000]));
    first.input.extend_from_slice(&request(2, OpCode::SetData, &[0; 50]));
    first.turn(None);
    assert_eq!((forwarded(&events), first.closing), (vec![1, 2], false));
    let (mut second, _handle) = connection(Arc::clone(&context));
    // Its length is enough.
    second.input.extend_from_slice(&request(1, OpCode::SetData, &[0; 1000])[..4]);
    second.turn(None);
    assert_eq!((second.closing, metrics.large_requests_rejected.get()), (true, 1));
    drop(first);
    let (mut third, _handle) = connection(context);
    third.input.extend_from_slice(&request(1, OpCode::SetData, &[0; 1000])[..4]);
    third.turn(None);
    assert!(!third.closing, "what the first one held was given back");
}

/// They go with every request: a client of a few megabytes cut followers off from their leader.
#[test]
fn a_connection_proves_only_so_many_identities() {
    // One is its address.
    for (length, most) in [(10, 64), (10_000, 2)] {
        let (context, _events) = context(&ThrottleConfig::default());
        let (mut connection, _handle) = connection(context);
        for user in 0..100 {
            let auth = Some(format!("{user:0length$}:secret").into());
            connection.authenticate(-4, &AuthPacket { kind: 0, scheme: "digest".into(), auth }.to_bytes());
        }
        assert!(connection.closing);
        assert_eq!(connection.ids.len(), most);
    }
}

/// Nine hundred of them fit into one read from the socket, and each may take long: the tree was locked over all of them.
#[test]
fn a_turn_ends_with_the_first_look_at_a_whole_subtree() {
    let (context, _events) = context(&ThrottleConfig::default());
    let (mut connection, _handle) = connection(context);
    let root = PathOnly { path: "/".into() }.to_bytes();
    for xid in 1..=3 {
        connection.input.extend_from_slice(&request(xid, OpCode::GetAllChildrenNumber, &root));
    }
    for xid in 1..=3 {
        connection.turn(None);
        assert!(connection.is_full());
        connection.has_walked = false;
        assert_eq!(written(&mut connection), [xid]);
    }
}

#[test]
fn requests_are_counted_under_their_names() {
    let (context, _events) = context(&ThrottleConfig::default());
    let metrics = Arc::clone(&context.metrics);
    let (mut connection, handle) = connection(context);
    connection.input.extend_from_slice(&request(-2, OpCode::Ping, b""));
    connection.turn(None);
    let stats = handle.stats().clone();
    assert_eq!((stats.received, stats.sent, stats.last_op, stats.last_cxid), (1, 1, "PING", -1));
    assert_eq!((metrics.bytes_received.get(), metrics.response_bytes.get()), (12, 0));
    connection.input.extend_from_slice(&request(7, OpCode::SetData, b""));
    connection.turn(None);
    let refused = frame::of(&ReplyHeader { xid: 7, zxid: Zxid(9), err: ErrorCode::NoNode.code() });
    handle.queue(Outgoing::Reply { frames: refused, close: false });
    connection.turn(None);
    let stats = handle.stats().clone();
    assert_eq!((stats.last_op, stats.last_cxid, stats.last_zxid), ("NA", 7, Zxid(9)));
    assert_eq!((metrics.read_latency.read().count, metrics.update_latency.read().count), (1, 1));
    assert_eq!((metrics.packets_received.get(), metrics.packets_sent.get()), (2, 2));
    assert_eq!(metrics.response_bytes.get(), 16);
}

/// A client that took a long reply slowly lost its session, though it was alive: its pings stood in the socket, unread.
#[tokio::test]
async fn a_client_that_takes_what_it_is_sent_is_alive() {
    use tokio::io::AsyncReadExt;
    let (context, _events) = context(&ThrottleConfig::default());
    let (mut connection, handle) = connection(context);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let mut stream = Socket::Plain(listener.accept().await.unwrap().0);
    let length = 32 << 20;
    connection.out.extend_from_slice(&vec![7; length]);
    handle.heard_ms.store(0, Ordering::Relaxed);
    let taking = tokio::spawn(async move {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        let mut taken = vec![0; length];
        client.read_exact(&mut taken).await.map(|_| client)
    });
    connection.write_out(&mut stream).await.unwrap();
    taking.await.unwrap().unwrap();
    assert!(handle.heard_ms.load(Ordering::Relaxed) > 0 && !handle.writing.load(Ordering::Relaxed));
}

/// A `reconfig` that gave its own server another role was never answered: the answer and the end of the connection came in one turn.
#[tokio::test]
async fn what_was_answered_before_the_end_is_sent() {
    use tokio::io::AsyncReadExt;
    let (context, _events) = context(&ThrottleConfig::default());
    let (connection, handle) = connection(context);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let mut stream = Socket::Plain(listener.accept().await.unwrap().0);
    let serving = tokio::spawn(async move { Box::new(connection).run(&mut stream, || {}).await });
    // On this runtime of one thread it waits for something to do once others have had their turn.
    tokio::task::yield_now().await;
    handle.queue(Outgoing::Reply { frames: frame_of(1), close: false });
    handle.close();
    assert_eq!(serving.await.unwrap(), Ended::ByServer);
    let mut sent = Vec::new();
    client.read_to_end(&mut sent).await.unwrap();
    assert_eq!(sent, frame_of(1));
}

/// A connection as its server runs it, its client's end, and the task that serves it.
async fn served(context: Arc<Context>) -> (TcpStream, Arc<Handle>, tokio::task::JoinHandle<Ended>) {
    let (connection, handle) = connection(context);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let mut stream = Socket::Plain(listener.accept().await.unwrap().0);
    // Room for more than is read ahead.
    socket2::SockRef::from(stream.tcp()).set_recv_buffer_size(1 << 20).unwrap();
    (client, handle, tokio::spawn(async move { Box::new(connection).run(&mut stream, || {}).await }))
}

/// Waits for what must come, on however slow a machine.
async fn until(what: impl Fn() -> bool) {
    while !what() {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
}

/// An event was dropped because too much waited, and shorter ones and replies were still sent behind it. The client had then seen a later zxid,
/// and was not told of the change when it set its watch again.
#[test]
fn nothing_is_sent_behind_an_event_that_was_dropped() {
    let (context, _events) = context(&ThrottleConfig::default());
    let (mut connection, handle) = connection(context);
    for event in [frame_of(-1), vec![0; 16 << 20].into(), frame_of(-1)] {
        handle.queue(Outgoing::Event(event));
    }
    connection.input.extend_from_slice(&request(-2, OpCode::Ping, b""));
    connection.turn(None);
    assert_eq!((written(&mut connection), is_closed(&handle)), (vec![-1], true));
}

/// One that stayed open would keep the server from stopping.
#[test]
fn a_server_that_stops_closes_its_connections_and_one_that_comes_late() {
    let (context, _events) = context(&ThrottleConfig::default());
    let [early, late] = [(); 2].map(|()| connection(Arc::clone(&context)).1);
    context.registry.insert(1, Arc::clone(&early));
    assert!(!is_closed(&early));
    context.registry.close();
    context.registry.insert(2, Arc::clone(&late));
    assert!(is_closed(&early) && is_closed(&late));
}

/// A connection is put away after each ping, and whatever happens next must wake it.
#[tokio::test]
async fn an_idle_connection_is_woken_by_requests_by_events_and_by_its_end() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let (context, events) = context(&ThrottleConfig::default());
    let (mut client, handle, serving) = served(Arc::clone(&context)).await;
    // Only a connection at work has a line, which shares this counter.
    let is_put_away = || Arc::strong_count(&context.outstanding) == 1;
    let mut sent = [0; 20];
    until(is_put_away).await;
    handle.queue(Outgoing::Event(frame_of(-1)));
    handle.wake();
    client.read_exact(&mut sent).await.unwrap();
    assert_eq!((&sent[..], is_put_away()), (&frame_of(-1)[..], false));
    for _ in 0..3 {
        client.write_all(&request(-2, OpCode::Ping, b"")).await.unwrap();
        client.read_exact(&mut sent).await.unwrap();
        assert_eq!(sent[..], frame_of(-2));
        until(is_put_away).await;
    }
    handle.close();
    assert_eq!((serving.await.unwrap(), forwarded(&events)), (Ended::ByServer, vec![]));
}

#[test]
fn replies_that_come_in_one_piece_each_end_a_request_and_give_its_turn_back() {
    let (context, events) = context(&ThrottleConfig { max_requests: Some(2), ..Default::default() });
    let (mut connection, handle) = connection(context);
    (1..=5).for_each(|xid| connection.input.extend_from_slice(&request(xid, OpCode::SetData, b"")));
    connection.turn(None);
    assert_eq!(forwarded(&events), [1, 2]);
    handle.queue(Outgoing::Reply { frames: [frame_of(1), frame_of(2)].concat().into(), close: false });
    connection.turn(None);
    assert_eq!((written(&mut connection), forwarded(&events), handle.stats().sent), (vec![1, 2], vec![3, 4], 2));
}

/// During one sync of seven seconds two thirds of the sessions whose clients kept pinging expired: their pings counted as requests in
/// work, and above `globalOutstandingLimit` nothing was read, pings neither.
#[tokio::test]
async fn a_client_that_pings_is_heard_while_its_requests_wait() {
    use tokio::io::AsyncWriteExt;
    let (context, events) = context(&ThrottleConfig::default());
    let outstanding = Arc::clone(&context.outstanding);
    outstanding.store(context.config.global_outstanding_limit as usize + 1, Ordering::Relaxed);
    let (mut client, handle, serving) = served(context).await;
    client.write_all(&request(1, OpCode::SetData, b"")).await.unwrap();
    until(|| handle.in_line.load(Ordering::Relaxed) == 1).await;
    handle.heard_ms.store(0, Ordering::Relaxed);
    client.write_all(&request(-2, OpCode::Ping, b"")).await.unwrap();
    until(|| handle.heard_ms.load(Ordering::Relaxed) > 0).await;
    assert_eq!(forwarded(&events), [1]);
    serving.abort();
}

/// One that takes nothing of a long reply was silent to its server, whatever it sent.
#[tokio::test]
async fn a_client_that_pings_is_heard_while_it_takes_nothing() {
    use tokio::io::AsyncWriteExt;
    let (context, _events) = context(&ThrottleConfig::default());
    let (mut client, handle, serving) = served(context).await;
    handle.queue(Outgoing::Event(vec![0; 15 << 20].into()));
    handle.wake();
    until(|| handle.writing.load(Ordering::Relaxed)).await;
    handle.heard_ms.store(0, Ordering::Relaxed);
    client.write_all(&request(-2, OpCode::Ping, b"")).await.unwrap();
    until(|| handle.heard_ms.load(Ordering::Relaxed) > 0).await;
    serving.abort();
}

/// A client that sends more than is listened to cannot be heard, which is not its fault. Of one that is gone no more comes.
#[tokio::test]
async fn a_client_that_sends_more_than_is_listened_to_is_not_silent() {
    use tokio::io::AsyncWriteExt;
    let (context, events) = context(&ThrottleConfig::default());
    let outstanding = Arc::clone(&context.outstanding);
    outstanding.store(context.config.global_outstanding_limit as usize + 1, Ordering::Relaxed);
    let (mut client, handle, serving) = served(context).await;
    client.write_all(&request(1, OpCode::SetData, b"")).await.unwrap();
    until(|| handle.in_line.load(Ordering::Relaxed) == 1).await;
    client.write_all(&request(2, OpCode::SetData, &vec![0; 100_000])).await.unwrap();
    until(|| handle.input_bytes.load(Ordering::Relaxed) >= 64 << 10).await;
    handle.heard_ms.store(0, Ordering::Relaxed);
    until(|| handle.last_heard_ms() > 0).await;
    // It is listened to again when the first is answered.
    handle.queue(Outgoing::Reply { frames: frame_of(1), close: false });
    handle.wake();
    until(|| handle.in_line_bytes.load(Ordering::Relaxed) > 100_000).await;
    handle.heard_ms.store(0, Ordering::Relaxed);
    assert_eq!((handle.last_heard_ms(), forwarded(&events)), (0, vec![1, 2]));
    serving.abort();
}

/// A client may send its last requests, the end of its session among them, and go.
#[tokio::test]
async fn what_a_client_asked_before_it_went_is_done_in_its_turn() {
    use tokio::io::AsyncWriteExt;
    let (context, events) = context(&ThrottleConfig::default());
    let outstanding = Arc::clone(&context.outstanding);
    outstanding.store(context.config.global_outstanding_limit as usize + 1, Ordering::Relaxed);
    let (mut client, handle, serving) = served(context).await;
    client.write_all(&request(1, OpCode::SetData, b"")).await.unwrap();
    until(|| handle.in_line.load(Ordering::Relaxed) == 1).await;
    client.write_all(&request(2, OpCode::CloseSession, b"")).await.unwrap();
    until(|| handle.input_bytes.load(Ordering::Relaxed) > 0).await;
    client.shutdown().await.unwrap();
    handle.queue(Outgoing::Reply { frames: frame_of(1), close: false });
    handle.wake();
    let mut done = forwarded(&events);
    while done.len() < 2 {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        done.extend(forwarded(&events));
    }
    handle.queue(Outgoing::Reply { frames: frame_of(2), close: true });
    handle.wake();
    assert_eq!(serving.await.unwrap(), Ended::ByServer);
    assert_eq!(done, [1, 2]);
}

/// A program that ends says so and waits for nothing: the end of its session stood behind a read that was behind a write, or was not read any more,
/// and its locks were held until the session timeout. When only the end was heeded, the writes before it were lost.
#[tokio::test]
async fn the_end_of_a_session_is_heard_though_its_client_has_gone() {
    use tokio::io::AsyncWriteExt;
    for takes_nothing in [false, true] {
        let (context, events) = context(&ThrottleConfig::default());
        let (mut client, handle, serving) = served(context).await;
        client.write_all(&request(1, OpCode::SetData, b"")).await.unwrap();
        until(|| handle.in_line.load(Ordering::Relaxed) == 1).await;
        if takes_nothing {
            // What a client has not taken when it goes breaks the connection.
            handle.queue(Outgoing::Event(vec![0; 15 << 20].into()));
            handle.wake();
            until(|| handle.writing.load(Ordering::Relaxed)).await;
        }
        // Such a read waits here, whatever comes behind it.
        let last = [(2, OpCode::WhoAmI), (3, OpCode::SetData), (4, OpCode::CloseSession)];
        client.write_all(&last.map(|(xid, op)| request(xid, op, b"")).concat()).await.unwrap();
        drop(client);
        let mut done = Vec::new();
        for (xid, close) in [(1, false), (3, false), (4, true)] {
            while !done.contains(&xid) {
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
                done.extend(forwarded(&events));
            }
            handle.queue(Outgoing::Reply { frames: frame_of(xid), close });
            handle.wake();
        }
        assert_eq!(serving.await.unwrap(), Ended::ByServer);
        assert_eq!(done, [1, 3, 4], "takes nothing: {takes_nothing}");
    }
}

/// Fifty connections with long backlogs, whose client had gone, kept their places for more than ten seconds: the client could not come again.
#[tokio::test]
async fn of_a_long_backlog_only_the_beginning_is_done_when_its_client_has_gone() {
    let (context, events) = context(&ThrottleConfig::default());
    let (client, handle, serving) = served(context).await;
    handle.queue(Outgoing::Event(vec![0; 15 << 20].into()));
    handle.wake();
    until(|| handle.writing.load(Ordering::Relaxed)).await;
    let backlog = request(1, OpCode::SetData, b"").repeat(1000);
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
            handle.queue(Outgoing::Reply { frames: frame_of(xid), close: false });
        }
        handle.wake();
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    assert_eq!(serving.await.unwrap(), Ended::ByClient);
    assert!(done > 0 && done * (LENGTH + HEADER) <= 3 * MOST_AHEAD, "{done} requests of {sent} bytes");
}

/// A write of some bytes that came behind a megabyte kept the megabyte, and a thousand such writes a gigabyte.
#[test]
fn what_waits_keeps_no_more_than_its_own_bytes() {
    let (context, events) = context(&ThrottleConfig::default());
    let (mut connection, _handle) = connection(context);
    connection.allocated = 1 << 20;
    connection.input.extend_from_slice(&request(1, OpCode::SetData, &[7; 100]));
    // The beginning of the next one, which is in the same buffer.
    connection.input.extend_from_slice(&[0; 3]);
    connection.turn(None);
    let Ok(Event::Requests { requests, .. }) = events.try_recv() else { panic!("nothing was forwarded") };
    assert!(requests[0].body.is_unique() && requests[0].body.len() == 100);
}

/// Sixty connections of one client could each have sixteen megabytes of events that they did not take.
#[test]
fn when_much_is_not_taken_those_go_who_take_nothing() {
    let (context, _events) = context(&ThrottleConfig::default());
    let handles: Vec<Arc<Handle>> = (0..6).map(|_| connection(Arc::clone(&context)).1).collect();
    let event = |bytes: usize| Outgoing::Event(vec![0; bytes].into());
    for handle in &handles[..5] {
        handle.queue(event(15 << 20));
    }
    handles[5].queue(event(1000));
    handles[5].queue(event(1000));
    assert!(!handles.iter().any(|handle| is_closed(handle)));
    handles[0].queue(event(1));
    let closed: Vec<bool> = handles.iter().map(|handle| is_closed(handle)).collect();
    assert_eq!(closed, [true, false, false, false, false, false]);
    // With it goes what waited for it.
    let mut handles = handles.into_iter();
    drop(handles.next());
    let next = handles.next().unwrap();
    next.queue(event(1));
    assert!(!is_closed(&next));
}
