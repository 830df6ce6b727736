//! Tests that persistent znodes whose handle or future was dropped are deleted before the client closes or the runtime
//! ends.

use std::time::Duration;

use crate::support::{
    LimitedPollOutcome, ProxyFault, TestResult, TestService, WAIT_TIMEOUT, client_builder, create_znode, eventually,
    poll_at_most, soon, start_with_proxy, start_with_runtime,
};
use menagerie_core::client::Client;
use menagerie_core::wire::OpCode;
use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry, ServiceType};
use menagerie_recipes::persistent_node::PersistentNodeKind;
use menagerie_recipes::{DoubleBarrier, Lock, PersistentNode};
use tokio::runtime::{Builder, Runtime};

/// The recipes that delete a persistent znode when their handle is dropped.
const RECIPES: [&str; 5] = ["durable-lock", "persistent-node", "ttl-node", "permanent-instance", "double-barrier"];

/// Starts `recipe`, which creates children of `directory`, and drops its handle.
async fn start_and_drop(recipe: &str, client: &Client, directory: &str) -> TestResult {
    let node = |kind| PersistentNode::start(format!("{directory}/node"), kind, "").on(client);
    match recipe {
        "durable-lock" => drop(Lock::acquire(directory).on(client).durable("host-7").await?),
        "persistent-node" => drop(node(PersistentNodeKind::Persistent).await?),
        "ttl-node" => drop(node(PersistentNodeKind::Ttl(Duration::from_hours(1))).await?),
        "permanent-instance" => {
            let (base, name) = directory.rsplit_once('/').ok_or("no parent")?;
            let instance = ServiceInstance::<()>::new(name).service_type(ServiceType::Permanent);
            drop(ServiceRegistry::at(base).on(client).register(instance).await?);
        }
        _ => drop(DoubleBarrier::enter(directory, 1).on(client).await?),
    }
    Ok(())
}

/// Regression test: `close()` overtook the delete of a dropped durable lock, which was then held forever, and every
/// cleanup that needs more than one request.
#[tokio::test]
async fn close_finishes_the_cleanup_of_dropped_handles() -> TestResult {
    let service = TestService::start().await?;
    let mut left = Vec::new();
    for recipe in RECIPES {
        let (client, directory) = (service.client().await?, service.path(&format!("all/{recipe}")));
        start_and_drop(recipe, &client, &directory).await?;
        client.close().await?;
        left.extend(service.children(&directory).await?.into_iter().map(|name| (recipe, name)));
    }
    assert_eq!(left, []);
    Ok(())
}

/// Regression test: a durable acquisition that was dropped just before `close()` held the lock forever.
#[tokio::test]
async fn close_finishes_the_cleanup_of_a_dropped_durable_acquisition() -> TestResult {
    let service = TestService::start().await?;
    let path = create_znode(&service, "lock").await?;
    for polls in 1.. {
        let client = service.client().await?;
        let mut acquire = Box::pin(Lock::acquire(&path).on(&client).durable("host-7").into_future());
        let is_acquired = matches!(poll_at_most(&mut acquire, polls, WAIT_TIMEOUT).await, LimitedPollOutcome::Ready(_));
        // Replies arrive in order, so the acquisition's last request has been applied once this returns.
        client.exists("/").await?;
        drop(acquire);
        client.close().await?;
        assert_eq!(service.children(&path).await?, [""; 0], "dropped after {polls} polls");
        if is_acquired {
            break;
        }
    }
    Ok(())
}

/// Regression test: the delete of a dropped durable lock was not retried if `close()` followed.
#[tokio::test]
async fn close_waits_for_a_cleanup_that_must_reconnect() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("lock");
    let guard = Lock::acquire(&path).on(&client).durable("host-7").await?;
    proxy.inject(ProxyFault::BeforeRequest(OpCode::Delete));
    drop(guard);
    drop(client.close().await);
    assert!(!proxy.is_armed(), "the fault did not fire");
    assert_eq!(service.children(&path).await?, [""; 0]);
    Ok(())
}

#[tokio::test]
async fn close_is_bounded_if_a_cleanup_cannot_finish() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let guard = Lock::acquire(service.path("lock")).on(&client).durable("host-7").await?;
    proxy.partition().await;
    drop(guard);
    assert!(soon("`close` returns", client.close()).await?.is_err());
    Ok(())
}

/// Regression test: a handle that was dropped at the end of `main` left its persistent znode behind.
#[test]
fn runtime_shutdown_finishes_the_cleanup_of_dropped_handles() -> TestResult {
    let (runtime, service) = start_with_runtime()?;
    let mut left = Vec::new();
    for recipe in RECIPES {
        let directory = service.path(&format!("all/{recipe}"));
        Builder::new_current_thread().enable_all().build()?.block_on(async {
            let client = client_builder(service.hosts()).dedicated_thread(true).connect().await?;
            start_and_drop(recipe, &client, &directory).await
        })?;
        left.extend(runtime.block_on(service.children(&directory))?.into_iter().map(|name| (recipe, name)));
    }
    assert_eq!(left, []);
    Ok(())
}

/// Regression test: a runtime that also ran the session ended without sending the delete of a dropped durable lock.
#[test]
fn durable_lock_is_released_when_a_shared_runtime_ends() -> TestResult {
    let (runtime, service) = start_with_runtime()?;
    let path = service.path("lock");
    for main in [Builder::new_current_thread().enable_all().build()?, Runtime::new()?] {
        main.block_on(async {
            let client = client_builder(service.hosts()).dedicated_thread(false).connect().await?;
            start_and_drop("durable-lock", &client, &path).await
        })?;
        drop(main);
        runtime.block_on(eventually("the lock is free", || service.children(&path), Vec::is_empty))?;
    }
    Ok(())
}
