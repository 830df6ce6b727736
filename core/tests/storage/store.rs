//! Tests truncation, snapshot installation and epoch updates in `LogAndSnapshotStore`, with a crash and a full disk
//! injected at every disk operation. Some tests use files written by ZooKeeper.
#![cfg(feature = "replica")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "support/traced_disk.rs"]
mod traced_disk;

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use menagerie_core::state::tree::SnapshotCursor;
use menagerie_core::storage::{
    DiscardedHistoryRetention, Disk, EpochFile, Error, LogAndSnapshotStore, LogAndSnapshotStoreOptions, LogIterator,
    MemDisk, ReceivedSnapshot, RecoveredData, StorageRecoveryOptions, base_snapshot, purge_superseded, read_epochs,
    receive_snapshot, snapshot, snapshot_files,
};
use menagerie_core::wire::Zxid;

use super::support::{DumpedNode, LOG_OPTIONS, TxnGenerator, TxnGeneratorOp, disk_with, dump, recover, shared};
use super::zookeeper_files::{DIR as SNAP, zookeeper_disk};
use traced_disk::OpOrderRecordingDisk;

const LOG: &str = "/logs/version-2";
const LAST: i64 = 12;

/// The last zxid, the znodes by path, and the session timeouts by session id.
type TreeAndSessionsDump = (Zxid, BTreeMap<String, DumpedNode>, BTreeMap<i64, i32>);

/// A store with the transactions up to [`LAST`] in two log files, and snapshots at zxids 0 and 8. One more transaction
/// is appended but not synced.
struct StoreFixture {
    mem: MemDisk,
    disk: Arc<dyn Disk>,
    log_dir: &'static str,
    store: LogAndSnapshotStore,
    /// The expected state after each transaction, indexed by zxid.
    states: Vec<TreeAndSessionsDump>,
}

impl StoreFixture {
    fn new(log_dir: &'static str) -> Self {
        let mem = disk_with(&[SNAP, log_dir]);
        let disk = shared(&mem);
        let mut history = TxnGenerator::new();
        history.write_snapshot(disk.as_ref(), SNAP);
        let mut store = open(&disk, log_dir);
        let mut states = vec![state_of(&history)];
        for at in 1..=LAST + 1 {
            history.store(&mut store, &step(at));
            states.push(state_of(&history));
            match at {
                5 => store.roll().unwrap(),
                8 => history.write_snapshot(disk.as_ref(), SNAP),
                LAST => store.sync().unwrap(),
                _ => {}
            }
        }
        StoreFixture { mem, disk, log_dir, store, states }
    }

    fn recover(&self) -> Result<RecoveredData, Error> {
        recover(&self.mem, SNAP, self.log_dir)
    }

    fn files(&self) -> Vec<String> {
        let mut files: Vec<String> =
            [SNAP, self.log_dir].iter().flat_map(|dir| self.disk.list(Path::new(dir)).unwrap()).collect();
        files.sort();
        files.dedup();
        files
    }

    fn install(&mut self, link: u64, image: &SnapSyncTestSnapshot) -> Result<(), Error> {
        let received = image.receive(&self.disk, link)?;
        let installed = self.store.install(&received);
        assert!(installed.is_ok() || matches!(self.store.sync(), Err(Error::Stopped)));
        installed
    }
}

fn open(disk: &Arc<dyn Disk>, log_dir: &str) -> LogAndSnapshotStore {
    let options = LogAndSnapshotStoreOptions { log: LOG_OPTIONS, recover: StorageRecoveryOptions::default() };
    LogAndSnapshotStore::open(Arc::clone(disk), SNAP.into(), log_dir.into(), options)
}

