//! The `zoo.cfg` keys for SASL authentication of clients, and their validation against the JAAS file.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::ServerConfigDraft;
use super::values::{ConfigKeySetter, InvalidConfigValue, RawConfigValue, put, words};
use crate::security::kerberos;
use crate::security::sasl::{JaasConfig, JaasError, KerberosConfig, SaslUsers};
use crate::server::config::ConfigError;
use crate::server::config::sasl::{ParseAuthToLocalError, PrincipalMapping, ServerSaslConfig};
use crate::wire::Secret;

/// The client SASL keys and their setters, in the format of [`super::keys`]. A trailing `*` matches any suffix.
#[rustfmt::skip]
pub(super) const SASL_KEYS: &[(&str, ConfigKeySetter)] = &[
    ("java.security.auth.login.config", |d, v| put(&mut d.sasl.file, v.text().map(|file| Some(JaasConfig::file_path(&file))))),
    ("sasl.serverconfig", |d, v| put(&mut d.sasl.section, v.text().map(Some))),
    ("authProvider.*", |d, v| provider(d, v)),
    ("superUser", |d, v| super_user(d, v)),
    ("superUser.*", |d, v| super_user(d, v)),
    ("letAnySaslUserDoX", |d, v| put(&mut d.config.auth.any_sasl_user, Ok(v.optional_text()))),
    ("SASLAuthenticationProvider.superPassword", |d, v| put(&mut d.sasl.super_password, v.text().map(|text| Some(text.into())))),
    ("allowSaslFailedClients", |d, v| put(&mut d.sasl.allow_failed, v.boolean())),
    ("ensembleAuthName", |d, v| put(&mut d.sasl.ensemble_names, Ok(words(v)))),
    ("sessionRequireClientSASLAuth", |d, v| put(&mut d.sasl.required, v.boolean())),
    ("java.security.krb5.conf", |d, v| put(&mut d.sasl.krb5_conf, v.text().map(|file| Some(PathBuf::from(file))))),
    ("kerberos.removeHostFromPrincipal", |d, v| put(&mut d.sasl.principal_mapping.remove_host, v.exact_boolean())),
    ("kerberos.removeRealmFromPrincipal", |d, v| put(&mut d.sasl.principal_mapping.remove_realm, v.exact_boolean())),
    ("security.auth_to_local", |d, v| put(&mut d.sasl.principal_mapping.rules, v.0.parse().map_err(|bad: ParseAuthToLocalError| InvalidConfigValue::new(bad.to_string())))),
];

/// The JAAS section that lists client users, unless `sasl.serverconfig` names another.
const DEFAULT_SECTION: &str = "Server";
/// The user whose password is set by `SASLAuthenticationProvider.superPassword`.
const SUPER_USER: &str = "super";

/// Values of the client SASL keys, before validation.
#[derive(Default)]
pub(super) struct ServerSaslConfigDraft {
    /// Path of the JAAS file, from `java.security.auth.login.config`.
    pub(super) file: Option<PathBuf>,
    /// The parsed JAAS file.
    pub(super) jaas: JaasConfig,
    section: Option<String>,
    krb5_conf: Option<PathBuf>,
    principal_mapping: PrincipalMapping,
    super_users: BTreeSet<String>,
    super_password: Option<Secret>,
    allow_failed: bool,
    required: bool,
    checks_ensemble: bool,
    ensemble_names: Vec<String>,
}

#[allow(clippy::unnecessary_wraps, reason = "every setter returns a `Result`")]
fn super_user(draft: &mut ServerConfigDraft, value: RawConfigValue<'_>) -> Result<(), InvalidConfigValue> {
    draft.sasl.super_users.extend(value.optional_text());
    Ok(())
}

