//! Tests for the znodes that recipes create. Most parent directories are containers that are reaped when empty, and all
//! znodes get the client's ACL.

use std::any::Any;
use std::time::Duration;

use menagerie_core::client::{Client, CreateOptions};
use menagerie_core::embedded::Server;
use menagerie_core::wire::{Acl, CreateMode, ErrorCode, Perms};
use menagerie_recipes::discovery::{ServiceInstance, ServiceRegistry};
use menagerie_recipes::lock::ExclusiveLock;
use menagerie_recipes::master_worker::TaskClient;
use menagerie_recipes::persistent_node::{PersistentNode, PersistentNodeKind};
use menagerie_recipes::queue::{Queue, QueueLayout};
use menagerie_recipes::rw_lock::RwLockNaming;
use menagerie_recipes::semaphore::{Semaphore, SemaphoreLimit};
use menagerie_recipes::{
    Barrier, Counter, DoubleBarrier, Election, Group, Lock, LockNaming, MissingParentPolicy, RwLock, Sequence,
    SharedValue, Topic,
};

use crate::support::{
    LONG_SESSION_TIMEOUT, TestResult, TestService, assert_client_error, client_builder, create_znode, eventually,
    expire_and_wait, soon, subtree_paths,
};

/// Type-erased guards that are kept only to be dropped later.
type RetainedTestGuards = Vec<Box<dyn Any>>;

/// Uses a range of recipes, each in its own directory under `/app`, and returns their guards.
async fn use_all_recipes(client: &Client) -> TestResult<RetainedTestGuards> {
    let queue = Queue::<String>::at("/app/queue").on(client).layout(QueueLayout::Native);
    queue.put(&"item".to_owned()).await?;
    DoubleBarrier::enter("/app/double", 1).on(client).await?.leave().await?;
    let registry = ServiceRegistry::at("/app/services").on(client);
    Ok(vec![
        Box::new(Lock::acquire("/app/lock").on(client).await?),
        Box::new(ExclusiveLock::at("/app/exclusive/lock").on(client).acquire().await?),
        Box::new(RwLock::read("/app/rw").on(client).await?),
        Box::new(Semaphore::at("/app/pool", SemaphoreLimit::Fixed(2)).on(client).acquire_many(2).await?),
        Box::new(Election::campaign("/app/deep/er/leader", "host-1").on(client).await?),
        Box::new(Group::join("/app/group", "host-1").on(client).await?),
        Box::new(PersistentNode::start("/app/nodes/one", PersistentNodeKind::Ephemeral, "").on(client).await?),
        Box::new(Barrier::hold("/app/barriers/one").on(client).await?),
        Box::new(registry.register(ServiceInstance::<()>::new("web").address("10.0.0.1")).await?),
        Box::new(queue.take().await?),
    ])
}

/// Starts a server that reaps empty containers every 100 ms, and connects a client.
async fn start_reaping_server() -> TestResult<(Server, Client)> {
    let builder = Server::builder().container_check_interval(Duration::from_millis(100));
    let server = builder.max_session_timeout(LONG_SESSION_TIMEOUT).start().await?;
    let client = TestService::external(server.connect_string()).client().await?;
    Ok((server, client))
}

#[tokio::test]
async fn recipe_directories_are_reaped_when_empty() -> TestResult {
    let (_server, client) = start_reaping_server().await?;
    let guards = use_all_recipes(&client).await?;
    let found = subtree_paths(&client, "/app").await?;
    for name in ["", "/lock", "/exclusive", "/rw", "/pool", "/pool/leases", "/deep", "/deep/er", "/deep/er/leader"] {
        assert!(found.contains(&format!("/app{name}")), "{name} is missing from {found:?}");
    }
    // This persistent directory becomes empty before the containers do, and must not be reaped.
    Lock::acquire("/kept/lock").on(&client).parents(MissingParentPolicy::Persistent).await?.release().await?;
    drop(guards);
    let queue = Queue::<String>::at("/app/queue").on(&client).layout(QueueLayout::Native);
    soon("the item is redelivered", queue.take()).await??.ack().await?;
    let left = async || subtree_paths(&client, "/app").await;
    // A `Stat` does not show whether a znode is a container, so check that the server reaps it. Persistent znodes are
    // not reaped.
    let items = ["/app", "/app/queue", "/app/queue/items"];
    eventually("only the queue's item directory remains", left, |left| *left == items).await?;
    assert!(client.exists("/kept/lock").await?.is_some());
    // Later acquisitions recreate the directories, even while the server is reaping them.
    for _ in 0..50 {
        Lock::acquire("/app/deep/lock").on(&client).await?.release().await?;
    }
    eventually("the lock directories are reaped", left, |left| *left == items).await?;
    Ok(())
}

