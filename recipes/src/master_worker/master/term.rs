//! The state that all activities of an elected master share.

use std::sync::Arc;

use menagerie_core::client::{Client, Error, Version};

use crate::common::retry::until_answered;
use crate::common::server_clock::ServerTimeEstimator;
use crate::master_worker::batch::MasterWorkerMultiOp;
use crate::master_worker::paths::MasterWorkerPaths;

/// One term of a master, from its election until it is deposed.
pub(super) struct MasterTerm {
    /// A handle that is bound to the session that owns `/master`.
    pub(super) client: Client,
    pub(super) paths: Arc<MasterWorkerPaths>,
    /// The version of `/assign` that the election wrote.
    pub(super) epoch: i32,
    pub(super) clock: ServerTimeEstimator,
}

impl MasterTerm {
    /// Returns the checks that start each batch of the scheduler and the sweep. They fail once the master is deposed.
    pub(super) fn fence(&self) -> Vec<MasterWorkerMultiOp> {
        let paths = &self.paths;
        vec![
            MasterWorkerMultiOp::Check(paths.master.clone(), Version::Any),
            MasterWorkerMultiOp::Check(paths.assign.clone(), Version::Is(self.epoch)),
        ]
    }

    /// Returns the server's time in Unix milliseconds. Apart from clock drift, it is never ahead and lags by at most
    /// one round trip.
    pub(super) async fn server_ms(&self) -> Result<u64, Error> {
        if let Some(now_ms) = self.clock.now_ms(&self.client) {
            return Ok(now_ms);
        }
        // A server reveals its time only in the `Stat` of a write.
        let stat = until_answered(|| self.client.set_data(&self.paths.workers, "", Version::Any)).await?;
        Ok(self.clock.record_sample(&self.client, &stat))
    }
}
