//! Reads jute values from a stream of any length, with a running checksum and the offset for errors. It holds one value at
//! a time, and allocates no more than the limit for it, whatever the bytes claim.

use std::borrow::Cow;
use std::io::{self, BufRead, Read};

use bytes::Buf;
use simd_adler32::Adler32;

use super::checksum;
use crate::wire::{Acl, Id, Perms, StatPersisted, Zxid};

/// A Stat as snapshots hold it.
const STAT_BYTES: usize = 60;

/// Why a stream cannot be read on.
#[derive(Debug)]
pub(super) enum Failure {
    /// The stream itself failed.
    Io(io::Error),
    /// Its bytes are wrong.
    Format {
        /// Where, in bytes from the stream's start.
        offset: u64,
        /// What is wrong.
        what: Cow<'static, str>,
    },
}

/// Where the bytes come from.
pub(super) trait Source {
    /// Fills `bytes` with what comes next.
    fn take(&mut self, bytes: &mut [u8]) -> io::Result<()>;

    /// The checksum of what was taken.
    fn adler(&mut self) -> Adler32;

    /// Whatever follows, up to `limit` bytes, in no checksum.
    fn rest(&mut self, limit: u64) -> io::Result<Vec<u8>>;
}

/// A stream that goes on behind what is read here: no byte more is taken from it.
pub(super) struct Stream<R> {
    reader: R,
    adler: Adler32,
}

/// A file that is read ahead. The checksum of many small values costs most of the time that reading them takes, so it is made of whole buffers.
pub(super) struct Ahead<R> {
    reader: R,
    /// Of what the reader was told of as consumed.
    adler: Adler32,
    /// Bytes that were taken since.
    taken: usize,
}

/// The values of a source.
pub(super) struct Input<S> {
    source: S,
    offset: u64,
    max_length: usize,
}

impl<R: Read> Stream<R> {
    pub(super) fn new(reader: R) -> Self {
        Stream { reader, adler: Adler32::new() }
    }
}

impl<R: Read> Source for Stream<R> {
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

impl<R: BufRead> Ahead<R> {
    pub(super) fn new(reader: R) -> Self {
        Ahead { reader, adler: Adler32::new(), taken: 0 }
    }

    /// What lies in the buffer, which is filled when it is empty; nothing at the end.
    fn buffer(&mut self) -> io::Result<&[u8]> {
        while let Err(error) = self.reader.fill_buf() {
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(error);
            }
        }
        self.reader.fill_buf()
    }

    /// Lets the reader go on behind what was taken.
    fn settle(&mut self) -> io::Result<()> {
        if self.taken > 0 {
            let taken = self.reader.fill_buf()?.get(..self.taken).unwrap_or_default();
            self.adler.write(taken);
            self.reader.consume(std::mem::take(&mut self.taken));
        }
        Ok(())
    }

