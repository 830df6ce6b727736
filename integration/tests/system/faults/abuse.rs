//! Tests that abusive clients neither exhaust a server's memory nor disturb a healthy client. The abusive clients stop
//! reading, open and drop many connections, or send partial requests. Memory is measured as the RSS of the server
//! process.
//!
//! `MENAGERIE_FULL=1` uses the client counts that the book reports. The default is a tenth of them, which any machine
//! can run.

use std::io::{Read, Write};
use std::time::Duration;

use menagerie_core::wire::proto::{AddWatchRequest, ConnectRequest, SetDataRequest, SetWatches2};
use menagerie_core::wire::{AddWatchMode, OpCode, frame};
use menagerie_integration::TestResult;
use menagerie_integration::faults::hostile::{HostileInputOptions, HostileInputReport};
use menagerie_integration::harness::healthy_client::WellBehavedBackgroundClient;
use menagerie_integration::harness::raw::{
    RawConnection, create_request, read_request, request_frame, set_data_request,
};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::{process, wait};

/// Maximum growth of the server's RSS that `check_memory` accepts, in KiB. For comparison, 100 stalled readers would
/// need more than a gigabyte if the server buffered all their replies.
const MAX_RSS_GROWTH_KIB: u64 = 160 << 10;
/// Number of `getData` requests that each stalled reader sends without reading a reply.
const READS_PER_CLIENT: usize = 3000;
const VALUE_BYTES: usize = 500_000;
/// The session timeout of clients that send no pings. Their sessions must outlast a test on a slow machine.
const SILENT_SESSION_TIMEOUT_MS: i32 = 3_600_000;

fn is_full_scale() -> bool {
    std::env::var_os("MENAGERIE_FULL").is_some()
}

/// Returns the given count if `MENAGERIE_FULL` is set, otherwise a tenth of it.
fn scaled(count: usize) -> usize {
    if is_full_scale() { count } else { count / 10 }
}

/// A server, a healthy client that keeps writing to it, and the server's RSS before the abuse starts.
struct AbusiveClientFixture {
    server: ServerProcess,
    healthy: WellBehavedBackgroundClient,
    before_kib: u64,
}

impl AbusiveClientFixture {
    fn start(settings: &[(&str, &str)]) -> TestResult<Self> {
        let max_timeout = SILENT_SESSION_TIMEOUT_MS.to_string();
        let defaults = [("maxSessionTimeout", max_timeout.as_str()), ("preAllocSize", "1024")];
        let server = ServerProcess::menagerie(&[&defaults, settings].concat())?;
        let healthy = WellBehavedBackgroundClient::start(server.connect_string(), "healthy");
        // Take the baseline only once the healthy client is writing. It creates 50 znodes.
        let has_started = || server.counter("znode_count").is_ok_and(|count| count > 50);
        assert!(wait::until(Duration::from_mins(1), has_started), "{}", server.log_tail());
        let before_kib = process::rss_kib(server.running_pid()?)?;
        Ok(Self { server, healthy, before_kib })
    }

    /// Waits up to a minute for the `mntr` metric `name` to satisfy the predicate, and returns its value.
    fn wait_for(&self, name: &str, predicate: impl Fn(u64) -> bool) -> TestResult<u64> {
        let poll = || self.server.counter(name).map(|value| predicate(value).then_some(value));
        let value = wait::for_value(Duration::from_mins(1), poll)?;
        value.ok_or_else(|| format!("{name} stays at {:?}", self.server.counter(name)).into())
    }

    /// Asserts that the server's RSS has grown by less than `MAX_RSS_GROWTH_KIB`.
    fn check_memory(&self, label: &str) -> TestResult {
        let now_kib = process::rss_kib(self.server.running_pid()?)?;
        println!("{label}: server memory {} KiB before, {now_kib} KiB now", self.before_kib);
        let grown = now_kib.saturating_sub(self.before_kib);
        assert!(grown < MAX_RSS_GROWTH_KIB, "{label}: memory grew by {grown} KiB");
        Ok(())
    }

    /// Stops the healthy client, then checks that it saw no error and that its writes were applied.
    fn finish(self, label: &str) -> TestResult {
        let record = self.healthy.stop().map_err(|error| format!("healthy client failed during {label}: {error}"))?;
        println!("{label}: {} healthy writes, the slowest took {:?}", record.writes, record.slowest);
        assert!(record.writes > 0);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(record.check(&self.server.connect_string()))
    }
}

