//! Tests for the guarantees of service discovery (`ServiceRegistry` and `ServiceResolver`).
#![allow(clippy::disallowed_methods, reason = "a test starts tasks and threads as an application does")]

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::persistent_node::{wait_until_absent, wait_until_present};
use crate::support::{
    ProxyFault, TestResult, TestService, WAIT_TIMEOUT, assert_client_error, eventually, lost_messages, soon,
    start_with_client, start_with_proxy, start_with_proxy_and_other, start_with_two_clients, wait_for_requests,
    with_fault,
};
use futures_util::FutureExt;
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode};
use menagerie_recipes::cache::{CacheEvent, CacheEventStream};
use menagerie_recipes::discovery::{
    DownInstancePolicy, RandomPicker, ServiceInstance, ServiceRegistrationGuard, ServiceRegistry, ServiceResolver,
    ServiceType, StickyPicker, WeightedPicker,
};
use menagerie_recipes::{Error, NodeConflictPolicy, PersistentNodeStatus, with_client};

fn web(id: &str) -> ServiceInstance<u32> {
    ServiceInstance::new("web").id(id).address("10.0.0.7").port(80)
}

/// Registers `instance` under `base`.
async fn register(
    client: &Client,
    base: &str,
    instance: ServiceInstance<u32>,
) -> TestResult<ServiceRegistrationGuard<u32>> {
    Ok(soon("the instance is registered", ServiceRegistry::at(base).on(client).register(instance)).await??)
}

/// Regression test: an update of a registration was lost if it was queued behind another update and its future was
/// dropped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn started_update_completes_after_its_future_is_dropped() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let registration = register(&client, &service.path("services"), web("a")).await?;
    proxy.partition().await;
    let mut first = Box::pin(registration.update(|web| web.port = Some(81)));
    assert!((&mut first).now_or_never().is_none());
    assert!(registration.set_enabled(false).now_or_never().is_none());
    proxy.heal();
    soon("the first update completes", first).await??;
    let registered =
        async || Ok(serde_json::from_slice::<serde_json::Value>(&other.get_data(registration.path()).await?.0)?);
    eventually("both updates are written", registered, |web| web["port"] == 81 && web["enabled"] == false).await?;
    Ok(())
}

/// Regression test: calling `instance` from the closure of `update` deadlocked.
#[tokio::test]
async fn instance_can_be_read_during_an_update() -> TestResult {
    let (service, client) = start_with_client().await?;
    let registration = Arc::new(register(&client, &service.path("services"), web("a")).await?);
    let reader = Arc::clone(&registration);
    let change = |web: &mut ServiceInstance<u32>| {
        web.port = Some(81);
        // Read on another thread, so that a held lock fails the test instead of hanging it.
        let (sender, port) = std::sync::mpsc::channel();
        std::thread::spawn(move || sender.send(reader.instance().port));
        assert_eq!(port.recv_timeout(WAIT_TIMEOUT), Ok(Some(80)));
    };
    registration.update(change).await?;
    assert_eq!(registration.instance().port, Some(81));
    Ok(())
}

/// Waits for the next event and returns a short description of it.
async fn next_event(events: &mut CacheEventStream<Arc<ServiceInstance<u32>>>) -> TestResult<String> {
    let event = soon("an event arrives", events.next()).await?.ok_or("no more events")?;
    Ok(match event {
        Ok(CacheEvent::Added(node)) => format!("+{}", node.value.id),
        Ok(CacheEvent::Removed(node)) => format!("-{}", node.value.id),
        Ok(CacheEvent::Updated { new, .. }) => format!("{}={:?}", new.value.id, new.value.payload),
        Ok(CacheEvent::Suspended) => "Suspended".to_owned(),
        Ok(CacheEvent::Resynced) => "Resynced".to_owned(),
        Ok(event) => return Err(format!("unexpected event: {event:?}").into()),
        Err(error) => error.to_string(),
    })
}

async fn events_until(
    events: &mut CacheEventStream<Arc<ServiceInstance<u32>>>,
    wanted: &str,
) -> TestResult<Vec<String>> {
    let mut received = Vec::new();
    while received.last().is_none_or(|last| last != wanted) {
        let event = next_event(events).await;
        received.push(event.map_err(|error| format!("{error}, received {received:?}, wanted {wanted}"))?);
    }
    Ok(received)
}

fn ids(resolver: &ServiceResolver<u32>) -> Vec<String> {
    resolver.instances().iter().map(|instance| instance.id.clone()).collect()
}

