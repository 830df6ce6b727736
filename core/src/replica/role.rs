//! What changes in a member when it begins to lead, to follow, or to look for a leader. It never knows how leaders are found.

use super::duties::{Clients, Leading, Learning};
use super::owner::Owner;
use super::{Origin, Output, Replica};
use crate::tree::Outstanding;
use crate::zab::Role;

impl Replica {
    pub(super) fn role_changed(&mut self, role: Role) {
        self.role = role;
        // Whatever a leader's snapshot saw of later transactions was committed before the leader let this member serve.
        if role != Role::Looking && !self.is_exact {
            self.is_exact = true;
            self.shared.tree_mut().forget_digests();
        }
        match role {
            Role::Looking => self.stop_serving(),
            Role::Leading { .. } => self.begin_to_lead(),
            Role::Following { .. } | Role::Observing { .. } => {
                self.learning = Learning::new(self.now, &self.config);
            }
        }
        self.outputs.push_back(Output::RoleChanged(role));
    }

    /// Whatever waits for an answer has an unknown end: the clients find that out at another member, or at this one later.
    fn stop_serving(&mut self) {
        let clients = std::mem::replace(&mut self.clients, Clients::new(&self.config));
        let learning = std::mem::replace(&mut self.learning, Learning::new(self.now, &self.config));
        self.leading = Leading::new(self.now, &self.config, Outstanding::over(&self.shared.tree()));
        let waiting = learning.revalidating.into_all().map(|waiting| waiting.conn);
        let connections = clients.connections.sorted().map(|(conn, _)| conn).chain(waiting);
        self.outputs.extend(connections.map(|conn| Output::Close { conn }));
    }

    /// Every session gets its whole timeout anew: nobody knows when the old leader last heard of it.
    fn begin_to_lead(&mut self) {
        // What others had proposed was committed since this member began to look for a leader.
        self.forget_proposed();
        self.track_sessions();
        let orphans: Vec<i64> = {
            let (tree, sessions) = (self.shared.tree(), self.shared.sessions());
            tree.sessions_with_ephemerals().filter(|session| !sessions.contains_key(session)).collect()
        };
        for session in orphans {
            tracing::info!(
                session = format_args!("0x{session:x}"),
                "removing the ephemeral znodes of a session that is gone"
            );
            self.close_session(session, 0, Origin::Internal);
        }
    }

    /// The state was made anew from disk.
    pub(super) fn state_replaced(&mut self) {
        self.replacing = None;
        self.applied = self.shared.tree().last_zxid();
        // A snapshot is written while the tree goes on: it shows some of the transactions that are yet to come.
        self.is_exact = false;
        self.show_members();
        self.forget_proposed();
    }

    fn forget_proposed(&mut self) {
        self.leading.pending = Outstanding::over(&self.shared.tree());
    }

    /// The connection of this member that owns the session.
    pub(super) fn local_owner(&self, session: i64) -> Option<super::ConnId> {
        match self.clients.owners.get(session) {
            Some(Owner::Local { conn, .. }) => Some(*conn),
            Some(Owner::Learner(_) | Owner::Nowhere) | None => None,
        }
    }
}
