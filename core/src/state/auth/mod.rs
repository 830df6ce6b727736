//! Authentication of connections and ACL checks. This module does no I/O and does not depend on the data tree.

mod digest;
mod grant_index;
mod ip;
mod verdict_cache;
mod x509;

pub use digest::{DigestAlgorithm, UnknownDigestAlgorithm};
pub use verdict_cache::{AclVerdictCache, is_cheap};

use std::collections::{BTreeSet, HashSet};

use subtle::ConstantTimeEq;

use crate::wire::{Acl, Id, Perms, Secret};

/// The error for an ACL that cannot be set on a znode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the ACL is empty, is too large, or has an unknown scheme or an invalid id")]
pub struct InvalidAcl;

/// Settings for authentication and ACL checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthConfig {
    /// The hash algorithm of the `digest` scheme (`DigestAuthenticationProvider.digestAlg`).
    ///
    /// `None` disables the scheme (`DigestAuthenticationProvider.enabled=false`): digest authentication fails, new
    /// digest ACL entries are rejected, and existing ones never match.
    pub digest: Option<DigestAlgorithm>,
    /// The digest id of the superuser, which bypasses all ACL checks
    /// (`zookeeper.DigestAuthenticationProvider.superDigest`).
    pub super_digest: Option<Secret>,
    /// Whether ACLs may use the `sasl` scheme (`authProvider.N=…SASLAuthenticationProvider`).
    pub sasl: bool,
    /// A wildcard id: a `sasl` ACL entry with this id matches every SASL-authenticated client (`letAnySaslUserDoX`).
    pub any_sasl_user: Option<String>,
    /// The names of this ensemble (`authProvider.N=…EnsembleAuthenticationProvider` and `ensembleAuthName`). A client
    /// that presents a different name with the `ensemble` scheme has connected to the wrong servers. `None` disables
    /// the scheme.
    pub ensemble: Option<BTreeSet<String>>,
    /// Whether ACLs may use the `x509` scheme (`authProvider.N=…X509AuthenticationProvider`). A server that accepts
    /// TLS from clients always enables it.
    pub x509: bool,
    /// Whether all ACL checks are skipped (`skipACL`).
    pub skip_acl: bool,
    /// Schemes of which a client must use at least one before it may send any request other than authentication
    /// (`enforce.auth.schemes`). If empty, authentication is optional.
    pub enforced_schemes: Vec<String>,
}

impl Default for AuthConfig {
    /// Returns ZooKeeper's defaults: SHA-1 digests, optional authentication, and ACL checks enabled.
    fn default() -> Self {
        AuthConfig {
            digest: Some(DigestAlgorithm::default()),
            super_digest: None,
            sasl: false,
            any_sasl_user: None,
            ensemble: None,
            x509: false,
            skip_acl: false,
            enforced_schemes: Vec::new(),
        }
    }
}

impl AuthConfig {
    /// Returns whether `scheme` is one of `digest`, `ip`, `sasl` and `x509`, and is enabled.
    pub fn has_scheme(&self, scheme: &str) -> bool {
        match scheme {
            "digest" => self.digest.is_some(),
            "ip" => true,
            "sasl" => self.sasl,
            "x509" => self.x509,
            _ => false,
        }
    }

    /// Returns whether the ACL id `entry` matches `caller`, an id of the same scheme.
    fn matches(&self, entry: &Id, caller: &str) -> bool {
        match entry.scheme.as_str() {
            "ip" => ip::matches(&entry.id, caller),
            "sasl" => entry.id == caller || self.any_sasl_user.as_ref() == Some(&entry.id),
            _ => entry.id == caller,
        }
    }

    /// Returns whether `id` is an authenticated identity of an enabled scheme. An IP address does not count.
    fn is_authenticated(&self, id: &Id) -> bool {
        id.scheme != "ip" && self.has_scheme(&id.scheme)
    }

