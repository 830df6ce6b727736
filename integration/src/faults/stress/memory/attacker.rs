//! The attacking client of the memory scenario. It opens almost as many connections as one address may have, and sends
//! requests without reading the replies.

use std::io::{self, Write};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use menagerie_core::wire::OpCode;
use menagerie_core::wire::proto::PathVersionRequest;

use crate::TestResult;
use crate::harness::raw::{RawConnection, create_request};

/// Number of connections. It is slightly below `maxClientCnxns`, so that the test can still query the server from the
/// same address.
pub(super) const CONNECTIONS: usize = 50;
/// Session timeout. The attacker never pings, so a session that is idle for this long expires, even during an attack.
const SESSION_TIMEOUT_MS: i32 = 6_000;
/// Time limit of a flood. It must be well below the session timeout.
const FLOOD_DURATION: Duration = Duration::from_secs(2);
/// How long a write may block before the flood checks its time limit.
const WRITE_TIMEOUT: Duration = Duration::from_millis(200);

/// A client that tries to make a server allocate memory. Dropping it closes all its connections.
pub(super) struct MemoryAttacker {
    port: u16,
    /// The connections that stay open during the attack.
    connections: Vec<RawConnection>,
}

impl MemoryAttacker {
    pub(super) fn new(port: u16) -> Self {
        MemoryAttacker { port, connections: Vec::new() }
    }

    /// Opens all connections and writes enough data to fill the members' in-memory cache of recent transactions.
    pub(super) fn warm_up(&mut self) -> TestResult {
        self.open_all()?;
        let first = self.first()?;
        let data = Bytes::from(vec![7; 900_000]);
        for xid in 0..60 {
            first.request(xid, OpCode::Create, &create_request("/warm", data.clone()))?;
            first.request(xid, OpCode::Delete, &PathVersionRequest { path: "/warm".into(), version: -1 })?;
        }
        Ok(())
    }

    /// Opens sessions until the attacker has `CONNECTIONS` connections.
    pub(super) fn open_all(&mut self) -> io::Result<()> {
        while self.connections.len() < CONNECTIONS {
            self.connections.push(self.open()?);
        }
        Ok(())
    }

    /// Opens an additional session, which the caller owns.
    pub(super) fn open(&self) -> io::Result<RawConnection> {
        RawConnection::with_session(self.port, SESSION_TIMEOUT_MS)
    }

    /// Opens a connection without a session.
    pub(super) fn connect(&self) -> io::Result<RawConnection> {
        RawConnection::open(self.port)
    }

    /// Keeps `connection` open until the attacker is dropped.
    pub(super) fn adopt(&mut self, connection: RawConnection) {
        self.connections.push(connection);
    }

    /// Returns the first connection, opening a session if there is none yet.
    pub(super) fn first(&mut self) -> io::Result<&mut RawConnection> {
        if self.connections.is_empty() {
            self.connections.push(self.open()?);
        }
        self.connections.first_mut().ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Sends `request` up to `times` times on every connection. Stops after `FLOOD_DURATION`, and reads no replies.
    /// Returns the number of megabytes sent.
    pub(super) fn flood(&mut self, times: usize, request: &[u8]) -> io::Result<usize> {
        self.open_all()?;
        // If the connections took turns, the sessions of the last ones would expire before they sent anything.
        let sent = thread::scope(|scope| {
            let spawn = |connection| scope.spawn(move || flood(connection, times, request));
            let senders: Vec<_> = self.connections.iter().map(spawn).collect();
            let joined = senders.into_iter().map(thread::ScopedJoinHandle::join);
            joined.map(|sent| sent.map_err(|_| io::Error::other("a thread panicked"))?).sum::<io::Result<usize>>()
        })?;
        Ok(sent / 1_000_000)
    }
}

fn flood(connection: &RawConnection, times: usize, request: &[u8]) -> io::Result<usize> {
    let mut stream = connection.stream();
    stream.set_write_timeout(Some(WRITE_TIMEOUT))?;
    let (mut sent, began) = (0, Instant::now());
    while sent < times * request.len() && began.elapsed() < FLOOD_DURATION {
        match stream.write(&request[sent % request.len()..]) {
            Ok(written) => sent += written,
            // The server may only be busy with the other connections.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            // The server has closed the connection, which is a valid defence.
            Err(_) => break,
        }
    }
    Ok(sent)
}
