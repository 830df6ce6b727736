//! A log that contending processes share, with one atomic append per line.
//!
//! The line order is consistent with real time, because a process writes each line after the event that it reports and
//! before any action that depends on it. [`invariants`](super::invariants) checks the journal.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::str::FromStr;

/// The name of the journal file in the shared folder.
const FILE: &str = "journal";

/// One entry of the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InteropJournalLine {
    /// The kind of event.
    pub event: InteropJournalEvent,
    /// The process, as `SIDE-NUMBER.INCARNATION`, where the side is `java` or `rust`.
    pub process: String,
    /// The recipe-specific subject, such as a lock mode or a queue item.
    pub subject: String,
    /// The fencing token (`begin`), the counter's new value (`added`), or an instance's port (`put`, `seen`).
    pub number: i64,
}

/// The kind of event that a journal line reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InteropJournalEvent {
    /// The process has acquired the resource, taken a queue item or registered its service instance.
    Begin,
    /// The process keeps holding the resource until it is killed, as the test requested.
    Frozen,
    /// The process is about to release the resource, acknowledge its queue item or unregister its service instance.
    End,
    /// The server has confirmed the acknowledgement of a queue item, which must not be delivered again.
    Acked,
    /// The process is about to increment the counter.
    Adding,
    /// The increment has succeeded.
    Added,
    /// The process has enqueued an item, or is about to publish a service instance.
    Put,
    /// The process has observed a service instance.
    Seen,
    /// An instance that the process had observed has disappeared.
    Gone,
    /// The process was killed and has exited. The test writes this line.
    Dead,
}

const EVENT_NAMES: [(InteropJournalEvent, &str); 10] = [
    (InteropJournalEvent::Begin, "begin"),
    (InteropJournalEvent::Frozen, "frozen"),
    (InteropJournalEvent::End, "end"),
    (InteropJournalEvent::Acked, "acked"),
    (InteropJournalEvent::Adding, "adding"),
    (InteropJournalEvent::Added, "added"),
    (InteropJournalEvent::Put, "put"),
    (InteropJournalEvent::Seen, "seen"),
    (InteropJournalEvent::Gone, "gone"),
    (InteropJournalEvent::Dead, "dead"),
];

impl InteropJournalLine {
    /// Returns the implementation that the process uses: `java` or `rust`.
    pub fn side(&self) -> &str {
        side(&self.process)
    }
}

/// Returns the `java` or `rust` prefix of a process name.
pub fn side(process: &str) -> &str {
    process.split('-').next().unwrap_or_default()
}

impl FromStr for InteropJournalLine {
    type Err = io::Error;

    fn from_str(line: &str) -> io::Result<Self> {
        let bad = || io::Error::other(format!("invalid journal line: {line:?}"));
        let words: Vec<&str> = line.split(' ').collect();
        let [event, process, subject, number] = words.as_slice() else { return Err(bad()) };
        let event = EVENT_NAMES.iter().find(|(_, word)| word == event).ok_or_else(bad)?.0;
        let number = number.parse().map_err(|_| bad())?;
        Ok(InteropJournalLine { event, process: (*process).to_owned(), subject: (*subject).to_owned(), number })
    }
}

/// A handle for appending to the journal.
#[derive(Debug)]
pub struct InteropJournalWriter {
    file: File,
}

impl InteropJournalWriter {
    /// Opens or creates the journal in `folder`.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let file = File::options().create(true).append(true).open(folder.join(FILE))?;
        Ok(Self { file })
    }

    /// Appends a line.
    pub fn write(&self, event: InteropJournalEvent, process: &str, subject: &str, number: i64) -> io::Result<()> {
        let word = EVENT_NAMES.iter().find(|(each, _)| *each == event).map_or("", |(_, word)| word);
        (&self.file).write_all(format!("{word} {process} {subject} {number}\n").as_bytes())
    }
}

/// Reads the journal while other processes append to it.
#[derive(Debug)]
pub struct InteropJournalReader {
    file: File,
    /// The start of a line whose end has not been read yet.
    partial: String,
    lines: Vec<InteropJournalLine>,
}

impl InteropJournalReader {
    /// Opens the existing journal in `folder`.
    pub fn open(folder: &Path) -> io::Result<Self> {
        Ok(Self { file: File::open(folder.join(FILE))?, partial: String::new(), lines: Vec::new() })
    }

    /// Returns all complete lines written so far.
    pub fn lines(&mut self) -> io::Result<&[InteropJournalLine]> {
        self.file.read_to_string(&mut self.partial)?;
        if let Some((whole, rest)) = self.partial.rsplit_once('\n') {
            for line in whole.lines() {
                self.lines.push(line.parse()?);
            }
            self.partial = rest.to_owned();
        }
        Ok(&self.lines)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    /// Parses comma-separated journal lines.
    pub(crate) fn lines(text: &str) -> Vec<InteropJournalLine> {
        text.split(", ").map(|line| line.parse().unwrap()).collect()
    }

    #[test]
    fn line_round_trips_through_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let mut journal = InteropJournalWriter::open(folder.path()).unwrap();
        let mut reader = InteropJournalReader::open(folder.path()).unwrap();
        journal.write(InteropJournalEvent::Begin, "java-0.1", "read", 7).unwrap();
        journal.file.write_all(b"end java-0.1 re").unwrap();
        let begin = "begin java-0.1 read 7".parse::<InteropJournalLine>().unwrap();
        assert_eq!(reader.lines().unwrap(), std::slice::from_ref(&begin), "a partial line is not returned");
        journal.file.write_all(b"ad 0\n").unwrap();
        assert_eq!(reader.lines().unwrap(), [begin, "end java-0.1 read 0".parse().unwrap()]);
        assert!("begin java-0.1 read".parse::<InteropJournalLine>().is_err());
        assert!("began a b 1".parse::<InteropJournalLine>().is_err());
    }
}
