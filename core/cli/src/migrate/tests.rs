//! Tests the migration checks and plans against synthetic surveys. The expected text output is kept in golden files.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use menagerie_core::server::ServerConfig;
use menagerie_core::server::config::FourLetterWhitelist;
use menagerie_core::wire::ensemble::{EnsembleConfig, MemberVotingRole};
use menagerie_core::wire::{HostPort, Zxid};

use super::checks;
use super::commands::MemberStartStopCommands;
use super::files::tests::member_with_files;
use super::finding::{MigrationFinding, MigrationFindingSeverity};
use super::server_info::ServerImplementation::{Apache, Menagerie};
use super::server_info::{
    ConfResponse, MntrResponse, ParsedFourLetterResponses, ServerImplementation, SurveyedServerState, digests,
};
use super::survey::{DataDirAccessAndSpace, EnsembleSurvey, MigrationLocalConfigAndDisk, MigrationMemberStatus};
use super::{json, plan, text};

const MEMBERS: &str = "server.1=zk1:2888:3888:participant;2181\nserver.2=zk2:2888:3888:participant;2181\n\
    server.3=zk3:2888:3888:participant;2181\nserver.4=zk4:2888:3888:observer;2181\nversion=0";

/// Returns the default commands, which use `systemctl`.
fn commands() -> MemberStartStopCommands {
    crate::text::parse_args(&[])
}

fn server_info(id: i64, version: &str, mode: &str, zxid: u64) -> ParsedFourLetterResponses {
    let srvr = format!(
        "Zookeeper version: {version}, built on x\nLatency min/avg/max: 0/0.0/0\nOutstanding: 0\nZxid: 0x{zxid:x}\n\
         Mode: {mode}\n"
    );
    let leader_metrics = if mode == "leader" { "zk_synced_followers\t2\n" } else { "" };
    let mut server_info = ParsedFourLetterResponses::parse_srvr(&srvr).unwrap();
    server_info.mntr =
        MntrResponse::parse_mntr(&format!("zk_version\t{version}\nzk_digest_mismatches_count\t0\n{leader_metrics}"));
    server_info.conf = ConfResponse::parse_conf(&format!("serverId={id}\nmembership: \n{MEMBERS}"));
    server_info.digests = digests("100000080: 17\n100000100: 18\n");
    server_info
}

/// Returns a healthy ZooKeeper ensemble with three participants and one observer. `server.2` is the leader, and
/// `server.1` is on this host.
fn healthy() -> EnsembleSurvey {
    let ensemble: EnsembleConfig = MEMBERS.parse().unwrap();
    let modes = BTreeMap::from([(1, "follower"), (2, "leader"), (3, "follower"), (4, "observer")]);
    let member = |(id, member): (&i64, &menagerie_core::wire::ensemble::ConfiguredMember)| {
        let address = HostPort { host: format!("zk{id}"), port: 2181 };
        let state = SurveyedServerState::Serving(Box::new(server_info(*id, "3.8.0-5a02a05", modes[id], 0x1_0000_0123)));
        (*id, MigrationMemberStatus { role: member.role, address: Some(address), state })
    };
    let members = ensemble.members.iter().map(member).collect();
    let config = ServerConfig {
        data_dir: PathBuf::from("/var/lib/zookeeper"),
        data_log_dir: PathBuf::from("/var/lib/zookeeper"),
        ensemble: Some(ensemble.clone()),
        ..ServerConfig::default()
    };
    let disk = DataDirAccessAndSpace { free_bytes: Some(1 << 40), ..DataDirAccessAndSpace::default() };
    let local =
        MigrationLocalConfigAndDisk { file: "/etc/zookeeper/zoo.cfg".into(), config, disk, ..Default::default() };
    EnsembleSurvey { ensemble, members, local: BTreeMap::from([(1, local)]), ..EnsembleSurvey::default() }
}

fn server_info_mut(survey: &mut EnsembleSurvey, id: i64) -> &mut ParsedFourLetterResponses {
    match &mut survey.members.get_mut(&id).unwrap().state {
        SurveyedServerState::Serving(server_info) => server_info,
        other => panic!("server.{id} is {other:?}"),
    }
}

