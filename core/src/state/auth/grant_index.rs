//! An index of a long ACL, for checking one permission for many clients without scanning the ACL for each.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::slice;
use std::sync::Arc;

use super::{AuthConfig, encoded_len, ip, permits};
use crate::wire::{Acl, Id, Perms};

/// The entries of one ACL that grant a permission, sorted by id for binary search.
#[derive(Debug)]
pub(super) struct AclGrantIndex {
    acl: Arc<[Acl]>,
    needed: Perms,
    /// The positions in `acl` of the entries that grant `needed`, sorted by scheme and id.
    positions: Vec<usize>,
    /// The networks of the `ip` entries that grant `needed`, in ascending order and without overlaps.
    networks: Vec<RangeInclusive<IpAddr>>,
}

impl AclGrantIndex {
    /// Indexes `acl`, which must not be empty, and adds the bytes compared to `cost`.
    pub(super) fn new(acl: &Arc<[Acl]>, needed: Perms, cost: &mut usize) -> Self {
        let mut positions: Vec<usize> = (0..acl.len()).filter(|at| acl[*at].perms.intersects(needed)).collect();
        positions.sort_unstable_by_key(|at| sort_key(&acl[*at].id));
        *cost += acl.iter().map(encoded_len).sum::<usize>() * search_steps(&positions);
        let ip_ids = positions.iter().map(|at| &acl[*at].id).filter(|id| id.scheme == "ip");
        let mut networks: Vec<_> = ip_ids.filter_map(|id| ip::addresses(&id.id)).collect();
        // Two networks overlap only if one contains the other, so keep the outer one.
        networks.sort_unstable_by_key(|network| (*network.start(), Reverse(*network.end())));
        networks.dedup_by(|next, kept| kept.contains(next.start()));
        AclGrantIndex { acl: Arc::clone(acl), needed, positions, networks }
    }

    /// Returns the result of [`permits`] for a client with `ids`, and adds the bytes compared to `cost`.
    pub(super) fn permits(&self, config: &AuthConfig, ids: &[Id], cost: &mut usize) -> bool {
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
        is_granted || ids.iter().filter(|id| id.scheme == "ip").any(|id| self.permits_address(&id.id))
    }

    fn find(&self, key: (&str, &str)) -> Option<&Acl> {
        let found = self.positions.binary_search_by_key(&key, |at| sort_key(&self.acl[*at].id));
        Some(&self.acl[self.positions[found.ok()?]])
    }

    fn permits_address(&self, address: &str) -> bool {
        let Ok(address) = address.parse::<IpAddr>() else { return false };
        let at = self.networks.partition_point(|network| *network.end() < address);
        self.networks.get(at).is_some_and(|network| network.contains(&address))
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
        let networks = ["10.0.0.0/23", "10.0.0.0/24", "10.0.0.0", "10.0.1.1", "10.0.2.9/24", "0.0.0.0/0", "::/1"];
        let ids = ids(&[&[("world", "anyone"), ("sasl", "any")], &networks.map(|id| ("ip", id))[..]].concat());
        (select(ids), 0..4).prop_map(|(id, bits)| Acl { perms: Perms(bits), id })
    }

    fn client() -> impl Strategy<Value = Vec<Id>> {
        let ids = ids(&[("super", ""), ("ip", "10.0.0.1"), ("ip", "10.0.1.1"), ("ip", "10.0.2.1"), ("ip", "::1")]);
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
            let index = AclGrantIndex::new(&acl.clone().into(), Perms::READ, &mut 0);
            for ids in &clients {
                prop_assert_eq!(index.permits(&config, ids, &mut 0), permits(&config, &acl, ids, Perms::READ));
            }
        }
    }
}
