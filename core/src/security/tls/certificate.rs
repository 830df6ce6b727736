//! Reads the fields of an X.509 certificate (subject, names, key usage and validity), and matches its names against a
//! host. Trust decisions are made by `TrustStore`.

use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime};
use webpki::{CertRevocationList, RawPublicKeyEntity};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;
use x509_parser::x509::AttributeTypeAndValue;

use super::provider::algorithms;
use super::subject;

/// The DER tag of a `TeletexString`.
const TELETEX_STRING_TAG: u32 = 20;

/// The role in which a peer presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TlsExtendedKeyUsage {
    /// TLS server authentication.
    Server,
    /// TLS client authentication.
    Client,
}

/// A parsed X.509 certificate.
pub(super) struct ParsedCertificate<'a>(X509Certificate<'a>);

/// The host names and IP addresses that a certificate is valid for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CertificateNames {
    pub(super) hosts: Vec<String>,
    pub(super) addresses: Vec<IpAddr>,
    /// The subject's common name. Used only if `hosts` and `addresses` are both empty.
    pub(super) common_name: Option<String>,
}

impl<'a> ParsedCertificate<'a> {
    /// Parses a DER certificate, or returns `None` if it is malformed.
    pub(super) fn parse(der: &'a CertificateDer<'_>) -> Option<Self> {
        X509Certificate::from_der(der).ok().map(|(_, certificate)| ParsedCertificate(certificate))
    }

    /// Returns the subject in Java's format (RFC 2253).
    pub(super) fn subject(&self) -> String {
        subject::rfc2253(self.0.subject())
    }

    /// Returns the first URI among the subject alternative names, such as `spiffe://example.org/app`.
    pub(super) fn uri(&self) -> Option<String> {
        self.alternative_names().find_map(|name| match name {
            GeneralName::URI(uri) => Some((*uri).to_owned()),
            _ => None,
        })
    }

    pub(super) fn names(&self) -> CertificateNames {
        let mut names = CertificateNames::default();
        for name in self.alternative_names() {
            match name {
                GeneralName::DNSName(host) => names.hosts.push((*host).to_owned()),
                GeneralName::IPAddress(bytes) => names.addresses.extend(address(bytes)),
                _ => {}
            }
        }
        let common_names = self.0.subject().iter_common_name();
        names.common_name = common_names.last().and_then(attribute_text).map(str::to_owned);
        names
    }

    pub(super) fn is_past_not_before(&self, now: UnixTime) -> bool {
        self.0.validity().not_before.timestamp() <= seconds(now)
    }

    /// Returns the end of the validity period, in seconds since the Unix epoch.
    pub(super) fn not_after_s(&self) -> i64 {
        self.0.validity().not_after.timestamp()
    }

    pub(super) fn has_expired(&self, now: UnixTime) -> bool {
        ASN1Time::from_timestamp(seconds(now)).is_ok_and(|now| self.0.validity().not_after < now)
    }

    /// Returns whether the certificate's own fields allow it to act as a CA.
    pub(super) fn is_ca(&self) -> bool {
        // Version 1 certificates have no CA flag, so a self-issued one is treated as a root.
        let has_ca_flag = self.0.is_ca() || (self.is_version_1() && self.is_self_issued());
        let usage = self.0.key_usage().ok().flatten();
        has_ca_flag && usage.is_none_or(|usage| usage.value.key_cert_sign())
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.0.issuer().as_raw() == self.0.subject().as_raw()
    }

    /// Returns whether this CA's name constraints permit `host`, which is a DNS name or an IP address (RFC 5280,
    /// section 4.2.1.10).
    pub(super) fn permits_host(&self, host: &str) -> bool {
        let Ok(Some(constraints)) = self.0.name_constraints() else { return !self.has_name_constraints() };
        let (permitted, excluded) = (&constraints.value.permitted_subtrees, &constraints.value.excluded_subtrees);
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        // A wildcard in `host` is also excluded if it matches an excluded domain.
        let is_excluded = excluded.iter().flatten().any(|subtree| {
            is_in_subtree(&host, &subtree.base) == Some(true)
                || matches!(subtree.base, GeneralName::DNSName(domain) if name_matches(&host, domain))
        });
        // `None` if no permitted subtree is for this type of name, which is then unrestricted.
        let is_permitted = permitted.iter().flatten().filter_map(|subtree| is_in_subtree(&host, &subtree.base)).max();
        !is_excluded && is_permitted.unwrap_or(true)
    }

