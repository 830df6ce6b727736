//! Counts the watches, watch events and requests that a lock handover costs with 200 contenders.
//!
//! The watch and event counters are server-wide, so each test starts its own embedded server and ignores
//! `MENAGERIE_TEST_SERVICE` and `MENAGERIE_TEST_CONNECT`.

use std::collections::BTreeMap;

use crate::support::{FaultProxy, TestResult, TestService, eventually, four_letter_word, soon, spawn};
use menagerie_core::client::Client;
use menagerie_core::wire::OpCode;
use menagerie_recipes::lock::{ExclusiveLock, Lock};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

const CONTENDERS: usize = 200;

/// The server's watch counters, as reported by `mntr`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct MntrWatchCounters {
    /// The number of watches currently set.
    watches: usize,
    /// The number of `NodeDeleted` events sent.
    delete_events: usize,
    /// The number of all other watch events sent.
    other_events: usize,
}

impl MntrWatchCounters {
    async fn fetch(service: &TestService) -> TestResult<Self> {
        let text = four_letter_word(service.hosts(), "mntr").await?;
        let values: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once('\t')).collect();
        let value = |name: &str| -> TestResult<usize> {
            let value = values.get(name).ok_or_else(|| format!("mntr does not report {name}"))?;
            Ok(value.trim().parse::<usize>()?)
        };
        let events = |kind: &str| value(&format!("zk_sum_node_{kind}_watch_count"));
        Ok(MntrWatchCounters {
            watches: value("zk_watch_count")?,
            delete_events: events("deleted")?,
            other_events: events("created")? + events("changed")? + events("children")?,
        })
    }

    /// Waits until the server has exactly `watches` watches, and returns the counters.
    async fn wait_for_watches(service: &TestService, description: &str, watches: usize) -> TestResult<Self> {
        eventually(description, || MntrWatchCounters::fetch(service), |counts| counts.watches == watches).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_handover_wakes_one_waiter_and_costs_two_requests() -> TestResult {
    const SESSIONS: usize = 4;
    let service = TestService::server().await?;
    let proxy = FaultProxy::start(service.hosts()).await?;
    let mut clients = Vec::new();
    for _ in 0..SESSIONS {
        clients.push(proxy.client().await?);
    }
    let path = service.path("lock");
    let mut guard = Lock::acquire(&path).on(&clients[0]).await?;
    let (woken, mut holders) = mpsc::unbounded_channel();
    for number in 1..CONTENDERS {
        // Put adjacent contenders in different sessions, because a client shares one server-side watch per path.
        let ticket = Lock::at(&path).on(&clients[number % SESSIONS]).enqueue().await?;
        let woken = woken.clone();
        spawn(async move { woken.send((number, ticket.wait().await)) });
    }

    // Each contender watches its own znode, and all but the first also watch their predecessor.
    let watches = 2 * CONTENDERS - 1;
    let initial = MntrWatchCounters::wait_for_watches(&service, "each contender has set its watches", watches).await?;
    let requests = |op| proxy.request_count(op);
    let (listings, reads, deletes) =
        (requests(OpCode::GetChildren), requests(OpCode::GetData), requests(OpCode::Delete));
    assert_eq!(reads, watches, "each watch must be set only once");
    for handover in 1..CONTENDERS {
        guard.release().await?;
        let (number, next) =
            soon("the next contender acquires the lock", holders.recv()).await?.ok_or("no more contenders")?;
        guard = next?;
        assert_eq!(number, handover, "contenders must be served in queue order");
        // Each handover fires two watches, the old holder's and its successor's, and sets no new watch.
        let expected = MntrWatchCounters {
            watches: watches - 2 * handover,
            delete_events: initial.delete_events + 2 * handover,
            other_events: initial.other_events,
        };
        assert_eq!(MntrWatchCounters::fetch(&service).await?, expected, "after {handover} handovers");
        // Each woken contender lists the queue once.
        assert_eq!(requests(OpCode::GetChildren) - listings, handover, "each release must wake one waiter");
    }
    guard.release().await?;
    assert_eq!(requests(OpCode::Delete) - deletes, CONTENDERS);
    assert_eq!(requests(OpCode::GetData), reads);
    assert_eq!(requests(OpCode::RemoveWatches), 0, "all watches must have fired");
    service.assert_no_watches().await?;
    service.assert_no_orphans(&path).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exclusive_lock_handover_wakes_all_waiters() -> TestResult {
    const HANDOVERS: usize = 5;
    let service = TestService::server().await?;
    let proxy = FaultProxy::start(service.hosts()).await?;
    let path = service.path("exclusive");
    let (held, mut holders) = mpsc::unbounded_channel();
    let mut contenders = JoinSet::new();
    for _ in 0..CONTENDERS {
        // Use one session per contender, because a client shares one server-side watch per path.
        let client = proxy.client().await?;
        contenders.spawn(contend(client, path.clone(), held.clone()));
    }
    let mut alive = CONTENDERS;
    let mut release_tx = soon("a contender acquires the lock", holders.recv()).await?.ok_or("no holder")?;
    for _ in 0..HANDOVERS {
        // The holder also watches the lock znode.
        let before = MntrWatchCounters::wait_for_watches(&service, "all contenders watch the lock", alive).await?;
        let tries = proxy.request_count(OpCode::Create2);
        release_tx.send(()).map_err(|()| "the holder is gone")?;
        release_tx = soon("the next contender acquires the lock", holders.recv()).await?.ok_or("no holder")?;
        alive -= 1;
        let after = MntrWatchCounters::wait_for_watches(&service, "the losers watch the lock again", alive).await?;
        assert_eq!(after.delete_events - before.delete_events, alive + 1, "every contender must get an event");
        assert_eq!(proxy.request_count(OpCode::Create2) - tries, alive, "every waiter must retry the create");
    }
    // Cancel the holder and the remaining waiters.
    contenders.shutdown().await;
    service.assert_no_watches().await?;
    service.assert_no_orphans(&path).await
}

/// Acquires the lock, sends a release trigger through `held`, and releases the lock when the trigger fires.
async fn contend(client: Client, path: String, held: mpsc::UnboundedSender<oneshot::Sender<()>>) -> TestResult {
    let guard = ExclusiveLock::at(path).on(&client).acquire().await?;
    let (release_tx, release_rx) = oneshot::channel();
    held.send(release_tx)?;
    release_rx.await?;
    guard.release().await?;
    client.close().await?;
    Ok(())
}
