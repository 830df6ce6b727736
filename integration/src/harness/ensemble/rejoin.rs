//! The rejoin test: members repeatedly rejoin by snapshot while the tree changes, and no member may report a digest
//! mismatch.
//!
//! Each round pauses the learner during the transfer and writes meanwhile. That yields a very fuzzy snapshot without
//! sustained load.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use menagerie_core::client::{Client, Version};
use menagerie_core::wire::{Acl, CreateMode};

use super::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::TestResult;

/// The tree starts with this many large znodes, so that a snapshot does not fit into the socket buffers.
const LARGE_ZNODES: usize = 16;
const LARGE_BYTES: usize = 1_000_000;
/// Number of large writes during a transfer. Together they exceed a learner's disk backlog and socket buffers.
const LARGE_WRITES: usize = 32;
/// Number of small znodes, which a snapshot visits last.
const SMALL_ZNODES: usize = 100;
/// A number of transactions that exceeds `commitLogCount`, so that a member that misses them needs a snapshot.
const BEYOND_DIFF_WINDOW: usize = 510;
/// Substrings of the log messages that report a digest mismatch.
const ALARMS: [&str; 2] = ["digest mismatch", "digests differ"];

/// Runs rounds until `duration` has passed, but at least `min_rounds`, and sleeps for `rest` after each. In each round,
/// one member rejoins by snapshot. Returns the number of rounds.
///
/// # Errors
/// Fails if a member counts or logs a digest mismatch, if two members report different digests, or if a member does not
/// rejoin by snapshot.
pub async fn run(duration: Duration, min_rounds: usize, rest: Duration) -> TestResult<usize> {
    let settings = [("snapshotSizeFactor", "0"), ("snapCount", "1000")];
    let mut ensemble = ProcessEnsembleBuilder::menagerie(3)?.set_all(&settings).start()?;
    let client = ensemble.connect().await?;
    for n in 0..LARGE_ZNODES {
        client.create(&format!("/large{n}"), vec![0; LARGE_BYTES], CreateMode::Persistent).await?;
    }
    try_join_all((0..SMALL_ZNODES).map(|n| client.create(&format!("/small{n}"), "", CreateMode::Persistent))).await?;
    client.close().await?;
    let (started, mut rounds) = (Instant::now(), 0);
    while rounds < min_rounds || started.elapsed() < duration {
        // The members take turns, so the leader is killed too.
        let victim = ensemble.ids()[rounds % 3];
        let leader = rejoin(&mut ensemble, victim, rounds % 2 == 1).await?;
        let zxid = ensemble.wait_until_consistent()?;
        for member in ensemble.members() {
            if let Some(alarm) = member.log().lines().find(|line| ALARMS.iter().any(|alarm| line.contains(alarm))) {
                return Err(format!("member {} raised an alarm: {alarm}", member.spec().id).into());
            }
        }
        rounds += 1;
        println!("round {rounds}: member {victim} got a snapshot from member {leader}; all agree at {zxid}");
        tokio::time::sleep(rest).await;
    }
    Ok(rounds)
}

/// Kills `victim` and lets it rejoin by snapshot. If `is_interrupted`, kills it again while it catches up. Returns the
/// leader's id.
async fn rejoin(ensemble: &mut ProcessEnsemble, victim: i64, is_interrupted: bool) -> TestResult<i64> {
    ensemble.member_mut(victim).kill9()?;
    let leader = ensemble.wait_until_all_serve()?;
    let client = ensemble.connect_to(&[leader]).await?;
    try_join_all((0..BEYOND_DIFF_WINDOW).map(|_| client.set_data("/small0", "", Version::Any))).await?;
    let snapshots = |ensemble: &ProcessEnsemble| ensemble.member(leader).metric("snap_count").ok().flatten();
    let installs = |ensemble: &ProcessEnsemble| ensemble.member(victim).log().matches("installing the leader").count();
    let (sent, installed) = (snapshots(ensemble), installs(ensemble));
    ensemble.member_mut(victim).start()?;
    ensemble.wait("no snapshot was sent", |ensemble| snapshots(ensemble).filter(|now| Some(now) != sent.as_ref()))?;
    ensemble.member(victim).pause()?;
    for _ in 0..LARGE_WRITES {
        client.set_data("/large0", vec![1; LARGE_BYTES], Version::Any).await?;
    }
    change_small_znodes(&client).await?;
    ensemble.member(victim).resume()?;
    if is_interrupted {
        ensemble.wait_until("no snapshot was installed", |ensemble| installs(ensemble) > installed)?;
        tokio::time::sleep(Duration::from_millis(fastrand::u64(..100))).await;
        ensemble.member_mut(victim).kill_and_restart()?;
    }
    ensemble.wait_until_serving(victim)?;
    change_small_znodes(&client).await?;
    client.close().await?;
    Ok(leader)
}

/// Changes the data, the ACL or the children of each small znode. Closing the session deletes the children.
async fn change_small_znodes(client: &Client) -> TestResult {
    try_join_all((0..SMALL_ZNODES).map(|n| async move {
        let path = format!("/small{n}");
        match fastrand::u8(..3) {
            0 => client.set_data(&path, n.to_string(), Version::Any).await.map(drop),
            1 => client.set_acl(&path, Acl::open(), Version::Any).await.map(drop),
            _ => client.create(&format!("{path}/child-"), "", CreateMode::EphemeralSequential).await.map(drop),
        }
    }))
    .await?;
    Ok(())
}
