#!/usr/bin/env bash
# The crate raft-io 1.0.0 (crates.io): if two successive leaders of four nodes each remove a server during network
# partitions, nodes apply different commands at the same index. The crate's protocol document says that changing one
# server at a time rules out disjoint majorities.
#
# A new leader whose log is fully committed appends no entry of its own term, and accepts a membership change at once.
# Node 2 then commits with 2 and 3 out of {2, 3, 4}, and node 1 is re-elected by 1 and 4 out of {1, 3, 4}. The script
# only drops messages. In the control case node 2 commits a command before the change. Observed on 2026-12-31:
#
#     command before the change: true; leaders: [2]
#       node 2 applied [(1, "first"), (3, "from 2")]
#       node 3 applied [(1, "first"), (3, "from 2")]
#       node 4 applied [(1, "first")]
#     command before the change: false; leaders: [1, 2]
#       node 1 applied [(2, "from 1")]
#       node 2 applied [(2, "from 2")]
#       node 3 applied [(2, "from 2")]
#       node 4 applied [(2, "from 1")]
#
# Needs Linux and cargo. Fails if the behaviour changes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2021"

[dependencies]
raft-io = "=1.0.0"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use raft_io::{Action, Event, RaftConfig, RaftNode};
use std::collections::{BTreeMap, VecDeque};

struct Cluster {
    nodes: BTreeMap<u64, RaftNode>,
    applied: BTreeMap<u64, Vec<(u64, String)>>,
}

impl Cluster {
    /// Creates nodes 1 to 4, each with the other `voters` as its peers.
    fn new(voters: &[u64]) -> Self {
        let node = |id| RaftNode::new(RaftConfig::new(id, voters.iter().copied().filter(|&peer| peer != id)));
        Self { nodes: (1..=4).map(|id| (id, node(id))).collect(), applied: BTreeMap::new() }
    }

    /// Passes `event` to a node and delivers the resulting messages in order, but only to the `reachable` nodes.
    fn step(&mut self, id: u64, event: Event, reachable: &[u64]) {
        let mut queue = VecDeque::from([(id, event)]);
        while let Some((id, event)) = queue.pop_front() {
            for action in self.nodes.get_mut(&id).unwrap().step(event).unwrap() {
                match action {
                    Action::Send { to, message } if reachable.contains(&to) => {
                        queue.push_back((to, Event::Message(message)))
                    }
                    Action::Apply { index, command, .. } => {
                        self.applied.entry(id).or_default().push((index, String::from_utf8(command).unwrap()))
                    }
                    _ => {}
                }
            }
        }
    }

    fn tick(&mut self, id: u64, reachable: &[u64]) {
        (0..100).for_each(|_| self.step(id, Event::Tick, reachable));
    }
}

fn main() {
    for command_first in [true, false] {
        let mut cluster = Cluster::new(&[1, 2, 3, 4]);
        cluster.tick(1, &[1, 2, 3, 4]);
        // Node 1 is the leader and becomes isolated. The other nodes time out and elect node 2.
        cluster.step(1, Event::RemoveServer(2), &[]);
        cluster.step(1, Event::Propose("from 1".into()), &[]);
        cluster.tick(3, &[]);
        cluster.tick(4, &[]);
        cluster.tick(2, &[2, 3, 4]);
        if command_first {
            cluster.step(2, Event::Propose("first".into()), &[2, 3, 4]);
            cluster.tick(2, &[2, 3, 4]);
        }
        // The network splits into {2, 3} and {1, 4}.
        cluster.step(2, Event::RemoveServer(1), &[2, 3]);
        cluster.step(2, Event::Propose("from 2".into()), &[2, 3]);
        cluster.tick(2, &[2, 3]);
        cluster.tick(4, &[]);
        cluster.tick(1, &[1, 4]);

        let leaders: Vec<_> = cluster.nodes.values().filter(|node| node.is_leader()).map(|node| node.id()).collect();
        println!("command before the change: {command_first}; leaders: {leaders:?}");
        for (id, commands) in &cluster.applied {
            println!("  node {id} applied {commands:?}");
        }
    }
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='command before the change: true; leaders: [2]
  node 2 applied [(1, "first"), (3, "from 2")]
  node 3 applied [(1, "first"), (3, "from 2")]
  node 4 applied [(1, "first")]
command before the change: false; leaders: [1, 2]
  node 1 applied [(2, "from 1")]
  node 2 applied [(2, "from 2")]
  node 3 applied [(2, "from 2")]
  node 4 applied [(2, "from 1")]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