/// Returns a healthy ensemble whose leader was not queried.
fn without_the_leaders_address() -> EnsembleSurvey {
    let (mut survey, role) = (healthy(), MemberVotingRole::Participant);
    let state = SurveyedServerState::Unreachable("its client port is unknown".to_owned());
    survey.members.insert(2, MigrationMemberStatus { role, address: None, state });
    survey
}

fn full_report(survey: &EnsembleSurvey, goal: ServerImplementation) -> String {
    let plan = plan::plan(survey, goal, &commands());
    [text::survey(survey), text::findings(&checks::find(survey, goal)), text::plan(&plan, survey)].join("\n")
}

/// Compares `actual` with the golden file `name`. With `MENAGERIE_UPDATE=1`, rewrites the file first.
fn assert_golden(name: &str, actual: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/migrate/golden").join(name);
    if std::env::var_os("MENAGERIE_UPDATE").is_some() {
        std::fs::write(&file, actual).unwrap();
    }
    let expected = std::fs::read_to_string(&file).unwrap_or_default();
    assert_eq!(actual, expected, "{} is out of date", file.display());
}

fn blockers(survey: &EnsembleSurvey) -> Vec<MigrationFinding> {
    let mut found = checks::find(survey, Menagerie);
    found.retain(|finding| finding.severity == MigrationFindingSeverity::Blocker);
    found
}

#[test]
fn plan_replaces_observers_first_and_the_leader_last() {
    assert_golden("plan.txt", &full_report(&healthy(), Menagerie));
}

#[test]
fn plan_resumes_a_partial_migration() {
    let mut survey = healthy();
    *server_info_mut(&mut survey, 4) = server_info(4, "3.9.5-menagerie-0.1.0", "observer", 0x1_0000_0123);
    *server_info_mut(&mut survey, 1) = server_info(1, "3.9.5-menagerie-0.1.0", "follower", 0x1_0000_0123);
    assert_golden("plan_halfway.txt", &full_report(&survey, Menagerie));
    assert_golden("plan_back.txt", &full_report(&survey, Apache));
}

#[test]
fn reports_explain_the_change_of_session_passwords() {
    let mut survey = healthy();
    assert!(!full_report(&survey, Apache).contains("session passwords"));
    for id in 1..=4 {
        server_info_mut(&mut survey, id).implementation = Menagerie;
    }
    assert!(full_report(&survey, Menagerie).contains("unguessable passwords"));
    assert!(full_report(&survey, Apache).contains("ZooKeeper's session passwords"));
}

#[test]
fn unhealthy_ensemble_reports_blockers() {
    let mut survey = healthy();
    survey.members.get_mut(&3).unwrap().state =
        SurveyedServerState::Unreachable("Connection refused (os error 111)".to_owned());
    server_info_mut(&mut survey, 1).mntr.as_mut().unwrap().digest_mismatches = Some(3);
    server_info_mut(&mut survey, 2).digests = digests("100000080: 99\n");
    server_info_mut(&mut survey, 4).digests = None;
    survey.local.get_mut(&1).unwrap().keys = vec![("authProvider.2".to_owned(), "org.example.Badges".to_owned())];
    survey.local.get_mut(&1).unwrap().disk.free_bytes = Some(1 << 20);
    assert_golden("in_the_way.txt", &full_report(&survey, Menagerie));
}

#[test]
fn each_problem_yields_exactly_one_blocker() {
    type EditEnsembleSurveyFn = fn(&mut EnsembleSurvey);
    let table: [(&str, EditEnsembleSurveyFn); 9] = [
        ("no member is the leader", |survey| server_info_mut(survey, 2).mode = "follower".to_owned()),
        ("several members claim to be the leader", |survey| server_info_mut(survey, 1).mode = "leader".to_owned()),
        ("only 1 of 2 followers are in sync", |survey| {
            server_info_mut(survey, 2).mntr.as_mut().unwrap().synced_followers = Some(1);
        }),
        ("at zxid 0x100000001, far behind the leader at 0x100100000", |survey| {
            for id in [1, 2, 4] {
                server_info_mut(survey, id).zxid.0 = 0x1_0010_0000;
            }
            server_info_mut(survey, 3).zxid.0 = 0x1_0000_0001;
        }),
        ("its member list differs from the newest one", |survey| {
            server_info_mut(survey, 3).conf.as_mut().unwrap().ensemble.as_mut().unwrap().members.remove(&4);
        }),
        ("the member list in /etc/zookeeper/zoo.cfg differs from the running ensemble's", |survey| {
            survey.local.get_mut(&1).unwrap().config.ensemble.as_mut().unwrap().members.remove(&4);
        }),
        ("runs unsupported Apache 3.4.14", |survey| server_info_mut(survey, 3).version = "3.4.14".to_owned()),
        ("its mode is standalone, so it is not part of the ensemble", |survey| {
            server_info_mut(survey, 3).mode = "standalone".to_owned();
        }),
        ("/d/version-2/log.1 cannot be read: no", |survey| {
            let disk = &mut survey.local.get_mut(&1).unwrap().disk;
            disk.unreadable.push((PathBuf::from("/d/version-2/log.1"), "no".to_owned()));
        }),
    ];
    assert_eq!(blockers(&healthy()), []);
    for (expected, break_survey) in table {
        let mut survey = healthy();
        break_survey(&mut survey);
        let found: Vec<_> = blockers(&survey).into_iter().map(|finding| finding.description).collect();
        assert_eq!(found, [expected]);
    }
}

