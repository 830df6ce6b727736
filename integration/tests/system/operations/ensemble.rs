//! Basic ensemble tests, run on both implementations so that they also validate the `ProcessEnsemble` harness: electing
//! a leader, surviving a killed or paused leader, resyncing a wiped member, and moving a client port with `reconfig`.

use menagerie_core::client::{Client, ReconfigBuilder, SessionState};
use menagerie_core::wire::ensemble::ConfiguredMember;
use menagerie_core::wire::{CreateMode, HostPort};
use menagerie_integration::harness::ensemble::client::create_with_retry;
use menagerie_integration::harness::ensemble::{MemberVotingRole, ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::four_letter;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::{TestResult, port};

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_ensemble_recovers_from_member_failures() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    lose_and_recover_members(&zookeeper).await
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_ensemble_recovers_from_member_failures() -> TestResult {
    lose_and_recover_members(&ServerSoftware::menagerie()?).await
}

async fn lose_and_recover_members(software: &ServerSoftware) -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::new(&vec![software.clone(); 4])?.observer(4).start()?;
    assert_eq!(ensemble.member(4).health().map(|health| health.mode).as_deref(), Some("observer"));
    assert_eq!(ensemble.member(4).spec().role, MemberVotingRole::Observer);
    let client = ensemble.connect().await?;
    create_with_retry(&client, "/a").await?;

    let first = ensemble.wait_for_leader()?;
    ensemble.member_mut(first).kill9()?;
    let second = ensemble.wait_for_leader()?;
    assert_ne!(first, second);
    create_with_retry(&client, "/b").await?;
    ensemble.member(second).pause()?;
    ensemble.member_mut(first).start()?;
    ensemble.wait("no new leader was elected", |it| it.leader().filter(|id| *id != second))?;
    create_with_retry(&client, "/c").await?;
    ensemble.member(second).resume()?;
    ensemble.wait_until_all_serve()?;

    let follower = (1..=3).find(|id| Some(*id) != ensemble.leader()).ok_or("the ensemble has no follower")?;
    assert!(ensemble.member_mut(follower).terminate()?.is_some());
    ensemble.member(follower).wipe()?;
    ensemble.start_and_wait(&[follower])?;
    if !matches!(software, ServerSoftware::Menagerie(_)) {
        read_until_converged(&mut ensemble).await?;
    }
    let zxid = ensemble.wait_until_consistent()?;
    assert!(zxid.epoch() >= 3, "{zxid}");
    let children = client.get_children("/").await?;
    assert!(["a", "b", "c"].iter().all(|name| children.iter().any(|it| it == name)), "{children:?}");
    Ok(())
}

/// Sends reads to every member until all report the same state. A ZooKeeper member sometimes applies a committed
/// transaction only when the next request arrives.
async fn read_until_converged(ensemble: &mut ProcessEnsemble) -> TestResult {
    let mut clients = Vec::new();
    for id in ensemble.ids() {
        clients.push(ensemble.connect_to(&[id]).await?);
    }
    let runtime = tokio::runtime::Handle::current();
    let send_reads = || clients.iter().for_each(|client| drop(runtime.block_on(client.exists("/"))));
    tokio::task::block_in_place(|| ensemble.wait_until_in_sync_with(&send_reads))?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reconfig_moves_a_client_port_on_zookeeper() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    move_a_client_port(&zookeeper).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reconfig_moves_a_client_port_on_menagerie() -> TestResult {
    move_a_client_port(&ServerSoftware::menagerie()?).await
}

/// Checks a `reconfig` of a member's client port. The member must move to the new port without a restart, leave open
/// connections unaffected, and keep the new port after a restart.
async fn move_a_client_port(software: &ServerSoftware) -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::three(software)?.dynamic().start()?;
    let leader = ensemble.wait_for_leader()?;
    let moving = ensemble.follower()?;
    let admin_client = ensemble.connect_to(&[leader]).await?;
    let existing_client = ensemble.connect_to(&[moving]).await?;
    let session = existing_client.session_id();

    let (old, new) = (ensemble.member(moving).spec().client_address(), port::free()?);
    let mut member: ConfiguredMember = ensemble.member(moving).spec().dynamic_value().parse()?;
    member.client = Some(HostPort { host: "127.0.0.1".to_owned(), port: new });
    admin_client.reconfigure(&ReconfigBuilder::incremental().join(moving, member)).await?;
    ensemble.wait("the member does not listen on the new port", |_| four_letter::send(new, "srvr").ok())?;
    ensemble.wait("the member still listens on the old port", |_| std::net::TcpStream::connect(old).err())?;
    existing_client.create("/written", "", CreateMode::Persistent).await?;
    assert!(existing_client.session_id() == session && existing_client.state() == SessionState::Connected);

    ensemble.member_mut(moving).restart()?;
    ensemble.wait("the member does not serve on the new port after a restart", |_| {
        four_letter::SrvrStatus::parse(&four_letter::send(new, "srvr").ok()?)
    })?;
    let moved = Client::builder().hosts(format!("127.0.0.1:{new}")).connect().await?;
    moved.sync("/").await?;
    assert!(moved.exists("/written").await?.is_some());
    Ok(())
}
