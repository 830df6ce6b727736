//! A workload of clients that continuously use a lock, a counter and a queue, and check the invariants of each.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Duration;

use menagerie_recipes::testing::container::DockerEnsemble;
use menagerie_recipes::testing::{Result, WAIT_TIMEOUT, eventually, soon};
use menagerie_recipes::{Client, Counter, GuardLossPolicy, Lock, Queue};
use tokio::task::JoinSet;

const CLIENTS: i64 = 3;
/// Session timeout of the workload's clients, long enough that no session expires even on a slow machine.
const SESSION_TIMEOUT: Duration = Duration::from_mins(3);

pub(crate) struct RecipeInvariantWorkload {
    state: Arc<RecipeWorkloadState>,
    clients: JoinSet<Result>,
}

#[derive(Default)]
struct RecipeWorkloadState {
    stop: AtomicBool,
    is_held: AtomicBool,
    token: AtomicI64,
    rounds: AtomicI64,
}

impl RecipeInvariantWorkload {
    pub(crate) async fn start(hosts: &str) -> Result<Self> {
        let (state, mut clients) = (Arc::<RecipeWorkloadState>::default(), JoinSet::new());
        for _ in 0..CLIENTS {
            let (client, state) = (connect(hosts).await?, Arc::clone(&state));
            clients.spawn(async move {
                run_client(&client, &state).await.inspect_err(|error| println!("workload client failed: {error}"))
            });
        }
        Ok(RecipeInvariantWorkload { state, clients })
    }

    /// Waits until the clients have together completed `2 * CLIENTS` more rounds.
    pub(crate) async fn wait_for_progress(&self) -> Result {
        let goal = self.state.rounds.load(SeqCst) + 2 * CLIENTS;
        let rounds = || async { Ok(self.state.rounds.load(SeqCst)) };
        eventually("the workload makes progress", rounds, |rounds| *rounds >= goal).await.map(drop)
    }

    pub(crate) async fn finish(mut self, ensemble: &DockerEnsemble) -> Result {
        self.state.stop.store(true, SeqCst);
        while let Some(ended) = soon("a workload client stops", self.clients.join_next()).await? {
            ended??;
        }
        for id in ensemble.ids() {
            // Creating a session is a write, so the member has applied all earlier transactions once `connect` returns.
            let client = connect(&ensemble.address(id)?).await?;
            assert_eq!(
                Counter::at("/rounds").on(&client).get().await?,
                self.state.rounds.load(SeqCst),
                "on member {id}"
            );
            assert!(Queue::<String>::at("/jobs").on(&client).is_empty().await?, "on member {id}");
        }
        Ok(())
    }
}

pub(crate) async fn connect(hosts: &str) -> Result<Client> {
    Ok(Client::builder().hosts(hosts).session_timeout(SESSION_TIMEOUT).connect_timeout(WAIT_TIMEOUT).connect().await?)
}

async fn run_client(client: &Client, state: &RecipeWorkloadState) -> Result {
    let session = client.session_id();
    let (rounds, jobs) = (Counter::at("/rounds").on(client), Queue::<String>::at("/jobs").on(client));
    while !state.stop.load(SeqCst) {
        let guard = Lock::acquire("/lock").on(client).loss_policy(GuardLossPolicy::Expired).await?;
        assert!(!state.is_held.swap(true, SeqCst), "two clients hold the lock");
        let token = guard.token().number();
        assert!(state.token.swap(token, SeqCst) < token, "the fencing token did not increase");

        let round = rounds.add(1).await?.post;
        assert_eq!(round, state.rounds.load(SeqCst) + 1, "an addition was lost or applied twice");
        jobs.put(&round.to_string()).await?;
        let job = jobs.take().await?;
        assert_eq!(*job.payload(), round.to_string(), "an old job was redelivered");
        job.ack().await?;
        // Give another client time to interleave if the lock fails to exclude it.
        tokio::time::sleep(Duration::from_millis(20)).await;

        state.rounds.store(round, SeqCst);
        state.is_held.store(false, SeqCst);
        guard.release().await?;
    }
    assert_eq!(client.session_id(), session);
    Ok(())
}
