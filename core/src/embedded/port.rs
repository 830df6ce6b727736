//! Allocates free ports on 127.0.0.1 for servers whose port must be known before they start.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;

use socket2::{Domain, Socket, Type};

use crate::nonpoison::Mutex;

/// Lowest port to use. Other software commonly uses the ports below it.
const MIN_PORT: u32 = 5_000;
/// The first five-digit port. Five-digit ports are preferred, so that files that list ports have the same length in
/// every test run.
const MIN_FIVE_DIGIT_PORT: u32 = 10_000;
const PORT_RANGE_END: u32 = 65_536;
/// Smallest port range that is large enough for tests running in parallel.
const MIN_RANGE_LEN: usize = 1_000;
/// Number of ports that a process reserves at a time.
const BLOCK_SIZE: u32 = 50;

/// Returns a port that has no listener.
///
/// The port is not returned again in this process until all others have been used, and on Linux no other process gets
/// it from this function. Parallel tests therefore do not race for it, and a stopped server can restart on it.
///
/// ```
/// use menagerie_core::embedded::port;
/// assert_ne!(port::free()?, port::free()?);
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// # Errors
/// Fails if no port is free.
#[expect(clippy::disallowed_methods, reason = "reads a kernel setting, not server storage")]
pub fn free() -> io::Result<u16> {
    static ALLOCATOR: Mutex<Option<PortAllocator>> = Mutex::new(None);
    let mut reserved = ALLOCATOR.lock();
    let ports = reserved.get_or_insert_with(|| {
        let ephemeral_range = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
        // Start at a block derived from the process ID, to avoid probing the blocks of other processes.
        PortAllocator::new(candidate_range(&ephemeral_range), std::process::id())
    });
    ports.next().ok_or_else(|| io::Error::new(io::ErrorKind::AddrInUse, "no free port on 127.0.0.1"))
}

/// Returns the port range to allocate from, given the contents of `ip_local_port_range`.
///
/// Avoids the ephemeral range, so that an outgoing connection cannot take the port of a restarting server. If too few
/// ports lie outside that range, uses all five-digit ports.
fn candidate_range(ephemeral_range: &str) -> Range<u32> {
    let mut bounds = ephemeral_range.split_whitespace().map_while(|bound| bound.parse::<u32>().ok());
    let (first, last) = (bounds.next().unwrap_or(32_768), bounds.next().unwrap_or(60_999));
    let sides = [MIN_FIVE_DIGIT_PORT..first, last + 1..PORT_RANGE_END, MIN_PORT..first.min(MIN_FIVE_DIGIT_PORT)];
    sides.into_iter().find(|side| side.len() >= MIN_RANGE_LEN).unwrap_or(MIN_FIVE_DIGIT_PORT..PORT_RANGE_END)
}

/// Per-process port allocator. Blocks stay reserved until the process exits.
struct PortAllocator {
    range: Range<u32>,
    /// Index of the next block to try. `untried_blocks` counts the blocks not tried yet.
    next_block: u32,
    untried_blocks: u32,
    /// The first port of each reserved block, and the claim that reserves it.
    reserved: VecDeque<(u32, PortBlockClaim)>,
    /// Remaining ports of the current block.
    remaining: Range<u32>,
}

impl PortAllocator {
    fn new(range: Range<u32>, start: u32) -> Self {
        let blocks = (range.end - range.start) / BLOCK_SIZE;
        PortAllocator {
            range,
            next_block: start % blocks,
            untried_blocks: blocks,
            reserved: VecDeque::new(),
            remaining: 0..0,
        }
    }

    fn next(&mut self) -> Option<u16> {
        let is_free = |port: &u16| bind(*port).is_ok();
        for _ in 0..=2 * self.blocks() {
            if let Some(port) = self.remaining.by_ref().filter_map(|port| u16::try_from(port).ok()).find(is_free) {
                return Some(port);
            }
            if !self.reserve_block() {
                // No unreserved block is left. Reuse the oldest block, whose servers may have stopped.
                self.reserved.rotate_left(1.min(self.reserved.len()));
            }
            let (first, _) = self.reserved.back()?;
            self.remaining = *first..first + BLOCK_SIZE;
        }
        None
    }

