//! The records of `multi` and `multiRead`. Requests and responses are a sequence of header and record pairs, terminated
//! by a header with `done` set.

use bytes::{Bytes, BytesMut};

use super::{
    CreateRequest, CreateTtlRequest, PathVersionRequest, RemoveRecursiveRequest, SetDataRequest, WatchableReadRequest,
};
use crate::wire::jute::{Decode, DecodeError, Encode, JuteBufMutExt, JuteReader};
use crate::wire::{OpCode, Stat};

records! {
    /// The header before each operation or result in a multi.
    pub struct MultiHeader {
        /// The opcode, or -1 for an error result and in the terminating header.
        pub op: i32,
        /// Whether this is the terminating header.
        pub done: bool,
        /// The result's error code. It is -1 in requests and in the terminating header.
        pub err: i32,
    }
}

const END_HEADER: MultiHeader = MultiHeader { op: -1, done: true, err: -1 };

/// One operation in a `multi` or `multiRead` request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MultiOp {
    /// A `create`, `create2`, `createContainer` or `createIfNotExists` operation.
    Create(
        /// The opcode, which selects one of the four operations.
        OpCode,
        /// The path, data, ACL and mode of the new znode.
        CreateRequest,
    ),
    /// A `createTTL` operation.
    CreateTtl(
        /// The path, data, ACL, mode and time to live of the new znode.
        CreateTtlRequest,
    ),
    /// A `delete` operation.
    Delete(
        /// The path and expected version of the znode to delete.
        PathVersionRequest,
    ),
    /// A `setData` operation.
    SetData(
        /// The path, new data and expected version of the znode.
        SetDataRequest,
    ),
    /// A `check` operation, which verifies a znode's version.
    Check(
        /// The path and expected version of the znode to check.
        PathVersionRequest,
    ),
    /// A `checkNotExists` operation.
    CheckNotExists(
        /// The path of the znode, and the version that it must not have. With -1, the znode must not exist.
        PathVersionRequest,
    ),
    /// A `removeRecursive` operation.
    RemoveRecursive(
        /// The root and maximum size of the subtree to delete.
        RemoveRecursiveRequest,
    ),
    /// A `getData` operation. Its watch flag is ignored.
    GetData(
        /// The path of the znode to read.
        WatchableReadRequest,
    ),
    /// A `getChildren` operation. Its watch flag is ignored.
    GetChildren(
        /// The path of the znode whose children are listed.
        WatchableReadRequest,
    ),
}

impl MultiOp {
    /// Returns the opcode for the operation's header.
    pub fn op_code(&self) -> OpCode {
        match self {
            MultiOp::Create(op, _) => *op,
            MultiOp::CreateTtl(_) => OpCode::CreateTtl,
            MultiOp::Delete(_) => OpCode::Delete,
            MultiOp::SetData(_) => OpCode::SetData,
            MultiOp::Check(_) => OpCode::Check,
            MultiOp::CheckNotExists(_) => OpCode::CheckNotExists,
            MultiOp::RemoveRecursive(_) => OpCode::RemoveRecursive,
            MultiOp::GetData(_) => OpCode::GetData,
            MultiOp::GetChildren(_) => OpCode::GetChildren,
        }
    }

    /// Returns whether the operation is a read, which is allowed only in a `multiRead`.
    pub fn is_read(&self) -> bool {
        matches!(self, MultiOp::GetData(_) | MultiOp::GetChildren(_))
    }
}

/// The request record of `multi` and `multiRead`. The decoder accepts a mix of reads and writes, but the server rejects
/// it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MultiRequest {
    /// The operations, in execution order.
    pub ops: Vec<MultiOp>,
}

impl Encode for MultiRequest {
    fn encode(&self, out: &mut BytesMut) {
        for op in &self.ops {
            MultiHeader { op: op.op_code().code(), done: false, err: -1 }.encode(out);
            match op {
                MultiOp::Create(_, request) => request.encode(out),
                MultiOp::CreateTtl(request) => request.encode(out),
                MultiOp::Delete(request) | MultiOp::Check(request) | MultiOp::CheckNotExists(request) => {
                    request.encode(out);
                }
                MultiOp::RemoveRecursive(request) => request.encode(out),
                MultiOp::SetData(request) => request.encode(out),
                MultiOp::GetData(request) | MultiOp::GetChildren(request) => request.encode(out),
            }
        }
        END_HEADER.encode(out);
    }
}

impl Decode for MultiRequest {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        let mut ops = Vec::new();
        loop {
            let header = MultiHeader::decode(reader)?;
            if header.done {
                return Ok(MultiRequest { ops });
            }
            ops.push(decode_op(header.op, reader)?);
        }
    }
}

