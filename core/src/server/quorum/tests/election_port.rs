//! Tests of the election port: connection direction, resending of notifications, and malformed input.

use super::*;

/// Connects to the election port of server `to`, and sends the greeting of server `from`.
async fn greet(network: &str, to: u8, from: ServerId) -> TcpStream {
    send_to_election_port(network, to, &greeting(from, format!("{network}.{from}"))).await
}

#[tokio::test]
async fn larger_peer_connects_back_and_notifications_flow_both_ways() {
    let members = ensemble(&network(), 2);
    let mut small = start(1, &members).await;
    let mut large = start(2, &members).await;
    small.quorum.notify(2, &vote(1, 1));
    large.until_input(ZabInput::ElectionLinkUp { peer: 1 }).await;
    large.until_input(ZabInput::Notification { from: 1, notification: vote(1, 1) }).await;
    large.quorum.notify(1, &vote(2, 2));
    small.until_input(ZabInput::Notification { from: 2, notification: vote(2, 2) }).await;
    large.quorum.stop().await;
    small.until_input(ZabInput::ElectionLinkDown { peer: 2 }).await;
}

#[tokio::test]
async fn late_peer_receives_only_the_latest_notification() {
    let members = ensemble(&network(), 2);
    let mut large = start(2, &members).await;
    for round in 1..=3 {
        large.quorum.notify(1, &vote(2, round));
    }
    large.until_input(ZabInput::ElectionLinkDown { peer: 1 }).await;
    let mut small = start(1, &members).await;
    let first = small
        .until(|input| if let ZabInput::Notification { notification, .. } = input { Some(notification) } else { None });
    assert_eq!(first.await, vote(2, 3));
    // The notification is sent again after the peer restarts.
    small.quorum.stop().await;
    large.until_input(ZabInput::ElectionLinkDown { peer: 1 }).await;
    let mut small = start(1, &members).await;
    small.until_input(ZabInput::Notification { from: 2, notification: vote(2, 3) }).await;
}

#[tokio::test]
async fn second_connection_from_larger_peer_replaces_the_first() {
    let (network, mut member) = start_alone(1, 1).await;
    let mut first = greet(&network, 1, 9).await;
    member.until_input(ZabInput::ElectionLinkUp { peer: 9 }).await;
    let mut second = greet(&network, 1, 9).await;
    member.until_input(ZabInput::ElectionLinkUp { peer: 9 }).await;
    until_closed(&mut first).await;
    member.quorum.notify(9, &vote(1, 5));
    let mut received = vec![0; crate::wire::frame::encode(&vote(1, 5)).len()];
    second.read_exact(&mut received).await.unwrap();
    assert_eq!(received[..], crate::wire::frame::encode(&vote(1, 5))[..]);
}

/// Regression test: a removed server that kept running lost its own address. It closed its port and sent greetings
/// without an address, which all peers reject. It then reconnected 50 times per second and never learned the leader.
#[tokio::test]
async fn removed_server_keeps_its_address() {
    let (network, mut removed) = start_alone(2, 2).await;
    removed.quorum.set_members(&ensemble(&network, 1));
    removed.quorum.notify(1, &vote(2, 1));
    removed.until_input(ZabInput::ElectionLinkDown { peer: 1 }).await;
    let mut member = start(1, &ensemble(&network, 1)).await;
    member.until_input(ZabInput::Notification { from: 2, notification: vote(2, 1) }).await;
    let _another = greet(&network, 2, 9).await;
    removed.until_input(ZabInput::ElectionLinkUp { peer: 9 }).await;
}

/// Regression test: a member connected to a peer's listed or advertised address, whichever answered first. Votes could
/// then bypass a proxy at the listed address, or come from a former server with the same id.
#[tokio::test]
async fn listed_address_is_preferred_over_advertised_address() {
    let network = network();
    let listen = async |id: u8| tokio::net::TcpListener::bind(format!("{network}.{id}:{ELECTION_PORT}")).await.unwrap();
    let (listed, elsewhere) = (listen(1).await, listen(7).await);
    let _member = start(2, &ensemble(&network, 2)).await;
    let _peer = send_to_election_port(&network, 2, &greeting(1, format!("{network}.7"))).await;
    let (mut dialled, _) = listed.accept().await.unwrap();
    // The member sends its greeting as soon as it has chosen a connection.
    dialled.read_u8().await.unwrap();
    assert!(tokio::time::timeout(Duration::from_millis(50), elsewhere.accept()).await.is_err());
    // Once the listed address is unreachable, the advertised address is used.
    drop((listed, dialled));
    elsewhere.accept().await.unwrap();
}

#[tokio::test]
async fn malformed_input_closes_only_its_own_connection() {
    let (network, mut member) = start_alone(1, 1).await;
    let mut good = greet(&network, 1, 9).await;
    member.until_input(ZabInput::ElectionLinkUp { peer: 9 }).await;

    let from_8 = greeting(8, format!("{network}.8"));
    let after_greeting = |bytes: &[u8]| [&from_8[..], bytes].concat();
    let own = greeting(1, format!("{network}.1")).to_vec();
    let table = [
        ("an unknown version", vec![0xff; 20]),
        ("a greeting that is too long", [&from_8[..16], &[0x7f, 0, 0, 0]].concat()),
        // The first eight bytes parse as the large id of a 3.4 server, followed by an invalid frame length.
        ("an http request", b"GET / HTTP/1.1\r\n\r\n00000000".to_vec()),
        ("the member's own id", own),
        ("a frame that is too long", after_greeting(&[0x7f, 0, 0, 0])),
        ("a negative frame", after_greeting(&[0xff; 4])),
        ("an empty frame", after_greeting(&[0; 4])),
    ];
    for (_case, bytes) in table {
        until_closed(&mut send_to_election_port(&network, 1, &bytes).await).await;
    }
    // A frame that is not a notification is skipped, and the next notification is delivered.
    good.write_all(&[0, 0, 0, 3, 1, 2, 3]).await.unwrap();
    good.write_all(&crate::wire::frame::encode(&vote(9, 1))).await.unwrap();
    member.until_input(ZabInput::Notification { from: 9, notification: vote(9, 1) }).await;
}

