//! The events that actors record. Real processes append them to a shared file, which survives a `kill -9`; the
//! simulation keeps them in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use menagerie_core::nonpoison::Mutex;
use tokio::time::Instant;

use super::clock;

/// The name of the history file in the folder that the processes share.
const FILE: &str = "history";
/// The history subject under which the simulation records the id of each session that ends.
pub const SESSION_ENDED: &str = "session-ended";

/// One entry of the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecipeHistoryLine {
    /// The time of recording in nanoseconds, from [`RecipeHistoryRecorder::now`].
    pub at: i64,
    /// The client that recorded it. A restarted client has a new name.
    pub client: String,
    /// The recipe or resource that the event is about, such as `lock` or `queue/17`.
    pub subject: String,
    /// The event.
    pub event: RecipeHistoryEvent,
}

/// A recorded event. An `id` from [`RecipeHistoryRecorder::id`] links the events of one hold or one call.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum RecipeHistoryEvent {
    /// The client holds `share` units of the subject under the fencing `token`, guaranteed up to the time `until`.
    Held { id: i64, token: i64, share: i64, until: i64 },
    /// The hold with this `id` belongs to the ZooKeeper session `session`.
    Session { id: i64, session: i64 },
    /// The client is now guaranteed to hold the resource up to the time `until`.
    Valid { id: i64, until: i64 },
    /// The client no longer holds the resource. It certainly held it up to the time `at`.
    Ended { id: i64, at: i64 },
    /// The client starts a call with the argument `value`. Without a later event, its outcome is unknown.
    Invoked { id: i64, value: i64 },
    /// The call succeeded with the result `value`.
    Done { id: i64, value: i64 },
    /// The call reported that it had no effect.
    Failed { id: i64 },
    /// A write that was fenced by `token` succeeded, and gave the znode this `version`.
    Wrote { version: i64, token: i64 },
    /// The client read `value` at `position`, for example at an offset of a topic.
    Found { position: i64, value: i64 },
    /// A statement that other actors can query during the run with [`RecipeHistoryRecorder::facts`].
    Fact(String),
    /// The client shuts down and closes its session, which ends its holds.
    Shutdown,
    /// The client starts a step of a scenario, which is one use of the recipe.
    StepStarted,
    /// A member of the ensemble is paused.
    Paused,
    /// A paused member of the ensemble is resumed.
    Resumed,
    /// A remark for human readers.
    Note(String),
    /// A violation that a client detected itself.
    Violation(String),
}

impl fmt::Display for RecipeHistoryEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecipeHistoryEvent::Held { id, token, share, until } => write!(f, "held {id} {token} {share} {until}"),
            RecipeHistoryEvent::Valid { id, until } => write!(f, "valid {id} {until}"),
            RecipeHistoryEvent::Ended { id, at } => write!(f, "ended {id} {at}"),
            RecipeHistoryEvent::Invoked { id, value } => write!(f, "asked {id} {value}"),
            RecipeHistoryEvent::Done { id, value } => write!(f, "done {id} {value}"),
            RecipeHistoryEvent::Wrote { version, token } => write!(f, "wrote {version} {token}"),
            RecipeHistoryEvent::Found { position, value } => write!(f, "found {position} {value}"),
            RecipeHistoryEvent::Session { id, session } => write!(f, "session {id} {session}"),
            RecipeHistoryEvent::Failed { id } => write!(f, "failed {id}"),
            RecipeHistoryEvent::Shutdown => f.write_str("over"),
            RecipeHistoryEvent::StepStarted => f.write_str("begins"),
            RecipeHistoryEvent::Paused => f.write_str("paused"),
            RecipeHistoryEvent::Resumed => f.write_str("resumed"),
            // A newline would split the entry.
            RecipeHistoryEvent::Fact(text) => write!(f, "fact {}", text.replace('\n', " / ")),
            RecipeHistoryEvent::Note(text) => write!(f, "note {}", text.replace('\n', " / ")),
            RecipeHistoryEvent::Violation(text) => write!(f, "wrong {}", text.replace('\n', " / ")),
        }
    }
}

impl FromStr for RecipeHistoryEvent {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        match word {
            "fact" => return Ok(RecipeHistoryEvent::Fact(rest.to_owned())),
            "note" => return Ok(RecipeHistoryEvent::Note(rest.to_owned())),
            "wrong" => return Ok(RecipeHistoryEvent::Violation(rest.to_owned())),
            _ => {}
        }
        let numbers: Result<Vec<i64>, _> = rest.split_whitespace().map(str::parse).collect();
        Ok(match (word, numbers.map_err(io::Error::other)?.as_slice()) {
            ("held", &[id, token, share, until]) => RecipeHistoryEvent::Held { id, token, share, until },
            ("valid", &[id, until]) => RecipeHistoryEvent::Valid { id, until },
            ("ended", &[id, at]) => RecipeHistoryEvent::Ended { id, at },
            ("asked", &[id, value]) => RecipeHistoryEvent::Invoked { id, value },
            ("done", &[id, value]) => RecipeHistoryEvent::Done { id, value },
            ("wrote", &[version, token]) => RecipeHistoryEvent::Wrote { version, token },
            ("found", &[position, value]) => RecipeHistoryEvent::Found { position, value },
            ("session", &[id, session]) => RecipeHistoryEvent::Session { id, session },
            ("failed", &[id]) => RecipeHistoryEvent::Failed { id },
            ("over", []) => RecipeHistoryEvent::Shutdown,
            ("begins", []) => RecipeHistoryEvent::StepStarted,
            ("paused", []) => RecipeHistoryEvent::Paused,
            ("resumed", []) => RecipeHistoryEvent::Resumed,
            _ => return Err(io::Error::other(format!("invalid history event: {text:?}"))),
        })
    }
}

