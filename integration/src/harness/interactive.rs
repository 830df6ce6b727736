//! Drives an interactive program in the style of `expect`: writes lines to its standard input, and waits for text on
//! its standard output or error.

use std::io::{self, Read, Write};
use std::process::{ChildStdin, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use menagerie_core::nonpoison::Mutex;

use super::process::KillOnDrop;

/// Time allowed for expected output to appear. It is generous to allow for slow machines, and only failing tests wait
/// this long.
const OUTPUT_TIMEOUT: Duration = Duration::from_mins(1);

/// A running program and its output so far. The program is killed on drop.
#[derive(Debug)]
pub struct InteractiveProcess {
    child: KillOnDrop,
    stdin: Option<ChildStdin>,
    shared: Arc<SharedProcessOutput>,
    /// The byte offset in the output at which the next search starts.
    cursor: usize,
}

#[derive(Debug, Default)]
struct SharedProcessOutput {
    output: Mutex<CapturedOutput>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct CapturedOutput {
    text: String,
    /// Number of output pipes (out of two) that have reached end of file.
    closed_pipes: u8,
}

impl InteractiveProcess {
    /// Starts `command` with all three standard streams piped.
    pub fn start(mut command: Command) -> io::Result<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let shared = Arc::new(SharedProcessOutput::default());
        if let Some(stdout) = child.stdout.take() {
            capture(stdout, Arc::clone(&shared));
        }
        if let Some(stderr) = child.stderr.take() {
            capture(stderr, Arc::clone(&shared));
        }
        let stdin = child.stdin.take();
        Ok(Self { child: KillOnDrop(child), stdin, shared, cursor: 0 })
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Writes one line to the program's standard input.
    pub fn send_line(&mut self, line: &str) -> io::Result<()> {
        let stdin = self.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        stdin.write_all(format!("{line}\n").as_bytes())?;
        stdin.flush()
    }

    /// Waits for `expected` to appear after the previous match, and returns the output from there through the end of
    /// the new match.
    pub fn expect(&mut self, expected: &str) -> io::Result<String> {
        self.expect_all(&[expected])
    }

    /// Waits for several strings in any order, and returns the output through the end of the last match. Use it for
    /// output that races, such as a reply and an event printed by another thread.
    pub fn expect_all(&mut self, pieces: &[&str]) -> io::Result<String> {
        let deadline = Instant::now() + OUTPUT_TIMEOUT;
        let mut output = self.shared.lock();
        loop {
            let text = output.text.get(self.cursor..).unwrap_or_default();
            let ends: Option<Vec<usize>> =
                pieces.iter().map(|piece| text.find(piece).map(|at| at + piece.len())).collect();
            if let Some(end) = ends.map(|ends| ends.into_iter().max().unwrap_or(0)) {
                let answer = text.get(..end).unwrap_or_default().to_owned();
                self.cursor += end;
                return Ok(answer);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() || output.closed_pipes == 2 {
                let message = format!("did not find {pieces:?} in the output:\n{}", output.text);
                return Err(io::Error::new(io::ErrorKind::TimedOut, message));
            }
            output = self.shared.changed.wait_timeout(output, left).unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Writes `line` and waits for `expected`.
    pub fn send_and_expect(&mut self, line: &str, expected: &str) -> io::Result<String> {
        self.send_line(line)?;
        self.expect(expected)
    }

    /// Returns all output so far.
    pub fn transcript(&self) -> String {
        self.shared.lock().text.clone()
    }

    /// Closes standard input and waits for the program to exit. Returns its exit status and all its output.
    pub fn finish(mut self) -> io::Result<(ExitStatus, String)> {
        self.stdin = None;
        let is_open = |output: &mut CapturedOutput| output.closed_pipes < 2;
        let waited = self.shared.changed.wait_timeout_while(self.shared.lock(), OUTPUT_TIMEOUT, is_open);
        let (output, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        let text = output.text.clone();
        drop(output);
        if waited.timed_out() {
            let message = format!("the program did not exit; its output:\n{text}");
            return Err(io::Error::new(io::ErrorKind::TimedOut, message));
        }
        Ok((self.child.wait()?, text))
    }
}

impl SharedProcessOutput {
    fn lock(&self) -> MutexGuard<'_, CapturedOutput> {
        self.output.lock()
    }
}

fn capture(mut pipe: impl Read + Send + 'static, shared: Arc<SharedProcessOutput>) {
    thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = pipe.read(&mut buffer) {
            let piece = String::from_utf8_lossy(&buffer[..length]);
            shared.lock().text.push_str(&piece);
            shared.changed.notify_all();
        }
        shared.lock().closed_pipes += 1;
        shared.changed.notify_all();
    });
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use std::process::Command;

    use super::InteractiveProcess;

    #[test]
    fn search_starts_after_the_previous_match() {
        let mut cat = InteractiveProcess::start(Command::new("cat")).unwrap();
        assert_eq!(cat.send_and_expect("one two", "two").unwrap(), "one two");
        cat.send_line("three one").unwrap();
        assert_eq!(cat.expect_all(&["one", "three"]).unwrap(), "\nthree one");
        let (status, transcript) = cat.finish().unwrap();
        assert!(status.success());
        assert_eq!(transcript, "one two\nthree one\n");
    }

    #[test]
    fn missing_output_is_an_error_that_includes_the_transcript() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo only this"]);
        let error = InteractiveProcess::start(command).unwrap().expect("that").unwrap_err();
        assert!(error.to_string().contains("only this"), "{error}");
    }
}
