#!/usr/bin/env bash
# The crate little_raft 0.2.0 (crates.io): with snapshots enabled, a former leader applies entries that it accepted
# during a partition and that were never committed. It skips the committed ones there, so the replicas diverge.
# Without snapshots, the same steps end with equal replicas.
#
# To remove conflicting entries, a follower truncates its vector of entries at the Raft index. After a snapshot, the
# vector no longer starts at index 0, so nothing is removed. The script only drops messages, and chooses the election
# timeouts so that a and then b becomes the leader. Observed on 2026-12-30:
#
#     snapshot_delta 0: a applied "1 2 3 4 5 6 7 8 new end", b applied "1 2 3 4 5 6 7 8 new end"
#     snapshot_delta 10: a applied "1 2 3 4 5 6 7 8 old-1 old-2 end", b applied "1 2 3 4 5 6 7 8 new end"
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
little_raft = "=0.2.0"
crossbeam-channel = "=0.5.15"

[workspace]
TOML
cat >src/main.rs <<'RUST'
use crossbeam_channel::{unbounded, Sender};
use little_raft::{cluster::Cluster, message::Message, replica::Replica, state_machine::*};
use std::sync::{Arc, Mutex};
use std::{mem::take, thread, time::Duration};

#[derive(Clone, Debug)]
struct Word(&'static str);

impl StateMachineTransition for Word {
    type TransitionID = &'static str;
    fn get_id(&self) -> &'static str { self.0 }
}

type Words = Vec<&'static str>;

#[derive(Default)]
struct Machine { pending: Vec<Word>, queued: Words, applied: Words }

impl StateMachine<Word, Words> for Machine {
    fn register_transition_state(&mut self, id: &'static str, state: TransitionState) {
        self.queued.extend((state == TransitionState::Queued).then_some(id));
    }
    fn apply_transition(&mut self, word: Word) { self.applied.extend((!word.0.is_empty()).then_some(word.0)) }
    fn get_pending_transitions(&mut self) -> Vec<Word> { take(&mut self.pending) }
    fn get_snapshot(&mut self) -> Option<Snapshot<Words>> { None }
    fn create_snapshot(&mut self, last_included_index: usize, last_included_term: usize) -> Snapshot<Words> {
        Snapshot { last_included_index, last_included_term, data: self.applied.clone() }
    }
    fn set_snapshot(&mut self, snapshot: Snapshot<Words>) { self.applied = snapshot.data }
}

#[derive(Default)]
struct Network {
    inboxes: [Vec<Message<Word, Words>>; 3],
    notify: Vec<Sender<()>>,
    leaders: [Option<usize>; 3],
    isolated: Option<usize>,
    candidate: usize,
}

struct Link(usize, Arc<Mutex<Network>>);

impl Cluster<Word, Words> for Link {
    fn send_message(&mut self, to: usize, message: Message<Word, Words>) {
        let mut network = self.1.lock().unwrap();
        let is_rival = matches!(message, Message::VoteRequest { .. }) && self.0 != network.candidate;
        if !is_rival && network.isolated != Some(self.0) && network.isolated != Some(to) {
            network.inboxes[to].push(message);
            network.notify[to].send(()).unwrap();
        }
    }
    fn receive_messages(&mut self) -> Vec<Message<Word, Words>> { take(&mut self.1.lock().unwrap().inboxes[self.0]) }
    fn halt(&self) -> bool { false }
    fn register_leader(&mut self, leader: Option<usize>) { self.1.lock().unwrap().leaders[self.0] = leader }
}

fn until(condition: impl Fn() -> bool) {
    while !condition() {
        thread::sleep(Duration::from_millis(10));
    }
}

fn main() {
    let (a, b) = (0, 1);
    let mut keep_open = Vec::new();
    for delta in [0, 10] {
        let (notify, messages): (Vec<_>, Vec<_>) = (0..3).map(|_| unbounded()).unzip();
        let (submit, transitions): (Vec<_>, Vec<_>) = (0..3).map(|_| unbounded()).unzip();
        keep_open.push(submit.clone());
        let network = Arc::new(Mutex::new(Network { notify, ..Network::default() }));
        let machines: [Arc<Mutex<Machine>>; 3] = Default::default();
        for (id, seconds) in [3, 6, 600].into_iter().enumerate() {
            let (link, peers) = (Arc::new(Mutex::new(Link(id, network.clone()))), vec![(id + 1) % 3, (id + 2) % 3]);
            let (heartbeat, timeout) = (Duration::from_millis(200), Duration::from_secs(seconds));
            let (messages, transitions) = (messages[id].clone(), transitions[id].clone());
            let machine = machines[id].clone();
            let mut replica = Replica::new(id, peers, link, machine, delta, Word(""), heartbeat, (timeout, timeout));
            thread::spawn(move || replica.start(messages, transitions));
        }
        let propose = |id: usize, word| {
            machines[id].lock().unwrap().pending.push(Word(word));
            submit[id].send(()).unwrap();
            until(|| machines[id].lock().unwrap().queued.contains(&word));
        };
        let applied = |id: usize| machines[id].lock().unwrap().applied.join(" ");
        until(|| network.lock().unwrap().leaders == [Some(a); 3]);
        // With the two initial no-op entries, the log has ten entries.
        "1 2 3 4 5 6 7 8".split(' ').for_each(|word| propose(a, word));
        until(|| (0..3).all(|id| applied(id).ends_with('8')));

        network.lock().unwrap().isolated = Some(a);
        network.lock().unwrap().candidate = b;
        propose(a, "old-1");
        propose(a, "old-2");
        until(|| network.lock().unwrap().leaders[b..] == [Some(b); 2]);
        propose(b, "new");
        until(|| applied(b).ends_with("new"));

        network.lock().unwrap().isolated = None;
        propose(b, "end");
        until(|| (0..3).all(|id| applied(id).ends_with("end")));
        println!("snapshot_delta {delta}: a applied {:?}, b applied {:?}", applied(a), applied(b));
    }
}
RUST
cargo build --quiet --target-dir target >log 2>&1 || { cat log; exit 1; }
seen=$(timeout --foreground 600 target/debug/finding 2>log) || { cat log; exit 1; }
expected='snapshot_delta 0: a applied "1 2 3 4 5 6 7 8 new end", b applied "1 2 3 4 5 6 7 8 new end"
snapshot_delta 10: a applied "1 2 3 4 5 6 7 8 old-1 old-2 end", b applied "1 2 3 4 5 6 7 8 new end"'
echo "$seen"
[ "$seen" = "$expected" ] || { echo "the behaviour has changed; expected:"; echo "$expected"; exit 1; }
