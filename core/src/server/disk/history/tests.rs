//! Tests for reading a learner's missing transactions from a log that spans several files.

use std::time::Duration;

use tempfile::TempDir;

use super::*;
use crate::storage::{TxnLog, TxnLogOptions};
use crate::wire::jute::Encode;
use crate::wire::txn::{Txn, TxnHeader, TxnRecord};

const LINK: QuorumLinkId = 7;
const RECV_TIMEOUT: Duration = Duration::from_mins(1);

struct LearnerLogReaderFixture {
    readers: LearnerLogReaders,
    events: Receiver<EventLoopInput>,
    _directory: TempDir,
}

/// Creates a fixture whose log holds transactions 3 to 2,500 of epoch 1.
fn fixture() -> LearnerLogReaderFixture {
    let directory = tempfile::tempdir().unwrap();
    let (snapshot_dir, log_dir) = (directory.path().to_owned(), directory.path().to_owned());
    let location = TxnLogReadSettings { snapshot_dir, log_dir, max_entry_bytes: 4096 };
    for counters in [3..=900, 901..=1700, 1701..=2500] {
        let options = TxnLogOptions { pre_alloc_bytes: 0, force_sync: false, max_entry_bytes: 4096 };
        let mut log = TxnLog::open(disk(), directory.path(), options);
        for counter in counters {
            log.append(at(counter), &entry(counter)).unwrap();
        }
        log.sync().unwrap();
    }
    let (sender, events) = crate::server::mailbox::open();
    let events = events.queue;
    let readers = LearnerLogReaders { idle_timeout: Duration::MAX, ..LearnerLogReaders::new(location, sender) };
    LearnerLogReaderFixture { readers, events, _directory: directory }
}

fn at(counter: u32) -> Zxid {
    Zxid::new(1, counter)
}

fn entry(counter: u32) -> bytes::Bytes {
    let txn = Txn::Error { err: -4 };
    let header = TxnHeader { zxid: at(counter), kind: txn.kind().code(), ..TxnHeader::default() };
    TxnRecord { header, txn, digest: None }.to_bytes()
}

fn request(after: u32, max_bytes: Option<u64>) -> LogRangeRequest {
    LogRangeRequest { after: at(after), through: at(2500), max_bytes }
}

impl LearnerLogReaderFixture {
    /// Sends `request` and waits for the reader's reply. Returns the entries, or `None` for `NoHistory`.
    fn read(&mut self, request: LogRangeRequest) -> Option<Vec<LogEntry>> {
        self.readers.read(LINK, request);
        match self.events.recv_timeout(RECV_TIMEOUT).unwrap() {
            EventLoopInput::Peer(arrival) => match arrival.inputs.as_slice() {
                [ZabInput::History { link: LINK, entries }] => Some(entries.clone()),
                [ZabInput::NoHistory { link: LINK }] => None,
                other => panic!("{other:?}"),
            },
            _ => panic!("unexpected event"),
        }
    }
}

#[test]
fn chunks_cover_the_range_in_order() {
    let mut fixture = fixture();
    let mut after = 5;
    while after < 2500 {
        let chunk = fixture.read(request(after, None)).unwrap();
        assert!(!chunk.is_empty() && chunk.len() <= MAX_CHUNK_ENTRIES);
        for found in chunk {
            after += 1;
            assert_eq!((found.zxid, found.payload), (at(after), entry(after)));
        }
    }
}

/// Regression test: each range was read from the start of its log file, so a follower that was behind the leader's
/// in-memory window fell further and further behind.
#[test]
fn later_range_does_not_read_the_file_from_its_start_again() {
    let mut fixture = fixture();
    let mut read = |after, through| {
        let chunk = fixture.read(LogRangeRequest { through: at(through), ..request(after, None) });
        let counters = chunk.map(|chunk| chunk.iter().map(|entry| entry.zxid.counter()).collect());
        assert_eq!(counters, Some((after + 1..=through).collect::<Vec<_>>()));
        // Overwrite the header of the first file, so that opening it again fails.
        let path = fixture.readers.location.log_dir.join(format!("log.{:x}", at(3).0));
        std::io::Write::write_all(&mut std::fs::File::options().write(true).open(path).unwrap(), b"none").unwrap();
    };
    // The next range, one after a gap, one that crosses into the next file, and one in a later file.
    for (after, through) in [(5, 100), (100, 200), (300, 400), (400, 1000), (2000, 2100)] {
        read(after, through);
    }
}

/// Regression test: after a follower had caught up, its reader kept a log file open until the link closed, so purging
/// that file freed no disk space.
#[cfg(target_os = "linux")]
#[test]
fn idle_reader_closes_its_log_file() {
    let mut fixture = fixture();
    fixture.readers.idle_timeout = Duration::from_millis(1);
    let log_dir = fixture.readers.location.log_dir.canonicalize().unwrap();
    let is_log_open = || {
        let mut descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        descriptors.any(|fd| std::fs::read_link(fd.path()).is_ok_and(|file| file.starts_with(&log_dir)))
    };
    // The second request continues the first range after its file was closed.
    for after in [5, 1005] {
        assert_eq!(fixture.read(request(after, None)).unwrap()[0].zxid, at(after + 1));
        let deadline = std::time::Instant::now() + RECV_TIMEOUT;
        while is_log_open() {
            assert!(std::time::Instant::now() < deadline, "the log file is still open");
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

#[test]
fn start_outside_the_log_returns_no_history() {
    let mut fixture = fixture();
    for after in [1, 2501] {
        let request = LogRangeRequest { through: at(2600), ..request(after, None) };
        assert!(fixture.read(request).is_none(), "after {after}");
    }
    // Starting right before the first logged transaction is valid, because there is no gap.
    assert_eq!(fixture.read(request(2, None)).unwrap()[0].zxid, at(3));
}

#[test]
fn range_over_the_byte_limit_returns_no_history() {
    let mut fixture = fixture();
    let all = u64::try_from((6..=2500).map(|counter| entry(counter).len()).sum::<usize>()).unwrap();
    assert!(fixture.read(request(5, Some(all - 1))).is_none());
    let chunk = fixture.read(request(5, Some(all))).unwrap();
    assert_eq!([chunk[0].zxid, chunk[1].zxid], [at(5), at(6)], "a DIFF starts with the learner's last transaction");
}

#[test]
fn reader_thread_exits_when_stopped() {
    let mut fixture = fixture();
    assert!(fixture.read(request(5, None)).is_some());
    fixture.readers.stop(LINK);
    // Leave the thread with the only sender. Dropping `readers` would end the thread even without `stop`.
    fixture.readers.events = crate::server::mailbox::open().0;
    assert_eq!(fixture.events.recv_timeout(RECV_TIMEOUT).err(), Some(mpsc::RecvTimeoutError::Disconnected));
}

/// A cancelled log reader must not reply, because Zab would mistake the reply for the result of its next log read.
#[test]
fn cancelled_reader_does_not_reply() {
    for late in [request(5, Some(u64::MAX)), request(1005, None)] {
        let mut fixture = fixture();
        assert!(fixture.read(request(1, None)).is_none());
        let requests = fixture.readers.running[&LINK].0.clone();
        fixture.readers.cancel(LINK);
        requests.send(late).unwrap();
        drop((requests, fixture.readers));
        assert_eq!(fixture.events.recv_timeout(RECV_TIMEOUT).err(), Some(mpsc::RecvTimeoutError::Disconnected));
    }
}
