#!/usr/bin/env bash
# The crate zookeeper-client 0.11.2 (crates.io) on ZooKeeper 3.8.0 (Debian): a `PersistentWatcher` receives no znode
# events after the client reconnects, although it reports `SyncConnected` and the session is the same. The documentation
# only warns that changes made during the disconnect can be missed. The changes here are made after the reconnect.
#
# `resend_watches` tracks the highest kind of watch to choose between setWatches and setWatches2, but compares that
# index with itself. It therefore always sends setWatches, which has no field for persistent watches. One-shot watches
# are restored. Observed on 2026-12-29:
#
#     Persistent before the reconnect: [NodeDataChanged]
#     PersistentRecursive before the reconnect: [NodeDataChanged]
#     Persistent session events: [Disconnected, SyncConnected]
#     PersistentRecursive session events: [Disconnected, SyncConnected]
#     one-shot after the reconnect: NodeDataChanged
#     Persistent after the reconnect: []
#     PersistentRecursive after the reconnect: []
#
# Needs Debian 12, python3, java 17, and cargo. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper)
export CLASSPATH
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2021"

[dependencies]
zookeeper-client = { version = "=0.11.2", features = ["tokio"] }
tokio = { version = "1", features = ["macros", "rt-multi-thread", "time"] }

[profile.dev]
debug = false

[workspace]
TOML
cat >src/proxy.rs <<'RUST'
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::{io, thread, time::Duration};

/// A TCP proxy in front of the server. `connections` is `None` during an outage.
pub struct Proxy {
    pub address: String,
    connections: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Proxy {
    pub fn start(server: &str) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let connections = Arc::new(Mutex::new(Some(Vec::new())));
        let (server, shared) = (server.to_owned(), connections.clone());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                thread::sleep(Duration::from_millis(100)); // Limits the rate of reconnects.
                if let Some(connections) = shared.lock().unwrap().as_mut() {
                    let server = TcpStream::connect(&server).unwrap();
                    forward(&client, &server);
                    forward(&server, &client);
                    connections.push(client);
                }
            }
        });
        Proxy { address, connections }
    }

    pub fn cut(&self) {
        for connection in self.connections.lock().unwrap().take().unwrap() {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }

    pub fn restore(&self) {
        *self.connections.lock().unwrap() = Some(Vec::new());
    }
}

fn forward(from: &TcpStream, to: &TcpStream) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    thread::spawn(move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    });
}
RUST
cat >src/main.rs <<'RUST'
mod proxy;

use std::time::Duration;
use tokio::time::timeout;
use zookeeper_client::{Acls, AddWatchMode, Client, CreateMode, EventType, PersistentWatcher};

/// Returns the events that have arrived. The server sends an event before the reply to the write that caused it.
async fn drain(watcher: &mut PersistentWatcher) -> Vec<EventType> {
    let mut events = Vec::new();
    while let Ok(event) = timeout(Duration::from_secs(1), watcher.changed()).await {
        events.push(event.event_type);
    }
    events
}

#[tokio::main]
async fn main() -> Result<(), zookeeper_client::Error> {
    let proxy = proxy::Proxy::start(&std::env::args().nth(1).unwrap());
    let client = Client::connector().with_session_timeout(Duration::from_secs(40)).connect(&proxy.address).await?;
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    let mut watchers = Vec::new();
    for (path, mode) in [("/a", AddWatchMode::Persistent), ("/b", AddWatchMode::PersistentRecursive)] {
        client.create(path, b"", &options).await?;
        let mut watcher = client.watch(path, mode).await?;
        client.set_data(path, b"1", None).await?;
        println!("{mode:?} before the reconnect: {:?}", drain(&mut watcher).await);
        watchers.push((path, mode, watcher));
    }
    client.create("/c", b"", &options).await?;
    let (_, _, oneshot) = client.get_and_watch_data("/c").await?;

    proxy.cut();
    proxy.restore();
    for (_, mode, watcher) in &mut watchers {
        let states = [watcher.changed().await.session_state, watcher.changed().await.session_state];
        println!("{mode:?} session events: {states:?}");
    }
    client.set_data("/c", b"2", None).await?;
    println!("one-shot after the reconnect: {:?}", oneshot.changed().await.event_type);
    for (path, mode, watcher) in &mut watchers {
        client.set_data(path, b"2", None).await?;
        println!("{mode:?} after the reconnect: {:?}", drain(watcher).await);
    }
    Ok(())
}
RUST
cargo build --quiet
seen=$(timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time

def is_serving():
    try:
        with socket.create_connection(("127.0.0.1", port), 5) as connection:
            connection.sendall(b"srvr")
            return b"Mode:" in connection.makefile("rb").read()
    except OSError:
        return False

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with open("zoo.cfg", "w") as file:
    file.write(f"dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n")
atexit.register(subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["cargo", "run", "--quiet", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='Persistent before the reconnect: [NodeDataChanged]
PersistentRecursive before the reconnect: [NodeDataChanged]
Persistent session events: [Disconnected, SyncConnected]
PersistentRecursive session events: [Disconnected, SyncConnected]
one-shot after the reconnect: NodeDataChanged
Persistent after the reconnect: []
PersistentRecursive after the reconnect: []'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
