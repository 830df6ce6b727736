//! Tests Kerberos authentication against a KDC that each test starts: Menagerie's client, the Java client, and members
//! of mixed ensembles.

use std::process::Command;
use std::time::Duration;

use menagerie_integration::harness::ensemble::ProcessEnsembleBuilder;
use menagerie_integration::harness::interactive::InteractiveProcess;
use menagerie_integration::harness::jaas::{JAAS_CONFIG_KEY, QUORUM_SASL, REQUIRE_SASL, SASL_PROVIDER, TempJaasFile};
use menagerie_integration::harness::kdc::Kdc;
use menagerie_integration::harness::process::combined_output;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::wait;
use menagerie_integration::harness::zookeeper::ZooKeeperInstall;
use menagerie_integration::{TestResult, workspace};

const KRB5_CONF: &str = "java.security.krb5.conf";

fn menagerie_with_kerberos(kdc: &Kdc) -> ServerSoftware {
    ServerSoftware::Menagerie(kdc.binary.clone())
}

/// Starts a server with the JAAS file from the book's Kerberos page.
fn server(kdc: &Kdc, software: ServerSoftware, settings: &[(&str, &str)]) -> TestResult<ServerProcess> {
    let page = workspace::read("book/src/operating/kerberos.md")?;
    let jaas = page.split("```text\n").nth(1).and_then(|block| block.split("```").next()).ok_or("no JAAS file")?;
    let jaas = jaas.replace("/etc/menagerie/zookeeper.keytab", &kdc.file("server.keytab"));
    let jaas = kdc.write("server.conf", &jaas.replace("zk1.example.org@EXAMPLE.ORG", "localhost@TEST.ORG"))?;
    let kerberos_settings =
        [(JAAS_CONFIG_KEY, jaas.as_str()), (KRB5_CONF, &kdc.file("krb5.conf")), SASL_PROVIDER, REQUIRE_SASL];
    Ok(ServerProcess::start_with(software, &[&kerberos_settings, settings].concat())?)
}

/// Returns a `menagerie cli` command that uses the JAAS configuration `jaas` and the additional client properties
/// `more`.
fn shell(kdc: &Kdc, server: &ServerProcess, jaas: &str, more: &str) -> TestResult<Command> {
    let properties =
        format!("{JAAS_CONFIG_KEY}={}\n{KRB5_CONF}={}\n{more}", kdc.write("client.conf", jaas)?, kdc.file("krb5.conf"));
    let mut shell = kdc.binary.command();
    shell.args(["cli", "--wait", "--server", &format!("localhost:{}", server.port())]);
    shell.args(["--client-configuration", &kdc.write("client.properties", &properties)?]);
    Ok(shell)
}

/// Starts a `menagerie cli` that logs in as `principal` with `keytab`.
fn start_shell(kdc: &Kdc, server: &ServerProcess, keytab: &str, principal: &str) -> TestResult<InteractiveProcess> {
    Ok(InteractiveProcess::start(shell(kdc, server, &kdc.jaas_section("Client", keytab, principal), "")?)?)
}

#[test]
fn client_gets_the_same_identity_on_both_servers() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let short = [
        ("kerberos.removeHostFromPrincipal", "true"),
        ("kerberos.removeRealmFromPrincipal", "true"),
        ("security.auth_to_local", "RULE:[1:$1@$0](a.*@TEST.ORG)s/(.*)@.*/$1_smith/ DEFAULT"),
    ];
    for software in [Some(menagerie_with_kerberos(&kdc)), ServerSoftware::zookeeper()?].into_iter().flatten() {
        for (settings, ids) in
            [(&[][..], ["alice@TEST.ORG", "kafka/broker1@TEST.ORG"]), (&short, ["alice_smith", "kafka"])]
        {
            let server = server(&kdc, software.clone(), settings)?;
            for ((keytab, principal), id) in [("alice", "alice"), ("kafka", "kafka/broker1")].into_iter().zip(ids) {
                let mut shell = start_shell(&kdc, &server, keytab, principal)?;
                shell.send_and_expect("whoami", &format!("sasl: {id}\n"))?;
            }
        }
    }
    Ok(())
}

#[test]
fn java_clients_log_in() -> TestResult {
    let (Some(kdc), Some(zookeeper)) = (Kdc::find()?, ZooKeeperInstall::find()?) else { return Ok(()) };
    let server = server(&kdc, menagerie_with_kerberos(&kdc), &[])?;
    let jaas = kdc.write("client.conf", &kdc.jaas_section("Client", "alice", "alice"))?;
    let options = format!(
        "-D{JAAS_CONFIG_KEY}={jaas} -D{KRB5_CONF}={} -Dzookeeper.server.principal=zookeeper/localhost",
        kdc.file("krb5.conf")
    );
    for java in [zookeeper.version_3_9()?, Some(zookeeper)].into_iter().flatten() {
        let mut shell = java.java_shell_command(&server.connect_string());
        let printed = combined_output(shell.env("JDK_JAVA_OPTIONS", &options).arg("whoami"))?;
        assert!(printed.contains("sasl: alice@TEST.ORG"), "{printed}\n{}", server.log_tail());
    }
    Ok(())
}