fn step(at: i64) -> TxnGeneratorOp {
    let (name, data) = (at as u8, Some(vec![at as u8; 20]));
    match at % 4 {
        0 => TxnGeneratorOp::OpenSession { session: name },
        1 => TxnGeneratorOp::Create { parent: 0, name, kind: 0, data, acl: name },
        2 => TxnGeneratorOp::Create { parent: 1, name, kind: 4, data, acl: 0 },
        _ => TxnGeneratorOp::Set { node: at as usize, data },
    }
}

fn state_of(history: &TxnGenerator) -> TreeAndSessionsDump {
    (history.zxid, dump(&history.tree), history.sessions.clone())
}

fn state(recovered: &RecoveredData) -> TreeAndSessionsDump {
    assert_eq!(recovered.report.digests.mismatched, 0, "{}", recovered.report);
    assert_eq!(recovered.report.gaps, []);
    (recovered.last_zxid, dump(&recovered.tree), recovered.sessions.clone())
}

/// A snapshot as a leader streams it in a SNAP sync.
struct SnapSyncTestSnapshot {
    zxid: Zxid,
    bytes: Vec<u8>,
    state: TreeAndSessionsDump,
}

impl SnapSyncTestSnapshot {
    /// Builds a snapshot of a tree after `steps` transactions that follow zxid `from`. Its history is unrelated to the
    /// fixture's.
    fn new(from: Zxid, steps: i64) -> Self {
        let mut history = TxnGenerator::new();
        history.zxid = from;
        for at in 0..steps {
            history.step(&step(100 + 3 * at));
        }
        SnapSyncTestSnapshot { zxid: history.zxid, bytes: history.snap_stream(), state: state_of(&history) }
    }

    /// Receives this snapshot on `disk`, without installing it.
    fn receive(&self, disk: &Arc<dyn Disk>, link: u64) -> Result<ReceivedSnapshot, Error> {
        let options = StorageRecoveryOptions::default();
        receive_snapshot(disk, Path::new(SNAP), link, self.zxid, &mut &self.bytes[..], &options)
    }
}

/// Crash policies. Each returns how much of the unsynced data survives.
const CRASH_POLICIES: [fn(u64) -> u64; 4] = [|_| 0, |all| all, |all| all / 2, |all| all.saturating_sub(1)];

/// Runs `act` on a fresh fixture with the disk failing from operation 0, 1, 2 and so on, until `act` succeeds. After
/// each run it simulates a power loss, and then another one at each operation of the recovery.
///
/// `check` receives whether `act` succeeded and the state that was finally recovered. Returns the number of failure
/// points.
fn at_every_operation(
    log_dir: &'static str,
    act: impl Fn(&mut StoreFixture) -> Result<(), Error>,
    check: impl Fn(&StoreFixture, bool, TreeAndSessionsDump),
) -> u64 {
    for failing in 0.. {
        let mut is_done = false;
        for crash in CRASH_POLICIES {
            let mut fixture = StoreFixture::new(log_dir);
            fixture.mem.fail_after(failing, ErrorKind::StorageFull);
            is_done = act(&mut fixture).is_ok();
            fixture.mem.crash(crash);
            for again in 0.. {
                let mem = fixture.mem.fork();
                let restarted = || recover(&mem, SNAP, log_dir);
                mem.fail_after(again, ErrorKind::StorageFull);
                let recovered_at_once = restarted().is_ok();
                mem.crash(crash);
                check(&fixture, is_done, state(&restarted().unwrap()));
                let left = mem.list(Path::new(SNAP)).unwrap();
                assert!(!left.iter().any(|name| name.starts_with("tmp.") || name.starts_with("install.")), "{left:?}");
                if recovered_at_once {
                    break;
                }
            }
        }
        if is_done {
            return failing;
        }
    }
    unreachable!("the loop returns once `act` succeeds")
}