#[tokio::test]
async fn instance_uses_curators_format_and_is_updated_in_place() -> TestResult {
    let (service, client) = start_with_client().await?;
    let base = service.path("services");
    let registration = register(&client, &base, web("1").payload(7)).await?;
    assert_eq!(registration.path(), format!("{base}/web/1"));
    let (bytes, before) = client.get_data(registration.path()).await?;
    assert_eq!(before.ephemeral_owner, client.session_id());
    let time = registration.instance().registration_time_utc;
    let expected = format!(
        "{{\"name\":\"web\",\"id\":\"1\",\"address\":\"10.0.0.7\",\"port\":80,\"sslPort\":null,\"payload\":7,\
         \"registrationTimeUTC\":{time},\"serviceType\":\"DYNAMIC\",\"uriSpec\":null}}"
    );
    assert_eq!(bytes, expected);
    assert!(matches!(*registration.status().borrow(), PersistentNodeStatus::Present { session }
            if session == client.session_id()));

    let resolver = ServiceResolver::<u32>::at(&base, "web").on(&client).await?;
    let mut events = resolver.events();
    assert_eq!(events_until(&mut events, "Resynced").await?, ["+1", "Resynced"]);
    registration.update(|instance| instance.payload = Some(8)).await?;
    assert_eq!(next_event(&mut events).await?, "1=Some(8)");
    registration.set_enabled(false).await?;
    next_event(&mut events).await?;
    assert!(resolver.pick().is_none(), "a disabled instance must not be picked");
    registration.set_enabled(true).await?;
    next_event(&mut events).await?;
    assert_eq!(resolver.pick().ok_or("none")?.payload, Some(8));
    assert_eq!(client.get_data(registration.path()).await?.1.czxid, before.czxid);
    let renamed = registration.update(|instance| instance.id = "2".into()).await;
    let other_type = registration.update(|instance| instance.service_type = ServiceType::Permanent).await;
    for refused in [renamed, other_type] {
        assert_matches!(refused, Err(Error::Invalid(_)));
    }
    registration.unregister().await?;
    assert_eq!(next_event(&mut events).await?, "-1");
    assert_eq!(service.children(&format!("{base}/web")).await?, Vec::<String>::new());
    Ok(())
}

/// An instance's znode belongs to the session, so reconnecting within that session must leave it unchanged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_22_reconnects_do_not_remove_or_duplicate_an_instance() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let base = service.path("services");
    let registration = register(&client, &base, web("1")).await?;
    let (_, before) = other.get_data(registration.path()).await?;
    let flaky_resolver = ServiceResolver::<u32>::at(&base, "web").on(&client).await?;
    let stable_resolver = ServiceResolver::<u32>::at(&base, "web").on(&other).await?;
    let (mut flaky_events, mut stable_events) = (flaky_resolver.events(), stable_resolver.events());
    events_until(&mut flaky_events, "Resynced").await?;
    events_until(&mut stable_events, "Resynced").await?;
    for _ in 0..10 {
        proxy.partition().await;
        assert_eq!(next_event(&mut flaky_events).await?, "Suspended");
        assert!(flaky_resolver.pick().is_some() && !flaky_resolver.is_current(), "stale instances must stay available");
        proxy.heal();
        assert_eq!(next_event(&mut flaky_events).await?, "Resynced");
    }
    // The reconnects produced no instance events, so this update is the next event for both resolvers.
    registration.update(|instance| instance.payload = Some(1)).await?;
    assert_eq!(next_event(&mut flaky_events).await?, "1=Some(1)");
    assert_eq!(next_event(&mut stable_events).await?, "1=Some(1)");
    let (_, after) = other.get_data(registration.path()).await?;
    assert_eq!((after.czxid, after.version), (before.czxid, before.version + 1));
    assert_eq!(service.children(&format!("{base}/web")).await?, ["1"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_21_registration_survives_lost_replies() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let base = service.path("services");
    let registry = ServiceRegistry::at(&base).on(&client);
    // Create the parent znodes first, so that the fault hits the create of the instance itself.
    let first = registry.register(web("first")).await?;
    for (round, fault) in lost_messages(OpCode::Create2).into_iter().enumerate() {
        let id = round.to_string();
        let registration = with_fault(&proxy, fault, || registry.register(web(&id))).await??;
        let update = || registration.update(|instance| instance.payload = Some(5));
        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::SetData), update).await??;
        assert_eq!(service.children(&format!("{base}/web")).await?, [id.as_str(), "first"]);
        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Delete), || registration.unregister()).await??;
        assert_eq!(service.children(&format!("{base}/web")).await?, ["first"]);
    }
    drop(first);
    let left = async || service.children(&format!("{base}/web")).await;
    eventually("the dropped registration is removed", left, Vec::is_empty).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn instance_is_registered_again_after_session_expiry() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let base = service.path("services");
    let registration = register(&client, &base, web("1").payload(1)).await?;
    let resolver = ServiceResolver::<u32>::at(&base, "web").on(&other).await?;
    let mut events = resolver.events();
    events_until(&mut events, "Resynced").await?;
    proxy.partition().await;
    service.expire(&client).await?;
    assert_eq!(next_event(&mut events).await?, "-1");
    assert!(resolver.pick().is_none());
    proxy.heal();
    assert_eq!(next_event(&mut events).await?, "+1");
    assert_eq!(resolver.pick().ok_or("none")?.payload, Some(1));
    registration.update(|instance| instance.payload = Some(2)).await?;
    assert_eq!(next_event(&mut events).await?, "1=Some(2)");
    Ok(())
}

