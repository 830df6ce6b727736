//! A replicated coordination service that speaks the ZooKeeper protocol, and an async client for it.
//!
//! The service stores a tree of small data nodes (znodes). Clients open a session, read and write znodes, and watch
//! them for changes. The client runs on tokio and also works with Apache ZooKeeper. The server can run inside your
//! process, which is useful for tests.
//!
//! Use this crate to work with znodes directly or to embed a server. For locks, leader election, queues and other
//! coordination patterns, use [`menagerie-recipes`](https://docs.rs/menagerie-recipes) instead. It is built on this
//! client and handles connection loss and session expiry for you.
//!
//! # Example
//!
//! This example starts a server in the process, creates a znode and waits for it to change. It needs the features
//! `client` and `server`.
//!
#![cfg_attr(all(feature = "client", feature = "server"), doc = "```")]
#![cfg_attr(not(all(feature = "client", feature = "server")), doc = "```ignore")]
//! use menagerie_core::client::{Client, WatchedEventKind, Version};
//! use menagerie_core::embedded::Server;
//! use menagerie_core::wire::CreateMode;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let server = Server::start().await?;
//!     let client = Client::connect(server.connect_string()).await?;
//!
//!     client.create("/greeting", "hello", CreateMode::Persistent).await?;
//!     let (data, stat, watch) = client.get_data_and_watch("/greeting").await?;
//!     assert_eq!(data, "hello");
//!
//!     // The write succeeds only if the znode has not changed since the read.
//!     client.set_data("/greeting", "hi", Version::Is(stat.version)).await?;
//!     assert_eq!(watch.changed().await.kind, WatchedEventKind::NodeDataChanged);
//!
//!     client.close().await?;
//!     server.stop().await;
//!     Ok(())
//! }
//! ```
//!
//! # Modules
//!
//! | Module | Contents | Feature |
//! | --- | --- | --- |
//! | `client` | Sessions, operations and watches. Start with `Client`. | `client` |
//! | `embedded` | An in-process server or ensemble on free ports | `server` |
//! | `server` | The server and its configuration | `server` |
//! | `security` | TLS and SASL settings | `tls`, `sasl` or `kerberos` |
//! | `wire` | ACLs, stats, zxids, error codes, paths and ensemble membership | always available |
//!
//! # Features
//!
//! | Feature | Provides |
//! | --- | --- |
//! | `client` (default) | The async client |
//! | `digest` (default) | `digest` ACL ids from `user:password` |
//! | `sasl` | SASL authentication with DIGEST-MD5, and JAAS files |
//! | `kerberos` | Kerberos authentication. Links to the system's GSSAPI library. |
//! | `tls` | TLS for the client and the server |
//! | `server` | The server and embedded servers |
//! | `admin` | The server's HTTP port: metrics, health checks, commands, backups and the console |
//! | `replica` | The server's state machines and storage. Enabled by `server`; has no documented API. |
//!
//! The client compiles on Linux, macOS and Windows. `server`, `admin` and `replica` need Unix. Only Linux is tested.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

#[cfg(all(feature = "replica", not(unix)))]
compile_error!(
    "the Menagerie server needs Unix; disable the features `server`, `admin` and `replica` of menagerie-core, and \
     `testing` of menagerie-recipes, or build in WSL"
);

#[cfg(feature = "client")]
pub mod client;
#[cfg(any(feature = "server", feature = "tls"))]
mod dns;
#[cfg(feature = "server")]
pub mod embedded;
#[cfg(feature = "server")]
mod executor;
pub mod security;
#[cfg(feature = "server")]
pub mod server;
pub mod wire;

// Internals. They are public only for the `menagerie` program, the test helpers, the simulator and the benchmarks.
#[cfg(any(feature = "client", feature = "server"))]
#[doc(hidden)]
pub mod four_letter;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod inspect;
#[cfg(feature = "replica")]
#[doc(hidden)]
pub mod replica;
#[cfg(feature = "replica")]
#[doc(hidden)]
pub mod state;
#[cfg(feature = "replica")]
#[doc(hidden)]
pub mod storage;
#[cfg(feature = "replica")]
#[doc(hidden)]
pub mod zab;

/// Locks that ignore poisoning, so that a panic in one task does not spread to the others. Code that can panic while it
/// holds one must leave the data usable.
///
/// This is a subset of `std::sync::nonpoison`, which can replace it once that module is stable.
#[doc(hidden)]
pub mod nonpoison {
    use std::sync::{self, MutexGuard, PoisonError, RwLockReadGuard, RwLockWriteGuard};

    /// A [`std::sync::Mutex`] that ignores poisoning.
    #[derive(Debug, Default)]
    pub struct Mutex<T>(sync::Mutex<T>);

    impl<T> Mutex<T> {
        pub const fn new(value: T) -> Self {
            Mutex(sync::Mutex::new(value))
        }

        pub fn lock(&self) -> MutexGuard<'_, T> {
            self.0.lock().unwrap_or_else(PoisonError::into_inner)
        }

        pub fn get_mut(&mut self) -> &mut T {
            self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
        }

        pub fn into_inner(self) -> T {
            self.0.into_inner().unwrap_or_else(PoisonError::into_inner)
        }
    }

    /// A [`std::sync::RwLock`] that ignores poisoning.
    #[derive(Debug, Default)]
    pub struct RwLock<T>(sync::RwLock<T>);

    impl<T> RwLock<T> {
        pub const fn new(value: T) -> Self {
            RwLock(sync::RwLock::new(value))
        }

        pub fn read(&self) -> RwLockReadGuard<'_, T> {
            self.0.read().unwrap_or_else(PoisonError::into_inner)
        }

        pub fn write(&self) -> RwLockWriteGuard<'_, T> {
            self.0.write().unwrap_or_else(PoisonError::into_inner)
        }
    }
}

#[cfg(all(doctest, feature = "client"))]
#[doc = include_str!("../README.md")]
struct ReadmeDoctests;
