#!/usr/bin/env bash
# docker/libkv 0.2.1 (Debian) on ZooKeeper 3.8.0 (Debian): `Watch` and `WatchTree` do not report a change that is made
# after they have returned but before the caller has received the pending value. The caller keeps the old state until
# some later change. Both are documented to send the current state and then the changes.
#
# The store reads without a watch, blocks on an unbuffered channel, and only then sets the watch, discarding the data
# that this second read returns. The gap therefore lasts as long as the caller is busy. This script waits until the
# server lists the watch, and then for three more seconds. Observed on 2026-12-29:
#
#     Watch: receives "old"; stored: "new"; further values: 0
#     Watch: after another write, receives "newer"
#     WatchTree: receives 1 key(s); stored: 2; further values: 0
#     WatchTree: after another write, receives 3 key(s)
#
# Needs Debian 12, python3, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2 \
    golang-github-samuel-go-zookeeper-dev=0.0~git20180130.c4fab1a-1 golang-github-docker-libkv-dev=0.2.1-3
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/docker/libkv/store"
	"github.com/docker/libkv/store/zookeeper"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func connect() store.Store {
	client, err := zookeeper.New([]string{os.Args[1]}, &store.Config{ConnectionTimeout: time.Minute})
	check(err)
	return client
}

func isWatched() bool {
	connection, err := net.Dial("tcp", os.Args[1])
	check(err)
	defer connection.Close()
	_, err = connection.Write([]byte("mntr"))
	check(err)
	reply, err := io.ReadAll(connection)
	check(err)
	return strings.Contains(string(reply), "zk_watch_count\t1\n")
}

func furtherValues[T any](channel <-chan T) int {
	for !isWatched() {
		time.Sleep(50 * time.Millisecond)
	}
	select {
	case <-channel:
		return 1
	case <-time.After(3 * time.Second):
		return 0
	}
}

func main() {
	client := connect()
	check(client.Put("key", []byte("old"), nil))
	values, err := client.Watch("key", nil)
	check(err)
	check(client.Put("key", []byte("new"), nil))
	stored, err := client.Get("key")
	check(err)
	first := <-values
	fmt.Printf("Watch: receives %q; stored: %q; further values: %d\n", first.Value, stored.Value, furtherValues(values))
	check(client.Put("key", []byte("newer"), nil))
	fmt.Printf("Watch: after another write, receives %q\n", (<-values).Value)
	for !isWatched() {
		time.Sleep(50 * time.Millisecond)
	}
	client.Close()
	for isWatched() {
		time.Sleep(50 * time.Millisecond)
	}

	client = connect()
	check(client.Put("tree/a", []byte("value"), nil))
	lists, err := client.WatchTree("tree", nil)
	check(err)
	check(client.Put("tree/b", []byte("value"), nil))
	keys, err := client.List("tree")
	check(err)
	count := len(<-lists)
	further := furtherValues(lists)
	fmt.Printf("WatchTree: receives %d key(s); stored: %d; further values: %d\n", count, len(keys), further)
	check(client.Put("tree/c", []byte("value"), nil))
	fmt.Printf("WatchTree: after another write, receives %d key(s)\n", len(<-lists))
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
    file.write("4lw.commands.whitelist=mntr\n")
atexit.register(subprocess.Popen(["java", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2).kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["./main", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='Watch: receives "old"; stored: "new"; further values: 0
Watch: after another write, receives "newer"
WatchTree: receives 1 key(s); stored: 2; further values: 0
WatchTree: after another write, receives 3 key(s)'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
