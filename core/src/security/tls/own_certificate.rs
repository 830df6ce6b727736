//! Verifies a member's own certificates as another member with the same settings would.

use rustls::CertificateError;
use rustls::pki_types::UnixTime;

use super::certificate::CertificateUsage;
use super::reload::{self, FileStamp};
use super::settings::{ClientAuth, TlsConfig};
use super::{build, store};

/// Warns once for each version of the files if a member's trust store rejects its own certificate.
///
/// That is not an error, because a trust store may list only the certificates of the other members.
pub(crate) struct OwnCertificateChecker {
    accepting: TlsConfig,
    connecting: TlsConfig,
    /// The stamps of the files at the last check.
    file_stamps: Option<Vec<FileStamp>>,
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
        let (accepting, connecting) = (&self.accepting, &self.connecting);
        let file_stamps = Some([reload::stamps(accepting), reload::stamps(connecting)].concat());
        if self.file_stamps == file_stamps {
            return;
        }
        self.file_stamps = file_stamps;
        let rejected = rejection(accepting, connecting, CertificateUsage::Server)
            .or_else(|| rejection(connecting, accepting, CertificateUsage::Client));
        if let Some((store, error)) = rejected {
            tracing::warn!(
                ?store,
                reason = %describe(&error),
                "this member's trust store rejects its own certificate; members with the same trust store will too"
            );
        }
    }
}

/// Returns the key store of `own` and the reason, if `peer` rejects its certificate. Skips unreadable stores, which
/// startup and reloading report.
fn rejection(own: &TlsConfig, peer: &TlsConfig, usage: CertificateUsage) -> Option<(String, CertificateError)> {
    if usage == CertificateUsage::Client && peer.client_auth == ClientAuth::None {
        return None;
    }
    let key_store = own.key_store.as_ref()?;
    let (_, chain) = store::read(key_store).ok()?.keys.pop()?;
    let (leaf, intermediates) = chain.split_first()?;
    let error = build::trust(peer).ok()?.verify(leaf, intermediates, usage, UnixTime::now()).err()?;
    Some((key_store.to_string(), error))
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
        other => return format!("{other:?}"),
    };
    text.to_owned()
}
