//! The byte layout of a znode's body: the CRC-32 of path and data, the name's length, the name, and the data.

/// Size of the CRC, in bytes.
const CRC_BYTES: usize = 4;
/// A name length byte that means the real length follows in four more bytes.
const LONG_NAME_MARKER: u8 = u8::MAX;

/// The parts of a znode's body. When read from a cell, `data` includes trailing padding; the node stores the real
/// length.
#[derive(Debug, Clone, Copy)]
pub(super) struct ZnodeNameAndData<'a> {
    /// The CRC-32 of path and data, which is the first part of the node's digest. Caching it makes the digest cheap to
    /// update when only the stat changes, as a parent's does for each child.
    pub(super) crc: u32,
    pub(super) name: &'a [u8],
    pub(super) data: &'a [u8],
}

impl<'a> ZnodeNameAndData<'a> {
    /// Parses the bytes written by [`ZnodeNameAndData::write`].
    pub(super) fn read(bytes: &'a [u8]) -> Self {
        let [a, b, c, d, length, rest @ ..] = bytes else { return ZnodeNameAndData { crc: 0, name: &[], data: &[] } };
        let (length, rest) = match (*length, rest) {
            (LONG_NAME_MARKER, [a, b, c, d, rest @ ..]) => (u32::from_le_bytes([*a, *b, *c, *d]) as usize, rest),
            (length, rest) => (usize::from(length), rest),
        };
        let (name, data) = rest.split_at_checked(length).unwrap_or_default();
        ZnodeNameAndData { crc: u32::from_le_bytes([*a, *b, *c, *d]), name, data }
    }

    /// Returns the encoded size, in bytes.
    pub(super) fn encoded_len(&self) -> usize {
        CRC_BYTES + 1 + if is_long(self.name) { 4 } else { 0 } + self.name.len() + self.data.len()
    }

    /// Writes the body to the start of `out`, which must hold at least [`ZnodeNameAndData::encoded_len`] bytes.
    pub(super) fn write(&self, out: &mut [u8]) {
        let mut at = 0;
        let mut put = |bytes: &[u8]| {
            out[at..at + bytes.len()].copy_from_slice(bytes);
            at += bytes.len();
        };
        put(&self.crc.to_le_bytes());
        if is_long(self.name) {
            put(&[LONG_NAME_MARKER]);
            put(&(self.name.len() as u32).to_le_bytes());
        } else {
            put(&[self.name.len() as u8]);
        }
        put(self.name);
        put(self.data);
    }
}

fn is_long(name: &[u8]) -> bool {
    name.len() >= usize::from(LONG_NAME_MARKER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_round_trip_for_any_name_length() {
        for name in [0, 1, 254, 255, 256, 70_000].map(|length| vec![b'n'; length]) {
            for data in [&b""[..], b"data"] {
                let body = ZnodeNameAndData { crc: 0x1234_5678, name: &name, data };
                let mut bytes = vec![0; body.encoded_len()];
                body.write(&mut bytes);
                let read = ZnodeNameAndData::read(&bytes);
                assert_eq!((read.crc, read.name, read.data), (body.crc, &name[..], data));
            }
        }
    }
}
