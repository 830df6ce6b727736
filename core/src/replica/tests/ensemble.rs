//! Tests with three replicas, instant message delivery and instant disk writes.

use super::*;
use crate::replica::pipeline::tests::TestPipelineHost;
use crate::replica::pipeline::{LazyTreeReadGuard, RequestPipeline};
use crate::wire::proto::{RequestHeader, WatchableReadRequest};
use crate::wire::quorum::{ForwardedRequest, PROBE_SESSION, SessionTouch, ZabPacket};
use crate::zab::{InMemoryTxnLogTail, QuorumLinkId, ZabDiskWrite, ZabEpochState, ZabInput, ZabOutput};

pub(super) struct ReplicaTestEnsemble {
    pub(super) members: BTreeMap<i64, TestReplica>,
    /// The server ids of the learner and the leader on each link.
    pub(super) links: BTreeMap<QuorumLinkId, (i64, i64)>,
    pub(super) outputs: Vec<(i64, ReplicaOutput)>,
    /// Whether COMMIT packets are dropped.
    drop_commits: bool,
    /// Whether the answers to lag probes are dropped.
    pub(super) drop_probe_answers: bool,
    /// Whether removed servers echo every election notification, as if they agreed with the vote.
    pub(super) echo_votes: bool,
    /// A member that receives nothing from the others, and the inputs that are withheld from it.
    pub(super) lagging: Option<(i64, Vec<ZabInput>)>,
    /// If set, disk writes do not finish, and their completions are collected here with the member's id.
    pub(super) delayed_disk_writes: Option<Vec<(i64, ReplicaInput)>>,
    pub(super) now: MonotonicAndWallTime,
}

/// An ensemble with the default configuration, the ids of two members, and a session on `CONN`.
pub(super) struct EnsembleWithSession {
    pub(super) ensemble: ReplicaTestEnsemble,
    pub(super) leader: i64,
    pub(super) follower: i64,
    pub(super) session: i64,
}

/// Starts an ensemble and opens a session on its leader.
pub(super) fn session_on_leader() -> EnsembleWithSession {
    session_on(ReplicaTestEnsemble::leader)
}

/// Starts an ensemble and opens a session on a follower.
pub(super) fn session_on_follower() -> EnsembleWithSession {
    session_on(ReplicaTestEnsemble::follower)
}

fn session_on(pick_member: fn(&ReplicaTestEnsemble) -> i64) -> EnsembleWithSession {
    let mut ensemble = ReplicaTestEnsemble::new();
    let session = ensemble.open_session(pick_member(&ensemble), CONN);
    EnsembleWithSession { leader: ensemble.leader(), follower: ensemble.follower(), ensemble, session }
}

impl ReplicaTestEnsemble {
    pub(super) fn new() -> Self {
        Self::with(|_| {})
    }

    /// Starts an ensemble after applying `change` to each member's configuration.
    pub(super) fn with(change: impl Fn(&mut ReplicaConfig)) -> Self {
        Self::with_config_version(Zxid::ZERO, change)
    }

    /// Like [`ReplicaTestEnsemble::with`], for a member list that has `version`.
    pub(super) fn with_config_version(version: Zxid, change: impl Fn(&mut ReplicaConfig)) -> Self {
        Self::with_config_lines(&format!("version={:x}", version.0), change)
    }

    /// Like [`ReplicaTestEnsemble::with`], with `lines` appended to the member list.
    fn with_config_lines(lines: &str, change: impl Fn(&mut ReplicaConfig)) -> Self {
        let text = format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n{lines}");
        let member = |id: i64| {
            let mut config = config(u8::try_from(id).unwrap());
            change(&mut config);
            let parse_reconfig: fn(&Bytes) -> _ = decode_reconfig;
            let parse_reconfig = config.reconfig_enabled.then_some(parse_reconfig);
            let zab_config = zab::ZabConfig { parse_reconfig, ..zab::ZabConfig::new(id, text.parse().unwrap()) };
            let log = InMemoryTxnLogTail::new(Zxid::ZERO, Vec::new(), 20_000, 4 << 20);
            let recovered = RecoveredZabState { epochs: ZabEpochState::default(), log, oldest_snapshot: Zxid::ZERO };
            let create_replica = |shared| Replica::new_member(config, zab_config, recovered, shared, START).unwrap();
            (id, TestReplica::start(DataTree::new(), create_replica))
        };
        let members = [1, 2, 3].map(member).into();
        let mut ensemble = ReplicaTestEnsemble {
            members,
            links: BTreeMap::new(),
            outputs: Vec::new(),
            drop_commits: false,
            drop_probe_answers: false,
            echo_votes: false,
            lagging: None,
            delayed_disk_writes: None,
            now: START,
        };
        for id in [1, 2, 3] {
            for peer in [1, 2, 3].into_iter().filter(|peer| *peer != id) {
                ensemble.zab_input(id, ZabInput::ElectionLinkUp { peer });
            }
        }
        ensemble.run_until_idle();
        ensemble.advance_in_steps(50, 100);
        ensemble
    }

    pub(super) fn input(&mut self, id: i64, input: ReplicaInput) {
        if let Some(member) = self.members.get_mut(&id) {
            member.now = self.now;
            member.handle(input);
        }
    }

    /// Delivers `input` to member `id` and runs the ensemble until it is idle.
    pub(super) fn process(&mut self, id: i64, input: ReplicaInput) {
        self.input(id, input);
        self.run_until_idle();
    }

    /// Reports to member `id` that the client of `session` is active now.
    pub(super) fn touch(&mut self, id: i64, session: i64) {
        self.input(id, ReplicaInput::Touched(vec![(session, self.now.monotonic_ms)]));
    }

