//! Replaces an expired session with a new one.
//!
//! Long-running recipes, such as caches and group members, continue in the new session. Guards never carry over: a lock
//! or a leadership must be acquired again. All recipes that used the same session share its replacement, so an expiry
//! creates only one new session.

use std::sync::Arc;

use menagerie_core::client::{Client, State, WeakClient};
use tokio::sync::Mutex;
use tracing::info;

use crate::common::error::Error;

/// The current session in a chain of renewals. Every session in the chain stores the same slot as a client extension.
struct SessionChain(Arc<Mutex<Option<WeakClient>>>);

/// Returns a client with a live session: `client` itself, or a replacement if its session has expired.
///
/// The replacement has the same settings and chroot as `client` ([`Client::reopen`]). If none exists yet, this function
/// retries until a server accepts a new session. All callers with the same expired session, including recipes, share
/// one replacement. Keep the returned client: the new session closes when its last clone is dropped.
///
/// Guards from the old session stay lost, and its ephemeral znodes and watches are not restored. Acquire or create them
/// again if you still need them.
///
/// ```
/// # use menagerie_core::{client::Client, embedded::Server};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = Server::start().await?;
/// use menagerie_recipes::{Error, Lock, ensure_session};
/// let mut client = Client::connect(server.connect_string()).await?;
/// let guard = loop {
///     client = ensure_session(&client).await?;
///     match Lock::acquire("/lock").on(&client).await {
///         Err(Error::SessionExpired) => continue,
///         acquired => break acquired?,
///     }
/// };
/// # drop(guard);
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// [`Error::Client`] if the client was closed or its credentials were rejected.
///
/// # Cancel safety
/// Dropping the future stops the attempt. If other callers are waiting for the same replacement, one of them takes
/// over.
pub async fn ensure_session(client: &Client) -> Result<Client, Error> {
    match client.state() {
        State::Expired => {}
        state if state.is_final() => return Err(final_error(client).await),
        _ => return Ok(client.clone()),
    }
    let chain = Arc::clone(&client.extension(|| SessionChain(Arc::default())).0);
    // Hold the mutex while connecting, so that concurrent callers share the new session. If this future is dropped, the
    // next caller connects instead.
    let mut successor = chain.lock().await;
    let known = successor.as_ref().and_then(WeakClient::upgrade).filter(|known| !known.state().is_final());
    if let Some(known) = known {
        return with_chroot_of(client, &known);
    }
    let new = open(client).await?;
    new.extension(|| SessionChain(Arc::clone(&chain)));
    *successor = Some(new.downgrade());
    Ok(new)
}

async fn open(expired: &Client) -> Result<Client, Error> {
    loop {
        // No timeout is needed here: the new client logs its own warnings while it cannot reach a server.
        let new = expired.reopen_lazily()?;
        match new.states().wait_for(State::is_connected).await {
            // The new session expired before it was seen as connected. Open another.
            State::Expired => {}
            state if state.is_final() => return Err(final_error(&new).await),
            _ => {
                let (old, new_id) = (expired.session_id(), new.session_id());
                info!(old = format_args!("0x{old:x}"), new = format_args!("0x{new_id:x}"), "expired session replaced");
                return Ok(new);
            }
        }
    }
}

/// Returns a handle to the session of `successor` with the chroot of `client`.
fn with_chroot_of(client: &Client, successor: &Client) -> Result<Client, Error> {
    Ok(successor.whole_tree().chroot(&client.complete_path("/"))?)
}

