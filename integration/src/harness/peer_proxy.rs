//! A TCP proxy on loopback between a learner and its leader's quorum port, for slow and broken links.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use menagerie_core::nonpoison::Mutex;

use super::ensemble::{ProcessEnsemble, TestMemberSpec};

/// The size of a forwarded chunk, in bytes.
const CHUNK_BYTES: usize = 8 * 1024;
/// The kernel's receive buffer on a link with limited bandwidth. By default it would grow to several megabytes.
const RECEIVE_BUFFER_BYTES: usize = 128 * 1024;
/// The time to forward one byte after `set_slow(true)`, which gives 50 kB/s.
const SLOW_BYTE_TIME: Duration = Duration::from_micros(20);

/// A proxy through which one member reaches another's quorum port. It stops accepting connections on drop.
#[derive(Debug)]
pub struct QuorumPortProxy {
    address: SocketAddr,
    state: Arc<QuorumProxyState>,
}

#[derive(Debug, Default)]
struct QuorumProxyState {
    is_slow: AtomicBool,
    /// The rate at which the leader's bytes are read, in bytes per second. Zero means unlimited.
    bandwidth: AtomicU64,
    delay_us: AtomicU64,
    is_cut: AtomicBool,
    is_stopped: AtomicBool,
    /// The socket to the learner and the socket to the leader, for each accepted connection. The latter is `None` if
    /// the connection was accepted after `cut`.
    connections: Mutex<Vec<(TcpStream, Option<TcpStream>)>>,
}

impl QuorumPortProxy {
    /// Starts a proxy, and configures member `learner` to reach member `leader` through it from its next start on.
    pub fn insert(ensemble: &ProcessEnsemble, learner: i64, leader: i64) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (address, spec) = (listener.local_addr()?, ensemble.member(leader).spec());
        let proxied = TestMemberSpec { quorum: address.port(), ..spec.clone() };
        ensemble.member(learner).set(&[(format!("server.{leader}"), proxied.server_value())])?;
        let (state, target) = (Arc::<QuorumProxyState>::default(), SocketAddr::from((spec.host, spec.quorum)));
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for learner in listener.incoming().flatten().take_while(|_| !shared.is_stopped.load(Ordering::SeqCst)) {
                // If the leader refuses the connection, the learner's connection closes too.
                let _ = shared.forward(learner, target);
            }
        });
        Ok(QuorumPortProxy { address, state })
    }

    /// Limits the rate towards the learner to 50 kB/s, or removes the limit. The proxy keeps reading from the leader
    /// and buffers the backlog. If the leader closes the connection, the learner sees that only after the backlog.
    pub fn set_slow(&self, is_slow: bool) {
        self.state.is_slow.store(is_slow, Ordering::SeqCst);
    }

    /// Limits the rate at which the proxy reads from the leader. Unlike with [`QuorumPortProxy::set_slow`], the backlog
    /// stays in the leader, as on a real link. Call this after the learner has connected.
    pub fn set_bandwidth(&self, bytes_per_second: u64) -> io::Result<()> {
        self.state.bandwidth.store(bytes_per_second, Ordering::SeqCst);
        let connections = self.state.connections.lock();
        let mut leader_ends = connections.iter().filter_map(|(_, leader)| leader.as_ref());
        leader_ends.try_for_each(|leader| socket2::SockRef::from(leader).set_recv_buffer_size(RECEIVE_BUFFER_BYTES))
    }

    /// Delays the bytes in each direction by `delay`, without limiting their rate.
    pub fn set_delay(&self, delay: Duration) {
        self.state.delay_us.store(delay.as_micros() as u64, Ordering::SeqCst);
    }

    /// Stops forwarding. The learner sees its connections close, and the leader sees only silence. New connections are
    /// accepted and ignored.
    pub fn cut(&self) {
        self.state.is_cut.store(true, Ordering::SeqCst);
        for (learner, _) in self.state.connections.lock().iter() {
            // The connection may be closed already.
            let _ = learner.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for QuorumPortProxy {
    fn drop(&mut self) {
        self.state.is_stopped.store(true, Ordering::SeqCst);
        self.set_slow(false);
        // Wake the accepting thread.
        let _ = TcpStream::connect(self.address);
    }
}

impl QuorumProxyState {
    fn forward(self: &Arc<Self>, learner: TcpStream, target: SocketAddr) -> io::Result<()> {
        let mut connections = self.connections.lock();
        let leader = if self.is_cut.load(Ordering::SeqCst) { None } else { Some(TcpStream::connect(target)?) };
        if let Some(leader) = &leader {
            self.copy(learner.try_clone()?, leader.try_clone()?, false)?;
            self.copy(leader.try_clone()?, learner.try_clone()?, true)?;
        }
        connections.push((learner, leader));
        Ok(())
    }

    fn copy(self: &Arc<Self>, mut from: TcpStream, mut to: TcpStream, may_be_slow: bool) -> io::Result<()> {
        to.set_nodelay(true)?;
        let ((sender, chunks), state) = (mpsc::channel::<(Instant, Vec<u8>)>(), Arc::clone(self));
        let reader_state = Arc::clone(self);
        thread::spawn(move || {
            let mut chunk = [0; CHUNK_BYTES];
            while let Ok(length @ 1..) = from.read(&mut chunk)
                && sender.send((Instant::now(), chunk[..length].to_vec())).is_ok()
            {
                let bandwidth = reader_state.bandwidth.load(Ordering::SeqCst);
                if may_be_slow && bandwidth > 0 {
                    thread::sleep(Duration::from_secs_f64(length as f64 / bandwidth as f64));
                }
            }
        });
        thread::spawn(move || {
            for (received, chunk) in chunks {
                let delay = Duration::from_micros(state.delay_us.load(Ordering::SeqCst));
                thread::sleep(delay.saturating_sub(received.elapsed()));
                if may_be_slow && state.is_slow.load(Ordering::SeqCst) {
                    thread::sleep(SLOW_BYTE_TIME * chunk.len() as u32);
                }
                if !state.is_cut.load(Ordering::SeqCst) && to.write_all(&chunk).is_err() {
                    break;
                }
            }
            if !state.is_cut.load(Ordering::SeqCst) {
                // The connection may be closed already.
                let _ = to.shutdown(Shutdown::Both);
            }
        });
        Ok(())
    }
}