#[tokio::test]
async fn conflicting_id_is_replaced_or_waited_for() -> TestResult {
    let (service, old, new) = start_with_two_clients().await?;
    let base = service.path("services");
    let former = register(&old, &base, web("1").payload(1)).await?;
    let current = register(&new, &base, web("1").payload(2)).await?;
    assert_eq!(new.get_data(current.path()).await?.1.ephemeral_owner, new.session_id());
    // The replaced registration becomes `Absent` and does not try to take the id back.
    wait_until_absent(&mut former.status()).await?;
    drop(former);
    let waiting_registry = ServiceRegistry::at(&base).on(&old).on_conflict(NodeConflictPolicy::Wait);
    let waiting = waiting_registry.register(web("1").payload(3));
    let (waited, left) = tokio::join!(soon("the waiting registration gets the id", waiting), current.unregister());
    left?;
    let waited = waited??;
    assert_eq!(old.get_data(waited.path()).await?.1.ephemeral_owner, old.session_id());
    Ok(())
}

/// Regression test: after a new process had taken over the ID, the old process hung in `set_enabled(false)`, the first
/// step of its shutdown, for as long as the new process ran.
#[tokio::test]
async fn replaced_instance_can_be_disabled() -> TestResult {
    let (service, old, new) = start_with_two_clients().await?;
    let base = service.path("services");
    let former = register(&old, &base, web("1")).await?;
    let current = register(&new, &base, web("1")).await?;
    let mut status = former.status();
    wait_until_absent(&mut status).await?;
    soon("the old instance is disabled", former.set_enabled(false)).await??;
    assert!(ServiceResolver::<u32>::at(&base, "web").on(&new).await?.pick().is_some(), "the new one stays enabled");

    // The old instance gets the ID back, but stays disabled.
    current.unregister().await?;
    wait_until_present(&mut status).await?;
    let stored = serde_json::from_slice::<serde_json::Value>(&old.get_data(former.path()).await?.0)?;
    assert_eq!(stored["enabled"], false);
    Ok(())
}

/// Regression test: the replaced registration recreated its znode between the new owner's delete and create, and could
/// win that race every time.
#[tokio::test]
async fn replaced_registration_does_not_recreate_its_znode() -> TestResult {
    let service = TestService::start().await?;
    let base = service.path("services");
    let (mut old, mut old_proxy) = service.client_with_proxy().await?;
    let mut former = register(&old, &base, web("1").payload(0)).await?;
    for round in 1..=10 {
        let (new, proxy) = service.client_with_proxy().await?;
        if round % 2 == 0 {
            proxy.inject(ProxyFault::BeforeReply(OpCode::Multi));
        }
        let creates = old_proxy.request_count(OpCode::Create2);
        let version = old.get_data(former.path()).await?.1.version;
        let current = register(&new, &base, web("1").payload(round)).await?;
        wait_until_absent(&mut former.status()).await?;
        drop(former);
        old.sync("/").await?;
        let recreations = old_proxy.request_count(OpCode::Create2) - creates;
        assert_eq!(recreations, 0, "the old registration recreated its znode in round {round}");
        let stat = new.get_data(current.path()).await?.1;
        assert_eq!(stat.ephemeral_owner, new.session_id());
        // The version must differ. Otherwise a conditional delete that the old registration has in flight would remove
        // the new znode.
        assert_ne!(stat.version, version);
        (old, old_proxy, former) = (new, proxy, current);
    }
    Ok(())
}

