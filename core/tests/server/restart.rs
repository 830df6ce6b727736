//! Tests server startup on an existing data directory: no acknowledged write is lost, and no file grows without bound.
#![cfg(all(feature = "server", feature = "client"))]
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests panic on failure and create files")]

use std::assert_matches;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::time::{Duration, Instant};

use menagerie_core::client::{Client, CreateOptions, Version};
use menagerie_core::server::config::PurgeInterval;
use menagerie_core::server::{Server, ServerConfig, ServerError};
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotCompression, SnapshotWriteOptions};
use menagerie_core::storage::{Disk, RealDisk, accept_loss, snapshot_files};
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::quorum::{ElectionGreeting, ServerState, VoteNotification};
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnHeader};
use menagerie_core::wire::{Acl, CreateMode, HostPort, OpCode, Perms, Zxid, frame};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

fn config(directory: &Path) -> ServerConfig {
    ServerConfig {
        data_dir: directory.to_owned(),
        data_log_dir: directory.to_owned(),
        client_address: Some(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))),
        pre_alloc_kb: 64,
        ..ServerConfig::default()
    }
}

async fn start(config: ServerConfig) -> (Server, Client) {
    let server = Server::start(config).await.unwrap();
    let client = Client::connect(server.address().to_string()).await.unwrap();
    (server, client)
}

/// Closes the client's session, and then stops the server.
async fn close_and_stop(client: &Client, server: Server) {
    client.close().await.unwrap();
    server.stop().await;
}

/// Regression test: a server without a TLS client port ignored `authProvider.x509`. As the leader, it refused the
/// `x509` ACLs and identities that other members forwarded, although the ZooKeeper server that it replaced did not.
#[tokio::test]
async fn x509_provider_enables_the_scheme_without_a_tls_port() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("zoo.cfg");
    let provider = "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider";
    std::fs::write(&file, format!("dataDir={}\nclientPort=2181\n{provider}\n", directory.path().display())).unwrap();
    let auth = ServerConfig::from_args(&[file.display().to_string()]).unwrap().auth;

    let (server, client) = start(ServerConfig { auth, ..config(directory.path()) }).await;
    let options = CreateOptions::from(CreateMode::Persistent).acl(vec![Acl::new(Perms::ALL, "x509", "CN=alice")]);
    client.create("/alice", "", options).await.unwrap();
    assert!(client.get_data("/alice").await.is_err());
    close_and_stop(&client, server).await;
}

/// Regression test: a snapshot contained an ephemeral znode of an unknown session. The server deleted it only in
/// memory. The next start found the orphan again and deleted the znode that a client had since created at the same
/// path.
#[tokio::test]
async fn orphaned_ephemeral_cleanup_does_not_delete_a_recreated_znode() {
    check_orphan_cleanup(None).await;
}

/// Regression test: the snapshot without the orphan got another file name, and the next start loaded the old one.
#[tokio::test]
async fn orphaned_ephemeral_cleanup_replaces_a_snapshot_in_another_format() {
    check_orphan_cleanup(Some(SnapshotCompression::Gzip)).await;
}

/// Starts a server without compression on a snapshot with `compression` that has an orphaned ephemeral znode. Checks
/// that a new znode at the same path survives a restart.
async fn check_orphan_cleanup(compression: Option<SnapshotCompression>) {
    let directory = tempfile::tempdir().unwrap();
    let mut tree = DataTree::new();
    let (client_id, path) = (0x0100_0000_0000_0001, "/master".to_owned());
    let header = TxnHeader { client_id, zxid: Zxid(5), kind: OpCode::Create.code(), ..TxnHeader::default() };
    let orphan = CreateTxn { path, data: None, acl: Acl::open(), ephemeral: true, parent_cversion: 1 };
    tree.apply(&header, &Txn::Create(false, orphan), &mut Vec::new());
    let version = directory.path().join("version-2");
    std::fs::create_dir_all(&version).unwrap();
    let (cursor, options) =
        (SnapshotCursor::new(&tree), SnapshotWriteOptions { compression, ..SnapshotWriteOptions::default() });
    snapshot::write(&RealDisk, &version, cursor, &BTreeMap::new(), &options, |visit| visit(&tree)).unwrap();

    let (server, client) = start(config(directory.path())).await;
    assert_eq!(client.exists("/master").await.unwrap(), None);
    client.create("/master", "mine", CreateMode::Persistent).await.unwrap();
    close_and_stop(&client, server).await;
    let (server, client) = start(config(directory.path())).await;
    assert_eq!(client.get_data("/master").await.unwrap().0, "mine");
    close_and_stop(&client, server).await;
}

