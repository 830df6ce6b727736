//! Golden tests of the `menagerie` program's exact output and exit codes.
//!
//! Each file in `tests/cmd` is a transcript. A `$ menagerie …` line runs the program, and `< …` lines are its standard
//! input. The lines after them are the combined stdout and stderr, followed by `? code` if the exit code is not 0. Set
//! `MENAGERIE_UPDATE=1` to regenerate the transcripts.
//!
//! Transcripts can use these variables:
//!
//! - `$SERVER`: in `session_…` transcripts, the address of a fresh server.
//! - `$FILES`: in `offline_…` transcripts, a directory with intact and corrupted copies of ZooKeeper logs and
//!   snapshots.
//! - `$DIR`: an empty directory.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use crate::program::{CLOSED_ADDRESS, menagerie, write_input};
use std::fmt::Write as _;
use std::fs;
use std::io::{Read as _, Seek as _};
use std::path::Path;
use std::process::Stdio;

use crate::offline_files;
use menagerie_core::embedded::Server;

#[tokio::test(flavor = "multi_thread")]
async fn output_matches_the_transcripts() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cmd");
    let mut files: Vec<_> = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert_ne!(files, Vec::<std::path::PathBuf>::new());
    let mut stale = Vec::new();
    for file in files {
        let name = file.file_name().unwrap().to_string_lossy();
        let is_session = name.starts_with("session_");
        let files = name.starts_with("offline_").then(offline_files::prepare);
        let server = if is_session { Some(Server::start().await.unwrap()) } else { None };
        let address = server.as_ref().map_or_else(|| CLOSED_ADDRESS.to_owned(), Server::connect_string);
        let scratch = tempfile::tempdir().unwrap();
        let mut variables = vec![("$SERVER", address), ("$DIR", scratch.path().display().to_string())];
        variables.extend(files.as_ref().map(|files| ("$FILES", files.path().display().to_string())));
        let expected = fs::read_to_string(&file).unwrap();
        let actual = replay(&expected, &variables);
        if std::env::var_os("MENAGERIE_UPDATE").is_some() {
            fs::write(&file, &actual).unwrap();
        } else if actual != expected {
            stale.push(format!("{} is out of date; the actual output is:\n{actual}", file.display()));
        }
        if let Some(server) = server {
            server.stop().await;
        }
    }
    assert!(stale.is_empty(), "{}", stale.join("\n"));
}

/// The harness must tolerate a broken pipe. The input is larger than a pipe buffer, so writing it fails when the
/// program exits without reading it.
#[test]
fn unread_stdin_does_not_fail_the_harness() {
    let printed = run(&["frobnicate".to_owned()], &"ls /\n".repeat(1 << 16));
    assert!(printed.starts_with("error: unrecognized subcommand"), "{printed}");
}

/// Runs the commands in `transcript` and returns the transcript with their actual output.
fn replay(transcript: &str, variables: &[(&str, String)]) -> String {
    let mut actual = String::new();
    let mut lines = transcript.lines().peekable();
    while let Some(line) = lines.next() {
        if line.starts_with('#') {
            writeln!(actual, "{line}").unwrap();
        }
        let Some(command) = line.strip_prefix("$ menagerie") else { continue };
        let mut input = String::new();
        while let Some(line) = lines.next_if(|line| line.starts_with("< ")) {
            writeln!(input, "{}", line[1..].trim()).unwrap();
        }
        writeln!(actual, "{line}").unwrap();
        input.lines().for_each(|line| writeln!(actual, "< {line}").unwrap());
        let filled =
            |text: &str| variables.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value));
        let words: Vec<_> = filled(command).split_whitespace().map(str::to_owned).collect();
        let output = run(&words, &filled(&input));
        actual.push_str(&variables.iter().fold(output, |text, (name, value)| text.replace(value, name)));
        actual.push('\n');
    }
    actual
}

fn run(words: &[String], input: &str) -> String {
    let mut command = menagerie();
    // Send both streams to one file to preserve the order of their lines.
    let mut output_file = tempfile::tempfile().unwrap();
    command.stdout(output_file.try_clone().unwrap()).stderr(output_file.try_clone().unwrap());
    command.args(words).stdin(Stdio::piped());
    let mut child = command.spawn().unwrap();
    write_input(&mut child, input.as_bytes());
    let status = child.wait().unwrap();
    let mut text = String::new();
    output_file.rewind().unwrap();
    output_file.read_to_string(&mut text).unwrap();
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }
    let text = events_last(&text);
    let mut text: String = text.lines().map(|line| normalise(line) + "\n").collect();
    match status.code() {
        Some(0) => {}
        code => writeln!(text, "? {}", code.map_or_else(|| "signal".to_owned(), |code| code.to_string())).unwrap(),
    }
    text
}

/// Moves watch events to the end of the output, because their timing is not deterministic.
fn events_last(text: &str) -> String {
    let (mut rest, mut events) = (text.to_owned(), String::new());
    while let Some(begin) = rest.find("\nWATCHER::\n\n") {
        let end = rest[begin + 12..].find('\n').map_or(rest.len(), |end| begin + 12 + end + 1);
        events.push_str(&rest[begin..end]);
        rest.replace_range(begin..end, "");
    }
    rest + &events
}

/// Masks values that vary between runs: log timestamps, and the times and session ids in a `Stat`.
fn normalise(line: &str) -> String {
    if let Some((_, message)) = line.split_once("Z ").filter(|(time, _)| time.starts_with("20")) {
        return format!("<time> {}", message.trim_start());
    }
    if line.starts_with("{\"path\":") {
        let line =
            ["\"ctime\":", "\"mtime\":"].iter().fold(line.trim_end().to_owned(), |line, key| mask_number(&line, key));
        return mask_number(&line, "\"ephemeralOwner\":\"0x");
    }
    match line.split_once(" = ") {
        Some((name @ ("ctime" | "mtime"), time)) if !time.ends_with(" 1970") => format!("{name} = <time>"),
        Some((name @ "ephemeralOwner", owner)) if owner != "0x0" => format!("{name} = <session>"),
        _ => line.trim_end().to_owned(),
    }
}

/// Replaces the number after `key` with a placeholder, unless it is 0.
fn mask_number(line: &str, key: &str) -> String {
    let Some((before, after)) = line.split_once(key) else { return line.to_owned() };
    let rest = after.trim_start_matches(|c: char| c.is_ascii_hexdigit());
    let number = if after.strip_prefix('0') == Some(rest) { "0" } else { "<number>" };
    format!("{before}{key}{number}{rest}")
}
