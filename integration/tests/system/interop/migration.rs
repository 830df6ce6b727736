//! Rolling migration under load: three ZooKeeper members are replaced by Menagerie one at a time, and then back. No
//! acknowledged write may be lost, no session may expire, and no lock may have two holders. `harness migration` does
//! the same with an optimised build and takes measurements.

use menagerie_integration::TestResult;
use menagerie_integration::faults::rolling::RollingMigrationHarness;
use menagerie_integration::harness::software::ServerSoftware;

#[tokio::test(flavor = "multi_thread")]
async fn rolling_migration_to_menagerie_and_back_under_load() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let menagerie = ServerSoftware::menagerie()?;
    let mut rolling = RollingMigrationHarness::start(&zookeeper).await?;
    let forward = rolling.migrate_to(&menagerie).await?;
    assert_eq!(forward.len(), 3);
    assert_eq!(forward[2].previous_mode, "leader", "the leader must be replaced last");
    let back = rolling.migrate_to(&zookeeper).await?;
    assert_eq!(back.len(), 3);
    assert!(forward.iter().chain(&back).all(|step| step.acknowledged > 0 && step.locks > 0));
    rolling.finish().await
}
