//! An index of a long ACL, for checking one permission for many clients without scanning the ACL for each.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use super::{AuthConfig, encoded_len, permits};
use crate::wire::{Acl, Id, Perms};

/// The entries of one ACL that grant a permission, sorted by id for binary search.
#[derive(Debug)]
pub(super) struct AclGrantIndex {
    acl: Arc<[Acl]>,
    needed: Perms,
    /// The positions in `acl` of the entries that grant `needed`, sorted by scheme and id.
    positions: Vec<usize>,
    /// The verdict for each IP address checked so far. An `ip` entry can match a whole network, so these need a scan.
    by_address: BTreeMap<String, bool>,
}

impl AclGrantIndex {
    /// Indexes `acl`, which must not be empty, and adds the bytes compared to `cost`.
    pub(super) fn new(acl: &Arc<[Acl]>, needed: Perms, cost: &mut usize) -> Self {
        let mut positions: Vec<usize> = (0..acl.len()).filter(|at| acl[*at].perms.intersects(needed)).collect();
        positions.sort_unstable_by_key(|at| sort_key(&acl[*at].id));
        *cost += acl.iter().map(encoded_len).sum::<usize>() * search_steps(&positions);
        AclGrantIndex { acl: Arc::clone(acl), needed, positions, by_address: BTreeMap::new() }
    }

    /// Returns the result of [`permits`] for a client with `ids`, and adds the bytes compared to `cost`.
    pub(super) fn permits(&mut self, config: &AuthConfig, ids: &[Id], cost: &mut usize) -> bool {
        *cost += ids.iter().map(|id| id.scheme.len() + id.id.len()).sum::<usize>() * search_steps(&self.positions);
        let wildcards = [("world", "anyone")].into_iter().chain(config.any_sasl_user.as_deref().map(|id| ("sasl", id)));
        // The first entry is always a candidate, because the superuser and `skipACL` need no matching entry.
        let found = ids.iter().map(sort_key).chain(wildcards).filter_map(|key| self.find(key));
        let is_granted = self
            .acl
            .first()
            .into_iter()
            .chain(found)
            .any(|entry| permits(config, slice::from_ref(entry), ids, self.needed));
        is_granted || ids.iter().filter(|id| id.scheme == "ip").any(|id| self.permits_address(config, id, cost))
    }

    /// Discards the cached verdicts for IP addresses.
    pub(super) fn forget_addresses(&mut self) {
        self.by_address.clear();
    }

    fn find(&self, key: (&str, &str)) -> Option<&Acl> {
        let found = self.positions.binary_search_by_key(&key, |at| sort_key(&self.acl[*at].id));
        Some(&self.acl[self.positions[found.ok()?]])
    }

    fn permits_address(&mut self, config: &AuthConfig, address: &Id, cost: &mut usize) -> bool {
        let start = self.positions.partition_point(|at| self.acl[*at].id.scheme.as_str() < "ip");
        let entries = self.positions[start..].iter().map(|at| &self.acl[*at]);
        *self.by_address.entry(address.id.clone()).or_insert_with(|| {
            entries.take_while(|entry| entry.id.scheme == "ip").any(|entry| {
                *cost += encoded_len(entry);
                config.matches(&entry.id, &address.id)
            })
        })
    }
}

fn sort_key(id: &Id) -> (&str, &str) {
    (&id.scheme, &id.id)
}

/// Returns the number of comparisons of a binary search in `positions`.
fn search_steps(positions: &[usize]) -> usize {
    positions.len().max(1).ilog2() as usize + 1
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn ids(pairs: &[(&str, &str)]) -> Vec<Id> {
        let named = ["digest", "sasl", "x509"].into_iter().flat_map(|scheme| ["a", "b"].map(|name| (scheme, name)));
        named.chain(pairs.iter().copied()).map(|(scheme, id)| Id::new(scheme, id)).collect()
    }

    fn entry() -> impl Strategy<Value = Acl> {
        let ids = ids(&[("world", "anyone"), ("sasl", "any"), ("ip", "10.0.0.0/24"), ("ip", "10.0.1.1")]);
        (select(ids), 0..4).prop_map(|(id, bits)| Acl { perms: Perms(bits), id })
    }

    fn client() -> impl Strategy<Value = Vec<Id>> {
        let ids = ids(&[("super", ""), ("ip", "10.0.0.1"), ("ip", "10.0.1.1"), ("ip", "10.0.2.1")]);
        prop::collection::vec(select(ids), 0..3)
    }

    proptest! {
        #[test]
        fn index_agrees_with_a_scan(
            acl in prop::collection::vec(entry(), 1..8),
            clients in prop::collection::vec(client(), 8),
            [sasl, x509, has_wildcard] in any::<[bool; 3]>(),
        ) {
            let any_sasl_user = has_wildcard.then(|| "any".to_owned());
            let config = AuthConfig { sasl, any_sasl_user, x509, ..AuthConfig::default() };
            let mut index = AclGrantIndex::new(&acl.clone().into(), Perms::READ, &mut 0);
            for ids in &clients {
                prop_assert_eq!(index.permits(&config, ids, &mut 0), permits(&config, &acl, ids, Perms::READ));
            }
        }
    }
}
