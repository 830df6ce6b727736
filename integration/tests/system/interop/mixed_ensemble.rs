//! Runs the differential scripts on mixed ZooKeeper and Menagerie ensembles, for each pairing and each kind of leader.
//! Clients connect to a follower or observer that runs different software from the leader. The replies must match an
//! ensemble of ZooKeeper only, and all members must end with the same tree.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::{Client, Version};
use menagerie_core::nonpoison::Mutex;
use menagerie_integration::TestResult;
use menagerie_integration::harness::client;
use menagerie_integration::harness::ensemble::ProcessEnsemble;
use menagerie_integration::harness::ensemble::client::write_past_digest;
use menagerie_integration::harness::mixed::{
    MIXED_LAYOUTS, MenagerieAndZooKeeperSoftware, MixedEnsembleLayout, letter,
};
use menagerie_integration::interop::differential::compare::{self, DifferentialTranscript};
use menagerie_integration::interop::differential::step::{DifferentialScript, DifferentialScriptStep};
use tokio::task::{JoinSet, block_in_place};

use super::differential;

/// The scripts to skip, because they do not test request forwarding. They cover requests that a server answers locally,
/// replies specific to a standalone server, intentional differences, or timers. The `mixed_sync` tests cover
/// reconfiguration and reaping in mixed ensembles.
const SKIPPED_SCRIPTS: [&str; 4] = ["broken_requests", "reconfig_enabled", "on_purpose", "reaping"];

/// Settings that the scripts need, used for every ensemble.
const SETTINGS: [(&str, &str); 7] = [
    ("enforceQuota", "true"),
    ("DigestAuthenticationProvider.superDigest", "super:D/InIHSb7yEEbrWz8b9l71RjZJU="),
    ("extendedTypesEnabled", "true"),
    ("minSessionTimeout", "30000"),
    ("maxSessionTimeout", "600000"),
    ("znode.container.checkIntervalMs", "86400000"),
    ("forceSync", "no"),
];

/// Additional settings for local sessions. The scripts create ephemeral znodes, so sessions must be upgradable.
const LOCAL_SESSIONS: [(&str, &str); 2] = [("localSessionsEnabled", "true"), ("localSessionsUpgradingEnabled", "true")];

/// Cached baseline transcripts from ensembles that have only ZooKeeper members. The first entry is recorded through a
/// follower, the second through an observer, and the other two likewise with local sessions. The first test that needs
/// an entry records it while the others wait.
static RECORDED: [Mutex<Option<Arc<Vec<DifferentialTranscript>>>>; 4] = [const { Mutex::new(None) }; 4];

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_follower_of_a_menagerie_leader_in_a_zookeeper_majority() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[0], false)
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_follower_of_a_zookeeper_leader_in_a_zookeeper_majority() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[1], false)
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_follower_of_a_menagerie_leader_in_a_menagerie_majority() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[2], false)
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_follower_of_a_zookeeper_leader_in_a_menagerie_majority() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[3], false)
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_observer_of_a_zookeeper_ensemble() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[4], false)
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_observer_of_a_menagerie_ensemble() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[5], false)
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_follower_of_a_menagerie_leader_with_local_sessions() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[2], true)
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_follower_of_a_zookeeper_leader_with_local_sessions() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[3], true)
}

#[tokio::test(flavor = "multi_thread")]
async fn menagerie_observer_of_a_zookeeper_ensemble_with_local_sessions() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[4], true)
}

#[tokio::test(flavor = "multi_thread")]
async fn zookeeper_observer_of_a_menagerie_ensemble_with_local_sessions() -> TestResult {
    compare_with_zookeeper_only(&MIXED_LAYOUTS[5], true)
}

fn compare_with_zookeeper_only(layout: &MixedEnsembleLayout, local_sessions: bool) -> TestResult {
    let Some(pair) = MenagerieAndZooKeeperSoftware::find()? else { return Ok(()) };
    let scripts = scripts()?;
    let settings: Vec<_> = SETTINGS.into_iter().chain(LOCAL_SESSIONS.into_iter().filter(|_| local_sessions)).collect();
    let first_entry = if local_sessions { 2 } else { 0 };
    let (zookeeper_only, cache) = if layout.observers.is_empty() {
        (MixedEnsembleLayout { voters: "ttt", observers: "", leader: 't' }, &RECORDED[first_entry])
    } else {
        (MixedEnsembleLayout { voters: "ttt", observers: "t", leader: 't' }, &RECORDED[first_entry + 1])
    };
    let recorded = block_in_place(|| -> TestResult<_> {
        let mut recorded = cache.lock();
        if recorded.is_none() {
            *recorded = Some(Arc::new(record_zookeeper_baseline(&pair, &zookeeper_only, &settings, &scripts)?));
        }
        Ok(recorded.clone().unwrap_or_default())
    })?;
    block_in_place(|| {
        let mut ensemble = layout.start(layout.builder(&pair)?.set_all(&settings))?;
        let entry_member = layout.client_member(&ensemble)?;
        let played = play_all(&mut ensemble, entry_member, &scripts)?;
        let mut failures = Vec::new();
        for (((file, script), expected), mixed) in scripts.iter().zip(recorded.iter()).zip(&played) {
            let mismatches = compare::mismatches(script, expected, mixed);
            let marked =
                |index: usize| script.steps.get(index).is_some_and(|step| step.intentional_difference.is_some());
            let lists_ports = |index: usize| script.steps.get(index).is_some_and(lists_ports);
            let unexplained = mismatches.iter().filter(|mismatch| {
                !marked(mismatch.index)
                    && !lists_ports(mismatch.index)
                    && !compare::differs_only_in_zxids_after_rejection(script, mismatch)
            });
            let file = file.display().to_string();
            failures
                .extend(unexplained.map(|mismatch| compare::describe(&file, script, mismatch, ["zookeeper", "mixed"])));
        }
        let steps: usize = played.iter().map(Vec::len).sum();
        println!("{}: {steps} steps through member {entry_member}", layout.name());
        differential::report(failures).map_err(|error| format!("{}: {error}", layout.name()))?;
        tokio::runtime::Handle::current().block_on(async {
            let client = ensemble.connect_to(&[entry_member]).await?;
            write_past_digest(&client).await?;
            TestResult::Ok(client.close().await?)
        })?;
        // A ZooKeeper leader precomputes some digests incorrectly, and its followers count these as mismatches. So only
        // compare the final trees.
        ensemble.wait_until_latest_digests_match()?;
        Ok(())
    })
}

