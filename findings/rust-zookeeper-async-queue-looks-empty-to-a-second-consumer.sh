#!/usr/bin/env bash
# The crate zookeeper-async 5.0.0 (crates.io) on ZooKeeper 3.8.0 (Debian): `DistributedQueue::try_take` returns None,
# its result for an empty queue, although nine items are available. The method is documented to take the first item if
# there is one, so a consumer that drains the queue until None stops early.
#
# When another consumer claims the first item between the listing and the delete, the method does not try the next item.
# ZooKeeper's queue recipe does. The two consumers share a session, so that their requests alternate. Observed on
# 2026-12-30:
#
#     10 items, two calls one after the other: [Some(0), Some(1)]; 8 items remain
#     10 items, two concurrent calls: [None, Some(0)]; 9 items remain
#
# Needs Debian 12, python3, java 17, and cargo. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2021"

[dependencies]
tokio = { version = "=1.55.1", features = ["macros", "rt"] }
zookeeper-async = "=5.0.0"

[profile.dev]
debug = false

[workspace]
TOML
cat >src/main.rs <<'RUST'
use std::{sync::Arc, time::Duration};
use zookeeper_async::{recipes::distributed_queue::DistributedQueue, ZooKeeper, ZooKeeperExt};

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let address = std::env::args().nth(1).unwrap();
    let zk = Arc::new(ZooKeeper::connect(&address, Duration::from_secs(60), |_| {}).await.unwrap());
    for (is_concurrent, case) in [(false, "two calls one after the other"), (true, "two concurrent calls")] {
        let path = format!("/queue-{is_concurrent}");
        zk.ensure_path(&path).await.unwrap();
        let [first, second] = [(); 2].map(|()| DistributedQueue::new(path.clone(), zk.clone()));
        for item in 0..10 {
            first.put(vec![item]).await.unwrap();
        }
        let results = if is_concurrent {
            tokio::join!(first.try_take(), second.try_take())
        } else {
            (first.try_take().await, second.try_take().await)
        };
        let mut items = [results.0, results.1].map(|result| result.unwrap().map(|data| data[0]));
        items.sort();
        let remaining = zk.get_children(&path, false).await.unwrap().len();
        println!("10 items, {case}: {items:?}; {remaining} items remain");
    }
}
RUST
cargo build --quiet
seen=$(timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, socket, subprocess, time

def is_serving():
    try:
        connection = socket.create_connection(("127.0.0.1", port), 5)
        connection.sendall(b"srvr")
        return b"Mode:" in connection.makefile("rb").read()
    except socket.error:
        return False

def start_server():
    server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"],
                              stdout=2)
    atexit.register(lambda: server.poll() is None and server.kill())
    while not is_serving():
        time.sleep(0.2)

probe = socket.socket()
probe.bind(("127.0.0.1", 0))
port = probe.getsockname()[1]
probe.close()
address = "127.0.0.1:%d" % port
with open("zoo.cfg", "w") as file:
    file.write("dataDir=data\nclientPortAddress=127.0.0.1\nclientPort=%d\nadmin.enableServer=false\n" % port)
start_server()
subprocess.run(["cargo", "run", "--quiet", address], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='10 items, two calls one after the other: [Some(0), Some(1)]; 8 items remain
10 items, two concurrent calls: [None, Some(0)]; 9 items remain'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
