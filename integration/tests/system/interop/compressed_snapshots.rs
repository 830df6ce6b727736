//! Tests that Menagerie and ZooKeeper can each start from the other's compressed snapshot and serve the same data.

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use menagerie_integration::TestResult;
use menagerie_integration::harness::offline;
use menagerie_integration::harness::probe::RequestReplyRecorder;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;

const NODES: usize = 300;

#[test]
fn each_server_starts_from_the_others_compressed_snapshot() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let menagerie = ServerSoftware::menagerie()?;
    for method in ["gz", "snappy"] {
        for (first, second) in [(zookeeper.clone(), menagerie.clone()), (menagerie.clone(), zookeeper.clone())] {
            let settings = [("snapshot.compression.method", method), ("snapCount", "100")];
            let mut server = ServerProcess::start_with(first, &settings)?;
            let mut steps = RequestReplyRecorder::new(&server)?;
            for number in 0..NODES {
                steps.create(&format!("/{number}"), "some data that is worth compressing, some data that is")?;
            }
            let newest = wait_for_snapshot(&server, method)?;
            server.kill()?;
            purge_all_but(&server, newest)?;
            let from = format!("{} {method} {newest:x}", server.software().name());
            server.start_again_as(second)?;
            let mut steps = RequestReplyRecorder::new(&server)?;
            for number in 0..NODES {
                steps.get(&format!("/{number}"))?;
            }
            let served = steps.lines().iter().filter(|line| line.contains("worth compressing")).count();
            assert_eq!(served, NODES, "{from}\n{}", server.log_tail());
        }
    }
    Ok(())
}

/// Waits for a complete snapshot with a non-zero zxid and returns that zxid. Killing the server earlier would leave the
/// snapshot half-written.
fn wait_for_snapshot(server: &ServerProcess, method: &str) -> TestResult<i64> {
    let deadline = Instant::now() + Duration::from_mins(1);
    let (mut newest, mut length) = (0, 0);
    while Instant::now() < deadline {
        let is_compressed = |(_, file): &(i64, PathBuf)| file.extension().is_some_and(|extension| extension == method);
        let (zxid, file) = files(server, "snapshot.")?.into_iter().rfind(is_compressed).unwrap_or_default();
        let found = (zxid, file.metadata().map_or(0, |metadata| metadata.len()));
        // ZooKeeper writes a snapshot under its final name. Treat it as complete once its length is stable and it
        // verifies.
        let is_stable = found == (newest, length) && newest > 0;
        if is_stable && offline::run(&["snapshot", "verify", "--replay"], &[&file])?.code == 0 {
            return Ok(newest);
        }
        (newest, length) = found;
        thread::sleep(Duration::from_secs(1));
    }
    Err(format!("no complete snapshot was written; server log:\n{}", server.log_tail()).into())
}

/// Returns the zxid and path of each of the server's files whose name starts with `prefix`, oldest first.
fn files(server: &ServerProcess, prefix: &str) -> TestResult<Vec<(i64, PathBuf)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(server.data_dir().join("version-2"))? {
        let entry = entry?;
        if let Some(rest) = entry.file_name().to_string_lossy().strip_prefix(prefix) {
            found.push((i64::from_str_radix(rest.split('.').next().unwrap_or_default(), 16)?, entry.path()));
        }
    }
    found.sort();
    Ok(found)
}

/// Deletes all other snapshots and the logs that the snapshot `newest` does not need, so that recovery has to read that
/// snapshot.
fn purge_all_but(server: &ServerProcess, newest: i64) -> TestResult {
    for (_, path) in files(server, "snapshot.")?.into_iter().filter(|(zxid, _)| *zxid != newest) {
        fs::remove_file(path)?;
    }
    let logs = files(server, "log.")?;
    // The last log that starts at or before the snapshot's zxid may also contain later transactions.
    let first_needed = logs.iter().rposition(|(first, _)| *first <= newest).unwrap_or(0);
    for (_, path) in logs.into_iter().take(first_needed) {
        fs::remove_file(path)?;
    }
    Ok(())
}