    pub(super) fn zab_input(&mut self, id: i64, input: ZabInput) {
        match &mut self.lagging {
            Some((lagging, withheld)) if *lagging == id => withheld.push(input),
            _ => self.input(id, ReplicaInput::Zab(input)),
        }
    }

    /// Delivers the inputs that were withheld from the lagging member, and runs the ensemble until it is idle.
    pub(super) fn end_lag(&mut self) {
        let (id, withheld) = self.lagging.take().unwrap();
        for input in withheld {
            self.zab_input(id, input);
        }
        self.run_until_idle();
    }

    /// Finishes the delayed disk writes, and runs the ensemble until it is idle.
    pub(super) fn finish_disk_writes(&mut self) {
        for (id, input) in self.delayed_disk_writes.take().unwrap() {
            self.input(id, input);
        }
        self.run_until_idle();
    }

    pub(super) fn advance(&mut self, ms: u64) {
        self.now.monotonic_ms += ms;
        for member in self.members.values_mut().filter(|it| it.replica.poll_timeout() <= self.now.monotonic_ms) {
            member.now = self.now;
            member.handle(ReplicaInput::Tick);
        }
        self.run_until_idle();
    }

    /// Advances the clock `steps` times by `step_ms`.
    pub(super) fn advance_in_steps(&mut self, steps: usize, step_ms: u64) {
        (0..steps).for_each(|_| self.advance(step_ms));
    }

    /// Like [`ReplicaTestEnsemble::advance_in_steps`], but touches `session` on member `id` before each step.
    pub(super) fn advance_while_active(&mut self, id: i64, session: i64, steps: usize, step_ms: u64) {
        for _ in 0..steps {
            self.touch(id, session);
            self.advance(step_ms);
        }
    }

    /// Performs the members' outputs until all of them are idle.
    pub(super) fn run_until_idle(&mut self) {
        let mut idle_members = 0;
        while idle_members < 3 {
            idle_members = 0;
            for id in [1, 2, 3] {
                match self.members.get_mut(&id).and_then(|member| member.replica.poll_output()) {
                    Some(output) => self.perform(id, output),
                    None => idle_members += 1,
                }
            }
            for member in self.members.values_mut().filter(|member| member.replica.has_runnable_backlog()) {
                member.replica.run_pending();
                idle_members = 0;
            }
        }
    }

    fn perform(&mut self, id: i64, output: ReplicaOutput) {
        match output {
            ReplicaOutput::Persist { seq, write } => {
                let plain = !matches!(write, ZabDiskWrite::Truncate { .. } | ZabDiskWrite::InstallSnapshot { .. });
                assert!(plain, "unexpected TRUNC or SNAP: members start empty and never lag");
                match &mut self.delayed_disk_writes {
                    Some(delayed) => delayed.push((id, ReplicaInput::Persisted { through: seq })),
                    None => self.input(id, ReplicaInput::Persisted { through: seq }),
                }
            }
            ReplicaOutput::Zab(output) => self.perform_zab(id, output),
            other => self.outputs.push((id, other)),
        }
    }

    /// Performs a Zab output of member `id` as the network would.
    fn perform_zab(&mut self, id: i64, output: ZabOutput) {
        let other_end =
            |link| self.links.get(&link).map(|&(learner, leader)| if id == learner { leader } else { learner });
        match output {
            ZabOutput::Notify { to, notification } if self.echo_votes && !self.members.contains_key(&to) => {
                self.zab_input(id, ZabInput::Notification { from: to, notification });
            }
            ZabOutput::Notify { to, notification } => {
                self.zab_input(to, ZabInput::Notification { from: id, notification });
            }
            ZabOutput::Connect { leader } if self.members.contains_key(&leader) => {
                let link = self.links.len() as QuorumLinkId + 1;
                self.links.insert(link, (id, leader));
                self.zab_input(leader, ZabInput::Accepted { link });
                self.zab_input(id, ZabInput::Connected { link, leader });
            }
            ZabOutput::Connect { leader } => self.zab_input(id, ZabInput::ConnectFailed { leader }),
            ZabOutput::Send { packet: ZabPacket::Commit { .. }, .. } if self.drop_commits => {}
            ZabOutput::Send { packet: ZabPacket::Revalidated { session: PROBE_SESSION, .. }, .. }
                if self.drop_probe_answers => {}
            ZabOutput::Send { link, packet } => {
                if let Some(to) = other_end(link) {
                    self.zab_input(to, ZabInput::Packet { link, packet });
                }
            }
            ZabOutput::Flush { link } => self.zab_input(id, ZabInput::Flushed { link }),
            ZabOutput::Disconnect { link } => {
                if let Some(to) = other_end(link) {
                    self.zab_input(to, ZabInput::LinkClosed { link });
                }
            }
            other => self.outputs.push((id, ReplicaOutput::Zab(other))),
        }
    }

    /// Removes a member, closes all quorum links, and reports its election links as down.
    pub(super) fn kill(&mut self, killed: i64) {
        self.members.remove(&killed);
        for (link, _) in self.links.clone() {
            for id in [1, 2, 3] {
                self.zab_input(id, ZabInput::LinkClosed { link });
            }
        }
        for id in [1, 2, 3] {
            self.zab_input(id, ZabInput::ElectionLinkDown { peer: killed });
        }
        self.run_until_idle();
    }

    /// Advances time far enough for an election to finish, but not for sessions to expire.
    pub(super) fn wait_for_election(&mut self) {
        self.advance_in_steps(20, 100);
    }

    pub(super) fn member(&mut self, id: i64) -> &mut TestReplica {
        self.members.get_mut(&id).unwrap()
    }

    /// Sends a request to member `id` and runs the ensemble until it is idle.
    pub(super) fn call(&mut self, id: i64, conn: ConnId, session: i64, op: OpCode, body: &impl Encode) {
        self.member(id).send(conn, session, op, body);
        self.run_until_idle();
    }

