//! Encodes a `Packet`, and decodes one from a raw `QuorumPacket`. Does not check which side may send which packet type.

use bytes::{Bytes, BytesMut};

use super::packet::{ForwardedRequest, LearnerInfo, Packet, QuorumPacket, SessionTouch, kind};
use crate::wire::jute::{Decode, DecodeError, Encode, JuteWrite, Reader};
use crate::wire::{Zxid, frame};

/// The zxid sent in packets that do not use the zxid field.
const NO_ZXID: Zxid = Zxid(-1);
/// Payload size in bytes of a REVALIDATE response. The request has the same packet type and a longer payload.
const REVALIDATED_LENGTH: usize = 9;
/// Sizes in bytes of the legacy forms of `LearnerInfo`: without the configuration version (before ZooKeeper 3.5), and
/// without the protocol version too (before 3.4).
const OLD_INFO_LENGTHS: (usize, usize) = (12, 8);

impl Encode for Packet {
    fn encode(&self, out: &mut BytesMut) {
        let (kind, zxid) = (self.kind(), self.zxid());
        out.put_int(kind);
        zxid.encode(out);
        self.put_data(out);
        let authinfo = if let Packet::Request(ForwardedRequest { ids, .. }) = self { ids.as_deref() } else { None };
        match authinfo {
            None => out.put_int(-1),
            Some(ids) => out.put_vector(ids),
        }
    }
}

impl Packet {
    /// Returns the packet type, one of the constants in [`kind`].
    pub fn kind(&self) -> i32 {
        match self {
            Packet::Request(_) => kind::REQUEST,
            Packet::Proposal { .. } => kind::PROPOSAL,
            Packet::Ack { .. } => kind::ACK,
            Packet::Commit { .. } => kind::COMMIT,
            Packet::Ping { .. } => kind::PING,
            Packet::Revalidate { .. } | Packet::Revalidated { .. } => kind::REVALIDATE,
            Packet::Sync => kind::SYNC,
            Packet::Inform { .. } => kind::INFORM,
            Packet::CommitAndActivate { .. } => kind::COMMIT_AND_ACTIVATE,
            Packet::NewLeader { .. } => kind::NEWLEADER,
            Packet::FollowerInfo { .. } => kind::FOLLOWERINFO,
            Packet::UpToDate => kind::UPTODATE,
            Packet::Diff { .. } => kind::DIFF,
            Packet::Trunc { .. } => kind::TRUNC,
            Packet::Snap { .. } => kind::SNAP,
            Packet::ObserverInfo { .. } => kind::OBSERVERINFO,
            Packet::LeaderInfo { .. } => kind::LEADERINFO,
            Packet::AckEpoch { .. } => kind::ACKEPOCH,
            Packet::InformAndActivate { .. } => kind::INFORM_AND_ACTIVATE,
        }
    }

    /// Returns the packet's zxid field. For types that do not use the field, this is -1, except that SYNC has 0.
    pub fn zxid(&self) -> Zxid {
        match self {
            Packet::Proposal { zxid, .. }
            | Packet::Ack { zxid }
            | Packet::Commit { zxid }
            | Packet::Ping { zxid, .. }
            | Packet::Inform { zxid, .. }
            | Packet::CommitAndActivate { zxid, .. }
            | Packet::NewLeader { zxid, .. }
            | Packet::FollowerInfo { zxid, .. }
            | Packet::Diff { zxid }
            | Packet::Trunc { zxid }
            | Packet::Snap { zxid }
            | Packet::ObserverInfo { zxid, .. }
            | Packet::LeaderInfo { zxid, .. }
            | Packet::AckEpoch { zxid, .. }
            | Packet::InformAndActivate { zxid, .. } => *zxid,
            Packet::Sync => Zxid::ZERO,
            Packet::Request(_) | Packet::Revalidate { .. } | Packet::Revalidated { .. } | Packet::UpToDate => NO_ZXID,
        }
    }

