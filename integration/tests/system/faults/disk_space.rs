//! Tests servers on small disks, and the limit on the total data size.

use std::collections::BTreeMap;
use std::time::Duration;

use menagerie_core::client::{Client, Version};
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::RealDisk;
use menagerie_core::storage::snapshot::{self, SnapshotCompression, SnapshotWriteOptions};
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnHeader};
use menagerie_core::wire::{Acl, CreateMode, ErrorCode, Zxid};
use menagerie_integration::TestResult;
use menagerie_integration::harness::client::error_code;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::tmpfs::SmallTmpfs;
use menagerie_integration::harness::{four_letter, offline, probe, wait};

const DISK_MIB: u32 = 20;
const ZNODE_BYTES: usize = 20_000;
/// The number of writes that would fill the disk if nothing were purged.
const WRITES_TO_FILL: i32 = 1_050;
/// Time after which a write counts as blocked.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// Regression test: the log filled the disk before the first snapshot was due, so nothing could be purged, and writes
/// stopped forever.
#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_on_a_small_disk() -> TestResult {
    let Some(disk) = SmallTmpfs::mount(DISK_MIB)? else { return Ok(()) };
    let mut server = start_on(&disk, &[])?;
    let client = connect(&server).await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    write(&client, 3 * WRITES_TO_FILL).await?;
    assert!(server.counter("menagerie_low_space_purges")? >= 2);
    server.kill_and_restart()?;
    assert_eq!(connect(&server).await?.get_data("/node").await?.1.version, 3 * WRITES_TO_FILL);
    Ok(())
}

/// Regression test: writes never resumed if more of them had queued up during a pause than the disk could hold.
#[tokio::test(flavor = "multi_thread")]
async fn writes_resume_if_the_queue_is_larger_than_the_disk() -> TestResult {
    let Some(disk) = SmallTmpfs::mount(DISK_MIB)? else { return Ok(()) };
    let server = start_on(&disk, &[probe::LONG_SESSIONS])?;
    let mut clients = Vec::new();
    for _ in 0..32 {
        clients.push(connect(&server).await?);
    }
    clients[0].create("/node", "", CreateMode::Persistent).await?;
    let filler = disk.path().join("filler");
    std::fs::write(&filler, vec![1; (DISK_MIB as usize - 1) << 20])?;
    assert!(wait::until(3 * WRITE_TIMEOUT, || server.log().contains("the disk is almost full")));

    // Queue 29 MB of writes. This exceeds both the disk size and the backlog at which a leader pauses its commits.
    let set = |client: &Client| client.set_data("/node", vec![1; 900_000], Version::Any);
    let calls: Vec<_> = clients.iter().map(set).collect();
    let outstanding = || server.counter("outstanding_requests").ok();
    assert!(wait::until(3 * WRITE_TIMEOUT, || outstanding().is_some_and(|count| count >= 32)), "{:?}", outstanding());
    std::fs::remove_file(filler)?;
    for call in calls {
        tokio::time::timeout(WRITE_TIMEOUT, call).await.map_err(|_| server.log_tail())??;
    }
    Ok(())
}

/// Regression test: writes stopped forever if a snapshot fitted on the disk only because it was compressed.
#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_if_only_a_compressed_snapshot_fits() -> TestResult {
    write_with_compression(500_000, Some(SnapshotCompression::Gzip)).await
}

/// Regression test: the server ignored compression if its newest snapshot was uncompressed, like one from the leader.
#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_if_only_a_compressed_snapshot_fits_next_to_an_uncompressed_one() -> TestResult {
    write_with_compression(220_000, None).await
}

/// Writes to a server that compresses its snapshots on a disk of 2 MiB. Its initial snapshot has `compression`, and
/// five znodes of `bytes` each.
async fn write_with_compression(bytes: usize, compression: Option<SnapshotCompression>) -> TestResult {
    let Some(disk) = SmallTmpfs::mount(2)? else { return Ok(()) };
    let (mut tree, version_dir) = (DataTree::new(), disk.path().join("version-2"));
    for zxid in 1..=5_i64 {
        let (path, data) = (format!("/large{zxid}"), Some(vec![1_u8; bytes].into()));
        let txn = Txn::Create(false, CreateTxn { path, data, acl: Acl::open(), ephemeral: false, parent_cversion: -1 });
        let header = TxnHeader { zxid: Zxid(zxid), kind: txn.kind().code(), ..TxnHeader::default() };
        tree.apply(&header, &txn, &mut Vec::new());
    }
    std::fs::create_dir(&version_dir)?;
    let options = SnapshotWriteOptions { compression, ..SnapshotWriteOptions::default() };
    let cursor = SnapshotCursor::new(&tree);
    snapshot::write(&RealDisk, &version_dir, cursor, &BTreeMap::new(), &options, |visit| visit(&tree))?;
    let server = start_on(&disk, &[("snapshot.compression.method", "gz"), ("autopurge.purgeInterval", "24")])?;
    let client = connect(&server).await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    // The log of these writes is larger than the disk.
    write(&client, 120).await
}

