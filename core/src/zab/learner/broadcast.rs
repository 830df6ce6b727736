//! The follower's broadcast phase: logs proposals, acknowledges them once durable, and delivers commits. Observers use
//! `Learner::observe` instead.

use super::{Learner, LearnerStage};
use crate::wire::Zxid;
use crate::wire::quorum::{
    PROBE_SESSION, SessionTouch, TreeDigestMessage, TreeDigestVerdict, UNSOLICITED_PING_ZXID, ZabPacket,
};
use crate::zab::core::ZabPeerCore;
use crate::zab::recent_log::follows;
use crate::zab::{RoleExitReason, ZabOutput};

impl Learner {
    pub(super) fn on_broadcast_packet(
        &mut self,
        core: &mut ZabPeerCore,
        packet: ZabPacket,
    ) -> Result<(), RoleExitReason> {
        match packet {
            ZabPacket::Ping { zxid, .. } => self.reply_to_ping(core, zxid),
            ZabPacket::Revalidated { session: PROBE_SESSION, valid } => {
                self.has_only_menagerie_members = valid;
                core.emit(ZabOutput::ProbeAnswered);
            }
            ZabPacket::Revalidated { session, valid } => core.emit(ZabOutput::SessionRevalidated { session, valid }),
            ZabPacket::Sync => core.emit(ZabOutput::Synced),
            ZabPacket::Digest { zxid, message } if self.compares_digests => self.on_digest_message(core, zxid, message),
            other if self.observer => return self.observe(core, other),
            ZabPacket::Proposal { zxid, payload } => self.append_from_leader(core, zxid, payload)?,
            ZabPacket::Commit { zxid } => self.commit(core, zxid)?,
            ZabPacket::CommitAndActivate { zxid, designated_leader } => {
                self.designated = Some(designated_leader);
                self.commit(core, zxid)?;
            }
            // Ignore packets that are late or not meant for followers.
            _ => {}
        }
        Ok(())
    }

    fn on_digest_message(&self, core: &mut ZabPeerCore, zxid: Zxid, message: TreeDigestMessage) {
        match message {
            TreeDigestMessage::Request => core.emit(ZabOutput::DigestRequested { zxid }),
            TreeDigestMessage::Verdict(verdict) => {
                if verdict != TreeDigestVerdict::NotCompared {
                    core.tree.set_disputed(self.leader, verdict == TreeDigestVerdict::Disputed);
                }
                core.on_digest_verdict(zxid, verdict);
            }
            TreeDigestMessage::Report(_) | TreeDigestMessage::Mismatch => {}
        }
    }

    /// Handles a COMMIT. Commits must arrive one at a time, in proposal order.
    pub(in crate::zab) fn commit(&mut self, core: &mut ZabPeerCore, zxid: Zxid) -> Result<(), RoleExitReason> {
        if zxid > self.matched || !follows(self.committed, zxid) {
            return Err(RoleExitReason::CommitWithoutProposal(zxid));
        }
        self.committed = zxid;
        core.commit(zxid);
        self.serve_when_current(core);
        Ok(())
    }

    /// Sends an ACK for each newly durable transaction, in order. ACKs are not batched because ZooKeeper counts each
    /// zxid separately.
    pub(super) fn acknowledge(&mut self, core: &mut ZabPeerCore) {
        while let Some(pending) = self.to_ack.pop_front_if(|pending| core.disk.is_persisted(pending.seq)) {
            if let Some(link) = self.link {
                core.send(link, ZabPacket::Ack { zxid: pending.zxid });
            }
        }
    }

    /// Buffers `touches` for the next PING reply. Sends them now if the buffer is full, or if no PING arrives because
    /// reads are paused or this learner is far behind. The leader would otherwise expire the sessions of clients that
    /// this learner still serves.
    pub(in crate::zab) fn on_touched(&self, core: &mut ZabPeerCore, touches: &[SessionTouch]) {
        for touch in touches {
            core.touch(touch);
            if core.is_touch_buffer_full() {
                self.send_touches(core);
            }
        }
        if !self.is_reading || core.are_touches_overdue() {
            self.send_touches(core);
        }
    }

    fn send_touches(&self, core: &mut ZabPeerCore) {
        if self.stage == LearnerStage::Active {
            let touches = core.take_touches();
            if !touches.is_empty() {
                self.send_to_leader(core, ZabPacket::Ping { zxid: UNSOLICITED_PING_ZXID, touches: Some(touches) });
            }
        }
    }

    /// Replies to a PING with the sessions touched since the last reply.
    pub(super) fn reply_to_ping(&self, core: &mut ZabPeerCore, zxid: Zxid) {
        let touches = Some(core.take_touches());
        if let Some(link) = self.link {
            core.send(link, ZabPacket::Ping { zxid, touches });
        }
    }
}
