//! Tests for the guarantees of `Group`.

use std::assert_matches;
use std::time::Duration;

use crate::persistent_node::{wait_for_new_session, wait_until_absent, wait_until_present};
use crate::support::{
    LimitedPollOutcome, ProxyFault, TestResult, WAIT_TIMEOUT, cancel_at_each_poll, create_znode, eventually,
    expire_while_partitioned, poll_at_most, poll_once, soon, spawn, start_with_client, start_with_proxy,
    start_with_proxy_and_other, start_with_two_clients, wait_for_disconnect, wait_for_fault, wait_for_partition,
    wait_for_requests, with_fault,
};
use futures_util::future::select_all;
use futures_util::{StreamExt, stream};
use menagerie_core::client::Version;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_recipes::codec::JsonCodec;
use menagerie_recipes::group::GroupWatcher;
use menagerie_recipes::{Error, Group, NodeConflictPolicy};

/// Returns the id and payload of each member.
fn payloads(members: &GroupWatcher) -> Vec<(String, String)> {
    members.now().iter().map(|peer| (peer.id.clone(), String::from_utf8_lossy(&peer.payload).into_owned())).collect()
}

/// Waits until the members' ids and payloads equal `wanted`.
async fn wait_for_members(members: &GroupWatcher, wanted: &[(&str, &str)]) -> TestResult {
    let wanted: Vec<_> = wanted.iter().map(|(id, payload)| ((*id).to_owned(), (*payload).to_owned())).collect();
    eventually("the member list matches", async || Ok(payloads(members)), |now| *now == wanted).await?;
    Ok(())
}

#[tokio::test]
async fn observers_see_members_and_their_payloads() -> TestResult {
    let (service, client, other) = start_with_two_clients().await?;
    let path = service.path("group");
    let members = Group::at(&path).on(&other).members().await?;
    assert!(members.now().is_empty(), "a group without a znode must have no members");

    let b = Group::join(&path, "b").on(&client).payload("one").await?;
    let numbers = Group::at(&path).on(&client).with_codec::<Vec<i32>>(JsonCodec);
    let a = numbers.join("a").payload([1, 2]).await?;
    wait_for_members(&members, &[("a", "[1,2]"), ("b", "one")]).await?;
    assert_eq!(members.now()[0].session, client.session_id());
    let values: Vec<_> = numbers.members().await?.now().iter().map(|peer| peer.value().ok()).collect();
    assert_eq!(values, [Some(vec![1, 2]), None], "a member with an undecodable payload must still be listed");
    assert_eq!(service.children(&path).await?, ["a", "b"], "the layout must match Curator's");

    b.set("two").await?;
    other.sync(&path).await?;
    assert_eq!(other.get_data(b.path()).await?.0, "two", "the payload must be written when `set` returns");
    wait_for_members(&members, &[("a", "[1,2]"), ("b", "two")]).await?;
    a.leave().await?;
    wait_for_members(&members, &[("b", "two")]).await?;
    drop(b);
    wait_for_members(&members, &[]).await
}

