//! The records of `operatorAction`, the extension through which the super user acts on the ensemble.

use bytes::BytesMut;

use crate::wire::jute::{Decode, DecodeError, Encode, JuteBufMutExt, JuteReader};

/// An action that only the super user may perform.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperatorAction {
    /// Ends a session as an expiry would, which deletes its ephemeral znodes.
    EndSession {
        /// The session id.
        session: i64,
    },
    /// Hands the leadership to another member.
    MoveLeader {
        /// The server id of the next leader. `None` selects a follower that is up to date.
        to: Option<i64>,
    },
    /// Writes a snapshot on the member that receives the request.
    TakeSnapshot,
    /// Limits the request rate of an identity on every member.
    SetRateLimit {
        /// The identity: `digest:USER`, `sasl:NAME`, `x509:SUBJECT` or `ip:ADDRESS`.
        identity: String,
        /// Requests per second on each member, for all connections of the identity together. At least 1.
        per_second: u32,
    },
    /// Removes the rate limit of an identity.
    RemoveRateLimit {
        /// The identity, as given to [`OperatorAction::SetRateLimit`].
        identity: String,
    },
    /// Lists the rate limits.
    ListRateLimits,
}

records! {
    /// The request rate limit of one identity.
    pub struct IdentityRateLimit {
        /// The identity, such as `digest:app`.
        pub identity: String,
        /// Requests per second on each member.
        pub per_second: i32,
    }

    /// The response record of `operatorAction`. A failure is reported here and the reply header says `OK`, because a
    /// reply with an error code could not carry a message.
    pub struct OperatorActionResponse {
        /// The error code, or 0 on success.
        pub err: i32,
        /// Text for the operator: the result, or the cause of the failure and the next step.
        pub message: String,
        /// The limits, in the response to [`OperatorAction::ListRateLimits`].
        pub limits: Vec<IdentityRateLimit>,
    }
}

/// The number that stands for "any member" in [`OperatorAction::MoveLeader`].
const ANY_MEMBER: i64 = -1;

impl Encode for OperatorAction {
    fn encode(&self, out: &mut BytesMut) {
        let (kind, number, identity) = match self {
            Self::EndSession { session } => (1, *session, ""),
            Self::MoveLeader { to } => (2, to.unwrap_or(ANY_MEMBER), ""),
            Self::TakeSnapshot => (3, 0, ""),
            Self::SetRateLimit { identity, per_second } => (4, i64::from(*per_second), identity.as_str()),
            Self::RemoveRateLimit { identity } => (5, 0, identity.as_str()),
            Self::ListRateLimits => (6, 0, ""),
        };
        out.put_int(kind);
        out.put_long(number);
        out.put_str(identity);
    }
}

impl Decode for OperatorAction {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        let (kind, number, identity) = (reader.int()?, reader.long()?, String::decode(reader)?);
        Ok(match kind {
            1 => Self::EndSession { session: number },
            2 => Self::MoveLeader { to: (number != ANY_MEMBER).then_some(number) },
            3 => Self::TakeSnapshot,
            4 => {
                let invalid = DecodeError::BadValue { field: "request rate", value: number };
                Self::SetRateLimit { identity, per_second: u32::try_from(number).or(Err(invalid))? }
            }
            5 => Self::RemoveRateLimit { identity },
            6 => Self::ListRateLimits,
            _ => return Err(DecodeError::BadValue { field: "operator action", value: i64::from(kind) }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_survive_encoding() {
        for action in [
            OperatorAction::EndSession { session: i64::MIN + 1 },
            OperatorAction::MoveLeader { to: None },
            OperatorAction::MoveLeader { to: Some(0) },
            OperatorAction::TakeSnapshot,
            OperatorAction::SetRateLimit { identity: "ip:::1".into(), per_second: 7 },
            OperatorAction::RemoveRateLimit { identity: "digest:app".into() },
            OperatorAction::ListRateLimits,
        ] {
            assert_eq!(OperatorAction::from_bytes(&action.to_bytes()), Ok(action));
        }
        assert!(OperatorAction::from_bytes(&vec![0_u8; 16].into()).is_err());
    }
}
