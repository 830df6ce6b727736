//! Splits the byte stream of a quorum connection into packets. Quorum packets have no length prefix.

use bytes::BytesMut;

use super::QuorumPacket;
use crate::wire::jute::{Decode, DecodeError};

/// An invalid quorum packet. The stream cannot be resynchronized, so the connection must be closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum QuorumPacketError {
    /// The packet exceeds the size limit.
    #[error("quorum packet exceeds the limit of {limit} bytes (jute.maxbuffer)")]
    TooLong {
        /// The limit in bytes.
        limit: usize,
    },
    /// A length field in the packet is less than -1.
    #[error("invalid length {0} in a quorum packet")]
    NegativeLength(
        /// The invalid length.
        i32,
    ),
    /// The packet is complete but cannot be decoded.
    #[error("malformed quorum packet: {0}")]
    Malformed(
        /// The decoding error.
        #[from]
        DecodeError,
    ),
}

/// Removes the next complete packet from `input` and returns it. Returns `None` if the packet is incomplete.
///
/// A SNAP packet is followed by raw snapshot data, which the caller must consume before calling this again.
///
/// # Errors
/// Returns [`QuorumPacketError`] if the packet exceeds `limit` bytes or contains an invalid length. `input` is left
/// unchanged.
pub fn take_packet(input: &mut BytesMut, limit: usize) -> Result<Option<QuorumPacket>, QuorumPacketError> {
    match length(input, limit)? {
        None => Ok(None),
        Some(length) => Ok(Some(QuorumPacket::from_bytes(&input.split_to(length).freeze())?)),
    }
}

/// Returns a lower bound on the number of bytes needed to complete the first packet in `input`, based on its payload
/// length.
pub fn missing_packet_bytes(input: &[u8], limit: usize) -> usize {
    let mut scan = QuorumPacketLengthScanner { input, position: 0, limit };
    let known = scan.skip(12).and_then(|()| scan.skip_sized());
    if known.is_ok() { scan.position.saturating_sub(input.len()) } else { 0 }
}

/// Returns the length of the first packet, or `None` if it is incomplete. Reads only the length fields, so repeated
/// calls on a partially received packet are cheap.
fn length(input: &[u8], limit: usize) -> Result<Option<usize>, QuorumPacketError> {
    let mut scan = QuorumPacketLengthScanner { input, position: 0, limit };
    scan.skip(12)?;
    scan.skip_sized()?;
    let strings = 2 * scan.length()?.unwrap_or(0).max(0).unsigned_abs() as usize;
    for _ in 0..strings {
        // The packet is incomplete. Stop here instead of looping over a possibly huge count.
        if scan.position > input.len() {
            break;
        }
        scan.skip_sized()?;
    }
    Ok((scan.position <= input.len()).then_some(scan.position))
}

/// A cursor over the length fields of a packet. `position` may be past the end of `input`, but passing `limit` is an
/// error.
struct QuorumPacketLengthScanner<'a> {
    input: &'a [u8],
    position: usize,
    limit: usize,
}

impl QuorumPacketLengthScanner<'_> {
    fn skip(&mut self, bytes: usize) -> Result<(), QuorumPacketError> {
        self.position += bytes;
        if self.position > self.limit { Err(QuorumPacketError::TooLong { limit: self.limit }) } else { Ok(()) }
    }

    /// Reads a length field. Returns `None` if it has not arrived yet, which leaves the cursor past the end of the
    /// input.
    fn length(&mut self) -> Result<Option<i32>, QuorumPacketError> {
        let bytes = self.input.get(self.position..).and_then(<[u8]>::first_chunk::<4>).copied();
        self.skip(4)?;
        match bytes.map(i32::from_be_bytes) {
            Some(length) if length < -1 => Err(QuorumPacketError::NegativeLength(length)),
            length => Ok(length),
        }
    }

    fn skip_sized(&mut self) -> Result<(), QuorumPacketError> {
        let length = self.length()?.unwrap_or(0).max(0);
        self.skip(length.unsigned_abs() as usize)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use crate::wire::jute::Encode;
    use crate::wire::{Id, Zxid};
    use bytes::Bytes;
    use proptest::prelude::*;

    fn packet(data: Option<Vec<u8>>, ids: Option<Vec<(String, String)>>) -> QuorumPacket {
        let authinfo = ids.map(|ids| ids.into_iter().map(|(scheme, id)| Id { scheme, id }).collect());
        QuorumPacket { kind: 1, zxid: Zxid(-1), data: data.map(Bytes::from), authinfo }
    }

    #[test]
    fn oversized_packet_is_rejected_before_it_is_complete() {
        let mut input = BytesMut::from(&packet(Some(vec![7; 100]), None).to_bytes()[..20]);
        assert_eq!(take_packet(&mut input, 1000), Ok(None));
        assert_eq!(take_packet(&mut input, 99), Err(QuorumPacketError::TooLong { limit: 99 }));
        // A packet that announces two billion identities and contains none yet.
        let mut many = BytesMut::from(&packet(None, Some(Vec::new())).to_bytes()[..]);
        many[16] = 0x7f;
        assert_eq!(take_packet(&mut many, 1000), Ok(None));
        let mut negative = BytesMut::from(&packet(None, None).to_bytes()[..]);
        negative[15] = 0xfe;
        assert_eq!(take_packet(&mut negative, 1000), Err(QuorumPacketError::NegativeLength(-2)));
    }

    proptest! {
        #[test]
        fn packets_are_decoded_for_any_fragmentation(
            packets in prop::collection::vec(
                (prop::option::of(prop::collection::vec(0u8.., 0..40)), prop::option::of(prop::collection::vec((".{0,4}", ".{0,4}"), 0..3))),
                0..6),
            cut in 1usize..50,
        ) {
            let packets: Vec<_> = packets.into_iter().map(|(data, ids)| packet(data, ids)).collect();
            let whole: Vec<u8> = packets.iter().flat_map(|packet| packet.to_bytes().to_vec()).collect();
            let (mut input, mut found) = (BytesMut::new(), Vec::new());
            for piece in whole.chunks(cut) {
                input.extend_from_slice(piece);
                while let Some(packet) = take_packet(&mut input, 4096).unwrap() {
                    found.push(packet);
                }
            }
            prop_assert_eq!(found, packets);
            prop_assert!(input.is_empty());
        }

        #[test]
        fn arbitrary_input_does_not_panic(bytes in prop::collection::vec(0u8.., 0..80)) {
            let mut input = BytesMut::from(&bytes[..]);
            if let Ok(Some(packet)) = take_packet(&mut input, 64) {
                let _ = super::super::ZabPacket::try_from(packet);
            }
        }
    }
}
