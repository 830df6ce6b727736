//! Verifies a member's own certificates as another member with the same settings would.

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate::TlsExtendedKeyUsage;
use super::reload::{self, FileMetadataFingerprint};
use super::settings::{ClientAuth, TlsConfig};
use super::stream::certificate_belongs_to_host;
use super::{build, store};
use crate::dns::lookup_host;

/// Warns once for each version of the files if a member's trust store rejects its own certificate.
///
/// That is not an error, because a trust store may list only the certificates of the other members.
pub(crate) struct OwnCertificateChecker {
    accepting: TlsConfig,
    connecting: TlsConfig,
    /// The stamps of the files at the last check.
    file_stamps: Option<Vec<FileMetadataFingerprint>>,
}

impl OwnCertificateChecker {
    pub(crate) fn new(config: &TlsConfig) -> Self {
        OwnCertificateChecker {
            accepting: config.for_accepting(),
            connecting: config.for_connecting(),
            file_stamps: None,
        }
    }

    /// Verifies the certificates if the files have changed. Blocks on file I/O.
    pub(crate) fn check(&mut self) {
        if let Some((store, error)) = self.new_trust_error() {
            tracing::warn!(
                ?store,
                reason = %describe(&error),
                "this member's trust store rejects its own certificate; members with the same trust store will too"
            );
        }
    }

    /// Returns the reasons why other members would reject this one, each with advice. `hosts` are the hosts of its
    /// `server.N` line. Blocks on file I/O.
    pub(crate) async fn problems(&self, hosts: &[String]) -> Vec<String> {
        let mut problems = Vec::new();
        if let Some((store, error)) = self.trust_error() {
            problems.push(format!("its own trust store rejects the certificate in {store}: {}", describe(&error)));
        }
        let (accepting, connecting) = (&self.accepting, &self.connecting);
        let checks_clients = accepting.verify_client_names && accepting.client_auth != ClientAuth::None;
        for (own, is_checked) in [(accepting, connecting.verify_server_names), (connecting, checks_clients)] {
            if is_checked
                && let Some((store, chain)) = own_chain(own)
                && let Some(leaf) = chain.first()
                && is_for_another_host(leaf, hosts).await
            {
                problems.push(format!(
                    "the certificate in {store} is not for {}: reissue it, or set \
                     ssl.quorum.hostnameVerification=false on all members",
                    hosts.join(" or ")
                ));
            }
        }
        problems.dedup();
        problems
    }

    /// Returns the result of `trust_error` once for each usable version of the files.
    fn new_trust_error(&mut self) -> Option<(String, CertificateError)> {
        let (accepting, connecting) = (&self.accepting, &self.connecting);
        let file_stamps = Some([reload::stamps(accepting), reload::stamps(connecting)].concat());
        // Do not record the stamps of unusable files, because correcting a file's permissions does not change them.
        if self.file_stamps == file_stamps || build::server(accepting).is_err() || build::client(connecting).is_err() {
            return None;
        }
        self.file_stamps = file_stamps;
        self.trust_error()
    }

    fn trust_error(&self) -> Option<(String, CertificateError)> {
        rejection(&self.accepting, &self.connecting, TlsExtendedKeyUsage::Server)
            .or_else(|| rejection(&self.connecting, &self.accepting, TlsExtendedKeyUsage::Client))
    }
}

/// Returns true if `hosts` have addresses, but `certificate` matches none. A member's own line may have the wildcard
/// address, which is skipped.
async fn is_for_another_host(certificate: &CertificateDer<'_>, hosts: &[String]) -> bool {
    let mut addresses = Vec::new();
    for host in hosts {
        if let Ok(found) = lookup_host(host.as_str(), 0).await {
            addresses.extend(found.map(|address| address.ip()).filter(|address| !address.is_unspecified()));
        }
    }
    for address in &addresses {
        if certificate_belongs_to_host(certificate, *address, hosts).await {
            return false;
        }
    }
    !addresses.is_empty()
}

/// Returns the key store's name and certificate chain, or `None` if the store is unset, unreadable or has no key.
fn own_chain(config: &TlsConfig) -> Option<(String, Vec<CertificateDer<'static>>)> {
    let key_store = config.key_store.as_ref()?;
    let (_, chain) = store::read(key_store).ok()?.keys.pop()?;
    Some((key_store.to_string(), chain))
}

/// Returns the key store of `own` and the reason, if `peer` rejects its certificate. Skips unreadable stores, which
/// startup and reloading report.
fn rejection(own: &TlsConfig, peer: &TlsConfig, usage: TlsExtendedKeyUsage) -> Option<(String, CertificateError)> {
    if usage == TlsExtendedKeyUsage::Client && peer.client_auth == ClientAuth::None {
        return None;
    }
    let (key_store, chain) = own_chain(own)?;
    let (leaf, intermediates) = chain.split_first()?;
    let error = build::trust(peer).ok()?.verify(leaf, intermediates, usage, UnixTime::now()).err()?;
    Some((key_store, error))
}

fn describe(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::UnknownIssuer => "not signed by a trusted CA: add its issuer to ssl.quorum.trustStore",
        CertificateError::Expired | CertificateError::NotValidYet => {
            "expired or not valid yet: renew it, or check the clock"
        }
        CertificateError::Revoked => "revoked in ssl.quorum.crlFile: issue a new one",
        CertificateError::InvalidPurpose => {
            "wrong key usage: a member needs digitalSignature, serverAuth and clientAuth"
        }
        CertificateError::UnhandledCriticalExtension => {
            "its chain has an unsupported critical extension, such as certificatePolicies: reissue it without"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. } => {
            "its chain has an unsupported signature, such as SHA-1: reissue it with SHA-256"
        }
        other => return format!("{other:?}"),
    };
    text.to_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    #![allow(clippy::disallowed_methods, reason = "writes certificate files, not server storage")]
    use std::fs;
    use std::time::SystemTime;

    use super::*;

    /// Regression test: a trust store that was unreadable at first was not checked once its permissions were corrected.
    #[test]
    fn store_is_checked_when_it_becomes_readable_without_a_new_stamp() {
        let folder = tempfile::tempdir().unwrap();
        let (own, trusted) = (folder.path().join("own.pem"), folder.path().join("trusted.pem"));
        let [identity, other] = [(); 2].map(|()| rcgen::generate_simple_self_signed(["zk1".to_owned()]).unwrap());
        fs::write(&own, [identity.cert.pem(), identity.signing_key.serialize_pem()].concat()).unwrap();
        let mut checker = OwnCertificateChecker::new(&TlsConfig::trusting(&trusted).identity(&own));
        // Permissions do not stop root, so simulate the unreadable file with blanks of the same length.
        for (contents, is_reported) in [(" ".repeat(other.cert.pem().len()), false), (other.cert.pem(), true)] {
            fs::write(&trusted, contents).unwrap();
            fs::File::options().write(true).open(&trusted).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
            assert_eq!(checker.new_trust_error().is_some(), is_reported);
        }
        assert!(checker.new_trust_error().is_none(), "the same files were reported twice");
    }
}