#[test]
fn snapshot_install_is_atomic_at_every_crash_point() {
    for log_dir in [SNAP, LOG] {
        for (from, steps) in [(Zxid::ZERO, 0), (Zxid::ZERO, 4), (Zxid(8), 0), (Zxid::new(2, 0), 20)] {
            let image = SnapSyncTestSnapshot::new(from, steps);
            let points = at_every_operation(
                log_dir,
                |fixture| fixture.install(7, &image),
                |fixture, is_done, found| {
                    // The unsynced transaction may or may not have survived.
                    let is_old = found == fixture.states[LAST as usize] || found == fixture.states[LAST as usize + 1];
                    assert!(found == image.state || (!is_done && is_old), "{:?}", found.0);
                },
            );
            assert!(points > 8, "{points}");
        }
    }
}

#[test]
fn interrupted_truncation_never_goes_below_its_target() {
    for log_dir in [SNAP, LOG] {
        for to in 0..=LAST + 1 {
            at_every_operation(
                log_dir,
                |fixture| fixture.store.truncate(Zxid(to)),
                |fixture, is_done, found| {
                    let last = found.0.0;
                    assert_eq!(found, fixture.states[last as usize]);
                    assert!(last == to || (!is_done && last > to) || (!is_done && last >= LAST), "{to}: {last}");
                },
            );
        }
    }
}

/// Returns the logged zxids in the directories whose paths are `LOG` followed by one of `suffixes`.
fn logged(fixture: &StoreFixture, suffixes: &[&str]) -> BTreeSet<i64> {
    let mut zxids = BTreeSet::new();
    for suffix in suffixes {
        let dir = PathBuf::from(format!("{LOG}{suffix}"));
        let mut log = LogIterator::from_zxid(&fixture.disk, &dir, Zxid::ZERO, 1 << 20).unwrap();
        while let Some(entry) = log.next_entry().unwrap() {
            zxids.insert(entry.zxid.0);
        }
    }
    zxids
}

/// Regression test: a truncation or a leader's snapshot deleted transactions that may have had no other copy.
#[test]
fn sync_with_a_leader_loses_no_transaction_at_any_crash_point() {
    let check = |suffixes: &'static [&'static str]| {
        move |fixture: &StoreFixture, _: bool, _: TreeAndSessionsDump| {
            assert!(logged(fixture, suffixes).is_superset(&(1..=LAST).collect()));
        }
    };
    at_every_operation(LOG, |fixture| fixture.store.truncate(Zxid(3)), check(&["", "/truncated.3"]));
    let image = SnapSyncTestSnapshot::new(Zxid(50), 9);
    let directories = &["", "/replaced.3b", "/replaced.3b.2", "/replaced.3b.3"];
    at_every_operation(LOG, |fixture| fixture.install(7, &image), check(directories));
}

/// Regression test: if ZooKeeper had logged transactions again after a log roll, a truncation left their first copies
/// in the older file, or overwrote the newer file after moving it aside.
#[test]
fn truncation_removes_transactions_that_are_in_two_logs() {
    for to in [3, 4, 5] {
        let mut fixture = StoreFixture::new(LOG);
        // `log.1` ends at 5. Replace `log.6` with a file that starts at 4.
        let mut entries = LogIterator::from_zxid(&fixture.disk, Path::new(LOG), Zxid(4), 1 << 20).unwrap();
        fixture.store = open(&fixture.disk, LOG);
        while let Some(entry) = entries.next_entry().unwrap() {
            fixture.store.append(entry.zxid, &entry.bytes).unwrap();
        }
        fixture.store.sync().unwrap();
        fixture.disk.remove(&Path::new(LOG).join("log.6")).unwrap();
        let newer = fixture.mem.contents(&Path::new(LOG).join("log.4")).unwrap();
        fixture.store.truncate(Zxid(to)).unwrap();
        assert_eq!(state(&fixture.recover().unwrap()), fixture.states[to as usize]);
        let aside = Path::new(LOG).join(format!("truncated.{to}/log.4"));
        assert_eq!(fixture.mem.contents(&aside).unwrap(), newer, "{to}");
    }
}

