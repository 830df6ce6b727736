//! Checks an [`EnsembleSurvey`] for problems that affect a rolling migration, and suggests a remedy for each. Performs
//! no I/O.

use std::path::PathBuf;

use menagerie_core::security::sasl::JaasConfig;
use menagerie_core::wire::HostPort;
use menagerie_core::wire::ensemble::EnsembleConfig;
use menagerie_core::zab::QuorumVerifier;

use super::finding::{MigrationFinding, MigrationFindingSeverity};
use super::server_info::{ParsedFourLetterResponses, ServerImplementation, SurveyedServerState};
use super::survey::{EnsembleSurvey, MigrationLocalConfigAndDisk, MigrationMemberStatus, is_wildcard_for};
use super::{digests, features, rollback_settings};
use crate::text::count;

/// Number of outstanding requests on a member above which the operator is advised to wait for lower load.
const MAX_OUTSTANDING: u64 = 100;

/// Number of transactions by which a member may lag behind the leader before that blocks the migration. Some lag is
/// expected, because the two are queried at different times.
const MAX_LAG: i64 = 10_000;

/// Disk space for two log files of the default `preAllocSize`, in bytes.
const LOG_SPACE_BYTES: u64 = 2 * (64 << 20);

/// The description of the blocker for a standalone server.
const STANDALONE_PROBLEM: &str = "a single server, not an ensemble: the service is down while it is replaced";
const STANDALONE_REMEDY: &str = "stop it, then start the other implementation with the same zoo.cfg; both read the same data files. To keep \
    sessions when going back, first run Menagerie with session.zookeeperPasswords=true until all clients have \
    reconnected";

/// The endings of the `zoo.cfg` keys that name a file or directory that a server reads at startup.
const PATH_KEY_ENDINGS: [&str; 9] = [
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    JAAS_FILE_KEY,
    "java.security.krb5.conf",
    "Store.location",
    "Store.keyLocation",
    "Store.passwordPath",
    ".crlFile",
];

/// The key of the JAAS file, whose value can also be a URL.
const JAAS_FILE_KEY: &str = "java.security.auth.login.config";

const WHITELIST_SETTING: &str = "4lw.commands.whitelist=srvr,mntr,conf,hash";

/// The remedy for trees that differ. The conditions in the text matter: an empty member that votes, or that is needed
/// for a quorum, could elect a leader that lacks acknowledged writes.
const RESYNC_REMEDY: &str = "compare `hash` on all members to find the one that diverged, which may be the leader. \
    Then make sure the others form a quorum without it, stop it, move version-2 aside in both its dataDir and its \
    dataLogDir, and start it with db.autocreate=false; it then syncs from the others";

/// Returns all findings for migrating the ensemble to `goal`, most severe first.
pub(super) fn find(survey: &EnsembleSurvey, goal: ServerImplementation) -> Vec<MigrationFinding> {
    let mut list = MigrationFindingCollector(Vec::new());
    list.check_inputs(survey);
    list.check_membership(survey);
    if survey.members.len() > 1 {
        list.check_members(survey, goal);
        list.check_reconfig_enabled(survey, goal);
        list.check_fault_tolerance(survey, goal);
        list.check_leader(survey);
        list.check_leader_serves(survey, goal);
        list.check_digests(survey);
    }
    for (id, local) in &survey.local {
        list.check_relative_paths(survey, *id, local, goal);
        list.check_identifiable_after_step(survey, *id, local, goal);
        list.check_local_member(*id, local, goal);
    }
    if goal == ServerImplementation::Menagerie && survey.members.len() > 1 {
        list.note_unchecked(survey);
    }
    let runs_menagerie =
        |member: &MigrationMemberStatus| member.implementation() == Some(ServerImplementation::Menagerie);
    if goal == ServerImplementation::Apache && survey.members.len() > 1 && survey.members.values().all(runs_menagerie) {
        let description = "the first Apache member joins only after all clients have reconnected and received \
            ZooKeeper's session passwords, which can be computed from session ids";
        list.add(MigrationFindingSeverity::Note, None, description, "keep --timeout above maxSessionTimeout");
    }
    list.0.sort_by_key(|finding| (finding.severity, finding.member));
    list.0
}

/// Returns whether any finding is a blocker.
pub(super) fn has_blocker(findings: &[MigrationFinding]) -> bool {
    findings.iter().any(|finding| finding.severity == MigrationFindingSeverity::Blocker)
}

