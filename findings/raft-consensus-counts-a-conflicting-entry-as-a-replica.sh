#!/usr/bin/env bash
# The crate raft-consensus 0.4.0 (crates.io): a leader acknowledges a command that no other node has, because a follower
# has a different, uncommitted command at the same index. The next leader commits that command in its place.
#
# A follower answers a heartbeat with the last index of its own log, not the last index that it has compared with the
# leader's log. The leader uses the answer as the match index. The script runs three nodes, triggers their election
# timeouts, and only delays or drops messages. Observed on 2026-12-30:
#
#     node 0 logs x=1 and is cut off; node 1 is elected
#     node 1 applies x=2
#     node 1 acknowledges x=2
#     node 1 fails; node 0 is elected
#     node 0 applies x=1
#     node 0 applies y=3
#     node 0 acknowledges y=3
#
# Needs cargo. Fails if the behaviour changes.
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
raft-consensus = "=0.4.0"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use raft_consensus::consensus::HandledConsensus;
use raft_consensus::handler::CollectHandler;
use raft_consensus::message::{ClientRequest, ClientResponse, CommandResponse};
use raft_consensus::persistent_log::mem::MemLog;
use raft_consensus::{ClientId, ServerId, StateMachine};

#[derive(Debug)]
struct Printer(u64);

impl StateMachine for Printer {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        println!("node {} applies {}", self.0, String::from_utf8_lossy(command));
        command.to_vec()
    }
    fn query(&self, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }
    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }
    fn restore_snapshot(&mut self, _: Vec<u8>) {}
}

type Node = HandledConsensus<MemLog, Printer, CollectHandler>;

fn deliver(nodes: &mut [Node], from: usize, to: usize) {
    for message in nodes[from].handler.peer_messages.remove(&ServerId(to as u64)).unwrap_or_default() {
        nodes[to].apply_peer_message(ServerId(from as u64), message).unwrap();
    }
    for response in nodes[to].handler.client_messages.drain().flat_map(|(_, responses)| responses) {
        if let ClientResponse::Proposal(CommandResponse::Success(command)) = response {
            println!("node {to} acknowledges {}", String::from_utf8_lossy(&command));
        }
    }
}

fn round_trip(nodes: &mut [Node], from: usize, to: usize) {
    deliver(nodes, from, to);
    deliver(nodes, to, from);
}

/// Elects `candidate` with the vote of node 2.
fn elect(nodes: &mut [Node], candidate: usize) {
    nodes[candidate].election_timeout().unwrap();
    round_trip(nodes, candidate, 2);
    assert_eq!(nodes[candidate].get_state(), raft_consensus::state::ConsensusState::Leader);
}

fn propose(node: &mut Node, command: &str) {
    node.apply_client_message(ClientId::new(), ClientRequest::Proposal(command.into())).unwrap();
}

fn main() {
    let node = |id| {
        let peers = (0..3).filter(|&peer| peer != id).map(ServerId).collect();
        Node::new(ServerId(id), peers, MemLog::new(), Printer(id), CollectHandler::new()).unwrap()
    };
    let nodes = &mut [node(0), node(1), node(2)];
    elect(nodes, 0);
    round_trip(nodes, 0, 1);
    propose(&mut nodes[0], "x=1");
    nodes[0].handler.peer_messages.clear();
    elect(nodes, 1);
    println!("node 0 logs x=1 and is cut off; node 1 is elected");

    // Node 0 receives the first heartbeat. Its reply arrives after the next proposal, which is never delivered.
    deliver(nodes, 1, 0);
    propose(&mut nodes[1], "x=2");
    deliver(nodes, 0, 1);

    elect(nodes, 0);
    println!("node 1 fails; node 0 is elected");
    round_trip(nodes, 0, 2);
    propose(&mut nodes[0], "y=3");
    round_trip(nodes, 0, 2);
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='node 0 logs x=1 and is cut off; node 1 is elected
node 1 applies x=2
node 1 acknowledges x=2
node 1 fails; node 0 is elected
node 0 applies x=1
node 0 applies y=3
node 0 acknowledges y=3'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
