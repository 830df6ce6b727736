#!/usr/bin/env bash
# docker/leadership 0.1.0 with docker/libkv 0.2.1 (Debian) on ZooKeeper 3.8.0 (Debian): a leader whose session expires
# stays leader beside its successor, even after it has reconnected and can read the successor's name. leadership
# documents that the candidate's channel delivers false when it loses the leadership, and libkv that the channel from
# `Lock` is closed when the lock is lost.
#
# The ZooKeeper store returns a new channel that nothing ever closes, and discards the client's session events. A proxy
# interrupts the first candidate's connection until the second is elected. Observed on 2026-12-29:
#
#     the first candidate has reconnected and reads the leader: second
#     events or errors for the first candidate: 0
#     IsLeader: first true, second true
#
# Needs Debian 12, python3, and java 17. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq libzookeeper-java=3.8.0-11+deb12u2 libslf4j-java=1.7.32-1 libdropwizard-metrics-java=3.2.6-1 \
    libsnappy-java=1.1.8.3-1 libcommons-io-java=2.11.0-2 golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2 \
    golang-github-samuel-go-zookeeper-dev=0.0~git20180130.c4fab1a-1 golang-github-docker-libkv-dev=0.2.1-3 \
    golang-github-docker-leadership-dev=0.1.0-1.1
for package in *.deb; do dpkg --extract "$package" debian; done
CLASSPATH=$(printf 'debian/usr/share/java/%s.jar:' slf4j-api slf4j-nop metrics-core snappy-java commons-io \
    zookeeper-jute zookeeper)
export CLASSPATH
cat >main.go <<'GO'
package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/docker/leadership"
	"github.com/docker/libkv/store"
	"github.com/docker/libkv/store/zookeeper"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// A TCP proxy. Locking `outage` delays new connections.
func proxy(outage *sync.Mutex, connections chan<- net.Conn) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	forward := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	go func() {
		for {
			client, err := listener.Accept()
			check(err)
			outage.Lock()
			server, err := net.Dial("tcp", os.Args[1])
			check(err)
			connections <- server
			outage.Unlock()
			go forward(server, client)
			go forward(client, server)
		}
	}()
	return listener.Addr().String()
}

// The client gets the address three times, so that it reconnects as it would in an ensemble.
func connect(address string, timeout time.Duration) store.Store {
	client, err := zookeeper.New([]string{address, address, address}, &store.Config{ConnectionTimeout: timeout})
	check(err)
	return client
}

func elect(client store.Store, name string) (*leadership.Candidate, <-chan bool, <-chan error) {
	candidate := leadership.NewCandidate(client, "service/leader", name, 15*time.Second)
	events, errors := candidate.RunForElection()
	for {
		select {
		case elected := <-events:
			if elected {
				return candidate, events, errors
			}
		case err := <-errors:
			panic(err)
		}
	}
}

func main() {
	var outage sync.Mutex
	connections := make(chan net.Conn, 1024)
	client := connect(proxy(&outage, connections), 15*time.Second)
	first, events, errors := elect(client, "first")
	outage.Lock()
	for len(connections) > 0 {
		(<-connections).Close()
	}
	second, _, _ := elect(connect(os.Args[1], time.Minute), "second")
	outage.Unlock()
	pair, err := client.Get("service/leader")
	for ; err != nil; pair, err = client.Get("service/leader") {
		time.Sleep(50 * time.Millisecond)
	}
	fmt.Printf("the first candidate has reconnected and reads the leader: %s\n", pair.Value)
	count := 1
	select {
	case <-events:
	case <-errors:
	case <-time.After(5 * time.Second):
		count = 0
	}
	fmt.Println("events or errors for the first candidate:", count)
	fmt.Printf("IsLeader: first %v, second %v\n", first.IsLeader(), second.IsLeader())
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
expected='the first candidate has reconnected and reads the leader: second
events or errors for the first candidate: 0
IsLeader: first true, second true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