/// Returns a blocker for each serving member whose tree digest would be unavailable for the comparison after a step.
///
/// That is the case if the member does not answer `hash` now, or if its `zoo.cfg` does not allow `hash`: a whitelist
/// set by JVM flags may be lost when the member is replaced. It is also the case if the member computes no digests.
pub(super) fn find_digest_blockers(survey: &EnsembleSurvey) -> Vec<MigrationFinding> {
    let mut list = MigrationFindingCollector(Vec::new());
    for (id, member) in &survey.members {
        let Some(info) = member.info() else { continue };
        let config = survey.local.get(id).map(|local| &local.config);
        if info.has_digests_disabled() || config.is_some_and(|config| !config.digest_enabled) {
            let remedy = "remove digest.enabled=false from its zoo.cfg and JVM flags and restart it, or pass \
                          --without-digests";
            list.add_blocker(
                Some(*id),
                "its configuration disables tree digests, which are needed to compare trees",
                remedy,
            );
        }
        let allowed = config.is_none_or(|config| config.four_letter_words.allows("hash"));
        let description = match (&info.digests, allowed) {
            (None, _) => "does not answer `hash`, which is needed to compare trees",
            (_, false) => "its zoo.cfg does not allow `hash`, which is needed to compare its tree after the step",
            (Some(_), true) => continue,
        };
        let remedy = format!("add {WHITELIST_SETTING} to its zoo.cfg and restart it, or pass --without-digests");
        list.add_blocker(Some(*id), description, remedy);
    }
    list.0
}

/// Returns whether the server reports standalone mode.
fn is_standalone(state: &SurveyedServerState) -> bool {
    matches!(state, SurveyedServerState::Serving(info) if info.mode == "standalone")
}

/// Returns whether Menagerie member `id`, with the list `own` and without `reconfigEnabled`, refuses a leader that has
/// the list `running`. This must match `check_ignored_members` in the core's `zab` module.
fn would_refuse_leader(id: i64, own: &EnsembleConfig, running: &EnsembleConfig) -> bool {
    let is_newer_reconfig = EnsembleConfig::is_reconfig_version(running.version) && running.version > own.version;
    let (old, new) = (QuorumVerifier::of(own), QuorumVerifier::of(running));
    is_newer_reconfig && old != new && (old.voters().contains(&id) || new.voters().contains(&id))
}

/// Returns the description and the remedy for a queried address that matches no member.
fn describe_unidentified(survey: &EnsembleSurvey, address: &HostPort, state: &SurveyedServerState) -> (String, String) {
    let info = match state {
        _ if is_standalone(state) => {
            return (format!("{address} is {STANDALONE_PROBLEM}"), STANDALONE_REMEDY.to_owned());
        }
        SurveyedServerState::Serving(info) => info,
        SurveyedServerState::NotServing(response) => {
            return (format!("{address} is not serving requests: {response}"), "see its log".to_owned());
        }
        SurveyedServerState::Unreachable(reason) => {
            return (format!("{address} is unreachable: {reason}"), "start it, or correct the address".to_owned());
        }
    };
    let Some(id) = info.conf.as_ref().map(|conf| conf.id) else {
        return (
            format!("cannot identify the member at {address}: it does not answer `conf`"),
            format!("add {WHITELIST_SETTING} to its zoo.cfg and restart it, or run this on its host with its zoo.cfg"),
        );
    };
    match survey.members.get(&id).and_then(|member| member.address.as_ref()) {
        Some(first) => (
            format!("{first} and {address} both identify as server.{id}"),
            "pass one address per member with --connect; if these are two servers, check their myid".to_owned(),
        ),
        None => (
            format!("{address} identifies as server.{id}, which is not in the ensemble's member list"),
            "specify only members of the same ensemble".to_owned(),
        ),
    }
}

struct MigrationFindingCollector(Vec<MigrationFinding>);

impl MigrationFindingCollector {
    fn add(
        &mut self,
        severity: MigrationFindingSeverity,
        member: Option<i64>,
        description: impl Into<String>,
        remedy: &str,
    ) {
        self.0.push(MigrationFinding { severity, member, description: description.into(), remedy: remedy.to_owned() });
    }

    fn add_blocker(&mut self, member: Option<i64>, description: impl Into<String>, remedy: impl Into<String>) {
        self.0.push(MigrationFinding::blocker(member, description, remedy));
    }

