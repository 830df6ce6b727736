//! Tests for which certificates a `TrustStore` accepts and rejects.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, ExtendedKeyUsagePurpose,
    IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber, date_time_ymd,
};

use super::CertificateError::{Expired, InvalidPurpose, NotValidYet, Revoked, UnknownIssuer};
use super::TlsExtendedKeyUsage::{Client, Server};
use super::*;

type TestCa = CertifiedIssuer<'static, KeyPair>;

/// Returns a time in 2030. By default, rcgen's certificates are valid for any realistic time.
fn now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_hours(530_000))
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    params
}

fn authority(name: &str) -> TestCa {
    let mut params = params(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::CrlSign];
    TestCa::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn signed(by: &TestCa, change: impl FnOnce(&mut CertificateParams)) -> CertificateDer<'static> {
    let mut params = params("zk1");
    change(&mut params);
    params.signed_by(&KeyPair::generate().unwrap(), by).unwrap().der().clone()
}

/// Returns a certificate from `by` with the serial number `serial`.
fn numbered(by: &TestCa, serial: u64) -> CertificateDer<'static> {
    signed(by, |params| params.serial_number = Some(serial.into()))
}

fn trusting(certificates: &[&CertificateDer<'static>]) -> TrustStore {
    TrustStore::new(certificates.iter().map(|der| (*der).clone()).collect(), &[]).unwrap()
}

fn verify(trust: &TrustStore, leaf: &CertificateDer<'static>) -> Result<(), CertificateError> {
    let results = [Server, Client].map(|usage| trust.verify(leaf, &[], usage, now()));
    assert_eq!(results[0], results[1]);
    results[0].clone()
}

#[test]
fn only_valid_certificates_from_a_trusted_ca_are_accepted() {
    let (ca, other) = (authority("ours"), authority("other"));
    let trust = trusting(&[ca.der()]);
    assert_eq!(verify(&trust, &signed(&ca, |_| {})), Ok(()));
    assert_eq!(verify(&trust, &signed(&other, |_| {})), Err(UnknownIssuer));
    // A CA with the trusted CA's name but a different key.
    let impostor = authority("ours");
    assert_eq!(verify(&trust, &signed(&impostor, |_| {})), Err(UnknownIssuer));
    let expired = signed(&ca, |params| params.not_after = date_time_ymd(2029, 1, 1));
    assert_eq!(verify(&trust, &expired), Err(Expired));
    let early = signed(&ca, |params| params.not_before = date_time_ymd(2031, 1, 1));
    assert_eq!(verify(&trust, &early), Err(NotValidYet));
}

#[test]
fn self_signed_certificate_in_the_trust_store_is_accepted() {
    // Like the output of `openssl req -x509`: a CA certificate that a peer presents as its own.
    let leaf = authority("zk1");
    assert_eq!(verify(&trusting(&[leaf.der()]), leaf.der()), Ok(()));
    let other = authority("zk1");
    assert_eq!(verify(&trusting(&[leaf.der()]), other.der()), Err(UnknownIssuer));
    for (change, expected) in [
        ((|params| params.not_after = date_time_ymd(2029, 1, 1)) as fn(&mut CertificateParams), Expired),
        (|params| params.not_before = date_time_ymd(2031, 1, 1), NotValidYet),
    ] {
        let mut params = params("zk1");
        change(&mut params);
        let leaf = params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone();
        assert_eq!(verify(&trusting(&[&leaf]), &leaf), Err(expected));
    }
}

/// A trusted certificate that is not a CA cannot sign others. Otherwise any individually trusted peer could issue
/// certificates for any identity.
#[test]
fn trusted_peer_cannot_act_as_a_ca() {
    let ca = authority("ours");
    let mut params = params("zk1");
    params.is_ca = IsCa::ExplicitNoCa;
    let peer = TestCa::signed_by(params, KeyPair::generate().unwrap(), &ca).unwrap();
    let trust = trusting(&[peer.der()]);
    assert_eq!(verify(&trust, peer.der()), Ok(()));
    assert_eq!(verify(&trust, &signed(&peer, |_| {})), Err(UnknownIssuer));
    // Other certificates from the peer's issuer are not trusted either.
    assert_eq!(verify(&trust, &signed(&ca, |_| {})), Err(UnknownIssuer));
    assert!(trust.hints().is_empty() && trusting(&[ca.der()]).hints().len() == 1);
}

#[test]
fn chain_must_be_complete() {
    let root = authority("root");
    let intermediate = TestCa::signed_by(ca_params("between", 1), KeyPair::generate().unwrap(), &root).unwrap();
    let leaf = signed(&intermediate, |_| {});
    let trust = trusting(&[root.der()]);
    assert_eq!(verify(&trust, &leaf), Err(UnknownIssuer));
    assert_eq!(trust.verify(&leaf, &[intermediate.der().clone()], Client, now()), Ok(()));
    assert_eq!(verify(&trusting(&[intermediate.der()]), &leaf), Ok(()));
}

#[test]
fn key_usage_is_enforced() {
    let ca = authority("ours");
    let trust = trusting(&[ca.der()]);
    let server = signed(&ca, |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    assert_eq!(trust.verify(&server, &[], Server, now()), Ok(()));
    assert_eq!(trust.verify(&server, &[], Client, now()), Err(InvalidPurpose));
    // Key usage is also checked for a certificate that is in the trust store itself.
    assert_eq!(trusting(&[&server]).verify(&server, &[], Client, now()), Err(InvalidPurpose));
    let enciphers = signed(&ca, |params| params.key_usages = vec![KeyUsagePurpose::KeyEncipherment]);
    assert_eq!(verify(&trust, &enciphers), Err(InvalidPurpose));
}

#[test]
fn certificate_in_a_crl_is_rejected() {
    let ca = authority("ours");
    let lists = [revocation_list(&ca, 7)];
    let trust = TrustStore::new(vec![ca.der().clone()], &lists).unwrap();
    assert_eq!(verify(&trust, &numbered(&ca, 7)), Err(Revoked));
    assert_eq!(verify(&trust, &numbered(&ca, 8)), Ok(()));
    // Revocation also applies to a certificate that is in the trust store itself.
    let peers = [numbered(&ca, 7), numbered(&ca, 8)];
    let trust = TrustStore::new(peers.to_vec(), &lists).unwrap();
    assert_eq!(peers.map(|peer| verify(&trust, &peer)), [Err(Revoked), Ok(())]);
}

#[test]
fn v1_certificate_needs_a_trusted_issuer_and_cannot_act_as_a_ca() {
    fn file<T: rustls::pki_types::pem::PemObject>(name: &str) -> T {
        T::from_pem_file([env!("CARGO_MANIFEST_DIR"), "tests/tls_stores/version1", name].join("/")).unwrap()
    }
    for (trusted, presented, expected) in [
        ("authority.crt", "leaf.crt", Ok(())),
        ("leaf.crt", "leaf.crt", Ok(())),
        ("namesake.crt", "leaf.crt", Err(UnknownIssuer)),
        ("constrained.crt", "leaf.crt", Err(UnknownIssuer)),
        ("leaf.crt", "child.crt", Err(UnknownIssuer)),
    ] {
        assert_eq!(verify(&trusting(&[&file(trusted)]), &file(presented)), expected, "{presented} by {trusted}");
    }
    let trust = trusting(&[&file("authority.crt")]);
    assert_eq!(trust.verify(&file("child.crt"), &[file("leaf.crt")], Client, now()), Err(UnknownIssuer));
    let in_2198 = UnixTime::since_unix_epoch(Duration::from_hours(2_000_000));
    assert_eq!(trust.verify(&file("leaf.crt"), &[], Client, in_2198), Err(Expired));
    let revoking = TrustStore::new(vec![file("authority.crt")], &[file("revoked.crl")]).unwrap();
    assert_eq!(verify(&revoking, &file("leaf.crt")), Err(Revoked));
}

/// Regression test: a certificate with `anyExtendedKeyUsage` was rejected if a CA had signed it. ZooKeeper accepts it.
#[test]
fn any_extended_key_usage_allows_both_roles() {
    let ca = authority("ours");
    let leaf = signed(&ca, |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any]);
    assert_eq!(verify(&trusting(&[ca.der()]), &leaf), Ok(()));
}

/// Regression test: some certificates were refused with only the name of a library's error, and the failure was not
/// audited as a login.
#[test]
fn rejection_of_an_unsupported_certificate_names_the_cause() {
    let explain = |result: Result<(), CertificateError>| {
        let error = std::io::Error::other(rustls::Error::InvalidCertificate(result.unwrap_err()));
        crate::security::tls::TlsHandshakeFailureReason::describe(&error)
    };
    let root = authority("root");
    let trust = trusting(&[root.der()]);
    let mut extension = rcgen::CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![0x05, 0x00]);
    extension.set_criticality(true);
    let leaf = signed(&root, |params| params.custom_extensions = vec![extension]);
    let message = explain(trust.verify(&leaf, &[], Client, now()));
    assert!(message.contains("critical extension"), "{message}");

    let mut params = ca_params("servers", 1);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let issuer = TestCa::signed_by(params, KeyPair::generate().unwrap(), &root).unwrap();
    let leaf = signed(&issuer, |_| {});
    let message = explain(trust.verify(&leaf, &[issuer.der().clone()], Client, now()));
    assert!(message.contains("key usage"), "{message}");
}