/// Regression test: with `forceSync=no`, a power loss can leave a log without transactions whose name lies beyond the
/// end of the log. Recovery kept it, and later skipped the file that really had the transactions from that zxid on.
#[test]
fn empty_log_beyond_the_end_does_not_hide_later_transactions() {
    // The file ends after its header, or within its first record.
    for length in [16, 20] {
        let (fixture, mut history) = (StoreFixture::new(LOG), TxnGenerator::new());
        let log = fixture.mem.contents(&Path::new(LOG).join("log.1")).unwrap();
        fixture.mem.insert_file(&Path::new(LOG).join("log.f"), &log[..length]);
        (1..=LAST).for_each(|at| drop(history.step(&step(at))));
        assert_eq!(state(&fixture.recover().unwrap()), state_of(&history));
        let mut store = open(&fixture.disk, LOG);
        for at in LAST + 1..=0x11 {
            history.store(&mut store, &step(at));
            if at == 0xf {
                history.write_snapshot(fixture.disk.as_ref(), SNAP);
            }
        }
        store.sync().unwrap();
        assert_eq!(state(&fixture.recover().unwrap()), state_of(&history), "{length}");
    }
}

#[test]
fn only_the_latest_superseded_data_is_kept() {
    let mut fixture = StoreFixture::new(LOG);
    fixture.store.truncate(Zxid(11)).unwrap();
    fixture.store.set_retention(DiscardedHistoryRetention::Latest);
    for to in [10, 9] {
        fixture.store.truncate(Zxid(to)).unwrap();
        assert_eq!(logged(&fixture, &["/truncated.latest"]), [to + 1].into());
    }
    fixture.install(1, &SnapSyncTestSnapshot::new(Zxid(50), 9)).unwrap();
    assert_eq!(logged(&fixture, &["/replaced.latest"]), (1..=9).collect());
    fixture.install(2, &SnapSyncTestSnapshot::new(Zxid(60), 9)).unwrap();
    let replaced = Path::new(SNAP).join("replaced.latest");
    assert_eq!(fixture.disk.list(&replaced).unwrap(), ["snapshot.3b"]);
    purge_superseded(&fixture.mem, Path::new(SNAP), Path::new(LOG));
    assert_eq!(fixture.disk.list(&replaced).unwrap(), [""; 0]);
    assert_eq!(logged(&fixture, &["/truncated.b", "/truncated.latest", "/replaced.latest"]), [12, 13].into());
}

#[test]
fn epoch_write_is_atomic_and_ordered_after_appends() {
    at_every_operation(
        LOG,
        |fixture| {
            let set = fixture.store.set_accepted_epoch(5).and_then(|()| fixture.store.set_current_epoch(4));
            assert!(set.is_ok() || matches!(fixture.store.append(Zxid(99), b""), Err(Error::Stopped)));
            set
        },
        |fixture, is_done, found| {
            let epoch = |file: EpochFile| file.read(fixture.disk.as_ref()).unwrap();
            let (accepted, current) =
                (epoch(EpochFile::accepted(Path::new(SNAP))), epoch(EpochFile::current(Path::new(SNAP))));
            assert!(!is_done || (accepted, current) == (Some(5), Some(4)));
            assert!(current.is_none() || accepted == Some(5));
            assert!(accepted.is_none() || found.0.0 == LAST + 1);
            assert_eq!(found, fixture.states[found.0.0 as usize]);
        },
    );
}

