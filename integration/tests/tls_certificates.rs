//! Certificates that people have, and some that nobody should be let in with: each is accepted or refused as by the reference, or the table says
//! why not.

use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::{Client, ConnectFailure, State};
use menagerie_core::server::{Server, ServerConfig};
use menagerie_core::tls::{TlsConfig, TlsFailure};
use menagerie_integration::certificates::{Authority, Own, subject};
use menagerie_integration::reference::Reference;
use menagerie_integration::secured::Secured;
use menagerie_integration::server::Server as Process;
use menagerie_integration::software::Software;
use menagerie_integration::{TestResult, port, workspace};
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, SanType,
    date_time_ymd,
};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::task::block_in_place;

/// What a row of a table expects.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Verdict {
    Accepted,
    /// By both.
    Refused(TlsFailure),
    /// Here, and not by the reference.
    RefusedHere(TlsFailure),
}

use Verdict::{Accepted, Refused, RefusedHere};

type Change = fn(&mut CertificateParams);

/// A certificate, what it is, and what is to come of it.
type Row = (&'static str, Own, Verdict);

fn dns(name: &str) -> SanType {
    SanType::DnsName(name.try_into().unwrap_or_else(|_| unreachable!("{name} is ASCII")))
}

/// The serial number in the list of `crlFile`, a setting that the reference does not have.
const REVOKED: u64 = 666;

/// What clients and servers alike may show.
#[rustfmt::skip]
const OF_EITHER: &[(&str, Change, Verdict)] = &[
    ("signed by the authority", |_| {}, Accepted),
    ("expired", |params| params.not_after = date_time_ymd(2020, 1, 1), Refused(TlsFailure::OutOfDate)),
    ("not valid yet", |params| params.not_before = date_time_ymd(2100, 1, 1), Refused(TlsFailure::OutOfDate)),
    ("for both uses", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth], Accepted),
    ("for another use", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning], Refused(TlsFailure::WrongPurpose)),
    ("its key may not sign", |params| params.key_usages = vec![KeyUsagePurpose::KeyEncipherment], Refused(TlsFailure::WrongPurpose)),
    ("revoked by a list file", |params| params.serial_number = Some(REVOKED.into()), RefusedHere(TlsFailure::Revoked)),
    ("an authority's, signed by another", |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained), RefusedHere(TlsFailure::UnknownIssuer)),
];

/// Whom a server's may name; it is dialled at 127.0.0.1.
#[rustfmt::skip]
const OF_SERVERS: &[(&str, Change, Verdict)] = &[
    ("for the address alone", |params| params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())], Accepted),
    ("for another address", |params| params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 9].into())], Refused(TlsFailure::WrongName)),
    ("for another host", |params| params.subject_alt_names = vec![dns("zk9.example.org")], Refused(TlsFailure::WrongName)),
    ("no name but the common one, which is the address", |params| {
        *params = subject("127.0.0.1");
    }, Accepted),
    ("no name but the common one, which is another", |params| {
        *params = subject("zk9.example.org");
    }, Refused(TlsFailure::WrongName)),
    ("the common name is the address, and the others are not", |params| {
        *params = subject("127.0.0.1");
        params.subject_alt_names = vec![dns("zk9.example.org")];
    }, Refused(TlsFailure::WrongName)),
    ("for clients", |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth], Refused(TlsFailure::WrongPurpose)),
];

