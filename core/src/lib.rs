//! Menagerie's core: a replicated znode service that speaks the ZooKeeper protocol, and its async client.
#![cfg_attr(docsrs, feature(doc_cfg))]

/// Writes a line for people beside the output. Whoever has closed it misses the line; `eprintln!` would end the program.
#[cfg(feature = "cli")]
macro_rules! note {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($text)*);
    }};
}

pub mod jute;
#[cfg(all(feature = "sasl", any(feature = "client", feature = "server")))]
pub mod kerberos;
#[cfg(any(feature = "server", feature = "tls", feature = "cli"))]
pub mod properties;
#[cfg(feature = "sasl")]
pub mod sasl;
#[cfg(any(feature = "server", feature = "tls", feature = "cli"))]
pub mod tls;
pub mod wire;

#[cfg(feature = "replica")]
pub mod auth;
#[cfg(feature = "replica")]
pub mod replica;
#[cfg(feature = "replica")]
pub mod session;
#[cfg(feature = "replica")]
pub mod storage;
#[cfg(feature = "replica")]
pub mod tree;
#[cfg(feature = "replica")]
pub mod watch;
#[cfg(feature = "replica")]
pub mod zab;

#[cfg(any(feature = "admin", feature = "cli"))]
mod inspect;

#[cfg(feature = "client")]
pub mod client;

#[cfg(any(feature = "server", feature = "cli"))]
pub mod port;

#[cfg(feature = "server")]
pub mod embedded;
#[cfg(feature = "server")]
pub mod server;

#[cfg(all(feature = "replica", feature = "cli"))]
pub mod offline;

#[cfg(all(feature = "admin", feature = "cli"))]
pub mod backup;
#[cfg(all(feature = "server", feature = "cli"))]
pub mod image;
#[cfg(all(feature = "server", feature = "cli"))]
pub mod logging;
#[cfg(all(feature = "server", feature = "cli"))]
pub mod migrate;
#[cfg(all(feature = "server", feature = "cli"))]
pub mod status;

#[cfg(feature = "cli")]
pub mod bench;
#[cfg(feature = "cli")]
pub mod cli;

#[cfg(all(doctest, feature = "client"))]
#[doc = include_str!("../README.md")]
struct Readme;
