//! Tests of authentication between members on both ports, including each step of a rolling upgrade.

use super::*;
use crate::security::sasl::DigestMd5Credentials;
use crate::server::config::QuorumAuthMechanism;
use crate::server::quorum::security::PeerStream;
use crate::server::quorum::{REMOVAL_DELAY, election_connection};
use crate::wire::quorum::QUORUM_AUTH_MAGIC;

/// A member's step in the rolling upgrade to SASL: disabled, enabled, used on outgoing connections, or required.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum SaslRolloutStep {
    None,
    Enabled,
    Outgoing,
    Required,
}

fn settings_with_auth(
    server_id: ServerId,
    ensemble: &EnsembleConfig,
    step: SaslRolloutStep,
    password: &'static str,
) -> QuorumTransportSettings {
    let auth = (step > SaslRolloutStep::None).then(|| {
        Arc::new(QuorumAuthConfig {
            mechanism: QuorumAuthMechanism::Passwords {
                users: [("member", "secret")].into_iter().collect(),
                login: DigestMd5Credentials::new("member", password),
            },
            authenticate_outgoing: step >= SaslRolloutStep::Outgoing,
            is_required: step >= SaslRolloutStep::Required,
        })
    });
    QuorumTransportSettings { auth, ..settings(server_id, ensemble) }
}

/// Starts a member that has the right password.
async fn start_at_step(id: ServerId, members: &EnsembleConfig, step: SaslRolloutStep) -> QuorumTransportFixture {
    QuorumTransportFixture::start(settings_with_auth(id, members, step, "secret")).await
}

/// Checks that two members at the given steps can communicate over both ports.
async fn assert_can_communicate(small: SaslRolloutStep, large: SaslRolloutStep) {
    let members = ensemble(&network(), 2);
    let mut small = start_at_step(1, &members, small).await;
    let mut large = start_at_step(2, &members, large).await;
    small.quorum.notify(2, &vote(1, 1));
    large.until_input(ZabInput::Notification { from: 1, notification: vote(1, 1) }).await;
    large.quorum.notify(1, &vote(2, 2));
    small.until_input(ZabInput::Notification { from: 2, notification: vote(2, 2) }).await;
    let up = loop {
        small.quorum.links.connect(2);
        let received = small.until(|input| match input {
            ZabInput::Connected { link, .. } => Some(Some(link)),
            // If the machine stalls for a second, the login is mistaken for silence and the attempt fails. Retry.
            ZabInput::ConnectFailed { .. } => Some(None),
            _ => None,
        });
        if let Some(link) = received.await {
            break link;
        }
    };
    let packet = ZabPacket::Commit { zxid: Zxid::new(1, 1) };
    small.send(up, &packet);
    let received =
        large.until(|input| if let ZabInput::Packet { packet, .. } = input { Some(packet) } else { None }).await;
    assert_eq!(received, packet);
}

#[tokio::test]
async fn members_communicate_at_each_step_of_a_rolling_upgrade() {
    for (small, large) in [
        (SaslRolloutStep::None, SaslRolloutStep::Enabled),
        (SaslRolloutStep::Enabled, SaslRolloutStep::None),
        (SaslRolloutStep::Enabled, SaslRolloutStep::Outgoing),
        (SaslRolloutStep::Outgoing, SaslRolloutStep::Enabled),
        (SaslRolloutStep::Outgoing, SaslRolloutStep::Required),
        (SaslRolloutStep::Required, SaslRolloutStep::Outgoing),
        (SaslRolloutStep::Required, SaslRolloutStep::Required),
    ] {
        assert_can_communicate(small, large).await;
    }
}

#[tokio::test]
async fn peer_without_login_or_with_wrong_password_is_rejected() {
    let members = ensemble(&network(), 3);
    let strict = start_at_step(1, &members, SaslRolloutStep::Required).await;
    let mut unauthenticated = start_at_step(2, &members, SaslRolloutStep::None).await;
    let mut wrong =
        QuorumTransportFixture::start(settings_with_auth(3, &members, SaslRolloutStep::Outgoing, "guessed")).await;
    // The two ports fail in no particular order, so they are tried one after the other.
    for other in [&mut unauthenticated, &mut wrong] {
        other.quorum.notify(1, &vote(2, 1));
        other.until_input(ZabInput::ElectionLinkDown { peer: 1 }).await;
        other.quorum.links.connect(1);
    }
    // A peer with the wrong password never gets a link. A peer that skips the login has its link closed.
    wrong.until_input(ZabInput::ConnectFailed { leader: 1 }).await;
    let link = unauthenticated.until_connected(1).await;
    unauthenticated.send(link, &ZabPacket::Commit { zxid: Zxid::new(1, 1) });
    unauthenticated.until_input(ZabInput::LinkClosed { link }).await;
    strict.quorum.stop().await;
}

