//! Checks that the output, errors and log lines quoted in the book match the program's. Numbers may differ, and `…`
//! matches any text.

use std::fs;
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, Version};
use menagerie_core::security::tls::TlsConfig;
use menagerie_core::storage::{self, RealDisk};
use menagerie_core::wire::{Acl, CreateMode, Perms};
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::ensemble::ProcessEnsembleBuilder;
use menagerie_integration::harness::process::combined_output;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::tls_server::TlsTestServer;
use menagerie_integration::harness::{binary, offline, wait};
use menagerie_integration::{TestResult, workspace};

/// Maximum time to wait for expected output.
const OUTPUT_TIMEOUT: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
async fn four_letter_word_output_matches_the_book() -> TestResult {
    let server = ServerProcess::menagerie(&[("4lw.commands.whitelist", "srvr, cons")])?;
    let client = Client::connect(server.connect_string()).await?;
    client.get_children("/").await?;
    for (word, beginning) in [("ruok", "ruok is not"), ("srvr", "Zookeeper version"), ("cons", " /127.0.0.1")] {
        let answer = server.four_letter_word(word)?;
        check_quote("reference/four-letter-words.md", beginning, || answer.clone())?;
    }
    Ok(())
}

#[test]
fn leaderless_member_output_matches_the_book() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(2)?.start()?;
    let leader = ensemble.wait_for_leader()?;
    ensemble.member_mut(leader).kill9()?;
    let follower = ensemble.member(3 - leader);
    check_quote("operating/monitoring.md", "2026-12-21T", || follower.log())?;
    check_quote("reference/four-letter-words.md", "This ZooKeeper", || {
        follower.four_letter_word("srvr").unwrap_or_default()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_lines_match_the_book() -> TestResult {
    let server = ServerProcess::menagerie(&[("audit.enable", "true")])?;
    let (ann, anonymous) =
        (Client::connect(server.connect_string()).await?, Client::connect(server.connect_string()).await?);
    ann.add_auth("digest", "ann:secret").await?;
    for path in ["/app", "/app/lease"] {
        ann.create(path, "", CreateMode::Persistent).await?;
    }
    ann.delete("/app/lease", Version::Any).await?;
    ann.set_acl("/", vec![Acl::new(Perms::READ, "world", "anyone")], Version::Any).await?;
    assert!(anonymous.delete("/app", Version::Any).await.is_err());
    check_quote("operating/monitoring.md", "2026-12-21 10:00", || server.log())
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_handshake_errors_match_the_book() -> TestResult {
    let (secured, unknown_ca) = (TlsTestServer::menagerie(&[])?, CertificateAuthority::new()?);
    let untrusted = TlsConfig::trusting(unknown_ca.trust_store()?);
    let error = secured.expect_connect_error(untrusted, "trustStore").await?.replace("localhost", "zk1");
    check_quote("operating/encryption.md", "no session within", || error.clone())?;
    secured.expect_connect_error(TlsConfig::trusting(secured.authority.trust_store()?), "keyStore").await?;
    check_quote("operating/encryption.md", "WARN", || secured.server.log())
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_and_corrupt_log_messages_match_the_book() -> TestResult {
    let mut server = ServerProcess::menagerie(&[])?;
    let client = Client::connect(server.connect_string()).await?;
    for (path, data) in [("/first", "in the middle"), ("/second", ""), ("/third", "at the end")] {
        client.create(path, data, CreateMode::Persistent).await?;
    }
    server.kill()?;
    let file = server.data_dir().join("version-2/log.1");
    let whole = fs::read(&file)?;
    let offset_of = |text: &str| {
        whole.windows(text.len()).position(|bytes| bytes == text.as_bytes()).ok_or("the text is not in the log")
    };
    let torn = &whole[..offset_of("at the end")?];

    let mut damaged = whole[..torn.len() + 1000].to_vec();
    damaged[offset_of("in the middle")?] = b'I';
    fs::write(&file, damaged)?;
    let dumped = run_tool(&server, &["log", "dump", "version-2"])?;
    check_quote("reference/offline-tools.md", "error:", || dumped.clone())?;
    assert!(server.start_again().is_err());
    check_quote("internals/storage-format.md", "log.1f3b is damaged", || server.log())?;

    server.kill()?;
    fs::write(&file, torn)?;
    // A real torn write was never acknowledged, so delete the marker files that record this write as durable.
    storage::forget_history(&RealDisk, &server.data_dir().join("version-2"))?;
    server.start_again()?;
    check_quote("internals/storage-format.md", "restored", || server.log())
}

#[tokio::test(flavor = "multi_thread")]
async fn znode_json_matches_the_book() -> TestResult {
    let server = ServerProcess::menagerie(&[("snapCount", "2")])?;
    let client = Client::connect(server.connect_string()).await?;
    client.create("/container", "", CreateMode::Container).await?;
    client.create("/container/child", "c", CreateMode::Persistent).await?;
    // Keep writing until a snapshot contains both znodes.
    let deadline = Instant::now() + OUTPUT_TIMEOUT;
    while !newest_as_json(&server)?.contains("/container/child") && Instant::now() < deadline {
        client.set_data("/container", "", Version::Any).await?;
    }
    let json = newest_as_json(&server)?;
    check_quote("reference/offline-tools.md", r#"{"acl""#, || json.clone())
}

#[test]
fn quote_matching_ignores_numbers_but_not_words() {
    let shown = "log.1f3b ends at 0x1f, after 0.2 s: {…} left";
    assert!(contains_quote(shown, "so log.7 ends at 0xa0, after 11 s: {a, b} left"));
    assert!(!contains_quote(shown, "log.7 ends at 0xa0, after 11 ms: {a, b} left"));
    assert!(!contains_quote(shown, "log.7 ends at 0xa0, after 11 s: {a, b}\n} left"));
}

/// Runs `menagerie` with `args` in the server's data directory and returns its output.
fn run_tool(server: &ServerProcess, args: &[&str]) -> TestResult<String> {
    Ok(combined_output(binary::command()?.current_dir(server.data_dir()).args(args))?)
}

fn newest_as_json(server: &ServerProcess) -> TestResult<String> {
    let newest = offline::files(&server.data_dir(), "snapshot.")?.pop().unwrap_or_default();
    run_tool(server, &["snapshot", "to-json", &newest.to_string_lossy()])
}

/// Finds the `text` block on the book's `page` that starts with `beginning`, and waits until `output` contains each of
/// its lines.
fn check_quote(page: &str, beginning: &str, output: impl Fn() -> String) -> TestResult {
    let text = workspace::read(format!("book/src/{page}"))?;
    let mut blocks = text.split("```text\n").filter_map(|rest| rest.split("```").next());
    let block = blocks
        .find(|block| block.starts_with(beginning))
        .ok_or(format!("{page} has no block that starts with `{beginning}`"))?;
    let has_every_line = |actual: &String| block.lines().all(|line| contains_quote(line, actual));
    let matched = wait::for_match(OUTPUT_TIMEOUT, || Ok(output()), has_every_line);
    Ok(matched.map(drop).map_err(|error| format!("{page} shows\n{block}\n{error}"))?)
}

fn contains_quote(shown: &str, output: &str) -> bool {
    let shown = without_numbers(shown);
    without_numbers(output)
        .lines()
        .any(|line| shown.split('…').try_fold(line, |rest, part| Some(rest.split_once(part)?.1)).is_some())
}

/// Replaces each decimal, hexadecimal or dotted number with `#`.
fn without_numbers(text: &str) -> String {
    let (mut kept, mut letters) = (String::new(), text.chars().peekable());
    while let Some(letter) = letters.next() {
        if letter.is_ascii_digit() {
            while letters.next_if(|next| next.is_ascii_hexdigit() || matches!(next, 'x' | '.')).is_some() {}
        }
        kept.push(if letter.is_ascii_digit() { '#' } else { letter });
    }
    kept
}
