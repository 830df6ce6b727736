#!/usr/bin/env bash
# The crate rslock 0.10.0 (crates.io) on three servers of Redis 8.8.0: while the first server is down, `is_freed` gives
# the same result for a lock that is held as for one that was released. The documentation promises `Ok(false)` and
# `Ok(true)`; both calls return `RedisKeyNotFound`. Locking itself works with the two other servers.
#
# The query treats a refused connection as a missing key, and uses the first server's answer without a quorum. The
# method also has no path that returns `Ok(true)`. Observed on 2026-12-30:
#
#     last server down: second lock granted: false; held: Ok(false); released: Err(RedisKeyNotFound)
#     first server down: second lock granted: false; held: Err(RedisKeyNotFound); released: Err(RedisKeyNotFound)
#
# Needs Linux on amd64, cargo, and micromamba. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create --quiet --yes --prefix "$folder/env" --channel conda-forge redis-server=8.8.0 >log 2>&1 ||
    { cat log; exit 1; }
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2021"

[dependencies]
rslock = { version = "=0.10.0", features = ["tokio-comp"] }
tokio = { version = "1", features = ["rt"] }

[workspace]
TOML
cat >src/main.rs <<'RUST'
use rslock::LockManager;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn start(socket: &str) -> Server {
    let mut command = Command::new("env/bin/redis-server");
    let child = command.args(["--port", "0", "--unixsocket", socket]).stdout(Stdio::null()).spawn().unwrap();
    while UnixStream::connect(socket).is_err() {
        std::thread::sleep(Duration::from_millis(100));
    }
    Server(child)
}

async fn check(label: &str, sockets: [&str; 3]) {
    let folder = std::env::current_dir().unwrap();
    let manager = LockManager::new(sockets.map(|name| format!("unix://{}", folder.join(name).display())).to_vec());
    let ttl = Duration::from_secs(600);
    let lock = manager.lock("job", ttl).await.unwrap();
    let second = manager.lock("job", ttl).await.is_ok();
    let held = manager.is_freed(&lock).await;
    manager.unlock(&lock).await;
    let released = manager.is_freed(&lock).await;
    println!("{label} server down: second lock granted: {second}; held: {held:?}; released: {released:?}");
}

fn main() {
    let _servers = [start("a"), start("b")];
    drop(start("down"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(check("last", ["a", "b", "down"]));
    runtime.block_on(check("first", ["down", "a", "b"]));
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='last server down: second lock granted: false; held: Ok(false); released: Err(RedisKeyNotFound)
first server down: second lock granted: false; held: Err(RedisKeyNotFound); released: Err(RedisKeyNotFound)'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
