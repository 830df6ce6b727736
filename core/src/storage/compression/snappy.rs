//! The stream format of the snappy-java library: a header, followed by blocks that are each prefixed with their
//! compressed length. The input is untrusted, so block sizes are limited.

use std::io::{self, Read, Write};

use snap::raw::{Decoder, Encoder, decompress_len, max_compress_len};

/// Magic bytes at the start of a stream. Two version numbers follow.
pub(crate) const MAGIC: [u8; 8] = *b"\x82SNAPPY\0";
const VERSIONS: [u8; 8] = [0, 0, 0, 1, 0, 0, 0, 1];
/// Uncompressed block size in bytes. This is the default of snappy-java.
const BLOCK_BYTES: usize = 32 << 10;
/// Maximum uncompressed block size accepted when reading. The block size of snappy-java is configurable.
const MAX_BLOCK_BYTES: usize = 16 << 20;

/// Decompresses a snappy-java stream.
pub(crate) struct SnappyReader<R> {
    reader: R,
    started: bool,
    compressed: Vec<u8>,
    block: Vec<u8>,
    /// Number of bytes of `block` already returned to the caller.
    position: usize,
}

impl<R: Read> SnappyReader<R> {
    pub(crate) fn new(reader: R) -> Self {
        SnappyReader { reader, started: false, compressed: Vec::new(), block: Vec::new(), position: 0 }
    }

    fn start(&mut self) -> io::Result<()> {
        let mut header = [0; 16];
        self.reader.read_exact(&mut header)?;
        // The second version number is the minimum reader version for this stream.
        if header[..8] != MAGIC || header[12..] != VERSIONS[4..] {
            return Err(invalid("invalid snappy header or unsupported version"));
        }
        self.started = true;
        Ok(())
    }

    /// Reads and decompresses the next block. Returns false at the end of the stream, which is valid only between
    /// blocks.
    fn next_block(&mut self) -> io::Result<bool> {
        let mut length = [0; 4];
        match self.reader.read(&mut length[..1])? {
            0 => return Ok(false),
            _ => self.reader.read_exact(&mut length[1..])?,
        }
        let length = u32::from_be_bytes(length) as usize;
        if length > max_compress_len(MAX_BLOCK_BYTES) {
            return Err(invalid(format!("compressed block length {length} exceeds the limit")));
        }
        self.compressed.resize(length, 0);
        self.reader.read_exact(&mut self.compressed)?;
        let plain = decompress_len(&self.compressed).map_err(invalid)?;
        if plain > MAX_BLOCK_BYTES {
            return Err(invalid(format!("uncompressed block length {plain} exceeds the limit")));
        }
        self.block.resize(plain, 0);
        Decoder::new().decompress(&self.compressed, &mut self.block).map_err(invalid)?;
        self.position = 0;
        Ok(true)
    }
}

impl<R: Read> Read for SnappyReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.started {
            self.start()?;
        }
        while self.position == self.block.len() {
            if !self.next_block()? {
                return Ok(0);
            }
        }
        let rest = self.block.get(self.position..).unwrap_or_default();
        let length = rest.len().min(buffer.len());
        let (Some(from), Some(to)) = (rest.get(..length), buffer.get_mut(..length)) else { return Ok(0) };
        to.copy_from_slice(from);
        self.position += length;
        Ok(length)
    }
}

/// Compresses data into a snappy-java stream.
pub(crate) struct SnappyWriter<W> {
    out: W,
    started: bool,
    block: Vec<u8>,
}

impl<W: Write> SnappyWriter<W> {
    pub(crate) fn new(out: W) -> Self {
        SnappyWriter { out, started: false, block: Vec::with_capacity(BLOCK_BYTES) }
    }

    pub(crate) fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(BLOCK_BYTES - self.block.len()));
            self.block.extend_from_slice(now);
            bytes = later;
            if self.block.len() == BLOCK_BYTES {
                self.flush_block()?;
            }
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> io::Result<W> {
        self.flush_block()?;
        Ok(self.out)
    }

    fn flush_block(&mut self) -> io::Result<()> {
        if !self.started {
            self.out.write_all(&MAGIC)?;
            self.out.write_all(&VERSIONS)?;
            self.started = true;
        }
        if self.block.is_empty() {
            return Ok(());
        }
        let compressed = Encoder::new().compress_vec(&self.block).map_err(io::Error::other)?;
        self.out.write_all(&(compressed.len() as u32).to_be_bytes())?;
        self.out.write_all(&compressed)?;
        self.block.clear();
        Ok(())
    }
}

fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    fn compressed(bytes: &[u8]) -> Vec<u8> {
        let mut writer = SnappyWriter::new(Vec::new());
        for piece in bytes.chunks(1000) {
            writer.write_all(piece).unwrap();
        }
        writer.finish().unwrap()
    }

    fn read(stream: &[u8]) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        SnappyReader::new(stream).read_to_end(&mut bytes).map(|_| bytes)
    }

    #[test]
    fn streams_round_trip_across_block_boundaries() {
        for length in [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 3 * BLOCK_BYTES] {
            let bytes: Vec<u8> = (0..length).map(|at| (at * at / 7) as u8).collect();
            assert_eq!(read(&compressed(&bytes)).unwrap(), bytes, "{length}");
        }
        assert_eq!(compressed(b"")[..], *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01");
    }

    #[test]
    fn truncated_or_oversized_stream_is_rejected() {
        let stream = compressed(&[7; 5000]);
        for cut in (0..stream.len()).filter(|cut| *cut != 16) {
            assert_eq!(read(&stream[..cut]).unwrap_err().kind(), io::ErrorKind::UnexpectedEof, "{cut}");
        }
        let mut long = stream.clone();
        long[16] = 0x7f;
        assert_eq!(read(&long).unwrap_err().kind(), io::ErrorKind::InvalidData);
        // A block declares its own uncompressed size, here 4 GiB.
        let bomb = [&stream[..16], &[0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, 0x0f]].concat();
        assert_eq!(read(&bomb).unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(read(b"not a snappy stream at all").unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
