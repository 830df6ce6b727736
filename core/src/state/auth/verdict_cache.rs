//! A cache of ACL checks, so that a request with many operations does not scan a long ACL for each of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::grant_index::AclGrantIndex;
use super::{AuthConfig, encoded_len, permits};
use crate::wire::{Acl, Id, Perms};

/// The cost up to which a check is neither cached nor counted: about nine digest entries for a client with two ids.
const MAX_CHEAP_COST: usize = 1024;
/// The number of entries above which an ACL exceeds `MAX_CHEAP_COST`. Each entry encodes to at least 12 bytes.
const MAX_CHEAP_ENTRIES: usize = MAX_CHEAP_COST / 12;
/// The minimum length of an ACL that is indexed. A binary search saves few comparisons in a shorter one.
const MIN_INDEXED_ENTRIES: usize = 8;
/// The number of identities for which an ACL is scanned before it is indexed. This saves the sort if few are checked.
const MAX_SCANNED_IDS: usize = 32;
/// The number of verdicts at which the cache is cleared. One transaction can notify many clients about many znodes.
const MAX_VERDICTS: usize = 1 << 16;

/// The results of the expensive ACL checks of one request, or of one transaction's watch events.
#[derive(Debug, Default)]
pub struct AclVerdictCache {
    /// Each value holds its ACL, so that no other ACL can be allocated at the address in the key.
    verdicts: BTreeMap<AclVerdictCacheKey, (Arc<[Acl]>, bool)>,
    /// The number of identities checked so far, by the ACL's memory address and the permission bits.
    checked_ids: BTreeMap<(usize, i32), usize>,
    /// Indexes of the ACLs that were checked for more than `MAX_SCANNED_IDS` identities, keyed like `checked_ids`.
    indexes: BTreeMap<(usize, i32), AclGrantIndex>,
    cost: usize,
}

/// The memory address of an ACL, the client and the permission bits. Equal ACLs share an address, because the tree
/// interns them.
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
        if is_cheap(config, acl, ids) {
            return permits(config, acl, ids, needed);
        }
        if self.verdicts.len() >= MAX_VERDICTS {
            self.verdicts.clear();
            self.checked_ids.retain(|key, _| self.indexes.contains_key(key));
        }
        let (address, mut cost) = (Arc::as_ptr(acl).addr(), 0);
        let (_, is_permitted) = self.verdicts.entry((address, client, needed.0)).or_insert_with(|| {
            let checked_ids = self.checked_ids.entry((address, needed.0)).or_default();
            *checked_ids += ids.len().max(1);
            let is_permitted = if *checked_ids > MAX_SCANNED_IDS && acl.len() >= MIN_INDEXED_ENTRIES {
                let index = self.indexes.entry((address, needed.0));
                index.or_insert_with(|| AclGrantIndex::new(acl, needed, &mut cost)).permits(config, ids, &mut cost)
            } else {
                cost = check_cost(acl, ids);
                permits(config, acl, ids, needed)
            };
            (Arc::clone(acl), is_permitted)
        });
        self.cost = self.cost.saturating_add(cost);
        *is_permitted
    }

    /// Like [`Self::permits`] for one client, but once [`Self::cost`] exceeds `max_cost`, returns `false` instead of
    /// doing another expensive check.
    pub fn permits_within(
        &mut self,
        max_cost: usize,
        config: &AuthConfig,
        acl: &Arc<[Acl]>,
        ids: &[Id],
        needed: Perms,
    ) -> bool {
        let is_affordable = self.cost <= max_cost
            || is_cheap(config, acl, ids)
            || self.verdicts.contains_key(&(Arc::as_ptr(acl).addr(), None, needed.0));
        is_affordable && self.permits(config, acl, None, ids, needed)
    }

    /// Returns the total cost of the expensive checks that missed the cache, in bytes compared.
    pub fn cost(&self) -> usize {
        self.cost
    }
}

/// Returns whether checking `acl` for a client with `ids` takes so little time that no budget needs to count it.
pub fn is_cheap(config: &AuthConfig, acl: &[Acl], ids: &[Id]) -> bool {
    config.skip_acl || (acl.len() <= MAX_CHEAP_ENTRIES && check_cost(acl, ids) <= MAX_CHEAP_COST)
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

    /// Regression test: a member report scanned a long ACL again for every ancestor of every path, without a limit.
    #[test]
    fn only_new_expensive_checks_are_denied_beyond_the_limit() {
        let (config, mut cache) = (AuthConfig::default(), AclVerdictCache::default());
        let long = || -> Arc<[Acl]> { (0..100).flat_map(|_| Acl::open()).collect() };
        let (first, second, short) = (long(), long(), Acl::open().into());
        let verdicts =
            [&first, &second, &first, &short].map(|acl| cache.permits_within(1, &config, acl, &[], Perms::READ));
        assert_eq!((verdicts, cache.cost()), ([true, false, true, true], check_cost(&first, &[])));
    }

    /// Regression test: a watch event scanned a long ACL for each identity of each watcher, including each
    /// client address.
    #[test]
    fn long_acl_is_not_scanned_for_each_client() {
        let (config, mut cache) = (AuthConfig::default(), AclVerdictCache::default());
        let user = |number: u64| Id::new("digest", format!("{number}:hash"));
        let network = |number: u64| Id::new("ip", format!("10.0.{number}.0/24"));
        let entries = (0..200).flat_map(|number| [user(number), network(number)]);
        let acl: Arc<[Acl]> = entries.map(|id| Acl { perms: Perms::READ, id }).collect();
        for client in 0..400 {
            let ids = [Id::new("ip", format!("127.0.{}.{}", client / 256, client % 256)), user(client)];
            assert_eq!(cache.permits(&config, &acl, Some(client), &ids, Perms::READ), client < 200);
            assert_eq!(cache.indexes.is_empty(), client < 16, "sorting must not slow down an event with few watchers");
        }
        assert!(cache.cost() < 80 * check_cost(&acl, &[]));
    }
}