    fn add_warning(&mut self, member: Option<i64>, description: impl Into<String>, remedy: impl Into<String>) {
        self.0.push(MigrationFinding::warning(member, description, remedy));
    }

    /// Warns about each member that cannot be replaced or restarted without an outage, even if all others are healthy.
    fn check_fault_tolerance(&mut self, survey: &EnsembleSurvey, goal: ServerImplementation) {
        let quorums = QuorumVerifier::of(&survey.ensemble);
        let voters = quorums.voters();
        let is_needed = |id: &i64| voters.contains(id) && !survey.is_quorum(|other| other != *id);
        for (id, member) in survey.members.iter().filter(|(id, _)| is_needed(id)) {
            if member.implementation() != Some(goal) {
                let remedy = "add voters or change the weights, or run its step by hand during a planned outage";
                self.add_warning(Some(*id), "every quorum needs this member, so --apply will not replace it", remedy);
            } else if goal == ServerImplementation::Menagerie {
                let description = "every quorum needs this member, so the ensemble is unavailable while it restarts";
                self.add_warning(Some(*id), description, "add voters or change the weights");
            }
        }
    }

    fn check_inputs(&mut self, survey: &EnsembleSurvey) {
        for problem in &survey.invalid_files {
            self.add_blocker(None, problem, "fix the reported problem in the file; this check does not read JVMFLAGS");
        }
        for (address, state) in &survey.unidentified {
            let (description, remedy) = describe_unidentified(survey, address, state);
            self.add_blocker(None, description, remedy);
        }
    }

    fn check_membership(&mut self, survey: &EnsembleSurvey) {
        if survey.members.is_empty() && !survey.unidentified.iter().any(|(_, state)| is_standalone(state)) {
            let remedy = "run this on a member's host with its zoo.cfg, or pass the client addresses of all members \
                          with --connect (they must answer `conf`)";
            self.add_blocker(None, "no ensemble member was found", remedy);
        } else if survey.members.len() == 1 {
            self.add_blocker(None, format!("this is {STANDALONE_PROBLEM}"), STANDALONE_REMEDY);
        }
        for (id, member) in &survey.members {
            let list = member.info().and_then(|info| info.conf.as_ref()?.ensemble.as_ref());
            if list.is_some_and(|list| !survey.has_same_members(*id, list)) {
                let description = "its member list differs from the newest one";
                let remedy = "make the lists identical, including groups and weights, with `reconfig` or in each \
                              zoo.cfg, and wait until `conf` shows the change";
                self.add_blocker(Some(*id), description, remedy);
            }
        }
        for (id, local) in &survey.local {
            let Some(list) = &local.config.ensemble else { continue };
            let entries = list.members.get(id).zip(survey.ensemble.members.get(id));
            if !survey.has_same_members(*id, list) {
                let description =
                    format!("the member list in {} differs from the running ensemble's", local.file.display());
                let remedy = "make its server.N, group.N and weight.N lines match the running ensemble";
                self.add_blocker(Some(*id), description, remedy);
            } else if local.config.reconfig_enabled && entries.is_some_and(|(own, named)| is_wildcard_for(own, named)) {
                let description = "lists its own host as a wildcard address, but with reconfigEnabled=true the other \
                                   members can adopt its list";
                let remedy = "write the host that the other members use in its server.N line, set \
                              quorumListenOnAllIPs=true, and restart it";
                self.add_blocker(Some(*id), description, remedy);
            }
        }
    }

    fn check_members(&mut self, survey: &EnsembleSurvey, goal: ServerImplementation) {
        // A server that does not serve cannot report its id, so it may be any of the members without an address.
        let not_serving = survey.unidentified.iter().filter(|(_, state)| state.info().is_none());
        let candidates: Vec<_> = not_serving.map(|(address, _)| address.to_string()).collect();
        for (id, member) in &survey.members {
            let id = Some(*id);
            match (&member.state, &member.address) {
                (SurveyedServerState::Serving(info), _) => self.check_server(id, info, goal),
                (SurveyedServerState::NotServing(response), _) => {
                    let remedy = "check its log and wait until it serves";
                    self.add_blocker(id, format!("not serving requests: {response}"), remedy);
                }
                (SurveyedServerState::Unreachable(reason), Some(address)) => {
                    let description = format!("unreachable at {address}: {reason}");
                    let remedy =
                        "start it, or remove it from the member list; no other member may be stopped while it is down";
                    self.add_blocker(id, description, remedy);
                }
                (SurveyedServerState::Unreachable(_), None) if !candidates.is_empty() => {
                    let description = format!("not identified; it may be at {}", candidates.join(" or "));
                    let remedy = "start it and wait until it serves, or pass its client address with --connect";
                    self.add_blocker(id, description, remedy);
                }
                (SurveyedServerState::Unreachable(_), None) => {
                    let remedy = "pass the client addresses of all members with --connect";
                    self.add_blocker(id, "its client port is unknown", remedy);
                }
            }
        }
    }

