//! Recipes on three members in containers, through every fault that Docker can cause. `core/packaging/test containers` builds the image and runs
//! these; without an image they are skipped.

mod workload;

use menagerie_core::server::ServerId;
use menagerie_recipes::Counter;
use menagerie_recipes::testing::container::testcontainers::ImageExt;
use menagerie_recipes::testing::container::testcontainers::core::client::docker_client_instance;
use menagerie_recipes::testing::container::testcontainers::runners::AsyncRunner;
use menagerie_recipes::testing::container::{Ensemble, EnsembleBuilder, IMAGE_VARIABLE, Menagerie};
use menagerie_recipes::testing::{Result, Service, eventually, soon};
use workload::Workload;

#[tokio::test]
async fn a_server_serves_when_it_has_started_and_keeps_its_data_over_a_clean_stop() -> Result {
    let Some(image) = image() else { return Ok(()) };
    let server = Menagerie::default().with_label("menagerie.test", image).with_cap_drop("ALL").start().await?;
    for expected in 1..=2 {
        let port = server.get_host_port_ipv4(Menagerie::CLIENT_PORT).await?;
        let client = Service::external(format!("127.0.0.1:{port}")).client().await?;
        assert_eq!(Counter::at("/starts").on(&client).add(1).await?.post, expected);
        client.close().await?;
        server.stop_with_timeout(Some(50)).await?;
        assert_eq!(server.exit_code().await?, Some(0));
        server.start().await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_leader_is_killed() -> Result {
    under_load(Ensemble::builder(3), async |ensemble, workload| {
        let leader = ensemble.leader().await?;
        ensemble.kill(leader).await?;
        others_go_on(ensemble, leader).await?;
        workload.goes_on().await?;
        ensemble.restart(leader).await
    })
    .await
}

#[tokio::test]
async fn the_leader_is_paused() -> Result {
    under_load(Ensemble::builder(3), async |ensemble, _| {
        let leader = ensemble.leader().await?;
        ensemble.pause(leader).await?;
        others_go_on(ensemble, leader).await?;
        ensemble.resume(leader).await
    })
    .await
}

#[tokio::test]
async fn the_leader_is_disconnected() -> Result {
    under_load(Ensemble::builder(3), async |ensemble, _| {
        let leader = ensemble.leader().await?;
        ensemble.disconnect(leader).await?;
        others_go_on(ensemble, leader).await?;
        ensemble.heal().await
    })
    .await
}

#[tokio::test]
async fn the_network_is_cut_in_two() -> Result {
    under_load(Ensemble::builder(3), async |ensemble, workload| {
        let leader = ensemble.leader().await?;
        ensemble.partition(&[leader]).await?;
        others_go_on(ensemble, leader).await?;
        workload.goes_on().await?;
        ensemble.heal().await
    })
    .await
}

#[tokio::test]
async fn the_names_of_running_members_get_new_addresses() -> Result {
    under_load(Ensemble::builder(3), async |ensemble, workload| {
        let before = named_address(ensemble).await?;
        ensemble.change_addresses().await?;
        assert_ne!(named_address(ensemble).await?, before);
        workload.goes_on().await
    })
    .await
}

#[tokio::test]
async fn members_are_restarted_one_by_one() -> Result {
    under_load(Ensemble::builder(3), async |ensemble, workload| {
        for id in ensemble.ids() {
            ensemble.stop_member(id).await?;
            assert_eq!(ensemble.container(id)?.exit_code().await?, Some(0));
            workload.goes_on().await?;
            ensemble.restart(id).await?;
            ensemble.ready().await?;
        }
        Ok(())
    })
    .await
}

/// From the image in `MENAGERIE_TEST_OLD_IMAGE`; without one, to new containers of the same.
#[tokio::test]
async fn members_are_upgraded_one_by_one() -> Result {
    let old = std::env::var("MENAGERIE_TEST_OLD_IMAGE").map(|image| Menagerie::new(&image)).unwrap_or_default();
    under_load(Ensemble::builder(3).image(old), async |ensemble, workload| {
        for id in ensemble.ids() {
            ensemble.replace(id, &Menagerie::default()).await?;
            ensemble.ready().await?;
            workload.goes_on().await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn the_leaders_disk_fills_and_it_comes_back_when_there_is_room() -> Result {
    let builder = Ensemble::builder(3).disk_size(32 << 20).env("ZOO_CFG_minFreeDiskInKb", "8192");
    under_load(builder.env("ZOO_PRE_ALLOC_SIZE", "64"), async |ensemble, workload| {
        let leader = ensemble.leader().await?;
        ensemble.occupy_disk(leader, 24 << 20).await?;
        logs(ensemble, leader, "the disk is almost full").await?;
        others_go_on(ensemble, leader).await?;
        workload.goes_on().await?;
        ensemble.occupy_disk(leader, 0).await?;
        logs(ensemble, leader, "there is room on the disk again").await
    })
    .await
}

fn image() -> Option<String> {
    let skip =
        |_: &_| println!("skipped: {IMAGE_VARIABLE} names no image; `core/packaging/test containers` builds one");
    std::env::var(IMAGE_VARIABLE).inspect_err(skip).ok()
}

/// Recipes work before and after the fault, break no promise, and every member has all that they did.
async fn under_load(builder: EnsembleBuilder, fault: impl AsyncFnOnce(&mut Ensemble, &Workload) -> Result) -> Result {
    if image().is_none() {
        return Ok(());
    }
    let mut ensemble = builder.start().await?;
    let outcome = Box::pin(async {
        let workload = Workload::start(&ensemble.connect_string()).await?;
        workload.goes_on().await?;
        fault(&mut ensemble, &workload).await?;
        ensemble.ready().await?;
        workload.goes_on().await?;
        workload.finish(&ensemble).await
    })
    .await;
    if outcome.is_err() {
        for id in ensemble.ids() {
            println!("--- member {id}\n{}", log(&ensemble, id).await?);
        }
    }
    outcome
}

/// The lost member serves nobody, and the other two take a write.
async fn others_go_on(ensemble: &Ensemble, lost: ServerId) -> Result {
    let modes = eventually(
        "the other two serve alone",
        || async { Ok(ensemble.modes().await) },
        |modes| modes.len() == 2 && !modes.contains_key(&lost) && modes.values().any(|mode| mode == "leader"),
    );
    let hosts = modes.await?.into_keys().map(|id| ensemble.address(id)).collect::<Result<Vec<_>>>()?;
    let client = workload::connect(&hosts.join(",")).await?;
    soon("a write without the lost member", Counter::at("/majority").on(&client).add(1)).await??;
    Ok(())
}

/// The address that the name `zk1` leads to.
async fn named_address(ensemble: &Ensemble) -> Result<String> {
    let container = docker_client_instance().await?.inspect_container(ensemble.container(1)?.id(), None).await?;
    let mut networks = container.network_settings.and_then(|settings| settings.networks).into_iter().flatten();
    let named = networks.find(|(_, endpoint)| endpoint.aliases.iter().flatten().any(|alias| alias == "zk1"));
    Ok(named.and_then(|(_, endpoint)| endpoint.ip_address).ok_or("zk1 has no address")?)
}

async fn logs(ensemble: &Ensemble, id: ServerId, words: &str) -> Result {
    eventually(words, || async { Ok(log(ensemble, id).await?.contains(words)) }, |found| *found).await.map(drop)
}

async fn log(ensemble: &Ensemble, id: ServerId) -> Result<String> {
    Ok(String::from_utf8(ensemble.container(id)?.stderr_to_vec().await?)?)
}
