#!/usr/bin/env bash
# docker/libkv 0.2.1 (Debian) on ZooKeeper 3.8.0 (Debian): `List` puts the directory's version into the `LastIndex` of
# every pair. `AtomicPut` with a listed pair therefore rejects a key that has not changed, and can overwrite a key that
# has. It is documented to write only if the key has not been modified in the meantime, and the library's compatibility
# notes list no exception. The BoltDB store runs here for comparison.
#
# The lost update needs the key's new version to equal the directory's. Here the directory holds a value (version 1),
# and the key is listed at version 0 and then changed once. Observed on 2026-12-29:
#
#     boltdb: unchanged key: written: true; error: <nil>
#     boltdb: changed key: written: false; error: Unable to complete atomic operation, key modified
#     zookeeper: unchanged key: written: false; error: Unable to complete atomic operation, key modified
#     zookeeper: changed key: written: true; error: <nil>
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

func listFirst(client store.Store, prefix string) *store.KVPair {
	pairs, err := client.List(prefix)
	check(err)
	return pairs[0]
}

func run(name string, client store.Store) {
	check(client.Put("a/key", []byte("first"), nil))
	written, _, err := client.AtomicPut("a/key", []byte("second"), listFirst(client, "a/"), nil)
	fmt.Printf("%s: unchanged key: written: %v; error: %v\n", name, written, err)

	check(client.Put("b", []byte("directory"), nil))
	_, _, err = client.AtomicPut("b/key", []byte("first"), nil, nil)
	check(err)
	stale := listFirst(client, "b/")
	check(client.Put("b/key", []byte("second"), nil))
	written, _, err = client.AtomicPut("b/key", []byte("third"), stale, nil)
	fmt.Printf("%s: changed key: written: %v; error: %v\n", name, written, err)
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
expected='boltdb: unchanged key: written: true; error: <nil>
boltdb: changed key: written: false; error: Unable to complete atomic operation, key modified
zookeeper: unchanged key: written: false; error: Unable to complete atomic operation, key modified
zookeeper: changed key: written: true; error: <nil>'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
