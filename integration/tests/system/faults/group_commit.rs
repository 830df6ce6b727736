//! The leader holds proposals for a group commit when several clients each wait for their own write. Killing the leader
//! under that load must lose no acknowledged write.

use std::collections::BTreeSet;
use std::time::Duration;

use menagerie_core::client::{Client, Error};
use menagerie_core::wire::CreateMode;
use menagerie_integration::TestResult;
use menagerie_integration::harness::ensemble::{MemberProcess, ProcessEnsemble, ProcessEnsembleBuilder};
use menagerie_integration::harness::process::{self, KillOnDrop};
use tokio::sync::watch;
use tokio::task::JoinSet;

const VOTERS: [i64; 3] = [1, 2, 3];
const OBSERVER: i64 = 4;
const WRITERS: usize = 8;
/// The delay added to each fsync.
///
/// The leader delays proposals for a group commit only if fsyncs dominate the write latency. With this delay they do,
/// even on a busy machine.
const FSYNC_DELAY: Duration = Duration::from_millis(20);

#[tokio::test(flavor = "multi_thread")]
async fn killing_a_leader_that_holds_proposals_loses_no_acknowledged_write() -> TestResult {
    let mut ensemble = builder()?.start()?;
    let Some(_straces) = delay_voter_fsyncs(&ensemble)? else { return Ok(()) };
    let load = ClosedLoopWriters::start(&ensemble).await?;
    let leader = ensemble.wait("the leader held no proposal", |ensemble| {
        let leader = ensemble.leader()?;
        (held_proposals(ensemble.member(leader))? > 0).then_some(leader)
    })?;
    // To measure whether group commit raises the write rate, the leader delays proposals for at least 128 writes,
    // unless it abandons the measurement early. A kill after 32 more writes is likely to fall within that period.
    load.wait_for_more_writes(&mut ensemble, 32)?;
    ensemble.member_mut(leader).kill9()?;
    // Each writer has at most one write in flight, so only a new leader can acknowledge this many more writes.
    load.wait_for_more_writes(&mut ensemble, 4 * WRITERS)?;
    let acknowledged = load.stop().await?;

    ensemble.wait_until_all_serve()?;
    for id in ensemble.ids_except(leader) {
        let reader = ensemble.connect_to(&[id]).await?;
        reader.sync("/").await?;
        let present: BTreeSet<String> = reader.get_children("/").await?.into_iter().collect();
        let lost: Vec<&String> = acknowledged.difference(&present).collect();
        assert!(lost.is_empty(), "member {id} lacks the acknowledged znodes {lost:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_proposal_is_held_when_adaptive_commit_delay_is_off() -> TestResult {
    let mut ensemble = builder()?.set("adaptiveCommitDelay", "false").start()?;
    let Some(_straces) = delay_voter_fsyncs(&ensemble)? else { return Ok(()) };
    let load = ClosedLoopWriters::start(&ensemble).await?;
    load.wait_for_more_writes(&mut ensemble, 600)?;
    load.stop().await?;
    for id in VOTERS {
        let held = ensemble.wait("mntr lacks the counter", |ensemble| held_proposals(ensemble.member(id)))?;
        assert_eq!(held, 0, "member {id} held proposals");
    }
    Ok(())
}

fn builder() -> TestResult<ProcessEnsembleBuilder> {
    Ok(ProcessEnsembleBuilder::menagerie(VOTERS.len() + 1)?.observer(OBSERVER))
}

/// Delays the voters' fsyncs until the result is dropped. Returns `None` if strace is unavailable.
fn delay_voter_fsyncs(ensemble: &ProcessEnsemble) -> TestResult<Option<Vec<KillOnDrop>>> {
    let delay = |id: i64| -> TestResult<Option<KillOnDrop>> {
        let pid = ensemble.member(id).pid().ok_or("a voter is not running")?;
        Ok(process::delay_fsyncs(pid, FSYNC_DELAY)?)
    };
    VOTERS.into_iter().map(delay).collect()
}

fn held_proposals(member: &MemberProcess) -> Option<u64> {
    member.counter("menagerie_held_proposals")
}

/// Clients, spread evenly over the members, that each create one znode at a time.
struct ClosedLoopWriters {
    tasks: JoinSet<Error>,
    /// The names of the children of `/` whose creation was acknowledged.
    acknowledged: watch::Sender<BTreeSet<String>>,
}

impl ClosedLoopWriters {
    async fn start(ensemble: &ProcessEnsemble) -> TestResult<Self> {
        let (mut tasks, acknowledged) = (JoinSet::new(), watch::Sender::new(BTreeSet::new()));
        for (writer, id) in (0..WRITERS).zip(ensemble.ids().into_iter().cycle()) {
            tasks.spawn(write_until_error(ensemble.connect_to(&[id]).await?, writer, acknowledged.clone()));
        }
        Ok(Self { tasks, acknowledged })
    }

    fn wait_for_more_writes(&self, ensemble: &mut ProcessEnsemble, count: usize) -> TestResult {
        let total = || self.acknowledged.borrow().len();
        let target = total() + count;
        Ok(ensemble.wait_until("too few writes were acknowledged", |_| total() >= target)?)
    }

    /// Returns the acknowledged names. Aborts the tasks, because the clients of a killed member cannot reconnect.
    async fn stop(mut self) -> TestResult<BTreeSet<String>> {
        self.tasks.abort_all();
        while let Some(joined) = self.tasks.join_next().await {
            if let Ok(error) = joined {
                return Err(error.into());
            }
        }
        Ok(self.acknowledged.send_replace(BTreeSet::new()))
    }
}

/// Creates znodes until an error occurs that a failover does not explain. Never retries a name.
async fn write_until_error(client: Client, writer: usize, acknowledged: watch::Sender<BTreeSet<String>>) -> Error {
    let mut number = 0_u64;
    loop {
        number += 1;
        let name = format!("writer-{writer}-{number}");
        match client.create(&format!("/{name}"), "", CreateMode::Persistent).await {
            Ok(_) => acknowledged.send_modify(|names| names.extend([name])),
            Err(error) if error.is_retryable() => tokio::time::sleep(Duration::from_millis(10)).await,
            Err(error) => return error,
        }
    }
}
