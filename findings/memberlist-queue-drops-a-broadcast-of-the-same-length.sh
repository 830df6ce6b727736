#!/usr/bin/env bash
# hashicorp/memberlist 0.2.2 (Debian 12) keeps outgoing gossip in a `TransmitLimitedQueue`, where a broadcast replaces
# an earlier one with the same name. After such a replacement, a broadcast with a different name can remove the new
# message too. The message is never transmitted, and its `Finished` callback is never called.
#
# The queue's key is the transmit count, the message length and a sequence number. Removing the only entry resets the
# sequence, although the replacement has already taken number 2. The second broadcast after it gets the same number,
# and overwrites it if the lengths are equal. The script queues a=1, a=2, b=1 and a value for c, then drains the queue.
# Observed on 2026-12-30:
#
#     last message c=10: transmitted [a=2 b=1 c=10]; finished [a=1 a=2 b=1 c=10]
#     last message c=1: transmitted [b=1 c=1]; finished [a=1 b=1 c=1]
#
# Needs Debian 12. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
apt-get download -qq golang-1.19-go=1.19.8-2 golang-1.19-src=1.19.8-2 \
    golang-github-hashicorp-memberlist-dev=0.2.2-2 golang-github-hashicorp-go-multierror-dev=1.1.1-2 \
    golang-github-hashicorp-go-sockaddr-dev=1.0.2-2 golang-github-hashicorp-errwrap-dev=1.1.0-1 \
    golang-github-hashicorp-go-msgpack-dev=0.5.5-1 golang-github-hashicorp-go-immutable-radix-dev=1.3.1-3 \
    golang-github-hashicorp-golang-lru-dev=0.5.4-2 golang-github-armon-go-metrics-dev=0.3.4-1 \
    golang-github-google-btree-dev=1.0.0-1 golang-github-miekg-dns-dev=1.1.50-2 \
    golang-golang-x-net-dev=1:0.7.0+dfsg-1 golang-golang-x-sys-dev=0.3.0-1
for package in *.deb; do dpkg --extract "$package" debian; done
cat >main.go <<'GO'
package main

import (
	"fmt"
	"sort"

	"github.com/hashicorp/memberlist"
)

// update is a broadcast of the form KEY=VALUE, named after its one-letter key.
type update struct {
	text     string
	finished *[]string
}

func (u update) Name() string    { return u.text[:1] }
func (u update) Message() []byte { return []byte(u.text) }
func (u update) Finished()       { *u.finished = append(*u.finished, u.text) }

func (u update) Invalidates(other memberlist.Broadcast) bool {
	named, ok := other.(memberlist.NamedBroadcast)
	return ok && named.Name() == u.Name()
}

func main() {
	for _, last := range []string{"c=10", "c=1"} {
		// With these settings, each message is transmitted once.
		queue := memberlist.TransmitLimitedQueue{NumNodes: func() int { return 3 }, RetransmitMult: 1}
		var transmitted, finished []string
		for _, text := range []string{"a=1", "a=2", "b=1", last} {
			queue.QueueBroadcast(update{text, &finished})
		}
		for queue.NumQueued() > 0 {
			for _, message := range queue.GetBroadcasts(0, 1400) {
				transmitted = append(transmitted, string(message))
			}
		}
		sort.Strings(transmitted)
		sort.Strings(finished)
		fmt.Printf("last message %s: transmitted %v; finished %v\n", last, transmitted, finished)
	}
}
GO
GOROOT="$folder/debian/usr/lib/go-1.19" GOPATH="$folder/debian/usr/share/gocode" GOCACHE="$folder/cache" \
    GO111MODULE=off CGO_ENABLED=0 debian/usr/lib/go-1.19/bin/go build -o finding main.go
seen=$(timeout --foreground 600 ./finding 2>log) || { cat log; exit 1; }
expected='last message c=10: transmitted [a=2 b=1 c=10]; finished [a=1 a=2 b=1 c=10]
last message c=1: transmitted [b=1 c=1]; finished [a=1 b=1 c=1]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
