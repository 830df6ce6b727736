//! How recipes continue after a session expiry.
//!
//! A recipe keeps the handle that the application gave it. If that handle is bound to a session, the recipe ends with
//! that session. Otherwise:
//!
//! - Idempotent requests go through the handle itself. An expiry is then a retryable error like any other.
//! - Steps that depend on an ephemeral znode or a persistent watch use a bound handle, and start again with
//!   [`next_session`] or [`across_sessions`].

use menagerie_core::client::Client;

use crate::common::error::Error;

/// Returns a handle bound to the session in which a recipe continues after an expiry. `client` is the application's
/// handle.
///
/// # Errors
/// [`Error::SessionExpired`] if `client` is bound or single-session, or [`Error::Client`] if it was closed.
pub(crate) fn next_session(client: &Client) -> Result<Client, Error> {
    if client.is_bound() { Err(Error::SessionExpired) } else { Ok(client.current_session()?) }
}

/// Calls `attempt` with a bound handle, and again in the next session whenever it fails because that session expired.
///
/// [`Error::SessionExpired`] must mean that the attempt has left nothing behind that the next one would duplicate.
pub(crate) async fn across_sessions<T, F: Future<Output = Result<T, Error>>>(
    client: &Client,
    mut attempt: impl FnMut(Client) -> F,
) -> Result<T, Error> {
    let mut session = client.bind_session();
    loop {
        match Box::pin(attempt(session.clone())).await {
            // Check the session, because application code may have passed on the error of another client.
            Err(Error::SessionExpired) if session.has_ended() => session = next_session(client)?,
            outcome => return outcome,
        }
    }
}
