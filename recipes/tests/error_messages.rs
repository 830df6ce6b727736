//! Tests that the error messages of recipes name the znode that they concern.

use std::time::Duration;

use crate::support::{TestResult, TestService, soon};
use menagerie_core::client::Version;
use menagerie_core::wire::CreateMode;
use menagerie_recipes::semaphore::SemaphoreLimit;
use menagerie_recipes::{Counter, Error, Lock, Queue, RateLimit, Semaphore, SharedValue};

fn message<T>(outcome: Result<T, impl std::fmt::Display>) -> String {
    outcome.err().map_or_else(|| "no error".to_owned(), |error| error.to_string())
}

/// Regression test: the message for a lost lock had no path, and a failed transaction identified the operation only by
/// its index.
#[tokio::test]
async fn error_messages_include_the_znode_path() -> TestResult {
    let service = TestService::start().await?;
    let client = &service.client().await?;
    let (root, text) = (service.path("app"), service.path("text"));
    let lock = Lock::at(format!("{root}/lock")).on(client);
    let guard = lock.acquire().await?;
    let own = guard.path().to_owned();
    let (taken, late) = (lock.acquire().timeout(Duration::from_millis(1)), Duration::from_millis(1));
    assert_eq!(message(taken.await), format!("timed out after {late:?} waiting for {root}/lock"));

    client.create(&text, "text", CreateMode::Persistent).await?;
    let write = guard.fenced().set_data(&text, "", Version::Any).create(&text, "", CreateMode::Persistent);
    let refused = "in operation 1 of a multi, counted from 0: none was applied";
    assert_eq!(message(write.commit().await), format!("Create {text}: NODEEXISTS, {refused}"));
    let write = client.multi().check(&text, Version::Any).create_with_stat(&text, "", CreateMode::Persistent);
    assert_eq!(message(write.commit().await), format!("Create2 {text}: NODEEXISTS, {refused}"));

    assert_eq!(message(Lock::acquire("lock").on(client).await), "invalid path \"lock\": a path must start with /");
    client.delete(&own, Version::Any).await?;
    soon("the holder sees the loss", guard.lost()).await?;
    let gone = format!("lost {own}: the znode was deleted");
    assert_eq!(message(guard.fenced().set_data(&text, "", Version::Any).commit().await), gone);
    assert_eq!(message(guard.revocation().await), gone);
    let work = guard.run(std::future::pending::<Result<(), Error>>()).await;
    assert_eq!(message(work), format!("lost {own} while working: the znode was deleted"));
    assert_eq!(message(guard.release().await), gone);

    let queue = Queue::<u32>::at(format!("{root}/queue")).on(client).bounded(0, true);
    let pool = Semaphore::at(format!("{root}/pool"), SemaphoreLimit::Fixed(2)).on(client);
    let limit = RateLimit::at(format!("{root}/limit"), 0, Duration::from_secs(1)).on(client);
    let shared = SharedValue::open(&text, 1).on(client).await?;
    for (error_message, path) in [
        (message(queue.put(&1).await), format!("{root}/queue")),
        (message(pool.acquire_many(3).await), format!("{root}/pool")),
        (message(pool.resize(3).await), format!("{root}/pool")),
        (message(limit.acquire().await), format!("{root}/limit")),
        (message(shared.get().await), text.clone()),
        (message(Counter::at(&text).on(client).get().await), text.clone()),
        (message(client.multi().delete(&own, Version::Any).commit().await), own),
    ] {
        assert!(error_message.contains(&path), "{error_message:?} does not mention {path}");
    }
    Ok(())
}
