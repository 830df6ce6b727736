//! Tests the server's protocol guarantees with raw frames over real sockets, so that no client library can hide a
//! violation.
#![cfg(feature = "server")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use menagerie_core::embedded::Server;
use menagerie_core::four_letter;
use menagerie_core::wire::jute::{Decode, Encode, JuteReader};
use menagerie_core::wire::proto::{
    AddWatchRequest, AuthPacket, ConnectRequest, ConnectResponse, CreateRequest, GetDataResponse, MultiOp,
    MultiRequest, PathVersionRequest, ReplyHeader, RequestHeader, SetDataRequest, SetWatches2, WatchableReadRequest,
    WatcherEvent, xid,
};
use menagerie_core::wire::{Acl, AddWatchMode, ErrorCode, OpCode, Perms, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The longest session timeout that an embedded server grants by default. A raw connection sends no pings.
const SESSION_TIMEOUT_MS: i32 = 40_000;
/// Upper bound for any reply. It is below the session timeout, so that an expiry is not mistaken for an expected close.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

struct RawConnection {
    stream: TcpStream,
    input: BytesMut,
    session: ConnectResponse,
}

impl RawConnection {
    async fn connect(server: &Server, request: ConnectRequest) -> RawConnection {
        let mut stream = TcpStream::connect(server.address()).await.unwrap();
        stream.write_all(&frame::encode(&request)).await.unwrap();
        let mut connection = RawConnection { stream, input: BytesMut::new(), session: ConnectResponse::default() };
        let answer = connection.next().await.unwrap();
        connection.session = ConnectResponse::from_bytes(&answer).unwrap();
        connection
    }

    async fn open(server: &Server) -> RawConnection {
        let request =
            ConnectRequest { timeout_ms: SESSION_TIMEOUT_MS, read_only: Some(false), ..ConnectRequest::default() };
        RawConnection::connect(server, request).await
    }

    /// Returns the next frame, or `None` at the end of the stream.
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(frame) = frame::take(&mut self.input, 1 << 24).unwrap() {
                return Some(frame);
            }
            let read = tokio::time::timeout(REPLY_TIMEOUT, self.stream.read_buf(&mut self.input)).await.unwrap();
            if read.unwrap_or(0) == 0 {
                return None;
            }
        }
    }

    async fn reply(&mut self) -> (ReplyHeader, Bytes) {
        let frame = self.next().await.unwrap();
        let mut reader = JuteReader::new(&frame);
        (ReplyHeader::decode(&mut reader).unwrap(), reader.rest())
    }

    /// Sends `request` and asserts that the next reply reports success.
    async fn assert_succeeds(&mut self, request: Bytes) {
        self.send(&[request]).await;
        assert_eq!(self.reply().await.0.err, 0);
    }

    /// Returns a connect request that resumes this connection's session.
    fn resume_request(&self) -> ConnectRequest {
        let ConnectResponse { session_id, password, .. } = self.session.clone();
        ConnectRequest { timeout_ms: SESSION_TIMEOUT_MS, session_id, password, ..ConnectRequest::default() }
    }

    async fn send(&mut self, requests: &[Bytes]) {
        self.stream.write_all(&requests.concat()).await.unwrap();
    }
}

/// Starts a server and opens a session on it.
async fn start() -> (Server, RawConnection) {
    let server = Server::start().await.unwrap();
    let connection = RawConnection::open(&server).await;
    (server, connection)
}

fn request(xid: i32, op: OpCode, body: &impl Encode) -> Bytes {
    let mut out = BytesMut::new();
    frame::put(&mut out, |out| {
        RequestHeader { xid, op: op.code() }.encode(out);
        body.encode(out);
    });
    out.freeze()
}

fn create(xid: i32, path: &str, flags: i32) -> Bytes {
    let data = Some(Bytes::from_static(b"0"));
    request(xid, OpCode::Create, &CreateRequest { path: path.into(), data, acl: Acl::open(), flags })
}

fn set(xid: i32, path: &str, data: &'static [u8]) -> Bytes {
    let data = Some(Bytes::from_static(data));
    request(xid, OpCode::SetData, &SetDataRequest { path: path.into(), data, version: -1 })
}

