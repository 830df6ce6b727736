//! Checks that two members of a `Partitioner` never hold the same item under membership churn. The evidence is the set
//! of fenced writes that the server accepted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::support::{
    FaultProxy, TestResult, TestService, create_znode, eventually, expire_while_partitioned, soon, spawn,
    start_with_client,
};
use menagerie_core::client::{Client, SessionState, Version};
use menagerie_core::nonpoison::Mutex;
use menagerie_core::wire::{CreateMode, path};
use menagerie_recipes::Partitioner;
use menagerie_recipes::partition::{MemberPartitionAssignment, PartitionShareGuard};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

const ITEMS: [&str; 7] = ["red", "green", "blue", "black", "white", "grey", "pink"];
const MEMBERS: [&str; 4] = ["a", "b", "c", "d"];
const ROUNDS: usize = 16;
/// The number of writes that a member makes after its item is recalled.
const WRITES_AFTER_RECALL: usize = 3;

/// A record of the members' work and fenced writes, which the test checks for violations of exclusive ownership.
#[derive(Default)]
struct PartitionOwnershipOracle {
    /// The number of members currently working on each item.
    active: Mutex<BTreeMap<String, usize>>,
    max_active: AtomicUsize,
    writes: AtomicUsize,
    /// The members that have written with each fencing token.
    writers: Mutex<BTreeMap<i64, BTreeSet<&'static str>>>,
    /// Descriptions of writes that overwrote the value of a later holder.
    stale: Mutex<Vec<String>>,
}

impl PartitionOwnershipOracle {
    /// Attempts a fenced write of the share's token. If the server accepts it, checks that the overwritten token was
    /// not newer.
    async fn write(&self, share: &PartitionShareGuard, member: &'static str, record: &str) {
        let own = share.token().number();
        let Ok((before, stat)) = share.client().get_data(record).await else { return };
        let write = share.fenced().set_data(record, own.to_string(), Version::Is(stat.version));
        if write.commit().await.is_err() {
            return;
        }
        self.writes.fetch_add(1, Ordering::SeqCst);
        self.writers.lock().entry(own).or_default().insert(member);
        let before = String::from_utf8_lossy(&before).into_owned();
        if !before.parse::<i64>().is_ok_and(|before| before <= own) {
            self.stale.lock().push(format!("{member} wrote {own} over {before} in {record}"));
        }
    }
}

struct ActiveOwnerCountGuard(Arc<PartitionOwnershipOracle>, String);

impl ActiveOwnerCountGuard {
    fn enter(oracle: &Arc<PartitionOwnershipOracle>, item: &str) -> Self {
        let mut active = oracle.active.lock();
        let count = active.entry(item.to_owned()).or_default();
        *count += 1;
        oracle.max_active.fetch_max(*count, Ordering::SeqCst);
        ActiveOwnerCountGuard(Arc::clone(oracle), item.to_owned())
    }
}

impl Drop for ActiveOwnerCountGuard {
    fn drop(&mut self) {
        *self.0.active.lock().entry(self.1.clone()).or_default() -= 1;
    }
}

