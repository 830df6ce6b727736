//! Snapshot compression (`snapshot.compression.method`). The whole file is compressed, including its checksums, and the
//! file name's suffix identifies the format.

pub(crate) mod snappy;

use std::io::{self, BufReader, Read, Write};

use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use snappy::{SnappyReader, SnappyWriter};

/// A compression format for snapshot files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotCompression {
    /// The gzip format, in files named `snapshot.<zxid>.gz`.
    Gzip,
    /// The stream format of the snappy-java library, in files named `snapshot.<zxid>.snappy`. This is not the standard
    /// Snappy framing format.
    Snappy,
}

impl SnapshotCompression {
    /// Returns the file name suffix, which is also the value of `snapshot.compression.method`.
    pub const fn suffix(self) -> &'static str {
        match self {
            SnapshotCompression::Gzip => "gz",
            SnapshotCompression::Snappy => "snappy",
        }
    }

    /// Returns the format with the given file name suffix, if there is one.
    pub fn from_suffix(suffix: &str) -> Option<Self> {
        [SnapshotCompression::Gzip, SnapshotCompression::Snappy].into_iter().find(|format| format.suffix() == suffix)
    }

    /// Returns the magic bytes at the start of a file in this format.
    pub(super) const fn magic(self) -> &'static [u8] {
        match self {
            SnapshotCompression::Gzip => &[0x1f, 0x8b],
            SnapshotCompression::Snappy => &snappy::MAGIC,
        }
    }

    /// Wraps `reader` in a decompressor. It reports invalid data as [`io::ErrorKind::InvalidData`] and a truncated
    /// stream as [`io::ErrorKind::UnexpectedEof`].
    pub(super) fn decoder(self, reader: BufReader<Box<dyn Read + Send>>) -> Box<dyn Read + Send> {
        match self {
            SnapshotCompression::Gzip => Box::new(GzipReader(MultiGzDecoder::new(reader))),
            SnapshotCompression::Snappy => Box::new(SnappyReader::new(reader)),
        }
    }
}

/// A writer with optional compression.
pub(super) enum CompressingWriter<W: Write> {
    Plain(W),
    Gzip(GzEncoder<W>),
    Snappy(SnappyWriter<W>),
}

impl<W: Write> CompressingWriter<W> {
    pub(super) fn new(format: Option<SnapshotCompression>, out: W) -> Self {
        match format {
            None => CompressingWriter::Plain(out),
            Some(SnapshotCompression::Gzip) => {
                CompressingWriter::Gzip(GzEncoder::new(out, flate2::Compression::default()))
            }
            Some(SnapshotCompression::Snappy) => CompressingWriter::Snappy(SnappyWriter::new(out)),
        }
    }

    pub(super) fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            CompressingWriter::Plain(out) => out.write_all(bytes),
            CompressingWriter::Gzip(out) => out.write_all(bytes),
            CompressingWriter::Snappy(out) => out.write_all(bytes),
        }
    }

    /// Finishes the compressed stream and returns the underlying writer.
    pub(super) fn finish(self) -> io::Result<W> {
        match self {
            CompressingWriter::Plain(out) => Ok(out),
            CompressingWriter::Gzip(out) => out.finish(),
            CompressingWriter::Snappy(out) => out.finish(),
        }
    }
}

/// A gzip decoder that reports corrupt data as `InvalidData`, where `flate2` uses `InvalidInput`.
struct GzipReader<R>(MultiGzDecoder<R>);

impl<R: io::BufRead> Read for GzipReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput => io::Error::new(io::ErrorKind::InvalidData, error),
            _ => error,
        })
    }
}
