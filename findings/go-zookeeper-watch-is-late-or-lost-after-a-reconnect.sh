#!/usr/bin/env bash
# samuel/go-zookeeper c4fab1a (Debian; the predecessor of go-zookeeper/zk) on ZooKeeper 3.8.0 (Debian): after a
# reconnect, a client can read a watched znode's new data before the watch fires. If the connection drops again at that
# point, the change is never reported. The ZooKeeper Programmer's Guide guarantees that a client sees the watch event
# before the new data, and that a reconnect triggers the watches of znodes whose data has changed.
#
# The client sends `setWatches` after the requests that were queued during the outage. Their replies advance the last
# seen zxid, so a second `setWatches` tells the server that the client already knows of the change. Observed on
# 2026-12-28:
#
#     1 disconnect(s): Get returns "new"; events before that: 0; events in the end: 1
#     2 disconnect(s): Get returns "new"; events before that: 0; events in the end: 0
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
	"encoding/binary"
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

// A connection that calls a function before it sends setWatches, and drops the request if the function returns false.
type delaying struct {
	net.Conn
	beforeSetWatches func() bool
}

func (c delaying) Write(packet []byte) (int, error) {
	if binary.BigEndian.Uint32(packet[8:]) == 101 && !c.beforeSetWatches() {
		return len(packet), c.Close()
	}
	return c.Conn.Write(packet)
}

func run(writer *zk.Conn, disconnects int32) {
	var outage, dialing, hasRead, restored atomic.Bool
	var attempts atomic.Int32
	connections := make(chan net.Conn, 16)
	client := connect(time.Minute, func(network, address string, timeout time.Duration) (net.Conn, error) {
		dialing.Store(outage.Load())
		waitUntil(func() bool { return !outage.Load() })
		connection, err := net.DialTimeout(network, address, timeout)
		connections <- connection
		return delaying{connection, func() bool {
			waitUntil(hasRead.Load) // Get could not return during this wait if it were sent after setWatches.
			restored.Store(attempts.Add(1) >= disconnects)
			return restored.Load()
		}}, err
	})
	session := client.SessionID()
	path, err := writer.Create(fmt.Sprint("/config", disconnects), []byte("old"), 0, acl)
	check(err)
	_, _, events, err := client.GetW(path)
	check(err)
	outage.Store(true)
	(<-connections).Close()
	waitUntil(dialing.Load)
	_, err = writer.Set(path, []byte("new"), -1)
	check(err)
	time.AfterFunc(3*time.Second, func() { outage.Store(false) })
	data, _, err := client.Get(path)
	check(err)
	before := len(events)
	hasRead.Store(true)
	waitUntil(restored.Load)
	_, err = client.Sync(path) // The events that setWatches triggers arrive before this reply.
	check(err)
	if client.SessionID() != session {
		panic("the session has expired")
	}
	fmt.Printf("%d disconnect(s): Get returns %q; events before that: %d; events in the end: %d\n", disconnects, data, before, len(events))
}

func main() {
	writer := connect(time.Minute, net.DialTimeout)
	run(writer, 1)
	run(writer, 2)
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
expected='1 disconnect(s): Get returns "new"; events before that: 0; events in the end: 1
2 disconnect(s): Get returns "new"; events before that: 0; events in the end: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
