//! Encodes many small values into a shared allocation.

use bytes::{Bytes, BytesMut};

/// Encodes consecutive values into shared chunks of memory, to avoid one allocation per value.
///
/// Each value is returned as its own `Bytes`. A chunk is freed only when all values in it have been dropped, so values
/// that are packed together should have similar lifetimes.
#[derive(Debug)]
pub struct ChunkedJuteEncoder {
    buffer: BytesMut,
    /// Size of each shared allocation in bytes.
    chunk: usize,
}

impl ChunkedJuteEncoder {
    /// Creates an encoder that allocates `chunk` bytes at a time.
    pub fn new(chunk: usize) -> Self {
        ChunkedJuteEncoder { buffer: BytesMut::new(), chunk }
    }

    /// Calls `write` and returns the bytes that it appended.
    ///
    /// `length` is the estimated size in bytes. A value estimated at more than a quarter of a chunk gets its own
    /// allocation.
    pub fn pack(&mut self, length: usize, write: impl FnOnce(&mut BytesMut)) -> Bytes {
        if length > self.chunk / 4 {
            let mut out = BytesMut::with_capacity(length);
            write(&mut out);
            // `length` is only an estimate. Copy the value if it would otherwise retain much unused capacity.
            let slack = out.capacity() - out.len();
            return if slack > out.len() / 8 { Bytes::copy_from_slice(&out) } else { out.freeze() };
        }
        if self.buffer.capacity() < length {
            self.buffer = BytesMut::with_capacity(self.chunk);
        }
        write(&mut self.buffer);
        self.buffer.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_in_one_chunk_do_not_overlap() {
        let mut packer = ChunkedJuteEncoder::new(64);
        let packed: Vec<Bytes> =
            (0..100_u8).map(|value| packer.pack(10, |out| out.extend_from_slice(&[value; 10]))).collect();
        assert!(packed.iter().zip(0..).all(|(bytes, value)| bytes[..] == [value; 10]));
        // First a value that exceeds its estimate, then one large enough to get its own allocation.
        assert_eq!(packer.pack(1, |out| out.extend_from_slice(&[1; 200])).len(), 200);
        assert_eq!(packer.pack(200, |out| out.extend_from_slice(&[2; 200])), [2; 200][..]);
    }

    /// Regression test: a multi with many small operations retained three times its encoded size for as long as it
    /// stayed in the in-memory log.
    #[test]
    fn overestimated_value_does_not_retain_spare_capacity() {
        for length in [100, 1000, 3000] {
            let packed = ChunkedJuteEncoder::new(64).pack(length, |out| out.extend_from_slice(&[7; 1000]));
            let kept = packed.try_into_mut().expect("the buffer should not be shared").capacity();
            assert!(kept <= 1000 + 1000 / 8, "{length}: {kept}");
        }
    }
}
