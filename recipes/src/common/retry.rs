//! Retry loops for idempotent requests, and backoff timers.

use std::sync::Arc;
use std::time::Duration;

use menagerie_core::client::{Call, Client, Error, SessionState};
use menagerie_core::wire::ErrorCode;
use tokio::time::Instant;
use tracing::warn;

use super::error::Error as RecipeError;

/// The delay between retries, and the first delay of a `Backoff`. The client already holds requests back while it is
/// disconnected, so this only prevents a tight loop against a server that fails requests immediately.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The delay before retrying a request that a read-only or throttling server has refused. It is longer than
/// `RETRY_DELAY`, because the server usually stays in that state for a while.
const REFUSAL_DELAY: Duration = Duration::from_millis(500);

/// The upper limit of the exponential backoff.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Exponential backoff for failures that may persist. Each delay is twice the previous one, up to one second.
#[derive(Debug)]
pub(crate) struct Backoff {
    next: Duration,
}

impl Backoff {
    pub(crate) fn new() -> Self {
        Backoff { next: RETRY_DELAY }
    }

    /// Returns `true` if this backoff has not completed any delay yet, which means that the failure is the first one.
    pub(crate) fn is_initial(&self) -> bool {
        self.next == RETRY_DELAY
    }

    /// Returns the current delay and doubles the next one, for a caller that has its own timer.
    pub(crate) fn next_delay(&mut self) -> Duration {
        let delay = self.next;
        self.next = (delay * 2).min(MAX_BACKOFF);
        delay
    }

    pub(crate) async fn pause(&mut self) {
        tokio::time::sleep(self.next).await;
        self.next = (self.next * 2).min(MAX_BACKOFF);
    }

    /// Pauses after a write failed with `QUOTAEXCEEDED`, and logs the first failure. No watch reports free space.
    pub(crate) async fn pause_for_quota(&mut self, error: &RecipeError) {
        if self.is_initial() {
            warn!(%error, "quota exceeded; retrying until there is space");
        }
        self.pause().await;
    }
}

/// The idle time after which a [`ResettingBackoff`] returns to its initial delay. Two clients that undo each other's
/// writes back off alternately, so this must exceed twice `MAX_BACKOFF`.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(10);

/// Backoff for an action that another client keeps undoing. The delay grows as in [`Backoff`], and resets after an idle
/// period.
#[derive(Debug)]
pub(crate) struct ResettingBackoff {
    backoff: Backoff,
    last: Option<Instant>,
}

impl ResettingBackoff {
    pub(crate) fn new() -> Self {
        ResettingBackoff { backoff: Backoff::new(), last: None }
    }

    pub(crate) async fn pause(&mut self) {
        if self.last.is_some_and(|last| last.elapsed() > BACKOFF_RESET_AFTER) {
            self.backoff = Backoff::new();
        }
        self.backoff.pause().await;
        self.last = Some(Instant::now());
    }
}

/// Returns whether a read that sets a watch has failed because the server's limit on watches is reached.
pub(crate) fn is_watch_limit(error: &Error) -> bool {
    error.code() == Some(ErrorCode::BadArguments)
}

/// Waits before the retry of a request that failed with the retryable `error`.
pub(crate) async fn pause_after(error: &Error) {
    let is_refusal = error.is_read_only() || error.code() == Some(ErrorCode::ThrottledOp);
    tokio::time::sleep(if is_refusal { REFUSAL_DELAY } else { RETRY_DELAY }).await;
}

/// Retries an idempotent request until it succeeds or fails with a non-retryable error, such as session expiry.
pub(crate) async fn until_answered<T>(mut call: impl FnMut() -> Call<T>) -> Result<T, Error> {
    await_or_retry(call(), call).await
}

/// Like [`until_answered`], but returns `None` if the znode does not exist.
pub(crate) async fn if_exists<T>(call: impl FnMut() -> Call<T>) -> Result<Option<T>, Error> {
    optional(until_answered(call).await)
}

/// Converts a `NONODE` error to `None`.
pub(crate) fn optional<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_no_node() => Ok(None),
        result => result.map(Some),
    }
}