#[test]
fn reload_returns_the_latest_written_state() {
    let mut fixture = StoreFixture::new(LOG);
    assert_eq!(state(&fixture.store.reload().unwrap()), fixture.states[LAST as usize + 1]);
    fixture.store.truncate(Zxid(7)).unwrap();
    assert_eq!(fixture.files(), ["log.1", "log.6", "snapshot.0"]);
    assert_eq!(state(&fixture.store.reload().unwrap()), fixture.states[7]);
    // After the truncation, appends continue in a new log file.
    let mut history = TxnGenerator::new();
    (1..=7).for_each(|at| drop(history.step(&step(at))));
    let entry = history.entry(&step(1));
    fixture.store.append(Zxid(8), &entry).unwrap();
    assert!(fixture.store.file_bytes() > 0);
    assert_eq!(state(&fixture.store.reload().unwrap()), state_of(&history));
    fixture.store.roll().unwrap();

    let image = SnapSyncTestSnapshot::new(Zxid::new(3, 0), 5);
    fixture.install(1, &image).unwrap();
    assert_eq!(fixture.files(), ["snapshot.300000005"]);
    assert_eq!(state(&fixture.store.reload().unwrap()), image.state);
    let refused = fixture.store.append(Zxid(9), &entry);
    assert_matches!(refused, Err(Error::OutOfOrder { .. }));
    assert_matches!(fixture.store.reload(), Err(Error::Stopped));
    assert_eq!(state(&fixture.recover().unwrap()), image.state);
}

/// Regression test: a snapshot without a digest was kept by a truncation although its znodes showed later transactions.
/// The next start loaded it, which brought back their effects.
#[test]
fn fuzzy_snapshot_without_a_digest_is_not_a_truncation_base() {
    let (disk, dir, mut history) = (disk_with(&[SNAP]), Path::new(SNAP), TxnGenerator::new());
    // The `mzxid` of the config znode is a config version, and must not count as a later transaction.
    history.tree.set_config(b"server.1=host:1:2", Zxid::new(1, 0), 0);
    let mut paths = Vec::new();
    for later in [vec![], vec![step(3), step(5)]] {
        history.step(&step(1));
        let cursor = SnapshotCursor::new(&history.tree);
        for change in &later {
            history.step(change);
        }
        let options = snapshot::SnapshotWriteOptions { digest: false, ..snapshot::SnapshotWriteOptions::default() };
        paths.push(history.finish_snapshot(&disk, SNAP, cursor, &options));
    }
    // `snapshot.1` is exact. `snapshot.2` also shows transaction 3 in an `mzxid`, and transaction 4 in a `pzxid`.
    for (to, zxid, later) in [(2, 1, &paths[1..]), (3, 1, &paths[1..]), (4, 2, &paths[2..])] {
        let base = base_snapshot(&disk, dir, Zxid(to), 1 << 20, |_| {}).unwrap();
        assert_eq!((base.zxid, base.later.as_slice()), (Zxid(zxid), later), "{to}");
    }
}

/// Returns a history of two transactions, and a disk with a snapshot before and after them.
fn snapshots_at_0_and_2() -> (MemDisk, TxnGenerator) {
    let (disk, mut history) = (disk_with(&[SNAP]), TxnGenerator::new());
    history.write_snapshot(&disk, SNAP);
    for _ in 0..2 {
        history.step(&TxnGeneratorOp::Set { node: 0, data: None });
    }
    history.write_snapshot(&disk, SNAP);
    (disk, history)
}

/// Regression test: ZooKeeper's digest can be one transaction behind the znodes. A truncation to the digest's zxid kept
/// such a snapshot, and with it the effects of the next transaction.
#[test]
fn snapshot_with_a_lagging_digest_is_not_a_truncation_base() {
    let ((disk, mut history), dir) = (snapshots_at_0_and_2(), Path::new(SNAP));
    // A loaded tree takes its zxid from the file name, so its next snapshot has a digest at 1 and an `mzxid` of 2.
    disk.rename(&dir.join("snapshot.2"), &dir.join("snapshot.1")).unwrap();
    let file = menagerie_core::storage::SnapshotFile::from_path(&dir.join("snapshot.1")).unwrap();
    history.tree = snapshot::read(&disk, &file, 1 << 20, 0).unwrap().tree;
    history.write_snapshot(&disk, SNAP);
    let base = base_snapshot(&disk, dir, Zxid(1), 1 << 20, |_| {}).unwrap();
    assert_eq!((base.zxid, base.later), (Zxid::ZERO, vec![dir.join("snapshot.1")]));
}

