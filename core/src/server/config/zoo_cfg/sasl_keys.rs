//! The `zoo.cfg` keys for SASL authentication of clients, and their validation against the JAAS file.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::ConfigDraft;
use super::values::{InvalidValue, KeySetter, RawValue, put, words};
use crate::security::kerberos;
use crate::security::sasl::{Jaas, JaasError, KerberosConfig, Users};
use crate::server::config::ConfigError;
use crate::server::config::sasl::{ParseRuleError, PrincipalNames, SaslConfig};
use crate::wire::Secret;

/// The client SASL keys and their setters, in the format of [`super::keys`]. A trailing `*` matches any suffix.
#[rustfmt::skip]
pub(super) const SASL_KEYS: &[(&str, KeySetter)] = &[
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
    ("security.auth_to_local", |d, v| put(&mut d.logins.principal_names.rules, v.0.parse().map_err(|bad: ParseRuleError| InvalidValue::new(bad.to_string())))),
];

/// The JAAS section that lists client users, unless `sasl.serverconfig` names another.
const DEFAULT_SECTION: &str = "Server";
/// The user whose password is set by `SASLAuthenticationProvider.superPassword`.
const SUPER_USER: &str = "super";

/// Values of the client SASL keys, before validation.
#[derive(Default)]
pub(super) struct SaslKeys {
    /// Path of the JAAS file, from `java.security.auth.login.config`.
    pub(super) file: Option<PathBuf>,
    /// The parsed JAAS file.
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

fn super_user(draft: &mut ConfigDraft, value: RawValue<'_>) -> Result<(), InvalidValue> {
    draft.logins.super_users.insert(value.text()?);
    Ok(())
}

/// Handles an `authProvider.*` key. ZooKeeper's standard providers are built in; other Java classes cannot be loaded.
fn provider(draft: &mut ConfigDraft, value: RawValue<'_>) -> Result<(), InvalidValue> {
    match value.0.strip_prefix("org.apache.zookeeper.server.auth.") {
        Some("SASLAuthenticationProvider") => draft.config.auth.sasl = true,
        Some("EnsembleAuthenticationProvider") => draft.logins.checks_ensemble = true,
        // These providers are always enabled, or enabled automatically when needed.
        Some("DigestAuthenticationProvider" | "IPAuthenticationProvider" | "X509AuthenticationProvider") => {}
        _ => {
            return Err(InvalidValue::new(
                "org.apache.zookeeper.server.auth.SASLAuthenticationProvider or another of that package; custom classes cannot be \
                 loaded, so clients that rely on them would be refused",
            ));
        }
    }
    Ok(())
}

impl ConfigDraft {
    /// Derives the client SASL settings. `sessionRequireClientSASLAuth` is shorthand for enforcing only the `sasl`
    /// scheme.
    pub(super) fn configure_sasl(&mut self) -> Result<(), ConfigError> {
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
                "clients must authenticate with SASL, but there are no users: name the JAAS file that lists them, such as \
                 java.security.auth.login.config=/etc/zookeeper/jaas.conf",
            ));
        }
        if self.config.auth.sasl && self.config.sasl.is_none() {
            self.warn_about_key(
                "authProvider",
                "no client can authenticate with SASL: java.security.auth.login.config does not name a file with a `Server` section",
            );
        }
        if self.config.sasl.is_some() && !self.config.auth.sasl {
            self.warn_about_key(
                "java.security.auth.login.config",
                "clients can authenticate with SASL, but ACLs cannot use the sasl scheme: add \
                 authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            );
        }
        Ok(())
    }

    /// Returns the Kerberos settings of a JAAS section, or `None` if the section does not use Kerberos.
    pub(super) fn kerberos(&self, section: &str) -> Result<Option<KerberosConfig>, ConfigError> {
        let Some(settings) = self.logins.jaas.kerberos(section) else { return Ok(None) };
        kerberos::check_built().map_err(|error| {
            self.contradiction(format!("the JAAS section `{section}` has Krb5LoginModule, and {error}"))
        })?;
        Ok(Some(KerberosConfig { krb5_conf: self.logins.krb5_conf.clone(), ..settings }))
    }

    pub(super) fn kerberos_for_clients(&self) -> Result<Option<KerberosConfig>, ConfigError> {
        self.kerberos(self.logins.section.as_deref().unwrap_or(DEFAULT_SECTION))
    }

    fn users(&self) -> Result<Option<SaslConfig>, ConfigError> {
        let logins = &self.logins;
        let Some(file) = &logins.file else { return Ok(None) };
        let section = logins.section.as_deref().unwrap_or(DEFAULT_SECTION);
        // The JAAS file may contain only the sections for authentication between members.
        if logins.section.is_none() && !logins.jaas.has_section(section) {
            return Ok(None);
        }
        let syntax_error =
            |error: JaasError| ConfigError::Syntax { origin: file.display().to_string(), message: error.to_string() };
        let kerberos = self.kerberos_for_clients()?;
        let mut users =
            if kerberos.is_some() { Users::default() } else { logins.jaas.users(section).map_err(syntax_error)? };
        if let Some(password) = &logins.super_password
            && users.contains(SUPER_USER)
        {
            users.set(SUPER_USER, password.clone());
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
