//! Damages the files of a running server. Scrubbing must repair them from memory, so that a restart loses nothing. Most
//! tests use a standalone server, which has no peer to recover from.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::tmpfs::SmallTmpfs;
use menagerie_integration::harness::writer::BackgroundWriters;
use menagerie_integration::harness::{offline, wait};

/// Time allowed for the server to scrub a few kilobytes of files and repair them.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(30);
const ZNODES: usize = 20;

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bit_in_the_open_log_is_repaired() -> TestResult {
    let mut ensemble = start(1).await?;
    let log = files(&ensemble, "log.")?.pop().ok_or("no log")?;
    flip_bit(&log, 200)?;
    restart_after_repair(&mut ensemble, 1).await?;
    assert!(is_moved_aside(&ensemble, &log)? && !log.exists());
    Ok(())
}

/// Damages a snapshot, and then the one that replaces it. The server is idle, so the second repair writes a snapshot
/// with the same name as the damaged file.
#[tokio::test(flavor = "multi_thread")]
async fn flipped_bit_in_the_only_snapshot_is_repaired() -> TestResult {
    let mut ensemble = start(1).await?;
    let first = files(&ensemble, "snapshot.")?.pop().ok_or("no snapshot")?;
    flip_bit(&first, 40)?;
    let _ = wait::until(REPAIR_TIMEOUT, || metric(&ensemble, "repairs") == 1);
    let second = files(&ensemble, "snapshot.")?.pop().ok_or("no snapshot")?;
    flip_bit(&second, 41)?;
    restart_after_repair(&mut ensemble, 2).await?;
    assert!(is_moved_aside(&ensemble, &first)? && is_moved_aside(&ensemble, &second)?);
    Ok(())
}

/// Regression test: the repair copied the damaged snapshot aside without checking the free space. The copy took the
/// space that the new snapshot needed, or filled the disk.
#[tokio::test(flavor = "multi_thread")]
async fn damaged_snapshot_is_repaired_if_only_its_replacement_fits() -> TestResult {
    let Some(disk) = SmallTmpfs::mount(4)? else { return Ok(()) };
    // The disk has room for the log and two snapshots with this data, but not for a third snapshot.
    let mut ensemble = start_on(&disk, 2).await?;
    // The first repair writes a snapshot at the last zxid, which the second one must overwrite.
    for repairs in [1, 2] {
        flip_bit(&files(&ensemble, "snapshot.")?.pop().ok_or("no snapshot")?, 40)?;
        ensemble.wait_until("the snapshot was not repaired", |it| metric(it, "repairs") == repairs)?;
    }
    Ok(())
}

/// Regression test: the free-space check assumed that a snapshot would be as large as the previous one. After the tree
/// had grown, a snapshot filled the disk, including the space that `minFreeDiskInKb` should keep free.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_of_a_grown_tree_is_skipped_if_it_does_not_fit() -> TestResult {
    let Some(disk) = SmallTmpfs::mount(4)? else { return Ok(()) };
    let ensemble = start_on(&disk, 4).await?;
    flip_bit(&files(&ensemble, "snapshot.")?.pop().ok_or("no snapshot")?, 40)?;
    let has_logged = |text: &str| ensemble.member(1).log().contains(text);
    assert!(wait::until(REPAIR_TIMEOUT, || has_logged("cannot repair the damage yet")), "{}", ensemble.log_tails());
    assert!(has_logged("skipping snapshot") && !has_logged("No space left"), "{}", ensemble.log_tails());
    Ok(())
}

/// Scrubbing must notice a deleted log even if the next log starts a new epoch, so that the zxids show no gap.
#[tokio::test(flavor = "multi_thread")]
async fn deleted_log_of_an_earlier_epoch_is_repaired_without_a_leader_snapshot() -> TestResult {
    let mut ensemble = start(3).await?;
    for id in ensemble.ids() {
        ensemble.member_mut(id).terminate()?;
    }
    ensemble.start_all_and_wait()?;
    ensemble.connect_to(&[1]).await?.close().await?;
    fs::remove_file(files(&ensemble, "log.")?.first().ok_or("no log")?)?;
    let before = ensemble.member(1).log().len();
    restart_after_repair(&mut ensemble, 1).await?;
    assert!(!ensemble.member(1).log()[before..].contains("receiving the leader's snapshot"));
    Ok(())
}

/// Regression test: running members did not notice deleted epoch files or watermarks. After a restart of all members,
/// each reported lost data, and no leader was elected.
#[tokio::test(flavor = "multi_thread")]
async fn deleted_epoch_files_and_watermarks_are_rewritten() -> TestResult {
    let mut ensemble = start(3).await?;
    let mut paths = Vec::new();
    for id in ensemble.ids() {
        let dir = ensemble.member(id).version_dir();
        paths.extend(["acceptedEpoch", "currentEpoch", "watermarks"].map(|name| dir.join(name)));
    }
    paths.iter().try_for_each(fs::remove_file)?;
    assert!(wait::until(REPAIR_TIMEOUT, || paths.iter().all(|path| path.exists())), "{}", ensemble.log_tails());
    ensemble.kill_members(&[1, 2, 3])?;
    start_all(&mut ensemble)
}

