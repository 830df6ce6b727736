//! Tests members whose trees differ although their files are valid. Only a member that a quorum contradicts may discard
//! its tree, and a healthy ensemble must raise no alarm.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use menagerie_core::client::Version;
use menagerie_core::inspect::activity::MemberReport;
use menagerie_core::state::tree::SnapshotCursor;
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{self, Disk, RealDisk, StorageRecoveryOptions};
use menagerie_core::wire::CreateMode;
use menagerie_core::wire::txn::{Txn, TxnHeader};
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::{MemberProcess, ProcessEnsemble, ProcessEnsembleBuilder, rejoin};
use menagerie_integration::harness::mixed::{MenagerieAndZooKeeperSoftware, MixedEnsembleLayout};
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::wait;

use super::liveness::three;

/// Time allowed for a comparison of the trees, which takes one round trip.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(30);

/// Regression test: a member served its fuzzy snapshot before it had the commits that complete it, and logged a digest
/// mismatch for each of them.
#[tokio::test(flavor = "multi_thread")]
async fn rejoin_by_snapshot_under_writes_raises_no_alarm() -> TestResult {
    rejoin::run(Duration::ZERO, 2, Duration::ZERO).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn diverged_follower_serves_no_client_until_it_has_a_new_copy() -> TestResult {
    let mut ensemble = start(three()?).await?;
    let victim = ensemble.follower()?;
    ensemble.member_mut(victim).terminate()?;
    corrupt(ensemble.member(victim))?;
    ensemble.rejoin(victim)?;
    assert_eq!(read(&ensemble, victim).await?, "right");
    assert_only_outvoted(&ensemble, Some(victim));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn diverged_leader_steps_down_and_no_follower_copies_it() -> TestResult {
    let mut ensemble = start(three()?).await?;
    restart_with_diverged_leader(&mut ensemble).await?;
    ensemble.member_mut(2).start()?;
    let is_replaced = wait::until(VERDICT_TIMEOUT, || ensemble.leader().is_some_and(|leader| leader != 3));
    assert!(is_replaced, "the diverged member still leads\n{}", ensemble.log_tails());
    ensemble.wait_until_all_serve()?;
    for id in ensemble.ids() {
        assert_eq!(read(&ensemble, id).await?, "right", "member {id}");
    }
    assert_only_outvoted(&ensemble, Some(3));
    ensemble.wait_until("a dispute remains", |ensemble| !ensemble.running().any(is_disputed))?;
    Ok(())
}

/// A leader whose tree differs from its follower's must not send a snapshot to an empty member. The leader and the copy
/// would then outvote the only correct member.
#[tokio::test(flavor = "multi_thread")]
async fn disputed_leader_sends_no_snapshot() -> TestResult {
    let mut ensemble = start(three()?.set("snapshotSizeFactor", "0")).await?;
    restart_with_diverged_leader(&mut ensemble).await?;
    let has_dispute = wait::until(VERDICT_TIMEOUT, || ensemble.running().all(is_disputed));
    ensemble.member(2).wipe()?;
    ensemble.member_mut(2).start()?;
    let is_withheld = ensemble.wait("the leader ignores the empty member", |ensemble| {
        let is_withheld = ensemble.member(3).log().contains("withholding a snapshot");
        (is_withheld || ensemble.member(2).health().is_some()).then_some(is_withheld)
    })?;
    assert!(is_withheld && has_dispute, "the empty member copied the diverged tree\n{}", ensemble.log_tails());
    assert_eq!([read(&ensemble, 1).await?, read(&ensemble, 3).await?], ["right", "wrong"]);
    assert!(ensemble.member(1).log().contains("no quorum agrees on one"));
    assert_only_outvoted(&ensemble, None);
    Ok(())
}

/// Regression test: a restarted leader learned of a dispute from its only follower, and withheld the snapshot. It also
/// refused a DIFF because of its size, so no quorum ever formed.
#[tokio::test(flavor = "multi_thread")]
async fn restarted_leader_syncs_a_disputing_follower_from_its_log() -> TestResult {
    let mut ensemble = start(three()?).await?;
    stop_with_complete_logs(&mut ensemble)?;
    [2, 3].into_iter().try_for_each(|id| corrupt(ensemble.member(id)))?;
    std::fs::write(ensemble.member(2).version_dir().join("unconfirmedCopy"), "")?;
    assert_eq!(ensemble.start_and_wait(&[1, 3])?, 3);
    ensemble.rejoin(2)?;
    assert!(wait::until(VERDICT_TIMEOUT, || is_disputed(ensemble.member(1))), "{}", ensemble.log_tails());
    let client = ensemble.connect_to(&[1]).await?;
    assert!(MemberReport::from_json(&client.member_report(false).await?)?.is_tree_disputed);
    client.close().await?;

    ensemble.member(1).pause()?;
    let has_one_learner = || ensemble.member(3).counter("learners") == Some(1);
    assert!(wait::until(VERDICT_TIMEOUT, has_one_learner), "{}", ensemble.log_tails());
    let client = ensemble.connect_to(&[3]).await?;
    try_join_all((0..2000).map(|_| client.set_data("/", "", Version::Any))).await?;
    client.close().await?;
    ensemble.kill_members(&[2, 3])?;
    ensemble.member_mut(3).start()?;
    ensemble.member(1).resume()?;
    ensemble.wait_until_all_serve()?;
    assert_eq!(read(&ensemble, 1).await?, "right");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_member_is_no_witness() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let layout = MixedEnsembleLayout { voters: "too", observers: "", leader: 'o' };
    let mut ensemble = start(layout.builder(&pair)?).await?;
    let leader = layout.ensure_leader(&mut ensemble)?;
    let victim = if leader == 3 { 2 } else { 3 };
    ensemble.member_mut(victim).terminate()?;
    corrupt(ensemble.member(victim))?;
    ensemble.rejoin(victim)?;
    let has_dispute = wait::until(VERDICT_TIMEOUT, || [2, 3].iter().all(|id| is_disputed(ensemble.member(*id))));
    assert!(has_dispute, "no member reports the difference\n{}", ensemble.log_tails());
    assert_eq!([read(&ensemble, 1).await?, read(&ensemble, victim).await?], ["right", "wrong"]);
    assert_only_outvoted(&ensemble, None);
    Ok(())
}

/// Starts an ensemble in which all members have `/value`. Unless a member runs ZooKeeper, also waits until no member
/// has the `unconfirmedCopy` file, which marks a tree from a leader's snapshot that has not been compared yet.
async fn start(builder: ProcessEnsembleBuilder) -> TestResult<ProcessEnsemble> {
    let mut ensemble = builder.start()?;
    let client = ensemble.connect().await?;
    client.create("/value", "right", CreateMode::Persistent).await?;
    for _ in 0..10 {
        client.set_data("/", "", Version::Any).await?;
    }
    client.close().await?;
    ensemble.wait_until_in_sync()?;
    ensemble.wait_until("a copy was not confirmed", |ensemble| {
        let is_mixed = ensemble.members().iter().any(|it| matches!(it.software(), ServerSoftware::ZooKeeper(_)));
        let has_copy = ensemble.members().iter().any(|it| it.version_dir().join("unconfirmedCopy").exists());
        is_mixed || !has_copy
    })?;
    Ok(ensemble)
}

/// Stops all members, corrupts member 3, and starts only members 1 and 3. Member 3 leads, because its id is higher.
async fn restart_with_diverged_leader(ensemble: &mut ProcessEnsemble) -> TestResult {
    stop_with_complete_logs(ensemble)?;
    corrupt(ensemble.member(3))?;
    assert_eq!(ensemble.start_and_wait(&[1, 3])?, 3);
    // `read` opens and closes a session, which commits transactions that carry the diverged leader's digests.
    assert_eq!(read(ensemble, 1).await?, "right");
    Ok(())
}

/// Kills all members once they have logged the same transactions.
fn stop_with_complete_logs(ensemble: &mut ProcessEnsemble) -> TestResult {
    // A member can apply a transaction before it has logged it, so wait until every log reaches the last zxid.
    let last = ensemble.wait_until_in_sync()?;
    ensemble.wait_until("a log is incomplete", |ensemble| {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let has_all = |member: &MemberProcess| {
            let dir = member.version_dir();
            let state = storage::state_at(&disk, &dir, &dir, &StorageRecoveryOptions::default(), || last);
            state.is_ok_and(|state| state.tree.last_zxid() == last)
        };
        ensemble.members().iter().all(has_all)
    })?;
    ensemble.members().iter().try_for_each(MemberProcess::pause)?;
    ensemble.kill_members(&[1, 2, 3])?;
    Ok(())
}

/// Gives a stopped member a valid snapshot in which `/value` is wrong, as faulty memory would.
fn corrupt(member: &MemberProcess) -> TestResult {
    let (disk, dir): (Arc<dyn Disk>, _) = (Arc::new(RealDisk), member.version_dir());
    let mut state = storage::recover(&disk, &dir, &dir, &StorageRecoveryOptions::default())?;
    let change = Txn::SetData { path: "/value".to_owned(), data: Some("wrong".into()), version: 0 };
    state.tree.apply(&TxnHeader::default(), &change, &mut Vec::new());
    let (cursor, options) = (SnapshotCursor::new(&state.tree), SnapshotWriteOptions::default());
    snapshot::write(disk.as_ref(), &dir, cursor, &state.sessions, &options, |visit| visit(&state.tree))?;
    Ok(())
}

async fn read(ensemble: &ProcessEnsemble, id: i64) -> TestResult<String> {
    let client = ensemble.connect_to(&[id]).await?;
    let (data, _) = client.get_data("/value").await?;
    client.close().await?;
    Ok(String::from_utf8_lossy(&data).into_owned())
}

fn is_disputed(member: &MemberProcess) -> bool {
    member.counter("menagerie_tree_disputed") == Some(1)
}

fn assert_only_outvoted(ensemble: &ProcessEnsemble, victim: Option<i64>) {
    for member in ensemble.members() {
        let is_outvoted = member.log().contains("tree differs from that of a quorum");
        assert_eq!(is_outvoted, Some(member.spec().id) == victim, "{}", ensemble.log_tails());
    }
    if let Some(victim) = victim {
        assert_eq!(ensemble.member(victim).counter("menagerie_tree_outvoted"), Some(1));
    }
}
