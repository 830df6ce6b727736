//! Tests that Menagerie and ZooKeeper answer the same quota requests identically, and that quota usage is correct after
//! a restart.

use menagerie_core::wire::OpCode;
use menagerie_core::wire::proto::{CreateRequest, MultiOp, SetDataRequest};
use menagerie_integration::TestResult;
use menagerie_integration::harness::probe::{LONG_SESSIONS, RequestReplyRecorder, compare};
use menagerie_integration::harness::raw::{check_op, create_op, create_request, ephemeral_request, set_data_request};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::zookeeper::ZooKeeperInstall;

/// The setting that makes a server enforce hard quotas.
pub(super) const ENFORCED: &[(&str, &str)] = &[("enforceQuota", "true")];

/// Creates the quota znodes for a path in the same way as ZooKeeper's shell.
fn set_quota(steps: &mut RequestReplyRecorder, path: &str, limits: &'static str) -> TestResult {
    steps.create(&format!("/zookeeper/quota{path}"), "")?;
    steps.create(&format!("/zookeeper/quota{path}/zookeeper_limits"), limits)?;
    steps.create(&format!("/zookeeper/quota{path}/zookeeper_stats"), "count=-1,bytes=-1")?;
    steps.get(&format!("/zookeeper/quota{path}/zookeeper_stats"))
}

fn exercise_quota(steps: &mut RequestReplyRecorder) -> TestResult {
    steps.create("/p", "123")?;
    steps.create("/p/a", "12")?;
    set_quota(steps, "/p", "count=2,bytes=3=;byteHardLimit=20;countHardLimit=4")?;
    let stats = "/zookeeper/quota/p/zookeeper_stats";
    steps.create("/p/b", "1234")?;
    steps.get(stats)?;
    steps.set("/p/a", "")?;
    steps.get(stats)?;
    steps.create("/p/a/c", "c")?;
    steps.create("/p/a/d", "one too many")?;
    steps.get(stats)?;
    steps.delete("/p/b")?;
    steps.get(stats)?;
    steps.set("/p", "now there are more bytes than twenty")?;
    steps.set("/p", "just few enough")?;
    steps.get(stats)?;
    steps.multi("multi", vec![MultiOp::SetData(set_data_request("/p/a", "1")), create_op("/p/x", "x")])?;
    steps.get(stats)?;
    steps.multi("multi", vec![check_op("/p/x", -1), MultiOp::Create(OpCode::Create2, create_request("/p/z", ""))])?;
    steps.get(stats)
}

#[test]
fn usage_and_enforcement_match_zookeeper() -> TestResult {
    let lines = compare(ENFORCED, exercise_quota)?;
    let refused = lines.iter().filter(|line| line.contains("QuotaExceeded")).count();
    assert_eq!(refused, 3, "{lines:#?}");
    Ok(())
}

#[test]
fn quotas_reject_nothing_without_enforcement() -> TestResult {
    let lines = compare(&[], exercise_quota)?;
    assert!(!lines.iter().any(|line| line.contains("QuotaExceeded")), "{lines:#?}");
    Ok(())
}

/// Checks which errors take precedence over `QUOTAEXCEEDED`, and which do not.
#[test]
fn error_precedence_matches_zookeeper() -> TestResult {
    let lines = compare(ENFORCED, |steps| {
        steps.create("/p", "")?;
        steps.create("/p/a", "")?;
        set_quota(steps, "/p", "count=-1,bytes=-1=;byteHardLimit=1;countHardLimit=2")?;
        steps.create("/p/a", "")?;
        steps.create("/p/none/x", "")?;
        steps.create("/p/b", "")?;
        let stale = SetDataRequest { version: 7, ..set_data_request("/p/a", "too long") };
        steps.send("stale", OpCode::SetData, &stale)?;
        steps.set("/p/none", "too long")?;
        steps.send("ephemeral", OpCode::Create, &ephemeral_request("/p/e"))?;
        let container = CreateRequest { flags: 4, ..create_request("/p/c", "") };
        steps.send("container", OpCode::CreateContainer, &container)?;
        let sequential = CreateRequest { flags: 2, ..create_request("/p/s-", "") };
        steps.send("sequential", OpCode::Create2, &sequential)
    })?;
    assert_eq!(lines.iter().filter(|line| line.contains("QuotaExceeded")).count(), 5, "{lines:#?}");
    Ok(())
}

/// Test cases for parsing quota limits: the data of a limits znode, and how many of three subsequent writes the server
/// must reject.
const LIMIT_FORMATS: &[(&str, usize)] = &[
    ("", 0),
    ("count=1,bytes=1", 0),
    ("count=2,bytes=0=;countHardLimit=1", 2),
    ("byteHardLimit=2", 1),
    ("countHardLimit=2;byteHardLimit=-1,count=1", 1),
    ("countHardLimit=0", 2),
    ("many", 3),
];

