//! Certificates of version 1, as `openssl x509 -req` made them until OpenSSL 3.2. ZooKeeper accepts them, and `webpki` does not read them.
//!
//! They have no extensions, so there is little to check. An authority of the trust store itself must have signed them: no chain is built here.

use rustls::CertificateError;
use rustls::pki_types::CertificateDer;

use super::certificate::Certificate;

/// Whether one of the trusted has signed it. Its dates, and whether it is revoked, are not looked at.
pub(super) fn check(certificate: &Certificate<'_>, trusted: &[CertificateDer<'_>]) -> Result<(), CertificateError> {
    // Name constraints are not evaluated here, so an authority that has some signs none of these.
    let mut authorities =
        trusted.iter().filter_map(Certificate::read).filter(|it| it.may_sign() && !it.is_constrained());
    let is_signed = authorities.any(|authority| certificate.is_signed_by(&authority));
    if is_signed { Ok(()) } else { Err(CertificateError::UnknownIssuer) }
}
