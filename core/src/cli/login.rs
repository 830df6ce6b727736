//! How the shell logs in: by a JAAS file, and by what the properties of a Java client say of it.
#![expect(clippy::disallowed_methods, reason = "these are no files of a server")]

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use super::failure::Failure;
use crate::client::ClientBuilder;
use crate::properties;
use crate::sasl::{Jaas, Kerberos, Login};

pub(super) enum Credentials {
    None,
    Password(Login),
    Kerberos(Kerberos),
}

impl Credentials {
    /// What a Java client would read from these files. `jaas` counts more than the file that the properties name.
    pub(super) fn read(jaas: Option<&Path>, properties: Option<&Path>) -> Result<Self, Failure> {
        let properties = properties.map(read_properties).transpose()?.unwrap_or_default();
        let get = |key: &str| properties.get(key).map(String::as_str);
        let is_on = get("zookeeper.sasl.client").is_none_or(|value| value.eq_ignore_ascii_case("true"));
        let named = get("java.security.auth.login.config").filter(|_| is_on).map(Path::new);
        let Some(file) = jaas.or(named) else { return Ok(Credentials::None) };
        let text = fs::read_to_string(file).map_err(|error| wrong(file, error))?;
        let jaas = Jaas::parse(&text).map_err(|error| wrong(file, error))?;
        let section = get("zookeeper.sasl.clientconfig").unwrap_or("Client");
        let Some(mut kerberos) = jaas.kerberos(section) else {
            return jaas.login(section).map(Credentials::Password).map_err(|error| wrong(file, error));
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
        Ok(Credentials::Kerberos(kerberos))
    }

    #[cfg_attr(feature = "kerberos", expect(clippy::unnecessary_wraps, reason = "it fails without Kerberos"))]
    pub(super) fn give_to(self, builder: ClientBuilder) -> Result<ClientBuilder, Failure> {
        match self {
            Credentials::None => Ok(builder),
            Credentials::Password(login) => Ok(builder.sasl_login(login)),
            #[cfg(feature = "kerberos")]
            Credentials::Kerberos(kerberos) => Ok(builder.kerberos(kerberos)),
            #[cfg(not(feature = "kerberos"))]
            Credentials::Kerberos(_) => Err(Failure::usage(crate::kerberos::KerberosError::NotBuilt)),
        }
    }
}

fn read_properties(file: &Path) -> Result<BTreeMap<String, String>, Failure> {
    // It is read again for TLS: a pipe would be empty then, and the shell would speak in clear.
    if file.exists() && !file.is_file() {
        return Err(wrong(file, "--client-configuration needs a regular file"));
    }
    let bytes = fs::read(file).map_err(|error| wrong(file, error))?;
    let properties = properties::parse(&bytes).map_err(|error| wrong(file, error))?;
    Ok(properties.into_iter().map(|property| (property.key, property.value)).collect())
}

fn wrong(file: &Path, why: impl Display) -> Failure {
    Failure::usage(format_args!("{}: {why}", file.display()))
}
