#!/usr/bin/env bash
# The crate zookeeper-client 0.11.2 (crates.io) on ZooKeeper 3.8.0 (Debian): dropping a clone of an `OwnedLockClient`
# releases the lock while the original guard is still alive. Passing a clone to a task is enough to let a second client
# acquire the lock.
#
# The guard derives `Clone` without a reference count, and each copy deletes the znode when it is dropped. Writes
# through the original guard are fenced and fail, but work outside ZooKeeper is no longer exclusive. Observed on
# 2026-12-29:
#
#     a task writes through a clone: Ok(())
#     the second client acquires the lock while the first guard is alive: true
#     a write through the first guard: Err(RuntimeInconsistent)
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
cat >src/main.rs <<'RUST'
use std::time::Duration;
use zookeeper_client::{Acls, Client, CreateMode, LockPrefix};

#[tokio::main]
async fn main() -> Result<(), zookeeper_client::Error> {
    let server = std::env::args().nth(1).unwrap();
    let connect = || Client::connector().with_session_timeout(Duration::from_secs(40)).connect(&server);
    let (first, second) = (connect().await?, connect().await?);
    for path in ["/lock", "/data"] {
        first.create(path, b"", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await?;
    }
    let guard = first.lock(LockPrefix::new_curator("/lock", "lock-")?, b"", Acls::anyone_all()).await?.into_owned();
    let clone = guard.clone();
    let task = tokio::spawn(async move { clone.set_data("/data", b"1", None).await.map(drop) });
    println!("a task writes through a clone: {:?}", task.await.unwrap());

    let call = second.lock(LockPrefix::new_curator("/lock", "lock-")?, b"", Acls::anyone_all());
    let result = tokio::time::timeout(Duration::from_secs(60), call).await;
    println!("the second client acquires the lock while the first guard is alive: {}", matches!(result, Ok(Ok(_))));
    println!("a write through the first guard: {:?}", guard.set_data("/data", b"2", None).await.map(drop));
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
expected='a task writes through a clone: Ok(())
the second client acquires the lock while the first guard is alive: true
a write through the first guard: Err(RuntimeInconsistent)'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