    fn check_server(&mut self, id: Option<i64>, info: &ParsedFourLetterResponses, goal: ServerImplementation) {
        if !info.is_in_ensemble() {
            let description = format!("its mode is {}, so it is not part of the ensemble", info.mode);
            self.add_blocker(id, description, "check its log and wait until it has joined the ensemble");
        }
        if info.outstanding > MAX_OUTSTANDING {
            let description = format!("{} outstanding requests", info.outstanding);
            self.add_warning(id, description, "migrate at a time with less load");
        }
        let words = [("mntr", info.mntr.is_none()), ("conf", info.conf.is_none()), ("hash", info.digests.is_none())];
        let missing: Vec<_> =
            words.iter().filter(|(_, missing)| *missing).map(|(word, _)| format!("`{word}`")).collect();
        if !missing.is_empty() {
            let description = format!("does not answer {}, so some checks are skipped", missing.join(", "));
            let remedy = format!("add {WHITELIST_SETTING} to its zoo.cfg; this takes effect at its next start");
            self.add_warning(id, description, remedy);
        }
        if let Some(mismatches) = info.digest_mismatches().filter(|mismatches| *mismatches > 0) {
            let times = count(mismatches, "time");
            let description =
                format!("its tree digest differed from the leader's {times} (zk_digest_mismatches_count)");
            let remedy = "run the check again; a few mismatches are normal after a member syncs from a snapshot \
                          under load. If the count keeps rising";
            self.add_warning(id, description, format!("{remedy}, {RESYNC_REMEDY}"));
        }
        if info.implementation == ServerImplementation::Apache && goal == ServerImplementation::Menagerie {
            self.check_version(id, &info.version);
        }
    }

    fn check_version(&mut self, id: Option<i64>, version: &str) {
        let mut numbers = version.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
        match (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) {
            (3, 8) => {}
            (3, 9) if numbers.next() == Some(3) => {
                let description = "runs Apache 3.9.3, which can omit transactions when it syncs a restarted member \
                    (ZOOKEEPER-4925)";
                self.add_blocker(id, description, "upgrade the ensemble to 3.9.4 or later first");
            }
            (3, minor) if minor >= 5 => {
                let description = format!("runs Apache {version}; mixed ensembles are tested with 3.8.0");
                self.add_warning(id, description, "rehearse the migration on a copy of the ensemble first");
            }
            _ => self.add_blocker(id, format!("runs unsupported Apache {version}"), "move the ensemble to 3.8 first"),
        }
    }

    /// Reports members that lack `reconfigEnabled` while others have it. No four-letter word shows the setting, but
    /// only a member that has it adopts a newer version of the member list.
    fn check_reconfig_enabled(&mut self, survey: &EnsembleSurvey, goal: ServerImplementation) {
        let is_set_on_this_host = survey.local.values().any(|local| local.config.reconfig_enabled);
        let remedy = "set reconfigEnabled=true in its zoo.cfg, and restart it";
        for (id, member) in &survey.members {
            let local = survey.local.get(id);
            let (list, cause) = match local {
                Some(local) if local.config.reconfig_enabled => continue,
                Some(local) => (local.config.ensemble.as_ref(), "its zoo.cfg lacks reconfigEnabled=true"),
                None => (
                    member.info().and_then(|info| info.conf.as_ref()?.ensemble.as_ref()),
                    "its member list has an old version, so it probably lacks reconfigEnabled=true",
                ),
            };
            let Some(list) = list else { continue };
            if goal == ServerImplementation::Menagerie && would_refuse_leader(*id, list, &survey.ensemble) {
                let description = format!("{cause}; a reconfig has changed the quorums, so Menagerie would not serve");
                self.add_blocker(Some(*id), description, remedy);
            } else if list.version < survey.ensemble.version || (local.is_some() && is_set_on_this_host) {
                self.add_warning(Some(*id), format!("{cause}; other members appear to have it"), remedy);
            }
        }
    }

