//! Connects each member's replica to the shared event loop, as the server's runtime does in production.

use menagerie_core::replica::pipeline::ReplicaToConnectionMessage;
use menagerie_core::replica::{ConnId, ReplicaInput, ReplicaOutput};
use menagerie_core::state::session::{PROTECT_MARKER_SESSION, RELEASE_MARKER_SESSION};
use menagerie_core::state::tree::SnapshotAncestryVerdict;
use menagerie_core::wire::Zxid;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::wire::quorum::{PROBE_SESSION, ServerState, ZabPacket};
use menagerie_core::wire::txn::Txn;
use menagerie_core::zab::{DiskWriteSeq, QuorumLinkId, ZabDiskWrite, ZabInput, ZabOutput, ZabRole};

use super::damage::StorageFaultStep;
use super::member::SimMemberVolatileState;
use super::options::ServerSimBug;
use super::oracle::violated;
use super::txns::{last_config, replay_log};
use super::{ServerSimEvent, ServerSimReport, ServerSimState, ServerSimWorld, SimConnectionMessage, SimViolation};
use crate::sim::disk::SimEncodedTxn;
use crate::sim::nemesis::{self, SimFault};
use crate::sim::network::SimMemberIndex;
use crate::sim::world::{SimEvent, SimLinkMessage, SimWorldCallbacks};

impl SimWorldCallbacks<ServerSimState> for ServerSimWorld {
    fn start_workload(&mut self) {
        (0..self.options.clients).for_each(|_| self.new_client(60));
        self.schedule(500, SimEvent::Model(ServerSimEvent::OperatorStep));
        if self.options.damages_storage && self.options.has_real_storage() {
            self.schedule_damage_step(300, StorageFaultStep::Next);
        }
        self.schedule_corruption();
    }

    fn draw_fault(&mut self) -> (u64, SimFault) {
        let (delay, fault) = if self.options.moves_leader && self.rng.bool() {
            nemesis::draw_move(&mut self.rng, self.members.len())
        } else if self.options.favours_partitions() && self.rng.u8(..4) > 0 {
            nemesis::draw_partition_fault(&mut self.rng)
        } else if self.options.favours_restarts() && self.rng.u8(..4) > 0 {
            nemesis::draw_restart_fault(&mut self.rng, self.members.len())
        } else {
            nemesis::draw_service_fault(&mut self.rng, self.members.len())
        };
        (delay, self.lasting_partition(delay, fault).unwrap_or(fault))
    }

    fn inject_model_fault(&mut self, fault: SimFault) {
        match fault {
            SimFault::BreakClients(at) => self.break_clients(at),
            SimFault::SetClockOffset(at, offset_ms) if !self.options.has_accurate_clocks => {
                self.members[at].machine.wall_offset_ms = offset_ms;
            }
            _ => {}
        }
    }

    fn handle(&mut self, event: ServerSimEvent) -> Result<(), SimViolation> {
        match event {
            ServerSimEvent::StateRebuilt(at, incarnation, seq) => self.install_rebuilt_states(at, incarnation, seq)?,
            ServerSimEvent::RunConnection(at, incarnation, conn) => self.run_connection(at, incarnation, conn)?,
            ServerSimEvent::ToMember(at, conn, message) => self.on_client_message(at, conn, message)?,
            ServerSimEvent::ToClient(conn, message) => self.on_member_message(conn, message)?,
            ServerSimEvent::ClientTimer(client) => self.step_client(client),
            ServerSimEvent::OperatorStep => self.step_operator()?,
            ServerSimEvent::Damage(step) => self.run_damage_step(step)?,
            ServerSimEvent::CorruptTree => self.inject_corruption(),
            ServerSimEvent::ForgedPacket(at, link, packet) => self.zab_input(at, ZabInput::Packet { link, packet })?,
        }
        Ok(())
    }

    fn recover(&mut self, at: SimMemberIndex) -> Result<(), String> {
        self.members[at].start(self.now_ms, &self.options)
    }

    fn on_crash(&mut self, at: SimMemberIndex, kept: usize) {
        self.break_clients(at);
        self.members[at].crash(kept);
    }

    fn zab_input(&mut self, at: SimMemberIndex, input: ZabInput) -> Result<(), SimViolation> {
        self.input(at, ReplicaInput::Zab(input))
    }

