//! Identities of the `digest` authentication scheme: a user name and the SHA-1 hash of `user:password`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha1::{Digest, Sha1};

use super::{Acl, Id, Perms};

/// Returns the `digest` id for the credentials `user:password`, which is `user:base64(sha1(user:password))`. If there
/// is no colon, the whole string is used as the user name.
pub fn digest_id(credentials: &str) -> String {
    let user = credentials.split(':').next().unwrap_or_default();
    format!("{user}:{}", STANDARD.encode(Sha1::digest(credentials.as_bytes())))
}

impl Id {
    /// Returns the `digest` identity of a client that authenticates with the credentials `user:password`. The identity
    /// contains a hash instead of the password.
    pub fn digest(credentials: &str) -> Self {
        Id::new("digest", digest_id(credentials))
    }
}

impl Acl {
    /// Creates an ACL entry that grants `perms` to clients that authenticate with the `digest` credentials
    /// `user:password`.
    pub fn digest(perms: Perms, credentials: &str) -> Self {
        Acl { perms, id: Id::digest(credentials) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected value was recorded from ZooKeeper.
    #[test]
    fn digest_id_matches_zookeeper() {
        assert_eq!(digest_id("bob:secret"), "bob:fyVmFCwVbTJYrznoSu1koqYEYF0=");
        let entry = Acl::digest(Perms::READ, "bob:secret");
        assert_eq!(entry.to_string(), "digest:bob:fyVmFCwVbTJYrznoSu1koqYEYF0=:r");
    }
}
