//! Checks the exact requests that common recipe operations send without contention, and documents the purpose of each
//! request.

use std::collections::BTreeMap;

use crate::support::{FaultProxy, TestResult, TestService, eventually, start_with_client};
use menagerie_core::client::Client;
use menagerie_core::wire::OpCode;
use menagerie_recipes::semaphore::SemaphoreLimit;
use menagerie_recipes::{Counter, Election, Group, Lock, Semaphore, Sequence};

/// The request types that these tests count.
const COUNTED_OPS: [OpCode; 11] = [
    OpCode::Create2,
    OpCode::CreateContainer,
    OpCode::Delete,
    OpCode::Exists,
    OpCode::GetChildren,
    OpCode::GetChildren2,
    OpCode::GetData,
    OpCode::Multi,
    OpCode::RemoveWatches,
    OpCode::SetData,
    OpCode::Sync,
];

/// A client whose requests are counted by a proxy.
struct RequestCountingClient {
    client: Client,
    proxy: FaultProxy,
    /// The expected cumulative number of requests, by opcode name.
    expected_totals: BTreeMap<String, usize>,
}

impl RequestCountingClient {
    async fn open(service: &TestService) -> TestResult<Self> {
        let (client, proxy) = service.client_with_proxy().await?;
        Ok(RequestCountingClient { client, proxy, expected_totals: BTreeMap::new() })
    }

    /// Waits until the client has sent exactly the `expected` requests since the previous call.
    async fn expect_requests(&mut self, operation: &str, expected: &[OpCode]) -> TestResult {
        for op in expected {
            *self.expected_totals.entry(format!("{op:?}")).or_default() += 1;
        }
        let (proxy, expected_totals) = (&self.proxy, &self.expected_totals);
        let seen = async || {
            let all = COUNTED_OPS.iter().map(|op| (format!("{op:?}"), proxy.request_count(*op)));
            Ok(all.filter(|(_, seen)| *seen > 0).collect::<BTreeMap<_, _>>())
        };
        eventually(&format!("request counts after {operation} equal {expected_totals:?}"), seen, |seen| {
            seen == expected_totals
        })
        .await?;
        Ok(())
    }

    /// Closes the client and checks that it sent no further requests.
    async fn close(mut self) -> TestResult {
        self.client.close().await?;
        self.expect_requests("close", &[]).await
    }
}

#[tokio::test]
async fn lock_costs_four_requests() -> TestResult {
    let (service, other) = start_with_client().await?;
    let path = service.path("lock");
    Lock::acquire(&path).on(&other).await?.release().await?;
    let mut requests = RequestCountingClient::open(&service).await?;
    let guard = Lock::acquire(&path).on(&requests.client).await?;
    // Create the contender znode, list the queue, and watch the new znode so that the holder notices its deletion.
    requests.expect_requests("acquire", &[OpCode::Create2, OpCode::GetChildren, OpCode::GetData]).await?;
    guard.release().await?;
    requests.expect_requests("release", &[OpCode::Delete]).await?;
    requests.close().await
}

#[tokio::test]
async fn leadership_costs_four_requests() -> TestResult {
    let (service, other) = start_with_client().await?;
    let path = service.path("leader");
    Election::campaign(&path, "host-1").on(&other).await?.resign().await?;
    let mut requests = RequestCountingClient::open(&service).await?;
    let leader = Election::campaign(&path, "host-2").on(&requests.client).await?;
    // A campaign sends the same three requests as a lock acquisition.
    requests.expect_requests("campaign", &[OpCode::Create2, OpCode::GetChildren, OpCode::GetData]).await?;
    leader.resign().await?;
    requests.expect_requests("resign", &[OpCode::Delete]).await?;
    requests.close().await
}

#[tokio::test]
async fn permit_costs_eight_requests() -> TestResult {
    let (service, other) = start_with_client().await?;
    let path = service.path("pool");
    Semaphore::at(&path, SemaphoreLimit::Fixed(2)).on(&other).acquire().await?.release().await?;
    let mut requests = RequestCountingClient::open(&service).await?;
    let permit = Semaphore::at(&path, SemaphoreLimit::Fixed(2)).on(&requests.client).acquire().await?;
    // Create the queue znode, read the configured permit count, list the queue, list and watch the leases, swap the
    // queue znode for a lease, check that no lock uses the path, and watch the lease.
    let acquire = [OpCode::Create2, OpCode::GetData, OpCode::GetChildren, OpCode::GetChildren2, OpCode::Multi];
    requests.expect_requests("acquire", &[&acquire[..], &[OpCode::GetChildren, OpCode::GetData]].concat()).await?;
    permit.release().await?;
    requests.expect_requests("release", &[OpCode::Delete]).await?;
    requests.close().await
}

#[tokio::test]
async fn membership_costs_five_requests() -> TestResult {
    let (service, other) = start_with_client().await?;
    let path = service.path("group");
    Group::join(&path, "host-1").on(&other).await?.leave().await?;
    let mut requests = RequestCountingClient::open(&service).await?;
    let member = Group::join(&path, "host-2").on(&requests.client).await?;
    // Create the member znode, and watch it so that it can be recreated.
    requests.expect_requests("join", &[OpCode::Create2, OpCode::GetData]).await?;
    member.leave().await?;
    // Another member may own the name by now, so check the owner before deleting.
    requests.expect_requests("leave", &[OpCode::Sync, OpCode::GetData, OpCode::Delete]).await?;
    requests.close().await
}

#[tokio::test]
async fn unique_name_costs_two_requests() -> TestResult {
    let (service, other) = start_with_client().await?;
    let path = service.path("ids");
    Sequence::next(&path).on(&other).await?;
    let mut requests = RequestCountingClient::open(&service).await?;
    Sequence::next(&path).on(&requests.client).await?;
    // `Sequence::next` creates a sequential znode and deletes it.
    requests.expect_requests("next", &[OpCode::Create2, OpCode::Delete]).await?;
    requests.close().await
}

#[tokio::test]
async fn counter_addition_costs_three_requests() -> TestResult {
    let (service, other) = start_with_client().await?;
    let path = service.path("count");
    Counter::at(&path).on(&other).add(1).await?;
    let mut requests = RequestCountingClient::open(&service).await?;
    Counter::at(&path).on(&requests.client).add(1).await?;
    // Read the value, write the new value with a receipt, and delete the receipt. After a lost reply, the receipt
    // proves that the write was applied.
    requests.expect_requests("add", &[OpCode::GetData, OpCode::Multi, OpCode::Delete]).await?;
    requests.close().await
}
