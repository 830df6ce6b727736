//! Tests of report exchanges: which members are asked, and where a report is sent.

use tokio::net::TcpListener;

use super::*;
use crate::wire::frame;

/// Starts member `id`, whose report on the topic `name` is the text `I am ID`.
async fn member(id: ServerId, members: &EnsembleConfig) -> QuorumTransportFixture {
    let member = start(id, members).await;
    let source = move |topic: &str| (topic == "name").then(|| tokio::spawn(async move { format!("I am {id}").into() }));
    member.quorum.reports().serve(Box::new(source));
    member
}

fn current_vote() -> VoteNotification {
    VoteNotification { version: VoteNotification::VERSION, ..vote(1, 1) }
}

/// Fetches the report of `peer` on the topic `name`. Retries, because an exchange may time out on a slow machine.
async fn fetch(from: &QuorumTransportFixture, peer: ServerId) -> bytes::Bytes {
    let retry = async {
        loop {
            if let Ok(report) = from.quorum.reports().fetch(peer, "name").await {
                return report;
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, retry).await.unwrap()
}

#[tokio::test]
async fn members_that_exchange_no_notifications_learn_of_each_other_from_a_third() {
    let members = ensemble(&network(), 3);
    let (mut first, mut second) = (member(1, &members).await, member(2, &members).await);
    let third = member(3, &members).await;
    second.quorum.notify(1, &current_vote());
    first.until_input(ZabInput::Notification { from: 2, notification: current_vote() }).await;
    third.quorum.notify(2, &current_vote());
    second.until_input(ZabInput::Notification { from: 3, notification: current_vote() }).await;
    assert_eq!([2, 3].map(|peer| first.quorum.reports().runs_menagerie(peer)), [Some(true), None]);
    assert_eq!(fetch(&first, 2).await, "I am 2");
    assert_eq!(first.quorum.reports().runs_menagerie(3), Some(true));
    assert_eq!(fetch(&first, 3).await, "I am 3");
    assert!(first.quorum.reports().fetch(3, "unknown").await.is_err());
}

#[tokio::test]
async fn member_with_unmarked_notifications_is_not_asked() {
    let network = network();
    let mut first = member(1, &ensemble(&network, 2)).await;
    let mut peer = send_to_election_port(&network, 1, &greeting(2, format!("{network}.9"))).await;
    let marked = super::super::reports::encode_notification(&current_vote());
    for (notification, is_asked) in [(marked, true), (frame::encode(&current_vote()), false)] {
        peer.write_all(&notification).await.unwrap();
        first.until_input(ZabInput::Notification { from: 2, notification: current_vote() }).await;
        assert_eq!(first.quorum.reports().runs_menagerie(2), Some(is_asked));
    }
}

#[tokio::test]
async fn report_goes_to_the_listed_address_and_not_to_the_requester() {
    let network = network();
    let _first = member(1, &ensemble(&network, 2)).await;
    let listed = TcpListener::bind(format!("{network}.2:{ELECTION_PORT}")).await.unwrap();
    let request = [&b"\xffMNGRPT1"[..], &greeting(2, format!("{network}.9")), b"\0\0\0\x0erequest n name"].concat();
    let mut stranger = send_to_election_port(&network, 1, &request).await;
    let (mut reply, _) = tokio::time::timeout(TEST_TIMEOUT, listed.accept()).await.unwrap().unwrap();
    let mut received = Vec::new();
    while !received.ends_with(b"I am 1") {
        received.push(reply.read_u8().await.unwrap());
    }
    drop(reply);
    assert!(stranger.read_u8().await.is_err(), "the requester receives nothing");
}
