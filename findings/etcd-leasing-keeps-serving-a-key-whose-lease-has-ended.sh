#!/usr/bin/env bash
# etcd 3.4.23 (Debian), Go package `leasing`: a client that reads a key and then writes it with a lease keeps reading
# the value after the lease has ended and the server has deleted the key. The package is documented to serve
# linearizable reads. The only `Put` goes through the package. The script revokes the lease with the plain client
# instead of waiting for it to expire.
#
# `Get` does not start to cache a key that has a lease, but `Put` updates an existing cache entry without that check. A
# key that is written before its first read is the control case. Observed on 2026-12-31:
#
#     read before the Put: false; with the lease: alive; after the lease: no key; on the server: no key
#     read before the Put: true; with the lease: alive; after the lease: alive; on the server: no key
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
	"go.etcd.io/etcd/clientv3/leasing"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func read(kv clientv3.KV, key string) string {
	response, err := kv.Get(context.Background(), key)
	check(err)
	if len(response.Kvs) == 0 {
		return "no key"
	}
	return string(response.Kvs[0].Value)
}

func main() {
	ctx := context.Background()
	client, err := clientv3.NewFromURL(os.Args[1])
	check(err)
	cache, _, err := leasing.NewKV(client, "/leases", concurrency.WithTTL(600))
	check(err)

	for _, readFirst := range []bool{false, true} {
		key := fmt.Sprint("/workers/", readFirst)
		if readFirst {
			read(cache, key)
		}
		lease, err := client.Grant(ctx, 600)
		check(err)
		_, err = cache.Put(ctx, key, "alive", clientv3.WithLease(lease.ID))
		check(err)
		before := read(cache, key)
		_, err = client.Revoke(ctx, lease.ID)
		check(err)
		time.Sleep(3 * time.Second) // Rules out an invalidation that is only delayed.
		fmt.Printf("read before the Put: %v; with the lease: %s; after the lease: %s; on the server: %s\n",
			readFirst, before, read(cache, key), read(client, key))
	}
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
expected='read before the Put: false; with the lease: alive; after the lease: no key; on the server: no key
read before the Put: true; with the lease: alive; after the lease: alive; on the server: no key'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