    pub(super) fn leader(&self) -> i64 {
        *self.members.iter().find(|(_, member)| member.replica.is_leader()).unwrap().0
    }

    pub(super) fn follower(&self) -> i64 {
        let follows = |member: &TestReplica| matches!(member.replica.role(), ZabRole::Following { .. });
        *self.members.iter().find(|(_, member)| follows(member)).unwrap().0
    }

    /// Opens a session on member `id` and returns the session id.
    pub(super) fn open_session(&mut self, id: i64, conn: ConnId) -> i64 {
        self.connect(id, conn, 0).unwrap().session_id
    }

    /// Resumes `session` on member `id`, and asserts that the member accepts it.
    #[track_caller]
    pub(super) fn resume(&mut self, id: i64, conn: ConnId, session: i64) {
        assert_eq!(self.connect(id, conn, session).unwrap().session_id, session);
    }

    pub(super) fn connect(&mut self, id: i64, conn: ConnId, session_id: i64) -> Option<ConnectResponse> {
        self.connect_as(id, conn, session_id, None)
    }

    pub(super) fn connect_as(
        &mut self,
        id: i64,
        conn: ConnId,
        session_id: i64,
        read_only: Option<bool>,
    ) -> Option<ConnectResponse> {
        let request = ConnectRequest { timeout_ms: 4_000, read_only, ..resume_request(session_id) };
        self.process(id, ReplicaInput::Connect { conn, request });
        self.outputs.iter().rev().find_map(|(of, output)| match output {
            ReplicaOutput::Connected { conn: to, response } if (*of, *to) == (id, conn) => Some(response.clone()),
            _ => None,
        })
    }

    /// Returns the error codes of the replies that member `id` has sent since the previous call.
    pub(super) fn reply_codes(&self, id: i64) -> Vec<i32> {
        self.members[&id].replies().iter().map(|reply| split(&reply.frame).0.err).collect()
    }

    pub(super) fn assert_same_digest(&self) {
        let digests: BTreeSet<u64> = self.members.values().map(|member| member.shared.tree().digest()).collect();
        assert_eq!(digests.len(), 1, "the members' trees differ");
    }

    pub(super) fn was_closed(&self, id: i64, conn: ConnId) -> bool {
        self.outputs.contains(&(id, ReplicaOutput::Close { conn }))
    }
}

#[test]
fn a_write_through_a_follower_is_applied_everywhere_and_answered_once_in_order() {
    let EnsembleWithSession { mut ensemble, follower, session, .. } = session_on_follower();
    let member = ensemble.member(follower);
    member.send(CONN, session, OpCode::Create, &create("/a", 0));
    member.send(CONN, session, OpCode::Create, &create("/a", 0));
    member.send(CONN, session, OpCode::Sync, &PathOnlyMessage { path: "/a".into() });
    member.send(CONN, session, OpCode::Create, &create("/b", 1));
    ensemble.run_until_idle();
    assert_eq!(ensemble.reply_codes(follower), [0, ErrorCode::NodeExists.code(), 0, 0]);
    assert!(ensemble.members.values().all(|member| member.has_znode("/b")));
    ensemble.assert_same_digest();
}

/// Regression test (first simulation seed): the results of creates in a multi depended on whether the client was
/// connected to the leader.
#[test]
fn a_multi_is_answered_alike_by_leader_and_follower() {
    let mut ensemble = ReplicaTestEnsemble::new();
    let results = [(ensemble.leader(), "/a"), (ensemble.follower(), "/b")].map(|(id, path)| {
        let session = ensemble.open_session(id, CONN);
        let ops = vec![MultiOp::Create(OpCode::Create2, create(path, 0)), create_op(&format!("{path}/c"))];
        ensemble.call(id, CONN, session, OpCode::Multi, &MultiRequest { ops });
        let (_, body) = split(&ensemble.members[&id].replies().first().unwrap().frame);
        let results = MultiResponse::from_bytes(&body).unwrap().results;
        results.iter().map(|it| matches!(it, MultiResult::Created { stat: Some(_), .. })).collect::<Vec<_>>()
    });
    assert_eq!(results, [[true, false], [true, false]]);
}

#[test]
fn resuming_a_session_elsewhere_closes_its_old_connection() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_leader();
    ensemble.resume(follower, CONN, session);
    assert!(ensemble.was_closed(leader, CONN));
    ensemble.resume(leader, 8, session);
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/a", 0));
    assert!(ensemble.was_closed(follower, CONN), "the session has moved");
    assert_eq!(ensemble.reply_codes(follower), Vec::<i32>::new());
    assert!(!ensemble.members[&leader].has_znode("/a"));
    ensemble.assert_same_digest();
}

/// Regression test: if a session moved away without closing its connection, a follower kept that connection for as long
/// as the session lived. It counted towards `maxClientCnxns`, and kept its watches.
#[test]
fn follower_closes_the_silent_connection_of_a_session_that_has_moved() {
    let EnsembleWithSession { mut ensemble, leader, follower, session: moved } = session_on_follower();
    let active = ensemble.open_session(follower, CONN + 1);
    ensemble.connect(leader, CONN + 2, moved).unwrap();
    for _ in 0..300 {
        ensemble.touch(leader, moved);
        ensemble.touch(follower, active);
        ensemble.advance(500);
    }
    assert!(!ensemble.was_closed(leader, CONN + 2) && !ensemble.was_closed(follower, CONN + 1));
    assert!(ensemble.was_closed(follower, CONN));
}

