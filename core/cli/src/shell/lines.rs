//! Reads commands from standard input line by line, tolerating lines that are not UTF-8.

use tokio::io::{AsyncBufRead, AsyncBufReadExt};

use super::error::ShellError;

/// A line reader that, unlike tokio's, can continue after a line that is not UTF-8.
pub(super) struct LineReader<R> {
    input: R,
    number: u64,
    has_failed: bool,
}

impl<R: AsyncBufRead + Unpin> LineReader<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, number: 0, has_failed: false }
    }

    /// Returns the next line without its terminator.
    ///
    /// A line that is not UTF-8 yields an error, and reading continues. An I/O error ends the input.
    pub(super) async fn next(&mut self) -> Option<Result<String, ShellError>> {
        if self.has_failed {
            return None;
        }
        let mut line = Vec::new();
        match self.input.read_until(b'\n', &mut line).await {
            Ok(0) => return None,
            Ok(_) => self.number += 1,
            Err(error) => {
                self.has_failed = true;
                return Some(Err(ShellError::usage(format_args!("cannot read the commands: {error}"))));
            }
        }
        let line = line.strip_suffix(b"\n").unwrap_or(&line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let number = self.number;
        Some(std::str::from_utf8(line).map(str::to_owned).map_err(|_| {
            ShellError::usage(format_args!("line {number} is not UTF-8; use -b to give binary data as base64"))
        }))
    }
}
