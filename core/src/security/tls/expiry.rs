//! Reads the expiry dates of the certificates in key stores and trust stores.

use super::build;
use super::certificate::ParsedCertificate;
use super::reload::{self, FileMetadataFingerprint};
use super::settings::{CertificateStoreConfig, TlsConfig};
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

/// Tracks the expiry dates of the certificates of one configuration while its files change.
pub(crate) struct CertificateExpiryTracker {
    config: TlsConfig,
    /// The inode, length and modification time of each TLS file when `accepting` and `connecting` were computed. `None`
    /// if the files must be read again.
    file_stamps: Option<Vec<FileMetadataFingerprint>>,
    /// The expiries in the stores for accepting connections.
    accepting: Vec<CertificateExpiry>,
    /// The expiries in the stores that only outgoing connections use.
    connecting: Vec<CertificateExpiry>,
    /// Whether the files for outgoing connections have ever been usable.
    was_connecting_usable: bool,
}

impl CertificateExpiryTracker {
    pub(crate) fn new(config: &TlsConfig) -> Self {
        CertificateExpiryTracker {
            config: config.clone(),
            file_stamps: None,
            accepting: Vec::new(),
            connecting: Vec::new(),
            was_connecting_usable: false,
        }
    }

    /// Returns every certificate's expiry, after reading the files again if they have changed. Blocks on file I/O.
    ///
    /// If the files for accepting connections are unusable, the result is unchanged, because the server then keeps
    /// using the previous certificates. For the same reason, the stores that only outgoing connections use keep their
    /// expiries if the files for connecting become unusable. Any other unreadable store is skipped.
    pub(crate) fn expiries(&mut self) -> Vec<CertificateExpiry> {
        let (accepting, connecting) = (self.config.for_accepting(), self.config.for_connecting());
        let file_stamps = Some([reload::stamps(&accepting), reload::stamps(&connecting)].concat());
        if self.file_stamps != file_stamps && build::server(&accepting).is_ok() {
            let accepting_stores = [&accepting.key_store, &accepting.trust_store];
            self.accepting = read_expiries(accepting_stores.into_iter().flatten());
            let is_usable = build::client(&connecting).is_ok();
            if is_usable || !self.was_connecting_usable {
                let stores = [&connecting.key_store, &connecting.trust_store].into_iter();
                self.connecting = read_expiries(stores.filter(|store| !accepting_stores.contains(store)).flatten());
                (self.file_stamps, self.was_connecting_usable) = (file_stamps, is_usable);
            } else {
                // Retry even if the stamps stay the same, because correcting a file's permissions does not change them.
                self.file_stamps = None;
            }
        }
        self.accepting.iter().chain(&self.connecting).cloned().collect()
    }
}

fn read_expiries<'a>(stores: impl Iterator<Item = &'a CertificateStoreConfig>) -> Vec<CertificateExpiry> {
    let mut expiries = Vec::new();
    for location in stores {
        let Ok(contents) = store::read(location) else { continue };
        let chains = contents.keys.iter().flat_map(|(_, chain)| chain);
        for certificate in chains.chain(&contents.certificates).filter_map(ParsedCertificate::parse) {
            let (not_after_s, subject) = (certificate.not_after_s(), certificate.subject());
            expiries.push(CertificateExpiry { not_after_s, subject, store: location.to_string() });
        }
    }
    expiries
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    #![allow(clippy::disallowed_methods, reason = "writes certificate files, not server storage")]
    use std::fs;

    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    /// Returns a private key and a self-signed certificate that expires at the start of `year`, as PEM.
    fn identity(year: i32) -> String {
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::new(["zk1".to_owned()]).unwrap());
        params.not_after = date_time_ymd(year, 1, 1);
        [params.self_signed(&key).unwrap().pem(), key.serialize_pem()].concat()
    }

    /// Regression test: when `client.keyStore` became unreadable, its certificate stayed in use, but its expiry was no
    /// longer reported.
    #[test]
    fn unreadable_client_key_store_keeps_its_expiry() {
        let folder = tempfile::tempdir().unwrap();
        let (server, client) = (folder.path().join("server.pem"), folder.path().join("client.pem"));
        fs::write(&server, identity(2040)).unwrap();
        fs::write(&client, identity(2030)).unwrap();
        let client_key_store = Some(CertificateStoreConfig::file(&client));
        let config = TlsConfig { client_key_store, ..TlsConfig::trusting(&server).identity(&server) };
        let mut tracker = CertificateExpiryTracker::new(&config);
        let mut earliest_s = || tracker.expiries().iter().min().unwrap().not_after_s;
        let start_of = |year| date_time_ymd(year, 1, 1).unix_timestamp();
        assert_eq!(earliest_s(), start_of(2030));
        fs::remove_file(&client).unwrap();
        assert_eq!(earliest_s(), start_of(2030), "the previous certificate is still in use");
        fs::write(&client, identity(2035)).unwrap();
        assert_eq!(earliest_s(), start_of(2035));
    }

    /// Regression test: an old CA in the trust store hid the approaching expiry of the server's own certificate.
    #[test]
    fn earliest_expiry_does_not_hide_the_others() {
        let folder = tempfile::tempdir().unwrap();
        let (own, trusted) = (folder.path().join("own.pem"), folder.path().join("trusted.pem"));
        fs::write(&own, identity(2040)).unwrap();
        fs::write(&trusted, identity(2020)).unwrap();
        let expiries = CertificateExpiryTracker::new(&TlsConfig::trusting(&trusted).identity(&own)).expiries();
        for year in [2020, 2040] {
            let expected_s = date_time_ymd(year, 1, 1).unix_timestamp();
            assert!(expiries.iter().any(|expiry| expiry.not_after_s == expected_s), "{year}: {expiries:?}");
        }
    }
}
