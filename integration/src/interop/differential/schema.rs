//! The request and reply fields of every operation. One table drives encoding, decoding, printing and parsing.
//!
//! The table deliberately duplicates the protocol definition. If it reused the server's record types, a mistake in them
//! would go unnoticed.

use self::DifferentialReplyFieldType as Reply;
use self::DifferentialRequestFieldType::{Acl, Data, Int, Long, Named, Ops, Path, Paths, Raw, Text, Watch, Zxid};

/// The type of a field in a request record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DifferentialRequestFieldType {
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
    Named(DifferentialFieldValueNames),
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
pub type DifferentialFieldValueNames = &'static [(&'static str, i32)];

/// The type of a field in a reply record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DifferentialReplyFieldType {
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
pub struct DifferentialOpSchema {
    /// The operation's name in scripts.
    pub name: &'static str,
    /// The opcode.
    pub code: i32,
    /// The operation's reserved xid, or `None` if it uses the client's next xid.
    pub xid: Option<i32>,
    /// The fields of the request, in wire order.
    pub request: &'static [DifferentialRequestFieldType],
    /// The fields of the reply, in wire order.
    pub reply: &'static [DifferentialReplyFieldType],
}

const FLAGS: DifferentialRequestFieldType = Named(&[
    ("persistent", 0),
    ("ephemeral", 1),
    ("sequential", 2),
    ("ephemeral_sequential", 3),
    ("container", 4),
    ("ttl", 5),
    ("sequential_ttl", 6),
]);
const VERSION: DifferentialRequestFieldType = Named(&[("any", -1)]);
const WATCHER_TYPE: DifferentialRequestFieldType =
    Named(&[("children", 1), ("data", 2), ("any", 3), ("persistent", 4), ("persistent_recursive", 5)]);
const WATCH_MODE: DifferentialRequestFieldType = Named(&[("persistent", 0), ("persistent_recursive", 1)]);

const fn op(
    name: &'static str,
    code: i32,
    request: &'static [DifferentialRequestFieldType],
    reply: &'static [DifferentialReplyFieldType],
) -> DifferentialOpSchema {
    DifferentialOpSchema { name, code, xid: None, request, reply }
}

const fn with_reserved_xid(
    name: &'static str,
    code: i32,
    xid: i32,
    request: &'static [DifferentialRequestFieldType],
) -> DifferentialOpSchema {
    DifferentialOpSchema { name, code, xid: Some(xid), request, reply: &[] }
}

/// The name of the pseudo-operation that sends an arbitrary opcode, given as its first argument, with arbitrary bytes.
pub const RAW_OP: &str = "op";

/// The name of the `check` operation, which is only valid inside a multi.
pub const CHECK: &str = "check";

/// All client operations.
pub const OPS: &[DifferentialOpSchema] = &[
    op("create", 1, &[Path, Data, Acl, FLAGS], &[Reply::Path]),
    op("create2", 15, &[Path, Data, Acl, FLAGS], &[Reply::Path, Reply::Stat]),
    op("createContainer", 19, &[Path, Data, Acl, FLAGS], &[Reply::Path, Reply::Stat]),
    op("createTTL", 21, &[Path, Data, Acl, FLAGS, Long], &[Reply::Path, Reply::Stat]),
    op("delete", 2, &[Path, VERSION], &[]),
    op("exists", 3, &[Path, Watch], &[Reply::Stat]),
    op("getData", 4, &[Path, Watch], &[Reply::Data, Reply::Stat]),
    op("setData", 5, &[Path, Data, VERSION], &[Reply::Stat]),
    op("getACL", 6, &[Path], &[Reply::Acl, Reply::Stat]),
    op("setACL", 7, &[Path, Acl, VERSION], &[Reply::Stat]),
    op("getChildren", 8, &[Path, Watch], &[Reply::Names("children")]),
    op("getChildren2", 12, &[Path, Watch], &[Reply::Names("children"), Reply::Stat]),
    op("sync", 9, &[Path], &[Reply::Path]),
    op(CHECK, 13, &[Path, VERSION], &[]),
    op("multi", 14, &[Ops], &[Reply::Results]),
    op("multiRead", 22, &[Ops], &[Reply::Results]),
    op("reconfig", 16, &[Text, Text, Text, Long], &[Reply::Data, Reply::Stat]),
    op("checkWatches", 17, &[Path, WATCHER_TYPE], &[]),
    op("removeWatches", 18, &[Path, WATCHER_TYPE], &[]),
    op("addWatch", 106, &[Path, WATCH_MODE], &[Reply::Int("result")]),
    op("getEphemerals", 103, &[Path], &[Reply::Names("ephemerals")]),
    op("getAllChildrenNumber", 104, &[Path], &[Reply::Int("total")]),
    op("whoAmI", 107, &[], &[Reply::Identities]),
    op("sasl", 102, &[Data], &[Reply::Data]),
    op("closeSession", -11, &[], &[]),
    op(RAW_OP, 0, &[Int, Raw], &[]),
    with_reserved_xid("ping", 11, -2, &[]),
    with_reserved_xid("auth", 100, -4, &[Int, Text, Data]),
    with_reserved_xid("setWatches", 101, -8, &[Zxid, Paths, Paths, Paths]),
    with_reserved_xid("setWatches2", 105, -8, &[Zxid, Paths, Paths, Paths, Paths, Paths]),
];

/// Returns the operation with this opcode.
pub fn by_opcode(code: i32) -> Option<&'static DifferentialOpSchema> {
    OPS.iter().find(|spec| spec.code == code && spec.name != RAW_OP)
}

/// Returns the operation with this name.
pub fn by_name(name: &str) -> Option<&'static DifferentialOpSchema> {
    OPS.iter().find(|spec| spec.name == name)
}