#[test]
fn client_uses_the_kinit_ticket_cache() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let server = server(&kdc, menagerie_with_kerberos(&kdc), &[])?;
    let cache = kdc.file("tickets");
    let jaas = format!("Client {{ Krb5LoginModule required useTicketCache=true ticketCache=\"{cache}\"; }};");
    let mut shell = InteractiveProcess::start(shell(&kdc, &server, &jaas, "")?)?;
    shell.send_and_expect("whoami", "run kinit")?;
    let mut kinit = Command::new("kinit");
    kinit.env("KRB5_CONFIG", kdc.file("krb5.conf")).args(["-c", &cache, "-kt", &kdc.file("alice.keytab"), "alice"]);
    assert!(kinit.status()?.success());
    shell.expect("sasl: alice@TEST.ORG")?;
    Ok(())
}

#[test]
fn client_waits_for_the_kdc_and_reconnects_without_it() -> TestResult {
    let Some(mut kdc) = Kdc::find()? else { return Ok(()) };
    kdc.kill()?;
    let mut server = server(&kdc, menagerie_with_kerberos(&kdc), &[("maxSessionTimeout", "60000")])?;
    let mut shell = start_shell(&kdc, &server, "alice", "alice")?;
    shell.send_and_expect("create /hers private sasl:alice@TEST.ORG:r", "no Kerberos")?;
    kdc.start()?;
    shell.expect("Created /hers")?;
    kdc.kill()?;
    server.kill_and_restart()?;
    shell.send_and_expect("get /hers", "private")?;
    Ok(())
}

/// Regression test: a server that briefly could not read its keytab rejected the login, which ends a client for good.
#[test]
fn client_retries_while_the_server_cannot_read_its_keytab() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    for settings in [&[][..], &[(REQUIRE_SASL.0, "false"), ("allowSaslFailedClients", "true")]] {
        let server = server(&kdc, menagerie_with_kerberos(&kdc), settings)?;
        std::fs::rename(kdc.file("server.keytab"), kdc.file("moved.keytab"))?;
        let mut shell = start_shell(&kdc, &server, "alice", "alice")?;
        shell.send_line("whoami")?;
        server.wait_for_log("no Kerberos credentials")?;
        std::fs::rename(kdc.file("moved.keytab"), kdc.file("server.keytab"))?;
        shell.expect("sasl: alice@TEST.ORG")?;
    }
    Ok(())
}

/// Regression test: a server that could not write its replay cache rejected valid tickets, which ends a client for
/// good.
#[test]
fn client_retries_while_the_server_cannot_write_its_replay_cache() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let (config, directory) = (std::fs::read_to_string(kdc.file("krb5.conf"))?, kdc.file("replays"));
    kdc.write("krb5.conf", &format!("[libdefaults]\ndefault_rcache_name = file2:{directory}/cache\n{config}"))?;
    let server = server(&kdc, menagerie_with_kerberos(&kdc), &[])?;
    let mut shell = start_shell(&kdc, &server, "alice", "alice")?;
    shell.send_line("whoami")?;
    server.wait_for_log("replays/cache")?;
    std::fs::create_dir(directory)?;
    shell.expect("sasl: alice@TEST.ORG")?;
    Ok(())
}

#[test]
fn rejection_names_the_setting_on_both_ends() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let server = server(&kdc, menagerie_with_kerberos(&kdc), &[])?;
    let ticket = kdc.jaas_section("Client", "alice", "alice");
    let password = std::fs::read_to_string(TempJaasFile::new("alice", "x")?.path())?;
    for (jaas, more, client_message, server_message) in [
        (&ticket, "zookeeper.sasl.client.username=nobody", "zookeeper.server.principal", ""),
        // The server's keytab also has this principal's key, but the server is configured as a different principal.
        (&ticket, "zookeeper.server.principal=zkquorum/localhost", "section Server of the JAAS file", "keyTab"),
        (
            &password,
            "",
            "section Server of the JAAS file",
            "a password (DIGEST-MD5); both JAAS files must use Krb5LoginModule",
        ),
    ] {
        let mut command = shell(&kdc, &server, jaas, more)?;
        command.arg("whoami");
        InteractiveProcess::start(command)?.expect(client_message)?;
        server.wait_for_log(server_message)?;
    }
    let jaas = kdc.write("keyless.conf", &kdc.jaas_section("Server", "alice", "zookeeper/localhost"))?;
    let error = ServerProcess::start_with(menagerie_with_kerberos(&kdc), &[(JAAS_CONFIG_KEY, &jaas)])
        .err()
        .ok_or("the server started without its keys")?;
    assert!(error.to_string().contains("check keyTab and principal"), "{error}");
    Ok(())
}

