#!/usr/bin/env bash
# The crate zookeeper 0.8.0 (crates.io) on ZooKeeper 3.8.0 (Debian): `remove_watches` is documented to remove the
# watches of one type from a path. In the client, it removes the watchers of all other types instead. After the data
# watch is removed, the child watcher on the same path is not called. The removed data watcher is called when the path
# is watched again.
#
# The server removes the right watch, but the filter on the client's own table is inverted. Events that find no watcher
# go to the default watcher. Observed on 2026-12-29:
#
#     after removing the data watch and creating a child: default watcher: NodeChildrenChanged
#     after a new data watch and a write: removed data watcher: NodeDataChanged
#     after a new data watch and a write: new data watcher: NodeDataChanged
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
cat >src/main.rs <<'RUST'
use std::{sync::mpsc, time::Duration};
use zookeeper::{WatchedEvent, WatcherType, ZkResult, ZooKeeper, ZooKeeperExt};

fn main() -> ZkResult<()> {
    let (sender, calls) = mpsc::channel();
    let watcher = |name: &'static str| {
        let sender = sender.clone();
        move |event: WatchedEvent| sender.send(format!("{name} watcher: {:?}", event.event_type)).unwrap()
    };
    let client = ZooKeeper::connect(&std::env::args().nth(1).unwrap(), Duration::from_secs(40), watcher("default"))?;
    client.ensure_path("/parent")?;
    client.get_data_w("/parent", watcher("removed data"))?;
    client.get_children_w("/parent", watcher("child"))?;
    client.remove_watches("/parent", WatcherType::Data)?;

    client.ensure_path("/parent/child")?;
    println!("after removing the data watch and creating a child: {}", calls.recv().unwrap());
    client.get_data_w("/parent", watcher("new data"))?;
    client.set_data("/parent", vec![1], None)?;
    for call in calls.iter() {
        println!("after a new data watch and a write: {call}");
        if call.starts_with("new") {
            break;
        }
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
expected='after removing the data watch and creating a child: default watcher: NodeChildrenChanged
after a new data watch and a write: removed data watcher: NodeDataChanged
after a new data watch and a write: new data watcher: NodeDataChanged'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
