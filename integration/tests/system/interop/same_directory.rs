//! Runs Menagerie and ZooKeeper alternately on one data directory. Each must serve the tree that the other left,
//! including every `Stat` field, and open sessions must survive the switch.

use menagerie_core::client::{Client, CreateOptions, Version};
use menagerie_core::wire::{Acl, CreateMode, Id, Perms};
use menagerie_integration::TestResult;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::walk::{read_tree, restart_and_compare};

/// Server settings. A low `snapCount` produces snapshots and several log files in a small test, and TTL znodes must be
/// enabled explicitly. `session.zookeeperPasswords` lets ZooKeeper resume the sessions that Menagerie opened.
const SETTINGS: &[(&str, &str)] = &[
    ("snapCount", "60"),
    ("maxSessionTimeout", "60000"),
    ("extendedTypesEnabled", "true"),
    ("session.zookeeperPasswords", "true"),
];

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_serves_a_menagerie_directory_and_hands_it_back() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    alternate_servers(&[ServerSoftware::menagerie()?, zookeeper, ServerSoftware::menagerie()?]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_serves_a_zookeeper_directory_and_hands_it_back() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    alternate_servers(&[zookeeper.clone(), ServerSoftware::menagerie()?, zookeeper]).await
}

async fn alternate_servers(softwares: &[ServerSoftware]) -> TestResult {
    let [first, others @ ..] = softwares else { return Err("the list of servers is empty".into()) };
    let mut server = ServerProcess::start_with(first.clone(), SETTINGS)?;
    let session = server.connect().await?;
    session.create("/ephemeral", "of a session that lives on", CreateMode::Ephemeral).await?;
    write(&session, "turn-0").await?;
    let mut before = read_tree(&session).await?;

    for (turn, software) in others.iter().enumerate() {
        // Alternate between a graceful stop and a kill.
        if turn % 2 == 0 {
            server.stop()?;
        } else {
            server.kill()?;
        }
        restart_and_compare(&mut server, software, &session, &before).await?;
        assert!(before.len() > 90, "only {} znodes", before.len());

        write(&session, &format!("turn-{}", turn + 1)).await?;
        before = read_tree(&session).await?;
    }
    session.close().await?;
    Ok(())
}

/// Writes a varied history under `folder`, with enough transactions to roll the log. It includes sequential, ephemeral,
/// container and TTL znodes, data and ACL changes, a delete, and a successful and a failed multi.
async fn write(client: &Client, folder: &str) -> TestResult {
    let folder = format!("/{folder}");
    client.create(&folder, "", CreateMode::Persistent).await?;
    for number in 0..80_u8 {
        let data = vec![number; usize::from(number)];
        client.create(&format!("{folder}/s-"), data, CreateMode::PersistentSequential).await?;
    }
    client.create(&format!("{folder}/es-"), "x", CreateMode::EphemeralSequential).await?;
    client.create(&format!("{folder}/ünï-数据"), "ключ", CreateMode::Persistent).await?;
    client.create(&format!("{folder}/container"), "", CreateMode::Container).await?;
    client.create(&format!("{folder}/container/child"), "", CreateMode::Persistent).await?;
    let ttl = CreateOptions::from(CreateMode::PersistentWithTtl).ttl(std::time::Duration::from_hours(24));
    client.create(&format!("{folder}/ttl"), "", ttl).await?;

    let changed = format!("{folder}/changed");
    client.create(&changed, "0", CreateMode::Persistent).await?;
    for version in 0..5 {
        client.set_data(&changed, vec![0xff; 300], Version::Is(version)).await?;
    }
    let id = Id::new("digest", "amos:V8mWYo1CX8UFWzfOSIlfhCpyo0k=");
    let acl = vec![Acl { perms: Perms::ALL, id }, Acl { perms: Perms::READ, id: Id::new("world", "anyone") }];
    client.set_acl(&changed, acl, Version::Any).await?;
    client.create(&format!("{folder}/deleted"), "", CreateMode::Persistent).await?;
    client.delete(&format!("{folder}/deleted"), Version::Any).await?;
    let multi = client.multi().create(&format!("{folder}/multi"), "", CreateMode::Persistent);
    let multi = multi.set_data(&format!("{folder}/multi"), "m", Version::Is(0)).check(&folder, Version::Any);
    multi.commit().await?;
    // A failed multi consumes a zxid and changes nothing.
    let failing = client.multi().delete(&changed, Version::Any).check(&folder, Version::Is(77)).commit().await;
    assert!(failing.is_err_and(|error| error.multi_failure().is_some_and(|(index, _)| index == 1)));
    Ok(())
}
