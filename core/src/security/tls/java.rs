//! Maps ZooKeeper's TLS properties, such as `ssl.keyStore.location`, to a [`TlsConfig`], and reads them from a Java
//! client's properties file.

use std::fs;
use std::path::{Path, PathBuf};

use super::error::TlsConfigError;
use super::settings::{CertificateStoreConfig, CertificateStoreSource, ClientAuth, TlsConfig, TlsVersion};
use crate::wire::properties;

/// The outcome of applying a property that has a valid value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetTlsPropertyOutcome {
    /// The property was applied, or it requests behaviour that is already in effect.
    Applied,
    /// The property has no effect. Holds an explanation for the operator.
    Ignored(&'static str),
    /// The property name is not recognised.
    Unknown,
}

const PROTOCOLS: &str = "TLSv1.3, TLSv1.2, or both separated by a comma: older versions are insecure";
const NO_BCFKS: &str =
    "PEM, PKCS12 or JKS: BCFKS is not supported; convert it with `keytool -importkeystore -deststoretype PKCS12`";
const NO_SUPPLIER: &str = "an empty value: Menagerie cannot load a Java class; use the other ssl settings instead";
const NO_ONLINE_REVOCATION: &str = "false: Menagerie does not fetch revocation data from the network; set \
    crlFile to a PEM file with the revocation lists";
const ONLY_X509_PROVIDER: &str = "x509: any other provider is a Java class, which Menagerie cannot load";
const SSL_PROVIDER_IGNORED: &str = "has no effect: it selects a Java TLS library";
const REVERSE_DNS_IGNORED: &str =
    "has no effect: Menagerie resolves the names in a certificate and does no reverse DNS lookup";
const DETECTION_TIMEOUT_IGNORED: &str =
    "has no effect: TLS detection uses the same timeout as a connection's first message";

/// Applies one property to `config`. `name` is the key without its prefix (`ssl.`, `ssl.quorum.` or `zookeeper.ssl.`).
///
/// # Errors
/// A description of the allowed values, if `value` is invalid.
pub(crate) fn set(config: &mut TlsConfig, name: &str, value: &str) -> Result<SetTlsPropertyOutcome, String> {
    if let Some(name) = name.strip_prefix("keyStore.") {
        return set_store(&mut config.key_store, name, value);
    }
    if let Some(name) = name.strip_prefix("trustStore.") {
        return set_store(&mut config.trust_store, name, value);
    }
    // These two stores were added by ZOOKEEPER-5070.
    if let Some(name) = name.strip_prefix("client.keyStore.") {
        return set_store(&mut config.client_key_store, name, value);
    }
    if let Some(name) = name.strip_prefix("server.trustStore.") {
        return set_store(&mut config.server_trust_store, name, value);
    }
    match name {
        // `enabledProtocols` takes precedence over `protocol`, in either order, unless it is empty.
        "protocol" if config.versions.is_empty() => config.versions = versions(value)?,
        "protocol" => drop(versions(value)?),
        "enabledProtocols" if !value.trim().is_empty() => config.versions = versions(value)?,
        "ciphersuites" => config.cipher_suites = words(value).map(str::to_owned).collect(),
        "clientAuth" => config.client_auth = client_auth(value)?,
        "hostnameVerification" => config.verify_server_names = boolean(value)?,
        "clientHostnameVerification" => config.verify_client_names = boolean(value)?,
        "crlFile" => config.revoked = Some(PathBuf::from(value)).filter(|file| !file.as_os_str().is_empty()),
        "crl" | "ocsp" if boolean(value)? => return Err(NO_ONLINE_REVOCATION.to_owned()),
        "context.supplier.class" if !value.is_empty() => return Err(NO_SUPPLIER.to_owned()),
        "authProvider" if !matches!(value, "" | "x509") => return Err(ONLY_X509_PROVIDER.to_owned()),
        "crl" | "ocsp" | "context.supplier.class" | "authProvider" | "enabledProtocols" => {}
        "allowReverseDnsLookup" => return boolean(value).map(|_| SetTlsPropertyOutcome::Ignored(REVERSE_DNS_IGNORED)),
        "handshakeDetectionTimeoutMillis" => return Ok(SetTlsPropertyOutcome::Ignored(DETECTION_TIMEOUT_IGNORED)),
        "sslProvider" => return Ok(SetTlsPropertyOutcome::Ignored(SSL_PROVIDER_IGNORED)),
        _ => return Ok(SetTlsPropertyOutcome::Unknown),
    }
    Ok(SetTlsPropertyOutcome::Applied)
}