/// Regression test: a session moved to the leader and got a longer timeout. A follower's late report of the previous
/// connection's activity restored the shorter one, so the session expired between two pings.
#[test]
fn late_touch_from_a_follower_does_not_restore_the_previous_timeout() {
    let mut ensemble = ReplicaTestEnsemble::new();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let ConnectResponse { session_id, password, .. } = ensemble.connect(follower, CONN, 0).unwrap();
    ensemble.touch(follower, session_id);
    let request = ConnectRequest { timeout_ms: 20_000, session_id, password, ..ConnectRequest::default() };
    ensemble.input(leader, ReplicaInput::Connect { conn: 8, request });
    ensemble.advance_in_steps(100, 100);
    ensemble.touch(leader, session_id);
    ensemble.advance_in_steps(199, 100);
    assert!(ensemble.member(leader).shared.has_session(session_id));
}

/// Regression test: a resume on the leader with a shorter timeout moved the deadline earlier. A client that never got
/// the response still relied on the previous timeout.
#[test]
fn resume_with_a_shorter_timeout_keeps_the_current_deadline() {
    for is_on_leader in [false, true] {
        let mut ensemble = ReplicaTestEnsemble::new();
        let (leader, follower) = (ensemble.leader(), ensemble.follower());
        let request = ConnectRequest { timeout_ms: 20_000, ..ConnectRequest::default() };
        ensemble.process(leader, ReplicaInput::Connect { conn: CONN, request });
        let (session, _) = ensemble.member(leader).shared.sessions().into_iter().next().unwrap();
        let resumed = ensemble.connect(if is_on_leader { leader } else { follower }, CONN + 1, session).unwrap();
        assert_eq!(resumed.timeout_ms, 4_000);
        ensemble.advance_in_steps(199, 100);
        assert!(ensemble.member(leader).shared.has_session(session), "on the leader: {is_on_leader}");
        ensemble.advance_in_steps(50, 100);
        assert!(!ensemble.member(leader).shared.has_session(session));
    }
}

/// Regression test: a ping that was reported only after a resume on the leader extended the session by the resume's
/// shorter timeout. A client that never got the connect response relied on the previous one.
#[test]
fn ping_before_a_resume_counts_with_the_previous_timeout() {
    let mut ensemble = ReplicaTestEnsemble::new();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let request = ConnectRequest { timeout_ms: 20_000, ..ConnectRequest::default() };
    ensemble.process(follower, ReplicaInput::Connect { conn: CONN, request });
    let (session, _) = ensemble.member(leader).shared.sessions().into_iter().next().unwrap();
    ensemble.advance_in_steps(66, 100);
    ensemble.touch(follower, session);
    assert_eq!(ensemble.connect(leader, CONN + 1, session).unwrap().timeout_ms, 4_000);
    ensemble.advance_in_steps(199, 100);
    assert!(ensemble.member(leader).shared.has_session(session));
    ensemble.advance_in_steps(50, 100);
    assert!(!ensemble.member(leader).shared.has_session(session));
}

/// Regression test: a learner that was far behind on the leader's packets, including its PINGs, reported no activity.
/// The leader expired sessions whose pings that learner was still answering.
#[test]
fn lagging_learner_reports_active_sessions_without_a_ping() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    ensemble.lagging = Some((follower, Vec::new()));
    // Twice the session timeout, but less than `syncLimit`.
    for _ in 0..80 {
        ensemble.advance(100);
        ensemble.touch(follower, session);
    }
    assert!(!ensemble.was_closed(follower, CONN));
    assert!(ensemble.member(leader).shared.has_session(session));
}

/// Regression test: an overloaded leader takes no packets, but it expired sessions that the waiting packets reported.
#[test]
fn overloaded_leader_defers_session_expiry() {
    let EnsembleWithSession { mut ensemble, leader, follower, session: holder } = session_on_follower();
    let writer = ensemble.open_session(follower, CONN + 1);
    ensemble.lagging = Some((leader, Vec::new()));
    for _ in 0..10_001 {
        ensemble.member(follower).send(CONN + 1, writer, OpCode::Create, &create("/a", 0));
    }
    ensemble.run_until_idle();
    let (mut now, (_, withheld)) = (ensemble.now, ensemble.lagging.take().unwrap());
    let replica = &mut ensemble.member(leader).replica;
    replica.enqueue(now, withheld.into_iter().map(ReplicaInput::Zab));
    // Twice the session timeout, but less than `syncLimit`.
    for _ in 0..16 {
        assert!(replica.is_overloaded());
        now.monotonic_ms += 500;
        replica.enqueue(now, [ReplicaInput::Tick]);
    }
    assert!(replica.clients.sessions.check(holder).is_ok());
    replica.run_pending();
    replica.enqueue(now, [ReplicaInput::Tick]);
    assert!(replica.clients.sessions.check(holder).is_err(), "no report has arrived, so the session must expire now");
}

/// Regression test: a learner reported at most 100,000 active sessions per PING and dropped the others, which expired
/// although their pings were answered.
#[test]
fn learner_reports_any_number_of_active_sessions() {
    let EnsembleWithSession { mut ensemble, follower, session: last, .. } = session_on_follower();
    ensemble.advance_in_steps(25, 100);
    let touches = (1..=100_000).chain([last]).map(|session| SessionTouch { session, timeout_ms: 4_000 });
    ensemble.zab_input(follower, ZabInput::Touched(touches.collect()));
    ensemble.advance_in_steps(39, 100);
    assert!(ensemble.member(follower).shared.has_session(last));
}

