//! Delays learners that cannot check unguessable session passwords.
//!
//! A ZooKeeper server reports a session with such a password as expired. While clients may hold one, an established
//! leader therefore withholds LEADERINFO from that server, which serves no client until it has synced. A leader that is
//! not established delays no learner, because it may need each one for its quorum.

use super::{Leader, LearnerHandlerStage};
use crate::zab::core::ZabPeerCore;

impl Leader {
    /// Returns whether any connected learner cannot check unguessable session passwords, such as a ZooKeeper server.
    pub(in crate::zab) fn has_unprotecting_learner(&self) -> bool {
        self.learners.values().any(|it| !it.protects_sessions && it.stage != LearnerHandlerStage::Unidentified)
    }

    /// Returns whether every other voter and observer is connected and protects sessions. A member that is down may be
    /// a ZooKeeper server.
    pub(in crate::zab) fn all_members_protect_sessions(&self, core: &ZabPeerCore) -> bool {
        let mut ids = core.members.current().members.keys().chain(core.members.newest().members.keys());
        ids.all(|id| {
            *id == core.config.server_id || self.learners.values().any(|it| it.id == *id && it.protects_sessions)
        })
    }

    pub(in crate::zab) fn delay_unprotecting_learners(&mut self, core: &mut ZabPeerCore, delays: bool) {
        if !self.is_established() {
            return;
        }
        self.delays_unprotecting_learners = delays;
        for link in self.links_where(|learner| learner.stage == LearnerHandlerStage::Registered) {
            self.send_leader_info(core, link);
        }
    }
}
