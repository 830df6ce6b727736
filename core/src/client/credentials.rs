//! Loads SASL credentials and connection settings from a JAAS file and a Java client's properties file, for the
//! command-line programs.
#![expect(clippy::disallowed_methods, reason = "reads a user's files, not server storage")]

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use super::builder::ClientBuilder;
use crate::security::kerberos::{KerberosEnvVars, KerberosError};
use crate::security::sasl::{DigestMd5Credentials, JaasConfig, KerberosConfig};
use crate::security::tls::{TlsConfig, TlsConfigError};
use crate::wire::properties;

/// A JAAS or properties file that is unreadable or invalid.
#[derive(Debug, thiserror::Error)]
#[error("{}: {reason}", file.display())]
pub struct CredentialsFileError {
    file: PathBuf,
    reason: String,
}

/// The credentials with which a client authenticates.
#[derive(Clone, Debug)]
pub enum SaslCredentials {
    /// No authentication.
    None,
    /// DIGEST-MD5.
    Password(DigestMd5Credentials),
    /// Kerberos.
    Kerberos(KerberosConfig),
}

impl SaslCredentials {
    /// Reads the credentials as a Java client would. `jaas` takes precedence over the JAAS file named in `properties`.
    pub fn read(jaas: Option<&Path>, properties: Option<&Path>) -> Result<Self, CredentialsFileError> {
        let properties = properties.map(read_properties).transpose()?.unwrap_or_default();
        let get = |key: &str| properties.get(key).map(String::as_str);
        let sasl_enabled = get("zookeeper.sasl.client").is_none_or(|value| value.eq_ignore_ascii_case("true"));
        let configured = get("java.security.auth.login.config").filter(|_| sasl_enabled).map(JaasConfig::file_path);
        let Some(file) = jaas.or(configured.as_deref()) else { return Ok(SaslCredentials::None) };
        let text = fs::read_to_string(file).map_err(|error| file_error(file, error))?;
        let jaas = JaasConfig::parse(&text).map_err(|error| file_error(file, error))?;
        let section = get("zookeeper.sasl.clientconfig").unwrap_or("Client");
        let Some(mut kerberos) = jaas.kerberos(section) else {
            return jaas.login(section).map(SaslCredentials::Password).map_err(|error| file_error(file, error));
        };
        kerberos.krb5_conf = get("java.security.krb5.conf").map(PathBuf::from);
        if let Some(principal) = get("zookeeper.server.principal") {
            kerberos = kerberos.server_principal(principal);
        } else if let Some(service) = get("zookeeper.sasl.client.username") {
            kerberos = kerberos.server_principal(format!("{service}/_HOST"));
        }
        if let Some(realm) = get("zookeeper.server.realm").filter(|_| !kerberos.server_principal.contains('@')) {
            kerberos.server_principal.extend(["@", realm]);
        }
        Ok(SaslCredentials::Kerberos(kerberos))
    }

    /// Returns the environment variables that the process needs for Kerberos authentication.
    ///
    /// Unreadable files are ignored here, and reported by [`SaslCredentials::read`].
    pub fn kerberos_environment(jaas: Option<&Path>, properties: Option<&Path>) -> KerberosEnvVars {
        // A pipe, as in `--jaas <(…)`, can be read only once, so leave it unread until the client connects.
        if jaas.into_iter().chain(properties).any(|file| !file.is_file()) {
            return KerberosEnvVars::default();
        }
        match SaslCredentials::read(jaas, properties) {
            Ok(SaslCredentials::Kerberos(kerberos)) => KerberosEnvVars::default().with_initiator(&kerberos),
            _ => KerberosEnvVars::default(),
        }
    }

    /// Makes `builder` authenticate with these credentials. Fails if they need the `kerberos` feature and it is off.
    pub fn apply_to(self, builder: ClientBuilder) -> Result<ClientBuilder, KerberosError> {
        match self {
            SaslCredentials::None => Ok(builder),
            SaslCredentials::Password(login) => Ok(builder.sasl_login(login)),
            #[cfg(feature = "kerberos")]
            SaslCredentials::Kerberos(kerberos) => Ok(builder.kerberos(kerberos)),
            #[cfg(not(feature = "kerberos"))]
            SaslCredentials::Kerberos(_) => Err(KerberosError::NotBuilt),
        }
    }
}

impl ClientBuilder {
    /// Applies the Java client properties `file`, if given: its TLS settings if it sets `zookeeper.client.secure=true`,
    /// and its `jute.maxbuffer`. Performs blocking file I/O.
    #[doc(hidden)]
    pub fn properties_from(mut self, file: Option<&Path>) -> Result<Self, TlsConfigError> {
        let Some(file) = file else { return Ok(self) };
        if let Some(tls) = TlsConfig::from_properties(file)? {
            self = self.tls(tls);
        }
        let invalid =
            |reason: &str| TlsConfigError::Content { origin: file.display().to_string(), reason: reason.into() };
        let properties = read_properties(file).map_err(|error| invalid(&error.reason))?;
        let Some(text) = properties.get("jute.maxbuffer") else { return Ok(self) };
        let text = text.trim().to_ascii_lowercase();
        let limit = text.strip_prefix("0x").map_or_else(|| text.parse(), |hex| usize::from_str_radix(hex, 16));
        Ok(self.max_request_bytes(limit.map_err(|_| invalid("jute.maxbuffer must be a number of bytes"))?))
    }
}

fn read_properties(file: &Path) -> Result<BTreeMap<String, String>, CredentialsFileError> {
    // The file is read again for the TLS settings. A pipe would then be empty, and TLS would be off.
    if file.exists() && !file.is_file() {
        return Err(file_error(file, "--client-configuration needs a regular file"));
    }
    let bytes = fs::read(file).map_err(|error| file_error(file, error))?;
    let properties = properties::parse(&bytes).map_err(|error| file_error(file, error))?;
    Ok(properties.into_iter().map(|property| (property.key, property.value)).collect())
}

fn file_error(file: &Path, reason: impl Display) -> CredentialsFileError {
    CredentialsFileError { file: file.to_owned(), reason: reason.to_string() }
}
