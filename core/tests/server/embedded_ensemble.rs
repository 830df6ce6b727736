//! Tests fault injection on an embedded ensemble and its effect on clients.
#![cfg(all(feature = "server", feature = "client"))]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::assert_matches;
use std::time::Duration;

use menagerie_core::client::{Client, Version};
use menagerie_core::embedded::Ensemble;
use menagerie_core::server::ZabRole;
use menagerie_core::wire::CreateMode;

use super::wire::mntr_value;

/// Upper bound for any step, generous enough for a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_mins(1);

async fn client(hosts: String) -> Client {
    let client = Client::builder().hosts(hosts).session_timeout(Duration::from_secs(30)).connect_timeout(TEST_TIMEOUT);
    client.connect().await.unwrap()
}

/// Connects a client to one of the members `ids`.
async fn client_of(ensemble: &Ensemble, ids: &[i64]) -> Client {
    client(ids.iter().map(|id| ensemble.address(*id).unwrap().to_string()).collect::<Vec<_>>().join(",")).await
}

/// Connects a client to the member `id`, and waits until that member has caught up with the leader.
async fn synced_client_of(ensemble: &Ensemble, id: i64) -> Client {
    let client = client_of(ensemble, &[id]).await;
    client.sync("/").await.unwrap();
    client
}

/// Returns the ids of all members except `leader`.
fn others(ensemble: &Ensemble, leader: i64) -> Vec<i64> {
    ensemble.ids().into_iter().filter(|id| *id != leader).collect()
}

