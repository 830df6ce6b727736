//! Kerberos settings, corresponding to a JAAS section that uses `Krb5LoginModule`.

use std::path::PathBuf;

/// Settings for Kerberos authentication: the local principal, its keys, and the server's principal. The default uses
/// the ticket cache from `kinit` and the server principal `zookeeper/_HOST`.
///
/// ```
/// use menagerie_core::security::sasl::KerberosConfig;
/// let login = KerberosConfig::default().principal("app@EXAMPLE.ORG").server_principal("zk/_HOST");
/// ```
///
/// The system's Kerberos library locates its files through environment variables. Each file set here must also be set
/// in the matching variable; otherwise authentication fails with an error that names the variable. The `menagerie`
/// program sets these variables itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KerberosConfig {
    /// `principal`: the local principal. If `None`, a client uses the principal of the ticket cache, and a server
    /// accepts any principal in its keytab.
    pub principal: Option<String>,
    /// `keyTab`: the keytab with the local keys. Must match `KRB5_CLIENT_KTNAME` for a client, or `KRB5_KTNAME` for a
    /// server.
    pub keytab: Option<PathBuf>,
    /// `ticketCache`: the ticket cache, used if there is no keytab. Must match `KRB5CCNAME`.
    pub ticket_cache: Option<PathBuf>,
    /// `java.security.krb5.conf`: the Kerberos configuration file. Must match `KRB5_CONFIG`.
    pub krb5_conf: Option<PathBuf>,
    /// The principal of the server to authenticate to. `_HOST` is replaced by the server's host name.
    pub server_principal: String,
}

impl Default for KerberosConfig {
    fn default() -> Self {
        let server_principal = "zookeeper/_HOST".to_owned();
        KerberosConfig { principal: None, keytab: None, ticket_cache: None, krb5_conf: None, server_principal }
    }
}

impl KerberosConfig {
    /// Sets the local principal, such as `app@EXAMPLE.ORG`.
    pub fn principal(mut self, principal: impl Into<String>) -> Self {
        self.principal = Some(principal.into());
        self
    }

    /// Sets the servers' principal, such as `zk/_HOST` or `zookeeper/ensemble@EXAMPLE.ORG`.
    pub fn server_principal(mut self, principal: impl Into<String>) -> Self {
        self.server_principal = principal.into();
        self
    }
}
