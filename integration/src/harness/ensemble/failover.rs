//! Repeatedly kills, stops or moves the leader under load. Measures the pause in writes, and checks that no
//! acknowledged write and no session is lost.

use std::sync::Arc;
use std::time::{Duration, Instant};

use menagerie_core::client::Client;
use menagerie_core::wire::proto::OperatorAction;
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::{ProcessEnsemble, ProcessEnsembleBuilder};
use crate::TestResult;
use crate::harness::downtime::WriteDowntimeMeter;
use crate::harness::jaas::{SUPER_USER, super_user_setting};
use crate::harness::software::ServerSoftware;
use crate::harness::writer::{BackgroundWriters, expect_no_violations};

const WRITERS: usize = 4;

/// A three-member ensemble, and writers whose acknowledged writes are verified after each failover.
#[derive(Debug)]
pub struct FailoverTest {
    /// The ensemble under test.
    pub ensemble: ProcessEnsemble,
    writers: BackgroundWriters,
    reader: Client,
    meter: Arc<WriteDowntimeMeter>,
}

/// The way in which a round replaces the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverTrigger {
    /// `SIGKILL`.
    Kill,
    /// `SIGTERM`, as in a graceful restart.
    Restart,
    /// The `MoveLeader` operator action, which transfers leadership without stopping the process.
    Move,
}

/// The result of one leader failover.
#[derive(Clone, Debug)]
pub struct FailoverRoundResult {
    /// The id of the old leader.
    pub leader: i64,
    /// The id of the new leader.
    pub successor: i64,
    /// Time from the kill to the first acknowledgement of a write that was sent after the old leader exited. For a
    /// graceful change, during which the old leader still commits, the longest interval between two acknowledgements.
    pub pause: Duration,
    /// Number of creates acknowledged in this round.
    pub acknowledged: usize,
}

impl FailoverTest {
    /// Starts three members with `tickTime=2000`, `initLimit=10` and `syncLimit=5`, and connects the writers.
    pub async fn start(software: &ServerSoftware) -> TestResult<Self> {
        let (key, digest) = super_user_setting();
        let ensemble =
            block_in_place(|| ProcessEnsembleBuilder::three(software)?.default_ticks().set(key, &digest).start())?;
        let meter = Arc::new(WriteDowntimeMeter::default());
        let mut writers = BackgroundWriters::connect(&ensemble.connect_string(), WRITERS).await?;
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

    /// Runs one failover. Replaces the leader once the writers have run for `after`, waits for writes to resume,
    /// verifies the acknowledged writes, and starts the old leader again if it was stopped.
    ///
    /// # Errors
    /// Fails if an acknowledged write is missing or duplicated, a session is lost, or the ensemble does not recover.
    pub async fn round(&mut self, change: FailoverTrigger, after: Duration) -> TestResult<FailoverRoundResult> {
        self.meter.reset_pause();
        self.writers.start_round().await?;
        let changed = self.change_under_load(change, after).await;
        let acknowledged = self.writers.stop().await?;
        let (leader, pause) = changed?;
        expect_no_violations(&self.writers.check(&self.reader).await?, || self.ensemble.log_tails())?;
        let successor = block_in_place(|| {
            let successor = self.ensemble.wait_for_leader()?;
            if change == FailoverTrigger::Move {
                self.ensemble.wait_until_all_serve()?
            } else {
                self.ensemble.rejoin(leader)?
            };
            std::io::Result::Ok(successor)
        })?;
        Ok(FailoverRoundResult { leader, successor, pause, acknowledged })
    }

    /// Waits for the writers to make progress, replaces the leader, and waits until writes resume. Returns the old
    /// leader's id and the pause.
    async fn change_under_load(&mut self, change: FailoverTrigger, after: Duration) -> TestResult<(i64, Duration)> {
        let operator = self.ensemble.connect().await?;
        operator.add_auth("digest", SUPER_USER).await?;
        let goal = self.meter.count() + 100;
        block_in_place(|| self.ensemble.wait_until("the writers make no progress", |_| self.meter.count() >= goal))?;
        sleep(after).await;
        let leader = self.ensemble.wait_for_leader()?;
        self.meter.reset_longest();
        let began = Instant::now();
        match change {
            FailoverTrigger::Kill => self.ensemble.member_mut(leader).kill9()?,
            FailoverTrigger::Restart => {
                block_in_place(|| self.ensemble.member_mut(leader).terminate())?;
            }
            FailoverTrigger::Move => {
                let response = operator.operator_action(&OperatorAction::MoveLeader { to: None }).await?;
                if response.as_ref().is_none_or(|response| response.err != 0) {
                    return Err(format!("the leader did not move: {response:?}").into());
                }
            }
        }
        // The old leader may have committed writes until now, so only later writes show a recovery.
        self.meter.mark_fault();
        let change_time = began.elapsed();
        let failure = format!("no write was acknowledged after leader {leader} was replaced");
        let downtime = block_in_place(|| self.ensemble.wait(&failure, |_| self.meter.recovered_after()))?;
        let pause = if change == FailoverTrigger::Kill { change_time + downtime } else { self.meter.longest_pause() };
        // Keep writing briefly, so that the check also covers writes acknowledged by the new leader.
        sleep(Duration::from_millis(200)).await;
        Ok((leader, pause))
    }
}