/// Regression test: a crash during a backup or a restore upload left a file of the size of a snapshot, which neither a
/// start nor a purge removed.
#[tokio::test]
async fn start_removes_the_files_of_an_interrupted_transfer() {
    let directory = tempfile::tempdir().unwrap();
    let transfer = directory.path().join("version-2/transfer");
    std::fs::create_dir_all(&transfer).unwrap();
    for name in ["upload", "tmp.snapshot.5", "snapshot.5"] {
        std::fs::write(transfer.join(name), "partial").unwrap();
    }
    Server::start(config(directory.path())).await.unwrap().stop().await;
    assert_eq!(RealDisk.list(&transfer).unwrap(), Vec::<String>::new());
}

/// Regression test: the purge at startup counted the corrupt snapshots that recovery had just skipped. It kept them,
/// and deleted the snapshot that recovery had loaded.
#[tokio::test]
async fn purge_does_not_count_the_snapshots_that_recovery_skipped() {
    let directory = tempfile::tempdir().unwrap();
    Server::start(config(directory.path())).await.unwrap().stop().await;
    let snapshot = |epoch: u64| directory.path().join(format!("version-2/snapshot.{:x}", epoch << 32));
    let intact = std::fs::read(snapshot(0)).unwrap();
    let mut corrupt = intact.clone();
    // The database id in the header is covered only by the checksum.
    corrupt[15] ^= 1;
    for epoch in 1..=6 {
        std::fs::write(snapshot(epoch), if epoch <= 3 { &intact } else { &corrupt }).unwrap();
    }
    let autopurge_purge_interval = PurgeInterval::Every(Duration::from_hours(1));
    let server = Server::start(ServerConfig { autopurge_purge_interval, ..config(directory.path()) }).await.unwrap();
    let deadline = Instant::now() + Duration::from_mins(1);
    while snapshot(0).exists() {
        assert!(Instant::now() < deadline, "no purge has run");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // Stopping waits for the purge.
    server.stop().await;
    assert_eq!([1, 2, 3].map(|epoch| snapshot(epoch).exists()), [true; 3]);
}

/// Regression test: the count of transactions since the last snapshot was reset on every start. A server that always
/// restarted before reaching half of `snapCount` never took a snapshot, so its log and its startup time grew without
/// bound.
#[tokio::test]
async fn a_server_restarted_often_still_writes_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let config = ServerConfig { snap_count: 100, ..config(directory.path()) };
    for _ in 0..12 {
        let (server, client) = start(config.clone()).await;
        for number in 0..10 {
            let path = format!("/n{number}");
            if client.exists(&path).await.unwrap().is_none() {
                client.create(&path, "", CreateMode::Persistent).await.unwrap();
            }
            client.set_data(&path, "x", Version::Any).await.unwrap();
        }
        close_and_stop(&client, server).await;
    }
    let snapshots = snapshot_files(&RealDisk, &directory.path().join("version-2")).unwrap();
    assert!(snapshots.len() > 1, "{snapshots:?}");
}

