//! The packets for SASL authentication between members. They are exchanged first on a quorum connection, and right
//! after the greeting on an election connection.

use bytes::{Buf, BytesMut};

use crate::wire::Secret;
use crate::wire::jute::{Encode, JuteBufMutExt};

/// The magic number that starts each `QuorumAuthPacket`. It cannot be mistaken for a valid notification length or
/// quorum packet type.
pub const QUORUM_AUTH_MAGIC: [u8; 8] = 0x5f24_3501_3501_edcc_u64.to_be_bytes();
/// Maximum accepted token size in bytes. Kerberos tokens are a few kilobytes.
const MAX_TOKEN_BYTES: usize = 64 << 10;
/// Size in bytes of the magic number, the status and the token length.
const HEADER_BYTES: usize = 16;

/// The status of a SASL exchange between members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuorumAuthStatus {
    /// The exchange continues, and the other side must respond.
    InProgress,
    /// The connecting member is authenticated.
    Success,
    /// Authentication failed.
    Failed,
}

/// One step of a SASL exchange between members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumAuthPacket {
    /// The status of the exchange. The connecting member always sends `InProgress`.
    pub status: QuorumAuthStatus,
    /// The token of the SASL mechanism.
    pub token: Option<Secret>,
}

/// The received bytes are not a valid `QuorumAuthPacket`. The connection must be closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("received an invalid quorum authentication packet")]
pub struct InvalidQuorumAuthPacket;

impl QuorumAuthPacket {
    /// Removes a complete packet from the start of `input` and returns it. Returns `None` if the packet is incomplete.
    ///
    /// # Errors
    /// Returns [`InvalidQuorumAuthPacket`] if the magic number, status or length is invalid. `input` is left unchanged.
    pub fn take(input: &mut BytesMut) -> Result<Option<Self>, InvalidQuorumAuthPacket> {
        let known = input.len().min(QUORUM_AUTH_MAGIC.len());
        if input[..known] != QUORUM_AUTH_MAGIC[..known] {
            return Err(InvalidQuorumAuthPacket);
        }
        let Some(&[_, _, _, _, _, _, _, _, s0, s1, s2, s3, l0, l1, l2, l3]) = input.first_chunk::<HEADER_BYTES>()
        else {
            return Ok(None);
        };
        let status = match i32::from_be_bytes([s0, s1, s2, s3]) {
            0 => QuorumAuthStatus::InProgress,
            1 => QuorumAuthStatus::Success,
            -1 => QuorumAuthStatus::Failed,
            _ => return Err(InvalidQuorumAuthPacket),
        };
        let length = match i32::from_be_bytes([l0, l1, l2, l3]) {
            -1 => None,
            length => Some(
                usize::try_from(length)
                    .ok()
                    .filter(|length| *length <= MAX_TOKEN_BYTES)
                    .ok_or(InvalidQuorumAuthPacket)?,
            ),
        };
        if input.len() < HEADER_BYTES + length.unwrap_or(0) {
            return Ok(None);
        }
        input.advance(HEADER_BYTES);
        Ok(Some(QuorumAuthPacket { status, token: length.map(|length| input.split_to(length).freeze().into()) }))
    }
}

impl Encode for QuorumAuthPacket {
    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&QUORUM_AUTH_MAGIC);
        out.put_int(match self.status {
            QuorumAuthStatus::InProgress => 0,
            QuorumAuthStatus::Success => 1,
            QuorumAuthStatus::Failed => -1,
        });
        self.token.encode(out);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn packets_are_decoded_once_complete() {
        let packets = [
            QuorumAuthPacket { status: QuorumAuthStatus::InProgress, token: Some(Secret::default()) },
            QuorumAuthPacket { status: QuorumAuthStatus::Success, token: Some("rspauth=1".into()) },
            QuorumAuthPacket { status: QuorumAuthStatus::Failed, token: None },
        ];
        let mut stream = BytesMut::new();
        for packet in &packets {
            packet.encode(&mut stream);
        }
        assert_eq!(stream[..16], *b"\x5f\x24\x35\x01\x35\x01\xed\xcc\0\0\0\0\0\0\0\0");
        let (mut input, mut taken) = (BytesMut::new(), Vec::new());
        for byte in stream {
            input.extend_from_slice(&[byte]);
            taken.extend(QuorumAuthPacket::take(&mut input).unwrap());
        }
        assert!(taken == packets && input.is_empty());
    }

    #[test]
    fn invalid_packets_are_rejected_early() {
        let with =
            |status: i32, length: i32| [&QUORUM_AUTH_MAGIC[..], &status.to_be_bytes(), &length.to_be_bytes()].concat();
        for bytes in [vec![0], b"\x5f\x25".to_vec(), with(2, 0), with(0, -2), with(0, 1 << 20)] {
            assert_eq!(
                QuorumAuthPacket::take(&mut BytesMut::from(&bytes[..])),
                Err(InvalidQuorumAuthPacket),
                "{bytes:x?}"
            );
        }
    }
}