fn get(xid: i32, path: &str, watch: bool) -> Bytes {
    request(xid, OpCode::GetData, &WatchableReadRequest { path: path.into(), watch })
}

/// The connect response includes the `readOnly` byte only if the connect request did.
#[tokio::test]
async fn old_clients_get_a_response_without_the_read_only_byte() {
    let server = Server::start().await.unwrap();
    let old = ConnectRequest { timeout_ms: SESSION_TIMEOUT_MS, ..ConnectRequest::default() };
    let old = RawConnection::connect(&server, old).await;
    assert_eq!((old.session.read_only, old.session.timeout_ms), (None, SESSION_TIMEOUT_MS));
    assert_eq!(RawConnection::open(&server).await.session.read_only, Some(false));
    server.stop().await;
}

/// Regression test: a slow server, for example during startup, accepted two connections from one client. The connection
/// that the client had already abandoned took the session from the live one.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn abandoned_connection_does_not_take_over_the_session() {
    let (server, mut connection) = start().await;
    let resume = connection.resume_request();
    for xid in 1..5 {
        // `TCP_CORK` holds the request back until the close, so that the request and the FIN arrive in one segment.
        let mut abandoned = std::net::TcpStream::connect(server.address()).unwrap();
        socket2::SockRef::from(&abandoned).set_tcp_cork(true).unwrap();
        std::io::Write::write_all(&mut abandoned, &frame::encode(&resume)).unwrap();
        drop(abandoned);
        // Opening a later connection gives the server time to process the abandoned one.
        RawConnection::open(&server).await;
        connection.send(&[get(xid, "/", false)]).await;
        assert_eq!(connection.reply().await.0.xid, xid);
    }
    server.stop().await;
}

/// Returns the answer to the four-letter word `word`.
async fn four_letter_answer(server: SocketAddr, word: &str) -> String {
    four_letter::send(TcpStream::connect(server).await.unwrap(), server, word).await.unwrap()
}

/// Returns the value of the `mntr` metric `name`.
pub(super) async fn mntr_value(server: SocketAddr, name: &str) -> u64 {
    let text = four_letter_answer(server, "mntr").await;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("no {name} in {text}"))
}

/// Regression test: the quota gauges added up -1, which means "no limit", as if it were a size. A namespace then
/// appeared to exceed a limit of -2 or 999 bytes although no quota was exceeded.
#[tokio::test]
async fn namespace_has_no_limit_if_one_of_its_quotas_has_none() {
    let (server, mut connection) = start().await;
    let znodes = [
        ("app", ""),
        ("app/a", ""),
        ("app/a/zookeeper_limits", "count=10,bytes=-1"),
        ("app/a/zookeeper_stats", "count=0,bytes=0"),
        ("app/b", ""),
        ("app/b/zookeeper_limits", "count=5,bytes=1000"),
        ("app/b/zookeeper_stats", "count=0,bytes=0"),
    ];
    for (xid, (name, data)) in (1..).zip(znodes) {
        let (path, data) = (format!("/zookeeper/quota/{name}"), Some(Bytes::from_static(data.as_bytes())));
        let body = CreateRequest { path, data, acl: Acl::open(), flags: 0 };
        connection.assert_succeeds(request(xid, OpCode::Create, &body)).await;
    }
    let text = four_letter_answer(server.address(), "mntr").await;
    assert!(text.contains("zk_app_quota_count_limit_per_namespace\t15\n"), "{text}");
    assert!(text.contains("zk_app_quota_bytes_limit_per_namespace\t-1\n"), "{text}");
    server.stop().await;
}

/// Regression test: `FLWSrvr` in go-zookeeper rejects the whole answer unless the first line ends with a date.
#[tokio::test]
async fn srvr_has_a_build_date_in_zookeepers_format() {
    let server = Server::start().await.unwrap();
    let text = four_letter_answer(server.address(), "srvr").await;
    let (_, date) = text.lines().next().unwrap().split_once(", built on ").unwrap();
    assert_eq!(date.replace(|character: char| character.is_ascii_digit(), "0"), "0000-00-00 00:00 UTC");
    server.stop().await;
}

