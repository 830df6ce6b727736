//! Checks a member's data: whether it can be recovered, and which authentication schemes and settings it needs.
//!
//! An authentication provider can be enabled by JVM flags, so `zoo.cfg` alone does not reveal it, but the ACLs in the
//! tree do. This check only reads the local data files, which may be in use.

use std::collections::{BTreeMap, BTreeSet};

use menagerie_core::server::ServerConfig;
use menagerie_core::state::tree::DataTree;
use menagerie_core::storage::RecoveredData;
use menagerie_core::wire::path;

use super::finding::MigrationFinding;
use super::server_info::ServerImplementation;
use super::survey::EnsembleSurvey;
use super::{data_settings, files};
use crate::text::count;

/// The znodes whose ACLs use a particular scheme.
struct AclSchemeUsage {
    count: usize,
    /// The path of one such znode, as an example.
    path: String,
}

/// Returns a blocker for each ACL scheme that is in use but would be unavailable and for lost transactions, and
/// warnings for missing ACLs and for settings that the data needs.
///
/// All members have the same tree, so only the first readable one is checked. Each member's log is checked, and
/// each member whose files cannot be recovered gets a blocker, because it could not restart.
pub(super) fn find(survey: &EnsembleSurvey) -> Vec<MigrationFinding> {
    let (mut findings, mut is_tree_checked) = (Vec::new(), false);
    for (id, local) in &survey.local {
        match files::recover(&local.config) {
            Ok((recovered, loss)) => {
                findings.extend(loss.map(|reason| unrecoverable_finding(*id, &reason)));
                findings.extend(missing_acls_finding(*id, recovered.report.missing_acls));
                if !std::mem::replace(&mut is_tree_checked, true) {
                    findings.extend(schemes(&local.config, &recovered.tree));
                    findings.extend(data_settings::find(*id, &local.config, &recovered.tree));
                }
            }
            Err(reason) => findings.push(unrecoverable_finding(*id, &reason)),
        }
    }
    findings
}

/// Checks the files of a member that is about to be stopped. Returns a blocker if it could not restart or would lose
/// transactions. Otherwise, when migrating to Menagerie, checks the ACL schemes and the settings that the data
/// needs, as [`find`] does. For a rollback, checks for data that ZooKeeper would treat differently.
pub(super) fn find_in_files(id: i64, config: &ServerConfig, goal: ServerImplementation) -> Vec<MigrationFinding> {
    match files::check(config) {
        Ok(RecoveredData { tree, report, .. }) if goal == ServerImplementation::Menagerie => {
            let missing_acls = Vec::from_iter(missing_acls_finding(id, report.missing_acls));
            [missing_acls, schemes(config, &tree), data_settings::find(id, config, &tree)].concat()
        }
        Ok(recovered) => {
            let unreadable = files::check_logs_for_zookeeper(config, &recovered).err();
            let blocker = unreadable.map(|reason| unrecoverable_finding(id, &reason));
            blocker.into_iter().chain(data_settings::find_for_rollback(id, config, &recovered)).collect()
        }
        Err(reason) => vec![unrecoverable_finding(id, &reason)],
    }
}

fn schemes(config: &ServerConfig, tree: &DataTree) -> Vec<MigrationFinding> {
    // With `skipACL`, ACLs are not enforced, so no client can lose access.
    if config.auth.skip_acl {
        return Vec::new();
    }
    unsupported_schemes(tree, config).into_iter().map(|(scheme, usage)| scheme_finding(&scheme, &usage)).collect()
}

fn missing_acls_finding(id: i64, znodes: usize) -> Option<MigrationFinding> {
    let affected = count(znodes as u64, "znode");
    let description = format!("this member's files lack the ACLs of {affected}, which would deny all access");
    let remedy = "find them with `menagerie snapshot to-json`, and set their ACLs as the super user";
    (znodes > 0).then(|| MigrationFinding::warning(Some(id), description, remedy))
}

pub(super) fn unrecoverable_finding(id: i64, reason: &str) -> MigrationFinding {
    let description = format!("this member's data files are not ready for migration: {reason}");
    MigrationFinding::blocker(Some(id), description, "fix this before stopping the member, then run the check again")
}

/// The reason and the remedy to report for an ACL scheme that Menagerie does not implement.
const UNKNOWN_SCHEME: (&str, &str) =
    ("Menagerie does not support", "change these ACLs to digest or ip, and give the clients matching credentials");
const SASL_DISABLED: (&str, &str) = (
    "this zoo.cfg does not enable",
    "the scheme is enabled by JVM flags: copy \
     authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider and \
     java.security.auth.login.config=… from the flags into zoo.cfg",
);
const TLS_DISABLED: (&str, &str) = (
    "this zoo.cfg does not enable",
    "the scheme is enabled by JVM flags: copy the client TLS settings (secureClientPort, ssl.*) from the flags into \
     zoo.cfg",
);

fn unsupported_schemes(tree: &DataTree, config: &ServerConfig) -> BTreeMap<String, AclSchemeUsage> {
    let mut found = BTreeMap::new();
    let mut paths = vec!["/".to_owned()];
    while let Some(path) = paths.pop() {
        let Some(node) = tree.node(&path) else { continue };
        let schemes: BTreeSet<&str> = node.acl().iter().map(|entry| entry.id.scheme.as_str()).collect();
        for scheme in schemes.into_iter().filter(|scheme| !is_usable(scheme, config)) {
            let first = || AclSchemeUsage { count: 0, path: path.clone() };
            found.entry(scheme.to_owned()).or_insert_with(first).count += 1;
        }
        paths.extend(node.children().map(|name| path::join(&path, name)));
    }
    found
}

/// Returns whether clients can obtain an identity of `scheme`.
fn is_usable(scheme: &str, config: &ServerConfig) -> bool {
    match scheme {
        "world" => true,
        // The provider only allows the scheme in ACLs. A login also needs the JAAS file.
        "sasl" => config.auth.sasl && config.sasl.is_some(),
        // Likewise, a client can present a certificate only over TLS.
        "x509" => config.tls.client_address.is_some() || config.tls.client_port_unification,
        _ => config.auth.has_scheme(scheme),
    }
}

fn scheme_finding(scheme: &str, usage: &AclSchemeUsage) -> MigrationFinding {
    let znodes = if usage.count == 1 { "1 znode is".to_owned() } else { format!("{} znodes are", usage.count) };
    let (reason, remedy) = match scheme {
        "sasl" => SASL_DISABLED,
        "x509" => TLS_DISABLED,
        _ => UNKNOWN_SCHEME,
    };
    let description = format!(
        "{znodes} protected by the ACL scheme `{scheme}`, which {reason}: clients would lose access to {}",
        usage.path
    );
    MigrationFinding::blocker(None, description, remedy)
}
