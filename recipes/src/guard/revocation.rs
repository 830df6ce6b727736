//! The holder's side of revocation: waiting for requests, and releasing automatically after a request or at the end of
//! a lease.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, StreamExt};
use menagerie_core::client::{Client, WatchedEventKind, WeakClient};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::{info, warn};

use super::monitor::{GuardLossNotifier, GuardLossSignal};
use super::owner::DurableLockOwnerHeader;
use super::revocation_request::{self, RevocationRequest};
use crate::common::error::{Error, GuardLossReason, is_session_over};
use crate::common::retry;
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupTarget};
use crate::reliable_write::protected::call_weak;

/// Waits until a revocation request is written to any of `paths`.
///
/// # Errors
/// Fails if the hold is lost first, or if the server refuses to read or watch one of the znodes.
pub(crate) async fn wait_for_request(
    client: WeakClient,
    paths: &[&str],
    lost: GuardLossSignal,
) -> Result<RevocationRequest, Error> {
    let loss = tokio::select! {
        biased;
        loss = lost.clone() => loss,
        request = next_request(client, paths) => match request? {
            Some(request) => return Ok(request),
            // The znodes or the session are gone, so the loss monitor is about to report the reason.
            None => lost.await,
        },
    };
    Err(Error::lost(paths.first().copied().unwrap_or_default(), loss))
}

/// Waits for a revocation request on any of `paths`. Returns `None` if all of the znodes are deleted or the session
/// ends first. Fails if the server refuses a read.
async fn next_request(client: WeakClient, paths: &[&str]) -> Result<Option<RevocationRequest>, Error> {
    let each: FuturesUnordered<_> = paths.iter().map(|path| next_request_at(client.clone(), path)).collect();
    each.filter_map(|found| std::future::ready(found.transpose())).next().await.transpose()
}

async fn next_request_at(client: WeakClient, path: &str) -> Result<Option<RevocationRequest>, Error> {
    loop {
        let Some(read) = call_weak(&client, |client| client.get_data_and_watch(path)).await else { return Ok(None) };
        match read {
            Ok((data, _, watch)) => {
                let (_, body) = DurableLockOwnerHeader::decode(&data);
                if let (_, Some(request)) = revocation_request::split(&body) {
                    return Ok(Some(request));
                }
                let kind = watch.changed().await.kind;
                if kind == WatchedEventKind::NodeDeleted || kind.is_final() {
                    return Ok(None);
                }
            }
            Err(error) if error.is_retryable() => retry::pause_after(&error).await,
            Err(error) if error.is_no_node() || is_session_over(&error) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
    }
}

/// A handle to a task that releases a hold automatically. Dropping it cancels the task.
///
/// A loss does not cancel the task, because a disconnected holder may reconnect and still own the znode.
#[derive(Debug)]
pub(crate) struct GuardAutoReleaseHandle {
    _cancel: oneshot::Sender<()>,
}

/// Spawns a task that waits for a revocation request and then for the grace period `after`. The task then notifies the
/// holder and deletes the znodes at `paths`.
///
/// The task stores the start of the grace period in `requested_at`. If that is already set, the task continues the
/// earlier grace period instead of waiting for a request.
pub(crate) fn release_on_request(
    client: &Client,
    paths: Vec<String>,
    after: Duration,
    requested_at: Arc<OnceLock<Instant>>,
    notifier: GuardLossNotifier,
) -> GuardAutoReleaseHandle {
    let (weak, watched_paths) = (client.downgrade(), paths.clone());
    release_when(client, paths, notifier, async move {
        let paths: Vec<_> = watched_paths.iter().map(String::as_str).collect();
        let reason = match requested_at.get() {
            Some(_) => None,
            None => match next_request(weak, &paths).await {
                Ok(request) => Some(request?.reason),
                Err(error) => {
                    warn!(?paths, %error, "cannot watch for revocation requests; revoke_after has no effect");
                    return None;
                }
            },
        };
        tokio::time::sleep(after.saturating_sub(requested_at.get_or_init(Instant::now).elapsed())).await;
        info!(?paths, reason, "revocation grace period elapsed; releasing");
        Some(GuardLossReason::Revoked)
    })
}

/// Spawns a task that ends a lease at time `end`: it notifies the holder and deletes the znodes at `paths`.
pub(crate) fn release_at(
    client: &Client,
    paths: Vec<String>,
    end: Instant,
    notifier: GuardLossNotifier,
) -> GuardAutoReleaseHandle {
    release_when(client, paths, notifier, async move {
        tokio::time::sleep_until(end).await;
        Some(GuardLossReason::LeaseEnded)
    })
}

/// Releases a hold when `due` resolves with a reason. Does nothing if it resolves with `None`.
fn release_when(
    client: &Client,
    paths: Vec<String>,
    notifier: GuardLossNotifier,
    due: impl Future<Output = Option<GuardLossReason>> + Send + 'static,
) -> GuardAutoReleaseHandle {
    let weak = client.downgrade();
    let (cancel, cancelled) = oneshot::channel::<()>();
    client.spawn_on_session_thread(async move {
        let loss = tokio::select! {
            biased;
            _dropped = cancelled => None,
            loss = due => loss,
        };
        let (Some(loss), Some(client)) = (loss, weak.upgrade()) else { return };
        // The holder may close the client as soon as it is notified. Delay that close for the deletes, because the
        // znode of a durable lock is persistent and would outlive the session.
        let close_delay = client.delay_close();
        notifier.notify(loss);
        let delete = |path| ZnodeCleanupGuard::arm(&client, ZnodeCleanupTarget::Unique(path)).finish();
        let deletes = join_all(paths.into_iter().map(delete));
        drop(client);
        deletes.await;
        drop(close_delay);
    });
    GuardAutoReleaseHandle { _cancel: cancel }
}
