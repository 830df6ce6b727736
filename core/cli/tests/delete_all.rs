//! Tests `deleteall` and `setAcl -R` while another client modifies the same subtree.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use crate::program::{menagerie, run_ok};

use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::wire::{Acl, CreateMode, OpCode, Perms};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Proxies one client connection to `server`, and runs `before_op` just before forwarding the first `op`
/// request whose body contains `path`.
pub(crate) async fn proxy(
    listener: TcpListener,
    server: String,
    op: OpCode,
    path: &str,
    before_op: impl Future<Output = ()>,
) {
    let (client, _) = listener.accept().await.unwrap();
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(server).await.unwrap().into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    let mut before_op = Some(before_op);
    while let Ok(length) = from_client.read_u32().await {
        let mut frame = vec![0; length as usize];
        from_client.read_exact(&mut frame).await.unwrap();
        if frame[4..8] == op.code().to_be_bytes()
            && frame.windows(path.len()).any(|part| part == path.as_bytes())
            && let Some(before_op) = before_op.take()
        {
            before_op.await;
        }
        to_server.write_all(&[&length.to_be_bytes()[..], &frame].concat()).await.unwrap();
    }
}

/// `deleteall` batches deletes in a `multi`, which fails as a whole if one znode is already gone.
#[tokio::test(flavor = "multi_thread")]
async fn deleteall_tolerates_concurrent_deletes() {
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    for path in ["/t", "/t/a", "/t/b", "/t/b/c", "/t/d"] {
        client.create(path, "", CreateMode::Persistent).await.unwrap();
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let other = client.clone();
    let before_op = async move {
        for path in ["/t/b/c", "/t/b"] {
            other.delete(path, -1).await.unwrap();
        }
    };
    tokio::spawn(proxy(listener, server.connect_string(), OpCode::Multi, "/t", before_op));
    run_ok(menagerie().args(["cli", "--server", &address, "deleteall", "/t"]));
    assert_eq!(client.get_children("/").await.unwrap(), ["zookeeper"]);
}

/// Regression test: `setAcl -R` stopped at a znode that another client had deleted, and the rest kept their old ACLs.
#[tokio::test(flavor = "multi_thread")]
async fn recursive_set_acl_tolerates_concurrent_deletes() {
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    for path in ["/t", "/t/a", "/t/b"] {
        client.create(path, "", CreateMode::Persistent).await.unwrap();
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let other = client.clone();
    let before_op = async move { other.delete("/t/a", -1).await.unwrap() };
    tokio::spawn(proxy(listener, server.connect_string(), OpCode::SetAcl, "/t/a", before_op));
    run_ok(menagerie().args(["cli", "--server", &address, "setAcl", "-R", "/t", "world:anyone:cdrwa,ip:10.0.0.7:r"]));
    assert!(client.exists("/t/a").await.unwrap().is_none(), "the concurrent delete did not run");
    let (acl, _) = client.get_acl("/t/b").await.unwrap();
    assert!(acl.contains(&Acl::ip(Perms::READ, "10.0.0.7")), "{acl:?}");
}

/// Regression test: in a script, `deleteall /t/$ID` with an unset variable deleted `/t`. `zkCli.sh` refuses that path.
#[tokio::test(flavor = "multi_thread")]
async fn scripts_cannot_write_to_a_path_with_a_trailing_slash() {
    let server = Server::start().await.unwrap();
    let client = Client::connect(server.connect_string()).await.unwrap();
    client.create("/t", "", CreateMode::Persistent).await.unwrap();
    let refused = ["deleteall /t/", "delete /t/", "set /t/ data", "setAcl -R /t/ world:anyone:r", "mv /t/ /u"];
    let accepted = ["ls /t/", "create -s /t/", "deleteall /t"];
    for (args, code) in refused.map(|args| (args, 2)).into_iter().chain(accepted.map(|args| (args, 0))) {
        let mut command = menagerie();
        command.args(["cli", "--server", &server.connect_string()]).args(args.split(' '));
        let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
        assert_eq!(output.status.code(), Some(code), "{args}: {output:?}");
    }
}
