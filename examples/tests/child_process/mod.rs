//! Runs an example in the background and reads its output. The tests of `examples/programs` include this file too.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use menagerie_core::embedded::Server;

/// Upper bound for any step, generous enough for a slow machine.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_mins(1);

/// A child process that is killed on drop.
pub(crate) struct ChildProcess {
    pub(crate) child: Child,
    /// The lines of the standard output.
    pub(crate) lines: Receiver<String>,
}

impl ChildProcess {
    pub(crate) fn spawn(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        let (sender, lines) = mpsc::channel();
        // The thread exits when the process ends or the receiver is dropped.
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        ChildProcess { child, lines }
    }

    /// Reads output until a line contains `text`, and returns that line. Panics if the process exits or stays silent
    /// for too long.
    pub(crate) fn wait_for_line(&self, text: &str) -> String {
        loop {
            match self.lines.recv_timeout(TEST_TIMEOUT) {
                Ok(line) if line.contains(text) => return line,
                Ok(_) => {}
                Err(error) => panic!("the process never printed {text:?}: {error}"),
            }
        }
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // Both calls succeed even if the process has already exited.
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// Starts a server whose sessions outlast a stall of the machine.
pub(crate) async fn server() -> Server {
    Server::builder().min_session_timeout(TEST_TIMEOUT).max_session_timeout(TEST_TIMEOUT).start().await.unwrap()
}
