#!/usr/bin/env bash
# etcd 3.4.23 (Debian), Go package `concurrency`: if a candidate's lease ends while it waits, `Campaign` keeps waiting
# and returns nil when the leader resigns. So does the call of the next candidate: one resignation produces two winners.
# `Campaign` is documented to block until the caller is the leader, and to allow only one leader at a time.
#
# A candidate waits for the deletion of all older keys and never checks that its own key still exists. The script
# revokes the lease, which deletes the key as an expiry does, before the leader resigns. The control case keeps the
# lease. Observed on 2026-12-31:
#
#     second lease revoked: false; the second wins: true; the third wins: false; leader on the server: second
#     second lease revoked: true; the second wins: true; the third wins: true; leader on the server: third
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

func run(prefix string, revoke bool) {
	ctx := context.Background()
	session, _ := connect()
	first := concurrency.NewElection(session, prefix)
	check(first.Campaign(ctx, "first"))

	enter := func(name string) (clientv3.LeaseID, chan string, chan error) {
		session, watching := connect()
		result := make(chan error, 1)
		go func() { result <- concurrency.NewElection(session, prefix).Campaign(ctx, name) }()
		<-watching
		return session.Lease(), watching, result
	}
	lease, _, second := enter("second")
	_, watching, third := enter("third")
	if revoke {
		_, err := session.Client().Revoke(ctx, lease)
		check(err)
		<-watching // The third candidate now waits for the first.
	}
	check(first.Resign(ctx))

	fmt.Printf("second lease revoked: %v; the second wins: %v; ", revoke, <-second == nil)
	leader, err := first.Leader(ctx)
	check(err)
	name := string(leader.Kvs[0].Value)
	thirdWins := false
	if name == "third" || len(third) > 0 {
		thirdWins = <-third == nil
	}
	fmt.Printf("the third wins: %v; leader on the server: %s\n", thirdWins, name)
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
expected='second lease revoked: false; the second wins: true; the third wins: false; leader on the server: second
second lease revoked: true; the second wins: true; the third wins: true; leader on the server: third'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
