//! A peer that does anything with TLS but finish a handshake and behave. Each has a loopback address of its own; together they want more
//! places for handshakes than a server has.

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
use crate::secured::Secured;

/// A peer holds connections open for so long, then attacks for as long, and so on. All do the same at the same time.
const PHASE: Duration = Duration::from_secs(3);
/// Connections that it holds open.
const HELD: usize = 120;
/// The header of a record, in bytes.
const HEADER: usize = 5;

/// A server of ours, and certificates that it accepts.
pub(super) struct Target {
    address: SocketAddr,
    tls12: Arc<ClientConfig>,
    tls13: Arc<ClientConfig>,
}

struct Peer<'a> {
    target: &'a Target,
    from: SocketAddr,
    random: fastrand::Rng,
    sent: u64,
    opened: u64,
}

impl Target {
    pub(super) fn of(secured: &Secured) -> TestResult<Self> {
        Ok(Target {
            address: secured.address(),
            tls12: secured.bare_client(&TLS12)?,
            tls13: secured.bare_client(&TLS13)?,
        })
    }

    /// Returns how often the peer has sent, and on how many connections.
    pub(super) fn misbehave(&self, number: u8, seed: u64, stop: &AtomicBool) -> TestResult<(u64, u64)> {
        let (from, random) = (([127, 0, 0, 2 + number], 0).into(), fastrand::Rng::with_seed(seed));
        let mut peer = Peer { target: self, from, random, sent: 0, opened: 0 };
        let mut until = Instant::now();
        loop {
            until += PHASE;
            peer.hold(until)?;
            until += PHASE;
            while Instant::now() < until {
                peer.send_damaged()?;
                peer.send_oversized()?;
                peer.renegotiate()?;
                peer.update_keys()?;
                // It must not run out of ports.
                thread::sleep(Duration::from_millis(40));
            }
            if stop.load(Ordering::Relaxed) {
                return Ok((peer.sent, peer.opened));
            }
        }
    }
}

impl Peer<'_> {
    /// Connections that say nothing, a part of a hello, a whole one and no more, or one byte by byte.
    fn hold(&mut self, until: Instant) -> TestResult {
        let (hello, mut held) = (self.hello()?, Vec::new());
        for number in 0..HELD {
            let stream = self.open()?;
            let length = [1, 0, self.random.usize(1..hello.len()), hello.len()][number % 4];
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
        for _ in 0..self.random.u8(1..8) {
            let at = self.random.usize(..hello.len());
            hello[at] = self.random.u8(..);
        }
        self.send(&stream, &hello);
        hang_up(&stream)
    }

    /// A record longer than any may be, or a hello of 64 KiB or of 16 MiB in full records.
    fn send_oversized(&mut self) -> TestResult {
        let stream = self.open()?;
        let (of_record, of_hello) = [(0xff, 0), (0x40, 0), (0x40, 0xff)][self.random.usize(..3)];
        let mut record = vec![0x16, 3, 3, of_record, 0, 1, of_hello, 0xff, 0xff];
        record.resize(HEADER + 0x4000, 0);
        (0..8).for_each(|_| self.send(&stream, &record));
        hang_up(&stream)
    }

    /// Says hello again and again inside of TLS 1.2. rustls would not, and so the records are made here.
    fn renegotiate(&mut self) -> TestResult {
        let Some((tls, mut stream)) = self.shake_hands(&self.target.tls12)? else { return Ok(()) };
        let (Some(SupportedCipherSuite::Tls12(suite)), (next, ConnectionTrafficSecrets::Aes128Gcm { key, iv })) =
            (tls.negotiated_cipher_suite(), tls.dangerous_extract_secrets()?.tx)
        else {
            return Err("another cipher suite than was offered".into());
        };
        let (salt, explicit) = iv.as_ref().split_at(4);
        let (mut encrypter, hello) = (suite.aead_alg.encrypter(key, salt, explicit), self.hello()?);
        // The cipher wants to count from 0.
        for sequence in 0..next + 10 {
            let message = OutboundPlainMessage {
                typ: ContentType::Handshake,
                version: ProtocolVersion::TLSv1_2,
                payload: hello[HEADER..].into(),
            };
            let record = encrypter.encrypt(message, sequence)?.encode();
            if sequence >= next {
                self.send(&stream, &record);
            }
        }
        let mut kind = [0];
        if stream.read_exact(&mut kind).is_ok() && ContentType::from(kind[0]) != ContentType::Alert {
            return Err("the server has agreed to renegotiate".into());
        }
        hang_up(&stream)
    }

    /// What TLS 1.3 has in the place of that.
    fn update_keys(&mut self) -> TestResult {
        let Some((mut tls, stream)) = self.shake_hands(&self.target.tls13)? else { return Ok(()) };
        for _ in 0..50 {
            let mut record = Vec::new();
            tls.refresh_traffic_keys()?;
            tls.write_tls(&mut record)?;
            self.send(&stream, &record);
        }
        hang_up(&stream)
    }

    /// `None` when the server has no place for it.
    fn shake_hands(&mut self, config: &Arc<ClientConfig>) -> TestResult<Option<(ClientConnection, TcpStream)>> {
        let (mut tls, mut stream) = (self.begin(config)?, self.open()?);
        Ok((tls.complete_io(&mut stream).is_ok() && !tls.is_handshaking()).then_some((tls, stream)))
    }

    fn hello(&mut self) -> TestResult<Vec<u8>> {
        let (config, mut hello) =
            (if self.random.bool() { &self.target.tls12 } else { &self.target.tls13 }, Vec::new());
        self.begin(config)?.write_tls(&mut hello)?;
        Ok(hello)
    }

    fn begin(&self, config: &Arc<ClientConfig>) -> Result<ClientConnection, rustls::Error> {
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

    /// The server may have hung up.
    fn send(&mut self, mut stream: &TcpStream, bytes: &[u8]) {
        self.sent += u64::from(!bytes.is_empty() && stream.write_all(bytes).is_ok());
    }
}

/// Waits until the server has looked at all of it, and has hung up too.
fn hang_up(mut stream: &TcpStream) -> TestResult {
    let _ = stream.shutdown(Shutdown::Write);
    match stream.read_to_end(&mut Vec::new()) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err("the server keeps a connection that has ended".into())
        }
        _ => Ok(()),
    }
}
