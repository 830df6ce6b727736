#!/usr/bin/env bash
# The crates zookeeper 0.8.0 and zookeeper-async 5.0.0 (crates.io) on ZooKeeper 3.8.0 (Debian): after a reconnect within
# the same session, earlier watches no longer fire, and the client cannot read its own protected znodes. ZooKeeper's
# Programmer's Guide says that watches are registered again when a client reconnects. The Java client, the C client and
# Kazoo also send their credentials again.
#
# The server keeps watches and credentials per connection, and these crates send neither setWatches nor auth on a new
# one. The watcher is not told that its watch is gone. The znodes here are ephemeral, which shows that the session
# survived. Observed on 2026-12-29:
#
#     zookeeper 0.8.0: watchers called: ["set after the reconnect"]
#     zookeeper 0.8.0: the protected znode before the reconnect: Ok(()); after: Err(NoAuth)
#     zookeeper-async 5.0.0: watchers called: ["set after the reconnect"]
#     zookeeper-async 5.0.0: the protected znode before the reconnect: Ok(()); after: Err(NoAuth)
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
zookeeper-async = "=5.0.0"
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

use std::{sync::mpsc, time::Duration};

// The crates have the same interface, apart from `async`. `$wait` turns the value of a call into its result.
macro_rules! run {
    ($name:literal, $krate:ident, $wait:path) => {{
        use $krate::{Acl, CreateMode, WatchedEvent, ZkState, ZooKeeper};
        let proxy = proxy::Proxy::start(&std::env::args().nth(1).unwrap());
        let client = $wait(ZooKeeper::connect(&proxy.address, Duration::from_secs(40), |_| {})).unwrap();
        let [old, new, protected] = ["old", "new", "protected"].map(|name| format!("/{}-{name}", stringify!($krate)));
        $wait(client.add_auth("digest", b"user:password".to_vec())).unwrap();
        for (path, acl) in [(&old, Acl::open_unsafe()), (&new, Acl::open_unsafe()), (&protected, Acl::creator_all())] {
            $wait(client.create(path, vec![], acl.clone(), CreateMode::Ephemeral)).unwrap();
        }
        let (sender, calls) = mpsc::channel();
        let watch = |path: &str, label: &'static str| {
            let sender = sender.clone();
            $wait(client.get_data_w(path, move |_: WatchedEvent| sender.send(label).unwrap())).unwrap();
        };
        let read = || $wait(client.get_data(&protected, false)).map(drop);
        watch(&old, "set before the reconnect");
        let before = read();

        let (state_sender, states) = mpsc::channel();
        client.add_listener(move |state| _ = state_sender.send(state));
        proxy.cut();
        proxy.restore();
        states.iter().find(|state| *state == ZkState::Connected);
        watch(&new, "set after the reconnect");
        for path in [&old, &new] {
            $wait(client.set_data(path, vec![1], None)).unwrap();
        }
        // Events are ordered, so the earlier watcher would be called first.
        let called: Vec<_> = calls.iter().take(1).chain(calls.try_iter()).collect();
        println!("{}: watchers called: {called:?}", $name);
        println!("{}: the protected znode before the reconnect: {before:?}; after: {:?}", $name, read());
        std::mem::forget(client);
    }};
}

fn block_on<T>(future: impl std::future::Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(future)
}

fn main() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _context = runtime.enter();
    run!("zookeeper 0.8.0", zookeeper, std::convert::identity);
    run!("zookeeper-async 5.0.0", zookeeper_async, block_on);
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
expected='zookeeper 0.8.0: watchers called: ["set after the reconnect"]
zookeeper 0.8.0: the protected znode before the reconnect: Ok(()); after: Err(NoAuth)
zookeeper-async 5.0.0: watchers called: ["set after the reconnect"]
zookeeper-async 5.0.0: the protected znode before the reconnect: Ok(()); after: Err(NoAuth)'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
