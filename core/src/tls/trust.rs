//! Who is trusted: whoever has a certificate that is in the trust store itself, or one that somebody in it has signed who may sign.
//!
//! The first is what Java does, and stock verifiers refuse: `openssl req -x509` makes certificates that say they are authorities, and people
//! put the certificate of a single peer into a trust store. Such a certificate vouches for its own key and for nobody else's.

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, OtherError};
use webpki::{
    CertRevocationList, EndEntityCert, KeyUsage, OwnedCertRevocationList, RevocationOptionsBuilder,
    UnknownStatusPolicy, anchor_from_trusted_cert,
};

use super::certificate::{Certificate, Usage};
use super::provider::algorithms;
use super::version1;

/// The certificates that are trusted, and those that are revoked.
#[derive(Debug)]
pub(super) struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    authorities: Vec<TrustAnchor<'static>>,
    revoked: Vec<CertRevocationList<'static>>,
}

impl Trust {
    /// # Errors
    /// A list of revoked certificates that is none.
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        revoked: &[CertificateRevocationListDer<'static>],
    ) -> Result<Self, webpki::Error> {
        let may_sign =
            |der: &&CertificateDer<'_>| Certificate::read(der).is_some_and(|certificate| certificate.may_sign());
        let anchor = |der| anchor_from_trusted_cert(der).ok().map(|anchor| anchor.to_owned());
        let authorities = certificates.iter().filter(may_sign).filter_map(anchor).collect();
        let revoked = revoked.iter().map(|list| OwnedCertRevocationList::from_der(list).map(Into::into));
        Ok(Trust { revoked: revoked.collect::<Result<_, _>>()?, certificates, authorities })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.certificates.is_empty()
    }

    /// Whose certificates a client may choose from its own. Where single peers are trusted nothing is said: their issuers are not known.
    pub(super) fn hints(&self) -> Vec<DistinguishedName> {
        if self.authorities.len() < self.certificates.len() {
            return Vec::new();
        }
        self.authorities.iter().map(|anchor| DistinguishedName::in_sequence(&anchor.subject)).collect()
    }

    /// Whether the owner of this certificate is trusted, now and for this use.
    pub(super) fn check(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let certificate = Certificate::read(own).ok_or(CertificateError::BadEncoding)?;
        if !certificate.is_for(usage) {
            return Err(CertificateError::InvalidPurpose);
        }
        if !self.certificates.iter().any(|trusted| trusted == own) {
            if !certificate.is_version_1() {
                return self.check_chain(own, others, usage, now);
            }
            version1::check(&certificate, &self.certificates)?;
        }
        if self.revoked.iter().any(|list| certificate.is_listed_in(list)) {
            Err(CertificateError::Revoked)
        } else if certificate.has_expired(now) {
            Err(CertificateError::Expired)
        } else if !certificate.has_begun(now) {
            Err(CertificateError::NotValidYet)
        } else {
            Ok(())
        }
    }

    fn check_chain(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let certificate = EndEntityCert::try_from(own).map_err(reason)?;
        let revoked: Vec<&CertRevocationList<'_>> = self.revoked.iter().collect();
        // Who has lists of some authorities does not refuse the others.
        let revocation = RevocationOptionsBuilder::new(&revoked)
            .map(|options| options.with_status_policy(UnknownStatusPolicy::Allow).build())
            .ok();
        let usage = match usage {
            Usage::Server => KeyUsage::server_auth(),
            Usage::Client => KeyUsage::client_auth(),
        };
        let chain =
            certificate.verify_for_usage(algorithms().all, &self.authorities, others, now, usage, revocation, None);
        chain.map(|_| ()).map_err(reason)
    }
}

/// As the handshake tells it to the other end.
fn reason(error: webpki::Error) -> CertificateError {
    match error {
        webpki::Error::BadDer | webpki::Error::BadDerTime | webpki::Error::TrailingData(_) => {
            CertificateError::BadEncoding
        }
        webpki::Error::CertExpired { .. } | webpki::Error::InvalidCertValidity => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::CertRevoked => CertificateError::Revoked,
        // One that is an authority's, and is not trusted by itself, is signed by itself.
        // With another's signature, he has the name of somebody who is trusted, and not the key.
        webpki::Error::UnknownIssuer
        | webpki::Error::CaUsedAsEndEntity
        | webpki::Error::EndEntityUsedAsCa
        | webpki::Error::InvalidSignatureForPublicKey => CertificateError::UnknownIssuer,
        other => CertificateError::Other(OtherError(std::sync::Arc::new(other))),
    }
}

#[cfg(test)]
mod tests;
