//! Tests TLS between ensemble members: Menagerie and mixed ensembles, rejection of unauthenticated members, and the
//! rolling upgrade from plaintext to TLS under load.

use std::io;
use std::path::Path;
use std::time::Duration;

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::CreateMode;
use menagerie_integration::faults::rolling::RollingMigrationHarness;
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::ensemble::{
    MemberProcess, MemberVotingRole, ProcessEnsemble, ProcessEnsembleBuilder,
};
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::wait;
use menagerie_integration::{TestResult, workspace};

const PAGE: &str = "book/src/operating/encryption.md";

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Three Menagerie members replicate writes over TLS. The test also wipes and restarts the leader, to cover a SNAP sync
/// over TLS.
#[tokio::test(flavor = "multi_thread")]
async fn menagerie_members_communicate_over_tls() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let builder = ProcessEnsembleBuilder::menagerie(3)?.set("forceSnapshotSync", "true").quorum_tls(&authority)?;
    replicate_across_a_failover(builder, MemberProcess::wipe).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mixed_members_communicate_over_tls() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let authority = CertificateAuthority::new()?;
    // Use both orders so that each implementation connects to the other on both ports. On the election port, the higher
    // id connects.
    for letters in ["oto", "tot"] {
        replicate_across_a_failover(pair.builder(letters)?.quorum_tls(&authority)?, |_| Ok(())).await?;
    }
    Ok(())
}

/// Creates a large znode through each member, kills the leader, and restarts it after calling `while_down` with it.
/// All members must have the same state before and after.
async fn replicate_across_a_failover(
    builder: ProcessEnsembleBuilder,
    while_down: fn(&MemberProcess) -> io::Result<()>,
) -> TestResult {
    let mut ensemble = builder.start()?;
    for member in ensemble.members() {
        let client = Client::connect(&member.connect_string()).await?;
        client.create(&format!("/{}", member.spec().id), vec![7; 200_000], CreateMode::Persistent).await?;
    }
    update_and_converge(&mut ensemble).await?;
    let leader = ensemble.wait_for_leader()?;
    ensemble.member_mut(leader).kill9()?;
    ensemble.wait_until_all_serve()?;
    while_down(ensemble.member(leader))?;
    ensemble.member_mut(leader).start()?;
    ensemble.wait_until_serving(leader)?;
    update_and_converge(&mut ensemble).await
}

async fn update_and_converge(ensemble: &mut ProcessEnsemble) -> TestResult {
    for member in ensemble.members() {
        let client = Client::connect(&member.connect_string()).await?;
        // Members record a digest every 128 transactions, so write past the next one.
        for _ in 0..50 {
            client.set_data(&format!("/{}", member.spec().id), "y", Version::Any).await?;
        }
    }
    ensemble.wait_until_latest_digests_match()?;
    Ok(())
}

/// Members must reject a peer that uses no TLS, or whose certificate is from an unknown CA or for another address.
/// Otherwise any host that can reach the quorum ports could join the ensemble.
#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_valid_certificate_cannot_join() -> TestResult {
    let (authority, unknown_ca) = (CertificateAuthority::new()?, CertificateAuthority::new()?);
    let elsewhere = authority.sign_for_address("elsewhere", [192, 0, 2, 1])?;
    let elsewhere = text(&authority.write("elsewhere.pem", &elsewhere.pem())?);
    let unknown = text(&unknown_ca.key_store("stranger")?);
    for (key, value, peer_message, own_message) in [
        ("sslQuorum", "false", "does not use TLS", "sslQuorum=true"),
        ("ssl.quorum.keyStore.location", unknown.as_str(), "not signed by a trusted CA", "local keyStore"),
        ("ssl.quorum.keyStore.location", elsewhere.as_str(), "matches neither its address", ""),
    ] {
        let builder = ProcessEnsembleBuilder::menagerie(3)?.quorum_tls(&authority)?;
        let mut ensemble = builder.set_for(3, key, value).prepare()?;
        ensemble.start_all()?;
        ensemble.wait_until_serving(1)?;
        ensemble.wait_until_serving(2)?;
        // Member 3 keeps retrying, so the errors appear in the logs eventually.
        let logged = |id, peer_message| ensemble.member(id).log().contains(peer_message);
        let refused = || (logged(1, peer_message) || logged(2, peer_message)) && logged(3, own_message);
        assert!(wait::until(Duration::from_mins(1), refused), "{peer_message}: {}", ensemble.log_tails());
        assert_eq!(ensemble.member(3).health(), None, "{key}={value}");
    }
    Ok(())
}

