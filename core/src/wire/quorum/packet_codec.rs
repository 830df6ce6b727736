//! Encodes a `ZabPacket`, and decodes one from a raw `QuorumPacket`. Does not check which side may send which packet
//! type.

use bytes::{Bytes, BytesMut};

use super::digest::TreeDigestMessage;
use super::packet::{ForwardedRequest, LearnerInfo, QuorumPacket, SessionTouch, ZabPacket, kind};
use crate::wire::jute::{Decode, DecodeError, Encode, JuteBufMutExt, JuteReader};
use crate::wire::{Zxid, frame};

/// The zxid sent in packets that do not use the zxid field.
const NO_ZXID: Zxid = Zxid(-1);
/// Payload size in bytes of a REVALIDATE response. The request has the same packet type and a longer payload.
const REVALIDATED_LENGTH: usize = 9;
/// Sizes in bytes of the legacy forms of `LearnerInfo`: without the configuration version (before ZooKeeper 3.5), and
/// without the protocol version too (before 3.4).
const OLD_INFO_LENGTHS: (usize, usize) = (12, 8);

impl Encode for ZabPacket {
    fn encode(&self, out: &mut BytesMut) {
        let (kind, zxid) = (self.kind(), self.zxid());
        out.put_int(kind);
        zxid.encode(out);
        self.put_data(out);
        let authinfo = if let ZabPacket::Request(ForwardedRequest { ids, .. }) = self { ids.as_deref() } else { None };
        match authinfo {
            None => out.put_int(-1),
            Some(ids) => out.put_vector(ids),
        }
    }
}

impl ZabPacket {
    /// Returns the packet type, one of the constants in [`kind`].
    pub fn kind(&self) -> i32 {
        match self {
            ZabPacket::Request(_) => kind::REQUEST,
            ZabPacket::Proposal { .. } => kind::PROPOSAL,
            ZabPacket::Ack { .. } => kind::ACK,
            ZabPacket::Commit { .. } => kind::COMMIT,
            ZabPacket::Ping { .. } => kind::PING,
            ZabPacket::Revalidate { .. } | ZabPacket::Revalidated { .. } => kind::REVALIDATE,
            ZabPacket::Sync => kind::SYNC,
            ZabPacket::Inform { .. } => kind::INFORM,
            ZabPacket::CommitAndActivate { .. } => kind::COMMIT_AND_ACTIVATE,
            ZabPacket::NewLeader { .. } => kind::NEWLEADER,
            ZabPacket::FollowerInfo { .. } => kind::FOLLOWERINFO,
            ZabPacket::UpToDate => kind::UPTODATE,
            ZabPacket::Diff { .. } => kind::DIFF,
            ZabPacket::Trunc { .. } => kind::TRUNC,
            ZabPacket::Snap { .. } => kind::SNAP,
            ZabPacket::ObserverInfo { .. } => kind::OBSERVERINFO,
            ZabPacket::LeaderInfo { .. } => kind::LEADERINFO,
            ZabPacket::AckEpoch { .. } => kind::ACKEPOCH,
            ZabPacket::InformAndActivate { .. } => kind::INFORM_AND_ACTIVATE,
            ZabPacket::Digest { .. } => kind::DIGEST,
        }
    }

    /// Returns the packet's zxid field. For types that do not use the field, this is -1, except that SYNC has 0.
    pub fn zxid(&self) -> Zxid {
        match self {
            ZabPacket::Proposal { zxid, .. }
            | ZabPacket::Ack { zxid }
            | ZabPacket::Commit { zxid }
            | ZabPacket::Ping { zxid, .. }
            | ZabPacket::Inform { zxid, .. }
            | ZabPacket::CommitAndActivate { zxid, .. }
            | ZabPacket::NewLeader { zxid, .. }
            | ZabPacket::FollowerInfo { zxid, .. }
            | ZabPacket::Diff { zxid, .. }
            | ZabPacket::Trunc { zxid, .. }
            | ZabPacket::Snap { zxid }
            | ZabPacket::ObserverInfo { zxid, .. }
            | ZabPacket::LeaderInfo { zxid, .. }
            | ZabPacket::AckEpoch { zxid, .. }
            | ZabPacket::Digest { zxid, .. }
            | ZabPacket::InformAndActivate { zxid, .. } => *zxid,
            ZabPacket::Sync => Zxid::ZERO,
            ZabPacket::Request(_)
            | ZabPacket::Revalidate { .. }
            | ZabPacket::Revalidated { .. }
            | ZabPacket::UpToDate => NO_ZXID,
        }
    }

