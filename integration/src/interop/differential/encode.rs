//! Encodes the requests of a script as frames, field by field, according to [`super::schema`].

use bytes::{Bytes, BytesMut};
use menagerie_core::wire::jute::{Encode, JuteBufMutExt};
use menagerie_core::wire::proto::{ConnectRequest, PASSWORD_LENGTH};
use menagerie_core::wire::{Acl, Zxid, frame};

use super::schema;
use super::step::{
    DifferentialConnectParams, DifferentialConnectPassword, DifferentialRequestArg, DifferentialScriptOp,
    DifferentialScriptRequest, DifferentialScriptZxid,
};

/// The values that resolve a script's symbolic zxids on one server.
#[derive(Debug, Clone, Copy)]
pub struct SymbolicZxidContext {
    /// The zxid from which a script's offsets, such as `+3`, are counted.
    pub base: i64,
    /// The last zxid that this client has seen.
    pub seen: i64,
}

impl SymbolicZxidContext {
    fn resolve(self, zxid: DifferentialScriptZxid) -> i64 {
        match zxid {
            DifferentialScriptZxid::After(count) => self.base + count,
            DifferentialScriptZxid::Exactly(zxid) => zxid,
            DifferentialScriptZxid::Seen => self.seen,
        }
    }
}

/// Encodes a request with the given xid.
pub fn request(request: &DifferentialScriptRequest, xid: i32, zxids: SymbolicZxidContext) -> BytesMut {
    let mut body = BytesMut::new();
    body.put_int(xid);
    body.put_int(opcode(&request.op));
    arguments(&mut body, &request.op, zxids);
    body.truncate(body.len().saturating_sub(request.cut));
    let mut out = BytesMut::new();
    frame::put(&mut out, |out| out.extend_from_slice(&body));
    out
}

/// Returns the opcode of an operation.
pub fn opcode(op: &DifferentialScriptOp) -> i32 {
    match op.args.first() {
        Some(DifferentialRequestArg::Int(opcode)) if op.spec.name == schema::RAW_OP => *opcode,
        _ => op.spec.code,
    }
}

/// Encodes a connect request for a client with the given session id and password.
pub fn connect(
    connect: &DifferentialConnectParams,
    session: i64,
    own_password: &[u8],
    zxids: SymbolicZxidContext,
) -> Bytes {
    let session_id = if connect.resume { session } else { 0 };
    let own_password = if connect.resume { own_password } else { &[0; PASSWORD_LENGTH] };
    let password = match connect.password {
        DifferentialConnectPassword::Own => Some(own_password.to_vec()),
        DifferentialConnectPassword::Wrong => Some(own_password.iter().map(|byte| byte ^ 1).collect()),
        DifferentialConnectPassword::Null => None,
        DifferentialConnectPassword::Empty => Some(Vec::new()),
    };
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid(zxids.resolve(connect.seen)),
        timeout_ms: connect.timeout_ms,
        session_id,
        password: password.map(Bytes::from),
        read_only: None,
    };
    let mut out = BytesMut::new();
    frame::put(&mut out, |out| {
        request.encode(out);
        out.extend(connect.read_only);
    });
    out.freeze()
}

/// Encodes the arguments of an operation, except for the opcode of a raw one.
fn arguments(out: &mut BytesMut, op: &DifferentialScriptOp, zxids: SymbolicZxidContext) {
    let first = usize::from(op.spec.name == schema::RAW_OP);
    op.args.iter().skip(first).for_each(|arg| argument(out, arg, zxids));
}

fn argument(out: &mut BytesMut, arg: &DifferentialRequestArg, zxids: SymbolicZxidContext) {
    match arg {
        DifferentialRequestArg::Str(string) => out.put_opt_str(string.as_deref()),
        DifferentialRequestArg::Data(data) => out.put_buffer(data.as_deref()),
        DifferentialRequestArg::Acl(None) | DifferentialRequestArg::Paths(None) => out.put_int(-1),
        DifferentialRequestArg::Acl(Some(acl)) => {
            out.put_int(acl.len() as i32);
            for entry in acl {
                acl_entry(out, entry);
            }
        }
        DifferentialRequestArg::Byte(byte) => out.extend_from_slice(&[*byte]),
        DifferentialRequestArg::Int(number) => out.put_int(*number),
        DifferentialRequestArg::Long(number) => out.put_long(*number),
        DifferentialRequestArg::Zxid(zxid) => out.put_long(zxids.resolve(*zxid)),
        DifferentialRequestArg::Paths(Some(paths)) => out.put_vector(paths),
        DifferentialRequestArg::Raw(bytes) => out.extend_from_slice(bytes),
        DifferentialRequestArg::Ops(ops) => {
            for op in ops {
                multi_header(out, opcode(op), false);
                arguments(out, op, zxids);
            }
            multi_header(out, -1, true);
        }
    }
}

/// Encodes an ACL entry. As elsewhere in scripts, the text `null` stands for a null string.
fn acl_entry(out: &mut BytesMut, entry: &Acl) {
    let nullable = |text: &str| if text == "null" { None } else { Some(text.to_owned()) };
    entry.perms.encode(out);
    nullable(&entry.id.scheme).encode(out);
    nullable(&entry.id.id).encode(out);
}

fn multi_header(out: &mut BytesMut, op: i32, done: bool) {
    out.put_int(op);
    out.put_bool(done);
    out.put_int(-1);
}