/// The base is chosen without building its tree, but recovery must be able to build it.
#[test]
fn snapshot_with_a_missing_parent_is_not_a_truncation_base() {
    let (disk, dir, mut history) = (disk_with(&[SNAP]), Path::new(SNAP), TxnGenerator::new());
    history.write_snapshot(&disk, SNAP);
    history.step(&step(1));
    history.write_snapshot(&disk, SNAP);
    let (path, base) = (dir.join("snapshot.1"), || base_snapshot(&disk, dir, Zxid(1), 1 << 20, |_| {}).unwrap().zxid);
    assert_eq!(base(), Zxid(1));
    // Rename the parent of `/zookeeper/quota`. Adding 1, -2 and 1 to consecutive bytes keeps the Adler-32 checksum.
    let mut bytes = disk.contents(&path).unwrap();
    let name = bytes.windows(9).position(|name| name == b"zookeeper").unwrap();
    bytes[name..name + 9].copy_from_slice(b"zpmleeper");
    disk.insert_file(&path, &bytes);
    let mut reader = snapshot::SnapshotReader::open(&disk, &snapshot_files(&disk, dir).unwrap()[1], 1 << 20).unwrap();
    while reader.next_item().expect("the checksums must be valid").is_some() {}
    assert_eq!(base(), Zxid::ZERO);
}

/// If the files cannot reproduce the target zxid, truncation must fail and the member must still be able to install a
/// snapshot.
#[test]
fn impossible_truncation_changes_nothing_and_asks_for_a_snapshot() {
    let mut fixture = StoreFixture::new(LOG);
    fixture.store.sync().unwrap();
    let before = fixture.files();
    // Try a zxid that was never logged, then zxids whose files have been removed.
    assert!(fixture.store.truncate(Zxid(LAST + 2)).unwrap_err().needs_snapshot());
    fixture.mem.remove(&Path::new(SNAP).join("snapshot.0")).unwrap();
    let refused = fixture.store.truncate(Zxid(7)).unwrap_err();
    assert!(refused.needs_snapshot() && refused.to_string().contains("cannot go back to 0x7"), "{refused}");
    fixture.mem.remove(&Path::new(LOG).join("log.6")).unwrap();
    let refused = fixture.store.truncate(Zxid(10)).unwrap_err();
    assert!(refused.needs_snapshot() && refused.to_string().contains("from 0x8 to 0xa"), "{refused}");
    let after: Vec<String> = before.into_iter().filter(|name| name != "snapshot.0" && name != "log.6").collect();
    assert_eq!(fixture.files(), after);
    let image = SnapSyncTestSnapshot::new(Zxid::new(1, 0), 3);
    fixture.install(1, &image).unwrap();
    assert_eq!(state(&fixture.store.reload().unwrap()), image.state);
}

/// Marking the history as lost clears the member's current epoch and keeps its data. After a restart, such a member
/// does not vote until a leader has synced it.
#[test]
fn marking_history_lost_clears_the_epoch_and_keeps_the_data() {
    let mut fixture = StoreFixture::new(LOG);
    fixture.store.sync().unwrap();
    let before = state(&fixture.store.reload().unwrap());
    fixture.store.mark_history_lost("a test says so").unwrap();
    assert_eq!(read_epochs(&fixture.mem, Path::new(SNAP), Zxid(LAST)).unwrap().current, None);
    assert_eq!(state(&fixture.store.reload().unwrap()), before);
}

