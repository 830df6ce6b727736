//! Runs recipes against servers in Docker containers. Most tests inject faults into a three-member ensemble.
//!
//! `core/packaging/test containers` builds the image and runs these tests. They are skipped if no image is configured.

mod workload;

use menagerie_core::server::ServerId;
use menagerie_recipes::Counter;
use menagerie_recipes::testing::container::testcontainers::ImageExt;
use menagerie_recipes::testing::container::testcontainers::core::client::docker_client_instance;
use menagerie_recipes::testing::container::testcontainers::runners::AsyncRunner;
use menagerie_recipes::testing::container::{
    DockerEnsemble, DockerEnsembleBuilder, IMAGE_VARIABLE, MenagerieDockerImage,
};
use menagerie_recipes::testing::{Result, TestService, eventually, soon};
use workload::RecipeInvariantWorkload;

#[tokio::test]
async fn server_keeps_its_data_across_a_clean_restart() -> Result {
    let Some(image) = image() else { return Ok(()) };
    let server =
        MenagerieDockerImage::default().with_label("menagerie.test", image).with_cap_drop("ALL").start().await?;
    for expected in 1..=2 {
        let port = server.get_host_port_ipv4(MenagerieDockerImage::CLIENT_PORT).await?;
        let client = TestService::external(format!("127.0.0.1:{port}")).client().await?;
        assert_eq!(Counter::at("/starts").on(&client).add(1).await?.post, expected);
        client.close().await?;
        server.stop_with_timeout(Some(50)).await?;
        assert_eq!(server.exit_code().await?, Some(0));
        server.start().await?;
    }
    Ok(())
}

/// Regression test: each call of `service` had a new test directory, and counted only the watches in that directory.
#[tokio::test]
async fn service_of_an_ensemble_counts_all_watches() -> Result {
    let Some(_) = image() else { return Ok(()) };
    let ensemble = DockerEnsemble::start(3).await?;
    let client = ensemble.service().client().await?;
    let _leaked = client.get_children_and_watch("/").await?;
    assert_eq!(ensemble.service().watches().await?, 1);
    assert_eq!(ensemble.service().path("a"), ensemble.service().path("a"));
    Ok(())
}

#[tokio::test]
async fn recipes_survive_a_killed_leader() -> Result {
    under_load(DockerEnsemble::builder(3), async |ensemble, workload| {
        let leader = ensemble.leader().await?;
        ensemble.kill(leader).await?;
        assert_majority_serves(ensemble, leader).await?;
        workload.wait_for_progress().await?;
        ensemble.restart(leader).await
    })
    .await
}

#[tokio::test]
async fn recipes_survive_a_paused_leader() -> Result {
    under_load(DockerEnsemble::builder(3), async |ensemble, _| {
        let leader = ensemble.leader().await?;
        ensemble.pause(leader).await?;
        assert_majority_serves(ensemble, leader).await?;
        ensemble.resume(leader).await
    })
    .await
}

#[tokio::test]
async fn recipes_survive_a_disconnected_leader() -> Result {
    under_load(DockerEnsemble::builder(3), async |ensemble, _| {
        let leader = ensemble.leader().await?;
        ensemble.disconnect(leader).await?;
        assert_majority_serves(ensemble, leader).await?;
        ensemble.heal().await
    })
    .await
}

#[tokio::test]
async fn recipes_survive_a_network_partition() -> Result {
    under_load(DockerEnsemble::builder(3), async |ensemble, workload| {
        let leader = ensemble.leader().await?;
        ensemble.partition(&[leader]).await?;
        assert_majority_serves(ensemble, leader).await?;
        workload.wait_for_progress().await?;
        ensemble.heal().await
    })
    .await
}

#[tokio::test]
async fn recipes_survive_member_address_changes() -> Result {
    under_load(DockerEnsemble::builder(3), async |ensemble, workload| {
        let before = zk1_address(ensemble).await?;
        ensemble.change_addresses().await?;
        assert_ne!(zk1_address(ensemble).await?, before);
        workload.wait_for_progress().await
    })
    .await
}

#[tokio::test]
async fn recipes_survive_a_rolling_restart() -> Result {
    under_load(DockerEnsemble::builder(3), async |ensemble, workload| {
        for id in ensemble.ids() {
            ensemble.stop_member(id).await?;
            assert_eq!(ensemble.container(id)?.exit_code().await?, Some(0));
            workload.wait_for_progress().await?;
            ensemble.restart(id).await?;
            ensemble.ready().await?;
        }
        Ok(())
    })
    .await
}

