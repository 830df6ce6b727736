#!/usr/bin/env bash
# samuel/go-zookeeper c4fab1a (Debian; the predecessor of go-zookeeper/zk) on ZooKeeper 3.8.0 (Debian): after the
# holder's session has expired, its `Lock` value can be neither unlocked nor locked again, although the client has a new
# session and the lock is free. The documentation says that `Lock` returns ErrDeadlock if the instance already has the
# lock, and that `Unlock` returns ErrNotLocked if it does not.
#
# `Unlock` resets its state only if the deletion succeeds, and the server has already deleted the znode. Observed on
# 2026-12-28:
#
#     znodes after the expiry: 0
#     attempt 1: Unlock: zk: node does not exist; Lock: zk: trying to acquire a lock twice
#     attempt 2: Unlock: zk: node does not exist; Lock: zk: trying to acquire a lock twice
#     a new Lock value on the same client: <nil>
#
# Needs Debian 12, python3, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 libsnappy-java=1.1.8.3-1 \
    libcommons-io-java=2.11.0-2 golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2 \
    golang-github-samuel-go-zookeeper-dev=0.0~git20180130.c4fab1a-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io zookeeper-jute zookeeper)
export CLASSPATH
cat >main.go <<'GO'
package main

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/samuel/go-zookeeper/zk"
)

var acl = zk.WorldACL(zk.PermAll)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func waitUntil(condition func() bool) {
	for !condition() {
		time.Sleep(50 * time.Millisecond)
	}
}

// The client gets the server's address three times, so that it reconnects as it would in an ensemble.
func connect(timeout time.Duration, dial zk.Dialer) *zk.Conn {
	client, _, err := zk.Connect([]string{os.Args[1], os.Args[1], os.Args[1]}, timeout, zk.WithDialer(dial))
	check(err)
	waitUntil(func() bool { return client.State() == zk.StateHasSession })
	return client
}

func contenders(client *zk.Conn) []string {
	children, _, err := client.Children("/lock")
	check(err)
	return children
}

func main() {
	var outage atomic.Bool
	connections := make(chan net.Conn, 16)
	observer := connect(time.Minute, net.DialTimeout)
	client := connect(10*time.Second, func(network, address string, timeout time.Duration) (net.Conn, error) {
		waitUntil(func() bool { return !outage.Load() })
		connection, err := net.DialTimeout(network, address, timeout)
		connections <- connection
		return connection, err
	})
	session := client.SessionID()
	lock := zk.NewLock(client, "/lock", acl)
	check(lock.Lock())
	outage.Store(true)
	(<-connections).Close()
	waitUntil(func() bool { return len(contenders(observer)) == 0 })
	outage.Store(false)
	waitUntil(func() bool { return client.State() == zk.StateHasSession && client.SessionID() != session })
	fmt.Println("znodes after the expiry:", len(contenders(client)))
	for attempt := 1; attempt <= 2; attempt++ {
		fmt.Printf("attempt %d: Unlock: %v; Lock: %v\n", attempt, lock.Unlock(), lock.Lock())
	}
	fmt.Println("a new Lock value on the same client:", zk.NewLock(client, "/lock", acl).Lock())
}
GO
GOROOT="$folder/debian/usr/lib/go-1.19" GOPATH="$folder/debian/usr/share/gocode" GOCACHE="$folder/cache" GO111MODULE=off CGO_ENABLED=0 \
    debian/usr/lib/go-1.19/bin/go build -o main main.go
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
expected='znodes after the expiry: 0
attempt 1: Unlock: zk: node does not exist; Lock: zk: trying to acquire a lock twice
attempt 2: Unlock: zk: node does not exist; Lock: zk: trying to acquire a lock twice
a new Lock value on the same client: <nil>'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
