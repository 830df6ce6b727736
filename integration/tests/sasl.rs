//! Logins by SASL: what clients are answered, held to the reference's answers; the reference's own client with a JAAS file; ours, with both
//! servers; and members that log in with each other.

use std::fs;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use menagerie_core::client::{Client, CreateOptions, State, Version};
use menagerie_core::wire::proto::{CreateRequest, PathOnly, PathRequest};
use menagerie_core::wire::{Acl, CreateMode, ErrorCode, OpCode, Perms};
use menagerie_integration::ensemble::{Ensemble, Plan};
use menagerie_integration::jaas::{JaasFile, KEY, PROVIDER};
use menagerie_integration::pairing::{Both, PAIRINGS};
use menagerie_integration::probe::{Empty, Script, compare, creation};
use menagerie_integration::reference::Reference;
use menagerie_integration::server::Server;
use menagerie_integration::software::Software;
use menagerie_integration::writer::Writer;
use menagerie_integration::{LONG_SESSION, TestResult, workspace};
use tokio::task::block_in_place;

const BOB: (&str, &str) = ("bob", "bob-secret");
const ANN: (&str, &str) = ("ann", "ann-secret");

/// Runs a script on both servers, with logins and these settings.
fn compare_with(settings: &[(&str, &str)], script: impl Fn(&mut Script) -> TestResult) -> TestResult<Vec<String>> {
    let jaas = JaasFile::of(BOB.0, BOB.1)?;
    let path = jaas.path().display().to_string();
    compare(&[&[(KEY, path.as_str()), PROVIDER], settings].concat(), script)
}

fn who_am_i(steps: &mut Script) -> TestResult {
    steps.ask("whoAmI", OpCode::WhoAmI, &Empty)
}

fn guarded(steps: &mut Script, path: &str, scheme: &str, id: &str) -> TestResult {
    let acl = vec![Acl::new(Perms::ALL, scheme, id)];
    steps.ask(&format!("create {path} {scheme}:{id}"), OpCode::Create, &CreateRequest { acl, ..creation(path, "") })?;
    steps.ask(&format!("getACL {path}"), OpCode::GetAcl, &PathOnly { path: path.into() })
}