/// Regression test: the checks ignored `reconfigEnabled`, so a member without it refused the leader after its swap.
#[test]
fn missing_reconfig_enabled_is_reported() {
    use MigrationFindingSeverity::{Blocker, Warning};
    let reported = |survey: &EnsembleSurvey| {
        let mut found = checks::find(survey, Menagerie);
        found.retain(|finding| finding.description.contains("reconfigEnabled"));
        found.iter().map(|finding| (finding.severity, finding.member.unwrap())).collect::<Vec<_>>()
    };
    let reconfigure = |survey: &mut EnsembleSurvey, list: &str| {
        survey.ensemble = list.parse().unwrap();
        for id in [2, 3] {
            server_info_mut(survey, id).conf.as_mut().unwrap().ensemble = Some(list.parse().unwrap());
        }
    };
    let mut survey = healthy();
    assert_eq!(reported(&survey), []);
    let mut other = survey.local[&1].clone();
    other.config.reconfig_enabled = true;
    survey.local.insert(2, other);
    assert_eq!(reported(&survey), [(Warning, 1)]);
    survey.local.remove(&2);
    reconfigure(&mut survey, &MEMBERS.replace("version=0", "version=100000005"));
    assert_eq!(reported(&survey), [(Warning, 1), (Warning, 4)]);
    // The members stay the same, but the quorums change. An observer accepts that.
    reconfigure(&mut survey, &MEMBERS.replace("version=0", "group.1=1:2:3\nweight.1=3\nversion=100000006"));
    assert_eq!(reported(&survey), [(Blocker, 1), (Warning, 4)]);
    survey.local.get_mut(&1).unwrap().config.reconfig_enabled = true;
    assert_eq!(reported(&survey), [(Warning, 4)]);
}

/// Regression test: with only the followers listed, the tool advised waiting for an election.
#[test]
fn unqueried_leader_is_not_mistaken_for_an_election() {
    let survey = without_the_leaders_address();
    let found: Vec<_> = blockers(&survey).into_iter().map(|finding| finding.description).collect();
    assert_eq!(found, ["the leader was not reached; it must be server.2", "its client port is unknown"]);
}

/// Regression test: without a known leader, the plan claimed that the leader does not answer `hash`.
#[test]
fn plan_blames_hash_only_if_the_leader_was_reached() {
    let assert_reason = |survey: &EnsembleSurvey, reason: &str| {
        let report = full_report(survey, Menagerie);
        assert!(report.ends_with(&format!("The trees could not be compared: {reason}.\n")), "{report}");
    };
    let mut survey = healthy();
    server_info_mut(&mut survey, 2).digests = None;
    assert_reason(&survey, "the leader does not answer `hash`");
    server_info_mut(&mut survey, 1).mode = "leader".to_owned();
    assert_reason(&survey, "several members claim to be the leader");
    let survey = without_the_leaders_address();
    assert_reason(&survey, "no leader was reached");
}

