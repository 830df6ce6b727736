//! Checks that no ordinary call of a real client takes a second: Kazoo and the Java client with and without TLS, and
//! the C client, which Debian builds without TLS.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use menagerie_core::wire::{OpCode, frame};
use menagerie_integration::TestResult;
use menagerie_integration::harness::raw::{connect_request, create_request, read_request, request_frame};
use menagerie_integration::harness::tls_server::TlsTestServer;
use menagerie_integration::harness::zookeeper::ZooKeeperInstall;
use menagerie_integration::interop::frameworks::KazooInstall;
use rustls::{ClientConnection, StreamOwned};

const MAX_LATENCY: Duration = Duration::from_secs(1);
/// The maximum plaintext size of a TLS record, in bytes.
const MAX_RECORD_BYTES: usize = 16 * 1024;

/// Regression test: calls from Kazoo over TLS paused for about 3 s.
#[test]
fn kazoo_never_stalls() -> TestResult {
    let Some(kazoo) = KazooInstall::find()? else { return Ok(()) };
    let secured = start()?;
    let (trust, identity) = (secured.authority.trust_store()?, secured.authority.key_store("kazoo")?);
    assert_fast("plaintext", &kazoo.latencies(&secured.server.connect_string(), &[])?)?;
    assert_fast("TLS", &kazoo.latencies(&secured.hosts(), &[trust.as_path(), identity.as_path()])?)
}

#[test]
fn java_client_never_stalls() -> TestResult {
    let Some(java) = ZooKeeperInstall::find()? else { return Ok(()) };
    let secured = start()?;
    let properties = secured.authority.java_properties(Some("java"))?;
    assert_fast("plaintext", &java.latencies(&secured.server.connect_string(), None)?)?;
    assert_fast("TLS", &java.latencies(&secured.hosts(), Some(properties.as_path()))?)
}

#[test]
fn c_client_never_stalls() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    let secured = start()?;
    let mut shell = zookeeper.c_shell(&secured.server.connect_string())?;
    shell.send_and_expect("create /p", "name = /p\n")?;
    for version in 1..=100 {
        let began = Instant::now();
        // The shell's `get` sets a watch. The shell prints versions in hexadecimal.
        shell.send_and_expect("get /p", "ephemeralOwner = 0\n")?;
        shell.send_line("set /p changed")?;
        shell.expect_all(&["CHANGED_EVENT", &format!("version={version:x}\taversion=0\n"), "ephemeralOwner = 0\n"])?;
        assert!(began.elapsed() < MAX_LATENCY, "write {version} took {:?}", began.elapsed());
    }
    Ok(())
}

/// No TLS record may contain parts of two replies. The test pipelines reads with small replies and reads whose replies
/// span several records.
#[test]
fn each_message_starts_a_tls_record() -> TestResult {
    let secured = start()?;
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let tcp = TcpStream::connect(secured.address())?;
        tcp.set_read_timeout(Some(Duration::from_mins(1)))?;
        let tls = ClientConnection::new(secured.rustls_config(version)?, secured.address().ip().into())?;
        let mut stream = StreamOwned::new(tls, tcp);
        stream.write_all(&frame::encode(&connect_request(10_000)))?;
        receive_message(&mut stream)?;
        stream.write_all(&request_frame(1, OpCode::Create, &create_request("/large", vec![7_u8; 100_000])))?;
        receive_message(&mut stream)?;
        let paths = ["/", "/", "/large", "/", "/large", "/large", "/", "/"];
        let read = |path: &str| request_frame(2, OpCode::GetData, &read_request(path));
        stream.write_all(&paths.map(read).concat())?;
        for path in paths {
            assert_eq!(receive_message(&mut stream)? > MAX_RECORD_BYTES, path == "/large");
        }
    }
    Ok(())
}

/// Starts a server whose latency does not depend on the disk.
fn start() -> TestResult<TlsTestServer> {
    TlsTestServer::menagerie(&[("forceSync", "no")])
}

fn assert_fast(transport: &str, lines: &[String]) -> TestResult {
    assert_eq!(lines.len(), 2, "{lines:?}");
    for line in lines {
        let (workload, ms) = line.split_once(' ').ok_or("a line has no latency")?;
        assert!(Duration::from_millis(ms.parse()?) < MAX_LATENCY, "{workload} writes over {transport}: {ms} ms");
    }
    Ok(())
}

/// Decrypts one TLS record at a time until a message is complete, and returns its size. Panics if the last record also
/// contains a part of the next message.
fn receive_message(stream: &mut StreamOwned<ClientConnection, TcpStream>) -> TestResult<usize> {
    let mut message = Vec::<u8>::new();
    while frame::split(&message).next().is_none() {
        let mut record = vec![0_u8; 5];
        stream.sock.read_exact(&mut record)?;
        let length = usize::from(u16::from_be_bytes([record[3], record[4]]));
        record.resize(5 + length, 0);
        stream.sock.read_exact(&mut record[5..])?;
        let mut unread = record.as_slice();
        while !unread.is_empty() {
            stream.conn.read_tls(&mut unread)?;
        }
        let (before, added) = (message.len(), stream.conn.process_new_packets()?.plaintext_bytes_to_read());
        message.resize(before + added, 0);
        stream.conn.reader().read_exact(&mut message[before..])?;
    }
    assert_eq!(frame::split(&message).next().map(<[u8]>::len), Some(message.len()), "a record has a second message");
    Ok(message.len())
}
