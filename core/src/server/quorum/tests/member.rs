//! A test member with real sockets and an in-memory disk. Runs on its own thread, like the replica thread.

use std::collections::VecDeque;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::Instant;

use bytes::Bytes;

use super::*;
use crate::zab::{Config, Epochs, Input, LogEntry, Output, Peer, RecentLog, Recovered, Role};

enum Event {
    Arrival(InputBatch),
    Propose(Bytes),
    Stop,
}

/// The member state that tests can inspect.
#[derive(Clone, Debug)]
pub(super) struct MemberView {
    pub(super) role: Role,
    pub(super) committed: Vec<(Zxid, Bytes)>,
}

pub(super) struct TestMember {
    events: mpsc::Sender<Event>,
    view: Arc<Mutex<MemberView>>,
    thread: Option<JoinHandle<()>>,
}

impl TestMember {
    pub(super) async fn start(server_id: ServerId, members: &Ensemble) -> Self {
        let (events, receiver) = mpsc::channel();
        let put = Mutex::new(events.clone());
        let inputs: InputSink = Arc::new(move |arrival| drop(put.lock().unwrap().send(Event::Arrival(arrival))));
        let quorum = QuorumTransport::start(settings(server_id, members), inputs, Arc::new(RecordingStore::default()))
            .await
            .unwrap();
        let view = Arc::new(Mutex::new(MemberView { role: Role::Looking, committed: Vec::new() }));
        let config = Config { tick_ms: 500, init_limit: 60, sync_limit: 40, ..Config::new(server_id, members.clone()) };
        let log = RecentLog::new(Zxid::ZERO, Vec::<LogEntry>::new(), usize::MAX, usize::MAX);
        let peer =
            Peer::new(config, Recovered { epochs: Epochs::default(), log, oldest_snapshot: Zxid::ZERO }, 0).unwrap();
        let shell =
            MemberLoop { peer, quorum, started: Instant::now(), view: Arc::clone(&view), local: VecDeque::new() };
        let thread = std::thread::Builder::new().spawn(move || shell.run(&receiver)).unwrap();
        TestMember { events, view, thread: Some(thread) }
    }

    pub(super) fn view(&self) -> MemberView {
        self.view.lock().unwrap().clone()
    }

    pub(super) fn propose(&self, payload: Bytes) {
        self.events.send(Event::Propose(payload)).unwrap();
    }
}

/// Stops the thread and closes the sockets, simulating a crash.
impl Drop for TestMember {
    fn drop(&mut self) {
        let _ = self.events.send(Event::Stop);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct MemberLoop {
    peer: Peer,
    quorum: QuorumTransport,
    started: Instant,
    view: Arc<Mutex<MemberView>>,
    local: VecDeque<Input>,
}

impl MemberLoop {
    fn run(mut self, events: &mpsc::Receiver<Event>) {
        loop {
            self.dispatch_outputs();
            let wait = self.peer.poll_timeout().saturating_sub(self.now_ms());
            match events.recv_timeout(Duration::from_millis(wait)) {
                Ok(Event::Arrival(arrival)) => arrival.inputs.into_iter().for_each(|input| self.input(input)),
                Ok(Event::Propose(payload)) => drop(self.peer.propose(self.now_ms(), &payload)),
                Err(mpsc::RecvTimeoutError::Timeout) => self.input(Input::Tick),
                Ok(Event::Stop) | Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    fn input(&mut self, input: Input) {
        self.local.push_back(input);
        while let Some(input) = self.local.pop_front() {
            self.peer.handle(self.now_ms(), input);
            self.dispatch_outputs();
        }
    }

    fn dispatch_outputs(&mut self) {
        while let Some(output) = self.peer.poll_output() {
            match output {
                Output::Persist { seq, .. } => self.local.push_back(Input::Persisted { through: seq }),
                Output::Notify { to, notification } => self.quorum.notify(to, &notification),
                Output::Connect { leader } => self.quorum.connect(leader),
                Output::Send { link, packet } => self.quorum.send(link, &packet),
                Output::Flush { link } => self.quorum.notify_when_flushed(link),
                Output::SetReading { link, on } => self.quorum.set_read_enabled(link, on),
                // No snapshot is ever needed, because every member keeps its whole history in memory.
                Output::SendSnapshot { link, .. } | Output::Disconnect { link } => self.quorum.disconnect(link),
                Output::Committed { zxid, payload } => self.view.lock().unwrap().committed.push((zxid, payload)),
                Output::RoleChanged(role) => self.view.lock().unwrap().role = role,
                _ => {}
            }
            while let Some(input) = self.local.pop_front() {
                self.peer.handle(self.now_ms(), input);
            }
        }
        self.quorum.wake();
    }
}
