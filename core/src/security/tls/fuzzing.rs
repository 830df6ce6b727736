//! Fuzzing entry point for the hand-written key store and certificate decoders. Not part of the public API.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate::{ParsedCertificate, TlsExtendedKeyUsage};
use super::store::{jks, pem};
use super::trust::TrustStore;
use crate::wire::Secret;

/// Decodes `bytes` as JKS, as PEM and as a certificate, and verifies the resulting certificates against each other.
///
/// # Panics
/// If an empty trust store accepts a certificate.
pub fn decode(bytes: &[u8]) {
    // A mutated store fails its digest check, so also parse the entries directly. The password is the one used in the
    // corpus.
    let _ = jks::entries(bytes, b"\0s\0e\0c\0r\0e\0t\x001");
    let stores = [jks::parse, pem::parse].map(|parse| parse(bytes, &Secret::default()).unwrap_or_default());
    let mut certificates = vec![CertificateDer::from(bytes.to_vec())];
    certificates.extend(stores.iter().flat_map(|store| &store.certificates).take(4).cloned());
    let now = UnixTime::since_unix_epoch(Duration::from_hours(530_000));
    while let Some(own) = certificates.pop() {
        let Some(read) = ParsedCertificate::parse(&own) else { continue };
        let _ = (read.subject(), read.uri(), read.names().matches_host("zk1.example.org"));
        let is_trusted = |by| {
            TrustStore::new(by, &stores[1].revocations)
                .is_ok_and(|trust| trust.verify(&own, &certificates, TlsExtendedKeyUsage::Client, now).is_ok())
        };
        let _ = is_trusted(certificates.clone());
        assert!(!is_trusted(Vec::new()));
    }
}
