//! Client helpers for tests that kill, pause and restart the members of an ensemble.

use menagerie_core::client::{Client, Error, Version};
use menagerie_core::wire::CreateMode;

use super::ProcessEnsemble;
use crate::TestResult;
use crate::harness::client;

impl ProcessEnsemble {
    /// Connects a client to the ensemble, with a session timeout long enough to survive member restarts.
    ///
    /// # Errors
    /// See [`ClientBuilder::connect`](menagerie_core::client::ClientBuilder::connect).
    pub async fn connect(&self) -> Result<Client, Error> {
        self.connect_to(&self.ids()).await
    }

    /// Like [`ProcessEnsemble::connect`], but uses only the members `ids`.
    pub async fn connect_to(&self, ids: &[i64]) -> Result<Client, Error> {
        client::connect(self.connect_string_of(ids)).await
    }
}

/// Creates a persistent znode, retrying until it is known to exist. While members are killed or paused, a client can
/// lose its connection and the reply at any time.
///
/// # Errors
/// Returns any error other than a connection loss or `NodeExists`.
pub async fn create_with_retry(client: &Client, path: &str) -> TestResult {
    loop {
        match client.create(path, "", CreateMode::Persistent).await {
            Ok(_) => return Ok(()),
            Err(error) if error.is_node_exists() => return Ok(()),
            Err(error) if error.is_connection_loss() || error.may_have_applied() => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Commits enough transactions for every server to record a digest, which happens at every 128th zxid.
pub async fn write_past_digest(client: &Client) -> TestResult {
    client.create("/calm", "", CreateMode::Persistent).await?;
    for _ in 0..130 {
        client.set_data("/calm", "", Version::Any).await?;
    }
    Ok(())
}