    fn put_data(&self, out: &mut BytesMut) {
        match self {
            Packet::Request(request) => frame::put(out, |out| {
                out.put_long(request.session);
                out.put_int(request.cxid);
                out.put_int(request.op);
                out.extend_from_slice(&request.body);
            }),
            Packet::Proposal { payload, .. } | Packet::Inform { payload, .. } => out.put_buffer(Some(payload)),
            Packet::Ping { touches: Some(touches), .. } => frame::put(out, |out| {
                for touch in touches {
                    touch.encode(out);
                }
            }),
            Packet::Revalidate { session, timeout_ms } => frame::put(out, |out| {
                out.put_long(*session);
                out.put_int(*timeout_ms);
            }),
            Packet::Revalidated { session, valid } => frame::put(out, |out| {
                out.put_long(*session);
                out.put_bool(*valid);
            }),
            Packet::CommitAndActivate { designated_leader, .. } => {
                frame::put(out, |out| out.put_long(*designated_leader));
            }
            Packet::InformAndActivate { designated_leader, payload, .. } => frame::put(out, |out| {
                out.put_long(*designated_leader);
                out.extend_from_slice(payload);
            }),
            Packet::NewLeader { config, .. } => config.encode(out),
            Packet::FollowerInfo { info, .. } | Packet::ObserverInfo { info, .. } => {
                frame::put(out, |out| info.encode(out));
            }
            Packet::LeaderInfo { protocol_version, .. } => frame::put(out, |out| out.put_int(*protocol_version)),
            Packet::AckEpoch { current_epoch, .. } => frame::put(out, |out| out.put_int(current_epoch.unwrap_or(-1))),
            Packet::Ack { .. }
            | Packet::Commit { .. }
            | Packet::Ping { touches: None, .. }
            | Packet::Sync
            | Packet::UpToDate
            | Packet::Diff { .. }
            | Packet::Trunc { .. }
            | Packet::Snap { .. } => out.put_buffer(None),
        }
    }
}

impl TryFrom<QuorumPacket> for Packet {
    type Error = DecodeError;

    /// Decodes the payload according to the packet type. Fails if the type is unknown or the payload is too short.
    fn try_from(raw: QuorumPacket) -> Result<Self, DecodeError> {
        let QuorumPacket { kind, zxid, data, authinfo } = raw;
        let body = data.clone().unwrap_or_default();
        let mut reader = Reader::new(&body);
        Ok(match kind {
            kind::REQUEST => Packet::Request(ForwardedRequest {
                session: reader.long()?,
                cxid: reader.int()?,
                op: reader.int()?,
                body: reader.rest(),
                ids: authinfo,
            }),
            kind::PROPOSAL => Packet::Proposal { zxid, payload: body },
            kind::ACK => Packet::Ack { zxid },
            kind::COMMIT => Packet::Commit { zxid },
            kind::PING => Packet::Ping { zxid, touches: data.as_ref().map(touches).transpose()? },
            kind::REVALIDATE if body.len() == REVALIDATED_LENGTH => {
                Packet::Revalidated { session: reader.long()?, valid: reader.bool()? }
            }
            kind::REVALIDATE => Packet::Revalidate { session: reader.long()?, timeout_ms: reader.int()? },
            kind::SYNC => Packet::Sync,
            kind::INFORM => Packet::Inform { zxid, payload: body },
            kind::COMMIT_AND_ACTIVATE => Packet::CommitAndActivate { zxid, designated_leader: reader.long()? },
            kind::NEWLEADER => Packet::NewLeader { zxid, config: data },
            kind::FOLLOWERINFO => Packet::FollowerInfo { zxid, info: learner_info(&body)? },
            kind::UPTODATE => Packet::UpToDate,
            kind::DIFF => Packet::Diff { zxid },
            kind::TRUNC => Packet::Trunc { zxid },
            kind::SNAP => Packet::Snap { zxid },
            kind::OBSERVERINFO => Packet::ObserverInfo { zxid, info: learner_info(&body)? },
            kind::LEADERINFO => Packet::LeaderInfo { zxid, protocol_version: reader.int()? },
            kind::ACKEPOCH => {
                Packet::AckEpoch { zxid, current_epoch: Some(reader.int()?).filter(|epoch| *epoch != -1) }
            }
            kind::INFORM_AND_ACTIVATE => {
                Packet::InformAndActivate { zxid, designated_leader: reader.long()?, payload: reader.rest() }
            }
            unknown => return Err(DecodeError::BadValue { field: "quorum packet type", value: i64::from(unknown) }),
        })
    }
}

fn touches(body: &Bytes) -> Result<Vec<SessionTouch>, DecodeError> {
    let mut reader = Reader::new(body);
    let mut touches = Vec::new();
    while reader.remaining() > 0 {
        touches.push(SessionTouch::decode(&mut reader)?);
    }
    Ok(touches)
}

/// Decodes a `LearnerInfo`. Old servers omit the configuration version, or both versions; these default to 0.
fn learner_info(body: &Bytes) -> Result<LearnerInfo, DecodeError> {
    let mut reader = Reader::new(body);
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
    fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut ahead = reader.clone();
        if ahead.int()? == -1 {
            *reader = ahead;
            return Ok(None);
        }
        Vec::decode(reader).map(Some)
    }
}
