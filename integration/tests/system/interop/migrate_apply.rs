//! Tests `menagerie migrate` on a real three-member ensemble on one host: the plan, `--apply` in both directions, and
//! the rollback command printed after a failed start. Migration must be blocked if the quorum needs the member, if
//! trees cannot be compared, or if clients would lose access to znodes.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::{Client, Version};
use menagerie_core::state::tree::{DataTree, SnapshotCursor};
use menagerie_core::storage::snapshot::{self, SnapshotWriteOptions};
use menagerie_core::storage::{Disk, RealDisk, TxnLog, TxnLogOptions};
use menagerie_core::wire::jute::Encode;
use menagerie_core::wire::txn::{CreateTxn, Txn, TxnHeader, TxnRecord};
use menagerie_core::wire::{Acl, CreateMode, Perms, Zxid};
use menagerie_integration::harness::ensemble::client::create_with_retry;
use menagerie_integration::harness::ensemble::{MemberProcess, ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::jaas::{JAAS_CONFIG_KEY, SASL_PROVIDER, TempJaasFile};
use menagerie_integration::harness::mixed::MenagerieAndZooKeeperSoftware;
use menagerie_integration::harness::process::{self, output_text};
use menagerie_integration::harness::software::ServerSoftware;
use menagerie_integration::harness::{binary, client, four_letter, offline, wait};
use menagerie_integration::{TestResult, port};
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
async fn migrate_replaces_three_members_and_rolls_back() -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let host = ScriptManagedEnsemble::start(&pair)?;
    let hosts = host.ensemble.connect_string();
    let client = client::connect(&hosts).await?;
    let session = client.session_id();
    client.create("/held", "", CreateMode::Ephemeral).await?;
    for _ in 0..300 {
        client.set_data("/held", "x", Version::Any).await?;
    }

    host.wait_until_responsive(3)?;
    let plan = host.migrate(&[])?;
    let printed = output_text(&plan);
    assert_eq!(plan.status.code(), Some(0), "{printed}");
    assert!(printed.contains("Step 3 of 3") && printed.contains("the leader, on"), "{printed}");
    assert!(!printed.contains("not ready for migration"), "{printed}");

    // The rollback below restarts ZooKeeper, and the stop script lacks the harness's workaround for ZOOKEEPER-2332.
    // Wait until no member needs that workaround.
    host.wait_until("a member has no log", || host.ensemble.members().iter().all(has_log_header))?;

    // A failed start aborts the migration and prints a rollback command.
    host.wait_until_responsive(3)?;
    let failed = host.migrate(&["--apply", "--start-menagerie", "false"])?;
    let printed = output_text(&failed);
    assert_eq!(failed.status.code(), Some(1), "{printed}");
    let rollback_command =
        printed.lines().rfind(|line| line.contains("start-zookeeper")).ok_or("no rollback command was printed")?;
    let answering = || host.srvr_outputs().iter().filter(|version| version.contains("Zookeeper version")).count();
    assert_eq!(answering(), 2, "{printed}");
    // While one member is down, no other member may be stopped.
    host.wait_until_responsive(2)?;
    let refused = host.migrate(&["--apply", "--any-order"])?;
    assert!(output_text(&refused).contains("no further member was stopped"), "{}", output_text(&refused));
    assert_eq!(answering(), 2);
    assert!(Command::new("sh").args(["-c", rollback_command.trim()]).status()?.success());
    host.wait()?;

    // Members record the digest of every 128th transaction only, so without writes after a step there may be no digest
    // to compare.
    let mut writing = JoinSet::new();
    writing.spawn(keep_writing(client::connect(&hosts).await?));
    for (args, runs_menagerie) in [(vec!["--apply", "--json"], true), (vec!["--apply", "--json", "--back"], false)] {
        host.wait_until_responsive(3)?;
        // In the `--back` round, Menagerie gives this session a password that ZooKeeper cannot check. The session must
        // survive the migration anyway.
        let recent = client::connect(&hosts).await?;
        let recent_path = format!("/recent-{runs_menagerie}");
        recent.create(&recent_path, "", CreateMode::Ephemeral).await?;
        let recent_session = recent.session_id();
        let done = host.migrate(&args)?;
        let printed = output_text(&done);
        assert_eq!(done.status.code(), Some(0), "{printed}");
        let events: Vec<serde_json::Value> =
            String::from_utf8_lossy(&done.stdout).lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
        let count = |name: &str| events.iter().filter(|event| event["event"] == name).count();
        assert_eq!((count("step"), count("healthy"), count("done")), (3, 3, 1), "{printed}");
        let mut healthy = events.iter().filter(|event| event["event"] == "healthy");
        assert!(healthy.all(|event| event["status"]["comparedAt"].as_u64() > Some(0)), "not compared: {printed}");
        let versions = host.srvr_outputs();
        assert!(versions.iter().all(|version| version.contains("menagerie") == runs_menagerie), "{versions:?}");
        client.sync("/held").await?;
        let stat = client.exists("/held").await?.ok_or("the ephemeral znode has gone")?;
        assert_eq!((stat.version, stat.ephemeral_owner, client.session_id()), (300, session, session));
        create_with_retry(&recent, &format!("{recent_path}-after")).await?;
        assert_eq!(recent.exists(&recent_path).await?.map(|stat| stat.ephemeral_owner), Some(recent_session));
    }
    client.close().await?;
    Ok(())
}

