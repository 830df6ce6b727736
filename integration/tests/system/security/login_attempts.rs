//! Tests the delay after failed logins, and their lines in the log and the audit log.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use menagerie_core::security::sasl::{DigestMd5Credentials, SaslServiceKind};
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::proto::SetAclRequest;
use menagerie_core::wire::quorum::{QuorumAuthPacket, QuorumAuthStatus};
use menagerie_core::wire::{Acl, OpCode, Perms, Secret};
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::ProcessEnsembleBuilder;
use menagerie_integration::harness::http;
use menagerie_integration::harness::jaas::TempJaasFile;
use menagerie_integration::harness::probe::RequestReplyRecorder;
use menagerie_integration::harness::raw::RawConnection;
use menagerie_integration::harness::server::ServerProcess;

const AUDIT: (&str, &str) = ("audit.enable", "true");
const GUESSES: usize = 10;

/// Makes `GUESSES` attempts, and checks that they are slowed down. Their delays add up to 1.5 s.
fn assert_slowed(mut guess: impl FnMut() -> TestResult) -> TestResult {
    let began = Instant::now();
    for _ in 0..GUESSES {
        guess()?;
    }
    assert!(began.elapsed() >= Duration::from_millis(1400), "{GUESSES} guesses took {:?}", began.elapsed());
    Ok(())
}

/// Stops the server, which flushes the audit log, and returns all its output.
fn final_log(mut server: ServerProcess) -> TestResult<String> {
    server.stop()?;
    Ok(server.log())
}

/// Regression test: a wrong super password was audited as a successful login, and could be tried without a delay.
#[test]
fn wrong_super_password_on_the_client_port_is_slowed_and_audited() -> TestResult {
    let (server, _) = http::server(&[AUDIT])?;
    assert_slowed(|| RequestReplyRecorder::new(&server)?.authenticate("digest", "super:guess"))?;
    let log = final_log(server)?;
    assert_eq!(log.matches("identity=digest:super\tresult=failure").count(), GUESSES, "{log}");
    assert!(log.contains("wrong password for the super user"), "{log}");
    Ok(())
}

/// Regression test: after a wrong super password, the client's writes were audited under the super user's name.
#[test]
fn writes_after_a_wrong_super_password_are_not_audited_as_the_super_user() -> TestResult {
    let (server, _) = http::server(&[AUDIT])?;
    let mut steps = RequestReplyRecorder::new(&server)?;
    steps.authenticate("digest", "super:guess")?;
    steps.create("/a", "")?;
    let log = final_log(server)?;
    assert!(log.contains("operation=create") && !log.contains("user=super"), "{log}");
    Ok(())
}

/// Regression test: passwords could be guessed at full speed on the HTTP port, without a line in the log.
#[test]
fn wrong_passwords_on_the_http_port_are_slowed_and_logged() -> TestResult {
    let (server, http) = http::server(&[])?;
    http.wait_until_ok("/livez")?;
    assert_slowed(|| {
        assert_eq!(http.send("GET", "/commands/sysp", Some("super:guess"), &[])?.status, 403);
        Ok(())
    })?;
    let began = Instant::now();
    let response = http.console_login("scheme=digest&user=super&password=guess")?;
    assert!(response.starts_with("HTTP/1.0 403") && began.elapsed() >= Duration::from_millis(350), "{response}");
    let log = final_log(server)?;
    assert!(log.contains("admin command login failed") && log.contains("console login failed"), "{log}");
    Ok(())
}

/// Regression test: a wrong password for an HTTP command was not audited as a login.
#[test]
fn failed_http_command_login_is_audited() -> TestResult {
    let (server, http) = http::server(&[AUDIT])?;
    http.wait_until_ok("/livez")?;
    for credentials in ["super:hush", "hush", http::SUPER_USER] {
        http.send("GET", "/commands/ruok", Some(credentials), &[])?;
    }
    let log = final_log(server)?;
    assert_eq!(log.matches("operation=login").count(), 2, "{log}");
    assert!(log.contains("identity=digest:super\tresult=failure\terror=AUTHFAILED") && !log.contains("hush"), "{log}");
    Ok(())
}

