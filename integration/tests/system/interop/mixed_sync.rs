//! Tests mixed ZooKeeper and Menagerie ensembles: DIFF, TRUNC and SNAP sync in both directions, sessions that move
//! between the implementations, replacing all ZooKeeper members through `reconfig`, and reconfiguration and reaping as
//! seen through a follower.

use std::fs;
use std::time::Duration;

use menagerie_core::client::{Client, CreateOptions, Error, ReconfigBuilder, Version};
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::client::{self, retry_while};
use menagerie_integration::harness::ensemble::logs::MergedEnsembleTxnLog;
use menagerie_integration::harness::ensemble::{
    MemberProcess, MemberVotingRole, ProcessEnsemble, ProcessEnsembleBuilder, TestMemberSpec, WAIT_TIMEOUT,
};
use menagerie_integration::harness::mixed::{
    MIXED_LAYOUTS, MenagerieAndZooKeeperSoftware, MixedEnsembleLayout, letter,
};
use menagerie_integration::harness::{offline, wait};
use tokio::sync::{Semaphore, SemaphorePermit};

/// Limits the tests in this module to three concurrent ensembles, because each one runs several processes.
static ENSEMBLE_PERMITS: Semaphore = Semaphore::const_new(3);

/// The way in which a leader synced a learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LearnerSyncMode {
    Diff,
    Trunc,
    Snap,
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_learner_syncs_from_a_menagerie_leader() -> TestResult {
    check_diff_and_snap_sync(&MIXED_LAYOUTS[0]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_learner_syncs_from_a_zookeeper_leader() -> TestResult {
    check_diff_and_snap_sync(&MIXED_LAYOUTS[1]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_truncates_an_uncommitted_proposal_for_a_zookeeper_leader() -> TestResult {
    check_trunc_sync(&MIXED_LAYOUTS[0]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_truncates_an_uncommitted_proposal_for_a_menagerie_leader() -> TestResult {
    check_trunc_sync(&MIXED_LAYOUTS[3]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_leader_commits_with_acks_from_a_menagerie_follower() -> TestResult {
    commits_with_one_follower(&MIXED_LAYOUTS[1]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_leader_commits_with_acks_from_a_zookeeper_follower() -> TestResult {
    commits_with_one_follower(&MIXED_LAYOUTS[0]).await
}

/// Checks that a mixed ensemble still commits after one follower is killed, when every commit needs an acknowledgement
/// from the other implementation.
async fn commits_with_one_follower(layout: &MixedEnsembleLayout) -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    let mut ensemble = layout.start(layout.builder(&pair)?)?;
    let (leader, follower) = (ensemble.wait_for_leader()?, layout.client_member(&ensemble)?);
    let victim = ensemble.ids().into_iter().find(|id| ![leader, follower].contains(id)).ok_or("no third member")?;
    let client = ensemble.connect_to(&[follower]).await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    let reader = ensemble.connect_to(&[victim]).await?;
    reader.sync("/").await?;
    assert!(reader.exists("/node").await?.is_some(), "{}", layout.name());
    reader.close().await?;

    ensemble.member_mut(victim).kill9()?;
    write(&client, 20).await?;
    let reader = ensemble.connect_to(&[leader]).await?;
    reader.sync("/").await?;
    assert_eq!(reader.get_data("/node").await?.1.version, 20, "{}", layout.name());
    assert_eq!(ensemble.wait_until_all_serve()?, leader, "{}", layout.name());
    // This check fails if two members' logs disagree about a transaction, or if the zxids have a gap.
    MergedEnsembleTxnLog::default().finish(&mut ensemble)?;
    Ok(())
}

/// Checks that a learner gets a DIFF after a short absence, and a SNAP after its data directory was wiped.
async fn check_diff_and_snap_sync(layout: &MixedEnsembleLayout) -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    let mut ensemble = layout.start(layout.builder(&pair)?)?;
    let learner = layout.client_member(&ensemble)?;
    let client = ensemble.connect().await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    write(&client, 10).await?;
    wait_until_node_is_logged(&mut ensemble, learner)?;
    for (wiped, expected) in [(false, LearnerSyncMode::Diff), (true, LearnerSyncMode::Snap)] {
        ensemble.member_mut(learner).terminate()?;
        if wiped {
            ensemble.member(learner).wipe()?;
            // Write more transactions than a leader keeps in memory. Otherwise even an empty member would get a DIFF.
            write(&client, 600).await?;
        }
        write(&client, 10).await?;
        let sync_mode = restart_and_sync(&mut ensemble, learner)?;
        assert_eq!(sync_mode, expected, "{}, wiped: {wiped}", layout.name());
        write_and_compare_digests(&mut ensemble, &client).await?;
    }
    Ok(())
}

/// A ZooKeeper follower acknowledges every transaction that it receives in a DIFF.
///
/// Regression test: if an earlier leader had proposed these transactions, a Menagerie leader treated the ACKs as a
/// protocol error. It disconnected the follower right after the sync, and stepped down if it needed that follower for
/// its quorum.
#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_follower_stays_connected_after_acking_an_earlier_epoch() -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    let layout = &MIXED_LAYOUTS[0];
    let mut ensemble = layout.start(layout.builder(&pair)?)?;
    let learner = layout.client_member(&ensemble)?;
    let client = ensemble.connect().await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    wait_until_node_is_logged(&mut ensemble, learner)?;
    ensemble.member_mut(learner).terminate()?;
    write(&client, 50).await?;
    let leader = ensemble.wait_for_leader()?;
    ensemble.member_mut(leader).restart()?;
    let elected = ensemble.wait_until_all_serve()?;
    assert_eq!(elected, leader, "with equal histories, the member with the higher id must win");
    assert_eq!(restart_and_sync(&mut ensemble, learner)?, LearnerSyncMode::Diff);
    // Writes through this follower reach the leader after its ACKs for the DIFF.
    let via_member = ensemble.connect_to(&[learner]).await?;
    write(&via_member, 5).await?;
    let log = ensemble.member(leader).log();
    assert!(!log.contains("disconnecting learner"), "{}", ensemble.log_tails());
    Ok(())
}

/// A learner must get a DIFF from the Menagerie leader's on-disk log if it missed more transactions than the leader
/// keeps in memory, but too few to make a snapshot cheaper.
#[tokio::test(flavor = "multi_thread")]
async fn lagging_zookeeper_learner_syncs_from_the_on_disk_log() -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    let layout = &MIXED_LAYOUTS[0];
    let mut ensemble = layout.start(layout.builder(&pair)?.set("snapshotSizeFactor", "100000"))?;
    let learner = layout.client_member(&ensemble)?;
    let leader = ensemble.wait_for_leader()?;
    let client = ensemble.connect().await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    write(&client, 10).await?;
    wait_until_node_is_logged(&mut ensemble, learner)?;
    ensemble.member_mut(learner).terminate()?;
    write(&client, 2_000).await?;
    assert_eq!(restart_and_sync(&mut ensemble, learner)?, LearnerSyncMode::Diff);
    assert!(ensemble.member(leader).log().contains("syncing learner from the on-disk log"), "{}", ensemble.log_tails());
    write_and_compare_digests(&mut ensemble, &client).await
}

/// Checks TRUNC sync. The leader logs a proposal that no follower receives, and is killed. After the others have
/// elected a new leader, the old one must truncate that proposal.
async fn check_trunc_sync(layout: &MixedEnsembleLayout) -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    let mut ensemble = layout.start(with_long_timeouts(layout.builder(&pair)?))?;
    let old = ensemble.wait_for_leader()?;
    let client = ensemble.connect_to(&[old]).await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    write(&client, 10).await?;
    kill_leader_with_uncommitted_proposal(&mut ensemble, old, &client)?;
    // The new epoch must stay empty, or the leader would send a snapshot.
    assert_eq!(restart_and_sync(&mut ensemble, old)?, LearnerSyncMode::Trunc, "{}", layout.name());
    check_proposal_is_discarded(&mut ensemble, old).await
}

/// Regression test: a Menagerie leader sent TRUNC where a ZooKeeper leader sends SNAP. A ZooKeeper learner then kept an
/// uncommitted transaction, because the zxid to truncate to was not in its log.
#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_discards_an_uncommitted_proposal_that_follows_its_snapshot() -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    let mut ensemble = with_long_timeouts(pair.builder("oot")?).start()?;
    let zookeeper = 3;
    ensemble.member_mut(zookeeper).terminate()?;
    ensemble.member(zookeeper).wipe()?;
    let leader = ensemble.wait_until_all_serve()?;
    let client = ensemble.connect_to(&[leader]).await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    write(&client, 600).await?;
    // Creating a session later would put a committed transaction in the ZooKeeper member's log.
    let credentials = client.detach().await?;
    assert_eq!(restart_and_sync(&mut ensemble, zookeeper)?, LearnerSyncMode::Snap);
    ensemble.member_mut(leader).kill9()?;
    assert_eq!(ensemble.wait_until_all_serve()?, zookeeper, "with equal histories, the higher id must win");
    ensemble.rejoin(leader)?;
    let client = client::builder(ensemble.connect_string_of(&[zookeeper])).resume(credentials).connect().await?;
    kill_leader_with_uncommitted_proposal(&mut ensemble, zookeeper, &client)?;
    write(&ensemble.connect_to(&[leader]).await?, 5).await?;
    ensemble.rejoin(zookeeper)?;
    check_proposal_is_discarded(&mut ensemble, zookeeper).await
}

/// Keeps a leader from stepping down while its followers are paused, and sessions from expiring while a member starts.
/// An expiry would add a transaction, which changes the kind of sync.
fn with_long_timeouts(builder: ProcessEnsembleBuilder) -> ProcessEnsembleBuilder {
    builder.set("syncLimit", "100").set("minSessionTimeout", "600000").set("maxSessionTimeout", "600000")
}

/// Makes the leader `old` log the creation of `/uncommitted`, which no follower receives, and kills it. Returns once a
/// member that runs the other software leads.
fn kill_leader_with_uncommitted_proposal(ensemble: &mut ProcessEnsemble, old: i64, client: &Client) -> TestResult {
    let followers = ensemble.ids_except(old);
    for id in &followers {
        ensemble.member(*id).pause()?;
    }
    let lost = client.create("/uncommitted", "", CreateMode::Persistent);
    ensemble.wait_until("the leader did not log the proposal", |it| has_logged(it.member(old), "/uncommitted"))?;
    ensemble.member_mut(old).kill9()?;
    for id in &followers {
        // Killing the paused follower discards its socket buffers, so it never reads the proposal.
        ensemble.member_mut(*id).kill_and_restart()?;
    }
    drop(lost);
    let new = ensemble.wait_until_all_serve()?;
    assert_ne!(letter(ensemble.member(new)), letter(ensemble.member(old)));
    Ok(())
}

async fn check_proposal_is_discarded(ensemble: &mut ProcessEnsemble, id: i64) -> TestResult {
    let via_member = ensemble.connect_to(&[id]).await?;
    via_member.sync("/").await?;
    assert_eq!(via_member.exists("/uncommitted").await?, None, "{}", ensemble.log_tails());
    write_and_compare_digests(ensemble, &via_member).await
}

/// Finds both servers, and waits for a permit to run an ensemble. Returns `None` if ZooKeeper is not installed.
async fn software_and_permit() -> TestResult<Option<(MenagerieAndZooKeeperSoftware, SemaphorePermit<'static>)>> {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(None) };
    Ok(Some((pair, ENSEMBLE_PERMITS.acquire().await?)))
}

/// Writes past the next digest, which members record every 128 transactions, and checks that all members agree.
async fn write_and_compare_digests(ensemble: &mut ProcessEnsemble, client: &Client) -> TestResult {
    write(client, 130).await?;
    Ok(ensemble.wait_until_consistent().map(drop)?)
}

/// Waits until member `id` has logged the creation of `/node`. The other members can commit without it, and a learner
/// that restarts with an empty log may get a SNAP instead of a DIFF.
fn wait_until_node_is_logged(ensemble: &mut ProcessEnsemble, id: i64) -> TestResult {
    Ok(ensemble.wait_until("the learner did not log /node", |it| has_logged(it.member(id), "/node"))?)
}

fn has_logged(member: &MemberProcess, text: &str) -> bool {
    let files = offline::files(&member.data_dir(), "log.").unwrap_or_default();
    let mut logs = files.iter().filter_map(|file| fs::read(file).ok());
    logs.any(|log| log.windows(text.len()).any(|window| window == text.as_bytes()))
}

/// Starts a member, waits until it serves, and returns how it was synced. The sync mode comes from the log output of
/// the Menagerie member involved, which is either the learner or the leader.
fn restart_and_sync(ensemble: &mut ProcessEnsemble, id: i64) -> TestResult<LearnerSyncMode> {
    let leader = ensemble.wait_for_leader()?;
    let menagerie_side = if letter(ensemble.member(id)) == 'o' { id } else { leader };
    let before = ensemble.member(menagerie_side).log().len();
    assert_eq!(ensemble.rejoin(id)?, leader, "the leader changed during the sync");
    let log = ensemble.member(menagerie_side).log();
    let log = log.get(before..).unwrap_or_default();
    let logged = |messages: [&str; 2]| messages.iter().any(|messages| log.contains(messages));
    if logged(["installing the leader's snapshot", "plan=Snap"]) {
        Ok(LearnerSyncMode::Snap)
    } else if logged(["truncating the transaction log to match the leader", "plan=Trunc"]) {
        Ok(LearnerSyncMode::Trunc)
    } else {
        Ok(LearnerSyncMode::Diff)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn session_moves_between_implementations() -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    for layout in [MIXED_LAYOUTS[0], MIXED_LAYOUTS[3]] {
        let mut ensemble = layout.start(layout.builder(&pair)?)?;
        let leader = ensemble.wait_for_leader()?;
        let follower = layout.client_member(&ensemble)?;
        for (from, to) in [(follower, leader), (leader, follower)] {
            let path = format!("/from-{from}");
            let first = ensemble.connect_to(&[from]).await?;
            let session = first.session_id();
            first.create(&path, "", CreateMode::Ephemeral).await?;
            let credentials = first.detach().await?;
            let hosts = ensemble.connect_string_of(&[to]);
            let second = client::builder(hosts).resume(credentials).connect().await?;
            assert_eq!(second.session_id(), session, "{}: {from} to {to}", layout.name());
            let owner = second.exists(&path).await?.map(|stat| stat.ephemeral_owner);
            assert_eq!(owner, Some(session), "{}: {from} to {to}", layout.name());
            // Closing the session on the other implementation must delete its ephemeral znode on the original member
            // too.
            second.close().await?;
            let last = ensemble.connect_to(&[from]).await?;
            last.sync("/").await?;
            assert_eq!(last.exists(&path).await?, None, "{}: {from} to {to}", layout.name());
            last.close().await?;
        }
    }
    Ok(())
}

/// A session and its ephemeral znode survive the loss of a Menagerie leader or a ZooKeeper leader.
#[tokio::test(flavor = "multi_thread")]
async fn session_survives_the_loss_of_either_kind_of_leader() -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    for layout in [MIXED_LAYOUTS[2], MIXED_LAYOUTS[1]] {
        let mut ensemble = layout.start(layout.builder(&pair)?)?;
        let leader = ensemble.wait_for_leader()?;
        let client = ensemble.connect().await?;
        let session = client.session_id();
        client.create("/held", "", CreateMode::Ephemeral).await?;
        ensemble.member_mut(leader).kill9()?;
        ensemble.wait_for_leader()?;
        let held = retry_while(Error::is_connection_loss, || client.exists("/held"));
        let owner = tokio::time::timeout(WAIT_TIMEOUT, held).await??.map(|stat| stat.ephemeral_owner);
        assert_eq!((client.session_id(), owner), (session, Some(session)), "{}", layout.name());
        client.close().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reconfig_replaces_zookeeper_members_with_menagerie() -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    let mut ensemble = ProcessEnsembleBuilder::three(&pair.zookeeper)?.dynamic().start()?;
    let client = ensemble.connect().await?;
    client.create("/node", "kept", CreateMode::Persistent).await?;
    for old in ensemble.ids_with_leader_last()? {
        let new = ensemble.add(pair.menagerie.clone(), MemberVotingRole::Participant)?;
        ensemble.member_mut(new).start()?;
        let member = ensemble.member(new).spec().dynamic_value().parse()?;
        let running: Vec<i64> = ensemble.running().map(|it| it.spec().id).collect();
        let client = ensemble.connect_to(&running).await?;
        client.reconfigure(&ReconfigBuilder::incremental().join(new, member)).await?;
        ensemble.wait_until_serving(new)?;
        tokio::time::timeout(WAIT_TIMEOUT, leave(&client, old)).await??;
        ensemble.member_mut(old).terminate()?;
        ensemble.wait_until_all_serve()?;
        client.close().await?;
    }
    let menagerie_ids: Vec<i64> = ensemble.running().map(|it| it.spec().id).collect();
    assert_eq!(ensemble.running().map(letter).collect::<String>(), "ooo", "{menagerie_ids:?}");
    let client = ensemble.connect_to(&menagerie_ids).await?;
    let (members, _) = client.config().await?;
    assert_eq!(members.members.keys().copied().collect::<Vec<_>>(), menagerie_ids);
    let (data, _) = client.get_data("/node").await?;
    assert_eq!(data.as_ref(), b"kept");
    write_and_compare_digests(&mut ensemble, &client).await
}

/// Checks reconfiguration and the reaping of container and TTL znodes under each kind of leader, with the client at a
/// follower of the other implementation.
#[tokio::test(flavor = "multi_thread")]
async fn reconfig_and_reaping_work_through_a_mixed_follower() -> TestResult {
    let Some((pair, _permit)) = software_and_permit().await? else { return Ok(()) };
    for layout in [MIXED_LAYOUTS[0], MIXED_LAYOUTS[3]] {
        let builder = layout.builder(&pair)?.dynamic().set("extendedTypesEnabled", "true");
        let builder = builder.set("znode.container.checkIntervalMs", "300");
        let mut ensemble = layout.start(builder)?;
        let leader = ensemble.wait_for_leader()?;
        let client = ensemble.connect_to(&[layout.client_member(&ensemble)?]).await?;
        let at_leader = ensemble.connect_to(&[leader]).await?;

        // An observer can be added to the configuration before it is running.
        let absent = TestMemberSpec { role: MemberVotingRole::Observer, ..TestMemberSpec::on_loopback(9)? };
        let (listed, _) =
            client.reconfigure(&ReconfigBuilder::incremental().join(9, absent.dynamic_value().parse()?)).await?;
        assert!(listed.members.contains_key(&9), "{}: {listed}", layout.name());
        at_leader.sync("/").await?;
        assert_eq!(at_leader.config().await?.0, listed, "{}", layout.name());
        let (listed, _) = client.reconfigure(&ReconfigBuilder::incremental().leave(9)).await?;
        assert_eq!(listed.members.keys().copied().collect::<Vec<_>>(), ensemble.ids(), "{}", layout.name());

        client.create("/container", "", CreateMode::Container).await?;
        client.create("/container/last", "", CreateMode::Persistent).await?;
        let short = CreateOptions::new(CreateMode::Persistent).ttl(Duration::from_millis(1));
        client.create("/short", "", short).await?;
        client.delete("/container/last", Version::Any).await?;
        for path in ["/container", "/short"] {
            // Poll the leader too: a ZooKeeper leader may apply a committed transaction only when the next request
            // arrives.
            let is_gone = async || Ok(at_leader.exists(path).await?.is_none() && client.exists(path).await?.is_none());
            let is_reaped = wait::until_async(WAIT_TIMEOUT, is_gone).await?;
            assert!(is_reaped, "{}: {path} was not reaped\n{}", layout.name(), ensemble.log_tails());
        }
    }
    Ok(())
}

/// Removes member `old` from the ensemble. If it is the leader, the reply may be lost; the function then reads the
/// configuration and retries if needed.
async fn leave(client: &Client, old: i64) -> TestResult {
    loop {
        match client.reconfigure(&ReconfigBuilder::incremental().leave(old)).await {
            Err(error) if is_interrupted(&error) => {}
            done => return Ok(done.map(drop)?),
        }
        let members = async {
            client.sync("/").await?;
            client.config().await
        };
        match members.await {
            Ok((members, _)) if !members.members.contains_key(&old) => return Ok(()),
            Err(error) if !error.is_connection_loss() => return Err(error.into()),
            _ => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Sets `/node` `count` times in sequence, retrying after connection losses caused by member restarts.
async fn write(client: &Client, count: usize) -> TestResult {
    for _ in 0..count {
        retry_while(is_interrupted, || client.set_data("/node", "kept", Version::Any)).await?;
    }
    Ok(())
}

/// Returns whether a call failed only because its connection or its reply was lost.
fn is_interrupted(error: &Error) -> bool {
    error.is_connection_loss() || error.may_have_applied()
}
