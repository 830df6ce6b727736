//! Menagerie's extension of the quorum protocol, with which members compare the digests of their trees.
//!
//! A learner offers the extension with a flag in the protocol version of FOLLOWERINFO or OBSERVERINFO, and the leader
//! accepts it with the same flag in LEADERINFO. ZooKeeper only checks that the version is at least
//! [`super::PROTOCOL_VERSION`], and never receives a [`TreeDigestMessage`].

use bytes::BytesMut;

use crate::wire::jute::{Decode, DecodeError, Encode, JuteBufMutExt, JuteReader};

/// Flags that Menagerie sets in the protocol version of FOLLOWERINFO, OBSERVERINFO and LEADERINFO.
pub mod version_flags {
    /// The sender exchanges DIGEST packets.
    pub const COMPARES_DIGESTS: i32 = 1 << 30;
    /// The learner's tree differed from this leader's, and no quorum has decided between them.
    pub const DISPUTES_LEADER: i32 = 1 << 29;
    /// The sender supports unguessable session passwords, and is not configured to use ZooKeeper's password scheme.
    pub const PROTECTS_SESSIONS: i32 = 1 << 28;
    /// The learner does not have `reconfigEnabled`.
    pub const IGNORES_RECONFIG: i32 = 1 << 27;
    /// The leader has `reconfigEnabled`. Sent only in reply to [`IGNORES_RECONFIG`], which uses the same bit.
    pub const APPLIES_RECONFIG: i32 = IGNORES_RECONFIG;
    /// The learner's `currentEpoch` is at most the epoch in the election vote for this leader, so its history is not
    /// from a later epoch than the leader's. The leader may then safely skip past the learner's `acceptedEpoch`.
    pub const NO_NEWER_HISTORY: i32 = 1 << 26;
    /// The learner may have lost data, so it neither votes nor leads.
    pub const HISTORY_LOST: i32 = 1 << 25;
    /// The sender runs Menagerie. A leader sets this flag only if the learner's flags show that it runs Menagerie too.
    pub const RUNS_MENAGERIE: i32 = 1 << 24;
    /// The follower offers to send its history to the elected leader, in case the leader's history is older.
    pub const OFFERS_HISTORY: i32 = 1 << 15;
}

/// The payload of a DIGEST packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TreeDigestMessage {
    /// Leader to learner: asks for the tree's digest at the packet's zxid. Directly follows the commit of that zxid.
    Request,
    /// Learner to leader: the answer to a request.
    Report(
        /// The learner's digest.
        MemberTreeDigest,
    ),
    /// Leader to learner: the result of comparing the learner's report with the others.
    Verdict(
        /// The result for this learner.
        TreeDigestVerdict,
    ),
    /// Learner to leader: the tree did not match the digest in a transaction, so a comparison should start now.
    Mismatch,
}

/// The tree digest that one member reports for a comparison of the members' trees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberTreeDigest {
    /// The tree's digest, or `None` if the tree was not at the requested zxid.
    pub digest: Option<u64>,
    /// Whether the tree comes from a leader's snapshot and no quorum has confirmed it since.
    pub is_copy: bool,
}

/// The leader's conclusion about one member's data tree, after it has compared the tree digests that the members
/// reported for the same zxid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TreeDigestVerdict {
    /// A quorum has the same tree as this member.
    Confirmed = 0,
    /// A quorum agrees on a different tree. This member must resynchronize.
    Outvoted = 1,
    /// No tree has a quorum, and the trees of the leader and a learner differ.
    Disputed = 2,
    /// This member has the same tree as the leader, but no tree has a quorum, for example because too few members
    /// reported.
    Unopposed = 3,
    /// This member or the leader reported no digest.
    NotCompared = 4,
}

const REQUEST: i32 = 0;
const REPORT: i32 = 1;
const VERDICT: i32 = 2;
const MISMATCH: i32 = 3;

impl Encode for TreeDigestMessage {
    fn encode(&self, out: &mut BytesMut) {
        match *self {
            TreeDigestMessage::Request => out.put_int(REQUEST),
            TreeDigestMessage::Report(MemberTreeDigest { digest, is_copy }) => {
                out.put_int(REPORT);
                out.put_bool(digest.is_some());
                out.put_long(digest.unwrap_or(0).cast_signed());
                out.put_bool(is_copy);
            }
            TreeDigestMessage::Verdict(verdict) => {
                out.put_int(VERDICT);
                out.put_int(verdict as i32);
            }
            TreeDigestMessage::Mismatch => out.put_int(MISMATCH),
        }
    }
}

impl Decode for TreeDigestMessage {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        use TreeDigestVerdict::{Confirmed, Disputed, NotCompared, Outvoted, Unopposed};
        let unknown = |field, value| DecodeError::BadValue { field, value: i64::from(value) };
        match reader.int()? {
            REQUEST => Ok(TreeDigestMessage::Request),
            REPORT => {
                let digest = reader.bool()?.then_some(reader.long()?.cast_unsigned());
                Ok(TreeDigestMessage::Report(MemberTreeDigest { digest, is_copy: reader.bool()? }))
            }
            VERDICT => {
                let code = reader.int()?;
                let mut verdicts = [Confirmed, Outvoted, Disputed, Unopposed, NotCompared].into_iter();
                let verdict = verdicts.find(|verdict| *verdict as i32 == code);
                verdict.map(TreeDigestMessage::Verdict).ok_or(unknown("digest verdict", code))
            }
            MISMATCH => Ok(TreeDigestMessage::Mismatch),
            other => Err(unknown("digest message type", other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_survive_encoding() {
        use TreeDigestVerdict::{Confirmed, Disputed, NotCompared, Outvoted, Unopposed};
        let votes = [(None, false), (Some(0), true), (Some(u64::MAX), false)];
        let reports = votes.map(|(digest, is_copy)| TreeDigestMessage::Report(MemberTreeDigest { digest, is_copy }));
        let verdicts = [Confirmed, Outvoted, Disputed, Unopposed, NotCompared].map(TreeDigestMessage::Verdict);
        let unit_variants = [TreeDigestMessage::Request, TreeDigestMessage::Mismatch];
        for message in unit_variants.into_iter().chain(reports).chain(verdicts) {
            assert_eq!(TreeDigestMessage::from_bytes(&message.to_bytes()), Ok(message));
        }
        assert!(TreeDigestMessage::from_bytes(&4.to_bytes()).is_err());
    }
}
