//! Replays the book's shell sessions (`console` blocks) and checks their output. Each page gets a fresh server.
//!
//! The chapter "Testing" describes the format. `$ menagerie cli …` runs one command in a new session. `name> …` runs a
//! command in the named shell, which stays open. `name>` alone waits for asynchronous output from that shell, such as a
//! watch event.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use menagerie::shell::{PasswordLoginOptions, Shell, ShellControlFlow, ShellOptions, ShellOutputDestination};
use menagerie_book::Result;
use menagerie_core::client::SessionState;
use menagerie_core::embedded::Server;

use crate::blocks::{blocks, fenced};
use crate::sources::{english_pages, read, root};

/// How long to wait for a watch event. Generous enough for a slow machine.
const EVENT_TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn every_shell_session_prints_the_documented_output() -> Result {
    let mut failures = Vec::new();
    let mut step_count = 0;
    for page in english_pages()?.into_iter().chain([root().join("README.md")]) {
        let steps = steps(&fs::read_to_string(&page)?).map_err(|error| format!("{}: {error}", page.display()))?;
        if !steps.is_empty() {
            step_count += steps.len();
            failures
                .extend(run_steps(&steps).await?.into_iter().map(|mismatch| format!("{}:{mismatch}", page.display())));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(step_count > 100, "only {step_count} steps: are the blocks still marked `console`?");
    Ok(())
}

/// The offline-tool examples in the book must appear in the CLI's golden files, which come from real runs on files
/// written by ZooKeeper.
#[test]
fn offline_tool_examples_match_the_golden_files() -> Result {
    let golden = read("core/cli/tests/cmd/offline_log.txt")? + &read("core/cli/tests/cmd/offline_snapshot.txt")?;
    let mut shown = blocks(&read("book/src/reference/offline-tools.md")?, "text");
    shown.retain(|block| block.starts_with("$ "));
    assert_ne!(shown, Vec::<String>::new());
    for block in shown {
        assert!(golden.contains(&block.replace("version-2", "$FILES/whole")), "{block}");
    }
    Ok(())
}

/// One prompt of a shell session and its expected output.
#[derive(Debug, PartialEq, Eq)]
struct ShellSnippetStep {
    /// The 1-based line number on the page.
    line: usize,
    action: ShellSnippetPromptLine,
    expected: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
enum ShellSnippetPromptLine {
    /// `$ menagerie cli COMMAND`: runs one command in a new session.
    OneShot(String),
    /// `NAME> COMMAND`: runs a command in the named shell, which stays open.
    Run(String, String),
    /// `NAME>`: waits for asynchronous output from the named shell.
    AwaitOutput(String),
}

/// Parses the steps on a page. A line without a prompt is output of the preceding step. Blank lines are ignored.
fn steps(page: &str) -> Result<Vec<ShellSnippetStep>> {
    let mut steps: Vec<ShellSnippetStep> = Vec::new();
    for block in fenced(page).iter().filter(|block| block.language == "console") {
        for (number, line) in block.numbered().filter(|(_, line)| !line.is_empty()) {
            match action(line)? {
                Some(action) => steps.push(ShellSnippetStep { line: number, action, expected: Vec::new() }),
                None => steps.last_mut().ok_or("output before the first prompt")?.expected.push(line.to_owned()),
            }
        }
    }
    Ok(steps)
}

fn action(line: &str) -> Result<Option<ShellSnippetPromptLine>> {
    if let Some(command) = line.strip_prefix("$ ") {
        let command = command.strip_prefix("menagerie cli ").ok_or_else(|| format!("cannot run `{line}`"))?;
        return Ok(Some(ShellSnippetPromptLine::OneShot(command.to_owned())));
    }
    let Some((name, command)) = line.split_once('>') else { return Ok(None) };
    if name.is_empty() || !name.chars().all(|character| character.is_ascii_lowercase() || character.is_ascii_digit()) {
        return Ok(None);
    }
    Ok(Some(match command.trim() {
        "" => ShellSnippetPromptLine::AwaitOutput(name.to_owned()),
        command => ShellSnippetPromptLine::Run(name.to_owned(), command.to_owned()),
    }))
}

/// Runs the steps of one page and returns a description of each output mismatch.
async fn run_steps(steps: &[ShellSnippetStep]) -> Result<Vec<String>> {
    let server = Server::start().await?;
    let hosts = server.connect_string();
    let mut shells: BTreeMap<&str, TestShell> = BTreeMap::new();
    let mut failures = Vec::new();
    for step in steps {
        let printed = match &step.action {
            ShellSnippetPromptLine::OneShot(command) => {
                let mut test_shell = TestShell::open(&hosts).await?;
                let printed = test_shell.run_command(command).await;
                test_shell.shell.close().await;
                printed
            }
            ShellSnippetPromptLine::Run(name, command) => {
                if !shells.contains_key(name.as_str()) {
                    shells.insert(name, TestShell::open(&hosts).await?);
                }
                let test_shell = shells.get_mut(name.as_str()).ok_or("no window")?;
                test_shell.run_command(command).await
            }
            ShellSnippetPromptLine::AwaitOutput(name) => {
                let test_shell = shells.get_mut(name.as_str()).ok_or("waiting on a shell that is not open")?;
                test_shell.take_async_output(step.expected.len()).await
            }
        };
        if !matches(&step.expected, &printed) {
            let (expected, printed) = (step.expected.join("\n    "), printed.join("\n    "));
            failures.push(format!("{}: expected\n    {expected}\n  but got\n    {printed}", step.line));
        }
    }
    for test_shell in shells.values_mut() {
        test_shell.shell.close().await;
    }
    server.stop().await;
    Ok(failures)
}

/// Returns the options of a shell that waits for `server` and reads its commands from the caller.
pub(crate) fn shell_options(server: &str) -> ShellOptions {
    ShellOptions {
        server: server.to_owned(),
        timeout: 10_000,
        readonly: false,
        json: false,
        waitforconnection: true,
        login: PasswordLoginOptions::default(),
        jaas: None,
        client_configuration: None,
        command: Vec::new(),
    }
}

/// An open shell and the asynchronous output that it has printed.
struct TestShell {
    shell: Shell,
    async_output: Arc<Mutex<Vec<String>>>,
}

impl TestShell {
    async fn open(hosts: &str) -> Result<Self> {
        let async_output = Arc::new(Mutex::new(Vec::new()));
        let options = shell_options(hosts);
        let printer = {
            let async_output = async_output.clone();
            Arc::new(move |text: String| {
                let lines = text.lines().filter(|line| !line.is_empty()).map(str::to_owned);
                async_output.lock().unwrap_or_else(PoisonError::into_inner).extend(lines);
            })
        };
        // The book shows the output that scripts get. Session state changes are printed only in interactive use.
        let shell = Shell::open(options, printer, ShellOutputDestination::Raw)?;
        let mut states = shell.client().states();
        states.wait_for(SessionState::is_connected).await;
        Ok(Self { shell, async_output })
    }

    /// Runs `command` and returns its output lines, followed by the error if it failed.
    async fn run_command(&mut self, command: &str) -> Vec<String> {
        let mut out = Vec::new();
        let outcome = self.shell.run_line(command, &mut out).await;
        let mut text = String::from_utf8_lossy(&out).into_owned();
        match outcome {
            Ok(ShellControlFlow::Continue) => {}
            Ok(ShellControlFlow::Quit) => self.shell.close().await,
            Err(failure) => text = format!("{text}error: {failure}"),
        }
        text.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
    }

    /// Waits for `lines` lines of asynchronous output and removes them. Returns fewer on timeout.
    async fn take_async_output(&mut self, lines: usize) -> Vec<String> {
        let deadline = tokio::time::Instant::now() + EVENT_TIMEOUT;
        loop {
            {
                let mut async_output = self.async_output.lock().unwrap_or_else(PoisonError::into_inner);
                if async_output.len() >= lines || tokio::time::Instant::now() > deadline {
                    let taken = async_output.len().min(lines);
                    return async_output.drain(..taken).collect();
                }
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

fn matches(expected: &[String], printed: &[String]) -> bool {
    expected.len() == printed.len() && expected.iter().zip(printed).all(|(expected, line)| matches_line(expected, line))
}

/// Compares one line. `[..]` in `expected` matches any text.
fn matches_line(expected: &str, line: &str) -> bool {
    let mut pieces = expected.split("[..]");
    let first = pieces.next().unwrap_or_default();
    let Some(mut rest) = line.strip_prefix(first) else { return false };
    let mut open = false;
    for piece in pieces {
        open = true;
        let Some((_, after)) = rest.split_once(piece) else { return false };
        rest = if piece.is_empty() { rest } else { after };
    }
    rest.is_empty() || (open && expected.ends_with("[..]"))
}

#[test]
fn page_is_parsed_into_commands_and_expected_output() -> Result {
    let page = "text\n```console\n$ menagerie cli ls /\n[a]\nalice> get -w /a\n\n1\nalice>\nchanged\n```\n> quoted\n\
                ```sh\n$ x\n```\n";
    let step = |line, action, expected: &str| ShellSnippetStep { line, action, expected: vec![expected.to_owned()] };
    let expected = [
        step(3, ShellSnippetPromptLine::OneShot("ls /".into()), "[a]"),
        step(5, ShellSnippetPromptLine::Run("alice".into(), "get -w /a".into()), "1"),
        step(8, ShellSnippetPromptLine::AwaitOutput("alice".into()), "changed"),
    ];
    assert_eq!(steps(page)?, expected);
    assert!(steps("```console\n$ rm -rf /\n```").is_err());
    assert!(steps("```console\n[]\n```").is_err());
    Ok(())
}

#[test]
fn placeholder_matches_any_text_at_its_position() {
    for (expected, line, same) in [
        ("a", "a", true),
        ("a", "ab", false),
        ("x = [..]", "x = 17", true),
        ("x = [..]", "y = 17", false),
        ("x = [..] ms", "x = 17 ms", true),
        ("x = [..] ms", "x = 17 ms or so", false),
        ("[..]", "", true),
    ] {
        assert_eq!(matches_line(expected, line), same, "{expected:?} {line:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_documented_output_is_detected() -> Result {
    let prefix = "```console\n$ menagerie cli create /a x\nCreated /a\n$ menagerie cli get /a\n";
    assert_eq!(run_steps(&steps(&format!("{prefix}x\n```"))?).await?, [""; 0]);
    let found = run_steps(&steps(&format!("{prefix}y\n```"))?).await?;
    assert!(found.len() == 1 && found[0].starts_with("4: expected"), "{found:?}");
    Ok(())
}