    fn put_data(&self, out: &mut BytesMut) {
        match self {
            ZabPacket::Request(request) => frame::put(out, |out| {
                out.put_long(request.session);
                out.put_int(request.cxid);
                out.put_int(request.op);
                out.extend_from_slice(&request.body);
            }),
            ZabPacket::Proposal { payload, .. } | ZabPacket::Inform { payload, .. } => out.put_buffer(Some(payload)),
            ZabPacket::Ping { touches: Some(touches), .. } => frame::put(out, |out| {
                for touch in touches {
                    touch.encode(out);
                }
            }),
            ZabPacket::Revalidate { session, timeout_ms } => frame::put(out, |out| {
                out.put_long(*session);
                out.put_int(*timeout_ms);
            }),
            ZabPacket::Revalidated { session, valid } => frame::put(out, |out| {
                out.put_long(*session);
                out.put_bool(*valid);
            }),
            ZabPacket::CommitAndActivate { designated_leader, .. } => {
                frame::put(out, |out| out.put_long(*designated_leader));
            }
            ZabPacket::InformAndActivate { designated_leader, payload, .. } => frame::put(out, |out| {
                out.put_long(*designated_leader);
                out.extend_from_slice(payload);
            }),
            ZabPacket::Digest { message, .. } => frame::put(out, |out| message.encode(out)),
            ZabPacket::NewLeader { config, .. } => config.encode(out),
            ZabPacket::Diff { fingerprint, .. } | ZabPacket::Trunc { fingerprint, .. } => fingerprint.encode(out),
            ZabPacket::FollowerInfo { info, .. } | ZabPacket::ObserverInfo { info, .. } => {
                frame::put(out, |out| info.encode(out));
            }
            ZabPacket::LeaderInfo { protocol_version, .. } => frame::put(out, |out| out.put_int(*protocol_version)),
            ZabPacket::AckEpoch { current_epoch, .. } => {
                frame::put(out, |out| out.put_int(current_epoch.unwrap_or(-1)));
            }
            ZabPacket::Ack { .. }
            | ZabPacket::Commit { .. }
            | ZabPacket::Ping { touches: None, .. }
            | ZabPacket::Sync
            | ZabPacket::UpToDate
            | ZabPacket::Snap { .. } => out.put_buffer(None),
        }
    }
}

impl TryFrom<QuorumPacket> for ZabPacket {
    type Error = DecodeError;

    /// Decodes the payload according to the packet type. Fails if the type is unknown or the payload is too short.
    fn try_from(raw: QuorumPacket) -> Result<Self, DecodeError> {
        let QuorumPacket { kind, zxid, data, authinfo } = raw;
        let body = data.clone().unwrap_or_default();
        let mut reader = JuteReader::new(&body);
        Ok(match kind {
            kind::REQUEST => ZabPacket::Request(ForwardedRequest {
                session: reader.long()?,
                cxid: reader.int()?,
                op: reader.int()?,
                body: reader.rest(),
                ids: authinfo,
            }),
            kind::PROPOSAL => ZabPacket::Proposal { zxid, payload: body },
            kind::ACK => ZabPacket::Ack { zxid },
            kind::COMMIT => ZabPacket::Commit { zxid },
            kind::PING => ZabPacket::Ping { zxid, touches: data.as_ref().map(touches).transpose()? },
            kind::REVALIDATE if body.len() == REVALIDATED_LENGTH => {
                ZabPacket::Revalidated { session: reader.long()?, valid: reader.bool()? }
            }
            kind::REVALIDATE => ZabPacket::Revalidate { session: reader.long()?, timeout_ms: reader.int()? },
            kind::SYNC => ZabPacket::Sync,
            kind::INFORM => ZabPacket::Inform { zxid, payload: body },
            kind::COMMIT_AND_ACTIVATE => ZabPacket::CommitAndActivate { zxid, designated_leader: reader.long()? },
            kind::NEWLEADER => ZabPacket::NewLeader { zxid, config: data },
            kind::FOLLOWERINFO => ZabPacket::FollowerInfo { zxid, info: learner_info(&body)? },
            kind::UPTODATE => ZabPacket::UpToDate,
            kind::DIFF => ZabPacket::Diff { zxid, fingerprint: data },
            kind::TRUNC => ZabPacket::Trunc { zxid, fingerprint: data },
            kind::SNAP => ZabPacket::Snap { zxid },
            kind::OBSERVERINFO => ZabPacket::ObserverInfo { zxid, info: learner_info(&body)? },
            kind::LEADERINFO => ZabPacket::LeaderInfo { zxid, protocol_version: reader.int()? },
            kind::ACKEPOCH => {
                ZabPacket::AckEpoch { zxid, current_epoch: Some(reader.int()?).filter(|epoch| *epoch != -1) }
            }
            kind::INFORM_AND_ACTIVATE => {
                ZabPacket::InformAndActivate { zxid, designated_leader: reader.long()?, payload: reader.rest() }
            }
            kind::DIGEST => ZabPacket::Digest { zxid, message: TreeDigestMessage::decode(&mut reader)? },
            unknown => return Err(DecodeError::BadValue { field: "quorum packet type", value: i64::from(unknown) }),
        })
    }
}

fn touches(body: &Bytes) -> Result<Vec<SessionTouch>, DecodeError> {
    let mut reader = JuteReader::new(body);
    let mut touches = Vec::new();
    while reader.remaining() > 0 {
        touches.push(SessionTouch::decode(&mut reader)?);
    }
    Ok(touches)
}

/// Decodes a `LearnerInfo`. Old servers omit the configuration version, or both versions; these default to 0.
fn learner_info(body: &Bytes) -> Result<LearnerInfo, DecodeError> {
    let mut reader = JuteReader::new(body);
    let (without_config, without_protocol) = OLD_INFO_LENGTHS;
    Ok(LearnerInfo {
        server_id: reader.long()?,
        protocol_version: if body.len() == without_protocol { 0 } else { reader.int()? },
        config_version: if body.len() <= without_config { 0 } else { reader.long()? },
    })
}

/// Keeps a null list distinct from an empty one, so that a decoded packet is encoded to the same bytes.
impl Encode for Option<Vec<crate::wire::Id>> {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            None => out.put_int(-1),
            Some(ids) => out.put_vector(ids),
        }
    }
}

impl Decode for Option<Vec<crate::wire::Id>> {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        let mut ahead = reader.clone();
        if ahead.int()? == -1 {
            *reader = ahead;
            return Ok(None);
        }
        Vec::decode(reader).map(Some)
    }
}
