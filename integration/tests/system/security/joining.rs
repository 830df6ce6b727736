//! Tests that only members and allowed observers may join an ensemble whose members must use TLS or SASL.

use std::time::Duration;

use menagerie_core::client::ReconfigBuilder;
use menagerie_core::security::tls::{ReloadingTlsConnector, TlsConfig};
use menagerie_core::wire::Zxid;
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::quorum::{LearnerInfo, PROTOCOL_VERSION, ZabPacket};
use menagerie_integration::TestResult;
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::ensemble::{MemberVotingRole, ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::jaas::TempJaasFile;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::wait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_mins(1);

/// Regression test: any server with a certificate from the members' CA could join as an observer and copy all data.
#[tokio::test(flavor = "multi_thread")]
async fn tls_observer_replicates_only_while_it_is_listed() -> TestResult {
    let authority = CertificateAuthority::new()?;
    observer_replicates_only_while_listed(three_with_tls(&authority)?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn sasl_observer_replicates_only_while_it_is_listed() -> TestResult {
    let jaas = TempJaasFile::new("bob", "bob-secret")?;
    observer_replicates_only_while_listed(ProcessEnsembleBuilder::menagerie(3)?.quorum_sasl(&jaas)).await
}

/// Regression test: a certificate for the peer's own address, such as a client's, was enough to act as any member. The
/// test's peer skips the election, so this tests the check on the quorum port.
#[tokio::test(flavor = "multi_thread")]
async fn leader_answers_only_a_listed_id_with_the_certificate_of_its_host() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let mut ensemble = three_with_tls(&authority)?.set("quorum.allowedObservers", "4:127.0.0.4").start()?;
    let leader = ensemble.wait_for_leader()?;
    let client = authority.sign("client", |_| {})?;
    let observer = authority.sign_for_address("observer", [127, 0, 0, 4])?;
    for (certificate, server_id, is_answered) in
        [(&client, 9, false), (&client, 4, false), (&observer, 9, false), (&observer, 4, true)]
    {
        let key_store = authority.write("peer.pem", &certificate.pem())?;
        let connector = ReloadingTlsConnector::new(&TlsConfig::trusting(authority.trust_store()?).identity(key_store))?;
        let tcp = TcpStream::connect(("127.0.0.1", ensemble.member(leader).spec().quorum)).await?;
        let mut stream = connector.connect(tcp, "localhost").await?;
        let info = LearnerInfo { server_id, protocol_version: PROTOCOL_VERSION, config_version: 0 };
        stream.write_all(&ZabPacket::ObserverInfo { zxid: Zxid::ZERO, info }.to_bytes()).await?;
        stream.flush().await?;
        let answer = tokio::time::timeout(TIMEOUT, stream.read_u8()).await?;
        assert_eq!(answer.is_ok(), is_answered, "server {server_id}: {}", ensemble.log_tails());
    }
    ensemble.wait_for_log(leader, "claims to be server 4")?;
    Ok(())
}

/// Regression test: a member did not start if its `server.N` line named its `secureClientPort` as the client port, and
/// a TLS-only server logged that port twice.
#[test]
fn tls_only_server_logs_its_port_once() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let mut ensemble = three_with_tls(&authority)?.tls_stores("ssl", &authority, "server")?.dynamic().prepare()?;
    let member = ensemble.member_mut(1);
    member.set(&[("secureClientPort".to_owned(), member.spec().client.to_string())])?;
    member.start()?;
    assert!(wait::until(TIMEOUT, || member.log().contains("listening for TLS clients")), "{}", member.log());
    member.terminate()?;
    assert_eq!(member.log().matches("listening for").count(), 1, "{}", member.log());
    Ok(())
}

fn three_with_tls(authority: &CertificateAuthority) -> TestResult<ProcessEnsembleBuilder> {
    Ok(ProcessEnsembleBuilder::menagerie(3)?.quorum_tls(authority)?)
}

/// Starts an unlisted observer, adds it with `reconfig` as the book describes, and removes it again.
async fn observer_replicates_only_while_listed(builder: ProcessEnsembleBuilder) -> TestResult {
    let mut ensemble = builder.dynamic().start()?;
    let client = ensemble.connect().await?;
    let joiner = ensemble.add(ServerSoftware::menagerie()?, MemberVotingRole::Observer)?;
    ensemble.member_mut(joiner).start()?;
    let is_refused = |ensemble: &ProcessEnsemble| {
        ensemble.member(1).log().contains("is not a member") && ensemble.member(joiner).health().is_none()
    };
    assert!(wait::until(TIMEOUT, || is_refused(&ensemble)), "{}", ensemble.log_tails());
    // Regression check: the refused server's own log named no cause.
    let knows_why = || ensemble.member(joiner).log().contains("its member list probably lacks this server");
    assert!(wait::until(TIMEOUT, knows_why), "{}", ensemble.log_tails());

    // Regression check: `reconfig` rejected a `server.N` line without a client port, which a TLS-only member needs.
    let member = ensemble.member(joiner).spec().server_value().parse()?;
    client.reconfigure(&ReconfigBuilder::incremental().join(joiner, member)).await?;
    ensemble.wait_until_serving(joiner)?;

    client.reconfigure(&ReconfigBuilder::incremental().leave(joiner)).await?;
    // Any server may stop serving briefly after a `reconfig`, so wait until the removed one could have reconnected.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(wait::until(TIMEOUT, || is_refused(&ensemble)), "{}", ensemble.log_tails());
    Ok(())
}
