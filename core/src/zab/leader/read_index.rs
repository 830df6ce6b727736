//! Confirms leadership before a `sync` or a lag probe is answered, like the read index in Raft. No clock is involved.
//!
//! A request is confirmed once a quorum has responded to something that the leader sent after the request arrived: a
//! PING or a proposal. A member responds only while it is in this epoch, so no later leader had been established when
//! the request arrived. A request therefore never delays a later commit.
//!
//! Learners answer each PING in order, so the leader matches replies by counting. A follower gets an extra PING only
//! when it has answered all earlier ones, and that PING confirms all requests so far.

use std::collections::{BTreeMap, VecDeque};

use super::{Leader, LearnerHandler, LearnerHandlerStage};
use crate::wire::Zxid;
use crate::wire::quorum::{PROBE_SESSION, ZabPacket};
use crate::zab::core::ZabPeerCore;
use crate::zab::{QuorumLinkId, ServerId, ZabOutput};

/// A request that the leader may answer only after a quorum has confirmed that it is still the leader.
///
/// Each variant holds the link of the learner that sent the request, or `None` if it originated on the leader.
#[derive(Debug, Clone, Copy)]
pub(in crate::zab) enum ReadIndexRequest {
    /// A `sync`. It is answered once all proposals made before it arrived are committed.
    Sync(Option<QuorumLinkId>),
    /// A lag probe. It is answered after the commits sent so far, and does not wait for outstanding proposals.
    Probe(Option<QuorumLinkId>),
}

#[derive(Debug)]
struct PendingReadIndexRequest {
    number: u64,
    /// The end of the log when the request arrived.
    last_proposed: Zxid,
    request: ReadIndexRequest,
}

/// The `sync` requests and lag probes that the leader has not answered yet.
///
/// Each waits until a quorum confirms that this member was still the leader after the request arrived. Requests are
/// numbered from 1 in order of arrival, so one number per follower records which of them it has confirmed.
#[derive(Debug, Default)]
pub(super) struct ReadIndexQueue {
    last_number: u64,
    unconfirmed: VecDeque<PendingReadIndexRequest>,
    /// For each follower, the number of the newest `sync` or probe for which it has confirmed this leader.
    confirmed: BTreeMap<ServerId, u64>,
    /// For each confirmed local `sync`, the commit that it waits for.
    local_syncs: VecDeque<Zxid>,
}

impl ReadIndexQueue {
    pub(super) fn unconfirmed_forwarded_syncs(&self) -> usize {
        self.unconfirmed.iter().filter(|read| matches!(read.request, ReadIndexRequest::Sync(Some(_)))).count()
    }
}

#[derive(Debug)]
struct SentReadIndexPing {
    /// The number of the newest `sync` or probe when the PING was sent. The reply confirms all requests up to it.
    read_number: u64,
    /// The last commit that was sent before the PING.
    last_commit: Zxid,
}

/// The PINGs that one learner has not answered, and the commits that it has not confirmed receiving.
#[derive(Debug, Default)]
pub(super) struct LearnerPingTracker {
    /// The PINGs sent after UPTODATE, oldest first.
    unanswered: VecDeque<SentReadIndexPing>,
    /// Whether the learner has acknowledged UPTODATE. From then on, each PING reply is matched with the oldest entry of
    /// `unanswered`.
    ///
    /// PINGs sent before UPTODATE are not in `unanswered`, because a ZooKeeper learner does not answer them. A
    /// Menagerie learner may answer them, and the leader must not match an early reply with a later PING.
    pub(super) is_counted: bool,
    /// Whether the learner sends probes, and so stops serving by itself when it lags. ZooKeeper does not.
    pub(super) has_probed: bool,
    /// Samples of the leader's last committed zxid, each with its time in milliseconds. A sample is removed when the
    /// learner answers a PING that followed that commit on the learner's own connection.
    unreceived: VecDeque<(Zxid, u64)>,
}

impl LearnerPingTracker {
    /// Records `committed` as the leader's last commit at `now_ms`. Returns whether the learner has not confirmed
    /// receiving a commit that is at least `limit_ms` old. Always false for a learner that monitors its own lag with
    /// probes, or that has not acknowledged UPTODATE.
    pub(super) fn sample_lag(&mut self, committed: Zxid, now_ms: u64, limit_ms: u64) -> bool {
        if self.has_probed || !self.is_counted {
            return false;
        }
        self.unreceived.push_back((committed, now_ms));
        self.unreceived.front().is_some_and(|(_, at_ms)| now_ms >= at_ms + limit_ms)
    }
}

