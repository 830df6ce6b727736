//! The answers, errors and log lines that the book quotes, against what the program says. Numbers may differ, and `…` stands for anything.

use std::fs;
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, Version};
use menagerie_core::tls::TlsConfig;
use menagerie_core::wire::{Acl, CreateMode, Perms};
use menagerie_integration::certificates::Authority;
use menagerie_integration::ensemble::Plan;
use menagerie_integration::ours::{self, Profile};
use menagerie_integration::process::said;
use menagerie_integration::secured::Secured;
use menagerie_integration::server::Server;
use menagerie_integration::software::Software;
use menagerie_integration::{TestResult, four_letter, workspace};

/// How long a line may take to be logged.
const PATIENCE: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
async fn the_four_letter_words_answer_as_shown() -> TestResult {
    let server = Server::start_with(Software::menagerie()?, &[("4lw.commands.whitelist", "srvr, cons")])?;
    let client = Client::connect(server.connect_string()).await?;
    client.get_children("/").await?;
    for (word, beginning) in [("ruok", "ruok is not"), ("srvr", "Zookeeper version"), ("cons", " /127.0.0.1")] {
        let answer = four_letter::ask(server.port(), word)?;
        shows("reference/four-letter-words.md", beginning, || answer.clone())?;
    }
    Ok(())
}

#[test]
fn a_member_without_a_leader_says_what_is_shown() -> TestResult {
    let ours = Software::menagerie()?;
    let mut ensemble = Plan::of(&[ours.clone(), ours])?.start()?;
    let leader = ensemble.wait_for_leader()?;
    ensemble.member_mut(leader).kill9()?;
    let follower = ensemble.member(3 - leader);
    shows("operating/monitoring.md", "2026-12-21T", || follower.log())?;
    shows("reference/four-letter-words.md", "This ZooKeeper", || follower.ask("srvr").unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_has_the_lines_shown() -> TestResult {
    let server = Server::start_with(Software::menagerie()?, &[("audit.enable", "true")])?;
    let (ann, stranger) =
        (Client::connect(server.connect_string()).await?, Client::connect(server.connect_string()).await?);
    ann.add_auth("digest", "ann:secret").await?;
    for path in ["/app", "/app/lease"] {
        ann.create(path, "", CreateMode::Persistent).await?;
    }
    ann.delete("/app/lease", Version::Any).await?;
    ann.set_acl("/", vec![Acl::new(Perms::READ, "world", "anyone")], Version::Any).await?;
    assert!(stranger.delete("/app", Version::Any).await.is_err());
    shows("operating/monitoring.md", "2026-12-21 10:00", || server.log())
}

#[tokio::test(flavor = "multi_thread")]
async fn both_ends_of_a_refused_handshake_say_what_is_shown() -> TestResult {
    let (secured, folder) = (Secured::start(Software::menagerie()?, &[])?, tempfile::tempdir()?);
    let distrusts = secured.connect(TlsConfig::trusting(Authority::new(folder.path())?.trust()?)).await;
    let error = distrusts.err().ok_or("the server was trusted")?.to_string().replace("localhost", "zk1");
    shows("operating/encryption.md", "no session within", || error.clone())?;
    assert!(secured.connect(TlsConfig::trusting(secured.authority.trust()?)).await.is_err());
    shows("operating/encryption.md", "WARN", || secured.server.log())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_torn_log_and_a_damaged_one_are_told_as_shown() -> TestResult {
    let mut server = Server::start(Software::menagerie()?)?;
    let client = Client::connect(server.connect_string()).await?;
    for (path, data) in [("/first", "in the middle"), ("/second", ""), ("/third", "at the end")] {
        client.create(path, data, CreateMode::Persistent).await?;
    }
    server.kill()?;
    let file = server.data_dir().join("version-2/log.1");
    let whole = fs::read(&file)?;
    let place = |text: &str| whole.windows(text.len()).position(|bytes| bytes == text.as_bytes()).ok_or("not logged");
    let torn = &whole[..place("at the end")?];

    let mut damaged = whole[..torn.len() + 1000].to_vec();
    damaged[place("in the middle")?] = b'I';
    fs::write(&file, damaged)?;
    let dumped = tool(&server, &["log", "dump", "version-2"])?;
    shows("reference/offline-tools.md", "error:", || dumped.clone())?;
    assert!(server.start_again().is_err());
    shows("internals/storage-format.md", "log.1f3b is damaged", || server.log())?;

    server.kill()?;
    fs::write(&file, torn)?;
    server.start_again()?;
    shows("internals/storage-format.md", "restored", || server.log())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_znode_in_json_is_as_shown() -> TestResult {
    let server = Server::start_with(Software::menagerie()?, &[("snapCount", "2")])?;
    let client = Client::connect(server.connect_string()).await?;
    client.create("/container", "", CreateMode::Container).await?;
    client.create("/container/child", "c", CreateMode::Persistent).await?;
    // Until a snapshot has both.
    let deadline = Instant::now() + PATIENCE;
    while !newest_as_json(&server)?.contains("/container/child") && Instant::now() < deadline {
        client.set_data("/container", "", Version::Any).await?;
    }
    let json = newest_as_json(&server)?;
    shows("reference/offline-tools.md", r#"{"acl""#, || json.clone())
}

#[test]
fn numbers_may_differ_and_words_may_not() {
    let shown = "log.1f3b ends at 0x1f, after 0.2 s: {…} left";
    assert!(is_in(shown, "so log.7 ends at 0xa0, after 11 s: {a, b} left"));
    assert!(!is_in(shown, "log.7 ends at 0xa0, after 11 ms: {a, b} left"));
    assert!(!is_in(shown, "log.7 ends at 0xa0, after 11 s: {a, b}\n} left"));
}

/// What `menagerie WORDS` says in the server's data directory.
fn tool(server: &Server, words: &[&str]) -> TestResult<String> {
    Ok(said(ours::binary(Profile::Dev)?.command().current_dir(server.data_dir()).args(words))?)
}

fn newest_as_json(server: &Server) -> TestResult<String> {
    let names = fs::read_dir(server.data_dir().join("version-2"))?.flatten().map(|entry| entry.file_name());
    let zxids = names.filter_map(|name| u64::from_str_radix(name.to_str()?.strip_prefix("snapshot.")?, 16).ok());
    tool(server, &["snapshot", "to-json", &format!("version-2/snapshot.{:x}", zxids.max().unwrap_or(0))])
}

/// Waits until the output has each line of the page's `text` block that begins so.
fn shows(page: &str, beginning: &str, output: impl Fn() -> String) -> TestResult {
    let text = workspace::read(format!("book/src/{page}"))?;
    let mut blocks = text.split("```text\n").filter_map(|rest| rest.split("```").next());
    let block = blocks.find(|block| block.starts_with(beginning)).ok_or(format!("{page} has no `{beginning}`"))?;
    let deadline = Instant::now() + PATIENCE;
    loop {
        let said = output();
        match block.lines().find(|line| !is_in(line, &said)) {
            None => return Ok(()),
            Some(line) if Instant::now() > deadline => {
                return Err(format!("{page} shows\n{line}\nnot in\n{said}").into());
            }
            Some(_) => std::thread::sleep(Duration::from_millis(50)),
        }
    }
}

fn is_in(shown: &str, output: &str) -> bool {
    let shown = without_numbers(shown);
    without_numbers(output)
        .lines()
        .any(|line| shown.split('…').try_fold(line, |rest, part| Some(rest.split_once(part)?.1)).is_some())
}

/// With `#` for each number: decimal, hexadecimal, or with points.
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
