//! Tests `menagerie cli`, `bench` and `migrate` against TLS servers, configured with a Java client properties file.

use menagerie_core::wire::CreateMode;
use menagerie_integration::harness::binary;
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::ensemble::ProcessEnsembleBuilder;
use menagerie_integration::harness::process::combined_output;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::tls_server::TlsTestServer;
use menagerie_integration::{TestResult, port, workspace};

/// Runs `menagerie <tool> --client-configuration <file> <args>` and returns its output.
fn run(tool: &str, authority: &CertificateAuthority, args: &[&str]) -> TestResult<String> {
    let mut command = binary::command()?;
    command.args([tool, "--client-configuration"]).arg(authority.java_properties(Some("alice"))?);
    Ok(combined_output(command.args(args))?)
}

#[tokio::test(flavor = "multi_thread")]
async fn shell_and_bench_connect_over_tls() -> TestResult {
    let secured = TlsTestServer::menagerie(&[])?;
    let printed = run("cli", &secured.authority, &["-server", &secured.hosts(), "whoami"])?;
    let page = workspace::read("book/src/operating/encryption.md")?;
    let shown = page.split("client.properties whoami\n").nth(1).and_then(|rest| rest.split("```").next());
    assert!(shown.ok_or("the page has no whoami")?.lines().all(|line| printed.contains(line)), "{printed}");
    // The shell gets a lock holder's address from a four-letter word, which must also use TLS.
    let holder = secured.connect_as("bob").await?;
    holder.create("/lock", "", CreateMode::Persistent).await?;
    holder.create("/lock/_c_00000000-0000-0000-0000-000000000000-lock-", "", CreateMode::EphemeralSequential).await?;
    let printed = run("cli", &secured.authority, &["-server", &secured.hosts(), "--json", "recipes", "/lock"])?;
    assert!(printed.contains(r#""address":"127.0.0.1"#), "{printed}");
    let printed = run("bench", &secured.authority, &["--connect", &secured.hosts(), "--json", "--sessions", "2"])?;
    assert!(printed.contains(r#""operations":2"#), "{printed}");
    Ok(())
}

#[test]
fn migrate_queries_both_implementations_over_tls() -> TestResult {
    let menagerie = ServerSoftware::menagerie()?;
    let authority = CertificateAuthority::new()?;
    let software = [ServerSoftware::zookeeper()?.unwrap_or_else(|| menagerie.clone()), menagerie.clone(), menagerie];
    let ports = [port::free()?, port::free()?, port::free()?];
    let mut ensemble = ProcessEnsembleBuilder::new(&software)?
        .set("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory")
        .tls_stores("ssl", &authority, "server")?
        .secure_client_ports(&ports)
        .start()?;
    let files = [1, 2, 3].map(|id| ensemble.member(id).config_path().display().to_string());
    // The plaintext ports are up by now, but a JVM initialises TLS during its first handshakes. On a busy machine that
    // exceeds the tool's timeout, so retry.
    ensemble.wait("migrate does not see all members serving over TLS", |_| {
        let report = run("migrate", &authority, &files.each_ref().map(String::as_str)).ok()?;
        println!("{report}");
        let serving = || report.lines().filter(|line| line.contains("follower") || line.contains("leader"));
        ports.iter().all(|port| serving().any(|line| line.contains(&format!(":{port}")))).then_some(())
    })?;
    let address = format!("127.0.0.1:{}", ports[2]);
    let report = combined_output(binary::command()?.args(["migrate", "--connect", &address]))?;
    assert!(report.contains("pass --client-configuration"), "{report}");
    Ok(())
}
