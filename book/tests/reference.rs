//! Checks the reference pages and the monitoring page against the code. Everything they list must exist, and the lists
//! must be complete.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use menagerie::shell::{Shell, ShellOptions, ShellOutputDestination};
use menagerie_book::Result;
use menagerie_core::embedded::{Ensemble, Server};
use menagerie_core::four_letter;
use menagerie_core::server::ServerConfig;
use menagerie_core::wire::ErrorCode;
use tokio::net::TcpStream;

use crate::shell_snippets::shell_options;
use crate::sources::read;

#[test]
fn every_error_code_is_on_its_page_with_its_number() -> Result {
    let page = page("error-codes.md")?;
    let listed: BTreeMap<&str, &str> =
        rows(&page).filter_map(|cells| Some((name(cells.get(1)?)?, *cells.first()?))).collect();
    for code in ErrorCode::ALL.iter().filter(|code| **code != ErrorCode::Ok) {
        assert_eq!(listed.get(code.name()).copied(), Some(code.code().to_string().as_str()), "{}", code.name());
    }
    assert_eq!(listed.len() + 1, ErrorCode::ALL.len(), "the page lists a code that does not exist");
    Ok(())
}

#[test]
fn supported_keys_are_accepted_and_have_the_documented_defaults() -> Result {
    let page = page("zoo-cfg.md")?;
    let supported = section(&page, "## Keys that are acted on", "## Keys that are accepted");
    let keys: Vec<(&str, &str)> =
        rows(supported).filter_map(|cells| Some((name(cells.first()?)?, *cells.get(1)?))).collect();
    assert!(keys.len() > 30, "{keys:?}");
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("dynamic"), "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n")?;
    fs::write(directory.path().join("myid"), "1\n")?;
    fs::write(directory.path().join("jaas.conf"), JAAS)?;
    let defaults = config(directory.path(), "")?;
    for (key, default) in keys.into_iter().filter(|(key, _)| *key != "server.N") {
        let samples = [sample(key), "true", "0.5", "SHA1", "digest", "DEFAULT"];
        let parsed = samples.iter().find_map(|value| config(directory.path(), &format!("{key}={value}\n")).ok());
        let parsed = parsed.ok_or_else(|| format!("{key} accepts none of the sample values"))?;
        assert!(parsed.warnings.is_empty(), "{key}: {:?}", parsed.warnings);
        if default.parse::<u32>().is_ok() || ["true", "false", "yes", "no"].contains(&default) {
            assert_eq!(
                config(directory.path(), &format!("{key}={default}\n"))?,
                defaults,
                "{key} is {default} by default"
            );
        }
    }
    Ok(())
}

#[test]
fn ignored_keys_cause_a_warning() -> Result {
    let page = page("zoo-cfg.md")?;
    let (_, ignored) = page.split_once("## Keys that are accepted").ok_or("no such section")?;
    let exceptions = ["nio.sessionlessCnxnTimeout", "netty.server.outstandingHandshake.limit"];
    let keys: Vec<&str> = code_spans(ignored).filter(|key| is_key(key) && !exceptions.contains(key)).collect();
    assert!(keys.len() > 25, "{keys:?}");
    let directory = tempfile::tempdir()?;
    for key in keys {
        let key = key.replace('*', "x");
        // An ignored key causes no warning if its value asks for nothing that the server lacks, or if its feature is
        // disabled. So enable auditing and try several values.
        let on = "audit.enable=true\n";
        let values = ["1", "true", "false", "gz", "participant"];
        let parsed = values.iter().filter_map(|value| config(directory.path(), &format!("{on}{key}={value}\n")).ok());
        let warnings = parsed.flat_map(|parsed| parsed.warnings).filter(|warning| warning.key == key);
        let messages: Vec<String> = warnings.map(|warning| warning.message).collect();
        assert!(!messages.is_empty() && !messages.iter().any(|it| it.contains("unknown key")), "{key}: {messages:?}");
    }
    Ok(())
}

