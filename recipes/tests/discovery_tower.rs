//! Tests for service discovery as a `tower::discover::Discover`. `examples/ecosystem` tests it with a real balancer.

use std::assert_matches;

use futures_util::StreamExt;
use menagerie_recipes::discovery::{ServiceDiscover, ServiceInstance, ServiceRegistry, ServiceResolver};
use menagerie_recipes::{Client, CreateMode};
use tower::discover::Change;

use crate::support::{TestResult, expire_while_partitioned, soon, start_with_client, start_with_proxy_and_other};

/// The port of the instances that the resolver's filter rejects.
const FILTERED_PORT: u16 = 1;

fn web(id: &str, port: u16) -> ServiceInstance<()> {
    ServiceInstance::new("web").id(id).port(port)
}

/// Opens a discovery stream for the service `web`. Each instance's port number stands in for its `tower` service.
async fn open(client: &Client, base: &str) -> TestResult<ServiceDiscover<u16>> {
    let resolver = ServiceResolver::<()>::at(base, "web").on(client).filter(|web| web.port != Some(FILTERED_PORT));
    Ok(resolver.await?.into_discover(|instance| Ok(instance.port.ok_or("no port")?)))
}

/// Waits for the next change and returns a short description of it.
async fn next(discover: &mut ServiceDiscover<u16>) -> TestResult<String> {
    let id = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
    Ok(match soon("a change arrives", discover.next()).await?.ok_or("no more changes")?? {
        Change::Insert(path, port) => format!("+{}:{port}", id(&path)),
        Change::Remove(path) => format!("-{}", id(&path)),
    })
}

#[tokio::test]
async fn changes_follow_registrations_and_updates() -> TestResult {
    let (service, client) = start_with_client().await?;
    let base = service.path("services");
    let registration = ServiceRegistry::at(&base).on(&client).register(web("a", 80)).await?;
    let mut discover = open(&client, &base).await?;
    assert_eq!(next(&mut discover).await?, "+a:80");
    registration.update(|web| web.port = Some(81)).await?;
    assert_eq!(next(&mut discover).await?, "-a");
    assert_eq!(next(&mut discover).await?, "+a:81");
    registration.set_enabled(false).await?;
    assert_eq!(next(&mut discover).await?, "-a");
    registration.set_enabled(true).await?;
    assert_eq!(next(&mut discover).await?, "+a:81");
    registration.unregister().await?;
    assert_eq!(next(&mut discover).await?, "-a");
    Ok(())
}

#[tokio::test]
async fn unusable_instances_are_left_out_without_an_error() -> TestResult {
    let (service, client) = start_with_client().await?;
    let base = service.path("services");
    let registry = ServiceRegistry::at(&base).on(&client);
    let _filtered = registry.register(web("a", FILTERED_PORT)).await?;
    let without_port = registry.register(ServiceInstance::new("web").id("b")).await?;
    client.create(&format!("{base}/web/c"), "not JSON", CreateMode::Ephemeral).await?;
    let _usable = registry.register(web("d", 80)).await?;
    let mut discover = open(&client, &base).await?;
    assert_eq!(next(&mut discover).await?, "+d:80");
    without_port.update(|web| web.port = Some(81)).await?;
    assert_eq!(next(&mut discover).await?, "+b:81");
    Ok(())
}

#[tokio::test]
async fn services_survive_the_callers_session_expiry() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let base = service.path("services");
    let registry = ServiceRegistry::at(&base).on(&other);
    let _first = registry.register(web("a", 80)).await?;
    client.sync("/").await?;
    let mut discover = open(&client, &base).await?;
    assert_eq!(next(&mut discover).await?, "+a:80");
    expire_while_partitioned(&service, &client, &proxy).await?;
    let _second = registry.register(web("b", 81)).await?;
    assert_eq!(next(&mut discover).await?, "+b:81");
    Ok(())
}

#[tokio::test]
async fn closing_the_client_ends_the_stream_with_an_error() -> TestResult {
    let (service, client) = start_with_client().await?;
    let mut discover = open(&client, &service.path("services")).await?;
    client.close().await?;
    assert_matches!(soon("the error arrives", discover.next()).await?, Some(Err(_)));
    assert!(soon("the stream ends", discover.next()).await?.is_none());
    Ok(())
}