#[test]
fn clients_that_stop_reading_replies_use_bounded_memory() -> TestResult {
    let fixture = AbusiveClientFixture::start(&[])?;
    let port = fixture.server.port();
    let mut first = RawConnection::with_session(port, 10_000)?;
    first.request(1, OpCode::Create, &create_request("/big", vec![7; VALUE_BYTES]))?;
    let read = request_frame(2, OpCode::GetData, &read_request("/big"));
    let mut readers = Vec::new();
    for _ in 0..scaled(100) {
        let mut reader = RawConnection::with_session(port, SILENT_SESSION_TIMEOUT_MS)?;
        reader.send_bytes(&read.repeat(READS_PER_CLIENT))?;
        readers.push(reader);
    }
    let stuck = readers.len() as u64;
    fixture.wait_for("menagerie_connections_write_blocked", |waiting| waiting >= stuck)?;
    let label = format!("{stuck} readers that requested {} MB each", READS_PER_CLIENT * VALUE_BYTES / 1_000_000);
    fixture.check_memory(&label)?;
    drop(readers);
    fixture.wait_for("menagerie_connections_write_blocked", |waiting| waiting == 0)?;
    fixture.finish(&label)
}

#[test]
fn clients_that_stop_reading_events_are_disconnected() -> TestResult {
    let fixture = AbusiveClientFixture::start(&[])?;
    let port = fixture.server.port();
    let watch = AddWatchRequest { path: "/".to_owned(), mode: AddWatchMode::PersistentRecursive.code() };
    let mut readers = Vec::new();
    for _ in 0..scaled(20) {
        let mut reader = RawConnection::with_session(port, SILENT_SESSION_TIMEOUT_MS)?;
        reader.request(1, OpCode::AddWatch, &watch)?;
        readers.push(reader);
    }
    // A long path makes the events large, so few writes are needed to fill the outgoing queues.
    let path = format!("/{}", "long".repeat(10_000));
    let mut writer = RawConnection::with_session(port, SILENT_SESSION_TIMEOUT_MS)?;
    writer.request(1, OpCode::Create, &create_request(&path, ""))?;
    let set = SetDataRequest { path, data: None, version: -1 };
    let mut writes = 1;
    let reader_count = readers.len() as u64;
    while fixture.server.counter("menagerie_slow_readers_closed")? < reader_count {
        for _ in 0..20 {
            writes += 1;
            writer.request(writes, OpCode::SetData, &set)?;
        }
        assert!(writes < 5000, "the slow readers were not disconnected");
    }
    let label = format!("{reader_count} readers of {writes} events of 40 kB");
    fixture.check_memory(&label)?;
    for reader in readers {
        reader.wait_for_hang_up()?;
    }
    fixture.wait_for("menagerie_outgoing_queue_bytes", |bytes| bytes == 0)?;
    fixture.finish(&label)
}

/// Regression test: glibc kept the freed memory, so the server stayed near its peak size.
#[test]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn memory_of_a_departed_clients_watches_is_returned() -> TestResult {
    let server = ServerProcess::menagerie(&[])?;
    let pid = server.running_pid()?;
    let mut watcher = RawConnection::with_session(server.port(), 60_000)?;
    let before_kib = process::rss_kib(pid)?;
    let growth_kib = || process::rss_kib(pid).map(|kib| kib.saturating_sub(before_kib));
    for batch in 1..=40 {
        let exist = (0..5_000).map(|number| format!("/{batch}/{number:0>100}")).collect();
        watcher.request(batch, OpCode::SetWatches2, &SetWatches2 { exist, ..SetWatches2::default() })?;
    }
    let peak_kib = growth_kib()?;
    assert!(peak_kib > 30 << 10, "the watches took only {peak_kib} KiB");
    drop(watcher);
    let is_returned = wait::until(Duration::from_mins(2), || growth_kib().is_ok_and(|kib| kib < peak_kib / 3));
    assert!(is_returned, "{} of {peak_kib} KiB stayed", growth_kib()?);
    Ok(())
}

#[test]
fn connection_churn_leaks_nothing() -> TestResult {
    let fixture = AbusiveClientFixture::start(&[])?;
    let (port, pid) = (fixture.server.port(), fixture.server.running_pid()?);
    let files = process::open_files(pid)?;
    let connect_frame = frame::encode(&ConnectRequest { timeout_ms: 1000, ..ConnectRequest::default() });
    let all = scaled(10_000);
    for index in 0..all {
        let mut connection = std::net::TcpStream::connect((std::net::Ipv4Addr::LOCALHOST, port))?;
        // A third of the connections send nothing, a third send half a connect request, and a third open a session.
        let sent_bytes = [0, connect_frame.len() / 2, connect_frame.len()][index % 3];
        connection.write_all(connect_frame.get(..sent_bytes).unwrap_or_default())?;
        if sent_bytes == connect_frame.len() {
            connection.read_exact(&mut [0; 4])?;
        }
    }
    // The two remaining connections are the healthy client's and the `mntr` query's.
    fixture.wait_for("num_alive_connections", |alive| alive == 2)?;
    fixture.wait_for("global_sessions", |sessions| sessions == 1)?;
    // The healthy client keeps writing and may have a request outstanding at any moment, so poll.
    fixture.wait_for("outstanding_requests", |requests| requests == 0)?;
    // The server unregisters a connection shortly before it closes the socket.
    let closed = wait::until(Duration::from_mins(1), || process::open_files(pid).is_ok_and(|left| left <= files + 2));
    assert!(closed, "{} files are open, {files} were before", process::open_files(pid)?);
    let label = format!("{all} connections opened and dropped");
    fixture.check_memory(&label)?;
    fixture.finish(&label)
}

