//! Decides when new sessions get unguessable passwords. [`crate::state::session::SessionPasswordTable`] stores them.
//!
//! The member that opens a session derives a password from its own random secret. The leader puts that password into
//! the `createSession` transaction if it is protecting sessions, so a password needs no transaction of its own.
//!
//! The leader starts protecting once all configured members are connected and can check such passwords. Later leaders
//! continue, even while members are down. When a ZooKeeper server connects, the leader commits a *release*: a
//! transaction that ends the protection of all sessions, and disconnects the clients of protected ones. The
//! ZooKeeper server is admitted once these clients have reconnected, and so have received ZooKeeper's passwords.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::sessions::CLOSING_MARKER_TIMEOUT_MS;
use super::{Replica, ReplicaOutput, TxnOrigin};
use crate::state::session::{PROTECT_MARKER_SESSION, RELEASE_MARKER_SESSION, derive_password};
use crate::state::tree::DataTree;
use crate::wire::OpCode;
use crate::wire::txn::{SessionPassword, Txn};

/// The kind of password that a leader gives to new sessions.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SessionPasswordMode {
    /// ZooKeeper's passwords. `has_warned` is set once the first such session has been logged.
    Off { has_warned: bool },
    /// Unguessable passwords.
    On,
    /// ZooKeeper's passwords. The transaction that ends the protection of all sessions (the release) is proposed but
    /// not yet applied.
    ReleaseProposed,
    /// New sessions get ZooKeeper's passwords, and ZooKeeper servers must wait before they join.
    ///
    /// The clients of `sessions` may hold unguessable passwords, which ZooKeeper would reject, until they reconnect. By
    /// the monotonic time `until_ms`, each of them has either reconnected or timed out.
    ///
    /// A new leader does not resume this wait. Reconnects are not replicated, so it would have to delay ZooKeeper
    /// servers after every election, for as long as any of these sessions is open.
    Draining { sessions: BTreeSet<i64>, until_ms: u64 },
}

impl SessionPasswordMode {
    /// Stops waiting for the client of `session` to replace its unguessable password with ZooKeeper's. Called when the
    /// client has reconnected or the session has ended.
    pub(super) fn mark_drained(&mut self, session: i64) {
        if let SessionPasswordMode::Draining { sessions, .. } = self {
            sessions.remove(&session);
        }
    }
}

impl Replica {
    /// Decides whether unguessable session passwords stay in use when this member starts to lead or to follow.
    ///
    /// If they were in use, a leader keeps issuing them if it can. A learner whose leader does not support them
    /// forwards the request that switches all sessions to ZooKeeper's passwords.
    pub(super) fn inherit_session_protection(&mut self) {
        let is_protecting = self.shared.tree().session_passwords().is_protecting();
        if self.is_leader() {
            let off = SessionPasswordMode::Off { has_warned: false };
            self.set_session_protection(if is_protecting { SessionPasswordMode::On } else { off });
            self.update_session_protection();
        } else if is_protecting && !self.peer.leader_protects_sessions() {
            self.send_to_leader(RELEASE_MARKER_SESSION, 0, OpCode::CloseSession, Bytes::new(), None);
        }
    }

    /// Starts or stops giving unguessable passwords to new sessions, depending on whether the members connected to this
    /// leader support them. Does nothing on a learner.
    pub(super) fn update_session_protection(&mut self) {
        if !self.is_leader() || !self.may_propose() {
            return;
        }
        let can_protect = self.config.session_secret.is_some() && !self.peer.has_unprotecting_learner();
        match &self.leading.protection {
            SessionPasswordMode::Off { .. } if can_protect && self.peer.all_members_protect_sessions() => {
                tracing::debug!("new sessions get unguessable passwords");
                self.set_session_protection(SessionPasswordMode::On);
                // Other members normally learn of the change from a `createSession` transaction. Local sessions have
                // none, so commit a marker transaction.
                if self.config.local_sessions_enabled {
                    self.propose_close(self.now, PROTECT_MARKER_SESSION, 0, TxnOrigin::Internal);
                }
            }
            SessionPasswordMode::On if !can_protect => {
                tracing::warn!(
                    "returning to guessable session passwords, because a member runs ZooKeeper or has \
                     session.zookeeperPasswords=true; clients will reconnect"
                );
                self.set_session_protection(SessionPasswordMode::ReleaseProposed);
                self.propose_close(self.now, RELEASE_MARKER_SESSION, 0, TxnOrigin::Internal);
            }
            SessionPasswordMode::Draining { sessions, until_ms }
                if sessions.is_empty() || *until_ms <= self.now.monotonic_ms =>
            {
                tracing::info!("all clients have ZooKeeper's session passwords");
                self.set_session_protection(SessionPasswordMode::Off { has_warned: true });
            }
            _ => {}
        }
    }