/// Regression test: a standalone ZooKeeper server was reported as not answering `conf`, although it does.
#[test]
fn standalone_and_foreign_servers_are_identified() {
    let mut standalone = server_info(0, "3.8.0-5a02a05", "standalone", 7);
    standalone.conf = ConfResponse::parse_conf("clientPort=2181\nserverId=0\n");
    assert!(standalone.conf.is_some());
    let address = HostPort { host: "zk".to_owned(), port: 2181 };
    let survey = |server_info| EnsembleSurvey {
        unidentified: vec![(address.clone(), SurveyedServerState::Serving(Box::new(server_info)))],
        ..EnsembleSurvey::default()
    };
    let found = blockers(&survey(standalone));
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!(
        found[0].description,
        "zk:2181 is a single server, not an ensemble: the service is down while it is replaced"
    );
    let elsewhere = blockers(&survey(server_info(7, "3.8.0-5a02a05", "follower", 7)));
    assert_eq!(elsewhere[0].description, "zk:2181 identifies as server.7, which is not in the ensemble's member list");
}

/// Regression test: a step was reported as successful although no trees had been compared, because only `srvr` is
/// whitelisted by default.
#[test]
fn members_without_hash_block_digest_comparison() {
    let mut survey = healthy();
    survey.local.get_mut(&1).unwrap().config.four_letter_words = FourLetterWhitelist::all();
    assert_eq!(checks::find_digest_blockers(&survey), []);
    server_info_mut(&mut survey, 3).digests = None;
    survey.local.get_mut(&1).unwrap().config.four_letter_words = FourLetterWhitelist::default();
    let found = checks::find_digest_blockers(&survey);
    assert!(found.iter().all(|finding| finding.remedy.contains("4lw.commands.whitelist=")), "{found:?}");
    assert_eq!(found.iter().map(|finding| finding.member).collect::<Vec<_>>(), [Some(1), Some(3)]);
}

#[test]
fn plan_flags_steps_that_would_lose_the_quorum() {
    let mut survey = healthy();
    assert!(plan::plan(&survey, Menagerie, &commands()).steps.iter().all(|step| step.keeps_quorum));
    survey.members.get_mut(&3).unwrap().state = SurveyedServerState::Unreachable("gone".to_owned());
    let plan = plan::plan(&survey, Menagerie, &commands());
    let keeps: Vec<_> = plan.steps.iter().map(|step| (step.id, step.keeps_quorum)).collect();
    assert_eq!(keeps, [(4, true), (1, false), (3, true), (2, false)], "an observer does not count towards the quorum");
}

/// A new ZooKeeper leader reports the first zxid of its epoch (counter 0), which no follower will ever report as
/// applied.
#[test]
fn epoch_without_transactions_is_not_a_catch_up_target() {
    let mut survey = healthy();
    server_info_mut(&mut survey, 2).zxid = Zxid::new(2, 0);
    assert_eq!(survey.last_transaction(), Zxid(0x1_0000_0123));
    server_info_mut(&mut survey, 2).zxid = Zxid::new(2, 1);
    assert_eq!(survey.last_transaction(), Zxid::new(2, 1));
}

#[test]
fn json_report_contains_members_and_steps() {
    let survey = healthy();
    let commands =
        MemberStartStopCommands { start_menagerie: "systemctl start menagerie@{id}".to_owned(), ..commands() };
    let (found, plan) = (checks::find(&survey, Menagerie), plan::plan(&survey, Menagerie, &commands));
    let value = json::report(&survey, &found, &plan);
    assert_eq!(value["blocked"], false);
    assert_eq!(value["members"].as_array().unwrap().len(), 4);
    assert_eq!(value["steps"][1]["start"], "systemctl start menagerie@1");
    assert_eq!(value["steps"][3]["role"], "the leader");
}

#[test]
fn absolute_jaas_url_is_not_a_blocker() {
    let mut survey = healthy();
    let setting = ("java.security.auth.login.config".to_owned(), "file:/conf/file".to_owned());
    survey.local.get_mut(&1).unwrap().keys.push(setting);
    assert_eq!(blockers(&survey), []);
}

/// Regression test: relative paths were checked in the tool's working directory, so they passed although a server that
/// starts elsewhere would not find the files.
#[test]
fn relative_path_is_a_blocker() {
    for key in ["ssl.keyStore.location", "ssl.quorum.trustStore.passwordPath", "dataLogDir"] {
        for (value, expected) in [("conf/file", 1), ("/conf/file", 0), ("", 0)] {
            let mut survey = healthy();
            survey.local.get_mut(&1).unwrap().keys.push((key.to_owned(), value.to_owned()));
            let found = blockers(&survey);
            assert_eq!(found.len(), expected, "{key}={value}: {found:?}");
            assert!(found.iter().all(|finding| finding.description.starts_with(key)), "{found:?}");
        }
    }
}

