//! Tests that Menagerie and ZooKeeper can each start from the other's compressed snapshot and serve the same data.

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
        let found = snapshots(server, method)?.into_iter().max().unwrap_or_default();
        // ZooKeeper writes a snapshot under its final name. Treat it as complete once its length is stable and it
        // verifies.
        if found == (newest, length) && newest > 0 {
            let file = server.data_dir().join(format!("version-2/snapshot.{newest:x}.{method}"));
            if offline::run(&["snapshot", "verify", "--replay"], &[&file])?.code == 0 {
                return Ok(newest);
            }
        }
        (newest, length) = found;
        thread::sleep(Duration::from_secs(1));
    }
    Err(format!("no complete snapshot was written; server log:\n{}", server.log_tail()).into())
}

/// Returns the zxid and file length of each snapshot compressed with `method`.
fn snapshots(server: &ServerProcess, method: &str) -> TestResult<Vec<(i64, u64)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(server.data_dir().join("version-2"))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let zxid = name.strip_prefix("snapshot.").and_then(|rest| rest.strip_suffix(&format!(".{method}")));
        if let Some(zxid) = zxid {
            found.push((i64::from_str_radix(zxid, 16)?, entry.metadata()?.len()));
        }
    }
    Ok(found)
}

/// Deletes all other snapshots and the logs that the snapshot `newest` does not need, so that recovery has to read that
/// snapshot.
fn purge_all_but(server: &ServerProcess, newest: i64) -> TestResult {
    let folder = server.data_dir().join("version-2");
    let mut logs = Vec::new();
    for entry in fs::read_dir(&folder)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let hexadecimal = |rest: &str| i64::from_str_radix(rest.split('.').next().unwrap_or_default(), 16);
        if let Some(rest) = name.strip_prefix("snapshot.") {
            if hexadecimal(rest)? != newest {
                fs::remove_file(path)?;
            }
        } else if let Some(rest) = name.strip_prefix("log.") {
            logs.push((hexadecimal(rest)?, path));
        }
    }
    logs.sort();
    // The last log that starts at or before the snapshot's zxid may also contain later transactions.
    let first_needed = logs.iter().rposition(|(first, _)| *first <= newest).unwrap_or(0);
    for (_, path) in logs.into_iter().take(first_needed) {
        fs::remove_file(path)?;
    }
    Ok(())
}
