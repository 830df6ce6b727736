//! Tests that session passwords become unguessable without any configuration, and that sessions survive each change
//! to or from ZooKeeper's passwords.

use std::fs;
use std::time::Duration;

use menagerie_core::state::session::password;
use menagerie_core::wire::proto::ConnectResponse;
use menagerie_core::wire::{CreateMode, OpCode};
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::client::create_with_retry;
use menagerie_integration::harness::ensemble::{
    MemberProcess, MemberVotingRole, ProcessEnsemble, ProcessEnsembleBuilder,
};
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::raw::{RawConnection, create_request, ephemeral_request};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::walk::read_tree;
use menagerie_integration::harness::{offline, wait};

use super::session_ownership::{LONG_SESSIONS, TIMEOUT_MS, is_served, resume};

fn open(port: u16) -> TestResult<(RawConnection, ConnectResponse)> {
    let mut connection = RawConnection::open(port)?;
    let opened = connection.open_session(TIMEOUT_MS)?;
    Ok((connection, opened))
}

fn issued(response: &ConnectResponse) -> &[u8] {
    response.password.as_deref().unwrap_or_default()
}

fn is_guessable(response: &ConnectResponse) -> bool {
    issued(response) == password(response.session_id)
}

/// Checks that the issued password resumes the session on `port`, and that the one ZooKeeper would compute does not.
fn assert_protected(port: u16, opened: &ConnectResponse) -> TestResult {
    let session = opened.session_id;
    let (mut owner, resumed) = resume(port, session, issued(opened))?;
    assert_eq!((resumed.session_id, issued(&resumed)), (session, issued(opened)));
    assert_eq!(resume(port, session, &password(session))?.1.timeout_ms, 0, "the guessed password was accepted");
    assert!(is_served(&mut owner));
    Ok(())
}

fn port(ensemble: &ProcessEnsemble, id: i64) -> u16 {
    ensemble.member(id).spec().client
}

fn replace(ensemble: &mut ProcessEnsemble, id: i64, software: &ServerSoftware) -> TestResult {
    ensemble.member_mut(id).terminate()?;
    ensemble.member_mut(id).set_software(software.clone());
    ensemble.rejoin(id)?;
    Ok(())
}

/// Regression test: by default, a session's password could be computed from its id.
#[test]
fn standalone_server_refuses_the_guessable_password_across_restarts() -> TestResult {
    let mut server = ServerProcess::menagerie(&[LONG_SESSIONS, ("snapCount", "10")])?;
    let (mut writer, in_snapshot) = open(server.port())?;
    assert_protected(server.port(), &open(server.port())?.1)?;
    for xid in 1..=30 {
        assert_eq!(writer.request(xid, OpCode::Create, &create_request(&format!("/{xid}"), ""))?.0.err, 0);
    }
    let has_snapshot = || offline::files(&server.data_dir(), "snapshot.").is_ok_and(|files| files.len() > 1);
    assert!(wait::until(Duration::from_mins(1), has_snapshot));
    let (_, in_log) = open(server.port())?;
    server.kill_and_restart()?;
    assert_protected(server.port(), &in_snapshot)?;
    assert_protected(server.port(), &in_log)
}

#[test]
fn ensemble_refuses_the_guessable_password_also_while_a_member_is_down() -> TestResult {
    let builder = ProcessEnsembleBuilder::menagerie(4)?.observer(4);
    let mut ensemble = builder.set("digest.enabled", "false").set("forceSnapshotSync", "true").start()?;
    let (_, first) = open(port(&ensemble, 4))?;
    let leader = ensemble.wait_for_leader()?;
    ensemble.member_mut(leader).kill9()?;
    ensemble.wait_until_all_serve()?;
    let (_, second) = open(port(&ensemble, 4))?;
    ensemble.rejoin(leader)?;
    for id in ensemble.ids() {
        assert_protected(port(&ensemble, id), &first)?;
        assert_protected(port(&ensemble, id), &second)?;
    }
    Ok(())
}

