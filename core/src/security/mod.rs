//! Transport security and authentication mechanisms: TLS, SASL and Kerberos.

#[cfg(all(feature = "sasl", any(feature = "client", feature = "server")))]
pub mod kerberos;
#[cfg(feature = "sasl")]
pub mod sasl;
#[cfg(any(feature = "server", feature = "tls"))]
pub mod tls;