#[tokio::test]
async fn member_stream_starts_with_the_current_list_and_reaches_the_latest() -> TestResult {
    let (service, client) = start_with_client().await?;
    let group = Group::at(service.path("group")).on(&client);
    let first = group.join("a").await?;
    let mut members = group.members().await?;
    assert_eq!(soon("the initial list arrives", members.next()).await?.ok_or("ended")?.len(), 1);
    let second = group.join("b").await?;
    assert_eq!(soon("the next list arrives", members.next()).await?.ok_or("ended")?.len(), 2);
    drop((first, second));
    while !soon("the next list arrives", members.next()).await?.ok_or("ended")?.is_empty() {}
    client.close().await?;
    assert!(soon("the stream ends", members.next()).await?.is_none(), "closing the client must end the stream");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_07_members_rejoin_after_session_expiry() -> TestResult {
    const MEMBERS: usize = 20;
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("group");
    let group = Group::at(&path).on(&client);
    let watching = group.members().await?;
    let mut members = Vec::new();
    for number in 0..MEMBERS {
        members.push(group.join(format!("m{number:02}")).payload("before").await?);
    }
    members[0].set("changed").await?;
    let old = client.session_id();
    // Without a partition, the client on ZooKeeper may notice the expiry only after its read timeout.
    expire_while_partitioned(&service, &client, &proxy).await?;
    let new = wait_for_new_session(members[0].status(), old).await?;
    for member in &members {
        assert_eq!(wait_for_new_session(member.status(), old).await?, new, "all members must share one new session");
    }
    assert_eq!(service.children(&path).await?.len(), MEMBERS);
    let is_complete =
        |list: &Vec<(i64, String)>| list.len() == MEMBERS && list.iter().all(|(session, _)| *session == new);
    let list = async || {
        let now = watching.now();
        Ok(now.iter().map(|peer| (peer.session, String::from_utf8_lossy(&peer.payload).into_owned())).collect())
    };
    let list = eventually("the observer sees all members rejoin", list, is_complete).await?;
    assert!(list[0].1 == "changed" && list[1].1 == "before", "the latest payloads must be restored: {list:?}");
    Ok(())
}

#[tokio::test]
async fn scenario_09_new_session_waits_for_the_old_sessions_znode() -> TestResult {
    let (service, old, new) = start_with_two_clients().await?;
    let path = service.path("group");
    let before = Group::join(&path, "host-7").on(&old).payload("before").await?;
    let joining = Group::join(&path, "host-7").on(&new).payload("after");
    let mut joining = Box::pin(joining.into_future());
    // Once its watch is set, the second member has seen the conflict and is waiting.
    let watches = || service.watches();
    tokio::select! {
        joined = &mut joining => return Err(format!("joined under a name that is taken: {joined:?}").into()),
        waits = eventually("the second member has set its watch", watches, |count| *count >= 2) => drop(waits?),
    }
    assert_eq!(new.get_data(before.path()).await?.0, "before");
    service.expire(&old).await?;
    let after = spawn(joining);
    // The first member would rejoin in a new session and race with the second, so drop it.
    drop(before);
    let after = soon("the second member joins", after).await???;
    let (data, stat) = new.get_data(after.path()).await?;
    assert_eq!((&data[..], stat.ephemeral_owner), (&b"after"[..], new.session_id()));
    Ok(())
}

#[tokio::test]
async fn replaced_member_does_not_take_its_name_back_until_it_is_free() -> TestResult {
    let (service, first, second) = start_with_two_clients().await?;
    let path = service.path("group");
    let replaced =
        Group::join(&path, "host-7").on(&first).payload("first").on_conflict(NodeConflictPolicy::Replace).await?;
    let replacing =
        Group::join(&path, "host-7").on(&second).payload("second").on_conflict(NodeConflictPolicy::Replace).await?;
    let mut status = replaced.status();
    wait_until_absent(&mut status).await?;
    first.sync(&path).await?;
    let (data, stat) = first.get_data(replaced.path()).await?;
    assert_eq!((&data[..], stat.ephemeral_owner), (&b"second"[..], second.session_id()));
    replacing.leave().await?;
    wait_until_present(&mut status).await
}

/// Regression test: the replacement checked the version of the old znode, so it failed for as long as the old owner
/// kept writing.
#[tokio::test]
async fn member_replaces_an_owner_that_keeps_updating_its_znode() -> TestResult {
    let (service, client, proxy, owner) = start_with_proxy_and_other().await?;
    let (group, path) = (create_znode(&service, "group").await?, service.path("group/host-7"));
    owner.create(&path, "old", CreateMode::Ephemeral).await?;
    let updates =
        stream::repeat_with(|| owner.set_data(&path, "old", Version::Any)).buffered(64).for_each(async |_| ());
    // The updates also reach the new znode. With a different payload, the member would have to outrun them.
    let join = Group::join(&group, "host-7").on(&client).payload("old").on_conflict(NodeConflictPolicy::Replace);
    let member = tokio::select! {
        () = updates => unreachable!("the stream is endless"),
        joined = soon("the member joins", join.into_future()) => joined??,
    };
    assert_eq!(client.get_data(member.path()).await?.1.ephemeral_owner, client.session_id());
    // Each failed attempt means that the version has grown, and it is ignored from version 2 on.
    assert!(proxy.request_count(OpCode::Multi) <= 3, "{} attempts", proxy.request_count(OpCode::Multi));
    Ok(())
}

#[tokio::test]
async fn two_members_of_one_session_do_not_share_a_name() -> TestResult {
    let (service, client) = start_with_client().await?;
    let group = Group::at(service.path("group")).on(&client);
    let first = group.join("a").payload("first").await?;
    let before = client.get_data(first.path()).await?.1.czxid;
    let mut second = Box::pin(group.join("a").payload("second").into_future());
    assert_matches!(poll_at_most(&mut second, 20, Duration::from_millis(200)).await, LimitedPollOutcome::Idle);
    assert_eq!(client.get_data(first.path()).await?.0, "first");
    first.leave().await?;
    let second = soon("the second member joins", second).await??;
    let (data, stat) = client.get_data(second.path()).await?;
    assert!(data == "second" && stat.czxid > before, "the second member must create its own znode");
    Ok(())
}

/// Regression test: if the `NODEEXISTS` reply to its create was lost, a member adopted the znode of another member on
/// the same session. The two then overwrote each other's payloads.
#[tokio::test]
async fn lost_reply_does_not_make_two_members_of_one_session_share_a_name() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let group = Group::at(service.path("group")).on(&client);
    let first = group.join("a").await?;
    let before = client.get_data(first.path()).await?.1.czxid;
    let reads = proxy.request_count(OpCode::GetData);
    proxy.inject(ProxyFault::BeforeReply(OpCode::Create2));
    let mut second = spawn(group.join("a").into_future());
    wait_for_requests(&proxy, OpCode::GetData, reads + 1).await?;
    assert!(!proxy.is_armed());
    let polled = poll_at_most(&mut second, 20, Duration::from_millis(500)).await;
    assert_matches!(polled, LimitedPollOutcome::Idle, "the second member must wait for the name");
    first.leave().await?;
    let second = soon("the second member joins", second).await???;
    assert!(client.get_data(second.path()).await?.1.czxid > before, "the second member must create its own znode");
    Ok(())
}

