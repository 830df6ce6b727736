//! Who a connection is, and what an ACL permits it (protocol §2.10). It never knows the tree, nor does any I/O.

mod digest;
mod ip;
mod x509;

pub use digest::{DigestAlgorithm, UnknownAlgorithm};

use std::collections::{BTreeSet, HashSet};

use subtle::ConstantTimeEq;

use crate::wire::{Acl, Id, Perms, Secret};

/// Why an ACL list cannot be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the ACL is empty, or names a scheme or an id that does not exist")]
pub struct InvalidAcl;

/// How credentials are judged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthConfig {
    /// `DigestAuthenticationProvider.digestAlg`: how the scheme `digest` makes ids. `None`: there is no such scheme here
    /// (`DigestAuthenticationProvider.enabled=false`): nobody proves such an id, none is accepted in a list, and none matches.
    pub digest: Option<DigestAlgorithm>,
    /// `zookeeper.DigestAuthenticationProvider.superDigest`: the digest id whose owner bypasses every check.
    pub super_digest: Option<Secret>,
    /// `authProvider.N=…SASLAuthenticationProvider`: whether access lists may name who has logged in by SASL.
    pub sasl: bool,
    /// `letAnySaslUserDoX`: an entry of the scheme `sasl` with this id is met by everybody who has logged in so.
    pub any_sasl_user: Option<String>,
    /// `authProvider.N=…EnsembleAuthenticationProvider` and `ensembleAuthName`: the names that this ensemble has. A client that presents another
    /// one with the scheme `ensemble` is at the wrong servers. `None`: there is no such scheme.
    pub ensemble: Option<BTreeSet<String>>,
    /// Whether there is the scheme `x509`: clients may show certificates.
    pub x509: bool,
    /// `skipACL`: every check passes.
    pub skip_acl: bool,
    /// `enforce.auth.schemes`: who has no identity of one of these may do nothing but prove one. Empty: everybody may ask.
    pub enforced_schemes: Vec<String>,
}

impl Default for AuthConfig {
    /// As the reference: digests are SHA-1, and nothing is enforced or skipped.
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
    /// Whether there is such a scheme, for credentials and for access lists.
    pub fn has_scheme(&self, scheme: &str) -> bool {
        match scheme {
            "digest" => self.digest.is_some(),
            "ip" => true,
            "sasl" => self.sasl,
            "x509" => self.x509,
            _ => false,
        }
    }

    /// Whether an entry of an access list stands for a caller with this id of the same scheme.
    fn matches(&self, entry: &Id, caller: &str) -> bool {
        match entry.scheme.as_str() {
            "ip" => ip::matches(&entry.id, caller),
            "sasl" => entry.id == caller || self.any_sasl_user.as_ref() == Some(&entry.id),
            _ => entry.id == caller,
        }
    }

    /// Whether an id is who somebody is, and not merely where.
    fn is_identity(&self, id: &Id) -> bool {
        id.scheme != "ip" && self.has_scheme(&id.scheme)
    }

    /// Whether a caller with `ids` may ask for anything but to prove who it is.
    pub fn admits(&self, ids: &[Id]) -> bool {
        self.enforced_schemes.is_empty() || ids.iter().any(|id| self.enforced_schemes.contains(&id.scheme))
    }
}

/// Whether a caller with `ids` may do any of `needed` on a znode with this list.
pub fn permits(config: &AuthConfig, acl: &[Acl], ids: &[Id], needed: Perms) -> bool {
    if config.skip_acl || acl.is_empty() || ids.iter().any(|id| id.scheme == "super") {
        return true;
    }
    acl.iter().filter(|entry| entry.perms.intersects(needed)).any(|entry| {
        let same = |id: &&Id| id.scheme == entry.id.scheme && config.has_scheme(&id.scheme);
        is_anyone(&entry.id) || ids.iter().filter(same).any(|id| config.matches(&entry.id, &id.id))
    })
}

/// The list as it is stored: duplicates dropped, `auth` replaced by the caller's identities.
///
/// # Errors
/// [`InvalidAcl`] when the list is empty, an entry is not valid, or the list grows longer than `most_bytes`: a few `auth`
/// entries of a caller with many identities are a long one.
pub fn normalise(config: &AuthConfig, acl: &[Acl], ids: &[Id], most_bytes: usize) -> Result<Vec<Acl>, InvalidAcl> {
    let mut normal = Normal { seen: HashSet::new(), list: Vec::new(), bytes_left: most_bytes };
    let mut replaced = HashSet::new();
    for entry in acl {
        if entry.id.scheme == "auth" {
            if !replaced.insert(entry.perms) {
                continue;
            }
            let mut authenticated = ids.iter().filter(|id| config.is_identity(id)).peekable();
            authenticated.peek().ok_or(InvalidAcl)?;
            authenticated.try_for_each(|id| normal.add(entry.perms, id))?;
        } else if is_anyone(&entry.id) || (config.has_scheme(&entry.id.scheme) && is_valid(&entry.id)) {
            normal.add(entry.perms, &entry.id)?;
        } else {
            return Err(InvalidAcl);
        }
    }
    if normal.list.is_empty() { Err(InvalidAcl) } else { Ok(normal.list) }
}

