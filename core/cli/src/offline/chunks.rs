//! Reads a file in chunks, skipping runs of zeros. Logs are preallocated with zeros, and this keeps even a very large
//! preallocation cheap to scan.

use std::io::{self, Read};
use std::path::Path;

use menagerie_core::storage::Disk;

const CHUNK_BYTES: usize = 256 << 10;

/// A reader that yields only the chunks of a file that contain non-zero bytes.
pub(super) struct ZeroSkippingChunkReader<'a> {
    disk: &'a dyn Disk,
    path: &'a Path,
    input: Box<dyn Read + Send>,
    offset: u64,
    chunk: Vec<u8>,
}

impl<'a> ZeroSkippingChunkReader<'a> {
    /// Opens `path` for reading from byte `offset`.
    pub(super) fn open_at(disk: &'a dyn Disk, path: &'a Path, offset: u64) -> io::Result<Self> {
        Ok(Self { disk, path, input: disk.read_from(path, offset)?, offset, chunk: vec![0; CHUNK_BYTES] })
    }

    /// Returns the file offset and the bytes of the next chunk that is not all zeros, or `None` at the end of the file.
    pub(super) fn next(&mut self) -> io::Result<Option<(u64, &[u8])>> {
        loop {
            let (start, count) = (self.offset, self.input.read(&mut self.chunk)?);
            if count == 0 {
                return Ok(None);
            }
            self.offset += count as u64;
            if self.chunk[..count].iter().any(|byte| *byte != 0) {
                return Ok(Some((start, &self.chunk[..count])));
            }
            let data = self.disk.next_data_offset(self.path, self.offset)?;
            if data > self.offset {
                (self.offset, self.input) = (data, self.disk.read_from(self.path, data)?);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use menagerie_core::storage::MemDisk;

    #[test]
    fn skips_zero_chunks_without_reading_trailing_zeros() {
        let (disk, path) = (MemDisk::new(), Path::new("/log.1"));
        disk.create_dir_all(Path::new("/")).unwrap();
        let mut file = disk.create(path).unwrap();
        for byte in [1, 0, 0, 2] {
            file.write_all(&vec![byte; CHUNK_BYTES]).unwrap();
        }
        file.set_len(1 << 40).unwrap();
        let mut chunks = ZeroSkippingChunkReader::open_at(&disk, path, 0).unwrap();
        let mut found = Vec::new();
        while let Some((offset, chunk)) = chunks.next().unwrap() {
            found.push((offset, chunk.len(), chunk[0]));
        }
        assert_eq!(found, [(0, CHUNK_BYTES, 1), (3 * CHUNK_BYTES as u64, CHUNK_BYTES, 2)]);
        assert!(disk.bytes_read() <= 5 * CHUNK_BYTES as u64);
    }
}
