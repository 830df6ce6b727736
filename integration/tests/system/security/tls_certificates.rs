//! Tests TLS certificate validation with valid and invalid certificates. Menagerie must accept or reject each one as
//! ZooKeeper does, unless its expected verdict is `RefusedByMenagerie`.

use std::sync::Arc;
use std::time::Duration;

use ExpectedCertVerdict::{Accepted, Refused, RefusedByMenagerie};
use menagerie_core::client::{Client, ConnectFailure, SessionState};
use menagerie_core::security::tls::TlsConfig;
use menagerie_core::security::tls::TlsHandshakeFailureReason::{
    self, OutOfDate, Revoked, UnknownIssuer, WrongName, WrongPurpose,
};
use menagerie_core::server::{Server, ServerConfig};
use menagerie_integration::harness::certificates::{CertificateAndKey, CertificateAuthority, subject_params};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::tls_server::TlsTestServer;
use menagerie_integration::harness::zookeeper::ZooKeeperInstall;
use menagerie_integration::{TestResult, port, workspace};
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, SanType,
    date_time_ymd,
};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

/// The expected result of validating a certificate.
#[derive(Clone, Copy, Debug, PartialEq)]
enum ExpectedCertVerdict {
    Accepted,
    /// The certificate is rejected by both Menagerie and ZooKeeper.
    Refused(TlsHandshakeFailureReason),
    /// The certificate is rejected by Menagerie, but accepted by ZooKeeper.
    RefusedByMenagerie(TlsHandshakeFailureReason),
}

type EditCertParamsFn = fn(&mut CertificateParams);

/// A test case: a description, a certificate with its key, and the expected result.
type CertTestCase = (&'static str, CertificateAndKey, ExpectedCertVerdict);

fn dns(name: &str) -> SanType {
    SanType::DnsName(name.try_into().unwrap_or_else(|_| unreachable!("{name} is ASCII")))
}

/// The serial number of the certificate that the tests revoke through `ssl.crlFile`, a setting that ZooKeeper does not
/// have.
const REVOKED_SERIAL: u64 = 666;

/// Test cases that apply to both client and server certificates.
#[rustfmt::skip]
const COMMON_CASES: &[(&str, EditCertParamsFn, ExpectedCertVerdict)] = &[
    ("signed by the CA", |_| {}, Accepted),
    ("expired", |params| params.not_after = date_time_ymd(2020, 1, 1), Refused(OutOfDate)),
    ("not valid yet", |params| params.not_before = date_time_ymd(2100, 1, 1), Refused(OutOfDate)),
    ("for server and client auth", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth], Accepted),
    ("for code signing only", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning], Refused(WrongPurpose)),
    ("key usage excludes signing", |params| params.key_usages = vec![KeyUsagePurpose::KeyEncipherment], Refused(WrongPurpose)),
    ("revoked by a CRL file", |params| params.serial_number = Some(REVOKED_SERIAL.into()), RefusedByMenagerie(Revoked)),
    ("CA certificate used as a leaf", |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained), RefusedByMenagerie(UnknownIssuer)),
];

/// Test cases for server certificates only. The client connects to 127.0.0.1.
#[rustfmt::skip]
const SERVER_CASES: &[(&str, EditCertParamsFn, ExpectedCertVerdict)] = &[
    ("for the address alone", |params| params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())], Accepted),
    ("for another address", |params| params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 9].into())], Refused(WrongName)),
    ("for another host", |params| params.subject_alt_names = vec![dns("zk9.example.org")], Refused(WrongName)),
    ("no SAN, and the CN is the address", |params| {
        *params = subject_params("127.0.0.1");
    }, Accepted),
    ("no SAN, and the CN is another host", |params| {
        *params = subject_params("zk9.example.org");
    }, Refused(WrongName)),
    ("the CN is the address, but the SAN is another host", |params| {
        *params = subject_params("127.0.0.1");
        params.subject_alt_names = vec![dns("zk9.example.org")];
    }, Refused(WrongName)),
    ("for clients", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth], Refused(WrongPurpose)),
];

