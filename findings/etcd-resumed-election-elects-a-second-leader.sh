#!/usr/bin/env bash
# etcd 3.4.23 (Debian), Go package `concurrency`: a leader that restores its election with `ResumeElection`, resigns and
# campaigns again is invisible to the other candidates. The next candidate wins too, although `Campaign` is documented
# to allow only one leader at a time. All calls pass the same prefix, and no session expires.
#
# `NewElection` appends a slash to the prefix and `ResumeElection` does not, so the new key is outside the range that
# the other candidates read. etcd issue 13469 asks about this difference. The control case keeps the original
# `Election`. Observed on 2026-12-31:
#
#     resumed: false; the first candidate wins with /web/LEASE; the second waits; the first can proclaim: true
#     resumed: true; the first candidate wins with /dbLEASE; the second wins; the first can proclaim: true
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
	"strings"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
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

func run(prefix string, resume bool) {
	ctx := context.Background()
	session, _ := connect()
	first := concurrency.NewElection(session, prefix)
	check(first.Campaign(ctx, "first"))
	if resume {
		first = concurrency.ResumeElection(session, prefix, first.Key(), first.Rev())
	}
	check(first.Resign(ctx))
	check(first.Campaign(ctx, "first"))
	key := strings.Replace(first.Key(), fmt.Sprintf("%x", session.Lease()), "LEASE", 1)
	fmt.Printf("resumed: %v; the first candidate wins with %s; ", resume, key)

	session, watching := connect()
	second, result := concurrency.NewElection(session, prefix), make(chan error)
	go func() { result <- second.Campaign(ctx, "second") }()
	select {
	case <-watching:
		fmt.Print("the second waits")
	case err := <-result:
		check(err)
		fmt.Print("the second wins")
	}
	fmt.Println("; the first can proclaim:", first.Proclaim(ctx, "still first") == nil)
}

func main() {
	run("/web", false)
	run("/db", true)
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
expected='resumed: false; the first candidate wins with /web/LEASE; the second waits; the first can proclaim: true
resumed: true; the first candidate wins with /dbLEASE; the second wins; the first can proclaim: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
