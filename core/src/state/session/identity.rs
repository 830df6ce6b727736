//! Session ids, and the session passwords derived from them.

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use crate::wire::{EphemeralOwnerCodec, Secret, proto::PASSWORD_LENGTH};

/// A generator of session ids. An id holds the server id in its top byte, then the server's start time, then a counter.
#[derive(Debug, Clone)]
pub struct SessionIdGenerator {
    next: i64,
}

impl SessionIdGenerator {
    /// Creates a generator for server `server_id` (1 if standalone), started at `wall_ms` milliseconds since the Unix
    /// epoch.
    pub fn new(server_id: u8, wall_ms: i64) -> Self {
        let time = ((wall_ms << 24) as u64) >> 8;
        let base = (time & 0x00ff_ffff_ffff_ffff) as i64 | (i64::from(server_id) << 56);
        // Skip the `ephemeralOwner` value that is reserved for container znodes.
        let next = if base == EphemeralOwnerCodec::CONTAINER_OWNER { base + 1 } else { base };
        SessionIdGenerator { next }
    }

    /// Returns a new, unique session id.
    pub fn next_id(&mut self) -> i64 {
        let id = self.next;
        self.next = self.next.wrapping_add(1);
        id
    }
}

/// Settings that determine the password of each session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionPasswords {
    /// `session.secretFile`: the ensemble's secret. Without it, passwords are ZooKeeper's, which anyone
    /// can compute from the session id.
    pub secret: Option<Secret>,
    /// `session.secretMode`: how `secret` is used.
    pub mode: SessionSecretMode,
}

/// The stages of introducing a session secret. Members in adjacent stages resume each other's sessions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SessionSecretMode {
    /// Issues ZooKeeper's passwords, and accepts both kinds.
    Accept,
    /// Issues passwords derived from the secret, and accepts both kinds.
    Issue,
    /// Issues and accepts only passwords derived from the secret.
    #[default]
    Require,
}

impl SessionPasswords {
    /// Returns the password to send in a connect response. Clients replace their stored password with it.
    pub fn issue(&self, session_id: i64) -> [u8; PASSWORD_LENGTH] {
        match &self.secret {
            Some(secret) if self.mode != SessionSecretMode::Accept => keyed_password(secret, session_id),
            _ => password(session_id),
        }
    }

    /// Returns whether `given` is an accepted password of the session. Always `false` for session 0.
    pub fn accepts(&self, session_id: i64, given: &[u8]) -> bool {
        let is = |expected: [u8; PASSWORD_LENGTH]| bool::from(given.ct_eq(&expected));
        let is_keyed = self.secret.as_ref().is_some_and(|secret| is(keyed_password(secret, session_id)));
        session_id != 0 && (is_keyed || (self.are_guessable() && is(password(session_id))))
    }

    /// Returns whether ZooKeeper's passwords are accepted.
    pub fn are_guessable(&self) -> bool {
        self.secret.is_none() || self.mode != SessionSecretMode::Require
    }
}

/// Derives a password from the secret. The outer hash has an input of fixed length and is truncated, so length
/// extension does not apply. All members must compute the same value, so it must not change between versions.
fn keyed_password(secret: &[u8], session_id: i64) -> [u8; PASSWORD_LENGTH] {
    let hash = Sha256::new().chain_update(Sha256::digest(secret)).chain_update(session_id.to_be_bytes()).finalize();
    std::array::from_fn(|index| hash[index])
}

/// Returns ZooKeeper's password for a session id: the first bytes from `java.util.Random`, seeded with the id. This
/// lets ZooKeeper and Menagerie servers resume each other's sessions.
pub fn password(session_id: i64) -> [u8; PASSWORD_LENGTH] {
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    const MASK: u64 = (1 << 48) - 1;
    let seed = (session_id ^ 0xB341_5C00) as u64;
    let mut state = (seed ^ MULTIPLIER) & MASK;
    let mut password = [0; PASSWORD_LENGTH];
    for word in password.chunks_exact_mut(4) {
        state = state.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        word.copy_from_slice(&((state >> 16) as u32).to_le_bytes());
    }
    password
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8; PASSWORD_LENGTH]) -> String {
        format!("{:032x}", u128::from_be_bytes(*bytes))
    }

    /// The expected passwords were recorded from a ZooKeeper server.
    #[test]
    fn passwords_match_zookeeper() {
        assert_eq!(hex(&password(0x0100_0016_371f_0000)), "139449aaa44f7664a90c1e5d8d829974");
        assert_eq!(hex(&password(0x0100_0030_b929_000e)), "3c69c71b066fd5d2b793ff58c3dffdd2");
        assert!(!SessionPasswords::default().accepts(0, &password(0)));
    }

    #[test]
    fn adjacent_secret_modes_accept_each_others_passwords() {
        let with = |mode| SessionPasswords { secret: Some("secret".into()), mode };
        let stages = [
            SessionPasswords::default(),
            with(SessionSecretMode::Accept),
            with(SessionSecretMode::Issue),
            with(SessionSecretMode::Require),
        ];
        for pair in stages.windows(2) {
            assert!(pair[0].accepts(7, &pair[1].issue(7)) && pair[1].accepts(7, &pair[0].issue(7)), "{pair:?}");
        }
        let required = with(SessionSecretMode::Require);
        assert_eq!(hex(&required.issue(7)), "04d05472b8b06eb51ed71cd68e3774c1");
        assert!(!required.accepts(7, &password(7)) && !required.accepts(8, &required.issue(7)));
    }

    #[test]
    fn ids_contain_the_server_id_and_increase() {
        let mut ids = SessionIdGenerator::new(3, 1_795_476_076_939);
        let first = ids.next_id();
        assert_eq!((first >> 56, ids.next_id()), (3, first + 1));
        assert!(SessionIdGenerator::new(3, 1_795_476_076_940).next_id() > first);
        assert_eq!(first & 0xff_ffff, first & 0xff_ffff & !0xffff, "the counter should start at zero");
    }
}
