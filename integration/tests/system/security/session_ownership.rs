//! Tests that only its owner can resume a session, and that a refused attempt does not disturb the owner.

use bytes::Bytes;
use menagerie_core::state::session::password;
use menagerie_core::wire::proto::{AuthPacket, ConnectRequest, ConnectResponse, xid};
use menagerie_core::wire::{CreateMode, ErrorCode, OpCode, frame};
use menagerie_integration::TestResult;
use menagerie_integration::harness::client;
use menagerie_integration::harness::ensemble::client::create_with_retry;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::jaas::{REQUIRE_SASL, TempJaasFile};
use menagerie_integration::harness::raw::{
    EmptyRequestBody, RawConnection, connect_request, create_request, ephemeral_request,
};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::tls_server::TlsTestServer;

pub(super) const TIMEOUT_MS: i32 = 60_000;
pub(super) const LONG_SESSIONS: (&str, &str) = ("maxSessionTimeout", "60000");

/// Asks to resume `session` on a new connection.
pub(super) fn resume(port: u16, session: i64, password: &[u8]) -> TestResult<(RawConnection, ConnectResponse)> {
    let password = Some(Bytes::copy_from_slice(password));
    let request = ConnectRequest { session_id: session, password, ..connect_request(TIMEOUT_MS) };
    let mut connection = RawConnection::open(port)?;
    let response = connection.handshake(&request)?;
    Ok((connection, response))
}

fn credentials(opened: ConnectResponse) -> (i64, Bytes) {
    (opened.session_id, opened.password.unwrap_or_default())
}

fn log_in(connection: &mut RawConnection, credentials: &'static str) -> TestResult {
    let packet = AuthPacket { kind: 0, scheme: "digest".to_owned(), auth: Some(credentials.into()) };
    assert_eq!(connection.request(xid::AUTH, OpCode::Auth, &packet)?.0.err, 0);
    Ok(())
}

/// Starts three members that require a `digest` login, with the extra `settings`.
fn start_requiring_digest(settings: &[(&str, &str)]) -> TestResult<ProcessEnsemble> {
    let required = [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "digest")];
    Ok(ProcessEnsembleBuilder::menagerie(3)?.set_all(&required).set_all(settings).start()?)
}

/// Opens a session, logs in as `ann` and creates `path`. Returns the connection, the session id and its password.
fn open_as_ann(port: u16, path: &str) -> TestResult<(RawConnection, i64, Bytes)> {
    let mut owner = RawConnection::open(port)?;
    let (session, password) = credentials(owner.open_session(TIMEOUT_MS)?);
    log_in(&mut owner, "ann:secret")?;
    assert_eq!(owner.request(1, OpCode::Create, &create_request(path, ""))?.0.err, 0);
    Ok((owner, session, password))
}

/// Checks that `bob` is not served in `session`, although he knows its password.
fn assert_refuses_another_user(port: u16, session: i64, password: &[u8]) -> TestResult {
    let (mut other, _) = resume(port, session, password)?;
    log_in(&mut other, "bob:secret")?;
    assert!(!is_served(&mut other), "another user resumed the session");
    Ok(())
}

pub(super) fn is_served(connection: &mut RawConnection) -> bool {
    connection.request(xid::PING, OpCode::Ping, &EmptyRequestBody).is_ok_and(|(header, _)| header.err == 0)
}

/// Regression test: an attempt to resume closed the session's connection before the password was checked.
#[test]
fn wrong_session_password_leaves_the_owner_connected() -> TestResult {
    let server = ServerProcess::menagerie(&[LONG_SESSIONS])?;
    let mut owner = RawConnection::open(server.port())?;
    let session = owner.open_session(TIMEOUT_MS)?.session_id;
    assert_eq!(resume(server.port(), session, &[1; 16])?.1.timeout_ms, 0);
    assert!(is_served(&mut owner));
    Ok(())
}

