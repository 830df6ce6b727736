//! The keys of logins by SASL, each with what it sets, and what they mean together with the JAAS file (protocol §2.10).

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::Draft;
use super::setter::{Set, put};
use super::values::{Bad, Value, words};
use crate::kerberos;
use crate::sasl::{Jaas, JaasError, Kerberos, Users};
use crate::server::config::ConfigError;
use crate::server::sasl::{BadRule, PrincipalNames, SaslConfig};
use crate::wire::Secret;

/// As in [`super::keys`]. A name that ends in `*` stands for all that begin with it.
#[rustfmt::skip]
pub(super) const LOGINS: &[(&str, Set)] = &[
    ("java.security.auth.login.config", |d, v| put(&mut d.logins.file, v.text().map(|file| Some(PathBuf::from(file))))),
    ("sasl.serverconfig", |d, v| put(&mut d.logins.section, v.text().map(Some))),
    ("authProvider.*", |d, v| provider(d, v)),
    ("superUser", |d, v| super_user(d, v)),
    ("superUser.*", |d, v| super_user(d, v)),
    ("letAnySaslUserDoX", |d, v| put(&mut d.config.auth.any_sasl_user, v.text().map(Some))),
    ("SASLAuthenticationProvider.superPassword", |d, v| put(&mut d.logins.super_password, v.text().map(|text| Some(text.into())))),
    ("allowSaslFailedClients", |d, v| put(&mut d.logins.allow_failed, v.boolean())),
    ("ensembleAuthName", |d, v| put(&mut d.logins.ensemble_names, Ok(words(v)))),
    ("sessionRequireClientSASLAuth", |d, v| put(&mut d.logins.required, v.boolean())),
    ("java.security.krb5.conf", |d, v| put(&mut d.logins.krb5_conf, v.text().map(|file| Some(PathBuf::from(file))))),
    ("kerberos.removeHostFromPrincipal", |d, v| put(&mut d.logins.principal_names.remove_host, v.boolean())),
    ("kerberos.removeRealmFromPrincipal", |d, v| put(&mut d.logins.principal_names.remove_realm, v.boolean())),
    ("security.auth_to_local", |d, v| put(&mut d.logins.principal_names.rules, v.0.parse().map_err(|bad: BadRule| Bad::new(bad.to_string())))),
];

/// The section with those who may log in as clients, unless `sasl.serverconfig` names another.
const SECTION: &str = "Server";
/// The user whose password `SASLAuthenticationProvider.superPassword` is.
const SUPER: &str = "super";

/// What the keys said.
#[derive(Default)]
pub(super) struct Logins {
    /// `java.security.auth.login.config`.
    pub(super) file: Option<PathBuf>,
    /// What is in it.
    pub(super) jaas: Jaas,
    section: Option<String>,
    krb5_conf: Option<PathBuf>,
    principal_names: PrincipalNames,
    super_users: BTreeSet<String>,
    super_password: Option<Secret>,
    allow_failed: bool,
    required: bool,
    checks_ensemble: bool,
    ensemble_names: Vec<String>,
}

fn super_user(draft: &mut Draft, value: Value<'_>) -> Result<(), Bad> {
    draft.logins.super_users.insert(value.text()?);
    Ok(())
}

/// Java classes cannot be loaded; those that everybody has are built in.
fn provider(draft: &mut Draft, value: Value<'_>) -> Result<(), Bad> {
    match value.0.strip_prefix("org.apache.zookeeper.server.auth.") {
        Some("SASLAuthenticationProvider") => draft.config.auth.sasl = true,
        Some("EnsembleAuthenticationProvider") => draft.logins.checks_ensemble = true,
        // Always there, or as soon as something needs them.
        Some("DigestAuthenticationProvider" | "IPAuthenticationProvider" | "X509AuthenticationProvider") => {}
        _ => {
            return Err(Bad::new(
                "org.apache.zookeeper.server.auth.SASLAuthenticationProvider or another of that package; classes of your own cannot be \
                 loaded here, and clients that they let in would be refused",
            ));
        }
    }
    Ok(())
}

impl Draft {
    /// Who may log in. `sessionRequireClientSASLAuth` is short for enforcing the scheme `sasl`, and nothing else.
    pub(super) fn logins(&mut self) -> Result<(), ConfigError> {
        if self.logins.required {
            self.enforce_auth = true;
            self.config.auth.enforced_schemes = vec!["sasl".to_owned()];
        }
        if self.logins.checks_ensemble {
            self.config.auth.ensemble = Some(self.logins.ensemble_names.drain(..).collect());
        }
        self.config.sasl = self.users()?;
        let is_enforced = self.enforce_auth && self.config.auth.enforced_schemes.iter().any(|scheme| scheme == "sasl");
        if is_enforced && self.config.sasl.is_none() {
            return Err(self.contradiction(
                "clients must log in by SASL, and there are no users: name the JAAS file with them, such as \
                 java.security.auth.login.config=/etc/zookeeper/jaas.conf",
            ));
        }
        if self.config.auth.sasl && self.config.sasl.is_none() {
            self.warn_of(
                "authProvider",
                "nobody can log in by SASL: java.security.auth.login.config names no file with a section `Server`",
            );
        }
        if self.config.sasl.is_some() && !self.config.auth.sasl {
            self.warn_of(
                "java.security.auth.login.config",
                "clients can log in by SASL, and no access list can name them: add \
                 authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            );
        }
        Ok(())
    }

    /// What a section of the JAAS file says, if it is one for Kerberos.
    pub(super) fn kerberos(&self, section: &str) -> Result<Option<Kerberos>, ConfigError> {
        let Some(settings) = self.logins.jaas.kerberos(section) else { return Ok(None) };
        kerberos::check_built().map_err(|error| {
            self.contradiction(format!("the JAAS section `{section}` has Krb5LoginModule, and {error}"))
        })?;
        Ok(Some(Kerberos { krb5_conf: self.logins.krb5_conf.clone(), ..settings }))
    }

    pub(super) fn kerberos_for_clients(&self) -> Result<Option<Kerberos>, ConfigError> {
        self.kerberos(self.logins.section.as_deref().unwrap_or(SECTION))
    }

    fn users(&self) -> Result<Option<SaslConfig>, ConfigError> {
        let logins = &self.logins;
        let Some(file) = &logins.file else { return Ok(None) };
        let section = logins.section.as_deref().unwrap_or(SECTION);
        // A file may be there for the members alone.
        if logins.section.is_none() && !logins.jaas.has(section) {
            return Ok(None);
        }
        let wrong =
            |error: JaasError| ConfigError::Syntax { origin: file.display().to_string(), what: error.to_string() };
        let kerberos = self.kerberos_for_clients()?;
        let mut users =
            if kerberos.is_some() { Users::default() } else { logins.jaas.users(section).map_err(wrong)? };
        if let Some(password) = &logins.super_password
            && users.contains(SUPER)
        {
            users.set(SUPER, password.clone());
        }
        let (super_users, allow_failed) = (logins.super_users.clone(), logins.allow_failed);
        Ok(Some(SaslConfig {
            users,
            kerberos,
            principal_names: logins.principal_names.clone(),
            super_users,
            allow_failed,
        }))
    }
}
