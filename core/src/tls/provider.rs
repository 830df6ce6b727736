//! The cryptography that is used, and what of it the settings choose.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::{CipherSuite, SupportedProtocolVersion, version};

use super::error::TlsError;
use super::settings::{TlsConfig, TlsVersion};

/// The algorithms by which signatures are checked.
pub(super) fn algorithms() -> WebPkiSupportedAlgorithms {
    aws_lc_rs::default_provider().signature_verification_algorithms
}

/// With the cipher suites that are wanted, in their order. Names that are not known here are passed over, as long as one is left: lists of Java
/// have old suites at their end. A version that has none left is not spoken.
pub(super) fn provider(config: &TlsConfig) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = aws_lc_rs::default_provider();
    if !config.cipher_suites.is_empty() {
        let find = |name: &String| provider.cipher_suites.iter().find(|suite| is_named(suite.suite(), name)).copied();
        let chosen: Vec<_> = config.cipher_suites.iter().filter_map(find).collect();
        let versions = versions(config);
        if !versions.iter().any(|version| chosen.iter().any(|suite| suite.version() == *version)) {
            let has: Vec<_> = provider.cipher_suites.iter().map(|suite| java_name(suite.suite())).collect();
            return Err(TlsError::Setting(format!(
                "ciphersuites has none for the enabled versions of TLS; there are {}",
                has.join(", ")
            )));
        }
        provider.cipher_suites = chosen;
    }
    Ok(Arc::new(provider))
}

/// The versions that may be spoken.
pub(super) fn versions(config: &TlsConfig) -> Vec<&'static SupportedProtocolVersion> {
    let is_wanted = |version| config.versions.is_empty() || config.versions.contains(&version);
    let all = [(TlsVersion::V1_3, &version::TLS13), (TlsVersion::V1_2, &version::TLS12)];
    all.into_iter().filter(|(version, _)| is_wanted(*version)).map(|(_, version)| version).collect()
}

fn is_named(suite: CipherSuite, name: &str) -> bool {
    java_name(suite).eq_ignore_ascii_case(name)
}

/// As the standards and Java name it: `TLS_AES_128_GCM_SHA256`.
fn java_name(suite: CipherSuite) -> String {
    format!("{suite:?}").replace("TLS13_", "TLS_")
}
