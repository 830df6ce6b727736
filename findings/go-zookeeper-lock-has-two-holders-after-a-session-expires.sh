#!/usr/bin/env bash
# samuel/go-zookeeper c4fab1a (Debian; the predecessor of go-zookeeper/zk) on ZooKeeper 3.8.0 (Debian): `Lock` can
# return nil to a waiter whose session has already expired, while another client holds the lock. The type is documented
# as a mutual exclusion lock.
#
# The waiter's connection fails just as its predecessor's deletion is reported, so its next `Children` request stays in
# the send queue. The client opens a new session by itself and sends the request there. `Lock` finds no lower sequence
# number, and does not check that its own znode is in the list. Observed on 2026-12-28:
#
#     the second client holds the lock; znodes: 1
#     Lock of the waiter returns <nil>; new session: true; znodes: 1
#     Unlock of the second client returns <nil>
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
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"sync"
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

var watchRequested, outage atomic.Bool

// A connection that fails when the first watch event arrives. The client notices the failure at its next ping.
type failing struct {
	net.Conn
	closed chan struct{}
	once   sync.Once
}

func (c *failing) Read(buffer []byte) (int, error) {
	n, err := c.Conn.Read(buffer)
	if bytes.HasPrefix(buffer[:n], []byte{255, 255, 255, 255}) { // The xid of a watch event is -1.
		outage.Store(true)
		c.Conn.Close()
		<-c.closed
	}
	return n, err
}

func (c *failing) Write(packet []byte) (int, error) {
	if binary.BigEndian.Uint32(packet[8:]) == 4 { // getData
		watchRequested.Store(true)
	}
	return c.Conn.Write(packet)
}

func (c *failing) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

func main() {
	first, second := connect(time.Minute, net.DialTimeout), connect(time.Minute, net.DialTimeout)
	waiter := connect(10*time.Second, func(network, address string, timeout time.Duration) (net.Conn, error) {
		waitUntil(func() bool { return !outage.Load() })
		connection, err := net.DialTimeout(network, address, timeout)
		return &failing{Conn: connection, closed: make(chan struct{})}, err
	})
	session := waiter.SessionID()
	firstLock, secondLock := zk.NewLock(first, "/lock", acl), zk.NewLock(second, "/lock", acl)
	check(firstLock.Lock())
	result := make(chan error)
	go func() { result <- zk.NewLock(waiter, "/lock", acl).Lock() }()
	waitUntil(watchRequested.Load)
	contenders(waiter) // Replies are ordered, so the watch is set after this round trip.
	check(firstLock.Unlock())
	check(secondLock.Lock()) // Returns when the waiter's session has expired.
	fmt.Println("the second client holds the lock; znodes:", len(contenders(second)))
	outage.Store(false)
	err := <-result
	fmt.Printf("Lock of the waiter returns %v; new session: %v; znodes: %d\n", err, waiter.SessionID() != session, len(contenders(second)))
	fmt.Println("Unlock of the second client returns", secondLock.Unlock())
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
expected='the second client holds the lock; znodes: 1
Lock of the waiter returns <nil>; new session: true; znodes: 1
Unlock of the second client returns <nil>'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
