//! Tests the audit log: its entries for changes and logins, their compatibility with ZooKeeper's, and that they contain
//! no secrets.

use std::fs;
use std::time::Duration;

use menagerie_core::client::Client;
use menagerie_core::security::tls::TlsConfig;
use menagerie_core::wire::proto::{CreateRequest, SetAclRequest};
use menagerie_core::wire::{Acl, OpCode, Perms};
use menagerie_integration::TestResult;
use menagerie_integration::harness::jaas::TempJaasFile;
use menagerie_integration::harness::probe::RequestReplyRecorder;
use menagerie_integration::harness::raw::{EmptyRequestBody, create_op, create_request, delete_op, ephemeral_request};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::tls_server::TlsTestServer;
use menagerie_integration::harness::wait;
use serde_json::Value;

/// Maximum time to wait for an audit entry to be written.
const LOG_TIMEOUT: Duration = Duration::from_mins(1);

/// Logs in, sends creates, a `setData`, a delete, a `setACL` and two multis, and closes the session. The delete and one
/// multi fail.
fn send_audited_requests(steps: &mut RequestReplyRecorder) -> TestResult {
    steps.authenticate("digest", "bob:very-secret")?;
    steps.create("/app", "private data")?;
    let sequential = CreateRequest { flags: 2, ..create_request("/app/s-", "private data") };
    steps.send("sequential", OpCode::Create, &sequential)?;
    steps.send("ephemeral", OpCode::Create, &ephemeral_request("/app/e"))?;
    steps.set("/app", "private data")?;
    steps.get("/app")?;
    steps.delete("/none")?;
    let acl = vec![Acl::new(Perms::READ, "world", "anyone"), Acl::new(Perms::ALL, "auth", "")];
    steps.send("setACL", OpCode::SetAcl, &SetAclRequest { path: "/app/e".into(), acl, version: -1 })?;
    let made = || create_op("/made", "private data");
    steps.multi("multi", vec![made(), delete_op("/made")])?;
    steps.multi("failing multi", vec![made(), delete_op("/none")])?;
    steps.send_expecting_close("close", OpCode::CloseSession.code(), &EmptyRequestBody)
}

/// Waits for an audit entry that contains `last`, then returns all entries without their timestamps and session ids.
fn lines(server: &ServerProcess, last: &str) -> TestResult<Vec<String>> {
    let entry = |line: &str| {
        let fields = line.split_once("Slf4jAuditLogger")?.1.trim_start_matches([':', ' ', '-']).split('\t');
        Some(fields.filter(|field| !field.starts_with("session=")).collect::<Vec<_>>().join(" "))
    };
    let entries = |log: &str| log.lines().filter_map(entry).collect::<Vec<_>>();
    let has_last = |log: &String| entries(log).iter().any(|line| line.contains(last));
    let log = wait::for_match(LOG_TIMEOUT, || Ok(server.log()), has_last);
    Ok(entries(&log.map_err(|error| format!("no line with {last}: {error}"))?))
}

