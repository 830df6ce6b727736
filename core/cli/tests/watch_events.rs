//! Tests when, and in which order, a script's watch events are printed.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

use std::io::{self, Write};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use menagerie::shell::{Shell, ShellOutputDestination};
use menagerie_core::embedded::Server;

use crate::program::shell_options;

/// Regression test: each watch had its own printing task, and the next command did not wait for it. Events were printed
/// out of order, `printwatches off` could hide an earlier event, and `removewatches` could find a watch that had fired.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_of_a_command_are_printed_before_the_next_command() {
    let server = Server::start().await.unwrap();
    let options = shell_options(server.connect_string());
    let (sender, printed) = mpsc::channel();
    let slow_printer = move |text: String| {
        tokio::task::block_in_place(|| std::thread::sleep(Duration::from_millis(20)));
        sender.send(text.split_once("type:").unwrap().1.trim_end().to_owned()).unwrap();
    };
    let mut shell = Shell::open(options, Arc::new(slow_printer), ShellOutputDestination::Raw).unwrap();
    let script: &[(&str, &[&str])] = &[
        ("create /a", &[]),
        ("ls -w /a", &[]),
        ("get -w /a", &[]),
        ("create /a/child", &["NodeChildrenChanged path:/a"]),
        ("set /a new", &["NodeDataChanged path:/a"]),
        ("stat -w /a", &[]),
        ("stat -w /a/child", &[]),
        ("deleteall /a", &["NodeDeleted path:/a/child", "NodeDeleted path:/a"]),
    ];
    for (line, events) in script {
        shell.run_line(line, &mut Vec::new()).await.unwrap();
        assert_eq!(printed.try_iter().collect::<Vec<_>>(), *events, "{line}");
    }
    let refused = shell.run_line("removewatches /a", &mut Vec::new()).await.unwrap_err();
    assert!(refused.to_string().contains("No such watcher"), "{refused}");
    shell.close().await;
}

/// Records the text of each call. Standard output is locked for one call at a time.
#[derive(Default)]
struct WriteRecorder(Vec<String>);

impl Write for WriteRecorder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.push(String::from_utf8_lossy(bytes).into_owned());
        Ok(bytes.len())
    }

    fn write_fmt(&mut self, text: std::fmt::Arguments<'_>) -> io::Result<()> {
        self.write_all(text.to_string().as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Regression test: a JSON value was written token by token, so a watch event could be printed in the middle of it.
#[tokio::test]
async fn commands_write_whole_lines() {
    let server = Server::start().await.unwrap();
    let options = shell_options(server.connect_string());
    let mut shell = Shell::open(options, Arc::new(|_| {}), ShellOutputDestination::Raw).unwrap();
    for line in ["create /a one", "create /a/child", "create /b two"] {
        shell.run_line(line, &mut Vec::new()).await.unwrap();
    }
    let commands = ["ls -R /a", "ls -s /a", "get -s /a", "stat /a", "getAcl /a", "tree /a", "diff /a /b", "export /a"];
    for line in commands.into_iter().flat_map(|line| [line.to_owned(), format!("{line} --json")]) {
        let mut writes = WriteRecorder::default();
        // `diff` fails because it finds differences.
        let result = shell.run_line(&line, &mut writes).await.map(drop);
        assert!(!writes.0.is_empty(), "{line}: {result:?}");
        assert!(writes.0.iter().all(|text| text.ends_with('\n')), "{line}: {:?}", writes.0);
    }
    shell.close().await;
}
