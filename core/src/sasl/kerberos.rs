//! The settings of a login by Kerberos, as a JAAS section with `Krb5LoginModule` has them. It reads no file.

use std::path::PathBuf;

/// Who logs in by Kerberos, with which keys, and to whom. By default: whoever ran `kinit`, to `zookeeper/HOST`.
///
/// ```
/// use menagerie_core::sasl::Kerberos;
/// let login = Kerberos::default().principal("app@EXAMPLE.ORG").server_principal("zk/_HOST");
/// ```
///
/// The system's Kerberos library finds its files by the environment of the process. A file that is named here must be named there too; if it
/// is not, the login fails and says which variable to set. The `menagerie` program sets them by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kerberos {
    /// `principal`: the own name. `None`: that of the ticket cache, or for a server any in the keytab.
    pub principal: Option<String>,
    /// `keyTab`: the file with the own keys. `KRB5_CLIENT_KTNAME` for a client, `KRB5_KTNAME` for a server.
    pub keytab: Option<PathBuf>,
    /// `ticketCache`: the file with the tickets, where there is no keytab. `KRB5CCNAME`.
    pub ticket_cache: Option<PathBuf>,
    /// `java.security.krb5.conf`: the file that describes the realm. `KRB5_CONFIG`.
    pub krb5_conf: Option<PathBuf>,
    /// The name of the other end, for who dials. `_HOST` stands for the host that is dialled.
    pub server_principal: String,
}

impl Default for Kerberos {
    fn default() -> Self {
        let server_principal = "zookeeper/_HOST".to_owned();
        Kerberos { principal: None, keytab: None, ticket_cache: None, krb5_conf: None, server_principal }
    }
}

impl Kerberos {
    /// Logs in under this name, such as `app@EXAMPLE.ORG`.
    pub fn principal(mut self, principal: impl Into<String>) -> Self {
        self.principal = Some(principal.into());
        self
    }

    /// Expects servers of this name, such as `zk/_HOST` or `zookeeper/ensemble@EXAMPLE.ORG`.
    pub fn server_principal(mut self, principal: impl Into<String>) -> Self {
        self.server_principal = principal.into();
        self
    }
}
