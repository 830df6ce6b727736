//! Reads the log on disk for learners that are further behind than the window in memory reaches, each on a thread of its own,
//! because files block. It never knows what is in a transaction, and sends nothing itself.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, Sender};

use super::directories::disk;
use super::event::Event;
use super::mailbox::Mailbox;
use crate::storage::{self, LogRange};
use crate::wire::Zxid;
use crate::zab::{Entry, Input, LinkId};

/// How much is read at once, in bytes and in transactions.
const PIECE_BYTES: usize = 1 << 20;
const PIECE_ENTRIES: usize = 1000;
/// Where the log is.
#[derive(Debug, Clone)]
pub(super) struct LogPlace {
    pub(super) snapshot_dir: PathBuf,
    pub(super) log_dir: PathBuf,
    /// The longest entry, in bytes.
    pub(super) max_entry_bytes: usize,
}

/// After which transaction, and through which.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wanted {
    pub(super) after: Zxid,
    pub(super) through: Zxid,
    /// How much a learner may be sent instead of a snapshot, in bytes. `None`: however much it is.
    pub(super) bytes_at_most: Option<u64>,
}

/// All that is being read.
pub(super) struct HistoryReaders {
    place: LogPlace,
    events: Mailbox,
    running: BTreeMap<LinkId, Sender<Wanted>>,
}

impl HistoryReaders {
    pub(super) fn new(place: LogPlace, events: Mailbox) -> Self {
        HistoryReaders { place, events, running: BTreeMap::new() }
    }

    /// Begins to read, or goes on; the answer is an event.
    pub(super) fn read(&mut self, link: LinkId, wanted: Wanted) {
        if self.running.get(&link).is_some_and(|reader| reader.send(wanted).is_ok()) {
            return;
        }
        let (sender, requests) = mpsc::channel();
        let (place, events) = (self.place.clone(), self.events.clone());
        let reader = Reader { link, place, events, requests, open: None, sent_bytes: 0 };
        let thread = std::thread::Builder::new().name("menagerie-history".to_owned()).spawn(move || reader.run());
        match thread {
            // It takes what is sent to it: it has just begun.
            Ok(_) if sender.send(wanted).is_ok() => {
                self.running.insert(link, sender);
            }
            _ => drop(self.events.send(Event::Peer(Input::NoHistory { link }.into()))),
        }
    }

    /// Nothing more is wanted for this link.
    pub(super) fn forget(&mut self, link: LinkId) {
        self.running.remove(&link);
    }
}

/// Reads for one learner.
struct Reader {
    link: LinkId,
    place: LogPlace,
    events: Mailbox,
    requests: Receiver<Wanted>,
    /// What is being read, and up to where.
    open: Option<(LogRange, Zxid)>,
    sent_bytes: u64,
}

/// Why the learner gets no more.
enum Stop {
    /// It is not there.
    NotThere(storage::Error),
    /// A snapshot is less than so many bytes.
    TooMuch(u64),
}

impl From<storage::Error> for Stop {
    fn from(error: storage::Error) -> Self {
        Stop::NotThere(error)
    }
}

impl Reader {
    fn run(mut self) {
        let link = self.link;
        while let Ok(wanted) = self.requests.recv() {
            let read = self.piece(wanted);
            if read.is_err() {
                self.open = None;
            }
            let input = match read {
                Ok(entries) => Input::History { link, entries },
                Err(Stop::NotThere(error)) => {
                    tracing::info!(link, %error, "the log on disk does not have what a learner lacks");
                    Input::NoHistory { link }
                }
                Err(Stop::TooMuch(limit)) => {
                    tracing::info!(link, limit, "a learner lacks more than a snapshot is worth");
                    Input::NoHistory { link }
                }
            };
            // After either it waits to be asked again or forgotten: an answer is never followed by an end that would lose a request.
            if self.events.send(Event::Peer(input.into())).is_err() {
                return;
            }
        }
    }

    fn piece(&mut self, wanted: Wanted) -> Result<Vec<Entry>, Stop> {
        if self.open.as_ref().is_none_or(|(_, through)| *through <= wanted.after) {
            if let Some(limit) = wanted.bytes_at_most {
                self.check(wanted, limit)?;
            }
            self.open = None;
        }
        let (range, _) = match &mut self.open {
            Some(open) => open,
            none => none.insert((open(&self.place, wanted)?, wanted.through)),
        };
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while bytes < PIECE_BYTES
            && entries.len() < PIECE_ENTRIES
            && let Some((zxid, payload)) = range.next_entry()?
        {
            bytes += payload.len();
            entries.push(Entry { zxid, payload });
        }
        self.sent_bytes += bytes as u64;
        Ok(entries)
    }

    /// Reads all of it before anything is sent: a learner that was sent a part, and then has to take a snapshot, has waited for
    /// nothing; and of a log that does not reach that far, nothing may be believed.
    fn check(&self, wanted: Wanted, limit: u64) -> Result<(), Stop> {
        let (mut range, mut bytes) = (open(&self.place, wanted)?, self.sent_bytes);
        while let Some((_, payload)) = range.next_entry()? {
            bytes += payload.len() as u64;
            if bytes > limit {
                return Err(Stop::TooMuch(limit));
            }
        }
        Ok(())
    }
}

fn open(place: &LogPlace, Wanted { after, through, .. }: Wanted) -> Result<LogRange, storage::Error> {
    let LogPlace { snapshot_dir, log_dir, max_entry_bytes } = place;
    storage::log_range(&disk(), snapshot_dir, log_dir, after, through, *max_entry_bytes)
}

#[cfg(test)]
mod tests;
