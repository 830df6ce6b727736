//! Measures the herd effect: the number of wake-ups until every waiter has held the lock once. The results must match
//! the table in the chapter "The naive lock and its herd".

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use menagerie_book::Result;
use menagerie_core::client::{Client, Error, OneshotWatch, Version};
use menagerie_core::embedded::Server;
use menagerie_core::wire::CreateMode;

use crate::sources::read;

#[tokio::test(flavor = "multi_thread")]
async fn naive_lock_wakes_all_waiters_and_sequential_lock_wakes_one() -> Result {
    let chapter = read("book/src/recipes/naive-lock.md")?;
    for waiting in [5, 20] {
        let naive = count_wakeups(waiting, HerdTestLockAlgorithm::Naive).await?;
        let sequential = count_wakeups(waiting, HerdTestLockAlgorithm::Sequential).await?;
        println!("{waiting} waiting: {naive} wake-ups with the naive lock, {sequential} with the sequential one");
        assert_eq!(naive, waiting * (waiting + 1) / 2);
        assert_eq!(sequential, waiting);
        let row = format!("| {waiting} | {naive} | {sequential} |");
        assert!(chapter.contains(&row), "the chapter lacks the row {row}");
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HerdTestLockAlgorithm {
    Naive,
    Sequential,
}

/// Starts one holder and `waiting` waiters, and counts the wake-ups until all of them have held the lock.
async fn count_wakeups(waiting: usize, lock: HerdTestLockAlgorithm) -> Result<usize> {
    let server = Server::start().await?;
    let holder = Client::connect(server.connect_string()).await?;
    holder.create("/locks", "", CreateMode::Persistent).await?;
    let counters = Arc::new(HerdTestWaiterCounters::default());
    let held = acquire(&holder, lock, &counters).await?;

    let mut processes = Vec::new();
    for ahead in 0..waiting {
        let client = Client::connect(server.connect_string()).await?;
        let task_counters = counters.clone();
        processes.push(tokio::spawn(async move {
            let held = acquire(&client, lock, &task_counters).await?;
            // Keep the lock until all other waiters have set their watches again, so that the count does not depend on
            // timing.
            let served = task_counters.served.fetch_add(1, Ordering::SeqCst) + 1;
            task_counters.wait_for_watches(expected_watches(lock, waiting, served)).await;
            client.delete(&held, Version::Any).await?;
            client.close().await
        }));
        counters.wait_for_watches(ahead + 1).await;
    }
    holder.delete(&held, Version::Any).await?;
    for process in processes {
        process.await??;
    }
    holder.close().await?;
    server.stop().await;
    Ok(counters.woken.load(Ordering::SeqCst))
}

/// Returns the total number of watches set once `served` waiters have acquired the lock and the rest are waiting again.
fn expected_watches(lock: HerdTestLockAlgorithm, waiting: usize, served: usize) -> usize {
    match lock {
        HerdTestLockAlgorithm::Naive => (0..=served).map(|served| waiting - served).sum(),
        HerdTestLockAlgorithm::Sequential => waiting,
    }
}

/// Counters shared by the waiters. They only increase, so polling cannot miss a state.
#[derive(Default)]
struct HerdTestWaiterCounters {
    watched: AtomicUsize,
    woken: AtomicUsize,
    served: AtomicUsize,
}

impl HerdTestWaiterCounters {
    async fn wait_for_watches(&self, count: usize) {
        while self.watched.load(Ordering::SeqCst) < count {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    async fn wait(&self, watch: OneshotWatch) {
        self.watched.fetch_add(1, Ordering::SeqCst);
        watch.changed().await;
        self.woken.fetch_add(1, Ordering::SeqCst);
    }
}

/// Acquires the lock as shown in the book. Returns the znode to delete on release.
async fn acquire(
    client: &Client,
    lock: HerdTestLockAlgorithm,
    counters: &HerdTestWaiterCounters,
) -> std::result::Result<String, Error> {
    match lock {
        HerdTestLockAlgorithm::Naive => acquire_naive(client, counters).await,
        HerdTestLockAlgorithm::Sequential => acquire_sequential(client, counters).await,
    }
}

async fn acquire_naive(client: &Client, counters: &HerdTestWaiterCounters) -> std::result::Result<String, Error> {
    loop {
        match client.create("/locks/naive", "", CreateMode::Ephemeral).await {
            Ok(created) => return Ok(created.path),
            Err(error) if error.is_node_exists() => {}
            Err(error) => return Err(error),
        }
        let (holder, watch) = client.exists_and_watch("/locks/naive").await?;
        if holder.is_some() {
            counters.wait(watch).await;
        }
    }
}

async fn acquire_sequential(client: &Client, counters: &HerdTestWaiterCounters) -> std::result::Result<String, Error> {
    let mine = client.create("/locks/n-", "", CreateMode::EphemeralSequential).await?.path;
    loop {
        let mut queue = client.get_children("/locks").await?;
        queue.sort();
        let ahead = queue.iter().take_while(|name| !mine.ends_with(name.as_str())).last();
        let Some(ahead) = ahead else { return Ok(mine) };
        match client.get_data_and_watch(&format!("/locks/{ahead}")).await {
            Ok((_data, _stat, watch)) => counters.wait(watch).await,
            Err(error) if error.is_no_node() => {}
            Err(error) => return Err(error),
        }
    }
}
