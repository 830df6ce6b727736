//! Tests of the retries for binding the election and quorum ports.

use tokio::net::TcpListener;
use tokio::time::Instant;

use super::*;

/// Regression test: binding gave up after 150 ms, whereas ZooKeeper tries three times, one second apart. In a
/// container, a member's name often resolves only shortly after startup.
///
/// The error must also mention `myid` first. A duplicate id is the usual cause, and `quorumListenOnAllIPs` would let
/// both servers run.
#[tokio::test]
async fn startup_fails_after_bind_retries_and_mentions_myid_first() {
    let network = network();
    let _taken = TcpListener::bind(format!("{network}.1:{ELECTION_PORT}")).await.unwrap();
    let settings = QuorumTransportSettings { bind_attempts: 3, ..settings(1, &ensemble(&network, 1)) };
    let begun = Instant::now();
    let refused = start_transport(settings, Arc::new(|_| {}), Arc::default()).await.unwrap_err();
    assert!(begun.elapsed() >= Duration::from_secs(2), "{:?}", begun.elapsed());
    let message = refused.to_string();
    let (number, key) =
        (message.find("myid in dataDir says that this is server 1"), message.find("quorumListenOnAllIPs"));
    assert!(number.is_some() && number < key, "{message}");
}

/// Regression test: after `reconfig` changed its addresses, a member gave up binding after three attempts and kept
/// running unreachable.
#[tokio::test]
async fn reconfigured_member_retries_binding_until_it_succeeds() {
    let network = network();
    let address = format!("{network}.2:{ELECTION_PORT}");
    let taken = TcpListener::bind(&address).await.unwrap();
    let attempts = 1;
    let before = QuorumTransportSettings { bind_attempts: attempts, ..settings(1, &ensemble(&network, 1)) };
    let member = QuorumTransportFixture::start(before).await;
    let moved = format!("server.1={network}.2:{QUORUM_PORT}:{ELECTION_PORT}");
    member.quorum.set_members(&moved.parse().unwrap());
    // The quorum port is bound even though the election port is still in use.
    until_listening(&format!("{network}.2:{QUORUM_PORT}")).await;
    tokio::time::sleep(Duration::from_secs(u64::from(attempts) + 1)).await;
    drop(taken);
    until_listening(&address).await;
}

/// Regression test: a member has its old and its new addresses during a `reconfig`. If they were two spellings of one
/// address, the member failed to bind the second, and closed its ports when the `reconfig` committed.
#[tokio::test]
async fn two_spellings_of_an_address_share_a_listener() {
    let (network, ports) = (network(), format!("{QUORUM_PORT}:{ELECTION_PORT}"));
    let both: EnsembleConfig = format!("server.1={network}.1:{ports}|[::ffff:{network}.1]:{ports}").parse().unwrap();
    let settings = QuorumTransportSettings { bind_attempts: 1, ..settings(1, &both) };
    start_transport(settings, Arc::new(|_| {}), Arc::default()).await.unwrap().stop().await;
}

/// Regression test: a member with two addresses could not start while one of its network interfaces was down.
#[tokio::test]
async fn member_starts_with_one_of_its_addresses() {
    let (network, ports) = (network(), format!("{QUORUM_PORT}:{ELECTION_PORT}"));
    let start = |addresses: String| {
        // RFC 5737 reserves the last address for documentation.
        let all: EnsembleConfig = format!("server.1={addresses}|203.0.113.1:{ports}").parse().unwrap();
        let settings = QuorumTransportSettings { bind_attempts: 1, ..settings(1, &all) };
        start_transport(settings, Arc::new(|_| {}), Arc::default())
    };
    let first = start(format!("{network}.1:{ports}")).await.unwrap();
    let second = start(format!("{network}.1:{ports}|{network}.2:{ports}")).await;
    assert!(second.is_err(), "a port that is in use must fail the start");
    first.stop().await;
}