/// Regression test: ZooKeeper 3.9.3 can lose transactions when a member restarts (ZOOKEEPER-4925), but it got only the
/// warning for an untested version.
#[test]
fn zookeeper_3_9_3_is_a_blocker() {
    for (version, expected) in [("3.9.2-abc", 0), ("3.9.3-abc", 1), ("3.9.4-abc", 0), ("3.8.3-abc", 0)] {
        let mut survey = healthy();
        *server_info_mut(&mut survey, 3) = server_info(3, version, "follower", 0x1_0000_0123);
        let found = blockers(&survey);
        assert_eq!(found.len(), expected, "{version}: {found:?}");
        assert!(found.iter().all(|finding| finding.description.contains("ZOOKEEPER-4925")), "{found:?}");
        assert!(!checks::has_blocker(&checks::find(&survey, Apache)), "{version}");
    }
}

/// Regression test: the advice for a diverged member omitted `dataLogDir`. ZooKeeper does not start with logs but no
/// snapshot.
#[test]
fn advice_for_a_diverged_member_names_both_directories() {
    let mut survey = healthy();
    server_info_mut(&mut survey, 2).digests = digests("100000080: 99\n");
    assert!(blockers(&survey)[0].remedy.contains("dataLogDir"));
}

/// Regression test: `conf` sorts a member's addresses, and ZooKeeper writes IPv6 addresses in full. A `zoo.cfg` with
/// another order or spelling was reported as different from the running ensemble, which blocked the migration.
#[test]
fn order_and_spelling_of_addresses_are_not_a_difference() {
    for (in_file, in_conf, expected) in [
        ("b:1:2|a:3:4", "a:3:4|b:1:2", true),
        ("[fd00::1]:1:2", "[fd00:0:0:0:0:0:0:1]:1:2", true),
        ("b:1:2|a:3:4", "a:1:2|b:3:4", false),
        ("[fd00::2]:1:2", "[fd00:0:0:0:0:0:0:1]:1:2", false),
    ] {
        let list = |addresses: &str| MEMBERS.replace("zk1:2888:3888", addresses).parse::<EnsembleConfig>().unwrap();
        let survey = EnsembleSurvey { ensemble: list(in_conf), ..healthy() };
        assert_eq!(survey.has_same_members(1, &list(in_file)), expected, "{in_file}");
    }
}

/// Regression test: without `--apply`, a log gap after the snapshot was not reported. The check found no blockers, but
/// `--apply` then refused to replace the member.
#[test]
fn log_gap_after_the_snapshot_is_a_blocker() {
    let ((_home, config), mut survey) = (member_with_files(&["log.1", "log.4d", "snapshot.4b"]), healthy());
    let local = MigrationLocalConfigAndDisk { config, ..survey.local[&1].clone() };
    survey.local = BTreeMap::from([(1, local.clone()), (2, local)]);
    let found = super::data_checks::find(&survey);
    let gaps = found.iter().filter(|finding| finding.description.contains("gap between 0x4b and 0x4d"));
    assert_eq!(
        gaps.map(|finding| finding.severity).collect::<Vec<_>>(),
        [MigrationFindingSeverity::Blocker; 2],
        "{found:?}"
    );
}

/// Regression test: a member whose files could not be recovered was not reported if another local member's could.
#[test]
fn unrecoverable_member_is_reported_beside_a_healthy_one() {
    let (members, mut survey) = ([member_with_files(&["snapshot.4b"]), member_with_files(&[])], healthy());
    for (id, (_, config)) in (1..).zip(&members) {
        survey.local.insert(id, MigrationLocalConfigAndDisk { config: config.clone(), ..survey.local[&1].clone() });
    }
    let found = super::data_checks::find(&survey);
    let missing = found.iter().filter(|finding| finding.description.contains("there is no snapshot"));
    assert_eq!(missing.map(|finding| finding.member).collect::<Vec<_>>(), [Some(2)], "{found:?}");
}

