//! Tests that recipe streams are fused: after they end, they keep returning `None`.

use std::pin::pin;

use crate::support::{TestResult, soon, start_with_client};
use futures_util::{Stream, StreamExt};
use menagerie_recipes::cache::Cache;
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::master_worker::TaskClient;
use menagerie_recipes::topic::{Topic, TopicStartPosition};
use menagerie_recipes::{Group, Queue, SharedValue};

async fn assert_fused(description: &str, stream: impl Stream) -> TestResult {
    let mut stream = pin!(stream);
    soon(description, async { while stream.next().await.is_some() {} }).await?;
    for _again in 0..2 {
        assert!(stream.next().await.is_none(), "polled again after: {description}");
    }
    Ok(())
}

/// Regression test: recipe streams panicked when a `select!` loop polled them after they had ended.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn finished_streams_can_be_polled_again() -> TestResult {
    let (service, client) = start_with_client().await?;
    let root = service.path("streams");
    let cache = Cache::<String>::at(&root).on(&client).await?;
    cache.ready().await?;
    let shared = SharedValue::open_as(TextCodec, format!("{root}/shared"), String::new()).on(&client).await?;
    let topic = Topic::<String>::at(format!("{root}/topic")).on(&client).subscribe(TopicStartPosition::Now).await?;
    let group = Group::at(format!("{root}/group")).on(&client).members().await?;
    let queue = Queue::<String>::at(format!("{root}/queue")).on(&client);
    let task = TaskClient::new().on(&client).root(format!("{root}/tasks")).submit_raw("none", "").await?;
    client.close().await?;
    assert_fused("the cache event stream ends", cache.events()).await?;
    assert_fused("the shared value stream ends", shared.changes()).await?;
    assert_fused("the topic subscription ends", topic).await?;
    assert_fused("the group member stream ends", group).await?;
    assert_fused("the queue delivery stream ends", queue.into_stream()).await?;
    assert_fused("the task status stream ends", task.status()).await
}

/// Regression test: an application needed `bytes` and `menagerie-core` as dependencies to name types in the API.
#[tokio::test]
async fn types_in_the_api_are_reexported() -> TestResult {
    use menagerie_recipes::{Acl, Bytes, Stat, Zxid};
    let (_service, client) = start_with_client().await?;
    let (_, stat): (Bytes, Stat) = client.get_data("/").await?;
    let (acl, _): (Vec<Acl>, Stat) = client.get_acl("/").await?;
    assert_eq!((stat.czxid, acl), (Zxid(0), Acl::open()));
    Ok(())
}
