//! SASL DIGEST-MD5 (RFC 2831) as ZooKeeper's clients and ensemble members use it, and the JAAS files that define users
//! and passwords.
//!
//! ```text
//!                   client               server
//!                     | -- empty token --> |
//!                     | <----- nonce ----- |  DigestMd5Challenge::token
//!             respond | ---- response ---> |  DigestMd5Challenge::verify
//!     is_confirmed_by | <---- rspauth ---- |  DigestMd5AuthSuccess::token
//! ```
//!
//! Each side proves that it knows the password without sending it. Later traffic is neither encrypted nor signed, so
//! use TLS on an untrusted network.
//!
//! This module does no I/O, and the caller supplies the nonces.

mod client;
mod digest;
mod directives;
mod jaas;
mod kerberos;
mod server;

pub use client::DigestMd5Credentials;
pub use jaas::{JaasConfig, JaasError};
pub use kerberos::KerberosConfig;
pub use server::SaslUsers;

// The exchange itself is public only for the fuzz targets and the integration tests.
#[doc(hidden)]
pub use client::{BadSaslChallenge, DigestMd5Response};
#[doc(hidden)]
pub use server::{DigestMd5AuthSuccess, DigestMd5Challenge, DigestMd5Error};

/// The service that a peer authenticates to. Its realm and URI are inputs to the digest, so a response for one service
/// is invalid for the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum SaslServiceKind {
    /// The client port of a server.
    Clients,
    /// The quorum ports, on which ensemble members authenticate to each other.
    Members,
}

impl SaslServiceKind {
    /// Returns the realm, which is also the SASL server name.
    fn realm(self) -> &'static str {
        match self {
            SaslServiceKind::Clients => "zk-sasl-md5",
            SaslServiceKind::Members => "zk-quorum-sasl-md5",
        }
    }

    fn uri(self) -> &'static str {
        match self {
            SaslServiceKind::Clients => "zookeeper/zk-sasl-md5",
            SaslServiceKind::Members => "zookeeper-quorum/zk-quorum-sasl-md5",
        }
    }
}
