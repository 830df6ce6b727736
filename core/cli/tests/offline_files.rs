//! Fixtures for the offline tools: logs and snapshots written by ZooKeeper, intact and with each kind of corruption
//! that the tools distinguish. Record offsets are read from the files, not hard-coded.
#![allow(dead_code, clippy::unwrap_used, clippy::disallowed_methods, reason = "shared test helpers")]

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// Returns the directory of the files written by ZooKeeper.
pub(crate) fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/storage_vectors")
}

/// Creates a temporary directory with one subdirectory per kind of corruption:
///
/// | directory | contents |
/// | --- | --- |
/// | `whole` | the unmodified files |
/// | `torn` | the last log ends in the middle of a record |
/// | `flipped` | `log.1` has one data byte changed |
/// | `broken` | `log.1` has a corrupt record length |
/// | `gap` | `log.28` is missing, and there is a truncated compressed `snapshot.4c` |
/// | `sent` | `log.28` is missing, and there is a `snapshot.4c` as after a SNAP sync |
/// | `empty` | there is a `log.4f` that contains only zeros |
/// | `snapshot` | `snapshot.26` has one byte changed, and `snapshot.4b` is truncated |
/// | `strange` | a snapshot named as a log, a log named as a snapshot, and a compressed snapshot |
pub(crate) fn prepare() -> TempDir {
    let home = tempfile::Builder::new().prefix("menagerie-offline-").tempdir().unwrap();
    let folder = |name: &str| {
        let folder = home.path().join(name);
        fs::create_dir(&folder).unwrap();
        for entry in fs::read_dir(vectors()).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap();
            if name.starts_with("log.") || name.starts_with("snapshot.") {
                fs::copy(&path, folder.join(name)).unwrap();
            }
        }
        folder
    };
    folder("whole");
    change(&folder("torn").join("log.4d"), |bytes| {
        let last = *record_offsets(bytes).last().unwrap();
        bytes.truncate(last + 40);
    });
    change(&folder("flipped").join("log.1"), |bytes| {
        let at = find(bytes, b"longer than before");
        bytes[at] = b'L';
    });
    change(&folder("broken").join("log.1"), |bytes| {
        let record = record_offsets(bytes)[9];
        bytes[record + 8..record + 12].copy_from_slice(&i32::MAX.to_be_bytes());
    });
    let gap = folder("gap");
    fs::remove_file(gap.join("log.28")).unwrap();
    fs::write(gap.join("snapshot.4c.gz"), b"\x1f\x8b and so on").unwrap();
    let sent = folder("sent");
    fs::remove_file(sent.join("log.28")).unwrap();
    fs::copy(sent.join("snapshot.4b"), sent.join("snapshot.4c")).unwrap();
    fs::write(folder("empty").join("log.4f"), [0; 64]).unwrap();
    let snapshots = folder("snapshot");
    change(&snapshots.join("snapshot.26"), |bytes| {
        let at = find(bytes, b"longer than before");
        bytes[at] = b'L';
    });
    change(&snapshots.join("snapshot.4b"), |bytes| bytes.truncate(2000));
    let strange = folder("strange");
    fs::copy(strange.join("snapshot.26"), strange.join("log.1")).unwrap();
    fs::copy(strange.join("log.28"), strange.join("snapshot.26")).unwrap();
    fs::write(strange.join("snapshot.4b.gz"), b"\x1f\x8b and so on").unwrap();
    home
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

/// Returns the offset of each record in a transaction log. After the 16-byte file header, a record is an 8-byte
/// checksum, a 4-byte length, the payload and an end marker byte.
pub(crate) fn record_offsets(log: &[u8]) -> Vec<usize> {
    let mut starts = Vec::new();
    let mut at = 16;
    while let Some(head) = log.get(at..at + 12) {
        let length = i32::from_be_bytes(head[8..].try_into().unwrap());
        if length == 0 {
            break;
        }
        starts.push(at);
        at += 13 + usize::try_from(length).unwrap();
    }
    starts
}

fn find(bytes: &[u8], needle: &[u8]) -> usize {
    bytes.windows(needle.len()).position(|window| window == needle).unwrap()
}