/// Repeatedly writes the share's token to `record` until the item is recalled, and then `WRITES_AFTER_RECALL` more
/// times.
async fn work(share: PartitionShareGuard, member: &'static str, record: String, oracle: Arc<PartitionOwnershipOracle>) {
    let _active = ActiveOwnerCountGuard::enter(&oracle, share.item());
    let mut to_finish = WRITES_AFTER_RECALL;
    while to_finish > 0 {
        if share.is_recalled() {
            to_finish -= 1;
        }
        oracle.write(&share, member, &record).await;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

struct PartitionChurnTestMember {
    name: &'static str,
    client: Client,
    proxy: FaultProxy,
    assignment: watch::Receiver<MemberPartitionAssignment>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<TestResult>,
}

impl PartitionChurnTestMember {
    async fn start(
        service: &TestService,
        name: &'static str,
        oracle: &Arc<PartitionOwnershipOracle>,
    ) -> TestResult<Self> {
        let (client, proxy) = service.client_with_proxy().await?;
        let partition = Partitioner::at(service.path("shards")).on(&client);
        let joining = partition.join(name, ITEMS).rebalance_delay(Duration::from_millis(5)).release_within(None);
        let mut shares = soon("the member joins", joining.into_future()).await??;
        let (assignment, (stop, stopped)) = (shares.assignment(), oneshot::channel());
        let (oracle, records) = (Arc::clone(oracle), service.path("records"));
        let task = spawn(async move {
            let working = |share: PartitionShareGuard| {
                let record = format!("{records}/{}", share.item());
                work(share, name, record, Arc::clone(&oracle))
            };
            tokio::select! {
                error = shares.run(working) => return Err(error.into()),
                _ = stopped => {}
            }
            Ok(shares.leave().await?)
        });
        Ok(PartitionChurnTestMember { name, client, proxy, assignment, stop, task })
    }
}

/// The disruption applied to one member in a round.
#[derive(Debug, Clone, Copy)]
enum PartitionerMemberFault {
    Leave,
    /// The member's task is aborted, and a new member joins with the same name.
    Abort,
    /// The member's connection breaks once.
    Disconnect,
    /// The member is cut off from the server while another member leaves.
    Partition,
    /// The member is cut off from the server until its session expires.
    Expire,
}

struct PartitionerChurnHarness {
    service: TestService,
    oracle: Arc<PartitionOwnershipOracle>,
    members: Vec<PartitionChurnTestMember>,
    /// The proxies of stopped members, kept alive so that their cleanup requests still reach the server.
    proxies: Vec<FaultProxy>,
}

impl PartitionerChurnHarness {
    async fn join(&mut self, name: &'static str) -> TestResult {
        self.members.push(PartitionChurnTestMember::start(&self.service, name, &self.oracle).await?);
        Ok(())
    }

    async fn leave(&mut self, index: usize) -> TestResult<&'static str> {
        let member = self.members.remove(index);
        member.stop.send(()).map_err(|()| "the member has stopped")?;
        soon("the member leaves", member.task).await???;
        self.proxies.push(member.proxy);
        Ok(member.name)
    }

    async fn disrupt(&mut self, fault: PartitionerMemberFault, index: usize) -> TestResult {
        match fault {
            PartitionerMemberFault::Leave => {
                let name = self.leave(index).await?;
                self.join(name).await?;
            }
            PartitionerMemberFault::Abort => {
                let member = self.members.remove(index);
                member.task.abort();
                self.join(member.name).await?;
                self.proxies.push(member.proxy);
            }
            PartitionerMemberFault::Disconnect => self.members[index].proxy.cut(),
            PartitionerMemberFault::Partition => {
                self.members[index].proxy.partition().await;
                let name = self.leave((index + 1) % MEMBERS.len()).await?;
                self.members.iter().for_each(|member| member.proxy.heal());
                self.join(name).await?;
            }
            PartitionerMemberFault::Expire => {
                let PartitionChurnTestMember { client, proxy, .. } = &self.members[index];
                let session = client.bind_session();
                soon("the session is established", session.states().wait_for(SessionState::is_connected)).await?;
                expire_while_partitioned(&self.service, &session, proxy).await?;
                soon("the client sees the session expire", session.states().ended()).await?;
            }
        }
        Ok(())
    }

    /// Waits until each item is assigned to exactly one member and worked on by exactly one member.
    async fn wait_until_stable(&self) -> TestResult {
        let mut wanted = ITEMS.map(str::to_owned).to_vec();
        wanted.sort_unstable();
        let now = async || {
            let assignment = self.members.iter().flat_map(|member| member.assignment.borrow().items.clone());
            let mut assignment: Vec<_> = assignment.collect();
            assignment.sort_unstable();
            Ok((assignment, self.oracle.active.lock().values().copied().collect::<Vec<_>>()))
        };
        eventually("the assignment is stable", now, |(assignment, active)| {
            *assignment == wanted && *active == [1; ITEMS.len()]
        })
        .await?;
        Ok(())
    }
}

async fn churn(faults: &[PartitionerMemberFault]) -> TestResult<Arc<PartitionOwnershipOracle>> {
    let (service, client) = start_with_client().await?;
    let oracle = Arc::new(PartitionOwnershipOracle::default());
    let records = create_znode(&service, "records").await?;
    for item in ITEMS {
        client.create(&path::join(&records, item), "0", CreateMode::Persistent).await?;
    }
    let mut churn = PartitionerChurnHarness { service, oracle, members: Vec::new(), proxies: Vec::new() };
    for name in MEMBERS {
        churn.join(name).await?;
    }
    for round in 0..ROUNDS {
        let fault = faults[round % faults.len()];
        let index = (round * 7 + round / faults.len()) % MEMBERS.len();
        let before = churn.oracle.writes.load(Ordering::SeqCst);
        churn.disrupt(fault, index).await.map_err(|error| format!("{round}, {fault:?}: {error}"))?;
        let writes = async || Ok(churn.oracle.writes.load(Ordering::SeqCst));
        eventually("the members make progress", writes, |writes| *writes > before + ITEMS.len()).await?;
    }
    churn.wait_until_stable().await?;
    while !churn.members.is_empty() {
        churn.leave(0).await?;
    }
    let PartitionerChurnHarness { service, oracle, .. } = &churn;
    let stale = oracle.stale.lock().clone();
    assert!(stale.is_empty(), "{stale:?}");
    let writers = oracle.writers.lock().clone();
    assert!(writers.values().all(|members| members.len() == 1), "each token must have one writer: {writers:?}");
    assert!(writers.len() > ITEMS.len(), "no item changed its holder");
    service.assert_no_orphans(&service.path("shards")).await?;
    Ok(Arc::clone(oracle))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_on_an_item_never_overlaps_under_joins_leaves_and_disconnects() -> TestResult {
    use PartitionerMemberFault::{Abort, Disconnect, Leave, Partition};
    let oracle = churn(&[Leave, Disconnect, Abort, Partition]).await?;
    assert_eq!(oracle.max_active.load(Ordering::SeqCst), 1, "work must not overlap unless a session expires");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fencing_prevents_stale_writes_under_session_expiry() -> TestResult {
    use PartitionerMemberFault::{Abort, Expire, Leave, Partition};
    churn(&[Expire, Leave, Partition, Expire, Abort]).await?;
    Ok(())
}
