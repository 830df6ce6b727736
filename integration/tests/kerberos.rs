//! Logins by Kerberos, with a KDC that each test starts: our client and Java's at either server, and members of both kinds.

use std::process::Command;
use std::time::{Duration, Instant};

use menagerie_integration::dialogue::Dialogue;
use menagerie_integration::ensemble::Plan;
use menagerie_integration::jaas::{JaasFile, KEY, PROVIDER};
use menagerie_integration::kdc::Kdc;
use menagerie_integration::process::said;
use menagerie_integration::reference::Reference;
use menagerie_integration::server::Server;
use menagerie_integration::software::Software;
use menagerie_integration::{TestResult, workspace};

const KRB5_CONF: &str = "java.security.krb5.conf";

fn ours(kdc: &Kdc) -> Software {
    Software::Menagerie(kdc.binary.clone())
}

/// A server with the JAAS file of the book's page.
fn server(kdc: &Kdc, software: Software, settings: &[(&str, &str)]) -> TestResult<Server> {
    let page = workspace::read("book/src/operating/kerberos.md")?;
    let jaas = page.split("```text\n").nth(1).and_then(|block| block.split("```").next()).ok_or("no JAAS file")?;
    let jaas = jaas.replace("/etc/menagerie/zookeeper.keytab", &kdc.file("server.keytab"));
    let jaas = kdc.write("server.conf", &jaas.replace("zk1.example.org@EXAMPLE.ORG", "localhost@TEST.ORG"))?;
    let own =
        [(KEY, jaas.as_str()), (KRB5_CONF, &kdc.file("krb5.conf")), PROVIDER, ("sessionRequireClientSASLAuth", "true")];
    Ok(Server::start_with(software, &[&own, settings].concat())?)
}

/// Our shell with this JAAS file, and more properties.
fn shell(kdc: &Kdc, server: &Server, jaas: &str, more: &str) -> TestResult<Command> {
    let properties =
        format!("{KEY}={}\n{KRB5_CONF}={}\n{more}", kdc.write("client.conf", jaas)?, kdc.file("krb5.conf"));
    let mut shell = kdc.binary.command();
    shell.args(["cli", "--wait", "--server", &format!("localhost:{}", server.port())]);
    shell.args(["--client-configuration", &kdc.write("client.properties", &properties)?]);
    Ok(shell)
}

#[test]
fn our_client_has_the_same_name_at_both_servers() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let short = [
        ("kerberos.removeHostFromPrincipal", "true"),
        ("kerberos.removeRealmFromPrincipal", "true"),
        ("security.auth_to_local", "RULE:[1:$1@$0](a.*@TEST.ORG)s/(.*)@.*/$1_smith/ DEFAULT"),
    ];
    for software in [Some(ours(&kdc)), Software::reference()?].into_iter().flatten() {
        for (settings, ids) in
            [(&[][..], ["alice@TEST.ORG", "kafka/broker1@TEST.ORG"]), (&short, ["alice_smith", "kafka"])]
        {
            let server = server(&kdc, software.clone(), settings)?;
            for ((keytab, principal), id) in [("alice", "alice"), ("kafka", "kafka/broker1")].into_iter().zip(ids) {
                let mut shell = Dialogue::start(shell(&kdc, &server, &kdc.section("Client", keytab, principal), "")?)?;
                shell.ask("whoami", &format!("sasl: {id}\n"))?;
            }
        }
    }
    Ok(())
}

#[test]
fn java_clients_log_in() -> TestResult {
    let (Some(kdc), Some(reference)) = (Kdc::find()?, Reference::find()?) else { return Ok(()) };
    let server = server(&kdc, ours(&kdc), &[])?;
    let jaas = kdc.write("client.conf", &kdc.section("Client", "alice", "alice"))?;
    let options = format!(
        "-D{KEY}={jaas} -D{KRB5_CONF}={} -Dzookeeper.server.principal=zookeeper/localhost",
        kdc.file("krb5.conf")
    );
    for java in [reference.of_3_9()?, Some(reference)].into_iter().flatten() {
        let said =
            said(java.java_shell_command(&server.connect_string()).env("JDK_JAVA_OPTIONS", &options).arg("whoami"))?;
        assert!(said.contains("sasl: alice@TEST.ORG"), "{said}\n{}", server.log_end());
    }
    Ok(())
}

#[test]
fn the_ticket_of_kinit_will_do() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let server = server(&kdc, ours(&kdc), &[])?;
    let cache = kdc.file("tickets");
    let jaas = format!("Client {{ Krb5LoginModule required useTicketCache=true ticketCache=\"{cache}\"; }};");
    let mut shell = Dialogue::start(shell(&kdc, &server, &jaas, "")?)?;
    shell.say("whoami")?;
    shell.expect("run kinit")?;
    let mut kinit = Command::new("kinit");
    kinit.env("KRB5_CONFIG", kdc.file("krb5.conf")).args(["-c", &cache, "-kt", &kdc.file("alice.keytab"), "alice"]);
    assert!(kinit.status()?.success());
    shell.expect("sasl: alice@TEST.ORG")?;
    Ok(())
}

