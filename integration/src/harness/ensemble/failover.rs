//! Repeatedly kills the leader under load. Measures the time until the next write is acknowledged, and checks that no
//! acknowledged write is lost.

use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::Client;
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::TestResult;
use crate::harness::downtime::DowntimeMeter;
use crate::harness::software::ServerSoftware;
use crate::harness::writer::{WriterGroup, expect_no_violations};

const WRITERS: usize = 4;

/// A three-member ensemble, and writers whose acknowledged writes are verified after each failover.
#[derive(Debug)]
pub struct FailoverTest {
    /// The ensemble under test.
    pub ensemble: ProcessEnsemble,
    writers: WriterGroup,
    reader: Client,
    meter: Arc<DowntimeMeter>,
}

/// The result of one leader failover.
#[derive(Clone, Debug)]
pub struct FailoverRound {
    /// The id of the killed leader.
    pub leader: i64,
    /// The id of the new leader.
    pub successor: i64,
    /// Time from the kill to the first acknowledgement of a write that was sent after it.
    pub pause: Duration,
    /// Number of creates acknowledged in this round.
    pub acknowledged: usize,
}

impl FailoverTest {
    /// Starts three members with `tickTime=2000`, `initLimit=10` and `syncLimit=5`, and the writers.
    pub async fn start(software: &ServerSoftware) -> TestResult<Self> {
        let ensemble = block_in_place(|| ProcessEnsembleBuilder::three(software)?.default_ticks().start())?;
        let meter = Arc::new(DowntimeMeter::default());
        let mut writers = WriterGroup::connect(&ensemble.connect_string(), WRITERS).await?;
        for writer in &mut writers.idle {
            writer.report_to(&meter);
        }
        let reader = ensemble.connect().await?;
        Ok(FailoverTest { ensemble, writers, reader, meter })
    }

    /// Returns the name of the server software.
    pub fn name(&self) -> &'static str {
        self.ensemble.members()[0].software().name()
    }

    /// Runs one failover. Kills the leader once the writers have run for `after`, waits for writes to resume, verifies
    /// the acknowledged writes, and restarts the killed member.
    ///
    /// # Errors
    /// Fails if an acknowledged write is missing or duplicated, or if the ensemble does not recover.
    pub async fn round(&mut self, after: Duration) -> TestResult<FailoverRound> {
        self.meter.reset_pause();
        self.writers.start_round().await?;
        let killed = self.kill_under_load(after).await;
        let acknowledged = self.writers.stop().await?;
        let (leader, pause) = killed?;
        expect_no_violations(&self.writers.check(&self.reader).await?, || self.ensemble.log_tails())?;
        let successor = block_in_place(|| {
            let successor = self.ensemble.wait_for_leader()?;
            self.ensemble.rejoin(leader)?;
            std::io::Result::Ok(successor)
        })?;
        Ok(FailoverRound { leader, successor, pause, acknowledged })
    }

    /// Waits for the writers to make progress, kills the leader, and waits until writes resume. Returns the leader's id
    /// and the downtime.
    async fn kill_under_load(&mut self, after: Duration) -> TestResult<(i64, Duration)> {
        let goal = self.meter.count() + 100;
        block_in_place(|| {
            self.ensemble.wait("the writers make no progress", |_| (self.meter.count() >= goal).then_some(()))
        })?;
        sleep(after).await;
        let leader = self.ensemble.wait_for_leader()?;
        self.meter.mark_fault();
        self.ensemble.member_mut(leader).kill9()?;
        let failure = format!("no write was acknowledged after leader {leader} was killed");
        let pause = block_in_place(|| self.ensemble.wait(&failure, |_| self.meter.recovered_after()))?;
        // Keep writing briefly, so that the check also covers writes acknowledged by the new leader.
        sleep(Duration::from_millis(200)).await;
        Ok((leader, pause))
    }
}
