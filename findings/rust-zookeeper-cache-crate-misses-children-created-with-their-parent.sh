#!/usr/bin/env bash
# The crate zookeeper-cache 0.1.2 (crates.io) on ZooKeeper 3.8.0 (Debian): if a znode and its child are created in one
# transaction, a running cache adds the znode but not the child. The child appears only when its list of siblings
# changes. The cache is documented to watch its root and the descendants recursively.
#
# When the cache finds a new znode, it lists the children in order to set a watch, and discards the list. A cache that
# is built after the transaction is the control case. Observed on 2026-12-30:
#
#     the running cache has /services/web: true
#     the running cache has /services/web/1: false
#     a new cache has /services/web/1: true
#     after /services/web/2 is created, the running cache has /services/web/1: true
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
zookeeper-cache = "=0.1.2"
zookeeper-client = "=0.8.0"
tokio = { version = "1", features = ["macros", "rt-multi-thread", "time"] }

[profile.dev]
debug = false

[workspace]
TOML
cat >src/main.rs <<'RUST'
use std::time::Duration;
use zookeeper_cache::{Cache, CacheBuilder};
use zookeeper_client::{Acls, Client, CreateMode};

const TIMEOUT: Duration = Duration::from_secs(40);

async fn appears(cache: &Cache, path: &str) -> bool {
    for _ in 0..200 {
        if cache.get(path).await.is_some() {
            return true;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    false
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let server = std::env::args().nth(1).unwrap();
    let client = Client::connector().session_timeout(TIMEOUT).connect(&server).await?;
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    client.create("/services", b"", &options).await?;
    let build = || CacheBuilder::new("/services").with_session_timeout(TIMEOUT).build(server.clone());
    let (running, _events) = build().await?;

    let mut transaction = client.new_multi_writer();
    transaction.add_create("/services/web", b"", &options)?;
    transaction.add_create("/services/web/1", b"", &options)?;
    transaction.commit().await?;
    for path in ["/services/web", "/services/web/1"] {
        println!("the running cache has {path}: {}", appears(&running, path).await);
    }
    let (new, _events) = build().await?;
    println!("a new cache has /services/web/1: {}", appears(&new, "/services/web/1").await);

    client.create("/services/web/2", b"", &options).await?;
    let found = appears(&running, "/services/web/1").await;
    println!("after /services/web/2 is created, the running cache has /services/web/1: {found}");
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
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(server.kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["cargo", "run", "--quiet", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='the running cache has /services/web: true
the running cache has /services/web/1: false
a new cache has /services/web/1: true
after /services/web/2 is created, the running cache has /services/web/1: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
