//! Hostile peers on the plaintext client port. They use very short timeouts, so that an unresponsive server does not
//! slow them down.

use std::io::{ErrorKind, Read};
use std::time::Duration;

use fastrand::Rng;
use menagerie_core::wire::frame;

use super::frames;
use crate::harness::raw::RawConnection;

/// Socket timeouts of a hostile peer.
const READ_TIMEOUT: Duration = Duration::from_millis(5);
const WRITE_TIMEOUT: Duration = Duration::from_millis(200);

/// Maximum number of connections that a peer keeps open with a partial frame.
const MAX_STALLED_CONNECTIONS: usize = 20;

/// A test client that attacks a server's plaintext client port with corrupt requests, partial frames and requests whose
/// replies it never reads.
pub(super) struct HostilePlaintextClient {
    port: u16,
    rng: Rng,
    stalled: Vec<RawConnection>,
    /// Number of sends so far.
    pub(super) sent: u64,
    /// Number of connections opened so far.
    pub(super) opened: u64,
}

impl HostilePlaintextClient {
    pub(super) fn new(port: u16, seed: u64) -> Self {
        HostilePlaintextClient { port, rng: Rng::with_seed(seed), stalled: Vec::new(), sent: 0, opened: 0 }
    }

    /// Opens a connection and misuses it in one random way. Errors are ignored, because the server may disconnect the
    /// peer at any time.
    pub(super) fn misbehave(&mut self) {
        let Some(mut connection) = self.connect() else { return };
        match self.rng.u8(..10) {
            // Open a session and send requests, most of them corrupt.
            0..=4 => self.send_requests(&mut connection),
            5 => {
                let connect_frame = frames::invalid_connect(&mut self.rng);
                self.send(&mut connection, &connect_frame);
            }
            6 => {
                let connect_frame = frame::encode(&frames::connect());
                let connect_frame = frames::mutated(&mut self.rng, &connect_frame);
                self.send(&mut connection, &connect_frame);
            }
            // Without a session, send a request, random bytes or a four-letter word.
            7 => {
                let early = match self.rng.u8(..3) {
                    0 => frames::valid(&mut self.rng),
                    1 => frames::random_bytes(&mut self.rng, 300),
                    _ => self.rng.choice(["mntr", "cons", "dump", "wchc", "stmk", "abcd"]).unwrap_or("ruok").into(),
                };
                self.send(&mut connection, &early);
            }
            8 => return self.send_partial_frame(connection),
            // Send many requests and read no replies.
            _ => {
                self.send(&mut connection, &frame::encode(&frames::connect()));
                for _ in 0..200 {
                    let request = frames::valid(&mut self.rng);
                    if !self.send(&mut connection, &request) {
                        break;
                    }
                }
                return;
            }
        }
        discard_input(&connection);
    }

    fn send_requests(&mut self, connection: &mut RawConnection) {
        self.send(connection, &frame::encode(&frames::connect()));
        for _ in 0..self.rng.usize(1..40) {
            let request = frames::valid(&mut self.rng);
            let request =
                if self.rng.u8(..3) == 0 { request.to_vec() } else { frames::mutated(&mut self.rng, &request) };
            if !self.send(connection, &request) || !discard_input(connection) {
                return;
            }
        }
    }

    /// Sends a partial frame and keeps the connection open.
    fn send_partial_frame(&mut self, mut connection: RawConnection) {
        if self.rng.bool() {
            self.send(&mut connection, &frame::encode(&frames::connect()));
        }
        let request = frames::valid(&mut self.rng);
        let prefix = request.slice(..self.rng.usize(..request.len()));
        self.send(&mut connection, &prefix);
        if self.stalled.len() == MAX_STALLED_CONNECTIONS {
            let evicted = self.rng.usize(..MAX_STALLED_CONNECTIONS);
            self.stalled.swap_remove(evicted);
        }
        self.stalled.push(connection);
    }

    fn connect(&mut self) -> Option<RawConnection> {
        let connection = RawConnection::connect(([127, 0, 0, 1], self.port).into(), Duration::from_secs(5)).ok()?;
        connection.stream().set_read_timeout(Some(READ_TIMEOUT)).ok()?;
        connection.stream().set_write_timeout(Some(WRITE_TIMEOUT)).ok()?;
        self.opened += 1;
        Some(connection)
    }

    /// Sends `bytes`. Returns false if the write fails or times out.
    fn send(&mut self, connection: &mut RawConnection, bytes: &[u8]) -> bool {
        self.sent += 1;
        connection.send_bytes(bytes).is_ok()
    }
}

/// Reads and discards available input. Returns false if the server has closed the connection.
fn discard_input(connection: &RawConnection) -> bool {
    let mut ignored = [0; 16 << 10];
    match connection.stream().read(&mut ignored) {
        Ok(length) => length > 0,
        Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
    }
}
