//! SASL settings for client authentication, and nonce generation for challenges.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

pub use super::principal_names::{AuthToLocal, ParseAuthToLocalError, PrincipalMapping};
use crate::security::sasl::{KerberosConfig, SaslUsers};

/// SASL settings for client authentication.
///
/// ACLs can refer to SASL users only if [`AuthConfig::sasl`](super::AuthConfig::sasl) is enabled.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerSaslConfig {
    /// The users in the `Server` section of the JAAS file.
    pub users: SaslUsers,
    /// The Kerberos settings, if the `Server` section configures Kerberos. Clients then use tickets instead of
    /// passwords.
    pub kerberos: Option<KerberosConfig>,
    /// The mapping from Kerberos principals to ACL IDs.
    pub principal_mapping: PrincipalMapping,
    /// `superUser`, `superUser.*`: the SASL users that bypass ACL checks.
    pub super_users: BTreeSet<String>,
    /// `allowSaslFailedClients`: keep a client connected, without a SASL identity, after it fails to authenticate. Has
    /// no effect if the `sasl` scheme is enforced.
    pub allow_failed: bool,
}

/// Returns an unpredictable nonce: 30 random bytes in Base64.
///
/// # Errors
/// Fails if the system's random number generator is unavailable.
pub(crate) fn nonce() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 30];
    getrandom::fill(&mut bytes)?;
    Ok(STANDARD.encode(bytes))
}
