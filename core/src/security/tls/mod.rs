//! TLS support: settings, key and trust stores, certificate verification, and encrypted streams. Independent of the
//! protocol that the streams carry.
//!
//! A `TlsConfig` is built in code or from ZooKeeper's `ssl.*` properties. It is turned into a rustls configuration with
//! a custom certificate verifier, and that configuration is rebuilt for new connections after one of its files has
//! changed.
//!
//! The settings types and their parser are also compiled for a server without TLS. Everything else requires the `tls`
//! feature.

#![cfg_attr(
    not(all(feature = "client", feature = "server")),
    allow(dead_code, unused_imports, reason = "the client and the server each use only part of this module")
)]

mod error;
pub(crate) mod java;
mod settings;

#[cfg(feature = "tls")]
mod build;
#[cfg(feature = "tls")]
mod certificate;
#[cfg(feature = "tls")]
mod expiry;
#[cfg(feature = "tls")]
mod failure;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod fuzzing;
#[cfg(feature = "tls")]
mod own_certificate;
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

pub use error::TlsConfigError;
pub use settings::{CertificateStoreConfig, CertificateStoreSource, ClientAuth, TlsConfig, TlsVersion};

#[cfg(feature = "tls")]
pub(crate) use expiry::{CertificateExpiry, CertificateExpiryTracker};
#[cfg(feature = "tls")]
pub use failure::TlsHandshakeFailureReason;
#[cfg(feature = "tls")]
pub(crate) use own_certificate::OwnCertificateChecker;
#[cfg(all(feature = "tls", feature = "server"))]
pub(crate) use reload::read_files_detached;
#[cfg(feature = "tls")]
pub(crate) use socket::TlsSocket;
#[cfg(feature = "tls")]
#[doc(hidden)]
pub use stream::ReloadingTlsConnector;
#[cfg(feature = "client")]
#[cfg(feature = "tls")]
pub(crate) use stream::TlsClientStream;
#[cfg(feature = "tls")]
pub(crate) use stream::{
    ReloadingTlsAcceptor, TlsStream, certificate_belongs_to_host, certificate_identity, certificate_matches_peer,
    peer_certificate,
};
