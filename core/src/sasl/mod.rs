//! SASL's mechanism DIGEST-MD5 as clients and members speak it (RFC 2831, protocol §2.10), and the JAAS files that name users and passwords.
//!
//! ```text
//!  Login                                      Users
//!    | -------------- an empty token ----------> |
//!    | <------- Challenge::token: a nonce ------ |
//!    | -- Login::answer: what only who knows --> |  Challenge::verify
//!    | <- Proved::token: the server knows too -- |
//!  Answer::is_confirmed_by
//! ```
//!
//! Each side proves to the other that it knows the password, which never travels. What both say is neither encrypted nor signed after that: on a
//! network that others can change, this needs TLS around it. Pure: nonces are given, nothing is read or sent.

mod checksum;
mod client;
mod directives;
mod jaas;
mod kerberos;
mod server;

pub use client::{Answer, BadChallenge, Login};
pub use jaas::{Jaas, JaasError};
pub use kerberos::Kerberos;
pub use server::{Challenge, Proved, Refused, Users};

/// What somebody proves to know a password to. Its names go into the checksums, so that a proof for one is none for another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// A server, to its clients.
    Clients,
    /// A member of an ensemble, to the others.
    Members,
}

impl Service {
    /// The realm, which is also the name of the server.
    fn realm(self) -> &'static str {
        match self {
            Service::Clients => "zk-sasl-md5",
            Service::Members => "zk-quorum-sasl-md5",
        }
    }

    fn uri(self) -> &'static str {
        match self {
            Service::Clients => "zookeeper/zk-sasl-md5",
            Service::Members => "zookeeper-quorum/zk-quorum-sasl-md5",
        }
    }
}
