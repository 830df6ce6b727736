//! The data formats of task, status and worker znodes.
//!
//! Each record is one line of text that can be read and written in the shell. It is followed by a GUID, which lets the
//! writer recognize its own znode after a lost reply.
//!
//! ```text
//! /tasks/task-0000000000          resize cat.png                  kind, payload
//! /tasks/task-0000000000/status   done worker1 64x64              done or failed, worker, output or message
//! /workers/worker1                slots=2 kinds=resize,rotate     defaults: one slot, any kind
//! ```

use std::collections::BTreeSet;
use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};

use crate::common::error::Error;
use crate::reliable_write::mark;

/// The number of bytes kept from a failure message that is too large for a znode.
const MAX_MESSAGE_BYTES: usize = 64 << 10;

/// The data of a task znode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TaskRecord {
    pub(super) kind: String,
    pub(super) payload: Bytes,
}

impl TaskRecord {
    pub(super) fn encode(&self, mark: &str) -> Bytes {
        words(&[&self.kind], &self.payload, mark)
    }

    pub(super) fn decode(data: &Bytes) -> Self {
        let (kind, payload) = split_first_word(mark::strip(data));
        TaskRecord { kind, payload }
    }
}

/// The data of a status znode, which holds a task's result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StatusRecord {
    pub(super) worker: String,
    pub(super) outcome: Result<Bytes, String>,
}

impl StatusRecord {
    pub(super) fn encode(&self, mark: &str) -> Bytes {
        match &self.outcome {
            Ok(output) => words(&["done", &self.worker], output, mark),
            Err(message) => words(&["failed", &self.worker], message.as_bytes(), mark),
        }
    }

    /// Shrinks an outcome that is too large for a znode. An output is replaced by a failure that includes `cause`, and
    /// a failure message is truncated.
    ///
    /// Returns `false` if the outcome cannot be made smaller.
    pub(super) fn shorten(&mut self, cause: impl fmt::Display) -> bool {
        match &mut self.outcome {
            Ok(_) => self.outcome = Err(format!("the output cannot be written: {cause}")),
            Err(message) if message.len() > MAX_MESSAGE_BYTES => {
                message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES - '…'.len_utf8()));
                message.push('…');
            }
            Err(_) => return false,
        }
        true
    }

    /// Parses a status record. `path` is used only in the error.
    pub(super) fn decode(data: &Bytes, path: &str) -> Result<Self, Error> {
        let (verb, rest) = split_first_word(mark::strip(data));
        let (worker, rest) = split_first_word(rest);
        match verb.as_str() {
            "done" => Ok(StatusRecord { worker, outcome: Ok(rest) }),
            "failed" => Ok(StatusRecord { worker, outcome: Err(String::from_utf8_lossy(&rest).into_owned()) }),
            _ => {
                Err(Error::Malformed { path: path.to_owned(), detail: "expected `done` or `failed` and a worker name" })
            }
        }
    }
}

/// The data of a worker's registration znode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WorkerRecord {
    /// The maximum number of tasks that the worker runs concurrently.
    pub(super) slots: usize,
    /// The task kinds that the worker can execute, or `None` for any kind.
    pub(super) kinds: Option<BTreeSet<String>>,
}

impl WorkerRecord {
    pub(super) fn encode(&self) -> Bytes {
        let mut text = format!("slots={}", self.slots);
        if let Some(kinds) = &self.kinds {
            let kinds: Vec<_> = kinds.iter().map(String::as_str).collect();
            text.push_str(" kinds=");
            text.push_str(&kinds.join(","));
        }
        text.into()
    }

    pub(super) fn decode(data: &Bytes) -> Self {
        let mut record = WorkerRecord { slots: 1, kinds: None };
        for field in String::from_utf8_lossy(&mark::strip(data)).split_ascii_whitespace() {
            match field.split_once('=') {
                Some(("slots", slots)) => record.slots = slots.parse().unwrap_or(record.slots),
                Some(("kinds", kinds)) => record.kinds = Some(kinds.split(',').map(str::to_owned).collect()),
                _ => {}
            }
        }
        record
    }

