//! Snapshots of the sessions and the data tree, stored in a file or streamed to a learner.
//!
//! A snapshot is written while the server keeps serving, using a cursor that reads the tree in batches. It is therefore
//! *fuzzy*: it contains all transactions up to the zxid in its name, and possibly parts of later ones. Transactions are
//! idempotent, so loading the snapshot and replaying the log from that zxid yields the exact tree.

mod body;
mod image;
mod items;
mod reader;
mod receive;
mod verify;
mod write;

pub use super::compression::SnapshotCompression;
pub use image::{LoadedSnapshotImage, appears_complete, detect_compression, read, read_stream};
pub use items::SnapshotItem;
pub use reader::{SnapshotDigest, SnapshotReader};
pub(super) use receive::save_stream;
pub use verify::verify;
pub(super) use verify::{SnapshotVerifier, check_name};
pub use write::{
    SnapshotWriteOptions, WrittenSnapshot, sizes_with_compression, write, write_once_logged, write_stream,
};
