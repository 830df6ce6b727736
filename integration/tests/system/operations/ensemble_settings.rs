//! Tests settings in a running ensemble: `readonlymode.enabled`, `standaloneEnabled`, `leaderServes`,
//! `quorumListenOnAllIPs`, `jute.maxbuffer` and `dynamicConfigFile`.

use std::assert_matches;
use std::fs;
use std::io::ErrorKind;

use menagerie_core::client::{ReconfigBuilder, SessionState};
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::client::{self, retry_while};
use menagerie_integration::harness::ensemble::client::create_with_retry;
use menagerie_integration::harness::ensemble::{MemberVotingRole, ProcessEnsembleBuilder};
use menagerie_integration::harness::raw::RawConnection;
use menagerie_integration::harness::software::ServerSoftware;

use super::new_voters::lacks_quorum;

#[tokio::test(flavor = "multi_thread")]
async fn member_serves_read_only_clients_until_there_is_a_leader() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.set("readonlymode.enabled", "true").start()?;
    create_with_retry(&ensemble.connect().await?, "/there").await?;
    ensemble.wait_until_consistent()?;
    ensemble.kill_members(&[2, 3])?;
    ensemble.wait_until_read_only(1)?;
    let reader = client::builder(ensemble.connect_string()).allow_read_only(true).connect().await?;
    assert_eq!(reader.state(), SessionState::ConnectedReadOnly);
    assert!(reader.exists("/there").await?.is_some());
    let refused = reader.create("/refused", "", CreateMode::Persistent).await;
    assert!(refused.is_err_and(|error| error.is_read_only()));
    ensemble.member_mut(2).start()?;
    reader.states().wait_for(|state| state == SessionState::Connected).await;
    create_with_retry(&reader, "/written").await
}

/// Regression test: `stat` lacked the line that ZooKeeper prints after the version in read-only mode.
#[test]
fn stat_and_srvr_announce_read_only_mode() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.set("readonlymode.enabled", "true").start()?;
    ensemble.wait_until_consistent()?;
    ensemble.kill_members(&[2, 3])?;
    ensemble.wait_until_read_only(1)?;
    for word in ["srvr", "stat"] {
        let answer = ensemble.member(1).four_letter_word(word)?;
        assert_eq!(answer.lines().nth(1), Some("READ-ONLY mode; serving only read-only clients"), "{word}: {answer}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn single_member_grows_to_three_and_survives_losing_the_first() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(1)?.dynamic().set("standaloneEnabled", "false").start()?;
    let client = ensemble.connect().await?;
    create_with_retry(&client, "/from-the-first").await?;
    for _ in 0..2 {
        let new = ensemble.add(ServerSoftware::menagerie()?, MemberVotingRole::Participant)?;
        ensemble.member_mut(new).start()?;
        let join = ReconfigBuilder::incremental().join(new, ensemble.member(new).spec().dynamic_value().parse()?);
        // `reconfig` fails until a quorum of the new configuration has synced with the leader.
        retry_while(lacks_quorum, || client.reconfigure(&join)).await?;
        ensemble.wait_until_serving(new)?;
    }
    assert_eq!(client.config().await?.0.participant_count(), 3);
    // Until the followers know that the last reconfig is committed, an election also needs a quorum of members 1 and 2.
    for id in [2, 3] {
        let follower = ensemble.connect_to(&[id]).await?;
        follower.sync("/").await?;
        assert_eq!(follower.config().await?.0.participant_count(), 3);
        follower.close().await?;
    }
    ensemble.member_mut(1).kill9()?;
    ensemble.wait_until_all_serve()?;
    let client = ensemble.connect().await?;
    assert!(client.exists("/from-the-first").await?.is_some());
    create_with_retry(&client, "/without-it").await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_rejects_clients_when_leader_serves_is_off() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.set("leaderServes", "no").start()?;
    let client = ensemble.connect().await?;
    for path in ["/first", "/second"] {
        let leader = ensemble.wait_until_all_serve()?;
        let port = ensemble.member(leader).spec().client;
        let refused = RawConnection::open(port).and_then(|mut connection| connection.open_session(10_000));
        let refused = refused.map_err(|error| error.kind());
        assert_matches!(refused, Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset));
        create_with_retry(&client, path).await?;
        // Force a new election, to check that a follower stops serving clients when it becomes the leader.
        ensemble.member_mut(leader).restart()?;
    }
    Ok(())
}

/// With `quorumListenOnAllIPs`, a member must accept peers at an address that is not in its own `server.N` line. Here
/// each member lists itself at 127.0.0.1 and its peers at 127.0.0.2.
#[tokio::test(flavor = "multi_thread")]
async fn listen_on_all_ips_accepts_peers_at_unlisted_addresses() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.set("quorumListenOnAllIPs", "true").prepare()?;
    for member in ensemble.members() {
        let own = format!("server.{}=", member.spec().id);
        let elsewhere = |line: &str| match line.strip_prefix("server.") {
            Some(_) if !line.starts_with(&own) => line.replace("127.0.0.1", "127.0.0.2") + "\n",
            _ => format!("{line}\n"),
        };
        let text: String = fs::read_to_string(member.config_path())?.lines().map(elsewhere).collect();
        fs::write(member.config_path(), text)?;
    }
    ensemble.start_all_and_wait()?;
    create_with_retry(&ensemble.connect().await?, "/reached").await
}

/// Regression test: operators may raise `jute.maxbuffer` on some members only. A member with the lower limit could not
/// log the leader's proposal, so it exited, and did so again after every restart.
#[tokio::test(flavor = "multi_thread")]
async fn followers_accept_proposals_from_a_leader_with_a_larger_limit() -> TestResult {
    const LARGE: usize = 8 << 20;
    let mut ensemble =
        ProcessEnsembleBuilder::menagerie(3)?.set_for(3, "jute.maxbuffer", &LARGE.to_string()).start()?;
    while let other @ (1 | 2) = ensemble.wait_for_leader()? {
        ensemble.member_mut(other).restart()?;
    }
    let client = client::builder(ensemble.connect_string_of(&[3])).max_request_bytes(LARGE).connect().await?;
    client.create("/large", vec![7; 3 << 20], CreateMode::Persistent).await?;
    ensemble.wait_until_consistent()?;
    ensemble.member_mut(1).kill_and_restart()?;
    ensemble.wait_until_all_serve()?;
    ensemble.wait_until_consistent()?;
    Ok(())
}

/// Regression test: the first election deleted the operator's `dynamicConfigFile`, and each reconfiguration deleted the
/// file of the one before.
#[tokio::test(flavor = "multi_thread")]
async fn earlier_dynamic_configuration_files_are_kept() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.dynamic().start()?;
    let leader = ensemble.wait_for_leader()?;
    let (client, home) = (ensemble.connect_to(&[leader]).await?, ensemble.member(leader).home().clone());
    let (members, _) = client.reconfigure(&ReconfigBuilder::incremental().leave(ensemble.follower()?)).await?;
    let newest = format!("zoo.cfg.dynamic.{:x}", members.version);
    ensemble.wait("zoo.cfg was not rewritten", |_| {
        fs::read_to_string(home.join("zoo.cfg")).ok()?.contains(&newest).then_some(())
    })?;
    ensemble.member_mut(leader).terminate()?;
    let names = fs::read_dir(&home)?.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    assert_eq!(names.filter(|name| name.starts_with("zoo.cfg.dynamic.")).count(), 2);
    assert!(home.join("members.dynamic").exists());
    Ok(())
}