    fn set_session_protection(&mut self, protection: SessionPasswordMode) {
        self.peer.delay_unprotecting_learners(!matches!(protection, SessionPasswordMode::Off { .. }));
        self.leading.protection = protection;
    }

    /// Returns an unguessable password for a new session, or `None` if this member or its leader does not support them.
    /// For a global session, the leader decides whether to use it.
    pub(super) fn offer_password(&self, session: i64) -> Option<SessionPassword> {
        let secret = self.config.session_secret.as_ref()?;
        self.peer.leader_protects_sessions().then(|| derive_password(secret, session))
    }

    /// Gives a new local session an unguessable password, but only if the ensemble currently uses them, because the
    /// session may later become global and move to another member.
    pub(super) fn protect_local_session(&mut self, session: i64) {
        self.update_session_protection();
        let is_protecting = if self.is_leader() {
            self.leading.protection == SessionPasswordMode::On
        } else {
            self.shared.tree().session_passwords().is_protecting()
        };
        if let Some(password) = self.offer_password(session).filter(|_| is_protecting) {
            self.shared.local_passwords().protect(session, password);
        }
    }

    /// Returns whether this leader puts unguessable passwords into `createSession` transactions. If not, it cannot
    /// upgrade a local session that has such a password: the other members would reject that password.
    pub(super) fn logs_session_passwords(&mut self) -> bool {
        self.update_session_protection();
        self.leading.protection == SessionPasswordMode::On
    }

    /// Returns the `createSession` transaction for a new session. It carries the `offered` password, which comes from
    /// the member that opens the session, only while this leader gives out unguessable passwords.
    pub(super) fn create_session_txn(&mut self, timeout_ms: i32, offered: Option<SessionPassword>) -> Txn {
        self.update_session_protection();
        if let SessionPasswordMode::Off { has_warned } = &mut self.leading.protection
            && !std::mem::replace(has_warned, true)
            && self.config.session_secret.is_some()
        {
            tracing::warn!(
                "new sessions get guessable passwords, because a member is not connected, runs ZooKeeper, or has \
                 session.zookeeperPasswords=true"
            );
        }
        let password = offered.filter(|_| self.leading.protection == SessionPasswordMode::On);
        // In the log, a timeout of `CLOSING_MARKER_TIMEOUT_MS` marks a partly closed session, which the next leader
        // would close. Keep real timeouts above it.
        Txn::CreateSession { timeout_ms: timeout_ms.max(CLOSING_MARKER_TIMEOUT_MS + 1), password }
    }

    /// Disconnects this member's clients that have unguessable passwords, so that they reconnect and get ZooKeeper's.
    /// Called just before the transaction that ends the protection (the release) is applied to `tree`.
    pub(super) fn on_release(&mut self, tree: &DataTree) {
        let sessions: BTreeSet<i64> = tree.session_passwords().protected_sessions().collect();
        let local: BTreeSet<i64> = self.shared.local_passwords().protected_sessions().collect();
        self.shared.local_passwords().release();
        for session in sessions.union(&local) {
            let Some(conn) = self.local_owner(*session) else { continue };
            if local.contains(session) {
                // Drop the connection's queued requests. They would be forwarded without the password, so the leader
                // could not fence them, and an upgrade would not log the only password that the client has.
                self.on_disconnected(conn);
            }
            self.outputs.push_back(ReplicaOutput::Close { conn });
        }
        if self.leading.protection == SessionPasswordMode::ReleaseProposed {
            let until_ms = self.now.monotonic_ms + u64::try_from(self.config.max_session_timeout_ms).unwrap_or(0);
            self.leading.protection = SessionPasswordMode::Draining { sessions, until_ms };
        }
    }
}
