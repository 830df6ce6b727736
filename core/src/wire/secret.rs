//! A wrapper that keeps credentials out of logs.

use std::fmt;
use std::ops::Deref;

use bytes::{Bytes, BytesMut};

use super::jute::{Decode, DecodeError, Encode, JuteBufMutExt, JuteReader};

/// A password, token or other credential. Its `Debug` output reveals neither the bytes nor their length.
///
/// ```
/// use menagerie_core::wire::Secret;
/// let secret = Secret::from("bob:secret");
/// assert_eq!(format!("{secret:?}"), "Secret(..)");
/// assert_eq!(*secret, b"bob:secret"[..]);
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Secret(Bytes);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl<T: Into<Bytes>> From<T> for Secret {
    fn from(bytes: T) -> Self {
        Secret(bytes.into())
    }
}

impl Deref for Secret {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl Encode for Option<Secret> {
    fn encode(&self, out: &mut BytesMut) {
        out.put_buffer(self.as_deref());
    }
}

impl Decode for Option<Secret> {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        Ok(reader.buffer()?.map(Secret))
    }
}
