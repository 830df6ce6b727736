//! Tests for the guarantees of `PersistentNode`.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use futures_util::{FutureExt, StreamExt, stream};
use menagerie_core::client::{Client, CreateOptions, Version};
use menagerie_core::embedded::Server;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::persistent_node::PersistentNodeKind;
use menagerie_recipes::{Error, MissingParentPolicy, NodeConflictPolicy, PersistentNode, PersistentNodeStatus};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::support::{
    FaultProxy, ProxyFault, TestResult, create_znode, create_znodes, eventually, expire_and_wait, skip_time, soon,
    spawn, start_with_client, start_with_follower, start_with_proxy, start_with_proxy_and_other,
    start_with_two_clients, wait_for_fault, with_fault,
};

/// The kind of a TTL znode that does not expire during a test.
const LONG_TTL: PersistentNodeKind = PersistentNodeKind::Ttl(Duration::from_hours(1));

/// Waits until the status of a maintained znode is `Absent`.
pub(crate) async fn wait_until_absent(status: &mut watch::Receiver<PersistentNodeStatus>) -> TestResult {
    soon("the znode is absent", status.wait_for(|status| matches!(status, PersistentNodeStatus::Absent))).await??;
    Ok(())
}

/// Waits until the status of a maintained znode is `Present`.
pub(crate) async fn wait_until_present(status: &mut watch::Receiver<PersistentNodeStatus>) -> TestResult {
    let present = status.wait_for(|status| matches!(status, PersistentNodeStatus::Present { .. }));
    soon("the znode is present", present).await??;
    Ok(())
}

/// Waits until a maintained znode is present in a session other than `old`, and returns the new session id.
pub(crate) async fn wait_for_new_session(
    mut status: watch::Receiver<PersistentNodeStatus>,
    old: i64,
) -> TestResult<i64> {
    let is_new = |status: &_| matches!(status, PersistentNodeStatus::Present { session } if *session != old);
    match &*soon("the znode is recreated", status.wait_for(is_new)).await?? {
        PersistentNodeStatus::Present { session } => Ok(*session),
        other => Err(format!("{other:?}").into()),
    }
}

/// Returns the data of `path`, or `None` if the znode does not exist.
pub(crate) async fn data(client: &Client, path: &str) -> TestResult<Option<String>> {
    match client.get_data(path).await {
        Err(error) if error.is_no_node() => Ok(None),
        found => Ok(Some(String::from_utf8(found?.0.to_vec())?)),
    }
}

#[tokio::test]
async fn znode_is_restored_after_deletion_or_overwrite() -> TestResult {
    let (service, client) = start_with_client().await?;
    for kind in [PersistentNodeKind::Ephemeral, PersistentNodeKind::Persistent, PersistentNodeKind::Container] {
        let path = service.path("kept");
        let node = PersistentNode::start(&path, kind, "one").on(&client).await?;
        let wait_for_data = async |wanted: &str| {
            let is_wanted = |data: &Option<String>| data.as_deref() == Some(wanted);
            eventually("the znode has the expected data", || data(&client, &path), is_wanted).await
        };
        wait_for_data("one").await?;
        client.delete(&path, Version::Any).await?;
        wait_for_data("one").await?;
        client.set_data(&path, "foreign data", Version::Any).await?;
        wait_for_data("one").await?;
        node.set("two").await?;
        client.delete(&path, Version::Any).await?;
        wait_for_data("two").await?;
        node.remove().await?;
        assert_eq!(data(&client, &path).await?, None);
        drop(PersistentNode::start(&path, kind, "three").on(&client).await?);
        eventually("the dropped znode is removed", || data(&client, &path), Option::is_none).await?;
        let last = service.client().await?;
        drop((PersistentNode::start(&path, kind, "four").on(&last).await?, last));
        eventually("the znode is removed after the last client is dropped", || data(&client, &path), Option::is_none)
            .await?;
    }
    Ok(())
}