#[tokio::test]
async fn every_command_of_the_shell_is_on_its_page() -> Result {
    let page = page("cli.md")?;
    let commands = section(&page, "## Commands", "### Looking");
    let cells: Vec<&str> = rows(commands).filter_map(|cells| cells.first().copied()).collect();
    let listed: BTreeSet<&str> = cells.iter().flat_map(|cell| code_spans(cell)).filter_map(first_word).collect();

    let options = ShellOptions { waitforconnection: false, ..shell_options("127.0.0.1:1") };
    let mut shell = Shell::open(options, Arc::new(|_| {}), ShellOutputDestination::Raw)?;
    let mut help = Vec::new();
    shell.run_line("help", &mut help).await?;
    let help = String::from_utf8(help)?;
    let offered: BTreeSet<&str> = help.lines().filter(|line| line.starts_with("  ")).filter_map(first_word).collect();
    assert_eq!(listed, offered);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_four_letter_words_and_metrics_match_the_server() -> Result {
    let page = page("four-letter-words.md")?;
    let (answered, rest) = page.split_once("## `srvr`").ok_or("no such section")?;
    let server = Server::start().await?;
    let words: BTreeSet<&str> = rows(answered).filter_map(|cells| name(cells.first()?)).collect();
    for word in words.iter().filter(|word| **word != "hash") {
        assert!(!four_letter_word(server.address(), word).await?.is_empty(), "{word}");
    }
    let mntr = four_letter_word(server.address(), "mntr").await?;
    let listed: BTreeSet<&str> =
        code_spans(section(rest, "## `mntr`", "## Different")).filter(|name| name.starts_with("zk_")).collect();
    for name in listed.iter().filter(|name| !name.ends_with('_')) {
        assert!(mntr.lines().any(|line| line.split('\t').next() == Some(name)), "{name}");
    }
    for line in mntr.lines().filter(|line| line.starts_with("zk_menagerie_")) {
        assert!(line.split('\t').next().is_some_and(|name| listed.contains(name)), "the page lacks {line}");
    }
    server.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_reports_every_metric_on_the_monitoring_page() -> Result {
    let page = page("../operating/monitoring.md")?;
    let ensemble = Ensemble::start(3).await?;
    let leader = ensemble.address(ensemble.leader().await).ok_or("the leader has no address")?;
    let mntr = four_letter_word(leader, "mntr").await?;
    let names: BTreeSet<&str> = code_spans(&page).filter(|name| name.starts_with("zk_")).collect();
    assert!(names.len() > 10, "{names:?}");
    for name in names {
        assert!(mntr.lines().any(|line| line.split('\t').next() == Some(name)), "{name}");
    }

    let text = convert_for_node_exporter(&mntr)?;
    for line in text.lines() {
        assert!(line.split_once(' ').is_some_and(|(_, value)| value.parse::<f64>().is_ok()), "{line}");
    }
    assert!(text.lines().count() > 100, "{text}");
    ensemble.stop().await;
    Ok(())
}

/// Regression test: `mntr` puts namespaces such as `hadoop-ha` into metric names. The command kept their hyphens and
/// dots, which are invalid in a Prometheus name, so the whole file could not be parsed.
#[test]
fn node_exporter_command_writes_valid_metric_names() -> Result {
    let text = convert_for_node_exporter("zk_avg_my-app.v2_read_per_namespace\t-1.5\n")?;
    assert_eq!(text, "zk_avg_my_app_v2_read_per_namespace -1.5\n");
    Ok(())
}

/// Runs the monitoring page's `awk` command on the output of `mntr`.
fn convert_for_node_exporter(mntr: &str) -> Result<String> {
    let page = page("../operating/monitoring.md")?;
    let (_, convert) = page.split_once("2181 | awk").ok_or("no such command")?;
    let convert = convert.split(" > ").next().ok_or("no redirection")?;
    let mut awk = Command::new("sh");
    awk.args(["-c", &format!("awk{convert}")]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut awk = awk.spawn()?;
    awk.stdin.take().ok_or("no input")?.write_all(mntr.as_bytes())?;
    Ok(String::from_utf8(awk.wait_with_output()?.stdout)?)
}

#[test]
fn every_dependency_is_on_its_page() -> Result {
    let page = read("book/src/internals/dependencies.md")?;
    let used = section(&page, "# Dependencies", "## Not used");
    let listed: BTreeSet<&str> = rows(used).filter_map(|cells| cells.first().copied()).flat_map(code_spans).collect();
    let manifest = read("Cargo.toml")?;
    let declared = section(&manifest, "[workspace.dependencies]", "\n[");
    let declared: BTreeSet<&str> = declared
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| Some(line.split_once(" =")?.0.trim_end_matches(".workspace")))
        .filter(|name| !name.starts_with("menagerie"))
        .collect();
    assert_eq!(listed, declared);
    Ok(())
}

/// Sends a four-letter word and returns the response, which is empty if the server just closes the connection.
async fn four_letter_word(server: SocketAddr, word: &str) -> Result<String> {
    // `stmk` is followed by a trace mask of eight bytes, here 306.
    let request = if word == "stmk" { "stmk\0\0\0\0\0\0\x01\x32" } else { word };
    Ok(four_letter::send(TcpStream::connect(server).await?, server, request).await?)
}

fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

fn first_word(text: &str) -> Option<&str> {
    text.split_whitespace().next()
}

/// Parses `lines` as a `zoo.cfg`, after expanding the placeholders `USERS`, `PROVIDER` and `DIRECTORY`. Adds `dataDir`
/// unless `lines` starts with it.
fn config(directory: &Path, lines: &str) -> Result<ServerConfig> {
    let here = directory.display().to_string();
    let data = if lines.starts_with("dataDir=") { String::new() } else { format!("dataDir={here}\n") };
    let file = directory.join("zoo.cfg");
    let lines = lines.replace("USERS", "java.security.auth.login.config=DIRECTORY/jaas.conf");
    let lines = lines.replace("PROVIDER", "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
    fs::write(&file, data + &lines.replace("DIRECTORY", &here))?;
    Ok(ServerConfig::from_args(&[file.display().to_string()])?)
}

const JAAS: &str = r#"Server { x.DigestLoginModule required user_a="b"; };
QuorumServer { x.DigestLoginModule required user_a="b"; };
QuorumLearner { x.DigestLoginModule required username="a" password="b"; };"#;

/// Returns the first value to try for `key`, followed by any other settings that the key requires. A key that is not
/// listed here gets a number, which may be invalid for it.
fn sample(key: &str) -> &'static str {
    match key {
        "dataDir" | "dataLogDir" => "DIRECTORY",
        "clientPortAddress" => "127.0.0.1\nclientPort=2181",
        "secureClientPortAddress" => "127.0.0.1\nsecureClientPort=2281",
        "X509AuthenticationProvider.identity" => "uri",
        "ssl.enabledProtocols" => "TLSv1.3",
        "ssl.clientAuth" | "proxyAddresses" => "none",
        "quorum.allowedObservers" => "4:zk4",
        "dynamicConfigFile" => "DIRECTORY/dynamic\ninitLimit=10\nsyncLimit=5",
        "peerType" => "participant",
        "forceSync" | "skipACL" | "leaderServes" => "yes",
        "4lw.commands.whitelist" => "*",
        "electionAlg" => "3",
        "DigestAuthenticationProvider.digestAlg" => "SHA-256",
        "enforce.auth.schemes" => "digest",
        "snapshot.compression.method" => "gz",
        "DigestAuthenticationProvider.superDigest" => "super:digest",
        "enforce.auth.enabled" => "true\nenforce.auth.schemes=digest",
        "maxSessionTimeout" => "50000",
        "admin.serverAddress" => "127.0.0.1",
        "admin.commandURL" => "/admin",
        "metricsProvider.className" => "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        "metricsProvider.httpPort" => {
            "7000\nmetricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
        }
        "audit.format" => "json",
        "java.security.auth.login.config" => "DIRECTORY/jaas.conf\nPROVIDER",
        "authProvider.1" => "org.apache.zookeeper.server.auth.SASLAuthenticationProvider\nUSERS",
        "sessionRequireClientSASLAuth" | "quorum.auth.enableSasl" => "true\nPROVIDER\nUSERS",
        "quorum.auth.learnerRequireSasl" => "true\nquorum.auth.enableSasl=true\nPROVIDER\nUSERS",
        "quorum.auth.serverRequireSasl" => {
            "true\nquorum.auth.learnerRequireSasl=true\nquorum.auth.enableSasl=true\nPROVIDER\nUSERS"
        }
        _ => "5000",
    }
}

fn is_key(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._*".contains(c)) && text != "zookeeper."
}

fn page(name: &str) -> Result<String> {
    read(&format!("book/src/reference/{name}"))
}

fn section<'a>(page: &'a str, from: &str, to: &str) -> &'a str {
    let after = page.split_once(from).map_or("", |(_, after)| after);
    after.split_once(to).map_or(after, |(inside, _)| inside)
}

/// Returns the cells of each table row.
fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().filter_map(|line| line.strip_prefix('|')).map(|row| row.split('|').map(str::trim).collect())
}

/// Returns the text of a cell that consists of a single code span.
fn name(cell: &str) -> Option<&str> {
    cell.strip_prefix('`')?.strip_suffix('`').filter(|name| !name.contains('`'))
}
