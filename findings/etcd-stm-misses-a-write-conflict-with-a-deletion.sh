#!/usr/bin/env bash
# etcd 3.4.23 (Debian), Go package `concurrency`: an STM transaction that writes a key commits although another client
# has deleted that key since the transaction's snapshot, so the key exists again. The default isolation level,
# `SerializableSnapshot`, differs from `Serializable` only in its documented check for write conflicts.
#
# The check requires the modification revision of each written key to be no newer than the snapshot. That revision is 0
# for a deleted key, so a deletion even hides an earlier conflicting `Put`. Keys that the transaction has read are not
# affected. Here the transaction gives up if it is retried, and a concurrent `Put` alone is the control case. Observed
# on 2026-12-31:
#
#     concurrent Put: conflict detected: true; value: from the other client
#     concurrent Delete: conflict detected: false; value: from the transaction
#     concurrent Put and Delete: conflict detected: false; value: from the transaction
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
	"errors"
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

var errConflict = errors.New("conflict")

func run(name string, concurrent ...clientv3.Op) {
	ctx := context.Background()
	client, err := clientv3.NewFromURL(os.Args[1])
	check(err)
	other, err := clientv3.NewFromURL(os.Args[1])
	check(err)
	_, err = client.Put(ctx, "/job", "initial")
	check(err)

	attempts := 0
	_, err = concurrency.NewSTM(client, func(stm concurrency.STM) error {
		if attempts++; attempts > 1 {
			return errConflict
		}
		stm.Get("/settings") // The first read fixes the snapshot.
		stm.Put("/job", "from the transaction")
		for _, operation := range concurrent {
			_, err := other.Do(ctx, operation)
			check(err)
		}
		return nil
	}, concurrency.WithIsolation(concurrency.SerializableSnapshot))
	conflict := err == errConflict
	if !conflict {
		check(err)
	}
	stored, err := client.Get(ctx, "/job")
	check(err)
	fmt.Printf("concurrent %s: conflict detected: %v; value: %s\n", name, conflict, stored.Kvs[0].Value)
}

func main() {
	put, remove := clientv3.OpPut("/job", "from the other client"), clientv3.OpDelete("/job")
	run("Put", put)
	run("Delete", remove)
	run("Put and Delete", put, remove)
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
expected='concurrent Put: conflict detected: true; value: from the other client
concurrent Delete: conflict detected: false; value: from the transaction
concurrent Put and Delete: conflict detected: false; value: from the transaction'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
