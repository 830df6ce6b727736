//! The first message on an election connection, which identifies the connecting server and its election addresses.
//! ZooKeeper calls it `InitialMessage`.
//!
//! Callers should send a greeting with a single write, as ZooKeeper does.

use bytes::{Buf, BytesMut};

use crate::wire::HostPort;
use crate::wire::jute::{Encode, JuteBufMutExt};

/// Maximum length in bytes of the address list in a greeting.
pub const MAX_GREETING_ADDRESS_BYTES: usize = 2048;

const SINGLE_ADDRESS_VERSION: i64 = -65536;
const MULTI_ADDRESS_VERSION: i64 = -65535;
/// Size in bytes of the protocol version, the server id and the length of the address list.
const HEADER_BYTES: usize = 20;

/// The first message on an election connection, sent by the connecting server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectionGreeting {
    /// The id of the connecting server (`myid`).
    pub server_id: i64,
    /// The election addresses of the connecting server. Empty for ZooKeeper 3.4, which sends only its id.
    pub addresses: Vec<HostPort>,
    /// Whether the greeting uses the multi-address format, which requires `multiAddress.enabled` and a peer of version
    /// 3.6 or later.
    pub multi_address: bool,
}

/// An invalid election greeting. The connection must be closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ElectionGreetingError {
    /// The first field is neither a server id nor a known protocol version.
    #[error("unknown election protocol version {0}")]
    UnknownVersion(
        /// The unknown version.
        i64,
    ),
    /// The length of the address list is not between 1 and [`MAX_GREETING_ADDRESS_BYTES`].
    #[error("invalid address length {0} in an election greeting")]
    BadLength(
        /// The invalid length.
        i32,
    ),
    /// An address is not of the form `host:port`.
    #[error("invalid election address `{0}`: expected host:port")]
    BadAddress(
        /// The invalid address.
        String,
    ),
}

impl ElectionGreeting {
    /// Removes a complete greeting from the start of `input` and returns it. Returns `None` if the greeting is
    /// incomplete.
    ///
    /// # Errors
    /// Returns [`ElectionGreetingError`] if the bytes are not a valid greeting.
    pub fn take(input: &mut BytesMut) -> Result<Option<Self>, ElectionGreetingError> {
        let Some(version) = long_at(input, 0) else { return Ok(None) };
        if version >= 0 {
            input.advance(8);
            return Ok(Some(ElectionGreeting { server_id: version, addresses: Vec::new(), multi_address: false }));
        }
        if version != SINGLE_ADDRESS_VERSION && version != MULTI_ADDRESS_VERSION {
            return Err(ElectionGreetingError::UnknownVersion(version));
        }
        let (Some(server_id), Some(length)) = (long_at(input, 8), input.get(16..).and_then(<[u8]>::first_chunk::<4>))
        else {
            return Ok(None);
        };
        let length = i32::from_be_bytes(*length);
        let bytes = usize::try_from(length).unwrap_or_default();
        if bytes == 0 || bytes > MAX_GREETING_ADDRESS_BYTES {
            return Err(ElectionGreetingError::BadLength(length));
        }
        let Some(text) = input.get(HEADER_BYTES..HEADER_BYTES + bytes) else { return Ok(None) };
        let text = String::from_utf8_lossy(text);
        let multi_address = version == MULTI_ADDRESS_VERSION;
        let parts: Vec<&str> = if multi_address { text.split('|').collect() } else { vec![&text] };
        let addresses = parts.into_iter().map(parse_address).collect::<Result<_, _>>()?;
        input.advance(HEADER_BYTES + bytes);
        Ok(Some(ElectionGreeting { server_id, addresses, multi_address }))
    }
}

impl Encode for ElectionGreeting {
    fn encode(&self, out: &mut BytesMut) {
        out.put_long(if self.multi_address { MULTI_ADDRESS_VERSION } else { SINGLE_ADDRESS_VERSION });
        out.put_long(self.server_id);
        let count = if self.multi_address { self.addresses.len() } else { 1 };
        let texts: Vec<String> = self.addresses.iter().take(count).map(HostPort::to_string).collect();
        out.put_str(&texts.join("|"));
    }
}

fn long_at(input: &[u8], at: usize) -> Option<i64> {
    input.get(at..).and_then(<[u8]>::first_chunk::<8>).map(|bytes| i64::from_be_bytes(*bytes))
}

/// Parses `host:port`, where an IPv6 host must be in brackets.
fn parse_address(text: &str) -> Result<HostPort, ElectionGreetingError> {
    let bad = || ElectionGreetingError::BadAddress(text.to_owned());
    let (host, port) = text.rsplit_once(':').ok_or_else(bad)?;
    let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host = inner.unwrap_or(host);
    if host.is_empty() || (inner.is_none() && host.contains(':')) {
        return Err(bad());
    }
    Ok(HostPort { host: host.to_owned(), port: port.parse().map_err(|_| bad())? })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn bare_server_id_is_accepted_as_a_3_4_greeting() {
        let mut input = BytesMut::from(&[0, 0, 0, 0, 0, 0, 0, 3, 9][..]);
        let greeting = ElectionGreeting::take(&mut input).unwrap().unwrap();
        assert_eq!(greeting, ElectionGreeting { server_id: 3, addresses: Vec::new(), multi_address: false });
        assert_eq!(&input[..], [9]);
    }

    #[test]
    fn invalid_greetings_are_rejected() {
        let mut head = BytesMut::new();
        head.put_long(SINGLE_ADDRESS_VERSION);
        head.put_long(1);
        let with = |length: i32, text: &str| {
            let mut input = head.clone();
            input.put_int(length);
            input.extend_from_slice(text.as_bytes());
            ElectionGreeting::take(&mut input)
        };
        for length in [0, -1, 2049] {
            assert_eq!(with(length, ""), Err(ElectionGreetingError::BadLength(length)));
        }
        for text in ["a", ":1", "a:70000", "a:1|b:2", "fe80::1:2", "[::1:2"] {
            assert_eq!(with(text.len() as i32, text), Err(ElectionGreetingError::BadAddress(text.to_owned())));
        }
        let mut unknown = BytesMut::from(&[0xff; 20][..]);
        assert_eq!(ElectionGreeting::take(&mut unknown), Err(ElectionGreetingError::UnknownVersion(-1)));
    }

    proptest! {
        #[test]
        fn greetings_round_trip(
            server_id in 0i64..255,
            hosts in prop::collection::vec("([a-z0-9.]{1,12}|[0-9a-f]{1,4}::[0-9a-f]{1,4})", 1..4),
            multi_address: bool,
            cut in 0usize..20,
        ) {
            let mut addresses: Vec<_> = hosts.into_iter().map(|host| HostPort { host, port: 3888 }).collect();
            if !multi_address {
                addresses.truncate(1);
            }
            let greeting = ElectionGreeting { server_id, addresses, multi_address };
            let bytes = greeting.to_bytes();
            let mut input = BytesMut::from(&bytes[..cut.min(bytes.len() - 1)]);
            prop_assert_eq!(ElectionGreeting::take(&mut input), Ok(None));
            let mut input = BytesMut::from(&bytes[..]);
            prop_assert_eq!(ElectionGreeting::take(&mut input), Ok(Some(greeting)));
        }

        #[test]
        fn never_panics(bytes in prop::collection::vec(0u8.., 0..60)) {
            let _ = ElectionGreeting::take(&mut BytesMut::from(&bytes[..]));
        }
    }
}
