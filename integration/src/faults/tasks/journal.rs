//! The file in which all processes of the test record their steps. It is independent of the servers under test.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

/// One step of one process. Unless stated otherwise, an entry identifies a task by its number, which also determines
/// the task's behaviour.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskChaosJournalEntry {
    /// The client may submit the tasks with lower numbers than this.
    Released(u32),
    /// The process with this id became the active master.
    Elected(u32),
    /// The task with this number was submitted, and got this name.
    Submitted(u32, String),
    /// A worker started a task's handler. The fields are the task's number and the worker's process id.
    Started(u32, u32),
    /// A worker cancelled the running handler of the task with this name, to hand the task back.
    Interrupted(String),
    /// The client read a task's outcome.
    Observed(u32, ChaosTaskOutcome),
    /// The client removed a finished task.
    Collected(u32),
}

/// How a task ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChaosTaskOutcome {
    /// The handler returned a value.
    Succeeded {
        /// The handler's result.
        value: u64,
        /// The id of the worker process, which distinguishes the results of two runs.
        pid: u32,
    },
    /// The task went to the dead letters.
    Failed {
        /// The number of attempts.
        attempts: u32,
        /// The last error.
        message: String,
    },
    /// The task was cancelled.
    Cancelled,
    /// The task no longer existed, although the client had never read its outcome.
    Missing,
}

/// One process's handle to the journal.
#[derive(Debug)]
pub(super) struct TaskChaosJournal {
    writer: File,
    reader: File,
    /// The start of a line whose end has not been read yet.
    partial: Vec<u8>,
}

/// The guard of [`TaskChaosJournal::lock_kills`].
pub(super) struct ChaosKillSuppressionGuard<'a>(&'a File);

impl Drop for ChaosKillSuppressionGuard<'_> {
    fn drop(&mut self) {
        // Unlocking an open file does not fail.
        let _ = self.0.unlock();
    }
}

impl TaskChaosJournal {
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let path = folder.join("journal");
        let writer = File::options().create(true).append(true).open(&path)?;
        Ok(TaskChaosJournal { writer, reader: File::open(path)?, partial: Vec::new() })
    }

    /// Appends `entry` with one system call, so that it survives a kill and does not interleave with other entries.
    pub(super) fn record(&self, entry: &TaskChaosJournalEntry) -> io::Result<()> {
        // The first newline ends the line of a process that was killed in the middle of its write.
        (&self.writer).write_all(format!("\n{}\n", serde_json::to_string(entry)?).as_bytes())
    }

    /// Takes the lock that the parent holds while it kills the client. Dropping the guard releases it.
    pub(super) fn lock_kills(&self) -> io::Result<ChaosKillSuppressionGuard<'_>> {
        self.writer.lock().map(|()| ChaosKillSuppressionGuard(&self.writer))
    }

    /// Returns the entries that any process has recorded since the last call. Skips torn lines.
    pub(super) fn read_new(&mut self) -> io::Result<Vec<TaskChaosJournalEntry>> {
        self.reader.read_to_end(&mut self.partial)?;
        let complete = self.partial.iter().rposition(|byte| *byte == b'\n').unwrap_or(0);
        let lines = self.partial[..complete].split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        let entries = lines.filter_map(|line| serde_json::from_slice(line).ok()).collect();
        self.partial.drain(..complete);
        Ok(entries)
    }
}