#[test]
fn limit_formats_are_parsed_like_zookeeper() -> TestResult {
    let lines = compare(ENFORCED, |steps| {
        for (number, (limits, _)) in LIMIT_FORMATS.iter().enumerate() {
            let path = format!("/p{number}");
            steps.create(&path, "")?;
            set_quota(steps, &path, limits)?;
            steps.create(&format!("{path}/a"), "12")?;
            steps.create(&format!("{path}/b"), "3")?;
            steps.set(&path, "")?;
            steps.get(&format!("/zookeeper/quota{path}/zookeeper_stats"))?;
        }
        Ok(())
    })?;
    for (number, (limits, refused)) in LIMIT_FORMATS.iter().enumerate() {
        let is_rejection = |line: &&String| line.contains(&format!(" /p{number}")) && !line.contains(" Ok ");
        assert_eq!(lines.iter().filter(is_rejection).count(), *refused, "{limits}: {lines:#?}");
    }
    Ok(())
}

#[test]
fn nested_and_partly_deleted_quotas_match_zookeeper() -> TestResult {
    compare(ENFORCED, |steps| {
        steps.create("/p", "1")?;
        steps.create("/p/a", "22")?;
        set_quota(steps, "/p", "count=9,bytes=9")?;
        set_quota(steps, "/p/a", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=2")?;
        steps.create("/p/a/b", "333")?;
        steps.create("/p/a/c", "333")?;
        for stats in ["/zookeeper/quota/p/zookeeper_stats", "/zookeeper/quota/p/a/zookeeper_stats"] {
            steps.get(stats)?;
        }
        // Deleting only the limits znode stops both enforcement and accounting for that quota.
        steps.delete("/zookeeper/quota/p/a/zookeeper_limits")?;
        steps.create("/p/a/c", "333")?;
        for stats in ["/zookeeper/quota/p/zookeeper_stats", "/zookeeper/quota/p/a/zookeeper_stats"] {
            steps.get(stats)?;
        }
        // Limits without a statistics znode are not enforced.
        steps.delete("/zookeeper/quota/p/zookeeper_stats")?;
        steps.create("/p/d", "")?;
        steps.create("/zookeeper/quota/p/zookeeper_stats", "")?;
        steps.get("/zookeeper/quota/p/zookeeper_stats")?;
        // A quota outlives its subtree and applies again when the path is recreated.
        for path in ["/p/a/b", "/p/a/c", "/p/a", "/p/d", "/p"] {
            steps.delete(path)?;
        }
        steps.get("/zookeeper/quota/p/zookeeper_stats")?;
        steps.create("/p", "again")?;
        steps.get("/zookeeper/quota/p/zookeeper_stats")
    })?;
    Ok(())
}

/// A server must recompute quota usage when it recovers from the other implementation's files. Usage is not part of the
/// tree digest.
#[test]
fn usage_is_correct_after_restarting_on_the_other_servers_data() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let menagerie = ServerSoftware::menagerie()?;
    for (first, second) in [(zookeeper.clone(), menagerie.clone()), (menagerie, zookeeper)] {
        let mut server = ServerProcess::start_with(first, ENFORCED)?;
        let mut steps = RequestReplyRecorder::new(&server)?;
        exercise_quota(&mut steps)?;
        let before = steps.lines().last().ok_or("no line")?.clone();
        server.kill()?;
        server.start_again_as(second)?;
        let mut steps = RequestReplyRecorder::new(&server)?;
        steps.get("/zookeeper/quota/p/zookeeper_stats")?;
        let usage = |line: &str| line.split_once("Ok ").map(|(_, record)| record.to_owned());
        assert_eq!(usage(&steps.lines()[0]), usage(&before), "{}", server.log_tail());
        assert!(!server.log().to_lowercase().contains("digest mismatch"), "{}", server.log_tail());
        steps.create("/p/after", "the restart, and too long")?;
        assert!(steps.lines()[1].contains("QuotaExceeded"), "{:?}", steps.lines());
    }
    Ok(())
}

/// ZooKeeper's shell reads the limits, writes both quota znodes itself, and shows the usage that the server computed.
#[test]
fn zookeeper_shell_sets_lists_and_deletes_quotas_on_menagerie() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    let server = ServerProcess::menagerie(&[ENFORCED[0], LONG_SESSIONS])?;
    let shell = |words: &[&str]| zookeeper.java_command(&server.connect_string(), words);
    let mut steps = RequestReplyRecorder::new(&server)?;
    steps.create("/p", "123")?;
    let set = shell(&["setquota", "-N", "2", "/p"])?;
    let listed = shell(&["listquota", "/p"])?;
    assert!(listed.contains("Output stat for /p count=1,bytes=3"), "{set}\n{listed}");
    assert!(listed.contains("countHardLimit=2"), "{listed}");
    steps.create("/p/a", "")?;
    steps.create("/p/b", "")?;
    assert!(steps.lines().last().is_some_and(|line| line.ends_with("QuotaExceeded")), "{:?}", steps.lines());
    let deleted = shell(&["delquota", "/p"])?;
    steps.create("/p/b", "")?;
    assert!(steps.lines().last().is_some_and(|line| line.contains(" Ok ")), "{deleted}\n{:?}", steps.lines());
    Ok(())
}
