//! The request and reply fields of every operation. One table drives encoding, decoding, printing and parsing.
//!
//! The table deliberately duplicates the protocol definition. If it reused the server's record types, a mistake in them
//! would go unnoticed.

/// The type of a field in a request record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestFieldType {
    /// A nullable string that holds a path.
    Path,
    /// Any other nullable string.
    Text,
    /// A nullable buffer.
    Data,
    /// A nullable vector of ACL entries.
    Acl,
    /// The boolean watch flag.
    Watch,
    /// An `i32` with symbolic names for some values.
    Named(FieldValueNames),
    /// An `i32`.
    Int,
    /// An `i64`.
    Long,
    /// A zxid, which a script can give as an offset from its start.
    Zxid,
    /// A nullable vector of nullable strings.
    Paths,
    /// The operations of a multi, with their headers.
    Ops,
    /// Raw bytes up to the end of the frame.
    Raw,
}

/// Symbolic names for values of a field. Other values are written as numbers.
pub type FieldValueNames = &'static [(&'static str, i32)];

/// The type of a field in a reply record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplyFieldType {
    /// A nullable string.
    Path,
    /// A nullable buffer.
    Data,
    /// A vector of ACL entries.
    Acl,
    /// A `Stat`.
    Stat,
    /// A vector of strings, and the field's name in transcripts.
    Names(&'static str),
    /// An `i32`, and the field's name in transcripts.
    Int(&'static str),
    /// A vector of identities.
    Identities,
    /// The results of a multi.
    Results,
}

/// The wire format of one operation.
#[derive(Debug, PartialEq, Eq)]
pub struct OpWireFormat {
    /// The operation's name in scripts.
    pub name: &'static str,
    /// The opcode.
    pub code: i32,
    /// The operation's reserved xid, or `None` if it uses the client's next xid.
    pub xid: Option<i32>,
    /// The fields of the request, in wire order.
    pub request: &'static [RequestFieldType],
    /// The fields of the reply, in wire order.
    pub reply: &'static [ReplyFieldType],
}

const FLAGS: RequestFieldType = RequestFieldType::Named(&[
    ("persistent", 0),
    ("ephemeral", 1),
    ("sequential", 2),
    ("ephemeral_sequential", 3),
    ("container", 4),
    ("ttl", 5),
    ("sequential_ttl", 6),
]);
const VERSION: RequestFieldType = RequestFieldType::Named(&[("any", -1)]);
const WATCHER_TYPE: RequestFieldType = RequestFieldType::Named(&[
    ("children", 1),
    ("data", 2),
    ("any", 3),
    ("persistent", 4),
    ("persistent_recursive", 5),
]);
const WATCH_MODE: RequestFieldType = RequestFieldType::Named(&[("persistent", 0), ("persistent_recursive", 1)]);

const CREATE: &[RequestFieldType] = &[RequestFieldType::Path, RequestFieldType::Data, RequestFieldType::Acl, FLAGS];
const PATH: &[RequestFieldType] = &[RequestFieldType::Path];
const PATH_WATCH: &[RequestFieldType] = &[RequestFieldType::Path, RequestFieldType::Watch];
const PATH_VERSION: &[RequestFieldType] = &[RequestFieldType::Path, VERSION];
const PATH_STAT: &[ReplyFieldType] = &[ReplyFieldType::Path, ReplyFieldType::Stat];
const STAT: &[ReplyFieldType] = &[ReplyFieldType::Stat];
const SET_WATCHES: &[RequestFieldType] =
    &[RequestFieldType::Zxid, RequestFieldType::Paths, RequestFieldType::Paths, RequestFieldType::Paths];
const SET_WATCHES2: &[RequestFieldType] = &[
    RequestFieldType::Zxid,
    RequestFieldType::Paths,
    RequestFieldType::Paths,
    RequestFieldType::Paths,
    RequestFieldType::Paths,
    RequestFieldType::Paths,
];

const fn op(
    name: &'static str,
    code: i32,
    request: &'static [RequestFieldType],
    reply: &'static [ReplyFieldType],
) -> OpWireFormat {
    OpWireFormat { name, code, xid: None, request, reply }
}

const fn with_reserved_xid(
    name: &'static str,
    code: i32,
    xid: i32,
    request: &'static [RequestFieldType],
) -> OpWireFormat {
    OpWireFormat { name, code, xid: Some(xid), request, reply: &[] }
}

/// The name of the pseudo-operation that sends an arbitrary opcode, given as its first argument, with arbitrary bytes.
pub const RAW_OP: &str = "op";

/// The name of the `check` operation, which is only valid inside a multi.
pub const CHECK: &str = "check";

/// All client operations.
pub const OPS: &[OpWireFormat] = &[
    op("create", 1, CREATE, &[ReplyFieldType::Path]),
    op("create2", 15, CREATE, PATH_STAT),
    op("createContainer", 19, CREATE, PATH_STAT),
    op(
        "createTTL",
        21,
        &[RequestFieldType::Path, RequestFieldType::Data, RequestFieldType::Acl, FLAGS, RequestFieldType::Long],
        PATH_STAT,
    ),
    op("delete", 2, PATH_VERSION, &[]),
    op("exists", 3, PATH_WATCH, STAT),
    op("getData", 4, PATH_WATCH, &[ReplyFieldType::Data, ReplyFieldType::Stat]),
    op("setData", 5, &[RequestFieldType::Path, RequestFieldType::Data, VERSION], STAT),
    op("getACL", 6, PATH, &[ReplyFieldType::Acl, ReplyFieldType::Stat]),
    op("setACL", 7, &[RequestFieldType::Path, RequestFieldType::Acl, VERSION], STAT),
    op("getChildren", 8, PATH_WATCH, &[ReplyFieldType::Names("children")]),
    op("getChildren2", 12, PATH_WATCH, &[ReplyFieldType::Names("children"), ReplyFieldType::Stat]),
    op("sync", 9, PATH, &[ReplyFieldType::Path]),
    op(CHECK, 13, PATH_VERSION, &[]),
    op("multi", 14, &[RequestFieldType::Ops], &[ReplyFieldType::Results]),
    op("multiRead", 22, &[RequestFieldType::Ops], &[ReplyFieldType::Results]),
    op(
        "reconfig",
        16,
        &[RequestFieldType::Text, RequestFieldType::Text, RequestFieldType::Text, RequestFieldType::Long],
        &[ReplyFieldType::Data, ReplyFieldType::Stat],
    ),
    op("checkWatches", 17, &[RequestFieldType::Path, WATCHER_TYPE], &[]),
    op("removeWatches", 18, &[RequestFieldType::Path, WATCHER_TYPE], &[]),
    op("addWatch", 106, &[RequestFieldType::Path, WATCH_MODE], &[ReplyFieldType::Int("result")]),
    op("getEphemerals", 103, PATH, &[ReplyFieldType::Names("ephemerals")]),
    op("getAllChildrenNumber", 104, PATH, &[ReplyFieldType::Int("total")]),
    op("whoAmI", 107, &[], &[ReplyFieldType::Identities]),
    op("sasl", 102, &[RequestFieldType::Data], &[ReplyFieldType::Data]),
    op("closeSession", -11, &[], &[]),
    op(RAW_OP, 0, &[RequestFieldType::Int, RequestFieldType::Raw], &[]),
    with_reserved_xid("ping", 11, -2, &[]),
    with_reserved_xid("auth", 100, -4, &[RequestFieldType::Int, RequestFieldType::Text, RequestFieldType::Data]),
    with_reserved_xid("setWatches", 101, -8, SET_WATCHES),
    with_reserved_xid("setWatches2", 105, -8, SET_WATCHES2),
];

/// Returns the operation with this opcode.
pub fn by_opcode(code: i32) -> Option<&'static OpWireFormat> {
    OPS.iter().find(|spec| spec.code == code && spec.name != RAW_OP)
}

/// Returns the operation with this name.
pub fn by_name(name: &str) -> Option<&'static OpWireFormat> {
    OPS.iter().find(|spec| spec.name == name)
}
