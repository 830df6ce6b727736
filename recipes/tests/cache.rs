//! Tests for the guarantees of `Cache`.

use std::assert_matches;
use std::collections::BTreeMap;

use crate::support::{
    ProxyFault, TestResult, TestService, create_znode, eventually, soon, start_with_client, start_with_watch_limit,
    subtree_paths, wait_for_fault,
};
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{AddWatchMode, CreateMode, OpCode};
use menagerie_recipes::cache::{Cache, CacheBuilder, CacheEvent, CacheEventStream, CacheSnapshot};
use menagerie_recipes::codec::TextCodec;
use menagerie_recipes::{Error, with_client};

/// A copy of the cached tree that is rebuilt from events alone.
struct CacheEventReplayer {
    events: CacheEventStream<String>,
    known: BTreeMap<String, String>,
    /// A short description of each event received.
    log: Vec<String>,
}

impl CacheEventReplayer {
    /// Subscribes to the events of `cache`.
    fn new(cache: &Cache<String>) -> Self {
        CacheEventReplayer { events: cache.events(), known: BTreeMap::new(), log: Vec::new() }
    }

    /// Subscribes to `cache`, and applies the events of its initial contents.
    async fn synced(cache: &Cache<String>) -> TestResult<Self> {
        let mut mirror = CacheEventReplayer::new(cache);
        mirror.apply_until("Resynced").await?;
        Ok(mirror)
    }

    /// Applies events until one has the description `wanted`.
    async fn apply_until(&mut self, wanted: &str) -> TestResult {
        loop {
            let expected = format!("event {wanted} arrives after {:?}", self.log);
            let event = soon(&expected, self.events.next()).await?.ok_or("no more events")?;
            let description = match event {
                Ok(event) => self.apply(event)?,
                Err(error) => error.to_string(),
            };
            self.log.push(description.clone());
            if description == wanted {
                return Ok(());
            }
        }
    }

    fn apply(&mut self, event: CacheEvent<String>) -> TestResult<String> {
        Ok(match event {
            CacheEvent::Added(node) => {
                let before = self.known.insert(node.path.to_string(), node.value.clone());
                assert_eq!(before, None, "{} was added twice", node.path);
                format!("+{}={}", name(&node.path), node.value)
            }
            CacheEvent::Updated { old, new } => {
                assert_eq!((&old.path, old.stat.czxid), (&new.path, new.stat.czxid));
                let before = self.known.insert(new.path.to_string(), new.value.clone());
                assert_eq!(before.as_ref(), Some(&old.value));
                format!("{}={}", name(&new.path), new.value)
            }
            CacheEvent::Removed(node) => {
                assert_eq!(self.known.remove(&*node.path).as_ref(), Some(&node.value));
                format!("-{}", name(&node.path))
            }
            CacheEvent::Suspended => "Suspended".to_owned(),
            CacheEvent::Resynced => "Resynced".to_owned(),
            event => return Err(format!("unexpected event: {event:?}").into()),
        })
    }

    fn take_log(&mut self) -> Vec<String> {
        std::mem::take(&mut self.log)
    }
}

fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn text_cache(client: &Client, path: &str) -> CacheBuilder<String> {
    CacheBuilder::new(path, TextCodec).on(client)
}

fn contents(snapshot: &CacheSnapshot<String>) -> BTreeMap<String, String> {
    snapshot.iter().map(|node| (node.path.to_string(), node.value.clone())).collect()
}

/// Reads the subtree at `root` directly from the server.
async fn read_subtree(service: &TestService, root: &str) -> TestResult<BTreeMap<String, String>> {
    let client = service.client().await?;
    client.sync(root).await?;
    let mut found = BTreeMap::new();
    for path in subtree_paths(&client, root).await? {
        let (data, _) = client.get_data(&path).await?;
        found.insert(path, String::from_utf8(data.to_vec())?);
    }
    client.close().await?;
    Ok(found)
}

async fn create(client: &Client, path: &str, data: &str) -> TestResult {
    client.create(path, data.to_owned(), CreateMode::Persistent).await?;
    Ok(())
}