/// Regression test: a resumed session could read that a write from its previous connection had not happened, and the
/// write took effect afterwards.
#[test]
fn reads_of_a_resumed_session_wait_for_its_pending_write() {
    for pick in [ReplicaTestEnsemble::leader, ReplicaTestEnsemble::follower] {
        let mut ensemble = ReplicaTestEnsemble::new();
        let id = pick(&ensemble);
        let ConnectResponse { session_id, password, .. } = ensemble.connect(id, 2, 0).unwrap();
        ensemble.member(id).send(2, session_id, OpCode::Create, &create("/a", 0));
        let request = ConnectRequest { session_id, password, ..ConnectRequest::default() };
        ensemble.input(id, ReplicaInput::Connect { conn: 1, request });
        // A ZooKeeper leader confirms a session without waiting for its writes. This has no effect on a leader.
        ensemble.member(id).replica.on_revalidated(session_id, true);
        let is_resume = |output: &ReplicaOutput| matches!(output, ReplicaOutput::Connected { conn: 1, .. });
        let outputs = &mut ensemble.member(id).replica.outputs;
        outputs.remove(outputs.iter().position(is_resume).expect("a stalled disk must not delay the resume"));

        let shared = Arc::clone(&ensemble.member(id).shared);
        let (mut pipeline, mut host) = (RequestPipeline::new(Arc::default()), TestPipelineHost::default());
        let header = RequestHeader { xid: 1, op: OpCode::Exists.code() }.to_bytes();
        let read = [header, WatchableReadRequest { path: "/a".into(), watch: false }.to_bytes()].concat();
        let _ = pipeline.submit(&mut host, &mut LazyTreeReadGuard::new(&shared), read.into());
        assert!(pipeline.output().is_empty());

        ensemble.run_until_idle();
        assert!(ensemble.member(id).replies().iter().any(|reply| reply.frame.is_empty()), "the connection is woken");
        pipeline.advance(&mut host, &mut LazyTreeReadGuard::new(&shared));
        assert_eq!(split(&pipeline.output().split().freeze()).0.err, 0);
    }
}

/// Regression test: the follower accepted the session, and then served reads for it indefinitely.
#[test]
fn session_that_ended_during_its_revalidation_is_not_resumed() {
    let mut ensemble = ReplicaTestEnsemble::new();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let ConnectResponse { session_id: session, password, .. } = ensemble.connect(leader, 1, 0).unwrap();
    ensemble.call(leader, 1, session, OpCode::CloseSession, &PathOnlyMessage::default());
    let request = ConnectRequest { timeout_ms: 4_000, session_id: session, password, ..ConnectRequest::default() };
    ensemble.input(follower, ReplicaInput::Connect { conn: 2, request });
    let (&link, _) = ensemble.links.iter().rfind(|(_, ends)| **ends == (follower, leader)).unwrap();
    let packet = ZabPacket::Revalidated { session, valid: true };
    ensemble.zab_input(follower, ZabInput::Packet { link, packet });
    ensemble.run_until_idle();
    assert!(ensemble.was_closed(follower, 2));
    assert!(!ensemble.outputs.iter().any(|(_, output)| matches!(output, ReplicaOutput::Connected { conn: 2, .. })));
}

/// Regression test: a client tried to resume its session on a lagging follower, gave up, wrote through the leader, and
/// returned to the follower. The follower accepted it on the leader's answer to the first attempt, so the client's
/// reads did not show its own committed write.
#[test]
fn second_resume_on_a_lagging_follower_waits_for_its_own_revalidation() {
    let mut ensemble = ReplicaTestEnsemble::new();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let session = ensemble.open_session(leader, 1);
    ensemble.lagging = Some((follower, Vec::new()));
    assert_eq!(ensemble.connect(follower, 2, session), None);
    ensemble.input(follower, ReplicaInput::Disconnected { conn: 2 });
    ensemble.resume(leader, 3, session);
    ensemble.call(leader, 3, session, OpCode::Create, &create("/a", 0));
    assert_eq!(ensemble.connect(follower, 4, session), None);
    let (_, withheld) = ensemble.lagging.take().unwrap();
    let is_resumed = withheld.into_iter().any(|input| {
        ensemble.zab_input(follower, input);
        ensemble.run_until_idle();
        ensemble.member(follower).replica.local_owner(session) == Some(4)
    });
    assert!(is_resumed);
    assert!(ensemble.member(follower).has_znode("/a"), "the session's write should be visible");
}

/// Regression test: a follower whose weight made it a quorum by itself served reads however late its COMMITs arrived.
#[test]
fn heavy_member_has_a_staleness_limit_unless_it_leads() {
    for heavy in [1, 3] {
        let mut ensemble = ReplicaTestEnsemble::with_config_lines(&format!("group.1=1:2:3\nweight.{heavy}=3"), |_| {});
        assert_eq!(ensemble.leader(), 3);
        let now_ms = ensemble.now.monotonic_ms;
        let member = ensemble.member(heavy);
        assert!(member.shared.is_fresh(now_ms));
        assert_eq!(member.shared.is_fresh(now_ms + member.replica.peer.sync_limit_ms()), heavy == 3);
    }
}

#[test]
fn leader_expires_an_idle_session_on_a_follower() {
    let EnsembleWithSession { mut ensemble, follower, session, .. } = session_on_follower();
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/e", 1));
    ensemble.advance_while_active(follower, session, 40, 500);
    assert!(!ensemble.was_closed(follower, CONN), "an active session must not expire");
    ensemble.advance_in_steps(40, 500);
    assert!(ensemble.was_closed(follower, CONN));
    assert!(ensemble.members.values().all(|member| !member.has_znode("/e")));
    ensemble.assert_same_digest();
}

/// Regression test: if a connection to a learner closed right after a ping, the leader never got that ping. The session
/// expired up to a ping interval before the deadline that the client had computed from the reply.
#[test]
fn learner_reports_the_last_activity_of_a_closed_connection() {
    let EnsembleWithSession { mut ensemble, follower, session, .. } = session_on_follower();
    ensemble.advance_in_steps(25, 100);
    ensemble.input(follower, ReplicaInput::Disconnected { conn: CONN });
    ensemble.touch(follower, session);
    ensemble.advance_in_steps(39, 100);
    assert!(ensemble.member(follower).shared.has_session(session), "the session timeout is 4 s");
    ensemble.advance_in_steps(50, 100);
    assert!(!ensemble.member(follower).shared.has_session(session));
}

