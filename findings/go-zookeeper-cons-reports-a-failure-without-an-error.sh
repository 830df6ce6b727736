#!/usr/bin/env bash
# samuel/go-zookeeper c4fab1a (Debian) on ZooKeeper 3.8.0 (Debian): `FLWCons` reports a failure for a healthy server,
# and the result contains no error. Its documentation says that false means that a request had a problem, and refers to
# the `Error` field. It also dates each connection tens of thousands of years into the future.
#
# The output of `cons` includes the connection that sent the command. That line has no session fields, so the parser
# rejects it, and then overwrites the error with the list of the other clients. The server prints the connection time in
# milliseconds, which the parser takes as seconds. Observed on 2026-12-30:
#
#     ok: false; error: <nil>; clients: 1
#     the session is ours: true
#     established after the year 50000: true
#     read as milliseconds, established within the last hour: true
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
	"fmt"
	"os"
	"time"

	"github.com/samuel/go-zookeeper/zk"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	client, _, err := zk.Connect(os.Args[1:], time.Minute)
	check(err)
	for client.State() != zk.StateHasSession {
		time.Sleep(50 * time.Millisecond)
	}
	_, err = client.Create("/node", nil, 0, zk.WorldACL(zk.PermAll))
	check(err)
	// The server updates a connection's statistics after it has replied, so wait for one more reply.
	_, _, err = client.Exists("/node")
	check(err)
	servers, ok := zk.FLWCons(os.Args[1:], time.Minute)
	fmt.Printf("ok: %v; error: %v; clients: %d\n", ok, servers[0].Error, len(servers[0].Clients))
	for _, listed := range servers[0].Clients {
		fmt.Println("the session is ours:", listed.SessionID == client.SessionID())
		fmt.Println("established after the year 50000:", listed.Established.Year() > 50000)
		age := time.Since(time.UnixMilli(listed.Established.Unix()))
		fmt.Println("read as milliseconds, established within the last hour:", age.Abs() < time.Hour)
	}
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
    file.write("4lw.commands.whitelist=cons\n")
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(server.kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["./main", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='ok: false; error: <nil>; clients: 1
the session is ours: true
established after the year 50000: true
read as milliseconds, established within the last hour: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
