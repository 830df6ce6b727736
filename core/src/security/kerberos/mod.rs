//! Kerberos authentication through the SASL GSSAPI mechanism (RFC 4752), using the system's GSSAPI library. The caller
//! transports the tokens.
//!
//! ```text
//!  GssInitiator                          GssAcceptor
//!    | ------------ service ticket ----------> |
//!    | <-------- server authenticator -------- |   these two only with mutual authentication, which
//!    | ------------- empty token ------------> |   Menagerie requests and the Java client does not
//!    | <--- signed offer: no security layer -- |
//!    | --- signed choice: no security layer -> |
//! ```
//!
//! Without the `kerberos` feature, every authentication fails with [`KerberosError::NotBuilt`].

#![cfg_attr(
    not(all(feature = "server", feature = "client")),
    allow(
        dead_code,
        unused_imports,
        reason = "the client, the server and the shell each use only part of this module"
    )
)]

mod environment;
mod error;
mod exchange;
#[cfg(feature = "kerberos")]
mod gssapi;
#[cfg(not(feature = "kerberos"))]
mod stub;

#[cfg(feature = "kerberos")]
use gssapi::GssContext;
#[cfg(not(feature = "kerberos"))]
use stub::GssContext;

#[doc(hidden)]
pub use environment::KerberosEnvVars;
pub use error::KerberosError;
pub(crate) use exchange::{GssAcceptStep, GssAcceptor, GssInitiator};

/// The name of the server that an initiator authenticates to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum GssTargetName {
    /// A host-based service name, `service@host`. `krb5.conf` determines the canonical host name and the realm.
    Service(String),
    /// A literal principal name.
    Principal(String),
}

/// Fails unless the program was built with the `kerberos` feature.
pub(crate) fn check_built() -> Result<(), KerberosError> {
    if cfg!(feature = "kerberos") { Ok(()) } else { Err(KerberosError::NotBuilt) }
}
