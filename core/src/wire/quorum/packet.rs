//! The packets exchanged between a leader and its learners, both as the raw `QuorumPacket` and as the decoded
//! `ZabPacket`.

use bytes::Bytes;

use super::digest::TreeDigestMessage;
use crate::wire::{Id, Zxid};

records! {
    /// The payload of FOLLOWERINFO and OBSERVERINFO, with which a learner identifies itself.
    pub struct LearnerInfo {
        /// The learner's server id (`myid`).
        pub server_id: i64,
        /// The learner's quorum protocol version ([`super::PROTOCOL_VERSION`]), plus any [`super::version_flags`].
        pub protocol_version: i32,
        /// The version of the learner's ensemble configuration.
        pub config_version: i64,
    }

    /// A session that has been active on a learner since the last PING.
    pub struct SessionTouch {
        /// The session id.
        pub session: i64,
        /// The session timeout in milliseconds.
        pub timeout_ms: i32,
    }

    /// A raw quorum packet whose payload has not been decoded.
    pub struct QuorumPacket {
        /// The packet type, one of the constants in [`kind`].
        pub kind: i32,
        /// A zxid whose meaning depends on the packet type.
        pub zxid: Zxid,
        /// The payload. Null is distinct from an empty payload.
        pub data: Option<Bytes>,
        /// The client's identities in a forwarded request. Null in all other packets.
        pub authinfo: Option<Vec<Id>>,
    }
}

/// The quorum packet types, as encoded on the wire.
pub mod kind {
    /// Learner to leader: a forwarded client request.
    pub const REQUEST: i32 = 1;
    /// Leader to follower: a transaction to log and acknowledge. Observers receive it only while they synchronize.
    pub const PROPOSAL: i32 = 2;
    /// Learner to leader: acknowledges a durable proposal, NEWLEADER or UPTODATE.
    pub const ACK: i32 = 3;
    /// Leader to follower: a proposal is committed and can be applied. Observers receive it only while they
    /// synchronize.
    pub const COMMIT: i32 = 4;
    /// Both directions: a heartbeat.
    pub const PING: i32 = 5;
    /// Both directions: a query whether a session is still valid, and its response.
    pub const REVALIDATE: i32 = 6;
    /// Leader to learner: all transactions before a forwarded `sync` request have been sent.
    pub const SYNC: i32 = 7;
    /// Leader to observer: a committed transaction.
    pub const INFORM: i32 = 8;
    /// Leader to follower: commits a membership change and activates the new configuration.
    pub const COMMIT_AND_ACTIVATE: i32 = 9;
    /// Leader to learner: the leader's history has been sent, and the new epoch starts.
    pub const NEWLEADER: i32 = 10;
    /// Follower to leader: the first packet on a connection.
    pub const FOLLOWERINFO: i32 = 11;
    /// Leader to learner: the learner may start serving clients.
    pub const UPTODATE: i32 = 12;
    /// Leader to learner: the following transactions extend the learner's log.
    pub const DIFF: i32 = 13;
    /// Leader to learner: truncate the log to the given zxid.
    pub const TRUNC: i32 = 14;
    /// Leader to learner: a full snapshot follows.
    pub const SNAP: i32 = 15;
    /// Observer to leader: the first packet on a connection.
    pub const OBSERVERINFO: i32 = 16;
    /// Leader to learner: proposes the new epoch.
    pub const LEADERINFO: i32 = 17;
    /// Learner to leader: accepts the proposed epoch. A Menagerie leader may also send it, to request the history that
    /// a follower has offered.
    pub const ACKEPOCH: i32 = 18;
    /// Leader to observer: a committed membership change, which activates the new configuration.
    pub const INFORM_AND_ACTIVATE: i32 = 19;
    /// Both directions, only between Menagerie members: a step in comparing their trees.
    pub const DIGEST: i32 = 100;
}

/// A client request that a learner forwards to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedRequest {
    /// The client's session id.
    pub session: i64,
    /// The client's xid. The learner matches the resulting transaction to the request by the session id and cxid in its
    /// header.
    pub cxid: i32,
    /// The opcode.
    pub op: i32,
    /// The encoded request record.
    pub body: Bytes,
    /// The client's identities. `None` for a request to create a session.
    pub ids: Option<Vec<Id>>,
}