/// A joining observer is not yet in any member list, so it must be in `quorum.allowedObservers`.
#[tokio::test(flavor = "multi_thread")]
async fn allowed_observer_joins_without_being_a_member() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let builder = ProcessEnsembleBuilder::menagerie(3)?.dynamic().quorum_tls(&authority)?;
    let mut ensemble = builder.set("quorum.allowedObservers", "4:localhost").start()?;
    let joiner = ensemble.add(ServerSoftware::menagerie()?, MemberVotingRole::Observer)?;
    ensemble.member_mut(joiner).start()?;
    ensemble.wait_until_serving(joiner)?;
    Ok(())
}

/// Returns the settings of one upgrade round from the book's page, with this test's certificate paths substituted.
fn round_settings(page: &str, number: usize, authority: &CertificateAuthority) -> TestResult<Vec<(String, String)>> {
    let heading = format!("**Round {number}.**");
    let (_, rest) = page.split_once(&heading).ok_or_else(|| format!("{PAGE} has no {heading}"))?;
    let block = rest.split("```").nth(1).ok_or("the round has no block of settings")?;
    let (own, trust) = (text(&authority.key_store("member")?), text(&authority.trust_store()?));
    let lines = block.lines().filter_map(|line| line.trim().split_once('='));
    let settings = lines.map(|(key, value)| {
        let value = match value {
            "/etc/zookeeper/tls/member.pem" => own.clone(),
            "/etc/zookeeper/tls/member-ca.pem" => trust.clone(),
            other => other.to_owned(),
        };
        (key.to_owned(), value)
    });
    Ok(settings.collect())
}

/// Follows the rolling upgrade on the book's *Encryption* page while clients write and hold locks. No session may
/// expire. The ensemble starts as plaintext ZooKeeper, if that is installed, and each round switches one more member to
/// Menagerie.
#[tokio::test(flavor = "multi_thread")]
async fn plain_members_become_encrypted_as_the_book_describes() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let menagerie = ServerSoftware::menagerie()?;
    let mut rolling =
        RollingMigrationHarness::start(&ServerSoftware::zookeeper()?.unwrap_or_else(|| menagerie.clone())).await?;
    let page = workspace::read(PAGE)?;
    for number in 1..=3 {
        let settings = round_settings(&page, number, &authority)?;
        assert_ne!(settings, []);
        rolling.ensemble.member_mut(number as i64).set_software(menagerie.clone());
        rolling.restart_all_with(&settings).await?;
    }
    // No member accepts plaintext any more.
    for member in rolling.ensemble.members() {
        let config = std::fs::read_to_string(member.config_path())?;
        assert!(config.contains("sslQuorum=true") && config.contains("portUnification=false"), "{config}");
    }
    rolling.finish().await
}

/// Replaces three ZooKeeper members with Menagerie one at a time, with quorum TLS enabled throughout.
#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_tls_ensemble_migrates_to_menagerie() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let authority = CertificateAuthority::new()?;
    let ensemble = ProcessEnsembleBuilder::three(&zookeeper)?.quorum_tls(&authority)?.start()?;
    let mut rolling = RollingMigrationHarness::with_ensemble(ensemble).await?;
    rolling.migrate_to(&ServerSoftware::menagerie()?).await?;
    rolling.finish().await
}
