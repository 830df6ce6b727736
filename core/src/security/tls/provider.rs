//! Selects the crypto provider, the cipher suites and the TLS versions from the settings.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::{CipherSuite, SupportedProtocolVersion, version};

use super::error::TlsConfigError;
use super::settings::{TlsConfig, TlsVersion};

/// Returns the supported signature verification algorithms.
pub(super) fn algorithms() -> WebPkiSupportedAlgorithms {
    aws_lc_rs::default_provider().signature_verification_algorithms
}

/// Returns a crypto provider with the configured cipher suites, in their configured order.
///
/// Unknown names are skipped as long as one usable suite remains, because Java configurations often list obsolete
/// suites. A TLS version that has no suite left is not negotiated.
pub(super) fn provider(config: &TlsConfig) -> Result<Arc<CryptoProvider>, TlsConfigError> {
    let mut provider = aws_lc_rs::default_provider();
    if !config.cipher_suites.is_empty() {
        let find = |name: &String| provider.cipher_suites.iter().find(|suite| is_named(suite.suite(), name)).copied();
        let chosen: Vec<_> = config.cipher_suites.iter().filter_map(find).collect();
        let versions = versions(config);
        if !versions.iter().any(|version| chosen.iter().any(|suite| suite.version() == *version)) {
            let supported: Vec<_> = provider.cipher_suites.iter().map(|suite| java_name(suite.suite())).collect();
            return Err(TlsConfigError::Setting(format!(
                "ciphersuites has no supported suite for the enabled TLS versions; the supported suites are {}",
                supported.join(", ")
            )));
        }
        provider.cipher_suites = chosen;
    }
    Ok(Arc::new(provider))
}

/// Returns the enabled TLS versions.
pub(super) fn versions(config: &TlsConfig) -> Vec<&'static SupportedProtocolVersion> {
    let is_enabled = |version| config.versions.is_empty() || config.versions.contains(&version);
    let all = [(TlsVersion::V1_3, &version::TLS13), (TlsVersion::V1_2, &version::TLS12)];
    all.into_iter().filter(|(version, _)| is_enabled(*version)).map(|(_, version)| version).collect()
}

fn is_named(suite: CipherSuite, name: &str) -> bool {
    java_name(suite).eq_ignore_ascii_case(name)
}

/// Returns the IANA name of a suite, which Java also uses, such as `TLS_AES_128_GCM_SHA256`.
fn java_name(suite: CipherSuite) -> String {
    format!("{suite:?}").replace("TLS13_", "TLS_")
}