#[test]
fn without_its_leader_a_member_closes_its_connections_and_sessions_survive() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/e", 1));
    ensemble.kill(leader);
    assert!(ensemble.was_closed(follower, CONN));
    ensemble.wait_for_election();
    let next = ensemble.leader();
    ensemble.resume(next, 9, session);
    assert!(ensemble.members[&next].has_znode("/e"));
    ensemble.assert_same_digest();
}

/// Regression test (simulation seed 6): if a new leader began by committing earlier proposals, all its own transactions
/// had wrong digests.
#[test]
fn new_leader_computes_digests_after_its_initial_commits() {
    let EnsembleWithSession { mut ensemble, leader, session, .. } = session_on_leader();
    ensemble.drop_commits = true;
    ensemble.call(leader, CONN, session, OpCode::Create, &create("/a", 0));
    ensemble.kill(leader);
    ensemble.drop_commits = false;
    ensemble.wait_for_election();
    let next = ensemble.leader();
    assert!(ensemble.members[&next].has_znode("/a"));
    let session = ensemble.open_session(next, 9);
    ensemble.call(next, 9, session, OpCode::Create, &create("/b", 0));
    assert_eq!(ensemble.reply_codes(next), [0]);
    for member in ensemble.members.values() {
        assert_eq!(member.shared.counters().digest_mismatches(), 0);
    }
}

/// Regression test: the error for a malformed sync overtook the replies to earlier writes.
#[test]
fn malformed_sync_waits_for_earlier_writes() {
    let EnsembleWithSession { mut ensemble, follower, session, .. } = session_on_follower();
    let member = ensemble.member(follower);
    member.send(CONN, session, OpCode::Create, &create("/a", 0));
    member.send(CONN, session, OpCode::Sync, &7);
    member.send(CONN, session, OpCode::Create, &create("/b", 0));
    ensemble.run_until_idle();
    assert_eq!(ensemble.reply_codes(follower), [0, ErrorCode::MarshallingError.code(), 0]);
}

/// Regression test: malformed requests were forwarded to the leader, which may be a ZooKeeper server.
#[test]
fn follower_rejects_malformed_requests_locally_and_in_order() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    let before = ensemble.member(follower).shared.tree().last_zxid();
    let member = ensemble.member(follower);
    member.send(CONN, session, OpCode::Create, &create("/a", 0));
    for op in [OpCode::Create, OpCode::SetAcl, OpCode::Delete, OpCode::Multi] {
        member.send(CONN, session, op, &7);
    }
    member.send(CONN, session, OpCode::Create, &create("/c", 99));
    member.send(CONN, session, OpCode::Create, &create("/b", 0));
    ensemble.run_until_idle();
    let (malformed, bad_arguments) = (ErrorCode::MarshallingError.code(), ErrorCode::BadArguments.code());
    assert_eq!(ensemble.reply_codes(follower), [0, malformed, malformed, malformed, malformed, bad_arguments, 0]);
    let after = ensemble.member(leader).shared.tree().last_zxid();
    assert_eq!(after.0 - before.0, 2, "malformed requests must not consume a zxid");
}

/// Regression test: a write sent before the session moved could take effect after later writes, if the new connection
/// had also been lost.
#[test]
fn write_from_an_old_connection_is_rejected_after_the_new_one_is_lost() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    ensemble.resume(leader, 8, session);
    ensemble.input(leader, ReplicaInput::Disconnected { conn: 8 });
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/a", 0));
    assert!(ensemble.was_closed(follower, CONN), "the session has moved");
    assert!(!ensemble.members[&leader].has_znode("/a"));
    ensemble.resume(follower, 9, session);
    ensemble.call(follower, 9, session, OpCode::Create, &create("/a", 0));
    assert!(ensemble.members[&leader].has_znode("/a"));
}

#[test]
fn undecodable_commit_is_fatal() {
    let EnsembleWithSession { mut ensemble, leader, session, .. } = session_on_leader();
    ensemble.member(leader).send(CONN, session, OpCode::Create, &create("/a", 0));
    let member = ensemble.member(leader);
    member.replica.peer.propose(member.now.monotonic_ms, &Bytes::from_static(b"nonsense")).unwrap();
    member.replica.process_backlog();
    ensemble.call(leader, CONN, session, OpCode::Create, &create("/b", 0));
    ensemble.advance(10_000);
    let is_fatal = |(of, output): &&(i64, ReplicaOutput)| {
        *of == leader && matches!(output, ReplicaOutput::FatalError(FatalTxnApplyError::Undecodable { .. }))
    };
    assert_eq!(ensemble.outputs.iter().filter(is_fatal).count(), 1);
    assert_eq!(ensemble.reply_codes(leader), [0], "only the write before the bad transaction should be answered");
    let tree = ensemble.members[&leader].shared.tree();
    assert!(tree.node("/a").is_some() && tree.node("/b").is_none());
}

#[test]
fn forwarded_delete_container_is_rejected() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    ensemble.call(follower, CONN, session, OpCode::CreateContainer, &create("/c", 4));
    let (op, body) = (OpCode::DeleteContainer.code(), PathOnlyMessage { path: "/c".into() }.to_bytes());
    let request = ForwardedRequest { session, cxid: 9, op, body, ids: Some(Vec::new()) };
    ensemble.zab_input(follower, ZabInput::Forward(request));
    ensemble.run_until_idle();
    assert!(ensemble.members[&leader].has_znode("/c"));
    ensemble.assert_same_digest();
}