fn set_store(
    store: &mut Option<CertificateStoreConfig>,
    name: &str,
    value: &str,
) -> Result<SetTlsPropertyOutcome, String> {
    let store = store.get_or_insert_default();
    match name {
        "location" if value.to_ascii_lowercase().ends_with(".bcfks") => {
            return Err(format!("a file of the type {NO_BCFKS}"));
        }
        "location" => store.location = CertificateStoreSource::File(value.into()),
        "keyLocation" => store.key_file = (!value.is_empty()).then(|| value.into()),
        "password" => store.password = value.to_owned().into(),
        "passwordPath" => store.password_file = (!value.is_empty()).then(|| value.into()),
        // The type is only validated; the format is detected from the file's contents.
        "type" if ["", "PEM", "PKCS12", "JKS"].iter().any(|known| known.eq_ignore_ascii_case(value)) => {}
        "type" => return Err(NO_BCFKS.to_owned()),
        _ => return Ok(SetTlsPropertyOutcome::Unknown),
    }
    Ok(SetTlsPropertyOutcome::Applied)
}

/// Parses a list of TLS versions. Obsolete versions are dropped, provided that a supported one remains.
fn versions(value: &str) -> Result<Vec<TlsVersion>, String> {
    let mut versions = Vec::new();
    for word in words(value) {
        match word {
            "TLSv1.3" => versions.push(TlsVersion::V1_3),
            "TLSv1.2" => versions.push(TlsVersion::V1_2),
            // Plain `TLS` means all supported versions.
            "TLS" => versions.extend([TlsVersion::V1_3, TlsVersion::V1_2]),
            "TLSv1.1" | "TLSv1" | "SSLv3" | "SSLv2Hello" => {}
            _ => return Err(PROTOCOLS.to_owned()),
        }
    }
    if versions.is_empty() && !value.trim().is_empty() { Err(PROTOCOLS.to_owned()) } else { Ok(versions) }
}

fn client_auth(value: &str) -> Result<ClientAuth, String> {
    match value.to_ascii_lowercase().as_str() {
        "none" => Ok(ClientAuth::None),
        "want" => Ok(ClientAuth::Want),
        "" | "need" => Ok(ClientAuth::Need),
        _ => Err("none, want or need".to_owned()),
    }
}

fn boolean(value: &str) -> Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err("true or false".to_owned()),
    }
}

fn words(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|word| !word.is_empty())
}

/// Prefix of a Java client's TLS properties.
const CLIENT_PREFIX: &str = "zookeeper.ssl.";
const CLIENT_SECURE_KEY: &str = "zookeeper.client.secure";