/// Regression test: SASL passwords could be guessed at full speed.
#[test]
fn wrong_sasl_passwords_are_slowed_without_locking_the_user_out() -> TestResult {
    let jaas = TempJaasFile::new("bob", "")?;
    let server = ServerProcess::menagerie(&jaas.settings(&[]))?;
    let mut steps = RequestReplyRecorder::new(&server)?;
    assert_slowed(|| steps.sasl_login("bob", "guess"))?;
    steps.sasl_login("bob", "bob-secret")?;
    assert!(steps.lines().last().is_some_and(|line| line.ends_with("logged in")), "{:#?}", steps.lines());
    Ok(())
}

/// Sends a SASL token to a quorum port and returns the answer.
fn exchange(stream: &mut TcpStream, token: Secret) -> TestResult<QuorumAuthPacket> {
    stream.write_all(&QuorumAuthPacket { status: QuorumAuthStatus::InProgress, token: Some(token) }.to_bytes())?;
    let (mut input, mut byte) = (BytesMut::new(), [0]);
    loop {
        stream.read_exact(&mut byte)?;
        input.extend_from_slice(&byte);
        if let Some(packet) = QuorumAuthPacket::take(&mut input)? {
            return Ok(packet);
        }
    }
}

/// Regression test: the members' password could be guessed at full speed.
#[test]
fn wrong_member_passwords_are_slowed() -> TestResult {
    let jaas = TempJaasFile::new("bob", "")?;
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.quorum_sasl(&jaas).start()?;
    let leader = ensemble.wait_for_leader()?;
    let port = ensemble.member(leader).spec().quorum;
    assert_slowed(|| {
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        let challenge = exchange(&mut stream, Secret::default())?.token.unwrap_or_default();
        let answer =
            DigestMd5Credentials::new("member", "guess").respond(SaslServiceKind::Members, &challenge, "nonce")?;
        assert_eq!(exchange(&mut stream, answer.token.clone())?.status, QuorumAuthStatus::Failed);
        Ok(())
    })
}

/// Regression test: a line break in text from a peer started a new line in the log, which the audit log shares.
#[test]
fn text_from_a_peer_cannot_start_a_log_line() -> TestResult {
    let provider = ("authProvider.1", "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider");
    let settings = [AUDIT, provider, ("ensembleAuthName", "ours")];
    let server = ServerProcess::menagerie(&settings)?;
    RequestReplyRecorder::new(&server)?.authenticate("ensemble", "theirs\nsecond line")?;
    let log = final_log(server)?;
    assert!(log.contains(r"theirs\nsecond line") && !log.contains("\nsecond line"), "{log}");
    Ok(())
}

/// Regression test: digest credentials without a colon were audited as the user name, and passwords in ACL entries as
/// part of the ACL.
#[test]
fn misplaced_passwords_are_not_audited() -> TestResult {
    let server = ServerProcess::menagerie(&[AUDIT])?;
    let mut steps = RequestReplyRecorder::new(&server)?;
    steps.authenticate("digest", "hunter2")?;
    steps.create("/app", "")?;
    let acl = vec![Acl::new(Perms::ALL, "auth", "ann:hunter2"), Acl::new(Perms::ALL, "digest", "hunter2")];
    steps.send("setACL", OpCode::SetAcl, &SetAclRequest { path: "/app".into(), acl, version: -1 })?;
    let log = final_log(server)?;
    assert!(log.contains("operation=setAcl") && !log.contains("hunter2"), "{log}");
    Ok(())
}

/// Regression test: every refused connection wrote a line, so an anonymous peer could flood the log.
#[test]
fn repeated_refusals_are_rate_limited_in_the_log() -> TestResult {
    let server = ServerProcess::menagerie(&[])?;
    for _ in 0..300 {
        let mut connection = RawConnection::open(server.port())?;
        connection.send_frame(&[0])?;
        connection.wait_for_hang_up()?;
    }
    let log = final_log(server)?;
    let lines = log.matches("did not start with a connect request").count();
    assert!((1..100).contains(&lines) && log.contains("most repetitions are not logged count=64"), "{lines}: {log}");
    Ok(())
}