    /// Returns whether a client with `ids` satisfies `enforce.auth.schemes`.
    pub fn has_required_auth(&self, ids: &[Id]) -> bool {
        self.enforced_schemes.is_empty() || ids.iter().any(|id| self.enforced_schemes.contains(&id.scheme))
    }
}

/// Returns whether `acl` grants a client with `ids` at least one of the permissions in `needed`. Always true for the
/// superuser, for an empty ACL, and if `skipACL` is set.
pub fn permits(config: &AuthConfig, acl: &[Acl], ids: &[Id], needed: Perms) -> bool {
    if config.skip_acl || acl.is_empty() || ids.iter().any(|id| id.scheme == "super") {
        return true;
    }
    acl.iter().filter(|entry| entry.perms.intersects(needed)).any(|entry| {
        let same = |id: &&Id| id.scheme == entry.id.scheme && config.has_scheme(&id.scheme);
        is_anyone(&entry.id) || ids.iter().filter(same).any(|id| config.matches(&entry.id, &id.id))
    })
}

/// Returns `acl` in its stored form: duplicates are removed and `auth` entries are expanded to the caller's identities.
///
/// # Errors
/// [`InvalidAcl`] if the ACL is empty, has an invalid entry, has an `auth` entry although the caller is not
/// authenticated, or grows beyond `max_bytes`. The limit is needed because a few `auth` entries expand to a very long
/// ACL if the caller has many identities.
pub fn normalise(config: &AuthConfig, acl: &[Acl], ids: &[Id], max_bytes: usize) -> Result<Vec<Acl>, InvalidAcl> {
    let mut builder = DeduplicatingAclBuilder { seen: HashSet::new(), list: Vec::new(), bytes_left: max_bytes };
    let mut expanded_perms = HashSet::new();
    for entry in acl {
        if entry.id.scheme == "auth" {
            if !expanded_perms.insert(entry.perms) {
                continue;
            }
            let mut authenticated = ids.iter().filter(|id| config.is_authenticated(id)).peekable();
            authenticated.peek().ok_or(InvalidAcl)?;
            authenticated.try_for_each(|id| builder.add(entry.perms, id))?;
        } else if is_anyone(&entry.id) || (config.has_scheme(&entry.id.scheme) && is_valid(&entry.id)) {
            builder.add(entry.perms, &entry.id)?;
        } else {
            return Err(InvalidAcl);
        }
    }
    if builder.list.is_empty() { Err(InvalidAcl) } else { Ok(builder.list) }
}

/// Returns the encoded size of an ACL entry, in bytes.
pub fn encoded_len(entry: &Acl) -> usize {
    12 + entry.id.scheme.len() + entry.id.id.len()
}

struct DeduplicatingAclBuilder<'a> {
    seen: HashSet<(Perms, &'a Id)>,
    list: Vec<Acl>,
    bytes_left: usize,
}

impl<'a> DeduplicatingAclBuilder<'a> {
    fn add(&mut self, perms: Perms, id: &'a Id) -> Result<(), InvalidAcl> {
        if self.seen.insert((perms, id)) {
            let entry = Acl { perms, id: id.clone() };
            self.bytes_left = self.bytes_left.checked_sub(encoded_len(&entry)).ok_or(InvalidAcl)?;
            self.list.push(entry);
        }
        Ok(())
    }
}

/// Returns the identities that `credentials` prove under the `digest` or `ip` scheme, or `None` if authentication fails
/// or the scheme is another one. The `digest` scheme rejects null credentials (`None`) but accepts empty ones. The `ip`
/// scheme ignores the credentials and returns `remote`, the client's address.
pub fn authenticate(config: &AuthConfig, scheme: &str, credentials: Option<&[u8]>, remote: &str) -> Option<Vec<Id>> {
    match scheme {
        "digest" => {
            let id = config.digest?.id(&digest::decode(credentials?));
            let is_super = config.super_digest.as_deref().is_some_and(|digest| digest.ct_eq(id.as_bytes()).into());
            let mut ids = vec![Id::new("digest", id)];
            if is_super {
                ids.push(Id::new("super", ""));
            }
            Some(ids)
        }
        "ip" => Some(vec![Id::new("ip", remote)]),
        _ => None,
    }
}