/// Pipelined requests are answered in order, and a read sees exactly the writes sent before it.
///
/// This covers two regressions. Reads once saw later writes that were committed in the same batch. After that was
/// fixed, each write waited for the preceding read, which cost one fsync per write.
#[tokio::test]
async fn a_pipelined_read_sees_the_write_before_it() {
    let (server, mut connection) = start().await;
    let syncs_before = mntr_value(server.address(), "zk_cnt_fsynctime").await;
    let mut requests = vec![create(1, "/a", 0)];
    for round in 0..50 {
        requests.push(set(2 + 2 * round, "/a", b"new"));
        requests.push(get(3 + 2 * round, "/a", false));
    }
    connection.send(&requests).await;
    for expected in 1..=101 {
        let (header, body) = connection.reply().await;
        assert_eq!((header.xid, header.err), (expected, 0));
        if expected > 2 && expected % 2 == 1 {
            let reply = GetDataResponse::from_bytes(&body).unwrap();
            assert_eq!(reply.stat.version, (expected - 1) / 2);
        }
    }
    let syncs = mntr_value(server.address(), "zk_cnt_fsynctime").await - syncs_before;
    assert!(syncs < 25, "{syncs} fsyncs for 51 pipelined writes");
    server.stop().await;
}

/// A watch event arrives after the reply that set the watch, and before any reply that reflects the change.
#[tokio::test]
async fn watch_event_precedes_any_reply_that_reflects_the_change() {
    let server = Server::start().await.unwrap();
    let (mut writer, mut watcher) = (RawConnection::open(&server).await, RawConnection::open(&server).await);
    writer.assert_succeeds(create(1, "/a", 0)).await;
    for round in 0..100 {
        // Set the watch, then race a write against more reads.
        watcher.send(&[get(1, "/a", true)]).await;
        let (header, body) = watcher.reply().await;
        assert_eq!(header.xid, 1);
        let seen = GetDataResponse::from_bytes(&body).unwrap().stat.version;
        assert_eq!(seen, round);
        writer.send(&[set(2, "/a", b"1")]).await;
        watcher.send(&[get(2, "/a", false), get(3, "/a", false), get(4, "/a", false)]).await;
        let (mut notified, mut replies) = (false, 0);
        while replies < 3 || !notified {
            let (header, body) = watcher.reply().await;
            if header.xid == xid::NOTIFICATION {
                assert_eq!(WatcherEvent::from_bytes(&body).unwrap().path, "/a");
                notified = true;
            } else {
                replies += 1;
                let version = GetDataResponse::from_bytes(&body).unwrap().stat.version;
                assert!(notified || version == seen, "version {version} was shown before its event");
            }
        }
        writer.reply().await;
    }
    server.stop().await;
}

/// An opcode that clients may not send gets `UNIMPLEMENTED` in request order. The server then closes the connection.
#[tokio::test]
async fn an_unknown_request_does_not_overtake_the_replies_before_it() {
    let (server, mut connection) = start().await;
    connection
        .send(&[create(1, "/a", 0), get(2, "/a", false), request(3, OpCode::CreateSession, &0), create(4, "/b", 0)])
        .await;
    for expected in [(1, 0), (2, 0), (3, ErrorCode::Unimplemented.code())] {
        let (header, _) = connection.reply().await;
        assert_eq!((header.xid, header.err), expected);
    }
    assert_eq!(connection.next().await, None);
    let mut connection = RawConnection::open(&server).await;
    connection.send(&[get(1, "/b", false)]).await;
    assert_eq!(connection.reply().await.0.err, ErrorCode::NoNode.code(), "later requests must not be executed");
    server.stop().await;
}