/// Regression test: a reaped item directory restarted its sequence numbers at 0. A delayed claim for a long-finished
/// item then matched a new item with the same name and overwrote its payload.
///
/// Directories shared with Curator or Kazoo must not be containers either, because these libraries create them only
/// once.
#[tokio::test]
async fn item_directories_and_directories_shared_with_other_libraries_persist() -> TestResult {
    let (_server, client) = start_reaping_server().await?;
    let layouts = [QueueLayout::Curator, QueueLayout::Kazoo, QueueLayout::ZooKeeper, QueueLayout::Native];
    let queues = layouts.map(|layout| Queue::<String>::at(format!("/{layout:?}")).on(&client).layout(layout));
    for queue in &queues {
        queue.put(&"item".to_owned()).await?;
        queue.take().await?.ack().await?;
    }
    Lock::acquire("/lock").on(&client).naming(LockNaming::Kazoo).await?.release().await?;
    RwLock::read("/rw").on(&client).naming(RwLockNaming::Kazoo).await?.release().await?;
    // Once the second container is reaped, the reaper has checked every znode that existed when the first was reaped.
    for container in ["/first", "/second"] {
        Lock::acquire(container).on(&client).await?.release().await?;
        eventually("the container is reaped", async || Ok(client.exists(container).await?), Option::is_none).await?;
    }
    let kept =
        ["/Curator", "/Curator-locks", "/Kazoo/entries", "/Kazoo/taken", "/ZooKeeper", "/Native/items", "/lock", "/rw"];
    for kept in kept {
        assert!(client.exists(kept).await?.is_some(), "{kept} was reaped");
    }
    for gone in ["/Curator-receipts", "/Kazoo/receipts", "/ZooKeeper-locks", "/Native/locks"] {
        assert!(client.exists(gone).await?.is_none(), "{gone} is only used by Menagerie and should be reaped");
    }
    for queue in &queues {
        queue.put(&"item".to_owned()).await?;
        assert!(queue.take().await?.item().ends_with("0000000001"), "{queue:?} restarted its sequence");
    }
    Ok(())
}