/// Upgrades from the image in `MENAGERIE_TEST_OLD_IMAGE`. If that variable is unset, replaces each container with a new
/// one from the same image.
#[tokio::test]
async fn recipes_survive_a_rolling_upgrade() -> Result {
    let old = std::env::var("MENAGERIE_TEST_OLD_IMAGE").map_or_default(|image| MenagerieDockerImage::new(&image));
    under_load(DockerEnsemble::builder(3).image(old), async |ensemble, workload| {
        for id in ensemble.ids() {
            ensemble.replace(id, &MenagerieDockerImage::default()).await?;
            ensemble.ready().await?;
            workload.wait_for_progress().await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn leader_with_a_full_disk_rejoins_when_space_is_freed() -> Result {
    let builder = DockerEnsemble::builder(3).disk_size(32 << 20).env("ZOO_CFG_minFreeDiskInKb", "8192");
    under_load(builder.env("ZOO_PRE_ALLOC_SIZE", "64"), async |ensemble, workload| {
        let leader = ensemble.leader().await?;
        ensemble.occupy_disk(leader, 24 << 20).await?;
        wait_for_log(ensemble, leader, "the disk is almost full").await?;
        assert_majority_serves(ensemble, leader).await?;
        workload.wait_for_progress().await?;
        ensemble.occupy_disk(leader, 0).await?;
        wait_for_log(ensemble, leader, "disk space is available again").await
    })
    .await
}

fn image() -> Option<String> {
    let skip =
        |_: &_| println!("skipped: {IMAGE_VARIABLE} is not set; `core/packaging/test containers` builds an image");
    std::env::var(IMAGE_VARIABLE).inspect_err(skip).ok()
}

/// Runs `fault` under a workload. Checks that the recipes make progress before and after it, that their invariants
/// hold, and that every member has all the writes.
async fn under_load(
    builder: DockerEnsembleBuilder,
    fault: impl AsyncFnOnce(&mut DockerEnsemble, &RecipeInvariantWorkload) -> Result,
) -> Result {
    if image().is_none() {
        return Ok(());
    }
    let mut ensemble = builder.start().await?;
    let outcome = Box::pin(async {
        let workload = RecipeInvariantWorkload::start(&ensemble.connect_string()).await?;
        workload.wait_for_progress().await?;
        fault(&mut ensemble, &workload).await?;
        ensemble.ready().await?;
        workload.wait_for_progress().await?;
        workload.finish(&ensemble).await
    })
    .await;
    if outcome.is_err() {
        for id in ensemble.ids() {
            println!("--- member {id}\n{}", member_log(&ensemble, id).await?);
        }
    }
    outcome
}

/// Checks that the member with the id `lost` stops serving and that the other two members accept a write.
async fn assert_majority_serves(ensemble: &DockerEnsemble, lost: ServerId) -> Result {
    let modes = eventually(
        "only the other two members serve",
        || async { Ok(ensemble.modes().await) },
        |modes| modes.len() == 2 && !modes.contains_key(&lost) && modes.values().any(|mode| mode == "leader"),
    );
    let hosts = modes.await?.into_keys().map(|id| ensemble.address(id)).collect::<Result<Vec<_>>>()?;
    let client = workload::connect(&hosts.join(",")).await?;
    soon("a write commits without the lost member", Counter::at("/majority").on(&client).add(1)).await??;
    Ok(())
}

/// Returns the IP address that the hostname `zk1` resolves to.
async fn zk1_address(ensemble: &DockerEnsemble) -> Result<String> {
    let container = docker_client_instance().await?.inspect_container(ensemble.container(1)?.id(), None).await?;
    let mut networks = container.network_settings.and_then(|settings| settings.networks).into_iter().flatten();
    let named = networks.find(|(_, endpoint)| endpoint.aliases.iter().flatten().any(|alias| alias == "zk1"));
    Ok(named.and_then(|(_, endpoint)| endpoint.ip_address).ok_or("zk1 has no address")?)
}

async fn wait_for_log(ensemble: &DockerEnsemble, id: ServerId, text: &str) -> Result {
    eventually(text, || async { Ok(member_log(ensemble, id).await?.contains(text)) }, |found| *found).await.map(drop)
}

async fn member_log(ensemble: &DockerEnsemble, id: ServerId) -> Result<String> {
    Ok(String::from_utf8(ensemble.container(id)?.stderr_to_vec().await?)?)
}