    /// Takes what lies on both sides of a buffer's end.
    fn take_pieces(&mut self, mut bytes: &mut [u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            self.settle()?;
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

impl<R: BufRead> Source for Ahead<R> {
    fn take(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        let taken = self.taken;
        let Some(found) = self.buffer()?.get(taken..).and_then(|buffer| buffer.get(..bytes.len())) else {
            return self.take_pieces(bytes);
        };
        bytes.copy_from_slice(found);
        self.taken += bytes.len();
        Ok(())
    }

    fn adler(&mut self) -> Adler32 {
        // What was taken is in the buffer: nothing is read, and nothing can fail.
        let _ = self.settle();
        self.adler.clone()
    }

    fn rest(&mut self, limit: u64) -> io::Result<Vec<u8>> {
        self.settle()?;
        read_rest(&mut self.reader, limit)
    }
}

fn read_rest(reader: &mut impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut rest = Vec::new();
    reader.take(limit).read_to_end(&mut rest)?;
    Ok(rest)
}

impl<S: Source> Input<S> {
    /// Reads from `source`. No string or buffer may be longer than `max_length` bytes.
    pub(super) fn new(source: S, max_length: usize) -> Self {
        Input { source, offset: 0, max_length }
    }

    /// Bytes read so far.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    /// The checksum of the bytes read so far.
    pub(super) fn checksum(&mut self) -> i64 {
        checksum::value(&self.source.adler())
    }

    /// The running checksum itself, to go on with over [`Input::rest`].
    pub(super) fn adler(&mut self) -> Adler32 {
        self.source.adler()
    }

    /// A failure at the current offset.
    pub(super) fn failure(&self, what: impl Into<Cow<'static, str>>) -> Failure {
        Failure::at(self.offset, what)
    }

    pub(super) fn int(&mut self) -> Result<i32, Failure> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    pub(super) fn long(&mut self) -> Result<i64, Failure> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    /// Reads a buffer into `out`, replacing what was there. Returns whether it was anything but null.
    pub(super) fn buffer(&mut self, out: &mut Vec<u8>) -> Result<bool, Failure> {
        out.clear();
        let length = self.int()?;
        if length == -1 {
            return Ok(false);
        }
        let Some(length) = usize::try_from(length).ok().filter(|length| *length <= self.max_length) else {
            return Err(
                self.failure(format!("the unreasonable length {length} (the limit is {} bytes)", self.max_length))
            );
        };
        out.resize(length, 0);
        self.fill(out)?;
        Ok(true)
    }

    /// A string that must be there; `scratch` is overwritten.
    pub(super) fn string(&mut self, scratch: &mut Vec<u8>) -> Result<String, Failure> {
        if !self.buffer(scratch)? {
            return Err(self.failure("null where a string is needed"));
        }
        Ok(String::from_utf8_lossy(scratch).into_owned())
    }

    /// How many elements a vector has; null counts as none.
    pub(super) fn count(&mut self) -> Result<i32, Failure> {
        match self.int()? {
            -1 => Ok(0),
            count if count < 0 => Err(self.failure(format!("the count {count}"))),
            count => Ok(count),
        }
    }

    pub(super) fn acl(&mut self) -> Result<Vec<Acl>, Failure> {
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

    pub(super) fn stat(&mut self) -> Result<StatPersisted, Failure> {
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

    /// Whatever follows, up to `limit` bytes.
    pub(super) fn rest(&mut self, limit: u64) -> Result<Vec<u8>, Failure> {
        self.source.rest(limit).map_err(|error| self.failed(error))
    }

    /// A stream that ends, or that a decompressor cannot make sense of, is damaged; anything else is the disk's fault.
    fn failed(&self, error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => self.failure("it ends too early"),
            io::ErrorKind::InvalidData => self.failure(format!("it cannot be uncompressed: {error}")),
            _ => Failure::Io(error),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Failure> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), Failure> {
        if let Err(error) = self.source.take(bytes) {
            return Err(self.failed(error));
        }
        self.offset += bytes.len() as u64;
        Ok(())
    }
}

impl Failure {
    /// Wrong bytes at an offset.
    pub(super) fn at(offset: u64, what: impl Into<Cow<'static, str>>) -> Self {
        Failure::Format { offset, what: what.into() }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Failure::Io(error)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use std::io::BufReader;

    use super::*;

    fn read(input: &mut Input<impl Source>) -> (i32, bool, Vec<u8>, i64, i64, Vec<u8>) {
        let mut data = Vec::new();
        let (number, has_data) = (input.int().unwrap(), input.buffer(&mut data).unwrap());
        let (after, checksum) = (input.long().unwrap(), input.checksum());
        (number, has_data, data, after, checksum, input.source.rest(100).unwrap())
    }

    /// A signal may come while the file is read, where its system lets it.
    #[test]
    fn a_read_that_is_interrupted_is_done_again() {
        struct Interrupted(bool);
        impl Read for Interrupted {
            fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
                self.0 = !self.0;
                if self.0 {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                bytes[..3].copy_from_slice(&[0, 0, 7]);
                Ok(3)
            }
        }
        let mut input = Input::new(Ahead::new(BufReader::with_capacity(3, Interrupted(false))), 100);
        assert_eq!((input.int().unwrap(), input.int().unwrap()), (0x0000_0700, 0x0007_0000));
    }

    /// Whatever lies across the ends of the buffer, and however often one is filled.
    #[test]
    fn a_file_that_is_read_ahead_gives_what_a_stream_gives() {
        let mut bytes = 7_i32.to_be_bytes().to_vec();
        bytes.extend(20_i32.to_be_bytes());
        bytes.extend(1..=20);
        bytes.extend((-2_i64).to_be_bytes());
        bytes.extend(b"the rest");
        let expected = read(&mut Input::new(Stream::new(&bytes[..]), 100));
        assert_eq!((expected.0, expected.2.len(), expected.3, &expected.5[..]), (7, 20, -2, &b"the rest"[..]));
        for capacity in 1..=bytes.len() {
            let mut input = Input::new(Ahead::new(BufReader::with_capacity(capacity, &bytes[..])), 100);
            assert_eq!(read(&mut input), expected, "with {capacity} bytes at once");
            assert!(matches!(input.int(), Err(Failure::Format { what, .. }) if what == "it ends too early"));
        }
    }
}
