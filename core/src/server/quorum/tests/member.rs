//! A test member with real sockets and an in-memory disk. Runs on its own thread.

use std::collections::VecDeque;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Instant;

use bytes::Bytes;

use super::*;
use crate::zab::{
    InMemoryTxnLogTail, LogEntry, RecoveredZabState, ZabConfig, ZabEpochState, ZabInput, ZabOutput, ZabPeer, ZabRole,
};

enum QuorumTestMemberInput {
    Inputs(PeerInputBatch),
    Propose(Bytes),
    Stop,
}

/// The member state that tests can inspect.
#[derive(Clone, Debug)]
pub(super) struct TestMemberZabState {
    pub(super) role: ZabRole,
    pub(super) committed: Vec<(Zxid, Bytes)>,
}

pub(super) struct TestMember {
    events: mpsc::Sender<QuorumTestMemberInput>,
    view: Arc<Mutex<TestMemberZabState>>,
    thread: Option<JoinHandle<()>>,
}

impl TestMember {
    pub(super) async fn start(server_id: ServerId, members: &EnsembleConfig) -> Self {
        let (events, receiver) = mpsc::channel();
        let sender = events.clone();
        let inputs: PeerInputSink = Arc::new(move |batch| drop(sender.send(QuorumTestMemberInput::Inputs(batch))));
        let quorum = start_transport(settings(server_id, members), inputs, Arc::default()).await.unwrap();
        let view = Arc::new(Mutex::new(TestMemberZabState { role: ZabRole::Looking, committed: Vec::new() }));
        let config =
            ZabConfig { tick_ms: 500, init_limit: 60, sync_limit: 40, ..ZabConfig::new(server_id, members.clone()) };
        let log = InMemoryTxnLogTail::new(Zxid::ZERO, Vec::<LogEntry>::new(), usize::MAX, usize::MAX);
        let recovered = RecoveredZabState { epochs: ZabEpochState::default(), log, oldest_snapshot: Zxid::ZERO };
        let peer = ZabPeer::new(config, recovered, 0).unwrap();
        let member_loop =
            TestPeerLoop { peer, quorum, started: Instant::now(), view: Arc::clone(&view), local: VecDeque::new() };
        let thread = std::thread::Builder::new().spawn(move || member_loop.run(&receiver)).unwrap();
        TestMember { events, view, thread: Some(thread) }
    }

    pub(super) fn view(&self) -> TestMemberZabState {
        self.view.lock().unwrap().clone()
    }

    pub(super) fn propose(&self, payload: Bytes) {
        self.events.send(QuorumTestMemberInput::Propose(payload)).unwrap();
    }
}

/// Stops the thread and closes the sockets, simulating a crash.
impl Drop for TestMember {
    fn drop(&mut self) {
        let _ = self.events.send(QuorumTestMemberInput::Stop);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct TestPeerLoop {
    peer: ZabPeer,
    quorum: QuorumTransport,
    started: Instant,
    view: Arc<Mutex<TestMemberZabState>>,
    local: VecDeque<ZabInput>,
}

impl TestPeerLoop {
    fn run(mut self, events: &mpsc::Receiver<QuorumTestMemberInput>) {
        loop {
            self.dispatch_outputs();
            let wait = self.peer.poll_timeout().saturating_sub(self.now_ms());
            match events.recv_timeout(Duration::from_millis(wait)) {
                Ok(QuorumTestMemberInput::Inputs(batch)) => {
                    batch.inputs.into_iter().for_each(|input| self.input(input));
                }
                Ok(QuorumTestMemberInput::Propose(payload)) => drop(self.peer.propose(self.now_ms(), &payload)),
                Err(mpsc::RecvTimeoutError::Timeout) => self.input(ZabInput::Tick),
                Ok(QuorumTestMemberInput::Stop) | Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    fn input(&mut self, input: ZabInput) {
        self.local.push_back(input);
        while let Some(input) = self.local.pop_front() {
            self.peer.handle(self.now_ms(), input);
            self.dispatch_outputs();
        }
    }

    fn dispatch_outputs(&mut self) {
        while let Some(output) = self.peer.poll_output() {
            match output {
                ZabOutput::Persist { seq, .. } => self.local.push_back(ZabInput::Persisted { through: seq }),
                ZabOutput::Notify { to, notification } => self.quorum.notify(to, &notification),
                ZabOutput::Connect { leader } => self.quorum.links.connect(leader),
                ZabOutput::Send { link, packet } => self.quorum.links.send(link, &packet),
                ZabOutput::Flush { link } => self.quorum.links.notify_when_flushed(link),
                ZabOutput::SetReading { link, on } => self.quorum.links.set_read_enabled(link, on),
                // No snapshot is ever needed, because every member keeps its whole history in memory.
                ZabOutput::SendSnapshot { link, .. } | ZabOutput::Disconnect { link } => {
                    self.quorum.links.disconnect(link);
                }
                ZabOutput::Committed { zxid, payload } => self.view.lock().unwrap().committed.push((zxid, payload)),
                ZabOutput::RoleChanged(role) => self.view.lock().unwrap().role = role,
                _ => {}
            }
            while let Some(input) = self.local.pop_front() {
                self.peer.handle(self.now_ms(), input);
            }
        }
        self.quorum.links.wake();
    }
}
