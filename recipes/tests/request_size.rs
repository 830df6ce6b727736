//! Tests for requests that are within the client's size limit, but above the server's `jute.maxbuffer`.

use crate::support::{ProxyFault, TestResult, TestService, soon, start_with_proxy};
use futures_util::StreamExt;
use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::queue::QueueLayout;
use menagerie_recipes::{Error, Group, Lock, Queue, TxnRunner};

const SERVER_LIMIT: usize = 10_000;

async fn start() -> TestResult<(Server, Client)> {
    let builder = Server::builder().max_request_bytes(SERVER_LIMIT);
    let server = builder.max_session_timeout(crate::support::LONG_SESSION_TIMEOUT).start().await?;
    let client = TestService::external(server.connect_string()).client().await?;
    Ok((server, client))
}

fn large() -> String {
    "x".repeat(SERVER_LIMIT)
}

fn is_rejected(error: &Error) -> bool {
    matches!(error, Error::Client(error) if error.code() == Some(ErrorCode::BadArguments))
}

#[tokio::test]
async fn commit_above_the_server_limit_fails() -> TestResult {
    let (_server, client) = start().await?;
    let runner = TxnRunner::new().on(&client);
    let commit = Box::pin(runner.run(|t| async move { t.write("/a", large()) }));
    let outcome = soon("the commit returns", commit).await?;
    assert!(outcome.as_ref().is_err_and(is_rejected), "{outcome:?}");
    assert!(client.exists("/a").await?.is_none());
    runner.run(|t| async move { t.write("/a", "small") }).await?;
    Ok(())
}

#[tokio::test]
async fn put_above_the_server_limit_fails() -> TestResult {
    let (_server, client) = start().await?;
    let queue = Queue::<String>::at("/queue").on(&client);
    let outcome = soon("`put` returns", queue.put(&large()).into_future()).await?;
    assert!(outcome.as_ref().is_err_and(is_rejected), "{outcome:?}");
    assert!(queue.is_empty().await?);
    Ok(())
}

#[tokio::test]
async fn claim_above_the_server_limit_is_skipped_and_not_repeated() -> TestResult {
    let (_server, client) = start().await?;
    client.create("/queue", "", CreateMode::Persistent).await?;
    client.create("/queue/qn-", vec![b'x'; SERVER_LIMIT - 80], CreateMode::PersistentSequential).await?;
    let queue = Queue::<String>::at("/queue").on(&client).layout(QueueLayout::ZooKeeper);
    queue.put(&"next".to_owned()).await?;
    let mut deliveries = Box::pin(queue.clone().into_stream());
    let next = soon("the next item is delivered", deliveries.next()).await?.ok_or("the stream ended")??;
    assert_eq!(next.payload(), "next");
    next.ack().await?;
    assert_eq!(queue.len().await?, 1);
    Ok(())
}

#[tokio::test]
async fn payload_above_the_server_limit_fails() -> TestResult {
    let (_server, client) = start().await?;
    let acquire = Lock::acquire("/lock").on(&client).payload(large()).into_future();
    assert!(soon("`acquire` returns", acquire).await?.is_err_and(|error| error.to_string().contains("jute.maxbuffer")));
    let member = Group::join("/group", "a").on(&client).payload("old").await?;
    assert!(matches!(soon("`set` returns", member.set(large())).await?, Err(Error::Indeterminate { .. })));
    soon("the next `set` returns", member.set("new")).await??;
    Ok(())
}

#[tokio::test]
async fn large_put_with_a_lost_reply_is_applied_once() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let queue = Queue::<String>::at(service.path("queue")).on(&client);
    queue.put(&large()).await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::Multi));
    soon("`put` returns", queue.put(&large()).into_future()).await??;
    assert_eq!(queue.len().await?, 2);
    Ok(())
}
