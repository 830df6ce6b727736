#!/usr/bin/env bash
# The crate omnipaxos 0.2.4 (crates.io): the log cannot be trimmed unless the node IDs are exactly 1 to n. With nodes 1,
# 2 and 4, as after the replacement of node 3, an explicit index is refused although every node has decided it, and
# `trim(None)` succeeds without removing an entry. The documentation only requires an ID to be unique and not 0.
#
# The leader tracks an accepted index for every number up to the highest ID, and trims to the minimum. The index of an
# unused number stays 0. Observed on 2026-12-31:
#
#     nodes [1, 2, 3] decided [5, 5, 5]; trim(Some(2)): Ok(()); trim(None): Ok(()); trimmed [5, 5, 5]
#     nodes [1, 2, 4] decided [5, 5, 5]; trim(Some(2)): Err(NotAllDecided(0)); trim(None): Ok(()); trimmed [0, 0, 0]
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
omnipaxos = { version = "=0.2.4", default-features = false }
omnipaxos_storage = "=0.2.4"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use omnipaxos::storage::{Entry, NoSnapshot};
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
struct Command;

impl Entry for Command {
    type Snapshot = NoSnapshot;
}

struct Cluster(BTreeMap<u64, OmniPaxos<Command, MemoryStorage<Command>>>);

impl Cluster {
    fn new(ids: &[u64]) -> Self {
        let node = |pid| {
            let cluster = ClusterConfig { configuration_id: 1, nodes: ids.to_vec(), flexible_quorum: None };
            cluster.build_for_server(ServerConfig { pid, ..Default::default() }, MemoryStorage::default()).unwrap()
        };
        Self(ids.iter().map(|&id| (id, node(id))).collect())
    }

    fn node(&mut self, id: u64) -> &mut OmniPaxos<Command, MemoryStorage<Command>> {
        self.0.get_mut(&id).unwrap()
    }

    /// Runs 300 ticks. Messages are delivered in order, but only between `connected` nodes.
    fn run(&mut self, connected: &[u64]) {
        for _ in 0..300 {
            for _ in 0..10 {
                let mut messages = Vec::new();
                self.0.values_mut().for_each(|node| node.take_outgoing_messages(&mut messages));
                for message in messages {
                    if connected.contains(&message.get_sender()) && connected.contains(&message.get_receiver()) {
                        self.node(message.get_receiver()).handle_incoming(message);
                    }
                }
            }
            self.0.values_mut().for_each(OmniPaxos::tick);
        }
    }
}

fn main() {
    for ids in [[1, 2, 3], [1, 2, 4]] {
        let mut cluster = Cluster::new(&ids);
        cluster.run(&ids);
        let (leader, _) = cluster.node(1).get_current_leader().unwrap();
        (0..5).for_each(|_| cluster.node(leader).append(Command).unwrap());
        cluster.run(&ids);
        let decided = ids.map(|id| cluster.node(id).get_decided_idx());
        let [part, all] = [Some(2), None].map(|index| cluster.node(leader).trim(index));
        cluster.run(&ids);
        let trimmed = ids.map(|id| cluster.node(id).get_compacted_idx());
        println!("nodes {ids:?} decided {decided:?}; trim(Some(2)): {part:?}; trim(None): {all:?}; \
                  trimmed {trimmed:?}");
    }
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='nodes [1, 2, 3] decided [5, 5, 5]; trim(Some(2)): Ok(()); trim(None): Ok(()); trimmed [5, 5, 5]
nodes [1, 2, 4] decided [5, 5, 5]; trim(Some(2)): Err(NotAllDecided(0)); trim(None): Ok(()); trimmed [0, 0, 0]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