/// One that vouches for itself, as `openssl req -x509` makes it.
fn by_itself(name: &str, is_ca: bool) -> TestResult<Own> {
    let mut params = subject(name);
    params.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())];
    params.is_ca = if is_ca { IsCa::Ca(BasicConstraints::Unconstrained) } else { IsCa::ExplicitNoCa };
    let key = KeyPair::generate()?;
    Ok(Own { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
}

/// What is shown, and the whole of what is trusted.
fn shown(authority: &Authority, table: &[&[(&'static str, Change, Verdict)]]) -> TestResult<(Vec<Row>, String)> {
    let mut rows = Vec::new();
    for (name, change, verdict) in table.iter().copied().flatten() {
        rows.push((*name, authority.sign("peer", change)?, *verdict));
    }
    rows.extend(chains(authority)?);
    let old = |name| workspace::read(format!("core/tests/tls_stores/version1/{name}"));
    rows.push(("of version 1", Own { certificate: old("leaf.crt")?, key: old("leaf.key")? }, Accepted));
    // Java tells those who are trusted apart by their names.
    let (authority_s, peer) = (by_itself("authority", true)?, by_itself("peer", false)?);
    let trusted =
        format!("{}{}{}{}", authority.pem(), old("authority.crt")?, authority_s.certificate, peer.certificate);
    rows.push(("trusted by itself, and says that it is an authority", authority_s, Accepted));
    rows.push(("trusted by itself", peer, Accepted));
    rows.push((
        "vouches for itself, and is not trusted",
        by_itself("stranger", false)?,
        Refused(TlsFailure::UnknownIssuer),
    ));
    rows.push((
        "says that it is an authority, and is not trusted",
        by_itself("stranger", true)?,
        Refused(TlsFailure::UnknownIssuer),
    ));
    let folder = tempfile::tempdir()?;
    rows.push((
        "of another authority",
        Authority::new(folder.path())?.sign("peer", |_| {})?,
        Refused(TlsFailure::UnknownIssuer),
    ));
    Ok((rows, trusted))
}

/// Certificates that the authority has not signed itself.
fn chains(authority: &Authority) -> TestResult<Vec<Row>> {
    let table: [(&str, Change, bool, Verdict); 4] = [
        ("with its whole chain", |_| {}, true, Accepted),
        ("its chain is incomplete", |_| {}, false, Refused(TlsFailure::UnknownIssuer)),
        (
            "its issuer has expired",
            |params| params.not_after = date_time_ymd(2020, 1, 1),
            true,
            Refused(TlsFailure::OutOfDate),
        ),
        (
            "its issuer is no authority",
            |params| params.is_ca = IsCa::ExplicitNoCa,
            true,
            Refused(TlsFailure::UnknownIssuer),
        ),
    ];
    let rows = table.into_iter().map(|(name, change, is_whole, verdict)| {
        let issuer = authority.intermediate(name, change)?;
        let mut own = issuer.sign("peer", |_| {})?;
        own.certificate.extend(is_whole.then(|| issuer.pem()));
        Ok((name, own, verdict))
    });
    rows.collect()
}

fn refusal(verdict: Verdict) -> Option<TlsFailure> {
    match verdict {
        Accepted => None,
        Refused(failure) | RefusedHere(failure) => Some(failure),
    }
}

/// A server in this process that shows this certificate.
async fn server(own: &Own, trusted: &str, folder: &tempfile::TempDir) -> TestResult<Server> {
    let mut config = ServerConfig { client_address: None, ..ServerConfig::default() };
    (config.data_dir, config.data_log_dir) = (folder.path().into(), folder.path().into());
    config.pre_alloc_kb = 64;
    config.tls.client_address = Some(([127, 0, 0, 1], port::free()?).into());
    config.tls.clients = TlsConfig::trusting_pem(trusted.to_owned()).identity_pem(own.pem());
    config.tls.clients.client_auth = menagerie_core::tls::ClientAuth::Want;
    Ok(Server::start(config).await?)
}

/// What came of it: nothing but a session, or why there was none.
async fn outcome(hosts: &str, tls: TlsConfig) -> Option<TlsFailure> {
    let client = Client::builder().hosts(hosts).tls(tls).connect_lazily().ok()?;
    let mut states = client.states();
    loop {
        let connected = tokio::time::timeout(Duration::from_millis(50), states.wait_for(State::is_connected)).await;
        match client.status().connect_failure {
            _ if connected.is_ok() => return None,
            Some(ConnectFailure::Tls(failure)) => return Some(failure),
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_certificates_are_judged_as_by_the_reference() -> TestResult {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new(folder.path())?;
    let (rows, trusted) = shown(&authority, &[OF_EITHER, OF_SERVERS])?;
    let mut servers = Vec::new();
    for (_, own, _) in &rows {
        let data = tempfile::tempdir()?;
        servers.push((server(own, &trusted, &data).await?, data));
    }
    let tls = TlsConfig { revoked: Some(authority.revoke(REVOKED)?), ..TlsConfig::trusting_pem(trusted.clone()) };
    let address = |server: &Server| server.address();
    for ((name, _, verdict), (server, _)) in rows.iter().zip(&servers) {
        let hosts = address(server).to_string();
        let came = outcome(&hosts, tls.clone()).await;
        assert_eq!(came, refusal(*verdict), "{name}");
        // Who does not look at names still looks at the rest.
        let careless = TlsConfig { verify_server_names: false, ..tls.clone() };
        let came = outcome(&hosts, careless).await;
        assert_eq!(came, refusal(*verdict).filter(|failure| *failure != TlsFailure::WrongName), "{name}");
    }
    if let Some(reference) = Reference::find()? {
        let trust = authority.write("trusted.pem", &trusted)?;
        let ports: Vec<u16> = servers.iter().map(|(server, _)| address(server).port()).collect();
        let verdicts = block_in_place(|| reference.tls_verdicts(&trust, &ports))?;
        assert_eq!(verdicts.len(), rows.len(), "{verdicts:#?}");
        for ((name, _, verdict), theirs) in rows.iter().zip(verdicts) {
            println!("{name}: {verdict:?}; by the reference {}", theirs.split(':').next().unwrap_or_default());
            assert_eq!(theirs == "accepted", !matches!(verdict, Refused(_)), "{name}: {theirs}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_certificates_are_judged_as_by_the_reference() -> TestResult {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new(folder.path())?;
    let for_servers: &[(&str, Change, Verdict)] = &[(
        "for servers",
        |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
        Refused(TlsFailure::WrongPurpose),
    )];
    let (rows, trusted) = shown(&authority, &[OF_EITHER, for_servers])?;
    let (own, trust) = (authority.store("server")?, authority.write("trusted.pem", &trusted)?);
    let software = [Some(Software::menagerie()?), Software::reference()?];
    for software in software.into_iter().flatten() {
        let number = port::free()?.to_string();
        let settings = [
            ("secureClientPort", number.as_str()),
            ("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory"),
            ("ssl.keyStore.location", &own.display().to_string()),
            ("ssl.trustStore.location", &trust.display().to_string()),
            ("ssl.crlFile", &authority.revoke(REVOKED)?.display().to_string()),
        ];
        let is_ours = matches!(software, Software::Menagerie(_));
        let server = block_in_place(|| Process::start_with(software, &settings))?;
        for (name, own, verdict) in &rows {
            let tls = TlsConfig::trusting_pem(trusted.clone()).identity_pem(own.pem());
            let is_refused = outcome(&format!("127.0.0.1:{number}"), tls).await.is_some();
            let expected = matches!(verdict, Refused(_)) || (is_ours && matches!(verdict, RefusedHere(_)));
            assert_eq!(is_refused, expected, "{name}, by {}: {}", server.software().name(), server.log_end());
        }
    }
    Ok(())
}

/// Such a certificate is public like any other, and the proof of its key is checked by code of our own.
#[test]
fn who_shows_a_certificate_of_version_1_must_have_its_key() -> TestResult {
    let old = |name| workspace::root().join("core/tests/tls_stores/version1").join(name);
    let trust = old("authority.crt").display().to_string();
    let secured = Secured::start(Software::menagerie()?, &[("ssl.trustStore.location", &trust)])?;
    for version in rustls::ALL_VERSIONS {
        for (key, is_served) in [(old("leaf.key"), true), (secured.authority.store("other")?, false)] {
            let key = any_supported_type(&PrivateKeyDer::from_pem_file(key)?)?;
            let own = CertifiedKey::new(vec![CertificateDer::from_pem_file(old("leaf.crt"))?], key);
            let mut config = secured.bare_client(version)?;
            Arc::make_mut(&mut config).client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(own));
            assert_eq!(secured.ruok(&config).is_ok(), is_served, "{version:?}: {}", secured.server.log_end());
        }
    }
    Ok(())
}
