//! Apache Curator's framing of queue items: a version, one or more length-prefixed payloads, and an end marker.

use bytes::{Buf, BufMut, Bytes, BytesMut};

const VERSION: i32 = 0x0001_0001;
const PAYLOAD: u8 = 0x01;
const END: u8 = 0x02;

pub(super) fn frame(payload: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(payload.len() + 10);
    bytes.put_i32(VERSION);
    bytes.put_u8(PAYLOAD);
    bytes.put_u32(payload.len() as u32);
    bytes.put_slice(payload);
    bytes.put_u8(END);
    bytes.freeze()
}

/// Returns the payloads of an item, or a description of the framing error.
pub(super) fn unframe(mut data: Bytes) -> Result<Vec<Bytes>, &'static str> {
    const TRUNCATED: &str = "the item is truncated";
    if data.try_get_i32() != Ok(VERSION) {
        return Err("the item does not start with Curator's format version");
    }
    let mut payloads = Vec::new();
    loop {
        match data.try_get_u8() {
            Ok(END) => return Ok(payloads),
            Ok(PAYLOAD) => {
                let length = data.try_get_u32().map_err(|_| TRUNCATED)? as usize;
                if length > data.len() {
                    return Err(TRUNCATED);
                }
                payloads.push(data.split_to(length));
            }
            Ok(_) => return Err("the item has an unknown opcode"),
            Err(_) => return Err(TRUNCATED),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn framing_matches_curator() {
        let bytes = frame(b"ab");
        assert_eq!(&bytes[..], [0, 1, 0, 1, 1, 0, 0, 0, 2, b'a', b'b', 2]);
        assert_eq!(unframe(bytes).unwrap(), [&b"ab"[..]]);
        let several = Bytes::from_static(&[0, 1, 0, 1, 1, 0, 0, 0, 1, b'a', 1, 0, 0, 0, 0, 1, 0, 0, 0, 1, b'c', 2]);
        assert_eq!(unframe(several).unwrap(), [&b"a"[..], b"", b"c"]);
        assert_eq!(unframe(Bytes::from_static(&[0, 1, 0, 1, 2])).unwrap(), Vec::<Bytes>::new());
    }

    #[test]
    fn truncated_or_malformed_item_is_rejected() {
        let whole = frame(b"abc");
        for length in 0..whole.len() {
            assert!(unframe(whole.slice(..length)).is_err(), "{length}");
        }
        let huge = Bytes::from_static(&[0, 1, 0, 1, 1, 0xff, 0xff, 0xff, 0xff, 2]);
        assert!(unframe(huge).is_err());
        assert!(unframe(Bytes::from_static(&[0, 1, 0, 1, 7])).is_err());
    }
}