impl fmt::Display for RecipeHistoryLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {}", self.at, self.client, self.subject, self.event)
    }
}

impl FromStr for RecipeHistoryLine {
    type Err = io::Error;

    fn from_str(line: &str) -> io::Result<Self> {
        let [at, client, subject, event] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            return Err(io::Error::other(format!("invalid history line: {line:?}")));
        };
        let at = at.parse().map_err(io::Error::other)?;
        Ok(RecipeHistoryLine { at, client: client.to_owned(), subject: subject.to_owned(), event: event.parse()? })
    }
}

/// One client's handle to the history. Clones record under the same name.
#[derive(Clone, Debug)]
pub struct RecipeHistoryRecorder {
    store: Arc<RecipeHistoryStore>,
    client: String,
}

#[derive(Debug)]
struct RecipeHistoryStore {
    backend: RecipeHistoryFileOrMemory,
    next_id: AtomicI64,
    /// The text of each `Fact` event, by subject and in the order of recording.
    facts: Mutex<BTreeMap<String, Vec<String>>>,
}

#[derive(Debug)]
enum RecipeHistoryFileOrMemory {
    File { writer: File, reader: Mutex<RecipeHistoryFileReader> },
    Memory { start: Instant, last_time: AtomicI64, lines: Mutex<Vec<RecipeHistoryLine>> },
}

/// Ends the process, because checking an incomplete history would give wrong verdicts.
fn abort(error: &io::Error) -> ! {
    eprintln!("cannot access the history file: {error}");
    std::process::exit(3)
}

impl RecipeHistoryRecorder {
    /// Opens or creates the history file in `folder`. Each `process` gets its own range of ids.
    pub fn open(folder: &Path, client: &str, process: u32) -> io::Result<Self> {
        let writer = File::options().create(true).append(true).open(folder.join(FILE))?;
        let reader = Mutex::new(RecipeHistoryFileReader::open(folder)?);
        Ok(Self::new(RecipeHistoryFileOrMemory::File { writer, reader }, client, process))
    }

    /// Creates an in-memory history on tokio's clock, which the simulation pauses.
    pub fn simulated() -> Self {
        let (last_time, lines) = Default::default();
        Self::new(RecipeHistoryFileOrMemory::Memory { start: Instant::now(), last_time, lines }, "simulation", 0)
    }

    fn new(backend: RecipeHistoryFileOrMemory, client: &str, process: u32) -> Self {
        let next_id = AtomicI64::new(i64::from(process) * 1_000_000 + 1);
        let store = Arc::new(RecipeHistoryStore { backend, next_id, facts: Mutex::default() });
        Self { store, client: client.to_owned() }
    }

    /// Returns a handle for another client in this process.
    pub fn for_client(&self, client: String) -> Self {
        RecipeHistoryRecorder { client, ..self.clone() }
    }

    /// Returns whether this is the simulation, in which all actors share one thread and are never killed.
    pub fn is_simulated(&self) -> bool {
        matches!(self.store.backend, RecipeHistoryFileOrMemory::Memory { .. })
    }