/// Regression test: a persistent `PersistentNode` adopted another session's ephemeral znode, and disappeared when that
/// session ended.
#[tokio::test]
async fn persistent_znode_waits_for_or_replaces_a_foreign_ephemeral() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    for (kind, on_conflict) in [
        (PersistentNodeKind::Persistent, NodeConflictPolicy::Wait),
        (PersistentNodeKind::Container, NodeConflictPolicy::Replace),
    ] {
        let path = service.path(&format!("{on_conflict:?}"));
        service.create_znode(&path).await?;
        let path = format!("{path}/name");
        other.create(&path, "theirs", CreateMode::Ephemeral).await?;
        let keeping =
            spawn(PersistentNode::start(&path, kind, "ours").on(&client).on_conflict(on_conflict).into_future());
        if on_conflict == NodeConflictPolicy::Wait {
            eventually("the waiter has set its watch", || service.watches(), |count| *count == 1).await?;
            assert_eq!(data(&other, &path).await?.as_deref(), Some("theirs"));
            other.delete(&path, Version::Any).await?;
        }
        let node = soon("the znode is created", keeping).await???;
        let (found, stat) = client.get_data(&path).await?;
        assert_eq!((&found[..], stat.ephemeral_owner), (&b"ours"[..], 0));
        node.remove().await?;
    }
    Ok(())
}

#[tokio::test]
async fn scenario_07_znode_is_recreated_after_session_expiry() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let node = PersistentNode::start(service.path("kept"), PersistentNodeKind::Ephemeral, "here").on(&client).await?;
    let old = client.session_id();
    service.expire(&client).await?;
    wait_for_new_session(node.status(), old).await?;
    other.sync(node.path()).await?;
    let (found, stat) = other.get_data(node.path()).await?;
    assert_eq!(found, "here");
    assert_ne!(stat.ephemeral_owner, old);
    soon("`remove` returns", node.remove()).await??;
    Ok(())
}

/// Regression test: two `PersistentNode` owners of one znode overwrote each other's data as fast as the server allowed,
/// indefinitely.
#[tokio::test]
async fn competing_owners_back_off() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("kept");
    let one = PersistentNode::start(&path, PersistentNodeKind::Persistent, "one").on(&client).await?;
    let two = PersistentNode::start(&path, PersistentNodeKind::Persistent, "two").on(&other).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let version = client.get_data(&path).await?.1.version;
    assert!((1..30).contains(&version), "written {version} times");
    // An explicit `set` still completes while the owners compete.
    soon("`set` returns", one.set("three")).await??;
    drop((one, two));
    Ok(())
}

/// Regression test: against a client that wrote the znode constantly, an update was retried without a delay.
#[tokio::test]
async fn update_backs_off_against_a_constant_writer() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let node = PersistentNode::start(service.path("kept"), PersistentNodeKind::Ephemeral, "one").on(&client).await?;
    let writes = stream::repeat_with(|| other.set_data(node.path(), "one", Version::Any)).buffered(8);
    let start = Instant::now();
    drop(timeout(Duration::from_secs(1), join(writes.for_each(async |_| ()), node.set("two"))).await);
    // Each delay follows at most three writes. The seventh delay and all later ones last a second.
    let attempts = proxy.request_count(OpCode::SetData) as u64;
    assert!(attempts <= 3 * (7 + start.elapsed().as_secs()), "{attempts} attempts");
    let is_updated = |data: &Option<String>| data.as_deref() == Some("two");
    eventually("the update is written", || data(&client, node.path()), is_updated).await.map(drop)
}

