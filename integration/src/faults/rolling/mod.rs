//! A rolling migration under load. The members of an ensemble are switched between ZooKeeper and Menagerie one at a
//! time, the leader last, while clients write and take locks. No acknowledged write, session or lock may be lost.

pub mod locks;

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use locks::RollingMigrationLockClients;
use menagerie_core::client::Client;
use tokio::task::block_in_place;

use crate::TestResult;
use crate::harness::downtime::WriteDowntimeMeter;
use crate::harness::ensemble::client::write_past_digest;
use crate::harness::ensemble::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::harness::software::ServerSoftware;
use crate::harness::writer::{BackgroundWriters, expect_no_violations};

const WRITERS: usize = 3;

/// An ensemble under load whose members can be replaced one at a time.
#[derive(Debug)]
pub struct RollingMigrationHarness {
    /// The ensemble under test.
    pub ensemble: ProcessEnsemble,
    writers: BackgroundWriters,
    meters: [Arc<WriteDowntimeMeter>; WRITERS],
    lock_workload: RollingMigrationLockClients,
    reader: Client,
}

/// The replacement of one member, as measured by the clients.
#[derive(Clone, Debug)]
pub struct MemberReplacementStats {
    /// The id of the replaced member.
    pub id: i64,
    /// The member's mode before the replacement, such as `leader`.
    pub previous_mode: String,
    /// The name of the software that the member runs now.
    pub software: &'static str,
    /// The longest interval between two acknowledgements that any writer observed.
    pub longest_pause: Duration,
    /// Time from stopping the member until it served again.
    pub downtime: Duration,
    /// Number of creates acknowledged during the replacement. Each was applied exactly once.
    pub acknowledged: usize,
    /// Number of lock acquisitions since the start of the test.
    pub locks: usize,
}

impl RollingMigrationHarness {
    /// Starts three members that run `software`, and the clients.
    pub async fn start(software: &ServerSoftware) -> TestResult<Self> {
        Self::with_ensemble(block_in_place(|| ProcessEnsembleBuilder::three(software)?.start())?).await
    }

    /// Starts the clients against an ensemble that is already serving.
    pub async fn with_ensemble(ensemble: ProcessEnsemble) -> TestResult<Self> {
        let mut writers = BackgroundWriters::connect(&ensemble.connect_string(), WRITERS).await?;
        let meters: [Arc<WriteDowntimeMeter>; WRITERS] = Default::default();
        writers.idle.iter_mut().zip(&meters).for_each(|(writer, meter)| writer.report_to(meter));
        let lock_workload = RollingMigrationLockClients::start(&ensemble).await?;
        let reader = ensemble.connect().await?;
        Ok(RollingMigrationHarness { ensemble, writers, meters, lock_workload, reader })
    }

    /// Switches the members that run other software to `software`, one at a time and the leader last.
    ///
    /// # Errors
    /// Fails if an acknowledged write, a session or a lock is lost, or if a member does not rejoin.
    pub async fn migrate_to(&mut self, software: &ServerSoftware) -> TestResult<Vec<MemberReplacementStats>> {
        let mut steps = Vec::new();
        for id in self.ensemble.ids_with_leader_last()? {
            if self.ensemble.member(id).software().name() != software.name() {
                let step = self.replace(id, software).await?;
                println!("{step}");
                steps.push(step);
            }
        }
        Ok(steps)
    }

    /// Restarts every member, one at a time, with `settings` added to its configuration.
    ///
    /// # Errors
    /// See [`RollingMigrationHarness::migrate_to`].
    pub async fn restart_all_with(&mut self, settings: &[(String, String)]) -> TestResult {
        for id in self.ensemble.ids_with_leader_last()? {
            let software = self.ensemble.member(id).software().clone();
            self.ensemble.member(id).set(settings)?;
            println!("{}", self.replace(id, &software).await?);
        }
        Ok(())
    }

    /// Restarts server `id` as `software` while the writers run, then checks the writes and the locks.
    async fn replace(&mut self, id: i64, software: &ServerSoftware) -> TestResult<MemberReplacementStats> {
        for meter in &self.meters {
            meter.reset_pause();
        }
        self.writers.start_round().await?;
        let restarted = block_in_place(|| self.restart(id, software));
        let acknowledged = self.writers.stop().await?;
        let (previous_mode, downtime) = restarted?;
        self.check().await?;
        let longest_pause = self.meters.iter().map(|meter| meter.longest_pause()).max().unwrap_or_default();
        let (software, locks) = (software.name(), self.lock_workload.acquisitions());
        Ok(MemberReplacementStats { id, previous_mode, software, longest_pause, downtime, acknowledged, locks })
    }

    /// Restarts member `id` as `software`, and returns its previous mode and its downtime. Waits for every writer to
    /// make progress before and after the restart.
    fn restart(&mut self, id: i64, software: &ServerSoftware) -> io::Result<(String, Duration)> {
        self.wait_for_writes()?;
        let previous_mode = self.ensemble.wait_until_serving(id)?.mode;
        let started = Instant::now();
        let member = self.ensemble.member_mut(id);
        member.terminate()?;
        member.set_software(software.clone());
        self.ensemble.rejoin(id)?;
        let downtime = started.elapsed();
        self.wait_for_writes()?;
        Ok((previous_mode, downtime))
    }

    fn wait_for_writes(&mut self) -> io::Result<()> {
        let goals = self.meters.each_ref().map(|meter| (meter, meter.count() + 50));
        let reached = || goals.iter().all(|(meter, goal)| meter.count() >= *goal);
        self.ensemble.wait("a writer makes no progress", |_| reached().then_some(()))
    }

    async fn check(&mut self) -> TestResult {
        let violations = [self.lock_workload.violations(), self.writers.check(&self.reader).await?].concat();
        expect_no_violations(&violations, || self.ensemble.log_tails())
    }

    /// Stops the clients and waits until all members have the same state and equal digests.
    ///
    /// # Errors
    /// Fails if the members disagree or a lock client has failed.
    pub async fn finish(mut self) -> TestResult {
        self.lock_workload.stop().await?;
        self.check().await?;
        write_past_digest(&self.reader).await?;
        for writer in self.writers.idle {
            writer.client().clone().close().await?;
        }
        self.reader.close().await?;
        let zxid = block_in_place(|| self.ensemble.wait_until_latest_digests_match())?;
        println!("all members agree at {zxid}");
        Ok(())
    }
}

impl std::fmt::Display for MemberReplacementStats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let MemberReplacementStats { id, previous_mode, software, longest_pause, downtime, acknowledged, locks } = self;
        write!(
            f,
            "member {id}, was {previous_mode:<8}, now {software:<9}: longest pause {:>6.1} ms; \
             back after {:>5.1} s; {acknowledged} acknowledged writes verified; {locks} lock acquisitions so far",
            longest_pause.as_secs_f64() * 1000.0,
            downtime.as_secs_f64()
        )
    }
}