/// Creates a self-signed certificate, as `openssl req -x509` does.
fn self_signed(name: &str, is_ca: bool) -> TestResult<CertificateAndKey> {
    let mut params = subject_params(name);
    params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())];
    params.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::ExplicitNoCa };
    let key = KeyPair::generate()?;
    Ok(CertificateAndKey { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

/// Builds the test cases from `table`, and adds cases for chains, X.509 version 1, self-signed certificates and an
/// unknown CA. Returns them with the PEM contents of the trust store.
fn build_cases(
    authority: &CertificateAuthority,
    table: &[&[(&'static str, EditCertParamsFn, ExpectedCertVerdict)]],
) -> TestResult<(Vec<CertTestCase>, String)> {
    let mut cases = Vec::new();
    for (name, change, verdict) in table.iter().copied().flatten() {
        cases.push((*name, authority.sign("peer", change)?, *verdict));
    }
    cases.extend(chains(authority)?);
    let v1_file = |name| workspace::read(format!("core/tests/tls_stores/version1/{name}"));
    let v1 = CertificateAndKey { certificate: v1_file("leaf.crt")?, key: v1_file("leaf.key")? };
    cases.push(("X.509 version 1", v1, Accepted));
    // Java distinguishes trusted certificates by subject, so the two self-signed certificates need different names.
    let (self_signed_ca, peer) = (self_signed("authority", true)?, self_signed("peer", false)?);
    let trusted =
        format!("{}{}{}{}", authority.pem(), v1_file("authority.crt")?, self_signed_ca.certificate, peer.certificate);
    cases.extend([
        ("self-signed CA certificate in the trust store", self_signed_ca, Accepted),
        ("self-signed and in the trust store", peer, Accepted),
        ("self-signed and not trusted", self_signed("stranger", false)?, Refused(UnknownIssuer)),
        ("self-signed CA certificate that is not trusted", self_signed("stranger", true)?, Refused(UnknownIssuer)),
        ("signed by an unknown CA", CertificateAuthority::new()?.sign("peer", |_| {})?, Refused(UnknownIssuer)),
    ]);
    Ok((cases, trusted))
}

/// Returns the cases for certificates issued by an intermediate CA.
fn chains(authority: &CertificateAuthority) -> TestResult<Vec<CertTestCase>> {
    let table: [(&str, EditCertParamsFn, bool, ExpectedCertVerdict); 4] = [
        ("complete chain", |_| {}, true, Accepted),
        ("incomplete chain", |_| {}, false, Refused(UnknownIssuer)),
        ("expired issuer", |params| params.not_after = date_time_ymd(2020, 1, 1), true, Refused(OutOfDate)),
        ("issuer is not a CA", |params| params.is_ca = IsCa::ExplicitNoCa, true, Refused(UnknownIssuer)),
    ];
    let cases = table.into_iter().map(|(name, change, includes_issuer, verdict)| {
        let issuer = authority.intermediate(name, change)?;
        let mut identity = issuer.sign("peer", |_| {})?;
        identity.certificate.extend(includes_issuer.then(|| issuer.pem()));
        Ok((name, identity, verdict))
    });
    cases.collect()
}

fn expected_failure(verdict: ExpectedCertVerdict) -> Option<TlsHandshakeFailureReason> {
    match verdict {
        Accepted => None,
        Refused(failure) | RefusedByMenagerie(failure) => Some(failure),
    }
}

/// Starts an in-process server that presents the given certificate.
async fn server(identity: &CertificateAndKey, trusted: &str, folder: &tempfile::TempDir) -> TestResult<Server> {
    let mut config = ServerConfig { client_address: None, ..ServerConfig::default() };
    (config.data_dir, config.data_log_dir) = (folder.path().into(), folder.path().into());
    config.pre_alloc_kb = 64;
    config.tls.client_address = Some(([127, 0, 0, 1], port::free()?).into());
    config.tls.clients = TlsConfig::trusting_pem(trusted.to_owned()).identity_pem(identity.pem());
    config.tls.clients.client_auth = menagerie_core::security::tls::ClientAuth::Want;
    Ok(Server::start(config).await?)
}

/// Connects with `tls`, and returns the TLS failure that prevents a session. Returns `None` once a session is
/// established.
async fn outcome(hosts: &str, tls: TlsConfig) -> TestResult<Option<TlsHandshakeFailureReason>> {
    let client = Client::builder().hosts(hosts).tls(tls).connect_lazily()?;
    let mut states = client.states();
    loop {
        let connected =
            tokio::time::timeout(Duration::from_millis(50), states.wait_for(SessionState::is_connected)).await;
        match client.status().connect_failure {
            _ if connected.is_ok() => return Ok(None),
            Some(ConnectFailure::Tls(failure)) => return Ok(Some(failure)),
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn server_certificates_are_validated_like_zookeeper() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let (cases, trusted) = build_cases(&authority, &[COMMON_CASES, SERVER_CASES])?;
    let mut servers = Vec::new();
    for (_, identity, _) in &cases {
        let data = tempfile::tempdir()?;
        servers.push((server(identity, &trusted, &data).await?, data));
    }
    let tls =
        TlsConfig { revoked: Some(authority.revoke(REVOKED_SERIAL)?), ..TlsConfig::trusting_pem(trusted.clone()) };
    for ((name, _, verdict), (server, _)) in cases.iter().zip(&servers) {
        let hosts = server.address().to_string();
        let actual = outcome(&hosts, tls.clone()).await?;
        assert_eq!(actual, expected_failure(*verdict), "{name}");
        // Disabling hostname verification must leave the other checks in place.
        let no_hostname_check = TlsConfig { verify_server_names: false, ..tls.clone() };
        let actual = outcome(&hosts, no_hostname_check).await?;
        assert_eq!(actual, expected_failure(*verdict).filter(|failure| *failure != WrongName), "{name}");
    }
    if let Some(zookeeper) = ZooKeeperInstall::find()? {
        let trust = authority.write("trusted.pem", &trusted)?;
        let ports: Vec<u16> = servers.iter().map(|(server, _)| server.address().port()).collect();
        let verdicts = zookeeper.tls_verdicts(&trust, &ports)?;
        assert_eq!(verdicts.len(), cases.len(), "{verdicts:#?}");
        for ((name, _, verdict), zookeeper_verdict) in cases.iter().zip(verdicts) {
            println!("{name}: {verdict:?}; ZooKeeper: {}", zookeeper_verdict.split(':').next().unwrap_or_default());
            assert_eq!(zookeeper_verdict == "accepted", !matches!(verdict, Refused(_)), "{name}: {zookeeper_verdict}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn client_certificates_are_validated_like_zookeeper() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let for_servers: &[(&str, EditCertParamsFn, ExpectedCertVerdict)] = &[(
        "for servers",
        |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
        Refused(WrongPurpose),
    )];
    let (cases, trusted) = build_cases(&authority, &[COMMON_CASES, for_servers])?;
    let (identity, trust) = (authority.key_store("server")?, authority.write("trusted.pem", &trusted)?);
    let software = [Some(ServerSoftware::menagerie()?), ServerSoftware::zookeeper()?];
    for software in software.into_iter().flatten() {
        let number = port::free()?.to_string();
        let settings = [
            ("secureClientPort", number.as_str()),
            ("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory"),
            ("ssl.keyStore.location", &identity.display().to_string()),
            ("ssl.trustStore.location", &trust.display().to_string()),
            ("ssl.crlFile", &authority.revoke(REVOKED_SERIAL)?.display().to_string()),
        ];
        let is_menagerie = matches!(software, ServerSoftware::Menagerie(_));
        let server = ServerProcess::start_with(software, &settings)?;
        for (name, identity, verdict) in &cases {
            let tls = TlsConfig::trusting_pem(trusted.clone()).identity_pem(identity.pem());
            let is_refused = outcome(&format!("127.0.0.1:{number}"), tls).await?.is_some();
            let expected = matches!(verdict, Refused(_)) || (is_menagerie && matches!(verdict, RefusedByMenagerie(_)));
            assert_eq!(is_refused, expected, "{name}, by {}: {}", server.software().name(), server.log_tail());
        }
    }
    Ok(())
}

/// Version 1 certificates take a separate code path, in which Menagerie verifies the handshake signature itself.
/// Presenting the public certificate without its private key must fail.
#[test]
fn version_1_certificate_requires_its_private_key() -> TestResult {
    let v1_file = |name| workspace::root().join("core/tests/tls_stores/version1").join(name);
    let trust = v1_file("authority.crt").display().to_string();
    let secured = TlsTestServer::menagerie(&[("ssl.trustStore.location", &trust)])?;
    for version in rustls::ALL_VERSIONS {
        for (key, is_served) in [(v1_file("leaf.key"), true), (secured.authority.key_store("other")?, false)] {
            let key = any_supported_type(&PrivateKeyDer::from_pem_file(key)?)?;
            let identity = CertifiedKey::new(vec![CertificateDer::from_pem_file(v1_file("leaf.crt"))?], key);
            let mut config = secured.rustls_config(version)?;
            Arc::make_mut(&mut config).client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(identity));
            assert_eq!(secured.ruok(&config).is_ok(), is_served, "{version:?}: {}", secured.server.log_tail());
        }
    }
    Ok(())
}
