//! Logins by Kerberos: SASL's mechanism GSSAPI (RFC 4752), on the system's library. It never knows how tokens travel.
//!
//! ```text
//!  Initiator                                      Acceptor
//!    | ----------------- a ticket ------------------> |
//!    | <------- proof that it could read it --------- |   these two only if the initiator asks;
//!    | -------------- an empty token ---------------> |   ours does, Java's does not
//!    | <------ signed: no security layer is on ------ |
//!    | --------------- signed: agreed --------------> |
//! ```
//!
//! Without the feature `kerberos` every login fails with [`KerberosError::NotBuilt`].

#![cfg_attr(
    not(all(feature = "server", feature = "cli")),
    allow(dead_code, unused_imports, reason = "the client, the server and the shell each use a part")
)]

#[cfg(not(feature = "kerberos"))]
mod absent;
mod environment;
mod error;
mod exchange;
#[cfg(feature = "kerberos")]
mod gssapi;

#[cfg(not(feature = "kerberos"))]
use absent::Context;
#[cfg(feature = "kerberos")]
use gssapi::Context;

pub use environment::Environment;
pub use error::KerberosError;
pub(crate) use exchange::{Accepted, Acceptor, Initiator};

/// The name of whoever is dialled.
#[cfg_attr(not(feature = "kerberos"), expect(dead_code, reason = "only the library reads it"))]
enum Target {
    /// `service@host`: `krb5.conf` says what the host's full name and its realm are.
    Service(String),
    /// A principal as it is written.
    Principal(String),
}

/// An error unless this program has Kerberos.
pub(crate) fn check_built() -> Result<(), KerberosError> {
    if cfg!(feature = "kerberos") { Ok(()) } else { Err(KerberosError::NotBuilt) }
}
