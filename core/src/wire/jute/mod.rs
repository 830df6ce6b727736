//! Jute, the serialization format of the ZooKeeper protocol.
//!
//! Jute has big-endian integers, length-prefixed strings and buffers, and count-prefixed vectors. A record is encoded
//! as its fields in order, without tags, padding or a length. Decoding allocates in proportion to the size of the
//! input, so a forged length prefix cannot cause a large allocation.

mod error;
mod pack;
mod reader;
mod writer;

pub use error::DecodeError;
pub use pack::ChunkedJuteEncoder;
pub use reader::JuteReader;
pub use writer::JuteBufMutExt;

use bytes::{Bytes, BytesMut};

/// Default value of `jute.maxbuffer`, the maximum size of a client frame in bytes (1 MiB - 1).
pub const DEFAULT_MAX_BUFFER: usize = 0xf_ffff;

/// A type that can be encoded as Jute.
pub trait Encode {
    /// Appends the value's encoding to `out`.
    fn encode(&self, out: &mut BytesMut);

    /// Encodes the value into a new buffer.
    fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }
}

impl<T: Encode> Encode for &T {
    fn encode(&self, out: &mut BytesMut) {
        (**self).encode(out);
    }
}

/// A type that can be decoded from Jute.
pub trait Decode: Sized {
    /// Decodes one value and advances `reader` past it.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if the input ends early, or if a length or value is out of range.
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError>;

    /// Decodes one value from the start of `bytes`. Like ZooKeeper, ignores trailing bytes.
    ///
    /// # Errors
    /// Same as [`Decode::decode`].
    fn from_bytes(bytes: &Bytes) -> Result<Self, DecodeError> {
        Self::decode(&mut JuteReader::new(bytes))
    }
}

impl Encode for bool {
    fn encode(&self, out: &mut BytesMut) {
        out.put_bool(*self);
    }
}

impl Decode for bool {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        reader.bool()
    }
}

impl Encode for i32 {
    fn encode(&self, out: &mut BytesMut) {
        out.put_int(*self);
    }
}

impl Decode for i32 {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        reader.int()
    }
}

impl Encode for i64 {
    fn encode(&self, out: &mut BytesMut) {
        out.put_long(*self);
    }
}

impl Decode for i64 {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        reader.long()
    }
}

impl Encode for String {
    fn encode(&self, out: &mut BytesMut) {
        out.put_str(self);
    }
}

/// Decodes a required string; null is an error. Use `Option<String>` for a nullable field.
impl Decode for String {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        reader.string()
    }
}

impl Encode for Option<String> {
    fn encode(&self, out: &mut BytesMut) {
        out.put_opt_str(self.as_deref());
    }
}

impl Decode for Option<String> {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        Ok(reader.str()?.map(std::borrow::Cow::into_owned))
    }
}

impl Encode for Option<Bytes> {
    fn encode(&self, out: &mut BytesMut) {
        out.put_buffer(self.as_deref());
    }
}

impl Decode for Option<Bytes> {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        reader.buffer()
    }
}

impl<T: Encode> Encode for Vec<T> {
    fn encode(&self, out: &mut BytesMut) {
        out.put_vector(self);
    }
}

/// Decodes a null vector as an empty one. The client protocol does not distinguish the two.
impl<T: Decode> Decode for Vec<T> {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        reader.vector(T::decode)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;

    use super::*;

    #[test]
    fn null_and_empty_buffers_are_different_values() {
        let null: Option<Bytes> = None;
        let empty = Some(Bytes::new());
        assert_eq!(null.to_bytes().as_ref(), [0xff; 4]);
        assert_eq!(empty.to_bytes().as_ref(), [0; 4]);
        assert_eq!(Option::<Bytes>::from_bytes(&null.to_bytes()).unwrap(), null);
        assert_eq!(Option::<Bytes>::from_bytes(&empty.to_bytes()).unwrap(), empty);
    }

    #[test]
    fn huge_length_is_rejected_before_allocating() {
        let bytes = Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff, 1]);
        assert_matches!(Option::<Bytes>::from_bytes(&bytes), Err(DecodeError::Truncated { .. }));
        assert_matches!(Vec::<i64>::from_bytes(&bytes), Err(DecodeError::Truncated { .. }));
        let negative = Bytes::from_static(&[0xff, 0xff, 0xff, 0xfe]);
        assert_matches!(Option::<Bytes>::from_bytes(&negative), Err(DecodeError::NegativeLength { length: -2, .. }));
    }

    #[test]
    fn invalid_utf8_is_replaced_like_in_zookeeper() {
        let bytes = Bytes::from_static(&[0, 0, 0, 2, b'/', 0xff]);
        assert_eq!(String::from_bytes(&bytes).unwrap(), "/\u{fffd}");
    }

    #[test]
    fn any_non_zero_byte_is_true() {
        assert!(bool::from_bytes(&Bytes::from_static(&[7])).unwrap());
    }

    proptest::proptest! {
        #[test]
        fn values_round_trip(text in ".{0,40}", data in proptest::option::of(proptest::collection::vec(0u8.., 0..64)), longs in proptest::collection::vec(proptest::num::i64::ANY, 0..20)) {
            let data = data.map(Bytes::from);
            let mut out = BytesMut::new();
            text.encode(&mut out);
            data.encode(&mut out);
            longs.encode(&mut out);
            let bytes = out.freeze();
            let mut reader = JuteReader::new(&bytes);
            proptest::prop_assert_eq!(String::decode(&mut reader).unwrap(), text);
            proptest::prop_assert_eq!(Option::<Bytes>::decode(&mut reader).unwrap(), data);
            proptest::prop_assert_eq!(Vec::<i64>::decode(&mut reader).unwrap(), longs);
            proptest::prop_assert_eq!(reader.remaining(), 0);
        }

        #[test]
        fn arbitrary_input_does_not_panic(bytes in proptest::collection::vec(0u8.., 0..64)) {
            let bytes = Bytes::from(bytes);
            let _ = Vec::<String>::from_bytes(&bytes);
            let _ = Vec::<Option<Bytes>>::from_bytes(&bytes);
        }
    }
}
