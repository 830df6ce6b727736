#!/usr/bin/env bash
# docker/libkv 0.2.1 (Debian) on ZooKeeper 3.8.0 (Debian): `Put` accepts the one-byte value 0x01, such as a Boolean true
# from Go's encoding/binary, but `Get` of that key fails with "invalid path". So does `List` of its directory, which
# makes the other keys unlistable too. Values are arbitrary bytes in the `Store` interface, and the README says that
# `Get` and `Put` behave alike in all stores. The BoltDB store runs here for comparison.
#
# The ZooKeeper store takes that value for a faulty reply and repeats the read. The retry normalizes the key twice, so
# its path begins with two slashes. Observed on 2026-12-29:
#
#     boltdb: value 0x00: Get: <nil>; List: 2 pairs, <nil>
#     boltdb: value 0x01: Get: <nil>; List: 2 pairs, <nil>
#     boltdb: value 0x02: Get: <nil>; List: 2 pairs, <nil>
#     zookeeper: value 0x00: Get: <nil>; List: 2 pairs, <nil>
#     zookeeper: value 0x01: Get: zk: invalid path; List: 0 pairs, zk: invalid path
#     zookeeper: value 0x02: Get: <nil>; List: 2 pairs, <nil>
#
# Needs Debian 12, python3, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2 \
    golang-github-samuel-go-zookeeper-dev=0.0~git20180130.c4fab1a-1 golang-github-docker-libkv-dev=0.2.1-3 \
    golang-github-coreos-bbolt-dev=1.3.6-2 golang-golang-x-sys-dev=0.3.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >main.go <<'GO'
package main

import (
	"fmt"
	"os"
	"time"

	"github.com/docker/libkv/store"
	"github.com/docker/libkv/store/boltdb"
	"github.com/docker/libkv/store/zookeeper"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func run(name string, client store.Store) {
	check(client.Put("settings/name", []byte("text"), nil))
	for value := byte(0); value <= 2; value++ {
		check(client.Put("settings/flag", []byte{value}, nil))
		_, getErr := client.Get("settings/flag")
		pairs, listErr := client.List("settings")
		fmt.Printf("%s: value %#02x: Get: %v; List: %d pairs, %v\n", name, value, getErr, len(pairs), listErr)
	}
}

func connect() store.Store {
	client, err := zookeeper.New([]string{os.Args[1]}, &store.Config{ConnectionTimeout: time.Minute})
	check(err)
	return client
}

func main() {
	local, err := boltdb.New([]string{"./bolt.db"}, &store.Config{Bucket: "finding"})
	check(err)
	run("boltdb", local)
	run("zookeeper", connect())
}
GO
GOROOT="$folder/debian/usr/lib/go-1.19" GOPATH="$folder/debian/usr/share/gocode" GOCACHE="$folder/cache" \
    GO111MODULE=off CGO_ENABLED=0 debian/usr/lib/go-1.19/bin/go build -o main main.go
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
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["./main", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='boltdb: value 0x00: Get: <nil>; List: 2 pairs, <nil>
boltdb: value 0x01: Get: <nil>; List: 2 pairs, <nil>
boltdb: value 0x02: Get: <nil>; List: 2 pairs, <nil>
zookeeper: value 0x00: Get: <nil>; List: 2 pairs, <nil>
zookeeper: value 0x01: Get: zk: invalid path; List: 0 pairs, zk: invalid path
zookeeper: value 0x02: Get: <nil>; List: 2 pairs, <nil>'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