/// Covers purging when all members' disks run low at the same time, and the leader's tree is often ahead of its log.
#[tokio::test(flavor = "multi_thread")]
async fn ensemble_keeps_writing_on_small_disks() -> TestResult {
    let disks = [SmallTmpfs::mount(DISK_MIB)?, SmallTmpfs::mount(DISK_MIB)?, SmallTmpfs::mount(DISK_MIB)?];
    let [Some(one), Some(two), Some(three)] = &disks else { return Ok(()) };
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.prepare()?;
    for (member, disk) in ensemble.members().iter().zip([one, two, three]) {
        std::os::unix::fs::symlink(disk.path(), member.version_dir())?;
    }
    ensemble.start_all_and_wait()?;
    let client = ensemble.connect().await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    write(&client, 2 * WRITES_TO_FILL).await?;
    ensemble.kill_members(&[1, 2, 3])?;
    ensemble.start_all_and_wait()?;
    ensemble.wait_until_consistent()?;
    assert_eq!(ensemble.connect().await?.get_data("/node").await?.1.version, 2 * WRITES_TO_FILL);
    Ok(())
}

/// Regression test: a rejoining member on a small disk stopped forever, because it never purged its old log. Its tree
/// cannot advance during a sync, and its free-space check ignored the transactions that were waiting to be logged.
#[tokio::test(flavor = "multi_thread")]
async fn rejoining_member_makes_room_for_the_writes_that_it_lacks() -> TestResult {
    for is_restarted in [true, false] {
        let Some(disk) = SmallTmpfs::mount(DISK_MIB)? else { return Ok(()) };
        let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.prepare()?;
        std::os::unix::fs::symlink(disk.path(), ensemble.member(1).version_dir())?;
        ensemble.start_and_wait(&[2, 3])?;
        let leader = ensemble.rejoin(1)?;
        let client = ensemble.connect_to(&[leader]).await?;
        client.create("/node", "", CreateMode::Persistent).await?;
        // Each of the two batches of writes fits on the disk alone, and the second is small enough for a DIFF sync.
        write(&client, 650).await?;
        ensemble.wait_until_in_sync()?;
        ensemble.member(1).pause()?;
        let is_dropped = |it: &ProcessEnsemble| it.member(leader).counter("synced_followers") == Some(1);
        ensemble.wait_until("member 1 was not dropped", is_dropped)?;
        write(&client, 400).await?;
        if is_restarted {
            ensemble.member_mut(1).kill_and_restart()?;
        } else {
            ensemble.member(1).resume()?;
        }
        let last = client.get_data("/node").await?.1.mzxid;
        ensemble.wait("member 1 did not catch up", |it| it.member(1).health().filter(|health| health.zxid >= last))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_is_purged_only_once_purging_is_on() -> TestResult {
    let Some(disk) = SmallTmpfs::mount(DISK_MIB)? else { return Ok(()) };
    let mut server = start_on(&disk, &[("autopurge.purgeInterval", "0")])?;
    let client = connect(&server).await?;
    client.create("/node", "", CreateMode::Persistent).await?;
    let writer = tokio::spawn(async move { write(&client, 2 * WRITES_TO_FILL).await.is_ok() });
    // A fast writer can fill the disk between two checks for low space, so the warnings come in either order.
    let warnings = ["disk space is low, but purging is off", "the disk is almost full"];
    let has_warned = || warnings.iter().all(|warning| server.log().contains(warning));
    assert!(wait::until(3 * WRITE_TIMEOUT, has_warned), "{}", server.log_tail());
    let applied = four_letter::SrvrStatus::parse(&server.four_letter_word("srvr")?).ok_or("no zxid")?.zxid;
    writer.abort();
    server.kill()?;
    assert!(offline::files(disk.path(), "log.")?[0].ends_with("log.1"));

    let config = std::fs::read_to_string(server.config_path())?;
    std::fs::write(server.config_path(), config.replace("purgeInterval=0", "purgeInterval=24"))?;
    server.start_again()?;
    let client = connect(&server).await?;
    assert!(client.get_data("/node").await?.1.mzxid >= applied);
    write(&client, 100).await?;
    assert_eq!(server.log().matches(warnings[0]).count(), 1, "{}", server.log_tail());
    Ok(())
}

/// Regression test: without a free inode, the server exited when it needed a new log file, instead of pausing writes.
#[tokio::test(flavor = "multi_thread")]
async fn writes_wait_for_free_inodes() -> TestResult {
    let Some(disk) = SmallTmpfs::mount(DISK_MIB)? else { return Ok(()) };
    disk.limit_inodes(100)?;
    let server = start_on(&disk, &[])?;
    let ballast = tempfile::tempdir_in(disk.path())?;
    for name in 0..100 {
        // Use up all inodes. Creating the last files is expected to fail.
        let _ = std::fs::write(ballast.path().join(name.to_string()), "");
    }
    server.wait_for_log("the disk is almost full")?;
    ballast.close()?;
    connect(&server).await?.create("/node", "", CreateMode::Persistent).await?;
    Ok(())
}

/// Regression test: a server started although it could not write to `version-2` in its `dataLogDir`. It passed its
/// health checks, and exited at the first write.
#[test]
fn server_does_not_start_on_a_read_only_log_directory() -> TestResult {
    let Some(logs) = SmallTmpfs::mount(1)? else { return Ok(()) };
    // Only `version-2` is read-only, as if another user owned it. Permissions would have no effect on root.
    let parent = tempfile::tempdir()?;
    std::os::unix::fs::symlink(logs.path(), parent.path().join("version-2"))?;
    let mut server = ServerProcess::menagerie(&[("dataLogDir", &parent.path().display().to_string())])?;
    server.stop()?;
    logs.make_read_only()?;
    assert!(server.start_again().is_err());
    assert!(server.log().contains("cannot create files in"), "{}", server.log_tail());
    Ok(())
}

/// Regression test: the metrics described the disk with the fewest free bytes. A small, empty log disk therefore hid a
/// large data disk that was almost full from the alert `MenagerieDiskSpaceLow`.
#[test]
fn metrics_report_the_disk_that_is_almost_full() -> TestResult {
    let (Some(data), Some(logs)) = (SmallTmpfs::mount(DISK_MIB)?, SmallTmpfs::mount(1)?) else { return Ok(()) };
    std::fs::write(data.path().join("ballast"), vec![1_u8; 17 << 20])?;
    let server = start_on(&data, &[("dataLogDir", &logs.path().display().to_string())])?;
    assert_eq!(server.counter("menagerie_disk_total_bytes")?, u64::from(DISK_MIB) << 20);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn data_size_limit_refuses_growth_through_any_member() -> TestResult {
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.set("dataSizeLimitInKb", "100").start()?;
    let (leader, follower) = (ensemble.wait_for_leader()?, ensemble.follower()?);
    let client = ensemble.connect_to(&[follower]).await?;
    let create =
        |client: &Client, index| client.create(&format!("/{index}"), vec![1; ZNODE_BYTES], CreateMode::Persistent);
    let pipelined: Vec<_> = (0..20).map(|index| create(&client, index)).collect();
    for (index, call) in pipelined.into_iter().enumerate() {
        assert_eq!(error_code(call.await), (index >= 5).then_some(ErrorCode::QuotaExceeded));
    }
    let metric = |name| ensemble.member(leader).metric(name);
    assert_eq!(metric("menagerie_data_size_limit_refusals")?.as_deref(), Some("15"));
    assert_eq!(metric("menagerie_data_size_limit_bytes")?.as_deref(), Some("102400"));
    let other = ensemble.connect().await?;
    other.set_data("/0", "smaller", Version::Any).await?;
    other.delete("/1", Version::Any).await?;
    create(&other, 5).await?;
    create(&other, 6).await?;
    ensemble.wait_until_consistent()?;
    Ok(())
}

fn start_on(disk: &SmallTmpfs, settings: &[(&str, &str)]) -> TestResult<ServerProcess> {
    let data_dir = disk.path().display().to_string();
    Ok(ServerProcess::menagerie(&[&[("dataDir", data_dir.as_str())], settings].concat())?)
}

async fn connect(server: &ServerProcess) -> TestResult<Client> {
    Ok(tokio::time::timeout(WRITE_TIMEOUT, server.connect()).await.map_err(|_| "the server opens no session")??)
}

/// Sets `/node` in pipelined batches of ten writes, `count` times in total (rounded up to a multiple of ten).
async fn write(client: &Client, count: i32) -> TestResult {
    for done in (0..count).step_by(10) {
        let calls: Vec<_> = (0..10).map(|_| client.set_data("/node", vec![1; ZNODE_BYTES], Version::Any)).collect();
        for call in calls {
            let written = tokio::time::timeout(WRITE_TIMEOUT, call).await;
            written.map_err(|_| format!("writes stopped after {done}"))??;
        }
    }
    Ok(())
}