/// Regression test: unregistering a replaced permanent instance deleted its replacement, which has the same path.
#[tokio::test]
async fn unregistering_a_replaced_permanent_instance_keeps_its_replacement() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let base = service.path("services");
    for waits_until_absent in [true, false] {
        let permanent = web("1").service_type(ServiceType::Permanent);
        let former = register(&client, &base, permanent).await?;
        let current = register(&other, &base, web("1")).await?;
        if waits_until_absent {
            wait_until_absent(&mut former.status()).await?;
        }
        soon("the instance is unregistered", former.unregister()).await??;
        let stat = other.get_data(current.path()).await?.1;
        assert_eq!(stat.ephemeral_owner, other.session_id());
        assert_eq!(stat.version, 1, "the znode was deleted and recreated");
        current.unregister().await?;
    }
    Ok(())
}

#[tokio::test]
async fn permanent_instances_outlive_their_session() -> TestResult {
    let (service, client) = start_with_client().await?;
    let base = service.path("services");
    let registration = register(&client, &base, web("1").service_type(ServiceType::Permanent)).await?;
    client.close().await?;
    assert_eq!(service.children(&format!("{base}/web")).await?, ["1"]);
    drop(registration);
    let other = service.client().await?;
    for (name, id) in [("web", "a/b"), ("", "1"), ("a/b", "1"), ("web", "..")] {
        let refused = ServiceRegistry::<u32>::at(&base).on(&other).register(ServiceInstance::new(name).id(id)).await;
        assert_matches!(refused, Err(Error::Invalid(_)), "{name}/{id}");
    }
    for unusable in [ServiceType::Static, ServiceType::DynamicSequential] {
        let refused = ServiceRegistry::at(&base).on(&other).register(web("2").service_type(unusable)).await;
        assert_matches!(refused, Err(Error::Invalid(_)), "{unusable:?}");
    }
    Ok(())
}

#[tokio::test]
async fn strategy_filter_and_down_policy_select_the_instance() -> TestResult {
    let (service, client) = start_with_client().await?;
    let base = service.path("services");
    let registry = ServiceRegistry::at(&base).on(&client);
    let mut registrations = BTreeMap::new();
    for (id, weight) in [("a", 0), ("b", 1), ("c", 2)] {
        registrations.insert(id, registry.register(web(id).payload(weight)).await?);
    }
    let open = || ServiceResolver::<u32>::at(&base, "web").on(&client);
    let picks = |resolver: &ServiceResolver<u32>, times: usize| -> Vec<String> {
        (0..times).filter_map(|_| resolver.pick()).map(|picked| picked.id.clone()).collect()
    };
    assert_eq!(picks(&open().await?, 4), ["a", "b", "c", "a"]);
    assert_eq!(picks(&open().filter(|instance| instance.payload > Some(0)).await?, 3), ["b", "c", "b"]);
    let weighted =
        open().strategy(WeightedPicker::new(|instance: &ServiceInstance<u32>| instance.payload.unwrap_or(0)));
    let drawn = picks(&weighted.await?, 200);
    assert!(drawn.len() == 200 && !drawn.contains(&"a".to_owned()) && drawn.contains(&"b".to_owned()));
    let sticky = open().strategy(StickyPicker::new(RandomPicker)).await?;
    let first = sticky.pick().ok_or("none")?.id.clone();
    assert_eq!(picks(&sticky, 5), vec![first.clone(); 5]);
    registrations.remove(first.as_str()).ok_or("unknown")?.unregister().await?;
    eventually("the resolver drops the instance", async || Ok(ids(&sticky)), |ids| ids.len() == 2).await?;
    let second = sticky.pick().ok_or("none")?.id.clone();
    assert!(second != first && picks(&sticky, 3) == vec![second.clone(); 3]);

    let with_down_policy = open().down_policy(DownInstancePolicy::new(2, Duration::MAX)).await?;
    let bad = with_down_policy.pick().ok_or("none")?;
    bad.report_error();
    assert_eq!(with_down_policy.instances().len(), 2);
    bad.report_error();
    let left = ids(&with_down_policy);
    assert!(left.len() == 1 && left[0] != bad.id);
    assert_eq!(picks(&with_down_policy, 2), [left[0].clone(), left[0].clone()]);
    Ok(())
}

#[tokio::test]
async fn resolver_handles_late_and_undecodable_instances() -> TestResult {
    let (service, client) = start_with_client().await?;
    let base = service.path("services");
    let resolver = with_client(client.clone(), ServiceResolver::<u32>::at(&base, "web").into_future()).await?;
    assert!(resolver.pick().is_none());
    let mut events = resolver.events();
    assert_eq!(next_event(&mut events).await?, "Resynced");
    let registration = with_client(client.clone(), ServiceRegistry::at(&base).register(web("1"))).await?;
    assert_eq!(next_event(&mut events).await?, "+1");
    let broken = format!("{base}/web/2");
    client.create(&broken, "{", CreateMode::Persistent).await?;
    let error = next_event(&mut events).await?;
    assert!(error.starts_with(&format!("{broken}: payload: ")), "{error}");
    assert_eq!(ids(&resolver), ["1"]);
    // A manually deleted instance is recreated immediately. To take an instance out of service, disable it.
    client.delete(registration.path(), Version::Any).await?;
    events_until(&mut events, "+1").await?;
    drop(registration);
    events_until(&mut events, "-1").await?;
    Ok(())
}

