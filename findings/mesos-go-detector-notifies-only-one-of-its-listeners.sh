#!/usr/bin/env bash
# mesos-go 0.0.6 (Debian) on ZooKeeper 3.8.0 (Debian): if a ZooKeeper master detector has two listeners, only one of
# them is notified of a new leader, and the second is never given the current leader. The documentation of `Detect` says
# that it may be called more than once, and that each listener then receives notifications.
#
# Each listener has its own watch, but all of them share one record of the last reported leader. The first goroutine to
# update that record suppresses the notification for the others. Which listener is notified depends on scheduling, so
# the script counts them. It uses one thread, because the record is not synchronized. Observed on 2026-12-30:
#
#     the first listener has the leader "a"
#     the second listener has the leader ""
#     listeners that have the leader "b" after the failover: 1 of 2
#
# Needs Debian 12, python3, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2 \
    golang-github-samuel-go-zookeeper-dev=0.0~git20180130.c4fab1a-1 golang-github-mesos-mesos-go-dev=0.0.6+dfsg-2 \
    golang-github-gogo-protobuf-dev=1.3.2-3 golang-glog-dev=0.0~git20160126.23def4e-5 \
    golang-golang-x-net-dev=1:0.7.0+dfsg-1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >main.go <<'GO'
package main

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/mesos/mesos-go/api/v0/detector/zoo"
	"github.com/mesos/mesos-go/api/v0/mesosproto"
	"github.com/samuel/go-zookeeper/zk"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// A listener that queues the leader after each change of the member list. The detector reports a new leader before it
// reports the list, so the queued value is final for that change.
type listener struct {
	leader string
	queue  chan string
}

func (l *listener) OnMasterChanged(master *mesosproto.MasterInfo) { l.leader = master.GetId() }
func (l *listener) UpdatedMasters([]*mesosproto.MasterInfo)       { l.queue <- l.leader }

func listen(detector *zoo.MasterDetector) chan string {
	queue := make(chan string, 16)
	check(detector.Detect(&listener{queue: queue}))
	return queue
}

func newDetector(address string) *zoo.MasterDetector {
	detector, err := zoo.NewMasterDetector("zk://" + address + "/mesos")
	check(err)
	return detector
}

func join(client *zk.Conn, id string) string {
	info := fmt.Sprintf(`{"id": %q, "ip": 16777343, "port": 5050}`, id)
	path, err := client.Create("/mesos/json.info_", []byte(info), zk.FlagEphemeral|zk.FlagSequence, zk.WorldACL(zk.PermAll))
	check(err)
	return path
}

func connect() *zk.Conn {
	check(flag.Set("logtostderr", "true"))
	flag.Parse()
	client, _, err := zk.Connect(os.Args[1:], time.Minute)
	check(err)
	for client.State() != zk.StateHasSession {
		time.Sleep(50 * time.Millisecond)
	}
	_, err = client.Create("/mesos", nil, 0, zk.WorldACL(zk.PermAll))
	check(err)
	return client
}

func main() {
	runtime.GOMAXPROCS(1)
	client := connect()
	leader := join(client, "a")
	join(client, "b")
	detector := newDetector(os.Args[1])
	first := listen(detector)
	fmt.Printf("the first listener has the leader %q\n", <-first)
	second := listen(detector)
	fmt.Printf("the second listener has the leader %q\n", <-second)
	check(client.Delete(leader, -1))
	notified := 0
	for _, queue := range []chan string{first, second} {
		if <-queue == "b" {
			notified++
		}
	}
	fmt.Printf("listeners that have the leader \"b\" after the failover: %d of 2\n", notified)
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
expected='the first listener has the leader "a"
the second listener has the leader ""
listeners that have the leader "b" after the failover: 1 of 2'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
