//! Tests backups of running servers, and restores with `menagerie restore` and over HTTP.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use menagerie_core::client::{Client, ReconfigBuilder};
use menagerie_core::storage::{self, RealDisk};
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::certificates::CertificateAuthority;
use menagerie_integration::harness::ensemble::client::create_with_retry;
use menagerie_integration::harness::ensemble::{MemberProcess, ProcessEnsemble};
use menagerie_integration::harness::http::{self, AdminHttpClient, HttpResponse, SUPER_USER};
use menagerie_integration::harness::offline::{self, OfflineToolRunResult};
use menagerie_integration::harness::{binary, client, process};
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
async fn backup_under_load_is_consistent_and_its_restore_survives_kill_9() -> TestResult {
    let (home, (builder, ports)) = (tempfile::tempdir()?, http::three_members()?);
    let mut old = builder.dynamic().set("snapCount", "1000").start()?;
    let (client, mut load) = (old.connect().await?, JoinSet::new());
    for writer in 0..8 {
        load.spawn(write_forever(client.clone(), writer));
    }
    ports[0].wait("/metrics", |reply| reply.sample("snapshottime_count") >= Some(2.0))?;
    let backups = [backup(ports[0], &home)?, backup(ports[1], &home)?, backup(ports[2], &home)?];
    load.shutdown().await;
    let last = old.wait_until_in_sync()?;
    // A member can apply a transaction before it has written it to its own log.
    old.wait("member 3 did not log the last transaction", |it| {
        storage::durable_zxids(&RealDisk, &it.member(3).version_dir()).ok()?.pop().filter(|logged| *logged >= last)
    })?;
    old.kill_members(&[1, 2, 3])?;
    // A member's log has the tree digest after each successful transaction.
    let log = offline::run_json(&["log", "dump"], &[&old.member(3).data_dir()])?;
    for TestBackup { zxid, digest, .. } in &backups[..] {
        let logged = log.iter().rev().skip_while(|txn| txn["zxid"] != *zxid).find_map(|txn| txn["digest"].as_str());
        assert_eq!(logged.ok_or("no such transaction")?, digest.as_str());
        println!("backup at {zxid}: digest {digest} matches the log, which ends at {last}");
    }

    let (builder, ports) = http::three_members()?;
    let mut new = builder.dynamic().prepare()?;
    for member in new.members() {
        assert_eq!(restore(&backups[1].file, member, &[])?.code, 0);
    }
    for phase in ["restored", "after kill -9"] {
        new.start_all_and_wait()?;
        for http in ports {
            assert_eq!(backup(http, &home)?.digest, backups[1].digest, "{phase}");
        }
        println!("{phase}: all three members have digest {}", backups[1].digest);
        assert!(new.member(1).health().ok_or("member 1 is not serving")?.zxid > last, "zxids must not be reused");
        new.kill_members(&[1, 2, 3])?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_never_mixes_two_histories() -> TestResult {
    let (home, (source, http)) = (tempfile::tempdir()?, http::server(&[])?);
    let client = source.connect().await?;
    client.create("/ephemeral", "", CreateMode::Ephemeral).await?;
    let first = backup(http, &home)?;
    create_with_retry(&client, "/later").await?;
    let second = backup(http, &home)?;
    offline::run(&["restore"], &[&first.file, &source.config_path()])?.assert_exit(1, "Stop that server first");

    // A member restored from the wrong backup must refuse the majority, whichever backup has the higher zxid.
    for (right, wrong, znodes) in [(&first, &second, 6), (&second, &first, 7)] {
        let (builder, ports) = http::three_members()?;
        let mut ensemble = builder.prepare()?;
        for id in [1, 2] {
            assert_eq!(restore(&right.file, ensemble.member(id), &["--without-ephemerals"])?.code, 0);
        }
        restore(&wrong.file, ensemble.member(1), &[])?.assert_exit(1, "already contains data");
        ensemble.start_and_wait(&[1, 2])?;
        create_with_retry(&ensemble.connect_to(&[1, 2]).await?, "/new").await?;
        restore(&wrong.file, ensemble.member(3), &[])?.assert_exit(1, "server.1 is running");
        let forced = restore(&wrong.file, ensemble.member(3), &["--without-ephemerals", "--ignore-running-members"])?;
        assert_eq!(forced.code, 0);
        ensemble.start_all()?;
        ensemble.wait_for_log(3, "refusing a leader")?;
        assert_eq!(ensemble.member(3).health(), None);
        ensemble.member_mut(3).kill9()?;
        ensemble.member(3).wipe()?;
        ensemble.rejoin(3)?;
        ensemble.wait_until_in_sync()?;
        assert_eq!(backup(ports[2], &home)?.digest, backup(ports[0], &home)?.digest);
        assert_eq!(ensemble.member(3).health().map(|health| health.znodes), Some(znodes));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn http_restore_is_durable_when_it_returns() -> TestResult {
    let (mut server, http) = http::server(&[])?;
    create_with_retry(&server.connect().await?, "/before").await?;
    let file = snapshot(http, "")?.body;
    for (user, body, status) in
        [(None, &file[..], 401), (Some("ann:pw"), &file, 403), (Some(SUPER_USER), &file[..file.len() / 2], 400)]
    {
        assert_eq!(http.send("POST", "/commands/restore", user, body)?.status, status);
    }
    for is_killed in [true, false] {
        create_with_retry(&server.connect().await?, "/after").await?;
        assert_eq!(upload(http, "", &file)?.status, 200);
        if is_killed {
            server.kill_and_restart()?;
        }
        http.wait_until_ok("/readyz")?;
        assert_eq!(znodes(&server.connect_string()).await?, ["before", "zookeeper"]);
    }
    let folders = std::fs::read_dir(server.data_dir().join("version-2"))?.flatten();
    assert_eq!(folders.filter(|folder| folder.file_name().to_string_lossy().starts_with("before-restore.")).count(), 2);
    Ok(())
}

/// Regression test: a backup that started between the two phases of a restore made its member refuse the commit, so
/// only the other members were restored.
#[tokio::test(flavor = "multi_thread")]
async fn running_backup_does_not_block_the_commit_of_a_restore() -> TestResult {
    let (server, http) = http::server(&[])?;
    let file = snapshot(http, "")?.body;
    // The download must exceed the socket buffers, so that it stalls while nothing reads it.
    let client = server.connect().await?;
    for _ in 0..32 {
        client.create("/large-", vec![7; 1_000_000], CreateMode::PersistentSequential).await?;
    }
    drop(client);
    let zxid = upload(http, "?step=stage", &file)?.json()["new_zxid"].clone();
    let mut download = http.connect()?;
    write!(
        download,
        "GET /commands/snapshot HTTP/1.0\r\nHost: localhost\r\nAuthorization: digest {SUPER_USER}\r\n\r\n"
    )?;
    download.read_exact(&mut [0; 1])?;
    assert_eq!(upload(http, &format!("?step=commit&zxid={zxid}"), &[])?.status, 200);
    http.wait_until_ok("/readyz")?;
    assert_eq!(znodes(&server.connect_string()).await?, ["zookeeper"]);
    Ok(())
}

/// Regression test: a server that still ran with its previous certificate accepted a restore, and then exited because
/// its restart could not load the key store.
#[test]
fn restore_is_refused_while_the_key_store_is_unusable() -> TestResult {
    let authority = CertificateAuthority::new()?;
    let store = authority.key_store("server")?.display().to_string();
    let (_server, http) = http::server(&[
        ("client.portUnification", "true"),
        ("ssl.clientAuth", "none"),
        ("ssl.keyStore.location", store.as_str()),
    ])?;
    let file = snapshot(http, "")?.body;
    std::fs::write(&store, "")?;
    for query in ["?step=stage", ""] {
        assert_eq!(upload(http, query, &file)?.status, 409, "{query}");
    }
    authority.key_store("server")?;
    assert_eq!(upload(http, "", &file)?.status, 200);
    Ok(())
}

/// Regression test: while the backup was sent to the second member, the first one restarted and rejoined the old
/// leader, which overwrote its restored data.
#[tokio::test(flavor = "multi_thread")]
async fn one_command_restores_a_running_ensemble_from_50_mb() -> TestResult {
    let (home, (builder, ports)) = (tempfile::tempdir()?, http::three_members()?);
    let mut ensemble = builder.dynamic().start()?;
    let client = ensemble.connect().await?;
    create_with_retry(&client, "/before").await?;
    for _ in 0..50 {
        client.create("/before/", vec![7; 1_000_000], CreateMode::PersistentSequential).await?;
    }
    ensemble.wait_until_in_sync()?;
    let saved = backup(ports[0], &home)?;
    // The restore ends this session, and with it the writes.
    let writer = tokio::spawn(write_forever(client.bind_session(), 0));
    let output = restore_running(&saved.file, &ports, &["--without-ephemerals"])?;
    writer.abort();
    assert_eq!(output.code, 0, "{output:?}\n{}", ensemble.log_tails());
    for phase in ["restored", "after kill -9"] {
        for member in ensemble.members() {
            assert_eq!(znodes(&member.connect_string()).await?, ["before", "zookeeper"], "{phase}");
            assert!(member.log().contains("before-restore.") && !member.log().contains("leader's snapshot"));
        }
        ensemble.kill_members(&[1, 2, 3])?;
        ensemble.start_all_and_wait()?;
    }
    assert_eq!(backup(ports[2], &home)?.digest, saved.digest);
    Ok(())
}

/// Starts a proxy for a member's HTTP port that runs `action` before it forwards the upload of a backup.
async fn before_staging<F: Future<Output = TestResult> + Send>(
    member: AdminHttpClient,
    action: impl Fn() -> F + Send + 'static,
) -> TestResult<AdminHttpClient> {
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let port = AdminHttpClient(proxy.local_addr()?.port());
    tokio::spawn(async move {
        while let Ok((mut downstream, _)) = proxy.accept().await {
            let mut head = [0; 64];
            downstream.peek(&mut head).await?;
            if String::from_utf8_lossy(&head).contains("step=stage") {
                action().await?;
            }
            let mut upstream = tokio::net::TcpStream::connect(("127.0.0.1", member.0)).await?;
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut downstream, &mut upstream).await });
        }
        TestResult::Ok(())
    });
    Ok(port)
}

/// Regression test: a member that joined during the uploads was not restored, but the restore reported success.
#[tokio::test(flavor = "multi_thread")]
async fn reconfig_during_the_uploads_aborts_the_restore() -> TestResult {
    let (home, (builder, ports)) = (tempfile::tempdir()?, http::three_members()?);
    let ensemble = builder.dynamic().start()?;
    let client = ensemble.connect_to(&[1]).await?;
    let file = backup(ports[0], &home)?.file;
    let join = move || {
        let client = client.clone();
        async move {
            let change = ReconfigBuilder::incremental().join(4, "127.0.0.1:1:2:observer;3".parse()?);
            client.reconfigure(&change).await?;
            Ok(client.sync("/").await.map(drop)?)
        }
    };
    let urls = [ports[0], ports[1], before_staging(ports[2], join).await?];
    restore_running(&file, &urls, &[])?.assert_exit(1, "changed during the upload");
    Ok(())
}

/// Regression test: a member that reached the backup's new epoch during the uploads refused the commit, but the other
/// members were restored.
#[tokio::test(flavor = "multi_thread")]
async fn new_epoch_during_the_uploads_aborts_the_restore() -> TestResult {
    let (home, (builder, ports)) = (tempfile::tempdir()?, http::three_members()?);
    let ensemble = builder.start()?;
    let file = backup(ports[0], &home)?.file;
    let epoch_file = ensemble.member(1).version_dir().join("acceptedEpoch");
    // Member 1 accepts a new epoch while member 3 receives the backup.
    let accept_epoch = move || {
        let epoch_file = epoch_file.clone();
        async move { Ok(std::fs::write(epoch_file, "1000")?) }
    };
    let urls = [ports[0], ports[1], before_staging(ports[2], accept_epoch).await?];
    restore_running(&file, &urls, &["--epochs-ahead", "1"])?.assert_exit(1, "reached epoch 1000");
    Ok(())
}

/// Regression test: a second `menagerie restore` that failed deleted the files that the first had staged. The first
/// then restored only some of the members.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_restores_do_not_restore_only_some_members() -> TestResult {
    let (home, (builder, ports)) = (tempfile::tempdir()?, http::three_members()?);
    let ensemble = builder.start()?;
    let client = ensemble.connect_to(&[1]).await?;
    let file = backup(ports[0], &home)?.file;
    create_with_retry(&client, "/after").await?;

    // A run that uploads nothing leaves the staged file alone.
    let zxid = upload(ports[0], "?step=stage", &std::fs::read(&file)?)?.json()["new_zxid"].clone();
    assert_eq!(restore_running(&file, &ports[..2], &[])?.code, 1);
    assert_eq!(upload(ports[0], "?step=status", &[])?.json()["staged_zxid"], zxid);

    // Member 1 loses its staged file while member 3 receives its own.
    let abort = move || async move { upload(ports[0], "?step=abort", &[]).map(drop).map_err(Into::into) };
    let urls = [ports[0], ports[1], before_staging(ports[2], abort).await?];
    restore_running(&file, &urls, &[])?.assert_exit(1, "Nothing was changed");
    for port in ports {
        let status = upload(port, "?step=status", &[])?.json();
        assert!(status["zxid"].as_i64() < zxid.as_i64(), "{status}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_of_some_members_is_refused_or_visible() -> TestResult {
    let (home, (builder, ports)) = (tempfile::tempdir()?, http::three_members()?);
    let mut ensemble = builder.start()?;
    let client = ensemble.connect_to(&[1]).await?;
    create_with_retry(&client, "/before").await?;
    let file = backup(ports[0], &home)?.file;
    create_with_retry(&client, "/after").await?;
    let bytes = std::fs::read(&file)?;
    assert_eq!(upload(ports[0], "?force=true", &bytes)?.status, 409);
    for (ports, options, message) in [
        (&ports[..2], &[][..], "the members [3] are not listed"),
        (&ports[..1], &["--allow-missing-members"], "do not form a quorum"),
        (&[ports[0], ports[1], ports[1]], &[], "the same member"),
    ] {
        restore_running(&file, ports, options)?.assert_exit(1, message);
    }

    // Simulate a `menagerie restore` that is killed after it has committed the restore on only one member. The old and
    // the restored history must not overwrite each other.
    ensemble.wait_until_in_sync()?;
    let zxid = &upload(ports[0], "?step=stage", &bytes)?.json()["new_zxid"];
    assert_eq!(upload(ports[0], &format!("?step=commit&zxid={zxid}"), &[])?.status, 200);
    ensemble.wait_for_log(1, "refusing a leader")?;
    assert_eq!(ensemble.member(1).health(), None);
    assert_eq!(znodes(&ensemble.connect_string_of(&[2, 3])).await?, ["after", "before", "zookeeper"]);

    let output = restore_running(&file, &ports, &[])?;
    assert_eq!(output.code, 0, "{output:?}\n{}", ensemble.log_tails());
    for member in ensemble.members() {
        assert_eq!(znodes(&member.connect_string()).await?, ["before", "zookeeper"]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_repairs_members_with_damaged_epoch_files() -> TestResult {
    let (home, (builder, ports)) = (tempfile::tempdir()?, http::three_members()?);
    let mut ensemble = builder.start()?;
    create_with_retry(&ensemble.connect_to(&[1]).await?, "/before").await?;
    let file = backup(ports[0], &home)?.file;
    ensemble.kill_members(&[1, 2, 3])?;
    for member in ensemble.members() {
        std::fs::write(member.version_dir().join("acceptedEpoch"), "damaged")?;
    }
    ensemble.start_all()?;
    for port in ports {
        port.wait("/readyz", |reply| reply.text().contains("may have lost data"))?;
    }
    let output = restore_running(&file, &ports, &[])?;
    assert_eq!(output.code, 0, "{output:?}\n{}", ensemble.log_tails());
    assert_eq!(znodes(&ensemble.connect_string()).await?, ["before", "zookeeper"]);
    Ok(())
}

/// Regression test: restored data had no member list until the next snapshot. Members that restarted with their
/// original `zoo.cfg`, as in recreated containers, went back to the list from before a reconfig.
#[tokio::test(flavor = "multi_thread")]
async fn restored_data_keeps_the_reconfigured_members() -> TestResult {
    for (is_online, has_outdated_list) in [(true, false), (false, false), (false, true)] {
        let (home, (builder, ports)) = (tempfile::tempdir()?, http::three_members()?);
        let mut ensemble = builder.dynamic().prepare()?;
        let zoo_cfg = |member: &MemberProcess| std::fs::read_to_string(member.config_path());
        let originals = ensemble.members().iter().map(zoo_cfg).collect::<Result<Vec<_>, _>>()?;
        ensemble.start_all_and_wait()?;
        let change = ReconfigBuilder::incremental().join(4, "127.0.0.1:1:2:observer;3".parse()?);
        let (members, _) = ensemble.connect().await?.reconfigure(&change).await?;
        let suffix = format!(".dynamic.{:x}", members.version);
        let is_saved = |member: &MemberProcess| zoo_cfg(member).is_ok_and(|text| text.contains(&suffix));
        ensemble.wait_until("the new list is not saved", |all| all.members().iter().all(is_saved))?;
        ensemble.wait_until_in_sync()?;

        let file = backup(ports[0], &home)?.file;
        if is_online {
            let output = restore_running(&file, &ports, &["--allow-missing-members"])?;
            assert_eq!(output.code, 0, "{output:?}");
        } else {
            ensemble.kill_members(&[1, 2, 3])?;
            for (member, original) in ensemble.members().iter().zip(&originals) {
                let current = zoo_cfg(member)?;
                member.wipe()?;
                std::fs::write(member.config_path(), if has_outdated_list { original } else { &current })?;
                assert_eq!(restore(&file, member, &[])?.code, 0);
                assert_eq!(has_member_4_in_a_snapshot(member), !has_outdated_list);
                std::fs::write(member.config_path(), current)?;
            }
            if has_outdated_list {
                // Give member 1 its configuration from before the reconfig, so that it must get the current member list
                // from its peers.
                std::fs::write(ensemble.members()[0].config_path(), &originals[0])?;
            }
            ensemble.start_all_and_wait()?;
            let have_list = |it: &ProcessEnsemble| it.members().iter().all(has_member_4_in_a_snapshot);
            ensemble.wait_until("no snapshot has the list", have_list)?;
        }

        ensemble.kill_members(&[1, 2, 3])?;
        for (member, text) in ensemble.members().iter().zip(originals) {
            std::fs::write(member.config_path(), text)?;
        }
        ensemble.start_all_and_wait()?;
        assert_eq!(ensemble.connect().await?.config().await?.0, members, "online: {is_online}");
    }
    Ok(())
}

fn has_member_4_in_a_snapshot(member: &MemberProcess) -> bool {
    let files = std::fs::read_dir(member.version_dir()).into_iter().flatten().flatten();
    let mut snapshots = files.filter(|file| file.file_name().to_string_lossy().starts_with("snapshot."));
    snapshots
        .any(|file| std::fs::read(file.path()).is_ok_and(|data| String::from_utf8_lossy(&data).contains("server.4=")))
}

/// Regression test: interrupting `menagerie backup` with Ctrl-C left its temporary file behind.
#[test]
fn interrupted_backup_leaves_no_file() -> TestResult {
    let (home, listener) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?);
    let mut command = binary::command()?;
    command.args(["backup", "--server", &listener.local_addr()?.to_string()]).arg(home.path().join("zk.backup"));
    let mut child = process::KillOnDrop(command.spawn()?);
    let (mut stream, _) = listener.accept()?;
    stream.read_exact(&mut [0; 4])?;
    stream.write_all(b"HTTP/1.1 200 OK\r\nlast_zxid: 0x1\r\nContent-Length: 1000\r\n\r\nZKSN")?;
    assert_eq!(home.path().read_dir()?.count(), 1);
    process::signal(child.id(), "INT")?;
    let status = child.wait()?;
    assert_eq!((home.path().read_dir()?.count(), status.code()), (0, Some(1)));
    Ok(())
}

#[test]
fn snapshots_are_rate_limited_and_a_failed_backup_keeps_the_old_file() -> TestResult {
    let (_server, http) =
        http::server(&[("admin.snapshot.minIntervalSeconds", "3600"), ("admin.restore.enabled", "false")])?;
    let kept = snapshot(http, "?streaming=false")?;
    let file = PathBuf::from(kept.json()["file"].as_str().ok_or("no file")?);
    assert_eq!((snapshot(http, "")?.status, upload(http, "", &[])?.status), (429, 503));
    assert_eq!(http.get("/metrics")?.sample("snapshot_rate_limited_count"), Some(1.0));
    offline::run(&["backup", "--server", &format!("127.0.0.1:{}", http.0)], &[&file])?.assert_exit(1, "--auth-file");
    assert!(kept.head.contains(&format!("snapshot_size: {}\r", file.metadata()?.len())), "{}", kept.head);
    Ok(())
}

/// A backup file, with the zxid and digest that `menagerie backup` reported for it.
struct TestBackup {
    file: PathBuf,
    zxid: String,
    digest: String,
}

fn backup(http: AdminHttpClient, home: &tempfile::TempDir) -> TestResult<TestBackup> {
    let (auth, file) =
        (home.path().join("auth"), home.path().join(format!("backup-{}", home.path().read_dir()?.count())));
    std::fs::write(&auth, format!("{SUPER_USER}\n"))?;
    let output =
        offline::run(&["backup", "--server", &format!("http://127.0.0.1:{}", http.0), "--auth-file"], &[&auth, &file])?;
    assert_eq!(output.code, 0, "{output:?}");
    let after = |word| output.stdout.split([' ', ',']).skip_while(|it| *it != word).nth(1).ok_or(word);
    Ok(TestBackup { file, zxid: after("zxid")?.to_owned(), digest: after("digest")?.to_owned() })
}

fn restore(file: &Path, member: &MemberProcess, options: &[&str]) -> std::io::Result<OfflineToolRunResult> {
    offline::run(&[&["restore"], options].concat(), &[file, &member.config_path()])
}

/// Runs `menagerie restore --server` on the members with these ports.
fn restore_running(file: &Path, ports: &[AdminHttpClient], options: &[&str]) -> std::io::Result<OfflineToolRunResult> {
    let urls: Vec<String> = ports.iter().map(|http| format!("http://127.0.0.1:{}", http.0)).collect();
    let auth = file.with_file_name("auth");
    offline::run(&[&["restore", "--server", &urls.join(",")][..], options, &["--auth-file"]].concat(), &[&auth, file])
}

fn snapshot(http: AdminHttpClient, query: &str) -> std::io::Result<HttpResponse> {
    http.send("GET", &format!("/commands/snapshot{query}"), Some(SUPER_USER), &[])
}

fn upload(http: AdminHttpClient, query: &str, file: &[u8]) -> std::io::Result<HttpResponse> {
    http.send("POST", &format!("/commands/restore{query}"), Some(SUPER_USER), file)
}

async fn znodes(hosts: &str) -> TestResult<Vec<String>> {
    let mut names = client::connect(hosts).await?.get_children("/").await?;
    names.sort();
    Ok(names)
}

/// Creates, updates and deletes znodes in a loop to generate load, until the session expires.
async fn write_forever(client: Client, writer: u32) {
    for round in 0..u32::MAX {
        let path = |round: u32| format!("/{writer}-{round}");
        let _ = client.create(&path(round), vec![7; 1000], CreateMode::Persistent).await;
        let _ = client.set_data(&path(round / 2), round.to_string(), -1).await;
        if client.delete(&path(round / 3), -1).await.is_err_and(|error| error.is_session_expired()) {
            return;
        }
    }
}

/// Regression test: a backup was written until the disk was completely full, which could stop the server.
#[tokio::test(flavor = "multi_thread")]
async fn backup_that_does_not_fit_is_refused() -> TestResult {
    let Some(disk) = menagerie_integration::harness::tmpfs::SmallTmpfs::mount(4)? else { return Ok(()) };
    let (builder, ports) = http::three_members()?;
    let mut ensemble = builder.set("autopurge.purgeInterval", "0").prepare()?;
    std::os::unix::fs::symlink(disk.path(), ensemble.member(1).version_dir())?;
    ensemble.start_all_and_wait()?;
    let client = ensemble.connect_to(&[1]).await?;
    for n in 0..4 {
        client.create(&format!("/n{n}"), vec![1; 550_000], CreateMode::Persistent).await?;
    }
    assert_eq!(snapshot(ports[0], "")?.status, 507);
    assert!(!ensemble.member(1).log().contains("No space left"));
    Ok(())
}
