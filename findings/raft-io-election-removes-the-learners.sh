#!/usr/bin/env bash
# The crate raft-io 1.0.0 (crates.io): an election removes all learners from the cluster if the winner has an entry that
# it does not know to be committed. The followers drop the learners at once. The leader keeps replicating to them until
# its next snapshot, and after that they receive no more commands.
#
# The new leader's no-op is a configuration entry, which is documented to repeat the current membership, but it lists
# only the voters. Node 4 is the learner here. In the control case a heartbeat announces the last commit before the
# first leader fails. Observed on 2026-12-31:
#
#     commit announced: true; learners on the new leader: [4]; on its follower: [4]
#       after a snapshot, on the leader: [4]; node 4 applied ["before", "after"]
#     commit announced: false; learners on the new leader: [4]; on its follower: []
#       after a snapshot, on the leader: []; node 4 applied ["before"]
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
    let (all, survivors) = (&[1, 2, 3, 4], &[2, 3, 4]);
    for announced in [true, false] {
        let mut cluster = Cluster::new(&[1, 2, 3]);
        cluster.tick(1, all);
        cluster.step(1, Event::AddLearner(4), all);
        cluster.tick(1, all);
        cluster.step(1, Event::Propose("before".into()), all);
        if announced {
            cluster.tick(1, all);
        }
        // Node 1 fails. Node 3 times out and votes for node 2.
        cluster.tick(3, &[]);
        cluster.tick(2, survivors);
        let [leader, follower] = [2, 3].map(|id| cluster.nodes[&id].learners());
        println!("commit announced: {announced}; learners on the new leader: {leader:?}; \
                  on its follower: {follower:?}");

        let index = cluster.nodes[&2].last_applied();
        cluster.step(2, Event::Snapshot { index, data: "before".into() }, survivors);
        cluster.step(2, Event::Propose("after".into()), survivors);
        cluster.tick(2, survivors);
        let commands: Vec<_> = cluster.applied[&4].iter().map(|(_, command)| command).collect();
        println!("  after a snapshot, on the leader: {:?}; node 4 applied {commands:?}", cluster.nodes[&2].learners());
    }
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='commit announced: true; learners on the new leader: [4]; on its follower: [4]
  after a snapshot, on the leader: [4]; node 4 applied ["before", "after"]
commit announced: false; learners on the new leader: [4]; on its follower: []
  after a snapshot, on the leader: []; node 4 applied ["before"]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
