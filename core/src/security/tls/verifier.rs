//! Implements rustls's certificate verifier traits on top of [`TrustStore`].

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::certificate::{ParsedCertificate, TlsExtendedKeyUsage};
use super::provider::algorithms;
use super::settings::ClientAuth;
use super::trust::TrustStore;

/// Verifies the peer's certificate, on either side of a handshake.
#[derive(Debug)]
pub(super) struct TlsCertificateVerifier {
    trust: TrustStore,
    hints: Vec<DistinguishedName>,
    client_auth: ClientAuth,
    /// Whether a server's certificate must match the host that the client connected to.
    verify_hostname: bool,
}

impl TlsCertificateVerifier {
    pub(super) fn new(trust: TrustStore, client_auth: ClientAuth, verify_hostname: bool) -> Self {
        TlsCertificateVerifier { hints: trust.hints(), trust, client_auth, verify_hostname }
    }
}

impl ServerCertVerifier for TlsCertificateVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.verify(end_entity, intermediates, TlsExtendedKeyUsage::Server, now)?;
        let is_named = || {
            ParsedCertificate::parse(end_entity)
                .is_some_and(|certificate| certificate.names().matches_host(&name.to_str()))
        };
        if self.verify_hostname && !is_named() {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

impl ClientCertVerifier for TlsCertificateVerifier {
    fn offer_client_auth(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Need
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(end_entity, intermediates, TlsExtendedKeyUsage::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}

/// Verifies a TLS 1.3 handshake signature, which proves that the peer has its certificate's private key. Version 1
/// certificates are checked by raw key, because `webpki` cannot parse them.
fn check_tls13(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    match ParsedCertificate::parse(certificate).filter(ParsedCertificate::is_version_1) {
        Some(v1) => verify_tls13_signature_with_raw_key(message, &v1.key(), signed, &algorithms()),
        None => verify_tls13_signature(message, certificate, signed, &algorithms()),
    }
}

/// Verifies a TLS 1.2 handshake signature. In TLS 1.2, one signature scheme can map to several algorithms.
fn check_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let Some(v1) = ParsedCertificate::parse(certificate).filter(ParsedCertificate::is_version_1) else {
        return verify_tls12_signature(message, certificate, signed, &algorithms());
    };
    let mut candidates =
        algorithms().mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme).flat_map(|(_, all)| *all);
    if candidates.any(|algorithm| v1.has_signed(*algorithm, message, signed.signature())) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}