#[test]
fn a_new_leader_removes_the_ephemerals_of_sessions_that_are_gone() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/e", 1));
    // Simulate a fuzzy snapshot that was written while the session was closing.
    for member in ensemble.members.values() {
        member.shared.session_table().clear();
    }
    ensemble.kill(leader);
    ensemble.wait_for_election();
    assert!(ensemble.members.values().all(|member| !member.has_znode("/e")));
    ensemble.assert_same_digest();
}

#[test]
fn non_serving_leader_rejects_clients_but_handles_forwarded_writes() {
    let mut ensemble = ReplicaTestEnsemble::with(|config| config.leader_serves = false);
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    assert_eq!(ensemble.connect(leader, CONN, 0), None);
    assert!(ensemble.was_closed(leader, CONN));
    let session = ensemble.open_session(follower, CONN);
    ensemble.call(follower, CONN, session, OpCode::Create, &create("/a", 0));
    assert!(ensemble.members[&leader].has_znode("/a"));
}

/// Regression test (simulation seed 201041): a resigning leader dropped new writes but still answered the syncs that
/// followed them.
#[test]
fn requests_after_a_dropped_write_are_not_answered() {
    let EnsembleWithSession { mut ensemble, leader, session, .. } = session_on_leader();
    let member = ensemble.member(leader);
    member.send(CONN, session, OpCode::Create, &create("/a", 0));
    member.handle(ReplicaInput::Zab(ZabInput::Resign));
    member.send(CONN, session, OpCode::Create, &create("/b", 0));
    member.send(CONN, session, OpCode::Sync, &PathOnlyMessage { path: "/b".into() });
    ensemble.run_until_idle();
    assert_eq!(ensemble.reply_codes(leader), [0]);
    assert!(ensemble.was_closed(leader, CONN));
}

#[test]
fn a_snapshot_is_taken_before_anything_later_is_applied() {
    let EnsembleWithSession { mut ensemble, leader, session, .. } = session_on_leader();
    let member = ensemble.member(leader);
    member.send(CONN, session, OpCode::Create, &create("/a", 0));
    let zxid = member.replica.last_proposed();
    let Some(proposal) = member.replica.leading.proposals.back() else { panic!("nothing is proposed") };
    let payload = proposal.record.to_bytes();
    let before = member.shared.tree().last_zxid();
    member.replica.backlog.push(ZabOutput::SendSnapshot { link: 1, zxid: before });
    member.replica.backlog.push(ZabOutput::Committed { zxid, payload });
    member.handle(ReplicaInput::Touched(Vec::new()));
    loop {
        let output = member.replica.poll_output().unwrap();
        assert_eq!(member.shared.tree().last_zxid(), before);
        if matches!(output, ReplicaOutput::Zab(ZabOutput::SendSnapshot { .. })) {
            break;
        }
    }
    member.replica.poll_output();
    assert_eq!(member.shared.tree().last_zxid(), zxid, "the commit should be applied after the snapshot is taken");
}

#[test]
fn revalidation_reply_waits_for_earlier_proposals() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    let own = ensemble.open_session(leader, 2);
    let link = *ensemble.links.iter().find(|(_, ends)| **ends == (follower, leader)).unwrap().0;
    let member = ensemble.member(leader);
    member.send(2, own, OpCode::Create, &create("/a", 0));
    member.replica.revalidate_session(link, session, 4_000);
    assert_eq!(member.replica.leading.revalidation_replies.len(), 1, "the reply should wait for the pending proposal");
    ensemble.run_until_idle();
    assert!(ensemble.members[&leader].replica.leading.revalidation_replies.is_empty());
}

/// Regression test (service simulation seed 601356): after a write was rejected because its session had ended, a later
/// read was still answered.
#[test]
fn connection_of_an_expired_session_gets_no_more_replies() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    let ends_ms = ensemble.members[&leader].replica.session_buckets()[0].0;
    while ensemble.now.monotonic_ms + 100 < ends_ms {
        ensemble.advance(100);
    }
    ensemble.now.monotonic_ms = ends_ms;
    let now = ensemble.now;
    // The leader proposes the session's close. The follower does not know this yet and forwards another write.
    ensemble.input(leader, ReplicaInput::Tick);
    let member = ensemble.member(follower);
    member.now = now;
    member.send(CONN, session, OpCode::Create, &create("/late", 0));
    // The close must not be answered either: its reply would arrive in place of the reply to the create.
    member.send(CONN, session, OpCode::CloseSession, &PathOnlyMessage::default());
    ensemble.run_until_idle();
    assert!(ensemble.was_closed(follower, CONN));
    assert_eq!(ensemble.reply_codes(follower), [0; 0], "the connection should be closed without any reply");
    ensemble.assert_same_digest();
}

/// Regression test (service simulation seed 904062): a sync was answered although the write before it was not, when
/// both results arrived together.
#[test]
fn a_sync_behind_a_write_of_a_session_that_has_moved_is_not_answered() {
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_follower();
    ensemble.resume(leader, 8, session);
    let member = ensemble.member(follower);
    member.send(CONN, session, OpCode::Create, &create("/a", 0));
    member.send(CONN, session, OpCode::Sync, &PathOnlyMessage { path: "/a".into() });
    ensemble.run_until_idle();
    assert!(ensemble.was_closed(follower, CONN), "the session has moved");
    assert_eq!(ensemble.reply_codes(follower), Vec::<i32>::new());
}

/// A member slows down its own heavy client because of a light client of another member.
#[test]
fn writes_through_other_members_count_as_load() {
    use crate::replica::fairness::{InflightWriteCostBudget, WriteFairnessDecision};
    let EnsembleWithSession { mut ensemble, leader, follower, session } = session_on_leader();
    let admit = |member: &TestReplica| {
        let mut window = InflightWriteCostBudget::default();
        window.add(1, 0);
        window.admit(member.shared.load(), session + 1, 1_000, member.replica.now.monotonic_ms)
    };
    assert_eq!(admit(&ensemble.members[&follower]), WriteFairnessDecision::Now);
    ensemble.call(leader, CONN, session, OpCode::Create, &create("/a", 0));
    assert_eq!(admit(&ensemble.members[&follower]), WriteFairnessDecision::AfterReply);
}