/// Regression test: with the default whitelist (`srvr` only), every step was reported as successful although no tree
/// had been compared.
#[tokio::test(flavor = "multi_thread")]
async fn no_member_is_stopped_if_trees_cannot_be_compared() -> TestResult {
    let ensemble = ProcessEnsembleBuilder::menagerie(3)?.set("4lw.commands.whitelist", "srvr").start()?;
    let migrate = |args: &[&str]| -> TestResult<String> {
        let mut command = binary::command()?;
        command.arg("migrate").args(ensemble.members().iter().map(MemberProcess::config_path));
        command.args(["--apply", "--back", "--stop-menagerie", "echo it would stop >&2; false"]).args(args);
        let output = command.output()?;
        assert_eq!(output.status.code(), Some(1), "{}", output_text(&output));
        Ok(output_text(&output))
    };
    let refused = migrate(&[])?;
    assert!(refused.contains("no further member was stopped") && !refused.contains("it would stop\n"), "{refused}");
    assert!(refused.contains("server.3: does not answer `hash`"), "{refused}");
    assert!(refused.contains("4lw.commands.whitelist="), "{refused}");
    // `--without-digests` turns the error into a warning and proceeds.
    let begun = migrate(&["--without-digests"])?;
    assert!(begun.contains("Warnings:") && begun.contains("it would stop\n"), "{begun}");
    Ok(())
}

/// Regression test: SASL enabled through JVM flags does not appear in `zoo.cfg`. Nothing blocked the migration, and
/// clients would have lost access to their znodes.
#[test]
fn acl_scheme_missing_from_the_config_blocks_migration() -> TestResult {
    let home = tempfile::tempdir()?;
    let directory = home.path().join("version-2");
    fs::create_dir(&directory)?;
    let (tree, disk) = (DataTree::new(), Arc::new(RealDisk) as Arc<dyn Disk>);
    let (cursor, options) = (SnapshotCursor::new(&tree), SnapshotWriteOptions::default());
    snapshot::write(disk.as_ref(), &directory, cursor, &BTreeMap::new(), &options, |see| see(&tree))?;
    let create = |path: &str, scheme: &str| {
        let (path, acl) = (path.to_owned(), vec![Acl::new(Perms::ALL, scheme, "alice")]);
        Txn::Create(false, CreateTxn { path, data: None, acl, ephemeral: false, parent_cversion: -1 })
    };
    // Transactions after the snapshot must be checked too, because an ensemble may take no snapshot for months.
    let delete = Txn::Delete { path: "/x509".to_owned() };
    let history = [create("/digest", "digest"), create("/digest/sasl", "sasl"), create("/x509", "x509"), delete];
    let mut log = TxnLog::open(disk, &directory, TxnLogOptions::default());
    for (zxid, txn) in (1..).map(Zxid).zip(history) {
        let header = TxnHeader { zxid, kind: txn.kind().code(), ..TxnHeader::default() };
        log.append(zxid, &TxnRecord { header, txn, digest: None }.to_bytes())?;
    }
    log.sync()?;
    let file = home.path().join("zoo.cfg");
    let settings =
        format!("dataDir={}\ninitLimit=10\nsyncLimit=5\nclientPort={}", home.path().display(), port::free()?);
    let server =
        |id: u8| -> TestResult<String> { Ok(format!("server.{id}=127.0.0.1:{}:{}", port::free()?, port::free()?)) };
    fs::write(&file, [settings, server(1)?, server(2)?, server(3)?].join("\n"))?;
    fs::write(home.path().join("myid"), "1")?;
    let printed = offline::run(&["migrate"], &[&file])?;
    let expected = "1 znode is protected by the ACL scheme `sasl`, which this zoo.cfg does not enable: \
                    clients would lose access to /digest/sasl\n";
    assert!(printed.stdout.contains(expected) && !printed.stdout.contains("x509"), "{printed:?}");
    let jaas = TempJaasFile::new("bob", "secret")?;
    let settings = format!("\n{}={}\n{JAAS_CONFIG_KEY}={}\n", SASL_PROVIDER.0, SASL_PROVIDER.1, jaas.path());
    fs::write(&file, fs::read_to_string(&file)? + &settings)?;
    let printed = offline::run(&["migrate"], &[&file])?;
    assert!(!printed.stdout.contains("sasl"), "{printed:?}");
    Ok(())
}

/// Returns whether the member has a transaction log, and has written the header of the newest one.
fn has_log_header(member: &MemberProcess) -> bool {
    let logs = offline::files(&member.data_dir(), "log.").unwrap_or_default();
    logs.last().is_some_and(|log| log.metadata().is_ok_and(|metadata| metadata.len() > 0))
}

