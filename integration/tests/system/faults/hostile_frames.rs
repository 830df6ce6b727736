//! Tests that malformed input closes only the connection that sent it. An existing session is still served, and new
//! sessions are accepted. ZooKeeper must pass the same test.

use menagerie_core::wire::OpCode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::raw::{RawConnection, read_request};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;

/// Timeouts that outlast the tests, so that only the malformed input can make the server close a connection.
const SETTINGS: &[(&str, &str)] = &[("maxSessionTimeout", "600000"), ("nio.sessionlessCnxnTimeout", "600000")];
const SESSION_TIMEOUT_MS: i32 = 600_000;

/// Labelled inputs that must make a server close the connection, whether they replace the connect request or follow it.
const HOSTILE_INPUTS: &[(&str, &[u8])] = &[
    ("a negative length", &[0xff, 0xff, 0xff, 0xfe]),
    ("the smallest length", &[0x80, 0, 0, 0]),
    ("a length of two gigabytes", &[0x7f, 0xff, 0xff, 0xff]),
    ("a length one above jute.maxbuffer", &[0x00, 0x10, 0x00, 0x00]),
    ("a browser's request", b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"),
    ("an empty frame", &[0, 0, 0, 0]),
    ("a frame too short for its header", &[0, 0, 0, 3, 1, 2, 3]),
    ("a TLS hello", &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc, 0x03, 0x03]),
];

/// A complete frame with a malformed connect request: the password's length prefix exceeds the frame.
const MALFORMED_CONNECT: &[u8] = &[
    0, 0, 0, 32, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x27, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 0x70, 0, 0, 0, 1, 2, 3,
    4,
];

#[test]
fn menagerie_closes_only_connections_that_send_hostile_frames() -> TestResult {
    check_hostile_frames(&ServerProcess::menagerie(SETTINGS)?)
}

#[test]
fn zookeeper_closes_only_connections_that_send_hostile_frames() -> TestResult {
    let Some(software) = ServerSoftware::zookeeper()? else { return Ok(()) };
    check_hostile_frames(&ServerProcess::start_with(software, SETTINGS)?)
}

#[test]
fn menagerie_logs_the_address_of_a_hostile_client() -> TestResult {
    let server = ServerProcess::menagerie(SETTINGS)?;
    for (label, bytes) in HOSTILE_INPUTS {
        let mut hostile = RawConnection::with_session(server.port(), SESSION_TIMEOUT_MS)?;
        let port = hostile.stream().local_addr()?.port();
        hostile.send_bytes(bytes)?;
        hostile.wait_for_hang_up().map_err(|error| format!("{label}: {error}"))?;
        server.wait_for_log(&format!("127.0.0.1:{port}")).map_err(|error| format!("{label}: {error}"))?;
    }
    Ok(())
}

fn check_hostile_frames(server: &ServerProcess) -> TestResult {
    let mut healthy = RawConnection::open(server.port())?;
    let session = healthy.open_session(SESSION_TIMEOUT_MS)?;
    assert_ne!(session.session_id, 0);
    let mut xid = 0;
    let mut still_served = |label: &str| -> TestResult {
        xid += 1;
        let (header, _) = healthy
            .request(xid, OpCode::Exists, &read_request("/"))
            .map_err(|error| format!("healthy session failed after {label}: {error}"))?;
        assert_eq!((header.xid, header.err), (xid, 0), "healthy session failed after {label}");
        Ok(())
    };
    still_served("no hostile input")?;

    for (label, bytes) in HOSTILE_INPUTS.iter().chain(&[("an overlong password", MALFORMED_CONNECT)]) {
        let mut first = RawConnection::open(server.port())?;
        first.send_bytes(bytes)?;
        first.wait_for_hang_up().map_err(|error| format!("{label} instead of a connect request: {error}"))?;
        still_served(label)?;
    }
    for (label, bytes) in HOSTILE_INPUTS {
        let mut later = RawConnection::with_session(server.port(), SESSION_TIMEOUT_MS)?;
        later.send_bytes(bytes)?;
        later.wait_for_hang_up().map_err(|error| format!("{label} in a session: {error}"))?;
        still_served(label)?;
    }

    // A partial frame is valid, because the rest may still arrive. It must not block other connections.
    let mut halves = Vec::new();
    for length in 0..20_u8 {
        let mut half = RawConnection::with_session(server.port(), SESSION_TIMEOUT_MS)?;
        half.send_bytes(&[0, 0, 0, 200])?;
        half.send_bytes(&vec![0; usize::from(length)])?;
        halves.push(half);
    }
    still_served("twenty partial frames")?;
    drop(halves);
    still_served("twenty connections closed in the middle of a frame")?;
    RawConnection::open(server.port())?.open_session(SESSION_TIMEOUT_MS)?;
    Ok(())
}