/// A decoded quorum packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ZabPacket {
    /// REQUEST: a learner forwards a client request to the leader.
    Request(
        /// The forwarded request.
        ForwardedRequest,
    ),
    /// PROPOSAL: the leader asks a follower to log a transaction.
    Proposal {
        /// Zxid of the transaction.
        zxid: Zxid,
        /// The encoded header, transaction and digest.
        payload: Bytes,
    },
    /// ACK: a learner acknowledges proposals, NEWLEADER or UPTODATE.
    Ack {
        /// The zxid up to which the follower's log is durable. A counter of 0 acknowledges NEWLEADER or UPTODATE.
        zxid: Zxid,
    },
    /// COMMIT: the leader commits a proposal.
    Commit {
        /// Zxid of the committed transaction.
        zxid: Zxid,
    },
    /// PING: a heartbeat from the leader, or a learner's response.
    Ping {
        /// The last zxid that the leader proposed. A learner echoes it, or sends [`super::UNSOLICITED_PING_ZXID`].
        zxid: Zxid,
        /// The sessions that have been active on the learner, or `None` in a ping from the leader.
        touches: Option<Vec<SessionTouch>>,
    },
    /// REVALIDATE request: a learner asks the leader whether a session is still valid.
    Revalidate {
        /// Id of the session that a client wants to resume.
        session: i64,
        /// The session timeout in milliseconds.
        timeout_ms: i32,
    },
    /// REVALIDATE response from the leader.
    Revalidated {
        /// The session id from the request.
        session: i64,
        /// Whether the session is still valid.
        valid: bool,
    },
    /// SYNC: the leader has sent all transactions that precede a forwarded `sync` request.
    Sync,
    /// INFORM: the leader sends a committed transaction to an observer.
    Inform {
        /// Zxid of the transaction.
        zxid: Zxid,
        /// The encoded header, transaction and digest.
        payload: Bytes,
    },
    /// COMMITANDACTIVATE: the leader commits a membership change.
    CommitAndActivate {
        /// Zxid of the `reconfig` transaction.
        zxid: Zxid,
        /// Server id of the designated leader of the new configuration.
        designated_leader: i64,
    },
    /// NEWLEADER: the leader has sent its history and asks the learner to adopt the new epoch.
    NewLeader {
        /// The new epoch, as a zxid with counter 0.
        zxid: Zxid,
        /// The ensemble configuration as text. `None` from ZooKeeper before 3.5.
        config: Option<Bytes>,
    },
    /// FOLLOWERINFO: a follower identifies itself to the leader.
    FollowerInfo {
        /// The follower's accepted epoch, as a zxid with counter 0.
        zxid: Zxid,
        /// The follower's id and versions.
        info: LearnerInfo,
    },
    /// UPTODATE: the learner may start serving clients.
    UpToDate,
    /// DIFF: the transactions that follow extend the learner's log.
    Diff {
        /// The leader's last committed zxid, or the last zxid in its log if it has not yet established its epoch.
        zxid: Zxid,
        /// The header of the leader's transaction with the learner's last zxid, so that the learner can check that it
        /// has the same transaction. `None` if the leader does not have it at hand. ZooKeeper sends none and ignores
        /// it.
        fingerprint: Option<Bytes>,
    },
    /// TRUNC: the learner must truncate its log.
    Trunc {
        /// Zxid of the last transaction to keep.
        zxid: Zxid,
        /// The header of the leader's transaction `zxid`, so that the learner can check that it has the same
        /// transaction. Optional, as in [`ZabPacket::Diff`].
        fingerprint: Option<Bytes>,
    },
    /// SNAP: the snapshot data and [`super::SNAPSHOT_SIGNATURE`] follow on the stream, before the next packet.
    Snap {
        /// The snapshot's zxid.
        zxid: Zxid,
    },
    /// OBSERVERINFO: an observer identifies itself to the leader.
    ObserverInfo {
        /// The observer's accepted epoch, as a zxid with counter 0.
        zxid: Zxid,
        /// The observer's id and versions.
        info: LearnerInfo,
    },
    /// LEADERINFO: the leader proposes the new epoch.
    LeaderInfo {
        /// The proposed epoch, as a zxid with counter 0.
        zxid: Zxid,
        /// The leader's quorum protocol version, plus any [`super::version_flags`].
        protocol_version: i32,
    },
    /// ACKEPOCH: a learner accepts the proposed epoch, or a Menagerie leader requests the history that a follower has
    /// offered.
    AckEpoch {
        /// The last zxid in the sender's log, or -1 if the sender may have lost its data or needs a snapshot.
        zxid: Zxid,
        /// The learner's current epoch. `None` (-1 on the wire) if the acknowledgement must not count towards a quorum,
        /// because the learner had already accepted this epoch or has no history.
        current_epoch: Option<i32>,
    },
    /// INFORMANDACTIVATE: the leader sends a committed membership change to an observer.
    InformAndActivate {
        /// Zxid of the `reconfig` transaction.
        zxid: Zxid,
        /// Server id of the designated leader of the new configuration.
        designated_leader: i64,
        /// The encoded header, transaction and digest.
        payload: Bytes,
    },
    /// DIGEST: Menagerie members compare their trees.
    Digest {
        /// The zxid at which the trees are compared.
        zxid: Zxid,
        /// The step of the comparison.
        message: TreeDigestMessage,
    },
}
