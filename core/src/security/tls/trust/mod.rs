//! Decides whether a certificate is trusted: it must be in the trust store itself, or chain to a CA in the trust store.
//!
//! Java accepts the first case, but standard verifiers reject it. It matters because operators put the certificates of
//! individual peers into trust stores, and `openssl req -x509` marks such certificates as CAs. A peer certificate that
//! is not a CA is trusted for its own key only, and cannot sign others.

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, OtherError};
use webpki::{
    Cert, CertRevocationList, EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, KeyUsage,
    OwnedCertRevocationList, RevocationOptionsBuilder, UnknownStatusPolicy, VerifiedPath, anchor_from_trusted_cert,
};

use super::certificate::{ParsedCertificate, TlsExtendedKeyUsage};
use super::provider::algorithms;

#[cfg(test)]
mod tests;

/// The trusted certificates and the revocation lists.
#[derive(Debug)]
pub(super) struct TrustStore {
    certificates: Vec<CertificateDer<'static>>,
    authorities: Vec<TrustAnchor<'static>>,
    revoked: Vec<CertRevocationList<'static>>,
}

impl TrustStore {
    /// Creates a trust store from DER certificates and revocation lists.
    ///
    /// # Errors
    /// Fails if a revocation list is malformed or unsupported, such as a version 1 list or a delta list.
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        revoked: &[CertificateRevocationListDer<'static>],
    ) -> Result<Self, webpki::Error> {
        let revoked = revoked.iter().map(|list| OwnedCertRevocationList::from_der(list).map(Into::into));
        let revoked: Vec<CertRevocationList<'static>> = revoked.collect::<Result<_, _>>()?;
        let is_ca =
            |der: &&CertificateDer<'_>| ParsedCertificate::parse(der).is_some_and(|it| is_unrevoked_ca(&it, &revoked));
        let anchor = |der| anchor_from_trusted_cert(der).ok().map(|anchor| anchor.to_owned());
        let authorities = certificates.iter().filter(is_ca).filter_map(anchor).collect();
        Ok(TrustStore { certificates, authorities, revoked })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.certificates.is_empty()
    }

    /// Returns the CA names that a server sends to help a client choose a certificate. Empty if individual peers are
    /// trusted, because their issuers are unknown.
    pub(super) fn hints(&self) -> Vec<DistinguishedName> {
        if self.authorities.len() < self.certificates.len() {
            return Vec::new();
        }
        self.authorities.iter().map(|anchor| DistinguishedName::in_sequence(&anchor.subject)).collect()
    }

    /// Verifies the `leaf` certificate for `usage` at the time `now`. `intermediates` is the rest of the chain that the
    /// peer presented.
    pub(super) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: TlsExtendedKeyUsage,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let certificate = ParsedCertificate::parse(leaf).ok_or(CertificateError::BadEncoding)?;
        if !certificate.allows_usage(usage) {
            return Err(CertificateError::InvalidPurpose);
        }
        if !self.certificates.iter().any(|trusted| trusted == leaf) {
            if !certificate.is_version_1() {
                return self.verify_chain(leaf, certificate.names().fallback_host(), intermediates, usage, now);
            }
            verify_v1_issuer(&certificate, &self.certificates, &self.revoked)?;
        }
        if self.revoked.iter().any(|list| certificate.is_revoked_by(list)) {
            Err(CertificateError::Revoked)
        } else if certificate.has_expired(now) {
            Err(CertificateError::Expired)
        } else if !certificate.is_past_not_before(now) {
            Err(CertificateError::NotValidYet)
        } else {
            Ok(())
        }
    }

    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        fallback_host: Option<&str>,
        intermediates: &[CertificateDer<'_>],
        usage: TlsExtendedKeyUsage,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let certificate = EndEntityCert::try_from(leaf).map_err(to_certificate_error)?;
        // Do not give `webpki` the revocation lists of CAs that share a name, as in a key rollover. It selects a list
        // by issuer name, so it could check the signature with the wrong CA's key and reject a valid certificate.
        // `check_all_lists` applies those lists instead.
        let revoked: Vec<_> = self.revoked.iter().filter(|list| !self.is_shared_ca_name(list.issuer())).collect();
        // Accept certificates from CAs for which no revocation list is configured.
        let revocation = RevocationOptionsBuilder::new(&revoked)
            .map(|options| options.with_status_policy(UnknownStatusPolicy::Allow).build())
            .ok();
        let usage = match usage {
            TlsExtendedKeyUsage::Server => KeyUsage::server_auth(),
            TlsExtendedKeyUsage::Client => KeyUsage::client_auth(),
        };
        let check_path = |path: &VerifiedPath<'_>| match fallback_host {
            Some(host) if !self.permits_host(path, host) => Err(webpki::Error::NameConstraintViolation),
            _ => self.check_all_lists(path),
        };
        let chain = certificate.verify_for_usage(
            algorithms().all,
            &self.authorities,
            intermediates,
            now,
            AnyExtendedKeyUsageValidator(usage),
            revocation,
            Some(&check_path),
        );
        chain.map(|_| ()).map_err(to_certificate_error)
    }

    /// Returns whether the name constraints of every CA in `path` permit `host`, which is the leaf's common name. Using
    /// that name as a host is this crate's own rule, so this crate must also apply the constraints to it.
    fn permits_host(&self, path: &VerifiedPath<'_>, host: &str) -> bool {
        let permits = |der: &CertificateDer<'_>| ParsedCertificate::parse(der).is_some_and(|ca| ca.permits_host(host));
        let is_anchor = |der: &&CertificateDer<'_>| anchor_from_trusted_cert(der).is_ok_and(|it| it == *path.anchor());
        (path.anchor().name_constraints.is_none() || self.certificates.iter().find(is_anchor).is_some_and(permits))
            && path.intermediate_certificates().all(|ca| permits(&ca.der()))
    }

    /// Returns whether trusted CAs with different keys have the subject `name`.
    fn is_shared_ca_name(&self, name: &[u8]) -> bool {
        let mut named = self.authorities.iter().filter(|anchor| anchor.subject.as_ref() == name);
        named
            .next()
            .is_some_and(|first| named.any(|other| other.subject_public_key_info != first.subject_public_key_info))
    }

    /// Fails if any revocation list revokes a certificate in `path`. The check in `webpki` is not enough, because it is
    /// not given the lists of CAs that share a name.
    fn check_all_lists(&self, path: &VerifiedPath<'_>) -> Result<(), webpki::Error> {
        if self.is_revoked(path.end_entity()) || path.intermediate_certificates().any(|ca| self.is_revoked(ca)) {
            Err(webpki::Error::CertRevoked)
        } else {
            Ok(())
        }
    }

    /// Like [`ParsedCertificate::is_revoked_by`], for all lists and for a certificate that `webpki` has parsed.
    fn is_revoked(&self, certificate: &Cert<'_>) -> bool {
        self.revoked.iter().any(|list| {
            list.issuer() == certificate.issuer() && !matches!(list.find_serial(certificate.serial()), Ok(None))
        })
    }
}