/// Regression test: a peer with the session password took over the session before it had authenticated, or as any user.
#[test]
fn only_the_same_identity_resumes_a_session_on_any_member() -> TestResult {
    let mut ensemble = start_requiring_digest(&[])?;
    let first = ensemble.follower()?;
    let ports: Vec<u16> = ensemble.members().iter().map(|member| member.spec().client).collect();
    let (mut owner, session, known) = open_as_ann(ensemble.member(first).spec().client, "/first")?;
    ensemble.wait_until_in_sync()?;
    for port in &ports {
        let (mut anonymous, _) = resume(*port, session, &known)?;
        assert!(!is_served(&mut anonymous));
        assert_refuses_another_user(*port, session, &known)?;
    }
    assert_eq!(owner.request(2, OpCode::Create, &create_request("/second", ""))?.0.err, 0);
    for port in &ports {
        let (mut same, _) = resume(*port, session, &known)?;
        log_in(&mut same, "ann:secret")?;
        assert_eq!(same.request(1, OpCode::Create, &create_request(&format!("/{port}"), ""))?.0.err, 0);
    }
    Ok(())
}

/// Regression test: if `session.zookeeperPasswords=true` switched the ensemble back to ZooKeeper's session passwords
/// while a client was logging in, that client kept its old password. A ZooKeeper server would then report its session
/// as expired.
#[test]
fn release_during_a_login_makes_the_client_reconnect() -> TestResult {
    let mut ensemble = start_requiring_digest(&[])?;
    let (leader, follower) = (ensemble.wait_for_leader()?, ensemble.follower()?);
    let port = ensemble.member(leader).spec().client;
    let (owner, session, known) = open_as_ann(port, "/first")?;
    ensemble.member_mut(follower).terminate()?;
    ensemble.member(follower).set(&[("session.zookeeperPasswords".to_owned(), "true".to_owned())])?;

    let (mut late, _) = resume(port, session, &known)?;
    ensemble.member_mut(follower).start()?;
    owner.wait_for_hang_up()?;
    assert!(log_in(&mut late, "ann:secret").is_err() || !is_served(&mut late), "the client keeps its old password");

    let (mut again, resumed) = resume(port, session, &known)?;
    assert_eq!(resumed.password.as_deref(), Some(&password(session)[..]));
    log_in(&mut again, "ann:secret")?;
    assert!(is_served(&mut again));
    Ok(())
}

#[test]
fn local_session_belongs_to_its_identity_before_and_after_its_upgrade() -> TestResult {
    let settings = [("localSessionsEnabled", "true"), ("localSessionsUpgradingEnabled", "true")];
    let mut ensemble = start_requiring_digest(&settings)?;
    let ports: Vec<u16> = ensemble.members().iter().map(|member| member.spec().client).collect();
    for &own_port in &ports {
        let (mut first, session, known) = open_as_ann(own_port, &format!("/{own_port}"))?;
        assert_refuses_another_user(own_port, session, &known)?;
        assert!(is_served(&mut first));

        let (mut owner, _) = resume(own_port, session, &known)?;
        log_in(&mut owner, "ann:secret")?;
        let ephemeral = ephemeral_request(&format!("/{own_port}/lock"));
        assert_eq!(owner.request(1, OpCode::Create, &ephemeral)?.0.err, 0);
        ensemble.wait_until_in_sync()?;
        for &port in &ports {
            assert_refuses_another_user(port, session, &known)?;
        }
        assert!(is_served(&mut owner));
    }
    Ok(())
}