#[tokio::test]
async fn login_is_rejected_immediately_if_sasl_is_disabled() {
    let members = ensemble(&network(), 2);
    let plain = start_at_step(1, &members, SaslRolloutStep::None).await;
    let mut eager = start_at_step(2, &members, SaslRolloutStep::Outgoing).await;
    eager.quorum.links.connect(1);
    eager.until_input(ZabInput::ConnectFailed { leader: 1 }).await;
    eager.quorum.notify(1, &vote(2, 1));
    eager.until_input(ZabInput::ElectionLinkDown { peer: 1 }).await;
    plain.quorum.stop().await;
}

/// Regression test: every unanswered login was blamed on `quorum.auth.enableSasl`, also if the other member required
/// TLS, or was down behind a proxy that accepts connections.
#[tokio::test]
async fn unanswered_login_names_each_likely_cause() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stream = PeerStream::Left(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
    let (mut accepted, _) = listener.accept().await.unwrap();
    accepted.shutdown().await.unwrap();
    let auth = settings_with_auth(1, &ensemble("127.0.0", 1), SaslRolloutStep::Outgoing, "secret").auth.unwrap();
    let error = auth.log_in(&mut stream, "127.0.0.1").await.unwrap_err().to_string();
    assert!(["is running", "sslQuorum", "enableSasl"].iter().all(|cause| error.contains(cause)), "{error}");
}

/// Matches ZooKeeper 3.8.0: the login follows the greeting on the election port, and comes first on the quorum port.
#[tokio::test]
async fn login_wire_format_matches_zookeeper() {
    let network = network();
    let _member = start_at_step(1, &ensemble(&network, 1), SaslRolloutStep::Required).await;
    let greeting = greeting(9, format!("{network}.9"));
    for (port, before) in [(ELECTION_PORT, greeting), (QUORUM_PORT, bytes::Bytes::new())] {
        let mut stream = TcpStream::connect(format!("{network}.1:{port}")).await.unwrap();
        stream.write_all(&before).await.unwrap();
        stream.write_all(&[&QUORUM_AUTH_MAGIC[..], &[0; 8]].concat()).await.unwrap();
        let mut head = [0; 16];
        stream.read_exact(&mut head).await.unwrap();
        let mut challenge = vec![0; u32::from_be_bytes([head[12], head[13], head[14], head[15]]) as usize];
        stream.read_exact(&mut challenge).await.unwrap();
        assert_eq!(head[..12], [&QUORUM_AUTH_MAGIC[..], &[0; 4]].concat());
        let challenge = String::from_utf8(challenge).unwrap();
        assert!(challenge.starts_with("realm=\"zk-quorum-sasl-md5\",nonce=\""), "{challenge}");
        assert!(challenge.ends_with("\",charset=utf-8,algorithm=md5-sess"), "{challenge}");
    }
}

/// Regression test: an optional login that started over a second late was blamed on `quorum.auth.enableSasl` alone,
/// although that setting was on.
#[test]
fn unexpected_login_may_be_a_late_one() {
    let error = crate::server::quorum::login::reject_unexpected_login(&QUORUM_AUTH_MAGIC).unwrap_err().to_string();
    assert!(error.contains("enableSasl") && error.contains("late"), "{error}");
}

/// Regression test: a connection whose login ended after the peer had been removed stayed open.
#[tokio::test]
async fn server_that_is_removed_during_its_login_is_disconnected() {
    let network = network();
    let members = ensemble(&network, 2);
    let listener = tokio::net::TcpListener::bind(format!("{network}.1:{ELECTION_PORT}")).await.unwrap();
    let member = start_at_step(2, &members, SaslRolloutStep::Required).await;
    member.quorum.notify(1, &vote(2, 1));
    let mut stream = PeerStream::Left(listener.accept().await.unwrap().0);
    let (.., mut input) = election_connection::greeting(&mut stream).await.unwrap();
    member.quorum.set_members(&format!("server.2={network}.2:{QUORUM_PORT}:{ELECTION_PORT}").parse().unwrap());
    tokio::time::sleep(REMOVAL_DELAY + REMOVAL_DELAY / 4).await;
    let auth = settings_with_auth(1, &members, SaslRolloutStep::Required, "secret").auth.unwrap();
    // On a very slow machine, the member may have given up the login.
    let _login = auth.authenticate_incoming(&member.quorum.shared, &mut stream, &mut input, TEST_TIMEOUT).await;
    let closed = async { while stream.read_buf(&mut input).await.is_ok_and(|read| read > 0) {} };
    tokio::time::timeout(TEST_TIMEOUT, closed).await.unwrap();
}
