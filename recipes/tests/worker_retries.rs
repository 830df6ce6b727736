//! Tests how a worker retries the writes that an ACL denies.

use std::time::Duration;

use crate::support::task_cluster::{failure, start_with_tasks};
use crate::support::{FaultProxy, TestResult, skip_time};
use menagerie_core::wire::OpCode;

/// Makes each multi through `proxy` appear to take a second, which is the longest delay between a worker's retries.
/// Fails after `max_multis` of them.
async fn slow_down_multis(proxy: &FaultProxy, max_multis: usize) -> TestResult<!> {
    let before = proxy.request_count(OpCode::Multi);
    for sent in before..before + max_multis {
        while proxy.request_count(OpCode::Multi) <= sent {
            tokio::task::yield_now().await;
        }
        skip_time(Duration::from_secs(1)).await?;
    }
    Err(format!("the client sent {max_multis} multis").into())
}

/// Regression test: if the retry timer fired before the worker had tried all of its outcomes, the worker started again
/// with the first denied one, so it never stored the later ones.
#[tokio::test]
async fn denied_outcomes_do_not_hold_back_later_ones() -> TestResult {
    const DENIED: usize = 4;
    let (cluster, tasks) = start_with_tasks().await?;
    let (client, proxy) = cluster.service.client_with_proxy().await?;
    let mut worker = cluster.worker_with(|worker| worker.on(&client).name("w1").concurrency(DENIED + 1)).await?;
    cluster.wait_for_children("assign", 1).await?;
    cluster.set_permissions("dead", "drwa").await?;
    let mut failing = Vec::new();
    for _ in 0..DENIED {
        failing.push(tasks.submit_raw("long", "-1").await?);
    }
    let later = tasks.submit_raw("echo", "").await?;
    let _master = cluster.master("m1").await?;
    tokio::select! {
        biased;
        committed = worker.committed() => assert_eq!(committed?, later.name()),
        Err(error) = slow_down_multis(&proxy, 4 * DENIED) => return Err(error),
    }
    cluster.set_permissions("dead", "cdrwa").await?;
    for task in &failing {
        assert_eq!(failure(task).await?.0, 1);
    }
    Ok(())
}
