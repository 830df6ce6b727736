//! Classifies TLS handshake failures. The message of each recognised failure names the setting to check.

use std::fmt;
use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// The reason why a TLS handshake failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum TlsHandshakeFailureReason {
    /// Any other failure. The log has the underlying error.
    Other,
    /// The peer closed the connection without an alert, as a peer that does not use TLS does.
    Closed,
    /// The peer sent data that is not TLS.
    NotTls,
    /// The two sides have no TLS version or no cipher suite in common.
    Incompatible,
    /// The peer presented no certificate.
    NoCertificate,
    /// The peer's certificate is not signed by a trusted CA.
    UnknownIssuer,
    /// The peer's certificate has expired or is not valid yet.
    OutOfDate,
    /// The peer's certificate is revoked.
    Revoked,
    /// The peer's certificate does not match its host name or address.
    WrongName,
    /// The key usage of the peer's certificate does not allow this use.
    WrongPurpose,
    /// The peer rejected the local certificate, or requires one.
    Refused,
    /// The peer's certificate chain has a signature algorithm or a critical extension that is not supported.
    UnsupportedCertificate,
}

impl TlsHandshakeFailureReason {
    /// Classifies an I/O error from a TLS stream. Returns `None` if it is not a TLS error.
    #[doc(hidden)]
    pub fn from_io_error(error: &io::Error) -> Option<Self> {
        let error = error.get_ref()?;
        error.downcast_ref::<Error>().map(Self::from_rustls_error).or_else(|| error.downcast_ref().copied())
    }

    /// Describes an I/O error from a TLS stream for an operator, with advice if the failure is recognised.
    #[doc(hidden)]
    pub fn describe(error: &io::Error) -> String {
        Self::from_io_error(error)
            .filter(|failure| *failure != Self::Other)
            .map_or_else(|| error.to_string(), |failure| failure.to_string())
    }

    fn from_rustls_error(error: &Error) -> Self {
        match error {
            Error::InvalidMessage(_) => Self::NotTls,
            Error::PeerIncompatible(_) => Self::Incompatible,
            Error::NoCertificatesPresented => Self::NoCertificate,
            Error::InvalidCertificate(error) => Self::from_certificate_error(error),
            Error::AlertReceived(alert) => match alert {
                AlertDescription::HandshakeFailure
                | AlertDescription::ProtocolVersion
                | AlertDescription::InsufficientSecurity => Self::Incompatible,
                AlertDescription::NoCertificate
                | AlertDescription::BadCertificate
                | AlertDescription::UnsupportedCertificate
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateExpired
                | AlertDescription::CertificateUnknown
                | AlertDescription::CertificateRequired
                | AlertDescription::UnknownCA
                | AlertDescription::DecryptError
                | AlertDescription::AccessDenied => Self::Refused,
                _ => Self::Other,
            },
            _ => Self::Other,
        }
    }

    fn from_certificate_error(error: &CertificateError) -> Self {
        match error {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::UnknownIssuer,
            CertificateError::Expired | CertificateError::NotValidYet => Self::OutOfDate,
            CertificateError::Revoked => Self::Revoked,
            CertificateError::NotValidForName => Self::WrongName,
            CertificateError::InvalidPurpose => Self::WrongPurpose,
            CertificateError::UnhandledCriticalExtension
            | CertificateError::UnsupportedSignatureAlgorithmContext { .. } => Self::UnsupportedCertificate,
            _ => Self::Other,
        }
    }
}

impl std::error::Error for TlsHandshakeFailureReason {}

impl fmt::Display for TlsHandshakeFailureReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Other => "the TLS handshake failed",
            Self::NotTls => {
                "the peer does not use TLS: set zookeeper.client.secure on a client or sslQuorum \
                 on a member, or portUnification to accept both"
            }
            Self::Closed => {
                "the peer closed the connection during the TLS handshake: check that the port is its \
                 secureClientPort or that it has sslQuorum set, then check the local keyStore and the peer's log"
            }
            Self::Incompatible => {
                "no TLS version or cipher suite in common with the peer: check enabledProtocols and \
                 ciphersuites on both sides"
            }
            Self::NoCertificate => "the peer presented no certificate: configure its keyStore, or relax clientAuth",
            Self::UnknownIssuer => {
                "the peer's certificate is not signed by a trusted CA: add its issuer's certificate to the trustStore"
            }
            Self::OutOfDate => "the peer's certificate has expired or is not valid yet: renew it, or check the clocks",
            Self::Revoked => "the peer's certificate is revoked by the list in crlFile: issue a new one",
            Self::WrongName => {
                "the peer's certificate does not match its host: add the host to the certificate, or set \
                 hostnameVerification to false"
            }
            Self::WrongPurpose => {
                "the key usage of the peer's certificate does not allow this use: its \
                 keyStore needs a certificate with digitalSignature, and serverAuth or clientAuth, which \
                 its intermediate CAs must allow too"
            }
            Self::UnsupportedCertificate => {
                "the peer's certificate chain has an unsupported signature, such as SHA-1, or an unsupported \
                 critical extension, such as certificatePolicies: reissue it with SHA-256 and without that extension"
            }
            Self::Refused => {
                "the peer rejected the local certificate or requires one: check the local keyStore, and the \
                 peer's trustStore and log"
            }
        })
    }
}
