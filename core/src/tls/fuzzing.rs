//! The way in for `fuzz/targets.rs` to the decoders that are written here. It is no part of the public interface.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate::{Certificate, Usage};
use super::store::{jks, pem};
use super::trust::Trust;
use crate::wire::Secret;

/// Reads the bytes as JKS, as PEM and as a certificate, and judges the certificates among them by each other.
///
/// # Panics
/// When somebody is trusted whom no trust store names.
pub fn decode(bytes: &[u8]) {
    // A changed store does not get past its digest, and so its keys are read without that. The password is that of the corpus.
    let _ = jks::entries(bytes, b"\0s\0e\0c\0r\0e\0t\x001");
    let stores = [jks::parse, pem::parse].map(|parse| parse(bytes, &Secret::default()).unwrap_or_default());
    let mut certificates = vec![CertificateDer::from(bytes.to_vec())];
    certificates.extend(stores.iter().flat_map(|store| &store.certificates).take(4).cloned());
    let now = UnixTime::since_unix_epoch(Duration::from_hours(530_000));
    while let Some(own) = certificates.pop() {
        let Some(read) = Certificate::read(&own) else { continue };
        let _ = (read.subject(), read.uri(), read.names().have("zk1.example.org"));
        let is_trusted = |by| {
            Trust::new(by, &stores[1].revocations)
                .is_ok_and(|trust| trust.check(&own, &certificates, Usage::Client, now).is_ok())
        };
        let _ = is_trusted(certificates.clone());
        assert!(!is_trusted(Vec::new()));
    }
}
