//! Tests `Client::walk`, and the recursive delete that uses it, against a scripted server.
#![cfg(feature = "client")]
#![allow(clippy::disallowed_methods, reason = "a test starts tasks as an application does")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::task::{Context, Waker};

use menagerie_core::client::TreeWalk;
use menagerie_core::wire::jute::Decode;
use menagerie_core::wire::proto::{GetChildren2Response, MultiResponse, MultiResult, WatchableReadRequest};
use menagerie_core::wire::{OpCode, Stat};

use crate::scripted::{NO_NODE, ScriptedServer, ScriptedServerConnection, TEST_TIMEOUT, data};

/// The child names of each znode, by path. A path that is not a key does not exist.
type FakeTree = BTreeMap<String, Vec<String>>;

fn tree(nodes: &[(&str, &[&str])]) -> FakeTree {
    nodes.iter().map(|(path, names)| ((*path).into(), names.iter().map(|name| (*name).into()).collect())).collect()
}

/// Answers one `getChildren2` request and returns its path.
async fn answer_one(connection: &mut ScriptedServerConnection, tree: &FakeTree) -> String {
    let request = connection.expect(OpCode::GetChildren2).await;
    let path = WatchableReadRequest::from_bytes(&request.record).unwrap().path;
    match tree.get(&path) {
        Some(children) => {
            let stat = Stat { num_children: children.len() as i32, ..Stat::default() };
            connection.answer(&request, 1, &GetChildren2Response { children: children.clone(), stat }).await;
        }
        None => connection.reply(request.xid, 1, NO_NODE, &[]).await,
    }
    path
}

/// Spawns a task that answers requests until the connection closes.
fn serve(mut connection: ScriptedServerConnection, tree: FakeTree) {
    tokio::spawn(async move {
        loop {
            answer_one(&mut connection, &tree).await;
        }
    });
}

/// Runs the walk to completion and returns one line per visited znode or error.
async fn lines_of(mut walk: TreeWalk) -> Vec<String> {
    let mut lines = Vec::new();
    while let Some(item) = tokio::time::timeout(TEST_TIMEOUT, walk.next()).await.unwrap() {
        lines.push(match item {
            Ok(node) => format!("{} {} {}", node.depth, node.path, node.stat.num_children),
            Err(error) => error.to_string(),
        });
    }
    lines
}

#[tokio::test]
async fn walk_is_preorder_with_sorted_siblings() {
    let (_server, client, connection) = ScriptedServer::with_client().await;
    let tree =
        tree(&[("/", &["b", "a"]), ("/a", &["y", "x"]), ("/a/x", &[]), ("/a/y", &[]), ("/b", &["z"]), ("/b/z", &[])]);
    serve(connection, tree);
    let lines = lines_of(client.walk("/")).await;
    assert_eq!(lines, ["0 / 2", "1 /a 2", "2 /a/x 0", "2 /a/y 0", "1 /b 1", "2 /b/z 0"]);
    let lines = lines_of(client.chroot("/a").unwrap().walk("/")).await;
    assert_eq!(lines, ["0 / 2", "1 /x 0", "1 /y 0"]);
}

#[tokio::test]
async fn deleted_znode_is_skipped_but_a_missing_root_is_an_error() {
    let (_server, client, connection) = ScriptedServer::with_client().await;
    serve(connection, tree(&[("/", &["a", "gone"]), ("/a", &["gone"])]));
    assert_eq!(lines_of(client.walk("/")).await, ["0 / 2", "1 /a 1"]);
    assert_eq!(lines_of(client.walk("/none")).await, ["GetChildren2 /none: NONODE"]);
    assert!(client.walk("relative").next().await.unwrap().is_err());
}

#[tokio::test]
async fn requests_in_flight_are_bounded() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let names: Vec<String> = (0..1000).map(|n| format!("{n:04}")).collect();
    let mut tree: FakeTree = names.iter().map(|name| (format!("/{name}"), Vec::new())).collect();
    tree.insert("/".into(), names);
    let mut walk = client.walk("/");
    let (root, _) = tokio::join!(walk.next(), answer_one(&mut connection, &tree));
    root.unwrap().unwrap();
    // The first poll sends the read-ahead requests. The `sync` is queued after them and marks their end.
    assert!(is_pending(&mut walk));
    let _sync = client.sync("/");
    let mut requests = 0;
    while connection.request().await.op == OpCode::GetChildren2 {
        requests += 1;
    }
    assert_eq!(requests, 64);
    drop(walk);
    drop(connection);
    serve(server.accept_session().await.0, tree);
    let lines = lines_of(client.walk("/")).await;
    assert_eq!(lines.len(), 1001);
}

/// Polls the walk once and returns whether it is pending.
fn is_pending(walk: &mut TreeWalk) -> bool {
    let next = std::pin::pin!(walk.next());
    next.poll(&mut Context::from_waker(Waker::noop())).is_pending()
}

