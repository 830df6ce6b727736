//! Tests for `TaskClient::submit` when the reply to its create is lost.

use crate::support::{ProxyFault, TestResult, TestService, soon, start_with_proxy, wait_for_fault};
use menagerie_core::wire::OpCode;
use menagerie_recipes::Error;
use menagerie_recipes::master_worker::TaskClient;

/// Regression test: the reply to the create was lost, and the session expired before the client could check the
/// outcome. `submit` reported the expiry, and the caller submitted the task a second time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn task_is_submitted_once_when_the_session_expires_during_submit() -> TestResult {
    let service = TestService::start().await?;
    let root = service.path("cluster");
    for (round, fault) in
        [ProxyFault::BeforeReply as fn(OpCode) -> ProxyFault, ProxyFault::BeforeRequest].into_iter().enumerate()
    {
        let (client, proxy) = service.client_with_proxy().await?;
        let tasks = TaskClient::new().on(&client).root(&root);
        drop(tasks.submit("square", "0").await?);
        proxy.inject_partition(fault(OpCode::Create2));
        let expire = async {
            wait_for_fault(&proxy).await?;
            service.expire(&client).await?;
            proxy.heal();
            TestResult::Ok(())
        };
        let (handle, expired) = tokio::join!(soon("`submit` returns", tasks.submit("square", "7")), expire);
        expired?;
        let found = TaskClient::new().on(&service.client().await?).root(&root).list().await?;
        assert_eq!(found.len(), 2 * (round + 1));
        assert_eq!(found.last().map(|(name, _)| name.as_str()), Some(handle??.name()));
    }
    Ok(())
}

/// Regression test: `submit` reported the permission error of its outcome check as its own failure, although the task
/// had been created.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn submit_is_indeterminate_if_the_outcome_cannot_be_read() -> TestResult {
    let (service, client, proxy) = start_with_proxy().await?;
    let root = service.path("cluster");
    let tasks = TaskClient::new().on(&client).root(&root);
    drop(tasks.submit("square", "0").await?);
    service.set_permissions(&format!("{root}/tasks"), "ca").await?;
    proxy.inject(ProxyFault::BeforeReply(OpCode::Create2));
    let outcome = soon("`submit` returns", tasks.submit("square", "7")).await?;
    assert!(matches!(outcome, Err(Error::Indeterminate { .. })), "{:?}", outcome.err());
    Ok(())
}