impl TlsConfig {
    /// Reads a Java client's properties file, as passed to `zkCli.sh -client-configuration`, with keys such as
    /// `zookeeper.ssl.keyStore.location`. Blocks on file I/O.
    ///
    /// Returns `None` unless the file sets `zookeeper.client.secure=true`; the client should then connect without TLS.
    ///
    /// # Errors
    /// Fails if the file cannot be read or parsed, or if a property has an invalid value.
    pub fn from_properties(file: impl AsRef<Path>) -> Result<Option<Self>, TlsConfigError> {
        let file = file.as_ref();
        #[allow(clippy::disallowed_methods, reason = "reads a file named by the caller, not server storage")]
        let bytes = fs::read(file).map_err(|source| TlsConfigError::Read { file: file.to_owned(), source })?;
        let content_error = |line: usize, reason: String| TlsConfigError::Content {
            origin: format!("{}:{line}", file.display()),
            reason,
        };
        let properties = properties::parse(&bytes).map_err(|error| content_error(error.line, error.message))?;
        let secure = properties.iter().rfind(|property| property.key == CLIENT_SECURE_KEY);
        if let Some(property) = secure
            && property.before_hash.as_ref().is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        {
            let reason = format!("the comment after {CLIENT_SECURE_KEY} would turn TLS off: put it on its own line");
            return Err(content_error(property.line, reason));
        }
        let mut config = TlsConfig::default();
        for (index, property) in properties.iter().enumerate() {
            let Some(name) = property.key.strip_prefix(CLIENT_PREFIX) else { continue };
            // As in Java, only the last value of a repeated key counts.
            if properties[index + 1..].iter().any(|later| later.key == property.key) {
                continue;
            }
            let outcome = set(&mut config, name, &property.value).map_err(|allowed| {
                content_error(
                    property.line,
                    format!("{}={} is not allowed: expected {allowed}", property.key, property.value),
                )
            })?;
            match outcome {
                SetTlsPropertyOutcome::Applied => {}
                SetTlsPropertyOutcome::Ignored(reason) => {
                    tracing::info!(file = %file.display(), key = %property.key, reason, "ignoring TLS property");
                }
                SetTlsPropertyOutcome::Unknown => {
                    tracing::warn!(file = %file.display(), key = %property.key, "ignoring unknown TLS property");
                }
            }
        }
        Ok(secure.is_some_and(|property| property.value.eq_ignore_ascii_case("true")).then_some(config))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use std::assert_matches;

    use super::*;

    fn read(pairs: &[(&str, &str)]) -> TlsConfig {
        let mut config = TlsConfig::default();
        for (name, value) in pairs {
            assert_eq!(set(&mut config, name, value), Ok(SetTlsPropertyOutcome::Applied), "{name}={value}");
        }
        config
    }

    #[test]
    fn each_property_sets_its_own_field() {
        let key_store = CertificateStoreConfig {
            location: CertificateStoreSource::File("/k.p12".into()),
            key_file: Some("/k.key".into()),
            password: "pw".into(),
            password_file: Some("/pw".into()),
        };
        let expected = TlsConfig {
            key_store: Some(key_store),
            trust_store: Some(CertificateStoreConfig::file("/t.jks")),
            client_key_store: Some(CertificateStoreConfig::file("/c.p12")),
            server_trust_store: Some(CertificateStoreConfig::file("/s.jks")),
            revoked: Some("/crl.pem".into()),
            versions: vec![TlsVersion::V1_2],
            cipher_suites: vec!["A".into(), "B".into()],
            client_auth: ClientAuth::Want,
            verify_server_names: false,
            verify_client_names: false,
        };
        let pairs = [
            ("keyStore.location", "/k.p12"),
            ("keyStore.keyLocation", "/k.key"),
            ("keyStore.password", "pw"),
            ("keyStore.passwordPath", "/pw"),
            ("keyStore.type", "pkcs12"),
            ("trustStore.location", "/t.jks"),
            ("client.keyStore.location", "/c.p12"),
            ("server.trustStore.location", "/s.jks"),
            ("crlFile", "/crl.pem"),
            ("enabledProtocols", "TLSv1.2,TLSv1.1"),
            ("protocol", "TLSv1.3"),
            ("ciphersuites", "A, B"),
            ("clientAuth", "WANT"),
            ("hostnameVerification", "false"),
            ("clientHostnameVerification", "False"),
            ("crl", "false"),
            ("context.supplier.class", ""),
            ("authProvider", "x509"),
        ];
        assert_eq!(read(&pairs), expected);
        assert_eq!(read(&[("protocol", "TLSv1.3")]).versions, [TlsVersion::V1_3]);
        assert_eq!(read(&[("protocol", "TLS"), ("clientAuth", "need")]).versions.len(), 2);
    }

    /// Regression test: an empty `keyLocation` was opened as a file, although other empty paths count as not set.
    #[test]
    fn empty_key_location_is_not_set() {
        let config = read(&[("keyStore.location", "/k.pem"), ("keyStore.keyLocation", "")]);
        assert_eq!(config.key_store, Some(CertificateStoreConfig::file("/k.pem")));
    }

    /// Regression test: an empty `enabledProtocols` after `protocol=TLSv1.3` enabled TLS 1.2 again. If `protocol` was
    /// repeated in a client's file, the first value won.
    #[test]
    #[allow(clippy::disallowed_methods, reason = "tests")]
    fn protocol_applies_unless_enabled_protocols_has_a_value() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for lines in [
            ["enabledProtocols=", "protocol=TLSv1.3"],
            ["protocol=TLSv1.3", "enabledProtocols="],
            ["protocol=TLSv1.2", "protocol=TLSv1.3"],
        ] {
            let text = lines.map(|line| format!("{CLIENT_PREFIX}{line}\n")).concat();
            fs::write(&file, format!("{text}{CLIENT_SECURE_KEY}=true")).unwrap();
            assert_eq!(TlsConfig::from_properties(&file).unwrap().unwrap().versions, [TlsVersion::V1_3], "{lines:?}");
        }
    }

    #[test]
    fn invalid_values_are_rejected_with_the_allowed_ones() {
        for (name, value, expected) in [
            ("keyStore.location", "/k.bcfks", "PKCS12"),
            ("trustStore.type", "BCFKS", "PKCS12"),
            ("protocol", "SSLv3", "TLSv1.2"),
            ("enabledProtocols", "TLSv1.4", "TLSv1.2"),
            ("clientAuth", "maybe", "want"),
            ("hostnameVerification", "yes", "true"),
            ("crl", "true", "crlFile"),
            ("ocsp", "true", "crlFile"),
            ("context.supplier.class", "org.example.Supplier", "Java class"),
            ("authProvider", "own", "x509"),
        ] {
            let refused = set(&mut TlsConfig::default(), name, value).unwrap_err();
            assert!(refused.contains(expected), "{name}={value}: {refused}");
        }
        assert_eq!(set(&mut TlsConfig::default(), "keystore.location", "/k"), Ok(SetTlsPropertyOutcome::Unknown));
    }

    /// Regression test: a comment after `zookeeper.client.secure=true` silently turned TLS off.
    #[test]
    #[allow(clippy::disallowed_methods, reason = "tests")]
    fn comment_after_the_secure_switch_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "zookeeper.client.secure=true # TLS").unwrap();
        assert!(TlsConfig::from_properties(&file).is_err());
        fs::write(&file, "zookeeper.client.secure=false # no TLS").unwrap();
        assert_matches!(TlsConfig::from_properties(&file), Ok(None));
    }
}
