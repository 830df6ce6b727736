//! Tests mixed ZooKeeper and Menagerie ensembles with weights, hierarchical groups and IPv6 addresses.

use std::net::{Ipv6Addr, TcpListener};

use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::client::create_with_retry;
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::requirement::skip_or_fail;

/// Checks an ensemble in which member 1 outweighs the other two together, so it has a quorum alone and they have none
/// without it. `letters` has one letter per member: `o` for Menagerie, `t` for ZooKeeper.
async fn check_weighted_quorum(letters: &str) -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let builder = pair.builder(letters)?.set("group.1", "1:2:3").set("weight.1", "3");
    let mut ensemble = builder.set("weight.2", "1").set("weight.3", "1").start()?;
    let client = ensemble.connect().await?;
    client.create("/all", "", CreateMode::Persistent).await?;
    ensemble.kill_members(&[2, 3])?;
    ensemble.wait("member 1 does not lead alone", |it| it.leader().filter(|id| *id == 1))?;
    create_with_retry(&client, "/alone").await?;
    ensemble.start_and_wait(&[2, 3])?;
    ensemble.wait_until_consistent()?;

    ensemble.member_mut(1).kill9()?;
    ensemble.wait_until("members 2 and 3 are still serving", |it| {
        [2, 3].iter().all(|id| it.member(*id).health().is_none())
    })?;
    // Wait long enough for members 2 and 3 to elect a leader, if they had a quorum.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    assert_eq!(ensemble.leader(), None);
    ensemble.start_and_wait(&[1])?;
    assert!(client.exists("/alone").await?.is_some());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn weighted_quorum_with_a_heavy_menagerie_member() -> TestResult {
    check_weighted_quorum("oto").await
}

#[tokio::test(flavor = "multi_thread")]
async fn weighted_quorum_with_a_heavy_zookeeper_member() -> TestResult {
    check_weighted_quorum("too").await
}

/// With two groups, a quorum needs a majority in both. Losing one member of each group is tolerated; losing the
/// majority of one group is not.
#[tokio::test(flavor = "multi_thread")]
async fn hierarchical_quorum_needs_majorities_in_a_majority_of_groups() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut ensemble = pair.builder("ototoo")?.set("group.1", "1:2:3").set("group.2", "4:5:6").start()?;
    let client = ensemble.connect().await?;
    ensemble.kill_members(&[1, 4])?;
    ensemble.wait_until_all_serve()?;
    create_with_retry(&client, "/four").await?;
    // Four of six members will be running, which is a simple majority, but group 1 will have lost two of its three.
    ensemble.start_and_wait(&[4])?;
    ensemble.member_mut(2).kill9()?;
    ensemble.wait_until("members are still serving without a quorum", |it| {
        [3, 4, 5, 6].iter().all(|id| it.member(*id).health().is_none())
    })?;
    ensemble.start_and_wait(&[1])?;
    create_with_retry(&client, "/five").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_clients_connect_over_ipv6() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_err() {
        return Ok(skip_or_fail("ipv6", "this machine has no IPv6")?);
    }
    let mut builder = pair.builder("oto")?;
    for id in 1..=3 {
        builder = builder.configure_member(id, |spec| spec.host = Ipv6Addr::LOCALHOST.into());
    }
    let mut ensemble = builder.start()?;
    assert!(ensemble.connect_string().starts_with("[::1]:"));
    let client = ensemble.connect().await?;
    create_with_retry(&client, "/six").await?;
    let first = ensemble.wait_for_leader()?;
    ensemble.member_mut(first).kill9()?;
    ensemble.wait_until_all_serve()?;
    create_with_retry(&client, "/still").await?;
    ensemble.start_and_wait(&[first])?;
    ensemble.wait_until_consistent()?;
    Ok(())
}
