#!/usr/bin/env bash
# The crate omnipaxos 0.2.4 (crates.io): if the entry type supports snapshots, a node that catches up after a partition
# ends with a different decided log than its peers. A follower loses the entry that it had decided before the partition.
# A former leader gains an entry that was never decided. The application does not have to request a snapshot.
#
# The leader sends the missing entries as a delta, and the node merges the delta into a snapshot of its own decided
# entries. But the node adopts the leader's decided index first, so it reads too far in its own log. The storage returns
# no entries if that range is longer than the log. In the control case the leader has compacted its log, and therefore
# sends a complete snapshot. Observed on 2026-12-31:
#
#     follower, leader compacted: true; node 2 has ["a", "b"]; node 1 has ["a", "b"]
#     follower, leader compacted: false; node 2 has ["a", "b"]; node 1 has ["b"]
#     former leader, leader compacted: true; node 2 has ["a", "b"]; node 3 has ["a", "b"]
#     former leader, leader compacted: false; node 2 has ["a", "b"]; node 3 has ["a", "undecided", "b"]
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
use omnipaxos::storage::{Entry, Snapshot};
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;
use std::collections::BTreeMap;

#[derive(Clone, Debug)]
struct Command(&'static str);

type State = Vec<String>;

impl Entry for Command {
    type Snapshot = State;
}

impl Snapshot<Command> for State {
    fn create(commands: &[Command]) -> Self {
        commands.iter().map(|command| command.0.into()).collect()
    }

    fn merge(&mut self, delta: Self) {
        self.extend(delta);
    }

    fn use_snapshots() -> bool {
        true
    }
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
    let all = &[1, 2, 3];
    for (role, isolated, majority) in [("follower", 1, &[2, 3]), ("former leader", 3, &[1, 2])] {
        for compacted in [true, false] {
            let mut cluster = Cluster::new(all);
            cluster.run(all);
            assert_eq!(cluster.node(2).get_current_leader(), Some((3, true)));
            cluster.node(3).append(Command("a")).unwrap();
            cluster.run(all);
            if isolated == 3 {
                cluster.node(3).append(Command("undecided")).unwrap();
            }
            cluster.run(majority);
            let (leader, _) = cluster.node(2).get_current_leader().unwrap();
            cluster.node(leader).append(Command("b")).unwrap();
            cluster.run(majority);
            if compacted {
                cluster.node(leader).snapshot(None, true).unwrap();
            }
            for &peer in majority {
                cluster.node(isolated).reconnected(peer);
                cluster.node(peer).reconnected(isolated);
            }
            cluster.run(all);
            let [peer, rejoined] = [2, isolated].map(|id| {
                let commands = |entry: LogEntry<Command>| match entry {
                    LogEntry::Decided(command) => vec![command.0.into()],
                    LogEntry::Snapshotted(entry) => entry.snapshot,
                    _ => vec!["unexpected entry type".into()],
                };
                cluster.node(id).read_decided_suffix(0).unwrap().into_iter().flat_map(commands).collect::<Vec<_>>()
            });
            println!("{role}, leader compacted: {compacted}; node 2 has {peer:?}; node {isolated} has {rejoined:?}");
        }
    }
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='follower, leader compacted: true; node 2 has ["a", "b"]; node 1 has ["a", "b"]
follower, leader compacted: false; node 2 has ["a", "b"]; node 1 has ["b"]
former leader, leader compacted: true; node 2 has ["a", "b"]; node 3 has ["a", "b"]
former leader, leader compacted: false; node 2 has ["a", "b"]; node 3 has ["a", "undecided", "b"]'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
