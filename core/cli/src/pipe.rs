//! Output for commands whose result must not depend on whether standard output is still being read.

use std::io::{self, Write};

/// Writes `text` to standard output. If that fails, prints the reason to standard error and returns `false`. A closed
/// pipe is not a failure: `grep -q`, for example, closes it at the first match.
pub(crate) fn print(text: &str) -> bool {
    let mut out = IgnoreBrokenPipe(io::stdout().lock());
    let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    if let Err(error) = &written {
        note!("error: cannot write the output: {error}");
    }
    written.is_ok()
}

/// A writer that discards its output once the reader has closed the pipe, as `head` does. The command can then finish
/// its work and return the correct exit code.
pub(crate) struct IgnoreBrokenPipe<W>(pub(crate) W);

impl<W: Write> Write for IgnoreBrokenPipe<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        ignore_broken_pipe(self.0.write(bytes), bytes.len())
    }

    // Standard output stays locked during each of these two calls, so forwarding them keeps lines whole.
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        ignore_broken_pipe(self.0.write_all(bytes), ())
    }

    fn write_fmt(&mut self, text: std::fmt::Arguments<'_>) -> io::Result<()> {
        ignore_broken_pipe(self.0.write_fmt(text), ())
    }

    fn flush(&mut self) -> io::Result<()> {
        ignore_broken_pipe(self.0.flush(), ())
    }
}

fn ignore_broken_pipe<T>(result: io::Result<T>, instead: T) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(instead),
        result => result,
    }
}
