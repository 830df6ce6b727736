//! The request and reply fields of every operation. One table drives encoding, decoding, printing and parsing.
//!
//! The table deliberately duplicates the protocol definition. If it reused the server's record types, a mistake in them
//! would go unnoticed.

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

const FLAGS: DifferentialRequestFieldType = DifferentialRequestFieldType::Named(&[
    ("persistent", 0),
    ("ephemeral", 1),
    ("sequential", 2),
    ("ephemeral_sequential", 3),
    ("container", 4),
    ("ttl", 5),
    ("sequential_ttl", 6),
]);
const VERSION: DifferentialRequestFieldType = DifferentialRequestFieldType::Named(&[("any", -1)]);
const WATCHER_TYPE: DifferentialRequestFieldType = DifferentialRequestFieldType::Named(&[
    ("children", 1),
    ("data", 2),
    ("any", 3),
    ("persistent", 4),
    ("persistent_recursive", 5),
]);
const WATCH_MODE: DifferentialRequestFieldType =
    DifferentialRequestFieldType::Named(&[("persistent", 0), ("persistent_recursive", 1)]);

const CREATE: &[DifferentialRequestFieldType] =
    &[DifferentialRequestFieldType::Path, DifferentialRequestFieldType::Data, DifferentialRequestFieldType::Acl, FLAGS];
const PATH: &[DifferentialRequestFieldType] = &[DifferentialRequestFieldType::Path];
const PATH_WATCH: &[DifferentialRequestFieldType] =
    &[DifferentialRequestFieldType::Path, DifferentialRequestFieldType::Watch];
const PATH_VERSION: &[DifferentialRequestFieldType] = &[DifferentialRequestFieldType::Path, VERSION];
const PATH_STAT: &[DifferentialReplyFieldType] = &[DifferentialReplyFieldType::Path, DifferentialReplyFieldType::Stat];
const STAT: &[DifferentialReplyFieldType] = &[DifferentialReplyFieldType::Stat];
const SET_WATCHES: &[DifferentialRequestFieldType] = &[
    DifferentialRequestFieldType::Zxid,
    DifferentialRequestFieldType::Paths,
    DifferentialRequestFieldType::Paths,
    DifferentialRequestFieldType::Paths,
];
const SET_WATCHES2: &[DifferentialRequestFieldType] = &[
    DifferentialRequestFieldType::Zxid,
    DifferentialRequestFieldType::Paths,
    DifferentialRequestFieldType::Paths,
    DifferentialRequestFieldType::Paths,
    DifferentialRequestFieldType::Paths,
    DifferentialRequestFieldType::Paths,
];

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
    op("create", 1, CREATE, &[DifferentialReplyFieldType::Path]),
    op("create2", 15, CREATE, PATH_STAT),
    op("createContainer", 19, CREATE, PATH_STAT),
    op(
        "createTTL",
        21,
        &[
            DifferentialRequestFieldType::Path,
            DifferentialRequestFieldType::Data,
            DifferentialRequestFieldType::Acl,
            FLAGS,
            DifferentialRequestFieldType::Long,
        ],
        PATH_STAT,
    ),
    op("delete", 2, PATH_VERSION, &[]),
    op("exists", 3, PATH_WATCH, STAT),
    op("getData", 4, PATH_WATCH, &[DifferentialReplyFieldType::Data, DifferentialReplyFieldType::Stat]),
    op("setData", 5, &[DifferentialRequestFieldType::Path, DifferentialRequestFieldType::Data, VERSION], STAT),
    op("getACL", 6, PATH, &[DifferentialReplyFieldType::Acl, DifferentialReplyFieldType::Stat]),
    op("setACL", 7, &[DifferentialRequestFieldType::Path, DifferentialRequestFieldType::Acl, VERSION], STAT),
    op("getChildren", 8, PATH_WATCH, &[DifferentialReplyFieldType::Names("children")]),
    op(
        "getChildren2",
        12,
        PATH_WATCH,
        &[DifferentialReplyFieldType::Names("children"), DifferentialReplyFieldType::Stat],
    ),
    op("sync", 9, PATH, &[DifferentialReplyFieldType::Path]),
    op(CHECK, 13, PATH_VERSION, &[]),
    op("multi", 14, &[DifferentialRequestFieldType::Ops], &[DifferentialReplyFieldType::Results]),
    op("multiRead", 22, &[DifferentialRequestFieldType::Ops], &[DifferentialReplyFieldType::Results]),
    op(
        "reconfig",
        16,
        &[
            DifferentialRequestFieldType::Text,
            DifferentialRequestFieldType::Text,
            DifferentialRequestFieldType::Text,
            DifferentialRequestFieldType::Long,
        ],
        &[DifferentialReplyFieldType::Data, DifferentialReplyFieldType::Stat],
    ),
    op("checkWatches", 17, &[DifferentialRequestFieldType::Path, WATCHER_TYPE], &[]),
    op("removeWatches", 18, &[DifferentialRequestFieldType::Path, WATCHER_TYPE], &[]),
    op(
        "addWatch",
        106,
        &[DifferentialRequestFieldType::Path, WATCH_MODE],
        &[DifferentialReplyFieldType::Int("result")],
    ),
    op("getEphemerals", 103, PATH, &[DifferentialReplyFieldType::Names("ephemerals")]),
    op("getAllChildrenNumber", 104, PATH, &[DifferentialReplyFieldType::Int("total")]),
    op("whoAmI", 107, &[], &[DifferentialReplyFieldType::Identities]),
    op("sasl", 102, &[DifferentialRequestFieldType::Data], &[DifferentialReplyFieldType::Data]),
    op("closeSession", -11, &[], &[]),
    op(RAW_OP, 0, &[DifferentialRequestFieldType::Int, DifferentialRequestFieldType::Raw], &[]),
    with_reserved_xid("ping", 11, -2, &[]),
    with_reserved_xid(
        "auth",
        100,
        -4,
        &[DifferentialRequestFieldType::Int, DifferentialRequestFieldType::Text, DifferentialRequestFieldType::Data],
    ),
    with_reserved_xid("setWatches", 101, -8, SET_WATCHES),
    with_reserved_xid("setWatches2", 105, -8, SET_WATCHES2),
];

/// Returns the operation with this opcode.
pub fn by_opcode(code: i32) -> Option<&'static DifferentialOpSchema> {
    OPS.iter().find(|spec| spec.code == code && spec.name != RAW_OP)
}

/// Returns the operation with this name.
pub fn by_name(name: &str) -> Option<&'static DifferentialOpSchema> {
    OPS.iter().find(|spec| spec.name == name)
}
