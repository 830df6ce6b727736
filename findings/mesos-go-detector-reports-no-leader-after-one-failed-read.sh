#!/usr/bin/env bash
# mesos-go 0.0.6 (Debian) on ZooKeeper 3.8.0 (Debian): if the connection drops while the master detector reads the
# leader's znode, the detector reports that there is no leader. It does not correct this after it has reconnected, or
# when other masters join, but only at the next failover. A framework would have no master while the cluster is healthy.
#
# The detector records the name of the leader's znode before it reads the data, and skips the read whenever that name is
# unchanged. A proxy drops one connection at the first getData request. A second detector, which connects directly, is
# the control case. Observed on 2026-12-30:
#
#     at the start: interrupted detector: ""; control: "a"
#     after b joins: interrupted detector: ""; control: "a"
#     after a leaves: interrupted detector: "b"; control: "b"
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
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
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

// Forwards one connection at a time, and closes the connection that carries the first getData request.
func proxy(socket net.Listener) {
	for dropped := false; ; {
		client, err := socket.Accept()
		check(err)
		server, err := net.Dial("tcp", os.Args[1])
		check(err)
		go io.Copy(client, server)
		for isHandshake := true; ; isHandshake = false {
			var length uint32
			if binary.Read(client, binary.BigEndian, &length) != nil {
				break
			}
			packet := make([]byte, length)
			_, err = io.ReadFull(client, packet)
			check(err)
			if !isHandshake && !dropped && binary.BigEndian.Uint32(packet[4:]) == 4 { // getData
				dropped = true
				break
			}
			server.Write(append(binary.BigEndian.AppendUint32(nil, length), packet...))
		}
		client.Close()
		server.Close()
	}
}

func main() {
	client := connect()
	leader := join(client, "a")
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	go proxy(socket)
	interrupted, control := listen(newDetector(socket.Addr().String())), listen(newDetector(os.Args[1]))
	report := func(step string) {
		fmt.Printf("%s: interrupted detector: %q; control: %q\n", step, <-interrupted, <-control)
	}
	report("at the start")
	join(client, "b")
	report("after b joins")
	check(client.Delete(leader, -1))
	report("after a leaves")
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
expected='at the start: interrupted detector: ""; control: "a"
after b joins: interrupted detector: ""; control: "a"
after a leaves: interrupted detector: "b"; control: "b"'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
