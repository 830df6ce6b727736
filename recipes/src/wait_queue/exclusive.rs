//! Exclusive ownership of a single ephemeral znode. All contenders try to create it, and its deletion wakes all of
//! them.

use bytes::Bytes;
use menagerie_core::client::{self, Client, MultiOpOutcome, Version};
use menagerie_core::wire::{CreateMode, Zxid, path};
use tokio::time::Instant;
use tracing::debug;

use crate::common::error::Error;
use crate::common::metrics;
use crate::common::request_size;
use crate::common::retry::{until_answered, until_writable};
use crate::guard::held::{GuardLifetimeOptions, HeldResource};
use crate::guard::monitor::CreatedZnodeId;
use crate::reliable_write::cleanup::{ZnodeCleanupGuard, ZnodeCleanupTarget};
use crate::reliable_write::mark;
use crate::reliable_write::parents::{self, MissingParentPolicy};
use crate::reliable_write::protected::is_owner;
use crate::session::binding::across_sessions;

/// The parameters for claiming a single ephemeral znode.
#[derive(Debug, Clone)]
pub(crate) struct EphemeralNodeClaimParams {
    pub(crate) client: Client,
    pub(crate) path: String,
    pub(crate) payload: Bytes,
    pub(crate) parents: MissingParentPolicy,
    /// The path of a persistent znode that receives the claim's data in the same multi, so that its version counts the
    /// successful claims.
    pub(crate) counter_path: Option<String>,
}

/// The result of a successful claim.
pub(crate) struct AcquiredEphemeralNode {
    pub(crate) held: HeldResource,
    /// The znode's data: the payload, a newline, and a GUID that is unique to this claim.
    pub(crate) data: Bytes,
}

impl EphemeralNodeClaimParams {
    /// Returns the parameters of a claim without a `counter_path`.
    pub(crate) fn new(client: Client, path: String, payload: Bytes, parents: MissingParentPolicy) -> Self {
        EphemeralNodeClaimParams { client, path, payload, parents, counter_path: None }
    }

    /// Like [`EphemeralNodeClaimParams::acquire`], but the client need not be bound to one session. If the session
    /// expires, the wait restarts in the next one.
    pub(crate) async fn acquire_across_sessions(
        &self,
        hold_options: GuardLifetimeOptions,
    ) -> Result<AcquiredEphemeralNode, Error> {
        let attempt =
            |client| async move { EphemeralNodeClaimParams { client, ..self.clone() }.acquire(hold_options).await };
        across_sessions(&self.client, attempt).await
    }

    /// Waits until this client can create the znode. Dropping the future at any point leaves no znode or watch behind.
    pub(crate) async fn acquire(&self, hold_options: GuardLifetimeOptions) -> Result<AcquiredEphemeralNode, Error> {
        let since = Instant::now();
        until_writable(&self.client).await;
        // All contenders use the same path, so the GUID that identifies this claim goes in the data.
        let mark = mark::new();
        let data = mark::append(&self.payload, &mark);
        let cleanup =
            ZnodeCleanupGuard::arm(&self.client, ZnodeCleanupTarget::Marked { path: self.path.clone(), mark });
        let czxid = self.create(&data).await?;
        let node = CreatedZnodeId { path: self.path.clone(), czxid };
        metrics::record_wait(hold_options.recipe, since.elapsed());
        Ok(AcquiredEphemeralNode { held: HeldResource::from_marked(&self.client, node, cleanup, hold_options), data })
    }

    /// Creates the znode, waiting while another client owns it. Returns its czxid.
    async fn create(&self, data: &Bytes) -> Result<Zxid, Error> {
        loop {
            match self.try_create(data).await {
                Ok(Some(czxid)) => return Ok(czxid),
                Err(error) if error.may_have_applied() => {
                    request_size::check_retry(&self.client, &error).await?;
                    until_answered(|| self.client.sync(&self.path)).await?;
                }
                Err(error) if !error.is_node_exists() => {
                    parents::prepare_create_retry(&self.client, path::parent(&self.path), self.parents, error).await?;
                    continue;
                }
                _ => {}
            }
            if let Some(czxid) = self.find(data).await? {
                return Ok(czxid);
            }
        }
    }

    /// Sends one create. Returns the czxid, or `None` if the reply does not include it.
    async fn try_create(&self, data: &Bytes) -> Result<Option<Zxid>, client::Error> {
        let Some(counter_path) = &self.counter_path else {
            let created = self.client.create(&self.path, data.clone(), CreateMode::Ephemeral).await?;
            return Ok(Some(created.stat.czxid));
        };
        let multi = self.client.multi().create(&self.path, data.clone(), CreateMode::Ephemeral);
        let outcomes = multi.set_data(counter_path, data.clone(), Version::Any).commit().await?;
        // The create returns no `Stat`. The `setData` has the same zxid, so use that.
        Ok(outcomes.iter().find_map(|outcome| match outcome {
            MultiOpOutcome::Set { stat } => Some(stat.mzxid),
            _ => None,
        }))
    }

    /// Returns the czxid if the znode belongs to this claim. Otherwise returns `None`: immediately if the znode is
    /// missing, or after its next change if another claim owns it.
    async fn find(&self, data: &Bytes) -> Result<Option<Zxid>, Error> {
        match until_answered(|| self.client.get_data_and_watch(&self.path)).await {
            Ok((found, stat, _)) if found == *data && is_owner(&self.client.downgrade(), &stat) => Ok(Some(stat.czxid)),
            Ok((_, _, watch)) => {
                let event = watch.changed().await;
                debug!(path = self.path, kind = ?event.kind, "holder znode changed");
                Ok(None)
            }
            Err(error) if error.is_no_node() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}