/// Starts a service that has a root znode with the descendants `a`, `b` and `a/c`. Also returns a client and the root.
async fn start_with_tree() -> TestResult<(TestService, Client, String)> {
    let (service, client) = start_with_client().await?;
    let root = create_znode(&service, "tree").await?;
    client.set_data(&root, "r", Version::Any).await?;
    for (path, data) in [("a", "1"), ("b", "2"), ("a/c", "3")] {
        create(&client, &format!("{root}/{path}"), data).await?;
    }
    Ok((service, client, root))
}

#[tokio::test]
async fn depth_and_filter_limit_the_cached_znodes() -> TestResult {
    let (_service, client, root) = start_with_tree().await?;
    let seen = async |builder: CacheBuilder<String>| {
        let cache = builder.await?;
        soon("the cache is ready", cache.ready()).await??;
        let names: Vec<_> = cache.snapshot().iter().map(|node| name(&node.path).to_owned()).collect();
        TestResult::Ok(names.join(" "))
    };
    assert_eq!(seen(text_cache(&client, &root)).await?, "tree a c b");
    assert_eq!(seen(text_cache(&client, &root).depth(1)).await?, "tree a b");
    assert_eq!(seen(text_cache(&client, &root).depth(0)).await?, "tree");
    assert_eq!(seen(text_cache(&client, &root).filter(|path| !path.ends_with("/a"))).await?, "tree b");
    Ok(())
}

