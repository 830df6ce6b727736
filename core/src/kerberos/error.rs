//! Why a login by Kerberos fails, with the setting to look at.

/// Why a login by Kerberos fails. It never shows a key or a ticket.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KerberosError {
    /// The feature `kerberos` is off.
    #[error("this program was built without Kerberos: build it with the feature `kerberos`")]
    NotBuilt,
    /// The settings name a file that the environment of the process does not.
    #[error("the Kerberos library finds its files by the environment: start this program with {variable}={value}")]
    Environment {
        /// The variable.
        variable: &'static str,
        /// What it must be.
        value: String,
    },
    /// The own keys or tickets cannot be had; with the library's words.
    #[error("no Kerberos credentials: {0}; check keyTab and principal in the JAAS file, or run kinit")]
    Credentials(String),
    /// The KDC gives no ticket for the other end; with the library's words.
    #[error(
        "no Kerberos ticket for the other end: {0}; check krb5.conf, and zookeeper.server.principal or quorum.auth.kerberos.servicePrincipal"
    )]
    Ticket(String),
    /// What the other end has sent proves nothing; with the reason.
    #[error(
        "the other end's Kerberos token is refused: {0}; both JAAS files need Krb5LoginModule, and the server's keyTab the current key of the principal that is asked for"
    )]
    Token(String),
}