/// Runs the scripts on an ensemble of ZooKeeper only, through the non-leader with the highest id, and returns the
/// transcripts.
fn record_zookeeper_baseline(
    pair: &MenagerieAndZooKeeperSoftware,
    zookeeper_only: &MixedEnsembleLayout,
    settings: &[(&str, &str)],
    scripts: &[(PathBuf, DifferentialScript)],
) -> TestResult<Vec<DifferentialTranscript>> {
    let mut ensemble = zookeeper_only.start(zookeeper_only.builder(pair)?.set_all(settings))?;
    let leader = ensemble.wait_for_leader()?;
    let entry_member = ensemble.ids().into_iter().rfind(|id| *id != leader).ok_or("the ensemble has no learner")?;
    play_all(&mut ensemble, entry_member, scripts)
}

/// Runs every script through member `id`, each on an empty tree.
fn play_all(
    ensemble: &mut ProcessEnsemble,
    id: i64,
    scripts: &[(PathBuf, DifferentialScript)],
) -> TestResult<Vec<DifferentialTranscript>> {
    let port = ensemble.member(id).spec().client;
    let hosts = ensemble.member(id).connect_string();
    let leader = ensemble.wait_for_leader()?;
    let runtime = tokio::runtime::Handle::current();
    let reader = runtime.block_on(ensemble.connect_to(&[leader]))?;
    // A ZooKeeper leader sometimes applies a committed transaction only when the next request arrives.
    let nudge = || drop(runtime.block_on(reader.exists("/")));
    // Any ZooKeeper member may also delay a reply until its next request arrives, so keep sending it requests. A
    // Menagerie member must reply without them.
    let mut background_reads = JoinSet::new();
    if letter(ensemble.member(id)) == 't' {
        let other = runtime.block_on(ensemble.connect_to(&[id]))?;
        background_reads.spawn_on(keep_reading(other), &runtime);
    }
    let mut transcripts = Vec::new();
    for (file, script) in scripts {
        // All members report the same zxid only after the epoch's first transaction, which the cleanup provides.
        runtime.block_on(delete_leftovers(&hosts))?;
        ensemble.wait_until_in_sync_with(&nudge)?;
        let played = compare::play_on_ensembles(script, &[port], &mut |step| {
            // A ZooKeeper leader validates some requests against its applied state, and a follower may reply before the
            // leader has applied the write.
            if is_write(step) { ensemble.wait_until_in_sync_with(&nudge).map(drop) } else { Ok(()) }
        });
        let mut played = played.map_err(|error| format!("{}: {error}\n{}", file.display(), ensemble.log_tails()))?;
        transcripts.push(played.swap_remove(0));
        // Until a ZooKeeper leader has applied the close of a session, it counts that session's ephemeral znodes as
        // children, and the next cleanup would fail with `NOTEMPTY`.
        ensemble.wait_until_in_sync_with(&nudge)?;
    }
    runtime.block_on(reader.close())?;
    Ok(transcripts)
}

/// Sends a read every 500 ms until the future is dropped.
async fn keep_reading(client: Client) {
    loop {
        drop(client.exists("/").await);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Returns whether the step reads `/zookeeper/config`, whose ports differ between ensembles.
fn lists_ports(step: &DifferentialScriptStep) -> bool {
    let text = step.action.to_string();
    ["getData", "exists"].iter().any(|op| text.starts_with(&format!("{op} /zookeeper/config ")))
}

fn is_write(step: &DifferentialScriptStep) -> bool {
    let text = step.action.to_string();
    ["create", "delete", "set", "multi", "closeSession"].iter().any(|op| text.contains(op))
}

/// Deletes every znode that the scripts left behind, including ephemeral znodes of open sessions. Authenticates as the
/// super user to bypass ACLs.
async fn delete_leftovers(hosts: &str) -> TestResult {
    let client = client::builder(hosts).auth("digest", "super:test").connect().await?;
    let mut paths = Vec::new();
    let mut walk = client.walk("/");
    while let Some(visited) = walk.next().await {
        paths.push(visited?.path);
    }
    let is_leftover = |path: &&String| {
        *path != "/" && !["/zookeeper", "/zookeeper/config", "/zookeeper/quota"].contains(&path.as_str())
    };
    for path in paths.iter().rev().filter(is_leftover) {
        client.delete(path, Version::Any).await?;
    }
    // Closing a local session is not a transaction, so end with a failed write, which is one.
    assert!(client.delete("/missing", Version::Any).await.is_err());
    client.close().await?;
    Ok(())
}

fn scripts() -> TestResult<Vec<(PathBuf, DifferentialScript)>> {
    let is_skipped =
        |file: &Path| file.file_stem().is_some_and(|stem| SKIPPED_SCRIPTS.iter().any(|name| stem == *name));
    Ok(differential::scripts()?.into_iter().filter(|(file, _)| !is_skipped(file)).collect())
}