/// Returns the path and ACL of `/app` and all its descendants.
async fn app_acls(client: &Client) -> TestResult<Vec<(String, Vec<Acl>)>> {
    let mut found = Vec::new();
    for path in subtree_paths(client, "/app").await? {
        match client.get_acl(&path).await {
            Ok((acl, _)) => found.push((path, acl)),
            // Recipes delete their temporary znodes in the background, which can happen after the listing.
            Err(error) if error.is_no_node() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(found)
}

#[tokio::test]
async fn recipe_znodes_get_the_clients_acl() -> TestResult {
    let service = TestService::start().await?;
    let path = create_znode(&service, "tenant").await?;
    let builder = client_builder(service.hosts()).dedicated_thread(false).auth("digest", "app:secret");
    let client = builder.acl(Acl::creator_all()).connect().await?.chroot(&path)?;
    let mut guards = use_all_recipes(&client).await?;
    let counter = Counter::at("/app/counter").on(&client);
    counter.add(1).await?;
    Topic::<u32>::at("/app/topic").on(&client).publish(&1).await?;
    assert_eq!(Sequence::next("/app/sequence").on(&client).await?.number, 0);
    guards.push(Box::new(SharedValue::<u32>::open("/app/config/size", 1).on(&client).await?));
    guards.push(Box::new(RwLock::write("/app/changed").on(&client).await?.downgrade().await?));
    guards.push(Box::new(Lock::acquire("/app/durable").on(&client).durable("host-1").await?));
    let tasks = TaskClient::new().on(&client).root("/app/work");
    guards.push(Box::new(tasks.submit_raw("idle", "").await?));
    let found = app_acls(&client).await?;
    let client_acl = vec![Acl::digest(Perms::ALL, "app:secret")];
    assert!(found.len() > 40, "{found:?}");
    let others: Vec<_> = found.iter().filter(|(_, acl)| *acl != client_acl).collect();
    assert!(others.is_empty(), "znodes with another ACL: {others:?}");

    // The ACL also applies in a replacement session and to znodes created in a transaction.
    expire_and_wait(&service, &client).await?;
    let guard = Lock::acquire("/app/later").on(&client).await?;
    guard.fenced().create("/app/later/state", "", CreateMode::Persistent).commit().await?;
    for created in ["/app/later", guard.path(), "/app/later/state"] {
        assert_eq!(client.get_acl(created).await?.0, client_acl, "{created}");
    }
    // An explicit ACL overrides the client's default.
    let open = CreateOptions::from(CreateMode::Persistent).acl(Acl::open());
    client.create("/app/open", "", open).await?;
    assert_eq!(client.get_acl("/app/open").await?.0, Acl::open());

    let unauthenticated = service.client().await?.chroot(&path)?;
    assert_client_error(Lock::acquire("/app/later").on(&unauthenticated).await, ErrorCode::NoAuth);
    Ok(())
}

/// Regression test: at the path `/`, a topic and a queue with the native or Kazoo layout built invalid paths such as
/// `//messages`.
#[tokio::test]
async fn recipes_work_at_the_root_of_a_chroot() -> TestResult {
    let service = TestService::start().await?;
    let tenants = create_znode(&service, "tenants").await?;
    let tenants = service.client().await?.chroot(&tenants)?;
    let recipes = ["lock", "rw", "semaphore", "election", "group", "sequence", "topic", "native", "kazoo", "curator"];
    for recipe in recipes {
        let chroot = format!("/{recipe}");
        tenants.create(&chroot, "", CreateMode::Persistent).await?;
        let client = tenants.chroot(&chroot)?;
        soon(recipe, Box::pin(use_at_root(recipe, &client))).await?.map_err(|error| format!("{recipe}: {error}"))?;
    }
    Ok(())
}

async fn use_at_root(recipe: &str, client: &Client) -> TestResult {
    match recipe {
        "lock" => Lock::acquire("/").on(client).await?.release().await?,
        "rw" => RwLock::read("/").on(client).await?.release().await?,
        "semaphore" => drop(Semaphore::at("/", SemaphoreLimit::Fixed(2)).on(client).acquire_many(2).await?),
        "election" => drop(Election::campaign("/", "host-1").on(client).await?),
        "group" => drop(Group::join("/", "host-1").on(client).await?),
        "sequence" => assert_eq!(Sequence::next("/").on(client).await?.number, 0),
        "topic" => {
            let topic = Topic::<u32>::at("/").on(client);
            topic.publish(&1).await?;
            assert_eq!(topic.len().await?, 1);
        }
        "native" => use_queue_at_root(QueueLayout::Native, client).await?,
        "kazoo" => use_queue_at_root(QueueLayout::Kazoo, client).await?,
        _ => use_queue_at_root(QueueLayout::Curator, client).await?,
    }
    Ok(())
}

async fn use_queue_at_root(layout: QueueLayout, client: &Client) -> TestResult {
    let queue = Queue::<String>::at("/").on(client).layout(layout);
    queue.put(&"item".to_owned()).await?;
    Ok(queue.take().await?.ack().await?)
}

/// Regression test: at the server's root, a group and a double barrier counted `/zookeeper` as a member. The barrier
/// opened with one member too few, and `leave` never returned.
#[tokio::test]
async fn system_znode_is_not_a_member() -> TestResult {
    let service = TestService::server().await?;
    let client = service.client().await?;
    assert!(Group::at("/").on(&client).members().await?.now().is_empty());
    let barrier = DoubleBarrier::at("/").on(&client);
    assert!(barrier.enter(2).timeout(Duration::from_millis(100)).await.is_err_and(|error| error.is_timeout()));
    soon("the only member leaves", barrier.enter(1).await?.leave()).await??;
    // Anywhere else, the name is an ordinary one.
    let _member = Group::join("/app", "zookeeper").on(&client).await?;
    assert_eq!(Group::at("/").on(&client.chroot("/app")?).members().await?.now().len(), 1);
    Ok(())
}