#[test]
fn logins_are_answered_as_by_the_reference() -> TestResult {
    let lines = compare_with(&[], |steps| {
        steps.log_in(BOB.0, "wrong")?;
        steps.log_in("nobody", "x")?;
        who_am_i(steps)?;
        guarded(steps, "/early", "auth", "")?;
        steps.log_in(BOB.0, BOB.1)?;
        who_am_i(steps)?;
        guarded(steps, "/bob", "auth", "")?;
        for (path, id) in [("/ann", "ann"), ("/a", "ann/host@REALM"), ("/b", "a@b@c"), ("/c", "a/b/c@D"), ("/d", "")] {
            guarded(steps, path, "sasl", id)?;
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
fn who_must_log_in_is_turned_away_without() -> TestResult {
    let script = |steps: &mut Script| {
        let get = PathRequest { path: "/".into(), watch: false };
        for (what, op) in [("get", OpCode::GetData), ("whoAmI", OpCode::WhoAmI), ("closeSession", OpCode::CloseSession)]
        {
            steps.ask_in_vain(what, op.code(), &get)?;
        }
        steps.ask_in_vain("ping", OpCode::Ping.code(), &Empty)?;
        steps.log_in(BOB.0, "wrong")?;
        steps.log_in(BOB.0, BOB.1)?;
        steps.get("/")
    };
    let lines = compare_with(&[("sessionRequireClientSASLAuth", "true")], script)?;
    assert_eq!(lines.iter().filter(|line| line.contains("SessionClosedRequireSaslAuth")).count(), 5, "{lines:#?}");
    // Whoever may stay after a failed login may not where it is demanded.
    let strict =
        [("enforce.auth.enabled", "true"), ("enforce.auth.schemes", "sasl"), ("allowSaslFailedClients", "true")];
    assert_eq!(compare_with(&strict, script)?, lines);
    Ok(())
}

#[test]
fn a_failed_login_may_be_allowed_and_a_user_be_above_the_lists() -> TestResult {
    let settings = [("allowSaslFailedClients", "true"), ("superUser", "ann"), ("letAnySaslUserDoX", "anybody")];
    let lines = compare_with(&settings, |steps| {
        steps.log_in(BOB.0, "wrong")?;
        who_am_i(steps)?;
        guarded(steps, "/world", "world", "anyone")?;
        // The server hangs up on this one: what follows is asked in another session.
        steps.authenticate("none", "x")?;
        steps.log_in(BOB.0, BOB.1)?;
        guarded(steps, "/bob", "sasl", "bob")?;
        guarded(steps, "/any", "sasl", "anybody")?;
        guarded(steps, "/other", "sasl", "other")?;
        for path in ["/any", "/other"] {
            steps.get(path)?;
        }
        steps.authenticate("none", "x")?;
        steps.log_in(ANN.0, ANN.1)?;
        who_am_i(steps)?;
        steps.get("/other")
    })?;
    let last = lines.last().map_or("", String::as_str);
    assert!(
        lines[0].ends_with("Ok b\"null\"") && last.starts_with("get /other: ") && last.contains(" Ok "),
        "{lines:#?}"
    );
    Ok(())
}

/// Where a failed login is allowed, a client could guess for ever on one connection.
#[test]
fn a_client_may_fail_to_log_in_only_some_times() -> TestResult {
    let jaas = JaasFile::of(BOB.0, BOB.1)?;
    let path = jaas.path().display().to_string();
    let settings = [(KEY, path.as_str()), PROVIDER, ("allowSaslFailedClients", "true")];
    let server = Server::start_with(Software::menagerie()?, &settings)?;
    let mut steps = Script::new(&server)?;
    for _ in 0..9 {
        steps.log_in(BOB.0, "wrong")?;
    }
    let refused: Vec<bool> = steps.lines().iter().map(|line| line.ends_with("AuthFailed, then closed")).collect();
    assert_eq!(refused, [[false; 8].as_slice(), &[true]].concat(), "{:#?}", steps.lines());
    Ok(())
}

#[test]
fn a_client_that_wants_another_ensemble_gets_no_answer() -> TestResult {
    let provider = ("authProvider.2", "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider");
    let lines = compare(&[provider, ("ensembleAuthName", "billing, shop")], |steps| {
        for name in ["", "billing", "shop"] {
            steps.authenticate("ensemble", name)?;
        }
        who_am_i(steps)?;
        steps.authenticate("ensemble", "kitchen")
    })?;
    assert!(lines.last().is_some_and(|line| line.ends_with(": closed")), "{lines:#?}");
    Ok(())
}

/// The reference's shell, which logs in with the JAAS file.
fn java_shell(reference: &Reference, server: &Server, jaas: &JaasFile, command: &str) -> TestResult<String> {
    let mut shell: Command = reference.java_shell_command(&server.connect_string());
    shell.env("JDK_JAVA_OPTIONS", format!("-D{KEY}={}", jaas.path().display()));
    let said = shell.args(command.split(' ')).stdout(Stdio::piped()).stderr(Stdio::piped()).output()?;
    Ok(String::from_utf8_lossy(&said.stdout).into_owned() + &String::from_utf8_lossy(&said.stderr))
}

#[test]
fn a_java_client_logs_in_with_its_jaas_file() -> TestResult {
    let Some(reference) = Reference::find()? else { return Ok(()) };
    let (jaas, wrong) = (JaasFile::of(BOB.0, BOB.1)?, JaasFile::of(BOB.0, "wrong")?);
    let path = jaas.path().display().to_string();
    for software in [Software::menagerie()?, Software::Reference(reference.clone())] {
        let server = Server::start_with(software.clone(), &[(KEY, &path), PROVIDER])?;
        let said = java_shell(&reference, &server, &jaas, "whoami")?;
        assert!(said.contains("state:SaslAuthenticated") && said.contains("sasl: bob"), "{said}");
        let said = java_shell(&reference, &server, &wrong, "ls /")?;
        assert!(said.contains("state:AuthFailed"), "{said}");
        // Where nobody can log in, a client that is to do so fails, and does not go on without.
        let said = java_shell(&reference, &Server::start(software)?, &jaas, "ls /")?;
        assert!(said.contains("state:AuthFailed") && said.contains("AuthFailed for /"), "{said}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn our_client_logs_in_again_on_each_connection() -> TestResult {
    let jaas = JaasFile::of(BOB.0, BOB.1)?;
    let path = jaas.path().display().to_string();
    for software in [Some(Software::menagerie()?), Software::reference()?].into_iter().flatten() {
        let settings = [(KEY, path.as_str()), PROVIDER, ("sessionRequireClientSASLAuth", "true")];
        let mut server = block_in_place(|| Server::start_with(software, &settings))?;
        let hosts = server.connect_string();
        let bob = Client::builder().hosts(&hosts).sasl(BOB.0, BOB.1).connect().await?;
        let mine = CreateOptions::from(CreateMode::Persistent).acl(Acl::creator_all());
        bob.create("/mine", "1", mine).await?;
        block_in_place(|| {
            server.kill()?;
            server.start_again()
        })?;
        bob.set_data("/mine", "2", Version::Any).await?;
        assert!(bob.status().connections > 1);

        let ann = Client::builder().hosts(&hosts).sasl(ANN.0, ANN.1).connect().await?;
        let refused = ann.get_data("/mine").await.err().and_then(|error| error.code());
        assert_eq!(refused, Some(ErrorCode::NoAuth));
        let wrong = Client::builder().hosts(&hosts).sasl(BOB.0, "wrong").connect().await;
        assert!(wrong.is_err_and(|error| error.is_auth_failed()));
        bob.close().await?;
        ann.close().await?;
    }
    Ok(())
}

/// The steps by which logins come to an ensemble that serves: each member knows them, then uses them, then demands them.
const STEPS: [&str; 3] = ["quorum.auth.enableSasl", "quorum.auth.learnerRequireSasl", "quorum.auth.serverRequireSasl"];

/// Whoever writes through a member of the other kind than the leader is known to that by its login.
#[tokio::test(flavor = "multi_thread")]
async fn members_of_both_kinds_log_in_with_each_other() -> TestResult {
    let Some(both) = Both::find()? else { return Ok(()) };
    let jaas = JaasFile::of(BOB.0, BOB.1)?;
    let path = jaas.path().display().to_string();
    for pairing in &PAIRINGS[..4] {
        let plan = STEPS.iter().fold(pairing.plan(&both)?, |plan, key| plan.set(key, "true"));
        let plan = plan.set(KEY, &path).set(PROVIDER.0, PROVIDER.1);
        let ensemble = block_in_place(|| pairing.start(plan))?;
        let speaker = ensemble.member(pairing.speaker(&ensemble)?).connect_string();
        let bob = Client::builder().hosts(&speaker).sasl(BOB.0, BOB.1).connect().await?;
        let mine = CreateOptions::from(CreateMode::Persistent).acl(Acl::creator_all());
        bob.create("/mine", "1", mine).await?;
        bob.set_data("/mine", "2", Version::Any).await?;
        let stranger = Client::builder().hosts(&speaker).connect().await?;
        let refused = stranger.set_data("/mine", "3", Version::Any).await.err().and_then(|error| error.code());
        assert_eq!(refused, Some(ErrorCode::NoAuth), "{}", pairing.name());
        assert_eq!(bob.state(), State::Connected);
    }
    Ok(())
}

/// Writes while each member is given more lines and started again, the leader last.
async fn change(ensemble: &mut Ensemble, mut writer: Writer, round: usize, lines: &str) -> TestResult<Writer> {
    writer.begin_round(round).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let told = Arc::clone(&stop);
    let writing = tokio::spawn(async move { writer.write_until(&told).await.map(|()| writer) });
    let restarted = block_in_place(|| -> TestResult {
        let leader = ensemble.wait_for_leader()?;
        let mut ids = ensemble.ids();
        ids.sort_by_key(|id| (*id == leader, *id));
        for id in ids {
            let member = ensemble.member_mut(id);
            member.terminate()?;
            let file = member.configuration();
            fs::write(&file, fs::read_to_string(&file)? + lines)?;
            member.start()?;
            ensemble.wait_until_all_serve()?;
        }
        Ok(())
    });
    stop.store(true, Ordering::Relaxed);
    restarted.map_err(|error| format!("with {lines}: {error}"))?;
    let mut writer = writing.await??;
    let reader = writer.client().clone();
    let breaches = writer.check(&reader).await?;
    assert!(breaches.is_empty() && writer.acknowledged() > 0, "with {lines}: {breaches:#?}");
    Ok(writer)
}

/// The chapter *Authentication*, line by line, on members that serve.
#[tokio::test(flavor = "multi_thread")]
async fn logins_come_to_an_ensemble_as_the_chapter_says() -> TestResult {
    let page = workspace::read("book/src/operating/authentication.md")?;
    let blocks: Vec<&str> = page.split("```ini\n").skip(1).filter_map(|block| block.split("```").next()).collect();
    let [clients, demanded, members, ..] = blocks.as_slice() else {
        return Err("other settings than this test knows".into());
    };
    let files: String = page.split("```text\n").skip(1).filter_map(|block| block.split("```").next()).collect();
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("jaas.conf");
    fs::write(&file, files)?;
    let clients = clients.replace("/etc/menagerie/jaas.conf", &file.display().to_string());

    // One of Apache's is among them, where it is installed.
    let ours = Software::menagerie()?;
    let other = Software::reference()?.unwrap_or_else(|| ours.clone());
    let mut ensemble = block_in_place(|| Plan::of(&[other, ours.clone(), ours])?.start())?;
    let hosts = ensemble.connect_string();
    let mut plain = Writer::connect(&hosts, "plain").await?;
    let steps = std::iter::once(clients.as_str()).chain(members.split_inclusive('\n'));
    for (round, lines) in steps.enumerate() {
        plain = change(&mut ensemble, plain, round, lines).await?;
    }
    let builder = Client::builder().hosts(&hosts).session_timeout(LONG_SESSION);
    let ann = builder.clone().sasl("ann", "ann-secret").connect().await?;
    change(&mut ensemble, Writer::of(ann, "known").await?, 0, demanded).await?;
    let stranger = builder.connect().await?;
    assert!(stranger.exists("/").await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_names_the_setting_on_both_ends() -> TestResult {
    let jaas = JaasFile::of(BOB.0, BOB.1)?;
    let path = jaas.path().display().to_string();
    let server = Server::start_with(
        Software::menagerie()?,
        &[(KEY, &path), PROVIDER, ("sessionRequireClientSASLAuth", "true")],
    )?;
    let builder = Client::builder().hosts(server.connect_string());
    for (builder, setting) in
        [(builder.clone().sasl(BOB.0, "not-his-secret"), "JAAS file"), (builder, "enforce.auth.schemes")]
    {
        let error = builder.connect_lazily()?.exists("/").await.err().ok_or("served")?.to_string();
        assert!(error.contains(setting) && server.log().contains(setting), "{error}\n{}", server.log_end());
    }
    assert!(!server.log().contains("-secret"), "{}", server.log());
    Ok(())
}
