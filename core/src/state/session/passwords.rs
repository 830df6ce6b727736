//! Session passwords: ZooKeeper-compatible ones and unguessable ones.
//!
//! A session is *protected* if its `createSession` transaction carries a password. Only that password resumes it. A
//! *release* ends the protection of all sessions, so that they can move to a ZooKeeper server: clients get ZooKeeper's
//! password when they reconnect, and both passwords are accepted.
//!
//! This state is replicated with the tree but is not a znode, so no request can read or change it, and it is not part
//! of the digest. A snapshot stores it as ACL table entries that no znode refers to, which ZooKeeper drops on loading.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::wire::proto::PASSWORD_LENGTH;
use crate::wire::txn::{SessionPassword, Txn};
use crate::wire::{Acl, Perms};

/// The session id that marks a `closeSession` transaction as a *release*, which ends the use of unguessable passwords.
/// A ZooKeeper leader also commits the close of an unknown session, so a follower can request a release from either
/// kind of leader. No server generates this id.
pub const RELEASE_MARKER_SESSION: i64 = 0x7a6b_0000;
/// The session id that marks a `closeSession` transaction as the start of the use of unguessable passwords. It closes
/// no session.
pub const PROTECT_MARKER_SESSION: i64 = 0x7a6b_0001;

/// The schemes of the pseudo-ACLs that store `SessionPasswordTable` in a snapshot's ACL table.
const PROTECTING_SCHEME: &str = "protecting";
const PROTECTED_SCHEME: &str = "protected";
const RELEASED_SCHEME: &str = "released";

/// The unguessable passwords of open sessions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionPasswordTable {
    is_protecting: bool,
    protected: BTreeMap<i64, SessionPassword>,
    released: BTreeMap<i64, SessionPassword>,
}

impl SessionPasswordTable {
    /// Returns whether unguessable passwords are in use: protection has started, and no release has ended it since.
    pub fn is_protecting(&self) -> bool {
        self.is_protecting
    }

    /// Returns the ids of the protected sessions. A client can resume such a session only with its unguessable
    /// password, and not with ZooKeeper's password.
    pub fn protected_sessions(&self) -> impl ExactSizeIterator<Item = i64> {
        self.protected.keys().copied()
    }

    /// Returns the password of `session` if it is protected.
    pub fn protected(&self, session: i64) -> Option<SessionPassword> {
        self.protected.get(&session).copied()
    }

    /// Returns whether `session` was opened with an unguessable password.
    pub fn contains(&self, session: i64) -> bool {
        self.protected.contains_key(&session) || self.released.contains_key(&session)
    }

    /// Returns the password to send in a connect response. Clients replace their stored password with it.
    pub fn issue(&self, session: i64) -> SessionPassword {
        self.protected(session).unwrap_or_else(|| SessionPassword(password(session)))
    }

    /// Returns whether `given` resumes `session`. Always `false` for session 0.
    pub fn accepts(&self, session: i64, given: &[u8]) -> bool {
        let is = |expected: &SessionPassword| bool::from(given.ct_eq(&expected.0));
        session != 0 && (is(&self.issue(session)) || self.released.get(&session).is_some_and(is))
    }

    /// Applies a transaction of `session`. Idempotent.
    pub fn apply(&mut self, session: i64, txn: &Txn) {
        match (txn, session) {
            (Txn::CreateSession { password: Some(password), .. }, _) => self.protect(session, *password),
            (Txn::CloseSession { .. }, RELEASE_MARKER_SESSION) => self.release(),
            (Txn::CloseSession { .. }, PROTECT_MARKER_SESSION) => self.is_protecting = true,
            (Txn::CloseSession { .. }, _) => self.remove(session),
            _ => {}
        }
    }

    /// Makes `password` the only password of `session`, and records that unguessable passwords are in use.
    pub fn protect(&mut self, session: i64, password: SessionPassword) {
        self.is_protecting = true;
        self.protected.insert(session, password);
    }

    /// Ends the protection of all sessions. Each then accepts ZooKeeper's password as well as its unguessable one.
    pub fn release(&mut self) {
        self.is_protecting = false;
        self.released.append(&mut self.protected);
    }

    /// Removes the password of a session that has ended.
    pub fn remove(&mut self, session: i64) {
        self.protected.remove(&session);
        self.released.remove(&session);
    }

