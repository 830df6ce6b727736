//! Client requests: routing by opcode, and decoding of writes.
//!
//! The member that receives a write decodes it. A malformed write, or a single create with invalid flags, is rejected
//! there and is never forwarded to the leader.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::{ConnId, ReplicaConfig};
use crate::wire::jute::Decode;
use crate::wire::proto::{
    CreateRequest, CreateTtlRequest, MultiOp, MultiRequest, PathOnlyMessage, PathVersionRequest, ReconfigRequest,
    SetAclRequest, SetDataRequest,
};
use crate::wire::{CreateMode, EphemeralOwnerCodec, ErrorCode, Id, OpCode};

/// A client request for the replica to handle.
#[derive(Debug, Clone)]
pub struct ReplicaClientRequest {
    /// The connection that sent the request. 0 for a request that a learner forwarded or that the replica made itself.
    pub conn: ConnId,
    /// The connection's session id.
    pub session: i64,
    /// The identities that the connection has authenticated as.
    pub ids: Arc<[Id]>,
    /// The request id chosen by the client.
    pub xid: i32,
    /// The requested operation.
    pub op: OpCode,
    /// The encoded request record, without the header.
    pub body: Bytes,
}

/// The component that handles a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestRoute {
    /// A read. The connection's task serves it from [`super::SharedReplicaState`], or the replica does if it is
    /// pipelined between writes.
    Read,
    /// A write, sync or `closeSession`, which the replica handles.
    Replica,
    /// An authentication request, which the connection handles immediately.
    Auth,
    /// An unsupported opcode. The reply is `UNIMPLEMENTED`, and the connection is closed.
    Unknown,
}

/// Returns the route for the opcode `op`, and the opcode if it is recognised. Opcodes that are internal, or valid only
/// inside a multi, are routed as unknown.
pub fn route(op: i32) -> (RequestRoute, Option<OpCode>) {
    let Some(op) = OpCode::from_i32(op) else { return (RequestRoute::Unknown, None) };
    let route = match op {
        OpCode::Exists
        | OpCode::GetData
        | OpCode::GetAcl
        | OpCode::GetChildren
        | OpCode::GetChildren2
        | OpCode::Ping
        | OpCode::MultiRead
        | OpCode::FilteredList
        | OpCode::GetChildrenPage
        | OpCode::MemberReport
        | OpCode::SetWatches
        | OpCode::SetWatches2
        | OpCode::AddWatch
        | OpCode::CheckWatches
        | OpCode::RemoveWatches
        | OpCode::GetEphemerals
        | OpCode::GetAllChildrenNumber
        | OpCode::WhoAmI => RequestRoute::Read,
        OpCode::Create
        | OpCode::Create2
        | OpCode::CreateContainer
        | OpCode::CreateTtl
        | OpCode::Delete
        | OpCode::SetData
        | OpCode::SetAcl
        | OpCode::Multi
        | OpCode::CreateIfNotExists
        | OpCode::RemoveRecursive
        | OpCode::Reconfig
        | OpCode::Sync
        | OpCode::CloseSession => RequestRoute::Replica,
        OpCode::Auth | OpCode::Sasl => RequestRoute::Auth,
        OpCode::Notification
        | OpCode::Check
        | OpCode::CheckNotExists
        | OpCode::DeleteContainer
        | OpCode::CreateSession
        // The server handles `OperatorAction` before it reaches a request pipeline, and passes it to the replica only
        // for the super user.
        | OpCode::OperatorAction
        | OpCode::Error => RequestRoute::Unknown,
    };
    (route, Some(op))
}

/// Returns whether the path at the start of a request record is null.
pub(super) fn has_null_path(body: &Bytes) -> bool {
    body.starts_with(&[0xff; 4])
}

/// Replaces a null path at the start of a request record with an empty path, for operations where ZooKeeper treats the
/// two alike.
pub(super) fn null_as_empty(body: &Bytes) -> Cow<'_, Bytes> {
    if !has_null_path(body) {
        return Cow::Borrowed(body);
    }
    let mut body = BytesMut::from(body.as_ref());
    body[..4].fill(0);
    Cow::Owned(body.freeze())
}

