#!/usr/bin/env bash
# samuel/go-zookeeper c4fab1a (Debian) on ZooKeeper 3.8.0 (Debian): if one connection watches both the data and the
# children of a znode, a data change fires and closes the channel from `ChildrenW` too. A caller that waits for
# `EventNodeChildrenChanged` never receives it. In the ZooKeeper Programmer's Guide, setData triggers only data watches.
#
# The client passes a data event to every kind of watch on the path. A child watch therefore behaves differently when
# unrelated code calls `GetW` on the same connection. The control case has no data watch. Observed on 2026-12-30:
#
#     without a data watch, the child watch delivers [EventNodeChildrenChanged]
#     with a data watch, the child watch delivers [EventNodeDataChanged]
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
	create := func(path string) {
		_, err := client.Create(path, nil, 0, zk.WorldACL(zk.PermAll))
		check(err)
	}
	for _, name := range []string{"without", "with"} {
		path := "/" + name
		create(path)
		_, _, channel, err := client.ChildrenW(path)
		check(err)
		if name == "with" {
			_, _, _, err = client.GetW(path)
			check(err)
		}
		_, err = client.Set(path, []byte("changed"), -1)
		check(err)
		create(path + "/child")
		var events []zk.EventType
		for event := range channel {
			events = append(events, event.Type)
		}
		fmt.Println(name, "a data watch, the child watch delivers", events)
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
server = subprocess.Popen(["java", "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"], stdout=2)
atexit.register(server.kill)
while not is_serving():
    time.sleep(0.5)
subprocess.run(["./main", f"127.0.0.1:{port}"], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='without a data watch, the child watch delivers [EventNodeChildrenChanged]
with a data watch, the child watch delivers [EventNodeDataChanged]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