/// Returns the error that every request fails with, for a client in a final state.
async fn final_error(client: &Client) -> Error {
    match client.exists("/").await {
        Err(error) => error.into(),
        // Unreachable: a client in a final state sends no requests.
        Ok(_) => Error::SessionExpired,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::future::join_all;
    use menagerie_core::embedded::Server;
    use menagerie_core::wire::CreateMode;

    use super::*;

    type TestResult = Result<(), Box<dyn std::error::Error>>;

    /// Expires the client's session by closing it from another connection, and waits until the client notices.
    async fn expire(client: &Client, hosts: &str) -> TestResult {
        let session = client.session().ok_or("no session")?;
        // Repeat, because the client may reconnect and take its session back before the close.
        while !client.state().is_final() {
            if let Ok(other) = Client::resume(hosts, session).await {
                // Ignore the result: the loop checks the client's own state.
                let _ = other.close().await;
            }
        }
        assert_eq!(client.states().wait_for(State::is_final).await, State::Expired);
        Ok(())
    }

    #[tokio::test]
    async fn concurrent_callers_share_one_new_session_and_keep_their_chroots() -> TestResult {
        let server = Server::start().await?;
        let hosts = server.connect_string();
        let client = Client::connect(&hosts).await?;
        assert_eq!(ensure_session(&client).await?.session_id(), client.session_id(), "a live session is kept");
        client.create("/app", "", CreateMode::Persistent).await?;
        let chrooted = client.chroot("/app")?;
        client.add_auth("digest", "user:secret").await?;
        expire(&client, &hosts).await?;

        let renewals = (0..100).map(|number| ensure_session(if number % 2 == 0 { &client } else { &chrooted }));
        let successors: Vec<_> = join_all(renewals).await.into_iter().collect::<Result<_, _>>()?;
        assert_ne!(successors[0].session_id(), client.session_id());
        let identities = successors[0].who_am_i().await?;
        assert!(identities.iter().any(|identity| identity.auth_scheme == "digest"), "credentials are preserved");
        for (number, successor) in successors.iter().enumerate() {
            assert_eq!(successor.session_id(), successors[0].session_id());
            assert_eq!(successor.complete_path("/x"), if number % 2 == 0 { "/x" } else { "/app/x" });
        }
        Ok(())
    }

    #[tokio::test]
    async fn any_expired_client_in_a_chain_gets_the_current_session() -> TestResult {
        let server = Server::start().await?;
        let hosts = server.connect_string();
        let first = Client::connect(&hosts).await?;
        expire(&first, &hosts).await?;
        let second = ensure_session(&first).await?;
        expire(&second, &hosts).await?;
        let third = ensure_session(&second).await?;
        assert!(third.session_id() != second.session_id() && third.state().is_connected());
        assert_eq!(ensure_session(&first).await?.session_id(), third.session_id());
        Ok(())
    }

    #[tokio::test]
    async fn new_session_closes_when_its_last_client_is_dropped() -> TestResult {
        let server = Server::start().await?;
        let hosts = server.connect_string();
        let client = Client::connect(&hosts).await?;
        expire(&client, &hosts).await?;
        let successor = ensure_session(&client).await?;
        let mut states = successor.states();
        drop(successor);
        assert_eq!(states.wait_for(State::is_final).await, State::Closed);
        assert!(ensure_session(&client).await?.state().is_connected(), "a later caller gets another new session");
        Ok(())
    }

    #[tokio::test]
    async fn renewal_waits_for_a_server_and_survives_a_cancelled_caller() -> TestResult {
        let server = Server::start().await?;
        let (hosts, port) = (server.connect_string(), server.address().port());
        let client = Client::builder().hosts(&hosts).connect_timeout(Duration::from_millis(100)).connect().await?;
        expire(&client, &hosts).await?;
        server.stop().await;
        let (first, second) = (Box::pin(ensure_session(&client)), ensure_session(&client));
        assert!(tokio::time::timeout(Duration::from_millis(300), first).await.is_err(), "no server is running");
        let server = Server::builder().port(port).start().await?;
        assert!(second.await?.state().is_connected());
        drop(server);
        Ok(())
    }

    #[tokio::test]
    async fn new_session_uses_the_updated_host_list() -> TestResult {
        let (before, after) = (Server::start().await?, Server::start().await?);
        let client = Client::connect(before.connect_string()).await?;
        // The second server does not know the session, so it reports it as expired.
        client.set_hosts(after.connect_string())?;
        assert_eq!(client.states().wait_for(State::is_final).await, State::Expired);
        before.stop().await;
        assert!(ensure_session(&client).await?.state().is_connected());
        Ok(())
    }

    #[tokio::test]
    async fn closed_client_is_not_renewed() -> TestResult {
        let server = Server::start().await?;
        let client = Client::connect(server.connect_string()).await?;
        client.close().await?;
        assert!(matches!(ensure_session(&client).await, Err(Error::Client(error)) if error.is_closed()));
        Ok(())
    }
}