/// Regression test: the replayed log counted toward `snapCount`, but not toward `snapSizeLimitInKb`.
#[tokio::test]
async fn log_from_before_a_restart_counts_toward_the_size_limit() {
    let directory = tempfile::tempdir().unwrap();
    let config = ServerConfig { snap_size_limit_kb: Some(100), ..config(directory.path()) };
    // Each run logs 40 kB, less than half of `snapSizeLimitInKb`, so no run triggers a snapshot on its own. The last
    // run replays 120 kB of log at startup, which exceeds that limit.
    for number in 0..4 {
        let (server, client) = start(config.clone()).await;
        client.create(&format!("/n{number}"), vec![b'x'; 40_000], CreateMode::Persistent).await.unwrap();
        close_and_stop(&client, server).await;
    }
    let snapshots = snapshot_files(&RealDisk, &directory.path().join("version-2")).unwrap();
    assert!(snapshots.len() > 1, "{snapshots:?}");
}

/// Regression test: a `ServerConfig` built in code skipped the parser's validation. Invalid values caused a panic or a
/// busy loop instead of an error.
#[tokio::test]
async fn invalid_config_built_in_code_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let good = config(directory.path());
    let bad = [
        ServerConfig { min_session_timeout_ms: 100_000, ..good.clone() },
        ServerConfig { tick_time_ms: 0, ..good.clone() },
        ServerConfig { container_check_interval_ms: 0, ..good.clone() },
        ServerConfig { client_address: None, ..good },
    ];
    for config in bad {
        assert_matches!(Server::start(config).await, Err(ServerError::Config(_)));
    }
}

/// As in ZooKeeper, a standalone server uses server id 1 regardless of `myid`. The id is the top byte of each session
/// id. With 255 there, every ephemeral znode was mistaken for a TTL znode and outlived its session.
#[tokio::test]
async fn standalone_session_ids_use_server_id_one() {
    let directory = tempfile::tempdir().unwrap();
    let (server, client) = start(ServerConfig { server_id: Some(255), ..config(directory.path()) }).await;
    assert_eq!(client.session_id() >> 56, 1);
    let created = client.create("/e", "", CreateMode::Ephemeral).await.unwrap();
    assert_eq!(created.stat.ephemeral_owner, client.session_id());
    close_and_stop(&client, server).await;
}

/// Two servers writing to the same log would corrupt it. A port conflict does not prevent this, because they may use
/// different ports.
#[tokio::test]
async fn second_server_on_the_same_directory_fails_to_start() {
    let directory = tempfile::tempdir().unwrap();
    let (server, client) = start(config(directory.path())).await;
    client.create("/mine", "1", CreateMode::Persistent).await.unwrap();
    let error = Server::start(config(directory.path())).await.unwrap_err();
    assert!(matches!(error, ServerError::Storage(_)) && error.exit_code() == 3, "{error}");
    assert!(error.to_string().contains("in use by another server"), "{error}");
    // A server that shares only the log directory is also refused.
    let elsewhere = tempfile::tempdir().unwrap();
    let shared = ServerConfig { data_dir: elsewhere.path().to_owned(), ..config(directory.path()) };
    // Regression test: the message advised only another `dataDir`, which this server already has.
    let error = Server::start(shared).await.unwrap_err().to_string();
    assert!(error.contains("in use by another server") && error.contains("dataLogDir"), "{error}");

    client.set_data("/mine", "2", Version::Any).await.unwrap();
    close_and_stop(&client, server).await;
    let (server, client) = start(config(directory.path())).await;
    assert_eq!(client.get_data("/mine").await.unwrap().0.as_ref(), b"2");
    close_and_stop(&client, server).await;
}

/// Regression test: only `version-2` was locked, and the lock moved with it. A second server could then start in the
/// same `dataDir` or `dataLogDir`.
#[tokio::test]
async fn directories_stay_locked_after_version_2_is_moved() {
    let [data, logs, other] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let both = |data: &Path, logs: &Path| ServerConfig { data_log_dir: logs.to_owned(), ..config(data) };
    let server = Server::start(both(data.path(), logs.path())).await.unwrap();
    for dir in [data.path(), logs.path()] {
        std::fs::rename(dir.join("version-2"), dir.join("version-2.old")).unwrap();
    }
    for second in [both(data.path(), other.path()), both(other.path(), logs.path())] {
        let error = Server::start(second).await.unwrap_err();
        assert!(error.to_string().contains("in use by another server"), "{error}");
    }
    server.stop().await;
}

