//! Logs warnings while the chroot of the connect string does not exist.

use std::time::Duration;

use tokio::time::Instant;

use crate::client::session::warning_schedule::LongWaitWarningSchedule;
use crate::client::{Call, Client, OneshotWatch, WeakClient};
use crate::wire::Stat;

/// Delay before checking the chroot again after a retryable error.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Warns periodically until the chroot exists, the client ends, or a check fails with a non-retryable error. `first` is
/// the initial `exists` call. Does not keep the client open.
pub(crate) async fn warn_until_created(client: WeakClient, first: Call<Option<Stat>>) {
    let began = Instant::now();
    // The first check sets no watch, because the chroot almost always exists.
    if matches!(first.await, Ok(Some(_))) {
        return;
    }
    let mut warnings = None;
    while let Some((call, timeout, chroot)) = client.upgrade().map(|client| check_chroot(&client)) {
        let warnings = warnings.get_or_insert_with(|| LongWaitWarningSchedule::new(timeout));
        let mut changed = match call.await {
            Ok((None, watch)) => Box::pin(watch.changed()),
            Ok((Some(_), _)) => {
                if warnings.has_warned() {
                    tracing::warn!(chroot, "the chroot exists now");
                }
                return;
            }
            Err(error) if error.is_retryable() => {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
            Err(_) => return,
        };
        loop {
            match tokio::time::timeout_at(began + warnings.next(), &mut changed).await {
                // The chroot was created, or the session has ended. Check again.
                Ok(_) => break,
                Err(_) if warnings.take_due(began.elapsed()) => tracing::warn!(
                    chroot,
                    "the chroot of the connect string does not exist; create it or correct the connect string"
                ),
                Err(_) => {}
            }
        }
    }
}

type ChrootExistsCall = Call<(Option<Stat>, OneshotWatch)>;

fn check_chroot(client: &Client) -> (ChrootExistsCall, Duration, String) {
    (client.exists_and_watch("/"), client.negotiated_timeout(), client.complete_path("/"))
}
