//! Tests SASL authentication: replies compared with ZooKeeper's, the Java client with a JAAS file, Menagerie's client
//! against both servers, and authentication between members.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use menagerie_core::client::{Client, CreateOptions, SessionState, Version};
use menagerie_core::wire::proto::CreateRequest;
use menagerie_core::wire::{Acl, CreateMode, ErrorCode, OpCode, Perms};
use menagerie_integration::harness::client::{self, error_code};
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::jaas::{JAAS_CONFIG_KEY, REQUIRE_SASL, SASL_PROVIDER, TempJaasFile};
use menagerie_integration::harness::mixed::{MIXED_LAYOUTS, MenagerieAndZooKeeperSoftware};
use menagerie_integration::harness::probe::{RequestReplyRecorder, compare};
use menagerie_integration::harness::process::combined_output;
use menagerie_integration::harness::raw::{EmptyRequestBody, create_request, read_request};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::writer::WriteVerifyingClient;
use menagerie_integration::harness::zookeeper::ZooKeeperInstall;
use menagerie_integration::{TestResult, workspace};

const BOB: (&str, &str) = ("bob", "bob-secret");
const ANN: (&str, &str) = ("ann", "ann-secret");

/// Runs `script` on both servers with SASL enabled and the given extra settings, and compares the replies.
fn compare_with(
    settings: &[(&str, &str)],
    script: impl Fn(&mut RequestReplyRecorder) -> TestResult,
) -> TestResult<Vec<String>> {
    let jaas = TempJaasFile::new(BOB.0, BOB.1)?;
    // Turn `session.bindIdentity` off: it adds a transaction, so the zxids would differ from ZooKeeper's.
    compare(&jaas.settings(&[&[("session.bindIdentity", "false")], settings].concat()), script)
}

fn create_with_acl(steps: &mut RequestReplyRecorder, path: &str, scheme: &str, id: &str) -> TestResult {
    let acl = vec![Acl::new(Perms::ALL, scheme, id)];
    let request = CreateRequest { acl, ..create_request(path, "") };
    steps.send(&format!("create {path} {scheme}:{id}"), OpCode::Create, &request)?;
    steps.get_acl(path)
}