/// Regression test: if `dataLogDir` was another path to `dataDir`, the server locked the directory twice and reported
/// it as in use.
#[tokio::test]
async fn data_log_dir_may_be_a_link_to_data_dir() {
    let home = tempfile::tempdir().unwrap();
    let (data, link) = (home.path().join("data"), home.path().join("link"));
    std::fs::create_dir(&data).unwrap();
    symlink(&data, &link).unwrap();
    // The second start finds logs and snapshots under both paths, and must not report them as misplaced.
    for path in ["/first", "/second"] {
        let (server, client) = start(ServerConfig { data_log_dir: link.clone(), ..config(&data) }).await;
        client.create(path, "1", CreateMode::Persistent).await.unwrap();
        assert!(client.exists("/first").await.unwrap().is_some());
        close_and_stop(&client, server).await;
    }
}

/// With `db.autocreate=false`, the server starts on an empty directory only if the operator has created the
/// `initialize` file.
#[tokio::test]
async fn empty_directory_requires_the_initialize_file_without_autocreate() {
    let directory = tempfile::tempdir().unwrap();
    let config = ServerConfig { db_autocreate: false, ..config(directory.path()) };
    let refused = Server::start(config.clone()).await.unwrap_err();
    assert!(matches!(refused, ServerError::NoDatabase { .. }) && refused.exit_code() == 3, "{refused}");
    assert!(refused.to_string().contains("/initialize and start again"), "{refused}");
    std::fs::write(directory.path().join("initialize"), "").unwrap();
    Server::start(config.clone()).await.unwrap().stop().await;
    assert!(!directory.path().join("initialize").exists());
    // A snapshot exists now, so the marker file is no longer needed.
    Server::start(config).await.unwrap().stop().await;
}

#[tokio::test]
async fn missing_directory_is_created_unless_autocreate_is_off() {
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("mounted/later");
    let forbidden = ServerConfig { datadir_autocreate: false, ..config(&missing) };
    let refused = Server::start(forbidden.clone()).await.unwrap_err();
    assert!(matches!(refused, ServerError::NoDirectory { .. }) && !missing.exists(), "{refused}");
    // Regression cases: the mount point of a disk that is not mounted exists, and was accepted.
    std::fs::create_dir_all(&missing).unwrap();
    assert_matches!(Server::start(forbidden.clone()).await.err(), Some(ServerError::NoDirectory { .. }));
    std::fs::create_dir(missing.join("version-2")).unwrap();
    let log_unmounted = ServerConfig { data_log_dir: directory.path().to_owned(), ..forbidden.clone() };
    assert_matches!(Server::start(log_unmounted).await.err(), Some(ServerError::NoDirectory { .. }));
    Server::start(forbidden).await.unwrap().stop().await;
    std::fs::remove_dir_all(&missing).unwrap();
    Server::start(config(&missing)).await.unwrap().stop().await;
}

/// The log rolls over once it exceeds `txnLogSizeLimitInKb`, even if no snapshot is due.
#[tokio::test]
async fn log_rolls_over_at_its_size_limit() {
    let directory = tempfile::tempdir().unwrap();
    let limited = ServerConfig { txn_log_size_limit_kb: Some(10), ..config(directory.path()) };
    let (server, client) = start(limited).await;
    for number in 0..8 {
        client.create(&format!("/{number}"), vec![b'x'; 6_000], CreateMode::Persistent).await.unwrap();
    }
    server.stop().await;
    let version = directory.path().join("version-2");
    let logs = menagerie_core::storage::log_files(&RealDisk, &version).unwrap();
    // Two writes push a file over the limit, and the third starts a new file.
    assert!(logs.len() >= 4, "{logs:?}");
    assert_eq!(snapshot_files(&RealDisk, &version).unwrap().len(), 1);
    let (server, client) = start(config(directory.path())).await;
    assert!(client.exists("/7").await.unwrap().is_some());
    server.stop().await;
}

