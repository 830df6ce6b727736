//! A semaphore's limit: either a fixed number that all clients agree on, or a shared number stored in a znode.

use std::task::{Context, Waker};

use bytes::Bytes;
use menagerie_core::client::{Client, OneshotWatch, Version};

use crate::common::error::{Error, GuardLossReason};
use crate::common::retry::{self, if_exists, until_answered};
use crate::reliable_write::combined::{BatchingCasRegister, CasVersionCheckMode};
use crate::reliable_write::parents::MissingParentPolicy;

/// The total number of permits of a [`Semaphore`](super::Semaphore). All users of a semaphore must configure the same
/// value.
///
/// ```
/// use menagerie_recipes::semaphore::SemaphoreLimit;
/// let fixed = SemaphoreLimit::Fixed(3);
/// let shared = SemaphoreLimit::Shared("/licences/count".into());
/// # assert_ne!(fixed, shared);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum SemaphoreLimit {
    /// A fixed limit.
    ///
    /// The first client stores it in the semaphore's znode, and clients with a different limit are rejected. The server
    /// deletes that znode when there are no holders or waiters, unless it is [persistent](crate::MissingParentPolicy).
    /// A different limit can be used after that.
    ///
    /// A cancelled request can leave a child container that never had a child. By default the server keeps such a
    /// container, and so the old limit, until the semaphore is used again. Writing the new limit to the semaphore's
    /// znode, in decimal, always works.
    Fixed(u32),
    /// A limit that is read from the znode at this path, and can change at run time.
    ///
    /// The data is 4 big-endian bytes, as written by Curator's `SharedCount`. A negative number counts as zero, and so
    /// does an empty znode, which Kazoo's `Counter` creates. Waiters notice changes. Change the limit by writing the
    /// znode: a grant that is in progress can miss a delete and a new create.
    Shared(String),
}

/// The current limit, and a watch that fires when it changes.
pub(super) struct WatchedPermitLimit {
    pub(super) permits: usize,
    /// The data version of a shared limit's znode, or 0 for a fixed limit.
    pub(super) version: i32,
    /// The watch on the znode of a shared limit, or `None` if none was set.
    pub(super) watch: Option<OneshotWatch>,
}

impl WatchedPermitLimit {
    /// Returns `true` if the watch has fired, and consumes its event.
    pub(super) fn is_outdated(&mut self) -> bool {
        self.watch.as_mut().is_some_and(|watch| watch.poll_changed(&mut Context::from_waker(Waker::noop())).is_ready())
    }
}

/// Reads the current limit.
///
/// # Errors
/// `NONODE` if the znode of a shared limit is missing, and [`Error::Malformed`] unless it has 0 or 4 bytes of data.
pub(super) async fn read(client: &Client, permits: &SemaphoreLimit) -> Result<WatchedPermitLimit, Error> {
    let limit_path = match permits {
        SemaphoreLimit::Fixed(permits) => {
            return Ok(WatchedPermitLimit { permits: *permits as usize, version: 0, watch: None });
        }
        SemaphoreLimit::Shared(limit_path) => limit_path,
    };
    let (data, stat, watch) = until_answered(|| client.get_data_and_watch(limit_path)).await?;
    Ok(WatchedPermitLimit { permits: decode(limit_path, &data)?, version: stat.version, watch: Some(watch) })
}

/// Like [`read`], but sets no watch.
pub(super) async fn read_once(client: &Client, permits: &SemaphoreLimit) -> Result<WatchedPermitLimit, Error> {
    let SemaphoreLimit::Shared(limit_path) = permits else { return read(client, permits).await };
    let (data, stat) = until_answered(|| client.get_data(limit_path)).await?;
    Ok(WatchedPermitLimit { permits: decode(limit_path, &data)?, version: stat.version, watch: None })
}

fn decode(limit_path: &str, data: &[u8]) -> Result<usize, Error> {
    let bytes = if data.is_empty() { Ok([0; 4]) } else { <[u8; 4]>::try_from(data) };
    let bytes = bytes.map_err(|_| Error::malformed(limit_path, "expected a 4-byte integer"))?;
    Ok(usize::try_from(i32::from_be_bytes(bytes)).unwrap_or(0))
}

/// Stores the fixed limit in the semaphore's znode, or checks that the stored limit is the same. The znode must exist.
///
/// # Errors
/// [`Error::Invalid`] if the stored limit differs, and [`Error::Malformed`] if the data is not a number.
pub(super) async fn ensure_fixed_limit(client: &Client, path: &str, permits: u32) -> Result<(), Error> {
    loop {
        let read = if_exists(|| client.get_data(path)).await?;
        let (data, stat) = read.ok_or_else(|| Error::lost(path, GuardLossReason::NodeDeleted))?;
        if !data.is_empty() {
            let known = std::str::from_utf8(&data).ok().and_then(|text| text.parse::<u32>().ok());
            let detail = "expected empty data or a number of permits";
            let known = known.ok_or_else(|| Error::malformed(path, detail))?;
            if known == permits {
                return Ok(());
            }
            return Err(Error::Invalid(format!(
                "{path} has {known} permits, but this client expects {permits}; use {known}, or set the znode's data \
                 to {permits}"
            )));
        }
        match client.set_data(path, permits.to_string(), Version::Is(stat.version)).await {
            Ok(_) => return Ok(()),
            // Another client, or this attempt, may have written the limit. Sync so that the next read sees it.
            Err(error) if error.is_bad_version() || error.may_have_applied() => {
                until_answered(|| client.sync(path)).await?;
            }
            Err(error) if error.is_retryable() => retry::pause_after(&error).await,
            Err(error) if error.is_no_node() => return Err(Error::lost(path, GuardLossReason::NodeDeleted)),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Sets a shared limit. Creates its znode, and any missing parents as containers, if necessary.
pub(super) async fn write(client: &Client, limit_path: &str, permits: u32) -> Result<(), Error> {
    let number = i32::try_from(permits)
        .map_err(|_| Error::Invalid(format!("{limit_path}: limit {permits} exceeds i32::MAX")))?;
    let data = Bytes::copy_from_slice(&number.to_be_bytes());
    let register = BatchingCasRegister {
        client: client.clone(),
        path: limit_path.to_owned(),
        without_receipts: false,
        parents: MissingParentPolicy::Container,
        mode: CasVersionCheckMode::Overwrite,
    };
    register.update(format!("setting {limit_path}"), data.clone(), move |_| Some(data.clone())).await.map(drop)
}