/// Creates `path`, retrying until the znode is known to exist.
async fn write(client: &Client, path: &str) {
    let written = async {
        loop {
            match client.create(path, "", CreateMode::Persistent).await {
                Ok(_) => return,
                Err(error) if error.is_node_exists() => return,
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, written).await.unwrap();
}

/// Tries to create `path`, and asserts that the client's isolated member does not acknowledge the write.
async fn assert_write_is_not_acknowledged(client: &Client, path: &str) {
    let mut states = client.states();
    tokio::select! {
        biased;
        created = client.create(path, "", CreateMode::Persistent) => {
            assert!(created.is_err(), "a minority must not commit");
        }
        // After a stall, the member may already have lost its quorum. The request then waits for a connection forever.
        _ = states.wait_for(|state| !state.is_connected()) => {}
    }
}

/// Returns the member's current epoch, or 0 if it is stopped or in leader election.
fn epoch(ensemble: &Ensemble, id: i64) -> u32 {
    match ensemble.role(id) {
        Some(ZabRole::Leading { epoch } | ZabRole::Following { epoch, .. } | ZabRole::Observing { epoch, .. }) => epoch,
        Some(ZabRole::Looking) | None => 0,
    }
}

/// Waits until the member has joined a later epoch. Its role is not checked, because on a slow machine it may be the
/// leader again by then.
async fn wait_for_later_epoch(ensemble: &Ensemble, id: i64, old_epoch: u32) {
    let joined = async {
        while epoch(ensemble, id) <= old_epoch {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, joined).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn ensemble_survives_a_leader_kill_and_the_old_leader_rejoins() {
    let mut ensemble = Ensemble::start(3).await.unwrap();
    let client = client(ensemble.connect_string()).await;
    write(&client, "/before").await;
    let leader = ensemble.leader().await;
    ensemble.kill(leader).await;
    write(&client, "/without").await;
    ensemble.restart(leader).await.unwrap();
    ensemble.ready().await;
    let back = synced_client_of(&ensemble, leader).await;
    assert!(back.exists("/before").await.unwrap().is_some() && back.exists("/without").await.unwrap().is_some());
    ensemble.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partitioned_leader_acknowledges_nothing_and_rejoins_after_healing() {
    let ensemble = Ensemble::builder(3).tick_time(Duration::from_millis(200)).start().await.unwrap();
    let leader = ensemble.leader().await;
    // Read the epoch before connecting. On a slow machine, another member may become leader during the connect. The
    // partition then causes no election, so an epoch read afterwards would never be exceeded.
    let old_epoch = epoch(&ensemble, leader);
    let isolated = client_of(&ensemble, &[leader]).await;
    ensemble.partition(&[leader]);
    assert_write_is_not_acknowledged(&isolated, "/alone").await;
    let majority = client_of(&ensemble, &others(&ensemble, leader)).await;
    write(&majority, "/many").await;
    ensemble.heal();
    wait_for_later_epoch(&ensemble, leader, old_epoch).await;
    let back = synced_client_of(&ensemble, leader).await;
    assert!(back.exists("/many").await.unwrap().is_some());
    ensemble.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_leader_is_replaced_and_rejoins_after_resuming() {
    let mut ensemble = Ensemble::builder(3).tick_time(Duration::from_millis(200)).start().await.unwrap();
    let client = client(ensemble.connect_string()).await;
    let leader = ensemble.leader().await;
    let old_epoch = epoch(&ensemble, leader);
    ensemble.pause(leader);
    write(&client, "/while-paused").await;
    assert_ne!(ensemble.leader().await, leader);
    ensemble.resume(leader);
    wait_for_later_epoch(&ensemble, leader, old_epoch).await;
    ensemble.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_observer_serves_and_does_not_vote() {
    let mut ensemble = Ensemble::builder(3).observers(1).start().await.unwrap();
    assert_matches!(ensemble.role(4), Some(ZabRole::Observing { .. }));
    let client = client_of(&ensemble, &[4]).await;
    write(&client, "/through-an-observer").await;
    let leader = ensemble.leader().await;
    let follower = ensemble.ids().into_iter().find(|id| *id != leader && *id != 4).unwrap();
    ensemble.kill(follower).await;
    write(&client, "/with-two-voters").await;
    ensemble.kill(leader).await;
    let lost =
        tokio::time::timeout(Duration::from_secs(1), client.create("/with-one", "", CreateMode::Persistent)).await;
    assert!(!matches!(lost, Ok(Ok(_))), "one of three voters is not a quorum");
    ensemble.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_leader_hands_over_without_a_timeout_or_data_loss() {
    // The tick is so long that the test times out if the handover waits for `syncLimit` or `initLimit`.
    let mut ensemble = Ensemble::builder(3).tick_time(Duration::from_mins(1)).start().await.unwrap();
    let client = client(ensemble.connect_string()).await;
    for round in 0..3 {
        let leader = ensemble.leader().await;
        write(&client, &format!("/before-{round}")).await;
        ensemble.stop_member(leader).await;
        write(&client, &format!("/after-{round}")).await;
        ensemble.restart(leader).await.unwrap();
        ensemble.ready().await;
    }
    client.sync("/").await.unwrap();
    for path in (0..3).flat_map(|round| [format!("/before-{round}"), format!("/after-{round}")]) {
        assert!(client.exists(path.as_str()).await.unwrap().is_some(), "{path}");
    }
    ensemble.stop().await;
}

/// Regression test: a follower's client went silent with its connection still open, as after a power failure. The
/// follower reported the session as active in every ping to the leader, so the client's locks were never released.
#[tokio::test(flavor = "multi_thread")]
async fn session_of_a_silent_client_on_a_follower_expires() {
    // Use a high `syncLimit` and `initLimit`, so that slow members do not cause an election. A new leader would restart
    // the session's timeout.
    let ensemble = Ensemble::builder(3).tick_time(Duration::from_millis(200)).limits(150);
    let ensemble = ensemble.max_session_timeout(TEST_TIMEOUT).start().await.unwrap();
    let leader = ensemble.leader().await;
    let watcher = client_of(&ensemble, &[leader]).await;
    let follower = others(&ensemble, leader)[0];
    let host = ensemble.address(follower).unwrap().to_string();
    let silent = Client::builder().hosts(host).session_timeout(Duration::from_secs(10)).connect_timeout(TEST_TIMEOUT);
    let silent = silent.connect().await.unwrap();
    silent.create("/held", "", CreateMode::Ephemeral).await.unwrap();
    ensemble.set_reachable(follower, false);
    let gone = async {
        while watcher.exists("/held").await.unwrap().is_some() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, gone).await.unwrap();
    ensemble.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snap_sync_under_load_yields_an_identical_tree() {
    let mut ensemble = Ensemble::builder(3).force_snapshots(true).start().await.unwrap();
    let leader = ensemble.leader().await;
    let client = client_of(&ensemble, &[leader]).await;
    let behind = others(&ensemble, leader)[0];
    ensemble.kill(behind).await;
    // Write more transactions than the leader keeps in memory for a DIFF sync.
    let calls: Vec<_> =
        (0..3_000).map(|n| client.create(&format!("/n{n:05}"), vec![b'x'; 500], CreateMode::Persistent)).collect();
    for call in calls {
        call.await.unwrap();
    }
    let mut load = tokio::task::JoinSet::new();
    load.spawn({
        let client = client.clone();
        async move {
            // Update in reverse order, so that the znodes serialized last change while the snapshot is being sent.
            for n in (0..3_000).rev().cycle() {
                if client.set_data(&format!("/n{n:05}"), "y", Version::Any).await.is_err() {
                    return;
                }
            }
        }
    });
    for _ in 0..3 {
        ensemble.restart(behind).await.unwrap();
        ensemble.ready().await;
        let follower = synced_client_of(&ensemble, behind).await;
        assert_eq!(follower.get_children("/").await.unwrap().len(), 3_001);
        assert_eq!(mntr_value(ensemble.address(behind).unwrap(), "zk_digest_mismatches_count").await, 0);
        follower.close().await.unwrap();
        ensemble.kill(behind).await;
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert!(load.try_join_next().is_none(), "a write failed, so the syncs ran without load");
    load.shutdown().await;
    ensemble.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_is_synced_from_the_disk_log_when_smaller_than_a_snapshot() {
    let mut ensemble = Ensemble::start(3).await.unwrap();
    let leader = ensemble.leader().await;
    let client = client_of(&ensemble, &[leader]).await;
    for n in 0..40 {
        client.create(&format!("/large{n:02}"), vec![b'x'; 50_000], CreateMode::Persistent).await.unwrap();
    }
    let behind = others(&ensemble, leader)[0];
    // Let this follower catch up before killing it, because the writes above can commit without it. If it missed ten of
    // them, the leader would later sync it with a snapshot instead of the log.
    synced_client_of(&ensemble, behind).await.close().await.unwrap();
    ensemble.kill(behind).await;
    // Write more than the 500 transactions that the leader keeps in memory, but far fewer bytes than the tree holds.
    let calls: Vec<_> = (0..3_000).map(|n| client.set_data("/large00", format!("{n}"), Version::Any)).collect();
    for call in calls {
        call.await.unwrap();
    }
    let before = mntr_value(ensemble.address(leader).unwrap(), "zk_diff_count").await;
    let snapshots = mntr_value(ensemble.address(leader).unwrap(), "zk_snap_count").await;
    ensemble.restart(behind).await.unwrap();
    ensemble.ready().await;
    assert_eq!(ensemble.leader().await, leader);
    assert_eq!(mntr_value(ensemble.address(leader).unwrap(), "zk_diff_count").await, before + 1);
    assert_eq!(mntr_value(ensemble.address(leader).unwrap(), "zk_snap_count").await, snapshots);
    // If the follower's tree differs from the leader's, the next transaction causes a digest mismatch.
    client.set_data("/large01", "after", Version::Any).await.unwrap();
    let follower = synced_client_of(&ensemble, behind).await;
    let (data, stat) = follower.get_data("/large00").await.unwrap();
    assert_eq!((&data[..], stat.version), (&b"2999"[..], 3_000));
    assert_eq!(mntr_value(ensemble.address(behind).unwrap(), "zk_digest_mismatches_count").await, 0);
    follower.close().await.unwrap();
    ensemble.kill(behind).await;
    // Write more bytes than the tree holds, so that a snapshot is cheaper than the log.
    for _ in 0..600 {
        client.set_data("/large00", vec![b'y'; 10_000], Version::Any).await.unwrap();
    }
    ensemble.restart(behind).await.unwrap();
    ensemble.ready().await;
    assert_eq!(mntr_value(ensemble.address(leader).unwrap(), "zk_snap_count").await, snapshots + 1);
    ensemble.stop().await;
}

/// Regression test: members bypassed the partitioning proxy by connecting to the address that the isolated member
/// advertised. The majority then kept electing the isolated member.
#[tokio::test(flavor = "multi_thread")]
async fn parallel_ensembles_elect_new_leaders_after_a_partition() {
    let mut ensembles = tokio::task::JoinSet::new();
    for _ in 0..8 {
        ensembles.spawn(async {
            let ensemble = Ensemble::builder(3).tick_time(Duration::from_millis(200)).limits(10).start().await.unwrap();
            let leader = ensemble.leader().await;
            let isolated = client_of(&ensemble, &[leader]).await;
            ensemble.partition(&[leader]);
            // This uncommitted proposal gives the isolated leader the highest zxid.
            assert_write_is_not_acknowledged(&isolated, "/lonely").await;
            write(&client_of(&ensemble, &others(&ensemble, leader)).await, "/without").await;
        });
    }
    ensembles.join_all().await;
}

/// Regression test: right after `resume`, `leader` returned the deposed leader if its ID was lower than the new one's.
#[tokio::test(flavor = "multi_thread")]
async fn resumed_leader_is_not_mistaken_for_the_current_one() {
    let mut ensemble = Ensemble::builder(3).tick_time(Duration::from_millis(200)).start().await.unwrap();
    loop {
        let old = ensemble.leader().await;
        let old_epoch = epoch(&ensemble, old);
        ensemble.pause(old);
        let new = ensemble.leader().await;
        ensemble.resume(old);
        assert_eq!(ensemble.leader().await, new);
        if old < new {
            break;
        }
        wait_for_later_epoch(&ensemble, old, old_epoch).await;
    }
    ensemble.stop().await;
}
