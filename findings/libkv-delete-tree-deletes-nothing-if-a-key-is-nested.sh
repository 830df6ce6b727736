#!/usr/bin/env bash
# docker/libkv 0.2.1 (Debian) on ZooKeeper 3.8.0 (Debian): `DeleteTree` fails and deletes nothing if the directory
# contains a nested key. It is documented to delete the keys under a directory, and the library's compatibility notes
# list no exception. The BoltDB store runs here for comparison.
#
# The ZooKeeper store deletes only the direct children, in one transaction, which a child with children aborts. Observed
# on 2026-12-29:
#
#     boltdb: error: <nil>; keys left: []
#     zookeeper: error: zk: node has children; keys left: [app/name app/database/host]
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
	keys := []string{"app/name", "app/database/host"}
	for _, key := range keys {
		check(client.Put(key, []byte("value"), nil))
	}
	result := client.DeleteTree("app")
	left := []string{}
	for _, key := range keys {
		if _, err := client.Get(key); err != store.ErrKeyNotFound {
			check(err)
			left = append(left, key)
		}
	}
	fmt.Printf("%s: error: %v; keys left: %v\n", name, result, left)
}

func main() {
	local, err := boltdb.New([]string{"./bolt.db"}, &store.Config{Bucket: "finding"})
	check(err)
	run("boltdb", local)
	client, err := zookeeper.New([]string{os.Args[1]}, &store.Config{ConnectionTimeout: time.Minute})
	check(err)
	run("zookeeper", client)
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
server = ["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"]
atexit.register(subprocess.Popen(server, stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["./main", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='boltdb: error: <nil>; keys left: []
zookeeper: error: zk: node has children; keys left: [app/name app/database/host]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