/// Regression test: a resolver without a payload type could not decode instances that have a payload.
#[tokio::test]
async fn resolver_without_a_payload_type_ignores_payloads() -> TestResult {
    let (service, client) = start_with_client().await?;
    let base = service.path("services");
    let instance = ServiceInstance::new("web").port(80).payload(vec!["rack 1".to_owned()]);
    let _registration = ServiceRegistry::at(&base).on(&client).register(instance).await?;
    let web = ServiceResolver::<()>::at(&base, "web").on(&client).await?;
    assert_eq!(web.pick().ok_or("no instance")?.port, Some(80));
    Ok(())
}

/// Regression test: a resolver that was not allowed to list the service opened without an error and with no instances.
#[tokio::test]
async fn resolver_fails_to_open_if_the_service_is_unreadable() -> TestResult {
    let (service, client) = start_with_client().await?;
    let base = service.path("services");
    let _registration = register(&client, &base, web("a")).await?;
    service.set_permissions(&format!("{base}/web"), "cdwa").await?;
    client.sync(&base).await?;
    assert_client_error(ServiceResolver::<u32>::at(&base, "web").on(&client).await, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: an update that did not fit in a request unregistered the instance.
#[tokio::test]
async fn oversized_update_leaves_the_registration_unchanged() -> TestResult {
    let (service, client) = start_with_client().await?;
    let registration = register(&client, &service.path("services"), web("a")).await?;
    let update = registration.update(|web| web.address = Some("x".repeat(2 << 20)));
    assert_client_error(soon("the update returns", update).await?, ErrorCode::BadArguments);
    soon("the next update returns", registration.set_enabled(false)).await??;
    let stored = serde_json::from_slice::<serde_json::Value>(&client.get_data(registration.path()).await?.0)?;
    assert_eq!(stored["address"], "10.0.0.7");
    assert_eq!(stored["enabled"], false);
    Ok(())
}

/// Regression test: an empty base path was treated as `/`, so unrelated applications shared one registry.
#[tokio::test]
async fn empty_base_path_is_rejected() -> TestResult {
    let (_service, client) = start_with_client().await?;
    assert_matches!(ServiceRegistry::at("").on(&client).register(web("a")).await.err(), Some(Error::Path { .. }));
    assert_matches!(ServiceResolver::<u32>::at("", "web").on(&client).await.err(), Some(Error::Path { .. }));
    Ok(())
}

/// Regression test: the receipt of a write at the service's path was reported as a malformed instance.
#[tokio::test]
async fn receipts_of_other_recipes_are_not_instances() -> TestResult {
    let (service, client) = start_with_client().await?;
    let base = service.path("services");
    let _registration = register(&client, &base, web("a")).await?;
    client.create(&format!("{base}/web/_r_67e55044-10b1-426f-9247-bb680e5fe0c8"), "", CreateMode::Ephemeral).await?;
    let resolver = ServiceResolver::<u32>::at(&base, "web").on(&client).await?;
    assert_eq!(events_until(&mut resolver.events(), "Resynced").await?, ["+a", "Resynced"]);
    Ok(())
}

/// Regression test: a resolver that reconnected while the service's znode was unreadable lost all its instances, even
/// after the ACL was repaired.
#[tokio::test]
async fn resolver_keeps_its_instances_while_a_reload_is_refused() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (other, base, root) = (service.client().await?, service.path("services"), service.path("services/web"));
    let _registration = register(&other, &base, web("a")).await?;
    client.sync(&root).await?;
    let resolver = ServiceResolver::<u32>::at(&base, "web").on(&client).await?;
    service.set_permissions(&root, "cdwa").await?;
    client.sync(&root).await?;
    let reads = proxy.request_count(OpCode::GetData);
    proxy.cut();
    wait_for_requests(&proxy, OpCode::GetData, reads + 2).await?;
    assert!(resolver.pick().is_some() && !resolver.is_current());
    service.set_permissions(&root, "cdrwa").await?;
    eventually("the resolver has reloaded", async || Ok(resolver.is_current()), |is_current| *is_current).await?;
    assert!(resolver.pick().is_some());
    Ok(())
}
