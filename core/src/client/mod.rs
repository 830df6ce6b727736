//! The async ZooKeeper client: sessions, operations and watches.
//!
//! ```no_run
//! use menagerie_core::client::{Client, Version};
//! use menagerie_core::wire::CreateMode;
//!
//! # async fn example() -> Result<(), menagerie_core::client::Error> {
//! let client = Client::connect("127.0.0.1:2181").await?;
//! let created = client.create("/greeting", "hello", CreateMode::Ephemeral).await?;
//! let (data, _stat, watch) = client.get_data_and_watch("/greeting").await?;
//! assert_eq!(data, "hello");
//! client.set_data("/greeting", "hi", Version::Is(created.stat.version)).await?;
//! println!("{:?}", watch.changed().await.kind);
//! client.close().await
//! # }
//! ```
//!
//! One task owns a client's sessions, one after another. Handles queue requests for it, the task performs the I/O, and
//! callers decode their own replies:
//!
//! ```text
//!  Client (clones) --- commands: unbounded, in call order ---> SessionDriver   task that owns the stream
//!     ^  Call <--------- oneshot: reply bytes ----------------     |  ^
//!     '  OneshotWatch, PersistentWatch <--- WatchEventQueue --     v  |
//!                                                             ClientSessionStateMachine    performs no I/O
//!                                                                |     |
//!                                               UnsentAndOutstandingRequests     ClientWatchTable
//! ```
//!
//! When DEBUG is enabled for the `tracing` target `menagerie_core::client::request`, each request gets a span with its
//! operation, path, session, xid, zxid, error and latency in microseconds.
//!
//! The client logs warnings while no server is available or the chroot is missing. `Client::unavailable_reason` returns
//! the same information.
//!
//! `ClientSessionStateMachine` and its components perform no I/O and read no clock: time is an argument, and bytes and
//! connection events are inputs and outputs. The client does not depend on the data tree, Zab or the server.

mod builder;
mod call;
mod chroot;
pub(crate) mod connect;
mod created;
#[cfg(all(feature = "sasl", feature = "tls"))]
#[doc(hidden)]
pub mod credentials;
mod error;
mod event;
mod handle;
mod net;
mod ops;
mod session;
mod settings;
mod state;
mod status;
mod task;
mod watch;

pub use builder::ClientBuilder;
pub use call::Call;
pub use created::CreatedNode;
pub use error::Error;
pub use error::connect_failure::{ConnectFailure, HostConnectFailure};
pub use error::unavailable::{ClientUnavailableReason, OutageWarningLabelGuard};
pub use event::{WatchedEvent, WatchedEventKind};
pub use handle::{Client, WeakClient};
pub use net::connector::{Connect, Duplex, OpenStreamFuture};
pub use net::hosts::{CONNECT_VARIABLE, DEFAULT_HOSTS};
pub use ops::membership::ReconfigBuilder;
pub use ops::multi::{MultiBuilder, MultiOpOutcome, MultiReadBuilder, MultiReadOutcome};
pub use ops::options::{CreateOptions, Version};
pub use ops::subtree::PagedChildNameStream;
pub use ops::walk::{TreeWalk, VisitedNode};
pub use state::{SessionCredentials, SessionState, SessionStateWatch};
pub use status::SessionStatus;
pub use task::close_delay::ClientCloseDelayGuard;
pub use watch::{OneshotWatch, PersistentWatch};

pub use crate::wire::AddWatchMode;
pub use crate::wire::ensemble::EnsembleConfig;
