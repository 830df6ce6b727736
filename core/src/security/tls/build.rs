//! Builds rustls configurations from a `TlsConfig`. Blocks while it reads the key and trust stores.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig};

use super::certificate::ParsedCertificate;
use super::error::TlsConfigError;
use super::provider::{provider, versions};
use super::settings::{CertificateStoreConfig, ClientAuth, TlsConfig};
use super::store;
use super::trust::TrustStore;
use super::verifier::TlsCertificateVerifier;

const NO_KEY: &str = "keyStore.location is missing: a server needs a file with its private key and certificate";
const NO_TRUST: &str =
    "trustStore.location is missing: give a file with the trusted CA certificates, or with the peers' own certificates";
const SEVERAL_KEYS: &str = "it has more than one private key: keep only the one to use, or copy that one to a new \
    store with `keytool -importkeystore -srcalias ALIAS`";
const UNSUPPORTED_KEY: &str = "its private key is too short, of an unsupported type, or corrupt: create a new key and \
    certificate with RSA (2,048 to 8,192 bits), ECDSA (P-256, P-384 or P-521) or Ed25519";

/// Builds the server configuration. Session resumption is disabled, so every connection is fully verified and no
/// session state is stored.
pub(super) fn server(config: &TlsConfig) -> Result<ServerConfig, TlsConfigError> {
    let store = located(config.key_store.as_ref()).ok_or_else(|| TlsConfigError::Setting(NO_KEY.to_owned()))?;
    let provider = provider(config)?;
    let own = identity(store, &provider)?;
    let trust = if config.client_auth == ClientAuth::None {
        TrustStore::new(Vec::new(), &[]).map_err(setting_error)?
    } else {
        trust(config)?
    };
    let verifier = Arc::new(TlsCertificateVerifier::new(trust, config.client_auth, false));
    let builder = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions(config))
        .map_err(setting_error)?;
    let mut built = builder.with_client_cert_verifier(verifier).with_cert_resolver(own);
    built.session_storage = Arc::new(NoServerSessionStorage {});
    built.send_tls13_tickets = 0;
    Ok(built)
}

/// Builds the client configuration.
pub(super) fn client(config: &TlsConfig) -> Result<ClientConfig, TlsConfigError> {
    let provider = provider(config)?;
    let own = located(config.key_store.as_ref()).map(|store| identity(store, &provider)).transpose()?;
    let verifier = Arc::new(TlsCertificateVerifier::new(trust(config)?, ClientAuth::None, config.verify_server_names));
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions(config))
        .map_err(setting_error)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let mut built = match own {
        Some(own) => builder.with_client_cert_resolver(own),
        None => builder.with_no_client_auth(),
    };
    built.resumption = Resumption::disabled();
    Ok(built)
}

/// Returns the paths of all files that the configuration refers to.
pub(super) fn files(config: &TlsConfig) -> Vec<PathBuf> {
    let stores = config.key_store.iter().chain(&config.trust_store).flat_map(store::files);
    stores.chain(&config.revoked).cloned().collect()
}

fn located(store: Option<&CertificateStoreConfig>) -> Option<&CertificateStoreConfig> {
    store.filter(|store| store.has_location())
}

fn setting_error(error: impl std::fmt::Display) -> TlsConfigError {
    TlsConfigError::Setting(error.to_string())
}

/// Loads the local private key and its certificate chain from the key store.
fn identity(
    store: &CertificateStoreConfig,
    provider: &CryptoProvider,
) -> Result<Arc<SingleCertAndKey>, TlsConfigError> {
    let content_error = |reason: &str| TlsConfigError::Content { origin: store.to_string(), reason: reason.to_owned() };
    let key_error = |reason: &str| TlsConfigError::Content {
        origin: store.key_file.as_ref().map_or_else(|| store.to_string(), |file| file.display().to_string()),
        reason: reason.to_owned(),
    };
    let mut keys = store::read(store)?.keys;
    // With several keys, Java picks one that the peer would accept, which is unpredictable. Require exactly one.
    if keys.len() > 1 {
        return Err(key_error(SEVERAL_KEYS));
    }
    let (key, chain) = keys.pop().ok_or_else(|| {
        key_error("it has no private key: a key store needs the key and its certificate, and JKS needs the password")
    })?;
    let certificate = chain
        .first()
        .and_then(ParsedCertificate::parse)
        .ok_or_else(|| content_error("it has a private key but no certificate for it"))?;
    let key = provider.key_provider.load_private_key(key).map_err(|_| key_error(UNSUPPORTED_KEY))?;
    if key.public_key().is_some_and(|public| public != certificate.key()) {
        return Err(content_error(
            "its first certificate does not match its private key: put the key's certificate first, followed \
             by its issuers",
        ));
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

pub(super) fn trust(config: &TlsConfig) -> Result<TrustStore, TlsConfigError> {
    let store = located(config.trust_store.as_ref()).ok_or_else(|| TlsConfigError::Setting(NO_TRUST.to_owned()))?;
    let contents = store::read(store)?;
    let revoked = config.revoked.as_deref().map(store::revocations).transpose()?.unwrap_or_default();
    // As in Java, a private key entry in a trust store makes its own certificate trusted.
    let own = contents.keys.into_iter().filter_map(|(_, chain)| chain.into_iter().next());
    let trust = TrustStore::new(contents.certificates.into_iter().chain(own).collect(), &revoked).map_err(|error| {
        TlsConfigError::Content {
            origin: config.revoked.clone().unwrap_or_default().display().to_string(),
            reason: format!(
                "cannot use a revocation list ({error}): it must be a complete list of version 2, which `openssl ca` \
                 writes if its configuration sets `crlnumber`"
            ),
        }
    })?;
    if trust.is_empty() {
        let reason = "it has no certificates to trust".to_owned();
        return Err(TlsConfigError::Content { origin: store.to_string(), reason });
    }
    Ok(trust)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    const CERTIFICATE: &str = include_str!("../../../tests/tls_stores/own.crt");
    const PKCS8: &str = include_str!("../../../tests/tls_stores/pkcs8.pem");
    const RSA_1024: &str = include_str!("../../../tests/tls_stores/rsa-1024.pem");
    const SEC1: &str = include_str!("../../../tests/tls_stores/sec1.pem");

    /// Regression test: these keys were refused without a cause or a next step.
    #[test]
    fn unusable_key_error_names_the_cause_and_the_next_step() {
        for (keys, cause, next_step) in
            [(RSA_1024.to_owned(), "too short", "2,048"), (format!("{PKCS8}{SEC1}"), "more than one", "-srcalias")]
        {
            let error = server(&TlsConfig::default().identity_pem(keys + CERTIFICATE)).unwrap_err().to_string();
            assert!(error.contains(cause) && error.contains(next_step), "{error}");
        }
    }

    #[test]
    fn unusable_revocation_list_error_names_the_file() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file, b"-----BEGIN X509 CRL-----\nMAA=\n-----END X509 CRL-----\n").unwrap();
        let config = TlsConfig { revoked: Some(file.path().into()), ..TlsConfig::trusting_pem(CERTIFICATE) };
        let error = trust(&config).unwrap_err().to_string();
        assert!(error.contains(file.path().to_str().unwrap()) && error.contains("version 2"), "{error}");
    }
}
