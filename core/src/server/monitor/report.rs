//! Builds the member report, and removes from it the paths and client details that a caller may not see.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::namespaces::MAX_ACL_CHECK_COST;
use crate::inspect::activity::{
    ActivityReportClientInfo, DiskStatus, LearnerLag, MemberClientAddresses, MemberReport, PathTrafficEntry,
    ReportRedactionPolicy, TrafficRankings, TrafficRates,
};
use crate::replica::TreeIntegrityStatus;
use crate::server::ServerContext;
use crate::server::telemetry::metrics::SampledClientIdentity;
use crate::state::auth::{self, AclVerdictCache};
use crate::state::session::password;
use crate::state::tree::{CONFIG_PATH, DataTree, NodeRef};
use crate::wire::{Id, Perms, path};

/// Returns this member's report for a caller with the identities `ids`.
///
/// The caller holds the read lock `context.shared.tree()`, and passes its guard as `tree`. The cost is bounded, and the
/// function waits for neither the event loop nor the disk.
pub(crate) fn build(context: &ServerContext, tree: &DataTree, ids: &[Id], with_history: bool) -> MemberReport {
    let now = context.clock.now();
    let id = context.config.server_id.filter(|_| context.config.is_distributed());
    let leader = context.leader();
    let (metrics, tracking, published) =
        (&context.metrics, &context.config.tracking, context.metrics.activity.published());
    let with_ack_latency = |(lag, _): (LearnerLag, _)| {
        let earlier = published.learners.iter().find(|earlier| earlier.id == lag.id);
        LearnerLag { ack_latency: earlier.map_or_default(|earlier| earlier.ack_latency), ..lag }
    };
    let watches = context.shared.watches().len() as u64;
    let mut report = MemberReport {
        id,
        instance: Some(context.instance),
        role: context.mode().unwrap_or("looking").to_owned(),
        leader,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        time_ms: now.wall_ms,
        uptime_ms: now.monotonic_ms,
        zxid: tree.last_zxid().0,
        members: member_addresses(context, tree, ids),
        sessions: (context.shared.session_count() + context.shared.local_session_count()) as u64,
        connections: context.registry.len() as u64,
        znodes: super::node_count(tree.len()) as u64,
        watches,
        outstanding_requests: context.outstanding.load(Ordering::Relaxed) as u64,
        is_tree_disputed: context.shared.tree_status() == TreeIntegrityStatus::Disputed,
        disk: DiskStatus {
            free_bytes: metrics.disk_space().map(|(free, _)| free),
            total_bytes: metrics.disk_space().map(|(_, total)| total),
            is_full: metrics.disk_is_full.load(Ordering::Relaxed),
            fsync_in_progress_ms: metrics.in_log_write.elapsed_ms(now.monotonic_ms),
        },
        learners: metrics.activity.timeline.learners(now.monotonic_ms).into_iter().map(with_ack_latency).collect(),
        load: published.load,
        is_tracking: tracking.enabled,
        short: published.short.clone(),
        long: published.long.clone(),
        slow_threshold_ms: if tracking.enabled { tracking.slow_request_ms.into() } else { 0 },
        slow_requests: published.slow_requests.clone(),
        locks: published.locks.clone(),
        history: if with_history { published.history.clone() } else { Vec::new() },
        visibility: ReportRedactionPolicy { addresses: true, sessions: true, identities: true },
    };
    restrict(&mut report, context, tree, ids);
    report
}

/// Removes from `report` everything that a caller with the identities `ids` may not see. The report may come from
/// another member.
pub(crate) fn restrict(report: &mut MemberReport, context: &ServerContext, tree: &DataTree, ids: &[Id]) {
    let viewer = DiagnosticsViewerPermissions::new(context, tree, ids);
    report.visibility.addresses &= viewer.visibility.addresses;
    report.visibility.sessions &= viewer.visibility.sessions;
    report.visibility.identities &= viewer.visibility.identities;
    viewer.restrict_heavy_hitters(&mut report.short);
    viewer.restrict_heavy_hitters(&mut report.long);
    report.locks.retain_mut(|lock| {
        viewer.restrict_client(&mut lock.holder);
        !viewer.fold(&mut lock.path)
    });
    for request in &mut report.slow_requests {
        viewer.restrict_client(&mut request.client);
        viewer.fold_optional(&mut request.path);
    }
}

/// Describes the clients of `sessions`. The address and the identity are known only for clients of this member.
pub(super) fn describe_clients(
    context: &ServerContext,
    sessions: impl Iterator<Item = i64>,
) -> BTreeMap<i64, ActivityReportClientInfo> {
    let mut clients: BTreeMap<_, _> = sessions.map(|session| (session, session_only(session))).collect();
    for handle in context.registry.all() {
        let session = handle.session.load(Ordering::Relaxed);
        if let Some(details) = clients.get_mut(&session) {
            *details = SampledClientIdentity { session, remote: handle.remote, ids: handle.ids() }.details();
        }
    }
    clients
}

/// Describes a client of which only the session id is known.
pub(super) fn session_only(session: i64) -> ActivityReportClientInfo {
    ActivityReportClientInfo { session: Some(format!("{session:#x}")), ..ActivityReportClientInfo::default() }
}

/// A caller's permissions on a report.
struct DiagnosticsViewerPermissions<'a> {
    context: &'a ServerContext,
    tree: &'a DataTree,
    ids: &'a [Id],
    is_super: bool,
    may_list_connections: bool,
    visibility: ReportRedactionPolicy,
    verdicts: RefCell<AclVerdictCache>,
}

