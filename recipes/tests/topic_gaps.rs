//! Tests that a `Topic` subscriber learns of every message that it did not receive.

use std::io;
use std::sync::Arc;
use std::task::Poll;

use crate::support::{
    InitialSnapshotZnode, ProxyFault, TestResult, TestService, spawn, start_with_client, start_with_proxy,
    wait_for_partition, wait_for_requests,
};
use crate::topic::{next, publish_all};
use futures_util::{StreamExt, poll};
use menagerie_core::wire::OpCode;
use menagerie_recipes::topic::{Topic, TopicRetentionPolicy, TopicStartPosition};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

/// Regression test: a subscriber that had not received a message yet reported `missed == 0` after any loss.
#[tokio::test]
async fn gap_before_the_first_message_is_reported() -> TestResult {
    let (service, client) = start_with_client().await?;
    let topic = Topic::<i32>::at(service.path("topic")).on(&client).retention(TopicRetentionPolicy::Last(2));
    let mut subscriptions = Vec::new();
    // The topic is new in the first round. In the second, it is empty after it has had messages.
    for round in [0..10, 10..20] {
        subscriptions.push(topic.subscribe(TopicStartPosition::Now).await?);
        subscriptions.push(topic.subscribe(TopicStartPosition::Beginning).await?);
        publish_all(&topic, round.clone()).await?;
        for mut subscription in subscriptions.drain(..) {
            let message = next(&mut subscription).await?;
            assert_eq!((message.payload, message.missed), (round.end - 2, 8));
        }
        topic.clone().retention(TopicRetentionPolicy::Last(0)).publish(&-1).await?;
    }
    Ok(())
}

/// Regression test: messages that were listed by `subscribe` and deleted before they were read were not counted.
#[tokio::test]
async fn gap_at_the_beginning_is_reported() -> TestResult {
    let (service, client) = start_with_client().await?;
    let topic = Topic::<i32>::at(service.path("topic")).on(&client).retention(TopicRetentionPolicy::Last(2));
    publish_all(&topic, 0..5).await?;
    let mut subscription = topic.subscribe(TopicStartPosition::Beginning).await?;
    publish_all(&topic, 5..7).await?;
    let message = next(&mut subscription).await?;
    assert_eq!((message.payload, message.missed), (5, 2));
    Ok(())
}

/// Regression test: messages that were deleted together with their directory were not reported.
#[tokio::test]
async fn gap_across_a_recreated_directory_is_reported() -> TestResult {
    let (service, client) = start_with_client().await?;
    let topic = Topic::<i32>::at(service.path("topic")).on(&client);
    let mut live = topic.subscribe(TopicStartPosition::Now).await?;
    topic.publish(&0).await?;
    let token = next(&mut live).await?.token;
    topic.clone().retention(TopicRetentionPolicy::Last(0)).publish(&1).await?;
    client.delete(&service.path("topic/messages"), -1).await?;
    publish_all(&topic, 2..4).await?;
    for mut subscription in [live, topic.subscribe(TopicStartPosition::Token(token)).await?] {
        let (first, second) = (next(&mut subscription).await?, next(&mut subscription).await?);
        assert_eq!([(first.payload, first.missed), (second.payload, second.missed)], [(2, 1), (3, 0)]);
        assert!(!first.is_missed_exact && second.is_missed_exact);
    }
    Ok(())
}

/// Regression test: a subscription ended with `NOAUTH` if its directory was deleted and it could not create it again.
#[tokio::test]
async fn subscriber_without_create_permission_survives_a_deleted_directory() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (path, publisher) = (service.path("topic"), service.client().await?);
    let topic = Topic::<i32>::at(&path);
    let mut live = topic.clone().on(&client).subscribe(TopicStartPosition::Now).await?;
    service.set_permissions(&path, "drwa").await?;
    let listings = proxy.request_count(OpCode::GetChildren2);
    publisher.delete(&service.path("topic/messages"), -1).await?;
    let publish = async {
        wait_for_requests(&proxy, OpCode::GetChildren2, listings + 1).await?;
        service.set_permissions(&path, "cdrwa").await?;
        publish_all(&topic.clone().on(&publisher), 7..8).await
    };
    let (message, ()) = tokio::try_join!(next(&mut live), publish)?;
    assert_eq!((message.payload, message.is_missed_exact), (7, false));
    Ok(())
}

/// Regression test: a waiting subscriber recreated a deleted topic and all of its ancestors.
#[tokio::test]
async fn subscriber_does_not_recreate_a_deleted_topic() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (tenant, publisher) = (service.path("tenant"), service.client().await?);
    let topic = Topic::<i32>::at(format!("{tenant}/topic"));
    let mut live = topic.clone().on(&client).subscribe(TopicStartPosition::Now).await?;
    let listings = proxy.request_count(OpCode::GetChildren2);
    publisher.delete_recursive(&tenant).await?;
    let publish = async {
        wait_for_requests(&proxy, OpCode::GetChildren2, listings + 1).await?;
        // These reads share the subscriber's connection, so each lets the subscriber complete another request.
        for _ in 0..10 {
            assert!(client.exists(&tenant).await?.is_none(), "the subscriber recreated {tenant}");
        }
        publish_all(&topic.clone().on(&publisher), 7..8).await
    };
    let (message, ()) = tokio::try_join!(next(&mut live), publish)?;
    assert_eq!((message.payload, message.is_missed_exact), (7, false));
    Ok(())
}