#[test]
fn sasl_replies_match_zookeeper() -> TestResult {
    let lines = compare_with(&[], |steps| {
        steps.sasl_login(BOB.0, "wrong")?;
        steps.sasl_login("nobody", "x")?;
        steps.who_am_i()?;
        create_with_acl(steps, "/early", "auth", "")?;
        steps.sasl_login(BOB.0, BOB.1)?;
        steps.who_am_i()?;
        create_with_acl(steps, "/bob", "auth", "")?;
        for (path, id) in [("/ann", "ann"), ("/a", "ann/host@REALM"), ("/b", "a@b@c"), ("/c", "a/b/c@D"), ("/d", "")] {
            create_with_acl(steps, path, "sasl", id)?;
        }
        steps.get("/bob")?;
        steps.get("/ann")?;
        steps.authenticate("sasl", "bob")
    })?;
    assert!(lines[0].contains("AuthFailed, then closed") && lines[3].contains("InvalidAcl"), "{lines:#?}");
    assert!(lines.iter().any(|line| line.contains(r#"["ip:127.0.0.1", "sasl:bob"]"#)), "{lines:#?}");
    Ok(())
}

#[test]
fn required_sasl_rejects_unauthenticated_clients() -> TestResult {
    let script = |steps: &mut RequestReplyRecorder| {
        let get = read_request("/");
        for (label, op) in
            [("get", OpCode::GetData), ("whoAmI", OpCode::WhoAmI), ("closeSession", OpCode::CloseSession)]
        {
            steps.send_expecting_close(label, op.code(), &get)?;
        }
        steps.send_expecting_close("ping", OpCode::Ping.code(), &EmptyRequestBody)?;
        steps.sasl_login(BOB.0, "wrong")?;
        steps.sasl_login(BOB.0, BOB.1)?;
        steps.get("/")
    };
    let lines = compare_with(&[REQUIRE_SASL], script)?;
    assert_eq!(lines.iter().filter(|line| line.contains("SessionClosedRequireSaslAuth")).count(), 5, "{lines:#?}");
    // Enforced authentication overrides `allowSaslFailedClients`.
    let strict =
        [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "sasl"), ("allowSaslFailedClients", "true")];
    assert_eq!(compare_with(&strict, script)?, lines);
    Ok(())
}

#[test]
fn failed_logins_can_be_allowed_and_the_super_user_bypasses_acls() -> TestResult {
    let settings = [("allowSaslFailedClients", "true"), ("superUser", "ann"), ("letAnySaslUserDoX", "anybody")];
    let lines = compare_with(&settings, |steps| {
        steps.sasl_login(BOB.0, "wrong")?;
        steps.who_am_i()?;
        create_with_acl(steps, "/world", "world", "anyone")?;
        // An unknown scheme makes the server close the connection, so the following requests use a new session.
        steps.authenticate("none", "x")?;
        steps.sasl_login(BOB.0, BOB.1)?;
        create_with_acl(steps, "/bob", "sasl", "bob")?;
        create_with_acl(steps, "/any", "sasl", "anybody")?;
        create_with_acl(steps, "/other", "sasl", "other")?;
        for path in ["/any", "/other"] {
            steps.get(path)?;
        }
        steps.authenticate("none", "x")?;
        steps.sasl_login(ANN.0, ANN.1)?;
        steps.who_am_i()?;
        steps.get("/other")
    })?;
    let last = lines.last().map_or("", String::as_str);
    assert!(lines[0].ends_with("Ok b\"null\""), "{lines:#?}");
    assert!(last.starts_with("get /other: ") && last.contains(" Ok "), "{lines:#?}");
    Ok(())
}

/// Without a limit, `allowSaslFailedClients` would let a client guess passwords indefinitely on one connection.
#[test]
fn failed_logins_per_connection_are_limited() -> TestResult {
    let jaas = TempJaasFile::new(BOB.0, BOB.1)?;
    let server = ServerProcess::menagerie(&jaas.settings(&[("allowSaslFailedClients", "true")]))?;
    let mut steps = RequestReplyRecorder::new(&server)?;
    for _ in 0..9 {
        steps.sasl_login(BOB.0, "wrong")?;
    }
    let refused: Vec<bool> = steps.lines().iter().map(|line| line.ends_with("AuthFailed, then closed")).collect();
    assert_eq!(refused, [[false; 8].as_slice(), &[true]].concat(), "{:#?}", steps.lines());
    Ok(())
}

#[test]
fn wrong_ensemble_name_closes_the_connection() -> TestResult {
    let provider = ("authProvider.2", "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider");
    let lines = compare(&[provider, ("ensembleAuthName", "billing, shop")], |steps| {
        for name in ["", "billing", "shop"] {
            steps.authenticate("ensemble", name)?;
        }
        steps.who_am_i()?;
        steps.authenticate("ensemble", "kitchen")
    })?;
    assert!(lines.last().is_some_and(|line| line.ends_with(": closed")), "{lines:#?}");
    Ok(())
}

/// Runs one command in ZooKeeper's shell, authenticated with the JAAS file, and returns its output.
fn java_shell(
    zookeeper: &ZooKeeperInstall,
    server: &ServerProcess,
    jaas: &TempJaasFile,
    command: &str,
) -> TestResult<String> {
    let mut shell = zookeeper.java_shell_command(&server.connect_string());
    shell.env("JDK_JAVA_OPTIONS", format!("-D{JAAS_CONFIG_KEY}={}", jaas.path()));
    Ok(combined_output(shell.args(command.split(' ')))?)
}

#[test]
fn java_client_logs_in_with_its_jaas_file() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    let (jaas, wrong) = (TempJaasFile::new(BOB.0, BOB.1)?, TempJaasFile::new(BOB.0, "wrong")?);
    for software in [ServerSoftware::menagerie()?, ServerSoftware::ZooKeeper(zookeeper.clone())] {
        let server = ServerProcess::start_with(software.clone(), &jaas.settings(&[]))?;
        let printed = java_shell(&zookeeper, &server, &jaas, "whoami")?;
        assert!(printed.contains("state:SaslAuthenticated") && printed.contains("sasl: bob"), "{printed}");
        let printed = java_shell(&zookeeper, &server, &wrong, "ls /")?;
        assert!(printed.contains("state:AuthFailed"), "{printed}");
        // If the server has no SASL configured, a client with a JAAS file must fail instead of continuing
        // unauthenticated.
        let printed = java_shell(&zookeeper, &ServerProcess::start(software)?, &jaas, "ls /")?;
        assert!(printed.contains("state:AuthFailed") && printed.contains("AuthFailed for /"), "{printed}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn client_logs_in_again_after_reconnecting() -> TestResult {
    let jaas = TempJaasFile::new(BOB.0, BOB.1)?;
    for software in [Some(ServerSoftware::menagerie()?), ServerSoftware::zookeeper()?].into_iter().flatten() {
        let mut server = ServerProcess::start_with(software, &jaas.settings(&[REQUIRE_SASL]))?;
        let hosts = server.connect_string();
        let bob = Client::builder().hosts(&hosts).sasl(BOB.0, BOB.1).connect().await?;
        let creator_only = CreateOptions::from(CreateMode::Persistent).acl(Acl::creator_all());
        bob.create("/mine", "1", creator_only).await?;
        server.kill()?;
        // A write fails if the client has not yet noticed that its connection is closed.
        bob.states().wait_for(|state| state == SessionState::Suspended).await;
        server.start_again()?;
        bob.set_data("/mine", "2", Version::Any).await?;
        assert!(bob.status().connections > 1);

        let ann = Client::builder().hosts(&hosts).sasl(ANN.0, ANN.1).connect().await?;
        let refused = ann.get_data("/mine").await;
        assert_eq!(error_code(refused), Some(ErrorCode::NoAuth));
        let wrong = Client::builder().hosts(&hosts).sasl(BOB.0, "wrong").connect().await;
        assert!(wrong.is_err_and(|error| error.is_auth_failed()));
        bob.close().await?;
        ann.close().await?;
    }
    Ok(())
}

/// A client's SASL identity must reach the leader when a follower of the other implementation forwards its writes.
#[tokio::test(flavor = "multi_thread")]
async fn mixed_members_authenticate_each_other() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let jaas = TempJaasFile::new(BOB.0, BOB.1)?;
    for layout in &MIXED_LAYOUTS[..4] {
        let ensemble = layout.start(layout.builder(&pair)?.quorum_sasl(&jaas).set_all(&[SASL_PROVIDER]))?;
        let follower_hosts = ensemble.member(layout.client_member(&ensemble)?).connect_string();
        let bob = Client::builder().hosts(&follower_hosts).sasl(BOB.0, BOB.1).connect().await?;
        let creator_only = CreateOptions::from(CreateMode::Persistent).acl(Acl::creator_all());
        bob.create("/mine", "1", creator_only).await?;
        bob.set_data("/mine", "2", Version::Any).await?;
        let anonymous = Client::connect(&follower_hosts).await?;
        let refused = anonymous.set_data("/mine", "3", Version::Any).await;
        assert_eq!(error_code(refused), Some(ErrorCode::NoAuth), "{}", layout.name());
        assert_eq!(bob.state(), SessionState::Connected);
    }
    Ok(())
}

/// Appends `lines` to each member's configuration and restarts it, the leader last, while `writer` keeps writing.
/// Checks that no write was lost.
async fn rolling_reconfigure(
    ensemble: &mut ProcessEnsemble,
    mut writer: WriteVerifyingClient,
    round: usize,
    lines: &str,
) -> TestResult<WriteVerifyingClient> {
    writer.begin_round(round).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let stop_flag = Arc::clone(&stop);
    let writing = tokio::spawn(async move { writer.write_until(&stop_flag).await.map(|()| writer) });
    let restarted = ensemble.ids_with_leader_last()?.into_iter().try_for_each(|id| {
        let member = ensemble.member_mut(id);
        member.terminate()?;
        fs::write(member.config_path(), fs::read_to_string(member.config_path())? + lines)?;
        ensemble.start_and_wait(&[id]).map(drop)
    });
    stop.store(true, Ordering::Relaxed);
    restarted.map_err(|error| format!("with {lines}: {error}"))?;
    let mut writer = writing.await??;
    let reader = writer.client().clone();
    let violations = writer.check(&reader).await?;
    assert!(violations.is_empty() && writer.acknowledged() > 0, "with {lines}: {violations:#?}");
    Ok(writer)
}

/// Follows the book's *Authentication* chapter step by step on a running ensemble.
#[tokio::test(flavor = "multi_thread")]
async fn rolling_sasl_upgrade_from_the_book_works() -> TestResult {
    let page = workspace::read("book/src/operating/authentication.md")?;
    let blocks: Vec<&str> = page.split("```ini\n").skip(1).filter_map(|block| block.split("```").next()).collect();
    let [clients, required, _session_passwords, members, ..] = blocks.as_slice() else {
        return Err("the chapter has fewer `ini` blocks than this test expects".into());
    };
    let files: String = page.split("```text\n").skip(1).filter_map(|block| block.split("```").next()).collect();
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("jaas.conf");
    fs::write(&file, files)?;
    let clients = clients.replace("/etc/menagerie/jaas.conf", &file.display().to_string());

    // Include one ZooKeeper member if ZooKeeper is installed.
    let menagerie = ServerSoftware::menagerie()?;
    let other = ServerSoftware::zookeeper()?.unwrap_or_else(|| menagerie.clone());
    let mut ensemble = ProcessEnsembleBuilder::new(&[other, menagerie.clone(), menagerie])?.start()?;
    let hosts = ensemble.connect_string();
    let mut plain = WriteVerifyingClient::connect(&hosts, "plain").await?;
    let steps = std::iter::once(clients.as_str()).chain(members.split_inclusive('\n'));
    for (round, lines) in steps.enumerate() {
        plain = rolling_reconfigure(&mut ensemble, plain, round, lines).await?;
    }
    let builder = client::builder(&hosts);
    let ann = builder.clone().sasl("ann", "ann-secret").connect().await?;
    rolling_reconfigure(&mut ensemble, WriteVerifyingClient::with_client(ann, "known").await?, 0, required).await?;
    let anonymous = builder.connect().await?;
    assert!(anonymous.exists("/").await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rejection_names_the_setting_on_both_ends() -> TestResult {
    let jaas = TempJaasFile::new(BOB.0, BOB.1)?;
    let server = ServerProcess::menagerie(&jaas.settings(&[REQUIRE_SASL]))?;
    let builder = Client::builder().hosts(server.connect_string());
    for (builder, setting) in
        [(builder.clone().sasl(BOB.0, "not-his-secret"), "JAAS file"), (builder, "enforce.auth.schemes")]
    {
        let error =
            builder.connect_lazily()?.exists("/").await.err().ok_or("the request succeeded unexpectedly")?.to_string();
        assert!(error.contains(setting), "{error}");
        server.wait_for_log(setting)?;
    }
    assert!(!server.log().contains("-secret"), "{}", server.log());
    Ok(())
}
