//! Reads commands from standard input line by line, tolerating lines that are not UTF-8.

use tokio::io::{AsyncBufRead, AsyncBufReadExt};

use super::error::ShellError;

/// A line reader that, unlike tokio's, can continue after a line that is not UTF-8.
pub(super) struct LineReader<R> {
    input: R,
    number: u64,
    has_failed: bool,
    /// The start of the next line. It is kept here so that `next` is cancel safe.
    partial_line: Vec<u8>,
}

/// A line that could not be read, or that is not UTF-8.
pub(super) struct ReadLineError {
    /// The line, with invalid bytes replaced. Empty after an I/O error.
    pub(super) text: String,
    pub(super) error: ShellError,
}

impl<R: AsyncBufRead + Unpin> LineReader<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, number: 0, has_failed: false, partial_line: Vec::new() }
    }

    /// Returns the next line without its terminator.
    ///
    /// A line that is not UTF-8 yields an error, and reading continues. An I/O error ends the input.
    pub(super) async fn next(&mut self) -> Option<Result<String, ReadLineError>> {
        if self.has_failed {
            return None;
        }
        match self.input.read_until(b'\n', &mut self.partial_line).await {
            Ok(_) if self.partial_line.is_empty() => return None,
            Ok(_) => self.number += 1,
            Err(error) => {
                self.has_failed = true;
                let error = ShellError::usage(format_args!("cannot read the commands: {error}"));
                return Some(Err(ReadLineError { text: String::new(), error }));
            }
        }
        let line = std::mem::take(&mut self.partial_line);
        let line = line.trim_suffix(b"\n");
        let line = line.trim_suffix(b"\r");
        // Concatenated scripts can have a byte order mark at the start of any line.
        let line = line.trim_prefix("\u{feff}".as_bytes());
        let number = self.number;
        Some(std::str::from_utf8(line).map(str::to_owned).map_err(|_| ReadLineError {
            text: String::from_utf8_lossy(line).into_owned(),
            error: ShellError::usage(format_args!("line {number} is not UTF-8; use -b to give binary data as base64")),
        }))
    }
}
