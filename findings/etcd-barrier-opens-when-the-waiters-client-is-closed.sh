#!/usr/bin/env bash
# etcd 3.4.23 (Debian), with its experimental Go recipes: if the client is closed during a wait, `Barrier.Wait` returns
# nil although the barrier is still held, and `DoubleBarrier.Enter` returns nil for the only member of a barrier for
# two. A process that is shutting down thus starts the guarded work. The methods are documented to block until the key
# is deleted, and until enough processes have entered.
#
# The helper that waits for events returns no error when the watch channel closes. `Mutex.Lock` from the package
# `concurrency`, which does return an error, is the control case. Observed on 2026-12-30:
#
#     Barrier.Wait returns an error: false; keys: [/barrier]
#     DoubleBarrier.Enter returns an error: false; waiters: 1 of 2
#     Mutex.Lock returns an error: true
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
	recipe "go.etcd.io/etcd/contrib/recipes"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// Signals when the server has confirmed a watch, which is when a recipe starts to wait.
type signalling struct {
	clientv3.Watcher
	watching chan struct{}
}

func (s signalling) Watch(ctx context.Context, key string, options ...clientv3.OpOption) clientv3.WatchChan {
	defer close(s.watching)
	return s.Watcher.Watch(ctx, key, options...)
}

func connect() *concurrency.Session {
	client, err := clientv3.NewFromURL(os.Args[1])
	check(err)
	session, err := concurrency.NewSession(client, concurrency.WithTTL(600))
	check(err)
	return session
}

func failsWhenClosed(wait func(*concurrency.Session) error) bool {
	session, watching, result := connect(), make(chan struct{}), make(chan error)
	session.Client().Watcher = signalling{session.Client().Watcher, watching}
	go func() { result <- wait(session) }()
	<-watching
	session.Client().Close()
	return <-result != nil
}

func main() {
	owner := connect()
	keys := func(prefix string) (names []string) {
		response, err := owner.Client().Get(context.Background(), prefix, clientv3.WithPrefix())
		check(err)
		for _, pair := range response.Kvs {
			names = append(names, string(pair.Key))
		}
		return names
	}

	check(recipe.NewBarrier(owner.Client(), "/barrier").Hold())
	failed := failsWhenClosed(func(s *concurrency.Session) error { return recipe.NewBarrier(s.Client(), "/barrier").Wait() })
	fmt.Printf("Barrier.Wait returns an error: %v; keys: %v\n", failed, keys("/barrier"))

	failed = failsWhenClosed(func(s *concurrency.Session) error { return recipe.NewDoubleBarrier(s, "/double", 2).Enter() })
	fmt.Printf("DoubleBarrier.Enter returns an error: %v; waiters: %d of 2\n", failed, len(keys("/double/waiters")))

	check(concurrency.NewMutex(owner, "/mutex").Lock(context.Background()))
	failed = failsWhenClosed(func(s *concurrency.Session) error { return concurrency.NewMutex(s, "/mutex").Lock(context.Background()) })
	fmt.Println("Mutex.Lock returns an error:", failed)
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
expected='Barrier.Wait returns an error: false; keys: [/barrier]
DoubleBarrier.Enter returns an error: false; waiters: 1 of 2
Mutex.Lock returns an error: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
