//! Why a handshake came to nothing, in words that name the setting to look at.

use std::fmt;
use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// Why a TLS handshake came to nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum TlsFailure {
    /// Something else; the log has the words.
    Other,
    /// The other end has hung up without a reason, as one does that speaks no TLS.
    Closed,
    /// What came is not TLS.
    NotTls,
    /// The two ends have no version of TLS, or no cipher suite, in common.
    NothingInCommon,
    /// The other end shows no certificate.
    NoCertificate,
    /// Nobody who is trusted has signed the other end's certificate.
    UnknownIssuer,
    /// The other end's certificate has expired, or is not valid yet.
    OutOfDate,
    /// The other end's certificate is revoked.
    Revoked,
    /// The other end's certificate is for other hosts.
    WrongName,
    /// The other end's certificate is for other uses.
    WrongPurpose,
    /// The other end refuses the own certificate, or wants one.
    Refused,
}

impl TlsFailure {
    /// What an error of a stream means; `None` when it is not about TLS.
    pub fn of(error: &io::Error) -> Option<Self> {
        let error = error.get_ref()?;
        error.downcast_ref::<Error>().map(Self::of_handshake).or_else(|| error.downcast_ref().copied())
    }

    /// An error of a stream as an operator needs it.
    pub(crate) fn words(error: &io::Error) -> String {
        Self::of(error)
            .filter(|failure| *failure != Self::Other)
            .map_or_else(|| error.to_string(), |failure| failure.to_string())
    }

    fn of_handshake(error: &Error) -> Self {
        match error {
            Error::InvalidMessage(_) => Self::NotTls,
            Error::PeerIncompatible(_) => Self::NothingInCommon,
            Error::NoCertificatesPresented => Self::NoCertificate,
            Error::InvalidCertificate(error) => Self::of_certificate(error),
            Error::AlertReceived(alert) => match alert {
                AlertDescription::HandshakeFailure
                | AlertDescription::ProtocolVersion
                | AlertDescription::InsufficientSecurity => Self::NothingInCommon,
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

    fn of_certificate(error: &CertificateError) -> Self {
        match error {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::UnknownIssuer,
            CertificateError::Expired | CertificateError::NotValidYet => Self::OutOfDate,
            CertificateError::Revoked => Self::Revoked,
            CertificateError::NotValidForName => Self::WrongName,
            CertificateError::InvalidPurpose => Self::WrongPurpose,
            _ => Self::Other,
        }
    }
}

impl std::error::Error for TlsFailure {}

impl fmt::Display for TlsFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Other => "the TLS handshake failed",
            Self::NotTls => "the other end does not speak TLS: set zookeeper.client.secure for a client and sslQuorum for a member, or portUnification to take both",
Self::Closed => "the other end has hung up in the TLS handshake: is that its secureClientPort, or has it sslQuorum? Else see keyStore here, and the log there",
            Self::NothingInCommon => {
                "the two ends have no version of TLS or no cipher suite in common: see enabledProtocols and ciphersuites on both"
            }
            Self::NoCertificate => "the other end shows no certificate: give it a keyStore, or ask for none by clientAuth",
            Self::UnknownIssuer => {
                "nobody in the trustStore has signed the other end's certificate: add the certificate of who has"
            }
            Self::OutOfDate => "the other end's certificate has expired or is not valid yet: renew it, and look at the clocks",
            Self::Revoked => "the other end's certificate is revoked by the list in crlFile: it needs a new one",
            Self::WrongName => {
                "the other end's certificate is for other hosts: it must name this one, or hostnameVerification be false"
            }
            Self::WrongPurpose => "the other end's certificate is for other uses, by its own (extended) key usage: its keyStore needs one with digitalSignature, and serverAuth or clientAuth",
            Self::Refused => {
                "the other end refuses the own certificate, or wants one: see keyStore here, and trustStore and the log there"
            }
        })
    }
}