/// A fuzzy snapshot that started at zxid 8 and finished after zxid 11 contains the effects of transaction 11.
#[test]
fn truncation_removes_a_fuzzy_snapshot_with_later_transactions() {
    let mut history = TxnGenerator::new();
    let mut fixture = StoreFixture::new(SNAP);
    (1..=8).for_each(|at| drop(history.step(&step(at))));
    let cursor = SnapshotCursor::new(&history.tree);
    (9..=11).for_each(|at| drop(history.step(&step(at))));
    history.finish_snapshot(&fixture.mem, SNAP, cursor, &snapshot::SnapshotWriteOptions::default());
    fixture.store.truncate(Zxid(11)).unwrap();
    assert_eq!(fixture.files(), ["log.1", "log.6", "snapshot.0", "snapshot.8"]);
    fixture.store.truncate(Zxid(10)).unwrap();
    assert_eq!(fixture.files(), ["log.1", "log.6", "snapshot.0"]);
    assert_eq!(state(&fixture.store.reload().unwrap()), fixture.states[10]);
}

#[test]
fn receiving_a_snapshot_stops_at_its_end_and_cleans_up_if_torn() {
    let fixture = StoreFixture::new(SNAP);
    let (image, before) = (SnapSyncTestSnapshot::new(Zxid(50), 9), fixture.files());
    let options = StorageRecoveryOptions::default();
    let receive = |mut bytes: &[u8], options: &StorageRecoveryOptions| {
        let received = receive_snapshot(&fixture.disk, Path::new(SNAP), 3, image.zxid, &mut bytes, options);
        (received, bytes.len())
    };
    for end in 0..image.bytes.len() {
        let (torn, _) = receive(&image.bytes[..end], &options);
        assert!(torn.unwrap_err().is_corruption(), "{end}");
        assert_eq!(fixture.files(), before, "{end}");
    }
    // The znodes hold 20 bytes of data, which exceeds a limit of 19.
    let (too_long, _) =
        receive(&image.bytes, &StorageRecoveryOptions { max_entry_bytes: 19, ..StorageRecoveryOptions::default() });
    assert!(too_long.unwrap_err().to_string().contains("unreasonable length"));
    let with_more = [&image.bytes[..], b"signature"].concat();
    let (received, left) = receive(&with_more, &options);
    let mut received = received.unwrap();
    assert_eq!((left, received.zxid()), ("signature".len(), image.zxid));
    assert_eq!(fixture.files().len(), before.len() + 1);
    let (tree, sessions) = received.take_state();
    assert_eq!((tree.last_zxid(), dump(&tree), sessions), image.state);
    received.discard();
    assert_eq!(fixture.files(), before);
}

/// A snapshot from the next leader can arrive while the member is truncating or reloading its state.
#[test]
fn received_snapshot_survives_truncation_and_reload() {
    let mut fixture = StoreFixture::new(SNAP);
    let image = SnapSyncTestSnapshot::new(Zxid(50), 9);
    let received = image.receive(&fixture.disk, 3).unwrap();
    fixture.store.truncate(Zxid(4)).unwrap();
    assert_eq!(state(&fixture.store.reload().unwrap()), fixture.states[4]);
    fixture.store.install(&received).unwrap();
    drop(received);
    assert_eq!(state(&fixture.recover().unwrap()), image.state);
}

