//! Clients that use a lock, a counter and a queue without pause, and hold each to its promise.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Duration;

use menagerie_recipes::testing::container::Ensemble;
use menagerie_recipes::testing::{PATIENCE, Result, eventually, soon};
use menagerie_recipes::{Client, Counter, Lock, LossPolicy, Queue};
use tokio::task::JoinSet;

const CLIENTS: i64 = 3;
/// No session ends by itself, however slow the machine.
const SESSION: Duration = Duration::from_mins(3);

pub(crate) struct Workload {
    seen: Arc<Seen>,
    clients: JoinSet<Result>,
}

#[derive(Default)]
struct Seen {
    stop: AtomicBool,
    is_held: AtomicBool,
    token: AtomicI64,
    rounds: AtomicI64,
}

impl Workload {
    pub(crate) async fn start(hosts: &str) -> Result<Self> {
        let (seen, mut clients) = (Arc::<Seen>::default(), JoinSet::new());
        for _ in 0..CLIENTS {
            let (client, seen) = (connect(hosts).await?, Arc::clone(&seen));
            clients.spawn(async move {
                work(&client, &seen).await.inspect_err(|error| println!("a client fails: {error}"))
            });
        }
        Ok(Workload { seen, clients })
    }

    /// Waits until the lock has gone round twice.
    pub(crate) async fn goes_on(&self) -> Result {
        let goal = self.seen.rounds.load(SeqCst) + 2 * CLIENTS;
        let rounds = || async { Ok(self.seen.rounds.load(SeqCst)) };
        eventually("the recipes go on", rounds, |rounds| *rounds >= goal).await.map(drop)
    }

    pub(crate) async fn finish(mut self, ensemble: &Ensemble) -> Result {
        self.seen.stop.store(true, SeqCst);
        while let Some(ended) = soon("a client ends", self.clients.join_next()).await? {
            ended??;
        }
        for id in ensemble.ids() {
            // To open a session is a write, so the member has applied all that came before.
            let client = connect(&ensemble.address(id)?).await?;
            assert_eq!(Counter::at("/rounds").on(&client).get().await?, self.seen.rounds.load(SeqCst), "at {id}");
            assert!(Queue::<String>::at("/jobs").on(&client).is_empty().await?, "at {id}");
        }
        Ok(())
    }
}

pub(crate) async fn connect(hosts: &str) -> Result<Client> {
    Ok(Client::builder().hosts(hosts).session_timeout(SESSION).connect_timeout(PATIENCE).connect().await?)
}

async fn work(client: &Client, seen: &Seen) -> Result {
    let session = client.session_id();
    let (rounds, jobs) = (Counter::at("/rounds").on(client), Queue::<String>::at("/jobs").on(client));
    while !seen.stop.load(SeqCst) {
        let guard = Lock::acquire("/lock").on(client).loss_policy(LossPolicy::Expired).await?;
        assert!(!seen.is_held.swap(true, SeqCst), "two hold the lock");
        let token = guard.token().number();
        assert!(seen.token.swap(token, SeqCst) < token, "a fencing token went back");

        let round = rounds.add(1).await?.post;
        assert_eq!(round, seen.rounds.load(SeqCst) + 1, "an addition was lost or made twice");
        jobs.put(&round.to_string()).await?;
        let job = jobs.take().await?;
        assert_eq!(*job.payload(), round.to_string(), "an old job came again");
        job.ack().await?;
        // Room for another to come between, if the lock let it.
        tokio::time::sleep(Duration::from_millis(20)).await;

        seen.rounds.store(round, SeqCst);
        seen.is_held.store(false, SeqCst);
        guard.release().await?;
    }
    assert_eq!(client.session_id(), session);
    Ok(())
}
