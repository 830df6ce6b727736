//! Keeps the sockets of a runtime that shuts down open until the servers have handled the last requests.
//!
//! ZooKeeper may discard the requests of a connection that the client has closed. If it discards `closeSession`, the
//! session's ephemeral znodes stay until the session expires. A server closes the connection after it has answered
//! `closeSession`, so the client waits for that end of stream.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use tokio::runtime::{self, Handle};

use crate::nonpoison::Mutex;

/// The longest time for which the sockets of one runtime, taken together, delay its shutdown.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay between checks of the sockets while none makes progress. The runtime's I/O driver has stopped by then.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The socket set of each runtime that has clients.
static SETS: Mutex<Vec<(runtime::Id, Weak<LingeringSocketSet>)>> = Mutex::new(Vec::new());

/// A non-blocking socket whose last bytes are being sent, and which stays open until the server closes it.
#[derive(Debug)]
pub(crate) struct LingeringSocket {
    socket: TcpStream,
    unsent: Bytes,
}

impl LingeringSocket {
    pub(crate) fn new(socket: TcpStream, unsent: Bytes) -> Self {
        LingeringSocket { socket, unsent }
    }

    /// Writes once, and reads and discards replies once. Returns whether any bytes moved, or `None` if the connection
    /// has ended.
    fn advance(&mut self) -> Option<bool> {
        let wrote = if self.unsent.is_empty() { 0 } else { transferred(self.socket.write(&self.unsent))? };
        self.unsent.advance(wrote);
        let read = transferred(self.socket.read(&mut [0; 16 * 1024]))?;
        Some(wrote + read > 0)
    }
}

/// Returns the number of bytes that a non-blocking read or write moved, or `None` if the connection has ended.
fn transferred(result: io::Result<usize>) -> Option<usize> {
    match result {
        Ok(bytes @ 1..) => Some(bytes),
        Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => Some(0),
        Ok(0) | Err(_) => None,
    }
}

/// Collects the sockets of the clients that were created in one runtime, as that runtime drops their tasks.
///
/// Every session task holds a reference, and so does the guard that stops a dedicated thread. Dropping the last
/// reference waits for all sockets at once, so the delay does not grow with the number of clients.
#[derive(Debug)]
pub(crate) struct LingeringSocketSet {
    runtime: Handle,
    timeout: Duration,
    sockets: Mutex<Vec<LingeringSocket>>,
}

impl LingeringSocketSet {
    /// Returns the set of `runtime`.
    pub(crate) fn of(runtime: &Handle) -> Arc<Self> {
        let mut sets = SETS.lock();
        sets.retain(|(_, set)| set.strong_count() > 0);
        // Do not upgrade the sets of other runtimes: dropping the last reference to a set can block.
        if let Some(set) = sets.iter().filter(|(id, _)| *id == runtime.id()).find_map(|(_, set)| set.upgrade()) {
            return set;
        }
        let set = Arc::new(Self { runtime: runtime.clone(), timeout: LINGER_TIMEOUT, sockets: Mutex::default() });
        sets.push((runtime.id(), Arc::downgrade(&set)));
        set
    }

    /// Sends as many of the socket's bytes as possible without blocking, and adds the socket to the set.
    pub(crate) fn push(&self, mut socket: LingeringSocket) {
        if socket.advance().is_some() {
            self.sockets.lock().push(socket);
        }
    }
}

impl Drop for LingeringSocketSet {
    fn drop(&mut self) {
        let sockets = std::mem::take(self.sockets.get_mut());
        if sockets.is_empty() {
            return;
        }
        // The peer may be a task that this thread has yet to drop, such as a proxy in a test. So wait in the blocking
        // pool, which a runtime joins after it has dropped its tasks. The pool of a multi-thread runtime has usually
        // shut down by now. Tokio then drops the closure, so this thread waits while the other workers drop the tasks.
        let guard = LingeringSocketWaitGuard { sockets, timeout: self.timeout };
        drop(self.runtime.spawn_blocking(move || drop(guard)));
    }
}

/// When dropped, blocks until the servers have closed all `sockets` or `timeout` has elapsed.
struct LingeringSocketWaitGuard {
    sockets: Vec<LingeringSocket>,
    timeout: Duration,
}

impl Drop for LingeringSocketWaitGuard {
    #[expect(clippy::disallowed_methods, reason = "waits for real sockets, after tokio's timers have stopped")]
    fn drop(&mut self) {
        let deadline = Instant::now() + self.timeout;
        loop {
            let mut has_progressed = false;
            self.sockets.retain_mut(|socket| socket.advance().inspect(|moved| has_progressed |= moved).is_some());
            // A timeout is not logged, because a thread-local destructor may get here, where a subscriber can panic.
            if self.sockets.is_empty() || Instant::now() >= deadline {
                return;
            }
            if !has_progressed {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::net::TcpListener;

    use tokio::runtime::{Builder, Runtime};

    use super::*;

    /// Longer than any healthy run of these tests.
    const LONG_TIMEOUT: Duration = Duration::from_mins(1);

    fn runtimes() -> [Runtime; 2] {
        [Builder::new_current_thread().build().unwrap(), Builder::new_multi_thread().worker_threads(2).build().unwrap()]
    }

    /// Adds a socket with `unsent` bytes to a set that a task of `runtime` owns. Returns the server's end.
    fn linger_in(runtime: &Runtime, unsent: Vec<u8>) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        socket.set_nonblocking(true).unwrap();
        let set =
            LingeringSocketSet { runtime: runtime.handle().clone(), timeout: LONG_TIMEOUT, sockets: Mutex::default() };
        set.push(LingeringSocket::new(socket, unsent.into()));
        hold_until_shutdown(runtime, set);
        listener.accept().unwrap().0
    }

    fn hold_until_shutdown(runtime: &Runtime, value: impl Send + 'static) {
        drop(runtime.spawn(async move {
            std::future::pending::<()>().await;
            drop(value);
        }));
    }

    #[test]
    fn shutdown_sends_more_than_the_socket_buffers_hold() {
        const LENGTH: usize = 32 << 20;
        for runtime in runtimes() {
            let server = linger_in(&runtime, vec![0; LENGTH]);
            let echoed = std::thread::scope(|scope| {
                // The echo blocks unless the client reads the replies.
                let echo = scope.spawn(move || io::copy(&mut (&server).take(LENGTH as u64), &mut &server));
                drop(runtime);
                echo.join().unwrap().unwrap()
            });
            assert_eq!(echoed, LENGTH as u64);
        }
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "checks that the shutdown does not wait for the timeout")]
    fn peer_in_the_same_runtime_does_not_delay_the_shutdown() {
        for runtime in runtimes() {
            let server = linger_in(&runtime, b"close".to_vec());
            // The order in which tasks are dropped is unspecified, so several tasks keep the server's end open.
            for _ in 0..16 {
                hold_until_shutdown(&runtime, server.try_clone().unwrap());
            }
            drop(server);
            let start = Instant::now();
            drop(runtime);
            assert!(start.elapsed() < LONG_TIMEOUT);
        }
    }
}
