//! Who is let in, and who must not be.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, ExtendedKeyUsagePurpose,
    IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber, date_time_ymd,
};

use super::*;

type Authority = CertifiedIssuer<'static, KeyPair>;

/// In 2030; rcgen's certificates are of all times unless they say otherwise.
fn now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_hours(530_000))
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(rcgen::DnType::CommonName, name);
    params
}

fn authority(name: &str) -> Authority {
    let mut params = params(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::CrlSign];
    Authority::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn signed(by: &Authority, change: impl FnOnce(&mut CertificateParams)) -> CertificateDer<'static> {
    let mut params = params("zk1");
    change(&mut params);
    params.signed_by(&KeyPair::generate().unwrap(), by).unwrap().der().clone()
}

fn trusting(certificates: &[&CertificateDer<'static>]) -> Trust {
    Trust::new(certificates.iter().map(|der| (*der).clone()).collect(), &[]).unwrap()
}

fn verdict(trust: &Trust, own: &CertificateDer<'static>) -> Result<(), CertificateError> {
    let verdicts = [Usage::Server, Usage::Client].map(|usage| trust.check(own, &[], usage, now()));
    assert_eq!(verdicts[0], verdicts[1]);
    verdicts[0].clone()
}

#[test]
fn who_was_signed_by_an_authority_is_trusted_and_nobody_else() {
    let (ours, other) = (authority("ours"), authority("other"));
    let trust = trusting(&[ours.der()]);
    assert_eq!(verdict(&trust, &signed(&ours, |_| {})), Ok(()));
    assert_eq!(verdict(&trust, &signed(&other, |_| {})), Err(CertificateError::UnknownIssuer));
    // Another key of the same name.
    let pretender = authority("ours");
    assert_eq!(verdict(&trust, &signed(&pretender, |_| {})), Err(CertificateError::UnknownIssuer));
    let expired = signed(&ours, |params| params.not_after = date_time_ymd(2029, 1, 1));
    assert_eq!(verdict(&trust, &expired), Err(CertificateError::Expired));
    let early = signed(&ours, |params| params.not_before = date_time_ymd(2031, 1, 1));
    assert_eq!(verdict(&trust, &early), Err(CertificateError::NotValidYet));
}

#[test]
fn a_certificate_signed_by_itself_vouches_for_itself() {
    // As `openssl req -x509` makes it: an authority that is used by a peer.
    let own = authority("zk1");
    assert_eq!(verdict(&trusting(&[own.der()]), own.der()), Ok(()));
    let other = authority("zk1");
    assert_eq!(verdict(&trusting(&[own.der()]), other.der()), Err(CertificateError::UnknownIssuer));
    for (change, why) in [
        (
            (|params| params.not_after = date_time_ymd(2029, 1, 1)) as fn(&mut CertificateParams),
            CertificateError::Expired,
        ),
        (|params| params.not_before = date_time_ymd(2031, 1, 1), CertificateError::NotValidYet),
    ] {
        let mut params = params("zk1");
        change(&mut params);
        let own = params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone();
        assert_eq!(verdict(&trusting(&[&own]), &own), Err(why));
    }
}

/// Whoever is trusted for himself could else make certificates for everybody.
#[test]
fn a_peer_in_the_trust_store_signs_nobody() {
    let ours = authority("ours");
    let mut params = params("zk1");
    params.is_ca = IsCa::ExplicitNoCa;
    let peer = Authority::signed_by(params, KeyPair::generate().unwrap(), &ours).unwrap();
    let trust = trusting(&[peer.der()]);
    assert_eq!(verdict(&trust, peer.der()), Ok(()));
    assert_eq!(verdict(&trust, &signed(&peer, |_| {})), Err(CertificateError::UnknownIssuer));
    // His issuer's others neither.
    assert_eq!(verdict(&trust, &signed(&ours, |_| {})), Err(CertificateError::UnknownIssuer));
    assert!(trust.hints().is_empty() && trusting(&[ours.der()]).hints().len() == 1);
}

#[test]
fn a_chain_must_be_whole() {
    let root = authority("root");
    let mut params = params("between");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let between = Authority::signed_by(params, KeyPair::generate().unwrap(), &root).unwrap();
    let own = signed(&between, |_| {});
    let trust = trusting(&[root.der()]);
    assert_eq!(verdict(&trust, &own), Err(CertificateError::UnknownIssuer));
    assert_eq!(trust.check(&own, &[between.der().clone()], Usage::Client, now()), Ok(()));
    assert_eq!(verdict(&trusting(&[between.der()]), &own), Ok(()));
}

#[test]
fn what_a_certificate_is_for_counts() {
    let ours = authority("ours");
    let trust = trusting(&[ours.der()]);
    let server = signed(&ours, |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    assert_eq!(trust.check(&server, &[], Usage::Server, now()), Ok(()));
    assert_eq!(trust.check(&server, &[], Usage::Client, now()), Err(CertificateError::InvalidPurpose));
    // Also of one that is trusted by itself.
    assert_eq!(trusting(&[&server]).check(&server, &[], Usage::Client, now()), Err(CertificateError::InvalidPurpose));
    let enciphers = signed(&ours, |params| params.key_usages = vec![KeyUsagePurpose::KeyEncipherment]);
    assert_eq!(verdict(&trust, &enciphers), Err(CertificateError::InvalidPurpose));
}

#[test]
fn who_is_on_the_list_is_revoked() {
    let ours = authority("ours");
    let numbered = |number: u64| signed(&ours, |params| params.serial_number = Some(number.into()));
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2029, 1, 1),
        next_update: date_time_ymd(2031, 1, 1),
        crl_number: SerialNumber::from(1_u64),
        issuing_distribution_point: None,
        revoked_certs: vec![RevokedCertParams {
            serial_number: SerialNumber::from(7_u64),
            revocation_time: date_time_ymd(2029, 1, 1),
            reason_code: None,
            invalidity_date: None,
        }],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let list = list.signed_by(&ours).unwrap().der().clone();
    let lists = [list];
    let trust = Trust::new(vec![ours.der().clone()], &lists).unwrap();
    assert_eq!(verdict(&trust, &numbered(7)), Err(CertificateError::Revoked));
    assert_eq!(verdict(&trust, &numbered(8)), Ok(()));
    // Also one that is in the trust store itself.
    let peers = [numbered(7), numbered(8)];
    let trust = Trust::new(peers.to_vec(), &lists).unwrap();
    assert_eq!(peers.map(|peer| verdict(&trust, &peer)), [Err(CertificateError::Revoked), Ok(())]);
}

#[test]
fn a_certificate_of_version_1_needs_an_authority_of_the_trust_store_and_signs_nobody() {
    use CertificateError::{Expired, Revoked, UnknownIssuer};
    fn file<T: rustls::pki_types::pem::PemObject>(name: &str) -> T {
        T::from_pem_file(format!("{}/tests/tls_stores/version1/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    }
    for (trusted, shown, expected) in [
        ("authority.crt", "leaf.crt", Ok(())),
        ("leaf.crt", "leaf.crt", Ok(())),
        ("namesake.crt", "leaf.crt", Err(UnknownIssuer)),
        ("constrained.crt", "leaf.crt", Err(UnknownIssuer)),
        ("leaf.crt", "child.crt", Err(UnknownIssuer)),
    ] {
        assert_eq!(verdict(&trusting(&[&file(trusted)]), &file(shown)), expected, "{shown} by {trusted}");
    }
    let trust = trusting(&[&file("authority.crt")]);
    assert_eq!(trust.check(&file("child.crt"), &[file("leaf.crt")], Usage::Client, now()), Err(UnknownIssuer));
    let in_2198 = UnixTime::since_unix_epoch(Duration::from_hours(2_000_000));
    assert_eq!(trust.check(&file("leaf.crt"), &[], Usage::Client, in_2198), Err(Expired));
    let revoking = Trust::new(vec![file("authority.crt")], &[file("revoked.crl")]).unwrap();
    assert_eq!(verdict(&revoking, &file("leaf.crt")), Err(Revoked));
}
