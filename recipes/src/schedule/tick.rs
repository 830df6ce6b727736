//! The context that a schedule passes to its handler.

use jiff::Timestamp;
use menagerie_core::client::Client;
use tokio::time::Instant;

use crate::common::fnv::FnvHasher;
use crate::common::paths::MAX_KEY_BYTES;
use crate::common::shutdown::RecipeShutdownSignal;
use crate::guard::fence::{FencedMulti, FencingToken};
use crate::guard::monitor::{GuardLossSignal, valid_until};

/// One run of a schedule: its time, its fencing token, and the signals that tell it to stop.
///
/// ```
/// use menagerie_recipes::{HandlerError, schedule::ScheduleTick};
/// async fn handle(tick: ScheduleTick) -> Result<(), HandlerError> {
///     tick.fenced().set_data("/last-report", tick.scheduled().to_string(), -1).commit().await?;
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone)]
pub struct ScheduleTick {
    pub(super) client: Client,
    pub(super) path: String,
    pub(super) runner_path: String,
    pub(super) scheduled: Timestamp,
    pub(super) token: FencingToken,
    pub(super) lost: GuardLossSignal,
    pub(super) stop: RecipeShutdownSignal,
    pub(super) shutdown: RecipeShutdownSignal,
}

impl ScheduleTick {
    /// Returns the time at which the tick was due. The run starts at that time or later.
    pub fn scheduled(&self) -> Timestamp {
        self.scheduled
    }

    /// Returns `<path>@<scheduled time>`, for use as an [idempotency
    /// key](crate::master_worker::SubmitTaskBuilder::key).
    ///
    /// If that would exceed a key's limit of 256 bytes, the path is replaced by its 64-bit FNV-1a hash in hexadecimal.
    pub fn key(&self) -> String {
        let key = format!("{}@{}", self.path, self.scheduled);
        if key.len() <= MAX_KEY_BYTES {
            return key;
        }
        format!("{:016x}@{}", FnvHasher::hash(self.path.as_bytes()), self.scheduled)
    }

    /// Returns the run's fencing token, which is higher than that of every run that started earlier.
    pub fn token(&self) -> FencingToken {
        self.token
    }

    /// Starts a multi that is applied only if this runner is still the leader.
    pub fn fenced(&self) -> FencedMulti {
        FencedMulti::new(&self.client, [self.runner_path.as_str()])
    }

    /// Returns a handle that is [bound](Client::bind_session) to the leader's session.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns a future that resolves when this runner is no longer the leader.
    pub fn lost(&self) -> GuardLossSignal {
        self.lost.clone()
    }

    /// Returns the time until which the leader's session stays alive, or `None` once it has ended. See
    /// [`crate::HeldResource::valid_until`].
    pub fn valid_until(&self) -> Option<Instant> {
        valid_until(&self.client)
    }

    /// Returns a future that resolves when the run must stop, because it is replaced or the leadership has ended.
    ///
    /// The handler's future is dropped after the [grace period](super::Schedule::stop_grace).
    pub fn stop_requested(&self) -> impl Future<Output = ()> + Send + use<> {
        self.stop.requested()
    }

    /// Returns a future that resolves when the runner is [shutting down](super::Schedule::run_until). The runner waits
    /// for the handler to return.
    pub fn shutdown_requested(&self) -> impl Future<Output = ()> + Send + use<> {
        self.shutdown.requested()
    }
}