#[tokio::test]
async fn snapshot_is_immutable_while_the_cache_updates() -> TestResult {
    let (service, client, root) = start_with_tree().await?;
    let cache = text_cache(&client, &root).filter(|path| !path.contains("hidden")).depth(2).await?;
    assert!(cache.snapshot().is_empty() && !cache.is_current());
    soon("the cache is ready", cache.ready()).await??;
    assert!(cache.is_current());
    let before = cache.snapshot();
    let children: Vec<_> = before.children(&root).map(|node| node.value.clone()).collect();
    assert_eq!(children, ["1", "2"]);

    client.set_data(&format!("{root}/a"), "11", Version::Any).await?;
    client.delete(&format!("{root}/b"), Version::Any).await?;
    for path in ["d", "d/e", "d/e/too-deep", "hidden", "hidden/f"] {
        create(&client, &format!("{root}/{path}"), "new").await?;
    }
    // Changes are applied in order, so once this znode is visible all earlier changes are too.
    create(&client, &format!("{root}/z-end"), "").await?;
    let is_there = async || Ok(cache.get(&format!("{root}/z-end")).is_some());
    eventually("the last change is visible", is_there, |seen| *seen).await?;
    assert_eq!(contents(&before).len(), 4);
    let mut expected = read_subtree(&service, &root).await?;
    expected.retain(|path, _| !path.contains("hidden") && !path.contains("too-deep"));
    assert_eq!(contents(&cache.snapshot()), expected);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaying_events_reproduces_the_snapshot() -> TestResult {
    let (service, client, root) = start_with_tree().await?;
    let cache = text_cache(&client, &root).await?;
    let mut mirror = CacheEventReplayer::new(&cache);
    soon("the cache is ready", cache.ready()).await??;
    // Write faster than the cache can read. Later changes overwrite some of the earlier ones.
    let writer = service.client().await?;
    for round in 0..100 {
        let path = format!("{root}/n{}", round % 7);
        match writer.exists(&path).await? {
            None => create(&writer, &path, &round.to_string()).await?,
            Some(_) if round % 3 == 0 => writer.delete(&path, Version::Any).await?,
            Some(_) => {
                writer.set_data(&path, round.to_string(), Version::Any).await?;
            }
        }
    }
    create(&writer, &format!("{root}/z-end"), "!").await?;
    mirror.apply_until("+z-end=!").await?;
    assert_eq!(mirror.known, read_subtree(&service, &root).await?);
    // A late subscriber first receives the current contents as events.
    let late_mirror = CacheEventReplayer::synced(&cache).await?;
    assert_eq!(late_mirror.known, contents(&cache.snapshot()));
    Ok(())
}

#[tokio::test]
async fn cache_waits_for_a_missing_root() -> TestResult {
    let (service, client) = start_with_client().await?;
    let root = service.path("later");
    let cache = text_cache(&client, &root).await?;
    soon("the cache is ready although its root is missing", cache.ready()).await??;
    assert!(cache.snapshot().is_empty());
    let mut mirror = CacheEventReplayer::synced(&cache).await?;
    service.create_znode(&root).await?;
    create(&client, &format!("{root}/x"), "1").await?;
    mirror.apply_until("+x=1").await?;
    assert_eq!(mirror.take_log(), ["Resynced", "+later=", "+x=1"]);
    Ok(())
}

#[tokio::test]
async fn undecodable_payload_yields_an_error_and_hides_only_that_znode() -> TestResult {
    let (_service, client, root) = start_with_tree().await?;
    let bad = format!("{root}/a");
    let cache = text_cache(&client, &root).depth(1).await?;
    let mut mirror = CacheEventReplayer::synced(&cache).await?;
    mirror.take_log();

    client.set_data(&bad, &b"\xff"[..], Version::Any).await?;
    let message = format!("{bad}: payload: invalid utf-8 sequence of 1 bytes from index 0");
    mirror.apply_until(&message).await?;
    assert_eq!(mirror.take_log(), ["-a".to_owned(), message]);
    let snapshot = cache.snapshot();
    assert!(snapshot.get(&bad).is_none() && snapshot.len() == 2);
    assert!(snapshot.unreadable().all(|(path, error)| path == bad && matches!(error, Error::Payload { .. })));
    assert_eq!(snapshot.unreadable().count(), 1);

    client.set_data(&bad, "good again", Version::Any).await?;
    mirror.apply_until("+a=good again").await?;
    assert_eq!(cache.snapshot().unreadable().count(), 0);
    Ok(())
}

#[tokio::test]
async fn unreadable_znode_yields_an_error() -> TestResult {
    let (service, client, root) = start_with_tree().await?;
    service.set_permissions(&format!("{root}/a"), "cdwa").await?;
    let cache = text_cache(&client, &root).await?;
    let mut mirror = CacheEventReplayer::synced(&cache).await?;
    assert_eq!(mirror.take_log(), ["+tree=r", &format!("GetData {root}/a: NOAUTH"), "+b=2", "Resynced"]);
    Ok(())
}

/// The cache must detect a znode that was deleted and recreated during a partition. The new znode has the same version
/// and data, so only its `czxid` differs.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_20_znode_recreated_during_a_partition_is_detected() -> TestResult {
    let (service, other, root) = start_with_tree().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    let cache = text_cache(&client, &root).await?;
    let mut mirror = CacheEventReplayer::synced(&cache).await?;
    let old = cache.get(&format!("{root}/b")).ok_or("no b")?;
    mirror.take_log();

    proxy.partition().await;
    mirror.apply_until("Suspended").await?;
    assert!(!cache.is_current());
    other.delete(&old.path, Version::Any).await?;
    create(&other, &old.path, "2").await?;
    let (_, stat) = other.get_data(&old.path).await?;
    assert_eq!((stat.version, old.stat.version), (0, 0));
    proxy.heal();
    mirror.apply_until("Resynced").await?;
    assert_eq!(mirror.take_log(), ["Suspended", "-b", "+b=2", "Resynced"]);
    let new = cache.get(&old.path).ok_or("no b")?;
    assert_eq!((new.stat.czxid, new.value.as_str()), (stat.czxid, "2"));
    assert!(cache.is_current());
    // Regression test: a late subscriber first received `Suspended` for a disconnection that had already ended.
    let mut late = CacheEventReplayer::synced(&cache).await?;
    assert!(late.take_log().iter().all(|description| description != "Suspended"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_21_cache_resyncs_after_each_reconnect() -> TestResult {
    let (service, other, root) = start_with_tree().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    let session = client.session_id();
    let cache = text_cache(&client, &root).await?;
    let mut mirror = CacheEventReplayer::synced(&cache).await?;
    for round in 0..5 {
        proxy.partition().await;
        mirror.apply_until("Suspended").await?;
        // The watch misses this create, and the server does not replay it after the reconnect.
        let (during, after) = (format!("{root}/during-{round}"), format!("{root}/after-{round}"));
        create(&other, &during, "").await?;
        proxy.heal();
        mirror.apply_until("Resynced").await?;
        assert!(mirror.known.contains_key(&during));
        create(&other, &after, "").await?;
        mirror.apply_until(&format!("+after-{round}=")).await?;
    }
    assert_eq!(client.session_id(), session);
    assert_eq!(mirror.known, read_subtree(&service, &root).await?);
    Ok(())
}

/// Regression test: when the connection dropped during the initial load, the cache reported data from before the
/// disconnection as current.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_read_before_a_disconnect_is_not_reported_as_current() -> TestResult {
    let (service, other, root) = start_with_tree().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    for round in 0..10 {
        proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::GetChildren));
        let cache = text_cache(&client, &root).await?;
        // The fault fires after the root's data is read and before its children are listed.
        wait_for_fault(&proxy).await?;
        other.set_data(&root, round.to_string(), Version::Any).await?;
        proxy.heal();
        soon("the cache is ready", cache.ready()).await??;
        assert_eq!(cache.get(&root).map(|node| node.value.clone()), Some(round.to_string()));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn initial_load_survives_connection_loss() -> TestResult {
    let (service, other, root) = start_with_tree().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    for op in [OpCode::AddWatch, OpCode::GetData, OpCode::GetChildren] {
        for fault in [ProxyFault::BeforeRequest(op), ProxyFault::BeforeReply(op)] {
            proxy.inject(fault);
            let cache = text_cache(&client, &root).await?;
            soon("the cache is ready", cache.ready()).await??;
            assert!(!proxy.is_armed(), "{fault:?} did not fire");
            let mut mirror = CacheEventReplayer::new(&cache);
            let new = format!("{root}/{}", uuid::Uuid::new_v4());
            create(&other, &new, "").await?;
            mirror.apply_until(&format!("+{}=", name(&new))).await?;
            let known = async || Ok(contents(&cache.snapshot()));
            let read_subtree = read_subtree(&service, &root).await?;
            eventually("the cache matches the server", known, |known| *known == read_subtree).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn scenario_15_cache_follows_a_reaped_and_recreated_root() -> TestResult {
    let (service, client) = start_with_client().await?;
    create_znode(&service, "x").await?;
    let root = service.path("container");
    client.create(&root, "", CreateMode::Container).await?;
    create(&client, &format!("{root}/a"), "1").await?;
    let cache = text_cache(&client, &root).await?;
    let mut mirror = CacheEventReplayer::synced(&cache).await?;
    mirror.take_log();
    client.delete(&format!("{root}/a"), Version::Any).await?;
    mirror.apply_until("-a").await?;
    client.delete(&root, Version::Any).await?;
    mirror.apply_until("-container").await?;
    client.create(&root, "again", CreateMode::Container).await?;
    create(&client, &format!("{root}/a"), "2").await?;
    mirror.apply_until("+a=2").await?;
    assert_eq!(mirror.take_log(), ["-a", "-container", "+container=again", "+a=2"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cache_resyncs_in_a_new_session() -> TestResult {
    let (service, other, root) = start_with_tree().await?;
    let (client, proxy) = service.client_with_proxy().await?;
    let cache = with_client(client.clone(), CacheBuilder::new(&root, TextCodec).into_future()).await?;
    let mut mirror = CacheEventReplayer::synced(&cache).await?;
    mirror.take_log();
    proxy.partition().await;
    mirror.apply_until("Suspended").await?;
    let expired = client.bind_session();
    service.expire(&expired).await?;
    create(&other, &format!("{root}/d"), "4").await?;
    proxy.heal();
    mirror.apply_until("Resynced").await?;
    assert_eq!(mirror.take_log(), ["Suspended", "+d=4", "Resynced"]);
    assert!(expired.has_ended());
    create(&other, &format!("{root}/e"), "5").await?;
    mirror.apply_until("+e=5").await?;
    Ok(())
}

#[tokio::test]
async fn cache_stops_when_its_client_is_closed() -> TestResult {
    let (_service, client, root) = start_with_tree().await?;
    let cache = text_cache(&client, &root).await?;
    let mut mirror = CacheEventReplayer::synced(&cache).await?;
    client.close().await?;
    let mut ended = false;
    while let Some(event) = soon("the stream ends", mirror.events.next()).await? {
        ended = matches!(&event, Err(Error::Client(error)) if error.is_closed());
    }
    assert!(ended && !cache.is_current());
    assert_eq!(contents(&cache.snapshot()), mirror.known, "the last contents must stay readable");
    let late = text_cache(&client, &root).await?;
    assert_matches!(soon("`ready` returns", late.ready()).await?, Err(Error::Client(error)) if error.is_closed());
    Ok(())
}

#[tokio::test]
async fn dropped_cache_releases_its_watch_and_session() -> TestResult {
    let (service, client, root) = start_with_tree().await?;
    let cache = text_cache(&client, &root).await?;
    soon("the cache is ready", cache.ready()).await??;
    assert_eq!(service.watches().await?, 1);
    let mut mirror = CacheEventReplayer::new(&cache);
    drop(cache);
    // An event stream alone keeps the cache running.
    create(&client, &format!("{root}/late"), "").await?;
    mirror.apply_until("+late=").await?;
    drop(mirror);
    service.assert_no_watches().await?;
    let one_node = text_cache(&client, &root).depth(0).await?;
    soon("the cache is ready", one_node.ready()).await??;
    let mut states = client.states();
    drop((client, one_node));
    soon("the session ends", states.wait_for(|_| false)).await?;
    Ok(())
}

#[tokio::test]
async fn payloads_are_json_by_default() -> TestResult {
    let (service, client) = start_with_client().await?;
    let root = create_znode(&service, "numbers").await?;
    create(&client, &format!("{root}/x"), "[1,2]").await?;
    let cache = Cache::<Vec<u8>>::at(&root).on(&client).await?;
    soon("the cache is ready", cache.ready()).await??;
    assert_eq!(cache.get(&format!("{root}/x")).ok_or("no x")?.value, [1, 2]);
    assert_eq!(cache.snapshot().unreadable().count(), 1, "the root's data must fail to decode as a list");
    let below = Cache::<Vec<u8>>::at(&root).on(&client).without_root().await?;
    let mut events = below.events();
    let next = async |events: &mut CacheEventStream<Vec<u8>>| {
        soon("an event arrives", events.next()).await?.ok_or("no more events")?.map_err(Into::into)
    };
    let event: TestResult<_> = next(&mut events).await;
    assert_matches!(event?, CacheEvent::Added(node) if node.value == [1, 2]);
    assert_matches!(next(&mut events).await?, CacheEvent::Resynced);
    // With `without_root`, deleting and recreating the root produces no event for the root.
    client.delete(&format!("{root}/x"), Version::Any).await?;
    assert_matches!(next(&mut events).await?, CacheEvent::Removed(_));
    client.delete(&root, Version::Any).await?;
    create(&client, &root, "no list").await?;
    create(&client, &format!("{root}/y"), "[3]").await?;
    assert_matches!(next(&mut events).await?, CacheEvent::Added(node) if node.value == [3]);
    assert_matches!(Cache::<u8>::at("no-slash").on(&client).await, Err(Error::Path { .. }));
    Ok(())
}

/// Regression test: each write of a `SharedValue` or a `Counter` in a cached subtree briefly creates a receipt znode.
/// The cache reported it as an added znode, or as a payload error if its codec rejects empty data.
#[tokio::test]
async fn receipts_of_other_recipes_are_not_cached() -> TestResult {
    let (service, client) = start_with_client().await?;
    let root = create_znode(&service, "config").await?;
    // The cache finds the first receipt in a listing, and the second one through its watch.
    create(&client, &format!("{root}/_r_67e55044-10b1-426f-9247-bb680e5fe0c8"), "").await?;
    let mut replayer = CacheEventReplayer::synced(&text_cache(&client, &root).without_root().await?).await?;
    create(&client, &format!("{root}/_r_67e55044-10b1-426f-9247-bb680e5fe0c9"), "").await?;
    create(&client, &format!("{root}/_r_other"), "1").await?;
    replayer.apply_until("+_r_other=1").await?;
    assert_eq!(replayer.take_log(), ["Resynced", "+_r_other=1"]);
    Ok(())
}

/// Regression test: if the codec or the filter panicked, `ready` reported a session expiry, and the event stream ended
/// without an error.
#[tokio::test]
async fn panicking_filter_is_reported() -> TestResult {
    let (service, client) = start_with_client().await?;
    let root = create_znode(&service, "config").await?;
    create(&client, &format!("{root}/a"), "").await?;
    let cache = text_cache(&client, &root).filter(|path| panic!("cannot filter {path}")).await?;
    assert_matches!(soon("the load ends", cache.ready()).await?, Err(Error::Invalid(_)));
    assert_matches!(cache.events().next().await, Some(Err(Error::Invalid(_))));
    Ok(())
}

/// Regression test: if the codec panicked on one payload, the whole cache stopped updating.
#[tokio::test]
async fn codec_panic_makes_only_its_znode_unreadable() -> TestResult {
    let (_service, client, root) = start_with_tree().await?;
    let bad = format!("{root}/b");
    client.set_data(&bad, "bad", Version::Any).await?;
    let cache = CacheBuilder::<String>::new(root, crate::queue::PanickingCodec).on(&client).await?;
    soon("the load ends", cache.ready()).await??;
    let snapshot = cache.snapshot();
    assert_eq!(snapshot.unreadable().map(|(path, _)| path).collect::<Vec<_>>(), [bad.as_str()]);
    client.set_data(&bad, "good", Version::Any).await?;
    CacheEventReplayer::new(&cache).apply_until("+b=good").await
}

/// Regression test: the cache removed the grandchildren of an excluded root when that root became readable.
#[tokio::test]
async fn excluded_root_that_becomes_readable_keeps_its_descendants() -> TestResult {
    let (service, client) = start_with_client().await?;
    let root = create_znode(&service, "tree").await?;
    service.set_permissions(&root, "cdwa").await?;
    client.sync(&root).await?;
    let cache = text_cache(&client, &root).without_root().await?;
    let mut replayer = CacheEventReplayer::synced(&cache).await?;
    create(&client, &format!("{root}/a"), "1").await?;
    create(&client, &format!("{root}/a/b"), "2").await?;
    replayer.apply_until("+b=2").await?;
    replayer.take_log();
    service.set_permissions(&root, "cdrwa").await?;
    client.set_data(&root, "x", Version::Any).await?;
    create(&client, &format!("{root}/z"), "").await?;
    replayer.apply_until("+z=").await?;
    assert_eq!(replayer.take_log(), ["+z="]);
    Ok(())
}

/// Regression test: after an excluded root was deleted, the cache kept a child whose deletion had sent no event.
#[tokio::test]
async fn deleting_an_excluded_root_removes_its_unreadable_children() -> TestResult {
    let (service, client) = start_with_client().await?;
    let root = create_znode(&service, "tree").await?;
    let child = format!("{root}/a");
    create(&client, &child, "1").await?;
    let cache = text_cache(&client, &root).without_root().await?;
    let mut replayer = CacheEventReplayer::synced(&cache).await?;
    service.set_permissions(&child, "cdwa").await?;
    client.delete(&child, Version::Any).await?;
    client.delete(&root, Version::Any).await?;
    replayer.apply_until("-a").await
}

/// Regression test: a cache stopped for good if the watch limit was reached when it moved to a new session.
#[tokio::test]
async fn cache_recovers_from_the_watch_limit_in_a_new_session() -> TestResult {
    let (_directory, server, other) = start_with_watch_limit(4).await?;
    let service = TestService::external(server.address().to_string());
    let (client, proxy) = service.client_with_proxy().await?;
    let root = format!("/{}", "x".repeat(2500));
    let cache = text_cache(&client, &root).await?;
    cache.ready().await?;
    proxy.partition().await;
    service.expire(&client).await?;
    let is_watched = async || Ok(other.watch(&root, AddWatchMode::Persistent).await.ok());
    let _watch = eventually("the other client uses up the limit", is_watched, Option::is_some).await?;
    proxy.heal();
    eventually("the cache retries", async || Ok(proxy.request_count(OpCode::AddWatch)), |count| *count >= 3).await?;
    create(&other, &root, "new").await?;
    other.close().await?;
    eventually("the cache is updated", async || Ok(cache.get(&root).is_some()), |is_cached| *is_cached).await?;
    Ok(())
}