/// Clients cannot send opcodes that are internal to the servers or valid only inside a multi.
#[tokio::test]
async fn internal_opcodes_are_rejected_and_change_nothing() {
    let (server, mut connection) = start().await;
    connection.assert_succeeds(create(1, "/a", 0)).await;
    let first = PathVersionRequest { path: "/a".into(), version: 0 };
    for op in [OpCode::Check, OpCode::DeleteContainer, OpCode::CreateSession, OpCode::Error] {
        let mut other = RawConnection::open(&server).await;
        other.send(&[request(1, op, &first)]).await;
        assert_eq!(other.reply().await.0.err, ErrorCode::Unimplemented.code(), "{op:?}");
        assert_eq!(other.next().await, None, "{op:?}");
    }
    connection.assert_succeeds(get(2, "/a", false)).await;
    server.stop().await;
}

/// Regression test: watch events revealed the paths and changes of znodes that the client had no permission to read.
#[tokio::test]
async fn watcher_gets_no_events_for_unreadable_znodes() {
    let server = Server::start().await.unwrap();
    let (mut bob, mut stranger) = (RawConnection::open(&server).await, RawConnection::open(&server).await);
    let auth = AuthPacket { kind: 0, scheme: "digest".into(), auth: Some("bob:secret".into()) };
    bob.assert_succeeds(request(xid::AUTH, OpCode::Auth, &auth)).await;
    let watch = AddWatchRequest { path: "/".into(), mode: AddWatchMode::PersistentRecursive.code() };
    for connection in [&mut bob, &mut stranger] {
        connection.assert_succeeds(request(1, OpCode::AddWatch, &watch)).await;
    }
    let secret = CreateRequest { path: "/secret".into(), data: None, acl: Acl::creator_all(), flags: 0 };
    let delete = request(4, OpCode::Delete, &PathVersionRequest { path: "/secret".into(), version: -1 });
    let requests = [request(2, OpCode::Create, &secret), set(3, "/secret", b"1"), delete, create(5, "/open", 0)];
    bob.send(&requests).await;
    let (mut events, mut replies) = (Vec::new(), 0);
    while replies < 4 {
        let (header, body) = bob.reply().await;
        match header.xid {
            xid::NOTIFICATION => events.push(WatcherEvent::from_bytes(&body).unwrap().path),
            _ => replies += 1,
        }
    }
    assert_eq!(events, ["/secret", "/secret", "/secret", "/open"]);
    let (_, body) = stranger.reply().await;
    assert_eq!(WatcherEvent::from_bytes(&body).unwrap().path, "/open");
    server.stop().await;
}

/// Regression test: restoring a watch omitted the permission check.
#[tokio::test]
async fn restored_watch_fires_if_its_znode_is_unreadable() {
    let (server, mut connection) = start().await;
    let acl = vec![Acl::ip(Perms::ALL, "192.0.2.1")];
    let closed = CreateRequest { path: "/closed".into(), data: None, acl, flags: 0 };
    connection.send(&[request(1, OpCode::Create, &closed), create(2, "/open", 0)]).await;
    assert_eq!(connection.reply().await.0.err, 0);
    let relative_zxid = connection.reply().await.0.zxid;
    let paths = vec!["/open".to_owned(), "/closed".to_owned()];
    let watches = SetWatches2 { relative_zxid, data: paths.clone(), child: paths, ..SetWatches2::default() };
    connection.send(&[request(xid::SET_WATCHES, OpCode::SetWatches2, &watches)]).await;
    let mut events = Vec::new();
    while let (ReplyHeader { xid: xid::NOTIFICATION, .. }, body) = connection.reply().await {
        events.push(WatcherEvent::from_bytes(&body).unwrap().path);
    }
    assert_eq!(events, ["/closed", "/closed"]);
    server.stop().await;
}

#[tokio::test]
async fn acknowledged_writes_and_sessions_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::builder().data_dir(directory.path()).snap_count(20).start().await.unwrap();
    let mut connection = RawConnection::open(&server).await;
    let requests: Vec<Bytes> = (1..=100).map(|xid| create(xid, "/n", 2)).collect();
    connection.send(&requests).await;
    connection.send(&[create(101, "/mine", 1)]).await;
    for _ in 0..101 {
        assert_eq!(connection.reply().await.0.err, 0);
    }
    let (session_id, resume) = (connection.session.session_id, connection.resume_request());
    server.stop().await;
    let server = Server::builder().data_dir(directory.path()).start().await.unwrap();

    let mut connection = RawConnection::connect(&server, resume).await;
    assert_eq!(connection.session.session_id, session_id, "the session must survive the restart");
    connection.send(&[get(1, "/n0000000099", false), get(2, "/mine", false), create(3, "/n", 2)]).await;
    for _ in 0..3 {
        assert_eq!(connection.reply().await.0.err, 0);
    }
    server.stop().await;
}