    fn process_outputs(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        while let Some(output) = self.members[at].running.as_mut().and_then(|it| it.replica.poll_output()) {
            self.dispatch_messages(at);
            self.output(at, output)?;
        }
        self.dispatch_messages(at);
        self.verify(at)?;
        self.check_refusal(at)?;
        self.check_read_only_mode(at)?;
        self.check_digest_alarms(at)?;
        if let Some(due_ms) = self.timer_due_ms(at) {
            self.schedule_sync_and_timer(at, due_ms);
        }
        Ok(())
    }

    fn on_timer(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        if self.timer_due_ms(at).is_some_and(|due_ms| due_ms <= self.now_ms) {
            self.report_active_sessions(at)?;
            return self.input(at, ReplicaInput::Tick);
        }
        self.process_outputs(at)
    }

    fn sync_disk(&mut self, at: SimMemberIndex, through: DiskWriteSeq) -> Result<bool, SimViolation> {
        let may_fail = !self.faults_have_ended();
        let is_synced = self.members[at]
            .sync(through, may_fail)
            .or_else(|error| violated(self.now_ms, "storage is consistent", format!("member {at}: {error}")))?;
        if !is_synced && !may_fail {
            // The member has found damaged files, and restarts by itself.
            self.schedule_damage_step(1, StorageFaultStep::Start(at));
        }
        Ok(is_synced)
    }

    fn on_persisted(&mut self, at: SimMemberIndex, through: DiskWriteSeq) -> Result<(), SimViolation> {
        self.input(at, ReplicaInput::Persisted { through })
    }

    fn accepts(&self, _: SimMemberIndex, to: SimMemberIndex) -> bool {
        !self.members[to].is_paused()
    }

    fn link_delay(&mut self) -> u64 {
        let stalls = !self.faults_have_ended() && self.rng.u16(..600) == 0;
        let latency = if stalls { self.rng.u64(50..450) } else { self.draw_latency() };
        latency + std::mem::take(&mut self.model.trees.transfer_ms)
    }

    /// Delivers a message to a member. Packets that arrive at the same time are sometimes delivered as one batch, as
    /// after one socket read.
    fn receive(&mut self, link: QuorumLinkId, to: SimMemberIndex, message: SimLinkMessage) -> Result<(), SimViolation> {
        let mut packets = match message {
            SimLinkMessage::Packet(packet) if self.members[to].is_up() && self.network.try_deliver(link, to) => {
                vec![packet]
            }
            other => return self.check_lineage(to, &other).and_then(|()| self.deliver(link, to, other)),
        };
        let is_next = |event: &SimEvent<_>| match event {
            SimEvent::Receive(at, on, SimLinkMessage::Packet(_)) => (*at, *on) == (to, link),
            _ => false,
        };
        while self.rng.bool()
            && let Some(SimEvent::Receive(_, _, SimLinkMessage::Packet(packet))) = self.next_now_if(is_next)
        {
            packets.push(packet);
        }
        self.inputs(to, packets.into_iter().map(|packet| ReplicaInput::Zab(ZabInput::Packet { link, packet })))
    }

    fn store_snapshot(
        &mut self,
        link: QuorumLinkId,
        to: SimMemberIndex,
        snapshot: Vec<SimEncodedTxn>,
    ) -> Option<EnsembleConfig> {
        let members = last_config(&snapshot);
        self.finish_transfer(link, &snapshot);
        self.members[to].running.as_mut()?.received_snapshots.insert(link, snapshot);
        members
    }

    fn finish(&mut self) -> Result<ServerSimReport, SimViolation> {
        if self.is_repair_unfinished() {
            self.repeat_recovery_phase()?;
        }
        self.check_recovered()?;
        if self.options.is_extended {
            self.check_extended()?;
        }
        self.report()
    }
}

impl ServerSimWorld {
    /// Extends a run that has reached its end by a second recovery phase of the same length.
    fn repeat_recovery_phase(&mut self) -> Result<(), SimViolation> {
        self.model.stats.has_second_recovery = true;
        self.options.recovery_ms *= 2;
        self.model.clients.repeat_final_requests();
        // Timers that were due after the original end have not been scheduled.
        (0..self.members.len()).for_each(|at| self.schedule(0, SimEvent::Timer(at)));
        self.run_until(self.ends_ms())
    }