/// Returns the user name that `whoAmI` reports for `id`. The hash of a digest id is omitted.
pub fn user_name(id: &Id) -> &str {
    match id.scheme.as_str() {
        "digest" => id.id.split(':').next().unwrap_or_default(),
        "super" => "",
        _ => &id.id,
    }
}

/// Returns the user name of `id` for a log. It is empty for digest credentials without a colon, because their whole
/// text, which may be a password, takes the place of the name.
pub fn loggable_name(id: &Id) -> &str {
    if id.scheme == "digest" && digest::has_no_user(&id.id) { "" } else { user_name(id) }
}

/// Returns whether `ids`, the result of one authentication, has the super user's name but not its password.
///
/// The `digest` scheme accepts any password, so this is the only wrong digest password that a server can recognize.
pub fn is_wrong_super_password(config: &AuthConfig, ids: &[Id]) -> bool {
    let super_name = config.super_digest.as_deref().and_then(|digest| digest.split(|byte| *byte == b':').next());
    ids.iter().all(|id| id.scheme != "super")
        && ids.iter().any(|id| id.scheme == "digest" && Some(user_name(id).as_bytes()) == super_name)
}

/// Returns whether `id` is `world:anyone`.
pub(crate) fn is_anyone(id: &Id) -> bool {
    id.scheme == "world" && id.id == "anyone"
}

fn is_valid(id: &Id) -> bool {
    match id.scheme.as_str() {
        // ZooKeeper requires two parts from Java's `split`, which drops trailing empty strings.
        "digest" => id.id.trim_end_matches(':').matches(':').count() == 1,
        "ip" => ip::is_valid(&id.id),
        "sasl" => is_principal(&id.id),
        "x509" => x509::is_valid(&id.id),
        _ => false,
    }
}

