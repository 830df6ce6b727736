//! Decodes Jute values from a stream of any length, tracking a running checksum and the byte offset for error messages.
//! Holds one value at a time, and checks each length prefix against a limit before allocating.

use std::borrow::Cow;
use std::io::{self, BufRead, Read};

use bytes::Buf;
use simd_adler32::Adler32;

use super::checksum;
use super::error::unreasonable_length;
use crate::wire::{Acl, Id, Perms, StatPersisted, Zxid};

/// Encoded size of a `StatPersisted` in bytes.
const STAT_BYTES: usize = 60;

/// An error from decoding a stream, without the name of the file.
#[derive(Debug)]
pub(super) enum JuteStreamDecodeError {
    /// Reading from the stream failed.
    Io(io::Error),
    /// The stream contains invalid data.
    Format {
        /// Byte offset from the start of the stream.
        offset: u64,
        /// Description of the invalid data.
        reason: Cow<'static, str>,
    },
}

/// A byte source that keeps a running checksum of the bytes read.
pub(super) trait ChecksumRead {
    /// Fills `bytes` with the next bytes of the source.
    fn take(&mut self, bytes: &mut [u8]) -> io::Result<()>;

    /// Returns the checksum of all bytes read so far.
    fn adler(&mut self) -> Adler32;

    /// Reads up to `limit` remaining bytes without adding them to the checksum.
    fn rest(&mut self, limit: u64) -> io::Result<Vec<u8>>;
}

/// A source that never reads ahead. Used when other data follows the snapshot on the same stream.
pub(super) struct UnbufferedChecksumReader<R> {
    reader: R,
    adler: Adler32,
}

/// A buffered source for files. Checksumming each small value separately would dominate the read time, so the checksum
/// is updated once per buffer.
pub(super) struct BufferedChecksumReader<R> {
    reader: R,
    /// Checksum of the bytes already passed to `BufRead::consume`.
    adler: Adler32,
    /// Number of bytes read from the current buffer that are not yet consumed or checksummed.
    taken: usize,
}

/// Decodes Jute values from a `ChecksumRead` and tracks the byte offset.
pub(super) struct JuteStreamDecoder<S> {
    source: S,
    offset: u64,
    max_length: usize,
}

impl<R: Read> UnbufferedChecksumReader<R> {
    pub(super) fn new(reader: R) -> Self {
        UnbufferedChecksumReader { reader, adler: Adler32::new() }
    }
}

impl<R: Read> ChecksumRead for UnbufferedChecksumReader<R> {
    fn take(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        self.reader.read_exact(bytes)?;
        self.adler.write(bytes);
        Ok(())
    }

    fn adler(&mut self) -> Adler32 {
        self.adler.clone()
    }

    fn rest(&mut self, limit: u64) -> io::Result<Vec<u8>> {
        read_rest(&mut self.reader, limit)
    }
}

impl<R: BufRead> BufferedChecksumReader<R> {
    pub(super) fn new(reader: R) -> Self {
        BufferedChecksumReader { reader, adler: Adler32::new(), taken: 0 }
    }

    /// Returns the reader's buffer, refilling it if it is empty. An empty result means end of file.
    fn buffer(&mut self) -> io::Result<&[u8]> {
        while let Err(error) = self.reader.fill_buf() {
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(error);
            }
        }
        self.reader.fill_buf()
    }

    /// Adds the bytes read from the current buffer to the checksum, and consumes them.
    fn consume_pending(&mut self) -> io::Result<()> {
        if self.taken > 0 {
            let taken = self.reader.fill_buf()?.get(..self.taken).unwrap_or_default();
            self.adler.write(taken);
            self.reader.consume(std::mem::take(&mut self.taken));
        }
        Ok(())
    }

    /// Reads a value that extends beyond the end of the current buffer.
    fn read_across_buffers(&mut self, mut bytes: &mut [u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            self.consume_pending()?;
            let buffer = self.buffer()?;
            if buffer.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let count = buffer.len().min(bytes.len());
            let (now, later) = bytes.split_at_mut(count);
            now.copy_from_slice(&buffer[..count]);
            (bytes, self.taken) = (later, count);
        }
        Ok(())
    }
}