/// Writes a JAAS file for a member whose learner principal is `member/<host>`, and returns its path.
fn member_jaas(kdc: &Kdc, host: &str) -> TestResult<String> {
    let learner = kdc.jaas_section("QuorumLearner", "server", &format!("member/{host}"));
    Ok(kdc
        .write(&format!("{host}.conf"), &(kdc.jaas_section("QuorumServer", "server", "member/127.0.0.1") + &learner))?)
}

fn ensemble_builder(kdc: &Kdc, members: &[ServerSoftware]) -> TestResult<ProcessEnsembleBuilder> {
    let builder = ProcessEnsembleBuilder::new(members)?
        .set(JAAS_CONFIG_KEY, &member_jaas(kdc, "127.0.0.1")?)
        .set(KRB5_CONF, &kdc.file("krb5.conf"));
    Ok(builder.set_all(QUORUM_SASL))
}

/// A Menagerie member and a ZooKeeper member can only form a quorum by authenticating each other with Kerberos. The
/// member with the higher id connects to the other's election port and becomes the leader, and the other connects to
/// its quorum port. So each authenticates as both client and server.
#[test]
fn mixed_members_authenticate_each_other() -> TestResult {
    let (Some(kdc), Some(zookeeper)) = (Kdc::find()?, ServerSoftware::zookeeper()?) else { return Ok(()) };
    for members in [[menagerie_with_kerberos(&kdc), zookeeper.clone()], [zookeeper, menagerie_with_kerberos(&kdc)]] {
        let builder =
            ensemble_builder(&kdc, &members)?.set("quorum.auth.kerberos.servicePrincipal", "member/127.0.0.1");
        builder.start()?;
    }
    Ok(())
}

/// Regression test: a member requested tickets only in the default realm, whereas ZooKeeper finds the realm of the
/// principal's host in `[domain_realm]`.
#[test]
fn members_find_each_others_realm_in_krb5_conf() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let config = std::fs::read_to_string(kdc.file("krb5.conf"))?;
    let other_default = config.replace("default_realm = TEST.ORG", "default_realm = OTHER.ORG");
    assert_ne!(config, other_default);
    let config = kdc.write("mapped.conf", &format!("{other_default}[domain_realm]\nlocalhost = TEST.ORG\n"))?;
    let sections = [("QuorumServer", "zkquorum/localhost"), ("QuorumLearner", "member/127.0.0.1")]
        .map(|(name, principal)| kdc.jaas_section(name, "server", principal));
    ensemble_builder(&kdc, &[menagerie_with_kerberos(&kdc), menagerie_with_kerberos(&kdc)])?
        .set_all(&[(KRB5_CONF, &config), (JAAS_CONFIG_KEY, &kdc.write("members.conf", &sections.concat())?)])
        .start()?;
    Ok(())
}

/// Regression test: a member whose KDC did not answer logged only that another member's election port had timed out.
#[test]
fn member_names_the_kdc_if_its_login_times_out() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let silent_kdc = std::net::TcpListener::bind("127.0.0.1:0")?;
    let silent_line = format!("kdc = {}", silent_kdc.local_addr()?);
    let config = std::fs::read_to_string(kdc.file("krb5.conf"))?;
    let lines: Vec<&str> =
        config.lines().map(|line| if line.trim().starts_with("kdc =") { silent_line.as_str() } else { line }).collect();
    let mut ensemble = ensemble_builder(&kdc, &[menagerie_with_kerberos(&kdc), menagerie_with_kerberos(&kdc)])?
        .set(KRB5_CONF, &kdc.write("silent.conf", &(lines.join("\n") + "\n"))?)
        .set_all(&[("quorum.auth.kerberos.servicePrincipal", "member/127.0.0.1"), ("syncLimit", "1")])
        .prepare()?;
    // Only a member's first failure is a warning, so member 1 must be listening before member 2 starts.
    for id in [1, 2] {
        ensemble.start_members(&[id])?;
        let has_failed = || ensemble.member(id).log().contains("cannot reach the election port");
        assert!(wait::until(Duration::from_mins(1), has_failed), "{}", ensemble.member(id).log());
    }
    let log = ensemble.member(2).log();
    assert!(log.lines().any(|line| line.contains("cannot reach the election port") && line.contains("KDC")), "{log}");
    Ok(())
}

#[test]
fn principal_of_an_unlisted_host_cannot_join() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let members = vec![menagerie_with_kerberos(&kdc); 3];
    let builder = ensemble_builder(&kdc, &members)?.set("quorum.auth.kerberos.servicePrincipal", "member/_HOST");
    let mut ensemble = builder.set_for(3, JAAS_CONFIG_KEY, &member_jaas(&kdc, "elsewhere")?).prepare()?;
    ensemble.start_all()?;
    ensemble.wait_until_serving(1)?;
    let refused = || ensemble.member(1).log().contains("member/elsewhere@TEST.ORG is not a member");
    assert!(wait::until(Duration::from_mins(1), refused), "{}", ensemble.member(1).log());
    assert_eq!(ensemble.member(3).health(), None);
    Ok(())
}