/// Writes in a loop until the future is dropped, ignoring errors.
async fn keep_writing(client: Client) {
    loop {
        drop(client.create("/busy", "", CreateMode::Ephemeral).await);
        drop(client.delete("/busy", Version::Any).await);
    }
}

/// Three members on one host that are started and stopped by shell scripts, as an operator would do it.
struct ScriptManagedEnsemble {
    ensemble: ProcessEnsemble,
    scripts: PathBuf,
}

impl ScriptManagedEnsemble {
    fn start(pair: &MenagerieAndZooKeeperSoftware) -> TestResult<Self> {
        let ensemble = ProcessEnsembleBuilder::three(&pair.zookeeper)?.prepare()?;
        let scripts = ensemble.members()[0].home().with_file_name("scripts");
        fs::create_dir(&scripts)?;
        write_start_script(&scripts.join("start-zookeeper"), &pair.zookeeper)?;
        write_start_script(&scripts.join("start-menagerie"), &pair.menagerie)?;
        // A process that its parent does not reap remains a zombie, so the stop script treats a zombie as stopped.
        let stop = "cd \"$(dirname \"$1\")\" && pid=$(cat pid) && kill -TERM $pid\n\
            while [ -e /proc/$pid ] && ! grep -q '^State:.Z' /proc/$pid/status; do sleep 0.05; done\n";
        fs::write(scripts.join("stop"), stop)?;
        let host = ScriptManagedEnsemble { ensemble, scripts };
        for member in host.ensemble.members() {
            let start = host.scripts.join("start-zookeeper");
            assert!(Command::new("sh").arg(start).arg(member.config_path()).status()?.success());
        }
        host.wait()?;
        Ok(host)
    }

    /// Waits until all members are serving.
    fn wait(&self) -> TestResult {
        self.wait_until("not all members are serving", || {
            self.srvr_outputs().iter().all(|answer| answer.contains("Mode: "))
        })
    }

    /// Returns each member's `srvr` output, or an empty string if the member does not respond.
    fn srvr_outputs(&self) -> Vec<String> {
        self.ensemble.members().iter().map(|member| member.four_letter_word("srvr").unwrap_or_default()).collect()
    }

    /// Waits until at least `members` members answer, within a second, the four-letter words that `migrate` sends
    /// around each step. A member can be slow for a while after it starts.
    fn wait_until_responsive(&self, members: usize) -> TestResult {
        let is_responsive = |member: &&MemberProcess| {
            let query = |word| four_letter::send_to(member.spec().client_address(), word, Duration::from_secs(1));
            // A member that has just started has no digest yet, so `hash` may be empty.
            query("hash").is_ok() && query("mntr").is_ok_and(|answer| !answer.is_empty())
        };
        let settled = || self.ensemble.members().iter().filter(is_responsive).count() >= members;
        self.wait_until("too few members respond within a second", settled)
    }

    fn wait_until(&self, failure: &str, condition: impl FnMut() -> bool) -> TestResult {
        let holds = wait::until(Duration::from_mins(2), condition);
        if holds { Ok(()) } else { Err(format!("{failure}\n{}", self.ensemble.log_tails()).into()) }
    }

    fn migrate(&self, args: &[&str]) -> TestResult<Output> {
        let mut command = binary::command()?;
        command.arg("migrate").args(self.ensemble.members().iter().map(MemberProcess::config_path));
        let script = |name: &str| format!("sh {} {{config}}", self.scripts.join(name).display());
        for (option, name) in [
            ("--stop-apache", "stop"),
            ("--stop-menagerie", "stop"),
            ("--start-apache", "start-zookeeper"),
            ("--start-menagerie", "start-menagerie"),
        ] {
            if !args.contains(&option) {
                command.arg(option).arg(script(name));
            }
        }
        Ok(command.args(args).output()?)
    }
}

impl Drop for ScriptManagedEnsemble {
    fn drop(&mut self) {
        for member in self.ensemble.members() {
            let pid = fs::read_to_string(member.home().join("pid")).unwrap_or_default();
            if let Ok(pid) = pid.trim().parse() {
                // The process may have exited already.
                let _ = process::signal(pid, "KILL");
            }
        }
    }
}

/// Writes a script that starts `software` in the background and saves its PID. The script's argument is the
/// configuration file.
fn write_start_script(file: &Path, software: &ServerSoftware) -> TestResult {
    let command = software.server_command(Path::new("CONFIGURATION"))?;
    let args = std::iter::once(command.get_program()).chain(command.get_args()).map(OsStr::to_string_lossy);
    let args: Vec<_> =
        args.map(|word| if word == "CONFIGURATION" { "\"$1\"".to_owned() } else { format!("'{word}'") }).collect();
    let text = format!(
        "cd \"$(dirname \"$1\")\" && {} >> server.log 2>&1 < /dev/null &\necho $! > \"$(dirname \"$1\")/pid\"\n",
        args.join(" ")
    );
    Ok(fs::write(file, text)?)
}