    /// Returns whether the certificate has name constraints. An unparsable extension counts as a constraint.
    pub(super) fn has_name_constraints(&self) -> bool {
        !matches!(self.0.name_constraints(), Ok(None))
    }

    pub(super) fn is_version_1(&self) -> bool {
        self.0.version().0 == 0 && self.0.extensions().is_empty()
    }

    pub(super) fn key(&self) -> SubjectPublicKeyInfoDer<'_> {
        self.0.public_key().raw.into()
    }

    /// Returns whether `signature` over `message` is valid for this certificate's public key.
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

    /// Returns whether the certificate names `issuer` as its issuer and has a valid signature from it, made with a
    /// supported algorithm.
    pub(super) fn is_signed_by(&self, issuer: &ParsedCertificate<'_>) -> bool {
        let (signed, algorithm_oid) = (&self.0.tbs_certificate, self.0.tbs_certificate.signature.algorithm.as_bytes());
        // Skip the two bytes of DER tag and length that precede the algorithm's OID.
        let mut candidates = algorithms()
            .all
            .iter()
            .filter(|it| it.signature_alg_id().get(2..).is_some_and(|id| id.starts_with(algorithm_oid)));
        self.0.issuer().as_raw() == issuer.0.subject().as_raw()
            && candidates.any(|algorithm| issuer.has_signed(*algorithm, signed.as_ref(), &self.0.signature_value.data))
    }

    /// Returns whether `list` has the same issuer name as this certificate and contains its serial number. The list's
    /// signature is not checked.
    pub(super) fn is_revoked_by(&self, list: &CertRevocationList<'_>) -> bool {
        // The CRL gives the issuer's name without its DER tag and length.
        self.0.issuer().as_raw().ends_with(list.issuer()) && !matches!(list.find_serial(self.0.raw_serial()), Ok(None))
    }

    /// Returns whether the key usage and extended key usage extensions, if present, allow `usage`.
    pub(super) fn allows_usage(&self, usage: TlsExtendedKeyUsage) -> bool {
        let signs = self.0.key_usage().ok().flatten().is_none_or(|keys| keys.value.digital_signature());
        let extended = self.0.extended_key_usage().ok().flatten();
        signs
            && extended.is_none_or(|purposes| {
                purposes.value.any
                    || match usage {
                        TlsExtendedKeyUsage::Server => purposes.value.server_auth,
                        TlsExtendedKeyUsage::Client => purposes.value.client_auth,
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

/// Returns whether the lowercase `host` is in a name constraint's `subtree`, or `None` if the constraint is for another
/// type of name.
fn is_in_subtree(host: &str, subtree: &GeneralName<'_>) -> Option<bool> {
    match (subtree, host.parse::<IpAddr>()) {
        (GeneralName::DNSName(domain), Err(_)) => {
            let is_at_label = |rest: &str| rest.is_empty() || rest.ends_with('.') || domain.starts_with('.');
            Some(domain.is_empty() || host.strip_suffix(&domain.to_ascii_lowercase()).is_some_and(is_at_label))
        }
        (GeneralName::IPAddress(range), Ok(host)) => {
            let (network, mask) = range.split_at(range.len() / 2);
            Some(match (host.to_canonical(), address(network)?, address(mask)?) {
                (IpAddr::V4(host), IpAddr::V4(network), IpAddr::V4(mask)) => host & mask == network & mask,
                (IpAddr::V6(host), IpAddr::V6(network), IpAddr::V6(mask)) => host & mask == network & mask,
                _ => false,
            })
        }
        _ => None,
    }
}

/// Returns the text of a name's attribute. Unlike `as_str`, this accepts a `TeletexString`, as Java does.
fn attribute_text<'a>(attribute: &AttributeTypeAndValue<'a>) -> Option<&'a str> {
    let value = attribute.attr_value();
    if value.tag().0 == TELETEX_STRING_TAG { std::str::from_utf8(value.data).ok() } else { attribute.as_str().ok() }
}

fn seconds(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from).ok();
    v4.or_else(|| <[u8; 16]>::try_from(bytes).map(IpAddr::from).ok())
}

impl CertificateNames {
    /// Returns whether the certificate is valid for `host`, by ZooKeeper's rules: an IP address must be among
    /// `addresses`, and a DNS name must match one of `hosts`. The common name is used only if both lists are empty.
    pub(super) fn matches_host(&self, host: &str) -> bool {
        let host = host.trim_end_matches('.');
        if let Some(name) = self.fallback_host() {
            return name_matches(name, host);
        }
        match host.parse::<IpAddr>() {
            Ok(address) => self.addresses.contains(&address.to_canonical()) || self.addresses.contains(&address),
            Err(_) => self.hosts.iter().any(|name| name_matches(name, host)),
        }
    }

    /// Returns the names that can be resolved through DNS for comparison with a peer's address. Wildcards are excluded.
    pub(super) fn resolvable_names(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(String::as_str).chain(self.fallback_host()).filter(|name| !name.contains(['*', ' ']))
    }

    /// Returns the common name if it serves as the host name. A name with a space matches no host.
    pub(super) fn fallback_host(&self) -> Option<&str> {
        let is_used = self.hosts.is_empty() && self.addresses.is_empty();
        self.common_name.as_deref().filter(|name| is_used && !name.contains(' '))
    }
}

/// Returns whether a name from a certificate matches `host`. A `*` in the first label matches any non-empty text
/// without a dot.
fn name_matches(name: &str, host: &str) -> bool {
    let (name, host) = (name.trim_end_matches('.').to_ascii_lowercase(), host.to_ascii_lowercase());
    let Some((prefix, suffix)) = name.split_once('*') else { return name == host };
    let wildcard_part = host.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
    // Reject a bare `*` and a wildcard outside the first label, which would match too many hosts.
    suffix.starts_with(|c: char| c != '*')
        && suffix.contains('.')
        && !prefix.contains('.')
        && wildcard_part.is_some_and(|wildcard_part| !wildcard_part.is_empty() && !wildcard_part.contains('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(hosts: &[&str], addresses: &[[u8; 4]], common_name: &str) -> CertificateNames {
        CertificateNames {
            hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
            addresses: addresses.iter().map(|address| IpAddr::from(*address)).collect(),
            common_name: Some(common_name.to_owned()),
        }
    }

    #[test]
    fn hosts_match_as_in_zookeeper() {
        let listed =
            names(&["zk1.example.org", "*.eu.example.org", "n*.example.org"], &[[10, 0, 0, 1]], "zk9.example.org");
        for host in
            ["zk1.example.org", "ZK1.Example.org.", "a.eu.example.org", "n7.example.org", "10.0.0.1", "::ffff:10.0.0.1"]
        {
            assert!(listed.matches_host(host), "{host}");
        }
        for host in [
            "zk2.example.org",
            "zk9.example.org",
            "a.b.eu.example.org",
            "eu.example.org",
            ".eu.example.org",
            "10.0.0.2",
            "n.eu",
            "",
        ] {
            assert!(!listed.matches_host(host), "{host}");
        }
    }

    #[test]
    fn common_name_is_used_only_without_alternative_names() {
        assert!(names(&[], &[], "zk1").matches_host("zk1") && names(&[], &[], "10.0.0.1").matches_host("10.0.0.1"));
        assert!(!names(&["zk2"], &[], "zk1").matches_host("zk1"));
        assert!(!names(&[], &[[10, 0, 0, 1]], "zk1").matches_host("zk1"));
        assert!(!CertificateNames::default().matches_host("zk1"));
    }

    /// Regression test: a common name of type `TeletexString`, which older OpenSSL versions use for a name with a
    /// wildcard or an underscore, matched no host. ZooKeeper accepts it.
    #[test]
    fn teletex_common_name_matches_its_host() -> Result<(), rcgen::Error> {
        let mut params = rcgen::CertificateParams::default();
        let name = rcgen::string::TeletexString::try_from("*.example.org")?;
        params.distinguished_name.push(rcgen::DnType::CommonName, rcgen::DnValue::TeletexString(name));
        let certificate = params.self_signed(&rcgen::KeyPair::generate()?)?;
        let found = ParsedCertificate::parse(certificate.der()).map_or_default(|parsed| parsed.names());
        assert!(found.matches_host("zk1.example.org") && !found.matches_host("zk1.example.com"), "{found:?}");
        Ok(())
    }

    #[test]
    fn overly_broad_wildcards_do_not_match() {
        for name in ["*", "*.", "**.org", "zk.*.org", "*org"] {
            let listed = names(&[name], &[], "");
            assert!(!listed.matches_host("zk1.org") && !listed.matches_host("org"), "{name}");
        }
        assert!(names(&["*.org"], &[], "").matches_host("zk1.org"));
    }
}
