//! Finds the certificate in a key store or trust store that expires first.

use super::build;
use super::certificate::ParsedCertificate;
use super::reload::{self, FileStamp};
use super::settings::TlsConfig;
use super::store;

/// The end of a certificate's validity.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CertificateExpiry {
    /// The certificate's `notAfter`, in seconds since the Unix epoch.
    pub(crate) not_after_s: i64,
    pub(crate) subject: String,
    /// The location of the store that contains the certificate.
    pub(crate) store: String,
}

/// Tracks the earliest expiry among the certificates of one configuration while its files change.
pub(crate) struct CertificateExpiryTracker {
    config: TlsConfig,
    /// The stamps of the files from which `earliest` was read.
    file_stamps: Option<Vec<FileStamp>>,
    earliest: Option<CertificateExpiry>,
}

impl CertificateExpiryTracker {
    pub(crate) fn new(config: &TlsConfig) -> Self {
        CertificateExpiryTracker { config: config.clone(), file_stamps: None, earliest: None }
    }

    /// Returns the earliest expiry, after reading the files again if they have changed. Blocks on file I/O.
    ///
    /// If the files for accepting connections are unusable, the result is unchanged, because the server then keeps
    /// using the previous certificates. Any other unreadable store is skipped.
    pub(crate) fn earliest(&mut self) -> Option<CertificateExpiry> {
        let accepting = self.config.for_accepting();
        let file_stamps = Some([reload::stamps(&accepting), reload::stamps(&self.config.for_connecting())].concat());
        if self.file_stamps != file_stamps && build::server(&accepting).is_ok() {
            (self.earliest, self.file_stamps) = (read_earliest(&self.config), file_stamps);
        }
        self.earliest.clone()
    }
}

fn read_earliest(config: &TlsConfig) -> Option<CertificateExpiry> {
    let mut expiries = Vec::new();
    let stores = [&config.key_store, &config.trust_store, &config.client_key_store, &config.server_trust_store];
    for location in stores.into_iter().flatten() {
        let Ok(contents) = store::read(location) else { continue };
        let chains = contents.keys.iter().flat_map(|(_, chain)| chain);
        for certificate in chains.chain(&contents.certificates).filter_map(ParsedCertificate::parse) {
            let (not_after_s, subject) = (certificate.not_after_s(), certificate.subject());
            expiries.push(CertificateExpiry { not_after_s, subject, store: location.to_string() });
        }
    }
    expiries.into_iter().min()
}
