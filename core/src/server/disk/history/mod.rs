//! Reads the on-disk transaction log for learners that are too far behind for the in-memory window. Each learner gets a
//! reader thread, because file I/O blocks. Entries are passed to the event loop undecoded.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::server::config::directories::disk;
use crate::server::mailbox::{EventLoopInput, EventLoopInputSender};
use crate::storage::{self, LogRangeIterator};
use crate::wire::Zxid;
use crate::zab::{LogEntry, QuorumLinkId, ZabInput};

/// The size at which a chunk ends, in bytes and in transactions. The last transaction may exceed the byte limit.
const MAX_CHUNK_BYTES: usize = 1 << 20;
const MAX_CHUNK_ENTRIES: usize = 1000;
/// How long a reader keeps its log file open without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The directories and entry size limit needed to read the transaction log.
#[derive(Debug, Clone)]
pub(crate) struct TxnLogReadSettings {
    pub(crate) snapshot_dir: PathBuf,
    pub(crate) log_dir: PathBuf,
    /// Maximum size of a log entry, in bytes.
    pub(crate) max_entry_bytes: usize,
}

/// A request for the transactions in the range `(after, through]`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogRangeRequest {
    pub(crate) after: Zxid,
    pub(crate) through: Zxid,
    /// The number of bytes above which the learner gets a snapshot instead. `None` means unlimited.
    pub(crate) max_bytes: Option<u64>,
}

/// The log reader threads, one per learner link.
pub(crate) struct LearnerLogReaders {
    location: TxnLogReadSettings,
    events: EventLoopInputSender,
    running: BTreeMap<QuorumLinkId, (Sender<LogRangeRequest>, CancellationToken)>,
    idle_timeout: Duration,
}

impl LearnerLogReaders {
    pub(crate) fn new(location: TxnLogReadSettings, events: EventLoopInputSender) -> Self {
        LearnerLogReaders { location, events, running: BTreeMap::new(), idle_timeout: IDLE_TIMEOUT }
    }

    /// Requests the next chunk for `link`, starting a reader thread if needed. The result arrives as an event.
    pub(crate) fn read(&mut self, link: QuorumLinkId, request: LogRangeRequest) {
        if self.running.get(&link).is_some_and(|(reader, _)| reader.send(request).is_ok()) {
            return;
        }
        let (sender, requests) = mpsc::channel();
        let (location, events, idle_timeout) = (self.location.clone(), self.events.clone(), self.idle_timeout);
        let token = CancellationToken::new();
        let reader =
            LearnerLogReader { link, location, events, requests, idle_timeout, open: None, cancelled: token.clone() };
        let thread = std::thread::Builder::new().name("menagerie-history".to_owned()).spawn(move || reader.run());
        match thread {
            // The new thread is waiting for requests, so this send should succeed.
            Ok(_) if sender.send(request).is_ok() => {
                self.running.insert(link, (sender, token));
            }
            _ => drop(self.events.send(EventLoopInput::Peer(ZabInput::NoHistory { link }.into()))),
        }
    }

    /// Stops the reader thread for `link` once it has answered all requests.
    pub(crate) fn stop(&mut self, link: QuorumLinkId) {
        self.running.remove(&link);
    }

    /// Stops the reader thread for `link`, and discards the result of the request in progress.
    pub(crate) fn cancel(&mut self, link: QuorumLinkId) {
        if let Some((_, token)) = self.running.remove(&link) {
            token.cancel();
        }
    }
}

/// The state of one learner's log reader thread.
struct LearnerLogReader {
    link: QuorumLinkId,
    location: TxnLogReadSettings,
    events: EventLoopInputSender,
    requests: Receiver<LogRangeRequest>,
    idle_timeout: Duration,
    /// The open log range and the zxid at which it ends.
    open: Option<(LogRangeIterator, Zxid)>,
    cancelled: CancellationToken,
}

/// The reason a learner cannot be synced from the log.
enum DiffSyncUnavailableReason {
    /// The log does not contain the requested range.
    Unavailable(storage::Error),
    /// The range exceeds this many bytes, so a snapshot is cheaper.
    TooLarge(u64),
    /// The result is no longer needed.
    Cancelled,
}