/// Decodes a request record, mapping any failure to `MARSHALLINGERROR`.
pub(super) fn decode_body<T: Decode>(body: &Bytes) -> Result<T, ErrorCode> {
    T::from_bytes(body).map_err(|_| ErrorCode::MarshallingError)
}

/// A decoded write request.
#[derive(Debug)]
pub(super) enum DecodedWriteRequest {
    Create {
        op: OpCode,
        mode: CreateMode,
        request: CreateRequest,
        ttl_ms: Option<i64>,
    },
    Delete(PathVersionRequest),
    SetData(SetDataRequest),
    SetAcl(SetAclRequest),
    Multi(MultiRequest),
    Reconfig(ReconfigRequest),
    /// The server's own deletion of an expired container or TTL znode.
    Reap(PathOnlyMessage),
}

impl DecodedWriteRequest {
    /// Decodes the request record of a write.
    ///
    /// # Errors
    /// `MARSHALLINGERROR` if the record is malformed. A create can also fail with the errors of [`create_mode`], which
    /// take precedence over the error for a null path.
    pub(super) fn decode(config: &ReplicaConfig, op: OpCode, body: &Bytes) -> Result<Self, ErrorCode> {
        let create = |request: CreateRequest, ttl_ms| {
            let mode = create_mode(config, request.flags, ttl_ms)?;
            if has_null_path(body) {
                return Err(ErrorCode::MarshallingError);
            }
            Ok(Self::Create { op, mode, request, ttl_ms })
        };
        // An extension is validated and logged as a multi, even if it is sent alone.
        let alone = |op: MultiOp| Self::Multi(MultiRequest { ops: vec![op] });
        match op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer => {
                create(decode_body(&null_as_empty(body))?, None)
            }
            OpCode::CreateTtl => {
                let (request, ttl_ms) = decode_body::<CreateTtlRequest>(&null_as_empty(body))?.split();
                create(request, Some(ttl_ms))
            }
            OpCode::Delete => decode_body(body).map(Self::Delete),
            OpCode::SetData => decode_body(&null_as_empty(body)).map(Self::SetData),
            OpCode::SetAcl => decode_body(&null_as_empty(body)).map(Self::SetAcl),
            OpCode::Multi => decode_body(body).map(Self::Multi),
            OpCode::CreateIfNotExists => decode_body(body).map(|request| alone(MultiOp::Create(op, request))),
            OpCode::RemoveRecursive => decode_body(body).map(MultiOp::RemoveRecursive).map(alone),
            OpCode::Reconfig => decode_body(body).map(Self::Reconfig),
            OpCode::DeleteContainer => decode_body(body).map(Self::Reap),
            _ => Err(ErrorCode::Unimplemented),
        }
    }
}

/// Returns the create mode that `flags` select. A `createContainer` request creates a container whichever mode this is,
/// and uses only its sequential flag.
///
/// # Errors
/// `BADARGUMENTS` if the flags are unknown, or the TTL is out of range or does not match the flags. `UNIMPLEMENTED` if
/// TTL znodes are disabled.
pub(super) fn create_mode(config: &ReplicaConfig, flags: i32, ttl_ms: Option<i64>) -> Result<CreateMode, ErrorCode> {
    let mode = CreateMode::from_flags(flags).ok_or(ErrorCode::BadArguments)?;
    if mode.is_ttl() && !config.extended_types_enabled {
        return Err(ErrorCode::Unimplemented);
    }
    match ttl_ms {
        Some(ttl_ms) if mode.is_ttl() && (1..=EphemeralOwnerCodec::MAX_TTL_MS).contains(&ttl_ms) => Ok(mode),
        None if !mode.is_ttl() => Ok(mode),
        _ => Err(ErrorCode::BadArguments),
    }
}
