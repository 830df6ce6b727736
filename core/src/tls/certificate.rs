//! What a certificate says: whom it is for, by which names, what for, and until when. It never decides who is trusted.

use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime};
use webpki::{CertRevocationList, RawPublicKeyEntity};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;

use super::provider::algorithms;
use super::subject;

/// What the owner of a certificate uses it for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    /// To be dialled.
    Server,
    /// To dial.
    Client,
}

/// A certificate that has been read.
pub(super) struct Certificate<'a>(X509Certificate<'a>);

/// Whom a certificate is for, as far as machines are concerned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Names {
    pub(super) hosts: Vec<String>,
    pub(super) addresses: Vec<IpAddr>,
    /// It counts only when there are no others.
    pub(super) common_name: Option<String>,
}

impl<'a> Certificate<'a> {
    /// `None` for what is no certificate.
    pub(super) fn read(der: &'a CertificateDer<'_>) -> Option<Self> {
        X509Certificate::from_der(der).ok().map(|(_, certificate)| Certificate(certificate))
    }

    /// The subject as Java writes it.
    pub(super) fn subject(&self) -> String {
        subject::rfc2253(self.0.subject())
    }

    /// The first URI among its alternative names, such as `spiffe://example.org/app`.
    pub(super) fn uri(&self) -> Option<String> {
        self.alternative_names().find_map(|name| match name {
            GeneralName::URI(uri) => Some((*uri).to_owned()),
            _ => None,
        })
    }

    pub(super) fn names(&self) -> Names {
        let mut names = Names::default();
        for name in self.alternative_names() {
            match name {
                GeneralName::DNSName(host) => names.hosts.push((*host).to_owned()),
                GeneralName::IPAddress(bytes) => names.addresses.extend(address(bytes)),
                _ => {}
            }
        }
        let common_names = self.0.subject().iter_common_name();
        names.common_name = common_names.last().and_then(|name| name.as_str().ok()).map(str::to_owned);
        names
    }

    pub(super) fn has_begun(&self, now: UnixTime) -> bool {
        self.0.validity().not_before.timestamp() <= seconds(now)
    }

    pub(super) fn has_expired(&self, now: UnixTime) -> bool {
        ASN1Time::from_timestamp(seconds(now)).is_ok_and(|now| self.0.validity().not_after < now)
    }

    /// Whether it may sign others, as far as it says so itself.
    pub(super) fn may_sign(&self) -> bool {
        // Before the third version they could not say: a root of that time has signed itself.
        let says_so = self.0.is_ca() || (self.is_version_1() && self.0.issuer().as_raw() == self.0.subject().as_raw());
        let usage = self.0.key_usage().ok().flatten();
        says_so && usage.is_none_or(|usage| usage.value.key_cert_sign())
    }

    /// Whether it may sign for some names only.
    pub(super) fn is_constrained(&self) -> bool {
        !matches!(self.0.name_constraints(), Ok(None))
    }

    pub(super) fn is_version_1(&self) -> bool {
        self.0.version().0 == 0 && self.0.extensions().is_empty()
    }

    pub(super) fn key(&self) -> SubjectPublicKeyInfoDer<'_> {
        self.0.public_key().raw.into()
    }

    /// Whether its key has made this signature.
    pub(super) fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        RawPublicKeyEntity::try_from(&self.key())
            .and_then(|key| key.verify_signature(algorithm, message, signature))
            .is_ok()
    }

    /// Whether it names this issuer, and has its signature by an algorithm that is safe.
    pub(super) fn is_signed_by(&self, issuer: &Certificate<'_>) -> bool {
        let (signed, named) = (&self.0.tbs_certificate, self.0.tbs_certificate.signature.algorithm.as_bytes());
        // An identifier begins with the tag and the length of the algorithm's number.
        let mut fitting =
            algorithms().all.iter().filter(|it| it.signature_alg_id().get(2..).is_some_and(|id| id.starts_with(named)));
        self.0.issuer().as_raw() == issuer.0.subject().as_raw()
            && fitting.any(|algorithm| issuer.has_signed(*algorithm, signed.as_ref(), &self.0.signature_value.data))
    }

    /// Whether this is a list of its issuer, and has it.
    pub(super) fn is_listed_in(&self, list: &CertRevocationList<'_>) -> bool {
        // The list has the name without its tag and length.
        self.0.issuer().as_raw().ends_with(list.issuer()) && !matches!(list.find_serial(self.0.raw_serial()), Ok(None))
    }

    /// Whether it may be used so, as far as it says for what it is.
    pub(super) fn is_for(&self, usage: Usage) -> bool {
        let signs = self.0.key_usage().ok().flatten().is_none_or(|keys| keys.value.digital_signature());
        let extended = self.0.extended_key_usage().ok().flatten();
        signs
            && extended.is_none_or(|purposes| {
                purposes.value.any
                    || match usage {
                        Usage::Server => purposes.value.server_auth,
                        Usage::Client => purposes.value.client_auth,
                    }
            })
    }

    fn alternative_names(&self) -> impl Iterator<Item = &GeneralName<'a>> {
        let extensions = self.0.extensions().iter().filter_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectAlternativeName(names) => Some(&names.general_names),
            _ => None,
        });
        extensions.flatten()
    }
}

fn seconds(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from).ok();
    v4.or_else(|| <[u8; 16]>::try_from(bytes).map(IpAddr::from).ok())
}
