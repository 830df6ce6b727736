#!/usr/bin/env bash
# The crate zk-4lw 0.1.0 (crates.io) on ZooKeeper 3.8.0 (Debian): `Mntr`, the crate's only command, fails on a healthy
# server and returns none of its metrics. The crate parses `zk_avg_latency` as an integer, and the server prints a
# decimal fraction, even when the value is zero.
#
# The crate accepts metrics that it does not know. As a control, it parses the same reply with only that value changed.
# Observed on 2026-12-30:
#
#     the server sends zk_avg_latency 0.0
#     Mntr: Failed to parse integer: invalid digit found in string
#     with 0 in place of 0.0: the state is standalone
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
zk-4lw = "=0.1.0"

[profile.dev]
debug = false

[workspace]
TOML
cat >src/main.rs <<'RUST'
use zk_4lw::{mntr::Response, Client, FourLetterWord, Mntr, Result};

struct RawMntr;

impl FourLetterWord for RawMntr {
    type Response = String;

    fn command() -> &'static str {
        "mntr"
    }

    fn parse_response(reply: &str) -> Result<String> {
        Ok(reply.to_owned())
    }
}

fn describe(result: Result<Response>) -> String {
    result.map_or_else(|error| error.to_string(), |metrics| format!("the state is {}", metrics.zk_server_state))
}

fn main() {
    let client = Client::new(std::env::args().nth(1).unwrap());
    let reply = client.exec::<RawMntr>().unwrap();
    let line = reply.lines().find(|line| line.starts_with("zk_avg_latency\t")).unwrap();
    println!("the server sends {}", line.replace('\t', " "));
    println!("Mntr: {}", describe(client.exec::<Mntr>()));
    println!("with 0 in place of 0.0: {}", describe(Mntr::parse_response(&reply.replace(line, "zk_avg_latency\t0"))));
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
    file.write("4lw.commands.whitelist=mntr\n")
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(server.kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["cargo", "run", "--quiet", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='the server sends zk_avg_latency 0.0
Mntr: Failed to parse integer: invalid digit found in string
with 0 in place of 0.0: the state is standalone'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