/// Any subset of the directory changes between two directory fsyncs may survive a crash. So no file is removed before
/// the `install.*` file is durable, and that file gets its final name only after all removals are durable.
#[test]
fn each_step_is_durable_before_the_next_one_depends_on_it() {
    let fixture = StoreFixture::new(LOG);
    let traced = OpOrderRecordingDisk { disk: fixture.mem.clone(), trace: Arc::default() };
    let (disk, trace): (Arc<dyn Disk>, _) = (Arc::new(traced.clone()), traced.trace);
    let mut store = open(&disk, LOG);
    let received = SnapSyncTestSnapshot::new(Zxid(50), 9).receive(&disk, 3).unwrap();
    let take_steps = || std::mem::take(&mut *trace.lock().unwrap());
    store.truncate(Zxid(4)).unwrap();
    let truncated = [
        "make /data/version-2/truncated.4/snapshot.8",
        "sync /data/version-2/truncated.4",
        "sync /data/version-2",
        "make /logs/version-2/truncated.4/log.6",
        "sync /logs/version-2/truncated.4",
        "sync /logs/version-2",
        "make /logs/version-2/truncated.4/log.5",
        "sync /logs/version-2/truncated.4",
        "cut /logs/version-2/log.1",
    ];
    assert_eq!(take_steps(), truncated);
    store.install(&received).unwrap();
    let installed = [
        "make /data/version-2/install.3b",
        "sync /data/version-2",
        "make /data/version-2/replaced.3b/snapshot.0",
        "sync /data/version-2/replaced.3b",
        "sync /data/version-2",
        "make /logs/version-2/replaced.3b/log.1",
        "sync /logs/version-2/replaced.3b",
        "sync /logs/version-2",
        "sync /data/version-2",
        "sync /logs/version-2",
        "make /data/version-2/snapshot.3b",
        "sync /data/version-2",
    ];
    assert_eq!(take_steps(), installed);
}

/// Truncates a data directory written by ZooKeeper one transaction at a time. Every digest that ZooKeeper logged must
/// match.
#[test]
fn zookeeper_directory_can_be_truncated_to_every_zxid() {
    let mut store = open(&shared(&zookeeper_disk()), SNAP);
    let last = store.reload().unwrap().last_zxid;
    let mut matched = 0;
    for to in (0..=last.0).rev().map(Zxid) {
        store.truncate(to).unwrap();
        let found = store.reload().unwrap();
        assert_eq!(state(&found).0, to);
        matched += found.report.digests.matched;
    }
    assert!(last.0 > 0x4d && matched > last.0 as u64);
}

/// ZooKeeper's SNAP stream is its snapshot file without the header and the trailers. Installing the stream must
/// reproduce the file, except for the digest trailer.
#[test]
fn installed_zookeeper_snapshot_matches_its_file_byte_for_byte() {
    /// Length of the file header: magic, version and dbid.
    const HEADER_BYTES: usize = 16;
    /// Length of a seal: checksum and end marker.
    const SEAL_BYTES: usize = 13;
    /// Length of the digest trailer: zxid, version, digest and a seal.
    const DIGEST_TRAILER_BYTES: usize = 20 + SEAL_BYTES;
    let disk = zookeeper_disk();
    for file in snapshot_files(&disk, Path::new(SNAP)).unwrap() {
        let whole = disk.contents(&file.path).unwrap();
        let sealed = &whole[..whole.len() - DIGEST_TRAILER_BYTES];
        let mut fixture = StoreFixture::new(LOG);
        let image = &sealed[HEADER_BYTES..sealed.len() - SEAL_BYTES];
        let (options, dir) = (StorageRecoveryOptions::default(), Path::new(SNAP));
        let received = receive_snapshot(&fixture.disk, dir, 1, file.zxid, &mut { image }, &options).unwrap();
        fixture.store.install(&received).unwrap();
        assert_eq!(fixture.mem.contents(&file.path).unwrap(), sealed);
        let expected = snapshot::read(&disk, &file, 1 << 20, 0).unwrap();
        let found = fixture.store.reload().unwrap();
        assert_eq!((dump(&found.tree), found.sessions), (dump(&expected.tree), expected.sessions));
    }
}

/// Regression test: a truncation chose a base that recovery rejects, and removed the later, intact snapshots.
#[test]
fn snapshot_that_is_older_than_its_name_is_not_a_truncation_base() {
    let ((disk, _), dir) = (snapshots_at_0_and_2(), Path::new(SNAP));
    disk.rename(&dir.join("snapshot.2"), &dir.join("snapshot.5")).unwrap();
    assert_eq!(base_snapshot(&disk, dir, Zxid(6), 1 << 20, |_| {}).unwrap().zxid, Zxid::ZERO);
}
