//! TLS: the files with keys and certificates, who is trusted, and the streams. It never knows what is said on them.
//!
//! ```text
//!  java      ssl.* ─▶ settings ─▶ build ─▶ reload ─▶ stream, socket
//!                                  │  │
//!                     store ◀──────┘  └──▶ verifier ─▶ trust, names ─▶ certificate
//! ```
//!
//! A server or a shell compiles the settings in any case, and the rest with the feature `tls`.

#![cfg_attr(
    not(all(feature = "client", feature = "server")),
    allow(dead_code, unused_imports, reason = "each of the two uses a part")
)]

mod client_properties;
mod error;
pub mod java;
mod settings;

#[cfg(feature = "tls")]
mod build;
#[cfg(feature = "tls")]
mod certificate;
#[cfg(feature = "tls")]
mod failure;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(feature = "tls")]
mod names;
#[cfg(feature = "tls")]
mod provider;
#[cfg(feature = "tls")]
mod reload;
#[cfg(feature = "tls")]
mod socket;
#[cfg(feature = "tls")]
mod store;
#[cfg(feature = "tls")]
mod stream;
#[cfg(feature = "tls")]
mod subject;
#[cfg(feature = "tls")]
mod trust;
#[cfg(feature = "tls")]
mod verifier;
#[cfg(feature = "tls")]
mod version1;

pub use error::TlsError;
pub use settings::{ClientAuth, Location, Store, TlsConfig, TlsVersion};

#[cfg(feature = "tls")]
pub use failure::TlsFailure;
#[cfg(feature = "tls")]
pub(crate) use socket::TlsSocket;
#[cfg(feature = "client")]
#[cfg(feature = "tls")]
pub(crate) use stream::TlsClientStream;
#[cfg(feature = "tls")]
pub(crate) use stream::{Acceptor, Dialler, TlsStream, identity, is_for, shown};
