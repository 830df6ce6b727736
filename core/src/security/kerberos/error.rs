//! Kerberos authentication errors. Each message names the setting to check.

/// A Kerberos authentication error. Its message never contains a key or a ticket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KerberosError {
    /// The `kerberos` feature is disabled.
    #[error("this program was built without Kerberos: build it with the feature `kerberos`")]
    NotBuilt,
    /// The settings name a file, but the matching environment variable does not point to it.
    #[error(
        "the Kerberos library locates its files through environment variables: start this program with \
         {variable}={value}"
    )]
    Environment {
        /// The name of the environment variable.
        variable: &'static str,
        /// The value that the variable must have.
        value: String,
    },
    /// The local keys or tickets are unavailable. Holds the library's error message.
    #[error("no Kerberos credentials: {0}; check keyTab and principal in the JAAS file, or run kinit")]
    Credentials(String),
    /// The server cannot access a file while it verifies a ticket. Holds the library's error message.
    #[error(
        "cannot verify a Kerberos ticket: {0}; the keytab must be readable, and the replay cache's directory \
         (KRB5RCACHEDIR, or /var/tmp by default) must be writable"
    )]
    File(String),
    /// The KDC did not issue a ticket for the peer. Holds the library's error message.
    #[error(
        "no Kerberos ticket for the peer: {0}; check krb5.conf, and zookeeper.server.principal or \
         quorum.auth.kerberos.servicePrincipal"
    )]
    Ticket(String),
    /// The peer's token was rejected. Holds the reason.
    #[error(
        "the peer's Kerberos token was rejected: {0}; both JAAS files must use Krb5LoginModule, and the \
         server's keyTab must have the current key of the requested principal"
    )]
    Token(String),
}