#[test]
fn a_client_waits_for_the_kdc_and_logs_in_again_without_it() -> TestResult {
    let Some(mut kdc) = Kdc::find()? else { return Ok(()) };
    kdc.kill()?;
    let mut server = server(&kdc, ours(&kdc), &[("maxSessionTimeout", "60000")])?;
    let mut shell = Dialogue::start(shell(&kdc, &server, &kdc.section("Client", "alice", "alice"), "")?)?;
    shell.say("create /hers private sasl:alice@TEST.ORG:r")?;
    shell.expect("no Kerberos")?;
    kdc.start()?;
    shell.expect("Created /hers")?;
    kdc.kill()?;
    server.kill()?;
    server.start_again()?;
    shell.say("get /hers")?;
    shell.expect("private")?;
    Ok(())
}

#[test]
fn a_refusal_names_the_setting_on_both_ends() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let server = server(&kdc, ours(&kdc), &[])?;
    let (ticket, password) =
        (kdc.section("Client", "alice", "alice"), std::fs::read_to_string(JaasFile::of("alice", "x")?.path())?);
    for (jaas, more, here, there) in [
        (&ticket, "zookeeper.sasl.client.username=nobody", "zookeeper.server.principal", ""),
        // The server has the key of this one too, and is not it.
        (&ticket, "zookeeper.server.principal=zkquorum/localhost", "section Server of the JAAS file", "keyTab"),
        (&password, "", "section Server of the JAAS file", "with a password; both JAAS files need Krb5LoginModule"),
    ] {
        let mut command = shell(&kdc, &server, jaas, more)?;
        command.arg("whoami");
        Dialogue::start(command)?.expect(here)?;
        assert!(server.log().contains(there), "{there}: {}", server.log_end());
    }
    let jaas = kdc.write("keyless.conf", &kdc.section("Server", "alice", "zookeeper/localhost"))?;
    let error = Server::start_with(ours(&kdc), &[(KEY, &jaas)]).err().ok_or("it serves without its keys")?;
    assert!(error.to_string().contains("check keyTab and principal"), "{error}");
    Ok(())
}

/// The JAAS file of a member that says it is on this host.
fn member_jaas(kdc: &Kdc, host: &str) -> TestResult<String> {
    let learner = kdc.section("QuorumLearner", "server", &format!("member/{host}"));
    Ok(kdc.write(&format!("{host}.conf"), &(kdc.section("QuorumServer", "server", "member/127.0.0.1") + &learner))?)
}

fn plan(kdc: &Kdc, members: &[Software]) -> TestResult<Plan> {
    let plan = Plan::of(members)?.set(KEY, &member_jaas(kdc, "127.0.0.1")?).set(KRB5_CONF, &kdc.file("krb5.conf"));
    let switches = ["enableSasl", "learnerRequireSasl", "serverRequireSasl"];
    Ok(switches.iter().fold(plan, |plan, switch| plan.set(&format!("quorum.auth.{switch}"), "true")))
}

/// Two have a quorum only together. The larger number dials the election port, and the other one the quorum port of it.
#[test]
fn members_of_both_kinds_log_in_with_each_other() -> TestResult {
    let (Some(kdc), Some(theirs)) = (Kdc::find()?, Software::reference()?) else { return Ok(()) };
    for members in [[ours(&kdc), theirs.clone()], [theirs, ours(&kdc)]] {
        let plan = plan(&kdc, &members)?.set("quorum.auth.kerberos.servicePrincipal", "member/127.0.0.1");
        plan.start()?.wait_until_all_serve()?;
    }
    Ok(())
}

#[test]
fn a_principal_of_another_host_is_no_member() -> TestResult {
    let Some(kdc) = Kdc::find()? else { return Ok(()) };
    let plan =
        plan(&kdc, &[ours(&kdc), ours(&kdc), ours(&kdc)])?.set("quorum.auth.kerberos.servicePrincipal", "member/_HOST");
    let mut ensemble = plan.set_for(3, KEY, &member_jaas(&kdc, "elsewhere")?).prepare()?;
    ensemble.start_all()?;
    ensemble.wait_until_it_serves(1)?;
    let deadline = Instant::now() + Duration::from_mins(1);
    while !ensemble.member(1).log().contains("member/elsewhere@TEST.ORG is no member") {
        assert!(Instant::now() < deadline, "{}", ensemble.member(1).log());
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(ensemble.member(3).health(), None);
    Ok(())
}
