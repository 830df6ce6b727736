//! Tests that Menagerie and ZooKeeper each recover the same tree and digests from a large history that the other wrote.
//! The history includes ACLs, container and TTL znodes, ephemeral znodes of a live session, multis and failed
//! operations.
//!
//! `MENAGERIE_ZNODES` sets the number of znodes. The default is 500; use 100000 for a large run.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, CreateOptions, Version};
use menagerie_core::wire::{Acl, CreateMode, Id, Perms};
use menagerie_integration::TestResult;
use menagerie_integration::harness::offline::{files, run, run_json};
use menagerie_integration::harness::process;
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::walk::{read_tree, restart_and_compare};
use menagerie_integration::harness::zookeeper::ZooKeeperInstall;
use serde_json::Value;

/// Session timeout, long enough to walk the large tree twice in a debug build.
const SESSION_TIMEOUT: Duration = Duration::from_mins(10);
/// Number of znodes that `write` creates in one multi.
const BATCH: usize = 100;
/// Number of transactions that `write` makes per batch of znodes: the multi and six further requests.
const BATCH_TXNS: usize = 7;

fn znodes() -> TestResult<usize> {
    Ok(std::env::var("MENAGERIE_ZNODES").map_or(Ok(500), |number| number.parse())?)
}

fn settings(snap_count: &str) -> [(&str, &str); 4] {
    [
        ("snapCount", snap_count),
        ("maxSessionTimeout", "600000"),
        ("extendedTypesEnabled", "true"),
        ("DigestAuthenticationProvider.superDigest", "super:D/InIHSb7yEEbrWz8b9l71RjZJU="),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn each_server_recovers_the_same_tree_from_the_others_files() -> TestResult {
    let Some(zookeeper) = ServerSoftware::zookeeper()? else { return Ok(()) };
    let (menagerie, count) = (ServerSoftware::menagerie()?, znodes()?);
    // Choose `snapCount` so that there are several snapshots with logs between them.
    let snap_count = (count / BATCH * BATCH_TXNS / 4).max(10).to_string();
    let mut server = ServerProcess::start_with(zookeeper.clone(), &settings(&snap_count))?;
    let session = Client::builder().hosts(server.connect_string()).session_timeout(SESSION_TIMEOUT).connect().await?;
    write(&session, "/reference", count).await?;
    let before = read_tree(&session).await?;
    assert!(before.len() > count, "only {} znodes", before.len());
    let zookeeper_snapshot = wait_for_complete_snapshots(&server, None)?;
    server.stop()?;

    let digest = check_files(&server.data_dir(), count)?;
    let [rebuilt_by_menagerie, rebuilt_by_zookeeper] = [
        rebuild_snapshot(&menagerie, &server.data_dir(), &snap_count)?,
        rebuild_snapshot(&zookeeper, &server.data_dir(), &snap_count)?,
    ];
    let output = run(&["snapshot", "compare"], &[&rebuilt_by_menagerie.file, &rebuilt_by_zookeeper.file])?;
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!((&rebuilt_by_menagerie.digest, &rebuilt_by_zookeeper.digest), (&digest, &digest));
    println!("{} znodes, digest {digest}: {}", before.len(), output.stdout.trim());

    restart_and_compare(&mut server, &menagerie, &session, &before).await?;
    write(&session, "/ours", count / 2).await?;
    let after = read_tree(&session).await?;
    // Wait for a Menagerie snapshot, so that ZooKeeper restarts from it. ZooKeeper can report a spurious mismatch for
    // its own snapshots: it reads the snapshot's final digest while applying the next transaction, which the znodes may
    // already reflect.
    wait_for_complete_snapshots(&server, Some(&zookeeper_snapshot))?;
    server.kill()?;
    check_files(&server.data_dir(), count)?;
    restart_and_compare(&mut server, &zookeeper, &session, &after).await?;
    assert_eq!(server.counter("digest_mismatches_count")?, 0, "{}", server.log_tail());
    assert!(!server.log().contains("not matching"), "{}", server.log_tail());
    session.close().await?;
    Ok(())
}

/// `snapshot dump` must print the same blocks as ZooKeeper's `SnapshotFormatter`, in any order, for snapshots of both
/// servers.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_dump_matches_zookeepers_formatter() -> TestResult {
    let Some(zookeeper) = ZooKeeperInstall::find()? else { return Ok(()) };
    for software in [ServerSoftware::ZooKeeper(zookeeper.clone()), ServerSoftware::menagerie()?] {
        let mut server = ServerProcess::start_with(software, &settings("10"))?;
        let session =
            Client::builder().hosts(server.connect_string()).session_timeout(SESSION_TIMEOUT).connect().await?;
        write(&session, "/some", 5 * BATCH).await?;
        wait_for_complete_snapshots(&server, None)?;
        server.stop()?;
        let snapshots = files(&server.data_dir(), "snapshot.")?;
        assert!(snapshots.len() > 1, "{snapshots:?}");
        for file in snapshots {
            let output = run(&["snapshot", "dump", "--data"], &[&file])?;
            assert_eq!(output.code, 0, "{output:?}");
            let (menagerie, expected) = (blocks(&output.stdout), blocks(&zookeeper.format_snapshot(&file)?));
            let wrong = diff_blocks(&menagerie, &expected);
            assert!(wrong.is_empty(), "{}:\n{wrong}", file.display());
        }
    }
    Ok(())
}

/// Splits a dump at its `----` lines and sorts the blocks. Drops trailing whitespace and timestamps, whose time zone is
/// formatted differently.
fn blocks(text: &str) -> Vec<String> {
    let lines = text.lines().filter(|line| !line.contains("time = "));
    let text = lines.map(str::trim_end).collect::<Vec<_>>().join("\n");
    let mut blocks: Vec<String> = text.split("----\n").map(|block| sorted_sessions(block.trim_end())).collect();
    blocks.sort();
    blocks
}

/// Returns a report of up to three blocks per side that the other side lacks. Both slices must be sorted.
fn diff_blocks(menagerie: &[String], expected: &[String]) -> String {
    let missing_in = |one: &[String], other: &[String], name: &str| {
        let mut rest = other.to_vec();
        let mut only: Vec<String> = Vec::new();
        for block in one {
            match rest.binary_search(block) {
                Ok(at) => drop(rest.remove(at)),
                Err(_) => only.push(format!("only in {name}:\n{block}\n")),
            }
        }
        only.truncate(3);
        only.concat()
    };
    missing_in(menagerie, expected, "Menagerie's dump") + &missing_in(expected, menagerie, "ZooKeeper's dump")
}

/// Waits until no snapshot is being written and the newest one differs from `older`, then returns the newest.
///
/// ZooKeeper writes snapshots in the background under their final names, so stopping it too early leaves a partial
/// file.
fn wait_for_complete_snapshots(server: &ServerProcess, older: Option<&Path>) -> TestResult<PathBuf> {
    let deadline = Instant::now() + Duration::from_mins(1);
    let mut before = Vec::new();
    loop {
        let mut now = Vec::new();
        for file in files(&server.data_dir(), "snapshot.")? {
            now.push((file.metadata()?.len(), file));
        }
        let newest = now.last().map(|(_, file)| file.clone()).ok_or("no snapshot")?;
        // ZooKeeper's snapshot thread may be running before its file exists. The file list must also be unchanged since
        // the last poll.
        let is_writing = process::has_thread(server.running_pid()?, "Snapshot Thread")?;
        // Replay the log too: a delete during the snapshot can show in the tree but not yet in the snapshot's digest.
        let output = run(&["snapshot", "verify", "--replay"], &[&newest])?;
        if now == before && output.code == 0 && !is_writing && older != Some(newest.as_path()) {
            return Ok(newest);
        }
        if Instant::now() > deadline {
            return Err(format!("no complete snapshot after a minute: {output:?}\n{}", server.log_tail()).into());
        }
        before = now;
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Sorts the lines of the session block, which ZooKeeper prints in hash-table order.
fn sorted_sessions(block: &str) -> String {
    let mut lines: Vec<&str> = block.lines().collect();
    if lines.first().is_some_and(|line| line.starts_with("Session Details")) {
        lines.sort_unstable();
    }
    lines.join("\n")
}

/// Verifies all logs, snapshots and digests with the offline tools, and returns the final digest.
fn check_files(data_dir: &Path, count: usize) -> TestResult<String> {
    let logs = run_json(&["log", "verify"], &[data_dir])?;
    let txns: u64 = logs.iter().filter_map(|file| file["txns"].as_u64()).sum();
    assert!(txns >= (count / BATCH) as u64, "{logs:?}");
    let output = run(&["snapshot", "verify", "--replay", "--json"], &[data_dir])?;
    let snapshots: Vec<Value> = output.stdout.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let mut digests: Vec<&Value> = snapshots.iter().map(|snapshot| &snapshot["digest"]).collect();
    digests.dedup();
    let [Value::String(digest)] = digests[..] else { return Err(format!("{snapshots:?}").into()) };
    let oldest = snapshots.first().ok_or("no snapshot")?;
    // An error transaction has a zxid but no digest, so allow for some transactions that are not compared.
    assert!(oldest["digestsCompared"].as_u64() > Some(txns * 9 / 10), "{oldest}");
    let wrong: Vec<&Value> = snapshots.iter().filter(|found| found["ok"] != true).collect();
    assert!(wrong.is_empty(), "{wrong:?} {}", output.stderr);
    println!("{txns} transactions in {} logs, {} snapshots; from the oldest: {oldest}", logs.len(), snapshots.len());
    Ok(digest.clone())
}

struct SnapshotRebuiltFromLog {
    /// The stopped server, kept so that its temporary data directory is not deleted.
    _server: ServerProcess,
    file: PathBuf,
    digest: String,
}

/// Starts `software` on only the transaction logs of `data_dir`, and returns the snapshot that it writes.
fn rebuild_snapshot(
    software: &ServerSoftware,
    data_dir: &Path,
    snap_count: &str,
) -> TestResult<SnapshotRebuiltFromLog> {
    let mut settings = settings(snap_count).to_vec();
    settings.push(("snapshot.trust.empty", "true"));
    let mut server = ServerProcess::start_from(software.clone(), &settings, &files(data_dir, "log.")?)?;
    server.stop()?;
    let file = files(&server.data_dir(), "snapshot.")?.pop().ok_or("no snapshot was written")?;
    let found = run_json(&["snapshot", "verify"], &[&file])?;
    let digest = found.first().and_then(|found| found["digest"].as_str()).ok_or("no digest")?.to_owned();
    Ok(SnapshotRebuiltFromLog { _server: server, file, digest })
}

/// Creates `count` znodes (rounded down to whole batches) below `top`, in multis of `BATCH` creates. Each batch also
/// adds container and TTL znodes, an ACL change, a delete and a failed multi.
async fn write(client: &Client, top: &str, count: usize) -> TestResult {
    client.add_auth("digest", "super:test").await?;
    client.create(top, "", CreateMode::Persistent).await?;
    let owner = Id::new("digest", "amos:V8mWYo1CX8UFWzfOSIlfhCpyo0k=");
    let restricted_acl =
        vec![Acl { perms: Perms::ALL, id: owner }, Acl { perms: Perms::READ, id: Id::new("ip", "10.0.0.0/8") }];
    let restricted = CreateOptions::from(CreateMode::PersistentSequential).acl(restricted_acl.clone());
    for batch in 0..count / BATCH {
        let folder = format!("{top}/{batch:05}");
        let mut multi = client.multi().create(&folder, "", CreateMode::Persistent);
        for number in 1..BATCH {
            let data = vec![number as u8; number % 40];
            let path = format!("{folder}/z-");
            multi = match number % 50 {
                0 => multi.create(&path, data, restricted.clone()),
                1 => multi.create(&path, data, CreateMode::EphemeralSequential),
                _ => multi.create(&path, data, CreateMode::PersistentSequential),
            };
        }
        multi = multi.set_data(&folder, "done", Version::Is(0)).check(&folder, Version::Is(1));
        multi.commit().await?;
        client.create(&format!("{folder}/container"), "", CreateMode::Container).await?;
        client.create(&format!("{folder}/container/child"), "", CreateMode::Persistent).await?;
        let ttl = CreateOptions::from(CreateMode::PersistentWithTtl).ttl(Duration::from_hours(24));
        client.create(&format!("{folder}/ttl"), "t", ttl).await?;
        client.set_acl(&format!("{folder}/ttl"), restricted_acl.clone(), Version::Any).await?;
        client.delete(&format!("{folder}/z-0000000002"), Version::Any).await?;
        let failing = client.multi().delete(&folder, Version::Any).check(top, Version::Is(77)).commit().await;
        assert!(failing.is_err_and(|error| error.multi_failure().is_some()));
    }
    Ok(())
}