/// Regression test: an idle server's new snapshot has the zxid of the damaged one, but here another file name. The
/// repair verified the damaged file instead of the new one, so it failed until the next write.
#[tokio::test]
async fn idle_server_repairs_a_compressed_snapshot_after_compression_is_turned_off() {
    check_repair_after_compression_change(Some(SnapshotCompression::Gzip), None).await;
}

#[tokio::test]
async fn idle_server_repairs_an_uncompressed_snapshot_after_compression_is_turned_on() {
    check_repair_after_compression_change(None, Some(SnapshotCompression::Gzip)).await;
}

/// Regression test: the repair took a damaged snapshot with a future zxid for its own new one. It failed every minute,
/// and left one more snapshot and one more copy of the damaged file each time.
#[tokio::test]
async fn damaged_snapshot_beyond_the_end_of_the_log_is_moved_aside() {
    let directory = tempfile::tempdir().unwrap();
    check_damaged_snapshot_is_moved_aside(config(directory.path()), "snapshot.ffff").await;
    Server::start(config(directory.path())).await.unwrap().stop().await;
}

/// Damages a snapshot that was written with the compression `before`, and checks that an idle server replaces it with
/// one that has the compression `after`. Each is gzip or `None`.
async fn check_repair_after_compression_change(
    before: Option<SnapshotCompression>,
    after: Option<SnapshotCompression>,
) {
    let directory = tempfile::tempdir().unwrap();
    let config_with = |snapshot_compression| ServerConfig { snapshot_compression, ..config(directory.path()) };
    let [old_name, new_name] = [before, after].map(|gzip| if gzip.is_some() { "snapshot.0.gz" } else { "snapshot.0" });
    Server::start(config_with(before)).await.unwrap().stop().await;
    let version = directory.path().join("version-2");
    assert!(version.join(old_name).exists());

    check_damaged_snapshot_is_moved_aside(config_with(after), old_name).await;
    assert!(version.join(new_name).exists());
    Server::start(config_with(after)).await.unwrap().stop().await;
}