/// Regression test: each `set` restarted the attempt to open a new session, so frequent calls prevented the znode from
/// being recreated.
#[tokio::test]
async fn frequent_sets_do_not_prevent_recreation_after_expiry() -> TestResult {
    let (service, client) = start_with_client().await?;
    let node = PersistentNode::start(service.path("kept"), PersistentNodeKind::Ephemeral, "here").on(&client).await?;
    let old = client.session_id();
    service.expire(&client).await?;
    let set = async {
        for number in 0..u64::MAX {
            drop(node.set(number.to_string()).now_or_never());
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        () = set => {}
        back = wait_for_new_session(node.status(), old) => drop(back?),
    }
    node.set("last").await?;
    assert_eq!(data(&service.client().await?, node.path()).await?.as_deref(), Some("last"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_and_remove_survive_lost_replies() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = create_znode(&service, "kept").await?;
    client.delete(&path, Version::Any).await?;
    for (kind, op) in
        [(PersistentNodeKind::Ephemeral, OpCode::Create2), (PersistentNodeKind::Container, OpCode::CreateContainer)]
    {
        let start = || PersistentNode::start(&path, kind, "here").on(&client);
        let node = with_fault(&proxy, ProxyFault::BeforeReply(op), start).await??;
        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Delete), || node.remove()).await??;
        assert_eq!(data(&client, &path).await?, None);
    }
    Ok(())
}

/// Regression test: a persistent znode leaked when its handle was dropped during a partition and the session expired
/// before the client reconnected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_persistent_znode_is_removed_in_the_next_session() -> TestResult {
    let (service, other) = start_with_client().await?;
    let proxy = FaultProxy::start(service.hosts()).await?;
    for kind in [PersistentNodeKind::Persistent, PersistentNodeKind::Container] {
        let (client, path) = (proxy.client().await?, service.path("kept"));
        let node = PersistentNode::start(&path, kind, "here").on(&client).await?;
        let session = client.session();
        proxy.partition().await;
        drop((node, client));
        service.expire(session).await?;
        assert_eq!(data(&other, &path).await?.as_deref(), Some("here"), "{kind:?}");
        proxy.heal();
        eventually("the znode is removed", || data(&other, &path), Option::is_none).await?;
    }
    Ok(())
}

#[tokio::test]
async fn ttl_znode_is_touched_as_in_curator() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("kept");
    let touch = format!("{path}/touch");
    let ttl = Duration::from_secs(10);
    let node = PersistentNode::start(&path, PersistentNodeKind::Ttl(ttl), "here").on(&client).await?;
    // One round trip lets the background task start its timer.
    client.sync("/").await?;
    for touches in 1..=3 {
        skip_time(ttl / 2).await?;
        let version = async || Ok(client.get_data(&touch).await?.1.version);
        eventually("the child is touched", version, |version| *version >= touches).await?;
    }
    assert_eq!(client.get_data(&path).await?.0, "here");
    client.delete(&touch, Version::Any).await?;
    skip_time(ttl / 2).await?;
    eventually("the child is recreated", || data(&client, &touch), Option::is_some).await?;
    node.remove().await?;
    assert_eq!(data(&client, &path).await?, None);
    // A crashed process leaves both znodes behind, and the next owner adopts them.
    client.create(&path, "left", CreateMode::Container).await?;
    client.create(&touch, "", CreateMode::Persistent).await?;
    let node = PersistentNode::start(&path, PersistentNodeKind::Ttl(ttl), "here").on(&client).await?;
    assert_eq!(data(&client, &path).await?.as_deref(), Some("here"));
    drop(node);
    // The `touch` child must be deleted first. Regression test: deleting the parent first failed, and left the parent
    // behind.
    eventually("both znodes are removed", || data(&client, &path), Option::is_none).await?;
    Ok(())
}

/// Regression test: the TTL znode was a container, which the server reaps only after it has had a child. If the process
/// died before creating the child, the znode leaked.
#[tokio::test]
async fn promise_08_ttl_znode_is_removed_when_its_process_dies() -> TestResult {
    let check_interval = Duration::from_millis(100);
    let server =
        Server::builder().extended_types_enabled(true).container_check_interval(check_interval).start().await?;
    let (proxy, other) =
        (FaultProxy::start(&server.connect_string()).await?, Client::connect(server.connect_string()).await?);
    let client = proxy.client().await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::SetData));
    let keep =
        PersistentNode::start("/kept", PersistentNodeKind::Ttl(2 * check_interval), "here").on(&client).into_future();
    tokio::select! {
        kept = keep => return Err(format!("returned {kept:?} while partitioned").into()),
        fired = wait_for_fault(&proxy) => fired?,
    }
    eventually("the znode is removed", || data(&other, "/kept"), Option::is_none).await?;
    Ok(())
}