    fn check_leader(&mut self, survey: &EnsembleSurvey) {
        let leaders = survey.leaders();
        let Some((id, leader)) = survey.leader() else {
            let unseen = survey.members.iter().filter(|(_, member)| member.info().is_none());
            let unseen: Vec<_> = unseen.map(|(id, _)| format!("server.{id}")).collect();
            if leaders.is_empty() && survey.follower_count() > 0 && !unseen.is_empty() {
                let description = format!("the leader was not reached; it must be {}", unseen.join(" or "));
                let remedy = "pass the client addresses of all members with --connect, and start any that are down";
                self.add_blocker(None, description, remedy);
                return;
            }
            let description =
                if leaders.is_empty() { "no member is the leader" } else { "several members claim to be the leader" };
            self.add_blocker(None, description, "wait for the election to finish, then run the check again");
            return;
        };
        let followers = survey.follower_count() as u64;
        if let Some(synced) = leader.mntr.as_ref().and_then(|mntr| mntr.synced_followers)
            && synced < followers
        {
            let description = format!("only {synced} of {followers} followers are in sync");
            self.add_blocker(Some(id), description, "wait until they have caught up, then run the check again");
        }
        for (follower, member) in &survey.members {
            let Some(info) = member.info() else { continue };
            if info.zxid.epoch() == leader.zxid.epoch() && leader.zxid.0 - info.zxid.0 > MAX_LAG {
                let description = format!("at zxid {}, far behind the leader at {}", info.zxid, leader.zxid);
                self.add_blocker(Some(*follower), description, "wait until it has caught up, then run the check again");
            }
        }
    }

    /// Reports `leaderServes=no` if a ZooKeeper member may lead. Such a leader appears not to be serving.
    fn check_leader_serves(&mut self, survey: &EnsembleSurvey, goal: ServerImplementation) {
        let has_zookeeper = survey.members.values().any(|it| it.implementation() == Some(ServerImplementation::Apache));
        if goal == ServerImplementation::Apache || (has_zookeeper && survey.leader().is_none()) {
            let quorums = QuorumVerifier::of(&survey.ensemble);
            let voters = survey.local.iter().filter(|(id, _)| quorums.voters().contains(id));
            for (id, _) in voters.filter(|(_, local)| !local.config.quorum.leader_serves) {
                let description = "has leaderServes=no, with which a ZooKeeper leader does not report its state";
                let remedy = "remove the setting from every member and restart them one by one, the leader last";
                self.add_blocker(Some(*id), description, remedy);
            }
        }
    }

    fn check_digests(&mut self, survey: &EnsembleSurvey) {
        for (left, right, zxid) in digests::disagreements(survey) {
            let description = format!("server.{left} and server.{right} had different trees at 0x{zxid:x}");
            self.add_blocker(None, description, RESYNC_REMEDY);
        }
    }

    /// Reports relative paths. Each server resolves them in its own working directory, which this tool does not know.
    fn check_relative_paths(
        &mut self,
        survey: &EnsembleSurvey,
        id: i64,
        local: &MigrationLocalConfigAndDisk,
        goal: ServerImplementation,
    ) {
        let info = survey.members.get(&id).and_then(MigrationMemberStatus::info);
        let is_replaced = info.is_some_and(|info| info.implementation == goal);
        let severity = if is_replaced { MigrationFindingSeverity::Note } else { MigrationFindingSeverity::Blocker };
        for (key, path) in relative_paths(local) {
            let description = format!("{key}: {path} is relative, so it depends on the server's working directory");
            self.add(severity, Some(id), description, "write the absolute path in zoo.cfg; no restart is needed");
        }
    }

    /// Checks that a member that is identified by `conf` still answers it after its step. A whitelist set by JVM flags
    /// may be lost when the member is replaced.
    fn check_identifiable_after_step(
        &mut self,
        survey: &EnsembleSurvey,
        id: i64,
        local: &MigrationLocalConfigAndDisk,
        goal: ServerImplementation,
    ) {
        let running = survey.members.get(&id).and_then(MigrationMemberStatus::implementation);
        if running.is_some_and(|running| running != goal)
            && survey.identified_by_conf.contains(&id)
            && !local.config.four_letter_words.allows("conf")
        {
            let description = "its zoo.cfg does not allow `conf`, which is needed to identify it after the step";
            self.add_blocker(Some(id), description, format!("add {WHITELIST_SETTING} to its zoo.cfg"));
        }
    }