#[tokio::test]
async fn walk_yields_errors_and_continues() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let tree = tree(&[("/", &["a", "b"]), ("/a", &["x"]), ("/a/x", &[]), ("/b", &[])]);
    let mut walk = client.walk("/");
    let (root, _) = tokio::join!(walk.next(), answer_one(&mut connection, &tree));
    assert_eq!(root.unwrap().unwrap().path, "/");
    // Deny listing `/a`, then drop the connection before answering for `/b`.
    let (refused, _) = tokio::join!(walk.next(), connection.expect_and_reply(OpCode::GetChildren2, 1, -102));
    assert_eq!(refused.unwrap().unwrap_err().to_string(), "GetChildren2 /a: NOAUTH");
    drop(connection);
    assert!(walk.next().await.unwrap().unwrap_err().is_connection_loss());
    serve(server.accept_session().await.0, tree);
    assert_eq!(lines_of(walk).await, ["1 /b 0"]);
}

#[tokio::test]
async fn walk_honors_max_depth_and_marks_the_last_sibling() {
    let (_server, client, connection) = ScriptedServer::with_client().await;
    serve(connection, tree(&[("/", &["b", "a"]), ("/a", &["deep"]), ("/a/deep", &[]), ("/b", &[])]));
    let mut walk = client.walk("/").max_depth(1);
    let mut seen = Vec::new();
    while let Some(node) = tokio::time::timeout(TEST_TIMEOUT, walk.next()).await.unwrap() {
        let node = node.unwrap();
        seen.push((node.path, node.is_last, node.stat.num_children));
    }
    let expected = [("/", true, 2), ("/a", false, 1), ("/b", true, 0)];
    assert_eq!(seen, expected.map(|(path, is_last, children)| (path.to_owned(), is_last, children)));
}

/// Regression test: on a ZooKeeper follower that did not have the znode yet, `delete_recursive` succeeded without
/// deleting it.
#[tokio::test]
async fn recursive_delete_finds_a_znode_that_the_server_has_not_applied_yet() {
    let (_server, client, mut connection) = ScriptedServer::with_client().await;
    let (mut is_caught_up, mut is_deleted) = (false, false);
    let follower = async {
        loop {
            let request = connection.request().await;
            match request.op {
                OpCode::Sync => {
                    is_caught_up = true;
                    connection.reply(request.xid, 2, 0, &request.record).await;
                }
                OpCode::GetChildren2 if is_caught_up => {
                    let response = GetChildren2Response { children: Vec::new(), stat: Stat::default() };
                    connection.answer(&request, 2, &response).await;
                }
                OpCode::Multi => {
                    is_deleted = true;
                    connection.answer(&request, 3, &MultiResponse { results: vec![MultiResult::Deleted] }).await;
                }
                _ => connection.reply(request.xid, 1, NO_NODE, &[]).await,
            }
        }
    };
    tokio::select! {
        result = client.delete_recursive("/a") => result.unwrap(),
        () = follower => {}
    }
    assert!(is_deleted);
}

/// Regression test: a call during an outage relied on the previous server's announcement of the extensions. If the next
/// server ran ZooKeeper, the unknown opcode made it close the connection, which also failed the other queued calls.
#[tokio::test]
async fn call_during_an_outage_asks_the_next_server_for_extensions() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let menagerie = async {
        connection.expect_and_answer(OpCode::GetData, 1, &data("")).await;
        connection.expect_and_reply(OpCode::RemoveRecursive, 2, 0).await;
    };
    let (deleted, ()) = tokio::join!(client.delete_recursive("/a"), menagerie);
    deleted.unwrap();
    connection.disconnect().await;
    while client.state().is_connected() {
        tokio::task::yield_now().await;
    }
    let mut delete = std::pin::pin!(client.delete_recursive("/b"));
    assert!(delete.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    let (mut connection, _) = server.accept_session().await;
    connection.expect(OpCode::GetData).await;
}

/// Regression test: each prefetched listing reported the same lost connection, and was then sent again by itself.
#[tokio::test]
async fn walk_reports_a_lost_connection_once() {
    let (server, client, mut connection) = ScriptedServer::with_client().await;
    let tree = tree(&[("/", &["a", "b", "c"]), ("/a", &[]), ("/b", &[]), ("/c", &[])]);
    let lines = tokio::spawn(lines_of(client.walk("/")));
    answer_one(&mut connection, &tree).await;
    for _ in 0..3 {
        connection.expect(OpCode::GetChildren2).await;
    }
    connection.disconnect().await;
    serve(server.accept_session().await.0, tree);
    let lines = lines.await.unwrap();
    assert!(lines[1].contains("connection lost"), "{lines:?}");
    assert_eq!(lines[2..], ["1 /a 0", "1 /b 0", "1 /c 0"]);
}
