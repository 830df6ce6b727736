//! The shell, the bench and `migrate` at servers that speak TLS, by the file that Java clients are configured by.

use menagerie_core::wire::CreateMode;
use menagerie_integration::certificates::Authority;
use menagerie_integration::ensemble::Plan;
use menagerie_integration::ours::{self, Profile};
use menagerie_integration::process::said;
use menagerie_integration::secured::Secured;
use menagerie_integration::software::Software;
use menagerie_integration::{TestResult, port, workspace};

/// What `menagerie TOOL --client-configuration FILE WORDS` prints.
fn run(tool: &str, authority: &Authority, words: &[&str]) -> TestResult<String> {
    let mut command = ours::binary(Profile::Dev)?.command();
    command.args([tool, "--client-configuration"]).arg(authority.java_properties(Some("alice"))?);
    Ok(said(command.args(words))?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shell_and_the_bench_speak_tls() -> TestResult {
    let secured = Secured::start(Software::menagerie()?, &[])?;
    let said = run("cli", &secured.authority, &["-server", &secured.hosts(), "whoami"])?;
    let page = workspace::read("book/src/operating/encryption.md")?;
    let shown = page.split("client.properties whoami\n").nth(1).and_then(|rest| rest.split("```").next());
    assert!(shown.ok_or("the page has no whoami")?.lines().all(|line| said.contains(line)), "{said}");
    // Where the holder of a lock is, only a four-letter word tells.
    let holder = secured.connect(secured.client("bob")?).await?;
    holder.create("/lock", "", CreateMode::Persistent).await?;
    holder.create("/lock/_c_00000000-0000-0000-0000-000000000000-lock-", "", CreateMode::EphemeralSequential).await?;
    let said = run("cli", &secured.authority, &["-server", &secured.hosts(), "--json", "recipes", "/lock"])?;
    assert!(said.contains(r#""address":"127.0.0.1"#), "{said}");
    let said = run("bench", &secured.authority, &["--connect", &secured.hosts(), "--json", "--sessions", "2"])?;
    assert!(said.contains(r#""operations":2"#), "{said}");
    Ok(())
}

#[test]
fn migrate_asks_members_of_both_kinds_with_tls() -> TestResult {
    let (folder, ours) = (tempfile::tempdir()?, Software::menagerie()?);
    let authority = Authority::new(folder.path())?;
    let mut plan = Plan::of(&[Software::reference()?.unwrap_or_else(|| ours.clone()), ours.clone(), ours])?
        .set("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory")
        .set("secureClientPortAddress", "127.0.0.1")
        .set("ssl.keyStore.location", &authority.store("server")?.display().to_string())
        .set("ssl.trustStore.location", &authority.trust()?.display().to_string());
    let ports = [port::free()?, port::free()?, port::free()?];
    for (id, port) in (1..).zip(ports) {
        plan = plan.set_for(id, "secureClientPort", &port.to_string());
    }
    let mut ensemble = plan.start()?;
    let files = [1, 2, 3].map(|id| ensemble.member(id).configuration().display().to_string());
    // They serve at their plain ports by now. A JVM sets up TLS with its first handshakes, which takes longer on a busy machine than a tool waits.
    ensemble.wait("migrate to see all members serve with TLS", |_| {
        let report = run("migrate", &authority, &files.each_ref().map(String::as_str)).ok()?;
        println!("{report}");
        let serving = || report.lines().filter(|line| line.contains("follower") || line.contains("leader"));
        ports.iter().all(|port| serving().any(|line| line.contains(&format!(":{port}")))).then_some(())
    })?;
    let report =
        said(ours::binary(Profile::Dev)?.command().args(["migrate", "--connect", &format!("127.0.0.1:{}", ports[2])]))?;
    assert!(report.contains("give --client-configuration"), "{report}");
    Ok(())
}