#[test]
fn local_session_is_protected_before_and_after_its_upgrade() -> TestResult {
    let settings = [("localSessionsEnabled", "true"), ("localSessionsUpgradingEnabled", "true")];
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.set_all(&settings).start()?;
    // The ensemble's first transaction enables unguessable passwords, so wait until every member has applied it.
    let has_transaction = |member: &MemberProcess| member.health().is_some_and(|health| health.zxid.counter() > 0);
    ensemble.wait_until("protection does not start", |ensemble| ensemble.running().all(has_transaction))?;
    for id in ensemble.ids() {
        let (_, opened) = open(port(&ensemble, id))?;
        assert_protected(port(&ensemble, id), &opened)?;
        let (mut owner, _) = resume(port(&ensemble, id), opened.session_id, issued(&opened))?;
        let ephemeral = ephemeral_request(&format!("/{id}"));
        assert_eq!(owner.request(1, OpCode::Create, &ephemeral)?.0.err, 0);
        ensemble.wait_until_in_sync()?;
        for other in ensemble.ids() {
            assert_protected(port(&ensemble, other), &opened)?;
        }
    }
    Ok(())
}

#[test]
fn protection_starts_when_the_last_zookeeper_member_is_replaced() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut ensemble = pair.builder("too")?.start()?;
    let (_, mixed) = open(port(&ensemble, 2))?;
    assert_eq!(resume(port(&ensemble, 1), mixed.session_id, issued(&mixed))?.1.session_id, mixed.session_id);
    ensemble.member_mut(1).terminate()?;
    ensemble.wait_until_all_serve()?;
    assert!(is_guessable(&open(port(&ensemble, 2))?.1), "the stopped member may return as ZooKeeper");
    replace(&mut ensemble, 1, &pair.menagerie)?;
    let (_, later) = open(port(&ensemble, 2))?;
    for id in ensemble.ids() {
        assert_protected(port(&ensemble, id), &later)?;
        assert_eq!(resume(port(&ensemble, id), mixed.session_id, issued(&mixed))?.1.session_id, mixed.session_id);
        assert_eq!(ensemble.member(id).counter("menagerie_guessable_sessions"), Some(2));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn protected_sessions_survive_a_rollback_to_zookeeper() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut ensemble = pair.builder("ooo")?.start()?;
    let mut clients = Vec::new();
    for number in 0..6 {
        let client = ensemble.connect().await?;
        client.create(&format!("/{number}"), "", CreateMode::Ephemeral).await?;
        clients.push((client.session_id(), client));
    }
    assert_eq!(ensemble.member(1).counter("menagerie_guessable_sessions"), Some(0));
    for id in ensemble.ids_with_leader_last()? {
        replace(&mut ensemble, id, &pair.zookeeper)?;
    }
    for (number, (session, client)) in clients.iter().enumerate() {
        create_with_retry(client, &format!("/after-{number}")).await?;
        assert_eq!(client.exists(&format!("/{number}")).await?.map(|stat| stat.ephemeral_owner), Some(*session));
    }
    Ok(())
}

#[test]
fn new_zookeeper_server_joins_only_after_clients_have_its_passwords() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut ensemble = pair.builder("ooo")?.dynamic().start()?;
    let follower = ensemble.follower()?;
    let (owner, opened) = open(port(&ensemble, follower))?;
    assert!(!is_guessable(&opened));
    let added = ensemble.add(pair.zookeeper.clone(), MemberVotingRole::Observer)?;
    ensemble.member_mut(added).start()?;
    let is_released = |it: &ProcessEnsemble| it.member(follower).counter("menagerie_guessable_sessions") == Some(1);
    ensemble.wait_until("the session was not released", is_released)?;
    owner.wait_for_hang_up()?;
    assert!(!wait::until(Duration::from_secs(2), || ensemble.member(added).health().is_some()), "ZooKeeper serves");
    let (_, resumed) = resume(port(&ensemble, follower), opened.session_id, issued(&opened))?;
    ensemble.wait_until_serving(added)?;
    assert_eq!(resume(port(&ensemble, added), opened.session_id, issued(&resumed))?.1.session_id, opened.session_id);
    Ok(())
}

