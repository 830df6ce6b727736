//! Hostile TLS peers, which stall, corrupt or repeat their handshakes. Each peer uses its own loopback address.
//! Together they open more connections than the server's limit on concurrent handshakes.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustls::crypto::cipher::OutboundPlainMessage;
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, ConnectionTrafficSecrets, ContentType, ProtocolVersion, SupportedCipherSuite,
};
use socket2::{Domain, Socket, Type};

use crate::TestResult;
use crate::harness::tls_server::TlsTestServer;

/// Length of a phase. All peers alternate in step between holding connections open and attacking.
const PHASE_DURATION: Duration = Duration::from_secs(3);
/// Number of connections that each peer holds open.
const HELD_CONNECTIONS: usize = 120;
/// Length of a TLS record header, in bytes.
const RECORD_HEADER_LEN: usize = 5;

/// The TLS server under attack: its address, and client configurations with certificates that it accepts.
pub(super) struct TlsAttackTarget {
    address: SocketAddr,
    tls12: Arc<ClientConfig>,
    tls13: Arc<ClientConfig>,
}

struct HostileTlsClient<'a> {
    target: &'a TlsAttackTarget,
    from: SocketAddr,
    rng: fastrand::Rng,
    sent: u64,
    opened: u64,
}

impl TlsAttackTarget {
    pub(super) fn new(server: &TlsTestServer) -> TestResult<Self> {
        let (tls12, tls13) = (server.rustls_config(&TLS12)?, server.rustls_config(&TLS13)?);
        Ok(TlsAttackTarget { address: server.address(), tls12, tls13 })
    }

    /// Runs one hostile peer until `stop` is set. Returns the number of sends and the number of connections opened.
    pub(super) fn misbehave(&self, number: u8, seed: u64, stop: &AtomicBool) -> TestResult<(u64, u64)> {
        let (from, rng) = (([127, 0, 0, 2 + number], 0).into(), fastrand::Rng::with_seed(seed));
        let mut peer = HostileTlsClient { target: self, from, rng, sent: 0, opened: 0 };
        let mut until = Instant::now();
        loop {
            until += PHASE_DURATION;
            peer.hold_connections(until)?;
            until += PHASE_DURATION;
            while Instant::now() < until {
                peer.send_damaged()?;
                peer.send_oversized()?;
                peer.renegotiate()?;
                peer.update_keys()?;
                // Limit the connection rate, so that the peer does not run out of ephemeral ports.
                thread::sleep(Duration::from_millis(40));
            }
            if stop.load(Ordering::Relaxed) {
                return Ok((peer.sent, peer.opened));
            }
        }
    }
}