    /// Returns a new positive id. Ids are unique across processes as long as each process takes at most a million.
    pub fn id(&self) -> i64 {
        self.store.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the time in nanoseconds. In the simulation each call returns a higher value, so that events at the
    /// same virtual instant keep their order.
    pub fn now(&self) -> i64 {
        let RecipeHistoryFileOrMemory::Memory { start, last_time, .. } = &self.store.backend else {
            return clock::now();
        };
        last_time.fetch_max(start.elapsed().as_nanos() as i64, Ordering::Relaxed);
        last_time.fetch_add(1, Ordering::Relaxed)
    }

    /// Appends an event. Exits the process if the file cannot be written.
    pub fn record(&self, subject: &str, event: RecipeHistoryEvent) {
        let line =
            RecipeHistoryLine { at: self.now(), client: self.client.clone(), subject: subject.to_owned(), event };
        match &self.store.backend {
            RecipeHistoryFileOrMemory::File { writer, .. } => {
                (&*writer).write_all(format!("{line}\n").as_bytes()).unwrap_or_else(|error| abort(&error));
            }
            RecipeHistoryFileOrMemory::Memory { lines, .. } => {
                self.index(&line);
                lines.lock().push(line);
            }
        }
    }

    /// Appends a [`RecipeHistoryEvent::Fact`].
    pub fn record_fact(&self, subject: &str, fact: impl fmt::Display) {
        self.record(subject, RecipeHistoryEvent::Fact(fact.to_string()));
    }

    /// Returns the facts that any client has recorded on `subject` so far, oldest first.
    pub fn facts(&self, subject: &str) -> Vec<String> {
        if let RecipeHistoryFileOrMemory::File { reader, .. } = &self.store.backend {
            // The lock is held while indexing, so that no other thread answers from an incomplete index.
            let mut reader = reader.lock();
            for line in reader.next_lines_with(" fact ").unwrap_or_else(|error| abort(&error)) {
                self.index(&line);
            }
        }
        self.store.facts.lock().get(subject).cloned().unwrap_or_default()
    }

    /// Returns whether any client has recorded `fact` on `subject`.
    pub fn has_fact(&self, subject: &str, fact: impl fmt::Display) -> bool {
        self.facts(subject).contains(&fact.to_string())
    }

    /// Returns the lines of a simulated history, starting at index `from`. Returns nothing if the history is in a file,
    /// which a [`RecipeHistoryFileReader`] can read.
    pub fn simulated_lines(&self, from: usize) -> Vec<RecipeHistoryLine> {
        let RecipeHistoryFileOrMemory::Memory { lines, .. } = &self.store.backend else { return Vec::new() };
        lines.lock().iter().skip(from).cloned().collect()
    }

    fn index(&self, line: &RecipeHistoryLine) {
        if let RecipeHistoryEvent::Fact(fact) = &line.event {
            self.store.facts.lock().entry(line.subject.clone()).or_default().push(fact.clone());
        }
    }
}

/// Reads the history file while other processes append to it.
#[derive(Debug)]
pub struct RecipeHistoryFileReader {
    file: File,
    /// The start of a line whose end has not been read yet.
    partial: String,
}

impl RecipeHistoryFileReader {
    /// Opens the existing history file in `folder`.
    pub fn open(folder: &Path) -> io::Result<Self> {
        Ok(RecipeHistoryFileReader { file: File::open(folder.join(FILE))?, partial: String::new() })
    }

    /// Returns the lines appended since the last call.
    pub fn next_lines(&mut self) -> io::Result<Vec<RecipeHistoryLine>> {
        self.next_lines_with("")
    }

    /// Returns the new lines that contain `text`, and skips the others without parsing them.
    fn next_lines_with(&mut self, text: &str) -> io::Result<Vec<RecipeHistoryLine>> {
        self.file.read_to_string(&mut self.partial)?;
        let Some((complete, partial)) = self.partial.rsplit_once('\n') else { return Ok(Vec::new()) };
        let lines = complete.lines().filter(|line| line.contains(text)).map(str::parse).collect::<io::Result<_>>()?;
        self.partial = partial.to_owned();
        Ok(lines)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn every_event_round_trips_through_the_file() {
        let events = [
            RecipeHistoryEvent::Held { id: 1, token: 2, share: 3, until: 4 },
            RecipeHistoryEvent::Valid { id: 1, until: -2 },
            RecipeHistoryEvent::Ended { id: 1, at: 2 },
            RecipeHistoryEvent::Invoked { id: 1, value: 2 },
            RecipeHistoryEvent::Done { id: 1, value: 2 },
            RecipeHistoryEvent::Wrote { version: 1, token: 2 },
            RecipeHistoryEvent::Found { position: 1, value: 2 },
            RecipeHistoryEvent::Session { id: 1, session: 2 },
            RecipeHistoryEvent::Failed { id: 1 },
            RecipeHistoryEvent::Fact("a b".to_owned()),
            RecipeHistoryEvent::Shutdown,
            RecipeHistoryEvent::StepStarted,
            RecipeHistoryEvent::Paused,
            RecipeHistoryEvent::Resumed,
            RecipeHistoryEvent::Note("kill -9".to_owned()),
            RecipeHistoryEvent::Violation("two of them: a b".to_owned()),
        ];
        let folder = tempfile::tempdir().unwrap();
        let journal = RecipeHistoryRecorder::open(folder.path(), "1.1/2.3", 7).unwrap();
        let mut reader = RecipeHistoryFileReader::open(folder.path()).unwrap();
        for event in events.clone() {
            journal.record("queue/17", event);
        }
        let read = reader.next_lines().unwrap();
        assert!(read.iter().all(|line| line.client == "1.1/2.3" && line.subject == "queue/17"));
        assert_eq!(read.into_iter().map(|line| line.event).collect::<Vec<_>>(), events);
        assert_eq!(reader.next_lines().unwrap(), []);
        assert_eq!(journal.id(), 7_000_001);
        assert_eq!(RecipeHistoryRecorder::open(folder.path(), "other", 8).unwrap().facts("queue/17"), ["a b"]);
        for text in ["", "1 a", "1 a b", "x a b over", "1 a b held 1", "1 a b over 1"] {
            assert!(text.parse::<RecipeHistoryLine>().is_err(), "{text}");
        }
    }
}