/// Regression test: two joins with one id on one session lost the replies to their creates, and both adopted the znode
/// that one of them had created.
#[tokio::test]
async fn concurrent_joins_do_not_share_a_znode_after_a_lost_reply() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = create_znode(&service, "group").await?;
    let group = Group::at(&path).on(&client);
    // Start both joins while disconnected, so that neither create is answered before the other is queued.
    proxy.partition().await;
    wait_for_disconnect(&client).await?;
    let mut joins = select_all([group.join("a").into_future(), group.join("a").into_future()]);
    drop(poll_at_most(&mut joins, 20, Duration::from_millis(200)).await);
    proxy.inject(ProxyFault::BeforeReply(OpCode::Create2));
    proxy.heal();
    let (first, _, mut others) = soon("one member joins", joins).await?;
    let (first, mut second) = (first?, others.pop().ok_or("no second join")?);
    assert!(!proxy.is_armed());
    let polled = poll_at_most(&mut second, 20, Duration::from_millis(500)).await;
    assert!(!matches!(polled, LimitedPollOutcome::Ready(_)), "the second member must wait for the name");
    first.leave().await?;
    soon("the second member joins", second).await??.leave().await?;
    Ok(())
}

/// Regression test: a join was cancelled before its create was answered. Its cleanup deleted the znode of an earlier
/// member with the same id on the same session.
#[tokio::test]
async fn cancelled_join_does_not_delete_an_earlier_member() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let group = Group::at(service.path("group")).on(&client);
    let first = group.join("a").await?;
    let reads = proxy.request_count(OpCode::GetData);
    proxy.inject_partition(ProxyFault::BeforeReply(OpCode::Create2));
    let cancelled = poll_once(group.join("a").into_future()).await;
    // The proxy closes the connection only when the reply arrives. Until then, later requests would be lost too.
    wait_for_partition(&proxy, &client).await?;
    drop(cancelled);
    proxy.heal();
    wait_for_requests(&proxy, OpCode::GetData, reads + 1).await?;
    // Let the cleanup act on the reply to its read.
    for _ in 0..3 {
        client.sync(first.path()).await?;
    }
    assert_eq!(proxy.request_count(OpCode::Delete), 0);
    Ok(())
}