impl Leader {
    /// Answers `request` once leadership is confirmed. It is dropped unless the leader is established.
    pub(in crate::zab) fn request_read(&mut self, core: &mut ZabPeerCore, request: ReadIndexRequest) {
        if self.is_established() {
            self.reads.last_number += 1;
            let read =
                PendingReadIndexRequest { number: self.reads.last_number, last_proposed: core.log.last(), request };
            self.reads.unconfirmed.push_back(read);
            self.advance_reads(core);
        }
    }

    pub(super) fn send_ping(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        if learner.stage == LearnerHandlerStage::Active {
            let ping =
                SentReadIndexPing { read_number: self.reads.last_number, last_commit: learner.feed.last_commit_sent };
            learner.pings.unanswered.push_back(ping);
        }
        core.send(link, ZabPacket::Ping { zxid: self.broadcast.last_proposed(), touches: None });
    }

    pub(super) fn on_ping_reply(&mut self, core: &mut ZabPeerCore, link: QuorumLinkId) {
        let Some(learner) = self.learners.get_mut(&link).filter(|learner| learner.pings.is_counted) else { return };
        let Some(ping) = learner.pings.unanswered.pop_front() else { return };
        learner.pings.unreceived.retain(|(zxid, _)| *zxid > ping.last_commit);
        if !learner.observer && core.members.quorums().is_voter(learner.id) {
            let confirmed = self.reads.confirmed.entry(learner.id).or_default();
            *confirmed = ping.read_number.max(*confirmed);
        }
        self.advance_reads(core);
    }

    /// Answers the requests that a quorum has confirmed, and asks the idle followers to confirm the others.
    ///
    /// A request needs the same quorums as a new proposal: joint ones during a reconfiguration.
    pub(super) fn advance_reads(&mut self, core: &mut ZabPeerCore) {
        let me = core.config.server_id;
        while let Some(read) = self.reads.unconfirmed.pop_front_if(|read| {
            let has_confirmed = |id| self.reads.confirmed.get(&id).is_some_and(|number| *number >= read.number);
            core.members.quorums().are_met(|id| id == me || has_confirmed(id))
        }) {
            self.answer_read(core, &read);
        }
        let Some(newest) = self.reads.unconfirmed.back().map(|read| read.number) else { return };
        let can_confirm = |learner: &LearnerHandler| {
            learner.stage == LearnerHandlerStage::Active
                && !learner.observer
                && core.members.quorums().is_voter(learner.id)
                && learner.pings.unanswered.is_empty()
                && self.reads.confirmed.get(&learner.id).is_none_or(|number| *number < newest)
        };
        for link in self.links_where(can_confirm) {
            self.send_ping(core, link);
        }
    }

    /// Answers the requests that arrived before `zxid` was proposed. A quorum has acknowledged `zxid`, which is about
    /// to commit.
    pub(super) fn confirm_reads_before(&mut self, core: &mut ZabPeerCore, zxid: Zxid) {
        while let Some(read) = self.reads.unconfirmed.pop_front_if(|read| read.last_proposed < zxid) {
            self.answer_read(core, &read);
        }
    }

    fn answer_read(&mut self, core: &mut ZabPeerCore, read: &PendingReadIndexRequest) {
        match read.request {
            ReadIndexRequest::Sync(Some(link)) => self.defer_reply(core, link, read.last_proposed, ZabPacket::Sync),
            ReadIndexRequest::Sync(None) => {
                self.reads.local_syncs.push_back(read.last_proposed);
                self.complete_local_syncs(core);
            }
            ReadIndexRequest::Probe(Some(link)) => {
                // A probe is a REVALIDATE for a session that cannot exist, so a ZooKeeper leader always answers
                // `false`. That leaves `true` free to mean that all connected members are Menagerie servers.
                let valid = core.config.reports_member_software && self.has_only_menagerie_learners();
                self.session_revalidated(core, link, PROBE_SESSION, valid);
            }
            ReadIndexRequest::Probe(None) => core.emit(ZabOutput::ProbeAnswered),
        }
    }

    pub(super) fn complete_local_syncs(&mut self, core: &mut ZabPeerCore) {
        while self.reads.local_syncs.pop_front_if(|after| *after <= core.log.delivered()).is_some() {
            core.emit(ZabOutput::Synced);
        }
    }
}
