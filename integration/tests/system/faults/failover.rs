//! Kills the leader under load several times. Writes must continue under a new leader, every acknowledged write must be
//! present exactly once, and the killed member must catch up. `harness failover` runs more rounds, compares with
//! ZooKeeper and measures the downtime.

use std::time::Duration;

use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::failover::{FailoverTest, FailoverTrigger};
use menagerie_integration::harness::software::ServerSoftware;

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_loses_no_writes_when_the_leader_is_killed() -> TestResult {
    fail_over(&ServerSoftware::menagerie()?, &[FailoverTrigger::Kill; 3]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_loses_no_writes_when_the_leader_is_killed() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    fail_over(&zookeeper, &[FailoverTrigger::Kill; 2]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn graceful_changes_of_the_leader_lose_no_writes_and_no_sessions() -> TestResult {
    fail_over(&ServerSoftware::menagerie()?, &[FailoverTrigger::Move, FailoverTrigger::Restart, FailoverTrigger::Move])
        .await
}

async fn fail_over(software: &ServerSoftware, changes: &[FailoverTrigger]) -> TestResult {
    let mut failover = FailoverTest::start(software).await?;
    for (change, round) in changes.iter().zip(0..) {
        let outcome = failover.round(*change, Duration::from_millis(50 + round * 130)).await?;
        assert_ne!(outcome.leader, outcome.successor);
        assert!(outcome.acknowledged >= 100, "{outcome:?}");
        println!("{outcome:?}");
    }
    failover.ensemble.wait_until_consistent()?;
    Ok(())
}