    /// Checks that the member has not refused a leader. Also stores its last committed zxid on its disk, as a real
    /// server does.
    fn check_refusal(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        let member = &mut self.members[at];
        let Some(running) = &member.running else { return Ok(()) };
        member.disk.record_committed(running.shared.committed());
        if running.replica.peer().has_refused_leader() {
            return violated(self.now_ms, "no legitimate leader is refused", format!("member {at} refuses its leader"));
        }
        Ok(())
    }

    /// Checks that a snapshot in `message` does not contradict the tree of member `to`. Skips a member that has lost
    /// data.
    fn check_lineage(&self, to: SimMemberIndex, message: &SimLinkMessage) -> Result<(), SimViolation> {
        if let (SimLinkMessage::Snapshot(_, txns), Some(running)) = (message, &self.members[to].running)
            && running.replica.peer().epochs().has_history()
            && let SnapshotAncestryVerdict::Conflict { path } = running.shared.lineage(&replay_log(txns, None).0)
        {
            let detail = format!("member {to} finds that its leader's snapshot contradicts {path}");
            return violated(self.now_ms, "no legitimate leader is refused", detail);
        }
        Ok(())
    }

    /// Returns the virtual time of a running member's next timeout.
    fn timer_due_ms(&self, at: SimMemberIndex) -> Option<u64> {
        let member = &self.members[at];
        Some(member.to_virtual_ms(member.running.as_ref()?.replica.poll_timeout()))
    }

    /// Passes an input to a replica, and processes the outputs.
    pub fn input(&mut self, at: SimMemberIndex, input: ReplicaInput) -> Result<(), SimViolation> {
        self.inputs(at, [input])
    }

    /// Passes a batch of inputs to a replica, and processes the outputs.
    pub fn inputs(
        &mut self,
        at: SimMemberIndex,
        inputs: impl IntoIterator<Item = ReplicaInput>,
    ) -> Result<(), SimViolation> {
        let now = self.members[at].time(self.now_ms);
        if let Some(running) = &mut self.members[at].running {
            running.replica.enqueue(now, inputs);
            // Sometimes skip `run_pending`, as a busy server does. The pending work makes the member's timer due at
            // once, so the work runs after the other inputs that are scheduled for the current virtual time.
            if !self.options.defers_work() || self.rng.bool() {
                running.replica.run_pending();
            }
        }
        self.process_outputs(at)
    }

    /// Moves a replica's messages to their connections, and schedules these connections to run.
    fn dispatch_messages(&mut self, at: SimMemberIndex) {
        let Some(running) = &mut self.members[at].running else { return };
        let mut to_schedule = Vec::new();
        for (conn, message) in running.sink.take() {
            let is_lost = self.options.planted_bug == Some(ServerSimBug::WatchLost)
                && matches!(message, ReplicaToConnectionMessage::Event(_))
                && self.rng.u8(..4) == 0;
            let Some(connection) = running.connections.get_mut(&conn).filter(|_| !is_lost) else { continue };
            connection.push_message(message);
            if !std::mem::replace(&mut connection.is_scheduled, true) {
                to_schedule.push(conn);
            }
        }
        let incarnation = self.members[at].incarnation;
        for conn in to_schedule {
            let delay = self.rng.u64(..3);
            self.schedule(delay, SimEvent::Model(ServerSimEvent::RunConnection(at, incarnation, conn)));
        }
    }

    fn verify(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        if self.members[at].running.as_ref().is_none_or(|it| it.role == ZabRole::Looking) {
            return Ok(());
        }
        let before = self.oracle.verify(self.now_ms, &mut self.members, at)?;
        for index in before..self.oracle.records().len() {
            let header = &self.oracle.records()[index].header;
            let session = header.client_id;
            let is_marker = [RELEASE_MARKER_SESSION, PROTECT_MARKER_SESSION].contains(&session);
            if header.cxid == 0 && !is_marker && matches!(self.oracle.records()[index].txn, Txn::CloseSession { .. }) {
                self.model.stats.expired += 1;
                self.check_expiry(session)?;
            }
        }
        Ok(())
    }

    /// Reports to the replica the sessions that have been active since the last tick.
    fn report_active_sessions(&mut self, at: SimMemberIndex) -> Result<(), SimViolation> {
        let Some(running) = &mut self.members[at].running else { return Ok(()) };
        let touched: Vec<_> = std::mem::take(&mut running.touched).into_iter().collect();
        let is_learner = !matches!(running.role, ZabRole::Leading { .. });
        if touched.is_empty() || (is_learner && self.has_bug(ServerSimBug::TouchesLost)) {
            return Ok(());
        }
        self.input(at, ReplicaInput::Touched(touched))
    }

