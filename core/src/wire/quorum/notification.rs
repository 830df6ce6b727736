//! Election notifications. Each carries one server's vote and state, and is sent in its own frame on the election port.

use bytes::{Bytes, BytesMut};

use crate::wire::Zxid;
use crate::wire::jute::{Decode, DecodeError, Encode, JuteBufMutExt, JuteReader};

/// Maximum size of a notification in bytes, excluding the frame's length prefix.
pub const MAX_NOTIFICATION_BYTES: usize = 512 * 1024;

/// Sizes in bytes of the legacy formats: the one without a peer epoch, and the longest without a version field.
/// ZooKeeper 3.4 sends 36 or 40 bytes.
const BYTES_WITHOUT_EPOCH: usize = 28;
const MAX_BYTES_WITHOUT_VERSION: usize = 40;
/// The first notification version that includes the ensemble configuration.
const VERSION_WITH_CONFIG: i32 = 2;

/// The state of a server in leader election.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ServerState {
    /// The server is taking part in an election and has no leader.
    Looking,
    /// The server is a follower.
    Following,
    /// The server is the leader.
    Leading,
    /// The server is an observer that has found a leader.
    Observing,
}

impl ServerState {
    const ALL: [ServerState; 4] =
        [ServerState::Looking, ServerState::Following, ServerState::Leading, ServerState::Observing];

    /// Returns the state's number on the wire.
    pub const fn code(self) -> i32 {
        self as i32
    }

    /// Converts a number to a state. Returns `None` if the number is unknown.
    pub fn from_code(code: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.code() == code)
    }
}

/// An election message with the sender's vote and state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteNotification {
    /// The sender's state.
    pub state: ServerState,
    /// Id of the server that the sender votes for or follows, or `i64::MIN` if the sender has no vote.
    pub leader: i64,
    /// The last zxid of the proposed leader.
    pub zxid: Zxid,
    /// The sender's election round (`electionEpoch` in ZooKeeper).
    pub round: i64,
    /// The epoch of the proposed leader.
    pub peer_epoch: i64,
    /// The format version: 0 (40 bytes), 1 (44 bytes, with an empty configuration) or 2 (with the configuration).
    pub version: i32,
    /// The sender's ensemble configuration as text. Empty before version 2.
    pub config: Bytes,
}

impl VoteNotification {
    /// The format version that Menagerie sends.
    pub const VERSION: i32 = VERSION_WITH_CONFIG;
}

/// Encodes the notification in the format selected by `version`. Use [`crate::wire::frame`] to add the length prefix.
impl Encode for VoteNotification {
    fn encode(&self, out: &mut BytesMut) {
        out.put_int(self.state.code());
        out.put_long(self.leader);
        self.zxid.encode(out);
        out.put_long(self.round);
        out.put_long(self.peer_epoch);
        out.put_int(self.version);
        if self.version >= 1 {
            out.put_buffer(Some(&self.config));
        }
    }
}

/// Decodes all notification formats, recognizing the older ones by their length. On error, the caller should drop the
/// message but keep the connection.
impl Decode for VoteNotification {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        let length = reader.remaining();
        let code = reader.int()?;
        let state = ServerState::from_code(code)
            .ok_or(DecodeError::BadValue { field: "server state", value: i64::from(code) })?;
        let (leader, zxid, round) = (reader.long()?, Zxid::decode(reader)?, reader.long()?);
        let peer_epoch = if length == BYTES_WITHOUT_EPOCH { zxid.0 >> 32 } else { reader.long()? };
        let version = if length <= MAX_BYTES_WITHOUT_VERSION { 0 } else { reader.int()?.max(0) };
        let config = if version >= VERSION_WITH_CONFIG { reader.buffer()?.unwrap_or_default() } else { Bytes::new() };
        Ok(VoteNotification { state, leader, zxid, round, peer_epoch, version, config })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;
    use proptest::prelude::*;

    fn vote(version: i32) -> VoteNotification {
        VoteNotification {
            state: ServerState::Looking,
            leader: 3,
            zxid: Zxid::new(5, 9),
            round: 2,
            peer_epoch: 5,
            version,
            config: if version >= 2 { Bytes::from_static(b"version=0") } else { Bytes::new() },
        }
    }

    #[test]
    fn all_formats_are_recognized_by_length() {
        for version in [0, 1, 2] {
            assert_eq!(VoteNotification::from_bytes(&vote(version).to_bytes()), Ok(vote(version)));
        }
        for (version, length) in [(0, 40), (1, 44), (2, 53)] {
            assert_eq!(vote(version).to_bytes().len(), length);
        }
        assert_eq!(VoteNotification::from_bytes(&vote(0).to_bytes().slice(..36)), Ok(vote(0)));
        let oldest = vote(0).to_bytes().slice(..28);
        assert_eq!(VoteNotification::from_bytes(&oldest), Ok(vote(0)), "the peer epoch is taken from the zxid");
        assert!(VoteNotification::from_bytes(&oldest.slice(..27)).is_err());
        let mut negative = BytesMut::from(&vote(1).to_bytes()[..]);
        negative[36..40].copy_from_slice(&(-5_i32).to_be_bytes());
        assert_eq!(VoteNotification::from_bytes(&negative.freeze()), Ok(vote(0)), "a negative version is read as 0");
        let mut unknown = BytesMut::from(&vote(2).to_bytes()[..]);
        unknown[3] = 4;
        assert!(VoteNotification::from_bytes(&unknown.freeze()).is_err());
    }

    proptest! {
        #[test]
        fn never_panics(bytes in prop::collection::vec(0u8.., 0..80)) {
            let _ = VoteNotification::from_bytes(&Bytes::from(bytes));
        }
    }
}
