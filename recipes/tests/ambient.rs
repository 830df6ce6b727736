//! Tests for replacing the ambient client, or an explicit client, after its session expires.
#![allow(clippy::disallowed_methods, reason = "a test starts tasks and threads as an application does")]

use crate::support::{
    AMBIENT_CLIENT_LOCK, LONG_SESSION_TIMEOUT, TestResult, TestService, expire_and_wait, soon, start_with_client,
};
use menagerie_core::client::Client;
use menagerie_recipes::{Error, Lock, LossPolicy, ambient, ensure_session, init};

/// Regression test: after an expiry, the replacement client connected to `MENAGERIE_CONNECT` or 127.0.0.1:2181 instead
/// of using the hosts and chroot of the client passed to `init`.
#[tokio::test]
async fn expired_ambient_client_is_replaced_with_the_same_settings() -> TestResult {
    let service = TestService::start().await?;
    let path = service.path("app");
    service.create_znode(&path).await?;
    let client = Client::builder()
        .hosts(service.hosts())
        .session_timeout(LONG_SESSION_TIMEOUT)
        .connect()
        .await?
        .chroot(&path)?;
    let _ambient_guard = AMBIENT_CLIENT_LOCK.lock().await;
    init(client.clone());
    let guard = Lock::acquire("/lock").loss_policy(LossPolicy::Expired).await?;
    assert_eq!(ambient::client().await?.session_id(), client.session_id());
    let mut expired = client;
    for _ in 0..2 {
        expire_and_wait(&service, &expired).await?;
        let (one, two) = tokio::join!(ambient::client(), ambient::client());
        let (one, two) = (one?, two?);
        assert!(one.session_id() == two.session_id() && one.session_id() != expired.session_id());
        assert_eq!(one.complete_path("/lock"), format!("{path}/lock"));
        expired = one;
    }
    // The old guard stays lost. New acquisitions use the new session.
    soon("the holder sees the loss", guard.lost()).await?;
    assert!(!guard.is_valid());
    let guard = soon("the lock is acquired", Lock::acquire("/lock").into_future()).await??;
    assert!(guard.path().starts_with("/lock/") && guard.client().session_id() == expired.session_id());
    assert_eq!(service.children(&format!("{path}/lock")).await?.len(), 1);
    Ok(())
}

#[tokio::test]
async fn ensure_session_replaces_an_expired_client() -> TestResult {
    let (service, first) = start_with_client().await?;
    assert_eq!(ensure_session(&first).await?.session_id(), first.session_id());
    let guard = Lock::acquire(service.path("lock")).on(&first).await?;
    expire_and_wait(&service, &first).await?;
    let again = Lock::acquire(service.path("lock")).on(&first).await;
    assert!(matches!(again, Err(Error::SessionExpired)), "{again:?}");
    let (second, same) = (ensure_session(&first).await?, ensure_session(&first).await?);
    assert!(second.session_id() == same.session_id() && second.session_id() != first.session_id());
    assert!(!guard.is_valid(), "the old guard must stay lost");
    Lock::acquire(service.path("lock")).on(&second).await?.release().await?;
    second.close().await?;
    assert!(ensure_session(&second).await.is_err(), "a closed client must not be replaced");
    Ok(())
}
