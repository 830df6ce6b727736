//! Keeps log lines apart after a failed write, which can leave half a line in the output.

use std::io::{self, Write};

/// Remembers whether an output ends with a part of a line.
#[derive(Default)]
pub(super) struct PartialLineTracker {
    has_partial_line: bool,
}

impl PartialLineTracker {
    /// Writes whole `lines` to `out`, after ending any partial line.
    pub(super) fn write_lines(&mut self, out: &mut impl Write, lines: &[u8]) -> io::Result<()> {
        let separator: &[u8] = if self.has_partial_line { b"\n" } else { b"" };
        self.write_all(out, separator).and_then(|()| self.write_all(out, lines))
    }

    fn write_all(&mut self, out: &mut impl Write, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match out.write(bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => (self.has_partial_line, bytes) = (bytes[written - 1] != b'\n', &bytes[written..]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