/// Regression test: a join was cancelled during an outage, and repeated. The cleanup of the first join then deleted the
/// znode that the second one had created.
#[tokio::test]
async fn cancelled_join_does_not_delete_a_later_member() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = create_znode(&service, "group").await?;
    client.sync(&path).await?;
    let group = Group::at(&path).on(&client);
    proxy.inject_partition(ProxyFault::BeforeRequest(OpCode::Create2));
    let cancelled = poll_once(group.join("a").into_future()).await;
    wait_for_fault(&proxy).await?;
    let second = poll_once(group.join("a").into_future()).await;
    drop(cancelled);
    // Drop the reply to the first read of the cancelled join's cleanup. If the second join did not wait for that
    // cleanup, the retried read would find the second join's znode.
    wait_for_disconnect(&client).await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::GetData));
    proxy.heal();
    let second = soon("the second member joins", second).await??;
    // One read is lost, one is the cleanup's and one is the member's.
    wait_for_requests(&proxy, OpCode::GetData, 3).await?;
    for _ in 0..3 {
        client.sync(second.path()).await?;
    }
    assert_eq!(proxy.request_count(OpCode::Delete), 0);
    Ok(())
}

#[tokio::test]
async fn scenario_10_member_recreates_its_deleted_znode() -> TestResult {
    let (service, client) = start_with_client().await?;
    let group = Group::at(service.path("group")).on(&client);
    let member = group.join("a").payload("here").await?;
    let members = group.members().await?;
    let before = members.now()[0].token;
    let data = || crate::persistent_node::data(&client, member.path());
    for _ in 0..3 {
        client.delete(member.path(), Version::Any).await?;
        eventually("the znode is recreated", data, |data| data.as_deref() == Some("here")).await?;
    }
    let token = async || Ok(members.now().first().map(|peer| peer.token));
    eventually("the member has a new token", token, |token| token.is_some_and(|token| token > before)).await?;
    client.set_data(member.path(), "foreign payload", Version::Any).await?;
    eventually("the payload is restored", data, |data| data.as_deref() == Some("here")).await?;
    Ok(())
}