/// Regression test: after a session expiry, the `touch` child of a TTL znode was not updated until the TTL had elapsed.
#[tokio::test]
async fn ttl_znode_is_touched_immediately_in_a_new_session() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let ttl = Duration::from_secs(40);
    let start = Instant::now();
    let node = PersistentNode::start(service.path("kept"), PersistentNodeKind::Ttl(ttl), "here").on(&client).await?;
    expire_and_wait(&service, &client).await?;
    // Wait for the new session first, so that skipping time does not interrupt its handshake.
    client.exists("/").await?;
    // Advance to the time when the first write to the `touch` child is due.
    skip_time(ttl / 2).await?;
    let touch = format!("{}/touch", node.path());
    let version = async || Ok(other.get_data(&touch).await?.1.version);
    eventually("the child is touched", version, |version| *version > 0).await?;
    let after = start.elapsed();
    assert!(after < ttl, "touched after {after:?}");
    Ok(())
}

/// Regression test: an adopted `touch` child kept its shorter TTL, so both znodes expired between two writes.
#[tokio::test]
async fn adopted_touch_child_is_recreated_with_the_new_ttl() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let (path, touch) = (create_znode(&service, "kept").await?, service.path("kept/touch"));
    other.create(&touch, "", CreateOptions::new(CreateMode::Persistent).ttl(Duration::from_mins(10))).await?;
    let old = other.get_data(&touch).await?.1.czxid;
    let _node = PersistentNode::start(path, PersistentNodeKind::Ttl(Duration::from_hours(1)), "").on(&client).await?;
    assert_ne!(client.get_data(&touch).await?.1.czxid, old);
    Ok(())
}

/// Regression test: a start that was not allowed to overwrite an existing znode failed, and then deleted that znode.
#[tokio::test]
async fn refused_start_keeps_the_existing_znode() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (other, path) = (service.client().await?, service.path("protected"));
    service.create_znode(&path).await?;
    other.set_data(&path, "old", Version::Any).await?;
    service.set_permissions(&path, "ra").await?;
    let refused = PersistentNode::start(&path, PersistentNodeKind::Persistent, "new").on(&client).await;
    assert!(refused.is_err(), "{refused:?}");
    // Closing the client waits for any cleanup.
    client.close().await?;
    other.sync(&path).await?;
    assert_eq!(data(&other, &path).await?.as_deref(), Some("old"));
    Ok(())
}

/// Regression test: a TTL start adopted an existing znode, failed because it was not allowed to create or write the
/// `touch` child, and then deleted the znode and any existing child.
#[tokio::test]
async fn refused_touch_keeps_the_adopted_znodes() -> TestResult {
    let (service, other) = start_with_client().await?;
    let [childless, parent, touch] = create_znodes(&service, ["childless", "parent", "parent/touch"]).await?;
    service.set_permissions(&childless, "drwa").await?;
    service.set_permissions(&touch, "ra").await?;
    let client = service.client().await?;
    for path in [&childless, &parent] {
        let refused = PersistentNode::start(path, LONG_TTL, "").on(&client).await;
        assert_matches!(refused, Err(Error::Client(_)));
    }
    // Closing the client waits for any cleanup.
    client.close().await?;
    other.sync(&parent).await?;
    for path in [&childless, &parent, &touch] {
        assert!(other.exists(path).await?.is_some(), "{path} was deleted");
    }
    Ok(())
}

/// Regression test: a refused delete of the `touch` child was retried in the background. Once the ACL was repaired, it
/// deleted the child although the next owner had adopted it.
#[tokio::test]
async fn refused_removal_keeps_the_touch_child_of_the_next_owner() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("kept");
    let first = PersistentNode::start(&path, LONG_TTL, "here").on(&client).await?;
    service.set_permissions(&path, "crwa").await?;
    assert!(soon("the removal returns", first.remove()).await?.is_err());
    let _next = PersistentNode::start(&path, LONG_TTL, "here").on(&client).await?;
    service.set_permissions(&path, "cdrwa").await?;
    // A slow machine retries less often in this time, so it cannot make the test fail.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(service.children(&path).await?, ["touch"]);
    Ok(())
}

