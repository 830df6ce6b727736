//! Tests Menagerie's client against a ZooKeeper ensemble: connecting to a read-only server, moving to a read-write
//! server, and reconfiguring the ensemble.

use std::time::Duration;

use menagerie_core::client::{Client, ReconfigBuilder, SessionState, WatchedEventKind};
use menagerie_core::wire::{CreateMode, ErrorCode, digest_id};
use menagerie_integration::TestResult;
use menagerie_integration::harness::client::error_code;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::software::ServerSoftware;

/// Timeout for the whole test, generous enough for a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_mins(5);

const SETTINGS: [(&str, &str); 6] = [
    ("skipACL", "no"),
    ("maxSessionTimeout", "120000"),
    ("standaloneEnabled", "false"),
    ("readonlymode.enabled", "true"),
    ("localSessionsEnabled", "true"),
    ("localSessionsUpgradingEnabled", "true"),
];

#[tokio::test(flavor = "multi_thread")]
async fn client_moves_from_read_only_to_read_write_and_reconfigures_zookeeper() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let ensemble_builder = ProcessEnsembleBuilder::three(&zookeeper)?.dynamic().set_all(&SETTINGS);
    let mut ensemble =
        ensemble_builder.set("DigestAuthenticationProvider.superDigest", &digest_id("super:secret")).prepare()?;
    tokio::time::timeout(TEST_TIMEOUT, scenario(&mut ensemble)).await?
}

async fn scenario(ensemble: &mut ProcessEnsemble) -> TestResult {
    ensemble.member_mut(1).start()?;
    ensemble.wait("server 1 is not read-only", |it| {
        it.member(1).four_letter_word("isro").ok().filter(|answer| answer == "ro")
    })?;
    let builder = Client::builder().hosts(ensemble.connect_string()).session_timeout(Duration::from_mins(1));
    let client = builder.clone().allow_read_only(true).connect_timeout(TEST_TIMEOUT).connect().await?;
    assert_eq!(client.state(), SessionState::ConnectedReadOnly);
    assert!(client.exists("/zookeeper").await?.is_some());
    let refused = client.create("/a", "", CreateMode::Ephemeral).await;
    assert!(refused.is_err_and(|error| error.is_read_only() && !error.may_have_applied()));
    let (_, created) = client.exists_and_watch("/a").await?;
    let read_only_session = client.session_id();
    let read_write_only = builder.connect_timeout(Duration::from_secs(1)).connect().await;
    assert!(
        read_write_only.is_err_and(|error| error.is_timeout()),
        "a client without `allow_read_only` must not accept a read-only server"
    );

    ensemble.member_mut(2).start()?;
    client.states().wait_for(|state| state == SessionState::Connected).await;
    assert_ne!(client.session_id(), read_only_session, "the read-only session must be replaced by a global one");
    let made = client.create("/a", "", CreateMode::Ephemeral).await?;
    assert_eq!(made.stat.ephemeral_owner, client.session_id());
    assert_eq!(created.changed().await.kind, WatchedEventKind::NodeCreated);

    let app = client.chroot("/app")?;
    let (members, stat, watch) = app.config_and_watch().await?;
    assert_eq!(members.participant_count(), 3);
    let clients: Vec<u16> = members.members.values().filter_map(|member| Some(member.client.as_ref()?.port)).collect();
    assert_eq!(clients, ensemble.members().iter().map(|member| member.spec().client).collect::<Vec<_>>());
    let change = ReconfigBuilder::incremental().leave(3);
    assert_eq!(error_code(app.reconfigure(&change).await), Some(ErrorCode::NoAuth));
    client.add_auth("digest", "super:secret").await?;
    let stale = app.reconfigure(&change.clone().expect_version(members.version + 1)).await;
    assert_eq!(error_code(stale), Some(ErrorCode::BadVersion));
    let (fewer, changed) = app.reconfigure(&change.expect_version(members.version)).await?;
    assert_eq!(fewer.members.keys().copied().collect::<Vec<_>>(), [1, 2]);
    assert!(fewer.version > members.version && changed.mzxid > stat.mzxid);
    let event = watch.changed().await;
    assert_eq!((event.kind, event.path.as_str()), (WatchedEventKind::NodeDataChanged, "/zookeeper/config"));
    let (again, _) = app.reconfigure(&ReconfigBuilder::whole(members)).await?;
    assert_eq!(again.members.len(), 3);
    client.close().await?;
    Ok(())
}
