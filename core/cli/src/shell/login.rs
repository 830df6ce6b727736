//! Loads the shell's SASL credentials from a JAAS file and a Java client's properties file.
#![expect(clippy::disallowed_methods, reason = "reads a user's files, not server storage")]

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use menagerie_core::client::ClientBuilder;
use menagerie_core::properties;
use menagerie_core::security::sasl::{DigestLogin, JaasConfig, KerberosConfig};

use super::error::ShellError;

pub(super) enum SaslCredentials {
    None,
    Password(DigestLogin),
    Kerberos(KerberosConfig),
}

impl SaslCredentials {
    /// Reads the credentials as a Java client would. `jaas` takes precedence over the JAAS file named in `properties`.
    pub(super) fn read(jaas: Option<&Path>, properties: Option<&Path>) -> Result<Self, ShellError> {
        let properties = properties.map(read_properties).transpose()?.unwrap_or_default();
        let get = |key: &str| properties.get(key).map(String::as_str);
        let sasl_enabled = get("zookeeper.sasl.client").is_none_or(|value| value.eq_ignore_ascii_case("true"));
        let configured = get("java.security.auth.login.config").filter(|_| sasl_enabled).map(Path::new);
        let Some(file) = jaas.or(configured) else { return Ok(SaslCredentials::None) };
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

    #[cfg_attr(
        feature = "kerberos",
        expect(clippy::unnecessary_wraps, reason = "fails when the `kerberos` feature is off")
    )]
    pub(super) fn apply_to(self, builder: ClientBuilder) -> Result<ClientBuilder, ShellError> {
        match self {
            SaslCredentials::None => Ok(builder),
            SaslCredentials::Password(login) => Ok(builder.sasl_login(login)),
            #[cfg(feature = "kerberos")]
            SaslCredentials::Kerberos(kerberos) => Ok(builder.kerberos(kerberos)),
            #[cfg(not(feature = "kerberos"))]
            SaslCredentials::Kerberos(_) => {
                Err(ShellError::usage(menagerie_core::security::kerberos::KerberosError::NotBuilt))
            }
        }
    }
}

fn read_properties(file: &Path) -> Result<BTreeMap<String, String>, ShellError> {
    // The file is read again for the TLS settings. A pipe would then be empty, and the shell would connect without TLS.
    if file.exists() && !file.is_file() {
        return Err(file_error(file, "--client-configuration needs a regular file"));
    }
    let bytes = fs::read(file).map_err(|error| file_error(file, error))?;
    let properties = properties::parse(&bytes).map_err(|error| file_error(file, error))?;
    Ok(properties.into_iter().map(|property| (property.key, property.value)).collect())
}

fn file_error(file: &Path, reason: impl Display) -> ShellError {
    ShellError::usage(format_args!("{}: {reason}", file.display()))
}
