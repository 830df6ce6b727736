//! The audit log: what it holds of each change and of each login, beside the reference's, and what it must not hold.

use std::fs;
use std::time::{Duration, Instant};

use menagerie_core::client::Client;
use menagerie_core::tls::TlsConfig;
use menagerie_core::wire::proto::{CreateRequest, MultiOp, MultiRequest, PathVersion, SetAclRequest};
use menagerie_core::wire::{Acl, OpCode, Perms};
use menagerie_integration::TestResult;
use menagerie_integration::jaas::{JaasFile, KEY, PROVIDER};
use menagerie_integration::probe::{Empty, Script, creation};
use menagerie_integration::secured::Secured;
use menagerie_integration::server::Server;
use menagerie_integration::software::Software;
use serde_json::Value;

/// How long a line may take to be written. Only a broken log takes longer.
const PATIENCE: Duration = Duration::from_mins(1);

/// Changes of each kind, alone and together, and some that are refused.
fn change_everything(steps: &mut Script) -> TestResult {
    steps.authenticate("digest", "bob:very-secret")?;
    steps.create("/app", "private data")?;
    let sequential = CreateRequest { flags: 2, ..creation("/app/s-", "private data") };
    steps.ask("sequential", OpCode::Create, &sequential)?;
    steps.ask("ephemeral", OpCode::Create, &CreateRequest { flags: 1, ..creation("/app/e", "") })?;
    steps.set("/app", "private data")?;
    steps.get("/app")?;
    steps.delete("/none")?;
    let acl = vec![Acl::new(Perms::READ, "world", "anyone"), Acl::new(Perms::ALL, "auth", "")];
    steps.ask("setACL", OpCode::SetAcl, &SetAclRequest { path: "/app/e".into(), acl, version: -1 })?;
    let delete = |path: &str| MultiOp::Delete(PathVersion { path: path.into(), version: -1 });
    let made = || MultiOp::Create(OpCode::Create, creation("/made", "private data"));
    steps.ask("multi", OpCode::Multi, &MultiRequest { ops: vec![made(), delete("/made")] })?;
    steps.ask("failing multi", OpCode::Multi, &MultiRequest { ops: vec![made(), delete("/none")] })?;
    steps.ask_in_vain("close", OpCode::CloseSession.code(), &Empty)
}

/// The fields of the lines that a log has in the end, without times, and without sessions, which differ.
fn lines(server: &Server, last: &str) -> TestResult<Vec<String>> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let log = server.log();
        let audited = log.lines().filter_map(|line| line.split_once("Slf4jAuditLogger").map(|(_, fields)| fields));
        let lines: Vec<String> = audited
            .map(|fields| {
                let fields = fields.trim_start_matches([':', ' ', '-']).split('\t');
                fields.filter(|field| !field.starts_with("session=")).collect::<Vec<_>>().join(" ")
            })
            .collect();
        if lines.iter().any(|line| line.contains(last)) {
            return Ok(lines);
        }
        if Instant::now() > deadline {
            return Err(format!("no line with {last}: {lines:#?}\n{}", server.log_end()).into());
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The reference says nothing of logins, and not why a change was refused; and it shows the hash of a password.
#[test]
fn each_change_has_the_line_that_the_reference_writes() -> TestResult {
    let written = |software: Software| -> TestResult<Vec<String>> {
        let server = Server::start_with(software, &[("audit.enable", "true")])?;
        change_everything(&mut Script::new(&server)?)?;
        let lines = lines(&server, "ephemeralZNodeDeletionOnSessionCloseOrExpire")?;
        assert!(!lines.concat().contains("secret") && !lines.concat().contains("private"), "{lines:#?}");
        Ok(lines)
    };
    let ours = written(Software::menagerie()?)?;
    let login = "user=bob,127.0.0.1 ip=127.0.0.1 operation=login identity=digest:bob result=success";
    assert!(ours.iter().any(|line| line == login), "{ours:#?}");
    assert!(
        ours.iter().any(|line| line.ends_with("operation=delete znode=/none result=failure error=NONODE")),
        "{ours:#?}"
    );
    let Some(reference) = Software::reference()? else { return Ok(()) };
    let theirs = written(reference)?;
    let comparable = |line: &String| {
        let (fields, _) = line.split_once(" error=").unwrap_or((line, ""));
        // What they differ in is said above; a failed multi names its znode here.
        fields.split(' ').filter(|field| !field.starts_with("acl=")).collect::<Vec<_>>().join(" ")
    };
    let without_logins = ours.iter().filter(|line| !line.contains("operation=login"));
    let ours: Vec<String> = without_logins
        .map(comparable)
        .map(|line| line.replace("multiOperation znode=/none", "multiOperation"))
        .collect();
    assert_eq!(ours, theirs.iter().map(comparable).collect::<Vec<_>>());
    Ok(())
}

#[test]
fn a_client_that_wants_another_ensemble_is_a_refused_login() -> TestResult {
    let provider = ("authProvider.1", "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider");
    let settings = [("audit.enable", "true"), provider, ("ensembleAuthName", "ours")];
    let server = Server::start_with(Software::menagerie()?, &settings)?;
    Script::new(&server)?.authenticate("ensemble", "theirs")?;
    lines(&server, "operation=login identity=ensemble:theirs result=failure error=AUTHFAILED").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_is_a_login_and_so_is_the_want_of_one() -> TestResult {
    let secured = Secured::start(Software::menagerie()?, &[("audit.enable", "true")])?;
    assert!(secured.connect(TlsConfig::trusting(secured.authority.trust()?)).await.is_err());
    let _alice = secured.connect(secured.client("alice")?).await?;
    for login in ["identity=x509: result=failure error=AUTHFAILED", "identity=x509:CN=alice,O=Menagerie result=success"]
    {
        tokio::task::block_in_place(|| lines(&secured.server, &format!("ip=127.0.0.1 operation=login {login}")))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_its_own_has_an_object_for_each_login_and_refusal() -> TestResult {
    let (jaas, folder) = (JaasFile::of("bob", "")?, tempfile::tempdir()?);
    let (users, file) = (jaas.path().display().to_string(), folder.path().join("audit.log"));
    let name = file.display().to_string();
    let settings =
        [(KEY, users.as_str()), PROVIDER, ("audit.enable", "true"), ("audit.file", &name), ("audit.format", "json")];
    let mut server = tokio::task::block_in_place(|| Server::start_with(Software::menagerie()?, &settings))?;
    let builder = Client::builder().hosts(server.connect_string());
    assert!(builder.clone().sasl("ann", "guessed").connect().await.is_err());
    let ann = builder.sasl("ann", "ann-secret").connect().await?;
    ann.create("/hers", "", menagerie_core::wire::CreateMode::Persistent).await?;
    ann.close().await?;
    tokio::task::block_in_place(|| server.stop())?;
    // What was said before the end is written before it.
    let text = fs::read_to_string(&file)?;
    let lines = text.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    let field = |line: &Value, name: &str| line[name].as_str().unwrap_or_default().to_owned();
    let told: Vec<[String; 4]> =
        lines.iter().map(|line| ["operation", "identity", "znode", "result"].map(|name| field(line, name))).collect();
    let expected = [
        ["serverStart", "", "", "success"],
        ["login", "sasl:ann", "", "failure"],
        ["login", "sasl:ann", "", "success"],
        ["create", "", "/hers", "success"],
        ["serverStop", "", "", "invoked"],
    ];
    assert_eq!(told, expected.map(|line| line.map(str::to_owned)));
    assert!(!server.log().contains("menagerie::audit") && !text.contains("secret"), "{text}");
    Ok(())
}