/// Runs a server that scrubs often, fills the snapshot file `name` with garbage, and checks that the server moves that
/// file aside.
async fn check_damaged_snapshot_is_moved_aside(config: ServerConfig, name: &str) {
    let (garbage, version) = (config.data_dir.join("garbage"), config.data_dir.join("version-2"));
    let scrubbing = ServerConfig { scrub_interval: Some(Duration::from_millis(20)), ..config };
    let server = Server::start(scrubbing).await.unwrap();
    // Replace the file atomically, so that the repair cannot start in the middle of the write.
    std::fs::write(&garbage, "not a snapshot").unwrap();
    std::fs::rename(&garbage, version.join(name)).unwrap();
    let deadline = Instant::now() + Duration::from_mins(1);
    while version.join(name).exists() {
        assert!(Instant::now() < deadline, "the damaged snapshot was not moved aside");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    server.stop().await;
    assert_eq!(std::fs::read(version.join("damaged.0").join(name)).unwrap(), b"not a snapshot");
}

/// Regression test: the repair did not recreate a deleted `version-2`. The server exited at its next write, and then
/// started with an empty tree.
#[tokio::test]
async fn deleted_version_2_is_recreated_from_memory() {
    let delete = |version: &Path| {
        // Rename first, so that the repair cannot start in the middle of the deletion.
        std::fs::rename(version, version.with_extension("old")).unwrap();
        std::fs::remove_dir_all(version.with_extension("old")).unwrap();
    };
    check_repair_after_deletion(Duration::from_millis(20), delete).await;
}

/// Regression test: the server kept appending to a deleted log file until the next scrub, up to an hour later.
#[tokio::test]
async fn deleted_open_log_is_repaired_before_the_next_scrub_is_due() {
    let delete = |version: &Path| std::fs::remove_file(version.join("log.1")).unwrap();
    check_repair_after_deletion(Duration::from_hours(1), delete).await;
}

/// Regression test: a graceful stop lost the acknowledged writes in a log file that had been deleted while it was open.
#[tokio::test]
async fn graceful_stop_writes_a_snapshot_if_the_open_log_was_deleted() {
    check_stop_after_change(|version| std::fs::remove_file(version.join("log.1")).unwrap()).await;
}

/// Regression test: only the name of the open log was checked, so the server kept writing to the unlinked original.
#[tokio::test]
async fn graceful_stop_loses_nothing_if_the_open_log_was_replaced_with_a_copy() {
    for is_torn in [false, true] {
        let replace = |version: &Path| {
            let mut bytes = std::fs::read(version.join("log.1")).unwrap();
            if is_torn {
                bytes[40..].fill(0);
            }
            std::fs::write(version.join("copy"), bytes).unwrap();
            std::fs::rename(version.join("copy"), version.join("log.1")).unwrap();
        };
        check_stop_after_change(replace).await;
    }
}

/// Regression test: the server kept writing to an emptied log, and then refused to start because it had no header.
#[tokio::test]
async fn graceful_stop_loses_nothing_if_the_open_log_was_emptied() {
    check_stop_after_change(|version| std::fs::write(version.join("log.1"), "").unwrap()).await;
}

/// Regression test: a graceful stop did not notice that no snapshot was left, and the server then refused to start.
#[tokio::test]
async fn graceful_stop_writes_a_snapshot_if_all_snapshots_were_deleted() {
    check_stop_after_change(|version| std::fs::remove_file(version.join("snapshot.0")).unwrap()).await;
}

/// Regression test: a directory that replaced `dataDir` or `version-2` was not locked, so a restore could write to it.
#[tokio::test]
async fn replaced_directories_are_locked_again() {
    let home = tempfile::tempdir().unwrap();
    let [data, next, old] = ["data", "next", "old"].map(|name| home.path().join(name));
    let server = Server::start(config(&data)).await.unwrap();
    std::fs::create_dir_all(next.join("version-2")).unwrap();
    std::fs::rename(&data, old).unwrap();
    std::fs::rename(next, &data).unwrap();
    let deadline = Instant::now() + Duration::from_secs(30);
    while !data.join("version-2/watermarks").exists() {
        assert!(Instant::now() < deadline, "the watermarks were not rewritten");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(RealDisk.lock_dir(&data).is_err() && RealDisk.lock_dir(&data.join("version-2")).is_err());
    server.stop().await;
}

/// Regression test: a stop reported success although `dataDir` was missing, or held a restored snapshot that would hide
/// the server's data.
#[tokio::test]
async fn stop_fails_if_the_data_cannot_be_saved() {
    for is_restored in [false, true] {
        let (home, started) = (tempfile::tempdir().unwrap(), tokio::sync::Notify::new());
        let [data, next, old] = ["data", "next", "old"].map(|name| home.path().join(name));
        let shutdown = async {
            started.notified().await;
            std::fs::rename(&data, &old).unwrap();
            if is_restored {
                std::fs::create_dir_all(next.join("version-2")).unwrap();
                std::fs::write(next.join("version-2/snapshot.100000000"), "").unwrap();
                std::fs::rename(&next, &data).unwrap();
            }
        };
        let run = menagerie_core::server::run(config(&data), || started.notify_one(), shutdown);
        let message = Box::pin(run).await.unwrap_err().to_string();
        assert!(message.contains("data was not saved"), "{message}");
    }
}

/// Regression test: a member that restarted itself listened on the client address that it had before a reconfig.
#[tokio::test]
async fn restart_keeps_the_reconfigured_client_address() {
    let [own, peer, _] = hosts(255);
    let new = format!("{own}:22889");
    let members = format!("server.1={own}:21888:22888;{new}\nserver.2={peer}:21888:22888");
    let is_open = async {
        assert!(TcpStream::connect(&new).await.is_ok(), "the new client address is closed after the restart");
    };
    restart_after_reconfig(255, &members, wait_until_open(&new), is_open).await;
}

/// Regression test: a member that restarted itself while its new client address was in use stopped retrying.
#[tokio::test]
async fn restart_keeps_retrying_the_reconfigured_client_address() {
    let [own, peer, _] = hosts(254);
    let new = format!("{own}:22889");
    let occupied = std::net::TcpListener::bind(&new).unwrap();
    let members = format!("server.1={own}:21888:22888;{new}\nserver.2={peer}:21888:22888");
    let moves = async {
        drop(occupied);
        wait_until_open(&new).await;
    };
    restart_after_reconfig(254, &members, async {}, moves).await;
}

/// Regression test: a joining or removed server forgot its own address when it restarted itself. It opened no election
/// port, and the members rejected its greetings.
#[tokio::test]
async fn restart_keeps_the_election_port_of_an_unlisted_server() {
    let [own, second, third] = hosts(253);
    let members = format!("server.2={second}:21888:22888\nserver.3={third}:21888:22888");
    restart_after_reconfig(253, &members, async {}, assert_election_port_is_open(&own)).await;
}

/// Regression test: a server with `standaloneEnabled=true` adopted an ensemble configuration whose only voter was
/// another server. It then tried to restart as a standalone server, and exited.
#[tokio::test]
async fn member_does_not_restart_as_a_standalone_server() {
    let [own, peer, _] = hosts(252);
    restart_after_reconfig(252, &format!("server.2={peer}:21888:22888"), async {}, assert_election_port_is_open(&own))
        .await;
}

/// Returns three loopback addresses for servers 1 to 3. Each test needs its own `network`.
fn hosts(network: u8) -> [String; 3] {
    [1, 2, 3].map(|id| format!("127.{}.{network}.{id}", 1 + std::process::id() % 250))
}

/// Asserts that the server at `host` accepts connections on its election port.
async fn assert_election_port_is_open(host: &str) {
    assert!(TcpStream::connect(format!("{host}:22888")).await.is_ok(), "the election port is closed");
}

async fn wait_until_open(address: &str) {
    while TcpStream::connect(address).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Runs server 1 of a two-member ensemble in `network`, and makes it activate the list `members`. Then awaits `before`,
/// makes the server restart itself, and awaits `after`.
async fn restart_after_reconfig(
    network: u8,
    members: &str,
    before: impl Future<Output = ()>,
    after: impl Future<Output = ()>,
) {
    let (data, conf) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let ([own, peer, _], started) = (hosts(network), tokio::sync::Notify::new());
    let client = format!("{own}:21889");
    std::fs::write(conf.path().join("zoo.cfg"), "reconfigEnabled=true\n").unwrap();
    let config = ServerConfig {
        config_file: Some(conf.path().join("zoo.cfg")),
        client_address: Some(client.parse().unwrap()),
        server_id: Some(1),
        ensemble: Some(format!("server.1={own}:21888:22888;{client}\nserver.2={peer}:21888:22888").parse().unwrap()),
        init_limit_ticks: Some(10),
        sync_limit_ticks: Some(5),
        reconfig_enabled: true,
        // An empty directory then counts as a loss, and accepting the loss restarts the member.
        db_autocreate: false,
        ..config(data.path())
    };
    let shutdown = async {
        started.notified().await;
        // No other member runs, so this one stays in the election, where it adopts a newer configuration from a vote.
        let addresses = vec![HostPort { host: peer.clone(), port: 22_888 }];
        let greeting = ElectionGreeting { server_id: 2, addresses, multi_address: false };
        let vote = VoteNotification {
            state: ServerState::Looking,
            leader: 2,
            zxid: Zxid::ZERO,
            round: 1,
            peer_epoch: 0,
            version: VoteNotification::VERSION,
            config: format!("{members}\nversion=100000001").into(),
        };
        let mut election = TcpStream::connect(format!("{own}:22888")).await.unwrap();
        election.write_all(&greeting.to_bytes()).await.unwrap();
        election.write_all(&frame::encode(&vote)).await.unwrap();
        while !std::fs::read_to_string(conf.path().join("zoo.cfg")).unwrap().contains("dynamic.100000001") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        before.await;
        accept_loss(&RealDisk, &data.path().join("version-2")).unwrap().unwrap();
        started.notified().await;
        after.await;
    };
    let run = Box::pin(menagerie_core::server::run(config, || started.notify_one(), shutdown));
    tokio::time::timeout(Duration::from_mins(2), run).await.unwrap().unwrap();
}

/// After a lazy unmount, `dataDir` is an empty mount point. Files recreated there would be hidden by the next mount,
/// and the server would then start from the volume's older files without noticing a loss.
#[tokio::test]
async fn files_are_not_recreated_on_another_file_system() {
    let (home, device) = (tempfile::tempdir().unwrap(), |path: &Path| path.metadata().unwrap().dev());
    let Some(other) = tempfile::tempdir_in("/dev/shm").ok().filter(|dir| device(dir.path()) != device(home.path()))
    else {
        eprintln!("skipped: /dev/shm is not a separate, writable file system");
        return;
    };
    let [data, next, volume] = ["data", "next", "volume"].map(|name| home.path().join(name));
    std::fs::create_dir(&volume).unwrap();
    symlink(&volume, &data).unwrap();
    let server = Server::start(config(&data)).await.unwrap();
    symlink(other.path(), &next).unwrap();
    std::fs::rename(&next, &data).unwrap();
    server.stop().await;
    assert!(!other.path().join("version-2").exists());
}

/// Calls `change` with the `version-2` of a running server. Then checks that a graceful stop keeps a later write.
async fn check_stop_after_change(change: impl FnOnce(&Path)) {
    let directory = tempfile::tempdir().unwrap();
    let config = ServerConfig { scrub_interval: None, ..config(directory.path()) };
    let (server, client) = start(config.clone()).await;
    change(&directory.path().join("version-2"));
    client.create("/acknowledged", "", CreateMode::Persistent).await.unwrap();
    server.stop().await;
    let (server, client) = start(config).await;
    assert!(client.exists("/acknowledged").await.unwrap().is_some());
    server.stop().await;
}

/// Calls `delete` with the `version-2` of a running server, and keeps writing until the server has written a new
/// snapshot. Then checks that a crash loses nothing.
async fn check_repair_after_deletion(scrub_interval: Duration, delete: impl FnOnce(&Path)) {
    let directory = tempfile::tempdir().unwrap();
    let version = directory.path().join("version-2");
    let (server, client) =
        start(ServerConfig { scrub_interval: Some(scrub_interval), ..config(directory.path()) }).await;
    client.create("/before", "", CreateMode::Persistent).await.unwrap();
    delete(&version);
    let write = async {
        while snapshot_files(&RealDisk, &version).unwrap().iter().all(|file| file.zxid == Zxid::ZERO) {
            client.set_data("/before", "x", Version::Any).await.unwrap();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        client.create("/after", "", CreateMode::Persistent).await.unwrap();
    };
    tokio::time::timeout(Duration::from_secs(30), write).await.expect("no snapshot was written");
    server.abort().await;
    let (server, client) = start(config(directory.path())).await;
    assert!(client.exists("/before").await.unwrap().is_some() && client.exists("/after").await.unwrap().is_some());
    server.stop().await;
}
