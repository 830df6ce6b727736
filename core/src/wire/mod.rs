//! The data types of the ZooKeeper protocol: ACLs, stats, zxids, error codes, paths and ensemble membership. This
//! module performs no I/O and does not depend on the data tree.
//!
//! The book's page "The wire protocol" (`book/src/reference/wire-protocol.md`) describes the protocol.

#[macro_use]
mod record;

mod create_mode;
mod data;
#[cfg(feature = "digest")]
mod digest;
pub mod ensemble;
mod error_code;
mod host_port;
mod op_code;
pub mod path;
mod secret;
mod watch_event;
mod zxid;

// Internals. They are public only for the command-line programs, the tests and the fuzz targets.
#[doc(hidden)]
pub mod acl;
#[doc(hidden)]
pub mod frame;
#[doc(hidden)]
pub mod jute;
#[doc(hidden)]
pub mod persistence;
#[cfg(any(feature = "server", feature = "tls"))]
#[doc(hidden)]
pub mod properties;
#[doc(hidden)]
pub mod proto;
#[doc(hidden)]
pub mod quorum;
#[doc(hidden)]
pub mod quota;
#[doc(hidden)]
pub mod txn;

pub use create_mode::CreateMode;
#[doc(hidden)]
pub use data::StatPersisted;
pub use data::{Acl, EphemeralOwnerCodec, Id, Perms, Stat};
#[cfg(feature = "digest")]
pub use digest::digest_id;
pub use error_code::ErrorCode;
pub use host_port::HostPort;
#[doc(hidden)]
pub use host_port::{is_wildcard_host, normalize_host};
pub use op_code::OpCode;
#[doc(inline)]
pub use proto::ClientInfo;
pub use secret::Secret;
pub use watch_event::AddWatchMode;
#[doc(hidden)]
pub use watch_event::{KeeperState, WatchEventType, WatcherKind};
pub use zxid::Zxid;
