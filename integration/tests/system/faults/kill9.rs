//! Repeatedly kills a standalone server with `kill -9` under write load. After each restart, every acknowledged write
//! must be present exactly once. Live sessions must resume and keep their ephemeral znodes; closed and expired sessions
//! must lose theirs.
//!
//! `MENAGERIE_ROUNDS` sets the number of rounds (default 20).

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_integration::TestResult;
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::raw::{RawConnection, ephemeral_request};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::writer::{BackgroundWriters, WriteVerifyingClient, expect_no_violations};
use menagerie_integration::harness::{client, wait};
use tokio::time::sleep;

const WRITERS: usize = 4;
/// Server settings. `snapCount` is low so that the server rolls logs and takes snapshots during the test.
const SETTINGS: &[(&str, &str)] =
    &[("snapCount", "700"), ("maxSessionTimeout", "60000"), ("minSessionTimeout", "1000")];

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_keeps_every_acknowledged_write() -> TestResult {
    let rounds = std::env::var("MENAGERIE_ROUNDS").map_or(Ok(20), |rounds| rounds.parse())?;
    kill9(ServerSoftware::menagerie()?, rounds).await
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_keeps_every_acknowledged_write() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    kill9(zookeeper, 2).await
}

/// Regression test: tests that restart ZooKeeper failed occasionally, because of ZOOKEEPER-2332.
#[test]
fn harness_removes_only_zookeepers_unfinished_logs() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut ensemble = pair.builder("oto")?.prepare()?;
    for (id, content, is_kept) in [(1, "", true), (2, "", false), (2, "ZKLG", true)] {
        let member = ensemble.member_mut(id);
        let log = member.version_dir().join("log.1");
        std::fs::create_dir_all(member.version_dir())?;
        std::fs::write(&log, content)?;
        member.kill9()?;
        assert_eq!(log.exists(), is_kept, "member {id}, content {content:?}");
    }
    Ok(())
}

/// Shows that the checker, which the failover tests also use, can fail: a second session plants each kind of violation,
/// and all must be found.
#[tokio::test(flavor = "multi_thread")]
async fn checker_detects_planted_violations() -> TestResult {
    let server = ServerProcess::menagerie(SETTINGS)?;
    let mut writer = WriteVerifyingClient::connect(&server.connect_string(), "w").await?;
    let intruder = Client::connect(server.connect_string()).await?;
    writer.begin_round(0).await?;
    let stop = AtomicBool::new(false);
    let (written, ()) = tokio::join!(writer.write_until(&stop), async {
        sleep(Duration::from_millis(300)).await;
        stop.store(true, Ordering::Relaxed);
    });
    written?;
    assert_eq!(writer.check(&intruder).await?, [""; 0]);

    let mut names = intruder.get_children("/w/round-0").await?;
    names.sort();
    let [lost, doubled, ..] = names.as_slice() else { return Err("nothing was written".into()) };
    let (payload, _) = intruder.get_data(&format!("/w/round-0/{doubled}")).await?;
    intruder.delete(&format!("/w/round-0/{lost}"), Version::Any).await?;
    intruder.create("/w/round-0/n-", payload, CreateMode::PersistentSequential).await?;
    intruder.create("/w/round-0/n-", "foreign", CreateMode::PersistentSequential).await?;
    intruder.set_data("/w/counter", "", Version::Any).await?;
    intruder.delete("/w/alive", Version::Any).await?;
    let violations = writer.check(&intruder).await?;
    assert_eq!(violations.len(), 5, "{}", violations.join("\n"));
    assert!(violations.iter().any(|violation| violation.contains(lost.as_str())), "{violations:?}");
    Ok(())
}

async fn kill9(software: ServerSoftware, rounds: usize) -> TestResult {
    let mut server = ServerProcess::start_with(software, SETTINGS)?;
    let hosts = server.connect_string();
    let mut writers = BackgroundWriters::connect(&hosts, WRITERS).await?;
    let reader = client::connect(&hosts).await?;
    reader.create("/sessions", "", CreateMode::Persistent).await?;

    let mut abandoned = Vec::new();
    for round in 0..rounds {
        let closed = closed_session(&hosts, round).await?;
        let before = counter_version(&reader).await?;
        writers.start_round().await?;
        // Vary the time between the start of the load and the kill.
        sleep(Duration::from_millis(100 + (round as u64 * 137) % 500)).await;
        wait_for_load(&reader, before).await?;
        let abandoned_path = abandoned_session(server.port(), round)?;
        server.kill()?;
        server.start_again().map_err(|error| format!("round {round}: {error}"))?;
        let written = writers.stop().await?;
        let mut violations = writers.check(&reader).await?;
        if reader.exists(&closed).await?.is_some() {
            violations.push(format!("{closed} outlived its closed session"));
        }
        assert!(written > 0, "round {round} wrote nothing: there was no load");
        expect_no_violations(&violations, || server.log_tail()).map_err(|error| format!("round {round}: {error}"))?;
        abandoned.push(abandoned_path);
        println!("round {round}: {written} acknowledged writes, each present exactly once");
    }
    for abandoned_path in abandoned {
        let is_gone = async || Ok(reader.exists(&abandoned_path).await?.is_none());
        assert!(wait::until_async(Duration::from_mins(1), is_gone).await?, "{abandoned_path} outlived its session");
    }
    Ok(())
}

/// Returns how many times the first writer has set its counter znode.
async fn counter_version(reader: &Client) -> TestResult<i32> {
    Ok(reader.get_data("/writer-0/counter").await?.1.version)
}

/// Waits until the version of the first writer's counter znode is at least `before + 2`. This proves that a batch of
/// writes was acknowledged, because the writer sends its second update only after that.
async fn wait_for_load(reader: &Client, before: i32) -> TestResult {
    let has_grown = async || Ok(counter_version(reader).await? >= before + 2);
    assert!(wait::until_async(Duration::from_mins(1), has_grown).await?, "nothing was written within a minute");
    Ok(())
}

/// Creates an ephemeral znode in a new session, closes the session, and returns the znode's path.
async fn closed_session(hosts: &str, round: usize) -> TestResult<String> {
    let client = Client::connect(hosts).await?;
    let path = format!("/sessions/closed-{round}");
    client.create(&path, "", CreateMode::Ephemeral).await?;
    client.close().await?;
    Ok(path)
}

/// Creates an ephemeral znode in a new session, drops the connection so that the session must expire, and returns the
/// znode's path.
fn abandoned_session(port: u16, round: usize) -> TestResult<String> {
    // The session timeout is long enough to create the znode on a slow machine.
    let mut connection = RawConnection::with_session(port, 20_000)?;
    let path = format!("/sessions/left-{round}");
    let (header, _) = connection.request(1, OpCode::Create, &ephemeral_request(&path))?;
    assert_eq!(header.err, 0, "create {path}");
    Ok(path)
}