fn decode_op(code: i32, reader: &mut JuteReader<'_>) -> Result<MultiOp, DecodeError> {
    Ok(match OpCode::from_i32(code) {
        Some(op @ (OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateIfNotExists)) => {
            MultiOp::Create(op, CreateRequest::decode(reader)?)
        }
        Some(OpCode::CreateTtl) => MultiOp::CreateTtl(CreateTtlRequest::decode(reader)?),
        Some(OpCode::Delete) => MultiOp::Delete(PathVersionRequest::decode(reader)?),
        Some(OpCode::SetData) => MultiOp::SetData(SetDataRequest::decode(reader)?),
        Some(OpCode::Check) => MultiOp::Check(PathVersionRequest::decode(reader)?),
        Some(OpCode::CheckNotExists) => MultiOp::CheckNotExists(PathVersionRequest::decode(reader)?),
        Some(OpCode::RemoveRecursive) => MultiOp::RemoveRecursive(RemoveRecursiveRequest::decode(reader)?),
        Some(OpCode::GetData) => MultiOp::GetData(WatchableReadRequest::decode(reader)?),
        Some(OpCode::GetChildren) => MultiOp::GetChildren(WatchableReadRequest::decode(reader)?),
        _ => {
            return Err(DecodeError::BadValue { field: "opcode in a multi request", value: code.into() });
        }
    })
}

/// The result of one operation in a `multi` or `multiRead`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MultiResult {
    /// The result of a create operation.
    Created {
        /// Path of the new znode, including any sequence number.
        path: String,
        /// The new znode's stat. `None` for `create` and `createIfNotExists`, and for all creates on ZooKeeper before
        /// 3.8.2.
        stat: Option<Stat>,
    },
    /// The result of `delete`.
    Deleted,
    /// The result of `setData`.
    DataSet {
        /// The znode's new stat.
        stat: Stat,
    },
    /// The result of `check`.
    Checked,
    /// The result of `getData`.
    Data {
        /// The znode's data.
        data: Option<Bytes>,
        /// The znode's stat.
        stat: Stat,
    },
    /// The result of `getChildren`.
    Children {
        /// The children's names.
        children: Vec<String>,
    },
    /// The operation failed, or was rolled back or skipped because another operation failed.
    Error {
        /// The operation's error code. It is 0 if the operation was rolled back, and `RUNTIMEINCONSISTENCY` if it was
        /// skipped.
        err: i32,
    },
}

/// The response record of `multi` and `multiRead`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MultiResponse {
    /// One result per operation, in request order.
    pub results: Vec<MultiResult>,
}

impl Encode for MultiResponse {
    fn encode(&self, out: &mut BytesMut) {
        for result in &self.results {
            result.encode(out);
        }
        END_HEADER.encode(out);
    }
}

/// Encodes one result with its header. The caller must append the terminating header after the last result.
impl Encode for MultiResult {
    fn encode(&self, out: &mut BytesMut) {
        let header = |op: OpCode, out: &mut BytesMut| {
            MultiHeader { op: op.code(), done: false, err: 0 }.encode(out);
        };
        match self {
            MultiResult::Created { path, stat: None } => {
                header(OpCode::Create, out);
                out.put_str(path);
            }
            MultiResult::Created { path, stat: Some(stat) } => {
                header(OpCode::Create2, out);
                out.put_str(path);
                stat.encode(out);
            }
            MultiResult::Deleted => header(OpCode::Delete, out),
            MultiResult::DataSet { stat } => {
                header(OpCode::SetData, out);
                stat.encode(out);
            }
            MultiResult::Checked => header(OpCode::Check, out),
            MultiResult::Data { data, stat } => {
                header(OpCode::GetData, out);
                out.put_buffer(data.as_deref());
                stat.encode(out);
            }
            MultiResult::Children { children } => {
                header(OpCode::GetChildren, out);
                out.put_vector(children);
            }
            MultiResult::Error { err } => {
                MultiHeader { op: OpCode::Error.code(), done: false, err: *err }.encode(out);
                out.put_int(*err);
            }
        }
    }
}

impl Decode for MultiResponse {
    fn decode(reader: &mut JuteReader<'_>) -> Result<Self, DecodeError> {
        let mut results = Vec::new();
        loop {
            let header = MultiHeader::decode(reader)?;
            if header.done {
                return Ok(MultiResponse { results });
            }
            results.push(decode_result(header.op, reader)?);
        }
    }
}

fn decode_result(code: i32, reader: &mut JuteReader<'_>) -> Result<MultiResult, DecodeError> {
    Ok(match OpCode::from_i32(code) {
        Some(OpCode::Create) => MultiResult::Created { path: reader.string()?, stat: None },
        Some(OpCode::Create2) => MultiResult::Created { path: reader.string()?, stat: Some(Stat::decode(reader)?) },
        Some(OpCode::Delete) => MultiResult::Deleted,
        Some(OpCode::SetData) => MultiResult::DataSet { stat: Stat::decode(reader)? },
        Some(OpCode::Check) => MultiResult::Checked,
        Some(OpCode::GetData) => MultiResult::Data { data: reader.buffer()?, stat: Stat::decode(reader)? },
        Some(OpCode::GetChildren) => MultiResult::Children { children: Vec::decode(reader)? },
        Some(OpCode::Error) => MultiResult::Error { err: reader.int()? },
        _ => {
            return Err(DecodeError::BadValue { field: "opcode in a multi response", value: code.into() });
        }
    })
}
