#!/usr/bin/env bash
# hashicorp/raft 1.1.2 (Debian 12) offers `VerifyLeader` to prevent stale reads after another leader has been elected.
# The call succeeds on a leader that is partitioned from both other voters, provided that it still reaches a non-voter.
# By then the majority has elected a new leader and committed a write. Without the non-voter the call fails.
#
# The quorum size is computed from the voters, but heartbeat replies are counted from all servers. The leader lease
# counts only voters, so the wrong answer lasts until the lease ends. A stale read therefore also needs an election
# within the lease, for example after a clock fault or with unequal timeouts. The script gives the first leader
# timeouts of 15 seconds and leaves the other servers at the defaults. Observed on 2026-12-30:
#
#     non-voter: false; new leader has "new"; old leader has "old"; old leader verified: false
#     non-voter: true; new leader has "new"; old leader has "old"; old leader verified: true
#
# Needs Debian 12. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2 golang-github-hashicorp-raft-dev=1.1.2-1 \
    golang-github-hashicorp-go-hclog-dev=0.11.0-1 golang-github-hashicorp-go-msgpack-dev=0.5.5-1 \
    golang-github-hashicorp-go-immutable-radix-dev=1.3.1-3 golang-github-hashicorp-golang-lru-dev=0.5.4-2 \
    golang-github-armon-go-metrics-dev=0.3.4-1 golang-github-fatih-color-dev=1.7.0-1 \
    golang-github-mattn-go-isatty-dev=0.0.17-1 golang-github-mattn-go-colorable-dev=0.1.13-1 \
    golang-golang-x-sys-dev=0.3.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
cat >main.go <<'GO'
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// register is a state machine that stores its last command. The run is too short for snapshots.
type register struct{ atomic.Value }

func (r *register) Apply(entry *raft.Log) interface{}   { r.Store(string(entry.Data)); return nil }
func (r *register) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("unused") }
func (r *register) Restore(io.ReadCloser) error         { return errors.New("unused") }

type server struct {
	*raft.Raft
	transport *raft.InmemTransport
	value     *register
}

func start(name string) server {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(name)
	address, transport := raft.NewInmemTransport(raft.ServerAddress(name))
	store, snapshots, value := raft.NewInmemStore(), raft.NewInmemSnapshotStore(), &register{}
	if name == "a" {
		timeout := 15 * time.Second
		config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = timeout, timeout, timeout
		members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: address}}}
		check(raft.BootstrapCluster(config, store, store, snapshots, transport, members))
	}
	node, err := raft.NewRaft(config, value, store, store, snapshots, transport)
	check(err)
	return server{node, transport, value}
}

// connect replaces the links of these servers with links among themselves.
func connect(group ...server) {
	for _, from := range group {
		from.transport.DisconnectAll()
		for _, to := range group {
			from.transport.Connect(to.transport.LocalAddr(), to.transport)
		}
	}
}

func waitForLeader(group ...server) server {
	for {
		for _, s := range group {
			if s.State() == raft.Leader {
				return s
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func run(nonVoter bool, result chan<- string) {
	a, b, c, d := start("a"), start("b"), start("c"), start("d")
	connect(a, b, c, d)
	waitForLeader(a)
	check(a.AddVoter("b", "b", 0, 0).Error())
	check(a.AddVoter("c", "c", 0, 0).Error())
	if nonVoter {
		check(a.AddNonvoter("d", "d", 0, 0).Error())
	}
	check(a.Apply([]byte("old"), 0).Error())
	for b.value.Load() == nil || c.value.Load() == nil {
		time.Sleep(20 * time.Millisecond)
	}
	connect(a, d)
	connect(b, c)
	leader := waitForLeader(b, c)
	check(leader.Apply([]byte("new"), 0).Error())
	verified := a.VerifyLeader().Error() == nil
	result <- fmt.Sprintf("non-voter: %t; new leader has %q; old leader has %q; old leader verified: %t",
		nonVoter, leader.value.Load(), a.value.Load(), verified)
}

func main() {
	without, with := make(chan string, 1), make(chan string, 1)
	go run(false, without)
	go run(true, with)
	fmt.Println(<-without)
	fmt.Println(<-with)
}
GO
GOROOT="$folder/debian/usr/lib/go-1.19" GOPATH="$folder/debian/usr/share/gocode" GOCACHE="$folder/cache" \
    GO111MODULE=off CGO_ENABLED=0 debian/usr/lib/go-1.19/bin/go build -o finding main.go
seen=$(timeout --foreground 600 ./finding 2>log) || { cat log; exit 1; }
expected='non-voter: false; new leader has "new"; old leader has "old"; old leader verified: false
non-voter: true; new leader has "new"; old leader has "old"; old leader verified: true'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