/// Returns whether a certificate from the trust store may sign others. Path validation takes a trust anchor as given
/// (RFC 5280, section 6.1), so a revoked CA must not become one. A root is exempt, because its own serial number can
/// equal that of a certificate that it has issued.
fn is_unrevoked_ca(certificate: &ParsedCertificate<'_>, revoked: &[CertRevocationList<'_>]) -> bool {
    certificate.is_ca() && (certificate.is_self_issued() || !revoked.iter().any(|list| certificate.is_revoked_by(list)))
}

/// Accepts `anyExtendedKeyUsage` (OID 2.5.29.37.0) in place of the required usage, as Java does.
struct AnyExtendedKeyUsageValidator(KeyUsage);

impl ExtendedKeyUsageValidator for AnyExtendedKeyUsageValidator {
    fn validate(&self, iter: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        match self.0.validate(iter) {
            Err(webpki::Error::RequiredEkuNotFoundContext(usages))
                if usages.present.iter().any(|oid| matches!(oid[..], [2, 5, 29, 37, 0])) =>
            {
                Ok(())
            }
            other => other,
        }
    }
}

/// Converts a `webpki` error to the rustls error that determines the alert sent to the peer.
fn to_certificate_error(error: webpki::Error) -> CertificateError {
    match error {
        webpki::Error::BadDer | webpki::Error::BadDerTime | webpki::Error::TrailingData(_) => {
            CertificateError::BadEncoding
        }
        webpki::Error::CertExpired { .. } | webpki::Error::InvalidCertValidity => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::CertRevoked => CertificateError::Revoked,
        // `CaUsedAsEndEntity` usually means a self-signed certificate that is not in the trust store. An invalid
        // signature means that the issuer has the name of a trusted CA but not its key.
        webpki::Error::UnknownIssuer
        | webpki::Error::CaUsedAsEndEntity
        | webpki::Error::EndEntityUsedAsCa
        | webpki::Error::InvalidSignatureForPublicKey => CertificateError::UnknownIssuer,
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        webpki::Error::UnsupportedCriticalExtension => CertificateError::UnhandledCriticalExtension,
        webpki::Error::UnsupportedSignatureAlgorithmContext(context) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: context.signature_algorithm_id,
                supported_algorithms: context.supported_algorithms,
            }
        }
        other => CertificateError::Other(OtherError(std::sync::Arc::new(other))),
    }
}

/// Checks that a CA in `trusted` directly signed a version 1 certificate. The caller checks the validity period and
/// revocation.
///
/// `openssl x509 -req` created version 1 certificates before OpenSSL 3.2. ZooKeeper accepts them, but `webpki` cannot
/// parse them. They have no extensions, so there is little to check, and no chain is built.
pub(super) fn verify_v1_issuer(
    certificate: &ParsedCertificate<'_>,
    trusted: &[CertificateDer<'_>],
    revoked: &[CertRevocationList<'_>],
) -> Result<(), CertificateError> {
    // Name constraints are not evaluated here, so a CA that has any is not accepted as the issuer.
    let mut authorities = trusted
        .iter()
        .filter_map(ParsedCertificate::parse)
        .filter(|it| is_unrevoked_ca(it, revoked) && !it.has_name_constraints());
    let is_signed = authorities.any(|authority| certificate.is_signed_by(&authority));
    if is_signed { Ok(()) } else { Err(CertificateError::UnknownIssuer) }
}