/// Regression test: after a fatal error had ended the maintenance of a TTL znode, its handle kept writing the `touch`
/// child at that path. Removing the handle then deleted the child of the next owner.
#[tokio::test]
async fn ended_ttl_handle_keeps_the_touch_child_of_the_next_owner() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (directory, path, touch) = (service.path("dir"), service.path("dir/kept"), service.path("dir/kept/touch"));
    service.create_znode(&directory).await?;
    let first =
        PersistentNode::start(&path, LONG_TTL, "here").on(&client).parents(MissingParentPolicy::Require).await?;
    let mut status = first.status();
    client.multi().delete(&touch, -1).delete(&path, -1).delete(&directory, -1).commit().await?;
    soon("the maintenance ends", status.wait_for(|status| matches!(status, PersistentNodeStatus::Ended(_)))).await??;

    let _next = PersistentNode::start(&path, LONG_TTL, "here").on(&client).await?;
    assert!(soon("the removal returns", first.remove()).await?.is_err());
    assert_eq!(service.children(&path).await?, ["touch"]);
    Ok(())
}

/// Regression test: a znode was replaced during a partition. The old handle was not allowed to write the new znode, so
/// it ended, and deleted the new owner's znodes.
#[tokio::test]
async fn handle_that_cannot_write_a_replacement_keeps_it() -> TestResult {
    for (kind, leaf) in [(PersistentNodeKind::Persistent, "kept"), (LONG_TTL, "kept/touch")] {
        let (service, client, proxy) = start_with_proxy().await?;
        let (other, path, leaf) = (service.client().await?, service.path("kept"), service.path(leaf));
        let first = PersistentNode::start(&path, kind, "first").on(&client).await?;
        let mut status = first.status();
        proxy.partition().await;
        other.sync(&path).await?;
        other.delete_recursive(&path).await?;
        service.create_znode(&path).await?;
        if leaf != path {
            service.create_znode(&leaf).await?;
        }
        service.set_permissions(&path, "cdra").await?;
        proxy.heal();
        soon("the handle ends", status.wait_for(|status| matches!(status, PersistentNodeStatus::Ended(_)))).await??;
        assert!(soon("the removal returns", first.remove()).await?.is_err());
        // Closing the client waits for any cleanup.
        client.close().await?;
        other.sync(&path).await?;
        assert!(other.exists(&leaf).await?.is_some(), "{leaf} was deleted");
    }
    Ok(())
}

/// Regression test: a removal began during a partition that outlasted the TTL. After the reconnect, it deleted the
/// `touch` child of the next owner, whose znode the server could then reap.
#[tokio::test]
async fn removal_during_a_partition_keeps_the_touch_child_of_the_next_owner() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("kept");
    let first = PersistentNode::start(&path, LONG_TTL, "first").on(&client).await?;
    proxy.partition().await;
    let mut removal = Box::pin(first.remove());
    assert!((&mut removal).now_or_never().is_none());
    other.sync(&path).await?;
    other.delete_recursive(&path).await?;
    let _next = PersistentNode::start(&path, LONG_TTL, "next").on(&other).await?;
    assert!((&mut removal).now_or_never().is_none());
    proxy.heal();
    soon("the removal returns", removal).await??;
    other.sync(&path).await?;
    assert_eq!(other.get_children(&path).await?, ["touch"]);
    assert_eq!(other.get_data(&path).await?.1.version, 0);
    Ok(())
}

/// Regression test: the deletes of the znode and its `touch` child ran concurrently, so the znode could stay behind.
#[tokio::test]
async fn ended_ttl_handle_deletes_its_znode_and_the_touch_child() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("kept");
    let _node = PersistentNode::start(&path, LONG_TTL, "here").on(&client.bind_session()).await?;
    expire_and_wait(&service, &client).await?;
    let other = service.client().await?;
    eventually("both znodes are deleted", async || Ok(other.exists(&path).await?), Option::is_none).await?;
    Ok(())
}

/// Regression test: if a TTL znode was deleted before its `touch` child existed, and could not be recreated, the start
/// retried the create of the child forever.
#[tokio::test]
async fn ttl_start_fails_if_the_znode_cannot_be_recreated() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let (other, directory, path) = (service.client().await?, service.path("dir"), service.path("dir/kept"));
    service.create_znode(&directory).await?;
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::SetData));
    let start = PersistentNode::start(&path, LONG_TTL, "here");
    let starting = spawn(start.on(&client).parents(MissingParentPolicy::Require).into_future());
    wait_for_fault(&proxy).await?;
    other.multi().delete(&path, -1).delete(&directory, -1).commit().await?;
    proxy.heal();
    assert_matches!(soon("the start returns", starting).await??, Err(Error::Client(error)) if error.is_no_node());
    Ok(())
}