/// Of an entry as it is written, in bytes.
pub fn length(entry: &Acl) -> usize {
    12 + entry.id.scheme.len() + entry.id.id.len()
}

struct Normal<'a> {
    seen: HashSet<(Perms, &'a Id)>,
    list: Vec<Acl>,
    bytes_left: usize,
}

impl<'a> Normal<'a> {
    fn add(&mut self, perms: Perms, id: &'a Id) -> Result<(), InvalidAcl> {
        if self.seen.insert((perms, id)) {
            let entry = Acl { perms, id: id.clone() };
            self.bytes_left = self.bytes_left.checked_sub(length(&entry)).ok_or(InvalidAcl)?;
            self.list.push(entry);
        }
        Ok(())
    }
}

/// The identities that credentials prove, or `None` when they are refused. Null credentials are no empty ones.
pub fn authenticate(config: &AuthConfig, scheme: &str, credentials: Option<&[u8]>, remote: &str) -> Option<Vec<Id>> {
    match scheme {
        "digest" => {
            let id = config.digest?.id(&String::from_utf8_lossy(credentials?));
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

/// The name an identity shows in whoAmI: without a digest's secret part.
pub fn user_name(id: &Id) -> &str {
    match id.scheme.as_str() {
        "digest" => id.id.split(':').next().unwrap_or_default(),
        "super" => "",
        _ => &id.id,
    }
}

/// Whether it is `world:anyone`.
pub(crate) fn is_anyone(id: &Id) -> bool {
    id.scheme == "world" && id.id == "anyone"
}

fn is_valid(id: &Id) -> bool {
    match id.scheme.as_str() {
        "digest" => id.id.split_once(':').is_some_and(|(_, secret)| !secret.is_empty() && !secret.contains(':')),
        "ip" => ip::is_valid(&id.id),
        "sasl" => is_principal(&id.id),
        "x509" => x509::is_valid(&id.id),
        _ => false,
    }
}

/// A name as Kerberos has them, since most of these are: `user`, or `user@REALM` and `service/host@REALM`.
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

    /// It was quadratic, and unbounded before anything looked at its size: one request stopped all writes for minutes.
    #[test]
    fn a_long_list_is_given_up_at_its_bound() {
        let ids: Vec<Id> = (0..2_000).map(|user| Id::new("digest", format!("user{user}:x"))).collect();
        let acl: Vec<Acl> = (0..60_000).map(|perms| Acl::new(Perms(perms), "auth", "")).collect();
        assert_eq!(normalise(&AuthConfig::default(), &acl, &ids, 1 << 20), Err(InvalidAcl));
        // Of the same words each is looked up once, not once for each identity.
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

    /// The vectors are `printf user:pass | openssl dgst -binary -sha256 | base64` and its like.
    #[test]
    fn a_digest_is_of_the_configured_algorithm() {
        let proved = |name: &str| {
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
            assert_eq!(proved(name), [Id::new("digest", expected)]);
        }
        assert_eq!("MD5".parse::<DigestAlgorithm>(), Err(UnknownAlgorithm));
    }

    #[test]
    fn a_scheme_that_is_off_proves_nothing_and_matches_nothing() {
        let off = AuthConfig { digest: None, ..AuthConfig::default() };
        let bob = Id::new("digest", "bob:x");
        let list = [Acl { perms: Perms::ALL, id: bob.clone() }];
        assert_eq!(authenticate(&off, "digest", Some(b"bob:secret"), ""), None);
        assert_eq!(normalise(&off, &list, &[], 1000), Err(InvalidAcl));
        assert!(!permits(&off, &list, &[bob], Perms::READ));
    }

    #[test]
    fn who_has_logged_in_by_sasl_is_in_lists_only_where_that_is_switched_on() {
        let on = AuthConfig { sasl: true, any_sasl_user: Some("anybody".into()), ..AuthConfig::default() };
        let bob = Id::new("sasl", "bob");
        let list = |id: &str| [Acl::new(Perms::ALL, "sasl", id)];
        let may = |config: &AuthConfig, id: &str| permits(config, &list(id), std::slice::from_ref(&bob), Perms::READ);
        assert!(may(&on, "bob") && !may(&on, "ann") && may(&on, "anybody") && !may(&AuthConfig::default(), "bob"));
        // A name gives no rights by itself.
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
    fn who_has_shown_a_certificate_is_its_subject_where_that_is_a_scheme() {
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
    fn who_has_no_identity_of_an_enforced_scheme_is_not_admitted() {
        let enforced = AuthConfig { enforced_schemes: vec!["digest".into()], ..AuthConfig::default() };
        let (ip, bob) = (Id::new("ip", "127.0.0.1"), Id::new("digest", "bob:x"));
        assert!(!enforced.admits(std::slice::from_ref(&ip)) && enforced.admits(&[ip.clone(), bob]));
        assert!(AuthConfig::default().admits(&[ip]));
    }
}