    /// Removes the passwords of all sessions.
    ///
    /// Does not change [`Self::is_protecting`], so that new sessions keep getting unguessable passwords. If the flag
    /// were cleared, a leader could set it again only once all members are connected.
    pub fn remove_all(&mut self) {
        self.protected.clear();
        self.released.clear();
    }

    /// Returns the ACL entries that represent this state in a snapshot. They grant nothing.
    pub fn to_acls(&self) -> Vec<Acl> {
        let entry = |scheme: &str, (session, password): (&i64, &SessionPassword)| {
            Acl::new(Perms::default(), scheme, format!("{session:x}:{:032x}", u128::from_be_bytes(password.0)))
        };
        let flag = self.is_protecting.then(|| Acl::new(Perms::default(), PROTECTING_SCHEME, "all"));
        let protected = self.protected.iter().map(|it| entry(PROTECTED_SCHEME, it));
        flag.into_iter().chain(protected).chain(self.released.iter().map(|it| entry(RELEASED_SCHEME, it))).collect()
    }

    /// Adds an entry from [`SessionPasswordTable::to_acls`]. Returns `None` for any other ACL.
    pub fn load(&mut self, acl: &[Acl]) -> Option<()> {
        let [Acl { id, .. }] = acl else { return None };
        let table = match id.scheme.as_str() {
            PROTECTING_SCHEME => {
                self.is_protecting = true;
                return Some(());
            }
            PROTECTED_SCHEME => &mut self.protected,
            RELEASED_SCHEME => &mut self.released,
            _ => return None,
        };
        let (session, password) = id.id.split_once(':')?;
        let password = SessionPassword(u128::from_str_radix(password, 16).ok()?.to_be_bytes());
        table.insert(u64::from_str_radix(session, 16).ok()?.cast_signed(), password);
        Some(())
    }
}

/// Derives a session's password from a random secret. The outer hash has an input of fixed length and is truncated, so
/// length extension does not apply.
pub fn derive_password(secret: &[u8], session_id: i64) -> SessionPassword {
    let hash = Sha256::new().chain_update(Sha256::digest(secret)).chain_update(session_id.to_be_bytes()).finalize();
    SessionPassword(std::array::from_fn(|index| hash[index]))
}

/// Returns ZooKeeper's password for a session id: the first bytes from `java.util.Random`, seeded with the id. This
/// lets ZooKeeper and Menagerie servers resume each other's sessions.
pub fn password(session_id: i64) -> [u8; PASSWORD_LENGTH] {
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    const MASK: u64 = (1 << 48) - 1;
    let seed = (session_id ^ 0xB341_5C00) as u64;
    let mut state = (seed ^ MULTIPLIER) & MASK;
    let mut password = [0; PASSWORD_LENGTH];
    for word in password.as_chunks_mut().0 {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        *word = ((state >> 16) as u32).to_le_bytes();
    }
    password
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected passwords were recorded from a ZooKeeper server.
    #[test]
    fn passwords_match_zookeeper() {
        assert_eq!(u128::from_be_bytes(password(0x0100_0016_371f_0000)), 0x1394_49aa_a44f_7664_a90c_1e5d_8d82_9974);
        assert_eq!(u128::from_be_bytes(password(0x0100_0030_b929_000e)), 0x3c69_c71b_066f_d5d2_b793_ff58_c3df_fdd2);
        assert!(!SessionPasswordTable::default().accepts(0, &password(0)));
    }

    #[test]
    fn snapshot_entries_restore_protected_and_released_sessions() {
        let mut passwords = SessionPasswordTable::default();
        let [released, protected] = [7, -8].map(|session| derive_password(b"secret", session));
        passwords.protect(7, released);
        passwords.release();
        passwords.protect(-8, protected);
        let mut loaded = SessionPasswordTable::default();
        assert!(passwords.to_acls().into_iter().all(|entry| loaded.load(&[entry]).is_some()));
        assert_eq!(loaded, passwords);
        assert!(loaded.accepts(7, &released.0) && loaded.accepts(7, &password(7)));
        assert!(loaded.accepts(-8, &protected.0) && !loaded.accepts(-8, &password(-8)));
        assert!(!loaded.accepts(-8, &released.0));
    }
}
