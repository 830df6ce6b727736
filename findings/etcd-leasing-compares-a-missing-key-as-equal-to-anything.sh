#!/usr/bin/env bash
# etcd 3.4.23 (Debian), Go package `leasing`: after a `Get` of a key that does not exist, a transaction can treat that
# key as equal to any value or version. A check that a lock has a given owner succeeds, and a `Put` that is guarded by
# "version < 1" is skipped. The package is documented to serve linearizable reads from its cache.
#
# The client evaluates the comparison itself if the chosen branch needs no server, and its result for a missing key is
# always "equal". The plain client and a key that is not cached are the control cases. Observed on 2026-12-31:
#
#     plain client after a Get: value = owner: false; version = 7: false; created if version < 1: true
#     leasing without a Get: value = owner: false; version = 7: false; created if version < 1: true
#     leasing after a Get: value = owner: true; version = 7: true; created if version < 1: false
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
	"go.etcd.io/etcd/clientv3/leasing"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	ctx := context.Background()
	client, err := clientv3.NewFromURL(os.Args[1])
	check(err)
	cache, _, err := leasing.NewKV(client, "/leases", concurrency.WithTTL(600))
	check(err)

	run := func(label string, kv clientv3.KV, key string, readFirst bool) {
		if readFirst {
			_, err := kv.Get(ctx, key)
			check(err)
		}
		succeeds := func(condition clientv3.Cmp, operations ...clientv3.Op) bool {
			response, err := kv.Txn(ctx).If(condition).Then(operations...).Commit()
			check(err)
			return response.Succeeded
		}
		value := succeeds(clientv3.Compare(clientv3.Value(key), "=", "owner"))
		version := succeeds(clientv3.Compare(clientv3.Version(key), "=", 7))
		succeeds(clientv3.Compare(clientv3.Version(key), "<", 1), clientv3.OpPut(key, "new"))
		stored, err := client.Get(ctx, key)
		check(err)
		fmt.Printf("%s: value = owner: %v; version = 7: %v; created if version < 1: %v\n",
			label, value, version, stored.Count == 1)
	}
	run("plain client after a Get", client, "/a", true)
	run("leasing without a Get", cache, "/b", false)
	run("leasing after a Get", cache, "/c", true)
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
expected='plain client after a Get: value = owner: false; version = 7: false; created if version < 1: true
leasing without a Get: value = owner: false; version = 7: false; created if version < 1: true
leasing after a Get: value = owner: true; version = 7: true; created if version < 1: false'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
