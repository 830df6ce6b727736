//! The async client: a session with an ensemble, its operations, its watches.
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
//! One task owns a session. Handles put requests into its queue, the task moves bytes, and callers decode their own replies:
//!
//! ```text
//!  Client (clones) --- Command: unbounded queue, in order of calls ---> transport   the session's task, with its stream
//!     ^  Call <--------- oneshot: the reply's bytes ------------------     |  ^
//!     '  OneshotWatch, PersistentWatch <--- EventQueue ---------------     v  |
//!                                                                       session     pure: connect, ping, expire, re-watch
//!                                                                       |     |
//!                                                                  pending   watch_table, rewatch
//! ```
//!
//! Each request has a `tracing` span of the target `menagerie_core::client::request` where somebody listens to it at DEBUG: with the
//! operation, path, session, xid, zxid, error and latency in microseconds.
//!
//! Nobody waits in silence: `unserved` says when there is no server, `root` when the chroot is missing, and `obstacle` tells whoever asks.
//!
//! `session`, `pending`, `watch_table`, `rewatch` and `reminder` have no clock and no socket: time is an argument, bytes and connections are
//! inputs and outputs. This module never knows the tree, Zab or the server.

mod builder;
mod call;
mod chroot;
mod clock;
mod completion;
mod connect;
mod connect_failure;
mod connect_string;
#[cfg(feature = "cli")]
mod connections;
mod connector;
mod create_record;
mod created;
mod error;
mod event;
mod event_queue;
mod executor;
mod handle;
mod hosts;
#[cfg(feature = "kerberos")]
mod kerberos;
mod login;
mod membership;
mod missing_chroot;
mod multi;
mod obstacle;
mod options;
mod pending;
mod published;
mod question;
mod reads;
mod refused;
mod reminder;
mod reopen;
mod request;
mod rewatch;
mod root;
#[cfg(feature = "sasl")]
mod sasl;
mod session;
mod settings;
mod shared;
mod state;
mod status;
mod trace;
mod transport;
mod walk;
mod watch;
mod watch_table;
mod writes;

pub use builder::ClientBuilder;
pub use call::Call;
pub use connect_failure::{ConnectFailure, HostFailure};
pub use connector::{Connect, Connecting, Duplex};
pub use created::Created;
pub use error::Error;
pub use event::{EventKind, WatchedEvent};
pub use handle::{Client, WeakClient};
pub use hosts::{CONNECT_VARIABLE, DEFAULT_HOSTS};
pub use membership::Reconfig;
pub use multi::{Multi, MultiOutcome, MultiRead, MultiReadOutcome};
pub use obstacle::{Obstacle, Purpose};
pub use options::{CreateOptions, Version};
pub use state::{SessionCredentials, State, StateWatch};
pub use status::Status;
pub use walk::{Visited, Walk};
pub use watch::{OneshotWatch, PersistentWatch};

pub use crate::wire::AddWatchMode;
pub use crate::wire::ensemble::Ensemble;
