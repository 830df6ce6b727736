//! Tests for the ambient client after its session expires or it is closed.

use std::assert_matches;
use std::time::Duration;

use crate::support::{
    AMBIENT_CLIENT_LOCK, TestResult, TestService, client_builder, create_znode, expire_and_wait, soon,
    start_with_client,
};
use futures_util::{FutureExt, poll};
use menagerie_core::client::CONNECT_VARIABLE;
use menagerie_recipes::migration::Migration;
use menagerie_recipes::{Error, GuardLossPolicy, Lock, ambient, init};

/// Set in the process that [`run_in_new_process`] starts.
const CHILD_VARIABLE: &str = "MENAGERIE_TEST_CHILD";

/// Regression test: after an expiry, the replacement client connected to `MENAGERIE_CONNECT` or 127.0.0.1:2181 instead
/// of using the hosts and chroot of the client passed to `init`.
#[tokio::test]
async fn expired_ambient_client_is_replaced_with_the_same_settings() -> TestResult {
    let service = TestService::start().await?;
    let path = create_znode(&service, "app").await?;
    let client = client_builder(service.hosts()).connect().await?.chroot(&path)?;
    let _ambient_guard = AMBIENT_CLIENT_LOCK.lock().await;
    init(client.clone());
    let guard = Lock::acquire("/lock").loss_policy(GuardLossPolicy::Expired).await?;
    assert_eq!(ambient::client().await?.session_id(), client.session_id());
    for _ in 0..2 {
        expire_and_wait(&service, &client).await?;
        assert_eq!(ambient::client().await?.complete_path("/lock"), format!("{path}/lock"));
    }
    // The old guard stays lost. New acquisitions use the new session.
    soon("the holder sees the loss", guard.lost()).await?;
    assert!(!guard.is_valid());
    let guard = soon("the lock is acquired", Lock::acquire("/lock").into_future()).await??;
    assert!(guard.path().starts_with("/lock/") && guard.client().session_id() == client.session_id());
    assert_eq!(service.children(&format!("{path}/lock")).await?.len(), 1);
    Ok(())
}

/// Regression test: after the client from `init` was closed, recipes connected to the default servers instead.
#[tokio::test]
async fn closed_ambient_client_is_not_replaced() -> TestResult {
    let (service, client) = start_with_client().await?;
    let _ambient_guard = AMBIENT_CLIENT_LOCK.lock().await;
    init(client.clone());
    client.close().await?;
    assert_matches!(Lock::acquire(service.path("lock")).await, Err(Error::Client(error)) if error.is_closed());
    Ok(())
}

/// Regression test: if the call that was connecting the ambient client was no longer polled, as in a `select!` whose
/// other branch runs, all other users of the ambient client were blocked.
#[tokio::test]
async fn paused_first_use_does_not_block_the_ambient_client() -> TestResult {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        let mut paused = ambient::client().boxed();
        drop(poll!(&mut paused));
        soon("the other caller gets the client", ambient::client()).await??.close().await?;
        return Ok(());
    }
    run_in_new_process("paused_first_use_does_not_block_the_ambient_client").await
}

/// Regression test: if a runtime was no longer driven while it connected the ambient client, callers in all other
/// runtimes were blocked.
#[test]
fn idle_runtime_does_not_block_the_ambient_client() -> TestResult {
    let new_runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
    let (idle, active) = (new_runtime()?, new_runtime()?);
    if std::env::var_os(CHILD_VARIABLE).is_none() {
        return active.block_on(run_in_new_process("idle_runtime_does_not_block_the_ambient_client"));
    }
    let paused = ambient::client().boxed().shared();
    idle.block_on(async { drop(poll!(paused.clone())) });
    let client = active.block_on(async { soon("the other runtime gets the client", ambient::client()).await })??;
    assert_eq!(idle.block_on(paused)?.session_id(), client.session_id());
    Ok(())
}

/// Regression test: the timeout of a migration started only once the ambient client had connected.
#[tokio::test]
async fn migration_timeout_covers_connecting_the_ambient_client() -> TestResult {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        let migration = Migration::at("/migrations", "app").timeout(Duration::from_millis(100));
        assert_matches!(migration.apply().await, Err(Error::Timeout { .. }));
        return Ok(());
    }
    let silent_server = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let hosts = silent_server.local_addr()?.to_string();
    run_in_new_process_on("migration_timeout_covers_connecting_the_ambient_client", &hosts).await
}

/// Runs `test` in a new process, which has no ambient client yet.
async fn run_in_new_process(test: &str) -> TestResult {
    let service = TestService::start().await?;
    run_in_new_process_on(test, service.hosts()).await
}

/// Like [`run_in_new_process`], but the ambient client connects to `hosts`.
async fn run_in_new_process_on(test: &str, hosts: &str) -> TestResult {
    let mut child = tokio::process::Command::new(std::env::current_exe()?);
    child.arg(test);
    let output = child.env(CHILD_VARIABLE, "1").env(CONNECT_VARIABLE, hosts).output().await?;
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
    Ok(())
}
