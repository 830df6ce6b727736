//! The header of transaction log and snapshot files.

records! {
    /// The header that identifies a file as a transaction log or a snapshot.
    pub struct FileHeader {
        /// The file type: [`LOG_MAGIC`] or [`SNAPSHOT_MAGIC`].
        pub magic: i32,
        /// The format version, always [`FORMAT_VERSION`].
        pub version: i32,
        /// The database id: 0 in logs and -1 in snapshots.
        pub dbid: i64,
    }
}

/// Magic number of a transaction log file (`ZKLG` in ASCII).
pub const LOG_MAGIC: i32 = 0x5a4b_4c47;
/// Magic number of a snapshot file (`ZKSN` in ASCII).
pub const SNAPSHOT_MAGIC: i32 = 0x5a4b_534e;
/// Format version of both transaction logs and snapshots.
pub const FORMAT_VERSION: i32 = 2;