/// Regression test: a graceful stop ignored damage that scrubbing had found but not repaired yet. It exited with status
/// 0, and the standalone server then refused to start.
#[tokio::test(flavor = "multi_thread")]
async fn graceful_stop_repairs_the_damage_that_scrubbing_has_found() -> TestResult {
    let mut ensemble = start(1).await?;
    ensemble.member_mut(1).terminate()?;
    // No disk has this much free space, so the scrub thread cannot repair anything.
    let setting = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    ensemble.member(1).set(&[setting("minFreeDiskInKb", "1000000000000"), setting("autopurge.purgeInterval", "0")])?;
    start_all(&mut ensemble)?;
    flip_bit(&files(&ensemble, "log.")?.pop().ok_or("no log")?, 200)?;
    ensemble.wait_until("the damage was not found", |it| metric(it, "unrepaired") == 1)?;
    let status = ensemble.member_mut(1).terminate()?;
    assert!(status.is_some_and(|status| status.success()), "{}", ensemble.log_tails());
    ensemble.member(1).set(&[setting("minFreeDiskInKb", "0")])?;
    start_all(&mut ensemble)?;
    assert_eq!(ensemble.connect_to(&[1]).await?.get_children("/").await?.len(), ZNODES + 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_appends_snapshots_and_purges_are_not_damage() -> TestResult {
    let settings = [("scrub.interval", "1ms"), ("snapCount", "50"), ("autopurge.purgeInterval", "20ms")];
    // Raise the scrubber's read rate. At the default rate, a fast server purges the logs before a scrub pass over the
    // files has finished. An interrupted pass does not count towards the `passes` metric that this test waits for.
    let mut ensemble = builder(1)?.set_all(&settings).set("scrub.rateInKb", "1048576").prepare()?;
    start_all(&mut ensemble)?;
    let mut writers = BackgroundWriters::connect(&ensemble.connect_string(), 1).await?;
    writers.start_round().await?;
    ensemble.wait_until("too few passes and snapshots", |ensemble| {
        let snapshots = ensemble.member(1).log().matches("snapshot written").count();
        metric(ensemble, "passes") >= 30 && snapshots >= 20
    })?;
    writers.stop().await?;
    let damage_found = ensemble.wait("no damage metric", |it| it.member(1).counter("menagerie_scrub_damage_found"))?;
    assert_eq!(damage_found, 0, "{}", ensemble.log_tails());
    Ok(())
}

fn builder(members: usize) -> TestResult<ProcessEnsembleBuilder> {
    let builder = ProcessEnsembleBuilder::menagerie(members)?;
    Ok(builder.set("scrub.interval", "50ms").set("preAllocSize", "64"))
}

/// Starts the stopped servers and waits until all serve. Unlike `start_all_and_wait`, it accepts a standalone server.
fn start_all(ensemble: &mut ProcessEnsemble) -> TestResult {
    ensemble.start_all()?;
    Ok(ensemble.wait_until("not all servers serve", |it| it.running().all(|member| member.health().is_some()))?)
}

async fn start(members: usize) -> TestResult<ProcessEnsemble> {
    start_and_fill(builder(members)?.prepare()?, ZNODES, b"data").await
}

/// Starts a standalone server on `disk` with purging off, and creates `znodes` znodes of 550 kB each.
async fn start_on(disk: &SmallTmpfs, znodes: usize) -> TestResult<ProcessEnsemble> {
    let ensemble = builder(1)?.set("autopurge.purgeInterval", "0").prepare()?;
    std::os::unix::fs::symlink(disk.path(), ensemble.member(1).version_dir())?;
    start_and_fill(ensemble, znodes, &vec![1; 550_000]).await
}

/// Starts all servers, and creates `znodes` znodes that contain `data`.
async fn start_and_fill(mut ensemble: ProcessEnsemble, znodes: usize, data: &[u8]) -> TestResult<ProcessEnsemble> {
    start_all(&mut ensemble)?;
    let client = ensemble.connect_to(&[1]).await?;
    for n in 0..znodes {
        client.create(&format!("/n{n}"), data.to_vec(), CreateMode::Persistent).await?;
    }
    client.close().await?;
    Ok(ensemble)
}

/// Waits for server 1 to finish `repairs` repairs, kills and restarts it, and checks that it has all znodes.
async fn restart_after_repair(ensemble: &mut ProcessEnsemble, repairs: u64) -> TestResult {
    let is_repaired = wait::until(REPAIR_TIMEOUT, || metric(ensemble, "repairs") == repairs);
    ensemble.member_mut(1).kill9()?;
    start_all(ensemble)?;
    let client = ensemble.connect_to(&[1]).await?;
    assert_eq!(client.get_children("/").await?.len(), ZNODES + 1);
    assert!(is_repaired, "{}", ensemble.log_tails());
    Ok(client.close().await?)
}

/// Returns `zk_menagerie_scrub_NAME` of server 1, or 0 if it is not reported.
fn metric(ensemble: &ProcessEnsemble, name: &str) -> u64 {
    ensemble.member(1).counter(&format!("menagerie_scrub_{name}")).unwrap_or(0)
}

fn files(ensemble: &ProcessEnsemble, prefix: &str) -> std::io::Result<Vec<PathBuf>> {
    offline::files(&ensemble.member(1).data_dir(), prefix)
}

/// Returns whether a subdirectory of server 1's `version-2` has a file with the name of `file`.
fn is_moved_aside(ensemble: &ProcessEnsemble, file: &Path) -> TestResult<bool> {
    let name = file.file_name().ok_or("no file name")?;
    Ok(fs::read_dir(ensemble.member(1).version_dir())?.flatten().any(|entry| entry.path().join(name).exists()))
}

fn flip_bit(path: &Path, offset: u64) -> TestResult {
    let (file, mut byte) = (File::options().read(true).write(true).open(path)?, [0]);
    file.read_exact_at(&mut byte, offset)?;
    Ok(file.write_all_at(&[byte[0] ^ 0x10], offset)?)
}