impl From<storage::Error> for DiffSyncUnavailableReason {
    fn from(error: storage::Error) -> Self {
        DiffSyncUnavailableReason::Unavailable(error)
    }
}

impl LearnerLogReader {
    fn run(mut self) {
        let link = self.link;
        while let Some(request) = self.next_request() {
            let read = self.read_chunk(request);
            if read.is_err() {
                self.open = None;
            }
            let input = match read {
                Err(DiffSyncUnavailableReason::Cancelled) => return,
                Ok(entries) => ZabInput::History { link, entries },
                Err(DiffSyncUnavailableReason::Unavailable(error)) => {
                    tracing::info!(link, %error, "transaction log does not cover the range that the learner needs");
                    ZabInput::NoHistory { link }
                }
                Err(DiffSyncUnavailableReason::TooLarge(limit)) => {
                    tracing::info!(link, limit, "learner too far behind to sync from the transaction log");
                    ZabInput::NoHistory { link }
                }
            };
            // Keep the thread alive even after a failure. Exiting here could lose a request that is already queued.
            if self.cancelled.is_cancelled() || self.events.send(EventLoopInput::Peer(input.into())).is_err() {
                return;
            }
        }
    }

    /// Waits for a request, or returns `None` once the reader is stopped. Closes the log file if the wait is long,
    /// because purging an open file frees no disk space.
    fn next_request(&mut self) -> Option<LogRangeRequest> {
        self.requests.recv_timeout(self.idle_timeout).ok().or_else(|| {
            self.open = None;
            self.requests.recv().ok()
        })
    }

    fn read_chunk(&mut self, request: LogRangeRequest) -> Result<Vec<LogEntry>, DiffSyncUnavailableReason> {
        if self.open.as_ref().is_none_or(|(_, through)| *through <= request.after) {
            if let Some(limit) = request.max_bytes {
                self.check(request, limit)?;
            }
            // A learner that stays behind the in-memory window asks for one range after another, so resume the open
            // iterator. Opening each range would read the log file from its start again, and the learner would fall
            // further behind as the file grows.
            let mut previous = self.open.take().filter(|_| request.max_bytes.is_none()).map(|(range, _)| range);
            let resumed = previous.take_if(|range| range.resume(request.after, request.through).unwrap_or(false));
            self.open = resumed.map(|range| (range, request.through));
        }
        let (range, _) = match &mut self.open {
            Some(open) => open,
            none => none.insert((open(&self.location, request)?, request.through)),
        };
        // Only the first request of a DIFF has a size limit. Its reply starts with the learner's last transaction.
        let start = range.take_start().filter(|_| request.max_bytes.is_some());
        let mut entries: Vec<_> = start.map(|(zxid, payload)| LogEntry { zxid, payload }).into_iter().collect();
        let mut bytes = 0;
        while bytes < MAX_CHUNK_BYTES
            && entries.len() < MAX_CHUNK_ENTRIES
            && let Some((zxid, payload)) = range.next_entry()?
        {
            bytes += payload.len();
            entries.push(LogEntry { zxid, payload });
        }
        Ok(entries)
    }

    /// Scans the whole range before anything is sent, to verify that it is complete and within `limit` bytes. A partial
    /// sync followed by a snapshot would waste the learner's time, and an incomplete log cannot be trusted.
    fn check(&self, request: LogRangeRequest, limit: u64) -> Result<(), DiffSyncUnavailableReason> {
        let (mut range, mut bytes) = (open(&self.location, request)?, 0);
        while let Some((_, payload)) = range.next_entry()? {
            if self.cancelled.is_cancelled() {
                return Err(DiffSyncUnavailableReason::Cancelled);
            }
            bytes += payload.len() as u64;
            if bytes > limit {
                return Err(DiffSyncUnavailableReason::TooLarge(limit));
            }
        }
        Ok(())
    }
}

fn open(
    location: &TxnLogReadSettings,
    LogRangeRequest { after, through, .. }: LogRangeRequest,
) -> Result<LogRangeIterator, storage::Error> {
    let TxnLogReadSettings { snapshot_dir, log_dir, max_entry_bytes } = location;
    storage::log_range(&disk(), snapshot_dir, log_dir, after, through, *max_entry_bytes)
}

#[cfg(test)]
mod tests;
