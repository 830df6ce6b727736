#!/usr/bin/env bash
# etcd 3.4.23 (Debian), with its experimental Go recipes: if the session of the first member of a `DoubleBarrier` ends,
# `Leave` returns for the second member while the third has not called `Leave` yet. The type is documented to block
# in `Leave` until all processes have left, and its source says that it is designed to survive a failed process.
#
# A leaving member deletes its key and waits for the oldest key. If one key remains after that, the member takes it for
# its own. A failure of the third member is the control case. Observed on 2026-12-31:
#
#     member 3 fails: Leave of member 2 keeps waiting; member 1 is still inside
#     member 1 fails: Leave of member 2 succeeds; member 3 is still inside
#
# Needs Debian 12 on amd64, and python3. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq etcd-server=3.4.23-4+b4 etcd-client=3.4.23-4+b4 golang-1.19-go=1.19.8-2 \
    golang-1.19-src=1.19.8-2 golang-etcd-server-dev=3.4.23-4 golang-github-coreos-go-semver-dev=0.3.0-1 \
    golang-github-coreos-go-systemd-dev=22.3.2-1 golang-github-coreos-pkg-dev=4-3 \
    golang-github-gogo-protobuf-dev=1.3.2-3 golang-github-golang-protobuf-1-3-dev=1.3.5-4 \
    golang-github-google-uuid-dev=1.3.0-1 golang-go.uber-atomic-dev=1.10.0-2 golang-go.uber-multierr-dev=1.6.0-1 \
    golang-go.uber-zap-dev=1.23.0-1 golang-golang-x-net-dev=1:0.7.0+dfsg-1 golang-golang-x-sys-dev=0.3.0-1 \
    golang-golang-x-text-dev=0.7.0-1 golang-google-genproto-dev=0.0~git20200413.b5235f6-3 \
    golang-google-grpc-dev=1.33.3-2
for package in *.deb; do dpkg --extract "$package" debian; done
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	recipe "go.etcd.io/etcd/contrib/recipes"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// Sends the key of each watch that the server has confirmed, which is when a recipe starts to wait.
type signalling struct {
	clientv3.Watcher
	watching chan string
}

func (s signalling) Watch(ctx context.Context, key string, options ...clientv3.OpOption) clientv3.WatchChan {
	defer func() { s.watching <- key }()
	return s.Watcher.Watch(ctx, key, options...)
}

func connect() (*concurrency.Session, chan string) {
	client, err := clientv3.NewFromURL(os.Args[1])
	check(err)
	watching := make(chan string, 16)
	client.Watcher = signalling{client.Watcher, watching}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(600))
	check(err)
	return session, watching
}

// Member 2 calls Leave, then one of the other members fails. The remaining member never calls Leave.
func run(failing int, timeout time.Duration) {
	name := fmt.Sprint("/barrier", failing)
	var sessions [3]*concurrency.Session
	var watching [3]chan string
	var barriers [3]*recipe.DoubleBarrier
	results := make(chan error, 3)
	for i := range barriers {
		sessions[i], watching[i] = connect()
		barriers[i] = recipe.NewDoubleBarrier(sessions[i], name, 3)
		go func(i int) { results <- barriers[i].Enter() }(i)
		if i < 2 {
			<-watching[i]
		}
	}
	for range barriers {
		check(<-results)
	}

	go func() { results <- barriers[1].Leave() }()
	<-watching[1]
	check(sessions[failing-1].Close())
	fmt.Printf("member %d fails: ", failing)
	select {
	case err := <-results:
		check(err)
		fmt.Print("Leave of member 2 succeeds")
	case <-time.After(timeout):
		fmt.Print("Leave of member 2 keeps waiting")
	}
	response, err := sessions[1].Client().Get(context.Background(), name+"/waiters", clientv3.WithPrefix())
	check(err)
	for _, pair := range response.Kvs {
		for i, session := range sessions {
			if clientv3.LeaseID(pair.Lease) == session.Lease() {
				fmt.Printf("; member %d is still inside", i+1)
			}
		}
	}
	fmt.Println()
}

func main() {
	run(3, 3*time.Second)
	run(1, time.Minute)
}
GO
GOROOT="$folder/debian/usr/lib/go-1.19" GOPATH="$folder/debian/usr/share/gocode" GOCACHE="$folder/cache" \
    GO111MODULE=off CGO_ENABLED=0 debian/usr/lib/go-1.19/bin/go build -o main main.go
seen=$(PATH="$folder/debian/usr/bin:$PATH" timeout --foreground --signal INT 600 python3 - 2>log <<'PYTHON'
import atexit, os, socket, subprocess, time

def start(*command, **options):
    process = subprocess.Popen(command, text=True, **options)
    atexit.register(process.kill)
    return process

with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
    client_url, peer_url = (f"http://127.0.0.1:{probe.getsockname()[1]}" for probe in (one, two))
start("etcd", "--listen-client-urls", client_url, "--advertise-client-urls", client_url, "--listen-peer-urls", peer_url,
      "--initial-advertise-peer-urls", peer_url, "--initial-cluster", f"default={peer_url}", stdout=2)
os.environ["ETCDCTL_ENDPOINTS"] = client_url
while subprocess.run(["etcdctl", "endpoint", "health"], stdout=2).returncode:
    time.sleep(0.2)
subprocess.run(["./main", client_url], check=True, timeout=300)
PYTHON
) || { cat log; exit 1; }
expected='member 3 fails: Leave of member 2 keeps waiting; member 1 is still inside
member 1 fails: Leave of member 2 succeeds; member 3 is still inside'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