impl<R: BufRead> ChecksumRead for BufferedChecksumReader<R> {
    fn take(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let taken = self.taken;
        let Some(found) = self.buffer()?.get(taken..).and_then(|buffer| buffer.get(..bytes.len())) else {
            return self.read_across_buffers(bytes);
        };
        bytes.copy_from_slice(found);
        self.taken += bytes.len();
        Ok(())
    }

    fn adler(&mut self) -> Adler32 {
        // Cannot fail: the pending bytes are already buffered, so there is no I/O.
        let _ = self.consume_pending();
        self.adler.clone()
    }

    fn rest(&mut self, limit: u64) -> io::Result<Vec<u8>> {
        self.consume_pending()?;
        read_rest(&mut self.reader, limit)
    }
}

fn read_rest(reader: &mut impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut rest = Vec::new();
    reader.take(limit).read_to_end(&mut rest)?;
    Ok(rest)
}

impl<S: ChecksumRead> JuteStreamDecoder<S> {
    /// Creates a decoder that rejects strings and buffers longer than `max_length` bytes.
    pub(super) fn new(source: S, max_length: usize) -> Self {
        JuteStreamDecoder { source, offset: 0, max_length }
    }

    /// Returns the number of bytes read so far.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the checksum of the bytes read so far.
    pub(super) fn checksum(&mut self) -> i64 {
        checksum::value(&self.source.adler())
    }

    /// Returns a copy of the running checksum, so that the caller can extend it over [`JuteStreamDecoder::rest`].
    pub(super) fn adler(&mut self) -> Adler32 {
        self.source.adler()
    }

    /// Creates a format error at the current offset.
    pub(super) fn format_error(&self, reason: impl Into<Cow<'static, str>>) -> JuteStreamDecodeError {
        JuteStreamDecodeError::at(self.offset, reason)
    }

    pub(super) fn int(&mut self) -> Result<i32, JuteStreamDecodeError> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    pub(super) fn long(&mut self) -> Result<i64, JuteStreamDecodeError> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    /// Reads a buffer into `out`, replacing its contents. Returns false if the buffer is null.
    pub(super) fn buffer(&mut self, out: &mut Vec<u8>) -> Result<bool, JuteStreamDecodeError> {
        out.clear();
        let length = self.int()?;
        if length == -1 {
            return Ok(false);
        }
        let Some(length) = usize::try_from(length).ok().filter(|length| *length <= self.max_length) else {
            return Err(self.format_error(unreasonable_length(length, self.max_length)));
        };
        out.resize(length, 0);
        self.fill(out)?;
        Ok(true)
    }

    /// Reads a string that must not be null. Overwrites `scratch`.
    pub(super) fn string(&mut self, scratch: &mut Vec<u8>) -> Result<String, JuteStreamDecodeError> {
        if !self.buffer(scratch)? {
            return Err(self.format_error("a required string is null"));
        }
        Ok(String::from_utf8_lossy(scratch).into_owned())
    }

    /// Reads the element count of a vector. A null vector has a count of 0.
    pub(super) fn count(&mut self) -> Result<i32, JuteStreamDecodeError> {
        match self.int()? {
            -1 => Ok(0),
            count if count < 0 => Err(self.format_error(format!("invalid element count {count}"))),
            count => Ok(count),
        }
    }

    pub(super) fn acl(&mut self) -> Result<Vec<Acl>, JuteStreamDecodeError> {
        let mut scratch = Vec::new();
        let mut acl = Vec::new();
        for _ in 0..self.count()? {
            acl.push(Acl {
                perms: Perms(self.int()?),
                id: Id { scheme: self.string(&mut scratch)?, id: self.string(&mut scratch)? },
            });
        }
        Ok(acl)
    }

