//! Records and constants of the operations that ZooKeeper does not have: ClickHouse Keeper's, and Menagerie's own.

use bytes::Bytes;

/// A `getData` of this path succeeds if the server offers the protocol extensions, which it does only if no member of
/// the ensemble runs ZooKeeper. The trailing slash makes the path invalid, so no znode can have it and ZooKeeper
/// replies `NONODE`.
pub const EXTENSIONS_PATH: &str = "/zookeeper/extensions/";

/// A `getData` of this path succeeds on every Menagerie server. It announces the extensions that involve no other
/// member, such as `memberReport`. Unlike [`EXTENSIONS_PATH`], it also works if some members run ZooKeeper.
pub const MEMBER_EXTENSIONS_PATH: &str = "/zookeeper/extensions/member/";

/// The path from which ClickHouse reads the features of its server.
pub const KEEPER_FEATURE_FLAGS_PATH: &str = "/keeper/feature_flags";

records! {
    /// The request record of `removeRecursive`.
    pub struct RemoveRecursiveRequest {
        /// Path of the subtree's root.
        pub path: String,
        /// The maximum number of znodes to delete, including the root. The server reads it as unsigned.
        pub limit: i32,
    }

    /// The request record of `getChildrenPage`.
    pub struct ChildrenPageRequest {
        /// Path of the parent.
        pub path: String,
        /// The cursor from the previous page, or 0 for the first page.
        pub cursor: i64,
        /// The maximum number of names to return; at least 1.
        pub limit: i32,
    }

    /// The response record of `getChildrenPage`.
    pub struct ChildrenPageResponse {
        /// The children's names, in no particular order.
        pub children: Vec<String>,
        /// The cursor for the next page, or 0 after the last page.
        pub cursor: i64,
    }

    /// The request record of `memberReport`.
    pub struct MemberReportRequest {
        /// Whether to include the load of the last 15 minutes.
        pub with_history: bool,
    }

    /// The response record of `memberReport`.
    pub struct MemberReportResponse {
        /// The report, as a JSON object.
        pub json: Option<Bytes>,
    }
}
