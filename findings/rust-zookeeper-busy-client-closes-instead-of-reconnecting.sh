#!/usr/bin/env bash
# The crate zookeeper 0.8.0 (crates.io) on ZooKeeper 3.8.0 (Debian): a client that sends requests steadily closes itself
# for good when its connection drops, although the server is reachable and the session is alive. An idle client
# reconnects. A rolling restart would therefore close the clients that are in use.
#
# Before it reconnects, the client assumes that the session has expired if its last ping is older than the session
# timeout. It only sends pings while it is idle, and other requests do not count. Observed on 2026-12-29:
#
#     idle client: Connected; next request: Ok(()); its ephemeral znode exists: true
#     busy client: Closed; next request: Err(ConnectionLoss); its ephemeral znode exists: true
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
zookeeper = "=0.8.0"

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
use zookeeper::{Acl, CreateMode, ZkResult, ZkState, ZooKeeper};

const TIMEOUT: Duration = Duration::from_secs(20);

fn main() -> ZkResult<()> {
    let server = std::env::args().nth(1).unwrap();
    let proxy = proxy::Proxy::start(&server);
    let mut clients = Vec::new();
    for name in ["idle", "busy"] {
        let client = ZooKeeper::connect(&proxy.address, TIMEOUT, |_| {})?;
        client.create(&format!("/{name}"), vec![], Acl::open_unsafe().clone(), CreateMode::Ephemeral)?;
        let (sender, states) = std::sync::mpsc::channel();
        client.add_listener(move |state| _ = sender.send(state));
        clients.push((name, client, states));
    }
    for _ in 0..TIMEOUT.as_secs() + 2 {
        std::thread::sleep(Duration::from_secs(1));
        clients[1].1.exists("/", false)?;
    }

    proxy.cut();
    proxy.restore();
    let observer = ZooKeeper::connect(&server, TIMEOUT, |_| {})?;
    for (name, client, states) in &clients {
        let state = states.iter().find(|state| matches!(state, ZkState::Connected | ZkState::Closed)).unwrap();
        let result = client.exists("/", false).map(drop);
        let exists = observer.exists(&format!("/{name}"), false)?.is_some();
        println!("{name} client: {state:?}; next request: {result:?}; its ephemeral znode exists: {exists}");
    }
    std::process::exit(0);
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
expected='idle client: Connected; next request: Ok(()); its ephemeral znode exists: true
busy client: Closed; next request: Err(ConnectionLoss); its ephemeral znode exists: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
