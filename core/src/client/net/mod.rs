//! Server addresses, connections and login mechanisms.

pub(crate) mod connect_string;
pub(crate) mod connector;
pub(crate) mod hosts;
#[cfg(feature = "kerberos")]
pub(crate) mod kerberos;
pub(crate) mod linger;
pub(crate) mod login;
pub(crate) mod probe;
pub(crate) mod resolver;
#[cfg(feature = "sasl")]
pub(crate) mod sasl;