#[tokio::test]
async fn scenario_15_observer_survives_directory_deletion() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("group");
    let group = Group::at(&path).on(&client);
    let members = group.members().await?;
    for _ in 0..3 {
        let member = group.join("a").await?;
        wait_for_members(&members, &[("a", "")]).await?;
        member.leave().await?;
        wait_for_members(&members, &[]).await?;
        // Delete the empty container, as the server's reaper would.
        client.delete(&path, Version::Any).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_18_group_operations_survive_lost_replies() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("group");
    let group = Group::at(&path).on(&client);
    // Create the parent first, so that the faults hit the create of the member itself.
    group.join("first").await?.leave().await?;
    for op in [OpCode::Create2, OpCode::GetData] {
        let member = with_fault(&proxy, ProxyFault::BeforeReply(op), || group.join("a").payload("one")).await??;
        let czxid = client.get_data(member.path()).await?.1.czxid;
        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::SetData), || member.set("two")).await??;
        let (data, stat) = client.get_data(member.path()).await?;
        assert_eq!((&data[..], stat.czxid), (&b"two"[..], czxid), "the znode must not be recreated");
        with_fault(&proxy, ProxyFault::BeforeReply(OpCode::Delete), || member.leave()).await??;
        assert_eq!(service.children(&path).await?, Vec::<String>::new());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_21_observer_survives_a_reconnect() -> TestResult {
    let (service, client, proxy, other) = start_with_proxy_and_other().await?;
    let path = service.path("group");
    let members = Group::at(&path).on(&client).members().await?;
    let own = Group::join(&path, "own").on(&client).await?;
    other.sync(&path).await?;
    let czxid = other.get_data(own.path()).await?.1.czxid;
    for round in 0..3 {
        proxy.partition().await;
        let name = format!("r{round}");
        let member = Group::join(&path, &name).on(&other).await?;
        proxy.heal();
        wait_for_members(&members, &[("own", ""), (&name, "")]).await?;
        proxy.partition().await;
        member.leave().await?;
        proxy.heal();
        wait_for_members(&members, &[("own", "")]).await?;
    }
    assert_eq!(other.get_data(own.path()).await?.1.czxid, czxid, "a live session must keep its znode");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scenario_02_join_is_cancel_safe_even_with_lost_replies() -> TestResult {
    const MAX_POLLS: usize = 40;
    let (service, client, proxy) = start_with_proxy().await?;
    let path = service.path("group");
    let group = Group::at(&path).on(&client);
    let attempt = async |polls, _| {
        let polled = poll_at_most(group.join("a").into_future(), polls, WAIT_TIMEOUT).await;
        let is_complete = matches!(polled, LimitedPollOutcome::Ready(Ok(_)));
        drop(polled);
        eventually("all znodes are removed", || service.children(&path), Vec::is_empty).await?;
        service.assert_no_watches().await?;
        Ok(is_complete)
    };
    let faults =
        [None, Some(ProxyFault::BeforeRequest(OpCode::Create2)), Some(ProxyFault::BeforeReply(OpCode::Create2))];
    cancel_at_each_poll(&proxy, faults, MAX_POLLS, attempt).await
}

#[tokio::test]
async fn dropping_all_handles_removes_all_watches() -> TestResult {
    let (service, client) = start_with_client().await?;
    let group = Group::at(service.path("group")).on(&client);
    let (first, second) = (group.join("a").await?, group.join("b").await?);
    let members = group.members().await?;
    let receiver = members.watch();
    // Require only two watches, because `TestService::watches` does not count child watches on an external service.
    eventually("the watches are set", || service.watches(), |count| *count >= 2).await?;
    drop((first, second, members));
    eventually("the receiver sees the members leave", async || Ok(receiver.borrow().len()), |count| *count == 0)
        .await?;
    drop(receiver);
    service.assert_no_watches().await
}

#[tokio::test]
async fn invalid_join_fails_immediately() -> TestResult {
    let (_service, client) = start_with_client().await?;
    for name in ["", "a/b", ".", ".."] {
        let joined = Group::join("/g", name).on(&client).await;
        assert_matches!(joined, Err(Error::Invalid(_)), "{name:?}: {joined:?}");
    }
    assert_matches!(Group::join("no path", "a").on(&client).await, Err(Error::Path { .. }));
    client.close().await?;
    assert_matches!(Group::join("/g", "a").on(&client).await, Err(Error::Client(error)) if error.is_closed());
    Ok(())
}

/// Regression test: a payload that did not fit in a request ended the membership and deleted the member's znode.
#[tokio::test]
async fn oversized_payload_fails_only_its_own_set() -> TestResult {
    let (service, client) = start_with_client().await?;
    let member = Group::at(service.path("group")).on(&client).join("a").await?;
    let created = client.get_data(member.path()).await?.1.czxid;
    assert!(soon("`set` returns", member.set("x".repeat(2 << 20))).await?.is_err());
    soon("the next `set` returns", member.set("small")).await??;
    let (data, stat) = client.get_data(member.path()).await?;
    assert_eq!(data, "small");
    assert_eq!(stat.czxid, created);
    Ok(())
}

/// Regression test: the parent znode of a nested group counted as a member that never left.
#[tokio::test]
async fn non_ephemeral_child_is_not_a_member() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = service.path("group");
    let _nested = Group::join(format!("{path}/eu"), "a").on(&client).await?;
    let _member = Group::join(&path, "b").on(&client).await?;
    assert_eq!(payloads(&Group::at(&path).on(&client).members().await?), [("b".to_owned(), String::new())]);
    Ok(())
}

/// Regression test: the receipt of a write to a shared value at the group's path was listed as a member.
#[tokio::test]
async fn receipts_of_other_recipes_are_not_members() -> TestResult {
    let (service, client) = start_with_client().await?;
    let path = create_znode(&service, "group").await?;
    client.sync(&path).await?;
    client.create(&format!("{path}/_r_67e55044-10b1-426f-9247-bb680e5fe0c8"), "", CreateMode::Ephemeral).await?;
    assert_eq!(payloads(&Group::at(&path).on(&client).members().await?), []);
    Ok(())
}