fn revocation_list(ca: &TestCa, serial: u64) -> CertificateRevocationListDer<'static> {
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2029, 1, 1),
        next_update: date_time_ymd(2031, 1, 1),
        crl_number: SerialNumber::from(serial),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: date_time_ymd(2029, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    list.signed_by(ca).unwrap().der().clone()
}

fn ca_params(name: &str, serial: u64) -> CertificateParams {
    let mut params = params(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.serial_number = Some(serial.into());
    params
}

#[test]
fn revocation_matches_the_issuer_and_the_serial_number() {
    let (ca, other) = (authority("ours"), authority("other"));
    let trust = TrustStore::new(Vec::new(), &[revocation_list(&other, 6), revocation_list(&ca, 7)]).unwrap();
    for (issuer, serial, expected) in [(&ca, 6_u64, false), (&ca, 7, true), (&other, 6, true), (&other, 7, false)] {
        let leaf = numbered(issuer, serial);
        assert_eq!(trust.is_revoked(&EndEntityCert::try_from(&leaf).unwrap()), expected, "serial number {serial}");
    }
}

/// Regression test: the revocation of an intermediate CA had no effect if that CA was also in the trust store.
#[test]
fn revoked_ca_in_the_trust_store_is_not_trusted() {
    // The root has the revoked serial number too, and must stay trusted.
    let root = TestCa::self_signed(ca_params("root", 7), KeyPair::generate().unwrap()).unwrap();
    let [revoked, valid] = [("revoked", 7), ("valid", 8)]
        .map(|(name, serial)| TestCa::signed_by(ca_params(name, serial), KeyPair::generate().unwrap(), &root).unwrap());
    let certificates = vec![root.der().clone(), revoked.der().clone(), valid.der().clone()];
    let trust = TrustStore::new(certificates, &[revocation_list(&root, 7)]).unwrap();
    let leaf = signed(&revoked, |_| {});
    assert_eq!(verify(&trust, &leaf), Err(UnknownIssuer));
    let with_chain = trust.verify(&leaf, &[revoked.der().clone()], Client, now());
    assert_eq!(with_chain, Err(Revoked));
    assert_eq!(verify(&trust, &signed(&valid, |_| {})), Ok(()));
    assert_eq!(verify(&trust, &signed(&root, |_| {})), Ok(()));
}

/// Regression test: if a new CA had the name of the old one, the old CA's revocation list made every certificate of the
/// new CA invalid.
#[test]
fn cas_with_the_same_name_can_have_revocation_lists() {
    let (old, new) = (authority("ours"), authority("ours"));
    let certificates = vec![old.der().clone(), new.der().clone()];
    let lists = [revocation_list(&old, 6), revocation_list(&new, 7)];
    let trust = TrustStore::new(certificates.clone(), &lists[..1]).unwrap();
    assert_eq!(verify(&trust, &numbered(&new, 8)), Ok(()));
    let trust = TrustStore::new(certificates, &lists).unwrap();
    for (ca, revoked) in [(&old, 6), (&new, 7)] {
        assert_eq!(verify(&trust, &numbered(ca, 8)), Ok(()));
        assert_eq!(verify(&trust, &numbered(ca, revoked)), Err(Revoked));
    }
}

#[test]
fn revocation_list_with_a_wrong_signature_is_an_error() {
    let (trusted, other) = (authority("ours"), authority("ours"));
    let trust = TrustStore::new(vec![trusted.der().clone()], &[revocation_list(&other, 6)]).unwrap();
    let leaf = numbered(&trusted, 8);
    let verified = trust.verify(&leaf, &[], Server, now());
    assert!(format!("{verified:?}").contains("InvalidCrlSignatureForPublicKey"), "{verified:?}");
}

#[test]
fn name_constraints_apply_to_a_common_name_that_serves_as_the_host() {
    use rcgen::{CidrSubnet, DnType, GeneralSubtree, NameConstraints};
    let mut params = ca_params("dev", 1);
    let network = GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([192, 0, 2, 0], 24));
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![GeneralSubtree::DnsName("dev.example".into()), network],
        excluded_subtrees: vec![GeneralSubtree::DnsName("old.dev.example".into())],
    });
    let ca = TestCa::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let is_trusted = |name: &str| {
        let leaf = signed(&ca, |params| {
            params.subject_alt_names.clear();
            params.distinguished_name.push(DnType::CommonName, name);
            params.is_ca = IsCa::ExplicitNoCa;
        });
        trusting(&[ca.der()]).verify(&leaf, &[], Server, now()).is_ok()
    };
    for name in ["dev.example", "zk1.Dev.example", "192.0.2.7", "Billing Service"] {
        assert!(is_trusted(name), "{name}");
    }
    for name in ["zk1.prod.example", "webdev.example", "zk1.old.dev.example", "198.51.100.7"] {
        assert!(!is_trusted(name), "{name}");
    }
}