impl HostileTlsClient<'_> {
    /// Holds connections open in the handshake. They send nothing, part of a `ClientHello`, only a `ClientHello`, or a
    /// `ClientHello` one byte at a time.
    fn hold_connections(&mut self, until: Instant) -> TestResult {
        let (hello, mut held) = (self.hello()?, Vec::new());
        for number in 0..HELD_CONNECTIONS {
            let stream = self.open()?;
            let length = [1, 0, self.rng.usize(1..hello.len()), hello.len()][number % 4];
            self.send(&stream, &hello[..length]);
            held.push(stream);
        }
        for byte in hello[1..].chunks(1).take_while(|_| Instant::now() < until) {
            held.iter().step_by(4).for_each(|stream| self.send(stream, byte));
            thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    fn send_damaged(&mut self) -> TestResult {
        let (stream, mut hello) = (self.open()?, self.hello()?);
        for _ in 0..self.rng.u8(1..8) {
            let at = self.rng.usize(..hello.len());
            hello[at] = self.rng.u8(..);
        }
        self.send(&stream, &hello);
        close_and_wait(&stream)
    }

    /// Sends a record that exceeds the maximum length, or full records of a `ClientHello` that claims 64 KiB or 16 MiB.
    fn send_oversized(&mut self) -> TestResult {
        let stream = self.open()?;
        let (record_len_high, hello_len_high) = [(0xff, 0), (0x40, 0), (0x40, 0xff)][self.rng.usize(..3)];
        let mut record = vec![0x16, 3, 3, record_len_high, 0, 1, hello_len_high, 0xff, 0xff];
        record.resize(RECORD_HEADER_LEN + 0x4000, 0);
        (0..8).for_each(|_| self.send(&stream, &record));
        close_and_wait(&stream)
    }

    /// Sends repeated `ClientHello` messages on an established TLS 1.2 connection. rustls never renegotiates, so the
    /// records are encrypted by hand.
    fn renegotiate(&mut self) -> TestResult {
        let Some((tls, mut stream)) = self.handshake(&self.target.tls12)? else { return Ok(()) };
        let (Some(SupportedCipherSuite::Tls12(suite)), (next, ConnectionTrafficSecrets::Aes128Gcm { key, iv })) =
            (tls.negotiated_cipher_suite(), tls.dangerous_extract_secrets()?.tx)
        else {
            return Err("the server chose a cipher suite that was not offered".into());
        };
        let (salt, explicit) = iv.as_ref().split_at(4);
        let (mut encrypter, hello) = (suite.aead_alg.encrypter(key, salt, explicit), self.hello()?);
        // The encrypter requires sequence numbers to start at 0, so encrypt and discard the records before `next`.
        for sequence in 0..next + 10 {
            let message = OutboundPlainMessage {
                typ: ContentType::Handshake,
                version: ProtocolVersion::TLSv1_2,
                payload: hello[RECORD_HEADER_LEN..].into(),
            };
            let record = encrypter.encrypt(message, sequence)?.encode();
            if sequence >= next {
                self.send(&stream, &record);
            }
        }
        let mut kind = [0];
        if stream.read_exact(&mut kind).is_ok() && ContentType::from(kind[0]) != ContentType::Alert {
            return Err("the server accepted a renegotiation".into());
        }
        close_and_wait(&stream)
    }

    /// Sends a burst of key updates, the TLS 1.3 counterpart of renegotiation.
    fn update_keys(&mut self) -> TestResult {
        let Some((mut tls, stream)) = self.handshake(&self.target.tls13)? else { return Ok(()) };
        for _ in 0..50 {
            let mut record = Vec::new();
            tls.refresh_traffic_keys()?;
            tls.write_tls(&mut record)?;
            self.send(&stream, &record);
        }
        close_and_wait(&stream)
    }

    /// Completes a handshake. Returns `None` if it fails, which happens when the server is at its handshake limit.
    fn handshake(&mut self, config: &Arc<ClientConfig>) -> TestResult<Option<(ClientConnection, TcpStream)>> {
        let (mut tls, mut stream) = (self.new_connection(config)?, self.open()?);
        Ok((tls.complete_io(&mut stream).is_ok() && !tls.is_handshaking()).then_some((tls, stream)))
    }

    fn hello(&mut self) -> TestResult<Vec<u8>> {
        let (config, mut hello) = (if self.rng.bool() { &self.target.tls12 } else { &self.target.tls13 }, Vec::new());
        self.new_connection(config)?.write_tls(&mut hello)?;
        Ok(hello)
    }

    fn new_connection(&self, config: &Arc<ClientConfig>) -> Result<ClientConnection, rustls::Error> {
        ClientConnection::new(Arc::clone(config), self.target.address.ip().into())
    }

    fn open(&mut self) -> TestResult<TcpStream> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.bind(&self.from.into())?;
        socket.connect(&self.target.address.into())?;
        socket.set_tcp_nodelay(true)?;
        socket.set_read_timeout(Some(Duration::from_mins(1)))?;
        self.opened += 1;
        Ok(socket.into())
    }

    /// Sends `bytes` and ignores errors, because the server may have closed the connection.
    fn send(&mut self, mut stream: &TcpStream, bytes: &[u8]) {
        self.sent += u64::from(!bytes.is_empty() && stream.write_all(bytes).is_ok());
    }
}

/// Shuts down the write side, then waits until the server has read all input and closed the connection.
fn close_and_wait(mut stream: &TcpStream) -> TestResult {
    let _ = stream.shutdown(Shutdown::Write);
    match stream.read_to_end(&mut Vec::new()) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err("the server did not close a connection after end of file".into())
        }
        _ => Ok(()),
    }
}