/// Regression test: a recursive delete that failed after its walk counted as a small write, so it was never paused.
#[test]
fn failed_recursive_delete_pauses_the_next_huge_request() {
    use crate::replica::fairness::{InflightWriteCostBudget, WriteFairnessDecision};
    use crate::wire::proto::RemoveRecursiveRequest;
    for (is_on_leader, limit, is_paused) in [(true, i32::MAX, true), (false, i32::MAX, true), (false, 100, false)] {
        let mut ensemble = ReplicaTestEnsemble::new();
        let leader = ensemble.leader();
        let id = if is_on_leader { leader } else { ensemble.follower() };
        let [filler, polite] = [1, 2].map(|conn| ensemble.open_session(leader, CONN + conn));
        let greedy = ensemble.open_session(id, CONN);
        let paths = std::iter::once("/d".to_owned()).chain((0..5_000).map(|number| format!("/d/{number}")));
        let ops = paths.map(|path| create_op(&path)).collect();
        ensemble.call(leader, CONN + 1, filler, OpCode::Multi, &MultiRequest { ops });
        let remove = MultiOp::RemoveRecursive(RemoveRecursiveRequest { path: "/d".into(), limit });
        let check = MultiOp::Check(any_version("/missing"));
        let multi = MultiRequest { ops: vec![remove, check] };
        (0..3).for_each(|_| ensemble.call(id, CONN, greedy, OpCode::Multi, &multi));
        ensemble.call(leader, CONN + 2, polite, OpCode::Create, &create("/a", 0));
        let member = &ensemble.members[&id];
        assert!(member.has_znode("/a"));
        assert_eq!(member.shared.tree().node("/d").unwrap().child_count(), 5_000);
        let (cost, now_ms) =
            (InflightWriteCostBudget::min_cost(OpCode::Multi, &multi.to_bytes()), member.replica.now.monotonic_ms);
        let admission = InflightWriteCostBudget::default().admit(member.shared.load(), greedy, cost, now_ms);
        let has_pause = matches!(admission, WriteFairnessDecision::At(_));
        assert_eq!(has_pause, is_paused, "{is_on_leader} {limit}: {admission:?}");
    }
}

/// Regression test: a follower forwarded a multi that had grown beyond the size limit when it was encoded again.
#[test]
fn follower_rejects_a_multi_that_outgrows_the_limit_when_encoded_again() {
    let mut ensemble = ReplicaTestEnsemble::with(|config| config.max_txn_bytes = 400);
    let follower = ensemble.follower();
    let session = ensemble.open_session(follower, CONN);
    for (length, expected) in [(10, ErrorCode::Ok), (100, ErrorCode::MarshallingError)] {
        let ops = vec![MultiOp::Delete(PathVersionRequest { path: "~".repeat(length), version: -1 })];
        let body = MultiRequest { ops }.to_bytes().iter().map(|&byte| if byte == b'~' { 0xff } else { byte }).collect();
        let request = ReplicaClientRequest { conn: CONN, session, ids: [].into(), xid: 1, op: OpCode::Multi, body };
        ensemble.process(follower, ReplicaInput::Request(request));
        assert_eq!(ensemble.reply_codes(follower), [expected.code()]);
    }
}

/// Regression test: the leader reported a session as expired before its close was committed. If the leader then failed,
/// the session and its ephemeral znodes survived.
#[test]
fn expiry_is_not_reported_before_the_close_commits() {
    for commits in [true, false] {
        let mut ensemble = ReplicaTestEnsemble::new();
        let leader = ensemble.leader();
        let ConnectResponse { session_id, password, .. } = ensemble.connect(leader, 1, 0).unwrap();
        ensemble.member(leader).replica.clients.sessions.set_closing(session_id);
        ensemble.member(leader).replica.expire_session(session_id);
        let request = ConnectRequest { session_id, password, ..ConnectRequest::default() };
        ensemble.input(leader, ReplicaInput::Connect { conn: 2, request });
        let timeout_of = |output: &ReplicaOutput| match output {
            ReplicaOutput::Connected { conn: 2, response } => Some(response.timeout_ms),
            _ => None,
        };
        let replica = &mut ensemble.member(leader).replica;
        assert_eq!(replica.outputs.iter().find_map(timeout_of), None);
        if commits {
            ensemble.run_until_idle();
            assert_eq!(ensemble.outputs.iter().find_map(|(_, output)| timeout_of(output)), Some(0));
        } else {
            replica.on_role_changed(ZabRole::Looking);
            assert!(replica.outputs.contains(&ReplicaOutput::Close { conn: 2 }));
        }
    }
}

/// Regression test: a leader that had stopped proposing, as during `moveleader`, reported a session as expired to a
/// follower. It had never proposed the `closeSession`, so the session was alive under the next leader.
#[test]
fn expiry_is_not_reported_if_the_close_was_dropped() {
    let mut ensemble = ReplicaTestEnsemble::new();
    let (leader, follower) = (ensemble.leader(), ensemble.follower());
    let session = ensemble.open_session(follower, 1);
    ensemble.member(leader).replica.leading.proposal_rejected = true;
    ensemble.member(leader).replica.clients.sessions.set_closing(session);
    ensemble.member(leader).replica.expire_session(session);
    assert_eq!(ensemble.connect(follower, 2, session), None);
    ensemble.kill(leader);
    assert!(ensemble.was_closed(follower, 2));
    ensemble.wait_for_election();
    ensemble.resume(follower, 3, session);
}