/// Compares Menagerie's audit entries with ZooKeeper's, allowing for four differences. ZooKeeper does not audit logins,
/// does not log why a change failed, omits the znode of a failed multi, and logs password hashes in ACLs.
#[test]
fn audit_entries_for_changes_match_zookeeper() -> TestResult {
    let written = |software: ServerSoftware| -> TestResult<Vec<String>> {
        let server = ServerProcess::start_with(software, &[("audit.enable", "true")])?;
        send_audited_requests(&mut RequestReplyRecorder::new(&server)?)?;
        let lines = lines(&server, "ephemeralZNodeDeletionOnSessionCloseOrExpire")?;
        assert!(!lines.concat().contains("secret") && !lines.concat().contains("private"), "{lines:#?}");
        Ok(lines)
    };
    let menagerie_lines = written(ServerSoftware::menagerie()?)?;
    let login = "user=bob,127.0.0.1 ip=127.0.0.1 operation=login identity=digest:bob result=success";
    assert!(menagerie_lines.iter().any(|line| line == login), "{menagerie_lines:#?}");
    let failure = "operation=delete znode=/none result=failure error=NONODE";
    assert!(menagerie_lines.iter().any(|line| line.ends_with(failure)), "{menagerie_lines:#?}");
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let zookeeper_lines = written(zookeeper)?;
    let comparable = |line: &String| {
        let (fields, _) = line.split_once(" error=").unwrap_or((line, ""));
        // Drop the `acl` field, in which ZooKeeper logs password hashes. Menagerie also adds the znode to a failed
        // multi; that is removed below.
        fields.split(' ').filter(|field| !field.starts_with("acl=")).collect::<Vec<_>>().join(" ")
    };
    let without_logins = menagerie_lines.iter().filter(|line| !line.contains("operation=login"));
    let menagerie_lines: Vec<String> = without_logins
        .map(comparable)
        .map(|line| line.replace("multiOperation znode=/none", "multiOperation"))
        .collect();
    assert_eq!(menagerie_lines, zookeeper_lines.iter().map(comparable).collect::<Vec<_>>());
    Ok(())
}

#[test]
fn wrong_ensemble_name_is_audited_as_a_failed_login() -> TestResult {
    let provider = ("authProvider.1", "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider");
    let settings = [("audit.enable", "true"), provider, ("ensembleAuthName", "ours")];
    let server = ServerProcess::menagerie(&settings)?;
    RequestReplyRecorder::new(&server)?.authenticate("ensemble", "theirs")?;
    lines(&server, "operation=login identity=ensemble:theirs result=failure error=AUTHFAILED").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn present_and_missing_certificates_are_audited_as_logins() -> TestResult {
    let secured = TlsTestServer::menagerie(&[("audit.enable", "true")])?;
    secured.expect_connect_error(TlsConfig::trusting(secured.authority.trust_store()?), "keyStore").await?;
    let _alice = secured.connect_as("alice").await?;
    for login in ["identity=x509: result=failure error=AUTHFAILED", "identity=x509:CN=alice,O=Menagerie result=success"]
    {
        lines(&secured.server, &format!("ip=127.0.0.1 operation=login {login}"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn json_audit_file_records_logins_and_failures() -> TestResult {
    let (jaas, folder) = (TempJaasFile::new("bob", "")?, tempfile::tempdir()?);
    let file = folder.path().join("audit.log");
    let name = file.display().to_string();
    let settings = jaas.settings(&[("audit.enable", "true"), ("audit.file", &name), ("audit.format", "json")]);
    let mut server = ServerProcess::menagerie(&settings)?;
    let builder = Client::builder().hosts(server.connect_string());
    assert!(builder.clone().sasl("ann", "guessed").connect().await.is_err());
    let ann = builder.sasl("ann", "ann-secret").connect().await?;
    ann.create("/hers", "", menagerie_core::wire::CreateMode::Persistent).await?;
    ann.close().await?;
    server.stop()?;
    // The server flushes all pending entries before it exits.
    let text = fs::read_to_string(&file)?;
    let lines = text.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    let field = |line: &Value, name: &str| line[name].as_str().unwrap_or_default().to_owned();
    let actual: Vec<[String; 4]> =
        lines.iter().map(|line| ["operation", "identity", "znode", "result"].map(|name| field(line, name))).collect();
    let expected = [
        ["serverStart", "", "", "success"],
        ["login", "sasl:ann", "", "failure"],
        ["login", "sasl:ann", "", "success"],
        ["create", "", "/hers", "success"],
        ["serverStop", "", "", "invoked"],
    ];
    assert_eq!(actual, expected.map(|line| line.map(str::to_owned)));
    assert!(!server.log().contains("menagerie::audit") && !text.contains("secret"), "{text}");
    Ok(())
}
