#!/usr/bin/env bash
# samuel/go-zookeeper c4fab1a (Debian) on ZooKeeper 3.8.0 (Debian): if the reply to its create is lost and no server is
# reachable again immediately, `Lock` returns an error but leaves its znode in the queue. The session survives, so that znode
# holds the lock, and `Unlock` refuses to delete it. The protected create that `Lock` uses is documented to handle this
# case by looking for its znode after the reconnect.
#
# The client fails all queued requests after one unsuccessful pass over the server list. The protected create then
# abandons its search, and discards the only record of the znode's name. Observed on 2026-12-30:
#
#     Lock returns: zk: could not connect to a server
#     after the reconnect: same session: true; znodes: 1; owned by that session: true
#     Unlock returns: zk: not locked
#
# Needs Debian 12, python3, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2 \
    golang-github-samuel-go-zookeeper-dev=0.0~git20180130.c4fab1a-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >main.go <<'GO'
package main

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/samuel/go-zookeeper/zk"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

var failed, outage atomic.Bool

// A connection that starts an outage instead of delivering the first reply that names a lock znode.
type failing struct{ net.Conn }

func (c failing) Read(buffer []byte) (int, error) {
	n, err := c.Conn.Read(buffer)
	if bytes.Contains(buffer[:n], []byte("-lock-")) && !failed.Swap(true) {
		outage.Store(true)
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

func dial(network, address string, timeout time.Duration) (net.Conn, error) {
	if outage.Load() {
		return nil, io.ErrClosedPipe
	}
	connection, err := net.DialTimeout(network, address, timeout)
	return failing{connection}, err
}

func waitForSession(client *zk.Conn) int64 {
	for client.State() != zk.StateHasSession {
		time.Sleep(50 * time.Millisecond)
	}
	return client.SessionID()
}

func main() {
	// The client gets the server's address three times, so that it reconnects as it would in an ensemble.
	client, _, err := zk.Connect([]string{os.Args[1], os.Args[1], os.Args[1]}, time.Minute, zk.WithDialer(dial))
	check(err)
	session := waitForSession(client)
	lock := zk.NewLock(client, "/lock", zk.WorldACL(zk.PermAll))
	fmt.Println("Lock returns:", lock.Lock())
	outage.Store(false)
	same := waitForSession(client) == session
	children, _, err := client.Children("/lock")
	check(err)
	_, stat, err := client.Get("/lock/" + children[0])
	check(err)
	fmt.Printf("after the reconnect: same session: %v; znodes: %d; owned by that session: %v\n",
		same, len(children), stat.EphemeralOwner == session)
	fmt.Println("Unlock returns:", lock.Unlock())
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
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(server.kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["./main", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='Lock returns: zk: could not connect to a server
after the reconnect: same session: true; znodes: 1; owned by that session: true
Unlock returns: zk: not locked'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
