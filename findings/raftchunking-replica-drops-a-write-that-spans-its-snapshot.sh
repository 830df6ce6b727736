#!/usr/bin/env bash
# go-raftchunking 0.6.2 (Debian 12) splits a large command of hashicorp/raft 1.1.2 into several log entries.
# `CurrentState` and `RestoreState` carry the chunks of an incomplete command through a snapshot. A node that restarts
# from a snapshot taken between two chunks nevertheless drops the command, although it was acknowledged and the
# remaining chunk is in the log. No call fails.
#
# `ChunkingFSM` discards its chunks whenever the term changes. The last term is not part of the saved state, so a new
# instance treats the first chunk after the snapshot as a change of term. The script runs a cluster of one node, and
# saves the chunks with the application's state. Observed on 2026-12-30:
#
#     snapshot before chunk 1 of 2: acknowledged: true; bytes applied: 600000; after a restart: 600000
#     snapshot before chunk 2 of 2: acknowledged: true; bytes applied: 600000; after a restart: 0
#
# Needs Debian 12. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2 \
    golang-github-hashicorp-go-raftchunking-dev=0.6.2-3 golang-github-hashicorp-raft-dev=1.1.2-1 \
    golang-github-hashicorp-errwrap-dev=1.1.0-1 golang-github-hashicorp-go-hclog-dev=0.11.0-1 \
    golang-github-hashicorp-go-msgpack-dev=0.5.5-1 golang-github-hashicorp-go-immutable-radix-dev=1.3.1-3 \
    golang-github-hashicorp-golang-lru-dev=0.5.4-2 golang-github-mitchellh-copystructure-dev=1.2.0-1 \
    golang-github-mitchellh-reflectwalk-dev=1.0.1-1 golang-github-armon-go-metrics-dev=0.3.4-1 \
    golang-github-golang-protobuf-1-3-dev=1.3.5-4 golang-github-fatih-color-dev=1.7.0-1 \
    golang-github-mattn-go-isatty-dev=0.0.17-1 golang-github-mattn-go-colorable-dev=0.1.13-1 \
    golang-golang-x-sys-dev=0.3.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
cat >main.go <<'GO'
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"time"

	chunking "github.com/hashicorp/go-raftchunking"
	"github.com/hashicorp/raft"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

type snapshot struct {
	Bytes  int
	Chunks *chunking.State
}

func (s snapshot) Release() {}

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	check(json.NewEncoder(sink).Encode(s))
	return sink.Close()
}

// counter is a state machine that adds up the sizes of its commands.
type counter struct {
	bytes   int
	wrapper *chunking.ChunkingFSM
}

func (c *counter) Apply(entry *raft.Log) interface{} {
	c.bytes += len(entry.Data)
	return nil
}

func (c *counter) Snapshot() (raft.FSMSnapshot, error) {
	chunks, err := c.wrapper.CurrentState()
	return snapshot{c.bytes, chunks}, err
}

func (c *counter) Restore(source io.ReadCloser) error {
	var s snapshot
	check(json.NewDecoder(source).Decode(&s))
	c.bytes = s.Bytes
	return c.wrapper.RestoreState(s.Chunks)
}

// start returns a leader that has applied its whole log.
func start(store *raft.InmemStore, snapshots raft.SnapshotStore, bootstrap bool) (*raft.Raft, *counter) {
	config := raft.DefaultConfig()
	config.LocalID = "a"
	address, transport := raft.NewInmemTransport("a")
	if bootstrap {
		members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: address}}}
		check(raft.BootstrapCluster(config, store, store, snapshots, transport, members))
	}
	state := &counter{}
	state.wrapper = chunking.NewChunkingFSM(state, nil)
	node, err := raft.NewRaft(config, state.wrapper, store, store, snapshots, transport)
	check(err)
	for node.State() != raft.Leader {
		time.Sleep(50 * time.Millisecond)
	}
	check(node.Barrier(0).Error())
	return node, state
}

func main() {
	for _, snapshotBefore := range []int{1, 2} {
		store, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		node, state := start(store, snapshots, true)
		// Raft takes no snapshot before the first command.
		check(node.Apply(nil, 0).Error())
		chunk := 0
		apply := func(entry raft.Log, timeout time.Duration) raft.ApplyFuture {
			if chunk++; chunk == snapshotBefore {
				check(node.Barrier(0).Error())
				check(node.Snapshot().Error())
			}
			return node.ApplyLog(entry, timeout)
		}
		write := chunking.ChunkingApply(make([]byte, 600000), nil, 0, apply)
		check(write.Error())
		_, acknowledged := write.Response().(chunking.ChunkingSuccess)
		check(node.Shutdown().Error())
		node, restarted := start(store, snapshots, false)
		check(node.Shutdown().Error())
		fmt.Printf("snapshot before chunk %d of %d: acknowledged: %t; bytes applied: %d; after a restart: %d\n",
			snapshotBefore, chunk, acknowledged, state.bytes, restarted.bytes)
	}
}
GO
GOROOT="$folder/debian/usr/lib/go-1.19" GOPATH="$folder/debian/usr/share/gocode" GOCACHE="$folder/cache" \
    GO111MODULE=off CGO_ENABLED=0 debian/usr/lib/go-1.19/bin/go build -o finding main.go
seen=$(timeout --foreground 600 ./finding 2>log) || { cat log; exit 1; }
expected='snapshot before chunk 1 of 2: acknowledged: true; bytes applied: 600000; after a restart: 600000
snapshot before chunk 2 of 2: acknowledged: true; bytes applied: 600000; after a restart: 0'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