/// Regression test: no gap was reported once the server's sequence counter had overflowed.
#[tokio::test]
async fn gap_after_sequence_overflow_is_reported() -> TestResult {
    let preloaded = InitialSnapshotZnode::start(InitialSnapshotZnode::news_topic(i32::MAX - 1)).await?;
    let topic =
        Topic::<i32>::at("/news").on(&preloaded.service.client().await?).retention(TopicRetentionPolicy::Last(2));
    let mut live = topic.subscribe(TopicStartPosition::Now).await?;
    for (round, missed) in [(0..2, 0), (2..5, 1), (5..7, 0)] {
        publish_all(&topic, round.clone()).await?;
        let (first, second) = (next(&mut live).await?, next(&mut live).await?);
        assert_eq!((first.payload, first.missed, second.missed), (round.end - 2, missed, 0));
        let resumed = next(&mut topic.subscribe(TopicStartPosition::Token(first.token)).await?).await?;
        assert_eq!((resumed.payload, resumed.missed), (second.payload, 0));
    }
    Ok(())
}

/// Regression test: after a restore from a backup, a subscriber whose token was ahead of the restored sequence counter
/// skipped the new messages and reported no gap.
#[tokio::test]
async fn gap_after_a_restore_is_reported() -> TestResult {
    let (service, client) = start_with_client().await?;
    let topic = Topic::<i32>::at(service.path("topic")).on(&client).retention(TopicRetentionPolicy::Last(4));
    publish_all(&topic, 0..10).await?;
    let epoch = client.get_data(&service.path("topic/messages")).await?.1.czxid.0;
    // Publish without trimming from here on, so that message 6 stays the oldest one.
    let topic = topic.retention(TopicRetentionPolicy::Forever);
    // The first token names the newest message. The second names one that does not exist yet, as after a restore.
    for (sequence, published, expected) in [(9, 10..11, (10, 0, true)), (11, 11..13, (6, 1, false))] {
        let start = TopicStartPosition::Token(format!("{epoch:x}:{sequence}").parse()?);
        let mut subscription = topic.subscribe(start).await?;
        publish_all(&topic, published).await?;
        let message = next(&mut subscription).await?;
        assert_eq!((message.payload, message.missed, message.is_missed_exact), expected);
    }
    Ok(())
}

/// Relays one connection to `upstream`, and holds its requests back while `gate` is locked.
async fn relay(listener: TcpListener, upstream: String, gate: Arc<Mutex<()>>) -> io::Result<()> {
    let (mut requests, mut to_client) = listener.accept().await?.0.into_split();
    let (mut replies, mut to_server) = TcpStream::connect(upstream).await?.into_split();
    spawn(async move { tokio::io::copy(&mut replies, &mut to_client).await });
    let mut buffer = vec![0; 1 << 16];
    while let length @ 1.. = requests.read(&mut buffer).await? {
        let _open = gate.lock().await;
        to_server.write_all(&buffer[..length]).await?;
    }
    Ok(())
}

/// Regression test: a subscriber requested the 32 oldest messages per round trip. If retention deleted more than that
/// in the same time, all reads missed, and the subscriber received neither messages nor a report of the gap.
#[tokio::test]
async fn subscriber_at_the_retention_limit_still_receives_messages() -> TestResult {
    let service = TestService::server().await?;
    let topic = Topic::<i32>::at(service.path("topic")).retention(TopicRetentionPolicy::Last(100));
    let publisher = topic.clone().on(&service.client().await?);
    publish_all(&publisher, 0..100).await?;
    let (listener, gate) = (TcpListener::bind("127.0.0.1:0").await?, Arc::new(Mutex::new(())));
    let distant = TestService::external(listener.local_addr()?.to_string());
    spawn(relay(listener, service.hosts().to_owned(), Arc::clone(&gate)));
    let client = distant.client().await?;
    let mut subscription = topic.on(&client).subscribe(TopicStartPosition::Beginning).await?;
    let mut received = [0; 14];
    for count in &mut received {
        let in_transit = gate.lock().await;
        while let Poll::Ready(message) = poll!(tokio::task::unconstrained(subscription.next())) {
            message.ok_or("the subscription ended")??;
            *count += 1;
        }
        publish_all(&publisher, 0..40).await?;
        drop(in_transit);
        client.sync("/").await?;
    }
    assert!(received[4..].iter().sum::<usize>() >= 360, "of 40 messages per round trip: {received:?}");
    Ok(())
}

/// Regression test: after a lost connection, the pipelined reads were sent again one at a time, each after a pause.
#[tokio::test]
async fn pipelined_reads_are_resent_together_after_a_lost_connection() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let topic = Topic::<i32>::at(service.path("topic")).on(&client);
    publish_all(&topic, 0..20).await?;
    let mut messages = topic.subscribe(TopicStartPosition::Beginning).await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::GetData));
    assert!(poll!(messages.next()).is_pending());
    wait_for_partition(&proxy, &client).await?;
    let before = proxy.request_count(OpCode::GetData);
    proxy.heal();
    assert_eq!(next(&mut messages).await?.payload, 0);
    // The subscription is not polled, so it sends nothing more.
    client.sync("/").await?;
    assert!(proxy.request_count(OpCode::GetData) - before >= 19);
    Ok(())
}