    fn output(&mut self, at: SimMemberIndex, output: ReplicaOutput) -> Result<(), SimViolation> {
        match output {
            ReplicaOutput::Persist { seq, write } => {
                let acks_early =
                    self.has_bug(ServerSimBug::AckBeforeSync) && matches!(write, ZabDiskWrite::Append { .. });
                let is_elected = |it: &SimMemberVolatileState| it.replica.peer().server_state() == ServerState::Leading;
                if self.members[at].running.as_ref().is_some_and(is_elected) {
                    self.check_may_vote(at)?;
                }
                if let ZabDiskWrite::InstallSnapshot { link, .. } = write {
                    self.install_image(at, link);
                }
                self.members[at].persist(seq, write);
                if acks_early {
                    self.schedule(0, SimEvent::FalselySynced(at, self.members[at].incarnation, seq));
                }
            }
            ReplicaOutput::ReplaceState { seq } => {
                let Some(running) = &mut self.members[at].running else { return Ok(()) };
                running.pending_rebuilds.insert(seq, running.log.clone());
                let (delay, incarnation) = (self.rng.u64(..60), self.members[at].incarnation);
                self.schedule(delay, SimEvent::Model(ServerSimEvent::StateRebuilt(at, incarnation, seq)));
            }
            ReplicaOutput::Zab(ZabOutput::Resigned) => {
                self.crash(at);
                if self.faults_have_ended() {
                    return self.start(at);
                }
            }
            ReplicaOutput::Zab(ZabOutput::Send { link, packet }) => self.send_packet(at, link, packet)?,
            ReplicaOutput::Zab(ZabOutput::SendSnapshot { link, zxid }) => {
                self.withdraw_forgotten_acks(at, link)?;
                self.begin_transfer(at, link);
                let mut snapshot = self.members[at].running.as_ref().map_or_default(|it| it.applied().to_vec());
                if self.has_bug(ServerSimBug::SnapshotShort) {
                    snapshot.pop();
                }
                self.send(at, link, SimLinkMessage::Snapshot(ZabPacket::Snap { zxid }, snapshot));
            }
            ReplicaOutput::Zab(output) => self.zab_output(at, output),
            ReplicaOutput::RoleChanged(role) => {
                self.record_trace(&("role", at, role));
                // Also check the transactions that the member applied just before this role change.
                self.verify(at)?;
                if let Some(running) = &mut self.members[at].running {
                    running.role = role;
                }
                if let ZabRole::Leading { epoch } = role {
                    self.oracle.commits.record_leader(self.now_ms, at, epoch)?;
                }
            }
            ReplicaOutput::Connected { conn, response } => self.on_connect_response(at, conn, &response)?,
            ReplicaOutput::Close { conn } => {
                self.record_trace(&("close", at, conn));
                self.operator_disconnected(conn);
                self.check_local_expiry(at, conn)?;
                self.close_connection(at, conn, true);
            }
            ReplicaOutput::ReadOnly(is_read_only) => self.on_read_only_changed(at, is_read_only),
            ReplicaOutput::FatalError(reason) => {
                return violated(self.now_ms, "no fatal errors", format!("member {at}: {reason}"));
            }
        }
        Ok(())
    }

    /// Checks that a member that leads or counts towards a new epoch's quorum has not lost data to a storage fault.
    fn check_may_vote(&self, at: SimMemberIndex) -> Result<(), SimViolation> {
        if self.members[at].disk.has_forgotten() {
            return violated(self.now_ms, "only intact members vote", format!("member {at} votes after it lost data"));
        }
        Ok(())
    }

    /// Records that the leader `at` now knows of any data loss of the learner on `link`, so that the learner's lost
    /// acknowledgements no longer count towards a commit.
    fn withdraw_forgotten_acks(&mut self, at: SimMemberIndex, link: QuorumLinkId) -> Result<(), SimViolation> {
        // First check the transactions that the leader has applied so far, which may still rely on the lost
        // acknowledgements.
        self.verify(at)?;
        let role = self.members[at].running.as_ref().map(|it| it.role);
        if let (Some(ZabRole::Leading { epoch }), Some(learner)) = (role, self.network.other_end(link, at)) {
            self.members[learner].disk.withdraw_acks(epoch);
        }
        Ok(())
    }