#[test]
fn follower_of_a_zookeeper_leader_returns_to_its_passwords() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut ensemble = pair.builder("ooo")?.set("digest.enabled", "false").start()?;
    let (_, opened) = open(port(&ensemble, 1))?;
    assert!(!is_guessable(&opened));
    // A member can apply a transaction before it has written it to its own log.
    let last = ensemble.wait_until_in_sync()?.to_string();
    ensemble.wait("member 3 did not log the last transaction", |ensemble| {
        let log = offline::run_json(&["log", "dump"], &[&ensemble.member(3).data_dir()]).ok()?;
        log.iter().any(|txn| txn["zxid"] == last).then_some(())
    })?;
    ensemble.kill_members(&[1, 2, 3])?;
    // Member 3 has the whole history and the higher id, so it wins the election.
    ensemble.member_mut(3).set_software(pair.zookeeper.clone());
    ensemble.member(3).set(&[("digest.enabled".to_owned(), "true".to_owned())])?;
    ensemble.member(1).delay_fallback_elections()?;
    assert_eq!(ensemble.start_and_wait(&[1, 3])?, 3);
    let renewed = ensemble.wait("the session keeps its password", |ensemble| {
        resume(port(ensemble, 1), opened.session_id, issued(&opened)).ok().map(|it| it.1).filter(is_guessable)
    })?;
    assert_eq!(resume(port(&ensemble, 3), opened.session_id, issued(&renewed))?.1.session_id, opened.session_id);
    Ok(())
}

#[test]
fn one_key_lets_zookeeper_take_over_the_sessions_of_a_standalone_server() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let mut server = ServerProcess::start_with(pair.menagerie, &[LONG_SESSIONS])?;
    let (_, opened) = open(server.port())?;
    assert!(!is_guessable(&opened));
    server.stop()?;
    let config = fs::read_to_string(server.config_path())?;
    fs::write(server.config_path(), format!("{config}session.zookeeperPasswords=true\n"))?;
    server.start_again()?;
    // After this restart, the server commits a transaction that switches all sessions to ZooKeeper's passwords. Opening
    // a session is a later transaction, so the switch is complete once `open` returns.
    assert!(is_guessable(&open(server.port())?.1));
    let (_, resumed) = resume(server.port(), opened.session_id, issued(&opened))?;
    server.stop()?;
    server.start_again_as(pair.zookeeper)?;
    assert_eq!(resume(server.port(), opened.session_id, issued(&resumed))?.1.session_id, opened.session_id);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn passwords_are_not_in_the_tree_or_in_any_report() -> TestResult {
    let mut server = ServerProcess::menagerie(&[LONG_SESSIONS, ("skipACL", "yes")])?;
    let (_owner, opened) = open(server.port())?;
    let client = server.connect().await?;
    let tree = read_tree(&client).await?;
    assert!(tree.keys().eq(["/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"]));
    assert!(tree.values().all(|znode| znode.data.is_empty() && znode.acl.len() == 1));
    assert_eq!(client.get_all_children_number("/").await?, 3);
    let mut reports = String::new();
    for word in ["conf", "cons", "dump", "envi", "mntr", "stat"] {
        reports += &server.four_letter_word(word)?;
    }
    server.stop()?;
    let dump = offline::run(&["log", "dump"], &[&server.data_dir().join("version-2/log.1")])?;
    assert!(dump.stdout.contains("createSession"), "{dump:?}");
    let hex = format!("{:032x}", u128::from_be_bytes(issued(&opened).try_into()?));
    assert!(![reports, dump.stdout, server.log()].concat().contains(&hex));
    Ok(())
}
