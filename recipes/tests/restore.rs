//! Tests for recipes that keep running while the ensemble's data is replaced, so that zxids or versions repeat.

use std::assert_matches;
use std::time::Duration;

use crate::support::{TestResult, TestService, eventually, soon};
use futures_util::TryStreamExt;
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::CreateMode;
use menagerie_recipes::cache::Cache;
use menagerie_recipes::shared::{SharedValue, ValueChange};

const PATH: &str = "/value";

/// Starts two servers on which `PATH` has the same zxids and version, but the values 1 and 2. Returns them and a client
/// of the first.
async fn start_diverged_servers() -> TestResult<(TestService, TestService, Client)> {
    let old = TestService::server().await?;
    let client = old.client().await?;
    let czxid = client.create(PATH, "1", CreateMode::Persistent).await?.stat.czxid;
    // Timestamps have a resolution of one millisecond.
    tokio::time::sleep(Duration::from_millis(2)).await;
    let new = TestService::server().await?;
    let writer = new.client().await?;
    assert_eq!(writer.create(PATH, "2", CreateMode::Persistent).await?.stat.czxid, czxid);
    // A server refuses a client that has seen a later zxid than its own.
    for _ in 0..10 {
        writer.set_data("/", "", Version::Any).await?;
    }
    writer.close().await?;
    Ok((old, new, client))
}

/// Regression test: caches and change streams kept the old value if a rebuilt ensemble gave a znode the same zxids.
#[tokio::test]
async fn new_data_with_repeated_zxids_is_reported() -> TestResult {
    let (_old, new, client) = start_diverged_servers().await?;
    let cache = Cache::<i32>::at(PATH).on(&client).await?;
    cache.ready().await?;
    let mut changes = SharedValue::open(PATH, 0).on(&client).await?.changes();
    soon("the old value arrives", changes.try_next()).await??;
    client.set_hosts(new.hosts())?;
    let cached = || std::future::ready(Ok(cache.get(PATH).map(|node| node.value)));
    eventually("the cache has the new value", cached, |value: &Option<i32>| *value == Some(2)).await?;
    let change = soon("the new value arrives", changes.try_next()).await??;
    assert_matches!(change, Some(ValueChange::Set(set)) if set.value == 2);
    Ok(())
}

/// Regression test: versions repeat after a restore. `set_if` then overwrote a value that its caller had never read,
/// and a `watch` receiver ignored that value.
#[tokio::test]
async fn new_value_with_a_repeated_version_has_another_revision() -> TestResult {
    let (_old, new, client) = start_diverged_servers().await?;
    let shared = SharedValue::open(PATH, 0).on(&client).await?;
    let mut receiver = shared.watch().await?;
    let (revision, session) = (receiver.borrow().revision, client.bind_session());
    client.set_hosts(new.hosts())?;
    soon("the old session ends", session.states().ended()).await?;
    assert_eq!(shared.set_if(revision, &3).await?, None);
    soon("the new value arrives", receiver.changed()).await??;
    assert_eq!(receiver.borrow().value, 2);
    Ok(())
}
