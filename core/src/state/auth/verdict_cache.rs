//! A cache of ACL checks, so that a request with many operations does not scan a long ACL for each of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{AuthConfig, encoded_len, permits};
use crate::wire::{Acl, Id, Perms};

/// The cost up to which a check is neither cached nor counted: about nine digest entries for a client with two ids.
const MAX_CHEAP_COST: usize = 1024;
/// The number of entries above which an ACL exceeds `MAX_CHEAP_COST`. Each entry encodes to at least 12 bytes.
const MAX_CHEAP_ENTRIES: usize = MAX_CHEAP_COST / 12;
/// The number of verdicts at which the cache is cleared. One transaction can notify many clients about many znodes.
const MAX_VERDICTS: usize = 1 << 16;

/// The results of the expensive ACL checks of one request, or of one transaction's watch events.
#[derive(Debug, Default)]
pub struct AclVerdictCache {
    /// Each value holds its ACL, so that no other ACL can be allocated at the address in the key.
    verdicts: BTreeMap<AclVerdictCacheKey, (Arc<[Acl]>, bool)>,
    cost: usize,
}

/// The address of an ACL, the client and the permission bits. The tree interns ACLs, so equal ones share an address.
type AclVerdictCacheKey = (usize, Option<u64>, i32);

impl AclVerdictCache {
    /// Returns the result of [`permits`], from the cache if the check is expensive and was done before.
    ///
    /// `client` distinguishes clients that share the cache. Calls with the same `client` must pass the same `ids`.
    pub fn permits(
        &mut self,
        config: &AuthConfig,
        acl: &Arc<[Acl]>,
        client: Option<u64>,
        ids: &[Id],
        needed: Perms,
    ) -> bool {
        if config.skip_acl || (acl.len() <= MAX_CHEAP_ENTRIES && check_cost(acl, ids) <= MAX_CHEAP_COST) {
            return permits(config, acl, ids, needed);
        }
        if self.verdicts.len() >= MAX_VERDICTS {
            self.verdicts.clear();
        }
        let key = (Arc::as_ptr(acl).addr(), client, needed.0);
        let (_, is_permitted) = self.verdicts.entry(key).or_insert_with(|| {
            self.cost = self.cost.saturating_add(check_cost(acl, ids));
            (Arc::clone(acl), permits(config, acl, ids, needed))
        });
        *is_permitted
    }

    /// Returns the total cost of the expensive checks that missed the cache, in bytes compared.
    pub fn cost(&self) -> usize {
        self.cost
    }
}

/// Returns an upper bound on the bytes that a check compares: each entry of `acl` with each of `ids`.
fn check_cost(acl: &[Acl], ids: &[Id]) -> usize {
    acl.iter().map(encoded_len).sum::<usize>() * ids.len().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verdict_is_cached_per_acl_client_and_permission() {
        let (config, mut cache) = (AuthConfig::default(), AclVerdictCache::default());
        let user = |name: &str| Id::new("digest", format!("{name:x<2000}:hash"));
        let readable_by = |name: &str| -> Arc<[Acl]> { Arc::new([Acl { perms: Perms::READ, id: user(name) }]) };
        let (ann, bob, ann_acl, bob_acl) = ([user("ann")], [user("bob")], readable_by("ann"), readable_by("bob"));
        for _ in 0..3 {
            assert!(cache.permits(&config, &Acl::open().into(), Some(1), &ann, Perms::READ));
            assert!(cache.permits(&config, &ann_acl, Some(1), &ann, Perms::READ));
            assert!(!cache.permits(&config, &ann_acl, Some(1), &ann, Perms::WRITE));
            assert!(!cache.permits(&config, &ann_acl, Some(2), &bob, Perms::READ));
            assert!(!cache.permits(&config, &bob_acl, Some(1), &ann, Perms::READ));
            assert_eq!(cache.cost(), 4 * check_cost(&ann_acl, &ann));
        }
    }
}