/// Regression test: a session that was opened with a required certificate could be resumed on the plaintext port.
#[tokio::test(flavor = "multi_thread")]
async fn session_of_a_certificate_cannot_be_resumed_without_it() -> TestResult {
    let secured = TlsTestServer::menagerie(&[LONG_SESSIONS])?;
    let alice = secured.connect_as("alice").await?;
    alice.create("/hers", "", CreateMode::Persistent).await?;
    let known = alice.session().ok_or("the client has no session")?;
    assert!(resume(secured.server.port(), known.id, &known.password).is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sasl_client_keeps_its_session_across_a_restart() -> TestResult {
    let jaas = TempJaasFile::new("bob", "")?;
    let mut server = ServerProcess::menagerie(&jaas.settings(&[REQUIRE_SASL, LONG_SESSIONS]))?;
    let client = client::builder(server.connect_string()).sasl("ann", "ann-secret").connect().await?;
    client.create("/held", "", CreateMode::Ephemeral).await?;
    server.stop()?;
    server.start_again()?;
    create_with_retry(&client, "/after").await?;
    assert_eq!(client.exists("/held").await?.map(|stat| stat.ephemeral_owner), Some(client.session_id()));
    Ok(())
}

/// Regression test: a peer with the password took over a read-only session without the required authentication.
#[test]
fn read_only_session_is_not_resumed_where_authentication_is_required() -> TestResult {
    let mut ensemble = start_requiring_digest(&[("readonlymode.enabled", "true"), LONG_SESSIONS])?;
    ensemble.kill_members(&[2, 3])?;
    ensemble.wait_until_read_only(1)?;
    let port = ensemble.member(1).spec().client;
    let connect = |request: ConnectRequest| -> TestResult<(RawConnection, ConnectResponse)> {
        let mut connection = RawConnection::open(port)?;
        let response = connection.handshake(&ConnectRequest { read_only: Some(true), ..request })?;
        Ok((connection, response))
    };
    let (mut owner, opened) = connect(connect_request(TIMEOUT_MS))?;
    log_in(&mut owner, "ann:secret")?;
    let (session_id, known) = credentials(opened);
    let (_other, answer) =
        connect(ConnectRequest { session_id, password: Some(known), ..connect_request(TIMEOUT_MS) })?;
    assert_eq!(answer.timeout_ms, 0);
    assert!(is_served(&mut owner));
    Ok(())
}

/// Regression test: a member that had not yet applied the creation of a session resumed it for any user.
#[test]
fn lagging_member_catches_up_before_it_resumes_a_session() -> TestResult {
    let mut ensemble = start_requiring_digest(&[])?;
    let (leader, lagging) = (ensemble.wait_for_leader()?, ensemble.follower()?);
    let [leader_port, lagging_port] = [leader, lagging].map(|id| ensemble.member(id).spec().client);
    let mut writer = RawConnection::with_session(leader_port, TIMEOUT_MS)?;
    log_in(&mut writer, "ann:secret")?;
    ensemble.member(lagging).pause()?;
    for xid in 1..=4 {
        let large = create_request(&format!("/{xid}"), vec![0_u8; 500_000]);
        assert_eq!(writer.request(xid, OpCode::Create, &large)?.0.err, 0);
    }
    let (mut owner, session, known) = open_as_ann(leader_port, "/first")?;

    let request = ConnectRequest { session_id: session, password: Some(known), ..connect_request(TIMEOUT_MS) };
    let mut other = RawConnection::open(lagging_port)?;
    other.send_bytes(&frame::encode(&request))?;
    ensemble.member(lagging).resume()?;
    // If the pause was long, the member closes the connection without a response, which is also safe.
    if other.receive().is_ok() {
        log_in(&mut other, "bob:secret")?;
        assert!(!is_served(&mut other), "another user resumed the session");
    }
    assert_eq!(owner.request(2, OpCode::Create, &create_request("/second", ""))?.0.err, 0);
    Ok(())
}

#[test]
fn every_member_reports_an_ended_session_as_expired() -> TestResult {
    let ensemble = start_requiring_digest(&[])?;
    for member in ensemble.members() {
        assert_eq!(resume(member.spec().client, 7, &password(7))?.1.timeout_ms, 0);
    }
    Ok(())
}

/// Regression test: a client could create `/zookeeper/sessions` with an open ACL, and then delete the record of any
/// session's identity.
#[test]
fn client_cannot_create_the_parent_of_identity_records() -> TestResult {
    let server = ServerProcess::menagerie(&[LONG_SESSIONS])?;
    let mut client = RawConnection::with_session(server.port(), TIMEOUT_MS)?;
    let (header, _) = client.request(1, OpCode::Create, &create_request("/zookeeper/sessions", ""))?;
    assert_eq!(header.err, ErrorCode::NoAuth.code());
    Ok(())
}

/// Regression test: tools that walk the whole tree failed with `NOAUTH` at `/zookeeper/sessions`.
#[tokio::test(flavor = "multi_thread")]
async fn identity_records_are_not_listed() -> TestResult {
    let secured = TlsTestServer::menagerie(&[LONG_SESSIONS])?;
    let alice = secured.connect_as("alice").await?;
    // The server records the session's identity below `/zookeeper/sessions` before the session's first write.
    alice.create("/hers", "", CreateMode::Persistent).await?;
    let mut names = alice.get_children("/zookeeper").await?;
    names.sort();
    assert_eq!(names, ["config", "quota"]);
    Ok(())
}