/// Regression test: groups and weights were not compared, so a member could be restarted from a `zoo.cfg` whose quorums
/// do not overlap with the other members' quorums.
#[test]
fn different_groups_or_weights_are_a_blocker() {
    let blocked = |survey: &EnsembleSurvey| -> Vec<i64> {
        blockers(survey).iter().map(|finding| finding.member.unwrap()).collect()
    };
    let list = |lines: &str| format!("group.1=1:2:3\n{lines}{MEMBERS}").parse::<EnsembleConfig>().unwrap();
    let mut survey = healthy();
    survey.local.get_mut(&1).unwrap().config.ensemble = Some(list("weight.1=3\n"));
    assert_eq!(blocked(&survey), [1]);
    // ZooKeeper's `conf` lists the default weights, which a file may omit.
    let running = list("weight.1=3\nweight.2=1\nweight.3=1\n");
    for id in [1, 2] {
        server_info_mut(&mut survey, id).conf.as_mut().unwrap().ensemble = Some(running.clone());
    }
    survey.ensemble = running;
    assert_eq!(blocked(&survey), [3], "server.4 has no groups either, but it is an observer");
}

/// Regression test: the check reported no problem with a member that every quorum needs, but `--apply` stopped there.
#[test]
fn member_that_every_quorum_needs_gets_a_warning() {
    let warned = |survey: &EnsembleSurvey, goal| -> Vec<i64> {
        let found = checks::find(survey, goal).into_iter();
        found.filter(|it| it.description.contains("every quorum")).map(|it| it.member.unwrap()).collect()
    };
    let mut survey = healthy();
    assert_eq!(warned(&survey, Menagerie), Vec::<i64>::new());
    survey.ensemble = format!("group.1=1:2:3\nweight.1=3\n{MEMBERS}").parse().unwrap();
    assert_eq!(warned(&survey, Menagerie), [1]);
    assert!(warned(&survey, Apache).is_empty(), "the member need not be replaced");
    // Regression test: after the migration, the check did not warn that restarting this member causes an outage.
    server_info_mut(&mut survey, 1).implementation = Menagerie;
    assert_eq!(warned(&survey, Menagerie), [1]);
}

/// Regression test: an observer's weight was ignored, so `--apply` could stop a voter that ZooKeeper's quorum needs.
#[test]
fn observer_weight_counts_against_the_quorum() {
    let mut survey = healthy();
    for (weight, keeps_quorum) in [(0, true), (1, false)] {
        survey.ensemble = format!("group.1=1:2:3:4\nweight.4={weight}\n{MEMBERS}").parse().unwrap();
        assert_eq!(survey.has_quorum_without(1), keeps_quorum);
        assert!(survey.has_quorum_without(4));
    }
}

/// Regression test: a single digest mismatch was reported as "1 times".
#[test]
fn single_digest_mismatch_is_reported_in_the_singular() {
    let mut survey = healthy();
    server_info_mut(&mut survey, 1).mntr =
        MntrResponse::parse_mntr("zk_version\t3.8.0\nzk_digest_mismatches_count\t1\n");
    let report = full_report(&survey, Menagerie);
    assert!(report.contains("the leader's 1 time ("), "{report}");
}

/// Regression test: the remedy was to wipe each member that disagrees with the leader, even if the leader is wrong.
#[test]
fn remedy_for_digest_mismatches_first_finds_the_diverged_member() {
    let mut survey = healthy();
    server_info_mut(&mut survey, 1).mntr =
        MntrResponse::parse_mntr("zk_version\t3.8.0\nzk_digest_mismatches_count\t9\n");
    assert!(checks::find(&survey, Menagerie).iter().any(|it| it.remedy.contains("may be the leader")));
}

/// Regression test: a ZooKeeper leader with `leaderServes=no` reports that it is not serving. The only advice was to
/// wait for it, and a rollback could start and then time out.
#[test]
fn leader_that_serves_no_clients_is_a_blocker_with_zookeeper() {
    let is_blocked = |mut survey: EnsembleSurvey, goal| {
        survey.local.get_mut(&1).unwrap().config.quorum.leader_serves = false;
        checks::find(&survey, goal).iter().any(|it| it.description.contains("leaderServes=no"))
    };
    assert!(is_blocked(without_the_leaders_address(), Menagerie));
    assert!(is_blocked(healthy(), Apache));
    assert!(!is_blocked(healthy(), Menagerie), "the leader answers");
}
