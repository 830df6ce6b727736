//! What a server needs before it can log anybody in by Kerberos: the environment, and its keys.

use super::config::ServerConfig;
use super::quorum::MemberMechanism;
use crate::kerberos::{Acceptor, Environment, KerberosError};
use crate::sasl::Kerberos;

impl ServerConfig {
    /// The environment variables that the server's process needs, so that the Kerberos library finds the files of these settings.
    pub fn kerberos_environment(&self) -> Environment {
        let environment = accepting(self).into_iter().fold(Environment::default(), Environment::accepting);
        of_members(self).map(|(_, learner)| learner).into_iter().fold(environment, Environment::initiating)
    }
}

/// Looks for the keys of each principal that the server accepts logins as. It does not ask the KDC.
pub(super) async fn check(config: &ServerConfig) -> Result<(), KerberosError> {
    for settings in accepting(config) {
        Acceptor::begin(settings).await?;
    }
    Ok(())
}

fn accepting(config: &ServerConfig) -> Vec<&Kerberos> {
    let for_clients = config.sasl.as_ref().and_then(|sasl| sasl.kerberos.as_ref());
    for_clients.into_iter().chain(of_members(config).map(|(server, _)| server)).collect()
}

fn of_members(config: &ServerConfig) -> Option<(&Kerberos, &Kerberos)> {
    match &config.quorum.logins.as_ref()?.mechanism {
        MemberMechanism::Kerberos { server, learner } => Some((server, learner)),
        MemberMechanism::Passwords { .. } => None,
    }
}
