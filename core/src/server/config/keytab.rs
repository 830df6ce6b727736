//! Kerberos prerequisites of the server: environment variables and a startup check of the keytabs.

use super::ServerConfig;
use crate::security::kerberos::{GssAcceptor, KerberosEnvVars, KerberosError};
use crate::security::sasl::KerberosConfig;
use crate::server::config::QuorumAuthMechanism;

impl ServerConfig {
    /// Returns the environment variables that the process needs for the Kerberos library to find the configured files.
    #[doc(hidden)]
    pub fn kerberos_environment(&self) -> KerberosEnvVars {
        let environment =
            acceptor_settings(self).into_iter().fold(KerberosEnvVars::default(), KerberosEnvVars::with_acceptor);
        quorum_settings(self).map(|(_, learner)| learner).into_iter().fold(environment, KerberosEnvVars::with_initiator)
    }
}

/// Checks that a key exists for every principal that the server accepts logins as. Does not contact the KDC.
pub(crate) async fn check(config: &ServerConfig) -> Result<(), KerberosError> {
    for settings in acceptor_settings(config) {
        GssAcceptor::begin(settings).await?;
    }
    Ok(())
}

fn acceptor_settings(config: &ServerConfig) -> Vec<&KerberosConfig> {
    let for_clients = config.sasl.as_ref().and_then(|sasl| sasl.kerberos.as_ref());
    for_clients.into_iter().chain(quorum_settings(config).map(|(server, _)| server)).collect()
}

fn quorum_settings(config: &ServerConfig) -> Option<(&KerberosConfig, &KerberosConfig)> {
    match &config.quorum.auth.as_ref()?.mechanism {
        QuorumAuthMechanism::Kerberos { server, learner } => Some((server, learner)),
        QuorumAuthMechanism::Passwords { .. } => None,
    }
}
