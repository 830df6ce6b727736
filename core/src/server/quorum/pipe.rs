//! Bounded byte pipes between a blocking thread and an async task.

use std::io::{self, Read, Write};

use bytes::{Buf, Bytes, BytesMut};
use tokio::sync::mpsc;

/// Bytes that the writer buffers before sending a chunk.
const CHUNK_BYTES: usize = 64 * 1024;
/// Maximum number of chunks in flight.
const MAX_CHUNKS: usize = 4;

/// Creates a pipe from a blocking thread to a task.
pub(super) fn to_task() -> (PipeWriter, mpsc::Receiver<Bytes>) {
    let (sender, receiver) = mpsc::channel(MAX_CHUNKS);
    (PipeWriter { sender, buffer: BytesMut::new() }, receiver)
}

/// Creates a pipe from a task to a blocking thread.
pub(super) fn to_thread() -> (mpsc::Sender<Bytes>, PipeReader) {
    let (sender, receiver) = mpsc::channel(MAX_CHUNKS);
    (sender, PipeReader { receiver, current: Bytes::new() })
}

/// The blocking write end of a pipe. Unflushed data is lost on drop.
pub(super) struct PipeWriter {
    sender: mpsc::Sender<Bytes>,
    buffer: BytesMut,
}

impl Write for PipeWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(CHUNK_BYTES);
        self.buffer.extend_from_slice(&bytes[..taken]);
        if self.buffer.len() >= CHUNK_BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let gone = |_| io::Error::new(io::ErrorKind::BrokenPipe, "the connection was closed while sending a snapshot");
        self.sender.blocking_send(self.buffer.split().freeze()).map_err(gone)
    }
}

/// The blocking read end of a pipe. Reports EOF once the task has dropped the sender.
pub(super) struct PipeReader {
    receiver: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl PipeReader {
    /// Returns the bytes that were sent into the pipe but not read.
    pub(super) fn into_rest(mut self) -> BytesMut {
        let mut rest = BytesMut::from(&self.current[..]);
        while let Ok(chunk) = self.receiver.try_recv() {
            rest.extend_from_slice(&chunk);
        }
        rest
    }
}

impl Read for PipeReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.receiver.blocking_recv() {
                Some(chunk) => self.current = chunk,
                None => return Ok(0),
            }
        }
        let taken = into.len().min(self.current.len());
        into[..taken].copy_from_slice(&self.current[..taken]);
        self.current.advance(taken);
        Ok(taken)
    }
}