impl<'a> DiagnosticsViewerPermissions<'a> {
    fn new(context: &'a ServerContext, tree: &'a DataTree, ids: &'a [Id]) -> Self {
        let config = &context.config;
        let is_super = ids.iter().any(|id| id.scheme == "super");
        let may_list_connections = is_super || config.four_letter_words.allows("cons");
        let is_root_admin =
            tree.node("/").is_some_and(|root| auth::permits(&context.auth, root.acl(), ids, Perms::ADMIN));
        let visibility = ReportRedactionPolicy {
            addresses: may_list_connections || is_root_admin,
            // With ZooKeeper's passwords, a session id is enough to resume the session.
            sessions: may_list_connections || (is_root_admin && tree.session_passwords().is_protecting()),
            identities: is_super || (is_root_admin && !context.has_super_user()),
        };
        DiagnosticsViewerPermissions {
            context,
            tree,
            ids,
            is_super,
            may_list_connections,
            visibility,
            verdicts: RefCell::default(),
        }
    }

    fn restrict_heavy_hitters(&self, hitters: &mut TrafficRankings) {
        for client in &mut hitters.clients {
            self.restrict_client(&mut client.client);
            self.fold_optional(&mut client.path);
        }
        for identity in &mut hitters.identities {
            identity.identity.take_if(|identity| !self.may_see_identity(identity));
            self.fold_optional(&mut identity.path);
        }
        // `fold` replaces a path that the caller may not see with its nearest visible ancestor. Merge the entries that
        // end up with the same path. They are sorted by load, so the merged entry keeps the operation of the heaviest.
        let mut paths: Vec<PathTrafficEntry> = Vec::new();
        for mut entry in std::mem::take(&mut hitters.paths) {
            if self.fold(&mut entry.path) {
                (entry.is_subtree, entry.own_rates) = (true, TrafficRates::default());
            }
            if let Some(writer) = &mut entry.writer {
                self.restrict_client(writer);
            }
            if let Some(same) = paths.iter_mut().find(|same| same.path == entry.path) {
                same.rates += entry.rates;
                same.own_rates += entry.own_rates;
                same.is_subtree = true;
                same.writer = same.writer.take().or(entry.writer);
            } else {
                paths.push(entry);
            }
        }
        paths.sort_by(|a, b| b.rates.messages_per_s().total_cmp(&a.rates.messages_per_s()));
        hitters.paths = paths;
    }

    fn restrict_client(&self, client: &mut ActivityReportClientInfo) {
        client.session.take_if(|session| !self.may_see_session(session));
        client.address.take_if(|_| !self.visibility.addresses);
        client.identity.take_if(|identity| !self.may_see_identity(identity));
    }

    /// Returns whether the caller may see the id `session`. A session that still has ZooKeeper's password can be
    /// resumed with its id alone, so that id is shown only if the caller may list all connections anyway.
    fn may_see_session(&self, session: &str) -> bool {
        let shared = &self.context.shared;
        let is_guessable = |id| shared.has_session(id) && shared.password_to_issue(self.tree, id).0 == password(id);
        let id = u64::from_str_radix(session.trim_start_matches("0x"), 16).map(u64::cast_signed);
        self.may_list_connections || (self.visibility.sessions && !id.is_ok_and(is_guessable))
    }

    fn may_see_identity(&self, identity: &str) -> bool {
        match identity.split_once(':') {
            Some(("ip", _)) => self.visibility.addresses,
            // The `digest` scheme accepts any password, so a caller's own user name proves nothing.
            Some((scheme, name)) if scheme != "digest" && self.ids.contains(&Id::new(scheme, name)) => true,
            _ => self.visibility.identities,
        }
    }

    fn may_read(&self, node: &NodeRef<'_>) -> bool {
        let auth = &self.context.auth;
        self.verdicts.borrow_mut().permits_within(MAX_ACL_CHECK_COST, auth, node.acl(), self.ids, Perms::READ)
    }

    fn fold_optional(&self, path: &mut Option<String>) {
        if let Some(path) = path {
            self.fold(path);
        }
    }

    /// Shortens `path` to its nearest visible ancestor, and returns whether it changed.
    ///
    /// A path is visible if the caller may read it and all its ancestors. A missing znode is visible only directly
    /// below a visible znode, where a listing would have shown its name. Paths below it stay hidden, because it may
    /// have had a restrictive ACL before it was deleted.
    fn fold(&self, path: &mut String) -> bool {
        if path::validate(path).is_err() {
            "/".clone_into(path);
            return true;
        }
        if self.is_super {
            return false;
        }
        let mut visible = 1;
        let ancestors: Vec<&str> = path::ancestors(path).collect();
        for at in ancestors.into_iter().rev() {
            let node = self.tree.node(at);
            if node.as_ref().is_some_and(|node| !self.may_read(node)) {
                break;
            }
            visible = at.len();
            if node.is_none() {
                break;
            }
        }
        let is_folded = visible < path.len();
        path.truncate(visible);
        is_folded
    }
}

/// Returns the members' addresses. The list is empty on a standalone server, and if the ACL of `/zookeeper/config`
/// hides it from a caller with the identities `ids`.
fn member_addresses(context: &ServerContext, tree: &DataTree, ids: &[Id]) -> Vec<MemberClientAddresses> {
    let is_hidden =
        tree.node(CONFIG_PATH).is_some_and(|node| !auth::permits(&context.auth, node.acl(), ids, Perms::READ));
    if is_hidden || !context.config.is_distributed() {
        return Vec::new();
    }
    let ensemble = context.members_in(tree);
    let own_port = context.address.as_ref().map(|address| address.borrow().port());
    let own_secure_port = context.secure_address.map(|address| address.port());
    MemberClientAddresses::list(&ensemble, context.config.server_id, own_port, own_secure_port)
}
