//! The client process: submits tasks as the parent process releases them, cancels some, and records every outcome.
//!
//! After a kill, its successor continues from the journal. It never submits a task that the journal or the servers
//! already have, so a task that the recipe loses stays lost, and a task that it duplicates stays behind as a znode.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use menagerie_core::client::{self, Client, Version};
use menagerie_core::wire::CreateMode;
use menagerie_recipes::Error;
use menagerie_recipes::master_worker::{TaskClient, TaskHandle, TaskResultStream, TaskStatus};
use tokio::time::{interval, sleep};

use super::check::{ChaosTaskBehavior, ChaosTaskHistory, ChaosTaskInput, MAX_ATTEMPTS, TaskChaosJournalSummary};
use super::journal::{ChaosTaskOutcome, TaskChaosJournal, TaskChaosJournalEntry};
use crate::TestResult;

/// The ephemeral znode of the current client process.
const CLIENT_ZNODE: &str = "/client";
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of tasks in one bulk submit.
const BULK_SIZE: usize = 500;
const HANG_TIMEOUT: Duration = Duration::from_millis(200);
const BACKOFF: Duration = Duration::from_millis(50);
/// A time that outlasts the test. As a result's lifetime, it prevents expiry from hiding a leak.
const FOREVER: Duration = Duration::from_hours(24);
/// The task that is deleted right after its submit with `--plant-bugs`.
const PLANTED_LOSS: u32 = 3;

type ChaosTaskOutput = (u64, u32);

pub(super) struct ChaosTaskSubmitter {
    client: Client,
    tasks: TaskClient,
    journal: Arc<TaskChaosJournal>,
    total: u32,
    plant_bugs: bool,
}

impl ChaosTaskSubmitter {
    pub(super) fn new(client: &Client, journal: Arc<TaskChaosJournal>, total: u32, plant_bugs: bool) -> Self {
        ChaosTaskSubmitter { client: client.clone(), tasks: TaskClient::new().on(client), journal, total, plant_bugs }
    }

    /// Runs until an error occurs.
    pub(super) async fn run(&self) -> TestResult {
        self.wait_for_predecessor().await?;
        let (mut reader, mut ledger) =
            (TaskChaosJournal::open(Path::new("."))?, TaskChaosJournalSummary::new(self.total));
        ledger.apply(reader.read_new()?);
        self.adopt_unrecorded_tasks(&ledger).await?;
        if self.plant_bugs {
            self.tasks.submit_raw("unhandled", "").await?;
        }
        let (mut next, mut running, mut ticks) = (0, FuturesUnordered::new(), interval(POLL_INTERVAL));
        let mut session = self.client.session_id();
        loop {
            tokio::select! {
                Some(end) = running.next() => { end?; continue; }
                _ = ticks.tick() => ledger.apply(reader.read_new()?),
            }
            if session != self.client.session_id() {
                session = self.client.session_id();
                running.push(self.wait_for_predecessor().boxed_local());
            }
            let mut bulk = Vec::new();
            for number in next..ledger.released {
                let (task, log) = (ChaosTaskInput::of(number, self.total), &ledger.tasks[number as usize]);
                if log.name.is_none() && task.1 == ChaosTaskBehavior::Succeeds && !self.plant_bugs {
                    bulk.push(task);
                } else if !log.is_collected {
                    running.push(self.run_one(task, log.clone()).boxed_local());
                }
            }
            running.extend(bulk.chunks(BULK_SIZE).map(|tasks| self.run_bulk(tasks.to_vec()).boxed_local()));
            next = ledger.released;
        }
    }

