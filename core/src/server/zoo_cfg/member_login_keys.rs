//! The keys of logins between members, `quorum.auth.*`, and what they mean together with the JAAS file (protocol §4.2).

use std::path::Path;

use super::Draft;
use super::setter::{Set, put};
use crate::sasl::JaasError;
use crate::server::config::ConfigError;
use crate::server::quorum::{MemberLogins, MemberMechanism};

/// As in [`super::keys`].
#[rustfmt::skip]
pub(super) const MEMBER_LOGINS: &[(&str, Set)] = &[
    ("quorum.auth.enableSasl", |d, v| put(&mut d.member_logins.enabled, v.boolean())),
    ("quorum.auth.learnerRequireSasl", |d, v| put(&mut d.member_logins.dials_with_login, v.boolean())),
    ("quorum.auth.serverRequireSasl", |d, v| put(&mut d.member_logins.is_required, v.boolean())),
    ("quorum.auth.server.saslLoginContext", |d, v| put(&mut d.member_logins.server_section, v.text().map(Some))),
    ("quorum.auth.learner.saslLoginContext", |d, v| put(&mut d.member_logins.learner_section, v.text().map(Some))),
    ("quorum.auth.kerberos.servicePrincipal", |d, v| put(&mut d.member_logins.service_principal, v.text().map(Some))),
];

/// What the keys said.
#[derive(Default)]
pub(super) struct MemberLoginKeys {
    enabled: bool,
    dials_with_login: bool,
    is_required: bool,
    server_section: Option<String>,
    learner_section: Option<String>,
    service_principal: Option<String>,
}

impl Draft {
    /// How members log in with each other. Each switch needs the one before it, for who is required to log in must do so, and know how.
    pub(super) fn member_logins(&self) -> Result<Option<MemberLogins>, ConfigError> {
        let keys = &self.member_logins;
        for (key, is_on, needs, is_there) in [
            ("quorum.auth.learnerRequireSasl", keys.dials_with_login, "quorum.auth.enableSasl", keys.enabled),
            (
                "quorum.auth.serverRequireSasl",
                keys.is_required,
                "quorum.auth.learnerRequireSasl",
                keys.dials_with_login,
            ),
        ] {
            if is_on && !is_there {
                return Err(self.contradiction(format!(
                    "{key}=true needs {needs}=true: switch them on one after the other, each on all members"
                )));
            }
        }
        if !keys.enabled {
            return Ok(None);
        }
        let Some(file) = &self.logins.file else {
            return Err(self.contradiction(
                "quorum.auth.enableSasl=true, and there are no passwords: name the JAAS file with the sections QuorumServer and QuorumLearner, \
                 such as java.security.auth.login.config=/etc/zookeeper/jaas.conf",
            ));
        };
        let mechanism = self.member_mechanism(file)?;
        Ok(Some(MemberLogins { mechanism, dials_with_login: keys.dials_with_login, is_required: keys.is_required }))
    }

    fn member_mechanism(&self, file: &Path) -> Result<MemberMechanism, ConfigError> {
        let (keys, jaas) = (&self.member_logins, &self.logins.jaas);
        let server = keys.server_section.as_deref().unwrap_or("QuorumServer");
        let learner = keys.learner_section.as_deref().unwrap_or("QuorumLearner");
        let Some((server, learner)) = self.kerberos(server)?.zip(self.kerberos(learner)?) else {
            let wrong =
                |error: JaasError| ConfigError::Syntax { origin: file.display().to_string(), what: error.to_string() };
            return Ok(MemberMechanism::Passwords {
                users: jaas.users(server).map_err(wrong)?,
                login: jaas.login(learner).map_err(wrong)?,
            });
        };
        if self.kerberos_for_clients()?.is_some_and(|for_clients| for_clients.keytab != server.keytab) {
            return Err(self.contradiction(
                "the JAAS sections Server and QuorumServer name different files as keyTab, and a process has one: merge them with ktutil",
            ));
        }
        let learner = learner.server_principal(keys.service_principal.as_deref().unwrap_or("zkquorum/localhost"));
        Ok(MemberMechanism::Kerberos { server, learner })
    }
}