    fn send_packet(
        &mut self,
        at: SimMemberIndex,
        link: QuorumLinkId,
        mut packet: ZabPacket,
    ) -> Result<(), SimViolation> {
        match &mut packet {
            ZabPacket::AckEpoch { current_epoch: Some(_), .. } => self.check_may_vote(at)?,
            // Planted bug: hide the learner's data loss by replacing its negative zxid with one from a future epoch.
            // The leader still sends a snapshot, but keeps counting the learner's earlier ACKs.
            ZabPacket::AckEpoch { zxid, .. } if zxid.0 < 0 && self.has_bug(ServerSimBug::ForgottenAcksCounted) => {
                *zxid = Zxid::new(1 << 20, 0);
            }
            _ => {}
        }
        self.apply_digest_bug(at, link, &mut packet);
        if let ZabPacket::Proposal { zxid, .. } = packet
            && self.has_bug(ServerSimBug::ReplyBeforeQuorum)
        {
            self.schedule(0, SimEvent::Receive(at, link, SimLinkMessage::Packet(ZabPacket::Ack { zxid })));
        }
        let forged = match (self.options.planted_bug, &packet) {
            (Some(ServerSimBug::SyncNotConfirmed), ZabPacket::Ping { zxid, touches: None }) => {
                Some(ZabPacket::Ping { zxid: *zxid, touches: Some(Vec::new()) })
            }
            // The planted bug `FuzzyTreeServed` makes a learner serve too early. A learner also waits for the reply to
            // its first lag probe (this REVALIDATE) before it serves, so forge that reply, or the bug has no effect.
            (
                Some(ServerSimBug::LagNotMeasured | ServerSimBug::FuzzyTreeServed),
                ZabPacket::Revalidate { session: PROBE_SESSION, .. },
            ) => Some(ZabPacket::Revalidated { session: PROBE_SESSION, valid: false }),
            _ => None,
        };
        if let Some(reply) = forged.filter(|_| !self.faults_have_ended()) {
            self.schedule(0, SimEvent::Model(ServerSimEvent::ForgedPacket(at, link, reply)));
        }
        if matches!(packet, ZabPacket::Request(_))
            && self.has_bug(ServerSimBug::ForwardedTwice)
            && self.rng.u8(..10) == 0
        {
            self.send(at, link, SimLinkMessage::Packet(packet.clone()));
        }
        self.send(at, link, SimLinkMessage::Packet(packet));
        Ok(())
    }

    /// Installs the rebuilt states up to `through`, in the order in which the replica requested them.
    fn install_rebuilt_states(
        &mut self,
        at: SimMemberIndex,
        incarnation: u64,
        through: DiskWriteSeq,
    ) -> Result<(), SimViolation> {
        loop {
            let planted_bug = self.options.planted_bug;
            let member = &mut self.members[at];
            let Some(running) = member.running.as_mut().filter(|_| incarnation == member.incarnation) else {
                return Ok(());
            };
            let Some(oldest) = running.pending_rebuilds.first_entry().filter(|oldest| *oldest.key() <= through) else {
                return Ok(());
            };
            let (seq, log) = oldest.remove_entry();
            let rebuilt = member.machine.image.as_ref().and_then(|image| image.rebuild(&log));
            let (tree, sessions) = rebuilt.unwrap_or_else(|| replay_log(&log, planted_bug));
            running.shared.replace(tree, sessions);
            self.model.stats.state_rebuilds += 1;
            running.verified = 0;
            self.input(at, ReplicaInput::StateReplaced { through: seq })?;
        }
    }

    /// Closes a connection from the server side. If `may_flush` is true, queued replies are flushed half of the time.
    pub(super) fn close_connection(&mut self, at: SimMemberIndex, conn: ConnId, may_flush: bool) {
        let flush = may_flush && self.rng.bool();
        let Some(running) = &mut self.members[at].running else { return };
        let Some(connection) = running.connections.remove(&conn) else { return };
        if flush {
            for frame in connection.flush_before_close(&running.shared) {
                self.send_to_client(conn, SimConnectionMessage::Frame(frame));
            }
        }
        self.send_to_client(conn, SimConnectionMessage::Closed);
        // The replica learns of the close after its current step.
        self.schedule(0, SimEvent::Model(ServerSimEvent::ToMember(at, conn, SimConnectionMessage::Closed)));
    }
}
