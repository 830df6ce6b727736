//! The `quorum.auth.*` keys for authentication between members, and their validation against the JAAS file.

use std::collections::BTreeMap;
use std::path::Path;

use super::ServerConfigDraft;
use super::values::{ConfigKeySetter, InvalidConfigValue, RawConfigValue, put, words};
use crate::security::sasl::JaasError;
use crate::server::config::{ConfigError, QuorumAuthConfig, QuorumAuthMechanism};

/// The `quorum.auth.*` keys and their setters, in the format of [`super::keys`].
#[rustfmt::skip]
pub(super) const QUORUM_AUTH_KEYS: &[(&str, ConfigKeySetter)] = &[
    ("quorum.auth.enableSasl", |d, v| put(&mut d.quorum_auth.enabled, v.boolean())),
    ("quorum.auth.learnerRequireSasl", |d, v| put(&mut d.quorum_auth.authenticate_outgoing, v.boolean())),
    ("quorum.auth.serverRequireSasl", |d, v| put(&mut d.quorum_auth.is_required, v.boolean())),
    ("quorum.auth.server.saslLoginContext", |d, v| put(&mut d.quorum_auth.server_section, v.text().map(Some))),
    ("quorum.auth.learner.saslLoginContext", |d, v| put(&mut d.quorum_auth.learner_section, v.text().map(Some))),
    ("quorum.auth.kerberos.servicePrincipal", |d, v| put(&mut d.quorum_auth.service_principal, v.text().map(Some))),
    ("quorum.allowedObservers", |d, v| put(&mut d.config.quorum.allowed_observers, allowed_observers(v))),
];

/// Parses a comma-separated list of `id:host`.
fn allowed_observers(value: RawConfigValue<'_>) -> Result<BTreeMap<i64, String>, InvalidConfigValue> {
    let parse = |entry: &String| {
        let (id, host) = entry.split_once(':')?;
        let host = host.trim_matches([' ', '[', ']']);
        let is_host = !host.is_empty() && (!host.contains(':') || host.parse::<std::net::Ipv6Addr>().is_ok());
        Some((id.trim().parse::<i64>().ok().filter(|_| is_host)?, host.to_owned()))
    };
    let observers: Option<BTreeMap<i64, String>> = words(value).iter().map(parse).collect();
    observers.ok_or_else(|| InvalidConfigValue::new("a comma-separated list of id:host, such as 4:zk4,5:zk5"))
}

/// Values of the `quorum.auth.*` keys, before validation.
#[derive(Default)]
pub(super) struct QuorumAuthConfigDraft {
    enabled: bool,
    authenticate_outgoing: bool,
    is_required: bool,
    server_section: Option<String>,
    learner_section: Option<String>,
    service_principal: Option<String>,
}

impl ServerConfigDraft {
    /// Derives the settings for authentication between members. Each switch requires the previous one: `enableSasl`,
    /// then `learnerRequireSasl`, then `serverRequireSasl`.
    pub(super) fn build_quorum_auth(&self) -> Result<Option<QuorumAuthConfig>, ConfigError> {
        let QuorumAuthConfigDraft { enabled, authenticate_outgoing, is_required, .. } = self.quorum_auth;
        for (key, is_on, needs, is_met) in [
            ("quorum.auth.learnerRequireSasl", authenticate_outgoing, "quorum.auth.enableSasl", enabled),
            ("quorum.auth.serverRequireSasl", is_required, "quorum.auth.learnerRequireSasl", authenticate_outgoing),
        ] {
            if is_on && !is_met {
                return Err(self.contradiction(format!(
                    "{key}=true needs {needs}=true: switch them on one after the other, each on all members"
                )));
            }
        }
        if !enabled {
            return Ok(None);
        }
        let Some(file) = &self.sasl.file else {
            return Err(self.contradiction(
                "quorum.auth.enableSasl=true, and there are no passwords: name the JAAS file with the sections \
                 QuorumServer and QuorumLearner, such as java.security.auth.login.config=/etc/zookeeper/jaas.conf",
            ));
        };
        let mechanism = self.quorum_auth_mechanism(file)?;
        Ok(Some(QuorumAuthConfig { mechanism, authenticate_outgoing, is_required }))
    }

    fn quorum_auth_mechanism(&self, file: &Path) -> Result<QuorumAuthMechanism, ConfigError> {
        let (keys, jaas) = (&self.quorum_auth, &self.sasl.jaas);
        let server = keys.server_section.as_deref().unwrap_or("QuorumServer");
        let learner = keys.learner_section.as_deref().unwrap_or("QuorumLearner");
        let syntax_error =
            |error: JaasError| ConfigError::Syntax { origin: file.display().to_string(), message: error.to_string() };
        // Report a missing section first. Otherwise a valid Kerberos section would be blamed for having no passwords.
        if let Some(missing) = [server, learner].into_iter().find(|section| !jaas.has_section(section)) {
            jaas.login(missing).map_err(syntax_error)?;
        }
        let Some((server, learner)) = self.kerberos(server)?.zip(self.kerberos(learner)?) else {
            return Ok(QuorumAuthMechanism::Passwords {
                users: jaas.users(server).map_err(syntax_error)?,
                login: jaas.login(learner).map_err(syntax_error)?,
            });
        };
        if self.kerberos_for_clients()?.is_some_and(|for_clients| for_clients.keytab != server.keytab) {
            return Err(self.contradiction(
                "the JAAS sections Server and QuorumServer name different files as keyTab, but a process can use \
                 only one: merge them with ktutil",
            ));
        }
        let learner = learner.server_principal(keys.service_principal.as_deref().unwrap_or("zkquorum/localhost"));
        Ok(QuorumAuthMechanism::Kerberos { server, learner })
    }
}
