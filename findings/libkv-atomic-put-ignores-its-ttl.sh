#!/usr/bin/env bash
# docker/libkv 0.2.1 (Debian) on ZooKeeper 3.8.0 (Debian): a key that `AtomicPut` creates with a TTL never expires.
# `Put` with the same options creates an ephemeral znode, which the README names as ZooKeeper's counterpart of a TTL.
# `AtomicPut` discards its options without an error and creates a persistent znode, and the library's compatibility
# notes do not mention this.
#
# `AtomicPut` is the only call that creates a key only if it is absent. A name that a process claims in this way stays
# taken after the process has gone. Observed on 2026-12-29:
#
#     Put: exists after the session and the TTL have ended: false
#     AtomicPut: exists after the session and the TTL have ended: true
#     a successor claims the key: Previous K/V pair exists, cannot complete Atomic operation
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
	"os"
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

func exists(client store.Store, key string) bool {
	found, err := client.Exists(key)
	check(err)
	return found
}

func main() {
	owner, successor := connect(), connect()
	options := &store.WriteOptions{TTL: time.Second}
	check(owner.Put("Put", []byte("owner"), options))
	_, _, err := owner.AtomicPut("AtomicPut", []byte("owner"), nil, options)
	check(err)
	owner.Close()
	for exists(successor, "Put") {
		time.Sleep(50 * time.Millisecond)
	}
	time.Sleep(3 * options.TTL)
	for _, key := range []string{"Put", "AtomicPut"} {
		fmt.Printf("%s: exists after the session and the TTL have ended: %v\n", key, exists(successor, key))
	}
	_, _, err = successor.AtomicPut("AtomicPut", []byte("successor"), nil, options)
	fmt.Println("a successor claims the key:", err)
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
expected='Put: exists after the session and the TTL have ended: false
AtomicPut: exists after the session and the TTL have ended: true
a successor claims the key: Previous K/V pair exists, cannot complete Atomic operation'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
