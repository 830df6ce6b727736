//! From what was said about TLS to what the handshake needs. Reads the files; blocks.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig};

use super::certificate::Certificate;
use super::error::TlsError;
use super::provider::{provider, versions};
use super::settings::{ClientAuth, Store, TlsConfig};
use super::store;
use super::trust::Trust;
use super::verifier::Verifier;

const NO_KEY: &str =
    "keyStore.location is missing: a server shows a certificate, so give the file with its key and certificate";
const NO_TRUST: &str = "trustStore.location is missing: give the file with the certificates of those who have signed the other ends', or theirs themselves";

/// For who is dialled. No session is taken up again: each connection is looked at anew, and none leaves anything behind.
pub(super) fn server(config: &TlsConfig) -> Result<ServerConfig, TlsError> {
    let store = located(config.key_store.as_ref()).ok_or_else(|| TlsError::Setting(NO_KEY.to_owned()))?;
    let provider = provider(config)?;
    let own = identity(store, &provider)?;
    let trust = if config.client_auth == ClientAuth::None {
        Trust::new(Vec::new(), &[]).map_err(setting)?
    } else {
        trust(config)?
    };
    let verifier = Arc::new(Verifier::new(trust, config.client_auth, false));
    let builder =
        ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions(config)).map_err(setting)?;
    let mut built = builder.with_client_cert_verifier(verifier).with_cert_resolver(own);
    built.session_storage = Arc::new(NoServerSessionStorage {});
    built.send_tls13_tickets = 0;
    Ok(built)
}

/// For who dials.
pub(super) fn client(config: &TlsConfig) -> Result<ClientConfig, TlsError> {
    let provider = provider(config)?;
    let own = located(config.key_store.as_ref()).map(|store| identity(store, &provider)).transpose()?;
    let verifier = Arc::new(Verifier::new(trust(config)?, ClientAuth::None, config.verify_server_names));
    let builder =
        ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions(config)).map_err(setting)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let mut built = match own {
        Some(own) => builder.with_client_cert_resolver(own),
        None => builder.with_no_client_auth(),
    };
    built.resumption = Resumption::disabled();
    Ok(built)
}

/// All files that it depends on.
pub(super) fn files(config: &TlsConfig) -> Vec<PathBuf> {
    let stores = config.key_store.iter().chain(&config.trust_store).flat_map(store::files);
    stores.chain(&config.revoked).cloned().collect()
}

fn located(store: Option<&Store>) -> Option<&Store> {
    store.filter(|store| store.is_located())
}

fn setting(error: impl std::fmt::Display) -> TlsError {
    TlsError::Setting(error.to_string())
}

/// The own key with its certificates.
fn identity(store: &Store, provider: &CryptoProvider) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let wrong = |what: &str| TlsError::Content { origin: store.to_string(), what: what.to_owned() };
    let mut keys = store::read(store)?.keys;
    // Of several Java takes one that the other end would accept, which nobody can foresee.
    if keys.len() > 1 {
        return Err(wrong("it has more than one private key: leave the one that is meant"));
    }
    let (key, chain) =
        keys.pop().ok_or_else(|| wrong("it has no private key: the file for the own certificate has both"))?;
    let certificate = chain
        .first()
        .and_then(Certificate::read)
        .ok_or_else(|| wrong("it has a private key and no certificate for it"))?;
    let key = provider.key_provider.load_private_key(key).map_err(|error| wrong(&error.to_string()))?;
    if key.public_key().is_some_and(|public| public != certificate.key()) {
        return Err(wrong(
            "its first certificate is not that of its private key: the own one comes first, and then who has signed it",
        ));
    }
    Ok(Arc::new(CertifiedKey::new(chain, key).into()))
}

fn trust(config: &TlsConfig) -> Result<Trust, TlsError> {
    let store = located(config.trust_store.as_ref()).ok_or_else(|| TlsError::Setting(NO_TRUST.to_owned()))?;
    let contents = store::read(store)?;
    let revoked = config.revoked.as_deref().map(store::revocations).transpose()?.unwrap_or_default();
    // As Java does it: of a key that is here, its own certificate is trusted.
    let own = contents.keys.into_iter().filter_map(|(_, chain)| chain.into_iter().next());
    let trust = Trust::new(contents.certificates.into_iter().chain(own).collect(), &revoked).map_err(setting)?;
    if trust.is_empty() {
        let what = "it has no certificate that could be trusted".to_owned();
        return Err(TlsError::Content { origin: store.to_string(), what });
    }
    Ok(trust)
}