    /// Waits until this session owns the ephemeral znode [`CLIENT_ZNODE`].
    ///
    /// The session of the previous, killed client process has ended by then, so none of its submits can be applied
    /// later.
    async fn wait_for_predecessor(&self) -> TestResult {
        loop {
            match until_answered(|| self.client.create(CLIENT_ZNODE, "", CreateMode::Ephemeral)).await {
                Err(error) if error.is_node_exists() => {}
                created => return Ok(created.map(drop)?),
            }
            let owner = until_answered(|| self.client.exists(CLIENT_ZNODE)).await?.map(|stat| stat.ephemeral_owner);
            if owner == Some(self.client.session_id()) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Adds to the journal the tasks that the previous client process submitted, but did not record before it was
    /// killed.
    async fn adopt_unrecorded_tasks(&self, ledger: &TaskChaosJournalSummary) -> TestResult {
        let names = match until_answered(|| self.client.get_children("/tasks")).await {
            Err(error) if error.is_no_node() => return Ok(()),
            names => names?,
        };
        let known: BTreeSet<_> = ledger.tasks.iter().filter_map(|log| log.name.as_ref()).collect();
        for name in names.into_iter().filter(|name| !known.contains(name)) {
            let (data, _) = until_answered(|| self.client.get_data(&format!("/tasks/{name}"))).await?;
            let input = data.rsplit(|byte| *byte == b' ').next().unwrap_or_default();
            let ChaosTaskInput(number, _) = serde_json::from_slice(input)?;
            self.journal.record(&TaskChaosJournalEntry::Submitted(number, name))?;
        }
        Ok(())
    }

    async fn run_bulk(&self, tasks: Vec<ChaosTaskInput>) -> TestResult {
        let submit = self.tasks.submit_all(tasks.clone()).max_attempts(MAX_ATTEMPTS).result_ttl(FOREVER);
        let results = submit.await?;
        for (index, task) in tasks.iter().enumerate() {
            // A task has no name if its submit failed. The `results` stream then yields the error.
            if let Some(name) = results.name(index) {
                self.journal.record(&TaskChaosJournalEntry::Submitted(task.0, name.to_owned()))?;
            }
        }
        self.collect(&tasks, results, false).await
    }

    async fn run_one(&self, task: ChaosTaskInput, log: ChaosTaskHistory) -> TestResult {
        let handle = match log.name {
            Some(name) => self.tasks.attach::<ChaosTaskInput>(name).await?,
            None => self.submit(task).await?,
        };
        let is_observed = !log.outcomes.is_empty();
        if task.1 == ChaosTaskBehavior::CancelledRunning && !is_observed {
            let mut statuses = handle.status();
            while let Some(status) = statuses.next().await
                && !matches!(status?, TaskStatus::Assigned { progress: Some(_), .. })
            {}
        }
        if task.1.is_cancelled() {
            handle.cancel().await?;
        }
        self.collect(&[task], self.tasks.attach_all::<ChaosTaskInput>([handle.name()]).await?, is_observed).await
    }

    async fn submit(&self, task: ChaosTaskInput) -> TestResult<TaskHandle<ChaosTaskOutput>> {
        // A flaky task gets an extra attempt for its planned failure, so that it survives as many worker deaths as a
        // task that never fails.
        let max_attempts = MAX_ATTEMPTS + u32::from(task.1 == ChaosTaskBehavior::Flaky);
        let submit = self.tasks.submit(task).max_attempts(max_attempts).backoff(BACKOFF, BACKOFF).result_ttl(FOREVER);
        let is_planted = self.plant_bugs && task.0 == PLANTED_LOSS;
        let submit = match task.1 {
            ChaosTaskBehavior::Hangs => submit.timeout(HANG_TIMEOUT),
            _ if task.1 == ChaosTaskBehavior::CancelledWaiting || is_planted => submit.delay(FOREVER),
            _ => submit,
        };
        let handle = submit.await?;
        self.journal.record(&TaskChaosJournalEntry::Submitted(task.0, handle.name().to_owned()))?;
        if is_planted {
            self.client.delete(&format!("/tasks/{}", handle.name()), Version::Any).await?;
        }
        Ok(handle)
    }

    /// Records the outcomes of `tasks` in the journal. If `is_observed`, a killed client process has already read them
    /// and may have deleted the tasks.
    async fn collect(
        &self,
        tasks: &[ChaosTaskInput],
        mut results: TaskResultStream<ChaosTaskOutput>,
        is_observed: bool,
    ) -> TestResult {
        loop {
            let next = poll_fn(|context| {
                // The stream deletes a task once it has yielded its outcome. The lock keeps the parent from killing
                // this process between the yield and the journal entry.
                let kill_lock = self.journal.lock_kills();
                results.poll_next_unpin(context).map(|next| (next, kill_lock))
            });
            let (next, kill_lock) = next.await;
            let _kill_lock = kill_lock?;
            let Some((index, result)) = next else { break };
            let outcome = match result {
                Ok((value, pid)) => ChaosTaskOutcome::Succeeded { value, pid },
                Err(Error::TaskFailed { attempts, message, .. }) => ChaosTaskOutcome::Failed { attempts, message },
                Err(Error::TaskCancelled { .. }) => ChaosTaskOutcome::Cancelled,
                Err(Error::TaskNotFound { .. }) if is_observed => continue,
                Err(Error::TaskNotFound { .. }) => ChaosTaskOutcome::Missing,
                Err(error) => return Err(format!("{:?}: {error}", tasks[index]).into()),
            };
            self.journal.record(&TaskChaosJournalEntry::Observed(tasks[index].0, outcome))?;
        }
        Ok(tasks.iter().try_for_each(|task| self.journal.record(&TaskChaosJournalEntry::Collected(task.0)))?)
    }
}

/// Repeats a request after a connection loss or a session expiry.
async fn until_answered<T>(request: impl Fn() -> client::Call<T>) -> Result<T, client::Error> {
    loop {
        match request().await {
            Err(error) if error.is_retryable() || error.is_session_expired() => sleep(POLL_INTERVAL).await,
            answered => return answered,
        }
    }
}
