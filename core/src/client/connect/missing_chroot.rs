//! Logs warnings while the chroot of the connect string does not exist.

use std::time::Duration;

use tokio::time::Instant;

use crate::client::session::warning_schedule::LongWaitWarningSchedule;
use crate::client::{Call, WeakClient};
use crate::wire::Stat;

/// The time between two checks of a missing chroot. A watch is not an option: before ZooKeeper 3.9, it would replace
/// the application's persistent watch on the same path.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Warns periodically until the chroot exists, the client ends, or a check fails with a non-retryable error. `first` is
/// the initial `exists` call. Does not keep the client open.
pub(crate) async fn warn_until_created(client: WeakClient, first: Call<Option<Stat>>) {
    let began = Instant::now();
    if matches!(first.await, Ok(Some(_))) {
        return;
    }
    let mut warnings = None;
    while let Some((call, timeout, chroot)) =
        client.upgrade().map(|client| (client.exists("/"), client.negotiated_timeout(), client.complete_path("/")))
    {
        let warnings = warnings.get_or_insert_with(|| LongWaitWarningSchedule::new(timeout));
        match call.await {
            Ok(None) if warnings.take_due(began.elapsed()) => tracing::warn!(
                chroot,
                "the chroot of the connect string does not exist; create it or correct the connect string"
            ),
            Ok(Some(_)) if warnings.has_warned() => {
                return tracing::warn!(chroot, "the missing chroot has been created; the client can use it now");
            }
            Ok(None) => {}
            Err(error) if error.is_retryable() => {}
            Ok(Some(_)) | Err(_) => return,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
