//! The bytes of a connection: what the client has sent is read, and what it is sent is written as it takes it.

use std::io::ErrorKind;
use std::sync::atomic::Ordering;

use bytes::Buf;

use super::super::socket::Socket;
use super::{Connection, Ended, buffers};
use crate::wire::frame;

/// What is read from the socket at once, at most, when nothing longer is announced.
const READ_CHUNK: usize = buffers::SIZE;
/// Bytes that may wait in the input while no request is taken from it. They are read for the client to be heard: a ping has twelve.
pub(super) const MOST_AHEAD: usize = 4 * READ_CHUNK;

impl Connection {
    /// Reads what the socket has, which is a sign of life; false when the client has closed it.
    pub(super) fn fill(&mut self, stream: &mut Socket) -> bool {
        // All of a long request at once: a buffer that grows with it would be kept with up to as much again, in the tree for as long as the data.
        let missing =
            if self.is_paused() { 0 } else { frame::missing(&self.input, self.context.config.jute_maxbuffer) };
        buffers::borrow(&mut self.input);
        self.input.reserve(missing.max(READ_CHUNK));
        self.allocated = self.allocated.max(self.input.capacity());
        match stream.try_read_buf(&mut self.input) {
            Ok(0) => self.has_ended = true,
            Ok(_) => self.hear(),
            Err(error) => self.has_ended = error.kind() != ErrorKind::WouldBlock,
        }
        if self.input.is_empty() {
            // Nothing has come after all, and an idle connection keeps no buffer.
            self.allocated = 0;
            buffers::give_back(&mut self.input);
        }
        !self.has_ended
    }

    /// Whether it is worth reading on although no request can be taken: more than that is left in the socket.
    pub(super) fn listens(&self) -> bool {
        !self.has_ended && self.input.len() < MOST_AHEAD
    }

    pub(super) fn hear(&self) {
        self.context.registry.heard(&self.handle, self.context.clock.monotonic_ms());
    }

    /// Writes everything out. Meanwhile nothing more is made for the client, and what it sends is only heard. One that says or takes
    /// nothing for its session's timeout loses the session, and with it the connection.
    pub(super) async fn write_out(&mut self, stream: &mut Socket) -> Result<(), Ended> {
        let mut waited = false;
        while !self.out.is_empty() || stream.has_unsent() {
            let written =
                if self.out.is_empty() { stream.try_flush().map(|()| 0) } else { stream.try_write(&self.out) };
            match written {
                Ok(0) if !self.out.is_empty() => return Err(Ended::ByClient),
                Ok(written) => {
                    self.out.advance(written);
                    if waited {
                        self.hear();
                    }
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => return Err(Ended::ByClient),
            }
            waited = true;
            self.handle.writing.store(true, Ordering::Relaxed);
            tokio::select! {
                biased;
                ready = stream.writable() => if ready.is_err() {
                    return Err(Ended::ByClient);
                },
                () = self.handle.closed() => return Err(Ended::ByServer),
                // Who has sent its last may still take what it asked for.
                ready = stream.readable(), if self.listens() => if ready.is_err() || !self.fill(stream) {
                    self.has_ended = true;
                },
            }
        }
        if waited {
            self.handle.writing.store(false, Ordering::Relaxed);
        }
        buffers::give_back(&mut self.out);
        Ok(())
    }
}
