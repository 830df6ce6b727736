//! The metrics by namespace (a child of the root with its subtree), and the rule for which namespaces they may name.

use std::collections::BTreeMap;

use crate::server::ServerContext;
use crate::server::config::exposure;
use crate::server::telemetry::metrics::{
    MAX_NAMESPACES, OTHER_NAMESPACES, SampledRequestOrWatchEvent, is_plain_namespace, namespace_of,
};
use crate::state::auth::{self, AclVerdictCache};
use crate::state::tree::DataTree;
use crate::wire::Perms;
use crate::wire::quota::{Quota, QuotaNodeKind};

/// The names of the quota gauges, in the order of the values of [`quotas`].
pub(crate) const QUOTA_GAUGES: [&str; 4] = [
    "quota_count_limit_per_namespace",
    "quota_bytes_limit_per_namespace",
    "quota_count_usage_per_namespace",
    "quota_bytes_usage_per_namespace",
];
/// Limit on the quotas that one scrape reads, because it holds the tree lock.
const MAX_QUOTAS: usize = 1_000;
/// The most bytes that one scrape or member report compares in checks of long ACLs. It omits the paths that need more.
pub(super) const MAX_ACL_CHECK_COST: usize = 64 << 20;

/// Adds one second's samples to the namespace metrics.
pub(super) fn record(context: &ServerContext, samples: &[SampledRequestOrWatchEvent], now_ms: u64) {
    let table = &context.metrics.activity.namespaces;
    // The tree is locked for each lookup, so that a write waits for one lookup at most.
    let are_public = are_names_public(context, &context.shared.tree());
    let may_name = |name: &str| {
        are_public && is_plain_namespace(name) && context.shared.tree().node(&format!("/{name}")).is_some()
    };
    table.expire(now_ms, may_name);
    for sample in samples {
        let name = sample.path.as_ref().and_then(|tracked| namespace_of(&tracked.path));
        if let Some((name, class)) = name.zip(sample.op.class()) {
            table.record(name, (class, sample.bytes, sample.weight), now_ms, may_name);
        }
    }
}

/// Returns each namespace's total quota limits and usage, in the order of `QUOTA_GAUGES`. As in ZooKeeper, a hard limit
/// replaces a soft one. Unlike in ZooKeeper, a total is -1 if any quota leaves that value unset. Unless
/// `tracking.nameAllNamespaces` is on, quotas that a client without a login cannot read are left out.
pub(crate) fn quotas(context: &ServerContext) -> BTreeMap<String, [i64; 4]> {
    let (tree, mut sums) = (context.shared.tree(), BTreeMap::<String, [i64; 4]>::new());
    if !are_names_public(context, &tree) {
        return sums;
    }
    let mut verdicts = AclVerdictCache::default();
    for path in tree.quota_paths().take(MAX_QUOTAS) {
        let (Some(name), Ok(Some(quota))) = (namespace_of(path), tree.quota(path)) else { continue };
        let mut is_readable = |kind: QuotaNodeKind| {
            tree.node(&kind.path(path)).is_some_and(|node| {
                verdicts.permits_within(MAX_ACL_CHECK_COST, &context.auth, node.acl(), &[], Perms::READ)
            })
        };
        if !(context.config.tracking.name_all_namespaces
            || (is_readable(QuotaNodeKind::Limits) && is_readable(QuotaNodeKind::Stats)))
        {
            continue;
        }
        let limit = |hard: i64, soft: i64| if hard > -1 { hard } else { soft };
        let values = [
            limit(quota.limits.count_hard_limit(), quota.limits.count()),
            limit(quota.limits.bytes_hard_limit(), quota.limits.bytes()),
            quota.used.as_ref().map_or(0, Quota::count),
            quota.used.as_ref().map_or(0, Quota::bytes),
        ];
        let has_entry = sums.contains_key(name) || (sums.len() < MAX_NAMESPACES && is_plain_namespace(name));
        let sum = sums.entry(if has_entry { name } else { OTHER_NAMESPACES }.to_owned()).or_default();
        for (sum, value) in sum.iter_mut().zip(values) {
            *sum = if *sum < 0 || value < 0 { -1 } else { sum.saturating_add(value) };
        }
    }
    sums
}

/// Returns whether the metrics, which need no login, may name the children of the root. By default they may only if a
/// client without a login could list them.
fn are_names_public(context: &ServerContext, tree: &DataTree) -> bool {
    let plain = context.address.as_ref().map(|address| *address.borrow());
    context.config.tracking.name_all_namespaces
        || (exposure::admits_anonymous_clients(&context.config, plain)
            && tree.node("/").is_some_and(|root| auth::permits(&context.auth, root.acl(), &[], Perms::READ)))
}