#[test]
fn partial_frames_use_bounded_memory_and_sessionless_connections_expire() -> TestResult {
    let fixture = AbusiveClientFixture::start(&[("nio.sessionlessCnxnTimeout", "10000")])?;
    let port = fixture.server.port();
    let connect_frame = frame::encode(&ConnectRequest { timeout_ms: 60_000, ..ConnectRequest::default() });
    let large_frame = request_frame(1, OpCode::SetData, &set_data_request("/", vec![7; 900_000]));
    let half = large_frame.get(..50_000).ok_or("too short")?;
    let (mut with_session, mut without) = (Vec::new(), Vec::new());
    let all = scaled(1000);
    for index in 0..all {
        let mut connection = RawConnection::open(port)?;
        if index % 2 == 0 {
            connection.send_bytes(&connect_frame)?;
            connection.receive()?;
            connection.send_bytes(half)?;
            with_session.push(connection);
        } else {
            connection.send_bytes(connect_frame.get(..30).ok_or("too short")?)?;
            without.push(connection);
        }
    }
    let waiting = (with_session.len() * half.len()) as u64;
    fixture.wait_for("menagerie_input_bytes", |bytes| bytes == waiting)?;
    let label = format!("{all} half-sent frames");
    fixture.check_memory(&label)?;
    let closed = without.len() as u64;
    for connection in without {
        connection.wait_for_hang_up()?;
    }
    assert_eq!(fixture.server.counter("sessionless_connections_expired")?, closed);
    // A connection that has a session can still complete its frame.
    if let Some(resumed) = with_session.first_mut() {
        resumed.send_bytes(large_frame.get(50_000..).ok_or("too short")?)?;
        assert!(resumed.receive()?.len() > 16);
    }
    drop(with_session);
    fixture.wait_for("menagerie_input_bytes", |bytes| bytes == 0)?;
    fixture.finish(&label)
}

/// Checks that the server closes a connection that exceeds `maxClientCnxns` or the connection throttle, and counts the
/// rejection in `mntr`.
#[test]
fn connection_limit_and_session_throttle_are_enforced() -> TestResult {
    let server = ServerProcess::menagerie(&[("maxClientCnxns", "5"), ("maxSessionTimeout", "60000")])?;
    let mut five = (0..5).map(|_| RawConnection::with_session(server.port(), 60_000)).collect::<Result<Vec<_>, _>>()?;
    RawConnection::open(server.port())?.wait_for_hang_up()?;
    five.pop();
    // A four-letter word also counts towards `maxClientCnxns`, so retry until the dropped connection's slot is
    // released.
    let mntr = || Ok(server.four_letter_word("mntr").unwrap_or_default());
    let rejected = wait::for_match(Duration::from_mins(1), mntr, |answer| !answer.is_empty())?;
    assert!(rejected.lines().any(|line| line.starts_with("zk_connection_rejected\t") && !line.ends_with("\t0")));

    let tokens = [("connection_throttle_tokens", "2"), ("connection_throttle_fill_time", "1000000")];
    let server = ServerProcess::menagerie(&tokens)?;
    let _sessions =
        [RawConnection::with_session(server.port(), 10_000)?, RawConnection::with_session(server.port(), 10_000)?];
    let mut refused = RawConnection::open(server.port())?;
    refused.send_bytes(&frame::encode(&ConnectRequest { timeout_ms: 10_000, ..ConnectRequest::default() }))?;
    refused.wait_for_hang_up()?;
    let monitor = server.four_letter_word("mntr")?;
    for line in ["zk_connection_rejected\t1", "zk_connection_request_count\t3", "zk_max_connection_token_deficit\t2"] {
        assert!(monitor.lines().any(|given| given == line), "no {line} in {monitor}");
    }
    Ok(())
}

/// Sends hostile frames to a server for a few seconds. `harness hostile` runs the same test for minutes.
#[test]
fn server_survives_a_short_hostile_frame_soak() -> TestResult {
    let soak = |seconds| {
        HostileInputOptions { duration: Duration::from_secs(seconds), seed: 1 }.run(ServerSoftware::menagerie()?)
    };
    let is_enough = |outcome: &HostileInputReport| outcome.sent > 100 && outcome.opened > 10 && outcome.writes > 10;
    let mut outcome = soak(4)?;
    if !is_enough(&outcome) {
        println!("too little traffic; retrying with a longer run: {outcome}");
        outcome = soak(50)?;
    }
    println!("{outcome}");
    assert!(is_enough(&outcome), "{outcome}");
    Ok(())
}
