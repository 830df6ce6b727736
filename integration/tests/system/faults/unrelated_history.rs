//! Tests that a member refuses a leader with an unrelated or older history, and that a sync destroys no files.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use futures_util::future::try_join_all;
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::{MemberProcess, ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::{offline, process};

use super::lost_data::srvr;

const REFUSAL: &str = "refusing a leader with an unrelated or older history";
/// The number of znodes in the history that must survive.
const ZNODES: usize = 50;
/// A number of transactions that exceeds the in-memory history from which a leader syncs learners with a DIFF.
const BEYOND_DIFF_WINDOW: usize = 600;

/// Regression test: two empty members that were added to a standalone server elected a leader, and the old server
/// silently deleted its log. The test also follows the book's procedure for going from standalone to an ensemble.
#[tokio::test(flavor = "multi_thread")]
async fn standalone_server_refuses_two_empty_members_until_they_have_its_data() -> TestResult {
    let mut ensemble = three()?.prepare()?;
    run_standalone(ensemble.member(1)).await?;
    start_unrelated(&mut ensemble, 0).await?;
    assert_refuses(&mut ensemble)?;
    assert_copy_repairs(&mut ensemble).await
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_server_refuses_the_snapshot_of_a_busy_new_ensemble() -> TestResult {
    let mut ensemble = three()?.prepare()?;
    run_standalone(ensemble.member(1)).await?;
    start_unrelated(&mut ensemble, BEYOND_DIFF_WINDOW).await?;
    assert_refuses(&mut ensemble)
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_server_refuses_an_empty_zookeeper_leader() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut ensemble = pair.builder("oot")?.prepare()?;
    run_standalone(ensemble.member(1)).await?;
    ensemble.member(2).delay_fallback_elections()?;
    assert_eq!(start_unrelated(&mut ensemble, 1).await?, 3);
    assert_refuses(&mut ensemble)
}

/// Members 2 and 3 are wiped and start a new history that reuses the old zxids. Member 1 must refuse to join them,
/// whether the new history is empty, shorter than its own, longer, or so long that the leader has to look up member 1's
/// zxid in the on-disk log. A member that is pointed at another ensemble is in the same situation.
#[tokio::test(flavor = "multi_thread")]
async fn member_refuses_two_wiped_members_whatever_their_zxid() -> TestResult {
    let mut ensemble = three()?.set("snapshotSizeFactor", "100000").start()?;
    create_znodes(&ensemble.connect().await?).await?;
    ensemble.wait_until_in_sync()?;
    ensemble.member_mut(1).terminate()?;
    for writes in [0, 10, 2 * ZNODES, BEYOND_DIFF_WINDOW] {
        ensemble.kill_members(&[1, 2, 3])?;
        [2, 3].into_iter().try_for_each(|id| ensemble.member(id).wipe())?;
        start_unrelated(&mut ensemble, writes).await?;
        assert_refuses(&mut ensemble).map_err(|error| format!("after {writes} writes: {error}"))?;
    }
    assert_copy_repairs(&mut ensemble).await
}

/// Members 2 and 3 are rolled back to an earlier copy of the same history, and then move on to a later epoch. Member 1
/// has committed transactions that they lack, so it must refuse their leader.
#[tokio::test(flavor = "multi_thread")]
async fn member_refuses_a_leader_that_was_rolled_back() -> TestResult {
    let (mut ensemble, old) = (three()?.start()?, tempfile::tempdir()?);
    write(&ensemble.connect().await?, 1).await?;
    ensemble.wait_until_in_sync()?;
    ensemble.kill_members(&[1, 2, 3])?;
    copy(&ensemble.member(1).version_dir(), old.path())?;
    ensemble.start_all_and_wait()?;
    create_znodes(&ensemble.connect().await?).await?;
    ensemble.wait_until_in_sync()?;
    ensemble.member_mut(1).terminate()?;
    ensemble.kill_members(&[2, 3])?;
    for id in [2, 3] {
        ensemble.member(id).wipe()?;
        copy(&old.path().join("version-2"), &ensemble.member(id).data_dir())?;
        fs::write(ensemble.member(id).version_dir().join("acceptedEpoch"), "7")?;
    }
    start_unrelated(&mut ensemble, BEYOND_DIFF_WINDOW).await?;
    assert_refuses(&mut ensemble)
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_sync_moves_the_old_files_aside_and_keeps_only_superseded_ones_briefly() -> TestResult {
    let mut ensemble = three()?.set("forceSnapshotSync", "true").start()?;
    let (id, leader) = (ensemble.follower()?, ensemble.wait_for_leader()?);
    let client = ensemble.connect_to(&[leader]).await?;
    let version_dir = ensemble.member(id).version_dir();
    for round in 0..4 {
        write(&client, 10).await?;
        ensemble.wait_until_in_sync()?;
        ensemble.member_mut(id).terminate()?;
        let logs = read_logs(&version_dir)?;
        // ZooKeeper writes no `committedZxid` file. Without it, the member cannot know whether the leader's snapshot
        // supersedes its log, so it must keep the old files permanently.
        let is_permanent = round == 0;
        if is_permanent {
            let _ = fs::remove_file(version_dir.join("committedZxid"));
        }
        let before = ensemble.member(id).log().len();
        ensemble.rejoin(id)?;
        let log = ensemble.member(id).log();
        let warning = log[before..].lines().find(|line| line.contains("WARN") && line.contains("moved data aside"));
        let named = warning.and_then(|line| line.split_once("directory=")?.1.split(' ').next());
        let aside = Path::new(named.ok_or("no warning names a directory")?);
        assert_eq!(aside.ends_with("replaced.latest"), !is_permanent, "{warning:?}");
        assert_eq!(read_logs(aside)?, logs);
    }
    let directories = fs::read_dir(&version_dir)?.flatten().filter(|entry| entry.path().is_dir());
    assert_eq!(directories.count(), 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_proposal_is_moved_aside() -> TestResult {
    let mut ensemble = three()?.set("syncLimit", "100").start()?;
    let ids = ensemble.ids_with_leader_last()?;
    let client = ensemble.connect_to(&ids[2..]).await?;
    let version_dir = ensemble.member(ids[2]).version_dir();
    let has_proposal = |dir: &Path| {
        read_logs(dir).unwrap_or_default().iter().any(|(_, log)| log.windows(12).any(|text| text == b"/uncommitted"))
    };
    ids[..2].iter().try_for_each(|id| ensemble.member(*id).pause())?;
    let _lost = client.create("/uncommitted", "", CreateMode::Persistent);
    ensemble.wait_until("the leader did not log the proposal", |_| has_proposal(&version_dir))?;
    ensemble.kill_members(&ids)?;
    ensemble.start_and_wait(&ids[..2])?;
    ensemble.rejoin(ids[2])?;
    let aside: Vec<PathBuf> = fs::read_dir(&version_dir)?.flatten().map(|entry| entry.path()).collect();
    let aside = aside.iter().find(|dir| has_proposal(dir)).ok_or("the proposal was destroyed")?;
    assert!(!has_proposal(&version_dir) && ensemble.member(ids[2]).log().contains(&aside.display().to_string()));
    assert!(offline::run(&["log", "dump"], &[aside])?.stdout.contains("/uncommitted"));
    Ok(())
}

fn three() -> TestResult<ProcessEnsembleBuilder> {
    Ok(ProcessEnsembleBuilder::menagerie(3)?.set("preAllocSize", "64"))
}

/// Fills the member's data directory by running a standalone server on it.
async fn run_standalone(member: &MemberProcess) -> TestResult {
    let data_dir = member.data_dir().display().to_string();
    let settings = [("dataDir", data_dir.as_str()), ("preAllocSize", "64")];
    let mut server = ServerProcess::menagerie(&settings)?;
    create_znodes(&server.connect().await?).await?;
    Ok(server.kill()?)
}

/// Starts members 2 and 3, commits about `writes` transactions on them, and returns their leader.
async fn start_unrelated(ensemble: &mut ProcessEnsemble, writes: usize) -> TestResult<i64> {
    let leader = ensemble.start_and_wait(&[2, 3])?;
    if writes > 0 {
        write(&ensemble.connect_to(&[2, 3]).await?, writes).await?;
    }
    Ok(leader)
}

/// Starts member 1, and checks that it refuses the leader without changing its log or disturbing the others.
fn assert_refuses(ensemble: &mut ProcessEnsemble) -> TestResult {
    let (logs, before) = (read_logs(&ensemble.member(1).version_dir())?, ensemble.member(1).log().len());
    ensemble.member_mut(1).start()?;
    let refused = ensemble.wait("member 1 neither refuses nor serves", |ensemble| {
        let refused = ensemble.member(1).log()[before..].contains(REFUSAL);
        (refused || ensemble.member(1).health().is_some()).then_some(refused)
    })?;
    if !refused || read_logs(&ensemble.member(1).version_dir())? != logs {
        return Err(format!("member 1 joined the other history\n{}", ensemble.member(1).log_tail(12)).into());
    }
    ensemble.wait_until_serving(2)?;
    assert_eq!(ensemble.member(1).health(), None);
    // The member logs the refusal before it publishes the reason that `status` reads.
    ensemble.wait_until("member 1 does not report its refusal", |it| srvr(it, 1).contains("refuses the leader"))?;
    let status = offline::run(&["status"], &[&ensemble.member(1).config_path()])?;
    assert!(status.stderr.contains("refuses the leader"), "{status:?}");
    Ok(())
}

/// Gives every member a copy of member 1's data, and checks that all of them serve it.
async fn assert_copy_repairs(ensemble: &mut ProcessEnsemble) -> TestResult {
    ensemble.kill_members(&[1, 2, 3])?;
    for id in [2, 3] {
        ensemble.member(id).wipe()?;
        copy(&ensemble.member(1).version_dir(), &ensemble.member(id).data_dir())?;
    }
    ensemble.start_all_and_wait()?;
    for id in ensemble.ids() {
        let client = ensemble.connect_to(&[id]).await?;
        assert_eq!(client.get_children("/old").await?.len(), ZNODES);
        write(&client, 1).await?;
    }
    Ok(ensemble.wait_until_consistent().map(drop)?)
}

async fn create_znodes(client: &Client) -> TestResult {
    client.create("/old", "", CreateMode::Persistent).await?;
    for _ in 0..ZNODES {
        client.create("/old/n-", "", CreateMode::PersistentSequential).await?;
    }
    Ok(())
}

/// Creates `/new` if necessary, and sets it `count` times.
async fn write(client: &Client, count: usize) -> TestResult {
    if client.exists("/new").await?.is_none() {
        client.create("/new", "", CreateMode::Persistent).await?;
    }
    try_join_all((0..count).map(|_| client.set_data("/new", "", Version::Any))).await?;
    Ok(())
}

/// Returns the names and contents of the logs in `dir`.
fn read_logs(dir: &Path) -> std::io::Result<Vec<(String, Vec<u8>)>> {
    let names = fs::read_dir(dir)?.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let logs = names.filter(|name| name.starts_with("log.")).map(|name| Ok((name.clone(), fs::read(dir.join(name))?)));
    let mut logs = logs.collect::<std::io::Result<Vec<_>>>()?;
    logs.sort();
    Ok(logs)
}

/// Copies the directory `dir` into the directory `into`.
fn copy(dir: &Path, into: &Path) -> TestResult {
    Ok(process::run(Command::new("cp").arg("-a").args([dir, into])).map(drop)?)
}