    pub(super) fn supports(&self, kind: &str) -> bool {
        self.kinds.as_ref().is_none_or(|kinds| kinds.contains(kind))
    }
}

/// Checks that `name` is a single word that is valid both in a record and as a znode name. `label` describes the name
/// in the error.
pub(super) fn check_word(label: &str, name: &str) -> Result<(), Error> {
    let is_word =
        !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || c.is_control() || "/,=".contains(c));
    if is_word && name != "." && name != ".." {
        return Ok(());
    }
    Err(Error::Invalid(format!("invalid {label} {name:?}: must be one word without '/', ',' or '='")))
}

fn words(words: &[&str], rest: &[u8], mark: &str) -> Bytes {
    let mut line = BytesMut::from(words.join(" ").as_bytes());
    if !rest.is_empty() {
        line.put_u8(b' ');
        line.put_slice(rest);
    }
    mark::append(&line, mark)
}

/// Splits `data` at the first space into the first word and the rest.
fn split_first_word(mut data: Bytes) -> (String, Bytes) {
    let end = data.iter().position(|byte| *byte == b' ').unwrap_or(data.len());
    let first = data.split_to(end);
    let rest = if data.is_empty() { data } else { data.slice(1..) };
    (String::from_utf8_lossy(&first).into_owned(), rest)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    #[test]
    fn records_round_trip() {
        let mark = mark::new();
        for payload in [&b""[..], b"cat.png", b" leading space", b"two\nlines", &[0, 255, b' ']] {
            let task = TaskRecord { kind: "resize".into(), payload: Bytes::from_static(payload) };
            assert_eq!(TaskRecord::decode(&task.encode(&mark)), task);
            let done = StatusRecord { worker: "w1".into(), outcome: Ok(Bytes::from_static(payload)) };
            assert_eq!(StatusRecord::decode(&done.encode(&mark), "/").unwrap(), done);
        }
        let failed = StatusRecord { worker: "w1".into(), outcome: Err("no such file".into()) };
        assert_eq!(StatusRecord::decode(&failed.encode(&mark), "/").unwrap(), failed);
        let worker = WorkerRecord { slots: 3, kinds: Some(["a".into(), "b".into()].into()) };
        assert_eq!(worker.encode(), "slots=3 kinds=a,b");
        assert_eq!(WorkerRecord::decode(&worker.encode()), worker);
    }

    #[test]
    fn long_message_is_truncated_once_at_a_char_boundary() {
        for before in ["", "x", "xx"] {
            let message = format!("{before}{}", "€".repeat(MAX_MESSAGE_BYTES));
            let mut record = StatusRecord { worker: "w1".into(), outcome: Err(message.clone()) };
            assert!(record.shorten("too long"));
            let short = record.outcome.clone().unwrap_err();
            assert!(message.starts_with(short.strip_suffix('…').unwrap()));
            assert!((MAX_MESSAGE_BYTES - 2..=MAX_MESSAGE_BYTES).contains(&short.len()), "{}", short.len());
            assert!(!record.shorten("still too long"));
        }
    }

    #[test]
    fn hand_written_records_are_parsed() {
        let task = TaskRecord::decode(&Bytes::from("resize cat.png"));
        assert_eq!((task.kind.as_str(), &task.payload[..]), ("resize", &b"cat.png"[..]));
        let worker = WorkerRecord::decode(&Bytes::from("idle"));
        assert!(worker.slots == 1 && worker.supports("anything"));
        assert!(StatusRecord::decode(&Bytes::from("64x64"), "/s").is_err());
    }

    #[test]
    fn names_must_be_single_words() {
        assert!(check_word("worker", "worker1.example.com").is_ok());
        for bad in ["", "a b", "a/b", "a,b", "..", "a\n"] {
            assert!(check_word("worker", bad).is_err(), "{bad:?}");
        }
    }
}