/// Regression test: the status stayed `Present` after the znode was removed or its handle was dropped. Group members
/// and service registrations had the same bug.
#[tokio::test]
async fn status_shows_the_end_of_a_removed_znode() -> TestResult {
    let (service, client) = start_with_client().await?;
    for name in ["removed", "dropped"] {
        let node = PersistentNode::start(service.path(name), PersistentNodeKind::Ephemeral, "").on(&client).await?;
        let mut status = node.status();
        if name == "removed" {
            node.remove().await?;
        } else {
            drop(node);
        }
        wait_until_absent(&mut status).await?;
    }
    Ok(())
}

/// Regression test: while another owner's znode occupied the path, every update stayed in memory, even after its caller
/// had stopped waiting. Group members and service registrations had the same bug.
#[tokio::test]
async fn abandoned_updates_do_not_accumulate_while_displaced() -> TestResult {
    let (service, client) = start_with_client().await?;
    let (other, path) = (service.client().await?, service.path("kept"));
    let node = PersistentNode::start(&path, PersistentNodeKind::Ephemeral, "").on(&client).await?;
    let mut status = node.status();
    other.multi().delete(&path, Version::Any).create(&path, "", CreateMode::Ephemeral).commit().await?;
    wait_until_absent(&mut status).await?;

    let updates: Vec<_> = (0..1000_u32).map(|number| Bytes::from(number.to_string())).collect();
    for update in &updates {
        assert!(node.set(update.clone()).now_or_never().is_none());
    }
    let retained = updates.iter().filter(|update| !update.is_unique()).count();
    assert!(retained < 100, "{retained} updates are still in memory");
    other.delete(&path, Version::Any).await?;
    eventually("the newest update is written", || data(&other, &path), |data| data.as_deref() == Some("999")).await?;
    Ok(())
}

/// Regression test: a lagging server still showed the keeper's own znode. Another session's znode had replaced it at
/// the same version, so `set` overwrote that znode's data. A `set` of unchanged data reported success.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn set_on_a_lagging_server_keeps_the_znode_of_another_session() -> TestResult {
    let (service, follower, fast, slow) = start_with_follower().await?;
    for new_data in ["changed", "ours"] {
        let path = service.path(new_data);
        let node = PersistentNode::start(&path, PersistentNodeKind::Ephemeral, "ours").on(&slow).await?;
        service.lag(follower).await?;
        fast.delete(&path, Version::Any).await?;
        fast.create(&path, "theirs", CreateMode::Ephemeral).await?;
        let mut set = Box::pin(node.set(new_data));
        assert!(timeout(Duration::from_millis(500), &mut set).await.is_err(), "{new_data}");
        service.catch_up();
        slow.sync(&path).await?;
        assert_eq!(data(&fast, &path).await?.as_deref(), Some("theirs"));
        fast.delete(&path, Version::Any).await?;
        soon("`set` returns once the path is free", set).await??;
    }
    Ok(())
}

/// Regression test: a new handle adopted the znode of a dropped handle of the same client. The dropped handle's
/// cleanup, which a connection loss had delayed, then deleted that znode.
#[tokio::test]
async fn new_handle_waits_for_the_cleanup_of_a_dropped_one() -> TestResult {
    for kind in [PersistentNodeKind::Persistent, LONG_TTL] {
        let (service, client, proxy) = start_with_proxy().await?;
        let path = service.path("kept");
        let start = |data: &'static str| PersistentNode::start(&path, kind, data).on(&client).into_future();
        let old = start("old").await?;
        let old_czxid = client.get_data(&path).await?.1.czxid;
        proxy.inject_all([ProxyFault::BeforeRequest(OpCode::Delete); 4]);
        drop(old);
        let _new = soon("the new handle starts", start("new")).await??;
        let (data, stat) = client.get_data(&path).await?;
        assert!(data == "new" && stat.czxid > old_czxid, "{kind:?}: {data:?}, {stat:?}");
    }
    Ok(())
}