    fn check_local_member(&mut self, id: i64, local: &MigrationLocalConfigAndDisk, goal: ServerImplementation) {
        let disk = &local.disk;
        for (path, reason) in &disk.unreadable {
            let description = format!("{} cannot be read: {reason}", path.display());
            let remedy = "make it readable for the user that owns the data, and run this tool as that user or as root";
            self.add_blocker(Some(id), description, remedy);
        }
        for (path, reason) in &disk.unwritable {
            let description = format!("{} cannot be written: {reason}", path.display());
            self.add_blocker(Some(id), description, "make it writable for the user that owns the data");
        }
        let needed = disk.snapshot_bytes.saturating_mul(2).saturating_add(LOG_SPACE_BYTES);
        if let Some(free) = disk.free_bytes.filter(|free| *free < needed) {
            let mib = |bytes: u64| bytes >> 20;
            let description =
                format!("only {} MiB of disk space are free, but {} MiB may be needed", mib(free), mib(needed));
            let remedy = "free disk space, for example by purging old snapshots and logs (autopurge.purgeInterval)";
            self.add_blocker(Some(id), description, remedy);
        }
        if goal == ServerImplementation::Apache {
            self.0.extend(rollback_settings::find(id, local));
            return;
        }
        if let Some((path, reason)) = &disk.unwritable_config_dir
            && local.config.reconfig_enabled
            && local.config.is_distributed()
        {
            let description = format!(
                "{} cannot be written: {reason}. With reconfigEnabled=true, Menagerie stops if it cannot save the \
                 member list there",
                path.display()
            );
            self.add_blocker(Some(id), description, "make that directory writable for the user that owns the data");
        }
        // A store with a relative path was looked for in this tool's working directory, so its error means nothing.
        if let Some(error) = &local.tls_error
            && !relative_paths(local).any(|(key, _)| key.contains("ssl."))
        {
            let remedy = "correct the store, its permissions or its settings in zoo.cfg, and copy any \
                          -Dzookeeper.ssl.… settings of the JVM there; Menagerie reads PEM, PKCS#12 and JKS files";
            self.add_blocker(Some(id), format!("Menagerie would not start with these TLS settings: {error}"), remedy);
        }
        for (severity, key, description, remedy) in features::find_incompatible(&local.keys) {
            self.add(severity, Some(id), format!("{key}: {description}"), remedy);
        }
        for warning in local.config.warnings.iter().filter(|warning| !features::is_known(&warning.key)) {
            self.add(MigrationFindingSeverity::Note, Some(id), warning.to_string(), "none, if this is acceptable");
        }
    }

    fn note_unchecked(&mut self, survey: &EnsembleSurvey) {
        let elsewhere = survey.members.keys().filter(|id| !survey.local.contains_key(id));
        let elsewhere: Vec<_> = elsewhere.map(|id| format!("server.{id}")).collect();
        if !elsewhere.is_empty() {
            let description = format!("the files of {} were not checked from this host", elsewhere.join(", "));
            let remedy = "run this command on each host with its zoo.cfg before you begin";
            self.add(MigrationFindingSeverity::Note, None, description, remedy);
        }
        let description = "settings passed to Apache's JVM as -D flags (in zookeeper-env.sh, java.env or a \
            systemd unit) are not in zoo.cfg";
        let remedy =
            "copy the ones you need, such as jute.maxbuffer, into zoo.cfg without the prefix `-Dzookeeper.` or `-D`";
        self.add(MigrationFindingSeverity::Note, None, description, remedy);
    }
}

/// Returns the keys of a member's `zoo.cfg` whose value is a relative path, each with that path.
fn relative_paths(local: &MigrationLocalConfigAndDisk) -> impl Iterator<Item = (&str, &str)> {
    local.keys.iter().map(|(key, value)| (key.as_str(), value.trim())).filter(|(key, value)| {
        let path = if key.ends_with(JAAS_FILE_KEY) { JaasConfig::file_path(value) } else { PathBuf::from(*value) };
        PATH_KEY_ENDINGS.iter().any(|ending| key.ends_with(ending)) && !value.is_empty() && path.is_relative()
    })
}