    pub(super) fn stat(&mut self) -> Result<StatPersisted, JuteStreamDecodeError> {
        let bytes = self.array::<STAT_BYTES>()?;
        let mut stat = &bytes[..];
        Ok(StatPersisted {
            czxid: Zxid(stat.get_i64()),
            mzxid: Zxid(stat.get_i64()),
            ctime: stat.get_i64(),
            mtime: stat.get_i64(),
            version: stat.get_i32(),
            cversion: stat.get_i32(),
            aversion: stat.get_i32(),
            ephemeral_owner: stat.get_i64(),
            pzxid: Zxid(stat.get_i64()),
        })
    }

    /// Reads up to `limit` remaining bytes.
    pub(super) fn rest(&mut self, limit: u64) -> Result<Vec<u8>, JuteStreamDecodeError> {
        self.source.rest(limit).map_err(|error| self.classify_error(error))
    }

    /// Classifies a read error. An early end of file or a decompression error means corruption; the rest are I/O
    /// failures.
    fn classify_error(&self, error: io::Error) -> JuteStreamDecodeError {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => self.format_error("it ends too early"),
            io::ErrorKind::InvalidData => self.format_error(format!("it cannot be uncompressed: {error}")),
            _ => JuteStreamDecodeError::Io(error),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], JuteStreamDecodeError> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), JuteStreamDecodeError> {
        if let Err(error) = self.source.take(bytes) {
            return Err(self.classify_error(error));
        }
        self.offset += bytes.len() as u64;
        Ok(())
    }
}

impl JuteStreamDecodeError {
    /// Creates a format error at `offset`.
    pub(super) fn at(offset: u64, reason: impl Into<Cow<'static, str>>) -> Self {
        JuteStreamDecodeError::Format { offset, reason: reason.into() }
    }
}

impl From<io::Error> for JuteStreamDecodeError {
    fn from(error: io::Error) -> Self {
        JuteStreamDecodeError::Io(error)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use std::assert_matches;
    use std::io::BufReader;

    use super::*;

    fn read(input: &mut JuteStreamDecoder<impl ChecksumRead>) -> (i32, bool, Vec<u8>, i64, i64, Vec<u8>) {
        let mut data = Vec::new();
        let (number, has_data) = (input.int().unwrap(), input.buffer(&mut data).unwrap());
        let (after, checksum) = (input.long().unwrap(), input.checksum());
        (number, has_data, data, after, checksum, input.source.rest(100).unwrap())
    }

    /// A read that fails with `ErrorKind::Interrupted` is retried. On some file systems a signal can interrupt a read.
    #[test]
    fn interrupted_read_is_retried() {
        struct InterruptingReader(bool);
        impl Read for InterruptingReader {
            fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
                self.0 = !self.0;
                if self.0 {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                bytes[..3].copy_from_slice(&[0, 0, 7]);
                Ok(3)
            }
        }
        let source = BufferedChecksumReader::new(BufReader::with_capacity(3, InterruptingReader(false)));
        let mut input = JuteStreamDecoder::new(source, 100);
        assert_eq!((input.int().unwrap(), input.int().unwrap()), (0x0000_0700, 0x0007_0000));
    }

    /// Tries every buffer size, so that each value crosses a buffer boundary at least once.
    #[test]
    fn buffered_source_matches_unbuffered_source() {
        let mut bytes = 7_i32.to_be_bytes().to_vec();
        bytes.extend(20_i32.to_be_bytes());
        bytes.extend(1..=20);
        bytes.extend((-2_i64).to_be_bytes());
        bytes.extend(b"the rest");
        let expected = read(&mut JuteStreamDecoder::new(UnbufferedChecksumReader::new(&bytes[..]), 100));
        assert_eq!((expected.0, expected.2.len(), expected.3, &expected.5[..]), (7, 20, -2, &b"the rest"[..]));
        for capacity in 1..=bytes.len() {
            let source = BufferedChecksumReader::new(BufReader::with_capacity(capacity, &bytes[..]));
            let mut input = JuteStreamDecoder::new(source, 100);
            assert_eq!(read(&mut input), expected, "with {capacity} bytes at once");
            let end = input.int();
            assert_matches!(end, Err(JuteStreamDecodeError::Format { reason, .. }) if reason == "it ends too early");
        }
    }
}