/// Handles an `authProvider.*` key. ZooKeeper's standard providers are built in; other Java classes cannot be loaded.
fn provider(draft: &mut ServerConfigDraft, value: RawConfigValue<'_>) -> Result<(), InvalidConfigValue> {
    match value.0.strip_prefix("org.apache.zookeeper.server.auth.") {
        Some("SASLAuthenticationProvider") => draft.config.auth.sasl = true,
        Some("EnsembleAuthenticationProvider") => draft.sasl.checks_ensemble = true,
        // Enable the `x509` scheme even without a TLS client port. As leader, this server must accept `x509` identities
        // and ACLs in the writes that other members forward.
        Some("X509AuthenticationProvider") => draft.config.auth.x509 = true,
        // These providers are enabled by default.
        Some("DigestAuthenticationProvider" | "IPAuthenticationProvider") => {}
        _ => {
            return Err(InvalidConfigValue::new(
                "org.apache.zookeeper.server.auth.SASLAuthenticationProvider or another of that package; custom \
                 classes cannot be loaded, so clients that rely on them would be refused",
            ));
        }
    }
    Ok(())
}

impl ServerConfigDraft {
    /// Derives the client SASL settings. `sessionRequireClientSASLAuth` is shorthand for enforcing only the `sasl`
    /// scheme.
    pub(super) fn configure_sasl(&mut self) -> Result<(), ConfigError> {
        if self.sasl.required {
            self.enforce_auth = true;
            self.config.auth.enforced_schemes = vec!["sasl".to_owned()];
        }
        if self.sasl.checks_ensemble {
            self.config.auth.ensemble = Some(self.sasl.ensemble_names.drain(..).collect());
        }
        self.config.sasl = self.build_sasl_config()?;
        let is_enforced = self.enforce_auth && self.config.auth.enforced_schemes.iter().any(|scheme| scheme == "sasl");
        if self.config.sasl.is_none() {
            let reason = match (&self.sasl.file, self.sasl.jaas.users(DEFAULT_SECTION)) {
                (Some(file), Err(error)) => format!("{}: {error}", file.display()),
                _ => "name the JAAS file that lists them, such as \
                      java.security.auth.login.config=/etc/zookeeper/jaas.conf"
                    .to_owned(),
            };
            if is_enforced {
                let message = format!("clients must authenticate with SASL, but there are no users: {reason}");
                return Err(self.contradiction(message));
            }
            let is_for_members = self.config.quorum.auth.is_some() || self.sasl.jaas.has_section("QuorumServer");
            if self.config.auth.sasl || (self.sasl.file.is_some() && !is_for_members) {
                let key = if self.config.auth.sasl { "authProvider" } else { "java.security.auth.login.config" };
                let message = format!("no client can authenticate with SASL, because there are no users: {reason}");
                self.warn_about_key(key, message);
            }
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
        let Some(settings) = self.sasl.jaas.kerberos(section) else { return Ok(None) };
        kerberos::check_built().map_err(|error| {
            self.contradiction(format!("the JAAS section `{section}` has Krb5LoginModule, and {error}"))
        })?;
        Ok(Some(KerberosConfig { krb5_conf: self.sasl.krb5_conf.clone(), ..settings }))
    }

    pub(super) fn kerberos_for_clients(&self) -> Result<Option<KerberosConfig>, ConfigError> {
        self.kerberos(self.sasl.section.as_deref().unwrap_or(DEFAULT_SECTION))
    }

    fn build_sasl_config(&self) -> Result<Option<ServerSaslConfig>, ConfigError> {
        let draft = &self.sasl;
        let Some(file) = &draft.file else { return Ok(None) };
        let section = draft.section.as_deref().unwrap_or(DEFAULT_SECTION);
        // The JAAS file may contain only the sections for authentication between members.
        if draft.section.is_none() && !draft.jaas.has_section(section) {
            return Ok(None);
        }
        let syntax_error =
            |error: JaasError| ConfigError::Syntax { origin: file.display().to_string(), message: error.to_string() };
        let kerberos = self.kerberos_for_clients()?;
        let mut users =
            if kerberos.is_some() { SaslUsers::default() } else { draft.jaas.users(section).map_err(syntax_error)? };
        if let Some(password) = &draft.super_password
            && users.contains(SUPER_USER)
        {
            users.set(SUPER_USER, password.clone());
        }
        let (super_users, allow_failed) = (draft.super_users.clone(), draft.allow_failed);
        let principal_mapping = draft.principal_mapping.clone();
        Ok(Some(ServerSaslConfig { users, kerberos, principal_mapping, super_users, allow_failed }))
    }
}