/// Returns whether `id` is a Kerberos-style principal, as most SASL ids are: `user`, `user@REALM` or
/// `service/host@REALM`.
fn is_principal(id: &str) -> bool {
    id.split_once('@').is_none_or(|(name, realm)| !realm.contains(['@', '/']) && name.matches('/').count() <= 1)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn auth_is_replaced_by_the_callers_identities() {
        let bob = Id::new("digest", "bob:xyz");
        let ids = [Id::new("ip", "127.0.0.1"), bob.clone()];
        let acl = normalise(&AuthConfig::default(), &Acl::creator_all(), &ids, 1000).unwrap();
        assert_eq!(acl, [Acl { perms: Perms::ALL, id: bob }]);
        assert_eq!(normalise(&AuthConfig::default(), &Acl::creator_all(), &ids[..1], 1000), Err(InvalidAcl));
    }

    #[test]
    fn invalid_entries_are_refused() {
        for (scheme, id) in [("world", "foo"), ("none", "x"), ("digest", "bob"), ("super", ""), ("ip", "1.2.3.4/33")] {
            assert_eq!(
                normalise(&AuthConfig::default(), &[Acl::new(Perms::ALL, scheme, id)], &[], 1000),
                Err(InvalidAcl),
                "{scheme}:{id}"
            );
        }
        assert_eq!(normalise(&AuthConfig::default(), &[], &[], 1000), Err(InvalidAcl));
        let twice = [Acl::open(), Acl::open()].concat();
        assert_eq!(normalise(&AuthConfig::default(), &twice, &[], 1000).unwrap(), Acl::open());
    }

    /// Regression test: normalisation took quadratic time and had no size limit, so one request could stall all writes
    /// for minutes.
    #[test]
    fn oversized_acl_is_rejected_at_the_size_limit() {
        let ids: Vec<Id> = (0..2_000).map(|user| Id::new("digest", format!("user{user}:x"))).collect();
        let acl: Vec<Acl> = (0..60_000).map(|perms| Acl::new(Perms(perms), "auth", "")).collect();
        assert_eq!(normalise(&AuthConfig::default(), &acl, &ids, 1 << 20), Err(InvalidAcl));
        // Duplicate `auth` entries are expanded only once.
        let same = vec![Acl::new(Perms::ALL, "auth", ""); 60_000];
        assert_eq!(normalise(&AuthConfig::default(), &same, &ids, 1 << 20).unwrap().len(), ids.len());
        let acl: Vec<Acl> =
            (0..60_000).map(|low| Acl::new(Perms::ALL, "ip", format!("10.0.{}.{}", low / 256, low % 256))).collect();
        assert_eq!(normalise(&AuthConfig::default(), &acl, &[], 1 << 24).unwrap(), acl);
    }

    #[test]
    fn a_permission_needs_an_entry_that_matches_the_caller() {
        let config = AuthConfig::default();
        let acl = [Acl::new(Perms::READ, "ip", "10.0.0.0/8"), Acl::new(Perms::WRITE, "digest", "bob:x")];
        let caller = [Id::new("ip", "10.1.2.3")];
        assert!(permits(&config, &acl, &caller, Perms::READ));
        assert!(!permits(&config, &acl, &caller, Perms::WRITE));
        assert!(permits(&config, &acl, &[Id::new("super", "")], Perms::WRITE));
    }

    /// The test vectors come from `printf user:pass | openssl dgst -binary -sha256 | base64`, with each algorithm in
    /// turn.
    #[test]
    fn digest_id_uses_the_configured_algorithm() {
        let authenticate_with = |name: &str| {
            let config = AuthConfig { digest: Some(name.parse().unwrap()), ..AuthConfig::default() };
            authenticate(&config, "digest", Some(b"user:pass"), "").unwrap()
        };
        for (name, expected) in [
            ("sha1", "user:smGaoVKd/cQkjm7b88GyorAUz20="),
            ("SHA-224", "user:PkKzWnuMzJ0rpktz4O5hvSZFw/3yZFIfOizv2Q=="),
            ("SHA-256", "user:70yRTFkWmLJo2zxkFj6v2nIJpjDyNuvw7r8EVGDfcjo="),
            ("SHA-384", "user:HCMIuQnSVR4Ge6EqefZYDR5jDoZgKCFDqLIj+NFPNcMCWoRCnlIHxYGRib8lxoES"),
            (
                "SHA-512",
                "user:byB8hNs+LzOYofjeMGiIfR/jKrcms8i5ls17owJgMPc/97CxZ1nTVHmKawnszYHC8bu9VMh6GIu6lFZ1BXBL3Q==",
            ),
        ] {
            assert_eq!(authenticate_with(name), [Id::new("digest", expected)]);
        }
        assert_eq!("MD5".parse::<DigestAlgorithm>(), Err(UnknownDigestAlgorithm));
    }

    /// Regression test: an encoded surrogate was replaced byte by byte, so the id differed from ZooKeeper's. The
    /// expected strings are the results of Java 17's UTF-8 decoder.
    #[test]
    fn invalid_utf8_in_credentials_is_replaced_as_in_java() {
        let ids = |credentials: &[u8]| authenticate(&AuthConfig::default(), "digest", Some(credentials), "");
        assert_eq!(ids(b"u:\xed\xa0\x80"), ids("u:\u{fffd}".as_bytes()));
        assert_eq!(ids(b"\xed\xbfu:p"), ids("\u{fffd}u:p".as_bytes()));
        assert_eq!(ids(b"u:\xc0\x80\xed\x9f\xbf"), ids("u:\u{fffd}\u{fffd}\u{d7ff}".as_bytes()));
    }

    /// Regression test: ZooKeeper splits the id with Java's `split`, which drops trailing empty strings.
    #[test]
    fn digest_acl_id_may_end_with_colons() {
        let is_accepted =
            |id: &str| normalise(&AuthConfig::default(), &[Acl::new(Perms::ALL, "digest", id)], &[], 99).is_ok();
        assert!(["a:b", "a:b:", "a:b::", ":b", ":b:"].into_iter().all(is_accepted));
        assert!(!["", ":", "a:", "a::", "a::b", "a:b:c", "a:b:c:"].into_iter().any(is_accepted));
    }

    #[test]
    fn disabled_scheme_neither_authenticates_nor_matches() {
        let off = AuthConfig { digest: None, ..AuthConfig::default() };
        let bob = Id::new("digest", "bob:x");
        let list = [Acl { perms: Perms::ALL, id: bob.clone() }];
        assert_eq!(authenticate(&off, "digest", Some(b"bob:secret"), ""), None);
        assert_eq!(normalise(&off, &list, &[], 1000), Err(InvalidAcl));
        assert!(!permits(&off, &list, &[bob], Perms::READ));
    }

    #[test]
    fn sasl_ids_work_in_acls_only_when_sasl_is_enabled() {
        let on = AuthConfig { sasl: true, any_sasl_user: Some("anybody".into()), ..AuthConfig::default() };
        let bob = Id::new("sasl", "bob");
        let list = |id: &str| [Acl::new(Perms::ALL, "sasl", id)];
        let can_read =
            |config: &AuthConfig, id: &str| permits(config, &list(id), std::slice::from_ref(&bob), Perms::READ);
        assert!(
            can_read(&on, "bob")
                && !can_read(&on, "ann")
                && can_read(&on, "anybody")
                && !can_read(&AuthConfig::default(), "bob")
        );
        // A SASL user named `super` has no special permissions.
        assert!(!permits(&on, &list("bob"), &[Id::new("sasl", "super")], Perms::READ));
        let ids = [Id::new("ip", "127.0.0.1"), bob.clone()];
        let creator = normalise(&on, &Acl::creator_all(), &ids, 1000);
        assert_eq!(creator.unwrap(), [Acl { perms: Perms::ALL, id: bob.clone() }]);
        assert_eq!(normalise(&AuthConfig::default(), &Acl::creator_all(), &ids, 1000), Err(InvalidAcl));
        for (id, valid) in
            [("bob", true), ("a/b@C", true), ("a@B", true), ("a/b/c", true), ("a@b@c", false), ("a/b/c@D", false)]
        {
            assert_eq!(normalise(&on, &list(id), &[], 1000).is_ok(), valid, "{id}");
        }
    }

    #[test]
    fn x509_ids_work_in_acls_only_when_x509_is_enabled() {
        let on = AuthConfig { x509: true, ..AuthConfig::default() };
        let alice = Id::new("x509", "CN=alice,O=Example");
        let list = normalise(&on, &Acl::creator_all(), std::slice::from_ref(&alice), 1000).unwrap();
        assert_eq!(list, [Acl { perms: Perms::ALL, id: alice.clone() }]);
        assert!(permits(&on, &list, std::slice::from_ref(&alice), Perms::READ));
        assert!(!permits(&on, &list, &[Id::new("x509", "CN=alice")], Perms::READ));
        assert!(!permits(&on, &list, &[Id::new("digest", "CN=alice,O=Example")], Perms::READ));
        assert!(normalise(&AuthConfig::default(), &list, &[], 1000).is_err());
        assert!(!permits(&AuthConfig::default(), &list, &[alice], Perms::READ));
    }

    #[test]
    fn enforced_scheme_rejects_unauthenticated_clients() {
        let enforced = AuthConfig { enforced_schemes: vec!["digest".into()], ..AuthConfig::default() };
        let (ip, bob) = (Id::new("ip", "127.0.0.1"), Id::new("digest", "bob:x"));
        assert!(
            !enforced.has_required_auth(std::slice::from_ref(&ip)) && enforced.has_required_auth(&[ip.clone(), bob])
        );
        assert!(AuthConfig::default().has_required_auth(&[ip]));
    }
}
