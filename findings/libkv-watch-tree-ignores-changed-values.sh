#!/usr/bin/env bash
# docker/libkv 0.2.1 (Debian) on ZooKeeper 3.8.0 (Debian): `WatchTree` does not report a new value of an existing key.
# The caller keeps the old value until some key is added to or removed from the directory. The library's compatibility
# notes describe `WatchTree` as watching the values of the children, and its example prints changed values.
#
# The ZooKeeper store sets only a child watch on the directory, which a write to a child's data does not trigger. The
# caller has received the pending value before the write, so this is not the gap in
# libkv-watch-misses-a-change-before-the-next-receive.sh. Observed on 2026-12-29:
#
#     at the start: map[a:old]
#     after a is changed: nothing for 5 seconds
#     after b is created: map[a:new b:added]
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

func run(client store.Store) {
	check(client.Put("config/a", []byte("old"), nil))
	events, err := client.WatchTree("config", nil)
	check(err)
	report := func(when string) {
		select {
		case pairs := <-events:
			values := map[string]string{}
			for _, pair := range pairs {
				values[pair.Key] = string(pair.Value)
			}
			fmt.Printf("%s: %v\n", when, values)
		case <-time.After(5 * time.Second):
			fmt.Printf("%s: nothing for 5 seconds\n", when)
		}
	}
	report("at the start")
	time.Sleep(3 * time.Second) // Lets the store set its watch.
	check(client.Put("config/a", []byte("new"), nil))
	report("after a is changed")
	_, _, err = client.AtomicPut("config/b", []byte("added"), nil, nil)
	check(err)
	report("after b is created")
}

func main() {
	client, err := zookeeper.New([]string{os.Args[1]}, &store.Config{ConnectionTimeout: time.Minute})
	check(err)
	run(client)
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
expected='at the start: map[a:old]
after a is changed: nothing for 5 seconds
after b is created: map[a:new b:added]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