/// Regression test: ZooKeeper advertises the wildcard `::` in full. That form was taken for the peer's address, so a
/// member connected to its own host whenever the listed address was unreachable.
#[tokio::test]
async fn expanded_ipv6_wildcard_in_a_greeting_is_not_dialled() {
    // A machine without IPv6 cannot have this problem.
    let Ok(own_host) = tokio::net::TcpListener::bind("[::1]:0").await else { return };
    let (network, _member) = start_alone(2, 2).await;
    let address = HostPort { host: "0:0:0:0:0:0:0:0".to_owned(), port: own_host.local_addr().unwrap().port() };
    let greeting = ElectionGreeting { server_id: 1, addresses: vec![address], multi_address: false };
    let _peer = send_to_election_port(&network, 2, &greeting.to_bytes()).await;
    assert!(tokio::time::timeout(Duration::from_millis(300), own_host.accept()).await.is_err());
}

/// Regression test: with slow DNS, a peer repeated its greeting before it had accepted the connection that it had asked
/// for. Each greeting closed that connection, so the two members never kept one.
#[tokio::test]
async fn late_greetings_stop_closing_the_connection_that_they_asked_for() {
    let network = network();
    let listener = tokio::net::TcpListener::bind(format!("{network}.1:{ELECTION_PORT}")).await.unwrap();
    let mut member = start(2, &ensemble(&network, 2)).await;
    let _first = greet(&network, 2, 1).await;
    let greet_late = async |member: &mut QuorumTransportFixture| {
        let (dialled, _) = listener.accept().await.unwrap();
        member.until_input(ZabInput::ElectionLinkUp { peer: 1 }).await;
        until_closed(&mut greet(&network, 2, 1).await).await;
        dialled
    };
    // The first connection may lead to a server that is gone, so it is replaced at once.
    until_closed(&mut greet_late(&mut member).await).await;
    // On a slow machine, a few more are replaced.
    'connections: for attempt in 1..=10 {
        let mut dialled = greet_late(&mut member).await;
        // A connection that is being closed can still carry one notification.
        for round in [2 * attempt, 2 * attempt + 1] {
            member.quorum.notify(1, &vote(2, round));
            let (expected, mut received) = (crate::wire::frame::encode(&vote(2, round)), Vec::new());
            while !received.ends_with(&expected) {
                let Ok(byte) = dialled.read_u8().await else { continue 'connections };
                received.push(byte);
            }
        }
        return;
    }
    panic!("each greeting replaced the connection");
}

/// Regression test: a voter that could not connect back to an observer kept the observer's connection. Each then waited
/// for the other's notification, so the observer never found the leader.
#[tokio::test]
async fn vote_of_an_observer_reaches_a_voter_that_cannot_connect_back() {
    let network = network();
    exchange_votes_without_dial_back(&network, &ensemble(&network, 2)).await;
}

/// Regression test: if connecting back to a non-member failed at once, the voter forgot that it had tried. It closed
/// each later connection too, so that server never found the leader.
#[tokio::test]
async fn vote_of_a_non_member_reaches_a_voter_that_cannot_connect_back() {
    let network = network();
    let members = format!("server.2={network}.2:{QUORUM_PORT}:{ELECTION_PORT}");
    exchange_votes_without_dial_back(&network, &members.parse().unwrap()).await;
}

/// Starts the voter 2 with `members` and the observer 1, and waits until each has received the other's vote.
async fn exchange_votes_without_dial_back(network: &str, members: &EnsembleConfig) {
    let mut voter = start(2, members).await;
    // Server 1 advertises a wildcard, and nothing listens at any address that server 2 has for it.
    let unused = [(); 2].map(|()| std::net::TcpListener::bind("0.0.0.0:0").unwrap());
    let ports = unused.map(|listener| listener.local_addr().unwrap().port().to_string()).join(":");
    let own = format!("server.1=0.0.0.0:{ports}:observer\nserver.2={network}.2:{QUORUM_PORT}:{ELECTION_PORT}");
    let mut observer = start(1, &own.parse().unwrap()).await;
    observer.quorum.notify(2, &vote(1, 1));
    voter.until_input(ZabInput::Notification { from: 1, notification: vote(1, 1) }).await;
    voter.quorum.notify(1, &vote(2, 1));
    observer.until_input(ZabInput::Notification { from: 2, notification: vote(2, 1) }).await;
}

/// Regression test: the servers in `quorum.allowedObservers` counted towards the limit of 32 non-members.
#[tokio::test]
async fn any_number_of_allowed_observers_can_connect() {
    let (network, mut connections) = (network(), Vec::new());
    let mut settings = settings(1, &ensemble(&network, 1));
    settings.allowed_observers = (10..50).map(|id| (id, format!("{network}.{id}"))).collect();
    let mut voter = QuorumTransportFixture::start(settings).await;
    // The last server is not an allowed observer.
    for peer in 10..=50 {
        connections.push(greet(&network, 1, peer).await);
        voter.until_input(ZabInput::ElectionLinkUp { peer }).await;
    }
}
