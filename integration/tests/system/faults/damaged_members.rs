//! Tests members that are wiped or far behind, have a torn or corrupt transaction log, or run out of disk space. Each
//! such member either catches up with the ensemble or exits with a precise error. The other members keep serving
//! meanwhile.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, Error};
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::client::retry_while;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder, WAIT_TIMEOUT};
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::offline;
use menagerie_integration::harness::tmpfs::SmallTmpfs;

/// A number of transactions that exceeds the in-memory history from which a leader syncs learners with a DIFF.
pub(super) const BEYOND_DIFF_WINDOW: usize = 700;

#[tokio::test(flavor = "multi_thread")]
async fn wiped_follower_resyncs() -> TestResult {
    let (mut ensemble, client) = start_with_znodes(50).await?;
    let victim = kill_follower(&mut ensemble)?;
    ensemble.member(victim).wipe()?;
    create_znodes(&client, 50).await?;
    restart_and_sync(&mut ensemble, victim)?;
    assert_eq!(count(&client).await?, 100);
    Ok(())
}

/// Checks that a wiped member cannot vote until it has synced.
///
/// Regression test: with `db.autocreate=false`, a wiped member refused to start, and the error advised creating a file
/// that restored its vote at once. The member could then elect a leader that lacked committed transactions, which were
/// truncated. Also, a Menagerie leader disconnected a wiped ZooKeeper member instead of syncing it.
async fn check_wiped_member_has_no_vote(builder: ProcessEnsembleBuilder) -> TestResult {
    let mut ensemble = builder.set("db.autocreate", "false").prepare()?;
    for member in ensemble.members() {
        fs::write(member.data_dir().join("initialize"), "")?;
    }
    ensemble.start_all_and_wait()?;
    let client = connect(&ensemble).await?;
    create_znodes(&client, 50).await?;
    ensemble.member_mut(2).kill9()?;
    create_znodes(&client, 50).await?;
    ensemble.kill_members(&[1, 3])?;
    ensemble.member(1).wipe()?;
    ensemble.start_members(&[1, 2])?;
    // Wait long enough for members 1 and 2 to elect a leader, if the wiped member could vote.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(ensemble.leader(), None);
    ensemble.start_and_wait(&[3])?;
    assert_eq!(count(&client).await?, 100);
    // A ZooKeeper leader reports a different zxid from its followers until the first transaction of its epoch.
    create_znodes(&client, 50).await?;
    ensemble.wait_until_consistent()?;
    // The wiped member has synced, so it counts towards the quorum again.
    ensemble.member_mut(2).kill9()?;
    create_znodes(&client, 50).await?;
    assert_eq!(count(&client).await?, 200);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_member_has_no_vote_until_it_has_synced() -> TestResult {
    check_wiped_member_has_no_vote(ProcessEnsembleBuilder::menagerie(3)?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_zookeeper_member_syncs_from_a_menagerie_leader() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    check_wiped_member_has_no_vote(pair.builder("too")?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_menagerie_member_syncs_from_a_zookeeper_leader() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    check_wiped_member_has_no_vote(pair.builder("ott")?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_leader_resyncs() -> TestResult {
    let (mut ensemble, client) = start_with_znodes(50).await?;
    let victim = ensemble.wait_for_leader()?;
    ensemble.member_mut(victim).kill9()?;
    ensemble.member(victim).wipe()?;
    // Every acknowledged write is also on a surviving member. Let the survivors elect a leader before the wiped member
    // returns.
    ensemble.wait_for_leader()?;
    restart_and_sync(&mut ensemble, victim)?;
    assert_eq!(count(&client).await?, 50);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn briefly_absent_member_syncs_with_a_diff() -> TestResult {
    let (mut ensemble, client) = start_with_znodes(0).await?;
    let victim = kill_follower(&mut ensemble)?;
    create_znodes(&client, 50).await?;
    restart_and_expect_plan(&mut ensemble, victim, "plan=Diff")?;
    assert_eq!(count(&client).await?, 50);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn member_behind_the_retained_logs_syncs_with_a_snapshot() -> TestResult {
    let (mut ensemble, client) = start_with_znodes(50).await?;
    let victim = kill_follower(&mut ensemble)?;
    let others = ensemble.ids_except(victim);
    let mut fills = 0;
    // No snapshot starts while another is being written, so the number of snapshots depends on the machine's speed.
    while fills < 3 || others.iter().any(|id| files(&ensemble, *id, "snapshot.").map_or(0, |found| found.len()) < 6) {
        create_znodes(&client, BEYOND_DIFF_WINDOW).await?;
        fills += 1;
        assert!(fills < 100, "too few snapshots were written\n{}", ensemble.log_tails());
    }
    // On restart, the other members purge the logs that none of their retained snapshots needs.
    for id in others {
        let oldest = files(&ensemble, id, "log.")?.into_iter().next().ok_or("no log")?;
        ensemble.member_mut(id).restart()?;
        ensemble.wait_until_serving(id)?;
        ensemble.wait_until("the oldest log was not purged", |_| !oldest.exists())?;
    }
    restart_and_expect_plan(&mut ensemble, victim, "plan=Snap")?;
    assert_eq!(count(&client).await?, 50 + fills * BEYOND_DIFF_WINDOW);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_a_torn_log_catches_up() -> TestResult {
    let (mut ensemble, client) = start_with_znodes(50).await?;
    wait_until_logged(&mut ensemble, 50)?;
    let victim = kill_follower(&mut ensemble)?;
    let log = newest_log(&ensemble, victim)?;
    let written_len = written_len(&log)?;
    File::options().write(true).open(&log)?.set_len(written_len - 7)?;
    create_znodes(&client, 50).await?;
    restart_and_sync(&mut ensemble, victim)?;
    assert_eq!(count(&client).await?, 100);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_a_corrupt_log_reports_file_and_offset_and_resyncs() -> TestResult {
    let (mut ensemble, client) = start_with_znodes(50).await?;
    wait_until_logged(&mut ensemble, 50)?;
    let victim = kill_follower(&mut ensemble)?;
    let log = newest_log(&ensemble, victim)?;
    let mut bytes = fs::read(&log)?;
    let middle = usize::try_from(written_len(&log)? / 2)?;
    bytes[middle] ^= 0x55;
    fs::write(&log, bytes)?;
    let before = ensemble.member(victim).log().len();
    create_znodes(&client, 50).await?;
    restart_and_sync(&mut ensemble, victim)?;
    let output = &ensemble.member(victim).log()[before..];
    let name = log.file_name().unwrap_or_default().to_string_lossy().into_owned();
    assert!(output.contains(&name) && output.contains("byte "), "the warning lacks the file or the offset:\n{output}");
    assert_eq!(count(&client).await?, 100);
    Ok(())
}

/// Regression test: damage that a member found at startup was only logged, so no alert could report it.
#[tokio::test(flavor = "multi_thread")]
async fn damage_found_at_startup_is_reported_as_a_metric() -> TestResult {
    let (mut ensemble, _client) = start_with_znodes(10).await?;
    let victim = kill_follower(&mut ensemble)?;
    fs::remove_file(ensemble.member(victim).version_dir().join("currentEpoch"))?;
    restart_and_sync(&mut ensemble, victim)?;
    for id in 1..=3 {
        let damage = ensemble.member(id).counter("menagerie_startup_damage");
        assert_eq!(damage, Some(u64::from(id == victim)), "member {id}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_with_a_full_disk_exits_and_recovers() -> TestResult {
    check_full_disk(1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_a_full_disk_exits_and_recovers() -> TestResult {
    check_full_disk(3).await
}

async fn check_full_disk(victim: i64) -> TestResult {
    // Declare the tmpfs before the ensemble so that it is dropped last: a file system in use cannot be unmounted.
    let Some(disk) = SmallTmpfs::mount(1)? else { return Ok(()) };
    // Disable the free-space check, as if another process filled the disk between two checks.
    let mut ensemble = ensemble_builder()?.set("minFreeDiskInKb", "0").prepare()?;
    std::os::unix::fs::symlink(disk.path(), ensemble.member(victim).version_dir())?;
    // With empty data directories, the running member with the highest id wins the election. Start only members 1 and 3
    // at first, so that members 1 and 2 cannot form a quorum before member 3 is up.
    ensemble.start_members(&[1, 3])?;
    ensemble.wait_for_leader()?;
    assert_eq!(ensemble.start_all_and_wait()?, 3);
    let client = connect(&ensemble).await?;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let (mut acknowledged, mut requested) = (0, 0);
    let status = loop {
        let batch = 100;
        requested += batch;
        acknowledged += write(&client, batch).await?;
        if let Some(status) = ensemble.member_mut(victim).try_wait()? {
            break status;
        }
        assert!(Instant::now() < deadline, "the member keeps running on a full disk\n{}", ensemble.log_tails());
    };
    assert!(!status.success(), "{status}");
    let log_output = ensemble.member(victim).log();
    assert!(log_output.contains("No space left on device") && log_output.contains("version-2"), "{log_output}");
    let others = ensemble.wait_for_leader()?;
    assert_ne!(others, victim);
    create_znodes(&client, 100).await?;
    disk.resize(64)?;
    restart_and_sync(&mut ensemble, victim)?;
    let znode_count = count(&client).await?;
    assert!(
        (acknowledged + 100..=requested + 100).contains(&znode_count),
        "{acknowledged} of {requested} writes were acknowledged, then 100 more, but {znode_count} znodes exist"
    );
    Ok(())
}

fn ensemble_builder() -> TestResult<ProcessEnsembleBuilder> {
    let builder = ProcessEnsembleBuilder::menagerie(3)?.set("snapCount", "300").set("preAllocSize", "64");
    Ok(builder.set("autopurge.purgeInterval", "1").set("autopurge.snapRetainCount", "3"))
}

/// Starts three members, and creates `znodes` znodes with [`create_znodes`].
async fn start_with_znodes(znodes: usize) -> TestResult<(ProcessEnsemble, Client)> {
    let ensemble = ensemble_builder()?.start()?;
    let client = connect(&ensemble).await?;
    create_znodes(&client, znodes).await?;
    Ok((ensemble, client))
}

pub(super) async fn connect(ensemble: &ProcessEnsemble) -> TestResult<Client> {
    let client = ensemble.connect().await?;
    client.create("/all", "", CreateMode::Persistent).await?;
    Ok(client)
}

/// Waits until every member's newest log is large enough to hold `znodes` znodes from [`create_znodes`]. An
/// acknowledged write may be only in the logs of a quorum.
fn wait_until_logged(ensemble: &mut ProcessEnsemble, znodes: u64) -> TestResult {
    let has_logged = |ensemble: &ProcessEnsemble, id| {
        newest_log(ensemble, id).and_then(|log| written_len(&log)).is_ok_and(|bytes| bytes > znodes * 1000)
    };
    let all_have_logged = |it: &ProcessEnsemble| it.ids().into_iter().all(|id| has_logged(it, id));
    Ok(ensemble.wait_until("a member did not log the znodes", all_have_logged)?)
}

/// Kills a follower and returns its id.
fn kill_follower(ensemble: &mut ProcessEnsemble) -> TestResult<i64> {
    let victim = ensemble.follower()?;
    ensemble.member_mut(victim).kill9()?;
    Ok(victim)
}

/// Restarts the member and waits until all members have the same state.
fn restart_and_sync(ensemble: &mut ProcessEnsemble, victim: i64) -> TestResult {
    ensemble.rejoin(victim)?;
    ensemble.wait_until_consistent()?;
    Ok(())
}

/// Like [`restart_and_sync`], and checks the kind of sync. The leader must log a new line for `victim` that contains
/// `plan`, such as `plan=Diff` or `plan=Snap`.
fn restart_and_expect_plan(ensemble: &mut ProcessEnsemble, victim: i64, plan: &str) -> TestResult {
    ensemble.wait_until_all_serve()?;
    // A stall can change the leader, so search the logs of all other members.
    let offsets: Vec<(i64, usize)> = ensemble.running().map(|it| (it.spec().id, it.log().len())).collect();
    restart_and_sync(ensemble, victim)?;
    let learner = format!("learner={victim} ");
    let has_plan = |log: &str| log.lines().any(|line| line.contains(&learner) && line.contains(plan));
    let is_logged = |it: &ProcessEnsemble| offsets.iter().any(|&(id, start)| has_plan(&it.member(id).log()[start..]));
    Ok(ensemble.wait_until(&format!("the leader did not log {plan}"), is_logged)?)
}

/// Adds `znodes` children of 1 kB each to `/all`, and repeats any creates that a connection loss prevented.
pub(super) async fn create_znodes(client: &Client, znodes: usize) -> TestResult {
    let mut missing = znodes;
    let before = count(client).await?;
    while missing > 0 {
        write(client, missing).await?;
        missing = (before + znodes).saturating_sub(count(client).await?);
    }
    Ok(())
}

/// Sends `znodes` pipelined create requests and returns the number that were acknowledged.
async fn write(client: &Client, znodes: usize) -> TestResult<usize> {
    let calls: Vec<_> =
        (0..znodes).map(|_| client.create("/all/n-", vec![b'x'; 1000], CreateMode::PersistentSequential)).collect();
    let mut acknowledged = 0;
    for call in calls {
        match call.await {
            Ok(_) => acknowledged += 1,
            Err(error) if error.is_connection_loss() || error.may_have_applied() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(acknowledged)
}

/// Returns the number of children of `/all`, after a `sync` with the leader.
pub(super) async fn count(client: &Client) -> TestResult<usize> {
    let list = || async {
        client.sync("/").await?;
        client.get_children("/all").await
    };
    Ok(tokio::time::timeout(WAIT_TIMEOUT, retry_while(Error::is_connection_loss, list)).await??.len())
}

/// Returns the member's data files whose names start with `prefix`, oldest first.
fn files(ensemble: &ProcessEnsemble, id: i64, prefix: &str) -> std::io::Result<Vec<PathBuf>> {
    offline::files(&ensemble.member(id).data_dir(), prefix)
}

fn newest_log(ensemble: &ProcessEnsemble, id: i64) -> TestResult<PathBuf> {
    files(ensemble, id, "log.")?.pop().ok_or_else(|| "the member has no transaction log".into())
}

/// Returns the length of a transaction log without its trailing zero padding.
pub(super) fn written_len(log: &Path) -> TestResult<u64> {
    let bytes = fs::read(log)?;
    let last = bytes.iter().rposition(|byte| *byte != 0).ok_or("an empty log")?;
    Ok(u64::try_from(last + 1)?)
}