#[tokio::test]
async fn malformed_frame_closes_only_its_own_connection() {
    let (server, mut healthy) = start().await;
    for hostile in [&[0xff, 0xff, 0xff, 0xff][..], &[0x7f, 0xff, 0xff, 0xff], &[0, 0, 0, 2, 1, 2]] {
        let mut connection = RawConnection::open(&server).await;
        connection.send(&[Bytes::copy_from_slice(hostile)]).await;
        assert_eq!(connection.next().await, None);
    }
    healthy.send(&[create(1, "/a", 0), request(2, OpCode::CloseSession, &Vec::<i32>::new())]).await;
    assert_eq!((healthy.reply().await.0.err, healthy.reply().await.0.xid), (0, 2));
    assert_eq!(healthy.next().await, None);
    server.stop().await;
}

/// A burst of small requests for large data is answered in order, although the server buffers only a few replies at a
/// time.
#[tokio::test]
async fn pipelined_large_reads_are_all_answered_in_order() {
    let (server, mut connection) = start().await;
    let data = Some(Bytes::from(vec![7; 500_000]));
    let large = CreateRequest { path: "/large".into(), data, acl: Acl::open(), flags: 0 };
    connection.assert_succeeds(request(1, OpCode::Create, &large)).await;
    let requests: Vec<Bytes> = (1..=60).map(|xid| get(xid, "/large", false)).collect();
    connection.send(&requests).await;
    for expected in 1..=60 {
        let (header, body) = connection.reply().await;
        assert_eq!((header.xid, body.len() > 500_000), (expected, true));
    }
    server.stop().await;
}

/// Regression test: a burst of changes queued all its events before any connection could run, so the server exceeded
/// its limit for queued output and closed the watchers as slow readers.
#[tokio::test]
async fn burst_of_changes_does_not_disconnect_many_watchers() {
    check_watchers_receive_a_burst(false).await;
}

/// Like the previous test, but the server cannot spread the changes over iterations.
#[tokio::test]
async fn large_multi_does_not_disconnect_many_watchers() {
    check_watchers_receive_a_burst(true).await;
}

async fn check_watchers_receive_a_burst(is_one_multi: bool) {
    // The events exceed the limits for a client that has stopped reading: 64 MiB in total, and 256 KiB for each.
    const WATCHERS: usize = 220;
    const WRITERS: usize = 20;
    const WRITES_PER_WRITER: usize = 20;
    let (server, path) = (Server::start().await.unwrap(), format!("/{}", "a".repeat(1_000)));
    let (mut watchers, mut writers) = (Vec::new(), Vec::new());
    for _ in 0..WRITERS {
        writers.push(RawConnection::open(&server).await);
    }
    writers[0].assert_succeeds(create(1, &path, 0)).await;
    let watch = AddWatchRequest { path: path.clone(), mode: AddWatchMode::Persistent.code() };
    for _ in 0..WATCHERS {
        let mut watcher = RawConnection::open(&server).await;
        watcher.assert_succeeds(request(1, OpCode::AddWatch, &watch)).await;
        watchers.push(watcher);
    }
    if is_one_multi {
        let op = MultiOp::SetData(SetDataRequest { path, data: None, version: -1 });
        let multi = MultiRequest { ops: vec![op; WRITERS * WRITES_PER_WRITER] };
        writers[0].send(&[request(2, OpCode::Multi, &multi)]).await;
    } else {
        for writer in &mut writers {
            writer.send(&vec![set(2, &path, b""); WRITES_PER_WRITER]).await;
        }
    }
    for watcher in &mut watchers {
        for received in 0..WRITERS * WRITES_PER_WRITER {
            assert!(watcher.next().await.is_some(), "closed after {received} events");
        }
    }
    server.stop().await;
}