    fn blocks(&self) -> u32 {
        (self.range.end - self.range.start) / BLOCK_SIZE
    }

    /// Reserves another block. Returns `false` if none is left.
    fn reserve_block(&mut self) -> bool {
        while self.untried_blocks > 0 {
            let first = self.range.start + self.next_block * BLOCK_SIZE;
            self.next_block = (self.next_block + 1) % self.blocks();
            self.untried_blocks -= 1;
            if let Some(claim) = claim(first) {
                self.reserved.push_back((first, claim));
                return true;
            }
        }
        false
    }
}

/// Binds the port without listening, which fails if it has a listener.
///
/// A child process that is being spawned inherits the socket until `exec`. If the socket were listening, the port's
/// real server could not listen during that time.
fn bind(port: u16) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())?;
    Ok(socket)
}

/// Reserves a block by binding an abstract Unix socket, which is unique per network namespace and released when the
/// process exits.
///
/// Returns `None` if another process holds the block. Without abstract sockets, every claim succeeds.
#[cfg(target_os = "linux")]
fn claim(first: u32) -> Option<PortBlockClaim> {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    let name = SocketAddr::from_abstract_name(format!("menagerie-ports-{first}"));
    match name.and_then(|name| UnixDatagram::bind_addr(&name)) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => None,
        claim => Some(claim.ok()),
    }
}

#[cfg(target_os = "linux")]
type PortBlockClaim = Option<std::os::unix::net::UnixDatagram>;

#[cfg(not(target_os = "linux"))]
fn claim(_first: u32) -> Option<PortBlockClaim> {
    Some(())
}

#[cfg(not(target_os = "linux"))]
type PortBlockClaim = ();

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn range_avoids_ephemeral_ports_and_prefers_five_digits() {
        assert_eq!(candidate_range("32768\t60999\n"), MIN_FIVE_DIGIT_PORT..32_768);
        assert_eq!(candidate_range("1024\t60999\n"), 61_000..PORT_RANGE_END);
        assert_eq!(candidate_range("10000\t65535\n"), MIN_PORT..10_000);
        assert_eq!(candidate_range("1024\t65535\n"), MIN_FIVE_DIGIT_PORT..PORT_RANGE_END);
        assert_eq!(candidate_range(""), MIN_FIVE_DIGIT_PORT..32_768);
    }

    /// Regression test: two processes with similar IDs returned the same port, and one of their servers failed to
    /// start.
    #[test]
    #[cfg(target_os = "linux")]
    fn allocators_with_the_same_start_return_different_ports() {
        let range = candidate_range("");
        let [mut one, mut other] = [(); 2].map(|()| PortAllocator::new(range.clone(), 7));
        let allocated: std::collections::BTreeSet<u16> =
            (0..100).flat_map(|_| [one.next(), other.next()]).flatten().collect();
        assert_eq!(allocated.len(), 200);
    }

    /// Regression test: a server sometimes failed to start because a newly spawned child process still held the probe
    /// socket for its port.
    #[test]
    fn probe_socket_does_not_prevent_listening() {
        let port = free().unwrap();
        let probe = bind(port).unwrap();
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        drop(probe);
        assert!(bind(port).is_err(), "the port has a listener");
        drop(listener);
    }

    #[test]
    fn exhausted_allocator_reuses_free_ports() {
        let mut ports = PortAllocator::new(candidate_range(""), std::process::id());
        let first = ports.next().unwrap();
        ports.untried_blocks = 0;
        let again: Vec<u16> = std::iter::repeat_with(|| ports.next().unwrap()).take(2 * BLOCK_SIZE as usize).collect();
        assert!(again.contains(&first) && again.iter().all(|port| port.abs_diff(first) < BLOCK_SIZE as u16));
    }
}
