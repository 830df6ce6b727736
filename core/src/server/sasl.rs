//! Who may log in by SASL: as configured, and the nonces of the questions they are asked.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

pub use super::principal_names::{AuthToLocal, BadRule, PrincipalNames};
pub use crate::sasl::{Kerberos, Users};

/// How clients log in by SASL.
///
/// Access lists name them only where [`AuthConfig::sasl`](crate::auth::AuthConfig::sasl) is on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SaslConfig {
    /// The users of the section `Server` of the JAAS file.
    pub users: Users,
    /// That section, where it is one for Kerberos. Clients log in with tickets then, and not with passwords.
    pub kerberos: Option<Kerberos>,
    /// What access lists call those who log in by Kerberos.
    pub principal_names: PrincipalNames,
    /// `superUser`, `superUser.*`: those of them whom no access list binds.
    pub super_users: BTreeSet<String>,
    /// `allowSaslFailedClients`: whoever is refused stays connected, without an identity.
    pub allow_failed: bool,
}

/// Thirty random bytes as text: nobody can foresee them, and they are never the same again.
///
/// # Errors
/// The system gives no random bytes.
pub(super) fn nonce() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 30];
    getrandom::fill(&mut bytes)?;
    Ok(STANDARD.encode(bytes))
}
