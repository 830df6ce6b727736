//! Tests members that have lost acknowledged writes. Such a member does not vote, repairs itself from the leader, and
//! says why if there is no safe quorum. A standalone server refuses to start.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use menagerie_core::client::Client;
use menagerie_core::wire::{CreateMode, Zxid};
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::server::ServerProcess;
use menagerie_integration::harness::{http, offline, process, requirement};

use super::damaged_members::{BEYOND_DIFF_WINDOW, connect, count, create_znodes, written_len};
use super::liveness::three;

/// The number of znodes that `lagging_ensemble` creates in each epoch.
const BATCH: usize = 20;
/// The text by which a member reports that member 1 has no vote.
const NO_VOTE: &str = "members [1] may have lost acknowledged writes";

#[tokio::test(flavor = "multi_thread")]
async fn member_without_its_oldest_log_heals() -> TestResult {
    check_heals(|files| Ok(fs::remove_file(&files.logs[0])?)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_middle_log_heals() -> TestResult {
    check_heals(|files| Ok(fs::remove_file(&files.logs[1])?)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_its_newest_log_heals() -> TestResult {
    check_heals(|files| Ok(fs::remove_file(files.newest_log())?)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_an_empty_log_directory_heals() -> TestResult {
    check_heals(|files| Ok(fs::remove_dir_all(&files.log_dir)?)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_an_empty_data_directory_heals() -> TestResult {
    check_heals(|files| Ok(fs::remove_dir_all(&files.snap_dir)?)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_any_file_heals() -> TestResult {
    check_heals(|files| Ok([&files.snap_dir, &files.log_dir].into_iter().try_for_each(fs::remove_dir_all)?)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_its_epoch_files_heals() -> TestResult {
    let names = ["acceptedEpoch", "currentEpoch"];
    check_heals(|files| Ok(names.iter().try_for_each(|name| fs::remove_file(files.snap_dir.join(name)))?)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_a_damaged_snapshot_heals() -> TestResult {
    check_heals(|files| files.snapshots.iter().try_for_each(|path| edit(path, |bytes, end| bytes[end / 2] ^= 4))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_a_lost_tail_heals() -> TestResult {
    check_heals(|files| edit(files.newest_log(), |bytes, end| bytes[end / 2..].fill(0))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_a_zeroed_block_heals() -> TestResult {
    check_heals(|files| edit(files.newest_log(), |bytes, _| bytes[4096..8192].fill(0))).await
}

/// Also removes the `watermarks` file, which records how far the log was durable, as if a power failure had kept that
/// file from reaching the disk.
#[tokio::test(flavor = "multi_thread")]
async fn member_with_a_flipped_bit_in_its_last_record_heals() -> TestResult {
    check_heals(|files| {
        let _ = fs::remove_file(files.snap_dir.join("watermarks"));
        edit(files.newest_log(), |bytes, end| bytes[end - 20] ^= 1)
    })
    .await
}

/// Applies `damage` to member 1's files while member 2 lags and member 3, which has the only other copy of the last
/// writes, is down. Checks that member 1 has no vote until member 3 returns, and then recovers all writes and keeps its
/// damaged files.
async fn check_heals(damage: impl FnOnce(&MemberDataFiles) -> TestResult) -> TestResult {
    let (mut ensemble, client) = lagging_ensemble(three()?).await?;
    damage(&MemberDataFiles::of(&ensemble, 1)?)?;
    let damaged = MemberDataFiles::of(&ensemble, 1)?;
    // The member must keep all its remaining files, except `snapshot.0` (the empty tree) if no log remains.
    let snapshots = damaged.snapshots.iter().filter(|path| !path.ends_with("snapshot.0") || !damaged.logs.is_empty());
    let contents = snapshots.chain(&damaged.logs).map(fs::read).collect::<Result<Vec<_>, _>>()?;
    ensemble.start_members(&[1, 2])?;
    wait_for_no_vote(&mut ensemble)?;
    ensemble.rejoin(3)?;
    ensemble.wait_until_consistent()?;
    assert_eq!(count(&client).await?, 4 * BATCH);
    let (kept, log) = (damaged.kept_files()?, ensemble.member(1).log());
    for bytes in contents {
        let path = kept.iter().find(|path| fs::read(path).is_ok_and(|kept| kept == bytes)).ok_or("a file is gone")?;
        assert!(log.contains(&path.with_file_name("").components().as_path().display().to_string()), "{log}");
    }
    // The repair is durable, and the member votes again.
    ensemble.kill_members(&[1, 3])?;
    ensemble.rejoin(1)?;
    assert_eq!(count(&client).await?, 4 * BATCH);
    Ok(())
}

/// Regression test: if the damaged files were deleted while the member waited for a leader, it could not save the
/// leader's epoch or snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn damaged_member_heals_although_its_directories_are_deleted_while_it_waits() -> TestResult {
    let (mut ensemble, client) = lagging_ensemble(three()?).await?;
    let files = MemberDataFiles::of(&ensemble, 1)?;
    fs::remove_file(files.newest_log())?;
    ensemble.start_members(&[1, 2])?;
    wait_for_no_vote(&mut ensemble)?;
    [&files.snap_dir, &files.log_dir].into_iter().try_for_each(|dir| fs::rename(dir, dir.with_extension("deleted")))?;
    ensemble.rejoin(3)?;
    ensemble.wait_until_consistent()?;
    ensemble.kill_members(&[1, 3])?;
    ensemble.rejoin(1)?;
    assert_eq!(count(&client).await?, 4 * BATCH);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ensemble_without_a_safe_quorum_says_why_until_the_loss_is_accepted() -> TestResult {
    let (builder, [admin, ..]) = http::three_members()?;
    let (mut ensemble, client) = lagging_ensemble(builder).await?;
    drop(client);
    fs::remove_dir_all(MemberDataFiles::of(&ensemble, 1)?.log_dir)?;
    ensemble.start_members(&[1, 2])?;
    wait_for_no_vote(&mut ensemble)?;
    ensemble.wait_for_log(2, "no safe quorum")?;
    // Poll member 1: although member 2 has logged the reason, member 1 may not have opened its HTTP port or received
    // member 2's vote yet.
    admin.wait("/readyz", |reply| reply.text().contains("members [3] do not respond"))?;
    let status = offline::run(&["status"], &[&ensemble.member(1).config_path()])?;
    let ready = admin.get("/readyz")?;
    assert_eq!((status.code, ready.status, ensemble.leader()), (1, 503, None));
    for text in [status.stderr, ready.text()] {
        for part in ["had been written", NO_VOTE, "members [3] do not respond", "menagerie accept-loss"] {
            assert!(text.contains(part), "{text}");
        }
    }
    offline::run(&["accept-loss"], &[&ensemble.member(2).config_path()])?.assert_exit(1, "no loss is recorded");
    offline::run(&["accept-loss"], &[&ensemble.member(1).config_path()])?.assert_exit(1, "--empty");
    offline::run(&["accept-loss", "--empty"], &[&ensemble.member(1).config_path()])?.assert_exit(0, "");
    assert_eq!(ensemble.wait_until_all_serve()?, 2);
    let client = ensemble.connect_to(&[1, 2]).await?;
    create_znodes(&client, 1).await?;
    // With its `committedZxid` file, member 3 might know that the lost writes were committed, and refuse the leader.
    let _ = fs::remove_file(ensemble.member(3).version_dir().join("committedZxid"));
    ensemble.rejoin(3)?;
    ensemble.wait_until_consistent()?;
    assert_eq!(count(&client).await?, 3 * BATCH + 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_returns_after_an_accepted_loss_keeps_the_writes_and_says_so() -> TestResult {
    let (mut ensemble, client) = lagging_ensemble(three()?).await?;
    ensemble.start_and_wait(&[1, 3])?;
    drop(client);
    // Stop member 3 gracefully so that its `committedZxid` file is up to date. When it restarts below, it needs that
    // file to detect that the new leader is missing committed writes.
    ensemble.member_mut(3).terminate()?;
    ensemble.kill_members(&[1])?;
    fs::remove_dir_all(MemberDataFiles::of(&ensemble, 1)?.log_dir)?;
    ensemble.start_members(&[1, 2])?;
    wait_for_no_vote(&mut ensemble)?;
    offline::run(&["accept-loss", "--empty"], &[&ensemble.member(1).config_path()])?.assert_exit(0, "");
    ensemble.wait_until_all_serve()?;
    let logs = MemberDataFiles::of(&ensemble, 3)?.logs;
    ensemble.start_members(&[3])?;
    ensemble.wait_until("no refusal was reported", |it| srvr(it, 3).contains("refuses the leader"))?;
    assert_eq!(MemberDataFiles::of(&ensemble, 3)?.logs, logs);
    Ok(())
}

/// A standalone server that has epoch files, as it does after a restore, must be able to join an ensemble after
/// `menagerie accept-loss`.
#[tokio::test(flavor = "multi_thread")]
async fn standalone_server_can_become_a_member_after_an_accepted_loss() -> TestResult {
    let mut ensemble = three()?.prepare()?;
    let (data_dir, dir) = (ensemble.member(1).data_dir(), ensemble.member(1).version_dir());
    let mut server = ServerProcess::menagerie(&[("dataDir", &data_dir.display().to_string())])?;
    Client::connect(server.connect_string()).await?.create("/lost", "", CreateMode::Persistent).await?;
    server.kill()?;
    ["acceptedEpoch", "currentEpoch"].iter().try_for_each(|name| fs::write(dir.join(name), "0"))?;
    fs::remove_file(dir.join("log.1"))?;
    assert!(server.start_again().is_err());
    assert_eq!(offline::run(&["accept-loss", "--empty"], &[&server.config_path()])?.code, 0);
    server.start_again()?;
    server.kill()?;
    process::run(Command::new("cp").arg("-a").arg(&dir).arg(ensemble.member(2).data_dir()))?;
    ensemble.start_and_wait(&[1, 2])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ensemble_recovers_once_its_log_directories_are_back() -> TestResult {
    let (mut ensemble, client) = lagging_ensemble(three()?).await?;
    let dirs = [1, 2, 3].map(|id| ensemble.member(id).home().join("logs/version-2"));
    dirs.iter().try_for_each(|dir| fs::rename(dir, dir.with_extension("unmounted")))?;
    ensemble.start_all()?;
    let is_down = |it: &ProcessEnsemble| srvr(it, 2).contains("members [1, 2, 3] may have lost");
    ensemble.wait_until("no loss was reported", |it| is_down(it) || it.leader().is_some())?;
    assert_eq!(ensemble.leader(), None);
    ensemble.kill_members(&[1, 2, 3])?;
    dirs.iter().try_for_each(|dir| fs::rename(dir.with_extension("unmounted"), dir))?;
    ensemble.start_all_and_wait()?;
    assert_eq!(count(&client).await?, 4 * BATCH);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_writes_on_all_members_need_no_operator() -> TestResult {
    let (mut ensemble, client) = lagging_ensemble(three()?).await?;
    for id in [1, 2, 3] {
        // Append the start of a record, as a power failure during the next write would leave it.
        let torn = 16..16 + 15 * usize::try_from(id)?;
        edit(MemberDataFiles::of(&ensemble, id)?.newest_log(), |bytes, end| bytes.copy_within(torn, end))?;
    }
    ensemble.start_and_wait(&[1, 2])?;
    assert_eq!(count(&client).await?, 4 * BATCH);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_first_starts_late_joins_and_votes() -> TestResult {
    let mut ensemble = three()?.prepare()?;
    ensemble.start_and_wait(&[1, 2])?;
    let client = connect(&ensemble).await?;
    create_znodes(&client, BATCH).await?;
    ensemble.rejoin(3)?;
    ensemble.kill_members(&[2])?;
    create_znodes(&client, BATCH).await?;
    assert_eq!(MemberDataFiles::of(&ensemble, 3)?.kept_files()?, [] as [PathBuf; 0]);
    Ok(())
}

/// Regression test: the leader sent a DIFF without the transactions of a deleted log, because zxids show no gap between
/// two epochs.
#[tokio::test(flavor = "multi_thread")]
async fn leader_without_an_old_log_sends_no_incomplete_history() -> TestResult {
    let (mut ensemble, client) = lagging_ensemble(three()?.set("snapshotSizeFactor", "100")).await?;
    ensemble.start_members(&[1, 3])?;
    create_znodes(&client, BEYOND_DIFF_WINDOW).await?;
    for id in [1, 3] {
        let logs = MemberDataFiles::of(&ensemble, id)?.logs;
        fs::remove_file(&logs[logs.len() - 2])?;
    }
    ensemble.rejoin(2)?;
    assert_eq!(count(&ensemble.connect_to(&[2]).await?).await?, 4 * BATCH + BEYOND_DIFF_WINDOW);
    Ok(())
}

/// A running member finds that its snapshots are missing when the leader asks it to truncate an uncommitted write.
#[tokio::test(flavor = "multi_thread")]
async fn running_member_that_finds_damage_restarts_and_heals() -> TestResult {
    let mut ensemble = three()?.start()?;
    let leader = ensemble.wait_for_leader()?;
    let others = ensemble.ids_except(leader);
    let client = ensemble.connect_to(&[leader]).await?;
    client.create("/all", "", CreateMode::Persistent).await?;
    create_znodes(&client, BATCH).await?;
    ensemble.wait_until_consistent()?;
    // The leader can commit on its followers' ACKs before it has created its own log.
    let files = ensemble.wait("the leader has no log", |it| {
        MemberDataFiles::of(it, leader).ok().filter(|files| !files.logs.is_empty())
    })?;
    others.iter().try_for_each(|id| ensemble.member(*id).pause())?;
    let _uncommitted = client.create("/all/uncommitted", "", CreateMode::Persistent);
    // Search the log for the znode's name. A larger file would prove nothing, because the leader may be logging earlier
    // writes that it has committed on its followers' ACKs.
    let has_proposal = |log: Vec<u8>| log.windows(12).any(|text| text == b"/uncommitted");
    ensemble.wait_until("the proposal was not logged", |_| fs::read(files.newest_log()).is_ok_and(has_proposal))?;
    ensemble.kill_members(&[1, 2, 3])?;
    ensemble.start_and_wait(&others)?;
    ensemble.kill_members(&others)?;
    ensemble.member_mut(leader).start()?;
    ensemble.wait_until("the member did not start", |it| srvr(it, leader).contains("not currently"))?;
    files.snapshots.iter().try_for_each(fs::remove_file)?;
    ensemble.start_and_wait(&others)?;
    assert!(ensemble.member(leader).log().contains("files are damaged; restarting"), "{}", ensemble.log_tails());
    assert_eq!(count(&ensemble.connect_to(&[leader]).await?).await?, BATCH);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_server_refuses_to_start_until_the_loss_is_accepted() -> TestResult {
    let mut server = ServerProcess::menagerie(&[])?;
    let client = Client::connect(server.connect_string()).await?;
    client.create("/all", "", CreateMode::Persistent).await?;
    for _ in 0..3 {
        create_znodes(&client, BATCH).await?;
        server.kill_and_restart()?;
    }
    let seen = client.exists("/all").await?.ok_or("no /all")?.pzxid;
    server.kill()?;
    fs::remove_file(&offline::files(&server.data_dir(), "log.")?[1])?;
    let refused = server.start_again().err().ok_or("the server started with a gap in its log")?.to_string();
    assert!(refused.contains("missing the transactions between") && refused.contains("accept-loss"), "{refused}");
    assert_eq!(offline::run(&["accept-loss"], &[&server.config_path()])?.code, 0);
    server.start_again()?;
    assert_eq!(count(&client).await?, BATCH);
    let created = client.create("/new", "", CreateMode::Persistent).await?;
    assert!(created.stat.czxid > seen, "zxids must not repeat");
    Ok(())
}

/// Regression test: recovery never fsynced the log that it had read, which `kill -9` may leave only in the page cache.
#[tokio::test(flavor = "multi_thread")]
async fn recovery_fsyncs_the_log_and_its_directory() -> TestResult {
    if !Command::new("strace").arg("true").output().is_ok_and(|output| output.status.success()) {
        return Ok(requirement::skip_or_fail("strace", "strace is not installed or not permitted")?);
    }
    let mut server = ServerProcess::menagerie(&[])?;
    Client::connect(server.connect_string()).await?.create("/a", "", CreateMode::Persistent).await?;
    server.kill()?;
    // A member recovers and then exits, because its quorum port has an address that this machine does not have.
    let members = "initLimit=5\nsyncLimit=5\nserver.1=192.0.2.1:1:2\nserver.2=127.0.0.1:3:4\n";
    fs::write(server.config_path(), fs::read_to_string(server.config_path())? + members)?;
    fs::write(server.data_dir().join("myid"), "1")?;
    let serve = server.software().server_command(&server.config_path())?;
    let mut strace = Command::new("strace");
    strace.args(["-f", "-y", "-e", "trace=fsync,fdatasync"]).arg(serve.get_program()).args(serve.get_args());
    let trace = String::from_utf8(strace.output()?.stderr)?;
    // Ignore the trace from the file `ensembleMember` onwards. Writing that file after recovery also fsyncs the
    // directory, which would hide a missing fsync in recovery.
    let (recovery, _) = trace.split_once("ensembleMember").unwrap_or((trace.as_str(), ""));
    assert!(recovery.contains("version-2/log.1>") && recovery.contains("version-2>"), "{trace}");
    Ok(())
}

/// Returns a stopped ensemble and its client. Members 1 and 3 have one log for each of four epochs, and member 2 lacks
/// the last epoch.
async fn lagging_ensemble(builder: ProcessEnsembleBuilder) -> TestResult<(ProcessEnsemble, Client)> {
    let mut ensemble = builder.set("preAllocSize", "64").prepare()?;
    for member in ensemble.members() {
        member.set(&[("dataLogDir".to_owned(), member.home().join("logs").display().to_string())])?;
    }
    ensemble.start_all_and_wait()?;
    let client = connect(&ensemble).await?;
    for next in [&[1, 2, 3][..], &[1, 2, 3], &[1, 3], &[]] {
        create_znodes(&client, BATCH).await?;
        let last = ensemble.wait_until_in_sync()?;
        // A follower can apply a committed transaction before its own log has it, so wait for the logs.
        let is_logged =
            |it: &ProcessEnsemble, id| MemberDataFiles::of(it, id).is_ok_and(|files| files.has_logged(last));
        ensemble.wait_until("not logged", |it| it.running().all(|member| is_logged(it, member.spec().id)))?;
        ensemble.kill_members(&[1, 2, 3])?;
        if !next.is_empty() {
            ensemble.start_and_wait(next)?;
        }
    }
    Ok((ensemble, client))
}

/// Waits until member 2 reports that member 1 has no vote. Fails if they elect a leader instead.
fn wait_for_no_vote(ensemble: &mut ProcessEnsemble) -> TestResult {
    ensemble.wait_until("no loss was reported", |it| srvr(it, 2).contains(NO_VOTE) || it.leader().is_some())?;
    assert_eq!(ensemble.leader(), None, "the damaged member voted");
    Ok(())
}

/// Returns the member's response to `srvr`, which is empty if it does not respond.
pub(super) fn srvr(ensemble: &ProcessEnsemble, id: i64) -> String {
    ensemble.member(id).four_letter_word("srvr").unwrap_or_default()
}

/// Rewrites a file. `change` also receives the length without the zero padding.
fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>, usize)) -> TestResult {
    let mut bytes = fs::read(path)?;
    change(&mut bytes, usize::try_from(written_len(path)?)?);
    Ok(fs::write(path, bytes)?)
}

/// The directories of a member, and its snapshots and logs, oldest first.
struct MemberDataFiles {
    snap_dir: PathBuf,
    log_dir: PathBuf,
    snapshots: Vec<PathBuf>,
    logs: Vec<PathBuf>,
}

impl MemberDataFiles {
    fn of(ensemble: &ProcessEnsemble, id: i64) -> TestResult<Self> {
        let member = ensemble.member(id);
        let log_home = Some(member.home().join("logs")).filter(|dir| dir.exists()).unwrap_or_else(|| member.data_dir());
        let (snap_dir, log_dir) = (member.version_dir(), log_home.join("version-2"));
        [&snap_dir, &log_dir].into_iter().try_for_each(fs::create_dir_all)?;
        let (snapshots, logs) = (offline::files(&member.data_dir(), "snapshot.")?, offline::files(&log_home, "log.")?);
        Ok(MemberDataFiles { snap_dir, log_dir, snapshots, logs })
    }

    fn newest_log(&self) -> &Path {
        self.logs.last().unwrap_or(&self.log_dir)
    }

    fn has_logged(&self, zxid: Zxid) -> bool {
        fs::read(self.newest_log()).is_ok_and(|bytes| bytes.windows(8).any(|eight| eight == zxid.0.to_be_bytes()))
    }

    /// Returns the files that the member has moved aside, into subdirectories of its snapshot and log directories.
    fn kept_files(&self) -> TestResult<Vec<PathBuf>> {
        let mut kept = Vec::new();
        for entry in fs::read_dir(&self.snap_dir)?.chain(fs::read_dir(&self.log_dir)?) {
            kept.extend(fs::read_dir(entry?.path()).into_iter().flatten().flatten().map(|file| file.path()));
        }
        Ok(kept)
    }
}
