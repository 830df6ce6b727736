//! The messages between ensemble members: packets on the quorum port, and greetings and notifications on the election
//! port. This module defines only their encoding, not the protocol logic.

mod auth;
mod digest;
mod greeting;
mod notification;
mod packet;
mod packet_codec;
mod stream;
#[cfg(test)]
mod tests;

use super::Zxid;

pub use auth::{InvalidQuorumAuthPacket, QUORUM_AUTH_MAGIC, QuorumAuthPacket, QuorumAuthStatus};
pub use digest::{MemberTreeDigest, TreeDigestMessage, TreeDigestVerdict, version_flags};
pub use greeting::{ElectionGreeting, ElectionGreetingError, MAX_GREETING_ADDRESS_BYTES};
pub use notification::{MAX_NOTIFICATION_BYTES, ServerState, VoteNotification};
pub use packet::{ForwardedRequest, LearnerInfo, QuorumPacket, SessionTouch, ZabPacket, kind};
pub use stream::{QuorumPacketError, missing_packet_bytes, take_packet};

/// The quorum protocol version that Menagerie implements, and the lowest that it accepts. This version negotiates
/// epochs with LEADERINFO and ACKEPOCH.
pub const PROTOCOL_VERSION: i32 = 0x1_0000;

/// The session id in a REVALIDATE packet with which a learner measures its lag. No session has this id.
pub const PROBE_SESSION: i64 = 0;

/// The zxid in a learner's PING that only reports active sessions, and answers no PING of the leader. A ZooKeeper
/// leader ignores the zxid of a PING.
pub const UNSOLICITED_PING_ZXID: Zxid = Zxid(-1);

/// The Jute string that follows the snapshot data after a SNAP packet.
pub const SNAPSHOT_SIGNATURE: &str = "BenWasHere";