/// Returns whether the znode at `path` exists, even without the read permission. `NOAUTH` counts as present, because
/// the server returns it only for an existing znode.
pub(crate) async fn is_present(client: &Client, path: &str) -> Result<bool, Error> {
    match until_answered(|| client.exists(path)).await {
        Err(error) if error.code() == Some(ErrorCode::NoAuth) => Ok(true),
        stat => Ok(stat?.is_some()),
    }
}

/// Like [`until_answered`], but the first attempt has already been sent. This lets the caller pipeline a few requests
/// in one round trip. Each is retried separately, so use `PipelinedReads` for more.
pub(crate) async fn await_or_retry<T>(mut in_flight: Call<T>, mut resend: impl FnMut() -> Call<T>) -> Result<T, Error> {
    loop {
        match in_flight.await {
            Err(error) if error.is_retryable() => pause_after(&error).await,
            answered => return answered,
        }
        in_flight = resend();
    }
}

/// Retries `attempt` for as long as a hard quota or the server's data size limit refuses it.
pub(crate) async fn until_within_quota<T, F>(mut attempt: impl FnMut() -> F) -> Result<T, RecipeError>
where
    F: Future<Output = Result<T, RecipeError>>,
{
    let mut backoff = Backoff::new();
    loop {
        match attempt().await {
            Err(error) if error.is_quota_exceeded() => backoff.pause_for_quota(&error).await,
            result => return result,
        }
    }
}

/// Counts a session's unfinished background deletes through the reference count of an `Arc`.
///
/// Each session has one token, and each delete holds a clone of its `Arc`. [`has_cleanup_backlog`] reads the count.
#[derive(Debug)]
pub(crate) struct PendingCleanupCountToken;

/// Returns `true` if the session's unfinished background deletes exceed a limit, which suggests that its writes stall.
pub(crate) fn has_cleanup_backlog(client: &Client) -> bool {
    const MAX_PENDING_CLEANUPS: usize = 4_096;
    Arc::strong_count(&client.extension(|| PendingCleanupCountToken)) > MAX_PENDING_CLEANUPS
}

/// Waits until the client is connected to a server that accepts writes, or its session has ended. Sends no request if
/// it is already connected to such a server, unless it [has a backlog](has_cleanup_backlog) to wait for.
///
/// Call this before arming the cleanup for a new znode. A cleanup cannot finish during an outage, so callers that time
/// out and retry would otherwise leave one behind for each attempt.
pub(crate) async fn until_writable(client: &Client) {
    if client.state() != SessionState::Connected || has_cleanup_backlog(client) {
        // Wait by retrying a `sync`, which a read-only server refuses. Watching the client's state instead would wake
        // the callers in an order that simulations cannot reproduce. A permanent error, such as session expiry, is
        // ignored here because the caller's next request fails with it too.
        let _synced = Box::pin(until_answered(|| client.sync("/"))).await;
    }
}

/// Lists the children of `directory`, retrying like [`until_answered`]. A missing directory has no children.
pub(crate) async fn children_or_empty(client: &Client, directory: &str) -> Result<Vec<String>, Error> {
    Ok(if_exists(|| client.get_children(directory)).await?.unwrap_or_default())
}

/// Returns `true` if `directory` has a child whose name satisfies `is_match`. Retries like [`until_answered`].
///
/// Lists the children page by page, and stops at the first match. The result was correct at some time during the call.
pub(crate) async fn has_child(
    client: &Client,
    directory: &str,
    is_match: impl Fn(&str) -> bool,
) -> Result<bool, Error> {
    let (mut names, mut has_other_children) = (client.children(directory), false);
    while let Some(listed) = names.next().await {
        match listed {
            Ok(name) if is_match(&name) => return Ok(true),
            Ok(_) => has_other_children = true,
            Err(error) if error.is_retryable() => pause_after(&error).await,
            Err(error) if error.is_no_node() => return Ok(false),
            Err(error) => return Err(error),
        }
    }
    if !has_other_children {
        return Ok(false);
    }
    // A paged listing is not a snapshot. If one match is created and another is then deleted, it can miss both,
    // although a match existed throughout. Confirm the result with one atomic listing.
    Ok(children_or_empty(client, directory).await?.iter().any(|name| is_match(name)))
}
