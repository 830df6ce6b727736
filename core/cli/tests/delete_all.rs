//! Tests `deleteall` while another client modifies the same subtree.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use crate::program::menagerie;

use menagerie_core::client::Client;
use menagerie_core::embedded::Server;
use menagerie_core::wire::{CreateMode, OpCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Proxies one client connection to `server`, and runs `before_multi` just before forwarding the first `multi`.
async fn proxy(listener: TcpListener, server: String, before_multi: impl Future<Output = ()>) {
    let (client, _) = listener.accept().await.unwrap();
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = TcpStream::connect(server).await.unwrap().into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
    let mut before_multi = Some(before_multi);
    while let Ok(length) = from_client.read_u32().await {
        let mut frame = vec![0; length as usize];
        from_client.read_exact(&mut frame).await.unwrap();
        if frame[4..8] == OpCode::Multi.code().to_be_bytes()
            && let Some(before_multi) = before_multi.take()
        {
            before_multi.await;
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
    let before_multi = async move {
        for path in ["/t/b/c", "/t/b"] {
            other.delete(path, -1).await.unwrap();
        }
    };
    tokio::spawn(proxy(listener, server.connect_string(), before_multi));
    let mut command = menagerie();
    command.args(["cli", "--server", &address, "deleteall", "/t"]);
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(client.get_children("/").await.unwrap(), ["zookeeper"]);
}
