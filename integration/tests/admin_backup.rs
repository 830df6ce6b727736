//! Backups from servers that run, and restores by the command and over HTTP.

use std::path::{Path, PathBuf};

use menagerie_core::client::Client;
use menagerie_core::wire::CreateMode;
use menagerie_integration::ensemble::client::create;
use menagerie_integration::ensemble::{Ensemble, Member};
use menagerie_integration::http::{self, Http, Reply, SUPER};
use menagerie_integration::offline::{self, Said};
use menagerie_integration::{LONG_SESSION, TestResult};
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_load_is_one_moment_and_a_restore_of_it_survives_kill_9() -> TestResult {
    let (home, (plan, ports)) = (tempfile::tempdir()?, http::three()?);
    let mut old = plan.dynamic().set("snapCount", "1000").start()?;
    let (client, mut load) = (old.connect().await?, JoinSet::new());
    for writer in 0..8 {
        load.spawn(write_for_ever(client.clone(), writer));
    }
    ports[0].wait("/metrics", |reply| reply.sample("snapshottime_count") >= Some(2.0))?;
    let taken = [backup(ports[0], &home)?, backup(ports[1], &home)?, backup(ports[2], &home)?];
    load.shutdown().await;
    let last = old.wait_for_one_state()?;
    kill_all(&mut old)?;
    // The leader has logged with each transaction that did not fail what the digest is after it.
    let log = offline::run_json(&["log", "dump"], &[&old.member(3).data_dir()])?;
    for Taken { zxid, digest, .. } in &taken[..] {
        let logged = log.iter().rev().skip_while(|txn| txn["zxid"] != *zxid).find_map(|txn| txn["digest"].as_str());
        assert_eq!(logged.ok_or("no such transaction")?, format!("{digest:#x}"));
        println!("backup at {zxid}: digest {digest}, as in the log, which went on to {last}");
    }

    let (plan, ports) = http::three()?;
    let mut new = plan.dynamic().prepare()?;
    for member in new.members() {
        assert_eq!(restore(&taken[1].file, member, &[])?.code, 0);
    }
    for when in ["restored", "after kill -9"] {
        new.start_all()?;
        new.wait_until_all_serve()?;
        for http in ports {
            assert_eq!(backup(http, &home)?.digest, taken[1].digest, "{when}");
        }
        println!("{when}: digest {} at all three", taken[1].digest);
        assert!(new.member(1).health().ok_or("it does not serve")?.zxid > last, "no zxid repeats");
        kill_all(&mut new)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn histories_are_not_mixed() -> TestResult {
    let (home, (source, http)) = (tempfile::tempdir()?, http::server(&[])?);
    let client = connect(&source.connect_string()).await?;
    client.create("/ephemeral", "", CreateMode::Ephemeral).await?;
    let first = backup(http, &home)?;
    create(&client, "/later").await?;
    let second = backup(http, &home)?;
    let refused = |said: Said, words: &str| assert!(said.code == 1 && said.err.contains(words), "{said:?}");
    refused(offline::run(&["restore"], &[&first.file, &source.configuration()])?, "in use");

    // Whichever of the two has the higher zxid, a member that was given the wrong one ends with the data of the others.
    for (right, wrong, znodes) in [(&first, &second, 6), (&second, &first, 7)] {
        let (plan, ports) = http::three()?;
        let mut ensemble = plan.prepare()?;
        for id in [1, 2] {
            assert_eq!(restore(&right.file, ensemble.member(id), &["--without-ephemerals"])?.code, 0);
        }
        refused(restore(&wrong.file, ensemble.member(1), &[])?, "holds data already");
        [1, 2].into_iter().try_for_each(|id| ensemble.member_mut(id).start())?;
        ensemble.wait_until_all_serve()?;
        create(&connect(&ensemble.connect_string_of(&[1, 2])).await?, "/new").await?;
        refused(restore(&wrong.file, ensemble.member(3), &[])?, "server.1 is running");
        assert_eq!(
            restore(&wrong.file, ensemble.member(3), &["--without-ephemerals", "--ignore-running-members"])?.code,
            0
        );
        ensemble.start_all()?;
        ensemble.wait_until_all_serve()?;
        ensemble.wait_for_one_state()?;
        assert_eq!(backup(ports[2], &home)?.digest, backup(ports[0], &home)?.digest);
        assert_eq!(ensemble.member(3).health().map(|health| health.znodes), Some(znodes));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_over_http_is_on_disk_when_it_is_answered() -> TestResult {
    let (mut server, http) = http::server(&[])?;
    create(&connect(&server.connect_string()).await?, "/before").await?;
    let file = snapshot(http, "")?.body;
    for (user, body, status) in
        [(None, &file[..], 401), (Some("ann:pw"), &file, 403), (Some(SUPER), &file[..file.len() / 2], 400)]
    {
        assert_eq!(http.send("POST", "/commands/restore", user, body)?.status, status);
    }
    for is_killed in [true, false] {
        create(&connect(&server.connect_string()).await?, "/after").await?;
        assert_eq!(upload(http, "", &file)?.status, 200);
        if is_killed {
            server.kill()?;
            server.start_again()?;
        }
        http.wait("/readyz", |reply| reply.status == 200)?;
        assert_eq!(znodes(&server.connect_string()).await?, ["before", "zookeeper"]);
    }
    let folders = std::fs::read_dir(server.data_dir().join("version-2"))?.flatten();
    assert_eq!(folders.filter(|folder| folder.file_name().to_string_lossy().starts_with("before-restore.")).count(), 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_quorum_is_restored_only_when_told_and_then_as_a_whole() -> TestResult {
    let (plan, ports) = http::three()?;
    let mut ensemble = plan.start()?;
    let client = connect(&ensemble.connect_string_of(&[1])).await?;
    create(&client, "/before").await?;
    let file = snapshot(ports[0], "")?.body;
    create(&client, "/after").await?;
    assert_eq!(upload(ports[0], "", &file)?.status, 409);
    assert_eq!(upload(ports[0], "?force=true", &file)?.status, 200);
    // The first may have been elected already.
    let second = upload(ports[1], "?force=true", &file)?;
    assert!(second.status == 200 || second.text().contains("nothing is left to do"), "{}", second.text());
    ensemble.wait("the new history", |all| {
        all.members().iter().all(|it| it.health().is_some_and(|it| it.zxid.epoch() > 1000)).then_some(())
    })?;
    assert!(upload(ports[2], "?force=true", &file)?.text().contains("nothing is left to do"));
    kill_all(&mut ensemble)?;
    ensemble.start_all()?;
    ensemble.wait_until_all_serve()?;
    for member in ensemble.members() {
        assert_eq!(znodes(&member.connect_string()).await?, ["before", "zookeeper"]);
    }
    // A member without a leader cannot know that the others have none.
    [2, 3].into_iter().try_for_each(|id| ensemble.member_mut(id).kill9())?;
    ports[0].wait("/readyz", |reply| reply.status == 503)?;
    assert!(upload(ports[0], "", &file)?.text().contains("?force=true"));
    Ok(())
}

#[test]
fn snapshots_are_limited_and_a_refused_one_leaves_the_old_file() -> TestResult {
    let (_server, http) =
        http::server(&[("admin.snapshot.minIntervalSeconds", "3600"), ("admin.restore.enabled", "false")])?;
    let kept = snapshot(http, "?streaming=false")?;
    let file = PathBuf::from(kept.json()["file"].as_str().ok_or("no file")?);
    assert_eq!((snapshot(http, "")?.status, upload(http, "", &[])?.status), (429, 503));
    assert_eq!(http.get("/metrics")?.sample("snapshot_rate_limited_count"), Some(1.0));
    let said = offline::run(&["backup", "--server", &format!("127.0.0.1:{}", http.0)], &[&file])?;
    assert!(said.code == 1 && said.err.contains("--auth-file"), "{said:?}");
    assert!(kept.head.contains(&format!("snapshot_size: {}\r", file.metadata()?.len())), "{}", kept.head);
    Ok(())
}

/// A backup, and the moment that it names.
struct Taken {
    file: PathBuf,
    zxid: String,
    digest: u64,
}

fn backup(http: Http, home: &tempfile::TempDir) -> TestResult<Taken> {
    let (auth, file) =
        (home.path().join("auth"), home.path().join(format!("backup-{}", home.path().read_dir()?.count())));
    std::fs::write(&auth, format!("{SUPER}\n"))?;
    let said =
        offline::run(&["backup", "--server", &format!("http://127.0.0.1:{}", http.0), "--auth-file"], &[&auth, &file])?;
    assert_eq!(said.code, 0, "{said:?}");
    let after = |word| said.out.split([' ', ',']).skip_while(|it| *it != word).nth(1).ok_or(word);
    Ok(Taken { file, zxid: after("zxid")?.to_owned(), digest: after("digest")?.parse()? })
}

fn restore(file: &Path, member: &Member, options: &[&str]) -> std::io::Result<Said> {
    offline::run(&[&["restore"], options].concat(), &[file, &member.configuration()])
}

fn snapshot(http: Http, query: &str) -> std::io::Result<Reply> {
    http.send("GET", &format!("/commands/snapshot{query}"), Some(SUPER), &[])
}

fn upload(http: Http, query: &str, file: &[u8]) -> std::io::Result<Reply> {
    http.send("POST", &format!("/commands/restore{query}"), Some(SUPER), file)
}

fn kill_all(ensemble: &mut Ensemble) -> std::io::Result<()> {
    ensemble.ids().into_iter().try_for_each(|id| ensemble.member_mut(id).kill9())
}

async fn connect(hosts: &str) -> TestResult<Client> {
    Ok(Client::builder().hosts(hosts).session_timeout(LONG_SESSION).connect().await?)
}

async fn znodes(hosts: &str) -> TestResult<Vec<String>> {
    let mut names = connect(hosts).await?.get_children("/").await?;
    names.sort();
    Ok(names)
}

/// Creates, changes and deletes; what fails is load, too.
async fn write_for_ever(client: Client, writer: u32) {
    for round in 0..u32::MAX {
        let path = |round: u32| format!("/{writer}-{round}");
        let _ = client.create(&path(round), vec![7; 1000], CreateMode::Persistent).await;
        let _ = client.set_data(&path(round / 2), round.to_string(), -1).await;
        let _ = client.delete(&path(round / 3), -1).await;
    }
}
